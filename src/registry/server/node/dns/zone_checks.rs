//! Runs the operator's check command on pending versions from a hidden primary, and reports the results to the cluster.
//!
//! The zone file is built from the replicated state, so every replica checks exactly the version that would be adopted,
//! whatever it transferred itself. [`torrens_registry::directory::primary::holds`] specifies how the results count.

mod command;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::mpsc::SyncSender;

use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::config::primaries::CheckCommand;
use crate::limits::CHECK_REPORT_RETRY;
use crate::node::process::core::{Input, Request};
use torrens_client::input::durations;
use torrens_core::committee::ReplicaId;
use torrens_core::crypto::digest::Digest;
use torrens_machine::machine::Snapshot;
use torrens_registry::directory::Directory;
use torrens_registry::directory::primary::holds::Pending;
use torrens_registry::directory::rules::WITH_PROPOSALS;
use torrens_registry::governance::Statement;
use torrens_registry::governance::primary::ZoneCheck;
use torrens_zone::name::Name;

/// Starts the tasks, which run until the set is dropped.
pub fn start(
    me: ReplicaId,
    commands: &[CheckCommand],
    snapshots: &watch::Receiver<Arc<Snapshot>>,
    inputs: &SyncSender<Input>,
) -> JoinSet<()> {
    let (sender, changes) = watch::channel(());
    let reporter = || Reporter { me, changes: changes.clone(), snapshots: snapshots.clone(), inputs: inputs.clone() };
    let mut tasks = JoinSet::new();
    let first = Watched::of(&snapshots.borrow());
    tasks.spawn(signal_changes(first, snapshots.clone(), sender));
    if !commands.is_empty() && snapshots.borrow().rules.in_force() < WITH_PROPOSALS {
        tracing::warn!("check commands do not run until the cluster activates protocol version {WITH_PROPOSALS}");
    }
    for command in commands {
        let seconds = u32::try_from(command.timeout.as_secs()).unwrap_or(u32::MAX);
        if let Some(warning) = durations::check("check_timeout", seconds) {
            tracing::warn!(zone = %command.zone, "in replica.toml, {warning}");
        }
        tasks.spawn(reporter().check_versions(command.clone()));
    }
    tasks.spawn(reporter().withdraw_others(commands.iter().map(|command| command.zone.clone()).collect()));
    tasks
}

/// The parts of a snapshot that are compared. Holding all of it would keep the core thread from reusing its maps of zones.
struct Watched {
    directory: Directory,
    /// Covers the seats, and the upgrade that enables check commands.
    revision: u64,
}

impl Watched {
    fn of(snapshot: &Snapshot) -> Self {
        Self { directory: snapshot.directory.clone(), revision: snapshot.configuration().revision }
    }
}

/// Signals the snapshots that can concern a [`Reporter`]. There is one reporter per zone, and most snapshots concern none.
async fn signal_changes(mut last: Watched, mut snapshots: watch::Receiver<Arc<Snapshot>>, changes: watch::Sender<()>) {
    while snapshots.changed().await.is_ok() {
        let next = Watched::of(&snapshots.borrow_and_update());
        if !next.directory.shares_holds_with(&last.directory) || next.revision != last.revision {
            changes.send_replace(());
        }
        last = next;
    }
}

struct Reporter {
    /// The peer id.
    me: ReplicaId,
    snapshots: watch::Receiver<Arc<Snapshot>>,
    changes: watch::Receiver<()>,
    inputs: SyncSender<Input>,
}

impl Reporter {
    /// Checks each pending version once per process, so a restart with a corrected command replaces a failure.
    async fn check_versions(mut self, command: CheckCommand) {
        let (peer_id, zone) = (self.me, &command.zone);
        let mut results = BTreeMap::<Digest, Option<String>>::new();
        loop {
            let snapshot = Arc::clone(&self.snapshots.borrow_and_update());
            let Some(me) = snapshot.configuration().seat_of(peer_id) else {
                drop(snapshot);
                if self.changes.changed().await.is_err() {
                    return;
                }
                continue;
            };
            let (directory, holds) = (&snapshot.directory, snapshot.directory.holds(zone));
            results.retain(|id, _| holds.find(id).is_some());
            let is_active = snapshot.rules.in_force() >= WITH_PROPOSALS && directory.zones().contains_key(zone);
            let is_settled = |it: &Pending| results.get(&it.id).is_some_and(|own| it.passed(me) == Some(own.is_none()));
            if is_active && !holds.checkers().contains(me) {
                let report = ZoneCheck::Configured { zone: zone.clone(), has_check: true };
                self.report(report, |state| state.directory.holds(zone).checkers().contains(me)).await;
            } else if let Some(version) = holds.pending().iter().find(|version| !is_settled(version)) {
                let id = version.id;
                let failure = match results.get(&id) {
                    Some(failure) => failure.clone(),
                    None => check(&command, &snapshot, version).await,
                };
                results.insert(id, failure.clone());
                let passed = Some(failure.is_none());
                let is_recorded = |state: &Snapshot| {
                    state.directory.holds(zone).find(&id).is_none_or(|version| version.passed(me) == passed)
                };
                self.report(ZoneCheck::Result { zone: zone.clone(), version: id, failure }, is_recorded).await;
            } else {
                drop(snapshot);
                if self.changes.changed().await.is_err() {
                    return;
                }
            }
        }
    }

    /// Tells the cluster not to wait for check commands that are no longer configured.
    async fn withdraw_others(mut self, configured: Vec<Name>) {
        let me = self.me;
        let is_awaited = |state: &Snapshot, zone: &Name| {
            state.configuration().seat_of(me).is_some_and(|seat| state.directory.holds(zone).checkers().contains(seat))
        };
        let stale = |state: &Snapshot| {
            state.directory.zones().keys().find(|zone| is_awaited(state, zone) && !configured.contains(zone)).cloned()
        };
        loop {
            let snapshot = Arc::clone(&self.snapshots.borrow());
            let zone = stale(&snapshot);
            drop(snapshot);
            if let Some(zone) = zone {
                let report = ZoneCheck::Configured { zone: zone.clone(), has_check: false };
                self.report(report, |state| !is_awaited(state, &zone)).await;
            } else if self.changes.changed().await.is_err() {
                return;
            }
        }
    }

    /// Submits a statement and waits until it `is_recorded`, or until the caller should try again.
    async fn report(&mut self, report: ZoneCheck, is_recorded: impl Fn(&Snapshot) -> bool) {
        // If the queue is full, the caller repeats the statement.
        let _ = self.inputs.try_send(Request::Statement(Box::new(Statement::ZoneCheck(report))).into());
        let recorded = async {
            if self.snapshots.wait_for(|state| is_recorded(state)).await.is_err() {
                // The replica is stopping.
                std::future::pending::<()>().await;
            }
        };
        let _ = timeout(CHECK_REPORT_RETRY, recorded).await;
    }
}

/// Why `version` fails the check, if it does.
async fn check(command: &CheckCommand, snapshot: &Arc<Snapshot>, version: &Pending) -> Option<String> {
    let (zone, serial) = (&command.zone, version.serial);
    let text = {
        let (snapshot, zone, version) = (Arc::clone(snapshot), zone.clone(), version.clone());
        move || version.changes().applied_to(&snapshot.directory, &zone).to_text()
    };
    let failure = command::run(command, serial, text).await.err();
    match &failure {
        Some(why) => tracing::warn!(%zone, serial, "the version from the primary failed the check command: {why}"),
        None => tracing::info!(%zone, serial, "the version from the primary passed the check command"),
    }
    failure
}
