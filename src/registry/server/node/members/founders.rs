//! Reports the founders' addresses, which the state of a cluster founded before protocol version 18 lacks.

use std::sync::Arc;

use tokio::time::sleep;

use crate::http::Backend;
use crate::limits::TLS_CHECK_INTERVAL;
use crate::node::api::Api;
use crate::node::process::core::Request;
use torrens_client::Cluster;
use torrens_registry::directory::rules::WITH_MEMBER_NAMES;
use torrens_registry::governance::Statement;
use torrens_registry::internal::member_names::Founders;

/// Only the founders' own cluster file is signed. An exported one has the members of a later epoch.
pub(crate) fn from_file(cluster: &Cluster) -> Option<Founders> {
    Founders::new(cluster.replicas.iter().map(|it| (it.dns, &*it.api))).filter(|_| !cluster.signers.is_empty())
}

/// Returns when the state has the addresses, or this replica's report.
pub(crate) async fn report(founders: Founders, api: Arc<Api>) {
    let mut tried_at = None;
    loop {
        sleep(TLS_CHECK_INTERVAL).await;
        let snapshot = api.snapshot();
        let (state, height) = (snapshot.directory.member_hosts(), snapshot.progress.height);
        if !state.founders.is_empty() || state.reports.contains_key(&api.me) {
            return;
        }
        // One attempt per height, so that the statements do not pile up during an outage.
        if snapshot.rules.in_force() >= WITH_MEMBER_NAMES
            && api.ready().is_ok()
            && tried_at.replace(height) != Some(height)
        {
            let _ =
                api.core.inputs.try_send(Request::Statement(Box::new(Statement::Founders(founders.clone()))).into());
        }
    }
}
