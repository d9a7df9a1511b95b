//! Operators order another policy for a zone while it is in use.

use std::cell::Cell;

use super::fixture::Owner;
use super::world::World;
use crate::limits::MAX_RENEWALS_PER_VERSION;
use torrens_core::committee::ReplicaId;
use torrens_core::time::Timestamp;
use torrens_driver::FarBehind;
use torrens_machine::host::RegistryReplica;
use torrens_registry::directory::operation::{Action, RecordChange};
use torrens_registry::directory::policy::Policy;
use torrens_registry::directory::terms::Terms;
use torrens_registry::directory::terms::change::{ApprovedTerms, TermsApproval, TermsChange};
use torrens_registry::signing::heartbeat;
use torrens_registry::signing::rrsig::validity_of;
use torrens_zone::master::parse_records;
use torrens_zone::name::Name;
use torrens_zone::rrset::Rtype;
use torrens_zone::signed::SignedZone;

const HOUR: u32 = 3600;
const DAY: u32 = 24 * HOUR;

fn zone(world: &World) -> SignedZone {
    let view = world.replica(1).view();
    SignedZone::clone(view.zones.values().next().expect("a zone"))
}

/// What three operators signed, for so many milliseconds later.
fn ordered(world: &World, number: u64, after: u64, policy: Policy) -> Vec<u8> {
    let genesis = &world.fixture().genesis;
    let zone = genesis.zones[0].apex.clone();
    let from = Timestamp(world.now().0 + after);
    let change = TermsChange { zone, number, from, terms: policy.terms, policy: Some(Box::new(policy)), delays: None };
    let approve = |id| TermsApproval::new(&genesis.network(), change.clone(), id, &world.fixture().identity(id));
    let approvals: Vec<TermsApproval> = (0..3).map(ReplicaId).map(approve).collect();
    ApprovedTerms::new(&approvals).unwrap().to_bytes()
}

fn set(title: &Name, records: &[String]) -> Action {
    let rrsets = parse_records(records, title, 300).unwrap();
    Action::Set { changes: rrsets.into_iter().map(|(name, rrset)| RecordChange::Put { name, rrset }).collect() }
}

/// No cache has a record for longer than its signature holds, nor does a secondary that is cut off.
fn assert_held(world: &World, what: &str) {
    let (zone, now) = (zone(world), world.now().seconds());
    let soa = zone.rrset(zone.apex(), Rtype::SOA).unwrap().rrset();
    let expire = u32::from_be_bytes(soa.rdatas()[0].last_chunk::<8>().unwrap()[..4].try_into().unwrap());
    for node in zone.nodes() {
        for rrset in node.rrsets() {
            let Some(validity) = rrset.rrsig().and_then(validity_of) else { continue };
            let kept = now + u64::from(rrset.ttl.max(expire));
            assert!(kept <= validity.expiration.into(), "{what}: {} {expire} {validity:?} at {now}", rrset.ttl);
        }
    }
}

#[test]
#[ignore = "long"]
fn no_policy_change_expires_a_signature_early_or_makes_replicas_differ() {
    let mut world = World::without_notice(6, &[0, 1, 2, 3]);
    world.run_until_quiet();
    let terms = world.fixture().genesis.zones[0].policy.terms;
    let first = Policy { terms, ..Policy::default() };
    let short = Policy { validity: 2 * DAY, renewal: 6 * HOUR, jitter: HOUR, max_ttl: 120, heartbeat: None, ..first };
    let long = Policy { validity: 30 * DAY, renewal: 5 * DAY, max_ttl: 7 * DAY, version_interval: 2, ..first };
    for (number, policy) in (0..).zip([short, long, Policy { zonemd_names: 0, ..short }]) {
        let (act, what) = (ordered(&world, number, 10_000, policy), format!("policy {number}"));
        (0..2).for_each(|door| world.submit(1, door, &act));
        // One has to know from its disk what is announced; another what is in force.
        world.crash(5_000, 3, Some(300));
        world.crash(11_000, 2, Some(300));
        world.run_until_quiet();
        world.run_for(20_000);
        world.run_until_quiet();
        world.assert_agreement();
        assert_held(&world, &what);
        let shown = zone(&world);
        let mut rrsets = shown.nodes().flat_map(|node| node.rrsets().collect::<Vec<_>>());
        assert!(rrsets.all(|rrset| rrset.ttl <= policy.max_ttl), "{what}: a larger TTL");
        let beats = shown.get(&heartbeat::name(shown.apex()).unwrap()).is_some();
        assert_eq!(beats, policy.heartbeat.is_some(), "{what}");
        assert_eq!(shown.rrset(shown.apex(), Rtype::ZONEMD).is_some(), policy.zonemd_names > 0, "{what}");
        for _ in 0..2 {
            world.skip(8 * u64::from(HOUR) * 1000);
            assert_held(&world, &what);
            world.run_for(30_000);
            world.run_until_quiet();
        }
    }
    assert_eq!(world.faults, []);
}

/// A smaller TTL for denials had the whole chain signed in one version: with a million names, nobody's changes were
/// shown meanwhile.
#[test]
#[ignore = "long"]
fn a_large_zone_adopts_a_smaller_ttl_in_steps() {
    let mut world = World::of_large_zone(3, &[0, 1, 2, 3]);
    world.run_until_quiet();
    let terms = world.fixture().genesis.zones[0].policy.terms;
    let policy = Policy { max_ttl: 50, heartbeat: None, zonemd_names: 0, terms, ..Policy::default() };
    let act = ordered(&world, 0, 5_000, policy);
    (0..2).for_each(|door| world.submit(1, door, &act));
    let most = Cell::new(0);
    let pending = |world: &World| {
        let pending = world.replica(0).machine().scheduler().pending();
        most.set(most.get().max(pending));
        pending
    };
    world.run_until(|world| pending(world) > 0);
    world.run_until(|world| pending(world) == 0);
    assert!(most.get() <= MAX_RENEWALS_PER_VERSION + 16, "{} signatures in a version", most.get());
    world.run_until_quiet();
    world.assert_agreement();
    let shown = zone(&world);
    let larger = shown.nodes().flat_map(|node| node.rrsets().collect::<Vec<_>>()).filter(|rrset| rrset.ttl > 50);
    assert_eq!(larger.count(), 0);
}

/// What was renewed showed what its name is to have, and not the rest of the change.
#[test]
#[ignore = "long"]
fn an_owners_change_is_published_atomically_during_a_policy_change() {
    let mut world = World::without_notice(8, &[0, 1, 2, 3]);
    world.run_until_quiet();
    let (network, mut alice) = (world.fixture().genesis.network(), Owner::new("alice"));
    let host = |label: &str| Name::parse(label, Some(alice.title())).unwrap();
    let (www, last) = (host("www"), host("host1023"));
    let first = [
        alice.act_in(network, Action::Register),
        alice.act_in(network, set(alice.title(), &["www 300 A 192.0.2.1".into()])),
    ];
    for act in &first {
        (0..2).for_each(|door| world.submit(1, door, act));
        world.run_until_quiet();
    }
    let terms = world.fixture().genesis.zones[0].policy.terms;
    let act = ordered(&world, 0, 5_000, Policy { max_ttl: 120, terms, ..Policy::default() });
    (0..2).for_each(|door| world.submit(1, door, &act));
    world.run_for(4_900);
    // More than one window of bulks, so that it is still being signed when the policy takes over.
    let records = (0..1024).map(|at| format!("host{at} 300 A 192.0.2.1")).chain(["www 300 A 192.0.2.7".into()]);
    let change = alice.act_in(network, set(alice.title(), &records.collect::<Vec<_>>()));
    (0..2).for_each(|door| world.submit(1, door, &change));
    let ttls = Cell::new(0);
    world.run_until(|world| {
        let view = world.replica(0).view();
        let zone = view.zones.values().next().unwrap();
        let now = zone.rrset(&www, Rtype::A).unwrap().rrset();
        let (is_new, is_whole) = (now.rdatas()[0][3] == 7, zone.rrset(&last, Rtype::A).is_some());
        assert_eq!(is_new, is_whole, "half of a change");
        if !is_new && now.ttl == 120 {
            ttls.set(now.ttl);
        }
        is_whole
    });
    assert_eq!(ttls.get(), 120, "the policy took over before");
    world.run_until_quiet();
    world.assert_agreement();
}

/// The genesis says neither what is in force nor what is announced.
#[test]
fn a_replica_that_syncs_state_maintains_the_zone_as_the_others_do() {
    let mut world = World::without_notice(7, &[0, 1, 2, 3]);
    world.far_behind = FarBehind { rounds: 1 << 40, operations: 1, rows_per_operation: u64::MAX };
    world.run_until_quiet();
    world.remove(3);
    let terms = world.fixture().genesis.zones[0].policy.terms;
    let short = Policy { validity: 2 * DAY, max_ttl: 120, heartbeat: None, terms, ..Policy::default() };
    let later = Policy { heartbeat: Some(60), ..short };
    // There is a checkpoint a minute after the last one at the earliest.
    for (number, after, policy) in [(0, 10_000, short), (1, 3_600_000, later), (2, 7_200_000, short)] {
        let act = ordered(&world, number, after, policy);
        (0..2).for_each(|door| world.submit(1, door, &act));
        world.run_until_quiet();
        world.run_for(61_000);
    }
    world.lose_disk(3);
    world.start(3);
    world.run_until(|world| world.state_syncs() > 0);
    world.run_until_quiet();
    world.assert_agreement();
    for beats in [true, false] {
        world.skip(3_600_000);
        world.run_for(30_000);
        world.run_until_quiet();
        world.assert_agreement();
        assert!(world.state_rows(0) == world.state_rows(3), "the rows differ");
        let shown = zone(&world);
        assert_eq!(shown.get(&heartbeat::name(shown.apex()).unwrap()).is_some(), beats);
    }
    assert_eq!(world.faults, []);
}

/// Nobody does anything for hours, and the zone has no heartbeat.
#[test]
fn proof_of_work_always_has_a_recent_challenge() {
    let mut world = World::without_notice(7, &[0, 1, 2, 3]);
    world.run_until_quiet();
    let beacon = |world: &World| world.replica(2).machine().directory().beacons().newest();
    assert_eq!(beacon(&world), None, "names cost nothing");
    let terms = Terms { price: 1, ..world.fixture().genesis.zones[0].policy.terms };
    let act = ordered(&world, 0, 10_000, Policy { heartbeat: None, terms, ..Policy::default() });
    (0..2).for_each(|door| world.submit(1, door, &act));
    world.run_until_quiet();
    let mut last = beacon(&world).expect("as soon as the price is announced");
    for _ in 0..2 {
        world.skip(3 * u64::from(HOUR) * 1000);
        world.run_until(|world| beacon(world) != Some(last));
        world.run_until_quiet();
        let (time, value) = beacon(&world).unwrap();
        assert!(world.now().0 - time.0 < 60_000 && value != last.1);
        last = (time, value);
    }
    world.assert_agreement();
}
