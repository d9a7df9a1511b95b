//! Names the members that a starting replica waits for.

use torrens_client::internal::Condition;
use torrens_core::committee::{ReplicaId, ReplicaSet};
use torrens_driver::StartupWait;
use torrens_machine::host::Absence;
use torrens_registry::governance::Configuration;

pub(crate) fn condition(absence: Absence, wait: Option<StartupWait>) -> Condition {
    match absence {
        Absence::Waiting(_) => Condition::RolledBack,
        Absence::Asking if wait.is_some_and(|wait| wait.has_lost_blocks) => Condition::RolledBack,
        _ => Condition::Starting,
    }
}

/// The reason for `/readyz`. Older clients recognize a lost database by the phrase `--skip-startup-check`.
pub(crate) fn explain(absence: Absence, wait: Option<StartupWait>, configuration: &Configuration) -> String {
    let Some(wait) = wait.filter(|_| matches!(absence, Absence::Asking | Absence::Waiting(_))) else {
        return absence.to_string();
    };
    let peers = list(wait.peers, configuration);
    if absence == Absence::Asking && wait.has_lost_blocks {
        format!(
            "this replica's disk was lost or rolled back, so it needs a quorum of members that kept their data. If too few \
             did, run `torrens operator recover`, which replaces --skip-startup-check. Waiting for {peers}"
        )
    } else {
        format!("{absence}. Waiting for {peers}")
    }
}

/// Logs whom the replica waits for, if its database was lost or restored.
pub(super) fn log(wait: Option<StartupWait>, configuration: &Configuration) {
    if let Some(wait) = wait.filter(|wait| wait.has_lost_blocks) {
        tracing::warn!(
            "the database was lost or restored, so requests about titles get status 503. Waiting for {}",
            list(wait.peers, configuration)
        );
    }
}

pub(super) fn list(peers: ReplicaSet, configuration: &Configuration) -> String {
    peers.iter().map(|peer| label(peer, configuration)).collect::<Vec<_>>().join(", ")
}

/// Omits the member's own name, which could contain a phrase that clients recognize.
pub(super) fn label(peer: ReplicaId, configuration: &Configuration) -> String {
    configuration.seat_of(peer).map_or(format!("peer {}", peer.0), |seat| seat.to_string())
}
