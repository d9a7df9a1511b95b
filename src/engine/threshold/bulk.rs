//! Signs hundreds of messages in one task.
//!
//! For large numbers of messages, scheduling and storing a task for each costs more than the signatures. A *bulk* is
//! one task with many messages ([`torrens_core::crypto::frost::bulk`]). The coin draws a kernel for it as for any task,
//! and each signer uses one commitment per message. The nonce rules (`docs/auditors/cryptography.md#frost-nonces`)
//! apply unchanged.
//!
//! Differences from other tasks:
//!
//! * Without [`Retries::Roast`], only the latest attempt counts, and late shares of earlier ones are ignored.
//! * Bulks carry no probes. Only single tasks restore a demoted replica.

mod overdue;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use self::overdue::Overdue;
use super::assign::{Step, StepInput};
use super::nonces::NonceRef;
use super::retries::Retries;
use super::scheduler::{Event, Fault, FaultKind, Scheduler, UnknownKey};
use super::stored::CorruptRows;
use super::task::{Assignment, OrderedShare, Role, TaskId};
use crate::limits::BULK_DEADLINE_ROUNDS;
use torrens_core::codec;
use torrens_core::committee::{ReplicaId, ReplicaSet};
use torrens_core::crypto::frost::bulk::{self, BulkShare, CommitmentLists};
use torrens_core::crypto::frost::{Aggregation, NonceCommitment};
use torrens_core::label::Label;
use torrens_core::rows::{Row, Table, TableRows};

/// Consecutive commitments from one of a signer's nonce batches.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Run {
    /// The position of the first commitment.
    pub first: NonceRef,
    #[serde(with = "torrens_core::crypto::frost::bulk::packed")]
    pub commitments: Vec<NonceCommitment>,
}

/// Each signer of a bulk with the commitments that it is to use, in order of the messages.
pub type Signers = BTreeMap<ReplicaId, Vec<Run>>;

/// All bulks that are being signed.
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct Bulks<L> {
    tasks: BTreeMap<TaskId, Bulk<L>>,
    overdue: Overdue,
    /// The bulks that have changed since their rows were last taken.
    dirty: BTreeSet<TaskId>,
}

impl<L> Default for Bulks<L> {
    fn default() -> Self {
        Self { tasks: BTreeMap::new(), overdue: Overdue::default(), dirty: BTreeSet::new() }
    }
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
struct Bulk<L> {
    label: L,
    messages: Arc<Joined>,
    attempts_made: u32,
    /// The round since which the bulk has been waiting because the preferred signers lack nonces.
    short_since: Option<u64>,
    /// The latest attempt, or `None` while the bulk waits to be assigned.
    attempt: Option<Attempt>,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
struct Attempt {
    signers: Arc<Signers>,
    /// Round from which missing shares are overdue.
    deadline: u64,
    shares: BTreeMap<ReplicaId, OrderedShare<BulkShare>>,
}

/// A list of messages, concatenated in one buffer.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Joined {
    #[serde(with = "torrens_core::codec::bytes")]
    bytes: Vec<u8>,
    /// The end offset of each message.
    ends: Vec<u32>,
}

impl Joined {
    pub fn new(messages: impl IntoIterator<Item = Vec<u8>>) -> Self {
        let mut joined = Self { bytes: Vec::new(), ends: Vec::new() };
        for message in messages {
            joined.bytes.extend(message);
            joined.ends.push(joined.bytes.len() as u32);
        }
        joined
    }

    pub fn len(&self) -> usize {
        self.ends.len()
    }

    pub fn is_empty(&self) -> bool {
        self.ends.is_empty()
    }

    pub fn to_vec(&self) -> Vec<&[u8]> {
        let begins = [0].into_iter().chain(self.ends.iter().copied());
        begins.zip(&self.ends).map(|(begin, end)| &self.bytes[begin as usize..*end as usize]).collect()
    }

    pub(crate) fn get(&self, index: usize) -> Option<&[u8]> {
        let begin = index.checked_sub(1).map_or(Some(&0), |before| self.ends.get(before))?;
        self.bytes.get(*begin as usize..*self.ends.get(index)? as usize)
    }

    pub(crate) fn is_sound(&self) -> bool {
        self.ends.is_sorted() && self.ends.last().is_some_and(|end| *end as usize == self.bytes.len())
    }
}

/// Each signer's commitments, without their positions.
pub(crate) fn lists(signers: &Signers) -> CommitmentLists {
    let list = |runs: &Vec<Run>| runs.iter().flat_map(|run| run.commitments.iter().copied()).collect();
    signers.iter().map(|(&id, runs)| (id, list(runs))).collect()
}

impl Attempt {
    fn missing(&self) -> impl Iterator<Item = ReplicaId> {
        self.signers.keys().copied().filter(|id| self.owes(*id))
    }

    fn owes(&self, id: ReplicaId) -> bool {
        self.signers.contains_key(&id) && !self.shares.contains_key(&id)
    }
}

impl<L: Label> Bulks<L> {
    pub fn contains(&self, task: TaskId) -> bool {
        self.tasks.contains_key(&task)
    }

    /// The open attempts at a bulk, with their numbers.
    fn attempts(&self, task: TaskId) -> impl Iterator<Item = (u32, &Attempt)> {
        let current =
            self.tasks.get(&task).and_then(|bulk| bulk.attempts_made.checked_sub(1).zip(bulk.attempt.as_ref()));
        self.overdue.of(task).chain(current)
    }

    pub fn owes(&self, id: ReplicaId, task: TaskId, number: u32) -> bool {
        self.attempts(task).any(|(open, attempt)| open == number && attempt.owes(id))
    }

    /// A share has a scalar and at most one point for each message.
    pub fn max_share_bytes(&self, task: TaskId) -> usize {
        self.tasks.get(&task).map_or(0, |bulk| 64 * bulk.messages.len())
    }

    /// The outstanding shares of a signer, as (task, attempt).
    pub fn owed_by(&self, id: ReplicaId) -> impl Iterator<Item = (TaskId, u32)> {
        self.tasks.keys().flat_map(move |&task| {
            self.attempts(task).filter(move |(_, attempt)| attempt.owes(id)).map(move |(number, _)| (task, number))
        })
    }

    pub fn assignment(&self, task: TaskId, number: u32) -> Option<Assignment<L>> {
        let (bulk, (_, attempt)) = self.tasks.get(&task).zip(self.attempts(task).find(|(open, _)| *open == number))?;
        Some(Assignment {
            task,
            attempt: number,
            key: bulk.label.clone().id(),
            message: Arc::from([]),
            role: Role::Bulk(Arc::clone(&attempt.signers), Arc::clone(&bulk.messages)),
            aggregation: Aggregation::AnyValid,
        })
    }

    /// Queues the bulks for reassignment whose current attempt `ends` selects. Returns the signers that those lack.
    fn abandon(&mut self, retries: Retries, ends: impl Fn(u32, &Attempt) -> bool) -> ReplicaSet {
        let mut missing = ReplicaSet::EMPTY;
        for (&id, bulk) in &mut self.tasks {
            let number = bulk.attempts_made.saturating_sub(1);
            let Some(attempt) = bulk.attempt.take_if(|attempt| ends(number, attempt)) else { continue };
            missing = missing.union(attempt.missing().collect());
            self.dirty.insert(id);
            if retries.keeps_attempts() {
                self.overdue.insert(id, number, attempt);
            }
        }
        missing
    }

    /// Queues the bulks for reassignment that should not wait for this demoted signer.
    pub fn on_demotion(&mut self, id: ReplicaId, retries: Retries) {
        self.abandon(retries, |number, attempt| retries.ends_at_demotion(number) && attempt.owes(id));
    }

    /// Forgets an open attempt that can never complete.
    pub fn remove_attempt(&mut self, task: TaskId, number: u32) {
        if self.overdue.remove(task, number).is_none()
            && let Some(bulk) = self.tasks.get_mut(&task)
        {
            bulk.attempt = None;
            self.dirty.insert(task);
        }
    }

    /// Drops the bulks of the key with this label.
    pub fn cancel(&mut self, label: &L) {
        for (id, _) in self.tasks.extract_if(.., |_, bulk| bulk.label == *label) {
            self.overdue.remove_all(id);
            self.dirty.insert(id);
        }
    }

    /// Drops all attempts, so that every bulk waits to be assigned.
    pub fn unassign(&mut self) {
        for (id, bulk) in &mut self.tasks {
            (bulk.attempt, bulk.short_since) = (None, None);
            self.overdue.remove_all(*id);
            self.dirty.insert(*id);
        }
    }

    /// The number of messages without a signature.
    pub fn pending(&self) -> usize {
        self.tasks.values().map(|bulk| bulk.messages.len()).sum()
    }
}

impl<L: Label> Scheduler<L> {
    /// Opens one task for all of these messages. Its result is their signatures, 64 bytes each, concatenated in the
    /// same order.
    pub fn open_bulk(&mut self, label: &L, messages: Joined) -> Result<TaskId, UnknownKey<L::Id>> {
        if self.is_ecdsa(label) {
            return Ok(self.open_ecdsa(label, Some(messages)));
        }
        if !self.keys.contains_key(label) {
            return Err(UnknownKey(label.clone().id()));
        }
        let id = TaskId(self.state.next_task);
        self.state.next_task += 1;
        self.dirty.cursors = true;
        let bulk = Bulk {
            label: label.clone(),
            messages: Arc::new(messages),
            attempts_made: 0,
            short_since: None,
            attempt: None,
        };
        self.bulks.tasks.insert(id, bulk);
        self.bulks.dirty.insert(id);
        Ok(id)
    }

    /// The number of nonces that each replica should have ready: one for each open message, and two for each message of
    /// a bulk, because a bulk waits until there are enough for all its messages.
    pub fn nonces_due(&self) -> usize {
        self.pending_without_ecdsa() + self.bulks.pending()
    }

    /// Expires overdue attempts, and marks the signers that missed the deadline for demotion.
    pub(crate) fn expire_overdue_bulks(&mut self, round: u64, retries: Retries) {
        self.to_demote = self.to_demote.union(self.bulks.abandon(retries, |_, attempt| attempt.deadline <= round));
    }

    /// Assigns waiting bulks, oldest first, while enough signers have nonces for a whole bulk. If the preferred signers
    /// are briefly short of nonces, waiting for them is faster than risking a deadline on a demoted signer.
    pub(crate) fn assign_bulks(&mut self, input: &StepInput<'_>, round: u64, step: &mut Step<L>) {
        let waiting = self.bulks.tasks.iter().filter(|(_, bulk)| bulk.attempt.is_none());
        for id in waiting.map(|(&id, _)| id).collect::<Vec<_>>() {
            let (number, count) = (self.bulks.tasks[&id].attempts_made, self.bulks.tasks[&id].messages.len());
            let debtors = self.bulks.attempts(id).flat_map(|(_, attempt)| attempt.missing()).collect();
            let holders = self.holders(&self.bulks.tasks[&id].label);
            let eligible = self.aborts.admitted(id, holders, &self.committee).difference(debtors);
            let penalized = eligible.iter().filter(|&signer| self.aborts.penalty(id, signer) > 0).collect();
            let mut preferred = eligible.difference(self.state.demoted()).difference(penalized);
            // A signer that is down keeps its nonces, and would get every bulk for which the others have too few.
            if input.retries == Retries::Roast && self.committee.can_sign(preferred.intersection(input.alive)) {
                preferred = preferred.intersection(input.alive);
            }
            let mut signers = self.draw_for_bulk(input, id, number, count, preferred);
            if signers.is_none() && self.committee.can_sign(preferred) {
                let bulk = self.bulks.tasks.get_mut(&id).expect("seen above");
                if bulk.short_since.is_none() {
                    bulk.short_since = Some(round);
                    self.bulks.dirty.insert(id);
                }
                if bulk.short_since.is_some_and(|since| round < since.saturating_add(BULK_DEADLINE_ROUNDS)) {
                    break;
                }
            }
            if signers.is_none() {
                signers = self.draw_for_bulk(input, id, number, count, eligible);
            }
            let Some(signers) = signers else {
                // A bulk with too few eligible signers must not delay the others.
                if eligible == self.committee.everybody() {
                    break;
                }
                continue;
            };
            let signers = Arc::new(signers);
            let distance = input.retries.rounds(BULK_DEADLINE_ROUNDS, number);
            let deadline = round.saturating_add(distance);
            let bulk = self.bulks.tasks.get_mut(&id).expect("seen above");
            bulk.attempts_made = number.checked_add(1).expect("each attempt takes a round: not 2³² of them");
            bulk.short_since = None;
            bulk.attempt = Some(Attempt { signers, deadline, shares: BTreeMap::new() });
            self.bulks.dirty.insert(id);
            step.assignments.extend(self.bulks.assignment(id, number));
        }
    }

    /// Selects a kernel from `among` whose members each have `count` nonces, in order of preference.
    fn draw_for_bulk(
        &mut self,
        input: &StepInput<'_>,
        id: TaskId,
        attempt: u32,
        count: usize,
        among: ReplicaSet,
    ) -> Option<Signers> {
        let mut chosen = ReplicaSet::EMPTY;
        for candidate in self.preference(input, id, attempt).into_iter().filter(|id| among.contains(*id)) {
            if !self.committee.can_sign(chosen) && self.state.pools[&candidate].unused() >= count {
                chosen.insert(candidate);
            }
        }
        let is_enough = self.committee.can_sign(chosen);
        is_enough.then(|| chosen.iter().map(|id| (id, self.take_run(id, count))).collect())
    }

    /// Takes the next `count` commitments of a replica.
    fn take_run(&mut self, id: ReplicaId, count: usize) -> Vec<Run> {
        let mut runs: Vec<Run> = Vec::new();
        for _ in 0..count {
            let (commitment, _) = self.state.pools[&id].peek().expect("there are so many");
            let nonce = self.take(id).nonce;
            match runs.last_mut().filter(|run| (run.first.boot, run.first.index) == (nonce.boot, nonce.index)) {
                Some(run) => run.commitments.push(commitment),
                None => runs.push(Run { first: nonce, commitments: vec![commitment] }),
            }
        }
        runs
    }

    /// Handles an outstanding share from `author`.
    pub(crate) fn on_bulk_share(
        &mut self,
        author: ReplicaId,
        round: u64,
        (id, number): (TaskId, u32),
        share: BulkShare,
        events: &mut Vec<Event>,
    ) {
        self.bulks.dirty.insert(id);
        let bulk = self.bulks.tasks.get_mut(&id).expect("shares are owed to tasks that exist");
        let attempt = self.bulks.overdue.get_mut(id, number).or(bulk.attempt.as_mut());
        let attempt = attempt.expect("shares are owed to attempts");
        let lists = lists(&attempt.signers);
        let refuted = bulk::refuted(&lists, bulk.messages.len(), author, &share);
        attempt.shares.insert(author, OrderedShare { round, share });
        let judged = match refuted {
            Some(culprits) => Err(culprits),
            None if attempt.shares.len() < attempt.signers.len() => return,
            None => {
                let shares = attempt.shares.iter().map(|(&id, ordered)| (id, &ordered.share)).collect();
                bulk::aggregate_all(&self.keys[&bulk.label], &lists, &bulk.messages.to_vec(), &shares)
            }
        };
        match judged {
            Ok(signatures) => {
                self.bulks.tasks.remove(&id);
                self.bulks.overdue.remove_all(id);
                let signature = signatures.into_iter().flat_map(|signature| signature.to_bytes()).collect();
                events.push(Event::Signed { task: id, signature });
            }
            Err(culprits) => {
                let (shares, answer_to) = (std::mem::take(&mut attempt.shares), Some((id, number)));
                self.bulks.remove_attempt(id, number);
                for culprit in culprits {
                    self.on_abort(id, culprit);
                    // A culprit without a share is blamed for an invalid commitment, which is in the task's row.
                    let round = shares.get(&culprit).map_or(round, |ordered| ordered.round);
                    let kind = FaultKind::BadShare;
                    events.push(Event::Fault(Fault { culprit, kind, round, answer_to, bytes: Vec::new() }));
                }
            }
        }
    }

    /// Rows of bulks that changed since they were last taken.
    pub(crate) fn take_bulk_rows(&mut self) -> Vec<Row> {
        let dirty = std::mem::take(&mut self.bulks.dirty);
        let row = |id: TaskId| {
            let value = self.bulks.tasks.get(&id).map(codec::encode);
            Row { table: Table::Bulk, key: id.0.to_be_bytes().to_vec(), value }
        };
        dirty.into_iter().map(row).chain(self.bulks.overdue.take_rows()).collect()
    }

    /// Loads the bulks from their rows, in key order. Call it after the rest of the state has been loaded.
    pub fn load_bulks(&mut self, rows: &TableRows) -> Result<(), CorruptRows> {
        const INVALID_KEY: CorruptRows = CorruptRows("invalid key of a batch of signing tasks");
        const MALFORMED: CorruptRows = CorruptRows("malformed batch of signing tasks");
        const INCONSISTENT: CorruptRows = CorruptRows("inconsistent batch of signing tasks");
        let fits = |attempt: &Attempt, bulk: &Bulk<L>| {
            let lists = lists(&attempt.signers);
            lists.iter().all(|(id, list)| self.committee.contains(*id) && list.len() == bulk.messages.len())
        };
        let mut bulks = Bulks::default();
        for (key, value) in rows {
            let (id, number) = key.split_first_chunk().ok_or(INVALID_KEY)?;
            let id = TaskId(u64::from_be_bytes(*id));
            if number.is_empty() {
                let bulk: Bulk<L> = codec::decode(value, usize::MAX).map_err(|_| MALFORMED)?;
                let is_sound = bulk.messages.is_sound() && bulk.attempt.iter().all(|attempt| fits(attempt, &bulk));
                if !is_sound || !self.keys.contains_key(&bulk.label) {
                    return Err(INCONSISTENT);
                }
                bulks.tasks.insert(id, bulk);
            } else {
                let number = u32::from_be_bytes(number.try_into().map_err(|_| INVALID_KEY)?);
                let attempt = codec::decode(value, usize::MAX).map_err(|_| MALFORMED)?;
                let bulk = bulks.tasks.get(&id).ok_or(INCONSISTENT)?;
                let ended = bulk.attempts_made.saturating_sub(bulk.attempt.is_some().into());
                if number >= ended || !fits(&attempt, bulk) {
                    return Err(INCONSISTENT);
                }
                bulks.overdue.load(id, number, attempt);
            }
        }
        self.bulks = bulks;
        Ok(())
    }
}
