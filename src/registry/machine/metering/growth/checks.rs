//! Checks requests against their proposer's growth quota, on admission and again on execution.

use super::Growth;
use crate::machine::Machine;
use torrens_core::committee::ReplicaId;
use torrens_core::time::Timestamp;
use torrens_registry::directory::decide::decide;
use torrens_registry::directory::operation::VerifiedOperation;
use torrens_zone::name::Name;

impl Machine {
    /// Whether the growth quota of `proposer` allows this operation at `now`. An operation that does not grow its zone
    /// needs none.
    pub fn has_room(&self, proposer: ReplicaId, verified: &VerifiedOperation, now: Timestamp) -> bool {
        self.has_room_beside(0, proposer, verified, now)
    }

    /// Like [`Self::has_room`], after `others` earlier operations that each take one unit of the quota.
    #[doc(hidden)]
    pub fn has_room_beside(
        &self,
        others: usize,
        proposer: ReplicaId,
        verified: &VerifiedOperation,
        now: Timestamp,
    ) -> bool {
        if self.room_from(Some(&verified.operation().zone), others, proposer, now) <= now {
            return true;
        }
        let context = self.context(now);
        decide(&self.directory, verified, context).map_or(true, |change| self.directory.growth(&change) == 0)
    }

    /// Whether `proposer` has growth quota in any zone. The zone of a sealed operation is unknown until it is
    /// decrypted.
    pub fn has_room_for_sealed(&self, proposer: ReplicaId, now: Timestamp) -> bool {
        self.growth.is_empty() || self.growth.values().any(|growth| growth.available_from(proposer, 0, now) <= now)
    }

    /// The earliest time at which `proposer` has growth quota in `zone`, or in any zone if that is `None`, after
    /// `others` earlier operations.
    #[doc(hidden)]
    pub fn room_from(&self, zone: Option<&Name>, others: usize, proposer: ReplicaId, now: Timestamp) -> Timestamp {
        let available = |growth: &Growth| growth.available_from(proposer, others, now);
        let earliest = match zone {
            Some(zone) => self.growth.get(zone).map(available),
            None => self.growth.values().map(available).min(),
        };
        earliest.unwrap_or(now)
    }
}
