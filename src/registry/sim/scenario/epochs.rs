//! The epoch changes that a seed draws.

use super::draw_key_act;
use crate::adversary::{Kind, STRATEGIES, Strategy};
use crate::cluster::Cluster;
use crate::cluster::operators::{Arrival, rejoin};
use crate::operation::Act;
use crate::stream::Stream;
use torrens_core::committee::{Committee, ReplicaId};
use torrens_harness::world::{EventLoop, Faults, Lifecycle, Stop, TICK};
use torrens_registry::governance::authorities::RollIssuer;
use torrens_registry::governance::epochs::{EpochChange, roster};
use torrens_registry::governance::{Change, Member};

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Step {
    Refresh,
    ReplaceKeys,
    Add,
    Remove,
    Replace,
    Structure,
    Cancelled,
    Expired,
}

impl Step {
    /// Draws up to three. Consecutive seeds begin with different steps, and at least one step closes an epoch.
    pub fn draw(seed: u64, founders: usize, rng: &mut Stream) -> Vec<Self> {
        use Step::*;
        const STEPS: [Step; 8] = [Refresh, Replace, Add, ReplaceKeys, Cancelled, Remove, Expired, Structure];
        // Each close takes seconds of CPU time, so most runs have one.
        let further = [2, 1, 1].get(rng.below(if founders > 4 { 20 } else { 10 }) as usize).copied().unwrap_or(0);
        let further = (0..further).map(|_| STEPS[rng.below(8) as usize]);
        let mut steps: Vec<_> = [STEPS[(seed % 8) as usize]].into_iter().chain(further).collect();
        if steps.iter().all(|step| matches!(step, Cancelled | Expired)) {
            steps.truncate(2);
            steps.push(Refresh);
        }
        steps
    }
}

impl Cluster {
    /// Takes the steps under load, heals the network, and repairs what only operators can.
    pub(super) fn change_epochs(&mut self, steps: &[Step]) -> Result<(), Stop> {
        let rng = &mut Stream::new(self.seed, "epoch changes", 0);
        if self.plan.n == 4 && !self.plan.has_proposals() && rng.chance(1, 6) {
            self.pass(Change::RollIssuer(RollIssuer { keep_key: false }))?;
            if rng.chance(2, 3) {
                self.certify_issuer()?;
            }
        }
        (self.owners.concurrent, self.owners.sealed) = (rng.between(1, 2) as usize, rng.below(100));
        self.owners.acts.extend(rng.chance(1, 3).then_some(Act::Certify));
        self.owners.acts.insert(1, draw_key_act(rng, 1));
        for &step in steps {
            self.run_for(rng.below(4 * TICK))?;
            self.take(step, rng)?;
        }
        // The faults also meet the first rounds of the last epoch. The plan's incidents must all come before the healing.
        self.run_for(rng.below(6 * TICK).max(self.plan.heal_at.saturating_sub(self.now)))?;
        self.heal();
        self.owners.concurrent = 0;
        self.readmit_if_locked_out(rng)?;
        self.certify_issuer()
    }

    fn take(&mut self, step: Step, rng: &mut Stream) -> Result<(), Stop> {
        self.run_until("a replica has started", |cluster| !cluster.epochs.is_empty())?;
        let epoch = self.configuration().epoch;
        let mut change = self.draw_change(step, rng);
        if step != Step::Expired && !self.tolerates(&change) {
            change = EpochChange::default();
        }
        if !change.add.is_empty() && step != Step::Expired && rng.chance(1, 2) {
            self.corrupt_last_newcomer(&change, rng);
        }
        if let Err(why) = self.propose(Change::Epoch(change))? {
            // P-256 keys need a threshold structure.
            if step == Step::Structure && why.contains("P-256") {
                self.count("structure refused");
                return self.take(Step::Refresh, rng);
            }
            return Err(Stop::violation("validity", format!("{step:?} was refused: {why}")));
        }
        if step == Step::Cancelled {
            self.run_for(rng.below(12 * TICK))?;
            // It may be too late.
            let _ = self.cancel()?;
        }
        let has_ended = |cluster: &Self| cluster.is_current() && cluster.phase().is_none();
        self.run_until("the transition has ended", |cluster| has_ended(cluster) || cluster.has_cut_off_newcomer())?;
        // Nobody can admit a newcomer that refuses every member. The operators cancel, and the next change must succeed.
        if !has_ended(self) {
            self.count("newcomer cut off");
            self.run_for(rng.below(12 * TICK))?;
            // A Byzantine member may have served it meanwhile.
            let _ = self.cancel()?;
            self.run_until("the cancelled transition has ended", |cluster| has_ended(cluster))?;
            self.await_epoch(self.configuration().epoch)?;
            return self.take(Step::Refresh, rng);
        }
        let reached = self.configuration().epoch;
        if step != Step::Cancelled && (reached > epoch) == (step == Step::Expired) {
            return Err(Stop::violation("validity", format!("{step:?} ended in epoch {reached}")));
        }
        self.count(if reached > epoch { "epoch closed" } else { "transition abandoned" });
        self.await_epoch(reached)
    }

    fn draw_change(&mut self, step: Step, rng: &mut Stream) -> EpochChange {
        let mut leavers = self.members();
        let members = leavers.len();
        rng.shuffle(&mut leavers);
        if rng.chance(1, 2) {
            leavers.sort_by_key(|id| !self.is_faulty(*id));
        }
        match step {
            Step::Add => self.change(&[], if members == 4 && rng.chance(1, 3) { 3 } else { 1 }),
            Step::Remove if members > 4 => {
                self.change(&leavers[..rng.between(1, 3).min(members as u64 - 4) as usize], 0)
            }
            Step::Remove | Step::Replace => self.change(&leavers[..1], 1),
            Step::Structure => {
                let change = self.change(&[], usize::from(members == 4));
                let weights: Vec<u8> =
                    (0..members + change.add.len()).map(|seat| if seat == 1 { 3 } else { 2 }).collect();
                EpochChange { committee: Committee::weighted(&weights, 2 * weights.len() as u16 / 3).ok(), ..change }
            }
            Step::Cancelled => self.change(&[], rng.below(2) as usize),
            Step::Expired => {
                let card = self.card(if rng.chance(1, 2) { Arrival::Never } else { Arrival::ReadOnly });
                // A cluster with weights must be told its next structure.
                let committee =
                    Committee::new(members + 1).ok().filter(|_| !self.epoch().public.committee.is_threshold());
                EpochChange { add: vec![card], committee, within: 3, ..EpochChange::default() }
            }
            Step::Refresh | Step::ReplaceKeys => {
                EpochChange { replace_keys: step == Step::ReplaceKeys, ..EpochChange::default() }
            }
        }
    }

    /// Makes the change's last newcomer Byzantine from its first epoch on, if that epoch tolerates it.
    fn corrupt_last_newcomer(&mut self, change: &EpochChange, rng: &mut Stream) {
        let is_suited = |it: &&Strategy| matches!(it.kind, Kind::Layer(_)) && !it.cheats_as_dealer();
        let strategies: Vec<&'static Strategy> = STRATEGIES.iter().filter(is_suited).collect();
        let last = self.newcomers.len() - 1;
        self.newcomers[last].strategy = rng.pick(&strategies).copied();
        if !self.tolerates(change) {
            self.newcomers[last].strategy = None;
        }
    }

    /// Whether the peer counts towards f. Crashes and partitions do not, and can affect any node.
    fn is_faulty(&self, id: ReplicaId) -> bool {
        self.plan.forgetful == Some(id) || self.nodes.get(&id.into()).is_some_and(|node| !node.is_correct())
    }

    /// Whether the correct members would be a quorum after the change, and the correct founders could still use the RSA
    /// key. Operators must see to both, since the cluster cannot know who is faulty.
    fn tolerates(&self, change: &EpochChange) -> bool {
        let (configuration, genesis) = (self.configuration(), self.founders.genesis());
        let committee = configuration.committee.as_ref().unwrap_or(&genesis.committee);
        let last_peer_id = self.nodes.keys().next_back().map(|id| id.peer);
        let is_correct = |member: &Member| {
            let newcomer = self.newcomers.iter().find(|it| it.identity.public() == member.approval_key);
            newcomer.map_or_else(|| !self.is_faulty(member.peer_id), |it| it.strategy.is_none())
        };
        roster(change, configuration, committee, last_peer_id).is_ok_and(|roster| {
            let correct = roster.committee.ids().zip(&roster.members).filter(|(_, member)| is_correct(member));
            let (seats, founders): (Vec<_>, Vec<_>) =
                correct.map(|(seat, member)| (seat, member.founding_seat())).unzip();
            roster.committee.is_quorum(seats.into_iter().collect())
                && genesis.committee.is_kernel(founders.into_iter().flatten().collect())
        })
    }

    /// A member that has lost its current block key cannot vote until the others have approved new keys for it.
    fn readmit_if_locked_out(&mut self, rng: &mut Stream) -> Result<(), Stop> {
        let is_locked_out = |member: &&Member| {
            let shares = &self.node(member.peer_id).shares;
            let stored = |entry| Some(shares.entries.get(&entry)?.block_key()?.public());
            member.key_entry.is_some_and(|entry| stored(entry) != Some(member.block_key))
        };
        let forgetful = self.configuration().members.iter().find(|it| self.plan.forgetful == Some(it.peer_id));
        let Some(id) = forgetful.filter(is_locked_out).map(|member| member.peer_id) else { return Ok(()) };
        // It may not approve its own return.
        self.stop(id);
        let (request, next) = (self.request_rejoin(id, &self.founders.identity(id)), self.configuration().epoch + 1);
        self.pass(rejoin(&[request], rng.chance(1, 2)))?;
        self.resume(id);
        self.await_epoch(next)
    }
}
