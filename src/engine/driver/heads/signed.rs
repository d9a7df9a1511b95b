//! Verifies and accepts signed heads, and prunes the blocks below signed checkpoints.

use super::{Head, Heads, Pending, SignedHead};
use crate::Effect;
use crate::limits::{BLOCKS_KEPT_ROUNDS, MAX_HEAD_MESSAGE, PRUNE_STEP_ROUNDS};
use torrens_core::codec;
use torrens_core::committee::ReplicaId;
use torrens_core::internal::{FixedBug, decode_with};
use torrens_core::mutants::{Mutant, planted};
use torrens_order::{base_round, epoch_of, round_in_epoch};
use torrens_state::decision::Floor;
use torrens_state::rosters::Attestations;
use torrens_store::{Batch, Local};

impl Heads {
    /// Handles a signed head from a peer.
    pub fn receive_signed<N>(&mut self, from: ReplicaId, bytes: &[u8], own_height: u64) -> Vec<Effect<N>> {
        let Ok((signed, attestations)) = decode_with::<SignedHead, Attestations>(bytes, MAX_HEAD_MESSAGE) else {
            return vec![Effect::Fault { culprit: from, what: "a malformed signed state root".into() }];
        };
        // A correct peer may be on the other side of a migration.
        if !self.floor.admits(signed.head.epoch) || attestations.is_some() != self.attesting.knows_roster() {
            return Vec::new();
        }
        let is_ambiguous = self.keyring.is_replaced(signed.head.epoch) || self.floor != Floor::default();
        if let Some(witnesses) = self.witnesses.as_mut().filter(|_| is_ambiguous) {
            witnesses.report(from, signed);
        }
        let (height, own_height) = (signed.head.height, if self.is_fenced() { 0 } else { own_height });
        let known = |known: &Option<SignedHead>| known.is_some_and(|known| known.head.height >= height);
        let stale = !self.is_fenced() && known(&self.newest) && (!signed.head.checkpoint || known(&self.checkpoint));
        let was_checked = self.checked == Some(signed);
        let is_malformed = signed.head.epoch != epoch_of(signed.head.round);
        let useless = stale || known(&self.ahead) || self.was_never_due(&signed.head, own_height) || is_malformed;
        let is_of_later_epoch = signed.head.epoch > self.keyring.current.epoch;
        let is_allowed = self.distrust.allows(from) && (!is_of_later_epoch || self.throttle.allows(from));
        if useless || self.is_under_replaced_key(&signed) || !was_checked && !is_allowed {
            return Vec::new();
        }
        let is_signed = was_checked
            || self.attesting.accepts(&signed.head, attestations.as_ref())
                && self.keyring.has_signed(&signed, self.network);
        if !is_signed && is_of_later_epoch {
            self.throttle.record_invalid(from);
            return Vec::new();
        }
        if !is_signed && !planted(Mutant::HeadUnverified) {
            self.distrust.record_invalid(from);
            return vec![Effect::Fault {
                culprit: from,
                what: format!("a state root at height {height} with an invalid signature"),
            }];
        }
        self.prune_attestations();
        self.attesting.insert(&signed.head, attestations.filter(|_| !was_checked));
        if height > own_height || planted(Mutant::AnyHeightAdopted) {
            self.checked = Some(signed);
            if signed.head.checkpoint && self.may_sync_to(from, &signed) {
                (self.ahead, self.ahead_from) = (Some(signed), Some(from));
            }
            return Vec::new();
        }
        let conflicts = |ours: &&mut Pending| ours.head.height == height && ours.head != signed.head;
        let Some(ours) = self.pending.iter_mut().find(conflicts) else { return self.take_signed(signed) };
        let Some(signers) = self.keyring.signers(ours.head.epoch) else { return Vec::new() };
        ours.dissenters = ours.dissenters.union(signers.seat_of(from).into_iter().collect());
        if !signers.committee.is_kernel(ours.dissenters)
            && !FixedBug::ReplayedRootStops.is_planted()
            && !planted(Mutant::HeadUnverified)
        {
            return Vec::new();
        }
        let ours = ours.head;
        self.stop(ours, signed.head)
    }

    /// Whether this replica has executed the head's height, and knows that no such head was due there.
    fn was_never_due(&self, head: &Head, own_height: u64) -> bool {
        let is_pending = self.pending.iter().any(|ours| ours.head.height == head.height);
        if head.height > own_height || is_pending || FixedBug::ReplayedRootAdopted.is_planted() {
            return false;
        }
        let is_last = |head: &Head| self.schedule.is_last_checkpoint(head);
        let follows_last = self.checkpoint.is_some_and(|ours| is_last(&ours.head) && ours.head.height < head.height);
        let would_be_pending = head.height > self.forgotten.max(self.newest.map_or(0, |newest| newest.head.height));
        would_be_pending || head.checkpoint && follows_last && !is_last(head)
    }

    /// Whether this message has the last verified head, and that is above `height`.
    pub fn was_checked(&self, bytes: &[u8], height: u64) -> bool {
        self.checked.is_some_and(|signed| signed.head.height > height && bytes.starts_with(&signed.to_bytes()))
    }

    /// Stops a replica whose state has diverged, and records that so that it does not serve this state after a restart.
    pub(super) fn stop<N>(&mut self, ours: Head, theirs: Head) -> Vec<Effect<N>> {
        self.diverged = true;
        let local = [(Local::Diverged, codec::encode(&(ours, theirs)))].into();
        vec![Effect::Write(Batch { local, ..Batch::default() }), Effect::Diverged { ours, theirs }]
    }

    /// Accepts a verified head of a height that this replica has executed. It must not conflict with a pending one.
    pub(super) fn take_signed<N>(&mut self, signed: SignedHead) -> Vec<Effect<N>> {
        let SignedHead { head, .. } = signed;
        if self.pending.iter().any(|pending| pending.head == head) {
            self.agreed = self.agreed.max(head.height);
        }
        self.pending.retain(|pending| pending.head.height > head.height);
        for received in self.received.values_mut() {
            received.retain(|(other, _)| other.height > head.height);
        }
        let mut batch = Batch::default();
        if self.newest.is_none_or(|newest| newest.head.height < head.height) {
            self.newest = Some(signed);
            batch.local.insert(Local::Head, signed.to_bytes());
            self.forget_previous_epoch();
        }
        let mut effects = Vec::new();
        if head.checkpoint && self.checkpoint.is_none_or(|checkpoint| checkpoint.head.height < head.height) {
            // Peers that sync from the previous checkpoint have until the next one to finish.
            let before = self.checkpoint.replace(signed);
            self.closing = before.filter(|before| before.head.epoch < head.epoch);
            batch.local.insert(Local::Checkpoint, signed.to_bytes());
            effects.push(Effect::ReleaseCopies { below: before.map_or(0, |before| before.head.height) });
        }
        batch.rows = self.attestation_rows();
        if !self.is_pruned_by_shell {
            batch.prune_blocks_below = self.prune(BLOCKS_KEPT_ROUNDS);
        }
        effects.insert(0, Effect::Write(batch));
        effects
    }

    /// If pruning is due, the round below which to delete blocks: `kept` rounds below the newest signed checkpoint.
    /// While its epoch is shorter than that, the previous epoch's blocks are kept.
    pub fn prune(&mut self, kept: u64) -> Option<u64> {
        self.prune_below(u64::MAX, kept)
    }

    /// Like [`Self::prune`], but also keeps the rounds from `cutoff` on.
    pub fn prune_below(&mut self, cutoff: u64, kept: u64) -> Option<u64> {
        let Head { epoch, round, .. } = self.checkpoint?.head;
        // A forced recovery skips epoch numbers.
        let previous = if epoch == self.floor.0 { 0 } else { epoch.saturating_sub(1) };
        let below = cutoff.min(if round_in_epoch(round) >= kept { round - kept } else { base_round(previous) });
        if below < self.pruned + PRUNE_STEP_ROUNDS {
            return None;
        }
        self.pruned = below;
        Some(below)
    }
}
