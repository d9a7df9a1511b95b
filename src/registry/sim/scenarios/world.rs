//! The scripts' view of a cluster on the harness's event loop. Times are in milliseconds, and replicas are numbers.
//!
//! A method that lets replicas act panics if one of the loop's checks fails. A script that makes a replica misbehave
//! calls [`excuse`](world::World::excuse), unless the method that it uses says that it does so.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Deref, DerefMut};
use std::rc::Rc;
use std::sync::Arc;

use rand_chacha::ChaCha20Rng;
use rand_core::{RngCore, SeedableRng};

use self::hooks::Event;
use super::fixture::{
    Fixture, START, fixture, large_fixture, notice_fixture, registry_fixture, small_fixture, terms_fixture,
    version_14_fixture,
};
use torrens_core::committee::{ReplicaId, ReplicaSet};
use torrens_core::time::Timestamp;
use torrens_driver::FarBehind;
use torrens_harness::delays::{MS, Micros, Scheduler};
use torrens_harness::network::Net;
use torrens_harness::world::{self, EventLoop, Lifecycle, NodeId, Role, Stop, TICK};
use torrens_machine::host::{Effect, NotVotedFor, RegistryReplica, Replica};
use torrens_order::OrderPublic;
use torrens_registry::directory::rules::NEWEST;
use torrens_registry::signing::{Assignment, TaskId};
use torrens_state::message::PeerMessage;
use torrens_zone::name::Name;

mod disks;
mod hooks;
mod proposals;

/// The time without a message after which the cluster counts as quiet.
const SILENCE: Micros = 4 * TICK;
/// How long [`World::run_until`] waits. [`World::run_until_quiet`] waits twice as long.
const PATIENCE: Micros = 60_000 * MS;

pub struct World {
    inner: world::World<Self>,
    fixture: &'static Fixture,
    public: Arc<OrderPublic>,
    /// The script's randomness.
    draws: ChaCha20Rng,
    clocks_ahead: u64,
    batches_written: u64,
    /// The message and nonces of each signing attempt, as the first replica answered it.
    questions: BTreeMap<(TaskId, u32), Assignment>,
    /// The content of each zone at each serial, as the first replica published it.
    shown: BTreeMap<(Name, u32), Vec<u8>>,
    /// The senders of the messages that [`Self::tamper`] has altered.
    tampered: Rc<RefCell<BTreeSet<ReplicaId>>>,
    /// The puts and deletes in all replicas' stores.
    pub writes: usize,
    /// The number of operations that a replica refused on submission.
    pub refused: usize,
    /// The reported faults, by culprit.
    pub faults: Vec<(ReplicaId, String)>,
    /// The versions from primaries that replicas stopped voting for.
    pub not_voted_for: Vec<(ReplicaId, NotVotedFor)>,
    /// The newest protocol version that each replica's release supports.
    pub known_rules: [u16; 4],
    /// The replicas that stopped at an unsupported protocol version.
    pub outdated: Vec<(ReplicaId, u16)>,
    /// The blocks that were broadcast, by sender.
    pub broadcasts: Vec<(ReplicaId, Vec<u8>)>,
    pub far_behind: FarBehind,
    /// How often a starting replica served its zones before it had loaded its whole state.
    pub shown_early: usize,
    /// The number of crashes still to inject into state syncs, alternately after one step and after two.
    pub syncs_to_interrupt: usize,
    sync_steps: usize,
    steps_until_crash: usize,
    /// The node whose last effect was a step of a state sync.
    has_staged: Option<NodeId>,
}

impl Deref for World {
    type Target = world::World<Self>;

    fn deref(&self) -> &Self::Target {
        &self.inner
    }
}

impl DerefMut for World {
    fn deref_mut(&mut self) -> &mut Self::Target {
        &mut self.inner
    }
}

impl World {
    pub fn new(seed: u64, running: &[u8]) -> Self {
        Self::with_depth(seed, running, fixture().public.depth)
    }

    /// A cluster in which a leader orders nothing more than `depth` rounds below it.
    pub fn with_depth(seed: u64, running: &[u8], depth: u64) -> Self {
        Self::of(fixture(), seed, running, depth)
    }

    /// A cluster whose zone comes from a hidden primary.
    pub fn of_registry(seed: u64, running: &[u8]) -> Self {
        let fixture = registry_fixture();
        Self::of(fixture, seed, running, fixture.public.depth)
    }

    /// A cluster whose first zone version is signed in batches.
    pub fn of_large_zone(seed: u64, running: &[u8]) -> Self {
        let fixture = large_fixture();
        Self::of(fixture, seed, running, fixture.public.depth)
    }

    /// A cluster whose zone admits eight titles an hour.
    pub fn of_small_zone(seed: u64, running: &[u8]) -> Self {
        let fixture = small_fixture();
        Self::of(fixture, seed, running, fixture.public.depth)
    }

    /// A cluster in which names are registered for three hours.
    pub fn of_terms(seed: u64, running: &[u8]) -> Self {
        let fixture = terms_fixture();
        Self::of(fixture, seed, running, fixture.public.depth)
    }

    /// A cluster in which operators change a policy without notice.
    pub fn without_notice(seed: u64, running: &[u8]) -> Self {
        let fixture = notice_fixture();
        Self::of(fixture, seed, running, fixture.public.depth)
    }

    /// A cluster that was founded with protocol version 14.
    pub fn of_version_14(seed: u64, running: &[u8]) -> Self {
        let fixture = version_14_fixture();
        Self::of(fixture, seed, running, fixture.public.depth)
    }

    pub fn of(fixture: &'static Fixture, seed: u64, running: &[u8], depth: u64) -> Self {
        let Fixture { genesis, public, .. } = fixture;
        let net = Net::new(seed, genesis.committee.ids().count(), Scheduler::Lan, true, 0).with_latency(1, 10);
        let mut inner = world::World::new(seed, public.network, genesis.to_bytes(), net);
        (inner.clock_base, inner.connect_delay, inner.compute_delay) = (Timestamp(START), 0, 0);
        for id in genesis.committee.ids() {
            inner.add_node(id, Role::Correct);
        }
        let mut world = Self {
            inner,
            fixture,
            public: Arc::new(OrderPublic { depth, ..OrderPublic::clone(public) }),
            draws: ChaCha20Rng::seed_from_u64(seed),
            clocks_ahead: 0,
            batches_written: 0,
            questions: BTreeMap::new(),
            shown: BTreeMap::new(),
            tampered: Rc::default(),
            writes: 0,
            refused: 0,
            faults: Vec::new(),
            not_voted_for: Vec::new(),
            known_rules: [NEWEST; 4],
            outdated: Vec::new(),
            broadcasts: Vec::new(),
            far_behind: FarBehind::default(),
            shown_early: 0,
            syncs_to_interrupt: 0,
            sync_steps: 0,
            steps_until_crash: 1,
            has_staged: None,
        };
        running.iter().for_each(|&id| world.start(id));
        world
    }

    pub fn fixture(&self) -> &'static Fixture {
        self.fixture
    }

    pub fn replica(&self, id: u8) -> &Replica {
        self.inner.replica(ReplicaId(id)).expect("the replica is running")
    }

    pub fn replica_mut(&mut self, id: u8) -> &mut Replica {
        self.inner.replica_mut(ReplicaId(id))
    }

    pub fn is_running(&self, id: u8) -> bool {
        self.inner.replica(ReplicaId(id)).is_some()
    }

    fn running(&self) -> impl Iterator<Item = (ReplicaId, &Replica)> {
        self.nodes.iter().filter_map(|(id, node)| Some((id.peer, node.replica.as_ref()?)))
    }

    /// The numbers of messages sent and of batches written.
    pub fn activity(&self) -> (u64, u64) {
        (self.messages, self.batches_written)
    }

    /// The number of completed state syncs.
    pub fn state_syncs(&self) -> u64 {
        self.times("state sync")
    }

    pub fn random(&mut self, below: u64) -> u64 {
        self.draws.next_u64() % below
    }

    /// The time on an accurate clock.
    pub fn now(&self) -> Timestamp {
        self.time()
    }

    /// Advances all clocks, without running any replica.
    pub fn skip(&mut self, time: u64) {
        self.clock_base.0 += time;
    }

    /// How far all replicas' clocks are ahead of [`Self::now`].
    pub fn clocks_ahead(&self) -> u64 {
        self.clocks_ahead
    }

    pub fn set_clocks_ahead(&mut self, by: u64) {
        self.clocks_ahead = by;
        self.nodes.values_mut().for_each(|node| node.clock_error = by as i64);
    }

    /// Delays every later message from or to `replica`.
    pub fn delay(&mut self, replica: u8, by: u64) {
        self.node_mut(ReplicaId(replica)).lag = by * MS;
    }

    /// Passes each outgoing message and its sender to `alter`. The sender of an altered message is excused.
    pub fn tamper(&mut self, mut alter: impl FnMut(ReplicaId, &mut PeerMessage) + 'static) {
        let tampered = Rc::clone(&self.tampered);
        self.filter = Some(Box::new(move |from, _, message| {
            let original = message.clone();
            alter(from, message);
            if *message != original {
                tampered.borrow_mut().insert(from);
            }
            true
        }));
    }

    /// Makes `dealer` send invalid key shares to `victims`, and excuses it.
    pub fn deal_invalid_shares(&mut self, dealer: u8, victims: ReplicaSet) {
        self.excuse(ReplicaId(dealer));
        self.node_mut(ReplicaId(dealer)).dealer =
            Some(Box::new(move |statement| statement.cheat(|to| victims.contains(to))));
    }

    /// Gives `to` a message in the name of `from`, and excuses `from`.
    pub fn receive(&mut self, to: u8, from: u8, message: PeerMessage) {
        self.excuse(ReplicaId(from));
        self.input(ReplicaId(to), |replica| replica.receive(ReplicaId(from), message));
    }

    /// Calls the replica if it is running, performs its effects, and lets it create the blocks that are due.
    pub fn input(&mut self, id: ReplicaId, call: impl FnOnce(&mut Replica) -> Vec<Effect>) {
        EventLoop::act(self, id, call);
        self.expect(self.verdict());
    }

    pub fn submit(&mut self, after: u64, replica: u8, operation: &[u8]) {
        self.schedule(after * MS, Event::Submit(ReplicaId(replica), operation.to_vec()));
    }

    /// Schedules a power cut of one replica, which may lose what it has not synced.
    pub fn crash(&mut self, after: u64, replica: u8, restart_after: Option<u64>) {
        self.schedule(after * MS, Event::Crash { id: ReplicaId(replica), restart_after });
    }

    /// Cuts a replica's power at once, and returns what it had in memory.
    pub fn remove(&mut self, id: u8) -> Replica {
        self.take_replica(ReplicaId(id)).expect("the replica is running")
    }

    /// Starts a replica that is down, and brings up its links.
    pub fn start(&mut self, id: u8) {
        assert!(!self.is_running(id), "replica {id} is already running");
        self.resume(ReplicaId(id));
        for peer in self.node_ids() {
            self.connect(ReplicaId(id).into(), peer);
        }
        self.expect(self.verdict());
    }

    /// Handles the next event.
    pub fn step(&mut self) {
        EventLoop::step(self);
        self.expect(self.verdict());
    }

    #[track_caller]
    pub fn run_for(&mut self, time: u64) {
        let verdict = EventLoop::run_for(self, time * MS);
        self.expect(verdict);
    }

    #[track_caller]
    pub fn run_until(&mut self, reached: impl Fn(&Self) -> bool) {
        self.patience = PATIENCE;
        let verdict = EventLoop::run_until(self, "the script's condition is met", |world| reached(world));
        self.expect(verdict);
    }

    /// Runs until no replica sends anything, and only ticks are scheduled.
    #[track_caller]
    pub fn run_until_quiet(&mut self) {
        self.patience = 2 * PATIENCE;
        let is_quiet = |world: &mut Self| world.now > world.last_message + SILENCE && !world.has_pending_events();
        let verdict = EventLoop::run_until(self, "the cluster is quiet", is_quiet);
        self.expect(verdict);
    }

    #[track_caller]
    fn expect(&self, verdict: Result<(), Stop>) {
        match verdict {
            Ok(()) => {}
            Err(Stop::Violation(violation)) => panic!("seed {}: {}: {}", self.seed, violation.checker, violation.what),
            Err(Stop::EventLimit) => panic!("seed {}: too many events", self.seed),
        }
    }

    /// Asserts that the running replicas have the same zones, outcomes and signed state root, and no work left.
    pub fn assert_agreement(&self) {
        let (_, first) = self.running().next().unwrap();
        let facts = |replica: &Replica| {
            let snapshot = replica.snapshot();
            let outcomes: Vec<_> =
                snapshot.outcomes.digests().iter().map(|digest| snapshot.outcomes.get(digest).cloned()).collect();
            (snapshot.progress.position, outcomes, snapshot.serials.clone(), snapshot.certificates.count())
        };
        for (id, replica) in self.running() {
            assert_eq!(facts(replica), facts(first), "seed {}: {id}", self.seed);
            assert!(
                replica.pool().is_empty()
                    && replica.usage().outbox == 0
                    && replica.machine().scheduler().pending() == 0
                    && (replica.snapshot().unopened, replica.snapshot().held) == (0, 0),
                "seed {}: {}",
                self.seed,
                self.describe()
            );
            let heads = (replica.head(), first.head());
            assert!(heads.0.is_some() && heads.0 == heads.1, "seed {}: {id}: {heads:?}", self.seed);
            let zones = |replica: &Replica| replica.view().zones;
            assert!(zones(replica) == zones(first), "seed {}: {id}", self.seed);
        }
    }

    /// How many operations were accepted, and how many executed.
    pub fn outcomes(&self, id: u8) -> (usize, usize) {
        let snapshot = self.replica(id).snapshot();
        let digests = snapshot.outcomes.digests();
        let accepted = digests.iter().filter(|digest| snapshot.outcomes.get(digest).unwrap().result.is_ok());
        (accepted.count(), digests.len())
    }
}
