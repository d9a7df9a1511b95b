//! Serves blocks to peers that miss them, from memory or from the store.
//!
//! An answer is planned from block references alone, so its cost depends on its size and not on the number of rounds that it
//! spans. The owner of the store then reads the blocks, on another thread if it likes.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::sync::Arc;

use crate::limits::{FETCH_ANSWER, KEPT_ROUNDS, MAX_ANSWERED_BLOCKS};
use crate::{Effect, Effects, Host, Replica};
use torrens_core::committee::ReplicaId;
use torrens_order::{BlockRef, VerifiedBlock, base_round, epoch_of};
use torrens_state::message::PeerMessage;
use torrens_store::{Read, StoreError, StoredBlock};

/// The plan for answering a request for blocks.
#[derive(Debug)]
pub enum BlocksAnswer {
    /// The complete answer, which needs no reads.
    Ready(PeerMessage),
    /// The requested blocks, preceded by their ancestors: first those in the store, then those in memory.
    Named { chain: Vec<BlockRef>, recent: Vec<Arc<VerifiedBlock>>, named: Vec<Found> },
    /// The first blocks of these rounds, and the replica's own last one.
    Rounds { rounds: RangeInclusive<u64>, last: Option<Vec<u8>> },
}

/// Where a block is.
#[derive(Debug)]
pub enum Found {
    InMemory(Arc<VerifiedBlock>),
    /// In the store, if anywhere.
    Stored(BlockRef),
}

impl BlocksAnswer {
    /// Builds the answer. `store` must contain every [`Effect::Write`] so far. This reads little more than one answer
    /// holds, whatever was requested.
    pub fn read<S: Read + ?Sized>(self, store: &S) -> Result<PeerMessage, StoreError> {
        match self {
            Self::Ready(answer) => Ok(answer),
            Self::Named { chain, recent, named } => read_named(store, &chain, &recent, named),
            Self::Rounds { rounds, last } => {
                let room = FETCH_ANSWER.saturating_sub(last.as_ref().map_or(0, Vec::len));
                let blocks = read_rounds(store, &rounds, room)?;
                Ok(rest(blocks.into_iter().map(|block| block.bytes).collect(), last))
            }
        }
    }

    /// The number of blocks to look up in the store by reference.
    fn lookups(&self) -> usize {
        match self {
            Self::Named { chain, named, .. } => {
                chain.len() + named.iter().filter(|found| matches!(found, Found::Stored(_))).count()
            }
            Self::Ready(_) | Self::Rounds { .. } => 0,
        }
    }
}

impl<H: Host> Replica<H> {
    /// Plans the answer to a request for blocks.
    pub fn find_blocks(&self, refs: &[BlockRef], above: u64) -> BlocksAnswer {
        if refs.is_empty() {
            return self.find_rest(above);
        }
        let found = |reference: &BlockRef| match self.order.block(reference) {
            Some(block) => Found::InMemory(Arc::clone(block)),
            None => Found::Stored(*reference),
        };
        let names: BTreeSet<&BlockRef> = refs.iter().collect();
        let (mut recent, _) = self.order.serve(refs, above, FETCH_ANSWER);
        recent.retain(|block| !names.contains(&block.reference()));
        let chain = self.order.names_below(refs, above).filter(|ancestor| !names.contains(ancestor));
        let chain = chain.take(MAX_ANSWERED_BLOCKS).collect();
        BlocksAnswer::Named { chain, recent, named: refs.iter().map(found).collect() }
    }

    /// The blocks above a round, oldest first, as many as fit. This replica's last block is always included: in an idle
    /// cluster, nothing else tells the requester that there is more to fetch.
    fn find_rest(&self, above: u64) -> BlocksAnswer {
        if above.saturating_add(1) < self.heads.pruned()
            && let Some(signed) = self.heads.checkpoint()
        {
            // The blocks were pruned, so the requester needs a state sync.
            return BlocksAnswer::Ready(self.heads.message_of(signed));
        }
        if above < self.order.base() {
            return BlocksAnswer::Rounds { rounds: above + 1..=base_round(epoch_of(above) + 1), last: None };
        }
        let last = self.order.own_last_block().filter(|last| last.round() > above);
        let last = last.map(|block| block.bytes().to_vec());
        if above < self.order.memory_floor() {
            return BlocksAnswer::Rounds { rounds: above.saturating_add(1)..=self.order.quorum_round(), last };
        }
        let room = FETCH_ANSWER.saturating_sub(last.as_ref().map_or(0, Vec::len));
        let blocks = self.order.blocks_after(above, room).iter().map(|block| block.bytes().to_vec()).collect();
        BlocksAnswer::Ready(rest(blocks, last))
    }

    /// Serves a request for blocks within its sender's budget. A peer that still misses blocks asks again.
    pub(crate) fn fetch_asked(&mut self, from: ReplicaId, refs: &[BlockRef], above: u64) -> Effects<H> {
        if !self.peer_budgets.may_ask_for_blocks(from) {
            return Vec::new();
        }
        let rounds = refs.iter().map(|reference| reference.round.saturating_sub(above)).max();
        let deep = rounds.is_none_or(|rounds| rounds > KEPT_ROUNDS);
        let mut answer = self.find_blocks(refs, above);
        if !self.peer_budgets.may_fetch(from, answer.lookups(), deep) {
            return Vec::new();
        }
        // A peer that reports being behind knows that there is more to fetch, and would drop the last block.
        if let BlocksAnswer::Rounds { last, .. } = &mut answer {
            last.take_if(|block| !self.backpressure.lag.admits(from, block.len()));
        }
        self.pacer.answer_window(from).set_awaited(self.backpressure.awaited().contains(from));
        self.pacer.answer_window(from).set_behind(self.backpressure.lag.is_behind(from));
        let allowed = self.pacer.open_answer(from, above);
        let was_shortened = self.shorten(&mut answer, above, allowed);
        self.pacer.answer_window(from).answered(was_shortened);
        let closing = if refs.is_empty() { self.closing_blocks(from, above) } else { None };
        let closing = closing.filter(|closing| self.peer_budgets.may_fetch(from, closing.lookups(), true));
        [answer].into_iter().chain(closing).map(|answer| Effect::Serve { to: from, answer }).collect()
    }

    /// Limits an answer to `allowed` rounds, or to as many blocks as those have. Returns whether it was longer.
    fn shorten(&self, answer: &mut BlocksAnswer, above: u64, allowed: usize) -> bool {
        let top = above.saturating_add(allowed as u64);
        match answer {
            BlocksAnswer::Ready(PeerMessage::Blocks(blocks)) => {
                let (before, last) = (blocks.len(), self.order.own_last_block().map(|block| block.bytes()));
                blocks.retain(|block| VerifiedBlock::peek_round(block) <= Some(top) || last == Some(block.as_slice()));
                blocks.len() < before
            }
            BlocksAnswer::Ready(_) => false,
            BlocksAnswer::Rounds { rounds, .. } => {
                let end = *rounds.end();
                *rounds = *rounds.start()..=end.min(top);
                top < end
            }
            BlocksAnswer::Named { chain, recent, named } => {
                let most = allowed.saturating_mul(self.members.len());
                let is_longer = named.len().max(chain.len() + recent.len()) > most;
                named.truncate(most);
                chain.truncate(most);
                recent.truncate(most - chain.len());
                is_longer
            }
        }
    }
}

/// Reads the requested blocks first, so that every answer makes progress, and fills the remaining space with their
/// ancestors, but not with those of requested blocks that did not fit. In the answer, the ancestors come first.
fn read_named<S: Read + ?Sized>(
    store: &S,
    chain: &[BlockRef],
    recent: &[Arc<VerifiedBlock>],
    named: Vec<Found>,
) -> Result<PeerMessage, StoreError> {
    let stored = |reference: &BlockRef| store.block(reference.round, reference.author, &reference.digest);
    let (mut blocks, mut size, mut top) = (Vec::new(), 0, 0);
    for found in named {
        if size >= FETCH_ANSWER / 2 {
            break;
        }
        let (round, block) = match found {
            Found::InMemory(block) => (block.round(), Some(block.bytes().to_vec())),
            Found::Stored(reference) => (reference.round, stored(&reference)?),
        };
        top = round.max(top);
        size += block.as_ref().map_or(0, Vec::len);
        blocks.extend(block);
    }
    let mut room = FETCH_ANSWER.saturating_sub(size);
    let mut before = Vec::new();
    let half = room / 2;
    for reference in chain.iter().filter(|reference| reference.round < top) {
        if room <= half {
            break;
        }
        let block = stored(reference)?;
        room = room.saturating_sub(block.as_ref().map_or(0, Vec::len));
        before.extend(block);
    }
    for block in recent.iter().filter(|block| block.round() < top) {
        room = match room.checked_sub(block.bytes().len()) {
            Some(left) => left,
            None => break,
        };
        before.push(block.bytes().to_vec());
    }
    before.truncate(MAX_ANSWERED_BLOCKS.saturating_sub(blocks.len()));
    Ok(PeerMessage::blocks(before.into_iter().chain(blocks)))
}

/// Reads the first blocks of `rounds`. A requester repeats its request until it has a quorum of the first round, so an
/// answer that ends within that round may never get it further. Such an answer starts with the second round instead,
/// whose parents the requester then fetches by reference.
fn read_rounds<S: Read + ?Sized>(
    store: &S,
    rounds: &RangeInclusive<u64>,
    room: usize,
) -> Result<Vec<StoredBlock>, StoreError> {
    let (first, end) = (*rounds.start(), rounds.end().saturating_add(1));
    let mut blocks = store.first_blocks(first..end, room)?;
    blocks.truncate(MAX_ANSWERED_BLOCKS - 1);
    if blocks.last().is_none_or(|last| last.round > first) {
        return Ok(blocks);
    }
    let children = store.first_blocks(first + 1..end, room)?;
    Ok(if children.is_empty() { blocks } else { children })
}

fn rest(mut blocks: Vec<Vec<u8>>, last: Option<Vec<u8>>) -> PeerMessage {
    blocks.truncate(MAX_ANSWERED_BLOCKS - 1);
    let more = last.filter(|last| !blocks.contains(last));
    PeerMessage::blocks(blocks.into_iter().chain(more))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::limits::MAX_BLOCK_MESSAGE;
    use torrens_core::crypto::digest::{Digest, hash};
    use torrens_store::memory::MemoryStore;
    use torrens_store::{Batch, Durability, Store};

    /// The answer from a store with rounds 1 to 9 of seven authors. Each block repeats the number of its round.
    fn answer(size: usize, rounds: RangeInclusive<u64>, last: Option<Vec<u8>>) -> Vec<Vec<u8>> {
        let mut store = MemoryStore::create(Digest::ZERO, b"");
        let block = |at: u8| (u64::from(at / 7), ReplicaId(at % 7), Digest([at; 32]), vec![at / 7; size]);
        store.commit(Batch { blocks: (7..70).map(block).collect(), ..Batch::default() }, Durability::Sync).unwrap();
        let answer = BlocksAnswer::Rounds { rounds, last }.read(&store).unwrap();
        assert!(answer.encode().is_ok());
        let PeerMessage::Blocks(blocks) = answer else { panic!("{answer:?}") };
        blocks
    }

    /// Large blocks must not displace the replica's last block, or a peer that rejoins an idle cluster never learns
    /// that there is more to fetch.
    #[test]
    fn an_answer_ends_with_the_own_last_block_however_large_those_before_it_are() {
        for size in [1, 1000, 300_000, MAX_BLOCK_MESSAGE] {
            let last = vec![255; MAX_BLOCK_MESSAGE];
            let blocks = answer(size, 1..=9, Some(last.clone()));
            assert_eq!((blocks[0][0], blocks.last()), (2, Some(&last)), "with blocks of {size} bytes");
        }
    }

    #[test]
    fn an_answer_skips_a_first_round_that_would_fill_it() {
        let rounds = |size, rounds| answer(size, rounds, None).iter().map(|block| block[0]).collect::<Vec<_>>();
        assert_eq!(rounds(FETCH_ANSWER / 8, 1..=9), [1, 1, 1, 1, 1, 1, 1, 2]);
        assert_eq!(rounds(FETCH_ANSWER / 3, 1..=9), [2, 2, 2]);
        assert_eq!(rounds(FETCH_ANSWER / 3, 9..=9), [9, 9, 9], "there is no later round");
    }

    #[test]
    fn an_answer_skips_a_first_round_with_more_twins_than_it_holds() {
        let mut store = MemoryStore::create(Digest::ZERO, b"");
        let twin = |number: usize| (1, ReplicaId(0), hash("twin", &[&number.to_be_bytes()]), vec![1]);
        let blocks = (0..MAX_ANSWERED_BLOCKS).map(twin).chain([(2, ReplicaId(1), Digest::ZERO, vec![2])]).collect();
        store.commit(Batch { blocks, ..Batch::default() }, Durability::Sync).unwrap();
        let answer = BlocksAnswer::Rounds { rounds: 1..=2, last: None }.read(&store).unwrap();
        assert!(matches!(answer, PeerMessage::Blocks(blocks) if blocks == [[2]]));
    }
}
