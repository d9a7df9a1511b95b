//! The progress of long-running work, for `/metrics`, the status and occasional log lines.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use super::disk::Disk;
use super::stalls::Monitor;
use super::{backpressure, startup_wait};
use crate::limits::JOB_LOG_INTERVAL;
use crate::node::divergence::Divergence;
use crate::node::maintenance::backup::Freshness;
use torrens_client::report::jobs::{Job, Kind};
use torrens_core::committee::ReplicaSet;
use torrens_driver::StartupWait;
use torrens_driver::internal::awaited_peers;
use torrens_machine::host::Replica;
use torrens_registry::protocol::progress::Progress;
use torrens_registry::signing::ecdsa;
use torrens_zone::name::Name;

#[derive(Default)]
pub struct Jobs {
    state: Mutex<State>,
    monitor: Mutex<Monitor>,
    /// False until the replica has ruled out [`Self::may_have_forgotten`].
    has_confirmed_changes: AtomicBool,
    pub disk: Disk,
    pub(crate) divergence: Divergence,
    pub backups: Freshness,
}

#[derive(Default)]
struct State {
    has_joined: bool,
    startup_wait: Option<StartupWait>,
    awaited: ReplicaSet,
    executed: Executed,
    jobs: BTreeMap<Id, Underway>,
}

type Id = (Kind, Option<Name>);

/// The core thread's progress, which can be ahead of the published snapshot.
#[derive(Clone, Copy, Default)]
pub struct Executed {
    pub progress: Progress,
    /// Signatures that are due.
    pub pending: usize,
    pub ecdsa: ecdsa::Status,
}

struct Underway {
    done: u64,
    total: u64,
    began: Instant,
    /// When its progress was last logged, or else when it began.
    logged: Instant,
}

impl Jobs {
    /// Records a job's progress.
    pub fn set(&self, job: Job) {
        self.state().set(job, Instant::now());
    }

    /// Removes a job that has finished or was abandoned.
    pub fn end(&self, kind: Kind, zone: Option<&Name>) {
        self.state().end(&(kind, zone.cloned()));
    }

    /// Records the replica's progress. The core thread calls this at each tick.
    pub fn observe(&self, replica: &Replica) {
        self.monitor().observe(replica, Instant::now());
        let machine = replica.machine();
        let copying = replica.sync_progress();
        // A replica that must sync gets the signatures with the state.
        let is_signing = copying.is_none() && !replica.is_unproven();
        let signing = machine.long_signings().filter(|_| is_signing).map(|(zone, done, total)| {
            let (done, total) = (done as u64, total as u64);
            Job { kind: Kind::Signing, zone: Some(zone.clone()), done, total }
        });
        let copying = copying.map(|copy| Job { kind: Kind::Copying, zone: None, done: copy.done, total: copy.total });
        let jobs: Vec<Job> = signing.chain(copying).collect();
        let scheduler = machine.scheduler();
        let executed =
            Executed { progress: machine.progress(), pending: scheduler.pending(), ecdsa: scheduler.ecdsa_status() };
        let mut state = self.state();
        state.executed = executed;
        let wait = replica.startup_wait();
        if std::mem::replace(&mut state.startup_wait, wait) != wait {
            startup_wait::log(wait, machine.configuration());
        }
        let awaited = awaited_peers(replica);
        if std::mem::replace(&mut state.awaited, awaited) != awaited {
            backpressure::log(awaited, machine.configuration());
        }
        state.has_joined |= replica.is_voting() && replica.absence().is_none();
        let is_over = |(kind, zone): &&Id| {
            let is_ours = matches!(kind, Kind::Signing | Kind::Copying);
            is_ours && !jobs.iter().any(|job| (job.kind, &job.zone) == (*kind, zone))
        };
        let over: Vec<Id> = state.jobs.keys().filter(is_over).cloned().collect();
        over.iter().for_each(|id| state.end(id));
        let now = Instant::now();
        jobs.into_iter().for_each(|job| state.set(job, now));
    }

    /// Whether this process has ever taken part in consensus.
    pub fn has_joined(&self) -> bool {
        self.state().has_joined
    }

    /// Whether the published state may lack changes that this replica once confirmed.
    pub(crate) fn may_have_forgotten(&self) -> bool {
        !self.has_confirmed_changes.load(Ordering::Acquire)
    }

    /// Call this only after publishing the state of `replica`.
    pub(crate) fn note_published(&self, replica: &Replica) {
        self.has_confirmed_changes.store(!replica.may_have_forgotten(), Ordering::Release);
    }

    pub(crate) fn startup_wait(&self) -> Option<StartupWait> {
        self.state().startup_wait
    }

    /// The lagging peers for which this replica slows consensus.
    pub(crate) fn awaited(&self) -> ReplicaSet {
        self.state().awaited
    }

    pub fn executed(&self) -> Executed {
        self.state().executed
    }

    pub fn list(&self) -> Vec<Job> {
        let state = self.state();
        let jobs = state.jobs.iter();
        jobs.map(|((kind, zone), &Underway { done, total, .. })| Job { kind: *kind, zone: zone.clone(), done, total })
            .collect()
    }

    pub fn monitor(&self) -> MutexGuard<'_, Monitor> {
        self.monitor.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl State {
    fn set(&mut self, job: Job, now: Instant) {
        let id = (job.kind, job.zone.clone());
        let underway = self.jobs.entry(id).or_insert(Underway { done: 0, total: 0, began: now, logged: now });
        (underway.done, underway.total) = (job.done, job.total);
        if now.duration_since(underway.logged) >= JOB_LOG_INTERVAL {
            underway.logged = now;
            tracing::info!("{job}");
        }
    }

    fn end(&mut self, id: &Id) {
        let Some(Underway { done, total, began, logged }) = self.jobs.remove(id) else { return };
        if logged > began {
            let (kind, zone) = id.clone();
            let what = Job { kind, zone, done, total }.what();
            tracing::info!("finished {what} after {} s", began.elapsed().as_secs());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_job_is_listed_until_it_ends_and_logged_now_and_then() {
        let jobs = Jobs::default();
        let job = |done| Job { kind: Kind::Transferring, zone: Some(Name::root()), done, total: 0 };
        let start = Instant::now();
        let logged = |jobs: &Jobs| jobs.state().jobs.values().map(|job| job.logged).next();
        jobs.state().set(job(1), start);
        jobs.state().set(job(2), start + JOB_LOG_INTERVAL / 2);
        assert_eq!((jobs.list(), logged(&jobs)), (vec![job(2)], Some(start)), "short work is not worth a line");
        let later = start + JOB_LOG_INTERVAL;
        jobs.state().set(job(3), later);
        assert_eq!((jobs.list(), logged(&jobs)), (vec![job(3)], Some(later)));
        jobs.end(Kind::Transferring, None);
        assert_eq!(jobs.list().len(), 1, "another one");
        jobs.end(Kind::Transferring, Some(&Name::root()));
        assert_eq!(jobs.list(), []);
    }
}
