//! `torrens title prove`

use std::path::PathBuf;

use crate::cli::cluster::{ClusterArgs, absolute_name};
use crate::cli::output::{Failure, Report};
use crate::cli::replacement::Replacement;
use crate::cli::verify;
use torrens_client::receipt::check_name;
use torrens_client::report::receipt::Subject;
use torrens_core::crypto::digest::Digest;
use torrens_zone::name::Name;

#[derive(Debug, clap::Args)]
#[command(after_help = "\
The receipt proves who owns the name, or that it is unregistered. Anyone who trusts the cluster can
verify it offline. With --history it covers every operation on the name, so it can also prove that
the name was not transferred during a period.

A receipt for an operation's outcome is available by digest for at least ten minutes. Accepted
operations stay in the title's history permanently.

Examples:
  torrens title prove alice.names.example --out alice.receipt
  torrens title prove alice.names.example --history --out alice.receipt
  torrens verify alice.receipt")]
pub struct Args {
    /// Domain name; the trailing dot is optional
    #[arg(value_parser = absolute_name, required_unless_present = "operation")]
    name: Option<Name>,
    /// Include the name's complete history
    #[arg(long, requires = "name")]
    history: bool,
    /// Prove the outcome of the operation with this digest, instead of a name's owner
    #[arg(long, value_name = "DIGEST", value_parser = digest, conflicts_with = "name")]
    operation: Option<Digest>,
    /// Output file for the receipt
    #[arg(long, value_name = "FILE")]
    out: PathBuf,
    #[command(flatten)]
    cluster: ClusterArgs,
}

fn digest(text: &str) -> Result<Digest, String> {
    Digest::parse(text).ok_or_else(|| "expected 64 hexadecimal digits".to_owned())
}

impl Args {
    pub async fn run(self) -> Result<Report, Failure> {
        let client = self.cluster.client()?;
        let subject = match (self.name, self.operation) {
            (Some(name), _) if self.history => Subject::History(name),
            (Some(name), _) => Subject::Title(name),
            (None, Some(digest)) => Subject::Operation(digest),
            (None, None) => return Err(Failure::Usage("specify a name or --operation".into())),
        };
        if let Subject::Title(name) | Subject::History(name) = &subject {
            check_name(name, client.cluster()).map_err(|error| Failure::Usage(error.to_string()))?;
        }
        let file = Replacement::open(&self.out)?;
        let (receipt, proven) = client.receipt(&subject).await?;
        file.finish(&receipt.to_text())?;
        let mut report = verify::report(&proven, client.cluster());
        let out = self.out.display();
        report.text += &format!("Wrote the receipt to {out}. To verify it:\n  torrens verify {out}\n");
        report.json["receipt"] = out.to_string().into();
        Ok(report)
    }
}
