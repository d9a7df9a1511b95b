//! The queue of events, and the inputs of replicas.

use std::sync::Arc;

use super::shell::{advance, perform, with_shell};
use super::{Faults, Lifecycle, NodeId, Simulator, TICK, World, byzantine, membership};
use crate::check::Violation;
use crate::delays::Micros;
use crate::faults::Incident;
use torrens_core::committee::ReplicaId;
use torrens_driver::shell::Shell;
use torrens_driver::{Effects, Replica};
use torrens_state::message::PeerMessage;
use torrens_threshold::ShareEntry;
use torrens_threshold::internal::Job;

pub(super) enum Event<S: Simulator> {
    /// `link` counts the breaks of the link, which lose the messages in flight.
    Deliver {
        from: NodeId,
        to: NodeId,
        link: u32,
        /// When its last byte leaves the send queue.
        leaves: Micros,
        bytes: Arc<[u8]>,
    },
    /// A timer of one process, which a crash cancels.
    Timer {
        id: NodeId,
        life: u32,
        timer: Timer,
    },
    Start(NodeId),
    Connect(NodeId, NodeId),
    /// A cut between nodes may have ended.
    UpdateLinks,
    Incident(Incident),
    Heal,
    Poll,
    Service(S::Event),
}

pub(super) enum Timer {
    Tick,
    Synced,
    Resume,
    Computed(Option<ShareEntry>),
    Job(Job),
    /// The adversary sends a delayed message.
    Emit(ReplicaId, Arc<[u8]>),
}

pub(super) enum Input<S: Simulator> {
    Message { from: ReplicaId, bytes: Arc<[u8]> },
    Connected(ReplicaId),
    Retry,
    Computed(Option<ShareEntry>),
    Service(S::Input),
}

/// Why a run ended before its script did.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Stop {
    Violation(Violation),
    /// It has reached [`World::max_events`].
    EventLimit,
}

impl Stop {
    pub fn violation(checker: &'static str, what: String) -> Self {
        Self::Violation(Violation { checker, what })
    }
}

impl<S: Simulator> World<S> {
    pub(super) fn push(&mut self, after: Micros, event: Event<S>) {
        self.queue.push(self.now + after, event);
    }

    pub(super) fn set_timer(&mut self, id: NodeId, after: Micros, timer: Timer) {
        let life = self.node(id).life;
        self.push(after, Event::Timer { id, life, timer });
    }

    /// Schedules a call of [`Simulator::on_event`].
    pub fn schedule(&mut self, after: Micros, event: S::Event) {
        self.push(after, Event::Service(event));
    }

    /// Schedules [`Lifecycle::start`].
    pub fn schedule_start(&mut self, after: Micros, id: impl Into<NodeId>) {
        self.push(after, Event::Start(id.into()));
    }

    /// Schedules the incidents, and [`Faults::heal`] if there is a time for it.
    pub fn schedule_faults(&mut self, incidents: Vec<(Micros, Incident)>, heal_after: Option<Micros>) {
        incidents.into_iter().for_each(|(after, incident)| self.push(after, Event::Incident(incident)));
        heal_after.into_iter().for_each(|after| self.push(after, Event::Heal));
    }

    /// Unstable: ends the rate limits, and sends at once what waits behind them. The messages keep their latency and order,
    /// and no link breaks.
    #[doc(hidden)]
    pub fn lift_rate_limits(&mut self) {
        self.net.bandwidth.lift_limits();
        self.net.links.forget_arrivals();
        let events: Vec<_> = std::iter::from_fn(|| self.queue.pop()).collect();
        for ((mut at, _), mut event) in events {
            if let Event::Deliver { from, to, link, leaves, .. } = &mut event
                && self.net.delivers(from.index(), to.index(), *link)
            {
                let wait = std::mem::take(leaves).saturating_sub(self.now);
                at = self.net.links.arrival(from.index(), to.index(), at - wait);
            }
            self.queue.push(at, event);
        }
    }

    /// Whether anything but ticks and polls is scheduled.
    pub fn has_pending_events(&self) -> bool {
        self.queue.events().any(|event| !matches!(event, Event::Poll | Event::Timer { timer: Timer::Tick, .. }))
    }

    /// Whether the run may continue.
    pub fn verdict(&self) -> Result<(), Stop> {
        match &self.violation {
            Some(violation) => Err(Stop::Violation(violation.clone())),
            None if self.events >= self.max_events => Err(Stop::EventLimit),
            None => Ok(()),
        }
    }
}

/// Runs a simulator, and gives inputs to its replicas.
pub trait EventLoop: Simulator {
    /// Handles the next event.
    fn step(&mut self) {
        let world = &mut **self;
        let ((at, number), event) = world.queue.pop().expect("a poll is always scheduled");
        (world.now, world.events) = (at, world.events + 1);
        world.trace.update(&at.to_be_bytes()).update(&number.to_be_bytes());
        match event {
            Event::Deliver { from, to, link, bytes, .. } if world.net.delivers(from.index(), to.index(), link) => {
                world.trace.update(&bytes);
                if self.admits(to, from.peer, &bytes) {
                    self.deliver(to, from.peer, bytes);
                }
            }
            Event::Deliver { .. } => world.count("message lost"),
            Event::Timer { id, life, timer } if world.node(id).life == life => fire(self, id, timer),
            Event::Timer { .. } => {}
            Event::Start(id) => self.start(id),
            Event::Connect(a, b) => {
                world.connecting.remove(&(a, b));
                self.connect(a, b);
            }
            Event::UpdateLinks => world.update_links(),
            Event::Incident(incident) => self.inject(incident),
            Event::Heal => self.heal(),
            Event::Poll => {
                world.push(TICK, Event::Poll);
                world.fetch_memberships();
                membership::share_secrets_between_twins(self);
                self.on_poll();
            }
            Event::Service(event) => self.on_event(event),
        }
    }

    /// Runs until `has_happened`. It is a violation if that takes longer than [`World::patience`].
    fn run_until(&mut self, what: &str, mut has_happened: impl FnMut(&mut Self) -> bool) -> Result<(), Stop> {
        let deadline = self.now + self.patience;
        while self.verdict().is_ok() && !has_happened(self) {
            if self.now > deadline {
                let state = self.describe();
                self.violate("liveness", format!("timed out waiting until {what}\n{state}"));
            }
            self.step();
        }
        self.verdict()
    }

    fn run_for(&mut self, time: Micros) -> Result<(), Stop> {
        let until = self.now + time;
        while self.queue.next_at().is_some_and(|at| at <= until) {
            self.verdict()?;
            self.step();
        }
        self.now = until;
        self.verdict()
    }

    /// Passes an input to [`Simulator::on_input`] once the node is free. It is lost if the node is not running.
    fn input(&mut self, id: impl Into<NodeId>, input: Self::Input) {
        enqueue(self, id.into(), Input::Service(input));
    }

    /// Unstable: passes a peer's encoded message to the node's replica once the node is free.
    #[doc(hidden)]
    fn deliver(&mut self, id: NodeId, from: ReplicaId, bytes: Arc<[u8]>) {
        enqueue(self, id, Input::Message { from, bytes });
    }

    /// Calls the node's replica at once, if it is running. Then performs the effects and creates the blocks that are due.
    fn act(&mut self, id: impl Into<NodeId>, call: impl FnOnce(&mut Replica<Self::Host>) -> Effects<Self::Host>) {
        let id = id.into();
        if let Some(effects) = self.node_mut(id).replica.as_mut().map(call) {
            perform(self, id, effects);
            advance(self, id);
        }
    }

    /// Passes the node's pending writes to its store.
    fn flush(&mut self, id: impl Into<NodeId>) {
        with_shell(self, id.into(), |shell| shell.flush());
    }

    /// The state of each node and of the service.
    fn describe(&self) -> String {
        let nodes = self.nodes.iter().map(|(id, node)| format!("{id}: {}\n", node.describe()));
        nodes.collect::<String>() + &self.describe_service()
    }
}

impl<S: Simulator> EventLoop for S {}

fn fire<S: Simulator>(sim: &mut S, id: NodeId, timer: Timer) {
    match timer {
        Timer::Tick => {
            let now = sim.now;
            sim.set_timer(id, TICK, Timer::Tick);
            let node = sim.node_mut(id);
            if node.takes_backups {
                node.backups.push((now, node.backup()));
            }
            byzantine::tick(sim, id);
            enqueue(sim, id, Input::Retry);
        }
        Timer::Synced => {
            if let Some(round) = sim.node_mut(id).syncing.take() {
                with_shell(sim, id, |shell| shell.persisted(round));
            }
            perform(sim, id, Vec::new());
            drain(sim, id);
        }
        Timer::Resume => drain(sim, id),
        Timer::Computed(share) => enqueue(sim, id, Input::Computed(share)),
        Timer::Job(job) => {
            job.run();
            drain(sim, id);
        }
        Timer::Emit(to, bytes) => sim.transmit(id, to, &bytes),
    }
}

pub(super) fn enqueue<S: Simulator>(sim: &mut S, id: NodeId, input: Input<S>) {
    if sim.replica(id).is_some() {
        sim.node_mut(id).inbox.push_back(input);
        drain(sim, id);
    }
}

/// Handles the waiting inputs as one batch, unless the process is busy.
fn drain<S: Simulator>(sim: &mut S, id: NodeId) {
    while sim.node(id).is_free(sim.now)
        && let Some(input) = sim.node_mut(id).inbox.pop_front()
    {
        let effects = match input {
            Input::Message { from, bytes } => match PeerMessage::decode(&bytes) {
                Ok(message) if byzantine::hears(sim, id, from, &message) => sim.replica_mut(id).receive(from, message),
                Ok(_) => Vec::new(),
                Err(error) => {
                    if sim.node(from).is_checked() {
                        sim.violate("bounds", format!("{id} cannot decode a message from {from}: {error}"));
                    }
                    Vec::new()
                }
            },
            Input::Connected(peer) => sim.replica_mut(id).connected(peer),
            Input::Retry => sim.replica_mut(id).retry(),
            Input::Computed(share) => sim.replica_mut(id).computed(share),
            Input::Service(input) => sim.on_input(id, input),
        };
        perform(sim, id, effects);
    }
    advance(sim, id);
}
