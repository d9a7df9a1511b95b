//! The requests that wait for an operation's outcome.
//!
//! Waking a request polls its whole connection. One task therefore examines each snapshot, and wakes only the requests
//! that are finished.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::{oneshot, watch};
use tokio::time::{sleep, timeout};

use super::is_visible;
use crate::http::Until;
use crate::limits::WAITERS_PER_MS;
use torrens_core::crypto::digest::Digest;
use torrens_machine::machine::Snapshot;

pub(crate) struct Waiters {
    published: watch::Receiver<Arc<Snapshot>>,
    waiting: Mutex<BTreeMap<u64, Waiter>>,
    next_id: AtomicU64,
}

struct Waiter {
    digest: Digest,
    until: Until,
    /// Dropping it wakes the request.
    _waker: oneshot::Sender<()>,
}

/// Removes a waiter whose request has timed out or was cancelled.
struct Registration<'a>(&'a Waiters, u64);

impl Drop for Registration<'_> {
    fn drop(&mut self) {
        self.0.lock().remove(&self.1);
    }
}

impl Waiters {
    pub fn new(published: watch::Receiver<Arc<Snapshot>>) -> Self {
        Self { published, waiting: Mutex::default(), next_id: AtomicU64::new(0) }
    }

    pub fn snapshot(&self) -> Arc<Snapshot> {
        Arc::clone(&self.published.borrow())
    }

    /// Returns whether the operation gets as far as `until` within `limit`.
    pub async fn wait(&self, digest: Digest, until: Until, limit: Duration) -> bool {
        let registration = Registration(self, self.next_id.fetch_add(1, Ordering::Relaxed));
        let (waker, woken) = oneshot::channel();
        // Registering first ensures that no snapshot is missed.
        self.lock().insert(registration.1, Waiter { digest, until, _waker: waker });
        let is_done = has_reached(&self.snapshot(), &digest, until);
        is_done || timeout(limit, woken).await.is_ok()
    }

    /// Wakes the finished requests until the replica stops.
    pub async fn dispatch(self: Arc<Self>) {
        let mut published = self.published.clone();
        while published.changed().await.is_ok() {
            // Requests that never finish cost a bounded share of a core.
            let pause = self.wake_finished() / WAITERS_PER_MS;
            if pause > 0 {
                sleep(Duration::from_millis(pause as u64)).await;
            }
        }
    }

    /// Returns how many requests still wait.
    fn wake_finished(&self) -> usize {
        let (snapshot, mut waiting) = (self.snapshot(), self.lock());
        waiting.retain(|_, waiter| !has_reached(&snapshot, &waiter.digest, waiter.until));
        waiting.len()
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<u64, Waiter>> {
        self.waiting.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn has_reached(snapshot: &Snapshot, digest: &Digest, until: Until) -> bool {
    snapshot.outcomes.get(digest).is_some_and(|outcome| until == Until::Ordered || is_visible(snapshot, outcome))
}
