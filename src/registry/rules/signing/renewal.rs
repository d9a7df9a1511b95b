//! Schedules the renewal of a zone's signatures.

use std::collections::BTreeSet;
use std::sync::LazyLock;

use super::policy::Policy;
use super::rrsig::{Validity, validity_of};
use crate::limits::{EARLY_RENEWAL_S, EARLY_RENEWAL_SHARE, RENEWAL_BATCH};
use torrens_core::internal::FixedBug;
use torrens_core::time::Timestamp;
use torrens_zone::name::Name;
use torrens_zone::rrset::Rtype;
use torrens_zone::signed::SignedZone;

/// The types that the signer generates for each zone version.
const OF_VERSION: [Rtype; 3] = [Rtype::SOA, Rtype::DNSKEY, Rtype::ZONEMD];

/// A zone's signatures, in the order of their renewal.
///
/// RRSIG times are 32-bit serial numbers, whose meaning depends on the current time (RFC 4034 §3.1.5). The index keeps
/// them in that form, so a running and a restarted replica agree however far consensus time has moved.
#[derive(Clone, Eq, Debug)]
pub struct Renewals {
    policy: Policy,
    /// There is no second index by name, because a zone of a million names has three million signatures.
    by_expiration: BTreeSet<(u32, Name, Rtype)>,
    /// RRsets whose TTL exceeds the limit of a new policy. They are due at once, whether signed or not.
    lowered: BTreeSet<(Name, Rtype)>,
    /// Consensus time, for the methods without a `now` argument.
    now: Timestamp,
}

impl PartialEq for Renewals {
    fn eq(&self, other: &Self) -> bool {
        self.policy == other.policy
            && self.lowered == other.lowered
            && self.schedule(self.now).eq(other.schedule(other.now))
    }
}

impl Renewals {
    pub fn new(policy: Policy) -> Self {
        Self { policy, by_expiration: BTreeSet::new(), lowered: BTreeSet::new(), now: Timestamp(0) }
    }

    /// Indexes the signatures of `zone` at consensus time `now`.
    pub fn of(policy: Policy, zone: &SignedZone, now: Timestamp) -> Self {
        Self::sharing_names(policy, zone, now, |name| name)
    }

    /// Unstable: like [`Self::of`]. `share` may replace a name with an equal one that is already in memory.
    #[doc(hidden)]
    pub fn sharing_names(policy: Policy, zone: &SignedZone, now: Timestamp, share: impl Fn(Name) -> Name) -> Self {
        let mut lowered = BTreeSet::new();
        let mut signatures = Vec::new();
        for node in zone.nodes() {
            let name = share(node.owner().to_name());
            for rrset in node.rrsets() {
                if rrset.ttl > policy.max_ttl && !OF_VERSION.contains(&rrset.rtype) {
                    lowered.insert((name.clone(), rrset.rtype));
                }
                if let Some(validity) = rrset.rrsig().and_then(validity_of) {
                    signatures.push((validity.expiration, name.clone(), rrset.rtype));
                }
            }
        }
        // Sorting once is faster than inserting each. The names are in order already, and need not be compared.
        signatures.sort_by_key(|(expiration, ..)| *expiration);
        Self { policy, by_expiration: signatures.into_iter().collect(), lowered, now }
    }

    /// Unstable: sets consensus time for [`Self::earliest`] and [`Self::all_hold_until`].
    #[doc(hidden)]
    pub fn set_time(&mut self, now: Timestamp) {
        if !FixedBug::RenewalTimesCached.is_planted() || self.is_empty() {
            self.now = now;
        }
    }

    /// Records that an RRset was published under the current policy, or deleted.
    pub fn published(&mut self, name: &Name, rtype: Rtype) {
        if !self.lowered.is_empty() {
            self.lowered.remove(&(name.clone(), rtype));
        }
    }

    /// Adds the signature of an RRset that has no other.
    pub fn insert(&mut self, name: Name, rtype: Rtype, validity: Validity, now: Timestamp) {
        self.set_time(now);
        self.by_expiration.insert((validity.expiration, name, rtype));
    }

    /// Removes a signature that was deleted or replaced.
    pub fn remove(&mut self, name: &Name, rtype: Rtype, validity: Validity, now: Timestamp) {
        self.set_time(now);
        self.by_expiration.remove(&(validity.expiration, name.clone(), rtype));
    }

    /// Every signature with its renewal time as seen from `now`, earliest first.
    fn schedule(&self, now: Timestamp) -> impl Iterator<Item = (Timestamp, &Name, Rtype)> {
        static FIRST_NAME: LazyLock<Name> = LazyLock::new(Name::root);
        let now = if FixedBug::RenewalTimesCached.is_planted() { self.now } else { now };
        let oldest = ((now.seconds() as u32).wrapping_add(1 << 31), FIRST_NAME.clone(), Rtype(0));
        let in_order = self.by_expiration.range(oldest.clone()..).chain(self.by_expiration.range(..oldest));
        in_order.map(move |(expiration, name, rtype)| (self.policy.renewal_before(*expiration, now), name, *rtype))
    }

    /// Up to `limit` RRsets to re-sign at `now`: the most overdue signatures first, then excessive TTLs.
    pub fn due(&self, now: Timestamp, limit: usize) -> impl Iterator<Item = (&Name, Rtype)> {
        let due = self.schedule(now).take_while(move |(at, ..)| *at <= now).map(|(_, name, rtype)| (name, rtype));
        due.chain(self.lowered.iter().map(|(name, rtype)| (name, *rtype))).take(limit)
    }

    /// Unstable: adds the signatures that are due soon after `now` to `batch`, earliest first, while it has capacity.
    #[doc(hidden)]
    pub fn fill_batch(&self, batch: &mut BTreeSet<(Name, Rtype)>, now: Timestamp) {
        let shortest = self.policy.renewal.saturating_sub(self.policy.jitter);
        let horizon = now.later_by(EARLY_RENEWAL_S.min(shortest / EARLY_RENEWAL_SHARE).into());
        for (due, name, rtype) in self.schedule(now) {
            if due > horizon || batch.len() >= RENEWAL_BATCH {
                break;
            }
            batch.insert((name.clone(), rtype));
        }
    }

    /// Seconds until the first signature outside `renewed` expires. `None` if there is none, or it has expired: then
    /// nothing is gained if secondaries drop the zone.
    pub fn left_beside(&self, renewed: &BTreeSet<(Name, Rtype)>, now: Timestamp) -> Option<u32> {
        let (due, ..) = self.schedule(now).find(|&(_, name, rtype)| !renewed.contains(&(name.clone(), rtype)))?;
        let ends = due.0.saturating_add(1000 * u64::from(self.policy.left_when_due()));
        let left = ends.saturating_sub(now.0) / 1000;
        (left > 0).then(|| u32::try_from(left).unwrap_or(u32::MAX))
    }

    /// When the next renewal is due.
    pub fn earliest(&self) -> Option<Timestamp> {
        if self.lowered.is_empty() { self.first_due() } else { Some(Timestamp(0)) }
    }

    fn first_due(&self) -> Option<Timestamp> {
        self.schedule(self.now).next().map(|(at, ..)| at)
    }

    /// When the first signature expires, if none is renewed.
    pub fn all_hold_until(&self) -> Option<Timestamp> {
        let left = u64::from(self.policy.left_when_due()) * 1000;
        self.first_due().map(|due| Timestamp(due.0.saturating_add(left)))
    }

    pub fn len(&self) -> usize {
        self.by_expiration.len()
    }

    pub fn is_empty(&self) -> bool {
        self.by_expiration.is_empty()
    }
}

#[cfg(test)]
mod schedule_tests;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::directory::delays::Delays;
    use crate::directory::primary::ZoneSource;
    use crate::directory::terms::Terms;
    use crate::signing::rrsig::to_be_signed;
    use torrens_core::crypto::ed25519::Signature;
    use torrens_zone::rrset::{Rrset, RrsetId};
    use torrens_zone::signed::SignedRrset;

    const NOW: Timestamp = Timestamp(1_800_000_000_000);
    const POLICY: Policy = Policy {
        validity: 1000,
        renewal: 400,
        jitter: 0,
        backdating: 200,
        max_ttl: 300,
        heartbeat: None,
        zonemd_names: 0,
        version_interval: 0,
        titles_per_hour: 0,
        source: ZoneSource::Titles,
        terms: Terms::FOR_EVER,
        delays: Delays::NONE,
    };

    fn id(label: &str) -> RrsetId {
        let zone = Name::parse("example.", None).unwrap();
        RrsetId { name: Name::parse(label, Some(&zone)).unwrap(), zone, rtype: Rtype::A }
    }

    #[test]
    fn a_signature_is_due_when_its_policy_says() {
        let validity = POLICY.validity(&id("a"), NOW);
        assert_eq!((validity.inception, validity.expiration), (1_799_999_800, 1_800_001_000));
        let mut renewals = Renewals::new(POLICY);
        renewals.insert(id("a").name, Rtype::A, validity, NOW);
        assert_eq!(renewals.earliest(), Some(Timestamp(1_800_000_400_000)));
        assert_eq!(renewals.all_hold_until(), Some(Timestamp(1_800_001_000_000)));
        assert_eq!(renewals.due(Timestamp(1_800_000_399_999), 9).count(), 0);
        let due: Vec<_> = renewals.due(Timestamp(1_800_000_400_000), 9).collect();
        assert_eq!(due, [(&id("a").name, Rtype::A)]);
        // Whenever that is.
        renewals.remove(&id("a").name, Rtype::A, validity, Timestamp(NOW.0 + 900_000_000));
        assert_eq!(renewals.earliest(), None);
    }

    #[test]
    fn signatures_are_due_in_order_across_the_wrap_in_2106() {
        let mut renewals = Renewals::new(POLICY);
        let wrap = Timestamp(1000 << 32);
        for (label, signed) in [("b", Timestamp(wrap.0 - 1_100_000)), ("a", Timestamp(wrap.0 - 900_000))] {
            renewals.insert(id(label).name, Rtype::A, POLICY.validity(&id(label), signed), signed);
        }
        assert_eq!(renewals.earliest(), Some(Timestamp(wrap.0 - 700_000)));
        let due: Vec<_> = renewals.due(wrap, 9).map(|(name, _)| name.clone()).collect();
        assert_eq!(due, [id("b").name, id("a").name]);
    }

    /// As when a policy follows that allows a smaller TTL only.
    #[test]
    fn an_rrset_with_an_excessive_ttl_is_due_until_it_is_republished() {
        let mut zone = SignedZone::new(Name::parse("example.", None).unwrap());
        let rrset = |rtype, ttl| Rrset::new(rtype, ttl, vec![vec![0]]);
        for (label, rrset) in
            [("a", rrset(Rtype::NS, 301)), ("b", rrset(Rtype::NS, 300)), ("c", rrset(Rtype::SOA, 301))]
        {
            zone.put(&id(label).name, SignedRrset { rrset, rrsig: None });
        }
        let mut renewals = Renewals::of(POLICY, &zone, NOW);
        assert_eq!((renewals.earliest(), renewals.all_hold_until()), (Some(Timestamp(0)), None));
        let name = id("a").name;
        assert_eq!(renewals.due(NOW, 9).collect::<Vec<_>>(), [(&name, Rtype::NS)]);
        let due = id("z");
        renewals.insert(due.name.clone(), Rtype::A, POLICY.validity(&due, NOW), NOW);
        let later = Timestamp(NOW.0 + 1000 * u64::from(POLICY.validity));
        assert_eq!(renewals.due(later, 1).collect::<Vec<_>>(), [(&due.name, Rtype::A)], "whose signature ends");
        renewals.remove(&due.name, Rtype::A, POLICY.validity(&due, NOW), NOW);
        renewals.published(&name, Rtype::NS);
        assert_eq!(renewals, Renewals::new(POLICY));
    }

    /// The order stood still for longer than signatures hold.
    #[test]
    fn secondaries_keep_a_zone_whose_signatures_have_already_expired() {
        let mut renewals = Renewals::new(POLICY);
        let validity = POLICY.validity(&id("a"), NOW);
        renewals.insert(id("a").name, Rtype::A, validity, NOW);
        let ends = 1000 * u64::from(validity.expiration);
        let left = |now: u64| renewals.left_beside(&BTreeSet::new(), Timestamp(now));
        assert_eq!([ends - 9000, ends - 1000, ends, ends + 9000].map(left), [Some(9), Some(1), None, None]);
    }

    #[test]
    fn a_reloaded_zone_has_the_same_renewal_schedule() {
        let apex = Name::parse("example.", None).unwrap();
        let (mut zone, mut renewals) = (SignedZone::new(apex), Renewals::new(POLICY));
        for (at, label) in (0..).zip(["b", "a", "c"]) {
            let signed = Timestamp(NOW.0 + 1000 * at);
            let rrset = Rrset::new(Rtype::A, 60, vec![vec![192, 0, 2, 1]]);
            let validity = POLICY.validity(&id(label), signed);
            let unsigned = to_be_signed(&id(label).name, &rrset, zone.apex(), 7, validity);
            let rrsig = Some(unsigned.rrsig_rdata(&Signature::from_bytes([1; 64])));
            zone.put(&id(label).name, SignedRrset { rrset, rrsig });
            renewals.insert(id(label).name, Rtype::A, validity, signed);
        }
        let unsigned = Rrset::new(Rtype::NS, 60, vec![vec![0]]);
        zone.put(&id("d").name, SignedRrset { rrset: unsigned, rrsig: None });
        assert_eq!(renewals.len(), 3);
        assert_eq!(Renewals::of(POLICY, &zone, NOW), renewals);
    }
}
