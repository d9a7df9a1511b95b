//! How many more replicas can fail before the cluster loses its quorum.

use crate::limits::MAX_MARGIN_STEPS;
use torrens_core::committee::{Committee, ReplicaSet};

/// Caches the last result, because weights and classes need a search.
#[derive(Default)]
pub(super) struct FaultMargin(Option<(Committee, ReplicaSet, usize)>);

impl FaultMargin {
    /// The largest k such that any k of the `healthy` replicas can fail and leave a quorum, or 0 without a quorum.
    /// If the search exceeds [`MAX_MARGIN_STEPS`], the result is a lower bound.
    pub fn of(&mut self, committee: &Committee, healthy: ReplicaSet) -> usize {
        if committee.is_threshold() {
            return healthy.len().saturating_sub(committee.quorum_threshold());
        }
        self.0.take_if(|(known, set, _)| known != committee || *set != healthy);
        let search = || {
            let mut steps = 0;
            let margins = (1..=healthy.len()).take_while(|&k| survives(committee, healthy, healthy, k, &mut steps));
            (committee.clone(), healthy, margins.count())
        };
        self.0.get_or_insert_with(search).2
    }
}

/// Whether `healthy` remains a quorum without any `failures` of the `candidates`.
fn survives(
    committee: &Committee,
    healthy: ReplicaSet,
    mut candidates: ReplicaSet,
    failures: usize,
    steps: &mut usize,
) -> bool {
    *steps += 1;
    if failures == 0 {
        return *steps <= MAX_MARGIN_STEPS && committee.is_quorum(healthy);
    }
    candidates.iter().all(|id| {
        let mut rest = healthy;
        rest.remove(id);
        candidates.remove(id);
        survives(committee, rest, candidates, failures - 1, steps)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use torrens_core::committee::ReplicaId;

    #[test]
    fn the_margin_assumes_the_worst_failures() {
        let seven = Committee::new(7).unwrap();
        let weighted = Committee::weighted(&[2, 1, 1, 1, 1, 1, 1, 1, 1], 3).unwrap();
        let mut margin = FaultMargin::default();
        for (committee, failed, expected) in [
            (&seven, &[][..], 2),
            (&seven, &[3], 1),
            (&seven, &[3, 4], 0),
            (&seven, &[3, 4, 5], 0),
            (&weighted, &[], 2),
            (&weighted, &[0], 1),
            (&weighted, &[1], 1),
            (&weighted, &[1, 2], 0),
            (&weighted, &[0, 1, 2], 0),
        ] {
            let healthy = committee.everybody().difference(failed.iter().copied().map(ReplicaId).collect());
            assert_eq!(margin.of(committee, healthy), expected, "{committee} without {failed:?}");
        }
    }

    #[test]
    fn a_large_structure_gets_a_lower_bound() {
        let committee = Committee::weighted(&[1; 40], 13).unwrap();
        assert!((3..=13).contains(&FaultMargin::default().of(&committee, committee.everybody())));
    }
}
