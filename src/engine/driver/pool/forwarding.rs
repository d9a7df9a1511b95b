//! Passes clients' requests on to the other replicas.
//!
//! A client may have reached only one correct replica, whose blocks arrive too late ever to be ordered. A replica
//! therefore forwards a submitted request that has not appeared in the DAG after a few ticks, with exponential backoff;
//! the message only has to arrive eventually. A replica proposes forwarded requests like its own, but does not forward
//! them again. An observer proposes nothing, and forwards what it is given at once.

use std::sync::Arc;

use super::{Kind, Placement, Pool, Source};
use crate::limits::{
    FORWARD_TICKS, LARGE_BYTES_PER_TICK, MAX_FORWARD_TICKS, MAX_FORWARDED_AT_ONCE, MAX_OPERATION, MAX_SEALED_PER_BLOCK,
    SEALED_PER_TICK,
};

impl<P: Placement> Pool<P> {
    /// Advances the pool by one tick, and returns the requests to forward now.
    pub fn forward(&mut self) -> Vec<(Kind<P>, Arc<[u8]>)> {
        self.forward_up_to(MAX_FORWARDED_AT_ONCE)
    }

    /// Like [`Self::forward`], with at most `limit` bytes or one larger request. A limit of 0 forwards nothing.
    pub(crate) fn forward_up_to(&mut self, limit: usize) -> Vec<(Kind<P>, Arc<[u8]>)> {
        self.tick += 1;
        self.sealed_credit = (self.sealed_credit + SEALED_PER_TICK).min(MAX_SEALED_PER_BLOCK * self.committee.len());
        self.large_credit = (self.large_credit + LARGE_BYTES_PER_TICK).min(MAX_OPERATION);
        self.is_idle &= !self.is_held;
        let tick = self.tick;
        self.take_forwarded(limit, |next, _| limit > 0 && next <= tick)
    }

    /// For an observer: the requests that it has not forwarded yet.
    pub fn forward_new(&mut self) -> Vec<(Kind<P>, Arc<[u8]>)> {
        if !self.has_unforwarded {
            return Vec::new();
        }
        let forwarded = self.take_forwarded(MAX_FORWARDED_AT_ONCE, |_, backoff| backoff == FORWARD_TICKS);
        self.has_unforwarded = !forwarded.is_empty();
        forwarded
    }

    /// Selects the clients' requests to forward, and doubles their backoff. `is_due` gets `next` and `backoff` of
    /// [`Source::Client`].
    fn take_forwarded(&mut self, limit: usize, is_due: impl Fn(u64, u64) -> bool) -> Vec<(Kind<P>, Arc<[u8]>)> {
        let mut due = Vec::new();
        for (digest, waiting) in &mut self.waiting {
            let Source::Client { next, backoff } = &mut waiting.source else { continue };
            if is_due(*next, *backoff) && (!self.in_dag.contains_key(digest) || waiting.was_deferred) {
                due.push((next, backoff, &waiting.kind, &waiting.bytes));
            }
        }
        // In the order of digests, a small limit would never reach the last requests.
        due.sort_by_key(|(next, ..)| **next);
        let mut forwarded = Vec::new();
        let mut size = 0;
        for (next, backoff, kind, bytes) in due {
            size += bytes.len();
            if size > limit && !forwarded.is_empty() {
                break;
            }
            *backoff = (2 * *backoff).min(MAX_FORWARD_TICKS);
            *next = self.tick + *backoff;
            forwarded.push((kind.clone(), Arc::clone(bytes)));
        }
        forwarded
    }
}
