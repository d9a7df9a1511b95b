//! The core thread, which owns a replica and its database.
//!
//! Each *turn* feeds a batch of inputs to the replica, proposes the blocks that are due, and publishes the new state.
//! Effects are carried out in the order that [`Shell`] specifies. A [`Process`] adds what is specific to a service.
//!
//! | Event | Response |
//! |---|---|
//! | State sync completes | Another thread loads the new state. The old replica answers peers until it is replaced. |
//! | A reader finds damaged rows | The replica syncs the state from its peers, and keeps serving the one in memory. |
//! | A write finds damage | The replica quarantines its database, restarts without a state, and syncs. |
//! | The disk is full | The thread pauses until there is space, and then recovers from the disk as after a crash. |
//! | A panic, or an intact state does not load | The thread pauses likewise, and reloads with back-off. |
//! | The process reports a conflicting history | The thread pauses until the conflict is over. |
//! | Any other store error | The thread ends, because the contents of the disk are unknown. |

mod error;
mod halting;
mod handle;
mod paused;
mod process;
mod pruning;
mod quarantine;
mod recovery;
mod shell;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::sync::mpsc::{Receiver, RecvTimeoutError, TryRecvError};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use arc_swap::ArcSwap;
use rand_core::{OsRng, RngCore};

pub use self::error::{CoreError, LaunchError};
use self::halting::{Halting, Interruption};
pub use self::handle::{CoreHandle, Input, Stop};
use self::paused::Pause;
pub use self::process::{CoreResult, Interceptor, Launcher, Process, Started};
pub use self::quarantine::launch_or_discard;
use self::recovery::Adoption;
use crate::block_service::BlockService;
use crate::impersonation::Alarm;
use crate::limits::{
    CORE_BATCH, DISK_RETRY, FLUSH_INTERVAL, HISTORY_INDEX_TICKS, IDLE_TICKS, PRESIGNING_ROUND_DISTANCE, RETRY_INTERVAL,
};
use crate::pace::Pace;
use crate::retention::Retention;
use crate::scrub::Scrubber;
use crate::shares::ShareDirectory;
use crate::state_service::StateService;
use crate::takeover::Preparing;
use crate::workers::Workers;
use torrens_core::committee::ReplicaId;
use torrens_core::throttle::Limit;
use torrens_core::time::Timestamp;
use torrens_driver::internal::{leave_pruning_to_shell, state_tree};
use torrens_driver::shell::{Shell, Todo, defaults};
use torrens_driver::{Effect, Effects, Host, Replica};
use torrens_link::peer::{MeshHandle, PeerEvent, Slot};
use torrens_state::Machine;
use torrens_store::internal::{HistoryIndexer, Quarantined};
use torrens_store::rocks::{RocksReader, RocksStore};
use torrens_store::{Batch, Local, StoreError};
use torrens_threshold::ShareEntry;
use torrens_threshold::internal::Jobs;

/// What a [`CoreThread`] is built from.
pub struct Parts<P: Process> {
    pub process: P,
    pub replica: Replica<P::Host>,
    pub store: RocksStore,
    /// The view of `store` that other threads read. The core thread replaces it whenever it replaces the store.
    pub reader: Arc<ArcSwap<RocksReader>>,
    pub launcher: Launcher<P>,
    pub shares: ShareDirectory,
    pub mesh: MeshHandle,
    pub states: StateService,
    pub handle: CoreHandle<P::Request>,
    /// The pause between two steps of the scrubber. `None` disables scrubbing.
    pub scrub_pause: Option<Duration>,
    pub interceptor: Option<Box<dyn Interceptor<P::Host>>>,
}

/// A replica with its database and links. [`Self::run`] occupies the calling thread.
pub struct CoreThread<P: Process> {
    pub replica: Replica<P::Host>,
    pub shares: ShareDirectory,
    pub mesh: MeshHandle,
    pub handle: CoreHandle<P::Request>,
    todo: Todo<Effect<<P::Host as Host>::Notice>>,
    interceptor: Option<Box<dyn Interceptor<P::Host>>>,
    pace: Pace,
    alarm: Alarm,
    last_tick: Instant,
    last_flush: Instant,
    ticks: u64,
    /// The height at the last tick, and the tick that first saw it.
    idle_since: (u64, u64),
    /// Since when a change has waited to be published, and whether it includes new signatures.
    unpublished: Option<(Instant, bool)>,
    /// The message slots of peers that are over budget. A peer without slots is not read from.
    withheld_slots: Vec<(ReplicaId, Slot)>,
    /// The number of faults of each peer.
    faults: BTreeMap<ReplicaId, u64>,
    /// The RSA signature share that another thread is computing.
    computing: Option<Receiver<Option<ShareEntry>>>,
    workers: Workers,
    /// The synced state that another thread is loading.
    adopting: Option<Adoption<P>>,
    /// The threads that still use the data directory.
    background: Vec<JoinHandle<()>>,
    pause: Option<Pause>,
    halting: Halting,
    quarantined: Vec<Quarantined>,
    scrub_pause: Option<Duration>,
    indexer: HistoryIndexer,
    retention: Retention,
    /// The consensus time at which the retention was last applied.
    last_pruning: Timestamp,
    // These are dropped in order: the database's readers, the database, and what may hold the lock on its directory.
    states: StateService,
    blocks: BlockService,
    reader: Arc<ArcSwap<RocksReader>>,
    store: RocksStore,
    launcher: Launcher<P>,
    pub process: P,
}

impl<P: Process> CoreThread<P>
where
    Started<P::Host>: Send,
{
    pub fn new(mut parts: Parts<P>) -> std::io::Result<Self> {
        leave_pruning_to_shell(&mut parts.replica);
        Ok(Self {
            blocks: BlockService::start(Arc::clone(&parts.reader), parts.mesh.clone())?,
            replica: parts.replica,
            alarm: Alarm::new(parts.shares.home()),
            shares: parts.shares,
            mesh: parts.mesh,
            handle: parts.handle,
            todo: Todo::default(),
            interceptor: parts.interceptor,
            pace: Pace::default(),
            last_tick: Instant::now(),
            last_flush: Instant::now(),
            ticks: 0,
            idle_since: (0, 0),
            unpublished: None,
            withheld_slots: Vec::new(),
            faults: BTreeMap::new(),
            computing: None,
            workers: Workers::default(),
            adopting: None,
            background: Vec::new(),
            pause: None,
            halting: Halting::default(),
            quarantined: quarantine::list(&parts.store),
            scrub_pause: parts.scrub_pause,
            indexer: HistoryIndexer::default(),
            retention: Retention::default(),
            last_pruning: Timestamp(0),
            states: parts.states,
            reader: parts.reader,
            store: parts.store,
            launcher: parts.launcher,
            process: parts.process,
        })
    }

    /// Carries out the replica's first `effects`, and runs until [`CoreHandle::stop`] or an error that it cannot recover from.
    pub fn run(&mut self, effects: Effects<P::Host>, inputs: Receiver<Input<P::Request>>) -> CoreResult<P> {
        let scrub = |pause| Scrubber::start(Arc::clone(&self.reader), self.handle.inputs.clone(), pause);
        let scrubber = self.scrub_pause.map(scrub).transpose().map_err(CoreError::Thread)?;
        // Dropped in this order, because the scrubber may be waiting for room in the queue.
        let (inputs, _scrubber) = &(inputs, scrubber);

        let mut turn = self.guarded(|core| {
            core.store.check_space()?;
            core.perform(effects).map(|()| true)
        });
        loop {
            turn = match turn {
                Ok(true) if self.process.is_in_conflict() => self.guarded(|core| {
                    core.sync()?;
                    core.pause_and_reload(Pause::Conflict, RETRY_INTERVAL, inputs)
                }),
                Ok(true) => self.guarded(|core| core.turn(inputs)),
                Ok(false) if self.is_paused() || self.handle.stop_request() == Some(Stop::Kill) => return Ok(()),
                // The store then marks all writes as durable, so anything that is missing at the next start was damaged.
                Ok(false) => return self.sync(),
                Err(Interruption::Fault(cause)) => self.guarded(|core| core.halt(&cause, inputs)),
                Err(Interruption::Error(error)) if error.is_disk_full() => {
                    self.guarded(|core| core.pause_and_reload(Pause::DiskFull, DISK_RETRY, inputs))
                }
                Err(Interruption::Error(CoreError::Store(error @ StoreError::Corrupt { .. }))) if !self.is_paused() => {
                    self.guarded(|core| core.restart_without_state(&error).map(|()| true))
                }
                Err(Interruption::Error(CoreError::Diverged { ours, theirs })) if P::PAUSES_ON_DIVERGENCE => {
                    tracing::error!(height = ours.height, ours = %ours.root, theirs = %theirs.root, "conflicting state roots");
                    self.guarded(|core| core.pause_and_reload(Pause::Conflict, RETRY_INTERVAL, inputs))
                }
                Err(Interruption::Error(error)) => return Err(error),
            };
        }
    }

    /// Closes the database, after waiting for the threads that load or delete another generation of it. Merely dropping
    /// the core thread leaves those running.
    pub fn close(mut self) {
        drop(self.adopting.take().and_then(Preparing::wait));
        for thread in std::mem::take(&mut self.background) {
            // A panic has been logged, and the next start deletes the files.
            let _ = thread.join();
        }
    }

    /// Whether the thread is waiting for disk space, or to reload after a fault.
    pub fn is_paused(&self) -> bool {
        self.pause.is_some()
    }

    /// Unstable: whether the thread is waiting for disk space.
    #[doc(hidden)]
    pub fn is_disk_full(&self) -> bool {
        self.pause == Some(Pause::DiskFull)
    }

    /// Waits for inputs, and does what is due. Returns whether to continue.
    fn turn(&mut self, inputs: &Receiver<Input<P::Request>>) -> CoreResult<P, bool> {
        let first = match inputs.recv_timeout(self.block_delay().unwrap_or(RETRY_INTERVAL)) {
            Ok(input) => Some(input),
            Err(RecvTimeoutError::Timeout) => None,
            Err(RecvTimeoutError::Disconnected) => return Ok(false),
        };
        self.handle.steps.fetch_add(1, Ordering::Relaxed);
        P::begin_turn(self);
        for input in first.into_iter().chain(inputs.try_iter().take(CORE_BATCH)) {
            if self.handle.stop_request().is_some() {
                return Ok(false);
            }
            self.take(input)?;
        }
        if self.last_tick.elapsed() >= RETRY_INTERVAL {
            self.tick()?;
        }
        self.poll_adoption()?;
        self.take_computed()?;
        self.advance()?;
        self.publish_changes()?;
        P::end_turn(self)?;
        if self.last_flush.elapsed() >= FLUSH_INTERVAL {
            self.last_flush = Instant::now();
            self.flush()?;
        }
        Ok(true)
    }

    fn take(&mut self, input: Input<P::Request>) -> CoreResult<P> {
        self.handle.steps.fetch_add(1, Ordering::Relaxed);
        let effects = match input {
            Input::Peer(PeerEvent::Message { from, message, slot }) => {
                if self.interceptor.as_mut().is_some_and(|interceptor| interceptor.receive(from, &message)) {
                    return Ok(());
                }
                let effects = self.replica.receive(from, message);
                if self.replica.is_tired_of(from) {
                    self.withheld_slots.push((from, slot));
                    Limit::PeerBudget.count_rejection();
                }
                effects
            }
            Input::Peer(PeerEvent::Connected(peer)) => {
                tracing::info!(peer = self.mesh.label(peer), "link up");
                P::connected(self, peer)
            }
            Input::Peer(PeerEvent::Disconnected(peer)) => {
                tracing::info!(peer = self.mesh.label(peer), "link down");
                Vec::new()
            }
            Input::Request(request) => return P::handle(self, request),
            Input::Damaged(error) => self.repair(&error)?,
            Input::Wake => Vec::new(),
        };
        self.perform(effects)
    }

    fn tick(&mut self) -> CoreResult<P> {
        self.last_tick = Instant::now();
        self.store.check_space()?;
        self.handle.set_impersonated(self.alarm.tick());
        for (peer, key) in self.replica.take_recovery_answers() {
            tracing::warn!(
                peer = self.mesh.label(peer),
                "answered a request to recover a share of {key}. This is expected if that member missed an epoch \
                 change or lost shares; otherwise its keys may be stolen"
            );
        }
        if let Some(interceptor) = &mut self.interceptor {
            interceptor.tick(self.replica.machine(), &self.mesh);
        }
        let effects = self.replica.retry();
        self.withheld_slots.retain(|(peer, _)| self.replica.is_tired_of(*peer));
        self.perform(effects)?;
        let has_tree = self.replica.sync_progress().is_none() && !self.replica.needs_reload();
        if self.ticks.is_multiple_of(HISTORY_INDEX_TICKS) && has_tree {
            self.index_history();
        }
        self.save_undo_log()?;
        if has_tree && self.is_pruning_due() {
            self.prune_log()?;
        }
        self.ticks += 1;
        self.watch_recovery();
        self.release_quarantined();
        P::tick(self)
    }

    /// Keeps proofs possible across a restart, after more rounds without a new state root than each commit records.
    fn save_undo_log(&mut self) -> CoreResult<P> {
        let height = self.replica.machine().core().progress.height;
        if height != self.idle_since.0 || self.replica.absence().is_some() {
            self.idle_since = (height, self.ticks);
        }
        if self.ticks != self.idle_since.1 + IDLE_TICKS {
            return Ok(());
        }
        let Some(changes) = state_tree(&self.replica).compacted_changes() else { return Ok(()) };
        self.perform(vec![Effect::Write(Batch { local: [(Local::Changes, changes)].into(), ..Batch::default() })])?;
        self.flush()
    }

    fn index_history(&mut self) {
        let Some(index) = self.indexer.due(&self.store, state_tree(&self.replica)) else { return };
        let warn =
            |error: std::io::Error| tracing::warn!(%error, "cannot write the history index; the next start is slower");
        let writer = std::thread::Builder::new().name("index".into()).spawn(move || index.write().unwrap_or_else(warn));
        self.background.retain(|thread| !thread.is_finished());
        self.background.extend(writer.map_err(warn));
    }

    /// Passes a finished RSA signature share to the replica.
    fn take_computed(&mut self) -> CoreResult<P> {
        let share = match self.computing.as_ref().map(Receiver::try_recv) {
            Some(Ok(share)) => share,
            // The thread panicked or never started. It sent no wake-up, but turns continue while signatures are due.
            Some(Err(TryRecvError::Disconnected)) => None,
            Some(Err(TryRecvError::Empty)) | None => return Ok(()),
        };
        self.computing = None;
        let effects = self.replica.computed(share);
        self.perform(effects)
    }

    fn block_delay(&self) -> Option<Duration> {
        let now = Instant::now();
        // Empty rounds would take CPU time from the workers that they wait for.
        let is_presigning = self.workers.are_busy() && self.replica.machine().core().scheduler.awaits_presignatures();
        let for_workers = self.pace.remaining(PRESIGNING_ROUND_DISTANCE, now).filter(|_| is_presigning);
        self.pace.wait(&P::load(&self.replica), now).max(for_workers)
    }

    /// Proposes the blocks that are due. There can be several if the peers are ahead, but the loop ends, because each round
    /// needs blocks from others.
    fn advance(&mut self) -> CoreResult<P> {
        let machine = self.replica.machine();
        self.process.clock().follow(machine.core().progress.agreed_time, P::time_resets(machine));
        while self.block_delay().is_none() {
            let Ok(now) = self.process.clock().confirmed() else {
                self.replica.abstain();
                break;
            };
            let fresh = fresh_randomness();
            self.replica.tend_keys(&mut self.shares, now, &fresh);
            self.handle.set_share_store_failing(self.shares.is_failing());
            self.alarm.check(&mut self.replica, now);
            let mut jobs = Vec::new();
            let effects = self.replica.advance_with(now, &fresh, &mut Jobs::Workers(&mut jobs));
            for job in jobs {
                self.workers.run(job, &self.handle.inputs);
            }
            if effects.is_empty() {
                break;
            }
            self.pace.block_made(Instant::now());
            self.perform(effects)?;
        }
        Ok(())
    }

    /// Publishes the commits since the last call. A new own block has usually taken them to the disk already.
    fn publish_changes(&mut self) -> CoreResult<P> {
        let Some((_, signatures)) = self.unpublished.take() else { return Ok(()) };
        defaults::show(self, signatures)
    }
}

/// Random bytes from the operating system, so that a restored snapshot of this machine gets different ones.
pub fn fresh_randomness() -> [u8; 32] {
    let mut fresh = [0; 32];
    OsRng.fill_bytes(&mut fresh);
    fresh
}
