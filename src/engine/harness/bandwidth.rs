//! The rates and send queues of links, and the bytes that they carry.
//!
//! Each direction of a link has its own queue, as a TCP connection has. A small message from one peer can thus overtake a
//! large one from another.

use std::collections::BTreeMap;

use crate::delays::{MS, Micros};

/// Bytes that the frame, TLS, TCP and IP add to a small message.
const OVERHEAD: u64 = 80;

/// Links are unlimited by default.
#[derive(Default)]
pub struct Bandwidth {
    /// The rate of each link of a process, in kbit/s.
    rates: BTreeMap<usize, u64>,
    /// By sender and recipient.
    queues: BTreeMap<(usize, usize), SendQueue>,
    keeps_limits: bool,
}

#[derive(Default)]
struct SendQueue {
    /// The [epoch](crate::links::Links::epoch) of the link. A disconnection empties the queue.
    epoch: u32,
    busy_until: Micros,
    bytes: u64,
}

impl Bandwidth {
    /// Limits each link of `process`, in each direction.
    pub fn limit(&mut self, process: usize, kbit_per_second: u64) {
        self.rates.insert(process, kbit_per_second.max(1));
    }

    /// Unstable: makes the limits outlast the healing of the network, until [`Self::lift_limits`].
    #[doc(hidden)]
    pub fn keep_limits(&mut self) {
        self.keeps_limits = true;
    }

    /// Unstable: see [`Self::keep_limits`].
    #[doc(hidden)]
    pub fn keeps_limits(&self) -> bool {
        self.keeps_limits
    }

    pub fn lift_limits(&mut self) {
        self.keeps_limits = false;
        self.rates.clear();
        self.queues.values_mut().for_each(|queue| queue.busy_until = 0);
    }

    /// The links whose queues need more than a second to drain.
    pub fn backlogged(&self, now: Micros) -> Vec<(usize, usize)> {
        self.queues.iter().filter(|(_, queue)| queue.busy_until > now + 1000 * MS).map(|(link, _)| *link).collect()
    }

    /// The bytes that were sent to `process` so far.
    pub fn bytes_to(&self, process: usize) -> u64 {
        self.queues.iter().filter(|((_, to), _)| *to == process).map(|(_, queue)| queue.bytes).sum()
    }

    /// Queues a message, and returns the time at which its last byte leaves.
    pub(crate) fn enqueue(&mut self, (from, to): (usize, usize), epoch: u32, now: Micros, size: usize) -> Micros {
        let (queue, bytes) = (self.queues.entry((from, to)).or_default(), size as u64 + OVERHEAD);
        let rate = [from, to].iter().filter_map(|process| self.rates.get(process)).min();
        let start = if queue.epoch == epoch { queue.busy_until.max(now) } else { now };
        let busy_until = start + rate.map_or(0, |rate| 8 * bytes * MS / rate);
        *queue = SendQueue { epoch, busy_until, bytes: queue.bytes + bytes };
        busy_until
    }
}
