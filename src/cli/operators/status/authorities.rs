//! The roots and issuing CAs in `torrens status`.

use serde_json::json;
use tokio::time::timeout;

use super::sections::{Read, Section};
use crate::cli::support::views::authorities::{text, to_json};
use crate::limits::ROOT_USAGE_TIMEOUT;
use torrens_client::Client;
use torrens_client::internal::RootUsage;
use torrens_registry::governance::authorities::AuthoritySet;
use torrens_registry::internal::client_warnings;

pub(super) async fn section(client: &Client) -> Read {
    // The check of the CA chain reports an error.
    let Ok(set) = client.best_authorities().await.map(|agreed| agreed.body) else { return Ok(None) };
    let (mut json, mut text) = (to_json(&set), text(&set));
    if set.trusted_roots().any(|root| set.is_outside(root.number)) {
        let (root, warnings) = (client.time_stamp_root(&set).await, chain_warnings(&set));
        text.extend(root.map(|root| format!("Timestamps carry the chain of root {root}.\n")));
        text.extend(warnings.iter().map(|warning| format!("{warning}\n")));
        json["timestamp_root"] = json!(root);
        json["chain_warnings"] = json!(warnings);
    }
    for root in set.trusted_roots().map(|root| root.number).filter(|root| set.is_retiring(*root)) {
        if let Ok(Ok(Some(at))) = timeout(ROOT_USAGE_TIMEOUT, RootUsage::retirement(client, root)).await {
            text += &format!("Root {root} retires at {at}, when the certificates delivered with it have expired.\n");
            json["roots"][root as usize]["retires"] = json!(at);
        }
    }
    Ok(Some(Section { key: "authorities", json, text, troubles: Vec::new() }))
}

/// Which clients reject the outside chains of the active issuer.
fn chain_warnings(set: &AuthoritySet) -> Vec<String> {
    let mut warnings = Vec::new();
    for certified in set.trusted_certificates(set.active()).filter(|it| set.is_outside(it.root)) {
        let chain = [set.path(certified), vec![&set.roots[certified.root as usize].certificate.der]].concat();
        warnings.extend(client_warnings(&chain).iter().map(|warning| format!("root {}: {warning}", certified.root)));
    }
    warnings
}
