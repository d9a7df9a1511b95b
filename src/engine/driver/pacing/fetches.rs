//! Defers requests for blocks that are probably on their way.
//!
//! A first request normally leaves at once. A retry waits for an echo, and for an overdue answer of that peer. It
//! also waits for the other peers that were asked for the same blocks, longer for each of them. A range overlaps
//! every other request, so it has its link to itself.
//!
//! On slow links, a small block often overtakes a large parent, and a copy of that parent only competes with the original.
//! A request on a [slow](super::backlog) link therefore also waits for what the other links are delivering. It covers one
//! gap in one author's chain, so that the links fetch different blocks, and slow links take turns with ranges.
//! Each wait is bounded by the delay of the link to the peer that is asked, however slowly a Byzantine peer sends.
//! Only a peer whose last answer had a new block gets [`FULL_ANSWER_TICKS`] for its next range.
//!
//! A second peer is asked when these waits end, even if the first is still answering, because a slow peer looks like
//! one that trickles data on purpose. Until a link has been measured, only the fixed waits apply, so a catch-up begins
//! with about one redundant answer from each peer.

use std::collections::{BTreeMap, VecDeque};

use super::probe::{Mark, Probes};
use super::{Link, Pacer};
use crate::limits::{
    FETCH_HEDGE_TICKS, FULL_ANSWER_TICKS, MAX_ANSWER_TICKS, MAX_ECHO_TICKS, MAX_FETCH, MAX_FETCH_COST,
    MAX_FETCH_WAIT_TICKS, RANGE_HEDGE_TICKS, SLOW_ANSWER_TICKS,
};
use torrens_core::committee::{ReplicaId, ReplicaSet};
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
    /// Whether the last answer had a new block, and no later request has been ignored.
    was_useful: bool,
    /// The tick at which deferred requests last left.
    last_turn: u64,
    /// A mark behind the answers to the last request for a closed epoch. Their number varies, so they are not counted.
    closed_epoch: Mark,
}

struct Request {
    wanted: Vec<Wanted>,
    tick: u64,
    mark: Mark,
}

struct Deferred {
    /// The quorum round that makes a range unnecessary, if it is known.
    goal: Option<u64>,
    since: u64,
    /// When another peer was first asked for the same block. Asking it again does not prolong the wait.
    rival: Option<u64>,
    was_skipped: bool,
    /// The slow links whose turn a range has waited for, each only once, and when the last of those turns began.
    yielded: (ReplicaSet, u64),
    /// For a range, the link's patience when it was deferred. A short answer meanwhile does not show that the link is fast.
    patience: u64,
    not_before: u64,
    mark: Mark,
}

impl Fetches {
    /// The link's place in the order of turns, if it has deferred requests.
    fn waits_since(&self) -> Option<u64> {
        self.deferred.values().map(|deferred| deferred.since.max(self.last_turn)).min()
    }

    /// Whether a request for a named block has been deferred at this tick or earlier.
    fn has_name_from(&self, tick: u64) -> bool {
        self.deferred.range(..Wanted::Range).any(|(_, deferred)| deferred.since <= tick)
    }

    fn yield_range(&mut self, to: ReplicaId, tick: u64) {
        if let Some(Deferred { yielded: (peers, at), .. }) = self.deferred.get_mut(&Wanted::Range)
            && !peers.contains(to)
        {
            peers.insert(to);
            *at = tick;
        }
    }

    pub fn reset(&mut self) {
        self.unanswered.clear();
        self.closed_epoch = Mark::default();
    }

    /// Forgets the requests that the peer has ignored or never received.
    pub fn forget_unanswered(&mut self, probes: &Probes) {
        let before = self.unanswered.len();
        self.unanswered.retain(|request| !probes.has_passed(request.mark));
        self.was_useful &= self.unanswered.len() == before;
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

    /// Whether a request must wait for this link's unanswered ones. Only named requests on a fast link are pipelined.
    fn is_occupied(&self, is_range: bool, tick: u64) -> bool {
        self.fetches.unanswered.front().is_some_and(|oldest| {
            is_range
                || oldest.tick + SLOW_ANSWER_TICKS <= tick
                || self.backlog.patience(tick) > 0
                || self.asked_at(Wanted::Range).is_some()
                || self.fetches.deferred.contains_key(&Wanted::Range)
        })
    }

    fn awaits_named(&self) -> bool {
        self.fetches.unanswered.iter().any(|request| request.wanted != [Wanted::Range])
    }

    fn asked_at(&self, wanted: Wanted) -> Option<u64> {
        self.fetches.unanswered.iter().rfind(|request| request.wanted.contains(&wanted)).map(|request| request.tick)
    }
}

impl Pacer {
    /// Returns the request if it may leave now. Otherwise [`Self::release`] returns it later. A deferred range is
    /// dropped when the quorum round reaches its `goal`.
    pub fn fetch(
        &mut self,
        peer: ReplicaId,
        refs: &[BlockRef],
        above: u64,
        goal: Option<u64>,
        urgency: Urgency,
    ) -> Option<PeerMessage> {
        let wanted =
            if refs.is_empty() { vec![Wanted::Range] } else { refs.iter().copied().map(Wanted::Block).collect() };
        let tick = self.tick;
        let is_redundant = refs.is_empty() && self.awaits_answer(peer, Wanted::Range, tick);
        // A range that omits a large block brings nothing new until the request for that block is answered.
        let is_futile = refs.is_empty() && urgency == Urgency::Retry && self.links.values().any(Link::awaits_named);
        let link = self.link(peer);
        let would_starve_names = link.asked_at(Wanted::Range).is_some() && link.fetches.has_name_from(tick);
        if urgency == Urgency::Dropped && !would_starve_names || FixedBug::RetriesUnpaced.is_planted() {
            return Some(link.request(wanted, above, tick));
        }
        let is_prompt = urgency == Urgency::First && !is_redundant && link.backlog.patience(tick) == 0;
        if is_prompt && !link.is_occupied(refs.is_empty(), tick) {
            return link.request_remainder(wanted, above, tick);
        }
        let not_before = match urgency {
            Urgency::Speculative => tick + SLOW_ANSWER_TICKS,
            _ if is_futile => tick + RANGE_HEDGE_TICKS,
            _ => tick,
        };
        let mark = if is_prompt { Mark::default() } else { link.probes.mark() };
        let patience = if refs.is_empty() { link.backlog.patience(tick) } else { 0 };
        for wanted in wanted {
            let new = Deferred {
                goal,
                since: tick,
                rival: None,
                was_skipped: false,
                yielded: (ReplicaSet::EMPTY, tick),
                patience,
                not_before,
                mark,
            };
            link.fetches.deferred.entry(wanted).and_modify(|old| old.goal = goal.and(old.goal)).or_insert(new);
        }
        None
    }

    /// Requests the probes that time answers, and those that deferred requests wait for.
    pub(super) fn probe_for_fetches(&mut self) {
        let tick = self.tick;
        let is_recent = |since: u64| tick <= since + MAX_FETCH_WAIT_TICKS;
        let waits = |link: &Link| link.fetches.deferred.values().any(|deferred| is_recent(deferred.since));
        let awaits_all = self.links.values().any(|link| link.backlog.patience(tick) > 0 && waits(link));
        for link in self.links.values_mut() {
            link.fetches.unanswered.retain(|request| tick < request.tick + MAX_ANSWER_TICKS);
            let rechecks = !link.fetches.deferred.is_empty() && tick.is_multiple_of(MAX_FETCH_WAIT_TICKS);
            let awaits_answer = link.fetches.unanswered.back().is_some_and(|it| is_recent(it.tick) || rechecks);
            if awaits_all || waits(link) || awaits_answer || link.backlog.is_growing(tick) {
                link.probes.request();
            }
        }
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
        // If two peers have not answered, the answer is probably as large as a range.
        let longer = |wait: u64, _| (2 * wait).clamp(RANGE_HEDGE_TICKS, MAX_FETCH_WAIT_TICKS);
        let wait = asked.iter().skip(1).fold(first_wait, longer);
        asked.iter().max().is_some_and(|latest| self.tick < since.min(*latest) + wait)
    }

    /// Whether a request on a slow link should still wait for an overlapping answer on another link, or for the blocks that
    /// another peer had queued when the request was deferred.
    fn awaits_other_links(&self, peer: ReplicaId, wanted: Wanted, deferred: &Deferred) -> bool {
        let patience = self.links[&peer].backlog.patience(self.tick).max(deferred.patience);
        let is_recent = |tick: u64| self.tick < tick + patience;
        let overlaps = |request: &&Request| wanted == Wanted::Range || request.wanted == [Wanted::Range];
        let since = deferred.since.max(deferred.yielded.1);
        let is_answering = |link: &Link| {
            // The answer to a range can be full however short the last ones were, and a copy of it would share the link.
            let is_earned = wanted == Wanted::Range && patience > 0 && link.fetches.was_useful;
            let ticks = if is_earned { patience.max(FULL_ANSWER_TICKS) } else { patience };
            link.fetches.unanswered.iter().filter(overlaps).any(|request| self.tick < request.tick.min(since) + ticks)
        };
        let is_delivering = |link: &Link| link.backlog.heard_while_delivering(deferred.since).is_some_and(is_recent);
        let others = || self.links.iter().filter(|(other, _)| **other != peer).map(|(_, link)| link);
        deferred.rival.is_some_and(is_recent) && others().any(|link| link.asked_at(wanted).is_some())
            || others().any(is_answering)
            || is_recent(since) && others().any(is_delivering)
    }

    /// Records an answer, and returns whether a request was waiting for it.
    pub fn answered(&mut self, peer: ReplicaId, has_new_block: bool) -> bool {
        if has_new_block {
            self.supplier = Some(peer);
        }
        let (tick, Link { fetches, backlog, .. }) = (self.tick, self.link(peer));
        let Some(request) = fetches.unanswered.pop_front() else { return false };
        fetches.was_useful = has_new_block;
        backlog.answered(tick);
        let is_slow = backlog.patience(tick) > 0 && request.tick + SLOW_ANSWER_TICKS <= tick;
        // Named requests are more precise, so a range waits while they keep a slow link busy, for at most
        // `MAX_ANSWER_TICKS`.
        let is_busy = is_slow && has_new_block && request.wanted != [Wanted::Range];
        let range = fetches.deferred.get_mut(&Wanted::Range);
        if let Some(range) = range.filter(|range| is_busy && tick < range.not_before + MAX_ANSWER_TICKS) {
            range.since = tick;
        }
        true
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
        missing_above: impl Fn(&BlockRef, bool) -> Option<u64>,
    ) -> Vec<(ReplicaId, PeerMessage)> {
        let (tick, mut queue, mut released) = (self.tick, Vec::new(), Vec::new());
        for (peer, Link { fetches, .. }) in &mut self.links {
            fetches.deferred.retain(|wanted, it| match wanted {
                Wanted::Block(block) => missing_above(block, false).is_some(),
                Wanted::Range => it.goal.is_none_or(|goal| quorum_round < goal),
            });
            queue.extend(fetches.waits_since().map(|since| (since, *peer)));
        }
        queue.sort_unstable_by(|a, b| b.cmp(a));
        while let Some((_, peer)) = queue.pop() {
            let is_slow = self.link(peer).backlog.patience(tick) > 0;
            if is_slow {
                self.note_rivals(peer);
            }
            let due = self.due(peer);
            let rank = |(since, wanted): &&(u64, Wanted)| {
                let is_copy = is_slow && self.links.values().any(|link| link.asked_at(*wanted).is_some());
                since + if is_copy { MAX_FETCH_WAIT_TICKS } else { 0 }
            };
            let Some(&(_, oldest)) = due.iter().min_by_key(rank) else { continue };
            let above = |wanted: &Wanted| match wanted {
                Wanted::Block(block) => missing_above(block, is_slow),
                Wanted::Range => Some(quorum_round),
            };
            let joins_oldest = |wanted: &Wanted| match (oldest, *wanted) {
                (Wanted::Block(a), Wanted::Block(b)) => {
                    !is_slow || a.author == b.author && above(&oldest) == above(wanted)
                }
                (a, b) => a == b,
            };
            let mut due: Vec<Wanted> = due.into_iter().map(|(_, wanted)| wanted).filter(joins_oldest).collect();
            let skipped = if is_slow { self.skip_arriving(peer, &mut due) } else { 0 };
            if is_slow && oldest == Wanted::Range {
                queue.iter().for_each(|(_, later)| self.link(*later).fetches.yield_range(peer, tick));
            }
            let link = self.link(peer);
            link.fetches.last_turn = tick;
            for wanted in due.chunks(MAX_FETCH) {
                let above = wanted.iter().filter_map(above).min().unwrap_or(quorum_round).max(skipped);
                released.extend(link.request_remainder(wanted.to_vec(), above, tick).map(|request| (peer, request)));
            }
        }
        released
    }

    /// Removes the first blocks of a chain if other links' answers begin with them, and returns the last removed round.
    /// An answer may have room for only one large block. A link skips each block once, because the other peer may be faulty.
    fn skip_arriving(&mut self, peer: ReplicaId, chain: &mut Vec<Wanted>) -> u64 {
        let mut skipped = 0;
        while let [first @ Wanted::Block(block), _, ..] = chain[..]
            && self.links.values().flat_map(|link| &link.fetches.unanswered).any(|it| it.wanted.first() == Some(&first))
            && let Some(deferred) = self.link(peer).fetches.deferred.get_mut(&first)
            && !std::mem::replace(&mut deferred.was_skipped, true)
        {
            skipped = block.round;
            chain.remove(0);
        }
        skipped
    }

    fn note_rivals(&mut self, peer: ReplicaId) {
        let mut deferred = std::mem::take(&mut self.link(peer).fetches.deferred);
        for request in self.links.values().flat_map(|link| &link.fetches.unanswered) {
            for wanted in &request.wanted {
                deferred.entry(*wanted).and_modify(|it| it.rival = it.rival.or(Some(request.tick)));
            }
        }
        self.link(peer).fetches.deferred = deferred;
    }

    /// What `peer` may be asked for now, and since when each has waited.
    fn due(&self, peer: ReplicaId) -> Vec<(u64, Wanted)> {
        let (tick, link) = (self.tick, &self.links[&peer]);
        let is_due = |(wanted, it): &(&Wanted, &Deferred)| {
            (link.probes.has_passed(it.mark) || tick >= it.since + MAX_ECHO_TICKS)
                && tick >= it.not_before
                && !link.is_occupied(**wanted == Wanted::Range, tick)
                && !self.awaits_answer(peer, **wanted, it.since)
                && !(**wanted == Wanted::Range
                    && link.backlog.patience(tick) > 0
                    && link.fetches.has_name_from(it.since))
                && !self.awaits_other_links(peer, **wanted, it)
        };
        link.fetches.deferred.iter().filter(is_due).map(|(wanted, it)| (it.since, *wanted)).collect()
    }
}
