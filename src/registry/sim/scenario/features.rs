//! The protocol versions and the extra workload that a seed draws.

use super::slow_links::SlowLinks;
use crate::delays::Micros;
use crate::plan::Plan;
use crate::stream::Stream;
use torrens_registry::directory::rules::{NEWEST, WITH_COST_BUDGET};

/// One run in so many starts at an older protocol version.
const UPGRADES_EVERY: u64 = 6;
/// One run in so many has a workload.
const WORKLOAD_EVERY: u64 = 20;
/// One run in so many of the newest version is post-quantum. ML-DSA makes those slower.
const POST_QUANTUM_EVERY: u64 = 4;
/// The checks of wasted work and of spending assume budgets.
pub const OLDEST_SIMULATED: u16 = WITH_COST_BUDGET;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Workload {
    Acme,
    Recovery,
    StagedUpdate,
}

impl Workload {
    pub const ALL: [Self; 3] = [Self::Acme, Self::Recovery, Self::StagedUpdate];

    /// What a run counts when the workload has passed its checks.
    pub fn name(self) -> &'static str {
        match self {
            Self::Acme => "ACME certificate",
            Self::Recovery => "title recovered",
            Self::StagedUpdate => "staged update",
        }
    }
}

pub struct Features {
    /// The protocol version of the genesis.
    pub version: u16,
    /// The versions still to activate, in order, each with its earliest time.
    pub upgrades: Vec<(Micros, u16)>,
    pub workload: Option<Workload>,
    /// Whether the nodes run the divergence monitor. Services on the engine have none.
    pub compares_histories: bool,
    pub slow_links: Option<SlowLinks>,
    /// Whether the genesis has a roster.
    pub is_post_quantum: bool,
}

impl Default for Features {
    fn default() -> Self {
        Self {
            version: NEWEST,
            upgrades: Vec::new(),
            workload: None,
            compares_histories: false,
            slow_links: None,
            is_post_quantum: false,
        }
    }
}

impl Features {
    pub fn draw(plan: &Plan) -> Self {
        let rng = &mut Stream::new(plan.seed, "workload", 0);
        let workload = rng.pick(&Workload::ALL).copied().filter(|_| rng.chance(1, WORKLOAD_EVERY));
        let rng = &mut Stream::new(plan.seed, "upgrades", 0);
        let older = rng.between(OLDEST_SIMULATED.into(), (NEWEST - 1).into()) as u16;
        let version = if rng.chance(1, UPGRADES_EVERY) { older } else { NEWEST };
        let mut upgrades = Vec::new();
        for next in version + 1..=NEWEST {
            if next == NEWEST || rng.chance(1, 2) {
                upgrades.push((rng.below(plan.heal_at * 2 / 3), next));
            }
        }
        let compares_histories = Stream::new(plan.seed, "monitors", 0).chance(1, 2);
        let is_post_quantum =
            version == NEWEST && Stream::new(plan.seed, "post-quantum", 0).chance(1, POST_QUANTUM_EVERY);
        Self { version, upgrades, workload, compares_histories, slow_links: SlowLinks::draw(plan), is_post_quantum }
    }

    /// The operations that they add to a run. A recovery may also wait several seconds for consensus time.
    pub fn operations(&self) -> u64 {
        let workload = self.workload.map_or(0, |it| if it == Workload::Recovery { 12 } else { 5 });
        self.upgrades.len() as u64 + workload
    }
}
