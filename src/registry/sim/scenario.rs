//! The script that a seed draws, and how it is played.
//!
//! Owners submit operations while the plan's incidents occur. Operators first pass the proposals, and then change epochs
//! under further faults. The network heals, everything must complete, and then further disks may fail in turn.

pub mod chaos;
mod deciding;
mod epochs;
pub mod features;
pub mod forced_recovery;
mod prefixes;
mod proposals;
mod restores;
pub mod slow_links;
mod workloads;

use self::chaos::Chaos;
use self::epochs::Step;
use self::features::{Features, Workload};
use crate::adversary::Strategy;
use crate::adversary::dealers::Cheat;
use crate::cluster::Cluster;
use crate::delays::{MS, Micros, Scheduler};
use crate::founders::Dealt;
use crate::keys::{Keyring, Zones};
use crate::operation::Act;
use crate::plan::{Incident, LARGE, Options, Plan};
use crate::stream::Stream;
use torrens_core::committee::ReplicaId;
use torrens_harness::world::{EventLoop, Faults, Stop};

/// One seed in so many changes epochs without being asked to.
pub const EPOCHS_EVERY: u64 = 40;
/// How long each wait in a run with epoch changes may take on a fair network. It is four times as long until a hostile
/// network has healed, or if an adversary keeps the cluster busy.
pub const EPOCH_PATIENCE: Micros = 45_000 * MS;

pub struct Scenario {
    pub plan: Plan,
    /// The epoch changes.
    pub steps: Vec<Step>,
    pub features: Features,
}

impl Scenario {
    pub fn draw(seed: u64, options: &Options) -> Self {
        let plan = Plan::draw(seed, options);
        let is_suited = plan.committee.is_threshold() && (4..=10).contains(&plan.n);
        if is_suited && Stream::new(seed, "epochs", 0).chance(1, EPOCHS_EVERY) {
            return Self::with_epochs(plan, options);
        }
        Self { plan, steps: Vec::new(), features: Features::default() }
    }

    /// Always draws epoch changes. Larger clusters are rarer, because they cost more.
    pub fn draw_with_epochs(seed: u64, options: &Options) -> Self {
        let replicas = options.replicas.or(Some(match seed {
            _ if seed % 29 == 28 => 10,
            _ if seed % 7 == 5 => 7,
            _ => 4,
        }));
        Self::with_epochs(Plan::draw(seed, &Options { replicas, ..options.clone() }), options)
    }

    fn with_epochs(mut plan: Plan, options: &Options) -> Self {
        let rng = &mut Stream::new(plan.seed, "epoch scenario", 0);
        // Equivocation and cheating dealers are the likeliest to matter at a close, so they get half of the runs.
        let favored =
            ["twins", "equivocate-halves", "equivocate-victim", "equivocate-all", "cheating-dealer", "silent"];
        for strategy in plan.corrupt.values_mut().filter(|it| options.adversary.is_none() && !it.is_joint()) {
            if rng.chance(1, 2) {
                *strategy = rng.pick(&favored).and_then(|name| Strategy::find(name)).expect("a known name");
            }
        }
        plan.incidents.iter_mut().for_each(|(_, incident)| chaos::limit_clock_jump(incident));
        // The chaos fails disks instead. Real signatures on state roots are expensive, so there are fewer.
        plan.successions.clear();
        (plan.epoch, plan.head_interval_ms) = (0, plan.head_interval_ms.max(500));
        plan.max_steps = options.steps.unwrap_or(10 * plan.max_steps);
        Self { steps: Step::draw(plan.seed, plan.n, rng), plan, features: Features::default() }
    }

    /// Also draws an older protocol version and a workload, unless the cluster is large or the run tests one adversary.
    pub fn with_features(mut self, options: &Options) -> Self {
        if self.plan.n > LARGE || options.adversary.is_some() {
            return self;
        }
        self.features = Features::draw(&self.plan);
        if !self.features.upgrades.is_empty() {
            // Each genesis memoizes its own coins, so the rarer ones have only one sequence.
            self.plan.epoch = 0;
        }
        let must_sign = self.features.slow_links.is_some_and(|links| links.has_minimum);
        if (must_sign || self.features.workload == Some(Workload::Recovery)) && self.steps.is_empty() {
            // Like an epoch change, a recovery and a state root wait for consensus time.
            self.plan.incidents.iter_mut().for_each(|(_, incident)| chaos::limit_clock_jump(incident));
        }
        self
    }

    /// Creates the cluster, and returns it with the script's epoch changes.
    pub fn start(self, keyring: &Keyring) -> (Cluster, Vec<Step>) {
        let Self { plan, steps, features } = self;
        let zones = Zones { zonemd: plan.zonemd, registry: plan.registry };
        let network = keyring.network_at(&plan.committee, zones, features.version, features.is_post_quantum);
        let founders = Dealt::new(network, plan.real, !steps.is_empty());
        let mut cluster = Cluster::new(plan, Box::new(founders), !steps.is_empty());
        cluster.features = features;
        cluster.limit_bandwidth();
        (cluster, steps)
    }
}

/// An owner rekeys or publishes a key. `number` must differ from that of her earlier acts.
fn draw_key_act(rng: &mut Stream, number: u8) -> Act {
    if rng.chance(1, 2) { Act::Rekey(number) } else { Act::Publish(number) }
}

impl Cluster {
    /// Plays the cluster's plan and these epoch changes.
    pub fn play(&mut self, steps: &[Step]) -> Result<(), Stop> {
        #[cfg(debug_assertions)]
        if !self.plan.real && !self.has_epochs {
            // Loading the keys is expensive.
            self.observed.reloaded.every *= 4;
        }
        self.arm_faults();
        self.add_planned_owners();
        self.play_workload()?;
        self.pass_proposals()?;
        self.run_until("the newest protocol version is active", |cluster| cluster.features.upgrades.is_empty())?;
        if self.has_epochs {
            // An adversary or a hostile network may slow every round down.
            let is_slow = self.plan.scheduler != Scheduler::Lan || !self.may_go_idle();
            self.patience = if is_slow { 4 * EPOCH_PATIENCE } else { EPOCH_PATIENCE };
            self.change_epochs(steps)?;
            self.patience = EPOCH_PATIENCE;
        }
        self.run_until("the network has healed", |cluster| cluster.is_healed())?;
        self.sign_over_slow_links()?;
        self.fail_disks_in_turn()?;
        self.restore_several()?;
        self.recover_by_force()?;
        self.finish()
    }

    fn arm_faults(&mut self) {
        let rng = &mut Stream::new(self.seed, "faulty members", 0);
        let correct: Vec<ReplicaId> = self.plan.committee.ids().filter(|&id| self.plan.is_correct(id)).collect();
        for (id, strategy) in self.plan.corrupt.clone() {
            if self.has_epochs && !strategy.is_quiet() && (strategy.cheats_as_dealer() || rng.chance(1, 3)) {
                self.set_cheat(id, Cheat::draw(rng, &correct));
            } else if strategy.cheats_as_dealer() {
                self.set_cheat(id, Cheat::draw_bad_shares(rng, self.plan.committee.ids().filter(|&to| to != id)));
            }
        }
        let later = self.plan.successions.iter().flatten().map(|(id, _)| *id);
        for id in self.plan.forgetful.into_iter().chain(later) {
            let node = self.world.node_mut(id);
            (node.takes_backups, node.restores_directory, node.forces_recovery) =
                (true, rng.chance(1, 2), rng.chance(1, 4));
        }
        let heal_after = (!self.has_epochs).then_some(self.plan.heal_at);
        self.world.schedule_faults(self.plan.incidents.clone(), heal_after);
        self.chaos = self.has_epochs.then(|| Chaos::draw(self.seed));
    }

    /// Two owners in five want the same title.
    fn add_planned_owners(&mut self) {
        self.owners.sealed = if self.plan.sealing { 50 } else { 0 };
        for index in 0..self.plan.clients {
            let rng = &mut Stream::new(self.seed, "client", index as u64);
            let draw = |sequence| match rng.chance(self.plan.certificates, 100) {
                true => Act::Certify,
                false if rng.chance(1, 3) => draw_key_act(rng, sequence as u8),
                false => Act::Set(rng.between(1, 250) as u8),
            };
            let acts = [Act::Register].into_iter().chain((1..self.plan.acts).map(draw)).collect();
            self.add_owner_after(rng.below(self.plan.heal_at), acts, rng.chance(2, 5));
        }
    }

    /// Each disk fails when the cluster has recovered from the last one, so only one counts towards f at a time.
    fn fail_disks_in_turn(&mut self) -> Result<(), Stop> {
        while let Some(next) = self.plan.successions.pop() {
            self.settle()?;
            self.set_deadline();
            match next {
                Some((id, fault)) => {
                    self.count("disk failed after the last");
                    let back_after = self.rng.between(10, 1500) * MS;
                    self.inject(Incident::Disk { process: id.index(), fault, back_after });
                }
                None => self.add_owner(vec![Act::Register]),
            }
        }
        Ok(())
    }
}
