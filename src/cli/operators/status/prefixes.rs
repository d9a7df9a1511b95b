//! The zones whose titles are prefixes, in `torrens status`.

use serde_json::json;

use super::sections::{Read, Section};
use torrens_client::Client;
use torrens_client::prefixes::PrefixZoneReport;

pub(super) async fn section(client: &Client) -> Read {
    let zones = client.prefix_zones().await?;
    let line = |PrefixZoneReport { zone, addresses, certified }: &PrefixZoneReport| {
        let ranges: Vec<String> = certified.iter().map(ToString::to_string).collect();
        let ranges = if ranges.is_empty() { "none".to_owned() } else { ranges.join(" ") };
        format!("  {zone}: {addresses}; certified addresses: {ranges}\n")
    };
    let text = format!("\nZones whose titles are prefixes:\n{}", zones.iter().map(line).collect::<String>());
    Ok((!zones.is_empty()).then(|| Section { key: "prefix_zones", json: json!(zones), text, troubles: Vec::new() }))
}
