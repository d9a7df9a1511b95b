//! The virtual network and the event queue.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::bandwidth::Bandwidth;
use crate::delays::{Delays, Micros, Scheduler};
use crate::links::Links;
use crate::stream::Stream;
use torrens_core::committee::ReplicaId;
use torrens_order::{OrderPublic, VerifiedBlock, Verifier};

/// Events in the order of their times, and of scheduling among equal times.
pub struct Queue<E> {
    events: BTreeMap<(Micros, u64), E>,
    scheduled: u64,
}

impl<E> Default for Queue<E> {
    fn default() -> Self {
        Self { events: BTreeMap::new(), scheduled: 0 }
    }
}

impl<E> Queue<E> {
    pub fn push(&mut self, at: Micros, event: E) {
        self.scheduled += 1;
        self.events.insert((at, self.scheduled), event);
    }

    /// Removes the next event, and returns it with its time and sequence number.
    pub fn pop(&mut self) -> Option<((Micros, u64), E)> {
        self.events.pop_first()
    }

    /// The time of the next event.
    pub(crate) fn next_at(&self) -> Option<Micros> {
        self.events.keys().next().map(|(at, _)| *at)
    }

    pub(crate) fn events(&self) -> impl Iterator<Item = &E> {
        self.events.values()
    }
}

/// A process and the replica that it runs. Twins are two processes of one replica.
pub type Endpoint = (usize, ReplicaId);

/// Decides whether, when and how often a message arrives.
pub struct Net {
    pub links: Links,
    pub bandwidth: Bandwidth,
    pub rng: Stream,
    delays: Delays,
    /// Messages in a thousand that arrive twice.
    duplicates: u64,
}

impl Net {
    pub fn new(seed: u64, n: usize, scheduler: Scheduler, reorders: bool, duplicates: u64) -> Self {
        Self {
            links: Links::new(reorders),
            bandwidth: Bandwidth::default(),
            rng: Stream::new(seed, "network", 0),
            delays: Delays::new(scheduler, n, Stream::new(seed, "delays", 0)),
            duplicates,
        }
    }

    /// Sets the delays of [`Scheduler::Lan`], in milliseconds.
    #[must_use]
    pub fn with_latency(mut self, low: u64, high: u64) -> Self {
        self.delays.lan = (low, high);
        self
    }

    /// The valid block in an encoded message, if the scheduler needs it.
    pub fn inspect(&self, public: &OrderPublic, verifier: &dyn Verifier, message: &[u8]) -> Option<Arc<VerifiedBlock>> {
        match message.split_first() {
            Some((0, block)) if self.delays.scheduler.reads_blocks() => verifier.verify(public, block).ok(),
            _ => None,
        }
    }

    /// The arrival times of a message that is sent at `now`. There are none if the link is down.
    pub fn arrivals(
        &mut self,
        public: &OrderPublic,
        now: Micros,
        from: Endpoint,
        to: Endpoint,
        block: Option<&VerifiedBlock>,
    ) -> Vec<Micros> {
        if !self.links.is_up(from.0, to.0) {
            return Vec::new();
        }
        let copies = if self.rng.chance(self.duplicates, 1000) { 2 } else { 1 };
        let arrival = |_| self.links.arrival(from.0, to.0, now + self.delays.draw(public, from.1, to.1, block));
        (0..copies).map(arrival).collect()
    }

    /// Whether a message still arrives, given [`Links::epoch`] at the time when it was sent.
    pub fn delivers(&self, from: usize, to: usize, epoch: u32) -> bool {
        self.links.is_up(from, to) && self.links.epoch(from, to) == epoch
    }

    /// Ends adversarial scheduling, rate limits and all holds.
    pub fn heal(&mut self) {
        self.delays.heal();
        if !self.bandwidth.keeps_limits() {
            self.bandwidth.lift_limits();
        }
        self.links.release_all();
    }
}
