//! The forced recoveries in `torrens status`.

use serde_json::json;

use super::sections::{Read, Section};
use crate::cli::support::views::recoveries::describe;
use torrens_client::Client;

pub(super) async fn section(client: &Client) -> Read {
    let recoveries = client.recoveries().await?;
    Ok((!recoveries.is_empty()).then(|| Section {
        key: "recoveries",
        json: json!(recoveries),
        text: format!("\n{}", describe(&recoveries)),
        troubles: Vec::new(),
    }))
}
