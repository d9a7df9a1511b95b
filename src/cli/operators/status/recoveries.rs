//! The forced recoveries in `torrens status`.

use serde_json::{Value, json};

use super::sections::{Read, Section};
use crate::cli::support::views::recoveries::describe;
use torrens_client::{Client, Recovery};

pub(super) async fn section(client: &Client) -> Read {
    let recoveries = client.recoveries().await?;
    Ok((!recoveries.is_empty()).then(|| Section {
        key: "recoveries",
        json: recoveries.iter().map(to_json).collect(),
        text: format!("\n{}", describe(&recoveries)),
        troubles: Vec::new(),
    }))
}

/// The released field `decision` is an array of numbers, but operators sign hexadecimal digits.
fn to_json(recovery: &Recovery) -> Value {
    let mut json = json!(recovery);
    json["decision_id"] = recovery.decision.to_string().into();
    json
}
