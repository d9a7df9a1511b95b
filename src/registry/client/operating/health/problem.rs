//! Puts causes before their consequences.

use super::procedures::Intent;
use crate::operating::diagnosis::Trouble;
use torrens_core::committee::{ReplicaId, ReplicaSet};

/// The order in which an operator should attend to problems.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
#[non_exhaustive]
pub enum Rank {
    /// There is no quorum. The problem's replicas are those whose own remedy it replaces.
    Quorum,
    /// The cluster and this client disagree about the time.
    Time,
    /// A replica is out of service.
    Replica,
    /// Something is broken, whatever the state of the replicas.
    Fault,
    /// A replica is on its way to being ready.
    Starting,
    /// Something that a missing quorum, a wrong time or a replica's outage brings about.
    Symptom,
    /// Nothing is broken yet.
    Warning,
}

#[derive(Clone, Debug)]
pub struct Problem {
    pub rank: Rank,
    /// Empty if it concerns the whole cluster.
    pub replicas: ReplicaSet,
    /// The peers to which the replica has no link, if that is the problem.
    pub unlinked: ReplicaSet,
    pub trouble: Trouble,
    pub intent: Option<Intent>,
}

impl Problem {
    pub fn new(rank: Rank, replica: Option<ReplicaId>, what: impl Into<String>, remedy: impl Into<String>) -> Self {
        Self::ranked(rank, Trouble { replica, what: what.into(), remedy: remedy.into() })
    }

    pub fn ranked(rank: Rank, trouble: Trouble) -> Self {
        Self {
            rank,
            replicas: trouble.replica.into_iter().collect(),
            unlinked: ReplicaSet::EMPTY,
            trouble,
            intent: None,
        }
    }

    pub fn warning(trouble: Trouble, intent: Option<Intent>) -> Self {
        Self { intent, ..Self::ranked(Rank::Warning, trouble) }
    }
}

#[derive(Debug)]
pub struct Triage {
    /// The most urgent first.
    pub causes: Vec<Trouble>,
    /// Their own remedies would mislead until the causes are resolved.
    pub consequences: Vec<Trouble>,
}

impl Triage {
    pub fn of(mut problems: Vec<Problem>) -> Self {
        problems.sort_by_key(|problem| problem.rank);
        let replicas_with = |rank| -> ReplicaSet {
            problems.iter().filter(|it| it.rank == rank).flat_map(|it| it.replicas.iter()).collect()
        };
        let (covered, out_of_service) = (replicas_with(Rank::Quorum), replicas_with(Rank::Replica));
        let affects_all = problems.iter().any(|problem| problem.rank <= Rank::Time);
        let mut triage = Self { causes: Vec::new(), consequences: Vec::new() };
        for Problem { rank, replicas, trouble, .. } in problems {
            let is_within = |set| !replicas.is_empty() && replicas.is_subset(set);
            let is_explained = match rank {
                Rank::Replica => is_within(covered),
                Rank::Starting | Rank::Symptom => affects_all || is_within(out_of_service),
                _ => false,
            };
            if is_explained { triage.consequences.push(trouble) } else { triage.causes.push(trouble) }
        }
        triage
    }
}

#[cfg(test)]
mod tests {
    use super::Rank::{Fault, Quorum, Replica, Symptom, Time, Warning};
    use super::*;

    #[test]
    fn a_problem_is_a_consequence_only_of_a_cause_that_reaches_it() {
        let cases = [
            (vec![(Warning, None), (Symptom, None), (Fault, None)], "210|"),
            (vec![(Symptom, Some(1)), (Symptom, Some(2)), (Symptom, None), (Replica, Some(1))], "312|0"),
            (vec![(Symptom, None), (Fault, None), (Time, None)], "21|0"),
            (vec![(Replica, Some(1)), (Replica, Some(2)), (Symptom, Some(3)), (Quorum, Some(2))], "30|12"),
        ];
        for (problems, expected) in cases {
            let numbered = problems.into_iter().enumerate();
            let problems = numbered.map(|(at, (rank, id))| Problem::new(rank, id.map(ReplicaId), at.to_string(), ""));
            let Triage { causes, consequences } = Triage::of(problems.collect());
            let numbers = [causes, consequences].map(|list| list.into_iter().map(|it| it.what).collect::<String>());
            assert_eq!(numbers.join("|"), expected);
        }
    }
}
