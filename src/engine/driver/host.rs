//! The local policy of a service.
//!
//! A [`Machine`] is replicated, so all replicas must compute the same. A [`Host`] decides only what its own replica admits,
//! proposes and signs first. Hosts may disagree without harm to safety: a Byzantine replica can order any bytes, and the
//! machine must handle them.
//!
//! # Admission
//!
//! | Step | From a client | Forwarded by a peer |
//! |---|---|---|
//! | Decode and verify | [`Host::check`] or [`Host::check_envelope`], by the caller | [`Host::check_forwarded`] or [`Host::check_envelope`] |
//! | Skip duplicates | The driver, and [`Host::is_settled`] | The driver, before all else |
//! | [`Host::check_capacity`] | A refusal is returned | A refusal is ignored |
//! | [`Host::check_state`] | A refusal is returned | A refusal is charged to the peer |
//! | Add to the pool | [`Host::submitted`], then [`Host::kind`] | [`Host::kind`] |

use std::fmt::Display;
use std::sync::Arc;

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::limits::{MAX_OPERATIONS_PER_BLOCK, PAYLOAD_FOR_OPERATIONS};
use crate::pool::{Budgets, Kind, Placement, Pool, Standing, Taken};
use torrens_core::committee::ReplicaId;
use torrens_core::crypto::digest::Digest;
use torrens_core::time::Timestamp;
use torrens_order::Commit;
use torrens_state::Machine;
use torrens_state::envelope::Envelope;
use torrens_state::epochs::{EpochStatement, RotationStatement};
use torrens_state::payload::Payload;
use torrens_state::rosters::RosterStatement;
use torrens_threshold::keygen::KeyGeneration;
use torrens_threshold::{Assignment, ShareEntry, Signer};

/// The type that names the signing keys of a host's machine.
pub type LabelOf<H> = <<H as Host>::Machine as Machine>::Label;
/// A vote in a block of a host's machine.
pub type VoteOf<H> = <<H as Host>::Machine as Machine>::Vote;
/// A piece of bulk data in a block of a host's machine.
pub type PartOf<H> = <<H as Host>::Machine as Machine>::Part;
/// The payload of a block of a host's machine.
pub type PayloadOf<H> = Payload<VoteOf<H>, PartOf<H>>;

/// What the driver needs to know of a [`Host::Submission`].
#[derive(Clone, Copy, Debug)]
pub struct Content<'a> {
    /// The digest under which the machine reports the request as ordered.
    pub digest: Digest,
    pub bytes: &'a Arc<[u8]>,
    /// The verified envelope, if the request is sealed.
    pub envelope: Option<&'a Envelope>,
}

/// Where this replica received a request from.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Source {
    /// A client, or the replica itself.
    Client,
    Peer,
}

/// The replica that is about to admit a request.
pub struct Local<'a, H: Host> {
    pub machine: &'a H::Machine,
    pub pool: &'a Pool<H::Place>,
    /// `None` for a replica that is not a member.
    pub seat: Option<ReplicaId>,
    /// The local time.
    pub clock: Timestamp,
}

impl<H: Host> Local<'_, H> {
    /// The later of the local time and consensus time, which stands still while the cluster is idle.
    pub fn now(&self) -> Timestamp {
        self.clock.max(self.machine.core().progress.agreed_time)
    }
}

/// The block that a replica is about to propose.
#[derive(Clone, Copy, Debug)]
pub struct Proposal {
    pub seat: ReplicaId,
    pub round: u64,
    /// The local time.
    pub clock: Timestamp,
    /// The consensus time at which the block is expected to execute.
    pub likely: Timestamp,
}

/// The local policy of a service, and any state that it needs. That state is lost when the process ends.
///
/// Only the first six functions are required. Like the driver, a host must not use a clock, I/O or randomness.
#[allow(unused_variables)]
pub trait Host: Sized {
    type Machine: Machine;
    /// A plain or sealed request that has been decoded and verified.
    type Submission;
    /// Why a request is not admitted.
    type Refusal: Display;
    /// How the pool orders a request among others. [`Independent`](crate::pool::Independent) suits most services.
    type Place: Placement;
    /// What a replica can report to the machine under its own signature. [`Self::check`] must admit signed statements.
    type Statement: Serialize + DeserializeOwned + From<KeyGeneration> + From<EpochStatement>;
    /// What the host reports to the shell, or [`Infallible`](std::convert::Infallible).
    type Notice;

    /// The digest under which the machine reports a plain request, valid or not.
    fn digest(bytes: &[u8]) -> Digest;

    /// Decodes and verifies a plain request.
    fn check(machine: &Self::Machine, bytes: &[u8], now: Timestamp) -> Result<Self::Submission, Self::Refusal>;

    /// Verifies a sealed request with [`torrens_state::envelope::check`].
    fn check_envelope(bytes: &[u8]) -> Result<Self::Submission, Self::Refusal>;

    fn content(submission: &Self::Submission) -> Content<'_>;

    /// When the request expires, and its place in the pool.
    fn kind(submission: &Self::Submission) -> Kind<Self::Place>;

    /// Unstable: like [`Self::kind`], if the placement depends on the state at admission.
    #[doc(hidden)]
    fn kind_in(machine: &Self::Machine, submission: &Self::Submission) -> Kind<Self::Place> {
        Self::kind(submission)
    }

    /// Unstable: a free slot of the pool's reserve, if the request may use one.
    #[doc(hidden)]
    fn reserve_slot(local: &Local<'_, Self>, submission: &Self::Submission) -> Option<Digest> {
        None
    }

    /// The refusal for a request that does not fit into the pool.
    fn busy() -> Self::Refusal;

    /// Like [`Self::check`], for a request that a peer forwarded.
    fn check_forwarded(
        machine: &Self::Machine,
        bytes: &[u8],
        now: Timestamp,
    ) -> Result<Self::Submission, Self::Refusal> {
        Self::check(machine, bytes, now)
    }

    /// Whether every correct replica gives this refusal in every state, so that a peer that forwarded the request is faulty.
    fn proves_fault(refusal: &Self::Refusal) -> bool {
        false
    }

    /// Unstable: wraps a roster statement. Required if the machine can become post-quantum.
    #[doc(hidden)]
    fn roster_statement(_statement: RosterStatement) -> Option<Self::Statement> {
        None
    }

    /// Wraps a rotation statement. Required if [`Machine::confirms_member_keys`] can return `true`.
    fn rotation_statement(statement: RotationStatement) -> Option<Self::Statement> {
        None
    }

    /// Whether the request has taken effect, although the machine no longer knows its digest.
    fn is_settled(machine: &Self::Machine, submission: &Self::Submission) -> bool {
        false
    }

    /// Refuses a request that this replica cannot propose now, although another replica might.
    fn check_capacity(
        &self,
        local: &Local<'_, Self>,
        submission: &Self::Submission,
        source: Source,
    ) -> Result<(), Self::Refusal> {
        Ok(())
    }

    /// Refuses a request that the machine would refuse after those in the pool.
    fn check_state(&mut self, local: &Local<'_, Self>, submission: &Self::Submission) -> Result<(), Self::Refusal> {
        Ok(())
    }

    /// A client's request has passed all checks. The host may cache its verification in the machine, but must not change
    /// replicated state.
    fn submitted(machine: &mut Self::Machine, submission: &Self::Submission) {}

    /// Whether the machine would still accept a statement in the pool. An observer drops those that it would not.
    fn accepts_statement(machine: &Self::Machine, bytes: &[u8]) -> bool {
        Self::check(machine, bytes, machine.core().progress.agreed_time).is_ok()
    }

    /// The execution budgets, if the machine meters its proposers.
    fn budgets(machine: &Self::Machine, seat: Option<ReplicaId>) -> Budgets {
        Budgets::default()
    }

    /// Whether the machine will probably defer the requests in a block of this seat, so that others must propose them too.
    fn is_deferring(machine: &Self::Machine, seat: ReplicaId) -> bool {
        false
    }

    /// Selects the requests for a block with [`Pool::take`]. They must fit into [`PAYLOAD_FOR_OPERATIONS`] bytes.
    fn take(&mut self, machine: &Self::Machine, pool: &mut Pool<Self::Place>, block: Proposal) -> Taken {
        let limits = (MAX_OPERATIONS_PER_BLOCK, PAYLOAD_FOR_OPERATIONS);
        pool.take(block.round, limits, block.likely, |_| Standing::Due, |_, _| block.likely)
    }

    /// The votes for a block. `signer` has this replica's shares of the signing keys.
    fn votes(
        &mut self,
        machine: &Self::Machine,
        signer: &mut Signer<LabelOf<Self>>,
        block: Proposal,
    ) -> Vec<VoteOf<Self>> {
        Vec::new()
    }

    /// The parts for a block, in at most `room` bytes.
    fn parts(&mut self, machine: &Self::Machine, block: Proposal, room: usize) -> Vec<PartOf<Self>> {
        Vec::new()
    }

    /// Whether the host has votes or parts that need a round.
    fn wants_round(&self, machine: &Self::Machine, seat: ReplicaId) -> bool {
        false
    }

    /// Speculates on signature shares that were received but are not ordered yet, by seat. Returns whether readers can see
    /// new signatures, and the assignments that will follow. It must not change replicated state.
    fn foresee(
        machine: &mut Self::Machine,
        heard: Vec<(ReplicaId, Vec<ShareEntry>)>,
    ) -> (bool, Vec<Assignment<LabelOf<Self>>>) {
        (false, Vec::new())
    }

    /// Whether an assignment is signed before those without priority. By default, one signature does not wait for a batch.
    fn has_priority(assignment: &Assignment<LabelOf<Self>>) -> bool {
        assignment.count() == 1
    }

    /// Observes each commit that the machine has been given, including those that are replayed at launch.
    fn ordered(&mut self, commit: &Commit) {}

    /// Updates the host's state after a commit, given what the machine reports about votes.
    fn executed(&mut self, machine: &Self::Machine, taken: &<Self::Machine as Machine>::Taken) -> Vec<Self::Notice> {
        Vec::new()
    }

    /// Takes over from the host of the replica that this one replaces after state sync.
    fn inherit(&mut self, machine: &Self::Machine, before: Self) -> Vec<Self::Notice> {
        Vec::new()
    }
}
