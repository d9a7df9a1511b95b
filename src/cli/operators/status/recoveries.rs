//! The forced recoveries in `torrens status`.

use serde_json::json;

use super::sections::{Read, Section};
use crate::cli::support::output::date;
use torrens_client::{Client, Recovery};

pub(super) async fn section(client: &Client) -> Read {
    let recoveries = client.recoveries().await?;
    Ok((!recoveries.is_empty()).then(|| Section {
        key: "recoveries",
        json: json!(recoveries),
        text: format!("\n{}", describe(&recoveries)),
        troubles: Vec::new(),
    }))
}

pub(in crate::cli) fn describe(recoveries: &[Recovery]) -> String {
    let describe = |Recovery { decision, epoch, approved_by, kept_height, kept_time, .. }: &Recovery| {
        let seats: Vec<String> = approved_by.iter().map(ToString::to_string).collect();
        let approvers = if seats.is_empty() { "not recorded".into() } else { seats.join(", ") };
        format!(
            "A forced recovery started epoch {epoch}:\n  decision   {decision}\n  approvals  {approvers}\n  \
             given up   all changes after {} (height {kept_height})\n",
            date(*kept_time)
        )
    };
    recoveries.iter().map(describe).collect()
}
