//! The replicated state machine around a [`Service`].
//!
//! Most services use the standard one, `torrens_ledger::Ledger`. A service that needs its own stored format, indexes in
//! memory or metering implements [`Machine`]. The engine calls its methods in the order that [`crate::execute`] documents.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::decision::{DECISIONS_ROW, Record};
use crate::epochs::{Epochs, MemberCard};
use crate::membership::Membership;
use crate::payload::Attachment;
use crate::progress::{DamagedState, PROGRESS_ROW, Progress};
use crate::rosters::{MEMBER_KEYS_ROW, MemberKeys, load_endorsements};
use crate::sealed::Sealed;
use crate::sealed::backlog::Backlog;
use crate::sealed::stored::TICKET_ROW;
use crate::service::{Interface, Service};
use torrens_core::codec;
use torrens_core::committee::{Committee, ReplicaId};
use torrens_core::crypto::bls::HeadKey;
use torrens_core::crypto::coin::CoinValue;
use torrens_core::crypto::dealing::Suite;
use torrens_core::crypto::digest::Digest;
use torrens_core::crypto::ed25519::PublicKey;
use torrens_core::crypto::frost::Aggregation;
use torrens_core::label::Label;
use torrens_core::rows::{Row, Table, TableRows};
use torrens_core::time::Timestamp;
use torrens_order::Commit;
use torrens_threshold::keygen::Keys;
use torrens_threshold::{Assignment, Retries, Scheduler, TaskId};

/// A replicated state machine. Every method must be deterministic, and none may panic, whatever was ordered.
#[expect(unused_variables, reason = "the default methods do nothing")]
pub trait Machine: Sized + 'static {
    type Interface: Interface;
    /// Executes the requests.
    type Service: Service<Self::Interface>;
    /// Names the threshold keys.
    type Label: Label;
    /// What a proposer adds to its block on its own behalf.
    type Vote: Attachment;
    /// Bulk data that votes refer to.
    type Part: Attachment;
    /// What a commit reports about votes, in [`Executed::taken`].
    type Taken: Default;
    /// How newcomers identify themselves.
    type Card: MemberCard;

    fn core(&self) -> &Core<Self>;

    fn core_mut(&mut self) -> &mut Core<Self>;

    fn membership(&self) -> &Membership;

    /// Unstable: whether no member can announce `key`, because a peer has it.
    #[doc(hidden)]
    fn is_key_taken(&self, key: &PublicKey) -> bool {
        self.membership().is_member_key(key)
    }

    /// Changes the membership, increases its revision, and stores it at the start of
    /// [`CONFIGURATION_ROW`](crate::membership::CONFIGURATION_ROW).
    fn change_membership(&mut self, executed: &mut ExecutedBy<Self>, change: impl FnOnce(&mut Membership));

    /// Whether the request or envelope with this digest was executed, and cannot execute again.
    fn knows(&self, request: &Digest) -> bool;

    /// Whether the request with this digest was executed and accepted.
    fn accepted(&self, request: &Digest) -> bool;

    /// Whether consensus must run at time `now`, even without any request. This includes [`Core::has_work`].
    fn has_work(&self, now: Timestamp) -> bool {
        self.core().has_work(now)
    }

    /// Passes a decrypted envelope to [`Service::execute`], and remembers its digest. `message` is still
    /// [padded](crate::envelope::operation_of).
    fn execute_sealed(
        &mut self,
        envelope: Digest,
        message: &[u8],
        proposer: ReplicaId,
        moment: &Moment,
        executed: &mut ExecutedBy<Self>,
    );

    /// Passes the plain requests of a block to [`Service::execute`], each at most once. They include replicas'
    /// [statements](crate::statement).
    fn execute_requests(
        &mut self,
        requests: Vec<Vec<u8>>,
        proposer: ReplicaId,
        moment: &Moment,
        executed: &mut ExecutedBy<Self>,
    );

    /// Takes the signature that a task of [`Core::scheduler`] has produced.
    fn signed(&mut self, task: TaskId, signature: Vec<u8>, executed: &mut ExecutedBy<Self>);

    /// A commit was ordered, though it may execute later. `reading` is the median of its blocks' clocks.
    fn ordered(&mut self, commit: &Commit, reading: Timestamp) {}

    /// Whether a block of `proposer` may carry sealed requests at all.
    fn has_room_for_sealed(&self, proposer: ReplicaId, now: Timestamp) -> bool {
        true
    }

    /// How many of a block's envelopes are validated. The others count as not ordered.
    fn meter_sealed(&mut self, proposer: ReplicaId, envelopes: &[Vec<u8>], now: Timestamp) -> usize {
        envelopes.len()
    }

    /// A block of `proposer` carried an invalid ciphertext.
    fn invalid_ciphertext(&mut self, proposer: ReplicaId, now: Timestamp) {}

    /// Height and consensus time have advanced, and the commit's blocks follow.
    fn begin_commit(&mut self, executed: &mut ExecutedBy<Self>) {}

    /// Executes a block's attachments, after its requests. It is also called for a block without attachments.
    fn execute_attachments(
        &mut self,
        proposer: ReplicaId,
        votes: Vec<Self::Vote>,
        parts: Vec<Self::Part>,
        executed: &mut ExecutedBy<Self>,
    ) {
    }

    /// All blocks have executed. Signing tasks that are opened by now are assigned in this commit.
    fn request_signatures(&mut self, executed: &mut ExecutedBy<Self>) {}

    /// Signing tasks have been assigned.
    fn end_commit(&mut self, moment: &Moment, executed: &mut ExecutedBy<Self>) {}

    /// All commits that `last` released have executed, and the epoch has not closed yet.
    fn settle(&mut self, last: &Commit, executed: &mut ExecutedBy<Self>) {}

    /// Adds the rows that are written once per ordered commit. It must call [`Core::store_keys`], [`Core::store_tasks`] and
    /// [`Core::store_progress`].
    fn finish(&mut self, executed: &mut ExecutedBy<Self>) {
        self.core_mut().store(executed);
    }

    /// Whether transitions that start now need announced keys to be [confirmed](crate::epochs::Rotation). The machine must
    /// then execute [`RotationStatement`](crate::epochs::RotationStatement)s.
    fn confirms_member_keys(&self) -> bool {
        false
    }

    /// Whether the state records [when a state root key was replaced](crate::epochs::KeyReplacements).
    fn records_key_replacements(&self) -> bool {
        false
    }

    /// Whether new sharings record the commit that started them ([`Keys::set_origin`]).
    fn records_sharing_origins(&self) -> bool {
        false
    }

    /// How dealt shares are encrypted. A running cluster can change to [`Suite::Mega`] only at an agreed commit, and
    /// never back.
    fn dealing_suite(&self) -> Suite {
        Suite::Schnorr
    }

    /// How signing tasks are retried. A running cluster can change this only at an agreed commit.
    fn signing_retries(&self) -> Retries {
        Retries::Doubling
    }

    /// The rule for FROST shares. A machine that calls [`Scheduler::open_after`] needs [`Aggregation::Unique`]. A running
    /// cluster can change to it only at an agreed commit.
    fn frost_aggregation(&self) -> Aggregation {
        Aggregation::AnyValid
    }

    /// Whether ECDSA shares are used before they are ordered, and keys in use keep a reserve of presignatures. A running
    /// cluster can turn this on only at an agreed commit, and never off.
    fn pipelines_ecdsa(&self) -> bool {
        false
    }

    /// Whether a member that restarts a few times in a row enrols for ECDSA presignatures without waiting. A running
    /// cluster can turn this on only at an agreed commit.
    fn allows_enrolment_bursts(&self) -> bool {
        false
    }

    /// Unstable: whether every commit calls [`Keys::retry_selections`].
    #[doc(hidden)]
    fn retries_selections(&self) -> bool {
        false
    }

    /// Whether a forced recovery takes a signed [decision](crate::decision), instead of skipping the start-up rule.
    fn recovers_by_decision(&self) -> bool {
        false
    }

    /// An approval key that the member in this seat has replaced, but that is still valid.
    fn previous_approval_key(&self, seat: ReplicaId) -> Option<PublicKey> {
        None
    }

    /// Precedes [`Self::begin_commit`] in the first commits after a forced recovery, until consensus time has caught up.
    fn resume_after_recovery(&mut self, executed: &mut ExecutedBy<Self>) {}

    /// How many keys the members have shared outside the cluster so far. Their exposure is tracked too.
    fn offline_keys(&self) -> u32 {
        0
    }

    /// The epoch has closed: the membership, the committee and the keys are those of the next one. Moves whatever is indexed
    /// by seat outside the [`Core`].
    fn change_seats(&mut self, previous: &Membership, executed: &mut ExecutedBy<Self>) {}

    /// More keys have become [exposed](crate::epochs::Exposure), or the members have changed.
    fn review_keys(&mut self, has_other_members: bool, executed: &mut ExecutedBy<Self>) {}

    /// Runs in every commit while [`Epochs::is_replacing_keys`] is set.
    fn replace_keys(&mut self, executed: &mut ExecutedBy<Self>) {}

    /// The members or the failure structure have changed, so approvals that were recorded by seat are void.
    fn forget_approvals(&mut self, executed: &mut ExecutedBy<Self>) {}
}

/// The part of a machine's state that the engine maintains.
pub struct Core<M: Machine> {
    /// The digest of the genesis.
    pub network: Digest,
    pub committee: Committee,
    pub progress: Progress,
    pub epochs: Arc<Epochs>,
    pub keys: Keys<M::Label>,
    pub scheduler: Scheduler<M::Label>,
    pub sealed: Sealed,
    pub backlog: Backlog<M::Vote, M::Part>,
    pub(crate) founding_head_key: HeadKey,
}

impl<M: Machine> Core<M> {
    /// The state at the genesis, which `keys` and `scheduler` come from.
    pub fn new(network: Digest, keys: Keys<M::Label>, scheduler: Scheduler<M::Label>) -> Self {
        Self {
            network,
            committee: keys.committee().clone(),
            progress: Progress::default(),
            epochs: Arc::default(),
            founding_head_key: keys.heads().key(),
            sealed: Sealed::new(keys.sealing().clone()),
            backlog: Backlog::default(),
            keys,
            scheduler,
        }
    }

    /// Reads progress, epochs and the committee from the rows of [`Table::Meta`]. This is the first step of loading.
    pub fn load_epochs(
        &mut self,
        meta: &BTreeMap<Vec<u8>, Vec<u8>>,
        membership: &Membership,
    ) -> Result<(), DamagedState> {
        let progress = meta.get(PROGRESS_ROW).and_then(|row| codec::decode(row, usize::MAX).ok());
        self.progress = progress.ok_or_else(|| DamagedState::missing("progress"))?;
        if let Some(row) = meta.get(crate::epochs::EPOCHS_ROW) {
            self.epochs = Arc::new(codec::decode(row, usize::MAX).map_err(|_| DamagedState::missing("epochs"))?);
        }
        if let Some(row) = meta.get(crate::epochs::ROTATION_ROW) {
            let rotation = codec::decode(row, usize::MAX).map_err(|_| DamagedState::missing("key rotation"))?;
            Arc::make_mut(&mut self.epochs).rotation = rotation;
        }
        if let Some(row) = meta.get(crate::epochs::KEY_REPLACEMENTS_ROW) {
            let replacements = codec::decode(row, usize::MAX).map_err(|_| DamagedState::missing("key replacements"))?;
            Arc::make_mut(&mut self.epochs).key_replacements = replacements;
        }
        if let Some(row) = meta.get(DECISIONS_ROW) {
            let decisions = Record::from_row(row).ok_or_else(|| DamagedState::missing("recovery decisions"))?;
            Arc::make_mut(&mut self.epochs).decisions = decisions;
        }
        if let Some(row) = meta.get(MEMBER_KEYS_ROW) {
            let keys = MemberKeys::from_row(row).ok_or_else(|| DamagedState::missing("member keys"))?;
            let endorsements = load_endorsements(meta, &membership.rosters);
            let epochs = Arc::make_mut(&mut self.epochs);
            epochs.member_keys = keys;
            epochs.roster_endorsements = endorsements.ok_or_else(|| DamagedState::missing("roster endorsements"))?;
        }
        if let Some(committee) = &membership.committee {
            self.committee = committee.clone();
        }
        if self.committee.len() == membership.members.len() { Ok(()) } else { Err(DamagedState::missing("epochs")) }
    }

    /// Reads the keys, the signing tasks and the sealed requests. `table` returns all rows of a table.
    pub fn load_tasks(
        &mut self,
        meta: &BTreeMap<Vec<u8>, Vec<u8>>,
        membership: &Membership,
        table: impl Fn(Table) -> TableRows,
    ) -> Result<(), DamagedState> {
        let (missing, row) = (DamagedState::missing, |key: &[u8]| meta.get(key).map(Vec::as_slice));
        let damaged = |error: torrens_threshold::CorruptRows| DamagedState(error.to_string());
        self.keys.load(meta, &mut self.scheduler).ok_or_else(|| missing("generated keys"))?;
        self.scheduler.set_seats(self.keys.coin(), membership.founding_seats());
        let signing = row(torrens_threshold::stored::META_KEY);
        self.scheduler.load(signing, &table(Table::Task), &table(Table::Nonces)).map_err(damaged)?;
        self.scheduler.load_bulks(&table(Table::Bulk)).map_err(damaged)?;
        self.scheduler.load_ecdsa(meta).ok_or_else(|| missing("presignatures"))?;
        self.sealed = Sealed::load(self.keys.sealing().clone(), row(TICKET_ROW), &table(Table::Sealed))
            .ok_or_else(|| missing("sealed operations"))?;
        self.backlog = Backlog::load(&table(Table::Backlog)).ok_or_else(|| missing("pending commits"))?;
        Ok(())
    }

    /// Whether signatures, decryptions or a step of an epoch change are due at `now`.
    pub fn has_work(&self, now: Timestamp) -> bool {
        self.sealed.unopened() > 0
            || self.scheduler.pending() > 0
            || self.epochs.next_due().is_some_and(|due| due <= now)
    }

    /// Adds the rows of everything that has changed here.
    pub fn store(&mut self, executed: &mut ExecutedBy<M>) {
        self.store_keys(executed);
        self.store_tasks(executed);
        self.store_progress(executed);
    }

    /// Passes the keys that changed to the scheduler, and adds their rows.
    pub fn store_keys(&mut self, executed: &mut ExecutedBy<M>) {
        self.keys.update_scheduler(&mut self.scheduler);
        let rows = self.keys.take_rows();
        executed.changed |= !rows.is_empty();
        executed.rows.extend(rows);
    }

    /// Adds the rows of the sealed requests and signing tasks that changed.
    pub fn store_tasks(&mut self, executed: &mut ExecutedBy<M>) {
        executed.rows.extend(self.sealed.take_rows());
        executed.rows.extend(self.scheduler.take_rows());
    }

    pub fn store_progress(&self, executed: &mut ExecutedBy<M>) {
        executed.rows.push(Row::put(Table::Meta, PROGRESS_ROW, codec::encode(&self.progress)));
    }
}

/// The values that consensus provides to all requests of a commit, apart from consensus time.
pub struct Moment {
    pub coin: CoinValue,
    /// The time of the latest ordered commit. It is later than that of this commit, if this one waited for a decryption.
    pub reached: Timestamp,
}

pub type ExecutedBy<M> = Executed<<M as Machine>::Label, <M as Machine>::Taken>;

/// The results of an ordered commit.
#[must_use]
#[derive(Debug)]
#[non_exhaustive]
pub struct Executed<L: Label, T> {
    /// The changes to the state, which are stored atomically.
    pub rows: Vec<Row>,
    /// New signing assignments, for all signers.
    pub assignments: Vec<Assignment<L>>,
    /// The requests that need not be proposed again.
    pub operations: Vec<Digest>,
    /// The requests that were deferred. Replicas other than their proposer should propose them.
    pub passed_over: Vec<Digest>,
    /// The requests that were deferred because this proposer had no quota for them.
    pub without_room: Vec<(ReplicaId, Digest)>,
    /// [`Machine::Taken`].
    pub taken: T,
    /// Whether the service has published data that readers get separately from its state.
    pub published: bool,
    /// Whether readers can see any change. This makes a signed state root due.
    pub changed: bool,
    /// Proven misbehaviour, by speaker id.
    pub faults: Vec<(ReplicaId, String)>,
    /// How useful each proposer's blocks were.
    pub carried: BTreeMap<ReplicaId, Carried>,
    /// A protocol version that this release does not support has become active. Nothing of this commit may be written, and
    /// no later one may execute.
    pub unknown_rules: Option<u16>,
    /// The time from which consensus must continue, if it was set back.
    pub time_set_back: Option<Timestamp>,
    /// This commit needs a signed checkpoint, whatever the schedule says.
    pub checkpoint: bool,
    /// This commit closed the epoch. The machine is in the next one, and no later commit of this graph may execute.
    pub closed: bool,
}

impl<L: Label, T: Default> Default for Executed<L, T> {
    fn default() -> Self {
        Self {
            rows: Vec::new(),
            assignments: Vec::new(),
            operations: Vec::new(),
            passed_over: Vec::new(),
            without_room: Vec::new(),
            taken: T::default(),
            published: false,
            changed: false,
            faults: Vec::new(),
            carried: BTreeMap::new(),
            unknown_rules: None,
            time_set_back: None,
            checkpoint: false,
            closed: false,
        }
    }
}

impl<L: Label, T> Executed<L, T> {
    pub fn carried(&mut self, proposer: ReplicaId) -> &mut Carried {
        self.carried.entry(proposer).or_default()
    }
}

/// How useful a proposer's blocks were. A replica stops accepting large blocks from one that wastes its bandwidth.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct Carried {
    /// The bytes of its payloads that had an effect.
    pub bytes_of_use: usize,
    /// The requests that were examined and refused.
    pub in_vain: u64,
}
