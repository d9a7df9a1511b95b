//! What others may ask of a zone: signatures, names, certificates.

use std::cell::Cell;

use super::byzantine::{BYZANTINE, byzantine_block};
use super::fixture::{Owner, small_fixture};
use super::sealed::sealed;
use super::world::World;
use crate::limits::{
    BULK_FROM, BULK_SIGNATURES, CERTIFICATE_BACKDATE_S, LARGE_OPERATION, MAX_CERTIFICATE_VALIDITY_S, WINDOW_BULKS,
};
use torrens_core::committee::ReplicaId;
use torrens_core::crypto::digest::Digest;
use torrens_core::rows::Table;
use torrens_machine::admission;
use torrens_machine::host::RegistryReplica;
use torrens_machine::machine::Snapshot;
use torrens_machine::payload::Payload;
use torrens_registry::directory::operation::Action;
use torrens_registry::protocol::envelope;
use torrens_registry::protocol::rank;
use torrens_registry::protocol::refusal::AdmissionError;
use torrens_registry::signing::rrsig::{validity_of, verify};
use torrens_state::message::PeerMessage;
use torrens_zone::name::Name;
use torrens_zone::rrset::Rtype;

/// Whether the published zone has an address at `www` under this title.
fn is_shown(world: &World, id: u8, title: &Name) -> bool {
    let www = Name::parse("www", Some(title)).unwrap();
    let view = world.replica(id).view();
    view.zones.values().any(|zone| zone.rrset(&www, Rtype::A).is_some())
}

/// Owners with a title each.
fn owners(world: &mut World, count: usize) -> Vec<Owner> {
    let mut owners: Vec<Owner> = (0..count).map(|at| Owner::new(&format!("owner{at}"))).collect();
    for owner in &mut owners {
        let register = owner.act(Action::Register);
        [0, 1].iter().for_each(|&door| world.submit(1, door, &register));
    }
    world.run_until_quiet();
    owners
}

/// An address at `www` and at so many other names.
fn large_change(owner: &mut Owner, names: usize) -> Vec<u8> {
    let others = (0..names).map(|at| format!("host{at} 300 A 192.0.2.1"));
    owner.set_all(&others.chain(["www 300 A 192.0.2.7".into()]).collect::<Vec<_>>())
}

/// With 100,000 names nothing was to be seen for minutes.
#[test]
pub fn the_first_signing_of_a_zone_reports_its_progress() {
    let mut world = World::new(0, &[0, 1, 2, 3]);
    let signing = |world: &World| {
        let machine = world.replica(0).machine();
        machine.long_signings().next().map(|(_, done, total)| (done, total))
    };
    let (done, total) = signing(&world).expect("it begins with the replica");
    assert!(done == 0 && total > 10, "{done} of {total}");
    world.run_until(|world| signing(world).is_none_or(|(done, _)| done > 0));
    assert!(signing(&world).is_some_and(|(done, now)| done > 0 && now >= total), "{:?} of {total}", signing(&world));
    world.run_until_quiet();
    assert_eq!(signing(&world), None);
}

/// Half a million signatures, one by one, took four replicas six minutes and a gigabyte each.
#[test]
#[ignore = "long"]
pub fn the_first_version_of_a_large_zone_grows_over_restarts_and_is_shown_whole() {
    let signing = |world: &World, id: u8| {
        let machine = world.replica(id).machine();
        machine.long_signings().next().map(|(_, done, total)| (done, total))
    };
    // In some schedules, signing finishes before the second power cut.
    let interrupted = (0..16).find_map(|seed| {
        let mut world = World::of_large_zone(seed, &[0, 1, 2, 3]);
        let (_, total) = signing(&world, 0).unwrap();
        assert!(total > BULK_FROM);
        for _ in 0..2 {
            let before = signing(&world, 1).unwrap().0;
            world.run_until(|world| signing(world, 1).is_none_or(|(done, _)| done > before));
            signing(&world, 1).filter(|(done, _)| *done < total)?;
            assert!(!world.rows(1, Table::Signed, &[]).is_empty());
            assert!((0..4).all(|id| world.replica(id).view().zones.is_empty()));
            (0..4).for_each(|id| drop(world.remove(id)));
            (0..4).for_each(|id| world.start(id));
        }
        Some((world, total))
    });
    let (mut world, total) = interrupted.expect("no power cut came in between");
    let zone = &world.fixture().genesis.zones[0];
    world.run_until_quiet();
    world.assert_agreement();
    let view = world.replica(0).view();
    let published = &view.zones[&zone.apex];
    let (mut signed, mut unsigned) = (0, 0);
    for node in published.nodes() {
        for rrset in node.rrsets() {
            let (owner, records) = (node.owner().to_name(), rrset.rrset());
            match rrset.rrsig() {
                Some(rrsig) => assert!(verify(&owner, &records, rrsig, &zone.apex, &zone.key.public_key())),
                None => assert!([Rtype::NS, Rtype::A].contains(&records.rtype)),
            }
            (signed, unsigned) = (signed + rrset.rrsig().iter().count(), unsigned + rrset.rrsig().is_none() as usize);
        }
    }
    // All but the heartbeat, which another version has, and the SOA record, which is signed by itself.
    assert!((total..total + 5).contains(&signed), "{signed} of {total}");
    assert_eq!(unsigned, 800);
    assert!([Table::Bulk, Table::Version].iter().all(|table| world.rows(0, *table, &[]).is_empty()));
}

/// Anyone could freeze a zone: a version took all that had gathered, and with 150 free names and a change of 20 kB to
/// each it had 150,000 signatures. An honest change was served after 133 seconds instead of 0.05.
#[cfg_attr(test, test)]
#[cfg_attr(test, ignore = "long")]
pub fn a_small_change_rides_in_the_next_version_whatever_others_queue() {
    let mut world = World::new(0, &[0, 1, 2, 3]);
    world.run_until_quiet();
    let mut flood = owners(&mut world, 7);
    let mut alice = flood.pop().unwrap();
    for owner in &mut flood {
        let change = large_change(owner, 160);
        [0, 1].iter().for_each(|&door| world.submit(1, door, &change));
    }
    world.run_until(|world| world.outcomes(0).1 == 7 + 6);
    let small = alice.set("www 300 A 192.0.2.7");
    [0, 1].iter().for_each(|&door| world.submit(1, door, &small));
    let serial = |world: &World| world.replica(0).view().zones.values().next().unwrap().serial().unwrap();
    let (most, ordered_at) = (Cell::new(0), Cell::new(None));
    world.run_until(|world| {
        most.set(most.get().max(world.replica(0).machine().scheduler().pending()));
        if ordered_at.get().is_none() && world.outcomes(0).1 == 7 + 6 + 1 {
            ordered_at.set(Some(serial(world)));
        }
        is_shown(world, 0, alice.title())
    });
    assert!(serial(&world) <= ordered_at.get().unwrap() + 2, "only the version in progress may come first");
    assert!(flood.iter().any(|owner| !is_shown(&world, 0, owner.title())), "the flood was served first");
    // One large change at a time, beside a version.
    assert!(most.get() <= 2 * BULK_SIGNATURES, "{} signatures due at a time", most.get());
    // Nothing is lost, whoever is cut while it waits.
    world.crash(1, 2, Some(50));
    world.crash(300, 0, Some(50));
    world.run_until_quiet();
    world.assert_agreement();
    assert!(flood.iter().all(|owner| is_shown(&world, 0, owner.title())));
    assert!(world.replica(0).snapshot().unshown.values().all(|titles| titles.is_empty()));
}

/// Signatures of large changes were made along with versions, one begun after the other for their sake: a small change
/// waited for the one under way, and for the signatures in its own that were others'.
#[test]
pub fn a_small_change_is_shown_as_soon_as_ever_while_large_ones_are_signed() {
    let mut world = World::new(0, &[0, 1, 2, 3]);
    world.run_until_quiet();
    let mut flood = owners(&mut world, 5);
    let mut alice = flood.pop().unwrap();
    let mut address = 0;
    let mut rounds_of_changes = |world: &mut World| {
        let serial = |world: &World| world.replica(0).view().zones.values().next().unwrap().serial().unwrap();
        let before = (world.replica(0).round(), serial(world));
        for _ in 0..4 {
            address += 1;
            let (small, rdata) = (alice.set(&format!("www 300 A 192.0.2.{address}")), [192, 0, 2, address]);
            [0, 1].iter().for_each(|&door| world.submit(1, door, &small));
            let www = Name::parse("www", Some(alice.title())).unwrap();
            world.run_until(|world| {
                let view = world.replica(0).view();
                view.zones
                    .values()
                    .any(|zone| zone.rrset(&www, Rtype::A).is_some_and(|it| it.rrset().rdatas()[0] == rdata))
            });
        }
        (world.replica(0).round() - before.0, serial(world) - before.1)
    };
    let quiet = rounds_of_changes(&mut world);
    for owner in &mut flood {
        let change = large_change(owner, 200);
        [0, 1].iter().for_each(|&door| world.submit(1, door, &change));
    }
    world.run_until(|world| world.outcomes(0).1 == 5 + 4 + 4);
    let during = rounds_of_changes(&mut world);
    assert!(flood.iter().any(|owner| !is_shown(&world, 0, owner.title())), "they are still being signed");
    let published = flood.iter().filter(|owner| is_shown(&world, 0, owner.title())).count() as u32;
    assert!(quiet.1 == 4 && during.1 <= 4 + published, "at most one version for each change");
    assert!(during.0 <= quiet.0 + quiet.0 / 4, "{} rounds, and {} while nothing else is signed", during.0, quiet.0);
}

/// Small changes go first, but not for ever.
#[cfg_attr(test, test)]
pub fn a_large_change_is_shown_though_smaller_ones_keep_coming() {
    const SMALL: usize = 40;
    let mut world = World::new(1, &[0, 1, 2, 3]);
    world.run_until_quiet();
    let mut owners = owners(&mut world, 2);
    let change = large_change(&mut owners[0], 60);
    [0, 1].iter().for_each(|&door| world.submit(1, door, &change));
    for at in 0..SMALL {
        let act = owners[1].set(&format!("www 300 A 192.0.2.{at}"));
        [0, 1].iter().for_each(|&door| world.submit(40 * at as u64, door, &act));
    }
    let is_shown = |world: &World| is_shown(world, 0, owners[0].title());
    world.run_until(|world| is_shown(world) || world.outcomes(0).1 == 2 + 1 + SMALL);
    assert!(is_shown(&world), "it is not shown before all others");
    world.run_until_quiet();
    world.assert_agreement();
}

/// What `door` says to an operation, open or sealed.
fn submit(world: &mut World, door: u8, operation: &[u8]) -> Result<Digest, AdmissionError> {
    let Snapshot { directory, rules, .. } = world.replica(door).snapshot();
    let submission = admission::check(operation, &rules, &directory, Default::default())
        .or_else(|_| admission::check_envelope(operation))
        .unwrap();
    let mut answer = Ok(submission.digest());
    world.input(ReplicaId(door), |replica| {
        answer = replica.submit(&submission).map(|()| submission.digest());
        Vec::new()
    });
    answer
}

/// Owners whose titles `door` is the first to propose for, with their registrations.
fn registrations(door: u8, count: usize) -> (Vec<Owner>, Vec<Vec<u8>>) {
    let genesis = &small_fixture().genesis;
    let is_first = |owner: &Owner| rank::rank(&genesis.committee, &rank::turn_of(&owner.title), ReplicaId(door)) == 0;
    let owners = (0..).map(|at| Owner::new(&format!("owner{at}")));
    let mut owners: Vec<Owner> = owners.filter(is_first).take(count).collect();
    let registrations = owners.iter_mut().map(|owner| owner.act_in(genesis.network(), Action::Register)).collect();
    (owners, registrations)
}

/// Registering was free for ever: 471 names a second from one client, 11 GB an hour at every replica.
#[test]
pub fn a_zone_grows_no_faster_than_its_policy() {
    // Eight titles an hour: two of each replica.
    let mut world = World::of_small_zone(0, &[0, 1, 2, 3]);
    world.run_until_quiet();
    let (mut owners, registrations) = registrations(0, 5);
    submit(&mut world, 0, &registrations[0]).unwrap();
    submit(&mut world, 0, &registrations[1]).unwrap();
    assert_eq!(submit(&mut world, 0, &registrations[2]), Err(AdmissionError::GrowsTooFast), "two wait already");
    submit(&mut world, 0, &registrations[1]).unwrap();
    world.run_until_quiet();
    assert_eq!(world.outcomes(1), (2, 2));
    assert_eq!(submit(&mut world, 0, &registrations[2]), Err(AdmissionError::GrowsTooFast));
    assert_eq!(submit(&mut world, 0, &sealed(&registrations[2], 1)), Err(AdmissionError::GrowsTooFast));
    submit(&mut world, 1, &registrations[2]).unwrap();
    world.run_until(|world| world.outcomes(1) == (3, 3));
    // Who has a name may go on.
    let heir = owners[1].public();
    let change = owners[0].act_in(small_fixture().genesis.network(), Action::Transfer { to: heir });
    submit(&mut world, 0, &change).unwrap();
    world.run_until(|world| world.outcomes(1) == (4, 4));
    // By and by there is room for one more, though nothing was ordered meanwhile.
    world.run_until_quiet();
    world.skip(31 * 60_000);
    world.run_for(1_000);
    submit(&mut world, 0, &registrations[3]).unwrap();
    world.run_until(|world| world.outcomes(1) == (5, 5));
    assert_eq!(submit(&mut world, 0, &registrations[4]), Err(AdmissionError::GrowsTooFast));
    world.run_until_quiet();
    world.assert_agreement();
}

#[test]
pub fn a_byzantine_proposer_uses_up_only_its_own_growth_quota() {
    let mut world = World::of_small_zone(0, &[0, 1, 2]);
    world.run_until_quiet();
    let (_, registrations) = registrations(0, 3);
    for registration in &registrations {
        let payload = Payload { operations: vec![registration.clone()], ..Payload::default() };
        let bytes = byzantine_block(&world, &payload.to_bytes());
        (0..3).for_each(|to| world.receive(to, BYZANTINE.0, PeerMessage::Block(bytes.clone())));
        world.run_until_quiet();
    }
    assert_eq!(world.outcomes(1), (2, 2));
    submit(&mut world, 0, &registrations[2]).unwrap();
    world.run_until_quiet();
    assert_eq!(world.outcomes(1), (3, 3));
    world.assert_agreement();
}

/// It was proposed again and again, its carrier paid each time until others doubted it, and rounds went on for an hour.
#[cfg_attr(test, test)]
pub fn an_operation_beyond_capacity_waits_idly_for_a_free_slot() {
    let mut world = World::of_small_zone(0, &[0, 1, 2, 3]);
    world.run_until_quiet();
    for (door, places) in [(0, 1), (1, 2), (2, 2), (3, 2)] {
        for registration in registrations(door, places).1 {
            submit(&mut world, door, &registration).unwrap();
        }
        world.run_until_quiet();
    }
    // One place is left, and a block brings two more: what is sealed is executed first, and in any case.
    let (_, registrations) = registrations(0, 3);
    let committee = &small_fixture().genesis.committee;
    let is_first = |envelope: &Vec<u8>| rank::rank(committee, &envelope::digest_of_bytes(envelope), ReplicaId(0)) == 0;
    let envelope = (0..).map(|seed| sealed(&registrations[2], seed)).find(is_first).unwrap();
    submit(&mut world, 0, &registrations[1]).unwrap();
    submit(&mut world, 0, &envelope).unwrap();
    world.run_for(3_000);
    let round = world.replica(0).round();
    world.run_for(1_000);
    assert_eq!(world.replica(0).round(), round);
    // The sealed one has an outcome under the digest of its envelope, too.
    assert_eq!(world.outcomes(1), (9, 9));
    assert_eq!(world.replica(0).pool().len(), 1);
    assert!(world.replica(1).work()[0].refused <= 1, "{:?}", world.replica(1).work()[0]);
    world.skip(31 * 60_000);
    world.run_until(|world| world.outcomes(1) == (10, 10));
    world.run_until_quiet();
    world.assert_agreement();
}

/// Certificates were kept for ever.
#[test]
pub fn a_certificate_is_forgotten_when_it_is_not_valid_any_more() {
    let mut world = World::new(0, &[0, 1, 2, 3]);
    world.run_until_quiet();
    let mut alice = owners(&mut world, 1).pop().unwrap();
    let certify = alice.certify();
    [0, 1].iter().for_each(|&door| world.submit(1, door, &certify));
    world.run_until(|world| world.replica(0).snapshot().certificates.count() == 1);
    world.run_until_quiet();
    assert_eq!(world.rows(0, Table::Certificate, &[]).len(), 1);
    world.skip(1000 * (MAX_CERTIFICATE_VALIDITY_S - CERTIFICATE_BACKDATE_S) - 60_000);
    world.run_for(30_000);
    assert_eq!(world.replica(0).snapshot().certificates.count(), 1);
    world.skip(600_000);
    world.run_until(|world| world.replica(0).snapshot().certificates.count() == 0);
    world.run_until_quiet();
    world.assert_agreement();
    assert!(world.rows(0, Table::Certificate, &[]).is_empty());
}

/// Large operations had a rate of their own, and those that were refused used it up: 24 of a stranger's delayed an
/// owner's by nine seconds.
#[test]
pub fn large_operations_of_attackers_do_not_delay_an_owners() {
    let wait = |strangers: usize, records: usize| {
        let mut world = World::new(1, &[0, 1, 2, 3]);
        world.run_until_quiet();
        let mut alice = owners(&mut world, 1).remove(0);
        let texts: Vec<String> = (0..records).map(|at| format!("part-{at} 300 TXT {}", "x".repeat(220))).collect();
        for at in 0..strangers {
            let operation = Owner::new(&format!("stranger{at}")).set_all(&texts);
            let Snapshot { directory, rules, .. } = world.replica(0).snapshot();
            let submission = admission::check(&operation, &rules, &directory, Default::default()).unwrap();
            (0..4).for_each(|id| world.replica_mut(id).submit(&submission).unwrap());
        }
        let change = large_change(&mut alice, 100);
        assert!(change.len() >= LARGE_OPERATION, "{}", change.len());
        let (began, before) = (world.now().0, world.outcomes(0).0);
        [0, 1].iter().for_each(|&door| world.submit(1, door, &change));
        world.run_until(|world| world.outcomes(0).0 > before);
        world.now().0 - began
    };
    let (small, large) = (wait(390, 13), wait(24, 220));
    assert!(large < small + 1000, "{large} ms, and {small} ms if they come in small ones");
}

/// Signatures were taken as they had been made, though the cluster had stood still for days since.
#[test]
#[ignore = "long"]
pub fn signatures_made_ahead_are_still_valid_when_published() {
    let mut world = World::new(5, &[0, 1, 2, 3]);
    world.run_until_quiet();
    let mut alice = owners(&mut world, 1).remove(0);
    let before = world.outcomes(0).0;
    // More than one window, so that signing is still in progress when consensus time jumps.
    let change = large_change(&mut alice, WINDOW_BULKS * BULK_SIGNATURES / 2);
    [0, 1].iter().for_each(|&door| world.submit(1, door, &change));
    world.run_until(|world| world.outcomes(0).0 > before);
    assert!(!is_shown(&world, 0, alice.title()));
    // The cluster stands still for eight days.
    world.skip(8 * 24 * 3_600_000);
    world.run_until(|world| is_shown(world, 0, alice.title()));
    let (now, view) = (world.now().0 / 1000, world.replica(0).view());
    let (mut expired, mut all) = (0, 0);
    for node in view.zones.values().flat_map(|zone| zone.nodes()) {
        if !node.owner().to_name().is_within(alice.title()) {
            continue;
        }
        for validity in node.rrsets().filter_map(|it| it.rrsig().and_then(validity_of)) {
            all += 1;
            expired += u32::from(u64::from(validity.expiration) < now);
        }
    }
    assert_eq!(expired, 0, "of {all} signatures beneath the title");
}
