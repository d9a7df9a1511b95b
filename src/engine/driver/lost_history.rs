//! Keeps out the history that a [recovery decision](torrens_state::decision) has given up.
//!
//! A replica that missed a decision learns of it from a verified membership. It is then *fenced*: it cannot tell which blocks
//! of its own epoch were kept, so it takes none, and syncs to a checkpoint of the new epoch. If a quorum is still before that
//! epoch, it has been lost too. The fence is then lifted, so that the replicas can converge for another decision.

use crate::{Effect, Effects, Host, Replica};
use torrens_core::committee::{ReplicaId, ReplicaSet};
use torrens_state::decision::{Floor, Lineage, Terms};
use torrens_state::membership::Membership;
use torrens_state::{Epochal, Machine};

#[derive(Default)]
pub(crate) struct Fence {
    /// The latest verified membership.
    trusted: Option<Membership>,
    /// The peers that report an epoch before its latest recovery.
    behind: ReplicaSet,
    superseded_by: Option<Terms>,
}

impl Fence {
    pub fn trusted(&self) -> Option<&Membership> {
        self.trusted.as_ref()
    }

    /// The fence for the replica that replaces this one.
    pub fn inherited(self) -> Self {
        Self { superseded_by: None, ..self }
    }

    pub fn trust(&mut self, membership: &Membership) {
        if self.trusted.as_ref().is_none_or(|known| known.epoch < membership.epoch) {
            (self.trusted, self.behind) = (Some(membership.clone()), ReplicaSet::EMPTY);
        }
    }
}

impl<H: Host> Replica<H> {
    /// The decision that gave up part of this replica's history. The replica has then stopped, and its state must not be
    /// served. It can rejoin with an empty database.
    pub fn superseded_by(&self) -> Option<&Terms> {
        self.fence.superseded_by.as_ref()
    }

    /// The epoch of a recovery that this replica knows of, but has not reached.
    fn missed_recovery(&self) -> Option<u64> {
        self.fence.trusted().map(Membership::recovery_epoch).filter(|epoch| *epoch > self.machine.epoch())
    }

    pub(crate) fn note_epoch_of(&mut self, peer: ReplicaId, epoch: u64) {
        // In a post-quantum cluster, only the members' links are authentic.
        let is_authentic = |trusted: &Membership| trusted.rosters.is_empty() || trusted.seat_of(peer).is_some();
        let Some(missed) = self.missed_recovery().filter(|_| self.fence.trusted().is_some_and(is_authentic)) else {
            return;
        };
        let (behind, peer) = (self.fence.behind, ReplicaSet::from_iter([peer]));
        self.fence.behind = if epoch < missed { behind.union(peer) } else { behind.difference(peer) };
        self.update_floor();
    }

    /// Whether this replica has missed a decision or a migration. Its state may then be given up or forged, and must not
    /// be served.
    pub fn is_fenced(&self) -> bool {
        self.heads.is_fenced()
    }

    /// Whether `peer` may be the only survivor, so that its checkpoint needs no witness. A lost history can have checkpoints
    /// above the floor, and [`Lineage`] recognizes them only once the replica has the current decision.
    pub(crate) fn may_depend_on(&self, peer: ReplicaId) -> bool {
        let others = self.seats_with_own(self.fence.behind.difference(ReplicaSet::from_iter([peer])));
        let has_lost_data = self.own_last.is_none() || self.is_unproven();
        has_lost_data && (!self.is_fenced() || self.public.committee.is_kernel(others))
    }

    fn seats_with_own(&self, peers: ReplicaSet) -> ReplicaSet {
        peers.iter().filter_map(|peer| self.seat_of(peer)).chain(self.seat).collect()
    }

    pub(crate) fn update_floor(&mut self) {
        let behind = self.seats_with_own(self.fence.behind);
        let missed = self.missed_recovery().filter(|_| !self.public.committee.is_quorum(behind));
        let floor = Floor(missed.unwrap_or(self.machine.membership().recovery_epoch()));
        if floor != Floor::default() {
            self.heads.set_witnesses(self.machine.epoch(), &self.public.committee, self.members.iter().copied());
        }
        if floor != self.heads.floor() {
            self.heads.set_floor(floor);
            self.sync.take_if(|sync| !floor.admits(sync.signed().head.epoch));
            self.peer_budgets.mark_dropped(self.other_members().collect());
        }
    }

    pub(crate) fn fence_on_tick(&self) -> Effects<H> {
        if self.missed_recovery().is_none() && !self.heads.has_forgotten() && !self.heads.has_missed_migration() {
            return Vec::new();
        }
        let queries = self.linked.iter().flat_map(|peer| self.heads.offer_head(peer));
        queries.chain([Effect::Broadcast(self.epoch_notice())]).collect()
    }

    /// Whether the completed state sync may replace this replica's state.
    pub(crate) fn may_adopt(&mut self) -> bool {
        let (Some(sync), core) = (&self.sync, self.machine.core()) else { return false };
        // Nothing of an unproven state has been confirmed.
        let reached = if self.is_unproven() { (0, 0) } else { (self.machine.epoch(), core.progress.height) };
        match Lineage::of(sync.decisions(), &core.epochs.decisions, reached, self.heads.floor()) {
            Lineage::Continues => return true,
            Lineage::Supersedes(terms) => self.fence.superseded_by = Some(terms.clone()),
            Lineage::Lost => {}
        }
        false
    }
}
