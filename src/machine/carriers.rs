//! What each replica may carry in vain.
//!
//! An operation that is refused takes every replica as long as one that is accepted, and its outcome is remembered for
//! as long. A correct replica seldom carries one: the signature was looked at on admission, and owners know their
//! titles. A corrupt one can fill its blocks with them, which stopped the others. So each takes its carrier
//! [`VAIN_OPERATION_MS`] of agreed time, up to [`MAX_VAIN_MS`] ahead. Who is beyond that is a *doubtful* carrier: of
//! each of its blocks the first [`MAX_DOUBTFUL_OPERATIONS`](crate::limits::MAX_DOUBTFUL_OPERATIONS) are looked at, what
//! is accepted counts like any other, and what is refused leaves no trace. All else in it counts as not ordered: a
//! correct replica that holds such an operation proposes it again.
//!
//! An envelope that fails its check is no mistake, and makes its carrier doubtful at once: for [`FALSE_ENVELOPE_MS`]
//! nothing sealed is taken of it, since rules of version 14.
//!
//! Strangers can submit more that is refused than a correct replica may carry. Halfway to being doubtful it proposes
//! only what its own state would accept, and lets the rest go: who signed that hears nothing then, all others are
//! served as before.
//!
//! This is state, a row that is there while somebody has time to make up for.

use std::collections::BTreeMap;

use crate::limits::{FALSE_ENVELOPE_MS, MAX_META_ROW, MAX_VAIN_MS, VAIN_OPERATION_MS};
use torrens_core::codec;
use torrens_core::committee::ReplicaId;
use torrens_core::mutants::{Mutant, planted};
use torrens_core::rows::{Row, Table};
use torrens_core::time::Timestamp;

pub(super) const CARRIERS_ROW: &[u8] = b"carriers";

#[derive(Default)]
pub(super) struct Carriers {
    /// Until when each makes up for what it carried in vain.
    until: BTreeMap<ReplicaId, Timestamp>,
    changed: bool,
}

impl Carriers {
    pub fn load(row: Option<&Vec<u8>>) -> Option<Self> {
        let until = row.map_or(Some(BTreeMap::new()), |row| codec::decode(row, MAX_META_ROW).ok())?;
        Some(Self { until, changed: false })
    }

    pub fn is_doubtful(&self, carrier: ReplicaId, now: Timestamp) -> bool {
        let until = self.until.get(&carrier).map_or(0, |until| until.0);
        until > now.0.saturating_add(MAX_VAIN_MS) && !planted(Mutant::RefusedForFree)
    }

    /// Whether `carrier` is halfway to where others doubt it. A correct replica then leaves out what would be refused:
    /// strangers can give it more of that than it may carry.
    pub fn is_pressed(&self, carrier: ReplicaId, now: Timestamp) -> bool {
        self.until.get(&carrier).is_some_and(|until| until.0 > now.0.saturating_add(MAX_VAIN_MS / 2))
    }

    /// `carrier` had something ordered that cost as much as so many operations and did nothing.
    pub fn in_vain(&mut self, carrier: ReplicaId, operations: u64, now: Timestamp) {
        self.until.retain(|_, until| *until > now);
        let until = self.until.entry(carrier).or_insert(now);
        // However much more it carries, a quarter of a second later it may be heard with one operation again.
        let most = now.0.saturating_add(MAX_VAIN_MS + VAIN_OPERATION_MS);
        until.0 = until.0.saturating_add(operations * VAIN_OPERATION_MS).min(most).max(until.0);
        self.changed = true;
    }

    /// `carrier` had an envelope ordered that is none.
    pub fn was_false(&mut self, carrier: ReplicaId, now: Timestamp) {
        self.until.insert(carrier, Timestamp(now.0.saturating_add(MAX_VAIN_MS + FALSE_ENVELOPE_MS)));
        self.changed = true;
    }

    /// Whether it had one lately: beyond what anybody comes to by refused operations.
    pub fn is_false(&self, carrier: ReplicaId, now: Timestamp) -> bool {
        let most = now.0.saturating_add(MAX_VAIN_MS + VAIN_OPERATION_MS);
        self.until.get(&carrier).is_some_and(|until| until.0 > most)
    }

    /// The row, if it changed since it was last asked for.
    pub fn take_row(&mut self) -> Option<Row> {
        std::mem::take(&mut self.changed).then(|| Row::put(Table::Meta, CARRIERS_ROW, codec::encode(&self.until)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn who_carries_a_false_envelope_is_doubtful_at_once_and_brings_none_for_a_minute() {
        let (liar, now) = (ReplicaId(3), Timestamp(1_000_000));
        let mut carriers = Carriers::default();
        carriers.in_vain(liar, 2 * MAX_VAIN_MS, now);
        assert!(carriers.is_doubtful(liar, now) && !carriers.is_false(liar, now));
        carriers.was_false(liar, now);
        carriers.in_vain(liar, 1, now);
        let later = |ms: u64| Timestamp(now.0 + ms);
        assert!(carriers.is_doubtful(liar, now) && carriers.is_false(liar, later(FALSE_ENVELOPE_MS - 1000)));
        assert!(carriers.is_doubtful(liar, later(FALSE_ENVELOPE_MS - 1)) && !carriers.is_false(liar, later(60_000)));
    }

    #[test]
    fn who_carries_much_in_vain_is_doubtful_until_it_has_made_up_for_it() {
        let (liar, other, now) = (ReplicaId(3), ReplicaId(0), Timestamp(1_000_000));
        let mut carriers = Carriers::default();
        let most = MAX_VAIN_MS / VAIN_OPERATION_MS;
        carriers.in_vain(liar, most, now);
        assert!(!carriers.is_doubtful(liar, now));
        carriers.in_vain(liar, 1, now);
        carriers.in_vain(other, 1, now);
        assert!(carriers.is_doubtful(liar, now) && !carriers.is_doubtful(other, now));
        let row = carriers.take_row().unwrap();
        assert!(carriers.take_row().is_none());
        let mut read = Carriers::load(row.value.as_ref()).unwrap();
        assert!(read.is_doubtful(liar, now) && !read.is_doubtful(liar, Timestamp(now.0 + VAIN_OPERATION_MS)));
        read.in_vain(other, 1, Timestamp(now.0 + 2 * MAX_VAIN_MS));
        assert_eq!(read.until.len(), 1, "who owes nothing is forgotten");
    }
}
