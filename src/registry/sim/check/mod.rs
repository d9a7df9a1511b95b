//! The registry's checks. They see only what correct replicas send, write, report and show to readers.

mod bounds;
mod certificates;
mod primary;
#[cfg(debug_assertions)]
pub(crate) mod reload;
pub(crate) mod served;
mod shared;
mod signatures;
mod spending;
mod work;

use std::sync::Arc;

use super::operation::Submitted;
use super::plan::Plan;
use torrens_core::committee::{ReplicaId, ReplicaSet};
use torrens_core::crypto::digest::Digest;
use torrens_core::rows::Row;
use torrens_driver::{Usage, Work};
pub use torrens_harness::check::Violation;
use torrens_harness::check::{Agreement, Blame, Secrecy, Speech};
use torrens_machine::machine::Snapshot;
use torrens_order::VerifiedBlock;
use torrens_zone::master::ZoneFile;
use torrens_zone::view::View;

/// What a checker sees of a correct replica.
pub enum Sight<'a> {
    /// It sends its own block. `durable` is the round of its last block on disk.
    Spoke { by: ReplicaId, block: &'a Arc<VerifiedBlock>, durable: u64 },
    /// It is about to write the rows of a commit.
    Wrote { by: ReplicaId, rows: &'a [Row] },
    /// It reports a fault.
    Blamed { by: ReplicaId, culprit: ReplicaId, what: &'a str },
    /// Readers see something new.
    Exposed { by: ReplicaId, snapshot: &'a Snapshot, view: &'a View },
    /// It starts. `remembers` is false if its disk was rolled back.
    Started { by: ReplicaId, remembers: bool },
    /// How much it holds in memory.
    Holds { by: ReplicaId, usage: &'a Usage },
    /// The work that each member has made it waste since its start, and the number of rounds.
    Worked { by: ReplicaId, work: &'a [Work], rounds: u64 },
    /// A client has submitted this operation.
    Submitted(&'a Submitted),
    /// A Byzantine replica has decrypted this envelope.
    Read { envelope: &'a [u8] },
    /// The primary serves this zone from now on.
    PrimaryServes(&'a ZoneFile),
    /// What it shows at the end of the run.
    Final { by: ReplicaId, snapshot: &'a Snapshot, view: &'a View },
}

trait Checker: Send {
    fn name(&self) -> &'static str;
    /// An error describes the violation.
    fn see(&mut self, sight: &Sight<'_>) -> Result<(), String>;

    /// Called before the first commit of each epoch is seen.
    fn enter_epoch(&mut self, _epoch: u64, _seats: &Seats) {}

    /// A correct replica stores a block of this seat and size.
    fn stored(&mut self, _by: ReplicaId, _epoch: u64, _seat: ReplicaId, _bytes: usize) {}

    /// A script submits this request, and checks its effect itself.
    fn scripted(&mut self, _request: Digest) {}

    /// A recovery decision has given up the history after this position.
    fn forget_after(&mut self, _position: u64) {}
}

/// The seats of one epoch.
#[derive(Clone, Copy)]
pub(crate) struct Seats {
    pub correct: ReplicaSet,
    pub byzantine: ReplicaSet,
}

impl Seats {
    fn count(&self) -> usize {
        self.correct.len() + self.byzantine.len()
    }
}

/// The checkers of a run.
pub struct Checks(Vec<Box<dyn Checker>>);

impl Checks {
    /// All checkers, for a cluster that keeps the plan's members.
    pub fn new(plan: &Plan) -> Self {
        let mut checks = Self(vec![
            Box::new(Agreement::default()),
            Box::new(Speech::default()),
            Box::new(Blame::new(plan.corrupt.keys().copied().collect())),
            Box::new(Secrecy::default()),
        ]);
        checks.0.extend(Self::of_registry(plan, false).0);
        let byzantine = plan.corrupt.keys().copied().collect();
        checks.enter_epoch(0, &Seats { correct: plan.committee.everybody().difference(byzantine), byzantine });
        checks
    }

    /// The checkers that the event loop does not have itself.
    pub(crate) fn of_registry(plan: &Plan, has_epochs: bool) -> Self {
        Self(vec![
            Box::new(bounds::Bounds::new(plan)),
            Box::new(work::Work::default()),
            Box::new(spending::Spending::default()),
            Box::new(served::Served::new(plan, has_epochs)),
            Box::new(signatures::Signatures::default()),
            Box::new(certificates::Certificates::default()),
            Box::new(primary::Primary::default()),
        ])
    }

    pub(crate) fn enter_epoch(&mut self, epoch: u64, seats: &Seats) {
        self.0.iter_mut().for_each(|checker| checker.enter_epoch(epoch, seats));
    }

    pub(crate) fn stored(&mut self, by: ReplicaId, epoch: u64, seat: ReplicaId, bytes: usize) {
        self.0.iter_mut().for_each(|checker| checker.stored(by, epoch, seat, bytes));
    }

    pub(crate) fn scripted(&mut self, request: Digest) {
        self.0.iter_mut().for_each(|checker| checker.scripted(request));
    }

    pub(crate) fn forget_after(&mut self, position: u64) {
        self.0.iter_mut().for_each(|checker| checker.forget_after(position));
    }

    pub fn see(&mut self, sight: &Sight<'_>) -> Result<(), Violation> {
        for checker in &mut self.0 {
            checker.see(sight).map_err(|what| Violation { checker: checker.name(), what })?;
        }
        Ok(())
    }
}
