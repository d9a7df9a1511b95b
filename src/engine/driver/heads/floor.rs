//! Signed heads after a forced recovery, when those of the lost history still verify.

use super::{Heads, SignedHead};
use crate::limits::LOST_CHECKPOINT_TICKS;
use torrens_core::committee::ReplicaId;
use torrens_state::decision::Floor;

impl Heads {
    pub fn floor(&self) -> Floor {
        self.floor
    }

    pub fn set_floor(&mut self, floor: Floor) {
        (self.floor, self.ahead, self.checked) = (floor, None, None);
        self.witnesses.iter_mut().for_each(super::Witnesses::clear);
        self.ignored.clear();
    }

    /// Whether this replica's own epoch is below the floor or the first roster, so that its heights say nothing about the
    /// cluster's.
    pub fn is_fenced(&self) -> bool {
        !self.floor.admits(self.keyring.current.epoch) || self.has_missed_migration()
    }

    pub fn set_needs_witnesses(&mut self, needs_witnesses: bool) {
        self.needs_witnesses = needs_witnesses;
    }

    /// Continues in `epoch` with the same shares, and forgets all unsigned heads.
    pub fn enter_recovered_epoch(&mut self, epoch: u64) {
        (self.keyring.current.epoch, self.keyring.previous, self.ahead, self.checked) = (epoch, None, None, None);
        self.pending.clear();
        self.received.clear();
        self.heard.clear();
    }

    /// Whether a state sync may start from this verified checkpoint.
    pub(super) fn may_sync_to(&self, from: ReplicaId, signed: &SignedHead) -> bool {
        let is_witnessed = self.witnesses.as_ref().is_none_or(|witnesses| witnesses.confirmed == Some(*signed));
        !self.ignored.contains_key(&from) && (is_witnessed || !self.needs_witnesses || self.floor == Floor::default())
    }

    /// Whether a checkpoint was forgotten recently, so that the peers must be asked for another one.
    pub fn has_forgotten(&self) -> bool {
        !self.ignored.is_empty()
    }

    /// Forgets the checkpoint ahead, which belongs to a lost history, and ignores those of its sender for a while.
    pub fn forget_ahead(&mut self) {
        (self.ahead, self.checked) = (None, None);
        self.ignored.extend(self.ahead_from.take().map(|peer| (peer, LOST_CHECKPOINT_TICKS)));
    }
}
