//! Chooses the requests of the next block.
//!
//! # Chains
//!
//! A client may submit several requests of one chain without waiting for their outcomes, and they may arrive in any
//! order. Each refers to its predecessor and would be refused if ordered first. A correct replica therefore proposes a
//! request only if the predecessor is in the block's causal history or earlier in the same block; consensus preserves
//! both orders. It waits for the predecessor for at most [`HELD_TICKS`], or for as long as the predecessor is also in the
//! pool. It then proposes the request anyway, so that the client receives the refusal.
//!
//! If all of a client's consecutive requests reach the same correct replicas within that time, and none breaks another
//! rule, all are accepted under any network schedule. A Byzantine replica that also received them can get a later one
//! ordered first and refused. So can a pool of more than [`MAX_HOLDING_BYTES`], which waits for no predecessor and
//! keeps only each lane's order. A client avoids both by waiting for each outcome.
//!
//! If one key signs two requests with the same sequence number, the second waits until the first has executed. It would
//! be refused, and a service may throttle a replica that proposes too many refused requests.
//!
//! Buffering early requests in the state machine instead would need bounded, replicated state for each chain, only to
//! save the client one signature.
//!
//! # Quotas
//!
//! A request that draws on a quota takes effect only if its proposer has some of it left. A replica proposes as many such
//! requests as its quota allows. The rest trigger no round until the quota refills. Meanwhile they are forwarded to
//! other replicas, which have their own quotas.
//!
//! # Execution budget
//!
//! A replica proposes requests while the estimated cost of its unexecuted ones is within its budget. The rest keep rounds
//! running, which refill the budget, and are served round-robin by lane, which is one signer's part of a chain. Backup
//! replicas do not wait for a replica whose budget is exhausted.
//!
//! # Large requests
//!
//! The budget does not limit clients that load all replicas at once, and a burst of large requests would delay small
//! ones. With [`Placement::PACES_LARGE_REQUESTS`], a replica therefore proposes one large request immediately, and more
//! only as time passes ([`LARGE_BYTES_PER_TICK`]) or when the earlier ones are refused, which takes almost no time.
//! Unauthorized clients thus cannot use up the credit. If there is a budget, pacing applies only while small requests are
//! being ordered. Paced requests go first next time, round-robin by lane.
//!
//! # Sealed requests
//!
//! Sealed requests are proposed in order of arrival, because their predecessors are hidden. Each costs every replica
//! milliseconds before anything ordered after it can execute. A replica proposes only its share of the rate that the
//! cluster can decrypt without delaying other work ([`SEALED_PER_TICK`]).
//!
//! [`HELD_TICKS`]: crate::limits::HELD_TICKS
//! [`LARGE_BYTES_PER_TICK`]: crate::limits::LARGE_BYTES_PER_TICK
//! [`SEALED_PER_TICK`]: crate::limits::SEALED_PER_TICK

use std::collections::BTreeSet;

use super::{Claims, Kind, Placement, Pool, Rivals, Standing};
use crate::limits::{
    LARGE_OPERATION, MAX_HOLDING_BYTES, MAX_OPERATION, MAX_SEALED_PER_BLOCK, REPROPOSE_ROUNDS, WAITING_REQUEST_BYTES,
};
use torrens_core::crypto::digest::Digest;
use torrens_core::internal::POST_QUANTUM_BYTES;
use torrens_core::mutants::{Mutant, planted};
use torrens_core::time::Timestamp;

/// The requests of one block.
#[derive(Debug, Default)]
pub struct Taken {
    pub operations: Vec<Vec<u8>>,
    pub sealed: Vec<Vec<u8>>,
}

impl Taken {
    /// The list for requests of this kind, unless it is full. `most` limits the plain requests.
    fn list<P>(&mut self, kind: &Kind<P>, most: usize) -> Option<&mut Vec<Vec<u8>>> {
        let (list, limit) = match kind {
            Kind::Operation { .. } => (&mut self.operations, most),
            Kind::Envelope { .. } => (&mut self.sealed, MAX_SEALED_PER_BLOCK),
        };
        (list.len() < limit).then_some(list)
    }
}

impl Claims {
    /// Withdraws this request, which is about to be considered again, and counts the other proposed ones.
    fn proposed_beside(&mut self, digest: &Digest) -> usize {
        self.proposed.remove(digest);
        self.proposed.len()
    }
}

impl<P: Placement> Pool<P> {
    /// Takes the requests to propose in `round`: at most `most` plain ones, and at most `limit` bytes in total.
    ///
    /// `standing` compares a placement with the executed state. `room_from` returns the time from which this replica's quota
    /// covers a request in addition to the given number of others. It gets `None` for a sealed request, which may draw on any
    /// quota.
    pub fn take(
        &mut self,
        round: u64,
        (most, limit): (usize, usize),
        now: Timestamp,
        standing: impl Fn(&P) -> Standing,
        room_from: impl Fn(Option<&P>, usize) -> Timestamp,
    ) -> Taken {
        let mut taken = Taken::default();
        let mut size = 0;
        // The first and the last lane that had to wait, and the last one that had a large request proposed. That one must
        // not start the next block, or it could starve the others.
        let (mut first_left, mut last_left, mut served) = (None, None, None);
        let holds = self.bytes <= MAX_HOLDING_BYTES;
        let (mut in_block, mut with_rival) = (BTreeSet::new(), self.with_rival(round));
        (self.is_idle, self.is_held, self.room_from) = (true, false, Timestamp(u64::MAX));
        if self.budgets.available.is_some() && self.tick >= self.paced_until && !self.is_throttled {
            self.large_credit = MAX_OPERATION;
        }
        // The remaining budget, the lane that was served last, and the lane to resume with once the budget allows.
        let (mut budget, mut last_taken, mut resume) = (self.budget_left(round), None, None);
        // Lanes with a deferred request. Its successors would only be deferred too.
        let mut interrupted = BTreeSet::new();
        let next = ((self.next, 0), Digest::ZERO);
        for ((turn, _), digest) in self.queue.range(next..).chain(self.queue.range(..next)) {
            let waiting = self.waiting.get(digest).expect("the queue lists waiting requests");
            // It keeps its claim only if nothing but credit, budget or space holds it back.
            self.large_due.take_if(|due| due == digest);
            let seen = self.in_dag.get(digest).is_some_and(|&last| round < last + REPROPOSE_ROUNDS);
            if (seen && !waiting.was_deferred) || round < waiting.from_round {
                self.is_idle = false;
                if waiting.was_deferred && !seen {
                    interrupted.extend(waiting.lane());
                }
                continue;
            }
            let place = waiting.kind.place();
            let standing = place.map_or(Standing::Past, &standing);
            if standing == Standing::Early && waiting.lane().is_some_and(|it| interrupted.contains(&it)) {
                continue;
            }
            let rivals = waiting.rivals().filter(|_| standing != Standing::Past);
            if rivals.is_some_and(|rivals| with_rival.contains(&rivals)) {
                continue;
            }
            let is_held = match &waiting.link {
                Some(link) => {
                    let in_past = self.in_dag.get(&link.previous).is_some_and(|&last| last < round);
                    let is_early = standing == Standing::Early && !in_past && !in_block.contains(&link.previous);
                    let may_come = self.tick < waiting.held_until || self.waiting.contains_key(&link.previous);
                    is_early && holds && may_come
                }
                None => place.is_none() && self.sealed_credit < self.committee.len(),
            };
            if is_held {
                self.is_held = true;
                continue;
            }
            // A waiting large request holds back its successors. It also holds back all other large requests, or the largest
            // would starve.
            // On the link of an awaited peer, signatures take as long as other bytes. A rescue can need three signers.
            let has_many_signers = waiting.bytes.len() >= LARGE_OPERATION + 3 * POST_QUANTUM_BYTES;
            let is_large = waiting.is_large || self.is_throttled && has_many_signers;
            let is_large = is_large && P::PACES_LARGE_REQUESTS && place.is_some();
            let waits = is_large && (self.large_due.is_some() || waiting.bytes.len() > self.large_credit);
            if waits || last_left == Some(*turn) {
                self.is_held = true;
                last_left = Some(*turn);
                first_left = first_left.or(last_left.filter(|_| served != last_left));
                self.large_due = self.large_due.or((waits && served != last_left).then_some(*digest));
                continue;
            }
            let claims = place.and_then(|place| self.claims.get_mut(place.quota()));
            let mut claims = claims.filter(|claims| claims.all.contains(digest));
            let others = claims.as_mut().map(|claims| claims.proposed_beside(digest));
            if let Some(others) = others.or(place.is_none().then_some(0)) {
                let from = room_from(place, others);
                if from > now && !planted(Mutant::RoomUnasked) {
                    self.room_from = self.room_from.min(from);
                    continue;
                }
            }
            self.is_idle = false;
            // If this block has no room for it, another lane must not claim the credit before the next one.
            self.large_due = self.large_due.or((is_large && last_taken != Some(*turn)).then_some(*digest));
            if budget == 0 || self.is_throttled && size >= WAITING_REQUEST_BYTES {
                if last_taken == Some(*turn) {
                    continue;
                }
                resume = resume.or(Some(*turn));
                break;
            }
            // Independent requests queue by digest. If a full block did not move the start of the next one, new requests with
            // low digests could starve the others, and each block would scan the whole backlog.
            let is_crowded_out = place.is_some() && waiting.link.is_none() && taken.operations.len() >= most;
            if is_crowded_out || size + waiting.bytes.len() > limit {
                if waiting.link.is_some() && last_taken == Some(*turn) {
                    last_left = Some(*turn);
                    continue;
                }
                resume = resume.or(Some(*turn));
                break;
            }
            let Some(list) = taken.list(&waiting.kind, most) else {
                // The block may still have room for the other kind. A lane that filled it must not start the next one.
                resume = resume.or((place.is_some() && last_taken != Some(*turn)).then_some(*turn));
                continue;
            };
            if matches!(waiting.kind, Kind::Envelope { .. }) {
                self.sealed_credit -= self.committee.len();
            }
            size += waiting.bytes.len() + 4;
            list.push(waiting.bytes.to_vec());
            served = if is_large { Some(*turn) } else { served };
            let waiting = self.waiting.get_mut(digest).expect("it was just read");
            waiting.spent = if is_large { waiting.bytes.len() } else { 0 };
            self.large_credit -= waiting.spent;
            self.large_due.take_if(|due| due == digest);
            waiting.from_round = round + REPROPOSE_ROUNDS;
            waiting.is_proposed = true;
            budget = budget.saturating_sub(waiting.cost);
            last_taken = Some(*turn);
            in_block.insert(*digest);
            with_rival.extend(rivals);
            claims.map(|claims| claims.proposed.insert(*digest));
        }
        self.next = resume.or(first_left).unwrap_or(self.next);
        taken
    }

    /// The cost that the block of `round` may add.
    fn budget_left(&self, round: u64) -> u64 {
        let in_flight = self.waiting.values().filter(|waiting| waiting.is_proposed && round < waiting.from_round);
        self.budgets.available.map_or(u64::MAX, |budget| budget.saturating_sub(in_flight.map(|it| it.cost).sum()))
    }

    /// The sets of rivals that already have a member in a recent block.
    fn with_rival(&self, round: u64) -> BTreeSet<Rivals> {
        if self.rivals.is_empty() {
            return BTreeSet::new();
        }
        let seen = self.in_dag.iter().filter(|&(_, &last)| round < last + REPROPOSE_ROUNDS);
        let of = |digest: &Digest| self.waiting.get(digest).filter(|waiting| !waiting.was_deferred)?.rivals();
        seen.filter_map(|(digest, _)| of(digest)).collect()
    }
}
