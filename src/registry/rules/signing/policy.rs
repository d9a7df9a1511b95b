//! A zone's signature timing policy. It is set in the genesis and changed only through consensus, so all replicas apply
//! the same one.
//!
//! ```text
//! inception   signed                 renewal due                                      expiration
//!     ├─────────┼──────────────────────────┼──────────────────┬────────────────────────────┤
//!      backdating  renewal − jitter(RRset)     max TTL             renewal margin
//!               ├────────────── validity − jitter(RRset) ───────────────────────────────────┤
//! ```
//!
//! When its renewal is due, every signature has `validity − renewal` left, and more before then. A record served at
//! that moment may be cached for its TTL. No TTL in the zone therefore exceeds `max_ttl`, and `max_ttl` is at most
//! seven eighths of the remaining validity (RFC 6781 §4.4.1, and RFC 4641 §4.1.1 before it: the maximum TTL should be a
//! fraction of the signature validity, or validators discard data that is still cached). The last eighth is the margin
//! for publishing a renewal during a partition or while a large zone is re-signed.
//!
//! A secondary that cannot reach any replica keeps serving until the SOA EXPIRE has passed since its last contact
//! (RFC 1034 §4.3.5), and must not serve an expired RRSIG in that time (RFC 6781 §4.4.1: EXPIRE should be shorter than
//! the signature validity). At its last contact, every signature had at least `validity − renewal` left. The published
//! EXPIRE is therefore also capped at seven eighths of that, and REFRESH and RETRY at a third of EXPIRE, so that the
//! secondary retries in time.
//!
//! Jitter is derived from the RRset's identity. RRsets with different renewal periods drift apart, so a zone signed all
//! at once at genesis does not keep being renewed all at once.
//!
//! ZONEMD is recomputed for each version, so its cost is also set by policy. By default only small zones have it.
//!
//! Deviation: a TTL above the maximum is lowered on publication instead of refused, as RFC 2181 §8 allows any cache to
//! do, so that existing records can be imported unchanged. The same applies to EXPIRE, which is often weeks in a
//! previously unsigned zone. The state keeps the owner's value. All replicas apply the same policy, so they publish the
//! same records.
//!
//! # Policy changes
//!
//! A new policy applies between zone versions, never within one ([`crate::directory::policies`]). For any pair of
//! policies, no signature expires before it is renewed, or before the TTL of the records it covers:
//!
//! * New signatures follow the new policy, to which the argument above applies.
//! * Existing signatures keep their expiration, and are renewed when their remaining validity falls to the new policy's
//!   `validity − renewal`. If that value grew, most of the zone is due at once; signatures closest to expiry go first,
//!   and the renewal margin covers the backlog. If it shrank, an existing RRset's TTL could be too large, so every
//!   RRset whose TTL exceeds the new maximum is due at once and is republished with a lower TTL.
//! * EXPIRE is also capped at seven eighths of the shortest remaining validity in the same version. A secondary that
//!   transfers the zone while old signatures are being replaced thus holds none that expires before the zone does.
//!
//! If the new policy allows a larger TTL that an owner had requested, that TTL returns with the RRset's next signature.

use super::rrsig::Validity;
pub use crate::directory::policy::{Policy, PolicyError};
use crate::limits::{MAX_INTERVALS_OF_RENEWALS, MAX_RENEWALS_PER_VERSION};
use torrens_core::crypto::digest::hash;
use torrens_core::time::Timestamp;
use torrens_zone::rrset::{Rrset, RrsetId, Rtype};

impl Policy {
    /// The validity of a signature of `id` whose task is opened at `now`.
    pub fn validity(&self, id: &RrsetId, now: Timestamp) -> Validity {
        let seconds = now.seconds() as u32;
        let digest =
            hash("torrens v1 signature jitter", &[id.zone.as_wire(), id.name.as_wire(), &id.rtype.0.to_be_bytes()]);
        let word = u32::from_be_bytes(digest.0[..4].try_into().expect("4 of 32 bytes"));
        let jitter = word % self.jitter.saturating_add(1);
        Validity {
            inception: seconds.wrapping_sub(self.backdating),
            expiration: seconds.wrapping_add(self.validity.saturating_sub(jitter)),
        }
    }

    /// When a signature is to be renewed. `now` is any agreed time within 68 years of it.
    pub fn renewal_due(&self, validity: Validity, now: Timestamp) -> Timestamp {
        self.renewal_before(validity.expiration, now)
    }

    pub(super) fn renewal_before(&self, expiration: u32, now: Timestamp) -> Timestamp {
        let seconds = unfold(expiration, now).saturating_sub(u64::from(self.left_when_due()));
        Timestamp(seconds.saturating_mul(1000))
    }

    /// RRsets that one version renews at most, since operators ordered a policy: as many again for each second between
    /// two versions, or signatures of a large zone would end before their turn comes.
    pub fn renewals_at_once(&self) -> usize {
        MAX_RENEWALS_PER_VERSION * (1 + self.version_interval as usize).min(MAX_INTERVALS_OF_RENEWALS)
    }

    /// The RRset as it is published: its TTL is at most the zone's largest, and EXPIRE of an SOA record within the
    /// validity of signatures.
    pub fn published(&self, mut rrset: Rrset) -> Rrset {
        rrset.ttl = rrset.ttl.min(self.max_ttl);
        if rrset.rtype != Rtype::SOA {
            return rrset;
        }
        expiring_within(&rrset, self.certainly_left())
    }
}

/// The SOA RRset with an EXPIRE of at most so many seconds, and REFRESH and RETRY that are in time for it.
pub fn expiring_within(soa: &Rrset, most: u32) -> Rrset {
    let rdatas = soa.rdatas().iter().map(|rdata| bounded(rdata.clone(), most));
    Rrset::new(soa.rtype, soa.ttl, rdatas.collect())
}

/// RDATA of an SOA record, which ends in SERIAL, REFRESH, RETRY, EXPIRE and MINIMUM (RFC 1035 §3.3.13).
fn bounded(mut soa: Vec<u8>, most: u32) -> Vec<u8> {
    let Some([_, refresh, retry, expire, _]) = soa.last_chunk_mut::<20>().map(|it| it.as_chunks_mut::<4>().0) else {
        return soa;
    };
    if u32::from_be_bytes(*expire) > most {
        *expire = most.to_be_bytes();
        for often in [refresh, retry] {
            *often = u32::from_be_bytes(*often).min(most / 3).to_be_bytes();
        }
    }
    soa
}

/// The time within 68 years of `now` that is `seconds` modulo 2³² (RFC 1982, as RFC 4034 §3.1.5 asks).
#[doc(hidden)]
pub fn unfold(seconds: u32, now: Timestamp) -> u64 {
    let distance = seconds.wrapping_sub(now.seconds() as u32) as i32;
    now.seconds().saturating_add_signed(i64::from(distance))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::directory::terms::Terms;
    use crate::limits::{MAX_TTL, MAX_VERSION_INTERVAL, MIN_RENEWAL};
    use torrens_zone::name::Name;

    const DAY: u32 = 24 * 3600;
    const NOW: Timestamp = Timestamp(1_800_000_000_000);

    fn id(label: &str) -> RrsetId {
        let zone = Name::parse("example.", None).unwrap();
        RrsetId { name: Name::parse(label, Some(&zone)).unwrap(), zone, rtype: Rtype::A }
    }

    fn numbers_of(soa: &Rrset) -> [u32; 5] {
        let numbers = soa.rdatas()[0].last_chunk::<20>().unwrap().as_chunks::<4>().0;
        [0, 1, 2, 3, 4].map(|at| u32::from_be_bytes(numbers[at]))
    }

    /// Any policy, most of which cannot be kept.
    fn drawn() -> impl Strategy<Value = Policy> {
        let times = (0u32..1 << 24, 0u32..1 << 24, 0u32..1 << 20, 0u32..1 << 20, 0u32..1 << 20);
        times.prop_map(|(validity, renewal, jitter, backdating, max_ttl)| Policy {
            validity,
            renewal,
            jitter,
            backdating,
            max_ttl,
            heartbeat: None,
            ..Policy::default()
        })
    }

    /// A policy that can be kept, some of them just so.
    fn sound() -> impl Strategy<Value = Policy> {
        let times = (MIN_RENEWAL..1 << 21, 1u32..1 << 21, any::<[bool; 3]>(), any::<[u32; 3]>());
        times.prop_map(|(renewal, left, largest, [jitter, backdating, max_ttl])| {
            let up_to = |bound: u32, at: usize, drawn: u32| if largest[at] { bound } else { drawn % (bound + 1) };
            let validity = renewal + left;
            Policy {
                validity,
                renewal,
                jitter: up_to(renewal - MIN_RENEWAL, 0, jitter),
                backdating: up_to(validity, 1, backdating),
                max_ttl: up_to((left - left.div_ceil(8)).min(MAX_TTL), 2, max_ttl),
                heartbeat: None,
                ..Policy::default()
            }
        })
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(4000))]

        /// Whoever is given a record may keep it for its TTL, and its RRSIG holds all that time.
        #[test]
        fn until_its_renewal_is_due_no_rrsig_expires_before_its_ttl(
            policy in sound(),
            label in "[a-z]{1,8}",
            now in 0u64..1 << 33,
            ttl in any::<u32>(),
            wait in any::<u64>(),
        ) {
            prop_assert_eq!(policy.check(), Ok(()));
            let now = Timestamp(now * 1000);
            let rrset = policy.published(Rrset::new(Rtype::A, ttl, vec![vec![192, 0, 2, 1]]));
            let validity = policy.validity(&id(&label), now);
            let due = policy.renewal_due(validity, now);
            prop_assert!(due.seconds() >= now.seconds() + u64::from(MIN_RENEWAL));
            prop_assert!(due.seconds() <= now.seconds() + u64::from(policy.renewal));
            // A secondary may stand still from then on.
            let [_, _, _, expire, _] = numbers_of(&policy.published(soa([1, ttl, ttl, ttl, ttl])));
            prop_assert!(due.seconds() + u64::from(expire) < unfold(validity.expiration, now));
            let asked = now.seconds() + wait % (due.seconds() - now.seconds() + 1);
            let expiration = unfold(validity.expiration, now);
            prop_assert!(asked + u64::from(rrset.ttl) <= expiration, "{policy:?}: asked at {asked}, until {expiration}");
            prop_assert!(unfold(validity.inception, now) <= asked);
        }

        /// The other way round: what is refused for its TTLs would break the promise, or leave next to no time to
        /// renew.
        #[test]
        fn a_policy_is_refused_for_its_ttl_only_with_reason(policy in drawn()) {
            if let Err(PolicyError::OutlivedByTtl { max_ttl, left, allowed }) = policy.check() {
                prop_assert!(max_ttl > left - left.div_ceil(8) || max_ttl > MAX_TTL);
                let sound = Policy { max_ttl: allowed, ..policy };
                prop_assert_eq!(sound.check(), Ok(()));
            }
        }
    }

    #[test]
    fn the_default_policy_is_valid() {
        assert_eq!(Policy::default().check(), Ok(()));
        let Policy { validity, renewal, heartbeat, .. } = Policy::default();
        assert_eq!((validity, renewal, heartbeat), (7 * DAY, DAY, Some(600)));
    }

    fn soa(numbers: [u32; 5]) -> Rrset {
        let rdata = [vec![0, 0], numbers.map(u32::to_be_bytes).concat()].concat();
        Rrset::new(Rtype::SOA, 3600, vec![rdata])
    }

    #[test]
    fn a_secondary_that_is_cut_off_stops_before_signatures_expire() {
        let policy = Policy::default();
        let most = 6 * DAY * 7 / 8;
        assert_eq!(policy.published(soa([7, 7200, 900, 14 * DAY, 60])), soa([7, 7200, 900, most, 60]));
        assert_eq!(policy.published(soa([7, 7200, 900, most + 1, 60])), soa([7, 7200, 900, most, 60]));
        for within in [soa([7, 7200, 900, most, 60]), soa([7, 3 * DAY, 900, 3 * DAY, 60]), soa([7, 0, 0, 0, 0])] {
            assert_eq!(policy.published(within.clone()), within, "what its owner wrote");
        }
        let rare = policy.published(soa([7, 10 * DAY, 5 * DAY, u32::MAX, 60]));
        assert_eq!(rare, soa([7, most / 3, most / 3, most, 60]), "it tries to reach a replica before");
        let other = Rrset::new(Rtype::TXT, 60, vec![vec![0xff; 22]]);
        assert_eq!(policy.published(other.clone()), other);
    }

    #[test]
    fn policies_that_would_serve_expired_signatures_are_refused() {
        let default = Policy::default();
        let refused = |policy: Policy| policy.check().unwrap_err().to_string();
        let larger = refused(Policy { max_ttl: 6 * DAY, ..default });
        assert!(larger.contains("a cached RRSIG could expire before its TTL") && larger.contains("453600"), "{larger}");
        for (policy, expected) in [
            (Policy { renewal: 7 * DAY, jitter: DAY, ..default }, "before they expire"),
            (Policy { renewal: 3 * DAY, ..default }, "at most 302400 s"),
            (Policy { jitter: DAY, ..default }, "between renewals"),
            (Policy { validity: u32::MAX, ..default }, "exceeds the maximum"),
            (Policy { backdating: 8 * DAY, ..default }, "reduce it"),
            (Policy { heartbeat: Some(0), ..default }, "heartbeat"),
            (Policy { zonemd_names: 2001, ..default }, "at least 1 s"),
            (Policy { zonemd_names: 150_001, version_interval: 3, ..default }, "at least 4 s"),
            (Policy { version_interval: 3601, ..default }, "maximum of 3600 s"),
            (Policy { terms: Terms { term: Some(0), ..Terms::FOR_EVER }, ..default }, "set `term` to a duration"),
        ] {
            assert!(refused(policy).contains(expected), "{policy:?}: {}", refused(policy));
        }
    }

    #[test]
    fn a_zone_of_half_a_million_signatures_is_renewed_in_time_however_rare_its_versions_are() {
        for version_interval in [0, 1, 20, 600, MAX_VERSION_INTERVAL] {
            let policy = Policy { version_interval, ..Policy::default() };
            let versions = 500_000_u32.div_ceil(policy.renewals_at_once() as u32);
            assert!(
                versions * version_interval.max(1) < policy.left_when_due(),
                "{versions} every {version_interval} s"
            );
        }
    }

    #[test]
    fn a_version_interval_that_lets_signatures_expire_is_refused() {
        let hourly = Policy { version_interval: 3600, ..Policy::default() };
        assert_eq!(hourly.check_pace(1_000_000), Ok(()));
        let short = Policy { validity: 3 * 3600, renewal: 3600, jitter: 0, max_ttl: 300, ..Policy::default() };
        assert_eq!(short.check_pace(1000), Ok(()));
        let refused = |policy: Policy, names: usize| policy.check_pace(names).unwrap_err().to_string();
        let rare = refused(Policy { version_interval: 901, ..short }, 1000);
        assert!(rare.contains("at most 900 s"), "{rare}");
        let large = refused(short, 2_000_000);
        assert!(large.contains("2000000 names"), "{large}");
    }

    #[test]
    fn jitter_spreads_expiration_within_its_bound_and_is_the_same_each_time() {
        let policy = Policy::default();
        let expirations: std::collections::BTreeSet<u32> =
            (0..50).map(|number| policy.validity(&id(&format!("n{number}")), NOW).expiration).collect();
        assert!(expirations.len() > 45);
        let latest = NOW.seconds() as u32 + policy.validity;
        assert!(expirations.iter().all(|&it| latest - policy.jitter <= it && it <= latest));
        assert_eq!(policy.validity(&id("a"), NOW), policy.validity(&id("a"), NOW));
    }

    #[test]
    fn times_wrap_around_after_2106() {
        let now = Timestamp(((1u64 << 32) + 50) * 1000);
        let policy = Policy { validity: 1000, renewal: 400, jitter: 0, ..Policy::default() };
        let due = policy.renewal_due(policy.validity(&id("a"), now), now);
        assert_eq!(due, Timestamp(((1u64 << 32) + 450) * 1000));
    }
}
