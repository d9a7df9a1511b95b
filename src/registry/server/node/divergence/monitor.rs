//! The thread that exchanges summaries with the peers, and applies the verdict.

use std::collections::BTreeMap;
use std::io;
use std::mem::take;
use std::path::PathBuf;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::{self, JoinHandle};
use std::time::Instant;

use arc_swap::ArcSwap;
use tokio::sync::watch;

use super::gate::Gate;
use super::history::{Committees, History, Summary};
use super::tally::{Members, Tally};
use super::wire::{self, Answer, Message, Nonce};
use super::{Verdict, save};
use crate::limits::{HISTORY_MESSAGE_WAIT, HISTORY_MESSAGES_PER_POLL, HISTORY_POLL, RETRY_INTERVAL};
use crate::node::members::membership::Active;
use crate::node::monitor::jobs::Jobs;
use torrens_core::committee::{Committee, ReplicaId};
use torrens_dns::ViewHandle;
use torrens_link::peer::{MeshHandle, PeerEvent, Sink, Slot};
use torrens_runtime::core_thread::fresh_randomness;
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
            PeerEvent::Message { message: wire::PROBE, .. } => true,
            PeerEvent::Message { from, message, slot } if wire::is_comparison(&message) => {
                sender.send(Event::Message(from, message, slot, Instant::now())).is_ok()
            }
            PeerEvent::Message { from, message, slot } => {
                let admitted = gate.lock().admit(from, message, slot);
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
        let mut monitor = Monitor {
            saved: parts.jobs.divergence.verdict(),
            logged: Verdict::Consistent,
            parts,
            reader,
            mesh,
            core,
            gate,
            instance: fresh_randomness(),
            history: History::default(),
            tally: Tally::default(),
            examined: BTreeMap::new(),
        };
        monitor.judge();
        let thread = thread::Builder::new().name("divergence".into()).spawn(move || monitor.run(&events))?;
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

struct Monitor {
    parts: Parts,
    reader: Arc<ArcSwap<RocksReader>>,
    mesh: MeshHandle,
    core: Sink,
    gate: SharedGate,
    instance: Nonce,
    history: History,
    tally: Tally,
    /// The number of messages of each peer during this poll.
    examined: BTreeMap<ReplicaId, u32>,
    logged: Verdict,
    saved: Verdict,
}

impl Monitor {
    fn run(&mut self, events: &Receiver<Event>) {
        let mut polled: Option<Instant> = None;
        loop {
            if polled.is_none_or(|polled| polled.elapsed() >= HISTORY_POLL) || self.tally.nonce().is_none() {
                polled = Some(Instant::now());
                self.poll();
            }
            match events.recv_timeout(RETRY_INTERVAL) {
                Ok(Event::Message(.., received)) if received.elapsed() > HISTORY_MESSAGE_WAIT => {}
                Ok(Event::Message(from, message, _slot, _)) if self.has_budget(from) => self.receive(from, &message),
                Ok(Event::Connected(peer)) if self.has_budget(peer) => self.ask(peer),
                Ok(Event::Stop) | Err(RecvTimeoutError::Disconnected) => return,
                Ok(_) => continue,
                // This samples the state roots faster than they become due.
                Err(RecvTimeoutError::Timeout) => drop(self.history.sample(&**self.reader.load())),
            }
            self.judge();
        }
    }

    fn poll(&mut self) {
        self.examined.clear();
        self.tally.begin_poll(fresh_randomness());
        self.mesh.connected().iter().for_each(|peer| self.ask(peer));
    }

    fn has_budget(&mut self, peer: ReplicaId) -> bool {
        let count = self.examined.entry(peer).or_default();
        *count = count.saturating_add(1);
        *count <= HISTORY_MESSAGES_PER_POLL
    }

    fn summarize(&mut self) -> anyhow::Result<Summary> {
        self.history.summarize(&**self.reader.load())
    }

    fn ask(&mut self, peer: ReplicaId) {
        // A replica with a damaged database needs its peers' messages to repair it.
        let Ok(summary) = self.summarize() else { return self.compared(peer, false) };
        let Some(nonce) = self.tally.nonce() else { return };
        self.send(peer, &Message { nonce, summary, answer: None }.encode());
        self.send(peer, &wire::PROBE);
    }

    fn receive(&mut self, from: ReplicaId, message: &PeerMessage) {
        // The peer has refused, or uses the format of a later release.
        let Some(Message { nonce, summary: theirs, answer }) = Message::decode(message) else {
            return self.compared(from, false);
        };
        let (members, store) = (self.members(), self.reader.load_full());
        let Ok(ours) = self.history.summarize(&*store) else { return self.send(from, &wire::REFUSAL) };
        let active = Arc::clone(&self.parts.configurations.borrow());
        let committees = Committees::new(&self.parts.founders, Some(&active.configuration));
        // The scrubber and the core thread report a damaged database.
        let conflicts = self.history.contradicts(&*store, committees, &ours, &theirs).unwrap_or(false);
        if let Some(mut answer) = answer {
            answer.conflicts |= conflicts;
            let is_ahead = theirs.progress.height > ours.progress.height;
            if let Some(conflicts) = self.tally.record(from, nonce, answer, is_ahead) {
                self.compared(from, conflicts);
            }
        } else {
            let answer = Answer { instance: self.instance, conflicts, has_quorum: self.tally.has_quorum(&members) };
            self.send(from, &Message { nonce, summary: ours, answer: Some(answer) }.encode());
        }
    }

    fn send(&self, to: ReplicaId, message: &PeerMessage) {
        // The peer may have left the cluster.
        let _ = self.mesh.send(to, message);
    }

    fn compared(&self, from: ReplicaId, conflicts: bool) {
        let released = self.gate.lock().compared(from, conflicts);
        for (message, slot) in released {
            (self.core)(PeerEvent::Message { from, message, slot });
        }
    }

    fn members(&self) -> Members {
        let active = self.parts.configurations.borrow();
        Members {
            committee: active.configuration.committee.as_ref().unwrap_or(&self.parts.founders).clone(),
            peers: active.configuration.members.iter().map(|member| member.peer_id).collect(),
            me: self.parts.me,
        }
    }

    /// Updates the verdict, and applies it.
    fn judge(&mut self) {
        let (members, mesh, Parts { jobs, view, data, .. }) = (self.members(), &self.mesh, &self.parts);
        let mut state = jobs.divergence.state();
        if take(&mut state.is_reloaded) {
            (self.instance, self.history, self.tally) = (fresh_randomness(), History::default(), Tally::default());
        }
        if take(&mut state.has_new_conflict) {
            self.tally.expire();
        }
        let verdict = self.tally.verdict(&members, state.verdict);
        state.verdict = verdict;
        state.dissenters =
            self.tally.dissenters(&members).iter().map(|seat| mesh.label(members.peers[seat.index()])).collect();
        drop(state);

        if verdict == Verdict::Diverged && !view.load().withheld {
            view.store(Arc::new(View::withheld()));
        }
        if verdict != self.saved {
            match save(data, verdict) {
                Ok(()) => self.saved = verdict,
                Err(error) if verdict != self.logged => {
                    tracing::warn!(%error, "cannot record the divergence; retrying")
                }
                Err(_) => {}
            }
        }
        if std::mem::replace(&mut self.logged, verdict) != verdict {
            match jobs.divergence.why_not_ready() {
                Some(why) => tracing::error!("{why}"),
                None => tracing::info!("a quorum shares this replica's commit history again"),
            }
        }
    }
}
