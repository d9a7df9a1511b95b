//! Estimates from probes how long a peer's data queues on its way to this replica.

use super::probe::{Mark, Probes};
use crate::limits::{
    FETCH_PATIENCE_SPAN, MAX_DISTANCE_TICKS, MAX_ECHO_TICKS, SLOW_ANSWER_TICKS, SLOWEST_BYTES_PER_TICK,
};

#[derive(Default)]
pub(super) struct Backlog {
    sample: Option<Sample>,
    /// The tick of the peer's last message.
    heard: u64,
    /// Everything that the peer had queued before this tick has arrived.
    drained: u64,
    /// The ticks of the fastest echo that no data held up.
    distance: Option<u64>,
    /// Twice the longest recent delay, and the tick at which it expires.
    patience: (u64, u64),
}

/// A probe without an echo, and the bytes that have arrived since it left.
struct Sample {
    mark: Mark,
    tick: u64,
    bytes: u64,
}

impl Backlog {
    pub fn reset(&mut self) {
        *self = Self { distance: self.distance, ..Self::default() };
    }

    pub fn heard(&self) -> u64 {
        self.heard
    }

    pub fn probed(&mut self, mark: Mark, tick: u64) {
        self.sample.get_or_insert(Sample { mark, tick, bytes: 0 });
    }

    pub fn echoed(&mut self, probes: &Probes) {
        if let Some(sample) = self.sample.take_if(|sample| probes.has_passed(sample.mark)) {
            self.drained = sample.tick;
            if sample.bytes < SLOWEST_BYTES_PER_TICK {
                let took = self.heard.saturating_sub(sample.tick);
                self.distance = Some(self.distance.unwrap_or(MAX_DISTANCE_TICKS).min(took));
            }
        }
    }

    /// A delay counts only as far as data explains it.
    pub fn received(&mut self, size: usize, tick: u64) {
        self.heard = tick;
        let Some(sample) = &mut self.sample else { return };
        sample.bytes = sample.bytes.saturating_add(size as u64);
        let queued = (tick - sample.tick).saturating_sub(self.distance.unwrap_or(0));
        let delay = queued.min(sample.bytes / SLOWEST_BYTES_PER_TICK);
        let patience = (2 * delay).min(MAX_ECHO_TICKS);
        if delay >= SLOW_ANSWER_TICKS && patience >= self.patience(tick) {
            self.patience = (patience, tick + FETCH_PATIENCE_SPAN * patience);
        }
    }

    /// Whether data keeps arriving without the echo. The probe may have been lost.
    pub fn is_growing(&self, tick: u64) -> bool {
        tick <= self.heard + 1 && self.sample.as_ref().is_some_and(|sample| sample.bytes >= SLOWEST_BYTES_PER_TICK)
    }

    /// Halves the weight of earlier delays, so that a Byzantine peer cannot exploit them for request after request.
    pub fn answered(&mut self, tick: u64) {
        let (patience, until) = self.patience;
        let patience = (patience / 2).max(2 * SLOW_ANSWER_TICKS);
        self.patience = (patience, until.min(tick + FETCH_PATIENCE_SPAN * patience));
        self.received(0, tick);
    }

    /// The ticks for which a request to this peer waits for other links. It is 0 unless this link is slow.
    pub fn patience(&self, tick: u64) -> u64 {
        let (patience, until) = self.patience;
        if tick < until { patience } else { 0 }
    }

    /// The tick of the peer's last message, unless everything that it had queued at tick `queued` has arrived.
    pub fn heard_while_delivering(&self, queued: u64) -> Option<u64> {
        (self.drained <= queued).then_some(self.heard)
    }
}
