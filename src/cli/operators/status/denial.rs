//! Each zone's denial method in `torrens status`.

use serde_json::json;

use super::sections::{Read, Section};
use torrens_client::Client;

pub(super) async fn section(client: &Client) -> Read {
    let zones = client.denial().await?;
    let lines: String = zones.iter().map(|report| format!("  {report}\n")).collect();
    let text = if lines.is_empty() { lines } else { format!("\nDenial of existence:\n{lines}") };
    Ok(Some(Section { key: "denial", json: json!(zones), text, troubles: Vec::new() }))
}
