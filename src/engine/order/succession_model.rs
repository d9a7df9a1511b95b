//! Successive disk losses at n = 4 and f = 1, under all schedules (checked with `stateright`). Rounds advance only on
//! demand, so the cluster may be idle at each loss.
//!
//! [`super::restore_model`] checks for equivocation. Here every block reaches every replica, and the property is that
//! all replicas propose again. A payload or a gap block takes [`TO_ORDER`] rounds to be ordered. A replica fails only
//! when all others report that they have recovered. Failures and payloads are finite, so every schedule ends.

use stateright::{Checker, HasDiscoveries, Model, Property};

use super::startup::resume_round;

const REPLICAS: usize = 4;
/// Rounds from a proposal until it is ordered. Fewer than in the real protocol, which only shrinks the state space.
const TO_ORDER: u8 = 1;

/// The recovery protocol, or a broken variant of it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Variant {
    AsSpecified,
    /// Broken: peers do not advance rounds for a recovering replica.
    NobodyIsAwaited,
    /// Broken: a replica reports that it has recovered as soon as it knows its resume round.
    ReadyTooSoon,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
enum Phase {
    Running,
    /// The record is lost. Has the number of replies, counting the replica itself, and their highest round.
    Forgetful {
        answered: u8,
        highest: u8,
    },
    Dead,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
struct Replica {
    phase: Phase,
    /// The rounds in which the replica has a block, as a bit set.
    made: u32,
    /// The round up to which the replica must propose for a recovering peer.
    owes: u8,
    /// Whether the replica has replied to the recovering peer.
    answered: bool,
}

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
struct State {
    /// Sorted, because the replicas are symmetric.
    replicas: [Replica; REPLICAS],
    /// The round by which all pending payloads and gap blocks are ordered.
    open_until: u8,
    disks_to_lose: u8,
    work_to_come: u8,
}

/// Replicas are identified by their index in the sorted state.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Step {
    Work,
    Make(usize),
    LoseDisk(usize),
    Die(usize),
    Answer { asker: usize, by: usize },
    Hear { by: usize, of: usize },
}

struct Successions(Variant);

impl Replica {
    fn last(&self) -> u8 {
        (self.made | 1).ilog2() as u8
    }

    /// The resume round of a recovering replica, once it is known.
    fn awaits(&self) -> Option<u8> {
        let Phase::Forgetful { answered: 4, highest } = self.phase else { return None };
        Some(resume_round(highest.into()) as u8)
    }

    fn is_forgetful(&self) -> bool {
        matches!(self.phase, Phase::Forgetful { .. })
    }
}

impl State {
    /// The highest round with blocks of a quorum.
    fn complete(&self) -> u8 {
        let has_quorum = |round: &u8| self.replicas.iter().filter(|it| it.made & (1 << round) != 0).count() >= 3;
        (1..32).take_while(has_quorum).last().unwrap_or(0)
    }

    /// Whether the replica is allowed to propose in the next round, and has a reason to.
    fn is_due(&self, replica: &Replica) -> bool {
        let next = self.complete() + 1;
        let may_speak = match replica.phase {
            Phase::Running => true,
            Phase::Forgetful { .. } => replica.awaits().is_some_and(|first| first <= next),
            Phase::Dead => false,
        };
        let is_begun = self.replicas.iter().any(|other| other.made >> next != 0);
        let is_wanted = is_begun || self.open_until >= next || replica.owes >= next || replica.is_forgetful();
        may_speak && replica.last() < next && is_wanted
    }

    /// Renumbers rounds from the lowest one that a live replica is in. No replica requests older rounds.
    fn normal(mut self) -> Self {
        let stands_at = |replica: &Replica| match replica.phase {
            Phase::Running | Phase::Forgetful { answered: ..2, .. } => replica.last(),
            Phase::Forgetful { highest, .. } => replica.last().min(highest),
            Phase::Dead => u8::MAX,
        };
        let past = self.replicas.iter().map(stands_at).min().expect("there are replicas");
        for replica in &mut self.replicas {
            replica.made >>= past;
            replica.owes = replica.owes.saturating_sub(past);
            if let Phase::Forgetful { answered: 2.., highest } = &mut replica.phase {
                *highest -= past;
            }
        }
        self.open_until = self.open_until.saturating_sub(past);
        self.replicas.sort_unstable();
        self
    }
}

impl Successions {
    /// Whether every replica reports that it has recovered, so that the next one may fail.
    fn is_whole(&self, state: &State) -> bool {
        let is_back = |replica: &Replica| match replica.phase {
            Phase::Running => true,
            Phase::Forgetful { .. } => self.0 == Variant::ReadyTooSoon && replica.awaits().is_some(),
            Phase::Dead => false,
        };
        state.replicas.iter().all(is_back)
    }
}

impl Model for Successions {
    type State = State;
    type Action = Step;

    fn init_states(&self) -> Vec<State> {
        let replica = Replica { phase: Phase::Running, made: 0, owes: 0, answered: false };
        vec![State { replicas: [replica; REPLICAS], open_until: 0, disks_to_lose: 2, work_to_come: 2 }]
    }

    fn actions(&self, state: &State, steps: &mut Vec<Step>) {
        let replicas = || state.replicas.iter().enumerate();
        steps.extend((state.work_to_come > 0).then_some(Step::Work));
        steps.extend(replicas().filter(|(_, replica)| state.is_due(replica)).map(|(at, _)| Step::Make(at)));
        if self.is_whole(state) {
            let may_forget = state.disks_to_lose > 0 && !state.replicas.iter().any(Replica::is_forgetful);
            steps.extend((0..REPLICAS).filter(|_| may_forget).map(Step::LoseDisk));
            steps.extend((0..REPLICAS).map(Step::Die));
        }
        for (asker, forgetful) in replicas().filter(|(_, replica)| replica.is_forgetful()) {
            let others = || replicas().filter(|(at, other)| *at != asker && other.phase != Phase::Dead);
            let first = forgetful.awaits().filter(|_| self.0 != Variant::NobodyIsAwaited).unwrap_or(0);
            steps.extend(others().filter(|(_, other)| !other.answered).map(|(by, _)| Step::Answer { asker, by }));
            let hears = others().filter(|(_, other)| other.owes + 1 < first);
            steps.extend(hears.map(|(by, _)| Step::Hear { by, of: asker }));
        }
    }

    fn next_state(&self, last: &State, step: Step) -> Option<State> {
        let mut state = last.clone();
        match step {
            Step::Work => {
                state.work_to_come -= 1;
                state.open_until = state.open_until.max(last.complete() + TO_ORDER);
            }
            Step::Make(replica) => {
                let round = last.complete() + 1;
                state.replicas[replica].made |= 1 << round;
                if last.replicas[replica].is_forgetful() {
                    state.replicas[replica].phase = Phase::Running;
                    state.replicas.iter_mut().for_each(|replica| replica.answered = false);
                    state.open_until = state.open_until.max(round + TO_ORDER);
                }
            }
            Step::LoseDisk(replica) => {
                state.disks_to_lose -= 1;
                state.replicas[replica].owes = 0;
                state.replicas[replica].phase = Phase::Forgetful { answered: 1, highest: 0 };
            }
            Step::Die(replica) => state.replicas[replica].phase = Phase::Dead,
            Step::Answer { asker, by } => {
                state.replicas[by].answered = true;
                if let Phase::Forgetful { answered, highest } = &mut state.replicas[asker].phase {
                    *answered += 1;
                    *highest = last.replicas[by].last().max(*highest);
                }
            }
            Step::Hear { by, of } => state.replicas[by].owes = last.replicas[of].awaits()? - 1,
        }
        Some(state.normal())
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![Property::always("in the end all speak and all is ordered", |model, state: &State| {
            let mut steps = Vec::new();
            model.actions(state, &mut steps);
            let is_over = !state.replicas.iter().any(Replica::is_forgetful) && state.complete() >= state.open_until;
            !steps.is_empty() || is_over
        })]
    }
}

fn holds(variant: Variant) -> bool {
    let checker = Successions(variant).checker().threads(2).finish_when(HasDiscoveries::AnyFailures);
    let checked = checker.spawn_bfs().join();
    println!("{variant:?}: {} states, {:?}", checked.unique_state_count(), checked.discoveries().keys());
    checked.discoveries().is_empty()
}

#[test]
fn a_replica_that_loses_its_disk_proposes_again_before_the_next_loss() {
    assert!(holds(Variant::AsSpecified));
}

#[test]
fn the_checker_finds_variants_that_halt_an_idle_cluster() {
    assert!(
        !holds(Variant::NobodyIsAwaited),
        "a disk is lost while nothing is to be ordered, and then another replica"
    );
    assert!(!holds(Variant::ReadyTooSoon), "the next one fails before the first speaks again");
}
