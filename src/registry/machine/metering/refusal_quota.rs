//! Each proposer's quota of stored refusals.
//!
//! A refusal is remembered for up to an hour, so it takes memory long after the [budget](crate::metering::budget) has
//! paid for its execution. Each one adds [`VAIN_OPERATION_MS`] to its proposer's debt, which consensus time repays.
//! While the debt exceeds [`MAX_VAIN_MS`], the proposer's refused operations get no outcome and count as not ordered.
//!
//! Clients can submit more such operations than the quota allows. Once half of it is used, a correct replica therefore
//! proposes only what its own state would accept.
//!
//! The debts are one row of the replicated state.

use std::collections::BTreeMap;

use crate::limits::{MAX_VAIN_MS, VAIN_OPERATION_MS};
use torrens_core::codec;
use torrens_core::committee::ReplicaId;
use torrens_core::mutants::{Mutant, planted};
use torrens_core::rows::{Row, Table};
use torrens_core::time::Timestamp;
use torrens_registry::directory::rewind::Rewind;
use torrens_registry::governance::SeatMap;

pub(crate) const REFUSAL_QUOTA_ROW: &[u8] = b"carriers";

#[derive(Default)]
pub(crate) struct RefusalQuota {
    /// The consensus time at which each proposer's debt is repaid.
    pub(crate) until: BTreeMap<ReplicaId, Timestamp>,
    pub(crate) changed: bool,
}

impl RefusalQuota {
    pub fn load(row: Option<&Vec<u8>>) -> Option<Self> {
        let until = row.map_or(Some(BTreeMap::new()), |row| codec::decode(row, usize::MAX).ok())?;
        Some(Self { until, changed: false })
    }

    /// Whether the quota is exhausted.
    pub fn is_throttled(&self, proposer: ReplicaId, now: Timestamp) -> bool {
        let until = self.until.get(&proposer).map_or(0, |until| until.0);
        until > now.0.saturating_add(MAX_VAIN_MS) && !planted(Mutant::RefusedForFree)
    }

    /// Whether half of the quota is used.
    pub fn is_half_used(&self, proposer: ReplicaId, now: Timestamp) -> bool {
        self.until.get(&proposer).is_some_and(|until| until.0 > now.0.saturating_add(MAX_VAIN_MS / 2))
    }

    /// Counts refused or malformed operations against their proposer.
    pub fn charge_refusal(&mut self, proposer: ReplicaId, operations: u64, now: Timestamp) {
        self.until.retain(|_, until| *until > now);
        let until = self.until.entry(proposer).or_insert(now);
        // The cap lets the proposer store one more refusal after each interval.
        let most = now.0.saturating_add(MAX_VAIN_MS + VAIN_OPERATION_MS);
        until.0 = until.0.saturating_add(operations * VAIN_OPERATION_MS).min(most).max(until.0);
        self.changed = true;
    }

    /// Keeps each debt when consensus time is set back.
    pub fn rewind(&mut self, rewind: Rewind) {
        self.until.values_mut().for_each(|until| *until = rewind.shift(*until));
        self.changed = true;
    }

    /// Each debt follows its member.
    pub fn change_seats(&mut self, seats: &SeatMap) {
        seats.remap(&mut self.until);
        self.changed = true;
    }

    /// The row, if it changed since it was last asked for.
    pub fn take_row(&mut self) -> Option<Row> {
        std::mem::take(&mut self.changed).then(|| Row::put(Table::Meta, REFUSAL_QUOTA_ROW, codec::encode(&self.until)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_proposer_is_throttled_until_time_repays_its_refusals() {
        let (byzantine, other, now) = (ReplicaId(3), ReplicaId(0), Timestamp(1_000_000));
        let mut quota = RefusalQuota::default();
        let most = MAX_VAIN_MS / VAIN_OPERATION_MS;
        quota.charge_refusal(byzantine, most, now);
        assert!(!quota.is_throttled(byzantine, now));
        quota.charge_refusal(byzantine, 1, now);
        quota.charge_refusal(other, 1, now);
        assert!(quota.is_throttled(byzantine, now) && !quota.is_throttled(other, now));
        let row = quota.take_row().unwrap();
        assert!(quota.take_row().is_none());
        let mut read = RefusalQuota::load(row.value.as_ref()).unwrap();
        assert!(
            read.is_throttled(byzantine, now) && !read.is_throttled(byzantine, Timestamp(now.0 + VAIN_OPERATION_MS))
        );
        read.charge_refusal(other, 1, Timestamp(now.0 + 2 * MAX_VAIN_MS));
        assert_eq!(read.until.len(), 1, "who owes nothing is forgotten");
    }
}
