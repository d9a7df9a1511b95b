//! The event loop that every simulation runs on, for any [`Host`].
//!
//! A [`World`] holds nodes, links, virtual time and one queue of events. A [`Simulator`] owns a world and adds what
//! depends on the service: how to launch a replica, the workload, and further checks. Three traits, which every simulator
//! gets, control it: [`EventLoop`], [`Lifecycle`] and [`Faults`].
//!
//! Nodes are identified by peer id, and can be added at any time. Two running nodes have a link while each one's
//! membership lists the other. Link keys are not simulated.
//!
//! The loop itself checks agreement, equivocation, nonce reuse, blame, the secrecy of sealed requests, message sizes, and
//! that no share is erased before the next epoch has signed a state root.

mod byzantine;
mod decisions;
mod events;
mod faults;
mod fuse;
mod lifecycle;
mod membership;
mod node;
mod safety;
mod shell;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::DerefMut;
use std::sync::Arc;

pub use self::byzantine::{Adversary, with_adversary};
pub use self::decisions::Decisions;
use self::events::Event;
pub use self::events::{EventLoop, Stop};
pub use self::faults::Faults;
pub use self::fuse::Fuse;
pub use self::lifecycle::{LaunchError, Lifecycle};
pub use self::membership::Epoch;
pub use self::node::{Backup, Node, NodeId, Role};
use self::safety::Safety;
use crate::START_MS;
use crate::adversary::{AdversaryState, Behavior, Target};
use crate::check::Violation;
use crate::delays::{MS, Micros};
use crate::network::{Net, Queue};
use crate::stream::Stream;
use crate::verify::VerifyOnce;
use torrens_core::committee::{ReplicaId, ReplicaSet};
use torrens_core::crypto::digest::Digest;
use torrens_core::time::Timestamp;
use torrens_driver::{Effects, Host, Replica};
use torrens_state::message::PeerMessage;
use torrens_store::memory::MemoryStore;

/// The interval of each replica's timer, and of [`Simulator::on_poll`].
pub const TICK: Micros = 250 * MS;

/// The effect type of a simulator's replicas.
pub type EffectOf<S> = torrens_driver::Effect<<<S as Simulator>::Host as Host>::Notice>;
/// A replica that has just been launched, and its first effects.
pub type Launched<H> = (Replica<H>, Effects<H>);
/// Sees the sender, the recipient and each outgoing message. It may alter the message, or return `false` to drop it.
pub type Filter = Box<dyn FnMut(ReplicaId, ReplicaId, &mut PeerMessage) -> bool>;

/// The part of a simulation that depends on the service. The loop calls these methods, which may call back into it.
#[allow(unused_variables)]
pub trait Simulator: DerefMut<Target = World<Self>> + Sized {
    type Host: Host;
    /// The service as adversaries see it. [`AnyMachine`](crate::adversary::AnyMachine) suits most.
    type Service: Target;
    /// The adversaries' type, normally `dyn Behavior<Self::Service>`.
    type Behavior: Behavior<Self::Service> + ?Sized;
    /// What [`World::schedule`] takes.
    type Event;
    /// What [`EventLoop::input`] takes.
    type Input;

    /// Creates a replica from the node's store, at each start and after each state sync.
    fn launch(&mut self, id: NodeId) -> Result<Launched<Self::Host>, LaunchError>;

    fn on_event(&mut self, event: Self::Event);

    /// Passes an input to the node's replica, which is running.
    fn on_input(&mut self, id: NodeId, input: Self::Input) -> Effects<Self::Host>;

    /// Unstable: whether a message that has arrived goes to the replica. [`EventLoop::deliver`] can pass it on later.
    #[doc(hidden)]
    fn admits(&mut self, id: NodeId, from: ReplicaId, bytes: &Arc<[u8]>) -> bool {
        true
    }

    /// Unstable: the node has a new link, which its replica learns next.
    #[doc(hidden)]
    fn on_link(&mut self, id: NodeId, peer: ReplicaId) {}

    /// Called once per [`TICK`].
    fn on_poll(&mut self) {}

    /// The node's replica may have changed. Called before each effect and after the last one. May crash the node.
    fn on_progress(&mut self, id: NodeId) {}

    /// The node is about to perform this effect. Crashing the node prevents that.
    fn on_effect(&mut self, id: NodeId, effect: &EffectOf<Self>) {}

    /// The node shows its state to readers.
    fn on_publish(&mut self, id: NodeId, signatures: bool) {}

    /// The node has stopped at a protocol version that it does not support.
    fn on_outdated(&mut self, id: NodeId, version: u16) {
        self.violate("agreement", format!("{id} has reached protocol version {version}, which was never approved"));
    }

    /// The first replica has entered this epoch, which is now in [`World::epochs`].
    fn on_epoch(&mut self, epoch: u64) {}

    fn on_crash(&mut self, id: NodeId) {}

    /// [`Faults::heal`] has ended all faults.
    fn on_heal(&mut self) {}

    /// Shows an adversary its replica's state before it sends a block.
    fn inform(adversary: &mut AdversaryState<Self::Service>, machine: &<Self::Host as Host>::Machine) {}

    /// The service's state, for the report of a timeout.
    fn describe_service(&self) -> String {
        String::new()
    }
}

/// The state of one simulation run.
pub struct World<S: Simulator> {
    pub seed: u64,
    /// The virtual time since the start.
    pub now: Micros,
    /// What an accurate clock showed at the start. Raising it makes all clocks jump.
    pub clock_base: Timestamp,
    pub nodes: BTreeMap<NodeId, Node<S>>,
    /// The epochs that some replica has entered.
    pub epochs: BTreeMap<u64, Epoch>,
    pub net: Net,
    /// The randomness of crashes and timers.
    pub rng: Stream,
    pub verifier: Arc<VerifyOnce>,
    pub filter: Option<Filter>,
    /// How long [`EventLoop::run_until`] waits.
    pub patience: Micros,
    /// The number of events after which the run ends with [`Stop::EventLimit`].
    pub max_events: u64,
    /// The longest time that a link takes to come up.
    pub connect_delay: Micros,
    /// The longest time that an RSA share takes, and ten times that of an ECDSA job. Half of them are ready at once.
    pub compute_delay: Micros,
    /// When a message was last sent.
    pub last_message: Micros,
    pub messages: u64,
    pub events: u64,
    /// How often each fault and each notable situation occurred, by name.
    pub counts: BTreeMap<&'static str, u64>,
    /// The cluster's identifier and encoded genesis, which an empty disk has.
    origin: (Digest, Vec<u8>),
    queue: Queue<Event<S>>,
    /// These peers have no links to the others.
    isolated: ReplicaSet,
    /// The pairs of nodes that cannot connect, and until when.
    cuts: BTreeMap<(NodeId, NodeId), Micros>,
    /// The pairs whose link is about to come up.
    connecting: BTreeSet<(NodeId, NodeId)>,
    is_healed: bool,
    safety: Safety,
    violation: Option<Violation>,
    trace: blake3::Hasher,
}

impl<S: Simulator> World<S> {
    /// Creates a world without nodes, for the cluster with this identifier and encoded genesis.
    pub fn new(seed: u64, network: Digest, genesis: Vec<u8>, net: Net) -> Self {
        let mut queue = Queue::default();
        queue.push(TICK, Event::Poll);
        Self {
            seed,
            now: 0,
            clock_base: Timestamp(START_MS),
            nodes: BTreeMap::new(),
            epochs: BTreeMap::new(),
            net,
            rng: Stream::new(seed, "faults", 0),
            verifier: Arc::default(),
            filter: None,
            patience: 120_000 * MS,
            max_events: u64::MAX,
            connect_delay: 50 * MS,
            compute_delay: 500 * MS,
            last_message: 0,
            messages: 0,
            events: 0,
            counts: BTreeMap::new(),
            origin: (network, genesis),
            queue,
            isolated: ReplicaSet::EMPTY,
            cuts: BTreeMap::new(),
            connecting: BTreeSet::new(),
            is_healed: false,
            safety: Safety::default(),
            violation: None,
            trace: blake3::Hasher::new(),
        }
    }

    /// Adds a node with an empty disk. It does not run until it is started.
    pub fn add_node(&mut self, id: impl Into<NodeId>, role: Role) -> &mut Node<S> {
        let id = id.into();
        if role != Role::Correct {
            self.excuse(id.peer);
        }
        let store = MemoryStore::create(self.origin.0, &self.origin.1);
        let node = Node::new(role, store, Stream::new(self.seed, "entropy", id.index() as u64));
        self.nodes.entry(id).insert_entry(node).into_mut()
    }

    pub fn node(&self, id: impl Into<NodeId>) -> &Node<S> {
        &self.nodes[&id.into()]
    }

    pub fn node_mut(&mut self, id: impl Into<NodeId>) -> &mut Node<S> {
        self.nodes.get_mut(&id.into()).expect("a known node")
    }

    pub fn node_ids(&self) -> Vec<NodeId> {
        self.nodes.keys().copied().collect()
    }

    /// The node's replica, if the node exists and is running.
    pub fn replica(&self, id: impl Into<NodeId>) -> Option<&Replica<S::Host>> {
        self.nodes.get(&id.into())?.replica.as_ref()
    }

    /// The replica of a node that must be running.
    pub fn replica_mut(&mut self, id: impl Into<NodeId>) -> &mut Replica<S::Host> {
        self.node_mut(id).replica.as_mut().expect("the node is running")
    }

    /// The correct replicas that are running, by peer id.
    pub fn correct(&self) -> impl Iterator<Item = (ReplicaId, &Replica<S::Host>)> {
        let correct = self.nodes.iter().filter(|(_, node)| node.is_correct());
        correct.filter_map(|(id, node)| Some((id.peer, node.replica.as_ref()?)))
    }

    /// The time on an accurate clock.
    pub fn time(&self) -> Timestamp {
        Timestamp(self.clock_base.0 + self.now / MS)
    }

    /// The time on the node's own clock.
    pub fn clock(&self, id: impl Into<NodeId>) -> Timestamp {
        Timestamp(self.time().0.saturating_add_signed(self.node(id).clock_error))
    }

    pub fn is_healed(&self) -> bool {
        self.is_healed
    }

    pub fn count(&mut self, what: &'static str) {
        *self.counts.entry(what).or_default() += 1;
    }

    /// How often `what` was counted.
    pub fn times(&self, what: &str) -> u64 {
        self.counts.get(what).copied().unwrap_or(0)
    }

    /// Fails the run, unless it has already failed.
    pub fn violate(&mut self, checker: &'static str, what: String) {
        self.violation.get_or_insert(Violation { checker, what });
    }

    pub fn check(&mut self, checker: &'static str, result: Result<(), String>) {
        if let Err(what) = result {
            self.violate(checker, what);
        }
    }

    /// The first violation.
    pub fn violation(&self) -> Option<&Violation> {
        self.violation.as_ref()
    }

    /// A digest of all events so far.
    pub fn trace(&self) -> Digest {
        Digest(*self.trace.finalize().as_bytes())
    }
}
