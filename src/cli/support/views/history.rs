//! A title's history as a table.

use crate::cli::support::output::{date, table};
use torrens_client::internal::EventPage;
use torrens_client::report::HistoryLine;
use torrens_core::crypto::ed25519::PublicKey;

const HEADER: [&str; 4] = ["sequence", "position", "consensus time", "event"];

/// The title's entries, with the changes of its zone's policy between them.
pub fn with_zone(EventPage { entries, zone, .. }: &EventPage) -> String {
    let own =
        entries.iter().map(|it| (it.line.position, row(&it.line, it.description(), "signed by", &it.known_signers())));
    let policies = zone.iter().map(|line| {
        let [.., time, event] = plain_row(line);
        (line.position, ["zone".into(), line.position.to_string(), time, event])
    });
    let mut rows = Vec::from_iter(own.chain(policies));
    rows.sort_by_key(|(position, _)| *position);
    table(HEADER, rows.into_iter().map(|(_, row)| row))
}

/// The entries of a receipt, which has only the first signer, and no signature.
pub fn lines(entries: &[HistoryLine]) -> String {
    table(HEADER, entries.iter().map(plain_row))
}

fn plain_row(line: &HistoryLine) -> [String; 4] {
    row(line, line.event.clone(), "the cluster names the signer", &[line.signer])
}

/// The signers follow the event, so that the other columns stay where scripts expect them.
fn row(line: &HistoryLine, event: String, by: &str, signers: &[PublicKey]) -> [String; 4] {
    let signers = Vec::from_iter(signers.iter().map(PublicKey::to_string)).join(", ");
    match line.is_signed() {
        true => {
            [line.sequence.to_string(), line.position.to_string(), date(line.time), format!("{event}; {by} {signers}")]
        }
        false => [line.sequence.to_string(), "-".into(), date(line.time), event],
    }
}
