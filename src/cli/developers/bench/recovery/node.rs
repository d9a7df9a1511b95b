//! One replica of the recovery benchmark: the core thread and peer links of a real replica, without its DNS and HTTP servers.

use std::collections::BTreeMap;
use std::net::{SocketAddr, TcpListener};
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use anyhow::anyhow;
use arc_swap::ArcSwap;
use tokio::runtime::Handle;

use torrens_core::committee::ReplicaId;
use torrens_core::crypto::digest::Digest;
use torrens_core::crypto::ed25519::SecretKey;
use torrens_core::rows::Row;
use torrens_driver::shell::Shell;
use torrens_driver::sync::SyncProgress;
use torrens_machine::admission::Submission;
use torrens_machine::genesis::Genesis;
use torrens_machine::host::{Effect, RegistryHost, RegistryReplica, Replica};
use torrens_registry::protocol::progress::Progress;
use torrens_runtime::clock::Clock;
use torrens_runtime::core_thread::{CoreError, CoreHandle, CoreResult, CoreThread, Launcher, Parts, Process, Stop};
use torrens_runtime::shares::ShareDirectory;
use torrens_runtime::state_service::StateService;
use torrens_server::config::{ReplicaConfig, SecretBundle};
use torrens_server::node::run::{Conduct, LoadError, load_replica};
use torrens_server::peer::{Mesh, MeshConfig, MeshHandle, PeerAddress};
use torrens_store::Read;
use torrens_store::rocks::{RocksStore, open_copy};
use torrens_store::serve::tree_of;
use torrens_store::tree::StateTree;
use torrens_zone::view::View;

pub enum Request {
    Submit(Box<Submission>),
    /// From now on, compute the state root after each commit, independently of the replica.
    Compare,
}

/// What the benchmark observes of a replica.
#[derive(Default)]
pub struct Observed {
    pub position: AtomicU64,
    /// Rows under its newest signed state root.
    pub rows: AtomicU64,
    /// What it would answer queries from.
    pub view: ArcSwap<View>,
    /// When state sync had the manifest, had all rows, and had replaced the replica; and its final progress.
    pub join: Mutex<Option<([Instant; 3], SyncProgress)>>,
    pub roots: Mutex<BTreeMap<u64, Digest>>,
}

/// A running replica.
pub struct Node {
    pub handle: CoreHandle<Request>,
    mesh: MeshHandle,
    thread: JoinHandle<anyhow::Result<()>>,
}

impl Node {
    /// Starts the replica in `home`. `addresses` are the peer addresses of all replicas. Blocks.
    pub fn start(
        home: &Path,
        listener: TcpListener,
        addresses: &[SocketAddr],
        observed: &Arc<Observed>,
    ) -> anyhow::Result<Self> {
        let config = ReplicaConfig::read(&home.join("replica.toml"))?;
        let secrets = SecretBundle::read(&home.join("secrets.key"))?;
        let mut store = RocksStore::open_any(&config.data)?;
        let genesis = Genesis::from_bytes(&store.genesis()?)?;
        let (me, data) = (config.id, config.data.clone());
        let peer = |id: ReplicaId| PeerAddress {
            id,
            address: addresses[id.index()].to_string(),
            link_key: genesis.links[id.index()],
        };
        let links = MeshConfig {
            me,
            link_key: SecretKey::from_seed(&secrets.link.seed()),
            listen: addresses[me.index()],
            peers: genesis.committee.ids().filter(|id| *id != me).map(peer).collect(),
            network: genesis.network(),
            rules: genesis.rules,
            link_delay: Duration::ZERO,
        };
        let shares = ShareDirectory::new(home, &secrets.identity, genesis.network());
        let launcher: Launcher<Observer> =
            Arc::new(move |store| load_replica(&config, &secrets, Conduct::default(), &genesis, store, &mut |_| {}));
        let (replica, effects) = launcher(&mut store).map_err(|error| error.0)?;
        observed.view.store(Arc::new(replica.view()));
        let (handle, inputs) = CoreHandle::new();
        let mesh = Handle::current().block_on(Mesh::start_thread_on(listener, links, handle.peer_sink()))?;
        let mut core = CoreThread::new(Parts {
            process: Observer::new(observed),
            replica,
            reader: Arc::new(ArcSwap::from_pointee(store.reader())),
            store,
            launcher,
            shares,
            mesh: mesh.clone(),
            states: StateService::start(move |height| open_copy(&data, height), mesh.clone())?,
            handle: handle.clone(),
            scrub_pause: None,
            interceptor: None,
        })?;
        let thread = thread::Builder::new().name(format!("replica-{}", me.0)).spawn(move || {
            let result = core.run(effects, inputs);
            core.close();
            result.map_err(|error| anyhow!("{me}: {error}"))
        })?;
        Ok(Self { handle, mesh, thread })
    }

    pub fn has_exited(&self) -> bool {
        self.thread.is_finished()
    }

    pub fn stop(self) -> anyhow::Result<()> {
        self.handle.stop(Stop::Clean);
        let result = self.thread.join().unwrap_or_else(|_| Err(anyhow!("a replica panicked")));
        Handle::current().block_on(self.mesh.shutdown());
        result
    }
}

/// The benchmark's part of the core thread.
struct Observer {
    observed: Arc<Observed>,
    clock: Clock,
    checker: Option<StateTree>,
    synced: Option<SyncProgress>,
    /// When state sync had the manifest, and when it had all rows.
    listed: Option<Instant>,
    downloaded: Option<Instant>,
    /// An event that invalidates the measurement.
    failure: Option<anyhow::Error>,
}

impl Observer {
    fn new(observed: &Arc<Observed>) -> Self {
        let (observed, clock) = (Arc::clone(observed), Clock::unguarded());
        Self { observed, clock, checker: None, synced: None, listed: None, downloaded: None, failure: None }
    }

    /// Records the state root after the commit that wrote these rows.
    fn check(&mut self, rows: &[Row]) {
        let Some(tree) = self.checker.as_mut() else { return };
        rows.iter().for_each(|row| tree.apply(row));
        if let Some(progress) = Progress::in_rows(rows) {
            self.observed.roots.lock().expect("no panic while it is held").insert(progress.height, tree.root());
        }
    }
}

impl Process for Observer {
    type Host = RegistryHost;
    type Request = Request;
    type Error = LoadError;

    fn clock(&self) -> &Clock {
        &self.clock
    }

    fn handle(core: &mut CoreThread<Self>, request: Request) -> CoreResult<Self> {
        match request {
            Request::Submit(submission) => core
                .replica
                .submit(&submission)
                .map_err(|refusal| CoreError::Process(LoadError(anyhow!("{refusal:?}")))),
            Request::Compare => {
                core.flush()?;
                core.process.checker = Some(tree_of(core.store())?);
                Ok(())
            }
        }
    }

    fn handle_while_paused(_: &mut Replica, _: Request) {}

    fn publish(core: &mut CoreThread<Self>, zones: bool) -> CoreResult<Self> {
        if zones {
            core.process.observed.view.store(Arc::new(core.replica.view()));
        }
        Ok(())
    }

    fn withhold(&mut self) {
        self.failure = Some(anyhow!("the state has diverged"));
    }

    fn pause_changed(core: &mut CoreThread<Self>) {
        core.handle.stop(Stop::Kill);
        tracing::error!("the disk is full");
    }

    fn end_turn(core: &mut CoreThread<Self>) -> CoreResult<Self> {
        let (replica, observer) = (&core.replica, &mut core.process);
        let observed = &observer.observed;
        observed.position.store(replica.machine().progress().position, Ordering::Relaxed);
        observed.rows.store(replica.head().map_or(0, |signed| signed.head.rows), Ordering::Relaxed);
        observer.synced = replica.sync_progress().or(observer.synced);
        if observer.synced.is_some_and(|synced| synced.total > 0) {
            observer.listed.get_or_insert_with(Instant::now);
        }
        // The new replica has no sync in progress.
        if let Some(downloaded) = observer.downloaded.take_if(|_| replica.sync_progress().is_none()) {
            let times = [observer.listed.unwrap_or(downloaded), downloaded, Instant::now()];
            *observed.join.lock().expect("no panic while it is held") = observer.synced.map(|synced| (times, synced));
        }
        observer.failure.take().map_or(Ok(()), |failure| Err(CoreError::Process(LoadError(failure))))
    }

    fn observe(&mut self, effect: &Effect) {
        match effect {
            Effect::Write(batch) => self.check(&batch.rows),
            Effect::Adopt => self.downloaded = Some(Instant::now()),
            Effect::Fault { culprit, what } => self.failure = Some(anyhow!("{culprit} was reported as faulty: {what}")),
            Effect::Notice(error) => self.failure = Some(anyhow!("unexpected zone transfer error: {error}")),
            _ => {}
        }
    }
}
