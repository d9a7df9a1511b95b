//! How fast rounds follow each other.
//!
//! A round costs what it costs, however much it carries: signatures, shares of the coin, a sync. With little to order
//! the next round begins as soon as it can, since that is when an operation is ordered. With much to order, blocks that
//! wait for [`ROUND_DISTANCE`] carry what gathers meanwhile, and the replicas have more of their time for operations.
//!
//! Certificates take the processor for other things than rounds, a share of one as long as several. So the more of them
//! wait, the greater is the distance: what one more round would bring forward, the shares that it holds up would lose.
//! While nothing else is awaited than that shares are computed ([`torrens_replica::Replica::only_awaits_certificates`]),
//! rounds bring nothing forward at all.
//!
//! How much there is to order is read off the graph ([`torrens_order::Order::unordered_bytes`]), which is about the same
//! for all, and not off what this replica was given: one that waits alone falls behind the others. No progress depends
//! on the clock here. To the order a replica that waits is a slower one; every wait ends by itself.

use std::time::{Duration, Instant};

use crate::limits::{
    DISTANCE_PER_CERTIFICATE, MAX_CERTIFICATES_PACED, PACED_ABOVE, ROUND_DISTANCE, SHARE_ROUND_DISTANCE,
};

/// What there is to be done.
#[derive(Clone, Copy, Default, Debug)]
pub struct Load {
    /// Bytes of blocks that wait to be ordered.
    pub unordered_bytes: usize,
    /// Certificates that wait for their signature, while no zone does.
    pub certificates: usize,
    /// Shares of certificates are being computed, and there is nothing else to do.
    pub nothing_else: bool,
}

/// When the own last block was made.
#[derive(Default)]
pub struct Pace {
    last: Option<Instant>,
}

impl Pace {
    /// How long the next own block should wait; `None` if it should not.
    pub fn wait(&self, load: &Load, now: Instant) -> Option<Duration> {
        let since = now.saturating_duration_since(self.last?);
        load.distance().checked_sub(since).filter(|rest| !rest.is_zero())
    }

    /// An own block is made now.
    pub fn block_made(&mut self, now: Instant) {
        self.last = Some(now);
    }
}

impl Load {
    fn distance(&self) -> Duration {
        if self.nothing_else {
            return SHARE_ROUND_DISTANCE;
        }
        let for_operations = if self.unordered_bytes > PACED_ABOVE { ROUND_DISTANCE } else { Duration::ZERO };
        for_operations.max(DISTANCE_PER_CERTIFICATE * self.certificates.min(MAX_CERTIFICATES_PACED) as u32)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn blocks_keep_their_distance_only_while_there_is_much_to_order_or_certificates_wait() {
        let start = Instant::now();
        let mut pace = Pace::default();
        let bytes = |unordered_bytes| Load { unordered_bytes, ..Load::default() };
        let certificates = |certificates| Load { certificates, ..Load::default() };
        assert_eq!(pace.wait(&bytes(usize::MAX), start), None, "nothing to keep a distance from");
        pace.block_made(start);
        assert_eq!(pace.wait(&bytes(PACED_ABOVE), start), None);
        assert_eq!(pace.wait(&bytes(PACED_ABOVE + 1), start), Some(ROUND_DISTANCE));
        assert_eq!(pace.wait(&bytes(PACED_ABOVE + 1), start + ROUND_DISTANCE / 2), Some(ROUND_DISTANCE / 2));
        assert_eq!(pace.wait(&bytes(PACED_ABOVE + 1), start + ROUND_DISTANCE), None);
        assert_eq!(pace.wait(&certificates(3), start), Some(3 * DISTANCE_PER_CERTIFICATE));
        assert_eq!(pace.wait(&certificates(1000), start), pace.wait(&certificates(MAX_CERTIFICATES_PACED), start));
        assert_eq!(pace.wait(&Load { nothing_else: true, ..certificates(1) }, start), Some(SHARE_ROUND_DISTANCE));
    }
}
