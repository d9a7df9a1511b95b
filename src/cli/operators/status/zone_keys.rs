//! Key rollovers and foreign keys in `torrens status`.

use serde_json::json;

use super::sections::{Read, Section};
use torrens_client::Client;
use torrens_registry::signing::keyring::report::KeysReport;

pub(super) async fn section(client: &Client) -> Read {
    let Some(mut reports) = client.zone_keys(None).await? else { return Ok(None) };
    reports.retain(|report| !lines(report).is_empty());
    let lines: String = reports.iter().flat_map(lines).collect();
    let text = if lines.is_empty() { lines } else { format!("\nDNSSEC keys (see `torrens zone keys`):\n{lines}") };
    Ok(Some(Section { key: "zone_keys", json: json!(reports), text, troubles: Vec::new() }))
}

fn lines(report: &KeysReport) -> Vec<String> {
    let zone = &report.zone;
    let foreign = report.keys.iter().filter(|key| key.foreign);
    let foreign = foreign.map(|key| format!("  {zone}: foreign key {} can sign any record in the zone\n", key.tag));
    let waits = report.next.iter().filter(|_| report.rolling || report.waits_for_parent_since.is_some());
    foreign.chain(waits.map(|step| format!("  {zone}: {}: waiting for {}\n", step.step, step.waits_for))).collect()
}
