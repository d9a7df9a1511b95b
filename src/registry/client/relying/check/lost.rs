//! Recognizes zone versions that a forced recovery gave up.
//!
//! Their signatures stay valid, and their serials can equal or exceed the current one. Nothing in a DNS answer identifies
//! its history, so the replicas with the newest signed state root act as witnesses.

use super::{Newest, Observation, is_older, shown};
use crate::relying::dns_query::Reply;
use torrens_core::committee::{Committee, ReplicaId, ReplicaSet};

/// What one check has learned about the cluster's history.
pub(super) struct History {
    /// The newest that any server proved at the first query, except for lost versions.
    pub newest: Newest,
    /// Whether the configuration names a recovery decision.
    pub has_decision: bool,
    /// The SOA records of lost versions.
    lost: Vec<Reply>,
}

impl History {
    /// `last` is `first` after the servers that were behind have been queried again. A version that appears only in `last`
    /// may be newer than the other answers, so it never counts as lost. `seats` identifies the replicas in both.
    pub fn new(
        [first, last]: [&[Observation]; 2],
        seats: &[Option<ReplicaId>],
        committee: &Committee,
        has_decision: bool,
    ) -> Self {
        let height = Newest::of(first).height;
        let is_witness = |seen: &Observation| seen.head.proven().is_some_and(|it| Some(it.head.height) >= height);
        let is_lost = |version: &Observation| {
            let [having, lacking] = [true, false].map(|answer| -> ReplicaSet {
                let witnesses = last.iter().zip(seats).filter(|(seen, _)| is_witness(seen));
                witnesses
                    .filter_map(|(seen, seat)| seat.filter(|_| has_reached(seen, version) == Some(answer)))
                    .collect()
            });
            if !has_decision {
                // A recovery before protocol version 18 leaves no record, and fewer replicas may simply be cut off.
                return committee.is_quorum(lacking);
            }
            let is_uncontested = having.is_empty() && !lacking.is_empty();
            is_uncontested || committee.is_kernel(lacking) && !committee.is_kernel(having)
        };
        let (lost, kept): (Vec<_>, Vec<_>) = first.iter().cloned().partition(is_lost);
        let newest = Newest { height, ..Newest::of(&kept) };
        Self { newest, has_decision, lost: lost.into_iter().map(|seen| seen.soa).collect() }
    }

    pub fn has_lost(&self, seen: &Observation) -> bool {
        self.lost.contains(&seen.soa)
    }
}

/// Whether `witness` serves or reports this version or a later one. `None` if either has proved no version.
fn has_reached(witness: &Observation, version: &Observation) -> Option<bool> {
    let (served, serial) = (shown(witness)?.serial, shown(version)?.serial);
    if served == serial {
        // Within one history, the serial determines the signature.
        return Some(witness.soa == version.soa);
    }
    let reported = witness.word.and_then(|word| word.serial);
    Some([Some(served), reported].into_iter().flatten().any(|own| own == serial || is_older(serial, own)))
}
