//! Limits on the work that one peer can cause between two ticks.
//!
//! Links bound the bytes that a peer sends. These limits bound the resulting work: useless signature checks, blocks read
//! from disk, and signed start-up answers. A correct peer stays far below them. A peer that exceeds one is ignored until the
//! next tick. Nothing is lost, because missing blocks and answers are requested again at each tick, and a peer whose blocks
//! were dropped is asked for all that it has ([`PeerBudgets::refill`]).
//!
//! A block's payload counts against its author until it turns out to be useful. If an author has too many useless
//! bytes, its blocks are accepted only when another member has created or sent a block that depends on them, when
//! another member sends them during catch-up, or some ticks later. The shell also stops reading for some ticks from a
//! peer that sends too many useless bytes ([`Replica::is_tired_of`](crate::Replica::is_tired_of)).
//!
//! Verifying a head's signature costs a pairing, a hundred times as much as verifying a block, and no correct replica
//! relays an invalid one. The sender of an invalid one is ignored for a period that doubles each time ([`Distrust`]).

#[cfg(test)]
mod waking_model;

use crate::Work;
use crate::limits::{
    COST_OF_DEEP_FETCH, FORWARDED_BURST_US, FORWARDED_PER_TICK_US, IDLE_BYTES_PER_TICK, LOOKUPS_PER_FETCH_COST,
    MAX_DISTRUST_TICKS, MAX_FETCH_COST, MAX_FORWARDED_CHECKS, MAX_HEADS_HEARD, MAX_IDLE_BYTES, MAX_OWED_FOR_FORWARDED,
    MAX_PAYLOAD, MAX_STARTUP_ANSWERS, MAX_USELESS_DEBT, MAX_VAIN_BYTES, MAX_VAIN_CHECKS, MIN_VAIN_BYTES,
    SCARCE_IDLE_BYTES_PER_TICK, TICKS_FOR_FORWARDED_IN_VAIN,
};
use torrens_core::committee::{ReplicaId, ReplicaSet};
use torrens_core::internal::FixedBug;
use torrens_core::mutants::{Mutant, planted};
use torrens_state::Carried;

#[derive(Clone)]
struct PeerBudget {
    checks: u32,
    fetches: u32,
    startup_answers: u32,
    operations: u32,
    heads: u32,
    /// Bytes of its useless messages that ticks have not repaid yet.
    useless_bytes: usize,
    /// Ticks until the penalty for its refused forwarded requests is repaid.
    penalty_ticks: u32,
    /// Estimated cost of its forwarded requests that ticks have not repaid yet.
    forwarded_cost: u64,
}

impl PeerBudget {
    const FULL: Self = Self {
        checks: MAX_VAIN_CHECKS,
        fetches: MAX_FETCH_COST,
        startup_answers: MAX_STARTUP_ANSWERS,
        operations: MAX_FORWARDED_CHECKS,
        heads: MAX_HEADS_HEARD,
        useless_bytes: 0,
        penalty_ticks: 0,
        forwarded_cost: 0,
    };
}

/// What consensus is doing at a tick.
#[derive(Clone, Copy)]
pub struct Activity {
    /// The highest complete round, now and at the previous tick.
    pub round: u64,
    pub previous_round: Option<u64>,
    /// See [`Order::unfinished`](torrens_order::Order::unfinished).
    pub is_unfinished: bool,
    /// Whether the replica needs a round for any reason.
    pub is_due: bool,
}

impl Activity {
    /// Whether a round is needed, but none has completed since the previous tick.
    pub fn is_stalled(self) -> bool {
        self.previous_round == Some(self.round) && (self.is_unfinished || self.is_due)
    }

    /// Whether the replica should send its last block again. While rounds advance, the next block makes a peer fetch it.
    /// An empty block counts too, because idle peers that throttle this replica drop the one that should wake them.
    pub fn repeats_block(self) -> bool {
        self.is_stalled() && (self.is_unfinished || !FixedBug::WakingBlockSentOnce.is_planted())
    }
}

/// The budgets of all peers, by peer id.
pub struct PeerBudgets {
    peers: Vec<PeerBudget>,
    /// The work that each peer has caused. Payload bytes count against a block's author.
    work: Vec<Work>,
    /// The bytes of each author's suspended blocks when it was last not throttled. They are charged on insertion.
    uncharged: Vec<usize>,
    /// The authors whose blocks were dropped because of their useless bytes.
    throttled: ReplicaSet,
    /// The peers whose blocks were dropped unchecked.
    dropped: ReplicaSet,
    /// The peers that were ever asked for dropped blocks. A later round does not show that the answer has arrived.
    refetched: ReplicaSet,
    /// The useless payload that each tick repays.
    idle_bytes_per_tick: usize,
}

impl PeerBudgets {
    pub fn new(replicas: usize) -> Self {
        Self {
            peers: vec![PeerBudget::FULL; replicas],
            work: vec![Work::default(); replicas],
            uncharged: vec![0; replicas],
            throttled: ReplicaSet::EMPTY,
            dropped: ReplicaSet::EMPTY,
            refetched: ReplicaSet::EMPTY,
            idle_bytes_per_tick: IDLE_BYTES_PER_TICK,
        }
    }

    /// Accepts less useless payload while a [slow link](crate::backpressure) may have to carry it too.
    pub fn set_scarce(&mut self, is_scarce: bool) {
        self.idle_bytes_per_tick = if is_scarce { SCARCE_IDLE_BYTES_PER_TICK } else { IDLE_BYTES_PER_TICK };
    }

    /// Whether a block from `from` may be checked. The check counts as useless unless [`Self::was_useful`] follows.
    pub fn may_check(&mut self, from: ReplicaId) -> bool {
        let may = take(&mut self.peers[from.index()].checks, 1) || planted(Mutant::VainChecksUnlimited);
        if !may {
            self.dropped.insert(from);
        }
        may
    }

    /// Refunds the check of a block that entered the graph.
    pub fn was_useful(&mut self, from: ReplicaId) {
        self.peers[from.index()].checks += 1;
    }

    /// Whether a request for blocks may be examined.
    pub fn may_ask_for_blocks(&mut self, from: ReplicaId) -> bool {
        take(&mut self.peers[from.index()].fetches, 1) || planted(Mutant::OldBlocksForFree)
    }

    /// Whether a request that takes `lookups` disk reads may be served. `deep` means that its answer may fill a
    /// message.
    pub fn may_fetch(&mut self, from: ReplicaId, lookups: usize, deep: bool) -> bool {
        let base = if deep { COST_OF_DEEP_FETCH - 1 } else { 0 };
        let cost = u32::try_from(lookups / LOOKUPS_PER_FETCH_COST).unwrap_or(u32::MAX).saturating_add(base);
        let may = take(&mut self.peers[from.index()].fetches, cost.min(MAX_FETCH_COST - 1))
            || planted(Mutant::OldBlocksForFree);
        self.work[from.index()].lookups += if may { lookups as u64 } else { 0 };
        may
    }

    /// Whether a start-up query may be answered.
    pub fn may_answer_startup(&mut self, from: ReplicaId) -> bool {
        take(&mut self.peers[from.index()].startup_answers, 1)
    }

    /// Whether a request that `from` forwarded may be checked. `cost` is in plain requests. The peer forwards it again
    /// if no replica proposes it.
    pub fn may_forward(&mut self, from: ReplicaId, cost: u32) -> bool {
        let peer = &mut self.peers[from.index()];
        peer.penalty_ticks <= MAX_FORWARDED_CHECKS
            && peer.forwarded_cost < FORWARDED_BURST_US
            && take(&mut peer.operations, cost)
    }

    /// Records that this replica will propose a request of this estimated cost for `from`.
    pub fn charge_forwarded(&mut self, from: ReplicaId, cost: u64) {
        self.peers[from.index()].forwarded_cost += cost;
    }

    /// Penalizes `from` for forwarding a request that was refused. Its proposer may have been charged for it, and a
    /// Byzantine replica must not shift that cost to correct ones. `cost` is in plain requests.
    pub fn charge_refusal(&mut self, from: ReplicaId, cost: u32) {
        let penalty_ticks = &mut self.peers[from.index()].penalty_ticks;
        *penalty_ticks = penalty_ticks.saturating_add(TICKS_FOR_FORWARDED_IN_VAIN * cost).min(MAX_OWED_FOR_FORWARDED);
    }

    /// Penalizes `from` for forwarding a request that is invalid in any state, which no correct replica does. Its
    /// requests are ignored for a second, or longer if it continues.
    pub fn charge_invalid(&mut self, from: ReplicaId) {
        let penalty_ticks = &mut self.peers[from.index()].penalty_ticks;
        *penalty_ticks = (2 * *penalty_ticks).clamp(MAX_FORWARDED_CHECKS + 4, MAX_OWED_FOR_FORWARDED);
    }

    /// Whether a message about heads from `from` may be examined.
    pub fn may_check_head(&mut self, from: ReplicaId) -> bool {
        take(&mut self.peers[from.index()].heads, 1)
    }

    /// Whether to accept a block of `author` that no other author's block refers to.
    pub fn accepts_payload_of(&self, author: ReplicaId) -> bool {
        self.work.get(author.index()).is_none_or(|work| work.idle_bytes <= MAX_IDLE_BYTES)
            || planted(Mutant::JunkForFree)
    }

    /// Like [`Self::accepts_payload_of`], for a block that has arrived. It may release the author's `suspended` bytes.
    pub fn admits_block_of(&mut self, author: ReplicaId, suspended: usize) -> bool {
        let is_accepted = self.accepts_payload_of(author);
        if let Some(uncharged) = self.uncharged.get_mut(author.index()).filter(|_| is_accepted) {
            *uncharged = suspended;
        }
        is_accepted
    }

    /// Records that a block was dropped because `author` is throttled.
    pub fn mark_throttled(&mut self, author: ReplicaId) {
        self.throttled.insert(author);
    }

    /// The authors of such blocks that are no longer throttled. One that wants no further round resends nothing.
    fn take_unthrottled(&mut self) -> ReplicaSet {
        let accepted: ReplicaSet = self.throttled.iter().filter(|author| self.accepts_payload_of(*author)).collect();
        self.throttled = self.throttled.iter().filter(|author| !accepted.contains(*author)).collect();
        accepted
    }

    /// Records that a block of `author` with a payload of this size has entered the graph.
    pub fn charge_payload(&mut self, author: ReplicaId, bytes: usize) {
        self.work[author.index()].idle_bytes += bytes;
    }

    /// Records how useful the executed blocks of `author` were.
    pub fn credit_executed(&mut self, author: ReplicaId, carried: &Carried) {
        let work = &mut self.work[author.index()];
        work.idle_bytes = work.idle_bytes.saturating_sub(carried.bytes_of_use);
        work.refused += carried.in_vain;
    }

    /// Clears the payload charges when the graph closes, because its unordered blocks can no longer turn out to be
    /// useful.
    pub fn clear_payload_charges(&mut self) {
        self.work.iter_mut().for_each(|work| work.idle_bytes = 0);
    }

    /// The useless work that `peer` has caused, apart from heads.
    pub fn work_for(&self, peer: ReplicaId) -> Work {
        self.work[peer.index()]
    }

    /// Records a useless message from `from`.
    pub fn charge_useless(&mut self, from: ReplicaId, bytes: usize) {
        let useless = &mut self.peers[from.index()].useless_bytes;
        *useless = useless.saturating_add(bytes.max(MIN_VAIN_BYTES)).min(MAX_USELESS_DEBT);
    }

    /// Cancels all charges for useless messages.
    pub fn forgive_useless(&mut self) {
        self.peers.iter_mut().for_each(|peer| peer.useless_bytes = 0);
    }

    /// Whether `from` has sent so many useless bytes that the rest can wait for the next tick.
    pub fn is_over_budget(&self, from: ReplicaId) -> bool {
        self.peers[from.index()].useless_bytes >= MAX_VAIN_BYTES
    }

    /// Records that blocks from all these peers were dropped unchecked.
    pub fn mark_dropped(&mut self, peers: ReplicaSet) {
        self.dropped = peers;
    }

    /// Handles a new link. A request for dropped blocks may have been lost with the old one.
    pub fn connected(&mut self, peer: ReplicaId) {
        if self.refetched.contains(peer) && !FixedBug::RefetchSentOnce.is_planted() {
            self.dropped.insert(peer);
        }
    }

    /// Renews all budgets, and returns the peers to ask for the blocks that were dropped.
    pub fn tick(&mut self, activity: Activity) -> ReplicaSet {
        let mut peers = self.refill(activity.is_stalled());
        if activity.is_stalled() {
            peers = peers.union(self.take_unthrottled());
        }
        self.refetched = self.refetched.union(peers);
        peers
    }

    /// Renews all budgets at a tick, and returns the peers whose blocks were dropped since the last one. `stalled`
    /// means that a round is due but none has completed since then. A throttled author's block may be the missing
    /// one, so its debt is then cut to what its last accepted block can have added. Waiving that too would let it add junk
    /// faster than a lagging member can fetch it, and the quorum would need that author for good.
    pub fn refill(&mut self, stalled: bool) -> ReplicaSet {
        for peer in &mut self.peers {
            let forwarded_cost = peer.forwarded_cost.saturating_sub(FORWARDED_PER_TICK_US);
            let useless_bytes = peer.useless_bytes.saturating_sub(MAX_VAIN_BYTES);
            *peer = PeerBudget {
                penalty_ticks: peer.penalty_ticks.saturating_sub(1),
                forwarded_cost,
                useless_bytes,
                ..PeerBudget::FULL
            };
        }
        let cap = MAX_IDLE_BYTES + if FixedBug::StallWaivesJunk.is_planted() { 0 } else { MAX_PAYLOAD };
        for (Work { idle_bytes, .. }, uncharged) in self.work.iter_mut().zip(&self.uncharged) {
            let left = if stalled { (*idle_bytes).min(cap + uncharged) } else { *idle_bytes };
            *idle_bytes = left.saturating_sub(self.idle_bytes_per_tick);
        }
        std::mem::replace(&mut self.dropped, ReplicaSet::EMPTY)
    }
}

/// Subtracts `cost`, if that much is left.
fn take(left: &mut u32, cost: u32) -> bool {
    let rest = left.checked_sub(cost);
    *left = rest.unwrap_or(*left);
    rest.is_some()
}

/// Peers that have sent an invalid signature or signature share.
pub struct Distrust {
    peers: Vec<Distrusted>,
}

#[derive(Clone, Default)]
struct Distrusted {
    /// Ticks for which the peer is still ignored.
    left: u32,
    /// The length of its last penalty, in ticks.
    ticks: u32,
    invalid_count: u64,
}

impl Distrust {
    pub fn new(replicas: usize) -> Self {
        Self { peers: vec![Distrusted::default(); replicas] }
    }

    /// Whether to spend a pairing on a message from `from`.
    pub fn allows(&self, from: ReplicaId) -> bool {
        self.peers[from.index()].left == 0 || planted(Mutant::FalseHeadsForFree)
    }

    /// Records an invalid signature from `from`.
    pub fn record_invalid(&mut self, from: ReplicaId) {
        let peer = &mut self.peers[from.index()];
        peer.ticks = (2 * peer.ticks).clamp(1, MAX_DISTRUST_TICKS);
        peer.left = peer.ticks;
        peer.invalid_count += 1;
    }

    pub fn invalid_count_of(&self, peer: ReplicaId) -> u64 {
        self.peers[peer.index()].invalid_count
    }

    pub fn tick(&mut self) {
        for peer in &mut self.peers {
            peer.left = peer.left.saturating_sub(1);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stall_waives_only_the_debt_for_blocks_that_others_needed() {
        for (suspended, needed, seconds) in [(0, 0, 4), (0, 100, 4), (7, 0, 32), (7, 100, 32)] {
            let (mut budgets, author, mut ticks) = (PeerBudgets::new(4), ReplicaId(3), 0);
            budgets.charge_payload(author, MAX_IDLE_BYTES);
            assert!(budgets.admits_block_of(author, suspended * MAX_PAYLOAD));
            budgets.charge_payload(author, (1 + suspended + needed) * MAX_PAYLOAD);
            while !budgets.admits_block_of(author, 0) {
                budgets.refill(true);
                ticks += 1;
            }
            assert_eq!(ticks, 4 * seconds);
        }
    }

    #[test]
    fn useless_bytes_beyond_one_tick_count_against_the_next() {
        for (bytes, expected) in
            [(MAX_VAIN_BYTES - 1, 0), (MAX_VAIN_BYTES, 1), (5 * MAX_VAIN_BYTES, 5), (usize::MAX, 8)]
        {
            let (mut budgets, peer, mut ticks) = (PeerBudgets::new(4), ReplicaId(3), 0);
            budgets.charge_useless(peer, bytes);
            while budgets.is_over_budget(peer) {
                budgets.refill(false);
                ticks += 1;
            }
            assert_eq!(ticks, expected);
        }
    }
}
