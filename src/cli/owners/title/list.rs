//! `torrens title list`

use std::fmt::Write;

use indicatif::ProgressBar;
use serde::Serialize;
use serde_json::json;

use super::alerts::{Alert, Kind, Viewer};
use crate::cli::support::cluster::{ClusterArgs, public_key};
use crate::cli::support::output::{Failure, Report, date, table};
use torrens_client::Client;
use torrens_client::internal::{Role, TitleSummary};
use torrens_core::crypto::ed25519::PublicKey;
use torrens_zone::prefix::Prefix;

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Lists the names that the key owns, locks, can recover, can edit as a delegate, or has been offered.
Names with alerts come first. The list is confirmed by f + 1 replicas, so a Byzantine replica cannot
hide a name.

Examples:
  torrens title list --key alice.key
  torrens title list --key alice.pub --json")]
pub struct Args {
    /// Key file, public key, or file with a public key
    #[arg(long, value_name = "KEY")]
    key: String,
    #[command(flatten)]
    cluster: ClusterArgs,
}

#[derive(Serialize)]
pub struct Entry {
    #[serde(flatten)]
    pub title: TitleSummary,
    pub roles: Vec<Role>,
    pub alerts: Vec<Alert>,
}

impl Args {
    pub async fn run(self) -> Result<Report, Failure> {
        let (key, viewer) = open_key(&self.key, &self.cluster)?;
        let entries = titles(&self.cluster.client()?, &key, &viewer).await?;
        let mut text = match entries.as_slice() {
            [] => format!("{key} has no names in this cluster\n"),
            entries => table(["name", "roles", "expires", "alerts"], entries.iter().map(Entry::row)),
        };
        for entry in &entries {
            for alert in &entry.alerts {
                let _ = writeln!(text, "\n{}: {}", entry.title.name, alert.describe());
            }
        }
        Ok(Report::accepted(text, json!({ "key": key.to_string(), "titles": entries })))
    }
}

impl Entry {
    fn row(&self) -> [String; 4] {
        let name = &self.title.name;
        [
            Prefix::of_title(name).map_or_else(|| name.to_string(), |prefix| format!("{name} ({prefix})")),
            self.roles.iter().map(|role| role.as_str()).collect::<Vec<_>>().join(", "),
            self.title.expiry.map_or_else(|| "never".into(), |expiry| date(expiry.ends)),
            if self.alerts.is_empty() { String::new() } else { self.alerts.len().to_string() },
        ]
    }
}

/// Reads a `--key` argument that needs no private key.
pub(super) fn open_key(argument: &str, cluster: &ClusterArgs) -> Result<(PublicKey, Viewer), Failure> {
    let key = public_key(argument).map_err(|error| Failure::Usage(format!("--key: {error}")))?;
    Ok((key, Viewer::of_keys([key]).with_arguments(cluster, &[argument.into()])))
}

/// The titles in which `key` has a role: first those at risk, then offers, then the rest.
pub async fn titles(client: &Client, key: &PublicKey, viewer: &Viewer) -> Result<Vec<Entry>, Failure> {
    let progress = ProgressBar::new_spinner();
    let listed = client.titles_of_key(key, |count| progress.set_message(format!("{count} names"))).await;
    progress.finish_and_clear();
    let too_old = "this cluster's replicas are too old to list names by key: ask its operators to upgrade, and until \
                   then use `torrens title watch NAME`";
    let listed = listed?.ok_or_else(|| Failure::Usage(too_old.into()))?;
    let now = listed.agreed_time;
    let entry = |title: TitleSummary| Entry { roles: title.roles(key), alerts: viewer.alerts(&title, now), title };
    let mut entries: Vec<Entry> = listed.body.into_iter().map(entry).collect();
    entries.sort_by_key(|entry| (entry.alerts.iter().all(|alert| alert.kind == Kind::Offer), entry.alerts.is_empty()));
    Ok(entries)
}
