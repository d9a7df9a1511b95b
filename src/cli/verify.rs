//! `torrens verify`: what a receipt proves, without asking anybody.

use std::path::PathBuf;

use serde_json::{Value, json};
use x509_cert::der::DateTime;

use super::cluster::{CLUSTER_FILE, trust_file};
use super::output::{Failure, Report, date};
use super::title::{card, history_lines};
use crate::client::receipt::{Fact, NotShown, Proven, verify_copy};
use crate::client::{Cluster, input};
use crate::directory::operation::SignedOperation;
use crate::http::report::{HistoryLine, TitleReport, asked_for};
use crate::limits::MAX_RECEIPT;
use crate::replica::outcome::Outcome;
use crate::time::Timestamp;

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Nothing is asked of the network, and neither the file nor whoever it comes from is believed: what it says follows from what a
quorum of the replicas signed, or it is refused.

Owners get receipts with `--receipt FILE` for what they do, everybody with `torrens title prove`, or from any replica:
  curl http://HOST:5304/v1/titles/alice.names.example/receipt

Examples:
  torrens verify alice.receipt --trust demo/trust
  torrens verify alice.receipt --not-transferred 2026-01-01 2026-06-30T12:00:00Z")]
pub struct Args {
    /// The receipt
    file: PathBuf,
    /// Whom to trust: the network's cluster.toml, or a folder with it [default: what `torrens trust add` took up]
    #[arg(long, value_name = "FILE|DIR", env = CLUSTER_FILE, alias = "cluster")]
    trust: Option<PathBuf>,
    /// Ask whether it shows that the title had one owner from the one day or moment to the other
    #[arg(long, num_args = 2, value_names = ["FROM", "TO"], value_parser = moment)]
    not_transferred: Option<Vec<Moment>>,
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
    let parsed: DateTime = whole.parse().map_err(|_| "write it as 2026-06-30 or 2026-06-30T12:00:00Z".to_owned())?;
    let start = parsed.unix_duration().as_secs() * 1000;
    Ok(Moment(Timestamp(start), Timestamp(start + length - 1)))
}

impl Args {
    pub fn run(self) -> Result<Report, Failure> {
        let cluster = Cluster::load(&trust_file(self.trust.as_deref())?)?;
        let bytes = input::read_up_to(&self.file, MAX_RECEIPT as u64)?;
        let text = input::text(&self.file, bytes)?;
        let file = self.file.display();
        let proven = match verify_copy(&text, &cluster) {
            Ok(proven) => proven,
            Err(error) => return Ok(Report::refused("unproven", &format!("{file} proves nothing: {error}"))),
        };
        let mut report = report(&proven, &cluster);
        if let Some([Moment(from, _), Moment(_, to)]) = self.not_transferred.as_deref() {
            match proven.not_transferred(*from, *to) {
                Ok(()) => {}
                Err(why @ NotShown::Backwards { .. }) => {
                    return Err(Failure::Usage(format!("--not-transferred: {why}")));
                }
                Err(why) => {
                    let message =
                        format!("{file} does not show one owner from {} to {}: {why}", date(*from), date(*to));
                    return Ok(Report::refused("not-shown", &message));
                }
            }
            report.text = format!("Not transferred from {} to {}.\n\n{}", date(*from), date(*to), report.text);
            report.json["not_transferred"] = json!([from, to]);
        }
        Ok(report)
    }
}

/// What is proven, when it was so, by whom, and what is not.
pub fn report(proven: &Proven, cluster: &Cluster) -> Report {
    let Proven { head, tells_end, fact } = proven;
    let (what, mut json, not) = describe(fact);
    let is_held = matches!(fact, Fact::Title(_) | Fact::History(..));
    let end = if is_held && !tells_end { ", nor when its term ends, or whether it has" } else { "" };
    let (time, fingerprint) = (date(head.agreed_time), cluster.fingerprint());
    let text = format!(
        "{what}\nProven for {time}, agreed time, height {}: a quorum of the replicas of network {fingerprint} signed it.\nNot \
         proven: {not}{end}.\n",
        head.height
    );
    json["result"] = "proven".into();
    json["height"] = head.height.into();
    json["agreed_time"] = head.agreed_time.0.into();
    json["network"] = head.network.to_string().into();
    Report::accepted(text, json)
}

/// In words and for programs, and what it leaves open.
fn describe(fact: &Fact) -> (String, Value, &'static str) {
    match fact {
        Fact::Free(name) => {
            let json = json!({ "of": "title", "name": name.to_string(), "title": null });
            (format!("Nobody held {name}\n"), json, "that nobody took it since")
        }
        Fact::Title(title) => {
            let title = TitleReport::from(&**title);
            (card(&title), json!({ "of": "title", "name": title.name.to_string(), "title": title }), SINCE)
        }
        Fact::History(title, entries) => {
            let (title, lines) = (TitleReport::from(&**title), entries.iter().map(HistoryLine::from));
            let lines: Vec<HistoryLine> = lines.collect();
            let text = format!("{}\nAll that was ever done with it:\n{}", card(&title), history_lines(&lines));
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
                let by = if signed.clone().verify().is_some() { "signed by" } else { "with a false signature of" };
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
            (text, json, "that what followed from it still stands")
        }
    }
}

const SINCE: &str = "what was done with it since";

#[cfg(test)]
mod tests;
