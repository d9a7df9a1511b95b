//! Names the lagging peers for which this replica slows consensus.

use prometheus_client::registry::Registry;

use super::startup_wait::{label, list};
use torrens_client::report::health::Finding;
use torrens_core::committee::ReplicaSet;
use torrens_core::metrics::Gauges;
use torrens_registry::governance::Configuration;

/// One finding for each peer, so that f + 1 replicas agree on it even if they wait for different sets.
pub(super) fn findings(awaited: ReplicaSet, configuration: &Configuration) -> impl Iterator<Item = Finding> {
    awaited.iter().map(|peer| {
        let detail = format!(
            "is waiting for {}, which lags and is needed for signing or an epoch change, so updates are slow",
            label(peer, configuration)
        );
        let remedy = "check that replica's bandwidth and load. Unless it is a newcomer, another member is not signing: \
                      see TorrensReplicaBehind in the runbook";
        Finding::new("waiting", "cluster", detail, remedy)
    })
}

pub(super) fn register_metrics(registry: &mut Registry, awaited: ReplicaSet, configuration: &Configuration) {
    let peers = configuration.peers().map(|member| member.peer_id);
    let samples = peers.map(|peer| (peer.0, u64::from(awaited.contains(peer))));
    registry.register(
        "waiting_for_peer",
        "1 if the replica slows consensus for this lagging peer",
        Gauges::by("peer_id", samples),
    );
}

pub(super) fn log(awaited: ReplicaSet, configuration: &Configuration) {
    if awaited.is_empty() {
        tracing::info!("consensus runs at full speed again");
    } else {
        tracing::warn!(
            "signing or an epoch change has stalled; slowing consensus for {}",
            list(awaited, configuration)
        );
    }
}
