//! A title's history as a table.

use crate::cli::support::output::{date, table};
use torrens_client::report::HistoryLine;

/// The same with changes of the zone's terms in their places.
pub fn with_zone(entries: &[HistoryLine], zone: &[HistoryLine]) -> String {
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
