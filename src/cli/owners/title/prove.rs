//! `torrens title prove`

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use crate::cli::support::cluster::{ClusterArgs, title_name};
use crate::cli::support::deeds;
use crate::cli::support::operation::missing_title;
use crate::cli::support::output::{Failure, Report};
use crate::cli::support::receipt;
use crate::cli::support::replacement::Replacement;
use crate::limits::MAX_RECEIPT_NAMES;
use torrens_client::Client;
use torrens_client::receipt::check_name;
use torrens_client::report::receipt::Subject;
use torrens_core::crypto::digest::Digest;
use torrens_zone::name::Name;
use torrens_zone::prefix::{Titles, parse_owner};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
The receipt proves who owns the name, or that it is unregistered. Anyone who trusts the cluster can
verify it offline. With --history it covers every operation on the name, so it can also prove that
the name was not transferred during a period.

The receipt of a large title has only the records that you select with --at. Each of those names is
proven to have exactly the listed records, or none.

A receipt for an operation's outcome is available by digest for ten minutes. Under load, the outcomes
of refused operations and record changes are discarded earlier. Accepted operations stay in the
title's history permanently.

Examples:
  torrens title prove alice.names.example --out alice.receipt
  torrens title prove alice.names.example --history --out alice.receipt
  torrens title prove alice.names.example --at www --at @ --out alice.receipt
  torrens title prove alice.names.example --deeds --out alice.deeds
  torrens verify alice.receipt")]
pub struct Args {
    /// Domain name; the trailing dot is optional
    #[arg(value_parser = title_name, required_unless_present = "operation")]
    name: Option<Name>,
    /// Include the name's complete history
    #[arg(long, requires = "name")]
    history: bool,
    /// Write the name's deed instead: the owners' own signatures on each change of its keys
    #[arg(long, requires = "name", conflicts_with_all = ["at", "history", "operation"])]
    deeds: bool,
    /// Prove the records at this name, which is relative to the title unless it ends with a dot; repeatable
    #[arg(long, value_name = "NAME", requires = "name", conflicts_with_all = ["history", "operation"])]
    at: Vec<String>,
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

/// The owner names that `--at` selects in `title`.
fn selected(at: &[String], title: &Name) -> Result<BTreeSet<Name>, Failure> {
    let parse = |text: &String| match parse_owner(text, title) {
        Ok(name) if Titles::Prefixes.covers(title, &name) => Ok(name),
        Ok(name) => Err(Failure::Usage(format!("--at: {name} is outside the title {title}"))),
        Err(error) => Err(Failure::Usage(format!("--at {text}: {error}"))),
    };
    let names = at.iter().map(parse).collect::<Result<BTreeSet<Name>, Failure>>()?;
    if names.len() > MAX_RECEIPT_NAMES {
        return Err(Failure::Usage(format!("--at: a receipt covers at most {MAX_RECEIPT_NAMES} names: make several")));
    }
    Ok(names)
}

impl Args {
    pub async fn run(self) -> Result<Report, Failure> {
        let client = self.cluster.client()?;
        if let Some(name) = self.name.as_ref().filter(|_| self.deeds) {
            return write_deed(&client, name, &self.out).await;
        }
        let subject = match (self.name, self.operation) {
            (Some(name), _) if self.history => Subject::History(name),
            (Some(name), _) => Subject::Title(name),
            (None, Some(digest)) => Subject::Operation(digest),
            (None, None) => return Err(Failure::Usage("specify a name or --operation".into())),
        };
        let mut names = BTreeSet::new();
        if let Subject::Title(name) | Subject::History(name) = &subject {
            client.refresh_unless_title(name).await;
            match client.prefix_of(name).await? {
                Some(placement) if placement.is_registered && placement.title == *name => {}
                // The absence of one prefix says nothing about those that overlap it.
                Some(_) => return missing_title(&client, name).await.map(Report::from),
                None => check_name(name, client.cluster()).map_err(|error| Failure::Usage(error.to_string()))?,
            }
            names = selected(&self.at, name)?;
            let owners: Vec<_> = names.iter().cloned().collect();
            super::set::doubled_title(&owners, name).iter().for_each(|warning| tracing::warn!("{warning}"));
        }
        let file = Replacement::open(&self.out)?;
        let (text, mut report) = match &subject {
            Subject::Title(title) if !names.is_empty() => {
                let (receipt, proven) = client.records_receipt(title, &names).await?;
                (receipt.to_text(), receipt::report_with_records(&proven, client.anchor()))
            }
            _ => {
                let (receipt, proven) = client.receipt(&subject).await?;
                (receipt.to_text(), receipt::report(&proven, client.anchor()))
            }
        };
        file.finish(&text)?;
        let out = self.out.display();
        report.text += &format!("Wrote the receipt to {out}. To verify it:\n  torrens verify {out}\n");
        report.json["receipt"] = out.to_string().into();
        Ok(report)
    }
}

async fn write_deed(client: &Client, name: &Name, out: &Path) -> Result<Report, Failure> {
    let file = Replacement::open(out)?;
    let Some(deed) = client.deed(name).await? else {
        return match client.title_at(name, &[]).await?.body {
            Some(_) => Err(Failure::Usage("these replicas keep no deeds: ask the operators to upgrade them".into())),
            None => missing_title(client, name).await.map(Report::from),
        };
    };
    file.finish(&format!("{:#}\n", serde_json::json!(deed)))?;
    let mut report = match deed.examine(&[client.anchor().network], None) {
        Ok(found) => deeds::report(&found, deeds::Verdict::Fetched),
        Err(error) => deeds::invalid(&error),
    };
    let out = out.display();
    report.text += &format!(
        "Wrote the deed to {out}. To verify it from a key that you trust:\n  torrens verify {out} --from PUBKEY\n"
    );
    report.json["deed"] = out.to_string().into();
    Ok(report)
}
