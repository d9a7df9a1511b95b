//! The renewal schedule of whole zones over days, without the signing.

use super::*;
use torrens_zone::rrset::RrsetId;

const DAY: u32 = 86_400;
const START: Timestamp = Timestamp(1_800_000_000_000);

/// The default policies of Ed25519 and of ECDSA, each with the microseconds that the model allows for a signature.
fn algorithms() -> [(Policy, u64); 2] {
    [(Policy::default(), 1000), (Policy { validity: 21 * DAY, renewal: 7 * DAY, ..Policy::default() }, 6000)]
}

#[derive(Default, Debug)]
struct Outcome {
    versions_by_day: Vec<u32>,
    largest_batch: usize,
    longest_delay_ms: u64,
    renewed: u32,
}

/// Runs a zone of unchanged titles with one address each. A version takes a second, and the time for its signatures.
fn run((policy, signature_us): (Policy, u64), titles: u32, days: u32) -> Outcome {
    let (zone, mut renewals) = (Name::parse("example.", None).unwrap(), Renewals::new(policy));
    let sign = |renewals: &mut Renewals, name, rtype, now| {
        let id = RrsetId { zone: zone.clone(), name, rtype };
        let validity = policy.validity(&id, now);
        renewals.insert(id.name, rtype, validity, now);
    };
    for name in (0..titles).map(|title| zone.child(title.to_string().as_bytes()).unwrap()) {
        for rtype in [Rtype::A, Rtype::KEY, Rtype::NSEC] {
            sign(&mut renewals, name.clone(), rtype, START);
        }
    }
    let next_heartbeat = |now: Timestamp| now.later_by(policy.heartbeat.map_or(u64::MAX, u64::from));
    let mut outcome = Outcome { versions_by_day: vec![0; days as usize], ..Outcome::default() };
    let (mut now, mut heartbeat) = (START, next_heartbeat(START));
    loop {
        let due = renewals.earliest().unwrap();
        now = now.max(due.min(heartbeat));
        let day = (now.seconds() - START.seconds()) / u64::from(DAY);
        let Some(versions) = outcome.versions_by_day.get_mut(day as usize) else { return outcome };
        *versions += 1;
        if heartbeat <= now {
            heartbeat = next_heartbeat(now);
        }
        let mut batch =
            renewals.due(now, policy.renewals_at_once()).map(|(name, rtype)| (name.clone(), rtype)).collect();
        renewals.fill_batch(&mut batch, now);
        for _ in 0..batch.len() {
            let (_, name, rtype) = renewals.by_expiration.pop_first().unwrap();
            assert!(batch.contains(&(name.clone(), rtype)), "a later signature overtook {name}");
            sign(&mut renewals, name, rtype, now);
            outcome.renewed += 1;
        }
        outcome.largest_batch = outcome.largest_batch.max(batch.len());
        outcome.longest_delay_ms = outcome.longest_delay_ms.max(now.0.saturating_sub(due.0));
        now.0 += 1000 + batch.len() as u64 * signature_us / 1000;
    }
}

#[test]
fn three_thousand_unchanged_names_need_at_most_150_versions_a_day() {
    for (policy, cost) in algorithms() {
        for heartbeat in [policy.heartbeat, None, Some(900), Some(3600)] {
            let outcome = run((Policy { heartbeat, ..policy }, cost), 3000, 4 * policy.renewal / DAY);
            assert!(outcome.versions_by_day.iter().all(|versions| *versions <= 150), "{heartbeat:?}: {outcome:?}");
            assert!(outcome.longest_delay_ms == 0 && (4 * 9000..6 * 9000).contains(&outcome.renewed), "{outcome:?}");
        }
    }
}

#[test]
#[ignore = "long"]
fn batches_keep_up_with_a_million_names() {
    for (policy, cost) in algorithms() {
        let outcome = run((policy, cost), 1_000_000, policy.renewal / DAY);
        assert!(outcome.renewed >= 2_999_000 && outcome.largest_batch <= RENEWAL_BATCH, "{outcome:?}");
        assert!(outcome.longest_delay_ms < 3000, "{outcome:?}");
    }
}
