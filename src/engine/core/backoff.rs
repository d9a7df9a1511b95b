//! Exponential back-off for retries in real time. The caller supplies the clock and the randomness.

use std::time::Duration;

/// A sequence of delays that double up to a limit.
#[derive(Clone, Copy, Debug)]
pub struct Backoff {
    first: Duration,
    longest: Duration,
    previous: Duration,
}

impl Backoff {
    pub const fn new(first: Duration, longest: Duration) -> Self {
        Self { first, longest, previous: Duration::ZERO }
    }

    pub const fn from_millis((first, longest): (u64, u64)) -> Self {
        Self::new(Duration::from_millis(first), Duration::from_millis(longest))
    }

    /// The delay that follows `previous`, for callers that store it themselves. Zero starts the sequence.
    pub fn after(&self, previous: Duration) -> Duration {
        previous.saturating_mul(2).max(self.first).min(self.longest)
    }

    pub fn next_delay(&mut self) -> Duration {
        self.previous = self.after(self.previous);
        self.previous
    }

    /// A time in the upper half of the next delay, so that parties that failed together do not retry together.
    pub fn next_jittered(&mut self, random: u32) -> Duration {
        let half = self.next_delay() / 2;
        half + half.mul_f64(f64::from(random) / f64::from(u32::MAX))
    }

    pub fn reset(&mut self) {
        self.previous = Duration::ZERO;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delays_double_up_to_the_limit_and_reset() {
        let mut backoff = Backoff::from_millis((50, 300));
        assert_eq!([(); 5].map(|()| backoff.next_delay().as_millis()), [50, 100, 200, 300, 300]);
        assert_eq!(backoff.after(Duration::MAX).as_millis(), 300);
        backoff.reset();
        assert_eq!(backoff.next_delay().as_millis(), 50);
    }

    #[test]
    fn jitter_spans_the_upper_half_of_the_delay() {
        let delay = |random| Backoff::from_millis((1_000, 1_000)).next_jittered(random).as_millis();
        assert_eq!([0, 1 << 31, u32::MAX].map(delay), [500, 750, 1_000]);
    }
}
