//! A cluster of the registry on the [event loop](torrens_harness::world), with its owners, operators and checks.

mod clients;
mod histories;
pub mod hooks;
mod monitors;
mod observed;
pub mod operators;
mod owners;
pub mod primary;
mod upgrades;
mod verdict;

use std::collections::BTreeMap;
use std::ops::{Deref, DerefMut};
use std::sync::Arc;

use self::clients::Clients;
use self::hooks::Event;
use self::observed::Observed;
use self::operators::Newcomer;
use self::owners::Owners;
use self::primary::Primary;
use self::verdict::Deadline;
use crate::adversary::dealers::Cheat;
use crate::adversary::{Kind, Strategy};
use crate::check::{Checks, Sight, Violation};
use crate::delays::MS;
use crate::founders::Founders;
use crate::outside_ca::OutsideCa;
use crate::plan::Plan;
use crate::scenario::chaos::Chaos;
use crate::scenario::features::Features;
use torrens_core::committee::{ReplicaId, ReplicaSet};
use torrens_core::crypto::coin::CoinMemory;
use torrens_core::crypto::ed25519::SecretKey;
use torrens_driver::Tuning;
use torrens_harness::network::Net;
use torrens_harness::world::{Adversary, Epoch, EventLoop, NodeId, Role, World};
use torrens_machine::admission::Submission;
use torrens_machine::machine::Machine;
use torrens_order::{OrderPublic, WaveLength};
use torrens_registry::governance::Configuration;
use torrens_state::decision::Terms;

pub struct Cluster {
    pub world: World<Self>,
    pub plan: Plan,
    pub founders: Box<dyn Founders>,
    /// Whether the run may change epochs.
    pub has_epochs: bool,
    pub owners: Owners,
    /// Operators who have a card, and start their replica when the cluster lists it.
    pub newcomers: Vec<Newcomer>,
    pub observed: Observed,
    /// The strategies of the Byzantine founders and newcomers.
    pub adversaries: Vec<&'static str>,
    /// The faults that are drawn at each tick.
    pub chaos: Option<Chaos>,
    pub features: Features,
    /// The recovery decisions that correct replicas have applied, including lost ones, oldest first.
    pub decisions: Vec<Terms>,
    clients: Clients,
    cheats: BTreeMap<ReplicaId, Cheat>,
    monitors: BTreeMap<NodeId, monitors::Comparing>,
    primary: Option<Primary>,
    tuning: Tuning,
    checks: Checks,
    deadline: Option<Deadline>,
    /// The CA that has certified the issuer, if it is under an outside root.
    pub(crate) outside_ca: Option<Arc<OutsideCa>>,
    /// The result of checking each envelope, which is the same on all replicas.
    envelopes: BTreeMap<Arc<[u8]>, Option<Submission>>,
}

impl Cluster {
    /// Starts the plan's founders and its primary. The caller adds incidents and owners.
    pub fn new(plan: Plan, founders: Box<dyn Founders>, has_epochs: bool) -> Self {
        let genesis = founders.genesis();
        let net = Net::new(plan.seed, plan.n, plan.scheduler, plan.reorders, plan.duplicates);
        // Slower links give a change, which takes seconds of consensus time, fewer rounds to simulate.
        let net = if has_epochs { net.with_latency(15, 45) } else { net };
        let mut cluster = Self {
            world: World::new(plan.seed, genesis.network(), genesis.to_bytes(), net),
            has_epochs,
            owners: Owners::new(plan.seed),
            newcomers: Vec::new(),
            observed: Observed::new(&*founders),
            adversaries: Vec::new(),
            chaos: None,
            features: Features::default(),
            decisions: Vec::new(),
            clients: Clients::default(),
            cheats: BTreeMap::new(),
            monitors: BTreeMap::new(),
            primary: Primary::new(&plan, genesis, has_epochs),
            tuning: tuning(&plan, founders.order()),
            checks: Checks::of_registry(&plan, has_epochs),
            deadline: None,
            outside_ca: None,
            envelopes: BTreeMap::new(),
            founders,
            plan,
        };
        cluster.world.max_events = cluster.plan.max_steps;
        for id in cluster.plan.committee.ids() {
            cluster.add_member(id, cluster.plan.corrupt.get(&id).copied());
        }
        cluster.world.schedule(0, Event::Owners);
        cluster.start_primary();
        cluster
    }

    /// Adds the node of a founder or newcomer, and a twin if its strategy has one. They start soon.
    fn add_member(&mut self, peer: ReplicaId, strategy: Option<&'static Strategy>) {
        self.adversaries.extend(strategy.map(|strategy| strategy.name));
        let role =
            strategy.map_or(Role::Correct, |it| if it.cheats_as_dealer() { Role::Cheating } else { Role::Byzantine });
        let kind = strategy.filter(|_| role == Role::Byzantine).map(|strategy| strategy.kind);
        let twin = matches!(kind, Some(Kind::Twins)).then_some(NodeId::twin_of(peer));
        for id in [peer.into()].into_iter().chain(twin) {
            self.world.add_node(id, role).is_stopped = matches!(kind, Some(Kind::Absent));
            let after = self.world.rng.below(30 * MS);
            self.world.schedule_start(after, id);
            self.world.schedule(0, Event::Transfer(id));
        }
        if let Some(Kind::Layer(create)) = kind {
            let founding = self.is_founder(peer).then(|| self.founders.secrets(peer));
            let genesis = Arc::clone(self.founders.genesis());
            self.world.node_mut(peer).adversary =
                Some(Adversary::new(create, genesis, &self.first_key(peer), founding));
        }
    }

    /// Makes a faulty member cheat as a dealer. Call it before the member starts.
    pub fn set_cheat(&mut self, id: ReplicaId, cheat: Cheat) {
        if cfg!(debug_assertions) || !matches!(cheat, Cheat::WrongSecret) {
            self.world.count(cheat.name());
        }
        self.world.node_mut(id).dealer = Some(Box::new(move |statement| cheat.alter(statement)));
        self.cheats.insert(id, cheat);
    }

    fn is_founder(&self, id: ReplicaId) -> bool {
        id.index() < self.plan.n
    }

    /// The peer's first block key, which is also its approval key.
    pub(crate) fn first_key(&self, id: ReplicaId) -> SecretKey {
        match self.newcomers.iter().find(|newcomer| newcomer.peer_id == Some(id)) {
            Some(newcomer) => SecretKey::from_seed(&newcomer.identity.seed()),
            None => self.founders.identity(id),
        }
    }

    /// The state of the correct replica that is furthest ahead.
    pub fn newest(&self) -> Option<&Machine> {
        self.correct().map(|(_, replica)| replica.machine()).max_by_key(|machine| machine.progress().height)
    }

    /// The latest configuration that a correct replica has reached.
    pub fn configuration(&self) -> &Configuration {
        &self.observed.configuration
    }

    /// The epoch of that configuration. A replica must have started.
    pub fn epoch(&self) -> &Epoch {
        &self.epochs[&self.configuration().epoch]
    }

    pub fn members(&self) -> Vec<ReplicaId> {
        self.configuration().members.iter().map(|member| member.peer_id).collect()
    }

    /// Whether the peer has a node that is correct and not stopped.
    pub fn is_working(&self, id: ReplicaId) -> bool {
        self.nodes.get(&id.into()).is_some_and(|node| node.role == Role::Correct && !node.is_stopped)
    }

    /// The members that are Byzantine or cheat.
    pub fn faulty_members(&self) -> Vec<ReplicaId> {
        self.members().into_iter().filter(|&id| self.node(id).role != Role::Correct).collect()
    }

    /// The seats of the working members.
    pub fn working_seats(&self) -> ReplicaSet {
        (0..).map(ReplicaId).zip(self.members()).filter(|(_, id)| self.is_working(*id)).map(|(seat, _)| seat).collect()
    }

    /// Submits a request or an envelope to a peer, and to its twin.
    fn submit(&mut self, to: ReplicaId, bytes: &Arc<[u8]>) {
        for id in [to.into(), NodeId::twin_of(to)] {
            self.input(id, hooks::Input::Submit(Arc::clone(bytes)));
        }
    }

    /// Shows something to the registry's checks.
    fn see(&mut self, sight: &Sight<'_>) {
        if let Err(Violation { checker, what }) = self.checks.see(sight) {
            self.violate(checker, what);
        }
    }
}

/// Applies the plan's parameters of consensus to every epoch. `founding` has the keys of epoch 0.
fn tuning(plan: &Plan, founding: OrderPublic) -> Tuning {
    let Plan { epoch: coin_sequence, wave, leaders_per_round, depth, real, .. } = *plan;
    // The names of coins include the epoch, so one memory serves the keys of all later epochs.
    let coins = CoinMemory::default();
    Arc::new(move |public| {
        let (epoch, wave) =
            (public.epoch + coin_sequence, if public.committee.is_threshold() { wave } else { WaveLength::Five });
        let public = match public.epoch {
            0 => founding.clone(),
            _ if real => public,
            _ => OrderPublic { coin: public.coin.remembering(&coins), ..public },
        };
        OrderPublic { epoch, wave, leaders_per_round, depth, ..public }
    })
}

impl Deref for Cluster {
    type Target = World<Self>;

    fn deref(&self) -> &World<Self> {
        &self.world
    }
}

impl DerefMut for Cluster {
    fn deref_mut(&mut self) -> &mut World<Self> {
        &mut self.world
    }
}
