//! Proposing: when this replica's next block is due and which parents it has. A block is disclosed only once it is
//! durable.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::block::{BlockRef, Header, VerifiedBlock};
use super::coins::Coins;
use super::dag::{Dag, Handle};
use super::startup::{Answer, Outcome, Question, Startup};
use super::{Effect, Order, sequence};
use crate::limits::{CATCH_UP_ROUNDS, MAX_PAYLOAD};
use torrens_core::committee::{ReplicaId, ReplicaSet};
use torrens_core::crypto::coin::CoinSecret;
use torrens_core::crypto::ed25519::SecretKey;
use torrens_core::internal::FixedBug;
use torrens_core::mutants::{Mutant, planted};
use torrens_core::time::Timestamp;

/// This replica's state as a proposer.
pub(super) struct ProposerState {
    seat: Option<ReplicaId>,
    /// The block key and the coin share. An observer has none.
    keys: Option<(Arc<SecretKey>, CoinSecret)>,
    /// The graph's base round.
    base: u64,
    /// This replica's highest block in the DAG.
    last: Option<Arc<VerifiedBlock>>,
    /// A block that has been created but is not yet durable.
    pending: Option<Arc<VerifiedBlock>>,
    /// The round in the own record. That round's block may be too old to be in the DAG.
    recorded: u64,
    /// The lowest round in which this replica may propose. `None` until the start-up rule has an outcome.
    first_allowed: Option<u64>,
    /// Whether the next block is a gap block, because earlier own blocks may have been lost.
    resuming: bool,
    /// Whether this replica has proposed since it started.
    has_proposed: bool,
    /// The blocks in the DAG that are not ancestors of this replica's latest block.
    unlinked: BTreeSet<Handle>,
}

impl ProposerState {
    pub fn new(seat: Option<ReplicaId>, base: u64) -> Self {
        Self {
            seat,
            keys: None,
            base,
            last: None,
            pending: None,
            recorded: 0,
            first_allowed: None,
            resuming: false,
            has_proposed: false,
            unlinked: BTreeSet::new(),
        }
    }

    pub fn seat(&self) -> Option<ReplicaId> {
        self.seat
    }

    pub fn is(&self, id: ReplicaId) -> bool {
        self.seat == Some(id)
    }

    pub fn has_keys(&self) -> bool {
        self.keys.is_some()
    }

    pub fn last_block(&self) -> Option<&Arc<VerifiedBlock>> {
        self.last.as_ref()
    }

    /// Whether the start-up rule, as far as it has an outcome, allows a proposal in `round`.
    pub fn may_propose_in(&self, round: u64) -> bool {
        self.first_allowed.is_none_or(|first| first <= round)
    }

    /// The round of this replica's highest block in the DAG, or the base round if it has none.
    pub fn last_round(&self) -> u64 {
        self.last.as_ref().map_or(self.base, |block| block.round())
    }

    /// Records that a block was inserted into the DAG.
    pub fn inserted(&mut self, dag: &Dag, handle: Handle, block: &Arc<VerifiedBlock>) {
        self.unlinked.insert(handle);
        if self.is(handle.author) && handle.round > self.last_round() {
            self.last = Some(Arc::clone(block));
            self.link(dag, handle);
        }
    }

    fn link(&mut self, dag: &Dag, handle: Handle) {
        for linked in dag.past([handle], |block| self.unlinked.contains(&block)) {
            self.unlinked.remove(&linked);
        }
    }

    pub fn raise_floor(&mut self, floor: u64) {
        self.unlinked = self.unlinked.split_off(&Handle::first_of(floor + 1));
    }

    /// Chooses the parents of a block of `round`: this replica's previous block, one block of each author of the
    /// previous round, and then blocks that are not yet ancestors, highest first. Also returns whether the previous own
    /// block is among them.
    fn parents(&self, dag: &Dag, coins: &Coins, round: u64, oldest: u64, most: usize) -> (Vec<BlockRef>, bool) {
        let own = self.last.as_ref().map(|block| block.reference()).filter(|own| own.round >= oldest);
        let own = own.and_then(|own| dag.find(&own));
        let mut chosen: BTreeSet<Handle> = own.into_iter().collect();
        let before = dag
            .authors(round - 1)
            .iter()
            .filter(|author| !chosen.iter().any(|c| c.round + 1 == round && c.author == *author));
        let before: Vec<Handle> = before.filter_map(|author| coins.first_good(dag, round - 1, author)).collect();
        chosen.extend(before);
        let mut rest = self.unlinked.clone();
        let cover = |rest: &mut BTreeSet<Handle>, parent: Handle| {
            for covered in dag.past([parent], |block| rest.contains(&block)) {
                rest.remove(&covered);
            }
        };
        for &parent in &chosen {
            cover(&mut rest, parent);
        }
        while let Some(&late) = rest.last()
            && chosen.len() < most
        {
            let slot_taken = chosen.iter().any(|parent| (parent.round, parent.author) == (late.round, late.author));
            if late.round < round && late.round >= oldest && !slot_taken {
                chosen.insert(late);
                cover(&mut rest, late);
            } else {
                rest.remove(&late);
            }
        }
        (chosen.into_iter().map(|parent| dag.reference(parent)).collect(), own.is_some())
    }
}

impl Order {
    /// Turns an observer with a seat into a voter, which proposes once the start-up rule allows.
    #[doc(hidden)]
    pub fn set_keys(&mut self, identity: Arc<SecretKey>, coin: CoinSecret) {
        self.own.keys = self.own.seat.map(|_| (identity, coin));
    }

    /// Begins the start-up rule ([`super::startup`]). `record` is the own record: 0 if this replica has never proposed,
    /// and `None` if the record is missing. `nonce` must be fresh. The caller sends the query to every peer, and again
    /// when a peer that has not replied connects. Call this before receiving any block, so that own blocks returned by
    /// peers are not mistaken for stored ones.
    ///
    /// # Panics
    /// Without a seat.
    pub fn begin_start(&mut self, record: Option<u64>, nonce: [u8; 32]) -> Startup {
        // A record above the last valid round is damaged, and counts as missing.
        let record = record.filter(|&round| round <= self.public.last_round());
        // After a power failure, the block may have survived without the record that was written with it.
        let record = record.map(|round| round.max(self.own.last_round()));
        let record = if planted(Mutant::MissingRecordIsZero) { record.or(Some(0)) } else { record };
        (self.own.recorded, self.own.first_allowed) = (record.unwrap_or(0), None);
        if planted(Mutant::FenceSkipped) {
            self.start(Outcome::GoOn { last: self.own.recorded });
        }
        let me = self.own.seat.expect("only a member starts");
        Startup::new(Arc::clone(&self.public), me, record, nonce).above(self.own.base)
    }

    /// Applies an outcome of the start-up rule. Until this replica proposes, a stricter outcome from late replies
    /// replaces an earlier one. Replies after that reflect the new block, and reveal nothing about lost ones.
    pub fn start(&mut self, outcome: Outcome) {
        if self.own.has_proposed {
            return;
        }
        let round = match outcome {
            Outcome::GoOn { last } => last + 1,
            Outcome::Resume { round } => round,
        };
        self.own.resuming |= matches!(outcome, Outcome::Resume { .. });
        let first_allowed = self.own.first_allowed.get_or_insert(round);
        *first_allowed = round.max(*first_allowed);
    }

    /// Whether this replica may reply to start-up queries. One that has lost blocks must propose first.
    pub fn may_answer_start(&self, startup: &Startup) -> bool {
        self.own.has_proposed || startup.fence.may_answer() || FixedBug::StartupAlwaysAnswered.is_planted()
    }

    /// Unstable: the members whose replies or blocks the start-up rule waits for. Not all of them need be necessary.
    #[doc(hidden)]
    pub fn awaited_at_start(&self, startup: &Startup) -> ReplicaSet {
        let committee = &self.public.committee;
        if self.own.first_allowed.is_none() {
            return startup.fence.awaited(committee, self.dag.quorum_round());
        }
        let lags = |id| self.awaits().is_some_and(|round| self.seen(id) + 1 < round);
        committee.ids().filter(|&id| !self.own.is(id) && lags(id)).collect()
    }

    /// Replies to a peer's start-up query. The caller must check [`Self::may_answer_start`].
    ///
    /// # Panics
    /// Without keys.
    pub fn answer_start(&self, question: Question) -> Answer {
        let held = self.latest.get(question.asker.index()).and_then(Option::as_deref);
        let pending = self.own.pending.as_ref().map_or(0, |block| block.round());
        let outside_graph = if FixedBug::ReplyOmitsOwnRounds.is_planted() { 0 } else { pending.max(self.own.recorded) };
        let own_last = self.own.last_round().max(outside_graph);
        let (me, (identity, _)) = self.own.seat.zip(self.own.keys.as_ref()).expect("only a voter answers");
        Answer::new(&self.public, me, identity, question, own_last, held)
    }

    /// The round in which this replica can propose now. That requires a quorum of blocks of the previous round and the
    /// coin that they carry, and no own block, durable or pending, in this or a later round. The replica must not be
    /// starting up or catching up. If nothing is left to order, it joins the highest existing round rather than
    /// starting a new one.
    pub fn next_round(&self) -> Option<u64> {
        let first_allowed = self.own.first_allowed.filter(|_| self.own.has_keys())?;
        let (top, next) = (self.dag.top(), self.coins.finished(&self.dag) + 1);
        let begins = !self.unordered.is_empty() || self.is_awaited();
        let joins = !begins && self.own.last_round() < top && first_allowed <= top;
        let round = if joins { top.min(next) } else { next };
        let latest_own = self.own.last_round().max(self.seen(self.own.seat?));
        let due = round >= first_allowed && round > latest_own && self.own.pending.is_none();
        (due && !self.stopped && !self.is_behind()).then_some(round)
    }

    /// Calls [`Self::start`] with the current outcome of `startup`, if any, and returns whether there has been one.
    /// Call it before each [`Self::next_round`], because a reply starts to count when the DAG reaches its round.
    pub fn follow(&mut self, startup: &Startup) -> bool {
        if !self.own.has_proposed
            && let Some(outcome) = startup.outcome(self.dag.quorum_round())
        {
            self.start(outcome);
        }
        self.own.first_allowed.is_some()
    }

    /// The round that this replica waits for after losing its record. The shell announces it to all peers periodically,
    /// until this returns `None`.
    pub fn awaits(&self) -> Option<u64> {
        self.own.first_allowed.filter(|_| self.own.resuming)
    }

    /// Records that `peer` lost its record and may propose from `round` on. Ignores rounds more than three above the
    /// quorum round. A correct peer waits for no more once this replica has caught up with it: a reply that counts is
    /// at most one round ahead, and the start-up rule adds two.
    pub fn awaited_by(&mut self, peer: ReplicaId, round: u64) {
        if round <= self.dag.quorum_round() + 3 {
            self.awaited[peer.index()] = round;
        }
    }

    /// Whether a recovering peer waits for a round that needs a further block from this replica.
    pub(super) fn is_awaited(&self) -> bool {
        let owes = |&round: &u64| self.own.last_round() + 1 < round && self.own.may_propose_in(round - 1);
        self.awaited.iter().any(owes) && !planted(Mutant::ForgetfulNotAwaited)
    }

    /// Whether this replica has a gap block that is not ordered yet.
    pub fn is_gap_open(&self) -> bool {
        let own = self.unordered.iter().filter(|block| self.own.is(block.author));
        let mut own = own.filter_map(|&block| self.dag.block(block)).chain(&self.own.pending);
        own.any(|block| block.header().gap)
    }

    /// The round of this replica's latest durable block, or the base round if it has none.
    pub fn own_last_round(&self) -> u64 {
        self.own.last_round()
    }

    /// Whether a correct replica is known to be many rounds ahead. This is temporary, because its blocks can be
    /// fetched.
    pub fn is_behind(&self) -> bool {
        let ahead = |id: ReplicaId| self.seen(id) > self.dag.quorum_round() + CATCH_UP_ROUNDS;
        self.public.committee.is_kernel(self.public.committee.ids().filter(|&id| ahead(id)).collect())
    }

    /// The clock reading that the block of [`Self::next_round`] would have as a leader. Its distance from the local
    /// clock shows how long the cluster has been idle. `None` in the first round.
    pub fn time_of_round_before(&self) -> Option<Timestamp> {
        let before = self.next_round()? - 1;
        let stamp = |block| Some((self.dag.body(block)?.timestamp, block.author));
        sequence::lowest_of_a_kernel(&self.public.committee, self.dag.blocks_at(before).filter_map(stamp).collect())
    }

    /// Milliseconds by which this replica's timestamp was ahead of consensus time, in the round from which the last
    /// commit took its time. `None` if this replica has no block in that round.
    pub fn ahead_of_agreed_time(&self) -> Option<u64> {
        let mut before = self.dag.blocks_at(self.cursor.round.checked_sub(1)?);
        let own = before.find(|block| self.own.is(block.author))?;
        Some(self.dag.body(own)?.timestamp.0.saturating_sub(self.cursor.agreed_time.0))
    }

    /// Creates the block of [`Self::next_round`], or returns `None` if no round is due. `now` is the local clock.
    ///
    /// # Panics
    /// If the payload is longer than [`MAX_PAYLOAD`].
    pub fn propose(&mut self, now: Timestamp, payload: &[u8]) -> Option<Effect> {
        assert!(payload.len() <= MAX_PAYLOAD, "the proposer keeps payloads within the limit");
        let round = self.next_round()?;
        let (author, (identity, secret)) = self.own.seat.zip(self.own.keys.as_ref())?;
        let first = self.own.base + 1;
        let oldest = round.saturating_sub(self.public.depth).max(first);
        let most = self.public.max_parents();
        let (parents, linked) = self.own.parents(&self.dag, &self.coins, round, oldest, most);
        let coin = self.public.share_name(round).map(|name| self.coins.base(&name));
        #[allow(clippy::disallowed_methods, reason = "the coin share of this block's round")]
        let header = Header {
            epoch: self.public.epoch,
            round,
            author,
            parents,
            coin: coin.map_or_else(Vec::new, |coin| secret.shares(coin)),
            timestamp: now,
            gap: round > first && (self.own.resuming || !linked),
        };
        let block = Arc::new(VerifiedBlock::sign(&self.public, header, payload, identity));
        self.own.pending = Some(Arc::clone(&block));
        self.own.resuming = false;
        self.own.has_proposed = true;
        Some(Effect::Persist(block))
    }

    /// Handles the completed sync of this replica's block of `round`, which may now be broadcast.
    #[must_use]
    pub fn persisted(&mut self, round: u64) -> Vec<Effect> {
        let Some(block) = self.own.pending.take_if(|block| block.round() == round) else { return Vec::new() };
        let mut effects = vec![Effect::Broadcast(Arc::clone(&block))];
        let mut inserted = Vec::new();
        self.insert(Arc::clone(&block), &mut inserted);
        effects.extend(
            inserted
                .into_iter()
                .filter(|effect| !matches!(effect, Effect::Store(stored) if Arc::ptr_eq(stored, &block))),
        );
        self.advance(&mut effects);
        effects
    }
}
