//! Checks `--skip-startup-check` against what the replica's directory knows about the lost part of the log.

use std::path::Path;

use crate::node::members::membership::saved_configuration;
use torrens_client::configuration::FOUNDING_REVISION;
use torrens_machine::genesis::Genesis;
use torrens_machine::machine::Machine;
use torrens_runtime::internal::DecisionMarker;

/// Whether the replica may skip the start-up rule in this state. Logs why not, or what the operators must do afterwards.
///
/// It must not vote in an epoch that is known to be closed, because a second close would give the cluster two different
/// successors under valid signatures. State sync builds the replica again, and so repeats this check.
pub(crate) fn is_allowed(home: &Path, genesis: &Genesis, machine: &Machine) -> bool {
    let (saved, stored) = (saved_configuration(home, genesis).0, machine.configuration());
    if saved.epoch > stored.epoch {
        tracing::error!(
            "ignoring --skip-startup-check until this replica has synced: its database is from epoch {}, but the cluster \
             reached epoch {current}. Start a replica that has a database from epoch {current}, or restore a backup from \
             that epoch, and then restart with the option if /readyz asks for it. If none exists, found a successor \
             (docs/on-call/successor.md)",
            stored.epoch,
            current = saved.epoch,
        );
        return false;
    }
    if torrens_state::Machine::recovers_by_decision(machine) {
        tracing::warn!(
            "ignoring --skip-startup-check: from protocol version 18, only a signed decision gives up history. A quorum of \
             the operators runs `torrens operator recover` (docs/on-call/forced-recovery.md)"
        );
        return false;
    }
    if DecisionMarker::exists(home) {
        tracing::error!(
            "ignoring --skip-startup-check: this database is empty or old, but {} shows that the cluster has activated \
             protocol version 18. Start a replica or restore a backup from after the activation, and run `torrens \
             operator recover`. If none exists, see docs/older-releases.md",
            home.join(DecisionMarker::FILE).display()
        );
        return false;
    }
    tracing::warn!(
        "forcing a recovery in epoch {}. If the cluster has ever reached a later epoch or protocol version 18, stop now: \
         this would undo those changes. Restore backups from the latest epoch, or found a successor",
        stored.epoch
    );
    if saved.revision > stored.revision.max(FOUNDING_REVISION) {
        tracing::warn!(
            "the database has configuration revision {}, but the cluster reached revision {}. Replicas and clients keep \
             using that revision's addresses and link keys: if no replica has the changes in between, propose them again",
            stored.revision,
            saved.revision,
        );
    }
    if machine.epochs().transition.is_some() {
        tracing::warn!(
            "an epoch change is in progress in this database. If it had completed before the loss, replicas may contradict \
             their blocks of the next epoch too: propose a refresh once the cluster runs again"
        );
    }
    true
}
