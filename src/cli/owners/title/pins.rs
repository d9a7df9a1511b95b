//! Warns an owner that a change of owner keys stops pinned key lookups.

use std::time::Duration;

use tokio::time::timeout;

use crate::cli::owners::key::published::Inventory;
use crate::limits::ALERT_CHECK_MS;
use torrens_client::shell::shell_word;
use torrens_client::{Client, Name};
use torrens_registry::directory::protection::KeySet;

/// Prints warnings if the owner keys or their threshold differ. Returns what it printed, for the JSON output.
pub async fn warn_of_pins(client: &Client, name: &Name, before: &KeySet, after: &KeySet) -> Vec<String> {
    if before == after {
        return Vec::new();
    }
    let mut warnings = vec![format!(
        "when this change takes effect, pinned key lookups of {name} will refuse, and logins that use them will fail. \
         Each such machine then needs a new pin from `torrens key pin {}`, with --signed if its pin is a signed one",
        shell_word(&name.to_string())
    )];
    warnings.extend(keys_to_sign_again(client, name, before, after).await);
    warnings.iter().for_each(|warning| tracing::warn!("{warning}"));
    warnings
}

async fn keys_to_sign_again(client: &Client, name: &Name, before: &KeySet, after: &KeySet) -> Option<String> {
    // A thief must not delay a rekey by publishing many keys.
    let Ok(Ok(evidence)) = timeout(Duration::from_millis(ALERT_CHECK_MS), client.evidence(name)).await else {
        return Some("afterwards, `torrens key list` shows which published keys need signing again".into());
    };
    let [mut lost, kept] = [before, after].map(|owners| evidence.verify(&owners.into(), &[client.anchor().network]));
    lost.0.retain(|_, key| !kept.contains(key));
    // These fingerprints rest on the replicas' word, so they are too short to be pasted into `key publish`.
    let rows = Inventory(lost.0.into_values().collect()).rows().into_iter();
    let keys = String::from_iter(rows.map(|[name, purpose, digest]| format!("\n  {name} {purpose} {digest:.15}…")));
    (!keys.is_empty()).then(|| {
        format!("signed pins will omit these keys until the new owners run `torrens key publish` with their own files:{keys}")
    })
}
