//! The thread that exchanges summaries with the peers, and applies the verdict.

use std::io;
use std::mem::take;
use std::path::PathBuf;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::{self, JoinHandle};
use std::time::Instant;

use arc_swap::ArcSwap;
use tokio::sync::watch;

use super::{Verdict, save};
use crate::limits::{HISTORY_MESSAGE_WAIT, HISTORY_POLL, RETRY_INTERVAL};
use crate::node::members::membership::Active;
use crate::node::monitor::jobs::Jobs;
use torrens_core::committee::{Committee, ReplicaId};
use torrens_dns::ViewHandle;
use torrens_link::peer::{MeshHandle, PeerEvent, Sink, Slot};
use torrens_machine::internal::divergence::{Committees, Gate, Members, Monitor, PROBE, Reaction, is_comparison};
use torrens_machine::storage::recovery::stored_progress;
use torrens_runtime::core_thread::fresh_randomness;
use torrens_runtime::internal::catch_panic;
use torrens_state::message::PeerMessage;
use torrens_store::rocks::RocksReader;
use torrens_zone::view::View;

/// What a monitor needs besides a database and links.
#[derive(Clone)]
pub(crate) struct Parts {
    /// The peer id.
    pub me: ReplicaId,
    /// The committee of epoch 0.
    pub founders: Committee,
    pub configurations: watch::Receiver<Arc<Active>>,
    /// The directory of the database.
    pub data: PathBuf,
    pub view: ViewHandle,
    pub jobs: Arc<Jobs>,
}

enum Event {
    /// The slots of the links bound the queue.
    Message(ReplicaId, PeerMessage, Slot, Instant),
    Connected(ReplicaId),
    Stop,
}

#[derive(Clone, Default)]
struct SharedGate(Arc<Mutex<Gate<Slot>>>);

impl SharedGate {
    fn lock(&self) -> MutexGuard<'_, Gate<Slot>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The monitor's queue, which the links fill before it starts.
pub(crate) struct Inbox {
    sender: Sender<Event>,
    events: Receiver<Event>,
    gate: SharedGate,
    core: Sink,
}

impl Inbox {
    /// Also returns the sink for the links, which passes all other events on to `core`.
    pub fn new(core: Sink) -> (Self, Sink) {
        let ((sender, events), gate) = (channel(), SharedGate::default());
        let inbox = Self { sender: sender.clone(), events, gate: gate.clone(), core: Arc::clone(&core) };
        let sink = move |event| match event {
            PeerEvent::Message { message: PROBE, .. } => true,
            PeerEvent::Message { from, message, slot } if is_comparison(&message) => {
                sender.send(Event::Message(from, message, slot, Instant::now())).is_ok()
            }
            PeerEvent::Message { from, message, slot } => {
                let admitted = catch_panic(|| gate.lock().admit(from, message, slot)).unwrap_or_default();
                admitted.is_none_or(|(message, slot)| core(PeerEvent::Message { from, message, slot }))
            }
            PeerEvent::Connected(peer) => {
                gate.lock().reset(peer);
                sender.send(Event::Connected(peer)).is_ok() && core(event)
            }
            PeerEvent::Disconnected(peer) => {
                gate.lock().reset(peer);
                core(event)
            }
        };
        (inbox, Arc::new(sink))
    }

    /// Runs the monitor until the result is dropped.
    pub fn start(self, parts: Parts, reader: Arc<ArcSwap<RocksReader>>, mesh: MeshHandle) -> io::Result<Running> {
        let Self { sender, events, gate, core } = self;
        let mut worker = Worker {
            saved: parts.jobs.divergence.verdict(),
            logged: (Verdict::Consistent, false),
            parts,
            reader,
            mesh,
            core,
            gate,
            monitor: Monitor::new(fresh_randomness()),
        };
        worker.judge();
        let thread = thread::Builder::new().name("divergence".into()).spawn(move || worker.run(&events))?;
        Ok(Running { sender, thread: Some(thread) })
    }
}

pub(crate) struct Running {
    sender: Sender<Event>,
    thread: Option<JoinHandle<()>>,
}

impl Drop for Running {
    fn drop(&mut self) {
        let _ = self.sender.send(Event::Stop);
        // The thread may close a database, which crashes RocksDB if the process is already exiting.
        if self.thread.take().is_some_and(|thread| thread.join().is_err()) {
            tracing::error!("the divergence thread panicked");
        }
    }
}

struct Worker {
    parts: Parts,
    reader: Arc<ArcSwap<RocksReader>>,
    mesh: MeshHandle,
    core: Sink,
    gate: SharedGate,
    monitor: Monitor,
    /// The last logged verdict, and whether the zones were hidden.
    logged: (Verdict, bool),
    saved: Verdict,
}

impl Worker {
    /// A panic must not end this thread, because the links and the gate depend on it. The panic hook logs it.
    fn run(&mut self, events: &Receiver<Event>) {
        let mut polled: Option<Instant> = None;
        loop {
            if polled.is_none_or(|polled| polled.elapsed() >= HISTORY_POLL) || self.monitor.tally.nonce().is_none() {
                polled = Some(Instant::now());
                self.monitor.begin_poll(fresh_randomness());
                for peer in self.mesh.connected().iter() {
                    if catch_panic(|| self.monitor.needs_query(&**self.reader.load(), peer)).unwrap_or(true) {
                        self.exchange(peer, None);
                    }
                }
            }
            match events.recv_timeout(RETRY_INTERVAL) {
                Ok(Event::Message(.., received)) if received.elapsed() > HISTORY_MESSAGE_WAIT => {}
                Ok(Event::Message(from, message, _slot, _)) => self.exchange(from, Some(&message)),
                Ok(Event::Connected(peer)) => self.exchange(peer, None),
                Ok(Event::Stop) | Err(RecvTimeoutError::Disconnected) => return,
                // This samples the state roots faster than they become due.
                Err(RecvTimeoutError::Timeout) => {
                    drop(catch_panic(|| self.monitor.history.sample(&**self.reader.load())))
                }
            }
            drop(catch_panic(|| self.judge()));
        }
    }

    /// Handles a peer's message, or without one queries the peer.
    fn exchange(&mut self, peer: ReplicaId, message: Option<&PeerMessage>) {
        let (store, active) = (self.reader.load_full(), Arc::clone(&self.parts.configurations.borrow()));
        let (members, committees) =
            (self.members(), Committees::new(&self.parts.founders, Some(&active.configuration)));
        // The monitor is kept after a panic. Otherwise one peer could erase the answers of the others.
        let reaction = catch_panic(|| match message {
            Some(message) => self.monitor.receive(&*store, &members, committees, peer, message),
            None => self.monitor.ask(&*store, peer),
        });
        let Reaction { send, conflicts } = reaction.unwrap_or_else(|_| Reaction::unable());
        // The peer may have left the cluster.
        send.iter().for_each(|message| drop(self.mesh.send(peer, message)));
        let released = conflicts.map(|conflicts| self.gate.lock().compared(peer, conflicts));
        for (message, slot) in released.unwrap_or_default() {
            (self.core)(PeerEvent::Message { from: peer, message, slot });
        }
    }

    fn members(&self) -> Members {
        Members::new(self.parts.me, &self.parts.founders, &self.parts.configurations.borrow().configuration)
    }

    /// Updates the verdict, and applies it.
    fn judge(&mut self) {
        let (members, mesh, Parts { jobs, view, data, .. }) = (self.members(), &self.mesh, &self.parts);
        let recovery_epoch = self.parts.configurations.borrow().configuration.recovery_epoch();
        let progress = stored_progress(&**self.reader.load());
        let mut state = jobs.divergence.state();
        if let Ok(progress) = progress {
            state.note_progress(progress.round, recovery_epoch);
        }
        if take(&mut state.is_reloaded) {
            self.monitor = Monitor::new(fresh_randomness());
        }
        if take(&mut state.has_new_conflict) {
            self.monitor.tally.expire();
        }
        let verdict =
            if state.is_superseded { Verdict::Diverged } else { self.monitor.tally.verdict(&members, state.verdict) };
        state.verdict = verdict;
        state.dissenters = self
            .monitor
            .tally
            .dissenters(&members)
            .iter()
            .map(|seat| mesh.label(members.peers[seat.index()]))
            .collect();
        let must_hide = state.must_hide_zones();
        drop(state);

        if must_hide && !view.load().withheld {
            view.store(Arc::new(View::withheld()));
        }
        if verdict != self.saved {
            match save(data, verdict) {
                Ok(()) => self.saved = verdict,
                Err(error) if verdict != self.logged.0 => {
                    tracing::warn!(%error, "cannot record the divergence; retrying")
                }
                Err(_) => {}
            }
        }
        if std::mem::replace(&mut self.logged, (verdict, must_hide)) != (verdict, must_hide) {
            match jobs.divergence.why_not_ready() {
                Some(why) => tracing::error!("{why}"),
                None => tracing::info!("a quorum shares this replica's commit history again"),
            }
        }
    }
}
