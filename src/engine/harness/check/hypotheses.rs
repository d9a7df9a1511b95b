//! The hypotheses of the commit rule's proof in `tests/proofs/Agreement.v`, for the blocks that correct replicas store.

use std::collections::{BTreeMap, BTreeSet};

use torrens_core::committee::{Committee, ReplicaSet};
use torrens_order::{BlockRef, OrderPublic, round_in_epoch};

/// Of a committee that is not a threshold, the search tries every split of this many members.
const SPLIT_MEMBERS: usize = 16;

#[derive(Default)]
pub(crate) struct Hypotheses {
    accepted: BTreeSet<BlockRef>,
    /// Blocks that their authors have written. A crash can erase one before it is in any DAG.
    proposed: BTreeSet<BlockRef>,
    rounds: BTreeMap<u64, Round>,
    /// The epochs and sets of equivocators for which quorums are known to intersect.
    tolerated: BTreeSet<(u64, ReplicaSet)>,
    /// A rollback of the cluster repeats the rounds up to this one, so the proof does not apply to them.
    repeated: u64,
}

#[derive(Default)]
struct Round {
    authors: ReplicaSet,
    equivocators: ReplicaSet,
}

impl Hypotheses {
    pub fn rolled_back(&mut self) {
        self.repeated = self.top();
    }

    fn top(&self) -> u64 {
        self.accepted.last().max(self.proposed.last()).map_or(0, |block| block.round)
    }

    pub fn propose(&mut self, block: BlockRef) {
        self.proposed.insert(block);
    }

    /// A correct replica has inserted the block into its DAG. An error starts with the name of the hypothesis.
    pub fn accept(&mut self, public: &OrderPublic, block: BlockRef, parents: &[BlockRef]) -> Result<(), String> {
        if !self.accepted.insert(block) {
            return Ok(());
        }
        let linked = parents.iter().filter(|parent| parent.round + 1 == block.round).map(|it| it.author).collect();
        if round_in_epoch(block.round) > 1 && !public.committee.is_quorum(linked) {
            return Err(format!("parents_are_quorum: {block:?} has parents of only {linked:?}"));
        }

        // A replica does not wait for a parent at or below its garbage-collection floor.
        let floor = self.top().saturating_sub(public.depth);
        let exists = |parent| self.accepted.contains(parent) || self.proposed.contains(parent);
        if let Some(parent) = parents.iter().find(|&parent| parent.round > floor && !exists(parent)) {
            return Err(format!("parents_exist: {block:?} is stored before its parent {parent:?}"));
        }

        let Round { authors, equivocators } = self.rounds.entry(block.round).or_default();
        if !authors.insert(block.author) && block.round > self.repeated {
            equivocators.insert(block.author);
        }
        if self.tolerated.insert((public.epoch, *equivocators))
            && let Some(quorums) = quorums_sharing_only(&public.committee, *equivocators)
        {
            return Err(format!("quorums_intersect: {quorums:?} share only equivocators of round {}", block.round));
        }
        Ok(())
    }
}

/// Searches for two quorums whose intersection is `shared`.
fn quorums_sharing_only(committee: &Committee, shared: ReplicaSet) -> Option<[ReplicaSet; 2]> {
    let others = committee.everybody().difference(shared);
    let by_size = (0..=others.len()).map(|size| others.iter().take(size).collect::<ReplicaSet>());
    let bits = if committee.is_threshold() { 0 } else { others.len().min(SPLIT_MEMBERS) };
    let subset =
        |mask: u32| others.iter().zip(0..bits).filter(|(_, bit)| mask >> bit & 1 == 1).map(|it| it.0).collect();
    by_size
        .chain((0..1 << bits).map(subset))
        .map(|part| [part.union(shared), others.difference(part).union(shared)])
        .find(|sets| sets.iter().all(|&set| committee.is_quorum(set)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use torrens_core::committee::ReplicaId;
    use torrens_core::crypto::digest::Digest;

    fn block(round: u64, author: u8, twin: u8) -> BlockRef {
        BlockRef { round, author: ReplicaId(author), digest: Digest([twin; 32]) }
    }

    #[test]
    fn each_violated_hypothesis_is_named() {
        let (public, _) = torrens_order::tests::some_block(2, ReplicaId(0));
        let first = [0, 1, 2, 3].map(|author| block(1, author, 0));
        for (next, parents, violated) in [
            (block(2, 0, 0), &first[..3], None),
            (block(1, 0, 2), &[], None),
            (block(2, 0, 0), &first[..2], Some("parents_are_quorum")),
            (block(2, 0, 0), &first[..], Some("parents_exist")),
            (block(1, 1, 1), &[], Some("quorums_intersect")),
        ] {
            let mut hypotheses = Hypotheses::default();
            for &block in first[..3].iter().chain(&[block(1, 0, 1)]) {
                hypotheses.accept(&public, block, &[]).unwrap();
            }
            let error = hypotheses.accept(&public, next, parents).err();
            assert_eq!(error.as_deref().and_then(|error| error.split(':').next()), violated);
        }
    }

    #[test]
    fn weights_decide_which_equivocators_are_tolerated() {
        let committee = Committee::weighted(&[1, 1, 2, 1, 2], 2).unwrap();
        assert_eq!(quorums_sharing_only(&committee, ReplicaSet::first(2)), None);
        assert!(quorums_sharing_only(&committee, [0, 4].into_iter().map(ReplicaId).collect()).is_some());
    }
}
