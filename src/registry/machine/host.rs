//! Runs the [`Machine`] on the replication driver. [`RegistryHost`] is the registry's local policy: what a replica
//! admits, proposes and signs first. None of it is replicated state.
//!
//! An idle cluster runs no consensus rounds until an operation arrives or a renewal or heartbeat is due. A Byzantine
//! replica can get an operation that expired during an idle period accepted late, provided that its owner has ordered
//! nothing else on the title. To invalidate such an operation, the owner submits another.

mod absence;
mod checks;
mod deed_pacing;
mod placement;
mod replica;

use std::cell::RefCell;
use std::collections::BTreeMap;

use self::deed_pacing::DeedPacing;
use self::placement::{Kind, Pool};
use crate::ca::certificates::PendingOrder;
use crate::limits::LARGE_OPERATION;
use crate::machine::Machine;
use crate::metering::budget::Budget;
use crate::metering::pacing::Pacing;
use crate::primary::local_transfers::LocalTransfers;
use crate::primary::{Candidate, Part, Vote};
use crate::requests::admission::{self, Subject, Submission};
use crate::requests::kind::{Extension, RequestKind, classify};
use torrens_core::committee::{ReplicaId, ReplicaSet};
use torrens_core::crypto::digest::Digest;
use torrens_core::internal::POST_QUANTUM_BYTES;
use torrens_core::time::Timestamp;
use torrens_driver::Host;
use torrens_driver::host::{Content, Local, Proposal, Source};
use torrens_driver::pool::{Budgets, Taken};
use torrens_order::Commit;
use torrens_registry::ca::time_stamp;
use torrens_registry::directory::operation::SignedOperation;
use torrens_registry::directory::refusal::Refusal;
use torrens_registry::governance::Statement;
use torrens_registry::governance::epochs::RotationStatement;
use torrens_registry::internal::post_quantum::size_for_pacing;
use torrens_registry::protocol::refusal::AdmissionError;
use torrens_registry::signing::{Assignment, KeyId, ShareEntry, Signer};
use torrens_state::rosters::RosterStatement;
use torrens_zone::name::Name;

pub use self::absence::Absence;
pub use self::placement::Place;
pub use self::replica::{Effect, RegistryReplica, Replica};
pub use crate::primary::local_transfers::NotVotedFor;

/// The registry's [`Host`].
#[derive(Default)]
pub struct RegistryHost {
    /// The zones that this replica has transferred from primaries.
    transferred: LocalTransfers,
    /// The ACME orders that are in the pool.
    orders: BTreeMap<Digest, PendingOrder>,
    /// In a cell, because [`Host::check_capacity`] already reads records.
    pacing: RefCell<Pacing>,
    deeds: DeedPacing,
    /// The commits since the launch, if the host is [recording](Self::recording).
    commits: Option<Vec<Commit>>,
}

impl RegistryHost {
    /// A host for tests, which keeps every commit in memory.
    pub fn recording() -> Self {
        Self { commits: Some(Vec::new()), ..Self::default() }
    }

    /// The commits since the launch, including replayed ones. Empty unless the host is [recording](Self::recording).
    pub fn commits(&self) -> &[Commit] {
        self.commits.as_deref().unwrap_or_default()
    }

    /// The zones that this replica has transferred from primaries.
    pub fn transfers_mut(&mut self) -> &mut LocalTransfers {
        &mut self.transferred
    }
}

impl Host for RegistryHost {
    type Machine = Machine;
    type Submission = Submission;
    type Refusal = AdmissionError;
    type Place = Place;
    type Statement = Statement;
    type Notice = NotVotedFor;

    fn digest(bytes: &[u8]) -> Digest {
        SignedOperation::digest_of_bytes(bytes)
    }

    fn check(machine: &Machine, bytes: &[u8], now: Timestamp) -> Result<Submission, AdmissionError> {
        admission::check(bytes, machine.rules(), machine.directory(), now)
    }

    fn check_envelope(bytes: &[u8]) -> Result<Submission, AdmissionError> {
        admission::check_envelope(bytes)
    }

    fn content(submission: &Submission) -> Content<'_> {
        let envelope = if let Subject::Envelope(envelope) = submission.content() { Some(&**envelope) } else { None };
        Content { digest: submission.digest(), bytes: submission.bytes(), envelope }
    }

    fn kind(submission: &Submission) -> Kind {
        placement::kind(submission, None)
    }

    fn kind_in(machine: &Machine, submission: &Submission) -> Kind {
        placement::kind(submission, Some(machine))
    }

    fn reserve_slot(local: &Local<'_, Self>, submission: &Submission) -> Option<Digest> {
        placement::reserve_slot(local.machine, local.pool, submission)
    }

    fn busy() -> AdmissionError {
        AdmissionError::Busy
    }

    fn check_forwarded(machine: &Machine, bytes: &[u8], now: Timestamp) -> Result<Submission, AdmissionError> {
        match Self::check(machine, bytes, now) {
            // The peer may be in another epoch, where the speaker has another key.
            Err(AdmissionError::Refused(refusal @ Refusal::BadSignature { .. }))
                if classify(bytes).kind == RequestKind::Extension(Extension::Statement) =>
            {
                Err(AdmissionError::NotByOwner(refusal))
            }
            checked => checked,
        }
    }

    fn proves_fault(refusal: &AdmissionError) -> bool {
        refusal.follows_from_bytes()
    }

    fn roster_statement(statement: RosterStatement) -> Option<Statement> {
        Some(Statement::Roster(statement))
    }

    fn rotation_statement(statement: RotationStatement) -> Option<Statement> {
        Some(Statement::Rotation(statement))
    }

    fn is_settled(machine: &Machine, submission: &Submission) -> bool {
        matches!(submission.content(), Subject::Operation(verified) if machine.is_pruned(verified))
    }

    fn check_capacity(
        &self,
        local: &Local<'_, Self>,
        submission: &Submission,
        source: Source,
    ) -> Result<(), AdmissionError> {
        if checks::is_too_early(submission, local.now()) {
            return Err(AdmissionError::ValidTooLong);
        }
        if source == Source::Client
            && let Some(valid_until) = placement::valid_until(submission.content())
        {
            local.machine.check_not_void(&submission.digest(), valid_until)?;
        }
        let (mut pacing, request) = (self.pacing.borrow_mut(), (submission.digest(), submission.bytes().len()));
        pacing.repay(local.clock);
        let reads = local.machine.reads(submission.content(), &|reads| pacing.allows(reads, request, source));
        if reads.is_some_and(|reads| !pacing.admit(&reads, request, source)) {
            return Err(AdmissionError::Busy);
        }
        if let Subject::Operation(verified) = submission.content() {
            self.deeds.check(local.machine, verified, local.now())?;
        }
        if checks::has_growth_quota(local, submission) { Ok(()) } else { Err(AdmissionError::GrowsTooFast) }
    }

    fn check_state(&mut self, local: &Local<'_, Self>, submission: &Submission) -> Result<(), AdmissionError> {
        self.check_anonymous(local, submission)
    }

    fn submitted(machine: &mut Machine, submission: &Submission) {
        if let Subject::Operation(verified) = submission.content()
            && size_for_pacing(submission.bytes()) < LARGE_OPERATION
            && verified.bytes().is_none_or(|kept| kept.len() < LARGE_OPERATION + POST_QUANTUM_BYTES)
        {
            machine.admitted_mut().remember(verified);
        }
    }

    fn accepts_statement(machine: &Machine, bytes: &[u8]) -> bool {
        let now = machine.progress().agreed_time;
        Self::check(machine, bytes, now)
            .is_ok_and(|it| matches!(it.content(), Subject::Request(it) if machine.check_request(it, now).is_ok()))
    }

    fn budgets(machine: &Machine, seat: Option<ReplicaId>) -> Budgets {
        let budget = machine.budget();
        Budgets {
            available: budget.zip(seat).map(|(budget, seat)| budget.available(seat)),
            exhausted: budget.map_or(ReplicaSet::EMPTY, Budget::exhausted),
        }
    }

    fn is_deferring(machine: &Machine, seat: ReplicaId) -> bool {
        machine.budget().is_some_and(|budget| budget.is_deferring(seat))
    }

    fn take(&mut self, machine: &Machine, pool: &mut Pool, block: Proposal) -> Taken {
        placement::take(machine, pool, self.pacing.get_mut(), block)
    }

    fn votes(&mut self, machine: &Machine, _: &mut Signer, block: Proposal) -> Vec<Vote> {
        self.transferred.votes(machine, block.seat, block.round)
    }

    fn parts(&mut self, machine: &Machine, block: Proposal, capacity: usize) -> Vec<Part> {
        self.transferred.parts(machine, block.seat, block.round, capacity)
    }

    fn wants_round(&self, machine: &Machine, seat: ReplicaId) -> bool {
        self.transferred.wants_round(machine, seat)
    }

    fn foresee(machine: &mut Machine, heard: Vec<(ReplicaId, Vec<ShareEntry>)>) -> (bool, Vec<Assignment>) {
        for (author, shares) in heard {
            machine.hear(author, &shares);
        }
        machine.foresee()
    }

    /// One signature does not wait for hundreds, nor an owner's certificate for anonymous time-stamps.
    fn has_priority(assignment: &Assignment) -> bool {
        match *assignment.key() == KeyId::Authority {
            true => !time_stamp::lint::begins_one(assignment.message()),
            false => assignment.count() == 1,
        }
    }

    fn ordered(&mut self, commit: &Commit) {
        if let Some(commits) = &mut self.commits {
            commits.push(commit.clone());
        }
    }

    fn executed(&mut self, machine: &Machine, taken: &BTreeMap<Name, Candidate>) -> Vec<NotVotedFor> {
        machine.charges.excess.iter().for_each(|(payer, work)| self.pacing.get_mut().charge(payer, *work));
        self.deeds.executed(machine, self.pacing.get_mut());
        self.transferred.rebase(machine, taken)
    }

    fn inherit(&mut self, machine: &Machine, before: Self) -> Vec<NotVotedFor> {
        self.transferred = before.transferred;
        self.deeds = before.deeds;
        self.transferred.rebase(machine, &BTreeMap::new())
    }
}
