//! Limits how fast a zone grows, whatever its names cost, because every replica stores each name for good.
//!
//! A title uses *units* of its zone's quota: one, plus one for every [`PLACE_BYTES`](crate::limits::PLACE_BYTES) of the
//! most records that it has had at a time. The zone's policy sets how many units become available per hour of consensus
//! time. Each proposer has an equal share, and can save up one hour's worth.
//!
//! If a title's record quota is a multiple of the default for open zones, that many of its units count as one
//! ([`Directory::growth`](torrens_registry::directory::Directory::growth)). The registry or the operators granted that
//! quota, and the title can fill it without waiting for hours.
//!
//! # Guarantees
//!
//! * The state grows no faster than the policy allows. A change that needs no units is never delayed.
//! * A Byzantine proposer uses up only its own share. An operation beyond that share is skipped without an outcome, and
//!   executes in the next block that includes it. A proposer therefore cannot get a registration refused.
//! * A correct replica admits only what its share covers after the operations in its pool, and divides the share among
//!   its clients. A refused client tries another replica. If the units are gone by the time of the proposal, the
//!   operation waits and is forwarded ([`torrens_driver::pool`]).
//! * A sealed name is never revealed without effect. A decrypted operation executes even if that overdraws the share,
//!   and the sealed operations of a proposer without units are skipped before decryption.
//!
//! # Limits
//!
//! An attacker with enough addresses to be most of every replica's clients gets most of the units. Proof of work
//! prevents that if the zone's terms require it ([`torrens_registry::directory::terms`]), because it is checked before
//! the quota. With the default difficulty and quota, one hour's units cost a month of one core, and each name in the
//! next hour costs more than an hour. In such a zone, this quota only has to bound records.

mod checks;

use std::collections::BTreeMap;

use torrens_core::codec;
use torrens_core::committee::{Committee, ReplicaId};
use torrens_core::rows::{Row, Table};
use torrens_core::time::Timestamp;
use torrens_registry::directory::rewind::Rewind;
use torrens_registry::governance::SeatMap;
use torrens_registry::signing::policy::Policy;
use torrens_zone::name::Name;

const HOUR_MS: u64 = 3_600_000;

/// One zone's growth quota.
#[cfg_attr(test, derive(Clone))]
pub struct Growth {
    key: Vec<u8>,
    /// The milliseconds in which a proposer regains one unit, or `None` if the zone is closed to growth.
    interval: Option<u64>,
    /// The consensus time at which each proposer has regained all its units.
    used_until: BTreeMap<ReplicaId, Timestamp>,
}

impl Growth {
    pub fn new(zone: &Name, policy: &Policy, committee: &Committee) -> Self {
        let mut growth =
            Self { key: [b"growth/", zone.as_wire()].concat(), interval: None, used_until: BTreeMap::new() };
        growth.set_policy(policy, committee);
        growth
    }

    /// Adopts the rate of this policy. The time that a proposer already has to wait stays the same.
    pub fn set_policy(&mut self, policy: &Policy, committee: &Committee) {
        self.interval = (committee.len() as u64 * HOUR_MS).checked_div(policy.titles_per_hour.into());
    }

    /// The earliest time at which `proposer` has a unit left after `taken` others. It is at most `now` if it has one
    /// already.
    pub fn available_from(&self, proposer: ReplicaId, taken: usize, now: Timestamp) -> Timestamp {
        let Some(interval) = self.interval else { return Timestamp(u64::MAX) };
        let used_until = self.used_until.get(&proposer).map_or(now, |used_until| now.max(*used_until));
        let units = interval.saturating_mul(taken as u64 + 1);
        Timestamp(used_until.0.saturating_add(units).saturating_sub(interval.max(HOUR_MS)))
    }

    /// Charges `proposer` for this many units.
    pub fn add(&mut self, proposer: ReplicaId, now: Timestamp, units: u32) -> Row {
        let used_until = self.used_until.entry(proposer).or_default();
        let more = self.interval.unwrap_or(HOUR_MS).saturating_mul(units.into());
        *used_until = Timestamp(used_until.0.max(now.0).saturating_add(more));
        Row::put(Table::Meta, self.key.clone(), codec::encode(&self.used_until))
    }

    /// Keeps what each replica has used when consensus time is set back.
    pub fn rewind(&mut self, rewind: Rewind) -> Row {
        self.used_until.values_mut().for_each(|until| *until = rewind.shift(*until));
        Row::put(Table::Meta, self.key.clone(), codec::encode(&self.used_until))
    }

    /// What a member has used follows it to its next seat.
    pub(crate) fn change_seats(&mut self, seats: &SeatMap) -> Row {
        seats.remap(&mut self.used_until);
        Row::put(Table::Meta, self.key.clone(), codec::encode(&self.used_until))
    }

    pub fn load(&mut self, meta: &BTreeMap<Vec<u8>, Vec<u8>>) -> Option<()> {
        if let Some(row) = meta.get(&self.key) {
            self.used_until = codec::decode(row, usize::MAX).ok()?;
        }
        Some(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const A: ReplicaId = ReplicaId(0);
    const B: ReplicaId = ReplicaId(1);
    const START: u64 = 1_800_000_000_000;

    fn growth(titles_per_hour: u32) -> Growth {
        let policy = Policy { titles_per_hour, ..Policy::default() };
        Growth::new(&Name::root(), &policy, &Committee::new(4).unwrap())
    }

    /// Adds titles until `proposer` has no unit left, and returns their number.
    fn added(growth: &mut Growth, proposer: ReplicaId, now: u64) -> usize {
        let has_unit = |growth: &Growth| growth.available_from(proposer, 0, Timestamp(now)) <= Timestamp(now);
        std::iter::from_fn(|| has_unit(growth).then(|| growth.add(proposer, Timestamp(now), 1))).count()
    }

    #[test]
    fn a_proposer_can_use_one_hours_share_at_once_and_then_keeps_to_the_rate() {
        let mut growth = growth(400);
        assert_eq!(added(&mut growth, A, START), 100);
        assert_eq!(added(&mut growth, A, START + HOUR_MS / 10), 10);
        assert_eq!(added(&mut growth, B, START), 100, "whatever others used");
        assert_eq!(added(&mut growth, A, START + 100 * HOUR_MS), 100, "it does not add up for ever");
    }

    #[test]
    fn a_large_title_is_paid_for_later() {
        let mut growth = growth(400);
        growth.add(A, Timestamp(START), 110);
        assert_eq!(added(&mut growth, A, START + HOUR_MS / 10), 0);
        assert_eq!(added(&mut growth, A, START + HOUR_MS / 5), 10);
    }

    #[test]
    fn the_time_of_availability_accounts_for_earlier_operations() {
        let mut growth = growth(400);
        assert!(growth.available_from(A, 99, Timestamp(START)) <= Timestamp(START));
        assert_eq!(growth.available_from(A, 100, Timestamp(START)), Timestamp(START + HOUR_MS / 100));
        assert_eq!(added(&mut growth, A, START), 100);
        for taken in [0, 7] {
            let from = growth.available_from(A, taken, Timestamp(START)).0;
            assert_eq!(from, START + (taken as u64 + 1) * HOUR_MS / 100);
            assert_eq!(added(&mut growth.clone(), A, from - 1), taken);
            assert_eq!(added(&mut growth.clone(), A, from), taken + 1);
        }
    }

    #[test]
    fn a_zone_may_be_closed() {
        assert_eq!(added(&mut growth(0), A, START), 0);
    }
}
