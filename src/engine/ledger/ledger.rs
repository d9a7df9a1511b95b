//! The replicated state machine of a standard service.

mod requests;
mod stored;

use std::collections::BTreeSet;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::keys::ServiceKeys;
use crate::limits::MAX_PENDING_SIGNATURES;
use crate::records::Records;
use crate::signing::{Signing, Task};
use crate::version::{self, NEWEST_VERSION, VERSION_ROW};
use crate::{Card, Genesis, MEMBERSHIP_ROW, Snapshot, Status};
use torrens_core::codec;
use torrens_core::committee::ReplicaId;
use torrens_core::crypto::dealing::Suite;
use torrens_core::crypto::digest::Digest;
use torrens_core::crypto::frost::Aggregation;
use torrens_core::rows::{Row, Table};
use torrens_core::time::Timestamp;
use torrens_order::Commit;
use torrens_state::membership::Membership;
use torrens_state::payload::Nothing;
use torrens_state::standard::{Rows, Standard, View};
use torrens_state::{Core, ExecutedBy, Machine, Moment, Service};
use torrens_threshold::blind::{BlindTasks, BlindVote};
use torrens_threshold::keys::KeyNumber;
use torrens_threshold::{Event, Retries, TaskId};

/// The key of the [`Header`] in [`Table::Meta`].
const HEADER_ROW: &[u8] = b"ledger";

/// The [`Machine`] that runs the service `S`. It holds all rows in memory.
pub struct Ledger<S: Service> {
    core: Core<Self>,
    genesis: Genesis,
    version: u16,
    membership: Arc<Membership>,
    header: Arc<Header>,
    rows: Rows,
    records: Records,
    signing: Signing,
    /// The duplicate requests that were not counted as waste against their proposers. Not replicated.
    credited: BTreeSet<(Digest, ReplicaId)>,
}

/// The state that rarely changes.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Header {
    pub service: String,
    pub next_proposal: u64,
    pub keys: ServiceKeys,
}

impl<S: Service> Ledger<S> {
    pub fn snapshot(&self) -> Snapshot {
        Snapshot {
            genesis: self.genesis.clone(),
            version: self.version,
            progress: self.core.progress,
            membership: Arc::clone(&self.membership),
            epochs: Arc::clone(&self.core.epochs),
            header: Arc::clone(&self.header),
            rows: self.rows.clone(),
            records: self.records.lookup.clone(),
            is_busy: self.is_busy(),
        }
    }

    /// See [`Snapshot::version`].
    pub fn version(&self) -> u16 {
        self.version
    }

    /// See [`Snapshot::status`].
    pub fn status(&self, digest: &Digest) -> Status {
        self.records.lookup.status(digest)
    }

    /// See [`Snapshot::view`].
    pub fn view(&self, now: Timestamp) -> View<'_> {
        let time = now.max(self.core.progress.agreed_time);
        View::new(&self.rows, time, self.genesis.parameters(), &self.header.keys.public)
    }

    pub(crate) fn blind_tasks(&self) -> &BlindTasks<KeyNumber> {
        &self.signing.blind
    }

    fn is_busy(&self) -> bool {
        self.signing.load_when_ordered() >= MAX_PENDING_SIGNATURES || self.records.is_full()
    }

    fn set_header(&mut self, header: Header, executed: &mut ExecutedBy<Self>) {
        executed.rows.push(Row::put(Table::Meta, HEADER_ROW, codec::encode(&header)));
        executed.changed = true;
        self.header = Arc::new(header);
    }

    fn activate(&mut self, version: u16, executed: &mut ExecutedBy<Self>) {
        self.version = version;
        executed.rows.push(Row::put(Table::Meta, VERSION_ROW, codec::encode(&version)));
        executed.unknown_rules = (version > NEWEST_VERSION).then_some(version);
    }

    fn complete(&mut self, task: Task, signature: Vec<u8>, executed: &mut ExecutedBy<Self>) {
        self.signing.complete(task, signature, self.core.progress, &mut self.records, &mut executed.rows);
    }
}

impl<S: Service> Machine for Ledger<S> {
    type Interface = Standard;
    type Service = S;
    type Label = KeyNumber;
    type Vote = BlindVote;
    type Part = Nothing;
    type Taken = ();
    type Card = Card;

    fn core(&self) -> &Core<Self> {
        &self.core
    }

    fn core_mut(&mut self) -> &mut Core<Self> {
        &mut self.core
    }

    fn membership(&self) -> &Membership {
        &self.membership
    }

    fn change_membership(&mut self, executed: &mut ExecutedBy<Self>, change: impl FnOnce(&mut Membership)) {
        let membership = Arc::make_mut(&mut self.membership);
        change(membership);
        membership.revision += 1;
        executed.rows.push(Row::put(Table::Meta, MEMBERSHIP_ROW, codec::encode(membership)));
        executed.changed = true;
    }

    fn knows(&self, request: &Digest) -> bool {
        self.records.lookup.get(request).is_some()
    }

    fn accepted(&self, request: &Digest) -> bool {
        self.records.lookup.resolve(request).is_some_and(|record| record.outcome().is_none_or(|it| it.result.is_ok()))
    }

    /// A full ledger admits no request, so only its own commits can advance time and prune outcomes.
    fn has_work(&self, now: Timestamp) -> bool {
        self.signing.pending() > 0 || self.core.has_work(now) || (self.records.is_full() && self.records.can_prune(now))
    }

    fn ordered(&mut self, commit: &Commit, _: Timestamp) {
        self.signing.ordered = commit.height;
    }

    fn begin_commit(&mut self, _: &mut ExecutedBy<Self>) {
        self.signing.begin_commit(self.core.progress.height);
    }

    /// A decrypted request cannot be deferred, so none is decrypted while the service could not execute it.
    fn meter_sealed(&mut self, _: ReplicaId, envelopes: &[Vec<u8>], _: Timestamp) -> usize {
        if self.header.keys.is_ready() && !self.is_busy() { envelopes.len() } else { 0 }
    }

    fn execute_sealed(
        &mut self,
        envelope: Digest,
        message: &[u8],
        proposer: ReplicaId,
        moment: &Moment,
        executed: &mut ExecutedBy<Self>,
    ) {
        self.run_sealed(envelope, message, moment, executed);
        // A proposer cannot see an envelope's contents, so they never count as waste.
        executed.carried(proposer).bytes_of_use += message.len();
    }

    fn execute_requests(
        &mut self,
        requests: Vec<Vec<u8>>,
        proposer: ReplicaId,
        moment: &Moment,
        executed: &mut ExecutedBy<Self>,
    ) {
        self.run_block(&requests, proposer, moment, executed);
    }

    fn execute_attachments(
        &mut self,
        proposer: ReplicaId,
        votes: Vec<BlindVote>,
        _: Vec<Nothing>,
        executed: &mut ExecutedBy<Self>,
    ) {
        for vote in votes.iter().filter(|vote| self.signing.credits_vote(vote.task, proposer)) {
            executed.carried(proposer).bytes_of_use += codec::encode(vote).len();
        }
        self.signing.blind.on_votes(proposer, self.core.progress.round, &votes);
    }

    fn signed(&mut self, task: TaskId, signature: Vec<u8>, executed: &mut ExecutedBy<Self>) {
        self.complete(Task::Scheduled(task), signature, executed);
    }

    fn end_commit(&mut self, _: &Moment, executed: &mut ExecutedBy<Self>) {
        for event in self.signing.blind.step(|key| self.core.keys.blind_key(key)) {
            match event {
                Event::Signed { task, signature } => self.complete(Task::Blind(task), signature, executed),
                Event::Fault(fault) => executed.faults.push((fault.culprit, "invalid blind signature share".into())),
            }
        }
        if !self.header.keys.is_settled() {
            let mut header = Header::clone(&self.header);
            header.keys.advance(&mut self.core.keys, |key| self.signing.uses(key));
            if header != *self.header {
                self.set_header(header, executed);
            }
        }
        self.records.prune(self.core.progress.agreed_time, &mut executed.rows);
    }

    fn confirms_member_keys(&self) -> bool {
        self.version >= version::WITH_KEY_CONFIRMATION
    }

    fn records_key_replacements(&self) -> bool {
        self.version >= version::WITH_KEY_REPLACEMENT_TIMES
    }

    fn records_sharing_origins(&self) -> bool {
        self.version >= version::WITH_SHARING_ORIGINS
    }

    fn dealing_suite(&self) -> Suite {
        version::dealing_suite(self.version)
    }

    fn signing_retries(&self) -> Retries {
        if self.version >= version::WITH_ROAST_RETRIES { Retries::Roast } else { Retries::Doubling }
    }

    fn frost_aggregation(&self) -> Aggregation {
        if self.version >= version::WITH_UNIQUE_FROST_SIGNATURES { Aggregation::Unique } else { Aggregation::AnyValid }
    }

    fn allows_enrolment_bursts(&self) -> bool {
        self.version >= version::WITH_ENROLMENT_BURSTS
    }

    fn recovers_by_decision(&self) -> bool {
        self.version >= version::WITH_RECOVERY_DECISIONS
    }

    fn pipelines_ecdsa(&self) -> bool {
        self.version >= version::WITH_ECDSA_PIPELINING
    }

    fn change_seats(&mut self, _: &Membership, _: &mut ExecutedBy<Self>) {
        self.signing.change_epoch();
        self.credited.clear();
    }

    fn finish(&mut self, executed: &mut ExecutedBy<Self>) {
        executed.changed |= self.signing.store(&self.records, &mut executed.rows);
        self.core.store(executed);
    }
}
