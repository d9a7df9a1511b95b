//! `torrens verify`: checks a receipt, deed, timestamp, certificate or auditor's evidence offline.

mod evidence;
mod notarised;
mod signed;

use std::path::{Path, PathBuf};

use serde_json::json;
use x509_cert::der::DateTime;

use crate::cli::support::cluster::{CLUSTER_FILE, load, predecessor_file, public_key, trust_file};
use crate::cli::support::deeds::{self, Verdict};
use crate::cli::support::denial::Denial;
use crate::cli::support::output::{Failure, Report, date};
use crate::cli::support::receipt::{KeyAge, offline_client, report_with_records, warn_of_replacement};
use crate::limits::MAX_PROOF_FILE;
use torrens_client::receipt::NotShown;
use torrens_client::receipt::records::verify_any;
use torrens_client::{Cluster, Deed, DeedError, PublicKey, input};
use torrens_core::text::{decode, pem};
use torrens_core::time::Timestamp;
use torrens_registry::internal::signed::Quorum;

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Verification is offline and does not trust the file's source. It succeeds only for what the cluster
or the keys in --from have signed. A receipt is valid only if its
contents follow from a state root signed by a quorum of replicas. If this user has seen that the
state root key was replaced, the old key counts only for the time before that. Run
`torrens trust refresh` first to learn of replacements.

To get a receipt, add `--receipt FILE` to an operation, run `torrens title prove`, or query any replica:
  curl http://HOST:5304/v1/titles/alice.names.example/receipt

A deed from `torrens title prove --deeds` has only the owners' own signatures, so it needs --from. Take
that key from its holder, and check the name and the last owners in the output. A deed can omit later
steps, so fetch it yourself.

Timestamps and certificates are verified against the cluster file and the CAs that the cluster last
proved to this user, including replaced ones. After a new root or a revoked issuing CA, run
`torrens trust refresh` first. Whether a certificate itself is revoked is not checked.

Examples:
  torrens verify alice.receipt --trust demo/trust
  torrens verify alice.receipt --not-transferred 2026-01-01 2026-06-30T12:00:00Z
  torrens verify alice.deeds --from seller.pub
  torrens verify will.pdf.tsr --data will.pdf
  torrens verify contract.receipt --data contract.pdf
  torrens verify chain.pem
  torrens verify audit/evidence/1-execution.evidence")]
pub struct Args {
    /// Receipt, deed, timestamp, PEM certificate chain, or evidence from `torrens audit`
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
    /// Require a deed with a chain of signatures from this sole owner; repeat to give a whole set of owners
    #[arg(long, value_name = "PUBKEY", value_parser = public_key, conflicts_with_all = ["data", "not_transferred"])]
    from: Vec<PublicKey>,
    /// Number of those owners that had to sign; required for several
    #[arg(long, value_name = "N", requires = "from")]
    threshold: Option<u8>,
    /// Also count a deed's steps for the cluster in this cluster file; repeat for several
    #[arg(long, value_name = "FILE")]
    predecessor: Vec<PathBuf>,
    #[command(flatten)]
    key_age: KeyAge,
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
    fn verify_deed(&self, deed: &Deed, cluster: &Cluster) -> Result<Report, Failure> {
        let predecessors = self.predecessor.iter().map(|file| Cluster::load(file)).collect::<Result<Vec<_>, _>>()?;
        let clusters = Vec::from_iter([cluster].into_iter().chain(&predecessors));
        if self.from.is_empty() {
            let message = format!(
                "cannot verify {}: anybody can write a deed, so it proves nothing without --from and an earlier owner's key",
                self.file.display()
            );
            return Ok(match deed.examine(&Vec::from_iter(clusters.iter().map(|it| it.network)), None) {
                Ok(found) => deeds::report(&found, Verdict::Refused(Denial::new("unproven", &message))),
                Err(error) => deeds::invalid(&error),
            });
        }
        let keys = deeds::key_set(&self.from, self.threshold, "--threshold")?;
        let from = Quorum::from(&keys);
        Ok(match deed.verify(&clusters, keys.keys(), keys.needed()) {
            Ok(found) => deeds::report(&found, Verdict::Proven { from }),
            Err(DeedError::NoChain(found)) => {
                let message = format!(
                    "no unbroken chain of signatures leads from {from} to the current owners of {} This does not prove a \
                     forgery: see docs/owners/deeds.md#if-no-chain-is-found",
                    found.name
                );
                deeds::report(&found, Verdict::Refused(Denial::new("not-shown", &message)))
            }
            Err(error) => deeds::invalid(&error),
        })
    }

    pub fn run(self) -> Result<Report, Failure> {
        let trusted = trust_file(self.trust.as_deref())?;
        let client = offline_client(load(&trusted)?, self.state.as_deref())?;
        let cluster = client.anchor().clone();
        let has_claim = self.data.is_some() || self.not_transferred.is_some();
        if !has_claim && self.from.is_empty() && evidence::is_evidence(&self.file) {
            return evidence::verify(&self.file, &client);
        }
        let bytes = input::read_up_to(&self.file, MAX_PROOF_FILE)?;
        // A receipt is text. A timestamp is a DER sequence whose length field is not valid UTF-8.
        if let Some(data) = self.data.as_ref().filter(|_| decode(&bytes).is_err()) {
            return signed::time_stamp(&client, &self.file, &bytes, data);
        }
        if self.data.is_none() && self.file.extension().is_some_and(|extension| extension == "tsr") {
            return Err(Failure::Usage("to verify a timestamp, name its document with --data".into()));
        }
        let text = input::text(&self.file, bytes)?;
        match Deed::parse(&text) {
            Some(_) if has_claim => {
                return Err(Failure::Usage("--data and --not-transferred need a receipt, not a deed".into()));
            }
            Some(Ok(deed)) => return self.verify_deed(&deed, &cluster),
            Some(Err(error)) => {
                return Ok(Report::refused("unproven", &format!("{}: damaged deed: {error}", self.file.display())));
            }
            None if self.from.is_empty() => {}
            None => return Err(Failure::Usage("--from needs a deed from `torrens title prove --deeds`".into())),
        }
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

#[cfg(test)]
mod tests;
