//! Blind signing tasks as replicated state. Every member includes its share of each open task in its next block, as a
//! [`BlindVote`].
//!
//! Specification: `docs/auditors/cryptography.md#blind-signatures`.

mod signer;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use imbl::OrdMap;
use serde::{Deserialize, Serialize};

pub(crate) use self::signer::BlindSigner;
use crate::limits::{MAX_BLIND_TASKS, MAX_BLIND_VOTES};
use crate::scheduler::{Event, Fault, FaultKind};
use crate::task::TaskId;
use torrens_core::codec;
use torrens_core::committee::{ReplicaId, ReplicaSet};
use torrens_core::crypto::bls::blind::{BlindPublic, BlindShare, BlindedMessage, BlindedSignature};
use torrens_core::label::Label;
use torrens_core::rows::{Row, Table};

/// A member's share of one task, as its block carries it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct BlindVote {
    pub task: TaskId,
    /// The number of epoch changes since the task was opened. It identifies the sharing that the share belongs to.
    pub attempt: u32,
    pub share: BlindShare,
}

/// [`BlindTasks::open`] has reached the limit on open tasks.
#[derive(Debug, thiserror::Error, PartialEq, Eq)]
#[error("{MAX_BLIND_TASKS} blind signatures are already in progress, which is the limit")]
pub struct TooManyTasks;

/// The open blind signing tasks. They are numbered independently of the scheduler's. Cheap to clone.
///
/// For each commit, call [`Self::on_votes`] for each block and [`Self::open`] for each new message, then [`Self::step`]
/// and [`Self::take_rows`].
#[derive(Clone, Debug)]
pub struct BlindTasks<L: Label> {
    next: u64,
    tasks: OrdMap<TaskId, Task<L>>,
    /// The value of `next` in the rows.
    stored_next: u64,
    /// The tasks that differ from their rows.
    dirty: BTreeSet<TaskId>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
struct Task<L> {
    key: L,
    message: BlindedMessage,
    attempt: u32,
    /// The shares that are not known to be invalid, each with the round of its block. Between commits, less than a
    /// kernel.
    shares: BTreeMap<ReplicaId, (u64, BlindShare)>,
    /// The authors of invalid shares.
    rejected: ReplicaSet,
}

impl<L: Label> Default for BlindTasks<L> {
    fn default() -> Self {
        Self { next: 0, tasks: OrdMap::new(), stored_next: 0, dirty: BTreeSet::new() }
    }
}

impl<L: Label> BlindTasks<L> {
    /// The number of open tasks. Rounds are due while there are any.
    pub fn pending(&self) -> usize {
        self.tasks.len()
    }

    /// How many more tasks can be opened.
    pub fn room(&self) -> usize {
        MAX_BLIND_TASKS.saturating_sub(self.pending())
    }

    /// Opens a task. The key with this label must be ready, or else the next [`Self::step`] cancels the task.
    pub fn open(&mut self, key: L, message: BlindedMessage) -> Result<TaskId, TooManyTasks> {
        if self.room() == 0 {
            return Err(TooManyTasks);
        }
        let id = TaskId(self.next);
        self.next += 1;
        self.tasks.insert(id, Task { key, message, attempt: 0, shares: BTreeMap::new(), rejected: ReplicaSet::EMPTY });
        self.dirty.insert(id);
        Ok(id)
    }

    /// Records the votes in the ordered block of `author` in `round`. Ignores those that are not owed, and those beyond
    /// the limit for one block.
    pub fn on_votes(&mut self, author: ReplicaId, round: u64, votes: &[BlindVote]) {
        for vote in votes.iter().take(MAX_BLIND_VOTES) {
            let is_owed = |task: &&mut Task<L>| task.attempt == vote.attempt && task.awaits(author);
            if let Some(task) = self.tasks.get_mut(&vote.task).filter(is_owed) {
                task.shares.insert(author, (round, vote.share.clone()));
                self.dirty.insert(vote.task);
            }
        }
    }

    /// Completes the tasks that have enough shares, and cancels those whose key is retired. `keys` gives the current
    /// sharing of each key. The signature in an [`Event::Signed`] is a [`BlindedSignature`].
    pub fn step<'k>(&mut self, keys: impl Fn(&L) -> Option<&'k BlindPublic>) -> Vec<Event> {
        self.dirty.extend(self.tasks.iter().filter(|(_, task)| keys(&task.key).is_none()).map(|(id, _)| *id));
        let mut events = Vec::new();
        for &id in &self.dirty {
            let Some(task) = self.tasks.get_mut(&id) else { continue };
            if let Some(key) = keys(&task.key) {
                let Some(signature) = task.complete(id, key, &mut events) else { continue };
                events.push(Event::Signed { task: id, signature: signature.to_bytes().to_vec() });
            }
            self.tasks.remove(&id);
        }
        events
    }

    /// Discards all shares, because the next epoch has other seats and another sharing of each key. The tasks stay
    /// open.
    pub fn change_epoch(&mut self) {
        for (id, task) in std::mem::take(&mut self.tasks) {
            let attempt = task.attempt.wrapping_add(1);
            self.tasks.insert(id, Task { attempt, shares: BTreeMap::new(), rejected: ReplicaSet::EMPTY, ..task });
            self.dirty.insert(id);
        }
    }

    /// The rows that have changed. The next task number is stored under `prefix`, and each task under `prefix` followed
    /// by its number, big-endian. No other key of `table` may begin with `prefix`.
    pub fn take_rows(&mut self, table: Table, prefix: &[u8]) -> Vec<Row> {
        let mut rows = Vec::new();
        if std::mem::replace(&mut self.stored_next, self.next) != self.next {
            rows.push(Row::put(table, prefix, codec::encode(&self.next)));
        }
        for id in std::mem::take(&mut self.dirty) {
            let key = [prefix, &id.0.to_be_bytes()].concat();
            rows.push(Row { table, key, value: self.tasks.get(&id).map(codec::encode) });
        }
        rows
    }

    /// Restores the state from the rows of its table, of which it reads only those under `prefix`.
    pub fn load(rows: &[(Vec<u8>, Vec<u8>)], prefix: &[u8]) -> Result<Self, &'static str> {
        const CORRUPT: &str = "a row of the blind signing tasks is corrupt";
        let mut loaded = Self::default();
        for (key, value) in rows {
            match key.strip_prefix(prefix) {
                None => {}
                Some([]) => loaded.next = codec::decode(value, usize::MAX).map_err(|_| CORRUPT)?,
                Some(number) => {
                    let id = TaskId(u64::from_be_bytes(number.try_into().map_err(|_| CORRUPT)?));
                    loaded.tasks.insert(id, codec::decode(value, usize::MAX).map_err(|_| CORRUPT)?);
                }
            }
        }
        loaded.stored_next = loaded.next;
        let is_numbered = loaded.tasks.get_max().is_none_or(|(last, _)| last.0 < loaded.next);
        is_numbered.then_some(loaded).ok_or(CORRUPT)
    }
}

impl<L> Task<L> {
    fn awaits(&self, author: ReplicaId) -> bool {
        !self.shares.contains_key(&author) && !self.rejected.contains(author)
    }

    /// The signature, if the valid shares form a kernel. Reports and drops the invalid shares if they spoil it.
    fn complete(&mut self, id: TaskId, key: &BlindPublic, events: &mut Vec<Event>) -> Option<BlindedSignature> {
        if !key.committee().is_kernel(self.shares.keys().copied().collect()) {
            return None;
        }
        self.combine(key).or_else(|| {
            self.shares.retain(|&culprit, (round, share)| {
                let is_valid = key.verify_share(culprit, &self.message, share);
                if !is_valid {
                    self.rejected.insert(culprit);
                    let (round, answer_to, bytes) = (*round, Some((id, self.attempt)), codec::encode(&*share));
                    events.push(Event::Fault(Fault { culprit, kind: FaultKind::BadShare, round, answer_to, bytes }));
                }
                is_valid
            });
            self.combine(key)
        })
    }

    fn combine(&self, key: &BlindPublic) -> Option<BlindedSignature> {
        let shares: Vec<_> = self.shares.iter().map(|(author, (_, share))| (*author, share.clone())).collect();
        key.combine(&self.message, &shares)
    }
}
