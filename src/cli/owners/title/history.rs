//! `torrens title history`

use std::fmt::Write;

use serde_json::json;

use crate::cli::support::cluster::{ClusterArgs, title_name};
use crate::cli::support::operation::missing_title;
use crate::cli::support::output::{Failure, Report, date, table};
use torrens_client::report::HistoryLine;
use torrens_zone::name::Name;

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Each entry names the key that signed it. Of several signers, the history stores only the first.

Example:
  torrens title history alice.names.example. --cluster cluster.toml")]
pub struct Args {
    /// Domain name; the trailing dot is optional
    #[arg(value_parser = title_name)]
    name: Name,
    #[command(flatten)]
    cluster: ClusterArgs,
}

impl Args {
    pub async fn run(self) -> Result<Report, Failure> {
        let client = self.cluster.client()?;
        let mut answer = client.history(&self.name, None).await?;
        let Some(history) = &mut answer.body else { return missing_title(&client, &self.name).await };
        // Replicas answer by the page, the newest first.
        while history.omitted > 0 {
            let Some(older) = client.history(&self.name, Some(history.omitted)).await?.body else { break };
            history.omitted = older.omitted;
            history.entries.splice(..0, older.entries);
        }
        let mut text = with_zone(&history.entries, &history.zone);
        let _ = writeln!(text, "; at height {}, consensus time {}", answer.height, date(answer.agreed_time));
        let json = json!({ "height": answer.height, "agreed_time": answer.agreed_time, "history": history });
        Ok(Report::accepted(text, json))
    }
}

/// The same with changes of the zone's terms in their places.
fn with_zone(entries: &[HistoryLine], zone: &[HistoryLine]) -> String {
    if zone.is_empty() {
        return lines(entries);
    }
    let own = entries.iter().map(|entry| (entry, entry.sequence.to_string()));
    let mut all: Vec<_> = own.chain(zone.iter().map(|entry| (entry, "zone".to_owned()))).collect();
    all.sort_by_key(|(entry, _)| entry.position);
    let rows = all.into_iter().map(|(entry, of)| [of, entry.position.to_string(), date(entry.time), event(entry)]);
    table(["sequence", "position", "consensus time", "event"], rows)
}

/// The signer follows the event, so that the other columns stay where scripts expect them.
fn event(entry: &HistoryLine) -> String {
    if entry.is_signed() { format!("{}; signed by {}", entry.event, entry.signer) } else { entry.event.clone() }
}

/// What was done, a line each.
pub fn lines(entries: &[HistoryLine]) -> String {
    let rows = entries.iter().map(|entry| {
        let position = if entry.is_signed() { entry.position.to_string() } else { "-".into() };
        [entry.sequence.to_string(), position, date(entry.time), event(entry)]
    });
    table(["sequence", "position", "consensus time", "event"], rows)
}
