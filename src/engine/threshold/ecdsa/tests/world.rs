//! A log with adversarial delays and losses, one replicated state, and the checkers.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use rand_chacha::ChaCha20Rng;
use rand_core::{RngCore, SeedableRng};

use crate::ecdsa::{Cheat, Participant};
use crate::internal::{Job, Jobs, Observation};
use crate::keys::KeyNumber;
use crate::scheduler::{Event, Scheduler};
use crate::stored::META_KEY;
use crate::task::{ShareEntry, TaskId};
use torrens_core::committee::{Committee, ReplicaId, ReplicaSet};
use torrens_core::crypto::coin::{self, CoinPublic, CoinSecret};
use torrens_core::crypto::digest::Digest;
use torrens_core::crypto::ecdsa::{EcdsaPublic, EcdsaSecret, testing};
use torrens_core::time::Timestamp;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Violation {
    /// Correct processes opened one presignature for two messages or two coins.
    PresignatureReused,
    InvalidSignature,
    CorrectMemberBlamed,
    CheatUnnoticed,
    Stuck,
    /// Unordered shares changed the replicated state.
    Diverged,
}

pub type Entries = Vec<(ReplicaId, ShareEntry)>;
type Rows = BTreeMap<Vec<u8>, Vec<u8>>;

struct Keys {
    public: Arc<EcdsaPublic>,
    shares: Vec<EcdsaSecret>,
    coin: CoinPublic,
    coin_shares: Vec<CoinSecret>,
}

pub struct World {
    pub label: KeyNumber,
    pub scheduler: Scheduler<KeyNumber>,
    pub processes: Vec<(ReplicaId, Participant<KeyNumber>)>,
    /// The meta table.
    pub rows: Rows,
    pub messages: BTreeMap<TaskId, Vec<Vec<u8>>>,
    pub signed: Vec<TaskId>,
    pub signatures: BTreeMap<TaskId, Vec<u8>>,
    /// For each task without a message, the tasks whose concatenated signatures will be its message.
    dependent: BTreeMap<TaskId, Range<u64>>,
    pub is_pipelined: bool,
    pub blamed: ReplicaSet,
    /// The message hash and coin of each presignature that a correct process has opened.
    pub uses: BTreeMap<Digest, ([u8; 32], [u8; 32])>,
    pub rounds_per_commit: u64,
    /// Whether this state has diverged from the other members', so that it may wrongly blame them.
    pub is_diverged: bool,
    /// Whether enrolments are delayed for ever.
    pub delays_enrolments: bool,
    /// The members that spare dealers wait for.
    pub present: ReplicaSet,
    pub ms_per_round: u64,
    /// The jobs that have not run yet, if there are workers.
    pub jobs: Option<Vec<Job>>,
    keys: Arc<Keys>,
    byzantine: BTreeMap<ReplicaId, Option<Cheat>>,
    pub in_flight: Entries,
    pub round: u64,
    rng: ChaCha20Rng,
}

impl World {
    pub fn new(n: usize, seed: u64) -> Self {
        let (committee, mut rng) = (Committee::new(n).unwrap(), ChaCha20Rng::seed_from_u64(seed));
        let ((public, shares), (coin, coin_shares)) =
            (testing::deal(&committee, &mut rng), coin::deal(&committee, &mut rng));
        let mut world =
            Self::with(Arc::new(Keys { public: Arc::new(public), shares, coin, coin_shares }), Rows::new(), rng);
        committee.ids().for_each(|id| world.add_process(id));
        world
    }

    fn with(keys: Arc<Keys>, rows: Rows, rng: ChaCha20Rng) -> Self {
        let label = KeyNumber(u64::MAX);
        Self {
            scheduler: load(&keys, &label, &rows),
            label,
            processes: Vec::new(),
            rows,
            messages: BTreeMap::new(),
            signed: Vec::new(),
            signatures: BTreeMap::new(),
            dependent: BTreeMap::new(),
            is_pipelined: false,
            blamed: ReplicaSet::EMPTY,
            uses: BTreeMap::new(),
            rounds_per_commit: 5,
            is_diverged: false,
            delays_enrolments: false,
            present: ReplicaSet::EMPTY,
            ms_per_round: 50,
            jobs: None,
            keys,
            byzantine: BTreeMap::new(),
            in_flight: Vec::new(),
            round: 0,
            rng,
        }
    }

    pub fn draw(&mut self, below: usize) -> usize {
        self.rng.next_u32() as usize % below
    }

    fn fresh(&mut self) -> [u8; 32] {
        let mut bytes = [0; 32];
        self.rng.fill_bytes(&mut bytes);
        bytes
    }

    fn start(&self, id: ReplicaId) -> (ReplicaId, Participant<KeyNumber>) {
        let mut process = Participant::new(id);
        let share = EcdsaSecret::from_bytes(id, &self.keys.shares[id.index()].to_bytes(), &self.keys.public);
        process.set_share(self.label, share);
        (process.cheat, process.uses) = (self.byzantine.get(&id).copied().flatten(), Some(Vec::new()));
        (id, process)
    }

    pub fn add_process(&mut self, id: ReplicaId) {
        self.processes.push(self.start(id));
    }

    pub fn restart(&mut self, process: usize) {
        self.processes[process] = self.start(self.processes[process].0);
    }

    /// Makes a member Byzantine. The log orders its messages first.
    pub fn corrupt(&mut self, id: ReplicaId, cheat: Option<Cheat>) {
        self.byzantine.insert(id, cheat);
        self.restart(id.index());
    }

    pub fn restore(&mut self, rows: Rows) {
        self.scheduler = load(&self.keys, &self.label, &rows);
        self.scheduler.set_ecdsa_pipelining(self.is_pipelined);
        self.rows = rows;
    }

    /// Moves a process to its own copy of the state. The Byzantine members take part in both.
    pub fn split_off(&mut self, process: usize) -> Self {
        let mut other = Self::with(Arc::clone(&self.keys), self.rows.clone(), ChaCha20Rng::from_seed(self.fresh()));
        (other.round, other.byzantine) = (self.round, self.byzantine.clone());
        other.is_pipelined = self.is_pipelined;
        other.processes.push(self.processes.remove(process));
        self.byzantine.keys().for_each(|id| other.add_process(*id));
        other
    }

    /// Starts an epoch of `n` members with new keys. The existing processes take the first seats, in reverse order.
    pub fn change_seats(&mut self, n: usize) {
        self.keys = Self::new(n, self.rng.next_u64()).keys;
        self.scheduler.set_ecdsa_key(self.label, Arc::clone(&self.keys.public));
        self.scheduler.change_seats(&self.keys.coin, []);
        self.store();
        self.round += 1 << 40;
        self.byzantine.clear();
        self.blamed = ReplicaSet::EMPTY;
        self.in_flight.retain(|(author, _)| author.index() < n);
        let mut staying = std::mem::take(&mut self.processes);
        for id in (0..n as u8).map(ReplicaId) {
            let mut process = staying.pop().unwrap_or_else(|| self.start(id)).1;
            process.enter_epoch(id);
            process.cheat = None;
            let share = EcdsaSecret::from_bytes(id, &self.keys.shares[id.index()].to_bytes(), &self.keys.public);
            process.set_share(self.label, share);
            self.processes.push((id, process));
        }
    }

    /// Opens tasks for random messages.
    pub fn open(&mut self, count: usize) -> Vec<TaskId> {
        let open = |_| {
            let message = self.fresh().to_vec();
            let task = self.scheduler.open(Some(self.label), message.clone()).unwrap();
            self.messages.insert(task, vec![message]);
            task
        };
        (0..count).map(open).collect()
    }

    /// Opens `count` tasks, and a last one whose message is their signatures.
    pub fn open_dependent(&mut self, count: usize) -> Vec<TaskId> {
        self.scheduler.set_ecdsa_pipelining(self.is_pipelined);
        let mut tasks = self.open(count);
        let last = self.scheduler.open_after(Some(self.label), tasks[0]).unwrap();
        self.dependent.insert(last, tasks[0].0..last.0);
        self.messages.insert(last, Vec::new());
        tasks.push(last);
        tasks
    }

    /// The tasks whose message follows from the ordered signatures and from those that `early` returns.
    fn derivable(&self, early: impl Fn(TaskId) -> Option<[u8; 64]>) -> Vec<(TaskId, Vec<u8>)> {
        let signature = |id| self.signatures.get(&TaskId(id)).cloned().or_else(|| Some(early(TaskId(id))?.to_vec()));
        let message = |tasks: &Range<u64>| Some(tasks.clone().map(signature).collect::<Option<Vec<_>>>()?.concat());
        self.dependent.iter().filter_map(|(task, tasks)| Some((*task, message(tasks)?))).collect()
    }

    /// Receives these messages before they are ordered, and checks the signatures that could be served.
    pub fn hear(&mut self, entries: &Entries) -> Result<(), Violation> {
        for (author, entry) in entries {
            if let Some(jobs) = &mut self.jobs {
                self.scheduler.hear_ecdsa_dealings(*author, std::slice::from_ref(entry), &mut Jobs::Workers(jobs));
            }
            self.scheduler.hear(*author, std::slice::from_ref(entry));
        }
        for (task, message) in self.derivable(|task| self.scheduler.early_signature(task)) {
            self.scheduler.sign_early(task, message);
        }
        let is_valid = |(task, messages): (&TaskId, &Vec<Vec<u8>>)| {
            self.scheduler.early_signature(*task).is_none_or(|it| self.keys.public.verify(&messages[0], &it))
        };
        self.messages.iter().all(is_valid).then_some(()).ok_or(Violation::InvalidSignature)
    }

    /// One message delay without a commit. Returns what was sent.
    pub fn exchange(&mut self) -> Result<Entries, Violation> {
        let entries = self.speak();
        self.hear(&entries).map(|()| entries)
    }

    /// Collects the messages that all processes send now, after about half of the jobs have run.
    pub fn speak(&mut self) -> Entries {
        if let Some(jobs) = &mut self.jobs {
            jobs.extract_if(.., |_| self.rng.next_u32().is_multiple_of(2)).for_each(Job::run);
        }
        let now =
            Observation { round: self.round, clock: Timestamp(self.round * self.ms_per_round), present: self.present };
        let mut entries = Vec::new();
        for process in 0..self.processes.len() {
            let (fresh, state) = (self.fresh(), self.scheduler.ecdsa().unwrap());
            let (id, process) = &mut self.processes[process];
            let coin = &self.keys.coin_shares[id.index()];
            let said = match &mut self.jobs {
                Some(jobs) => process.messages_with(state, coin, now, &fresh, &mut Jobs::Workers(jobs)),
                None => process.messages(state, coin, self.round, &fresh),
            };
            entries.extend(
                process
                    .enrolment(state, self.round, &fresh, &mut self.rng)
                    .filter(|_| !self.delays_enrolments)
                    .into_iter()
                    .chain(said)
                    .map(|entry| (*id, entry)),
            );
        }
        entries.sort_by_key(|(author, _)| !self.byzantine.contains_key(author));
        entries
    }

    /// Orders and executes these messages, and checks the result.
    pub fn commit(&mut self, entries: Entries) -> Result<(), Violation> {
        for (_, process) in self.processes.iter_mut().filter(|(id, _)| !self.byzantine.contains_key(id)) {
            for (presignature, hash, coin) in process.uses.iter_mut().flat_map(std::mem::take) {
                if *self.uses.entry(presignature).or_insert((hash, coin)) != (hash, coin) {
                    return Err(Violation::PresignatureReused);
                }
            }
        }
        self.round += self.rounds_per_commit;
        self.scheduler.set_ecdsa_pipelining(self.is_pipelined);
        // A replica that sees shares only when they are ordered.
        let mut deaf = self.is_pipelined.then(|| self.scheduler.clone());
        deaf.iter_mut().flat_map(|deaf| &mut deaf.ecdsa).for_each(|ecdsa| ecdsa.early = Default::default());
        for (author, entry) in entries {
            deaf.iter_mut().for_each(|deaf| _ = deaf.on_shares(author, self.round, vec![entry.clone()]));
            let events = self.scheduler.on_shares(author, self.round, vec![entry]);
            self.check_signed(events)?;
        }
        for (task, message) in self.derivable(|_| None) {
            self.dependent.remove(&task);
            self.messages.insert(task, vec![message.clone()]);
            deaf.iter_mut().for_each(|deaf| _ = deaf.fix(task, message.clone()));
            let events = self.scheduler.fix(task, message);
            self.check_signed(events)?;
        }
        let coin = self.fresh();
        self.scheduler.step(self.round, &coin, ReplicaSet::EMPTY);
        if let Some(mut deaf) = deaf {
            deaf.step(self.round, &coin, ReplicaSet::EMPTY);
            (deaf.take_rows() == self.scheduler.clone().take_rows()).then_some(()).ok_or(Violation::Diverged)?;
        }
        self.scheduler.take_ecdsa_faults().into_iter().for_each(|(culprit, _)| _ = self.blamed.insert(culprit));
        if !self.is_diverged && !self.blamed.iter().all(|id| self.byzantine.contains_key(&id)) {
            return Err(Violation::CorrectMemberBlamed);
        }
        self.store();
        Ok(())
    }

    fn check_signed(&mut self, events: Vec<Event>) -> Result<(), Violation> {
        for event in events {
            let Event::Signed { task, signature } = event else { unreachable!("only FROST and RSA have such faults") };
            let (messages, signatures) = (self.messages.remove(&task).unwrap(), signature.as_chunks().0);
            let is_valid = |(message, signature): (&Vec<u8>, _)| self.keys.public.verify(message, signature);
            if messages.len() != signatures.len() || !messages.iter().zip(signatures).all(is_valid) {
                return Err(Violation::InvalidSignature);
            }
            self.signed.push(task);
            self.signatures.insert(task, signature);
        }
        Ok(())
    }

    pub fn store(&mut self) {
        for row in self.scheduler.take_rows() {
            match row.value {
                Some(value) => self.rows.insert(row.key, value),
                None => self.rows.remove(&row.key),
            };
        }
    }

    /// One commit in which correct members' messages may be late or lost. Sometimes the state is read back from its
    /// rows.
    pub fn step(&mut self) -> Result<(), Violation> {
        let mut due = Vec::new();
        for _ in 0..if self.is_pipelined { self.draw(5) } else { 0 } {
            let entries = self.speak();
            let received = entries.iter().filter(|_| self.draw(8) > 0).cloned().collect();
            self.hear(&received)?;
            self.in_flight.extend(entries);
        }
        for (author, entry) in [self.speak(), std::mem::take(&mut self.in_flight)].concat() {
            match if self.byzantine.contains_key(&author) { 15 } else { self.draw(16) } {
                0 => {}
                1..6 => self.in_flight.push((author, entry)),
                _ => due.push((author, entry)),
            }
        }
        self.commit(due)?;
        if self.draw(3) == 0 {
            let status = self.scheduler.ecdsa_status();
            self.restore(self.rows.clone());
            assert_eq!(self.scheduler.ecdsa_status(), status);
        }
        Ok(())
    }

    /// Runs until every message is signed.
    pub fn run(&mut self) -> Result<(), Violation> {
        for _ in 0..300 {
            self.step()?;
            if self.messages.is_empty() {
                return Ok(());
            }
        }
        Err(Violation::Stuck)
    }

    /// Like [`Self::run`], without delays. Returns the number of commits.
    pub fn run_promptly(&mut self) -> Result<usize, Violation> {
        for commits in 1..50 {
            let entries = self.speak();
            self.commit(entries)?;
            if self.messages.is_empty() {
                return Ok(commits);
            }
        }
        Err(Violation::Stuck)
    }

    /// Runs until every message is signed and all processes are idle.
    pub fn settle(&mut self) -> Result<(), Violation> {
        self.run()?;
        for _ in 0..10 {
            if self.is_idle()? {
                return Ok(());
            }
        }
        Err(Violation::Stuck)
    }

    /// Whether no process sends anything for longer than the resend interval.
    pub fn is_idle(&mut self) -> Result<bool, Violation> {
        let mut is_idle = true;
        for _ in 0..8 {
            let entries = [self.speak(), std::mem::take(&mut self.in_flight)].concat();
            is_idle &= entries.is_empty();
            self.commit(entries)?;
        }
        Ok(is_idle)
    }
}

fn load(keys: &Keys, label: &KeyNumber, rows: &Rows) -> Scheduler<KeyNumber> {
    let mut scheduler = Scheduler::new(keys.coin.committee().clone(), BTreeMap::new(), None);
    scheduler.enable_ecdsa(Digest::ZERO, keys.coin.clone());
    scheduler.set_ecdsa_key(*label, Arc::clone(&keys.public));
    scheduler.load(rows.get(META_KEY).map(Vec::as_slice), &Default::default(), &Default::default()).unwrap();
    scheduler.load_ecdsa(rows).unwrap();
    scheduler
}
