//! The graphs of successive epochs.
//!
//! Each epoch has its own graph, in the rounds above [`base_round`]. Rounds therefore never decrease, and a round names
//! its epoch wherever it appears: in the cursor, the own record, block keys and requests. The caller decides which
//! commit closes an epoch and then calls [`Order::close`]. Height and consensus time continue in the next graph.
//!
//! The rows of ordered slots are part of the replicated state. Deleting those of a closed graph at once would delay the
//! closing checkpoint, so each commit of the next graph deletes [`STALE_SLOTS_PER_COMMIT`] of them.

use std::collections::BTreeSet;

use super::block::BlockRef;
use super::recovery::{Cursor, Recovered, dropped_rows};
use super::{Commit, Order};
use crate::limits::{EPOCH_ROUNDS, STALE_SLOTS_PER_COMMIT};
use torrens_core::codec;
use torrens_core::rows::{Row, Table};

/// Key in [`Table::Evidence`] of [`Order::closing_blocks`].
#[doc(hidden)]
pub const CLOSING_BLOCKS_KEY: &[u8] = &[2];

/// The round before the first one of `epoch`.
#[doc(hidden)]
pub const fn base_round(epoch: u64) -> u64 {
    epoch.saturating_mul(EPOCH_ROUNDS)
}

#[doc(hidden)]
pub const fn epoch_of(round: u64) -> u64 {
    round / EPOCH_ROUNDS
}

/// The number of a round, counted from the start of its epoch.
#[doc(hidden)]
pub const fn round_in_epoch(round: u64) -> u64 {
    round % EPOCH_ROUNDS
}

/// How a commit changed the set of blocks that have a row in [`Table::Emitted`].
pub(super) struct Settlement {
    pub height: u64,
    pub added: Vec<BlockRef>,
    pub removed: Vec<BlockRef>,
}

impl Order {
    /// The round before the first one of this graph.
    #[doc(hidden)]
    pub fn base(&self) -> u64 {
        self.cursor.base()
    }

    /// Ends this graph at `commit`, which came from the latest input and has been executed but not stored. Changes the
    /// commit's rows so that a restart begins the next graph, and returns the state that such a restart would recover.
    /// The caller must discard this `Order` and the later commits of that input.
    #[doc(hidden)]
    pub fn close(&self, commit: &mut Commit) -> Recovered {
        let round = base_round(epoch_of(self.base()) + 1);
        let cursor = Cursor { height: commit.height, round, index: 0, agreed_time: commit.agreed_time };
        commit.rows[0] = cursor.row();
        self.next_graph(cursor, commit.round, &mut commit.rows)
    }

    /// Like [`Self::close`], for a forced recovery: ends this graph with a further commit that has no blocks, and starts that
    /// of `epoch`. Also returns that commit's rows.
    #[doc(hidden)]
    pub fn abandon(&self, epoch: u64) -> (Recovered, Vec<Row>) {
        let cursor = Cursor { height: self.cursor.height + 1, round: base_round(epoch), index: 0, ..self.cursor };
        let mut rows = vec![cursor.row()];
        (self.next_graph(cursor, self.cursor.round, &mut rows), rows)
    }

    fn next_graph(&self, cursor: Cursor, leader_round: u64, rows: &mut Vec<Row>) -> Recovered {
        let mut settled: BTreeSet<BlockRef> = self.dag.settled().chain(self.stale.iter().copied()).collect();
        for later in self.settlements.iter().rev().take_while(|settlement| settlement.height > cursor.height) {
            settled.extend(&later.removed);
            later.added.iter().for_each(|block| _ = settled.remove(block));
        }
        // Every slot further below has an anchor at or before the closing leader, and is decided by its history.
        let closing_blocks = self.dag.tips_above(leader_round.saturating_sub(self.public.wave.anchor_offset()));
        rows.push(Row::put(Table::Evidence, CLOSING_BLOCKS_KEY, codec::encode(&closing_blocks)));
        let evidence = self.evidence.for_next_epoch();
        Recovered { cursor, depth: self.public.depth, settled, evidence, closing_blocks, ..Recovered::default() }
    }

    /// The last blocks of the graph that this replica closed most recently. With their history, they decide the closing
    /// commit. They are in the store.
    #[doc(hidden)]
    pub fn closing_blocks(&self) -> &[BlockRef] {
        &self.closing_blocks
    }

    /// Deletes the rows of the oldest slots of closed graphs, and returns their blocks.
    pub(super) fn drop_stale(&mut self, rows: &mut Vec<Row>) -> Vec<BlockRef> {
        let mut dropped = Vec::new();
        for _ in 0..STALE_SLOTS_PER_COMMIT {
            let Some(&BlockRef { round, author, .. }) = self.stale.first() else { break };
            let start = dropped.len();
            while self.stale.first().is_some_and(|block| (block.round, block.author) == (round, author)) {
                dropped.extend(self.stale.pop_first());
            }
            rows.extend(dropped_rows(round, author, &dropped[start..]));
        }
        dropped
    }
}
