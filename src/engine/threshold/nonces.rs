//! Pools of FROST nonce commitments, one per replica. Ordered batches fill a pool, and attempts consume it in order.
//!
//! Specification: `docs/auditors/cryptography.md#frost-nonces`.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use serde::{Deserialize, Serialize};

use crate::limits::{MAX_NONCE_BATCH, MAX_REMEMBERED_NONCES, MAX_UNUSED_NONCES};
use torrens_core::committee::ReplicaId;
use torrens_core::crypto::frost::NonceCommitment;
use torrens_core::mutants::{Mutant, planted};

/// A batch of a replica's nonce commitments, as carried in its block.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct NonceBatch {
    /// Increases each time the author's process starts. A new value voids all earlier commitments, because their nonces
    /// were lost with the process.
    pub boot: u64,
    /// The batch number within this boot. It must increase, but may have gaps, because a block may never be ordered.
    pub index: u64,
    pub commitments: Vec<NonceCommitment>,
}

/// The position of a nonce in its author's batches.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct NonceRef {
    pub boot: u64,
    pub index: u64,
    pub offset: u32,
}

/// Boot and index of a batch.
pub(crate) type BatchId = (u64, u64);

/// The result of adding a batch to a pool.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Refill {
    Accepted,
    /// Accepted, and the author has restarted, so all its outstanding shares are void.
    NewBoot {
        forgotten: Vec<BatchId>,
    },
    /// A duplicate, from an earlier boot, or empty. This can happen to a correct author's batch.
    Ignored,
    /// The batch has too many commitments.
    Oversize,
    /// The batch repeats a known commitment.
    Repeated,
}

/// One author's unused commitments, and its most recently used ones.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub(crate) struct Pool {
    /// The author's current boot number, or `None` before its first batch.
    pub boot: Option<u64>,
    /// Batches below this number are ignored.
    pub next_index: u64,
    /// Batches of this boot below this number are used up.
    pub first_index: u64,
    /// The number of used commitments in the first batch.
    pub cursor: u32,
    /// The batches that have unused commitments, unchanged since they were stored.
    batches: VecDeque<(BatchId, StoredBatch)>,
    /// The remembered batches that are used up or belong to earlier boots.
    spent: VecDeque<(BatchId, StoredBatch)>,
    unused: usize,
    /// All commitments in `batches` and `spent`.
    known: BTreeSet<NonceCommitment>,
}

/// The stored form of a batch. Its row is written once, and deleted when the batch is forgotten.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct StoredBatch {
    /// The round of the block that carried the batch, which identifies that block as evidence.
    pub round: u64,
    pub commitments: Vec<NonceCommitment>,
}

/// The position of a consumed commitment, and the batches that were forgotten as a result.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Taken {
    pub nonce: NonceRef,
    pub forgotten: Vec<BatchId>,
}

impl Pool {
    pub fn unused(&self) -> usize {
        self.unused
    }

    pub fn refill(&mut self, round: u64, batch: NonceBatch) -> Refill {
        if batch.commitments.len() > MAX_NONCE_BATCH {
            return Refill::Oversize;
        }
        let same_boot = self.boot == Some(batch.boot);
        let is_old = self.boot > Some(batch.boot) || (same_boot && batch.index < self.next_index);
        let Some(next_index) = batch.index.checked_add(1).filter(|_| !is_old && !batch.commitments.is_empty()) else {
            return Refill::Ignored;
        };
        let fresh: BTreeSet<_> = batch.commitments.iter().copied().collect();
        if fresh.len() < batch.commitments.len() || !fresh.is_disjoint(&self.known) {
            return Refill::Repeated;
        }
        let mut outcome = Refill::Accepted;
        if !same_boot {
            self.spent.append(&mut self.batches);
            (self.boot, self.first_index, self.cursor, self.unused) = (Some(batch.boot), 0, 0, 0);
            outcome = Refill::NewBoot { forgotten: self.forget() };
        }
        self.next_index = next_index;
        let mut commitments = batch.commitments;
        commitments.truncate(MAX_UNUSED_NONCES.saturating_sub(self.unused()));
        if !commitments.is_empty() {
            let is_new = self.push((batch.boot, batch.index), StoredBatch { round, commitments });
            debug_assert!(is_new, "its number is above all others");
        }
        outcome
    }

    /// Appends a batch that was accepted, or loaded after the cursors were set. Returns `false` if the batch is
    /// inconsistent with the cursors.
    #[must_use]
    pub fn push(&mut self, id: BatchId, batch: StoredBatch) -> bool {
        self.known.extend(&batch.commitments);
        if Some(id) < self.boot.map(|boot| (boot, self.first_index)) {
            self.spent.push_back((id, batch));
            return true;
        }
        let used = if self.batches.is_empty() { self.cursor as usize } else { 0 };
        let left = batch.commitments.len().saturating_sub(used);
        self.unused += left;
        self.batches.push_back((id, batch));
        left > 0 && self.boot == Some(id.0)
    }

    /// The next unused commitment, and the round of the block that carried it.
    pub fn peek(&self) -> Option<(NonceCommitment, u64)> {
        let (_, batch) = self.batches.front()?;
        Some((batch.commitments[self.cursor as usize], batch.round))
    }

    pub fn take(&mut self) -> Option<Taken> {
        let (&(boot, index), size) = self.batches.front().map(|(id, batch)| (id, batch.commitments.len()))?;
        let nonce = NonceRef { boot, index, offset: self.cursor };
        let mut forgotten = Vec::new();
        let step = if planted(Mutant::NonceTwice) { 0 } else { 1 };
        self.cursor += step;
        self.unused -= step as usize;
        if self.cursor as usize == size {
            (self.first_index, self.cursor) = (index.saturating_add(1), 0);
            self.spent.extend(self.batches.pop_front());
            forgotten = self.forget();
        }
        Some(Taken { nonce, forgotten })
    }

    /// Drops the oldest spent batches beyond [`MAX_REMEMBERED_NONCES`], and returns their ids.
    fn forget(&mut self) -> Vec<BatchId> {
        let mut used: usize = self.spent.iter().map(|(_, batch)| batch.commitments.len()).sum();
        let mut forgotten = Vec::new();
        while used > MAX_REMEMBERED_NONCES
            && let Some((id, batch)) = self.spent.pop_front()
        {
            used -= batch.commitments.len();
            for commitment in &batch.commitments {
                self.known.remove(commitment);
            }
            forgotten.push(id);
        }
        forgotten
    }

    /// The batches that have a row.
    pub fn batch_ids(&self) -> impl Iterator<Item = BatchId> {
        self.spent.iter().chain(&self.batches).map(|(id, _)| *id)
    }

    /// The stored form of a batch, unless it has been forgotten.
    pub fn stored(&self, id: BatchId) -> Option<&StoredBatch> {
        self.batches
            .iter()
            .rev()
            .chain(self.spent.iter().rev())
            .find(|(stored, _)| *stored == id)
            .map(|(_, batch)| batch)
    }
}

/// All pools by author.
pub(crate) type Pools = BTreeMap<ReplicaId, Pool>;
