//! What a program supplies to the edit loop: the changes that it wants, and signatures.

use super::attempts::Intent;
use super::records::{Place, added, removed};
use super::{Applied, EditError};
use crate::Submission;
use crate::owner::{Change, Entry};
use crate::report::TitleReport;
use torrens_core::time::Timestamp;
use torrens_registry::directory::operation::{Operation, RecordChange, SignedOperation};
use torrens_registry::directory::update::Records;
use torrens_registry::internal::access::{Record, RecordKind, Withdrawal};
use torrens_registry::internal::signed::Endorsement;

#[allow(async_fn_in_trait, reason = "callers use concrete editors, whose futures are `Send` where they need that")]
pub trait Editor {
    type Error: From<EditError>;

    fn options(&self) -> Options;

    /// The RRsets that the edit may change, or `None` for any. They determine the strength of the read.
    fn scope(&self) -> Option<Vec<Place>>;

    /// What to sign in place of the planned changes, even if there are none.
    fn endorsement(&self) -> Option<&Endorsement> {
        None
    }

    /// Called before each [`Self::plan`], while the loop catches up with a quorum. It must not read the title's records.
    async fn prepare(&mut self) -> Result<(), Self::Error> {
        Ok(())
    }

    /// Reads the title and computes the changes. Called again after a conflict.
    async fn plan(&mut self) -> Result<Reading<Self::Error>, Self::Error>;

    /// Called if a plan would restore withdrawn grants in these RRsets. Returns whether the next plan leaves them alone.
    fn skip_withdrawn(&mut self, _places: Vec<Place>) -> bool {
        false
    }

    /// Called if a plan restores these withdrawn grants, as [`Options::restores`] allows.
    fn restore(&mut self, _grants: Vec<Entry>) -> Result<(), Self::Error> {
        Ok(())
    }

    /// Called before a plan is carried out in this many operations. More than one are not atomic.
    async fn begin(&mut self, _operations: usize) -> Result<(), Self::Error> {
        Ok(())
    }

    /// Called before an operation or its parts are signed.
    async fn approve(&self, _operation: &Operation) -> Result<(), Self::Error> {
        Ok(())
    }

    fn sign(&self, operation: Operation) -> Result<SignedOperation, Self::Error>;

    /// Reports how many of an operation's parts the replicas have stored.
    fn staged(&self, _parts: usize, _total: usize) {}

    /// Reports an accepted operation, which was signed for `plan.title`.
    async fn committed(&mut self, plan: &Plan, applied: Applied);
}

#[derive(Clone, Copy, Default, Debug)]
pub struct Options {
    /// Returns the operation unsigned, for co-signers.
    pub is_draft: bool,
    /// Staged parts cannot be sealed, so only one operation's worth of changes is then atomic.
    pub is_sealed: bool,
    /// Splits an edit that is too large to be atomic, instead of refusing it.
    pub may_split: bool,
    pub waits_until_served: bool,
    /// Lets the edit publish withdrawn grants.
    pub restores: bool,
    /// If it covers one of the changes, [`Plan::before`] must be complete.
    pub withdrawal: Withdrawal,
    /// The bytes that post-quantum signers add to each request. The loop reads this again after each plan.
    pub signature_overhead: usize,
}

/// What an editor concludes from one read.
pub struct Reading<E> {
    /// The title's sequence number, if it is registered.
    pub sequence: Option<u64>,
    /// `None` if there is nothing to do. An error is a refusal that rests on this read.
    pub plan: Result<Option<Plan>, E>,
}

/// The changes to one version of a title.
pub struct Plan {
    pub title: TitleReport,
    pub agreed_time: Timestamp,
    pub changes: Vec<RecordChange>,
    /// The RRsets that `changes` replace. If they are left out, the changes cannot be restated as single records.
    pub before: Records,
    pub intent: Intent,
    /// Whether planning takes too long for a busy title. The plan is then kept after an unrelated change.
    pub is_costly: bool,
}

impl Plan {
    pub fn new(title: TitleReport, agreed_time: Timestamp, changes: Vec<RecordChange>, before: Records) -> Self {
        let is_costly = !super::batches::fits_one_operation(&changes);
        Self { title, agreed_time, changes, before, intent: Intent::Change, is_costly }
    }

    /// The grants that the plan adds and removes.
    pub fn access_change(&self) -> Change {
        let entries = |difference: fn(&RecordChange, &Records) -> Vec<Record>| {
            let changes = self.changes.iter().filter_map(|it| Some((RecordKind::of(it.name(), it.place().1)?, it)));
            let of = |(kind, change)| {
                difference(change, &self.before).into_iter().map(move |it| Entry::of_record(kind, &it))
            };
            changes.flat_map(of).collect()
        };
        Change { added: entries(added), removed: entries(removed), ..Change::default() }
    }
}

/// How the loop ended.
pub enum Ended {
    Unchanged,
    Draft(Box<Operation>),
    /// The last request, which was accepted or finally refused.
    Submitted {
        request: Vec<u8>,
        submission: Box<Submission>,
    },
}
