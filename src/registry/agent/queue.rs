//! Queues updates by title. Each title with recent updates has a task, which passes them to [`crate::writer`] in groups.
//!
//! A title has one operation in flight, and updates that arrive meanwhile form the next. Pipelining operations would
//! not help clients that wait for each response, and would use up the replicas' submission rate limit faster. It would
//! also be unsafe: a protected title can accept an operation whose predecessor was refused.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::mpsc::{self, UnboundedReceiver, UnboundedSender};
use tokio::sync::{Semaphore, oneshot};
use tokio::time::{Instant, timeout, timeout_at};

use crate::limits::{
    CONCURRENT_UPDATES_MS, MAX_BATCH_NAMES, MAX_GATHER_MS, MAX_QUEUED_UPDATES, TITLE_IDLE_MS, UPDATE_TURNS,
};
use crate::writer::{Committed, Pending, Writer};
use torrens_client::cluster::Zone;
use torrens_registry::directory::update::{Scope, names};
use torrens_zone::name::Name;
use torrens_zone::update::{Refusal, Update};
use torrens_zone::wire::Rcode;

pub(crate) struct Queues {
    pub writer: Writer,
    titles: Mutex<BTreeMap<Name, UnboundedSender<Pending>>>,
    /// One permit for each unanswered update. It bounds the channels.
    capacity: Arc<Semaphore>,
    /// One permit for each title that is being updated.
    active: Semaphore,
}

impl Queues {
    pub fn new(writer: Writer) -> Self {
        let capacity = Arc::new(Semaphore::new(MAX_QUEUED_UPDATES));
        Self { writer, titles: Mutex::default(), capacity, active: Semaphore::new(UPDATE_TURNS) }
    }

    /// Queues an update when first polled, and waits until it is committed or refused.
    pub async fn submit(self: &Arc<Self>, zone: &Zone, update: Update, scope: Scope) -> Result<Committed, Refusal> {
        let permit = Arc::clone(&self.capacity).try_acquire_owned().map_err(|_| {
            let why =
                format!("the agent's queue is at its fixed limit of {MAX_QUEUED_UPDATES} updates: send fewer at once");
            Refusal::new(Rcode::SERVFAIL, why)
        })?;
        // An update that has only prerequisites also keeps its place in the order.
        let title = scope.changed.as_ref().or(scope.titles.first()).unwrap_or(&zone.name).clone();
        let (reply, result) = oneshot::channel();
        let pending = Pending { update, arrived: Instant::now(), reply, _permit: permit };
        {
            let mut titles = self.titles();
            let queue = titles.remove(&title).filter(|queue| !queue.is_closed()).unwrap_or_else(|| {
                let (sender, receiver) = mpsc::unbounded_channel();
                tokio::spawn(Arc::clone(self).run(zone.clone(), title.clone(), receiver));
                sender
            });
            // A failure drops `reply`, which is reported below.
            let _ = queue.send(pending);
            titles.insert(title, queue);
        }
        result.await.unwrap_or_else(|_| Err(Refusal::new(Rcode::SERVFAIL, "the update was interrupted")))
    }

    async fn run(self: Arc<Self>, zone: Zone, title: Name, mut queue: UnboundedReceiver<Pending>) {
        let mut gather = Gather::after(0, Duration::ZERO);
        let (mut latest, mut busy_until) = (None, Instant::now());
        while let Some(first) = self.next(&title, &mut queue).await {
            let group = gather.collect(first, &mut queue, |pending| names(&pending.update).len().max(1)).await;
            let _active = self.active.acquire().await;
            let (started, count) = (Instant::now(), group.len());
            let is_alone = || {
                if count > 1 || !queue.is_empty() {
                    busy_until = Instant::now() + Duration::from_millis(CONCURRENT_UPDATES_MS);
                }
                busy_until <= Instant::now()
            };
            self.writer.apply(&zone, &title, group, &mut latest, is_alone).await;
            gather = Gather::after(count + queue.len(), started.elapsed());
        }
        self.writer.client.save_height().await;
    }

    /// The title's next update. If none arrives for a while, removes the queue and returns `None`.
    async fn next(&self, title: &Name, queue: &mut UnboundedReceiver<Pending>) -> Option<Pending> {
        if let Ok(pending) = timeout(Duration::from_millis(TITLE_IDLE_MS), queue.recv()).await {
            return pending;
        }
        // Senders hold this lock, so no update is lost.
        let mut titles = self.titles();
        queue.try_recv().inspect_err(|_| _ = titles.remove(title)).ok()
    }

    fn titles(&self) -> MutexGuard<'_, BTreeMap<Name, UnboundedSender<Pending>>> {
        self.titles.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Decides how long to wait for more updates.
///
/// Most clients send their next update as soon as they have a response. Starting on the first to arrive would split
/// them into two groups that wait for each other's operations, which halves their rate. So the agent waits for as many
/// updates as were last outstanding, while they keep arriving. A single client never waits.
struct Gather {
    expected: usize,
    deadline: Instant,
    /// The longest wait for one more update.
    gap: Duration,
}

impl Gather {
    /// The wait is short relative to `elapsed`, the time that the previous group took.
    fn after(expected: usize, elapsed: Duration) -> Self {
        let wait = (elapsed / 2).min(Duration::from_millis(MAX_GATHER_MS));
        Self { expected, deadline: Instant::now() + wait, gap: wait / 3 }
    }

    async fn collect<T>(&self, first: T, queue: &mut UnboundedReceiver<T>, names: fn(&T) -> usize) -> VecDeque<T> {
        let mut total = names(&first);
        let mut group = VecDeque::from([first]);
        while total < MAX_BATCH_NAMES {
            let mut next = queue.try_recv().ok();
            let now = Instant::now();
            if next.is_none() && group.len() < self.expected && now < self.deadline {
                next = timeout_at(self.deadline.min(now + self.gap), queue.recv()).await.ok().flatten();
            }
            let Some(next) = next else { break };
            total += names(&next);
            group.push_back(next);
        }
        group
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_group_waits_for_the_expected_updates_and_is_bounded_by_its_names() {
        let (sender, mut queue) = mpsc::unbounded_channel();
        let long = Duration::from_secs(60);
        let gather = Gather { expected: 3, deadline: Instant::now() + long, gap: long };
        let late = async { (0..2).for_each(|_| sender.send(1).unwrap()) };
        let (group, ()) = tokio::join!(biased; gather.collect(1, &mut queue, |names| *names), late);
        assert_eq!(group, [1, 1, 1]);

        [MAX_BATCH_NAMES, 2].into_iter().for_each(|names| sender.send(names).unwrap());
        assert_eq!(gather.collect(1, &mut queue, |names| *names).await, [1, MAX_BATCH_NAMES]);
        let expired = Gather::after(3, Duration::ZERO);
        assert_eq!(expired.collect(1, &mut queue, |names| *names).await, [1, 2]);
    }
}
