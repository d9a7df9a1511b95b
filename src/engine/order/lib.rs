//! Consensus: asynchronous Byzantine atomic broadcast over an uncertified DAG of signed blocks.
//!
//! The protocol is that of Jovanovic et al., *Mahi-Mahi: Low-Latency Asynchronous BFT DAG-Based Consensus* (arXiv
//! 2410.08670), in the asynchronous model of Cachin, *Distributing Trust on the Internet* (DSN 2001), with the common
//! coin of Cachin, Kursawe and Shoup ([`torrens_core::crypto::coin`]).
//!
//! A replica proposes at most one block per round. The block's parents are blocks of the previous round from a quorum
//! of authors, plus every other block the replica has that is not yet an ancestor of its own blocks. There are no
//! separate vote messages: votes and certificates are derived from the DAG ([`dag`], [`decide`]). The leaders of a
//! round are elected by a coin whose shares are carried in the blocks four rounds later ([`coins`]). Committing a
//! leader orders the part of its causal history that is not yet ordered ([`sequence`]). Missing parents are fetched by
//! digest ([`suspended`]). A starting replica queries its peers before it proposes ([`startup`]) and replays its stored
//! blocks ([`recovery`]). Each epoch has its own graph ([`epoch`]).
//!
//! A *quorum* is n − f replicas and a *kernel* is f + 1, or their generalizations in [`torrens_core::committee`]. A
//! *slot* is a pair (round, author). *Twins* are conflicting blocks for one slot, that is, an equivocation. The *floor*
//! is the round at and below which blocks are garbage-collected. A replica's *own record* is the round of its latest
//! durable block.
//!
//! [`Order`] is a pure state machine with no clock, timer, disk or socket. It takes inputs and returns [`Effect`]s,
//! which the caller (the *shell*) must perform in order:
//! - [`Effect::Store`]: write the block without waiting for the disk. All effects that precede an [`Effect::Persist`]
//!   must be written before it.
//! - [`Effect::Persist`]: write the replica's own block and own record (its round), sync, then call
//!   [`Order::persisted`]. The block must not be disclosed earlier.
//! - [`Effect::Commit`]: execute the commit, then write `rows` in one batch with the result.
//! - Call [`Order::retry`] periodically, [`Order::connected`] when a peer connects or reconnects, and
//!   [`Order::fetched`] when the reply to a fetch is complete.
//! - Propose when [`Order::next_round`] returns a round and there is work: a payload to propose, or
//!   [`Order::unfinished`]. Nothing else starts a round. The protocol is paced only by the arrival of a quorum of the
//!   previous round and of the coin that it carries. The shell may delay a proposal briefly under load (pacing);
//!   to the protocol it is then a slower replica.
//!
//! # Unpredictability of leaders
//!
//! The coin of round r needs shares from a quorum, n − f, and therefore from at least f + 1 correct replicas. A correct
//! replica releases its share for round r in its block of round r + 4, when it has a quorum of blocks of round r + 3.
//! With wave length five, these blocks are the votes for r. So by the time anyone can learn the leaders of r, f + 1
//! correct replicas each have a quorum of votes that can no longer change. With wave length four, the votes are one
//! round earlier, and a replica releases its share when it has a quorum of certificate blocks, so its quorums of votes
//! are also fixed. No leader can be known before that point.
//!
//! # Liveness
//!
//! A leader is *sure* if every vote for its slot supports its block. Every block of the decision round is then a
//! certificate, and the leader is committed directly. The coin elects each replica for a slot with probability 1/n.
//! Liveness needs only a positive probability that the first leader of a round is sure; the value affects latency. For
//! n = 3f + 1 and wave length five, that probability is at least:
//!
//! | Scheduler | Leaders may equivocate | No leader equivocates |
//! |---|---|---|
//! | ignores the coin | (f + 1)/n, above 1/3 | (2f + 1)/n, above 2/3 |
//! | reacts to the coin as soon as it can be known | 2/n | 2/n |
//!
//! **Common core.** In any DAG that reaches round k + 2, two correct blocks of round k are ancestors of every block of
//! round k + 2. Assume f Byzantine replicas. Each of the at most 2f + 1 correct blocks of round k + 1 omits at most f
//! correct authors of round k. So fewer than 2f of those 2f + 1 authors are omitted by more than f of these blocks.
//! Every block of round k + 2 has f + 1 of these blocks as parents, and therefore descends from the other two authors.
//!
//! **A scheduler that ignores the coin** produces a DAG that is independent of the leaders. With k = r + 1, one block
//! is in the history of every vote, and so are its 2f + 1 parents of round r. Each is sure unless its author
//! equivocated, because twins can split the votes. That leaves f + 1. Both counts are tight. The Lean formalization of
//! Mahi-Mahi (`gdanezis/lean-dag`, `docs/mahi-mahi.md`, §4.2) likewise corrects the paper's 2/3 to 1/3 under
//! equivocation.
//!
//! **A scheduler that reacts to the coin** learns it when only f + 1 correct replicas have reached round r + 4. It can
//! still choose the parents of the other f, and with them the common core of round r + 1. The argument must therefore
//! use only the blocks that exist when the coin is revealed. With k = r, two correct blocks are ancestors of all blocks
//! of round r + 2 that exist then. Those include f + 1 correct ones, and every present or future vote has one of them
//! as a parent, so both leaders are sure. The bound 2/n may not be tight, but (f + 1)/n does not hold: at n = 16, such
//! a scheduler can leave only five correct leaders sure. The tests of [`decide`] construct this DAG and the tight ones.
//!
//! Wave length four has its votes in round r + 2. The common core then gives 2/n against a scheduler that ignores the
//! coin, and this argument gives no bound against one that reacts to it. The default is therefore five.
//!
//! The argument does not depend on leaders being timely. A scheduler that makes every leader late changes which blocks
//! the leaders order, but not whether they are committed ([`decide`]). A late leader still orders the blocks that
//! arrived two rounds before it, and a block that all correct replicas had by round ρ meets that condition in the
//! history of every leader from round ρ + 3 on. If votes disagree on timeliness, ordering waits for the anchor, which
//! only needs to be committed.
//!
//! The same count works for any n > 3f and for weights, and yields at least one sure leader. The coin ignores weights,
//! so the bound is then 1/n. Counting does not apply to general adversary structures:
//! [`torrens_core::committee::check`] decides for each structure whether some leader is always sure, which also gives
//! 1/n. Safety needs only that any two quorums intersect in a correct replica.
//!
//! # Quiescence
//!
//! Rounds stop when there is nothing to order. A replica wants a round while [`Order::unfinished`] is true, which has
//! two cases. (a) Its DAG contains an unordered payload or an unordered gap block (the first block of a replica that
//! lost its record), or such a replica is waiting for a block from this one ([`startup`]). It then proposes in the next
//! round. (b) Its last block is not in the highest round of its DAG. It then joins that round. Below, "payload" stands
//! for all of (a); a recovering replica waits for a specific round, so its wait ends once that round exists.
//!
//! Claim: if inputs stop and messages are delivered, all correct replicas end with the same payload-bearing commits,
//! and any of them can start the next round. Let m be the highest round that has a block from a correct replica. That
//! block and its history reach every replica. No correct replica's DAG ends with a higher round, whoever authored its
//! blocks, or (b) would have produced a correct block in that round. By (b), every correct replica therefore ends with
//! a block of round m, and each has a quorum of them. If a payload remained unordered in a correct replica's DAG, that
//! replica would propose in round m + 1 by (a), contradicting the choice of m. Nor can one correct replica lack what
//! another has ordered: a committed leader has votes from correct replicas, and their blocks reach every replica with
//! the leader and its history as ancestors.
//!
//! Invalid coin shares do not affect this ([`coins`]). A replica that joins round m or proposes in m + 1 needs the coin
//! carried by the previous round, and all replicas eventually learn it.
//!
//! Joining only rounds that still lack a quorum would not be enough: the quorum that one replica sees may include a
//! block that a Byzantine author showed to no one else, which leaves the others waiting. A replica that has decided
//! does not need to forward its evidence. It joins the rounds that the others start until they have decided too.
//! Joining never starts a round: a block of round m is proposed only because one already exists.
//!
//! Unordered payloads below the floor can no longer be ordered and are ignored; any replica that still has their
//! operations proposes them again. A Byzantine replica can keep rounds running by starting them or by sending payloads.
//! This costs the others the same as a busy client does: one block each for each of its blocks, at network speed. There
//! is no further limit, because such a replica is indistinguishable from one with busy clients, and memory use does not
//! grow.
//!
//! # Memory bounds
//!
//! The DAG is bounded by the garbage-collection depth and the round window. A second block for a slot is inserted only
//! if a suspended block has it as a parent. Once a slot has as many blocks as there are replicas, another is inserted
//! only if a replica other than its author created or sent that suspended block. Blocks with missing parents have a
//! budget per author. Ordered blocks shrink to a digest. Once an author has [`MAX_UNORDERED_BYTES`] of unordered blocks
//! in the DAG, its blocks for past rounds that it had skipped stay outside the DAG, unless they are ancestors of
//! another author's block, or a block of their sender is waiting for its history.
//!
//! Dropping blocks never makes two correct replicas diverge permanently. A block that counts at one correct replica is
//! an ancestor of a block of that replica, because a replica references the blocks it has as parents. When that block
//! reaches another replica, the missing ancestors become *wanted*: they are requested by digest from each peer in
//! rotation until they arrive, and a block wanted by another author's block is always admitted. If a peer's blocks were
//! dropped unexamined, everything that the peer has is requested at the next tick ([`Order::ask_for_rest`]).
//!
//! # Deviations from Mahi-Mahi
//!
//! - Quorum predicates replace stakes, a real coin replaces round-robin leaders, and there are no timers.
//! - A coin share is not part of block validity. Shares are verified in batches when a coin is computed ([`coins`]).
//! - Blocks within a commit are ordered by arrival round and coin, not by (round, author). A late leader orders only
//!   the blocks that arrived two rounds before it ([`decide`], [`sequence`]).
//! - One block per slot is ordered, however many twins exist. Garbage collection depends only on committed leaders: a
//!   leader at round r orders nothing from round r − depth or below, regardless of which blocks a replica has.
//! - Two certified twins, which imply more Byzantine replicas than the committee tolerates, halt consensus with
//!   evidence instead of a panic.
#![forbid(unsafe_code)]

mod block;
mod coins;
mod commit;
mod dag;
mod decide;
mod epoch;
pub mod evidence;
mod exchange;
mod fault;
#[cfg(test)]
mod handover_model;
#[doc(hidden)]
pub mod limits;
mod proposal;
mod public;
mod recovery;
#[cfg(test)]
mod restore_model;
mod rewind;
mod sequence;
pub mod startup;
#[cfg(test)]
mod succession_model;
mod suspended;

#[cfg(any(test, debug_assertions))]
#[cfg_attr(not(test), allow(dead_code, unused_imports))]
#[doc(hidden)]
pub mod tests;

use std::collections::BTreeSet;
use std::sync::Arc;

pub use block::{BlockFault, BlockRef, Header, VerifiedBlock, Verifier, VerifyEach};
#[doc(hidden)]
pub use epoch::{CLOSING_BLOCKS_KEY, base_round, epoch_of, round_in_epoch};
pub use fault::Fault;
pub use public::{OrderPublic, OrderPublicError, WaveLength};
pub use recovery::{CURSOR_KEY, Recovered, RecoveryError, first_cursor, settled_block};

use crate::limits::{ACCEPT_WINDOW, KEPT_ROUNDS, MAX_BLOCK, MAX_UNORDERED_BYTES};
use coins::Coins;
use dag::{Dag, Handle};
use decide::Decisions;
use epoch::Settlement;
use evidence::{Evidence, Misbehaviour};
use proposal::ProposerState;
use recovery::Cursor;
use rewind::Emitted;
use suspended::Suspended;
use torrens_core::committee::{ReplicaId, ReplicaSet};
use torrens_core::crypto::coin::{CoinSecret, CoinValue};
use torrens_core::crypto::ed25519::SecretKey;
use torrens_core::mutants::{Mutant, planted};
use torrens_core::rows::Row;
use torrens_core::time::Timestamp;

/// An action that the shell must perform for [`Order`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Effect {
    /// Write the block, without syncing.
    Store(Arc<VerifiedBlock>),
    /// Write this replica's block and its own record, sync, then call [`Order::persisted`] with the block's round.
    Persist(Arc<VerifiedBlock>),
    /// Send to every other replica.
    Broadcast(Arc<VerifiedBlock>),
    Send {
        to: ReplicaId,
        block: Arc<VerifiedBlock>,
    },
    /// Request these blocks and their authors' chains above round `above` from `from`. If `refs` is empty, request all
    /// its blocks above that round. See [`Order::serve`].
    Fetch {
        from: ReplicaId,
        refs: Vec<BlockRef>,
        above: u64,
    },
    Commit(Commit),
    /// Write these rows, without syncing. They are evidence for the [`Effect::Fault`] that follows.
    Keep(Vec<Row>),
    /// Report a fault. Each is reported once, even across restarts.
    Fault(Fault),
}

/// The next entry of the log: a committed leader with the blocks that it orders.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Commit {
    /// Consecutive, starting at 1.
    pub height: u64,
    pub leader: BlockRef,
    pub round: u64,
    pub coin: CoinValue,
    /// Consensus time. Never less than that of the previous commit, unless operators have set it back.
    pub agreed_time: Timestamp,
    /// The blocks in execution order. May be empty.
    pub blocks: Vec<Arc<VerifiedBlock>>,
    /// The authors that have an ordered block in the [`ALIVE_ROUNDS`](crate::limits::ALIVE_ROUNDS) rounds that end with
    /// the leader's.
    pub alive: ReplicaSet,
    /// Rows to write atomically with the result of execution. The first is the cursor.
    pub rows: Vec<Row>,
}

/// A block that is no longer suspended, and the peers that sent it.
type Freed = (Arc<VerifiedBlock>, ReplicaSet);

/// One replica's consensus state.
pub struct Order {
    public: Arc<OrderPublic>,
    dag: Dag,
    suspended: Suspended,
    decisions: Decisions,
    coins: Coins,
    cursor: Cursor,
    emitted: Emitted,
    /// One entry for each commit that the latest input produced.
    settlements: Vec<Settlement>,
    /// Blocks of closed graphs whose rows are not deleted yet.
    stale: BTreeSet<BlockRef>,
    closing_blocks: Vec<BlockRef>,
    own: ProposerState,
    /// Payload-bearing blocks and gap blocks that are not ordered yet.
    unordered: BTreeSet<Handle>,
    /// The total size of those blocks, by author.
    unordered_bytes: Vec<usize>,
    /// Each author's highest valid block, received or loaded from disk. [`startup`] replies use it as proof.
    latest: Vec<Option<Arc<VerifiedBlock>>>,
    /// The round that each recovering replica last announced that it waits for, or 0.
    awaited: Vec<u64>,
    /// The faults that have been reported.
    evidence: Evidence,
    /// Whether a request for all blocks above a round is in flight.
    catching_up: bool,
    /// The number of insertions so far, and its value at the last request to each peer. A reply that adds no block
    /// triggers no further request.
    inserted: u64,
    requested_at: Vec<u64>,
    /// Calls of [`Self::retry`] since a new block arrived or a peer connected.
    quiet_ticks: u32,
    stopped: bool,
}

impl Order {
    /// Restores a replica from its stored state. The effects re-emit the commits above the stored height. The replica
    /// proposes nothing before [`Self::start`].
    pub fn new(
        public: Arc<OrderPublic>,
        me: ReplicaId,
        identity: Arc<SecretKey>,
        coin: CoinSecret,
        recovered: Recovered,
    ) -> (Self, Vec<Effect>) {
        let (mut order, effects) = Self::observing(public, Some(me), recovered);
        order.set_keys(identity, coin);
        (order, effects)
    }

    /// Like [`Self::new`], without keys: it receives, fetches and orders blocks. It proposes only with a seat, and
    /// after [`Self::set_keys`].
    #[doc(hidden)]
    pub fn observing(public: Arc<OrderPublic>, seat: Option<ReplicaId>, recovered: Recovered) -> (Self, Vec<Effect>) {
        let committee = public.committee.clone();
        let Recovered { cursor, settled, blocks, evidence, closing_blocks, .. } = recovered;
        let floor = cursor.floor(public.depth);
        let mut order = Self {
            dag: Dag::new(committee.clone(), public.wave.vote_offset(), floor),
            suspended: Suspended::new(committee.clone()),
            decisions: Decisions::default(),
            coins: Coins::new(cursor.next().round),
            cursor,
            emitted: Emitted::default(),
            settlements: Vec::new(),
            stale: settled.iter().copied().take_while(|block| block.round < cursor.base()).collect(),
            closing_blocks,
            own: ProposerState::new(seat, cursor.base()),
            unordered: BTreeSet::new(),
            unordered_bytes: vec![0; committee.len()],
            latest: vec![None; committee.len()],
            awaited: vec![0; committee.len()],
            evidence,
            catching_up: false,
            inserted: 0,
            requested_at: vec![0; committee.len()],
            quiet_ticks: 0,
            stopped: false,
            public,
        };
        let usable = |reference: &&BlockRef| reference.round > floor && committee.contains(reference.author);
        for reference in settled.iter().filter(usable) {
            order.dag.insert_settled(reference);
        }
        order.dag.compact(cursor.round.saturating_sub(KEPT_ROUNDS));
        let mut effects = Vec::new();
        for block in blocks.into_values() {
            order.insert_or_suspend(block.author(), Arc::new(block), &mut effects);
        }
        order.advance(&mut effects);
        // The replayed blocks are already stored, and `retry` fetches any missing parents.
        effects.retain(|effect| matches!(effect, Effect::Commit(_) | Effect::Keep(_) | Effect::Fault(_)));
        (order, effects)
    }

    /// Replaces the coin with `drawn`, ignoring the shares, so that a simulator can enumerate coin values.
    pub fn take_coins_from(&mut self, drawn: Box<dyn Fn(u64) -> CoinValue + Send>) {
        self.coins.drawn = Some(drawn);
    }

    /// Handles a valid block that `from` created or forwarded.
    #[must_use]
    pub fn receive(&mut self, from: ReplicaId, block: impl Into<Arc<VerifiedBlock>>) -> Vec<Effect> {
        let mut effects = Vec::new();
        self.accept(from, block.into(), false, &mut effects);
        self.advance(&mut effects);
        effects
    }

    /// Like [`Self::receive`], but exempt from the memory bounds, so the caller must limit these calls. Intended for a
    /// peer's [`Self::closing_blocks`], which no later block will reference.
    #[doc(hidden)]
    #[must_use]
    pub fn admit(&mut self, from: ReplicaId, block: Arc<VerifiedBlock>) -> Vec<Effect> {
        let mut effects = Vec::new();
        self.accept(from, block, true, &mut effects);
        self.advance(&mut effects);
        effects
    }

    /// Whether the memory bounds might reject this block, unless it is [admitted](Self::admit).
    #[doc(hidden)]
    pub fn may_refuse(&self, reference: &BlockRef) -> bool {
        let is_full = |bytes: &usize| bytes + MAX_BLOCK > MAX_UNORDERED_BYTES;
        !self.twin_limit_admits(reference) || self.unordered_bytes.get(reference.author.index()).is_some_and(is_full)
    }

    fn accept(&mut self, from: ReplicaId, block: Arc<VerifiedBlock>, is_admitted: bool, effects: &mut Vec<Effect>) {
        let reference = block.reference();
        if self.knows(&reference) {
            return self.sent_again(from, &reference);
        }
        self.note_latest(&block);
        if reference.round > self.accepted_up_to() {
            return self.catch_up(from, effects);
        }
        if let Some(fault) = self.equivocation(&block) {
            self.accuse(fault, effects);
        }
        if is_admitted || self.memory_bounds_admit(&block, [from].into_iter().collect()) {
            self.insert_or_suspend(from, block, effects);
        }
    }

    /// Whether this block is worth verifying. A block that is declined now can be fetched by digest when a child of it
    /// arrives.
    pub fn wants(&self, reference: &BlockRef) -> bool {
        if !self.public.committee.contains(reference.author) {
            return true;
        }
        if self.knows(reference) {
            return false;
        }
        if reference.round > self.accepted_up_to() {
            return reference.round > self.seen(reference.author);
        }
        self.twin_limit_admits(reference) || self.is_new_equivocation(reference)
    }

    /// Whether a replica other than this block's author created or sent a suspended block that depends on it.
    pub fn is_needed(&self, reference: &BlockRef) -> bool {
        self.suspended.is_wanted(reference) || self.suspended.is_vouched_for(reference)
    }

    /// Unstable: the bytes of this author's blocks that are waiting for their parents.
    #[doc(hidden)]
    pub fn suspended_bytes(&self, author: ReplicaId) -> usize {
        self.suspended.bytes_of(author)
    }

    /// Records that `from` sent a block that [`Self::wants`] declined. If that block is suspended, `from` thereby
    /// vouches for its missing parents.
    pub fn sent_again(&mut self, from: ReplicaId, reference: &BlockRef) {
        self.suspended.sent_again(from, reference);
    }

    /// Whether this block would be the first evidence of an equivocation in its slot.
    fn is_new_equivocation(&self, reference: &BlockRef) -> bool {
        !self.evidence.is_reported(reference.round, reference.author, Misbehaviour::Equivocation)
            && self.first_of(reference.round, reference.author).is_some()
    }

    /// The highest round whose blocks are kept. A later block only shows that its author is ahead.
    fn accepted_up_to(&self) -> u64 {
        let window = if planted(Mutant::FutureUnbounded) { u64::MAX / 2 } else { ACCEPT_WINDOW };
        self.own.last_round().max(self.dag.quorum_round()) + window
    }

    fn note_latest(&mut self, block: &Arc<VerifiedBlock>) {
        if block.round() > self.seen(block.author()) {
            self.quiet_ticks = 0;
            self.latest[block.author().index()] = Some(Arc::clone(block));
        }
    }

    /// Unstable: the highest round of a valid block of `author` that was received.
    #[doc(hidden)]
    pub fn seen(&self, author: ReplicaId) -> u64 {
        self.latest.get(author.index()).and_then(Option::as_ref).map_or(0, |block| block.round())
    }

    /// Whether the limit on twins admits this block. A slot's second block is admitted only if a suspended block has it
    /// as a parent. Once the slot has n blocks, a replica other than its author must have created or sent that
    /// suspended block; otherwise one Byzantine replica could fill the DAG. A rejected twin is fetched later if it is
    /// needed. The sender counts because the other author's block that depends on the twin may have been evicted, and a
    /// correct sender has the whole history of what it sends.
    fn twin_limit_admits(&self, reference: &BlockRef) -> bool {
        let twin_limit_admits = match self.dag.twins(reference.round, reference.author).count() {
            0 => return true,
            twins if twins < self.public.committee.len() => self.suspended.is_parent(reference),
            _ => self.is_needed(reference),
        };
        twin_limit_admits && !planted(Mutant::WantedTwinRefused)
    }

    /// Whether the memory bounds admit this block. Blocks stay in memory until they are ordered, so a Byzantine author
    /// could exhaust it by filling rounds that it had skipped. The per-author budget does not apply to blocks that the
    /// next round needs, to ancestors of another author's block, or to possible ancestors: blocks forwarded by a peer
    /// that has a suspended block here.
    fn memory_bounds_admit(&self, block: &VerifiedBlock, senders: ReplicaSet) -> bool {
        let reference = block.reference();
        let bytes = self.unordered_bytes[reference.author.index()] + block.bytes().len();
        let is_within_budget = reference.round >= self.dag.quorum_round() || bytes <= MAX_UNORDERED_BYTES;
        let may_be_ancestor =
            || senders.iter().any(|sender| sender != reference.author && self.suspended.awaits(sender));
        self.twin_limit_admits(&reference)
            && (is_within_budget || self.suspended.is_wanted(&reference) || may_be_ancestor())
    }

    /// Inserts a block into the DAG, or suspends it and fetches its missing parents.
    fn insert_or_suspend(&mut self, from: ReplicaId, block: Arc<VerifiedBlock>, effects: &mut Vec<Effect>) {
        let missing: BTreeSet<BlockRef> =
            block.header().parents.iter().filter(|parent| !self.dag.has(parent)).copied().collect();
        if missing.is_empty() {
            return self.insert(block, effects);
        }
        self.quiet_ticks = 0;
        let ask = if self.own.is(from) { block.author() } else { from };
        let (_, refs) = self.suspended.add(ask, block, missing);
        if !refs.is_empty() && !self.own.is(ask) {
            self.requested_at[ask.index()] = self.inserted;
            effects.push(self.fetch(ask, refs));
        }
    }

    /// Inserts a block whose parents are present, and then the suspended blocks that this releases.
    fn insert(&mut self, block: Arc<VerifiedBlock>, effects: &mut Vec<Effect>) {
        let mut ready = vec![(block, ReplicaSet::EMPTY)];
        let mut first = true;
        while let Some((block, senders)) = ready.pop() {
            let reference = block.reference();
            let welcome = std::mem::take(&mut first) || self.memory_bounds_admit(&block, senders);
            if reference.round <= self.dag.floor() || !welcome {
                continue;
            }
            self.note_latest(&block);
            let is_open = !block.payload().is_empty() || block.header().gap;
            let is_open = is_open && !planted(Mutant::UnorderedForgotten);
            let handle = self.dag.insert(Arc::clone(&block));
            self.inserted += 1;
            self.quiet_ticks = 0;
            if is_open && !self.dag.emitted(handle.round).contains(handle.author) {
                self.unordered.insert(handle);
                self.unordered_bytes[handle.author.index()] += block.bytes().len();
            }
            self.own.inserted(&self.dag, handle, &block);
            self.suspended.slot_taken(handle.round, handle.author);
            ready.extend(self.suspended.resolve(&reference));
            effects.push(Effect::Store(block));
        }
    }

    /// Evidence of equivocation, if another block of the same slot is in memory.
    fn equivocation(&self, block: &Arc<VerifiedBlock>) -> Option<Fault> {
        let (author, round) = (block.author(), block.round());
        let first = self.first_of(round, author).cloned()?;
        Some(Fault::Equivocation { author, round, blocks: [first, Arc::clone(block)] })
    }

    /// A block of the slot that is in memory. There is none for a slot that was ordered long ago, where a late twin has
    /// no effect.
    fn first_of(&self, round: u64, author: ReplicaId) -> Option<&Arc<VerifiedBlock>> {
        let in_graph = self.dag.twins(round, author).find_map(|twin| self.dag.block(twin));
        in_graph.or_else(|| self.suspended.block_at(round, author))
    }

    /// The number of blocks inserted into the DAG since the start.
    pub fn inserted(&self) -> u64 {
        self.inserted
    }

    /// Whether this block is in the DAG, suspended or garbage-collected, so that it need not be verified.
    pub fn knows(&self, reference: &BlockRef) -> bool {
        let known_author = self.public.committee.contains(reference.author);
        known_author && (self.dag.has(reference) || self.suspended.contains(reference))
    }

    /// Whether this replica should propose even without a payload. That is the case if a payload or a gap block is
    /// unordered, a recovering peer waits for a block from this replica, or the DAG has a round above this replica's
    /// latest block. A replica that is itself recovering proposes as soon as it may. While it may not propose in the
    /// next round, it has no round to join and waits for the others.
    pub fn unfinished(&self) -> bool {
        if !self.own.has_keys() {
            return !self.unordered.is_empty();
        }
        let top = self.dag.top();
        let joins = self.own.last_round() < top && !planted(Mutant::JoinsNoRound) || self.awaits().is_some();
        let joins = joins && self.own.may_propose_in(top + 1);
        !self.unordered.is_empty() || joins || self.is_awaited()
    }

    /// The unordered payload-bearing blocks and gap blocks, in no particular order.
    pub fn unordered(&self) -> impl Iterator<Item = &Arc<VerifiedBlock>> {
        self.unordered.iter().filter_map(|&block| self.dag.block(block))
    }

    /// The total size of the [`Self::unordered`] blocks.
    pub fn unordered_bytes(&self) -> usize {
        self.unordered_bytes.iter().sum()
    }

    pub fn block(&self, reference: &BlockRef) -> Option<&Arc<VerifiedBlock>> {
        self.dag.block(self.dag.find(reference)?)
    }

    /// Above this round, every block is in memory except large ordered ones. Older ordered blocks are only on disk.
    pub fn memory_floor(&self) -> u64 {
        self.dag.compacted()
    }

    pub fn height(&self) -> u64 {
        self.cursor.height
    }

    pub fn agreed_time(&self) -> Timestamp {
        self.cursor.agreed_time
    }

    /// The highest round with blocks of a quorum.
    pub fn quorum_round(&self) -> u64 {
        self.dag.quorum_round()
    }

    /// Unstable: the authors of the received blocks that are at most `rounds` below the quorum round.
    #[doc(hidden)]
    pub fn recent_authors(&self, rounds: u64) -> ReplicaSet {
        self.public.committee.ids().filter(|&id| self.seen(id) >= self.quorum_round().saturating_sub(rounds)).collect()
    }

    /// The number of blocks that are waiting for their parents.
    pub fn suspended_blocks(&self) -> usize {
        self.suspended.len()
    }
}
