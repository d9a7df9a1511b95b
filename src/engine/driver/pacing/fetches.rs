//! Defers requests for blocks that are probably on their way.
//!
//! A first request normally leaves at once. A retry, or a request to a peer whose answer is overdue, waits for an echo. It
//! also waits for the other peers that were asked for the same blocks, twice as long for each of them.
//!
//! On a slow link, a small block often overtakes a large parent, and a copy of that parent only competes with the original.
//! After a slow answer without a new block, requests to that peer therefore wait for twice the time that the answer took.
//! The wait depends on the link to the peer that is asked, so a Byzantine author cannot lengthen it by trickling its blocks.

use std::collections::{BTreeMap, VecDeque};

use super::probe::{Mark, Probes};
use super::{Link, Pacer};
use crate::limits::{
    FETCH_HEDGE_TICKS, FETCH_PATIENCE_SPAN, MAX_ECHO_TICKS, MAX_FETCH, MAX_FETCH_COST, MAX_FETCH_WAIT_TICKS,
    MIN_WASTED_ANSWER, RANGE_HEDGE_TICKS, SLOW_ANSWER_TICKS,
};
use torrens_core::committee::ReplicaId;
use torrens_core::internal::FixedBug;
use torrens_order::BlockRef;
use torrens_state::message::PeerMessage;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Urgency {
    /// The replica has dropped the peer's blocks, so they are not in flight.
    Dropped,
    First,
    Retry,
    /// A state sync will probably make the blocks unnecessary.
    Speculative,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Wanted {
    Block(BlockRef),
    /// All blocks above the quorum round.
    Range,
}

/// The requests for blocks to one peer.
#[derive(Default)]
pub(super) struct Fetches {
    /// Oldest first.
    unanswered: VecDeque<Request>,
    deferred: BTreeMap<Wanted, Deferred>,
    /// The ticks for which requests wait, and the tick at which that ends.
    patience: Option<(u64, u64)>,
    /// A mark behind the answers to the last request for a closed epoch. Their number varies, so they are not counted.
    closed_epoch: Mark,
}

struct Request {
    wanted: Vec<Wanted>,
    tick: u64,
    mark: Mark,
}

struct Deferred {
    above: u64,
    since: u64,
    not_before: u64,
    mark: Mark,
}

impl Fetches {
    pub fn tick(&mut self, tick: u64, probes: &mut Probes) {
        self.patience.take_if(|(_, until)| *until <= tick);
        if self.deferred.values().any(|deferred| tick <= deferred.since + MAX_FETCH_WAIT_TICKS) {
            probes.request();
        }
    }

    pub fn reset(&mut self) {
        self.unanswered.clear();
        self.patience = None;
        self.closed_epoch = Mark::default();
    }

    /// Forgets the requests that the peer has ignored or never received.
    pub fn forget_unanswered(&mut self, probes: &Probes) {
        self.unanswered.retain(|request| !probes.has_passed(request.mark));
    }
}

impl Link {
    /// Another thread of the peer serves blocks, so the echo of the very next probe can overtake the answer.
    fn behind_answer(&self) -> Mark {
        Mark(self.probes.position().0 + 1)
    }

    fn request(&mut self, wanted: Vec<Wanted>, above: u64, tick: u64) -> PeerMessage {
        let mut refs = Vec::new();
        for wanted in &wanted {
            self.fetches.deferred.remove(wanted);
            if let Wanted::Block(reference) = wanted {
                refs.push(*reference);
            }
        }
        let mark = self.behind_answer();
        if self.fetches.unanswered.len() < MAX_FETCH_COST as usize {
            self.fetches.unanswered.push_back(Request { wanted, tick, mark });
        }
        PeerMessage::Fetch { refs, above }
    }

    /// Like [`Self::request`], without the blocks and ancestors that unanswered requests cover.
    fn request_remainder(&mut self, mut wanted: Vec<Wanted>, above: u64, tick: u64) -> Option<PeerMessage> {
        wanted.retain(|wanted| self.asked_at(*wanted).is_none());
        let covered = |wanted: &Wanted| {
            let ancestor = |asked: &Wanted| match (asked, wanted) {
                (Wanted::Block(asked), Wanted::Block(it)) if asked.author == it.author && asked.round < it.round => {
                    Some(asked.round)
                }
                _ => None,
            };
            self.fetches
                .unanswered
                .iter()
                .flat_map(|request| &request.wanted)
                .filter_map(ancestor)
                .fold(above, u64::max)
        };
        let above = wanted.iter().map(covered).min()?;
        Some(self.request(wanted, above, tick))
    }

    fn asked_at(&self, wanted: Wanted) -> Option<u64> {
        self.fetches.unanswered.iter().rfind(|request| request.wanted.contains(&wanted)).map(|request| request.tick)
    }
}

impl Pacer {
    /// Returns the request if it may leave now. Otherwise [`Self::release`] returns it later.
    pub fn fetch(&mut self, peer: ReplicaId, refs: &[BlockRef], above: u64, urgency: Urgency) -> Option<PeerMessage> {
        let wanted =
            if refs.is_empty() { vec![Wanted::Range] } else { refs.iter().copied().map(Wanted::Block).collect() };
        let tick = self.tick;
        let is_redundant = refs.is_empty() && self.awaits_answer(peer, Wanted::Range, tick);
        let link = self.link(peer);
        let is_overdue =
            link.fetches.unanswered.front().is_some_and(|request| request.tick + SLOW_ANSWER_TICKS <= tick);
        let is_clear = !is_redundant && !is_overdue && link.fetches.patience.is_none();
        if urgency == Urgency::Dropped || FixedBug::RetriesUnpaced.is_planted() {
            return Some(link.request(wanted, above, tick));
        }
        if urgency == Urgency::First && is_clear {
            return link.request_remainder(wanted, above, tick);
        }
        let not_before = tick + if urgency == Urgency::Speculative { SLOW_ANSWER_TICKS } else { 0 };
        // First requests are too frequent for a probe each. The next tick sends one.
        let mark = if urgency == Urgency::First { link.probes.position() } else { link.probes.mark() };
        for wanted in wanted {
            link.fetches.deferred.entry(wanted).or_insert(Deferred { above, since: tick, not_before, mark }).above =
                above;
        }
        None
    }

    /// Whether to ask `peer` for the rest of an epoch that it has closed. The caller retries at each tick. Such a request
    /// never waits for another peer or delays one, because anyone can claim to be ahead.
    pub fn fetches_closed_epoch(&mut self, peer: ReplicaId) -> bool {
        let link = self.link(peer);
        link.probes.request();
        let is_due = link.probes.has_passed(link.fetches.closed_epoch) && link.asked_at(Wanted::Range).is_none();
        if is_due {
            link.fetches.closed_epoch = link.behind_answer();
        }
        is_due
    }

    /// Whether a request to `peer` that has waited `since` that tick should still wait for the answer to an equal one.
    fn awaits_answer(&self, peer: ReplicaId, wanted: Wanted, since: u64) -> bool {
        if self.links.get(&peer).is_some_and(|link| link.asked_at(wanted).is_some()) {
            return true;
        }
        let first_wait = match wanted {
            Wanted::Range if self.supplier == Some(peer) => return false,
            Wanted::Range => RANGE_HEDGE_TICKS,
            Wanted::Block(_) => FETCH_HEDGE_TICKS,
        };
        let asked: Vec<u64> = self.links.values().filter_map(|link| link.asked_at(wanted)).collect();
        let wait = asked.iter().skip(1).fold(first_wait, |wait, _| (2 * wait).min(MAX_FETCH_WAIT_TICKS));
        asked.iter().max().is_some_and(|latest| self.tick < since.min(*latest) + wait)
    }

    /// Records an answer of `size` bytes.
    pub fn answered(&mut self, peer: ReplicaId, size: usize, has_new_block: bool) {
        let (tick, fetches) = (self.tick, &mut self.link(peer).fetches);
        let took = fetches.unanswered.pop_front().map_or(0, |request| tick - request.tick);
        if has_new_block {
            fetches.patience = None;
            self.supplier = Some(peer);
        } else if took >= SLOW_ANSWER_TICKS && size >= MIN_WASTED_ANSWER {
            let wait = (2 * took).min(MAX_FETCH_WAIT_TICKS);
            fetches.patience = Some((wait, tick + FETCH_PATIENCE_SPAN * wait));
        }
    }

    /// Drops the deferred requests, when a state sync makes them unnecessary.
    pub fn cancel_fetches(&mut self) {
        self.links.values_mut().for_each(|link| link.fetches.deferred.clear());
    }

    /// The deferred requests that may leave now. Those for blocks that are no longer missing are dropped, so the bounds
    /// on suspended blocks also bound the rest.
    pub fn release(
        &mut self,
        quorum_round: u64,
        is_missing: impl Fn(&BlockRef) -> bool,
    ) -> Vec<(ReplicaId, PeerMessage)> {
        let peers: Vec<ReplicaId> = self.links.keys().copied().collect();
        let release = |peer| self.release_to(peer, quorum_round, &is_missing).into_iter().map(move |it| (peer, it));
        peers.into_iter().flat_map(release).collect()
    }

    /// Like [`Self::release`], for one peer.
    pub fn release_to(
        &mut self,
        peer: ReplicaId,
        quorum_round: u64,
        is_missing: impl Fn(&BlockRef) -> bool,
    ) -> Vec<PeerMessage> {
        self.link(peer)
            .fetches
            .deferred
            .retain(|wanted, _| !matches!(wanted, Wanted::Block(block) if !is_missing(block)));
        let (tick, Link { probes, fetches, .. }) = (self.tick, &self.links[&peer]);
        let patience = fetches.patience.map_or(0, |(wait, _)| wait);
        let is_due = |(wanted, it): &(&Wanted, &Deferred)| {
            let has_waited = probes.has_passed(it.mark) && tick >= it.not_before + patience;
            has_waited && !self.awaits_answer(peer, **wanted, it.since + patience) || tick >= it.since + MAX_ECHO_TICKS
        };
        let mut due: Vec<(Wanted, u64)> =
            fetches.deferred.iter().filter(is_due).map(|(wanted, it)| (*wanted, it.above)).collect();
        let range = due.pop_if(|(wanted, _)| *wanted == Wanted::Range).map(|_| [(Wanted::Range, quorum_round)]);
        let link = self.link(peer);
        let request = |due: &[(Wanted, u64)]| {
            let above = due.iter().map(|(_, above)| *above).min().unwrap_or(quorum_round);
            link.request(due.iter().map(|(wanted, _)| *wanted).collect(), above, tick)
        };
        due.chunks(MAX_FETCH).chain(range.as_ref().map(|range| &range[..])).map(request).collect()
    }
}
