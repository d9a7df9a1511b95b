//! The commit rule: which leaders are committed, and how much of its history each one orders. This is the decision rule
//! of Mahi-Mahi (arXiv 2410.08670, §3; the same as Mysticeti's), stated over quorum predicates.
//!
//! The leader slots of round r are the authors elected by the coin of r, in election order. For a slot:
//! - *certificate*: a block of the decision round whose parents in the vote round include blocks from a quorum of
//!   authors that all support the same block of the slot;
//! - *direct skip*: a quorum of authors has vote-round blocks that support no block of the slot;
//! - *direct commit*: a quorum of authors has certificates for one block of the slot;
//! - *indirect decision*: otherwise, take the *anchor*, the first slot of round r + wave or later that is not skipped.
//!   If the anchor is undecided, so is this slot. If it is committed, the slot's block that has a certificate in the
//!   anchor's history is committed; if there is no such certificate, the slot is skipped.
//!
//! # Agreement
//!
//! `tests/proofs` has this argument in Coq, with the extent, and computes the vectors that this module must match.
//!
//! 1. Certificates for two twins would need two quorums of voters. These share a correct author, whose single block
//!    supports only one block of the slot.
//! 2. For the same reason, a quorum of skips and a certificate cannot both exist.
//! 3. A block of round r + wave or later has a quorum of ancestors in the decision round. If a quorum of that round are
//!    certificates (a direct commit), the two quorums share a correct author. Its single block of that round is a
//!    certificate and is in the history of every anchor. So no replica skips the slot, and by (1) none commits a twin.
//! 4. Slots are decided in order, so by induction all replicas choose the same anchor. Its history is the same
//!    everywhere, because blocks reference their parents by digest.
//! 5. Further blocks never change a decision: quorums only grow, and histories are immutable.
//!
//! The anchor must be *decided*, not merely likely. A rule that skips undecided slots breaks agreement, because such a
//! slot may still be committed and become the anchor at another replica.
//!
//! # Extent
//!
//! This is an addition to Mahi-Mahi for order fairness ([`super::sequence`]). A timely committed leader orders its
//! whole history; a late one orders only the blocks that arrived two rounds before it. Each vote states whether it
//! finds the block it supports *timely* ([`super::dag`]). The commit rule is then applied again, with timely votes in
//! place of votes:
//! - *timely certificate*: a certificate whose quorum of supporting votes all find the block timely;
//! - directly timely (whole history): a quorum of authors has timely certificates for the block;
//! - directly late (arrived blocks only): a quorum of authors has vote-round blocks that do not find the block timely;
//! - otherwise the anchor decides: the leader is timely if the anchor's history contains a timely certificate.
//!
//! Replicas agree on the extent by (2), (3) and (5), applied to timely certificates. An anchor only needs to be
//! committed, whatever its own extent. Lateness therefore blocks no decision, and liveness is that of the rule without
//! this addition ([`super`]). A Byzantine leader can make votes disagree on its timeliness; ordering then waits for its
//! anchor, as it does for an undecided slot.

use std::collections::BTreeMap;

use super::dag::{Dag, Handle};
use super::public::OrderPublic;
use torrens_core::committee::{ReplicaId, ReplicaSet};
use torrens_core::mutants::{Mutant, planted};

/// A leader's position in the sequence of leaders: its round, then its rank within the round.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct Slot {
    pub round: u64,
    pub index: usize,
}

/// How much of its unordered history a committed leader orders.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Extent {
    /// The whole history, because the leader is timely.
    Whole,
    /// Only blocks whose arrival round is at least two below the leader's round.
    Arrived,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Decision {
    /// The extent is `None` until it is decided, which can be later than the commit.
    Commit(Handle, Option<Extent>),
    Skip,
    Undecided,
}

impl Decision {
    fn is_final(self) -> bool {
        matches!(self, Self::Commit(_, Some(_)) | Self::Skip)
    }
}

/// Two different blocks of one slot are certified, so more replicas are Byzantine than the committee tolerates.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct TrustBroken {
    pub round: u64,
    pub author: ReplicaId,
}

/// The leader slots of the rounds whose coin is known, and their decisions.
#[derive(Default)]
pub(super) struct Decisions {
    leaders: BTreeMap<Slot, ReplicaId>,
    /// Never contains [`Decision::Undecided`].
    decided: BTreeMap<Slot, Decision>,
}

impl Decisions {
    /// Adds the leaders of a round, starting at slot `first`.
    pub fn add_leaders(&mut self, first: Slot, leaders: Vec<ReplicaId>) {
        let slots = (first.index..).map(|index| Slot { round: first.round, index });
        self.leaders.extend(slots.zip(leaders));
    }

    /// Decides as many slots as possible. Works from the highest slot down, because a slot's anchor is above it.
    pub fn update(&mut self, public: &OrderPublic, dag: &Dag) -> Result<(), TrustBroken> {
        let open: Vec<(Slot, ReplicaId)> = self.leaders.iter().rev().map(|(slot, leader)| (*slot, *leader)).collect();
        for (slot, leader) in open {
            if self.decided.get(&slot).is_some_and(|decision| decision.is_final()) {
                continue;
            }
            let rule = Rule { public, dag, round: slot.round, leader };
            let decision = match rule.direct()? {
                direct if direct.is_final() => direct,
                direct => self.indirect(&rule)?.unwrap_or(direct),
            };
            if decision != Decision::Undecided {
                self.decided.insert(slot, decision);
            }
        }
        Ok(())
    }

    /// The indirect decision, or `None` if the anchor is undecided.
    fn indirect(&self, rule: &Rule) -> Result<Option<Decision>, TrustBroken> {
        let nearer = u64::from(planted(Mutant::AnchorTooNear));
        let first = Slot { round: rule.round + rule.public.wave.anchor_offset() - nearer, index: 0 };
        for slot in self.leaders.range(first..).map(|(slot, _)| slot) {
            match self.decided.get(slot) {
                Some(Decision::Skip) => {}
                Some(Decision::Commit(anchor, _)) => return rule.under_anchor(*anchor).map(Some),
                Some(Decision::Undecided) | None if planted(Mutant::UndecidedAnchorPassed) => {}
                Some(Decision::Undecided) | None => break,
            }
        }
        Ok(None)
    }

    /// Removes the first slot if its decision is final. For a committed slot, also returns the leader and its extent.
    pub fn take_first(&mut self) -> Option<(Slot, Option<(Handle, Extent)>)> {
        let (&slot, _) = self.leaders.first_key_value()?;
        let taken = match *self.decided.get(&slot)? {
            Decision::Commit(leader, Some(extent)) => Some((leader, extent)),
            Decision::Skip => None,
            Decision::Commit(leader, None) if planted(Mutant::OpenExtentIsArrived) => Some((leader, Extent::Arrived)),
            Decision::Commit(_, None) | Decision::Undecided => return None,
        };
        self.decided.remove(&slot);
        self.leaders.remove(&slot);
        Some((slot, taken))
    }
}

/// The decision rule for one slot, applied to the current DAG.
struct Rule<'a> {
    public: &'a OrderPublic,
    dag: &'a Dag,
    round: u64,
    leader: ReplicaId,
}

impl Rule<'_> {
    fn vote_round(&self) -> u64 {
        self.round + self.public.wave.vote_offset()
    }

    fn decision_round(&self) -> u64 {
        self.round + self.public.wave.decision_offset()
    }

    fn direct(&self) -> Result<Decision, TrustBroken> {
        let committee = &self.public.committee;
        let against = self.authors(self.vote_round(), |voter| self.support(voter).is_none());
        if committee.is_quorum(against) || planted(Mutant::SkipWithoutQuorum) && committee.is_kernel(against) {
            return Ok(Decision::Skip);
        }
        let certified = |block| {
            let certificates = self.authors(self.decision_round(), |certificate| self.certifies(certificate, block));
            let kernel = planted(Mutant::CommitWithoutQuorum) && committee.is_kernel(certificates);
            committee.is_quorum(certificates) || kernel
        };
        let found = self.unique_certified(self.dag.twins(self.round, self.leader).filter(|&block| certified(block)))?;
        Ok(found.map_or(Decision::Undecided, |block| Decision::Commit(block, self.direct_extent(block))))
    }

    fn direct_extent(&self, block: Handle) -> Option<Extent> {
        let committee = &self.public.committee;
        let timely = self.authors(self.decision_round(), |certificate| self.certifies_timely(certificate, block));
        if committee.is_quorum(timely) || planted(Mutant::WholeByKernel) && committee.is_kernel(timely) {
            return Some(Extent::Whole);
        }
        let late = self.authors(self.vote_round(), |voter| !self.finds_timely(voter, block));
        committee.is_quorum(late).then_some(Extent::Arrived)
    }

    fn under_anchor(&self, anchor: Handle) -> Result<Decision, TrustBroken> {
        let history = self.dag.past([anchor], |block| block.round >= self.decision_round());
        let certificates: Vec<Handle> =
            history.into_iter().take_while(|block| block.round == self.decision_round()).collect();
        let certified = |block| certificates.iter().any(|&certificate| self.certifies(certificate, block));
        let uncertified = planted(Mutant::AnchorNeedsNoCertificate) && !certificates.is_empty();
        let certified = |block| certified(block) || uncertified;
        let found = self.unique_certified(self.dag.twins(self.round, self.leader).filter(|&block| certified(block)))?;
        let Some(block) = found else { return Ok(Decision::Skip) };
        let all = || self.authors(self.decision_round(), |certificate| self.certifies_timely(certificate, block));
        let timely = match planted(Mutant::ExtentByOwnGraph) {
            true => !all().is_empty(),
            false => certificates.iter().any(|&certificate| self.certifies_timely(certificate, block)),
        };
        Ok(Decision::Commit(block, Some(if timely { Extent::Whole } else { Extent::Arrived })))
    }

    fn unique_certified(&self, mut certified: impl Iterator<Item = Handle>) -> Result<Option<Handle>, TrustBroken> {
        let first = certified.next();
        match certified.next() {
            Some(_) => Err(TrustBroken { round: self.round, author: self.leader }),
            None => Ok(first),
        }
    }

    fn support(&self, voter: Handle) -> Option<Handle> {
        self.dag.support(voter, self.round, self.leader)
    }

    fn finds_timely(&self, voter: Handle, block: Handle) -> bool {
        self.support(voter) == Some(block) && self.dag.finds_timely(voter, self.round, self.leader)
    }

    fn certifies(&self, certificate: Handle, block: Handle) -> bool {
        let anything = planted(Mutant::CertificateWithoutSupport);
        self.voters_are_quorum(certificate, |voter| self.support(voter) == Some(block) || anything)
    }

    fn certifies_timely(&self, certificate: Handle, block: Handle) -> bool {
        self.voters_are_quorum(certificate, |voter| self.finds_timely(voter, block))
    }

    /// Whether the vote-round parents of `certificate` that satisfy `holds` come from a quorum of authors.
    fn voters_are_quorum(&self, certificate: Handle, holds: impl Fn(Handle) -> bool) -> bool {
        let Some(body) = self.dag.body(certificate) else { return false };
        let voters = body.parents.iter().filter(|parent| parent.round == self.vote_round());
        let authors = voters.filter(|&&voter| holds(voter)).map(|voter| voter.author).collect();
        let kernel = planted(Mutant::CertificateByKernel) && self.public.committee.is_kernel(authors);
        self.public.committee.is_quorum(authors) || kernel
    }

    /// The authors that have a block in `round` that satisfies `holds`.
    fn authors(&self, round: u64, holds: impl Fn(Handle) -> bool) -> ReplicaSet {
        self.dag.blocks_at(round).filter(|&block| holds(block)).map(|block| block.author).collect()
    }
}

#[cfg(test)]
mod tests;
#[cfg(test)]
mod vectors;
