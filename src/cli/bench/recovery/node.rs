//! One replica of the recovery benchmark: a whole [`Replica`] with its RocksDB store on a thread of its own. Links are
//! channels; everything else is as in `node::core`, from the loop that carries out effects to the takeover by a copied
//! state.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, sync_channel};
use std::sync::{Arc, Mutex, RwLock};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use arc_swap::ArcSwap;
use rand_core::{OsRng, RngCore};

use crate::cli::local_time;
use crate::limits::{CORE_BATCH, CORE_INPUTS, RETRY_INTERVAL};
use torrens_core::committee::{ReplicaId, ReplicaSet};
use torrens_core::crypto::digest::Digest;
use torrens_core::rows::Row;
use torrens_machine::genesis::Genesis;
use torrens_registry::protocol::head::Head;
use torrens_replica::admission::Submission;
use torrens_replica::message::{PeerMessage, StatePart};
use torrens_replica::shell::{Shell, Todo};
use torrens_replica::sync::{self, SyncProgress};
use torrens_replica::{Effect, NotVotedFor, Replica};
use torrens_server::config::{ReplicaConfig, SecretBundle};
use torrens_server::node::run::{Conduct, recover};
use torrens_server::node::takeover::{Preparing, Restart};
use torrens_store::rocks::{RocksReader, RocksStore};
use torrens_store::serve::{StateServer, tree_of};
use torrens_store::tree::StateTree;
use torrens_store::{Read, Store};
use torrens_zone::view::View;

pub enum Input {
    Message(ReplicaId, PeerMessage),
    Connected(ReplicaId),
    Submit(Box<Submission>),
    /// From now on, compute the root over the rows after each commit, apart from the replica's own.
    Compare,
    Stop,
}

/// Who runs, and how to reach it.
pub type Links = Arc<RwLock<BTreeMap<ReplicaId, SyncSender<Input>>>>;

/// What the driver sees of a node.
#[derive(Default)]
pub struct Shown {
    pub position: AtomicU64,
    /// Rows under its newest signed head.
    pub rows: AtomicU64,
    pub joined: AtomicBool,
    /// What its readers see, as in `node::core`.
    pub view: ArcSwap<View>,
    /// When it knew what to copy, had all of it, and had joined; and what it copied.
    pub join: Mutex<Option<([Instant; 3], SyncProgress)>>,
    pub roots: Mutex<BTreeMap<u64, Digest>>,
}

pub struct Node {
    me: ReplicaId,
    replica: Replica,
    store: RocksStore,
    todo: Todo,
    links: Links,
    shown: Arc<Shown>,
    server: Option<(u64, StateServer<RocksReader>)>,
    checker: Option<StateTree>,
    restart: Restart,
    copied: Option<SyncProgress>,
    /// When the manifest of what is copied came.
    listed: Option<Instant>,
    /// Since when all was copied and is being read back.
    adopting: Option<(Instant, Preparing)>,
}

/// Starts the replica of `home` on a thread.
pub fn start(
    home: &std::path::Path,
    links: &Links,
    shown: &Arc<Shown>,
) -> anyhow::Result<JoinHandle<anyhow::Result<()>>> {
    let config = ReplicaConfig::read(&home.join("replica.toml"))?;
    let secrets = SecretBundle::read(&home.join("secrets.key"))?;
    let mut store = RocksStore::open_any(&config.data)?;
    let genesis = Arc::new(Genesis::from_bytes(&store.genesis()?)?);
    let me = config.id;
    let restart: Restart =
        Arc::new(move |store, _| recover(&config, &secrets, Conduct::default(), &genesis, store, &mut |_| {}));
    let (inputs, received) = sync_channel(CORE_INPUTS);
    let (replica, effects) = restart(&mut store, &mut |_| {})?;
    let (links, shown) = (Arc::clone(links), Arc::clone(shown));
    shown.view.store(Arc::new(replica.view()));
    let mut node = Node {
        me,
        replica,
        store,
        todo: Todo::default(),
        links,
        shown,
        server: None,
        checker: None,
        restart,
        copied: None,
        listed: None,
        adopting: None,
    };
    let thread = std::thread::Builder::new().name(format!("replica-{}", me.0)).spawn(move || {
        node.connect(inputs);
        node.perform(effects)?;
        node.run(&received)
    })?;
    Ok(thread)
}

impl Node {
    /// Everybody hears of us, and we of everybody.
    fn connect(&mut self, inputs: SyncSender<Input>) {
        let mut links = self.links.write().expect("no panic while the lock is held");
        for (peer, link) in links.iter() {
            let _ = link.try_send(Input::Connected(self.me));
            let _ = inputs.try_send(Input::Connected(*peer));
        }
        links.insert(self.me, inputs);
    }

    fn run(mut self, inputs: &Receiver<Input>) -> anyhow::Result<()> {
        let mut last_retry = Instant::now();
        loop {
            let first = match inputs.recv_timeout(RETRY_INTERVAL) {
                Ok(input) => Some(input),
                Err(RecvTimeoutError::Timeout) => None,
                Err(RecvTimeoutError::Disconnected) => return Ok(()),
            };
            for input in first.into_iter().chain(inputs.try_iter().take(CORE_BATCH)) {
                if !self.take(input)? {
                    return self.sync();
                }
            }
            if last_retry.elapsed() >= RETRY_INTERVAL {
                last_retry = Instant::now();
                let effects = self.replica.retry();
                self.perform(effects)?;
            }
            self.look_for_successor()?;
            loop {
                let mut fresh = [0; 32];
                OsRng.fill_bytes(&mut fresh);
                let effects = self.replica.advance(local_time(), &fresh);
                if effects.is_empty() {
                    break;
                }
                self.perform(effects)?;
            }
            self.flush()?;
            let progress = self.replica.machine().progress();
            self.shown.position.store(progress.position, Ordering::Relaxed);
            let rows = self.replica.head().map_or(0, |signed| signed.head.rows);
            self.shown.rows.store(rows, Ordering::Relaxed);
            self.copied = self.replica.sync_progress().or(self.copied);
            if self.copied.is_some_and(|copied| copied.total > 0) {
                self.listed.get_or_insert_with(Instant::now);
            }
        }
    }

    fn take(&mut self, input: Input) -> anyhow::Result<bool> {
        let effects = match input {
            Input::Message(from, message) => self.replica.receive(from, message),
            Input::Connected(peer) => self.replica.connected(peer),
            Input::Submit(submission) => {
                self.replica.submit(&submission).map_err(|refusal| anyhow::anyhow!("{refusal:?}"))?;
                Vec::new()
            }
            Input::Compare => {
                self.flush()?;
                self.checker = Some(tree_of(&self.store)?);
                Vec::new()
            }
            Input::Stop => return Ok(false),
        };
        self.perform(effects)?;
        Ok(true)
    }

    /// Goes on as the replica that was made from the copied state, once it is ready.
    fn look_for_successor(&mut self) -> anyhow::Result<()> {
        let Some((whole, preparing)) = &self.adopting else { return Ok(()) };
        let (whole, Some(prepared)) = (*whole, preparing.outcome()) else { return Ok(()) };
        self.adopting = None;
        let started = prepared?.install(&mut self.store)?;
        self.take_over(started, self.peers())?;
        self.publish(true)?;
        let times = [self.listed.unwrap_or(whole), whole, Instant::now()];
        *self.shown.join.lock().expect("as above") = self.copied.map(|copied| (times, copied));
        self.shown.joined.store(true, Ordering::Relaxed);
        Ok(())
    }

    fn peers(&self) -> ReplicaSet {
        self.links.read().expect("as above").keys().copied().filter(|peer| *peer != self.me).collect()
    }

    /// The root after the commit that wrote these rows.
    fn check(&mut self, rows: &[Row]) {
        let Some(tree) = self.checker.as_mut().filter(|_| !rows.is_empty()) else { return };
        rows.iter().for_each(|row| tree.apply(row));
        let height = torrens_registry::protocol::progress::Progress::in_rows(rows).map(|progress| progress.height);
        if let Some(height) = height {
            self.shown.roots.lock().expect("as above").insert(height, tree.root());
        }
    }
}

impl Shell for Node {
    type Store = RocksStore;
    type Error = anyhow::Error;

    fn replica(&mut self) -> &mut Replica {
        &mut self.replica
    }

    fn store(&mut self) -> &mut RocksStore {
        &mut self.store
    }

    fn todo(&mut self) -> &mut Todo {
        &mut self.todo
    }

    fn next_effect(&mut self) -> Option<Effect> {
        let effect = self.todo.effects.pop_front();
        if let Some(Effect::Write(batch)) = &effect {
            self.check(&batch.rows);
        }
        effect
    }

    /// A link takes what fits; what does not is asked for again.
    fn send(&mut self, to: ReplicaId, message: PeerMessage) -> anyhow::Result<()> {
        let message = PeerMessage::decode(&message.encode()?)?;
        if let Some(link) = self.links.read().expect("as above").get(&to) {
            let _ = link.try_send(Input::Message(self.me, message));
        }
        Ok(())
    }

    fn broadcast(&mut self, message: PeerMessage) -> anyhow::Result<()> {
        self.peers().iter().try_for_each(|peer| self.send(peer, message.clone()))
    }

    fn serve_state(&mut self, to: ReplicaId, height: u64, part: StatePart) -> anyhow::Result<()> {
        if self.server.as_ref().is_none_or(|(open, _)| *open < height) {
            let server = self.store.copy(height)?.map(StateServer::new).transpose()?;
            self.server = server.map(|server| (height, server));
        }
        let server = self.server.as_ref().filter(|(open, _)| *open == height).map(|(_, server)| server);
        let answer = sync::answer(server, height, part)?;
        self.send(to, answer)
    }

    fn release_copies(&mut self, below: u64) -> anyhow::Result<()> {
        let in_use = self.server.as_ref().map_or(u64::MAX, |(height, _)| *height);
        Ok(self.store.release_copies(below.min(in_use))?)
    }

    fn publish(&mut self, zones: bool) -> anyhow::Result<()> {
        if zones {
            self.shown.view.store(Arc::new(self.replica.view()));
        }
        Ok(())
    }

    fn adopt(&mut self) -> anyhow::Result<()> {
        let preparing = Preparing::begin(self.store.detach_staged()?, &self.restart)?;
        self.adopting = Some((Instant::now(), preparing));
        Ok(())
    }

    fn diverged(&mut self, ours: Head, theirs: Head) -> anyhow::Result<()> {
        anyhow::bail!("state diverged: local {ours:?}, signed {theirs:?}")
    }

    fn outdated(&mut self, rules: u16) -> anyhow::Result<()> {
        anyhow::bail!("unsupported protocol version {rules}")
    }

    fn fault(&mut self, culprit: ReplicaId, what: &str) -> anyhow::Result<()> {
        anyhow::bail!("{culprit} was reported as faulty: {what}")
    }

    fn not_voted_for(&mut self, error: NotVotedFor) -> anyhow::Result<()> {
        anyhow::bail!("unexpected zone transfer error: {error}")
    }
}

/// Time to wait for what has to come.
pub const PATIENCE: Duration = Duration::from_secs(600);
