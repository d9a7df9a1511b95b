//! The minimum interval between a replica's own blocks.
//!
//! A round has a fixed cost in signatures, coin shares and a sync, whatever it carries. Under light load, the next round
//! starts as soon as it can, which minimizes latency. Under heavy load, blocks wait for [`ROUND_DISTANCE`] and carry the
//! requests that arrive meanwhile.
//!
//! A share of an RSA signature (a *certificate* in the names below) costs as much as several rounds, so the interval also
//! grows with the number of pending RSA signatures. If they are the only pending work, extra rounds achieve nothing.
//!
//! Load is measured in the DAG, which is about the same at all replicas, and not in the local pool: a replica that waits
//! alone would fall behind. Progress does not depend on the clock. To consensus, a waiting replica is merely slow.

use std::time::{Duration, Instant};

use crate::limits::{
    DISTANCE_PER_CERTIFICATE, MAX_CERTIFICATES_PACED, PACED_ABOVE, ROUND_DISTANCE, SHARE_ROUND_DISTANCE,
};

/// A replica's pending work.
#[derive(Clone, Copy, Default, Debug)]
pub struct Load {
    /// Bytes of blocks that wait to be ordered.
    pub unordered_bytes: usize,
    /// Pending RSA signatures, while no other signature is pending.
    pub certificates: usize,
    /// Shares of RSA signatures are being computed, and there is nothing else to do.
    pub nothing_else: bool,
}

/// Tracks the time of the replica's last block.
#[derive(Default)]
pub struct Pace {
    last: Option<Instant>,
}

impl Pace {
    /// How long the next own block should wait; `None` if it should not.
    pub fn wait(&self, load: &Load, now: Instant) -> Option<Duration> {
        self.remaining(load.distance(), now)
    }

    /// What is left of `distance` since the last block.
    pub(crate) fn remaining(&self, distance: Duration, now: Instant) -> Option<Duration> {
        let since = now.saturating_duration_since(self.last?);
        distance.checked_sub(since).filter(|rest| !rest.is_zero())
    }

    /// Records that the replica has proposed a block.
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
    fn blocks_are_paced_only_under_load_or_while_rsa_signatures_are_pending() {
        let start = Instant::now();
        let mut pace = Pace::default();
        let bytes = |unordered_bytes| Load { unordered_bytes, ..Load::default() };
        let certificates = |certificates| Load { certificates, ..Load::default() };
        assert_eq!(pace.wait(&bytes(usize::MAX), start), None, "there is no earlier block");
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
