//! `torrens zone keys`

use std::fmt::Write as _;

use serde_json::json;

use crate::cli::operators::delegation::ds_warnings;
use crate::cli::operators::ds::parent_warning;
use crate::cli::operators::ds::waiting::Waiting;
use crate::cli::operators::network::terms::zone_status;
use crate::cli::support::cluster::{ClusterArgs, absolute_name};
use crate::cli::support::output::{Failure, Report, date, table};
use torrens_client::Client;
use torrens_registry::signing::keyring::report::{KeyReport, KeysReport, RecordState, Step};
use torrens_zone::name::Name;

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Each record of a key is hidden, introducing, propagated or withdrawing. It is propagated once every
cache that holds its RRset has it. A DS record is unobserved if nobody has reported the parent's records,
and missing if the parent was last seen without it.

Examples:
  torrens zone keys names.example
  torrens zone keys names.example --json")]
pub struct Args {
    /// Zone whose keys to show
    #[arg(value_name = "ZONE", value_parser = absolute_name)]
    zone: Name,
    #[command(flatten)]
    cluster: ClusterArgs,
}

impl Args {
    pub async fn run(self) -> Result<Report, Failure> {
        let client = self.cluster.client()?;
        let status = client.status().await?.cluster.body;
        let waiting = Waiting::read(&client).await?;
        let mut report = keys_of(&client, &self.zone).await?;
        waiting.add_foreign_keys(&mut report);
        // A new signing policy changes the waits of a rollover. Its proposal has applied, and only announces it.
        let policy = zone_status(&status, &self.zone).ok().and_then(|zone| zone.terms.as_ref()?.policy.as_ref());
        let announced = policy.map(|policy| &policy.announced[..]).unwrap_or_default();
        let mut approved = waiting.describe(&report);
        approved
            .extend(announced.iter().map(|next| format!("signing policy from {}: {}", date(next.from), next.policy)));
        let mut json = json!(report);
        for (index, key) in report.keys.iter().enumerate() {
            json["keys"][index]["ds_unconfirmed"] = json!(unconfirmed_ds(key, &report));
        }
        json["waiting"] = waiting.to_json(&self.zone);
        json["announced_policies"] = json!(announced);
        let mut text = describe(&report, &approved, waiting.has_foreign_keys(&self.zone));
        text.extend(ds_warnings(&client, &[report]).await.iter().map(|warning| format!("\nwarning: {warning}\n")));
        Ok(Report::accepted(text, json))
    }
}

pub(in crate::cli) async fn keys_of(client: &Client, zone: &Name) -> Result<KeysReport, Failure> {
    let too_old = || Failure::Usage("the replicas run a release that cannot roll keys: upgrade them".into());
    let report = client.zone_keys(Some(zone)).await?.ok_or_else(too_old)?.pop();
    report.ok_or_else(|| Failure::Usage(format!("{zone} is not a zone of this cluster: see `torrens status`")))
}

fn describe(report: &KeysReport, approved: &[String], awaits_foreign_keys: bool) -> String {
    let header = ["key", "algorithm", "holder", "role", "DNSKEY", "RRSIG", "DS", "trust anchor"];
    let mut text = table(header, report.keys.iter().map(|key| row(key, report)));
    if !approved.is_empty() {
        let _ = writeln!(text, "\nApproved changes that are not in effect yet:\n  {}", approved.join("\n  "));
    }
    text += if report.next.is_empty() { "\nNo rollover is in progress or scheduled.\n" } else { "\nNext steps:\n" };
    for Step { step, waits_for, until, .. } in &report.next {
        let until = until.map_or_else(String::new, |until| format!(", until {}", date(until)));
        let _ = writeln!(text, "  {step}: waiting for {waits_for}{until}");
    }
    if report.keys.iter().any(|key| key.ds.is_some()) && !report.lists_compromised_key() {
        text += &describe_parent(report, awaits_foreign_keys);
    }
    if let Some(warning) = parent_warning(report) {
        let _ = writeln!(text, "\nwarning: {warning}");
    }
    let settings = report.policy.settings().map(|(option, value)| format!("{option} {value}"));
    text + &format!("\nKey policy: {}, cds {}\n", settings.join(", "), report.cds)
}

fn row(key: &KeyReport, report: &KeysReport) -> [String; 8] {
    let state = |state: Option<RecordState>| state.map_or_else(|| "-".into(), |state| state.to_string());
    [
        key.tag.to_string(),
        key.algorithm.to_string(),
        if key.foreign { "foreign" } else { "cluster" }.into(),
        format!("{}{}", key.role, if key.compromised { ", compromised" } else { "" }),
        key.dnskey.to_string(),
        state(key.rrsig),
        unconfirmed_ds(key, report).map_or_else(|| state(key.ds), str::to_owned),
        state(key.anchor),
    ]
}

/// A rollover must assume that resolvers have the DS record of a zone's first key, which is no evidence that they do.
fn unconfirmed_ds(key: &KeyReport, report: &KeysReport) -> Option<&'static str> {
    key.ds.filter(|state| *state == RecordState::Propagated)?;
    let Some(seen) = &report.parent_ds else { return Some("unobserved") };
    (!seen.iter().any(|ds| ds.starts_with(&format!("{} ", key.tag)))).then_some("missing")
}

fn describe_parent(report: &KeysReport, awaits_foreign_keys: bool) -> String {
    let lines = |records: &[String]| records.iter().map(|ds| format!("  DS {ds}\n")).collect::<String>();
    let wanted = if report.ds.is_empty() { "  no DS record\n".into() } else { lines(&report.ds) };
    let subject = if awaits_foreign_keys { "Only after the notice period, the parent" } else { "The parent" };
    let mut text = format!("\n{subject} should publish:\n{wanted}");
    match &report.parent_ds {
        Some(seen) if seen.is_empty() => text += "It was last seen with no DS record.\n",
        Some(seen) if seen.len() == report.ds.len() && seen.iter().all(|ds| report.ds.contains(ds)) => {
            text += "It was last seen with these records.\n";
        }
        Some(seen) => text += &format!("It was last seen with:\n{}", lines(seen)),
        None => text += "It has not been observed.\n",
    }
    if report.waits_for_parent_since.is_some() {
        let observers: Vec<String> = report.observers.iter().map(u8::to_string).collect();
        let observers = if observers.is_empty() { "none".into() } else { observers.join(", ") };
        let _ = writeln!(
            text,
            "Replicas that observe it: {observers}. Unless this cluster serves the parent, a quorum needs a [[parent]] \
             table\nin replica.toml, or must approve `torrens proposal new confirm-ds`."
        );
    }
    text
}
