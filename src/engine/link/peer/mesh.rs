//! All links of one replica.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicU16, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;
use std::{io, thread};

use tokio::net::TcpListener;
use tokio::sync::{oneshot, watch};
use tokio::task::JoinSet;

use super::about::{About, Told};
use super::accept::Acceptor;
use super::announce::{Announcement, Inbox, LargeReads};
use super::counters::{Count, MeshCounters};
use super::dial::Dialer;
use super::outbox::Class;
use super::proof::MemberProofs;
use super::routes::{Endpoint, Routes};
use super::shared::{NoLink, Peer, Shared};
use crate::connect::AddressBook;
use crate::limits::MAX_REPLICAS;
use crate::listen::Addresses;
use crate::net::{self, Binding, TcpListeners};
use torrens_core::committee::{ReplicaId, ReplicaSet};
use torrens_core::crypto::digest::Digest;
use torrens_core::crypto::ed25519::{PublicKey, SecretKey};
use torrens_state::message::{MessageError, PeerMessage};

// Deprecated paths from release e43a5b6.
#[doc(hidden)]
pub use super::shared::{PeerEvent, Sink, Slot};

/// Connections that the kernel queues on each peer listener.
const BACKLOG: u32 = 1024;

pub struct MeshConfig {
    pub me: ReplicaId,
    /// The key that authenticates this replica's links. It is not the key that signs blocks.
    pub link_key: SecretKey,
    pub listen: SocketAddr,
    /// All other replicas.
    pub peers: Vec<PeerAddress>,
    /// Digest of the genesis.
    pub network: Digest,
    /// The active protocol version.
    pub rules: u16,
    /// An artificial one-way delay for every message, to simulate distance in tests. Zero otherwise.
    pub link_delay: Duration,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PeerAddress {
    pub id: ReplicaId,
    /// `host:port`; a host name is looked up at each attempt.
    pub address: String,
    pub link_key: PublicKey,
}

#[derive(Debug, thiserror::Error)]
pub enum MeshError {
    #[error("cannot listen for peers on {address}: {error}")]
    Listen { address: SocketAddr, error: io::Error },
    #[error("cannot start the peer connection thread: {0}")]
    Thread(io::Error),
    #[error("{0} is listed as its own peer")]
    Myself(ReplicaId),
    #[error("{0} is listed as a peer twice")]
    Twice(ReplicaId),
    #[error("the link key of {0} is not a valid Ed25519 key, or another replica has the same key")]
    Key(ReplicaId),
}

#[derive(Debug, thiserror::Error, PartialEq, Eq)]
pub enum SendError {
    #[error("{0} is not a peer")]
    NoPeer(ReplicaId),
    #[error(transparent)]
    Message(#[from] MessageError),
}

/// Starts the links of one replica.
pub struct Mesh;

/// The links of one replica. They end when the last handle is dropped.
#[derive(Clone)]
pub struct MeshHandle {
    shared: Arc<Shared>,
    tasks: Arc<Mutex<JoinSet<()>>>,
    address: SocketAddr,
    /// Dropping the last clone stops the links' thread, if they have one.
    _thread: Option<Arc<oneshot::Sender<()>>>,
}

impl Mesh {
    /// Listens for peers, and keeps dialling each of them for as long as the handle lives.
    pub async fn start(config: MeshConfig, events: Sink) -> Result<MeshHandle, MeshError> {
        Self::start_at(&config.listen.into(), config, events)
    }

    fn start_at(addresses: &Addresses, config: MeshConfig, events: Sink) -> Result<MeshHandle, MeshError> {
        let listen = |binding: Binding| {
            let listener = binding.bind_tcp().and_then(|socket| net::listen(socket, BACKLOG));
            listener.map_err(|error| MeshError::Listen { address: binding.address, error })
        };
        Self::start_with(addresses.bindings().map(listen).collect::<Result<_, _>>()?, config, events)
    }

    /// Like [`Self::start`], on a dedicated thread. Other work in the process then neither delays the links nor is
    /// delayed by unauthenticated connections. A block crosses threads once on its way in and once on its way out,
    /// without work stealing.
    pub async fn start_thread(config: MeshConfig, events: Sink) -> Result<MeshHandle, MeshError> {
        Self::start_thread_at(config.listen.into(), config, events).await
    }

    /// Like [`Self::start_thread`], listening on `addresses` instead of `config.listen`.
    pub async fn start_thread_at(
        addresses: Addresses,
        config: MeshConfig,
        events: Sink,
    ) -> Result<MeshHandle, MeshError> {
        Self::on_thread(move || Self::start_at(&addresses, config, events)).await
    }

    /// Like [`Self::start_thread`], on a non-blocking socket that is already listening.
    pub async fn start_thread_on(
        listener: std::net::TcpListener,
        config: MeshConfig,
        events: Sink,
    ) -> Result<MeshHandle, MeshError> {
        Self::on_thread(move || match TcpListener::from_std(listener) {
            Ok(listener) => Self::start_on(listener, config, events),
            Err(error) => Err(MeshError::Listen { address: config.listen, error }),
        })
        .await
    }

    async fn on_thread(
        start: impl FnOnce() -> Result<MeshHandle, MeshError> + Send + 'static,
    ) -> Result<MeshHandle, MeshError> {
        let (made, handle) = oneshot::channel();
        let (alive, ended) = oneshot::channel();
        let run = move || {
            let runtime = match tokio::runtime::Builder::new_current_thread().enable_all().build() {
                Ok(runtime) => runtime,
                Err(error) => return drop(made.send(Err(MeshError::Thread(error)))),
            };
            runtime.block_on(async {
                // If the caller is gone, `alive` is dropped too, and the thread ends.
                let _ = made.send(start());
                let _ = ended.await;
            });
        };
        thread::Builder::new().name("links".into()).spawn(run).map_err(MeshError::Thread)?;
        let handle = handle.await.expect("the thread answers before it ends")?;
        Ok(MeshHandle { _thread: Some(Arc::new(alive)), ..handle })
    }

    /// Like [`Self::start`], on a socket that listens already; `config.listen` is not used.
    pub fn start_on(listener: TcpListener, config: MeshConfig, events: Sink) -> Result<MeshHandle, MeshError> {
        Self::start_with(listener.into(), config, events)
    }

    fn start_with(listeners: TcpListeners, config: MeshConfig, events: Sink) -> Result<MeshHandle, MeshError> {
        check(&config)?;
        let address = listeners.local_addr().map_err(|error| MeshError::Listen { address: config.listen, error })?;
        let endpoint =
            |peer: &PeerAddress| (peer.id, Endpoint { addresses: vec![peer.address.clone()], link_key: peer.link_key });
        let routes = Routes::new(&config.link_key, config.peers.iter().map(endpoint).collect(), None);
        let shared = Arc::new(Shared {
            me: config.me,
            network: config.network,
            rules: AtomicU16::new(config.rules),
            peers: (0..MAX_REPLICAS).map(|_| Peer::default()).collect(),
            events,
            refused: Count::default(),
            connected: Mutex::default(),
            about: Mutex::default(),
            labels: Mutex::default(),
            link_delay: config.link_delay,
            routes: watch::Sender::new(Arc::new(routes)),
            announcement: watch::Sender::new(None),
            inbox: OnceLock::new(),
            large_reads: LargeReads::default(),
            book: OnceLock::new(),
        });
        let mut tasks = JoinSet::new();
        tasks.spawn(Acceptor { listeners, shared: shared.clone() }.run());
        for peer in (0..MAX_REPLICAS as u8).map(ReplicaId).filter(|id| *id != config.me) {
            tasks.spawn(Dialer { peer, shared: shared.clone() }.run());
        }
        Ok(MeshHandle { shared, tasks: Arc::new(Mutex::new(tasks)), address, _thread: None })
    }
}

fn check(config: &MeshConfig) -> Result<(), MeshError> {
    let mut keys = vec![config.link_key.public()];
    let mut ids = ReplicaSet::EMPTY;
    for peer in &config.peers {
        if peer.id == config.me {
            return Err(MeshError::Myself(peer.id));
        }
        if !ids.insert(peer.id) {
            return Err(MeshError::Twice(peer.id));
        }
        if keys.contains(&peer.link_key) || !peer.link_key.is_usable() {
            return Err(MeshError::Key(peer.id));
        }
        keys.push(peer.link_key);
    }
    Ok(())
}

impl MeshHandle {
    /// Replaces this replica's link key and the set of peers. `endpoints` must not include this replica.
    pub fn reroute(&self, link_key: &SecretKey, endpoints: BTreeMap<ReplicaId, Endpoint>) {
        self.reroute_with_proofs(link_key, endpoints, None);
    }

    /// Unstable: like [`Self::reroute`], for a cluster that may be post-quantum.
    #[doc(hidden)]
    pub fn reroute_with_proofs(
        &self,
        link_key: &SecretKey,
        endpoints: BTreeMap<ReplicaId, Endpoint>,
        proofs: Option<MemberProofs>,
    ) {
        self.shared.routes.send_replace(Arc::new(Routes::new(link_key, endpoints, proofs)));
    }

    /// Records in `book` where peers with host names were reached, and also tries those addresses. Only the first call counts.
    pub fn remember_addresses(&self, book: AddressBook) {
        self.shared.book.get_or_init(|| book);
    }

    /// Sets what the log calls this replica and its peers, by peer id.
    pub fn set_labels(&self, labels: BTreeMap<ReplicaId, String>) {
        *self.shared.labels.lock().expect("no panic while it is locked") = labels;
    }

    /// What the log calls a peer: its label, or else its peer id, as in `peer 4`.
    pub fn label(&self, peer: ReplicaId) -> String {
        self.shared.label(peer)
    }

    /// Offers this configuration to every peer that has an older one.
    pub fn announce(&self, announcement: Announcement) {
        self.shared.announcement.send_replace(Some(announcement));
    }

    /// Sets the receiver of announced configurations, unless there is one already.
    pub fn accept_announcements(&self, inbox: Arc<dyn Inbox>) {
        self.shared.inbox.get_or_init(|| inbox);
    }

    /// Queues a message without waiting. If the peer's queue is full, an older message is dropped.
    pub fn send(&self, to: ReplicaId, message: &PeerMessage) -> Result<(), SendError> {
        let peer = self.shared.peer(to).ok_or(SendError::NoPeer(to))?;
        let bytes = message.encode()?;
        peer.outbox.push(Class::of(message), bytes.into(), self.shared.due());
        Ok(())
    }

    /// Queues a message for every peer.
    pub fn broadcast(&self, message: &PeerMessage) -> Result<(), SendError> {
        let bytes: Arc<[u8]> = message.encode()?.into();
        let due = self.shared.due();
        for (_, peer) in self.shared.current_peers() {
            peer.outbox.push(Class::of(message), bytes.clone(), due);
        }
        Ok(())
    }

    /// The peers to which an outbound link is up.
    pub fn connected(&self) -> ReplicaSet {
        *self.shared.connected()
    }

    /// The connected peers that have sent something within `time`, and answered a ping within twice that. A connection
    /// stays open for much longer if the peer hangs or packets are dropped.
    pub fn heard_within(&self, time: Duration) -> ReplicaSet {
        let is_live = |peer: &Peer| peer.was_heard_within(time) && peer.has_answered_within(time.saturating_mul(2));
        let was_heard = |id: &ReplicaId| self.shared.peer(*id).is_some_and(is_live);
        self.connected().iter().filter(was_heard).collect()
    }

    /// Why there is no link to `peer`, if one was tried and failed.
    pub fn no_link(&self, peer: ReplicaId) -> Option<NoLink> {
        self.shared.peer(peer)?.no_link.lock().expect("no panic while it is locked").clone()
    }

    /// The first address that peers can connect to.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Sets the self-description that this replica sends to its peers.
    pub fn introduce(&self, about: About) {
        *self.shared.about.lock().expect("no panic while it is locked") = about;
    }

    /// Updates the height in that self-description.
    pub fn reached(&self, height: u64) {
        self.shared.about.lock().expect("no panic while it is locked").height = height;
    }

    /// The peers whose hello claimed a protocol version above `rules`.
    pub fn beyond(&self, rules: u16) -> ReplicaSet {
        let is_beyond = |(_, peer): &(ReplicaId, &Peer)| peer.rules.load(Ordering::Relaxed) > rules;
        self.shared.current_peers().filter(is_beyond).map(|(id, _)| id).collect()
    }

    /// Sets the active protocol version for later hellos.
    pub fn keeps_to(&self, rules: u16) {
        self.shared.rules.store(rules, Ordering::Relaxed);
    }

    /// This replica's self-description.
    pub fn about(&self) -> About {
        self.shared.about.lock().expect("no panic while it is locked").clone()
    }

    /// The latest self-description from `peer`, if it has sent one.
    pub fn told_by(&self, peer: ReplicaId) -> Option<Told> {
        self.shared.peer(peer).and_then(Peer::description)
    }

    pub fn counters(&self) -> MeshCounters {
        let peers = self.shared.current_peers().map(|(id, peer)| (id, peer.counters())).collect();
        MeshCounters { peers, refused: self.shared.refused.read() }
    }

    /// Closes all links and the listening socket.
    pub async fn shutdown(&self) {
        let mut tasks = std::mem::take(&mut *self.tasks.lock().expect("no panic while the tasks are locked"));
        tasks.shutdown().await;
    }
}
