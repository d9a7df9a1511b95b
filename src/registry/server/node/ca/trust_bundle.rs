//! Keeps the replica's `trust/ca.pem` in step with the cluster's roots.

use std::sync::Arc;

use tokio::task::spawn_blocking;
use tokio::time::sleep;

use crate::limits::{TRUST_BUNDLE_POLL, TRUST_BUNDLE_RETRY};
use crate::node::api::Api;
use torrens_client::internal::root_bundle;

pub(crate) async fn follow(api: Arc<Api>) {
    let (mut published, mut written) = (api.published.clone(), None);
    loop {
        let changed = Some(api.snapshot().authorities()).filter(|set| written != Some(set.revision)).cloned();
        if let Some(set) = changed {
            let (path, revision) = (api.membership.home.join("trust/ca.pem"), set.revision);
            if let Ok(Err(error)) = spawn_blocking(move || root_bundle::refresh(&path, &set)).await {
                tracing::warn!("cannot update the cluster's roots, will retry: {error}");
                sleep(TRUST_BUNDLE_RETRY).await;
                continue;
            }
            written = Some(revision);
        }
        sleep(TRUST_BUNDLE_POLL).await;
        if published.changed().await.is_err() {
            return;
        }
    }
}
