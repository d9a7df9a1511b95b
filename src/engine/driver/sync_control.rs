//! Decides when to sync state from peers ([`crate::sync`]), and drives that sync.

use std::sync::Arc;

use crate::heads::SignedHead;
use crate::limits::{MAX_SYNC_FAILURES, SYNC_BEHIND_OPERATIONS, SYNC_BEHIND_ROUNDS, SYNC_ROWS_PER_OPERATION};
use crate::sync::{Step, Sync};
use crate::{Effect, Effects, Host, Replica};
use torrens_core::committee::{ReplicaId, ReplicaSet};
use torrens_core::mutants::{Mutant, planted};
use torrens_order::VerifiedBlock;
use torrens_state::decision::Floor;
use torrens_state::{Epochal, Machine};

/// How far behind a signed checkpoint a replica syncs state instead of fetching blocks.
#[derive(Clone, Copy, Debug)]
pub struct FarBehind {
    pub rounds: u64,
    pub operations: u64,
    /// A large state raises the limit on operations, to one for this many rows.
    pub rows_per_operation: u64,
}

impl Default for FarBehind {
    fn default() -> Self {
        Self {
            rounds: SYNC_BEHIND_ROUNDS,
            operations: SYNC_BEHIND_OPERATIONS,
            rows_per_operation: SYNC_ROWS_PER_OPERATION,
        }
    }
}

impl<H: Host> Replica<H> {
    /// Starts a state sync because the store is damaged. Its checkpoint may be below the executed height. Until the
    /// sync ends, the replica takes no part in consensus and serves the state in memory. Returns `None` if no
    /// checkpoint is known.
    pub fn repair(&mut self) -> Option<Effects<H>> {
        if self.sync.is_some() {
            return Some(Vec::new());
        }
        let newest = *self.newest_checkpoint()?;
        Some(self.begin_sync(newest))
    }

    /// Restarts a state sync whose result failed verification.
    pub fn copy_again(&mut self) -> Effects<H> {
        let signed = self.newest_checkpoint().or(self.sync.as_ref().map(Sync::signed)).copied();
        self.sync = None;
        signed.map_or_else(Vec::new, |signed| self.begin_sync(signed))
    }

    /// Unstable: frees memory for loading the synced state, after [`Effect::Adopt`]. The replica still answers peers and can
    /// [sync again](Self::copy_again), but never executes or proves anything. The caller may free parts of the machine.
    #[doc(hidden)]
    pub fn retire(&mut self) -> &mut H::Machine {
        self.is_retired = true;
        self.heads.drop_tree();
        self.sync.iter_mut().for_each(Sync::drop_index);
        &mut self.machine
    }

    /// Unstable: whether the replica is retired and has abandoned its state sync. It is silent until it is replaced.
    #[doc(hidden)]
    pub fn needs_reload(&self) -> bool {
        self.is_retired && self.sync.is_none()
    }

    /// Whether the state was lost and no signed state has replaced it yet. Nothing of it may be served.
    pub fn is_unproven(&self) -> bool {
        self.forgot && self.heads.newest().is_none()
    }

    fn newest_checkpoint(&self) -> Option<&SignedHead> {
        let known = [self.heads.checkpoint().filter(|_| !self.heads.has_missed_migration()), self.heads.ahead()];
        known
            .into_iter()
            .flatten()
            .filter(|signed| self.heads.floor().admits(signed.head.epoch))
            .max_by_key(|signed| signed.head.height)
    }

    /// Whether the checkpoint is out of reach by blocks, or cheaper to sync to. A replica with an unproven state always
    /// syncs.
    fn is_far_behind(&self, signed: &SignedHead) -> bool {
        if self.is_unproven() || self.heads.is_fenced() || planted(Mutant::AnyHeightAdopted) {
            return true;
        }
        let progress = self.machine.core().progress;
        let operations = signed.head.position.saturating_sub(progress.position);
        let many = self.far_behind.operations.max(signed.head.rows / self.far_behind.rows_per_operation);
        let rounds = match signed.head.epoch.saturating_sub(self.machine.epoch()) {
            0 => signed.head.round.saturating_sub(progress.round.max(self.order.base())),
            // The round in which this epoch closed is unknown. The height difference stands in for it, because a round
            // yields about one commit or more.
            1 => signed.head.height.saturating_sub(progress.height),
            _ => return true,
        };
        rounds > self.far_behind.rounds || operations > many
    }

    pub(super) fn sync_if_far_behind(&mut self) -> Effects<H> {
        let ahead = self.heads.ahead().filter(|signed| self.is_far_behind(signed)).copied();
        let Some(signed) = ahead.filter(|_| self.sync.is_none()) else { return Vec::new() };
        self.begin_sync(signed)
    }

    /// The peers to ask for the state. The members that this replica knows may have left, so it asks only peers that
    /// have had a link, unless it is a founder that syncs to a state of epoch 0.
    fn sync_peers(&self) -> ReplicaSet {
        let is_founding = self.seat.is_some() && self.sync.as_ref().is_some_and(|sync| sync.signed().head.epoch == 0);
        self.linked.union(self.members.iter().copied().filter(|_| is_founding).collect())
    }

    pub(super) fn begin_sync(&mut self, signed: SignedHead) -> Effects<H> {
        self.pacer.cancel_fetches();
        let steps = match &mut self.sync {
            Some(sync) => sync.move_on(signed),
            None => {
                let (sync, steps) = Sync::begin(self.peer_id, signed);
                self.sync = Some(sync);
                steps
            }
        };
        let mut effects = Vec::from_iter(self.heads.keep_for_sync(signed));
        effects.extend(effects_of(steps));
        effects.extend(self.drive_sync(Sync::ask));
        effects
    }

    pub(super) fn drive_sync(&mut self, go_on: impl FnOnce(&mut Sync, ReplicaSet) -> Vec<Step>) -> Effects<H> {
        // The key may have been replaced since the head was staged. At launch, the shell had not yet supplied the keys.
        if let Some(sync) = &mut self.sync
            && std::mem::take(&mut sync.is_unverified)
            && !self.heads.still_trusts(sync.signed())
        {
            return self.abandon_sync();
        }
        let peers = self.sync_peers();
        let Some(sync) = &mut self.sync else { return Vec::new() };
        sync.unresponsive = self.pacer.probe_unresponsive(peers.difference(ReplicaSet::from_iter([self.peer_id])));
        let steps = go_on(sync, peers);
        let is_refused = steps.iter().any(|step| matches!(step, Step::Adopt)) && !self.may_adopt();
        if is_refused { self.abandon_sync() } else { effects_of(steps) }
    }

    /// Ends a sync whose checkpoint does not continue this replica's history, is lost, or no longer verifies.
    fn abandon_sync(&mut self) -> Effects<H> {
        self.sync = None;
        self.heads.forget_ahead();
        self.peer_budgets.mark_dropped(self.other_members().collect());
        // A restart would resume the staged sync, and no witness would vouch for its checkpoint. A superseded replica needs
        // that to stay stopped, and the shell may be loading the staged store of a retired one.
        let keeps_staged = self.superseded_by().is_some() || self.is_retired;
        if keeps_staged { Vec::new() } else { vec![Effect::BeginStaging] }
    }

    pub(super) fn sync_blocks(&mut self, from: ReplicaId, blocks: &[Vec<u8>]) -> Effects<H> {
        let public = Arc::clone(&self.public);
        self.drive_sync(|sync, peers| sync.receive_blocks(from, blocks, &public, peers))
    }

    pub(super) fn sync_broadcast(&mut self, from: ReplicaId, block: Vec<u8>) -> Effects<H> {
        // A broadcast of another block is not an empty answer, for which its sender would be excluded.
        let reference = VerifiedBlock::peek(&self.public, &block);
        let is_missing = self.sync.as_ref().zip(reference).is_some_and(|(sync, block)| sync.is_missing(&block));
        if is_missing { self.sync_blocks(from, &[block]) } else { Vec::new() }
    }

    /// Repeats the requests. If no peer is left to ask, starts over with all of them, at a newer checkpoint if there is
    /// one.
    pub(super) fn sync_on_tick(&mut self) -> Effects<H> {
        let peers = self.sync_peers();
        let newest = self.newest_checkpoint().copied();
        let Some(sync) = &mut self.sync else { return Vec::new() };
        let mut effects = Vec::new();
        let newer = newest.filter(|newer| newer.head.height > sync.signed().head.height);
        if let Some(newer) = newer.filter(|_| sync.should_move_on(peers)) {
            return self.begin_sync(newer);
        }
        sync.skip_silent(peers, |peer, mark| self.pacer.has_drained(peer, mark));
        if sync.is_alone(peers) {
            let may_be_lost = std::mem::take(&mut self.deciding.is_asked) || self.heads.floor() != Floor::default();
            let is_repair = self.heads.checkpoint() == Some(sync.signed());
            if may_be_lost && !is_repair && sync.failures >= MAX_SYNC_FAILURES {
                return self.abandon_sync();
            }
            sync.readmit_peers();
            let others = peers.iter().filter(|&peer| peer != self.peer_id);
            effects.extend(others.flat_map(|peer| self.heads.offer_head(peer)));
        }
        effects.extend(self.drive_sync(Sync::tick));
        self.sync.iter().flat_map(Sync::late_peers).for_each(|peer| self.pacer.probe(peer));
        effects
    }
}

fn effects_of<N>(steps: Vec<Step>) -> Vec<Effect<N>> {
    let effect = |step| match step {
        Step::Send { to, message } => Effect::Send { to, message },
        Step::Fault { culprit, what } => Effect::Fault { culprit, what },
        Step::Begin => Effect::BeginStaging,
        Step::Stage(batch) => Effect::Stage(batch),
        Step::Adopt => Effect::Adopt,
    };
    steps.into_iter().map(effect).collect()
}
