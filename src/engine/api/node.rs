//! A replica of any [`Service`], with RocksDB, peer links and a port for clients.
//!
//! A node runs from a directory that [`found`], [`install_founder`] or [`install_newcomer`] has prepared.
//!
//! | Thread or task | Work |
//! |---|---|
//! | `core` thread | Owns the replica and the database: orders, executes and signs, and follows the membership |
//! | `links` thread | Connections to the other replicas |
//! | `blocks` and `state` threads | Serve old blocks and state sync to peers |
//! | `scrub` and `adopt` threads | Look for damage on the disk, and load a synced state |
//! | Tokio tasks | Client connections ([`crate::wire`]), which also run [`Service::admit`] |
//!
//! Only the core thread writes. Client connections read an immutable snapshot, which the core publishes after it has
//! written that state to the database.

mod backup;
mod clock;
mod connection;
mod directory;
mod error;
mod gate;
mod links;
mod next_keys;
mod process;
mod prover;
mod recovery;
mod server;
mod startup;
#[cfg(test)]
mod tests;

use std::net::{SocketAddr, TcpListener};
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use prometheus_client::registry::Registry;
use tokio::sync::watch;
use tokio::task::{JoinSet, spawn_blocking};

pub use self::backup::{Backup, create_backup, restore_backup, verify_backup};
use self::clock::NodeClock;
pub use self::directory::{
    Founder, create_member, found, install_founder, install_newcomer, member_keys, reveal_dealing,
};
pub use self::error::NodeError;
use self::process::{CoreHandle, Published};
use self::server::Server;
use self::startup::Opened;
use crate::limits::SCRUB_PAUSE;
use torrens_core::committee::ReplicaId;
use torrens_core::metrics::{Gauges, encode};
use torrens_core::time::Timestamp;
pub use torrens_driver::{Absence, StartupWait};
use torrens_ledger::{Change, GenesisError, NEWEST_VERSION, Proposal, Snapshot};
use torrens_link::net::Binding;
use torrens_link::peer::MeshHandle;
pub use torrens_runtime::backup::BackupError;
use torrens_runtime::core_thread::Stop;
use torrens_runtime::metrics::CoreMetrics;
use torrens_state::service::Service;

/// Connections that the kernel queues on a listener.
const BACKLOG: i32 = 1024;

/// Where a node accepts connections.
#[derive(Debug)]
pub enum Listen {
    Address(SocketAddr),
    /// A socket that is already listening.
    Socket(TcpListener),
}

impl From<SocketAddr> for Listen {
    fn from(address: SocketAddr) -> Self {
        Self::Address(address)
    }
}

impl From<TcpListener> for Listen {
    fn from(listener: TcpListener) -> Self {
        Self::Socket(listener)
    }
}

impl Listen {
    /// Returns a non-blocking listener and its address.
    fn open(self) -> Result<(TcpListener, SocketAddr), NodeError> {
        let listener: TcpListener = match self {
            Self::Socket(listener) => listener,
            Self::Address(address) => {
                let socket = Binding::single(address).bind_tcp();
                let listening = socket.and_then(|socket| socket.listen(BACKLOG).map(|()| socket));
                listening.map_err(|error| NodeError::Listen { address, error })?.into()
            }
        };
        let address = listener.set_nonblocking(true).and_then(|()| listener.local_addr());
        Ok((listener, address.map_err(NodeError::System)?))
    }
}

/// The settings of one start of a [`Node`].
#[derive(Debug)]
#[non_exhaustive]
pub struct Config {
    pub directory: PathBuf,
    /// For the other replicas, which dial the peer address on the member's card.
    pub peers: Listen,
    /// For clients, which dial the client address on the member's card.
    pub clients: Listen,
    /// The database is lost or unusable. The node moves what is left of it aside, and syncs the state from its peers. It
    /// counts as faulty until it is [ready](Node::ready). Set this for one start only.
    ///
    /// The other files must be intact or restored. After an epoch change, the link key is in `shares/`.
    pub lost_disk: bool,
    /// Resumes a cluster of version 1 or 2 after more than `f` nodes were restored or lost their databases. The node may then
    /// contradict its lost blocks. Set this for one start only. From version 3, only [`Node::approve_recovery`] has an effect.
    pub skip_startup_check: bool,
    /// Keeps implausible readings of the system clock out of this node's blocks. On by default.
    pub clock_guard: bool,
    /// The operator's statement that the real time is at least this. The clock guard needs it after 30 days of downtime
    /// ([`Status::is_clock_unconfirmed`]). Take it from a person: passing the system time disables that check.
    ///
    /// It also overrides a time in the future that the node has recorded. Set this for one start only.
    pub confirmed_time: Option<Timestamp>,
    /// The pause between two steps of the scrubber, which looks for damage in the stored state. The default of 15 seconds
    /// covers a million rows in an hour. `None` disables scrubbing.
    pub scrub_pause: Option<Duration>,
}

impl Config {
    pub fn new(directory: impl Into<PathBuf>, peers: impl Into<Listen>, clients: impl Into<Listen>) -> Self {
        Self {
            directory: directory.into(),
            peers: peers.into(),
            clients: clients.into(),
            lost_disk: false,
            skip_startup_check: false,
            clock_guard: true,
            confirmed_time: None,
            scrub_pause: Some(SCRUB_PAUSE),
        }
    }
}

/// What a node knows of itself.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
#[non_exhaustive]
pub struct Status {
    /// The number of executed commits.
    pub height: u64,
    /// The epoch of its state.
    pub epoch: u64,
    /// `None` for a newcomer and a former member.
    pub seat: Option<ReplicaId>,
    /// Why the cluster cannot count on this replica yet.
    pub absence: Option<Absence>,
    /// The members that it waits for before it takes part in consensus.
    pub startup_wait: Option<StartupWait>,
    /// Whether it has a seat and the shares of the current epoch, is neither absent nor paused, has a
    /// confirmed clock, has not lost its next keys, and the service's keys exist.
    pub is_ready: bool,
    /// The epoch of the newest signed state root that it has. A member that has left may stop when this reaches the
    /// first epoch without it.
    pub signed_epoch: Option<u64>,
    /// The epoch whose link keys it uses.
    pub link_epoch: u64,
    /// The node is paused for lack of disk space. It serves reads from its last state, and resumes by itself.
    pub is_disk_full: bool,
    /// A panic or a state that does not load has halted the node. It serves reads from its last state, and reloads with
    /// back-off. The log has the cause.
    pub is_halted: bool,
    /// The system clock is more than 30 days past the last time that the node knows, so it proposes no blocks. This ends
    /// when the clock is corrected, when the other replicas commit, or with [`Config::confirmed_time`].
    pub is_clock_unconfirmed: bool,
    /// The share store lacks the keys that this member announced for the next epoch, so the epoch change in progress would
    /// lock it out. It still votes and admits requests, so that the members can cancel the change.
    ///
    /// From protocol version 2, a member withdraws such an announcement and keeps its current keys instead.
    pub lacks_next_keys: bool,
    /// The active protocol version.
    pub version: u16,
}

/// A running replica. Dropping it has the effect of [`Self::kill`], and blocks until the database is closed.
pub struct Node {
    directory: PathBuf,
    peer_id: ReplicaId,
    peer_address: SocketAddr,
    client_address: SocketAddr,
    published: watch::Receiver<Published>,
    status: watch::Receiver<Status>,
    /// The error that ended the core.
    failure: Arc<OnceLock<String>>,
    metrics: watch::Receiver<CoreMetrics>,
    handle: CoreHandle,
    core: Option<JoinHandle<Result<(), NodeError>>>,
    mesh: MeshHandle,
    tasks: JoinSet<()>,
}

impl Node {
    /// Loads the state and starts serving. The node does not need its peers for that; see [`Self::ready`].
    ///
    /// Must be called within a Tokio runtime with I/O and time enabled, which then serves the clients.
    pub async fn start<S: Service>(config: Config) -> Result<Self, NodeError> {
        let Config {
            directory,
            peers,
            clients,
            lost_disk,
            skip_startup_check,
            clock_guard,
            confirmed_time,
            scrub_pause,
        } = config;
        let ((peers, peer_address), (clients, client_address)) = (peers.open()?, clients.open()?);
        let clients = tokio::net::TcpListener::from_std(clients).map_err(NodeError::System)?;
        let path = directory.clone();
        let opened = spawn_blocking(move || Opened::<S>::new(&path, lost_disk, skip_startup_check));
        let opened = opened.await.map_err(|_| NodeError::Panicked)??;
        let (handle, inputs) = CoreHandle::new();
        let mut tasks = JoinSet::new();
        let mesh = opened.links.start_mesh(peers, peer_address, &handle, &mut tasks).await?;
        let (peer_id, link_key) = (opened.links.peer_id, Arc::clone(&opened.links.presented));
        let clock = if clock_guard { opened.guarded_clock(confirmed_time) } else { NodeClock::unguarded() };
        let (links, own, guarded) = (mesh.clone(), handle.clone(), Arc::clone(&clock.guarded));
        let core = spawn_blocking(move || opened.into_core(links, own, clock, scrub_pause));
        let mut core = core.await.map_err(|_| NodeError::Panicked)??;
        let (published, status) = (core.process.published.subscribe(), core.process.status.subscribe());
        let metrics = core.process.metrics.subscribe();
        let server = Server::new(Snapshot::check::<S>, guarded, published.clone(), handle.inputs.clone(), link_key);
        let failure = Arc::new(OnceLock::new());
        let failed = Arc::clone(&failure);
        let core = thread::Builder::new().name("core".into()).spawn(move || {
            // Several nodes can share a process and its log.
            let _span = tracing::error_span!("node", replica = %peer_id).entered();
            let result = core.run(Vec::new(), inputs).map_err(NodeError::of_core).inspect_err(|error| {
                tracing::error!(%error, "the node is stopping");
                failed.get_or_init(|| error.to_string());
            });
            core.close();
            result
        });
        let core = Some(core.map_err(NodeError::System)?);
        tasks.spawn(server.run(clients));
        Ok(Self {
            directory,
            peer_id,
            peer_address,
            client_address,
            published,
            status,
            failure,
            metrics,
            handle,
            core,
            mesh,
            tasks,
        })
    }

    /// Identifies this member for as long as it is in the cluster.
    pub fn peer_id(&self) -> ReplicaId {
        self.peer_id
    }

    pub fn peer_address(&self) -> SocketAddr {
        self.peer_address
    }

    pub fn client_address(&self) -> SocketAddr {
        self.client_address
    }

    pub fn status(&self) -> Status {
        *self.status.borrow()
    }

    /// The node's metrics in the OpenMetrics text format, which Prometheus reads. They are updated a few times a second.
    pub fn metrics(&self) -> String {
        let (mut registry, core) = (Registry::with_prefix("torrens"), *self.metrics.borrow());
        core.register(&mut registry);
        let is_ready = self.status.has_changed().is_ok() && self.status().is_ready;
        registry.register(
            "ready",
            "1 if the node takes part in consensus and admits requests",
            Gauges::plain(u64::from(is_ready)),
        );
        encode(&registry) + "# EOF\n"
    }

    /// This replica's state, which can lag behind the cluster's. `None` while a newcomer or a replica that lost its disk
    /// has not synced, and after its state has diverged.
    pub fn snapshot(&self) -> Option<Snapshot> {
        self.published.borrow().snapshot.as_deref().cloned()
    }

    /// Adds this member's approval to a proposal. This is the only way to approve [`Change::Upgrade`].
    ///
    /// Fails if the node has stopped, or does not support the version that the proposal activates.
    pub async fn approve(&self, proposal: &mut Proposal) -> Result<(), NodeError> {
        self.wait_for(|_| true).await?;
        if let Some(Change::Upgrade(version)) = proposal.change()
            && version > NEWEST_VERSION
        {
            return Err(GenesisError::Version(version).into());
        }
        let directory = self.directory.clone();
        let keys = spawn_blocking(move || member_keys(&directory)).await.map_err(|_| NodeError::Panicked)??;
        proposal.approve_as_replica(&keys);
        Ok(())
    }

    /// Waits for a status that satisfies `condition`. Fails if the node stops by itself first.
    pub async fn wait_for(&self, mut condition: impl FnMut(&Status) -> bool) -> Result<Status, NodeError> {
        let mut status = self.status.clone();
        while status.has_changed().is_ok() {
            let current = *status.borrow_and_update();
            if condition(&current) {
                return Ok(current);
            }
            if status.changed().await.is_err() {
                break;
            }
        }
        Err(self.failure.get().cloned().map_or(NodeError::Panicked, NodeError::Stopped))
    }

    /// Waits until the node takes part in consensus and admits requests. That needs a quorum of running replicas.
    ///
    /// Fails with [`NodeError::NextKeysLost`] while an epoch change is about to lock this member out. Keep the node then.
    pub async fn ready(&self) -> Result<(), NodeError> {
        let status = self.wait_for(|status| status.is_ready || status.lacks_next_keys).await?;
        if status.lacks_next_keys { Err(NodeError::NextKeysLost) } else { Ok(()) }
    }

    /// Completes if the node stops by itself, for example because its disk fails or its state diverges.
    pub async fn failed(&self) -> NodeError {
        self.wait_for(|_| false).await.expect_err("no status satisfies the condition")
    }

    /// Syncs and closes the database, and closes the ports. Returns the error if the node had stopped by itself.
    pub async fn stop(self) -> Result<(), NodeError> {
        self.end(Stop::Clean).await
    }

    /// Stops as if the process were killed: writes that have not reached the database are lost.
    pub async fn kill(self) {
        // The core has logged any error.
        let _ = self.end(Stop::Kill).await;
    }

    async fn end(mut self, stop: Stop) -> Result<(), NodeError> {
        let core = self.signal(stop);
        self.tasks.shutdown().await;
        let ended = spawn_blocking(|| core?.join().ok()).await;
        self.mesh.shutdown().await;
        ended.ok().flatten().unwrap_or(Err(NodeError::Panicked))
    }

    fn signal(&mut self, stop: Stop) -> Option<JoinHandle<Result<(), NodeError>>> {
        self.handle.stop(stop);
        self.core.take()
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        // RocksDB crashes if the process exits while another thread closes a database.
        drop(self.signal(Stop::Kill).map(JoinHandle::join));
    }
}
