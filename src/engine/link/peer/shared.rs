//! The state that all links of a replica share.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::atomic::{AtomicU16, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock};
use std::time::Duration;

use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore, watch};
use tokio::time::Instant;

use super::about::{About, Told};
use super::announce::{Announcement, Inbox, LargeReads};
use super::counters::{Count, LinkCounters, PeerCounts};
use super::frame::{Hello, VERSION};
use super::outbox::Outbox;
use super::routes::{LinkKeys, Routes};
use crate::connect::AddressBook;
use crate::limits::{INBOUND_BYTES, INBOUND_MESSAGES};
use torrens_core::committee::{ReplicaId, ReplicaSet};
use torrens_core::crypto::digest::Digest;
use torrens_state::message::PeerMessage;

/// An event that the links report to the node.
#[derive(Debug)]
pub enum PeerEvent {
    /// `slot` is the message's share of its sender's budget. Drop it once the message has been processed.
    Message {
        from: ReplicaId,
        message: PeerMessage,
        slot: Slot,
    },
    /// Messages can be sent to this peer. Messages sent earlier may have been lost.
    Connected(ReplicaId),
    Disconnected(ReplicaId),
}

/// Receives the events of the links, in order for each link, and returns `false` once the node has stopped. [`Slot`]s
/// bound all events except connects and disconnects. If it blocks, all links do.
pub type Sink = Arc<dyn Fn(PeerEvent) -> bool + Send + Sync>;

/// A permit for one received message, released on drop. A peer's link is not read while it has no free permit.
pub struct Slot {
    _message: OwnedSemaphorePermit,
    _bytes: OwnedSemaphorePermit,
}

impl fmt::Debug for Slot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Slot")
    }
}

/// The state that the tasks of all links share.
pub(super) struct Shared {
    pub me: ReplicaId,
    pub network: Digest,
    /// The active protocol version.
    pub rules: AtomicU16,
    /// Indexed by peer id, with an entry for every possible one.
    pub peers: Vec<Peer>,
    pub events: Sink,
    pub refused: Count,
    pub connected: Mutex<ReplicaSet>,
    /// This replica's self-description.
    pub about: Mutex<About>,
    /// What the log calls this replica and its peers, by peer id.
    pub labels: Mutex<BTreeMap<ReplicaId, String>>,
    pub link_delay: Duration,
    /// Determines which ids are peers.
    pub routes: watch::Sender<Arc<Routes>>,
    pub announcement: watch::Sender<Option<Announcement>>,
    pub inbox: OnceLock<Arc<dyn Inbox>>,
    pub large_reads: LargeReads,
    pub book: OnceLock<AddressBook>,
}

impl Shared {
    /// Completes when `keys` are no longer the keys for connections with `peer`.
    pub async fn keys_replaced(&self, peer: ReplicaId, keys: LinkKeys) {
        // The sender is part of `self`, so the channel stays open.
        let _ = self.routes.subscribe().wait_for(|routes| routes.keys(peer) != Some(keys)).await;
    }

    /// The state of `id`, if it is currently a peer.
    pub fn peer(&self, id: ReplicaId) -> Option<&Peer> {
        self.peers.get(id.index()).filter(|_| self.routes.borrow().peers.contains_key(&id))
    }

    pub fn current_peers(&self) -> impl Iterator<Item = (ReplicaId, &Peer)> {
        let ids: ReplicaSet = self.routes.borrow().peers.keys().copied().collect();
        ids.iter().filter_map(move |id| Some((id, self.peers.get(id.index())?)))
    }

    /// The set of peers that can be sent to.
    pub fn connected(&self) -> MutexGuard<'_, ReplicaSet> {
        self.connected.lock().expect("no panic while the set is locked")
    }

    pub fn label(&self, id: ReplicaId) -> String {
        let labels = self.labels.lock().expect("no panic while it is locked");
        labels.get(&id).cloned().unwrap_or_else(|| format!("peer {}", id.0))
    }

    pub fn hello(&self) -> Hello {
        Hello { version: VERSION, rules: self.rules.load(Ordering::Relaxed), network: self.network }
    }

    pub fn due(&self) -> Instant {
        Instant::now() + self.link_delay
    }
}

/// Why a peer cannot be reached.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum NoLink {
    /// The server at the peer's address has an unexpected key, or rejects this replica's key.
    SomebodyElse,
    Failed(String),
}

/// The state for one peer id, whether or not the peer is connected.
#[derive(Default)]
pub(super) struct Peer {
    /// Why the last attempt to connect failed.
    pub no_link: Mutex<Option<NoLink>>,
    pub outbox: Outbox,
    pub budget: Budget,
    pub counts: PeerCounts,
    /// The protocol version in the peer's hello on the latest outbound link, or 0 before the first.
    pub rules: AtomicU16,
    /// Signalled when the peer has authenticated a connection to this replica, so dialling it is likely to succeed.
    pub dialled_in: Notify,
    description: Mutex<Option<Told>>,
    /// When the peer last sent anything, on any link.
    heard: Mutex<Option<Instant>>,
    /// When the peer last answered a ping, which shows that it receives what this replica sends.
    answered: Mutex<Option<Instant>>,
}

impl Peer {
    pub fn set_no_link(&self, why: Option<NoLink>) {
        *self.no_link.lock().expect("no panic while it is locked") = why;
    }

    /// Drops what belongs to a peer that has left. A later newcomer may get its id.
    pub fn forget(&self) {
        self.outbox.clear();
        self.set_no_link(None);
        self.rules.store(0, Ordering::Relaxed);
        *self.description.lock().expect("no panic while it is locked") = None;
    }

    /// Records that the peer has just sent something.
    pub fn note_heard(&self) {
        *self.heard.lock().expect("no panic while it is locked") = Some(Instant::now());
    }

    /// Records that the peer has just answered a ping or a hello.
    pub fn note_answer(&self) {
        self.note_heard();
        *self.answered.lock().expect("no panic while it is locked") = Some(Instant::now());
    }

    pub fn has_answered_within(&self, time: Duration) -> bool {
        self.answered.lock().expect("no panic while it is locked").is_some_and(|last| last.elapsed() <= time)
    }

    pub fn was_heard_within(&self, time: Duration) -> bool {
        self.heard.lock().expect("no panic while it is locked").is_some_and(|last| last.elapsed() <= time)
    }

    /// Records the peer's self-description, and how far it is behind the height in `ours`.
    pub fn record_description(&self, about: About, ours: &Mutex<About>) {
        let ours = ours.lock().expect("no panic while it is locked").height;
        let behind = ours.saturating_sub(about.height);
        *self.description.lock().expect("no panic while it is locked") = Some(Told { about, behind });
    }

    pub fn description(&self) -> Option<Told> {
        self.description.lock().expect("no panic while it is locked").clone()
    }

    pub fn counters(&self) -> LinkCounters {
        let (queued_bytes, queued_messages, dropped) = self.outbox.measure();
        LinkCounters {
            queued_bytes,
            queued_messages,
            dropped,
            sent: self.counts.sent.read(),
            received: self.counts.received.read(),
            connects: self.counts.connects.read(),
            violations: self.counts.violations.read(),
        }
    }
}

/// Limits the messages from one peer, over all its links, that the node has not processed yet.
pub(super) struct Budget {
    messages: Arc<Semaphore>,
    bytes: Arc<Semaphore>,
}

impl Default for Budget {
    fn default() -> Self {
        Self { messages: Arc::new(Semaphore::new(INBOUND_MESSAGES)), bytes: Arc::new(Semaphore::new(INBOUND_BYTES)) }
    }
}

impl Budget {
    /// Waits until the budget covers a message of `length` bytes.
    pub async fn slot(&self, length: usize) -> Slot {
        let bytes = u32::try_from(length).expect("frames are shorter than 4 GiB");
        let never_closed = "the budget's semaphores are never closed";
        Slot {
            _message: self.messages.clone().acquire_owned().await.expect(never_closed),
            _bytes: self.bytes.clone().acquire_many_owned(bytes).await.expect(never_closed),
        }
    }
}
