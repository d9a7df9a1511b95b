//! Crash recovery: the consensus state that a replica persists, and how it restarts from that state.
//!
//! The cursor (height, last leader, consensus time) and the rows of ordered slots are written with each commit, in one
//! batch with the state machine's result. Blocks are written when they enter the DAG, before any own block that has
//! them as parents. A restart replays the stored blocks. This reproduces the same commits above the cursor, because
//! decisions and order are functions of the blocks alone.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::block::{BlockRef, VerifiedBlock};
use super::decide::Slot;
use super::epoch::{base_round, epoch_of};
use super::evidence::Evidence;
use crate::limits::{KEPT_ROUNDS, MAX_ROUND};
use torrens_core::codec;
use torrens_core::committee::ReplicaId;
use torrens_core::crypto::digest::Digest;
use torrens_core::mutants::{Mutant, planted};
use torrens_core::rows::{Row, Table, TableRows};
use torrens_core::time::Timestamp;

/// Key of the cursor in [`Table::Meta`].
pub const CURSOR_KEY: &[u8] = b"order";

/// The position up to which the log has been executed.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(super) struct Cursor {
    pub height: u64,
    /// With `index`, the slot of the last committed leader. The epoch's base round before the first commit.
    pub round: u64,
    pub index: u8,
    pub agreed_time: Timestamp,
}

impl Cursor {
    pub fn base(&self) -> u64 {
        base_round(epoch_of(self.round))
    }

    /// The first slot that is not known to be settled.
    pub fn next(&self) -> Slot {
        if self.round == self.base() {
            Slot { round: self.round + 1, index: 0 }
        } else {
            Slot { round: self.round, index: usize::from(self.index) + 1 }
        }
    }

    pub fn floor(&self, depth: u64) -> u64 {
        self.round.saturating_sub(depth).max(self.base())
    }

    pub fn row(&self) -> Row {
        Row::put(Table::Meta, CURSOR_KEY, codec::encode(self))
    }
}

/// The initial cursor row. It keeps consensus time from being earlier than the genesis.
pub fn first_cursor(genesis: Timestamp) -> Row {
    let agreed_time = if planted(Mutant::TimeFromZero) { Timestamp(0) } else { genesis };
    Cursor { agreed_time, ..Cursor::default() }.row()
}

pub(super) fn emitted_row(height: u64, reference: &BlockRef) -> Row {
    let value = codec::encode(&(height, reference.digest));
    Row::put(Table::Emitted, emitted_key(reference.round, reference.author), value)
}

/// Records a permanently skipped twin of an ordered block, so that a restarted replica treats it as the others do.
pub(super) fn skipped_twin_row(reference: &BlockRef) -> Row {
    Row::put(Table::Emitted, skipped_twin_key(reference), Vec::new())
}

/// Deletes the rows of a slot whose settled blocks are `settled`.
pub(super) fn dropped_rows(round: u64, author: ReplicaId, settled: &[BlockRef]) -> Vec<Row> {
    // Sorted, so that all replicas produce the same rows regardless of the order in which the twins arrived.
    let twins: BTreeSet<&BlockRef> = settled.iter().filter(|_| settled.len() > 1).collect();
    let mut rows = vec![Row::delete(Table::Emitted, emitted_key(round, author))];
    rows.extend(twins.into_iter().map(|twin| Row::delete(Table::Emitted, skipped_twin_key(twin))));
    rows
}

fn skipped_twin_key(reference: &BlockRef) -> Vec<u8> {
    [emitted_key(reference.round, reference.author).as_slice(), &reference.digest.0].concat()
}

fn emitted_key(round: u64, author: ReplicaId) -> Vec<u8> {
    [round.to_be_bytes().as_slice(), &[author.0]].concat()
}

/// Decodes a row of [`Table::Emitted`] into the reference of its ordered or skipped block.
pub fn settled_block(key: &[u8], value: &[u8]) -> Option<BlockRef> {
    let (round, rest) = key.split_at_checked(8)?;
    let (&author, twin) = rest.split_first()?;
    let digest =
        if twin.is_empty() { codec::decode::<(u64, Digest)>(value, 64).ok()?.1 } else { Digest(twin.try_into().ok()?) };
    Some(BlockRef { round: u64::from_be_bytes(round.try_into().ok()?), author: ReplicaId(author), digest })
}

#[derive(Debug, thiserror::Error, PartialEq, Eq)]
pub enum RecoveryError {
    #[error("the stored consensus cursor is damaged")]
    Cursor,
    #[error("stored evidence is damaged")]
    Evidence,
    #[error("a stored row of ordered slots is damaged (key {})", data_encoding::HEXLOWER.encode(.0))]
    Emitted(Vec<u8>),
    #[error("the ordered block {0:?} is missing from the store, and the time of the next commit depends on it")]
    Missing(BlockRef),
}

/// Consensus state loaded from disk. Build it from the rows, then [offer](Self::offer) it the stored blocks.
#[derive(Default, Debug)]
pub struct Recovered {
    pub(super) cursor: Cursor,
    pub(super) depth: u64,
    pub(super) settled: BTreeSet<BlockRef>,
    pub(super) blocks: BTreeMap<BlockRef, VerifiedBlock>,
    pub(super) evidence: Evidence,
    pub(super) closing_blocks: Vec<BlockRef>,
    /// Unstable: the encoded recovery decisions with which this replica has abandoned graphs.
    #[doc(hidden)]
    pub decisions: Vec<u8>,
    /// Unstable: the rows with the attestations of signed state roots.
    #[doc(hidden)]
    pub attestations: torrens_core::rows::TableRows,
}

impl Recovered {
    /// The state of a replica that has ordered nothing.
    pub fn empty() -> Self {
        Self::default()
    }

    /// From the value of [`CURSOR_KEY`] in [`Table::Meta`] and all rows of [`Table::Emitted`]. `depth` is that of
    /// [`super::OrderPublic`].
    pub fn from_rows(depth: u64, cursor: Option<&[u8]>, emitted: &TableRows) -> Result<Self, RecoveryError> {
        let cursor: Cursor = match cursor {
            Some(bytes) => codec::decode(bytes, 64).map_err(|_| RecoveryError::Cursor)?,
            None => Cursor::default(),
        };
        // No block is valid above this round, and no log is this long. Larger values would overflow later.
        if cursor.round.max(cursor.height) > u64::MAX / 2 + MAX_ROUND {
            return Err(RecoveryError::Cursor);
        }
        let slots = emitted.iter().map(|(key, value)| {
            let slot = settled_block(key, value).filter(|slot| slot.round <= cursor.round);
            slot.ok_or_else(|| RecoveryError::Emitted(key.clone()))
        });
        let mut settled: BTreeSet<BlockRef> = slots.collect::<Result<_, _>>()?;
        settled.retain(|_| !planted(Mutant::EmittedForgotten));
        Ok(Self { cursor, depth, settled, ..Self::default() })
    }

    /// Adds the reported faults: all rows of [`Table::Evidence`] under [`ACCUSATIONS`](super::evidence::ACCUSATIONS).
    pub fn with_accusations(self, accusations: &TableRows) -> Result<Self, RecoveryError> {
        let forgotten = planted(Mutant::EvidenceForgotten);
        let nothing = TableRows::new();
        let accusations = if forgotten { &nothing } else { accusations };
        let evidence = Evidence::load(accusations, self.floor()).ok_or(RecoveryError::Evidence)?;
        Ok(Self { evidence, ..self })
    }

    /// Takes the value of [`CLOSING_BLOCKS_KEY`](super::CLOSING_BLOCKS_KEY) in [`Table::Evidence`].
    #[doc(hidden)]
    pub fn with_closing_blocks(self, row: Option<&[u8]>) -> Result<Self, RecoveryError> {
        let decoded = row.map(|row| codec::decode(row, usize::MAX)).transpose();
        Ok(Self { closing_blocks: decoded.map_err(|_| RecoveryError::Evidence)?.unwrap_or_default(), ..self })
    }

    /// Blocks of this round and below are not needed.
    pub fn floor(&self) -> u64 {
        self.cursor.floor(self.depth)
    }

    /// Whether recovery needs this stored block: it is above the floor, and unordered or recently ordered.
    pub fn wants(&self, reference: &BlockRef) -> bool {
        let ordered_long_ago =
            reference.round < self.cursor.round.saturating_sub(KEPT_ROUNDS) && self.settled.contains(reference);
        reference.round > self.floor() && !ordered_long_ago
    }

    /// Fails if an ordered block is missing that may be a parent of the next leader. Consensus time depends on the
    /// timestamps of those parents.
    pub fn check(&self) -> Result<(), RecoveryError> {
        let needed = |block: &&BlockRef| block.round + 1 >= self.cursor.round && block.round > self.floor();
        let missing = self.settled.iter().filter(needed).find(|block| !self.blocks.contains_key(block));
        missing.map_or(Ok(()), |block| Err(RecoveryError::Missing(*block)))
    }

    /// Adds a stored block, unless recovery does not need it.
    pub fn offer(&mut self, block: VerifiedBlock) {
        let reference = block.reference();
        if self.wants(&reference) {
            self.blocks.insert(reference, block);
        }
    }
}
