//! The path of a request without consensus: admission, block selection, execution, signing and reload.

use std::sync::Arc;

use torrens_core::committee::ReplicaId;
use torrens_core::crypto::coin::CoinValue;
use torrens_core::crypto::digest::{Digest, hash};
use torrens_core::time::Timestamp;
use torrens_driver::Host;
use torrens_driver::host::{Local, Proposal, Source};
use torrens_driver::pool::{Pool, Taken};
use torrens_harness::check::difference;
use torrens_harness::stream::Stream;
use torrens_machine::admission::Submission;
use torrens_machine::fixture::{Fixture, START};
use torrens_machine::host::{Place, RegistryHost};
use torrens_machine::internal::Measured;
use torrens_machine::machine::{Executed, Machine};
use torrens_machine::payload::Payload;
use torrens_machine::sealed::Opening;
use torrens_machine::storage::published;
use torrens_order::{BlockRef, Commit, VerifiedBlock};
use torrens_registry::directory::rules::WITH_PAID_READS;
use torrens_registry::limits::MAX_OPERATION;
use torrens_registry::protocol::envelope;
use torrens_registry::signing::{Assignment, Signer};
use torrens_store::memory::MemoryStore;
use torrens_store::{Batch, Durability, Read, Store};

use crate::deed_growth::Deeds;
use crate::{Coverage, work};

/// The proposer that incurs refusal debt. Seat 0 has the same requests in its pool, without that debt.
const INDEBTED: ReplicaId = ReplicaId(1);
/// The proposer that skips admission and selection.
const BYZANTINE: usize = 3;

/// The payloads of one commit, by seat.
type Payloads = [Payload; 4];

struct Proposer {
    seat: ReplicaId,
    host: RegistryHost,
    pool: Pool<Place>,
}

impl Proposer {
    fn admit(&mut self, machine: &Machine, submission: &Submission, clock: Timestamp) -> bool {
        let local = Local { machine, pool: &self.pool, seat: Some(self.seat), clock };
        let (digest, bytes) = (submission.digest(), submission.bytes().clone());
        // Round 0 makes the request due at once, whatever this proposer's rank.
        !machine.knows(&digest)
            && !RegistryHost::is_settled(machine, submission)
            && self.host.check_capacity(&local, submission, Source::Client).is_ok()
            && self.host.check_state(&local, submission).is_ok()
            && self.pool.add(digest, bytes, RegistryHost::kind(submission), 0).is_ok()
    }

    fn update(&mut self, machine: &Machine, executed: &Executed) {
        for digest in &executed.operations {
            self.pool.executed(digest, machine.accepted(digest));
        }
        executed.passed_over.iter().for_each(|digest| self.pool.passed_over(digest));
        executed.without_room.iter().for_each(|(author, digest)| self.pool.without_room(*author, digest));
        self.pool.expire(machine.progress().agreed_time, 0);
        self.pool.set_budget(RegistryHost::budgets(machine, Some(self.seat)));
        // A tick releases the requests that have waited too long for a predecessor.
        self.pool.forward();
    }
}

pub struct Pipeline {
    pub machine: Machine,
    pub store: MemoryStore,
    pub clock: Timestamp,
    pub coverage: Coverage,
    pub deeds: Deeds,
    /// Whether the proposers pace by what has executed. That keeps many expensive requests from reaching execution.
    pub informs_hosts: bool,
    fixture: &'static Fixture,
    proposers: [Proposer; 2],
    signers: [Signer; 4],
    assignments: Vec<Assignment>,
    /// A machine that was loaded from the store, and must write the same rows in the next commit.
    reloaded: Option<Machine>,
    /// Whether an unsupported protocol version was activated, at which a replica stops.
    is_outdated: bool,
    rng: Stream,
}

fn load(fixture: &Fixture, store: &MemoryStore) -> Machine {
    let zones = published::read(&fixture.genesis, store, &mut || {}).expect("the stored zones load").view.zones;
    let loaded = Machine::load(&fixture.genesis, zones, |table| store.scan(table, &[]).unwrap());
    loaded.expect("the stored rows load").expect("the store has a state")
}

impl Pipeline {
    pub fn at_genesis(fixture: &'static Fixture) -> Self {
        let mut store = MemoryStore::create(fixture.public.network, &[]);
        let (_, rows) = Machine::genesis(&fixture.genesis).unwrap();
        store.commit(Batch { rows, ..Batch::default() }, Durability::Sync).unwrap();
        Self::new(fixture, store)
    }

    pub fn new(fixture: &'static Fixture, store: MemoryStore) -> Self {
        let machine = load(fixture, &store);
        let (boot, committee) = (machine.progress().height + 1, &fixture.genesis.committee);
        let proposer =
            |seat| Proposer { seat, host: RegistryHost::default(), pool: Pool::new(committee.clone(), seat) };
        Self {
            clock: machine.progress().agreed_time.max(Timestamp(START)),
            machine,
            store,
            coverage: Coverage::new(),
            deeds: Deeds::default(),
            informs_hosts: false,
            fixture,
            proposers: [ReplicaId(0), INDEBTED].map(proposer),
            signers: [0, 1, 2, 3].map(|seat| fixture.signer(ReplicaId(seat), boot)),
            assignments: Vec::new(),
            reloaded: None,
            is_outdated: false,
            rng: Stream::new(boot, "fuzzing", 0),
        }
    }

    /// Offers a request to both correct proposers. Returns its digest if one of them admits it.
    pub fn submit(&mut self, request: &[u8]) -> Option<Digest> {
        // Clients get the refusal as text, whose formatting must not panic either.
        let checked = RegistryHost::check(&self.machine, request, self.clock).map_err(|error| error.to_string());
        self.admit(&checked.ok()?)
    }

    /// The first error code with which a correct proposer would answer, without adding the request to a pool.
    pub fn admission(&mut self, request: &[u8]) -> Result<(), &'static str> {
        let submission = RegistryHost::check(&self.machine, request, self.clock).map_err(|error| error.code())?;
        self.proposers.iter_mut().try_for_each(|Proposer { seat, host, pool }| {
            let local = Local { machine: &self.machine, pool, seat: Some(*seat), clock: self.clock };
            let capacity = host.check_capacity(&local, &submission, Source::Client);
            capacity.and_then(|()| host.check_state(&local, &submission)).map_err(|error| error.code())
        })
    }

    pub fn is_in_every_pool(&self, digest: &Digest) -> bool {
        self.proposers.iter().all(|proposer| proposer.pool.contains(digest))
    }

    pub fn submit_sealed(&mut self, request: &[u8]) -> Option<Digest> {
        // No envelope holds more, and clients refuse to seal it.
        let request = (request.len() <= MAX_OPERATION).then_some(request)?;
        let sealed = envelope::seal(request, &self.fixture.genesis.sealing.key(), &mut self.rng.generator());
        self.admit(&RegistryHost::check_envelope(&sealed).ok()?)
    }

    fn admit(&mut self, submission: &Submission) -> Option<Digest> {
        work::check(&Measured::paced(&self.machine, submission));
        let mut is_admitted = false;
        for proposer in &mut self.proposers {
            let admit = || is_admitted |= proposer.admit(&self.machine, submission, self.clock);
            work::check(&Measured::admission(&self.machine, submission, admit));
        }
        is_admitted.then(|| submission.digest())
    }

    /// Executes the blocks that the correct proposers select.
    pub fn propose(&mut self) {
        let (mut payloads, round, clock) = (Payloads::default(), self.round(), self.clock);
        for Proposer { seat, host, pool } in &mut self.proposers {
            let block = Proposal { seat: *seat, round, clock, likely: clock };
            let Taken { operations, sealed } = host.take(&self.machine, pool, block);
            for request in &operations {
                pool.seen(RegistryHost::digest(request), round);
                let has_debt = self.machine.is_pressed(*seat, clock);
                self.coverage.insert(if has_debt { "selected with debt" } else { "selected without debt" }.into());
            }
            payloads[seat.index()] = Payload { operations, sealed, ..Payload::default() };
        }
        self.execute(payloads);
    }

    /// Executes requests that no replica has checked.
    pub fn force(&mut self, requests: Vec<Vec<u8>>) {
        let mut payloads = Payloads::default();
        payloads[BYZANTINE].operations = requests;
        self.execute(payloads);
    }

    /// Has one proposer order refused requests until it starts to check what it selects.
    pub fn incur_debt(&mut self) {
        for _ in 0..32 {
            if self.machine.is_pressed(INDEBTED, self.clock.later_by(5)) {
                break;
            }
            let mut payloads = Payloads::default();
            // One proposer alone would exhaust its execution budget, and then select nothing.
            for seat in [INDEBTED.index(), 2] {
                payloads[seat].operations = vec![vec![0]; 600];
            }
            self.execute(payloads);
        }
    }

    /// Executes a commit with the signature and decryption shares that the members owe.
    pub fn sign(&mut self) {
        let (mut payloads, round, scheduler) = (Payloads::default(), self.round(), self.machine.scheduler());
        let (assignments, mut rng) = (std::mem::take(&mut self.assignments), self.rng.generator());
        for ((seat, signer), payload) in (0..).map(ReplicaId).zip(&mut self.signers).zip(&mut payloads) {
            let fresh = hash("fuzzing nonces", &[&self.rng.bytes(32)]).0;
            payload.nonces = signer.refill(scheduler, 8, round, &fresh);
            let owed = assignments.iter().filter(|it| scheduler.owes(seat, it.task(), it.attempt()));
            let share = |it| signer.sign(it).or_else(|| signer.certificate_share(it, &mut rng)?.compute());
            payload.shares = owed.filter_map(share).collect();
            let opening = |(ticket, sealed)| Opening { ticket, share: self.fixture.sealing(seat).share(sealed) };
            payload.openings = self.machine.sealed().owed_by(seat).map(opening).collect();
        }
        self.execute(payloads);
    }

    pub fn reload(&mut self) {
        self.reloaded = Some(load(self.fixture, &self.store));
    }

    /// The round of the next commit, which is also its height.
    fn round(&self) -> u64 {
        self.machine.progress().height + 1
    }

    fn execute(&mut self, payloads: Payloads) {
        if self.is_outdated {
            return;
        }
        self.clock.0 += 50;
        let (round, seats) = (self.round(), (0..4).map(ReplicaId));
        let block = |(seat, payload): (_, Payload)| Arc::new(VerifiedBlock::carrying(round, seat, payload.to_bytes()));
        let commit = Commit {
            height: round,
            leader: BlockRef { round, author: ReplicaId(0), digest: Digest::ZERO },
            round,
            coin: CoinValue(hash("fuzzing coin", &[&round.to_be_bytes()]).0),
            agreed_time: self.clock,
            blocks: seats.clone().zip(payloads).map(block).collect(),
            alive: seats.collect(),
            rows: Vec::new(),
        };
        let version = self.machine.rules().in_force();
        let is_paid = version >= WITH_PAID_READS;
        let before = self.machine.directory().clone();
        let executed = self.machine.execute(&commit);
        if self.deeds.check(version, &before, self.machine.directory(), &executed.rows) {
            self.coverage.insert("metered a step".into());
        }
        Measured::executed(&self.machine).iter().filter(|_| is_paid).for_each(work::check);
        self.is_outdated = executed.unknown_rules.is_some();
        if self.is_outdated {
            return;
        }
        if let Some(mut reloaded) = self.reloaded.take() {
            let rows = reloaded.execute(&commit).rows;
            assert!(rows == executed.rows, "a reloaded machine diverges: {}", difference(&rows, &executed.rows));
        }
        self.proposers.iter_mut().for_each(|proposer| proposer.update(&self.machine, &executed));
        for proposer in self.proposers.iter_mut().filter(|_| self.informs_hosts) {
            proposer.host.executed(&self.machine, &executed.taken);
        }
        self.show(&executed);
        self.assignments.extend(executed.assignments);
        self.store.commit(Batch { rows: executed.rows, ..Batch::default() }, Durability::Sync).unwrap();
    }

    /// Computes what a replica derives from the state after a commit, for its timers and its readers.
    fn show(&self, executed: &Executed) {
        let snapshot = self.machine.snapshot();
        let outcomes = executed.operations.iter().filter_map(|digest| snapshot.outcomes.get(digest));
        let refusals: Vec<_> = outcomes.filter_map(|it| Some(it.result.as_ref().err()?.to_string())).collect();
        let previews: Vec<_> = snapshot.governance().records().map(|(_, record)| snapshot.preview(record)).collect();
        let timers = (self.machine.next_due(), self.machine.has_work(self.clock));
        std::hint::black_box((refusals, previews, timers, self.machine.view()));
    }
}
