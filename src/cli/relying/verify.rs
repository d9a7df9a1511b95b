//! `torrens verify`: checks a receipt, timestamp, certificate or auditor's evidence offline.

mod evidence;
mod notarised;
mod signed;

use std::path::{Path, PathBuf};

use serde_json::{Value, json};
use x509_cert::der::DateTime;

use crate::cli::owners::title::{card, history_lines};
use crate::cli::support::cluster::{CLUSTER_FILE, client_with_default_state, predecessor_file, trust_file};
use crate::cli::support::output::{Failure, Report, date};
use crate::limits::MAX_RECEIPT;
use torrens_client::head::{Distrusted, Replacement};
use torrens_client::receipt::records::{ProvenRecords, verify_any};
use torrens_client::receipt::{Fact, NotShown, Proven};
use torrens_client::report::{HistoryLine, TitleReport, asked_for, lines};
use torrens_client::seen::Seen;
use torrens_client::{Client, Cluster, input};
use torrens_core::text::{decode, pem};
use torrens_core::time::Timestamp;
use torrens_registry::directory::operation::SignedOperation;
use torrens_registry::protocol::outcome::Outcome;
use torrens_zone::prefix::Prefix;

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Verification is offline and does not trust the receipt's source. A receipt is valid only if its
contents follow from a state root signed by a quorum of replicas. If this user has seen that the
state root key was replaced, the old key counts only for the time before that. Run
`torrens trust refresh` first to learn of replacements.

To get a receipt, add `--receipt FILE` to an operation, run `torrens title prove`, or query any replica:
  curl http://HOST:5304/v1/titles/alice.names.example/receipt

Timestamps and certificates are verified against the cluster file and the CAs that the cluster last
proved to this user, including replaced ones. After a new root or a revoked issuing CA, run
`torrens trust refresh` first. Whether a certificate itself is revoked is not checked.

Examples:
  torrens verify alice.receipt --trust demo/trust
  torrens verify alice.receipt --not-transferred 2026-01-01 2026-06-30T12:00:00Z
  torrens verify will.pdf.tsr --data will.pdf
  torrens verify contract.receipt --data contract.pdf
  torrens verify chain.pem
  torrens verify audit/evidence/1-execution.evidence")]
pub struct Args {
    /// Receipt, timestamp, PEM certificate chain, or evidence from `torrens audit`
    file: PathBuf,
    /// The document that FILE must cover, from `torrens notarise` or `torrens title notarise`
    #[arg(long, value_name = "FILE", conflicts_with = "not_transferred")]
    data: Option<PathBuf>,
    /// Directory for client state [default: $XDG_STATE_HOME/torrens or ~/.local/state/torrens]
    #[arg(long, value_name = "DIR")]
    state: Option<PathBuf>,
    /// Trusted cluster file, or a directory that contains it [default: the one saved by `torrens trust add`]
    #[arg(long, value_name = "FILE|DIR", env = CLUSTER_FILE, alias = "cluster")]
    trust: Option<PathBuf>,
    /// Also require proof that the owner did not change between two dates or UTC times
    #[arg(long, num_args = 2, value_names = ["FROM", "TO"], value_parser = moment)]
    not_transferred: Option<Vec<Moment>>,
    #[command(flatten)]
    key_age: KeyAge,
}

#[derive(Debug, clap::Args)]
pub(crate) struct KeyAge {
    /// Accept a receipt that is dated or positioned after its key was replaced. Use this only if you had the file before then
    #[arg(long)]
    held_before_replacement: bool,
}

impl KeyAge {
    /// Verifies a receipt, and returns the replacement of its key if there was one.
    pub fn verify(&self, client: &Client, text: &str) -> Result<(ProvenRecords, Option<Replacement>), String> {
        match client.verify_receipt(text) {
            Err(Distrusted::AfterReplacement(end)) if self.held_before_replacement => {
                Ok((verify_any(text, client.anchor()).map_err(|error| error.to_string())?, Some(end)))
            }
            Err(error @ Distrusted::AfterReplacement(_)) => Err(format!(
                "{error}\nA receipt from before a forced recovery or `recover-time` can look the same. If you had this \
                 file before the replacement, add --held-before-replacement."
            )),
            result => result.map_err(|error| error.to_string()),
        }
    }
}

pub(crate) fn warn_of_replacement(report: &mut Report, replaced: Option<Replacement>) {
    let Some(replaced) = replaced else { return };
    report.text += &format!(
        "warning: {replaced}. The receipt proves nothing after that, and former members could have backdated it. For a \
         current receipt, run `torrens title prove`.\n"
    );
    report.json["key_replaced"] = json!(replaced);
}

/// A client with the state in `state`, or else with the user's.
pub(crate) fn offline_client(cluster: Cluster, state: Option<&Path>) -> Client {
    match state.map(|folder| Seen::in_folder(folder, &cluster)) {
        Some(seen) => Client::new(cluster, seen),
        None => client_with_default_state(cluster),
    }
}

/// A day, or a second, as people write it: from its beginning to its end.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Moment(Timestamp, Timestamp);

/// RFC 3339 in UTC, or the day alone.
fn moment(text: &str) -> Result<Moment, String> {
    let (whole, length) = match text.contains('T') {
        true => (text.to_owned(), 1_000),
        false => (format!("{text}T00:00:00Z"), 86_400_000),
    };
    let parsed: DateTime = whole
        .parse()
        .map_err(|_| "expected a date or UTC time, such as 2026-06-30 or 2026-06-30T12:00:00Z".to_owned())?;
    let start = parsed.unix_duration().as_secs() * 1000;
    Ok(Moment(Timestamp(start), Timestamp(start + length - 1)))
}

impl Args {
    pub fn run(self) -> Result<Report, Failure> {
        let trusted = trust_file(self.trust.as_deref())?;
        let cluster = Cluster::load(&trusted)?;
        let client = offline_client(cluster.clone(), self.state.as_deref());
        let has_claim = self.data.is_some() || self.not_transferred.is_some();
        if !has_claim && evidence::is_evidence(&self.file) {
            return evidence::verify(&self.file, &client);
        }
        let bytes = input::read_up_to(&self.file, MAX_RECEIPT as u64)?;
        // A receipt is text. A timestamp is a DER sequence whose length field is not valid UTF-8.
        if let Some(data) = self.data.as_ref().filter(|_| decode(&bytes).is_err()) {
            return signed::time_stamp(&client, &self.file, &bytes, data);
        }
        if self.data.is_none() && self.file.extension().is_some_and(|extension| extension == "tsr") {
            return Err(Failure::Usage("to verify a timestamp, name its document with --data".into()));
        }
        let text = input::text(&self.file, bytes)?;
        if !has_claim && pem::blocks(&text).any(|block| block.label() == "CERTIFICATE") {
            return signed::certificate(&client, &self.file, &text);
        }
        let file = self.file.display();
        let (proven, replaced) = match self.key_age.verify(&client, &text) {
            Ok(proven) => proven,
            Err(error) => {
                let hint = predecessor_hint(&text, &trusted).unwrap_or_default();
                return Ok(Report::refused("unproven", &format!("cannot verify {file}: {error}{hint}")));
            }
        };
        let mut report = report_with_records(&proven, &cluster);
        warn_of_replacement(&mut report, replaced);
        if let Some(data) = &self.data {
            return notarised::verify(&proven.title.fact, &self.file, data, report);
        }
        if let Some([Moment(from, _), Moment(_, to)]) = self.not_transferred.as_deref() {
            match proven.title.not_transferred(*from, *to) {
                Ok(()) => {}
                Err(why @ NotShown::Backwards { .. }) => {
                    return Err(Failure::Usage(format!("--not-transferred: {why}")));
                }
                Err(why) => {
                    let message = format!(
                        "{file} does not prove unchanged ownership from {} to {}: {why}",
                        date(*from),
                        date(*to)
                    );
                    return Ok(Report::refused("not-shown", &message));
                }
            }
            report.text = format!("Not transferred from {} to {}.\n\n{}", date(*from), date(*to), report.text);
            report.json["not_transferred"] = json!([from, to]);
        }
        Ok(report)
    }
}

/// Suggests the cluster file that `trust add --replace` has kept beside `trusted`, if that one verifies the receipt.
fn predecessor_hint(receipt: &str, trusted: &Path) -> Option<String> {
    let kept = predecessor_file(trusted);
    verify_any(receipt, &Cluster::load(&kept).ok()?).ok()?;
    Some(format!("\nThis receipt is from the previous cluster. Verify it with `--trust {}`.", kept.display()))
}

/// What is proven, when it was so, by whom, and what is not.
pub fn report(proven: &Proven, cluster: &Cluster) -> Report {
    let Proven { head, tells_end, fact } = proven;
    let (what, mut json, not) = describe(fact);
    let is_held = matches!(fact, Fact::Title(_) | Fact::History(..));
    let end = if is_held && !tells_end { ", or the registration's expiry" } else { "" };
    let records = match fact {
        Fact::Title(title) | Fact::History(title, _) if title.records.is_split() => {
            ", or the records at other names than those selected with `torrens title prove --at`"
        }
        _ => "",
    };
    let (time, fingerprint) = (date(head.agreed_time), cluster.fingerprint());
    let text = format!(
        "{what}\nProven as of consensus time {time}, height {}: signed by a quorum of cluster {fingerprint}.\nNot \
         proven: {not}{end}{records}.\n",
        head.height
    );
    json["result"] = "proven".into();
    json["height"] = head.height.into();
    json["agreed_time"] = head.agreed_time.0.into();
    json["network"] = head.network.to_string().into();
    Report::accepted(text, json)
}

/// Like [`report`], preceded by the records at each selected name.
pub(crate) fn report_with_records(proven: &ProvenRecords, cluster: &Cluster) -> Report {
    let mut report = report(&proven.title, cluster);
    let mut text = String::new();
    for (name, rrsets) in &proven.names {
        let records: Vec<String> = rrsets.iter().flat_map(|rrset| lines(name, rrset)).collect();
        text += &match records.is_empty() {
            true => format!("The title has no records at {name}\n\n"),
            false => format!("All records of the title at {name}\n  {}\n\n", records.join("\n  ")),
        };
        report.json["names"][name.to_string()] = records.into();
    }
    report.text.insert_str(0, &text);
    report
}

/// In words and for programs, and what it leaves open.
fn describe(fact: &Fact) -> (String, Value, &'static str) {
    match fact {
        Fact::Free(name) => {
            let json = json!({ "of": "title", "name": name.to_string(), "title": null });
            let unproven = match Prefix::of_title(name) {
                Some(_) => "that the name is still unregistered, or that no prefix contains its addresses",
                None => "that the name is still unregistered",
            };
            (format!("{name} was not registered\n"), json, unproven)
        }
        Fact::Title(title) => {
            let title = TitleReport::from(&**title);
            (card(&title), json!({ "of": "title", "name": title.name.to_string(), "title": title }), SINCE)
        }
        Fact::History(title, entries) => {
            let (title, lines) = (TitleReport::from(&**title), entries.iter().map(HistoryLine::from));
            let lines: Vec<HistoryLine> = lines.collect();
            let text = format!("{}\nComplete history:\n{}", card(&title), history_lines(&lines));
            let name = title.name.to_string();
            (text, json!({ "of": "history", "name": name, "title": title, "history": lines }), SINCE)
        }
        Fact::Operation { digest, operation, outcome } => {
            let Outcome { position, time, result, .. } = &**outcome;
            let (code, became) = match result {
                Ok(_) => (None, "accepted".to_owned()),
                Err(refusal) => (Some(refusal.code()), format!("refused ({}): {refusal}", refusal.code())),
            };
            let asked = operation.as_ref().map(|signed| {
                let SignedOperation { operation, signer, .. } = &**signed;
                let by = if signed.clone().verify().is_some() { "signed by" } else { "with an invalid signature for" };
                format!("{}: {}, {by} {signer}\n", operation.title, asked_for(&operation.action))
            });
            let text = format!(
                "operation {digest}\n{}ordered at position {position}, {}\n{became}\n",
                asked.as_deref().unwrap_or_default(),
                date(*time)
            );
            let json = json!({
                "of": "operation",
                "digest": digest.to_string(),
                "asked": asked.map(|asked| asked.trim_end().to_owned()),
                "position": position,
                "ordered": time,
                "accepted": result.is_ok(),
                "code": code,
            });
            (text, json, "that the operation's effect is still current")
        }
    }
}

const SINCE: &str = "later changes to the title";

#[cfg(test)]
mod tests;
