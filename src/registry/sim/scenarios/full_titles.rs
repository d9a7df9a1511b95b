//! Requests on large titles neither stall a zone nor keep the owners from removing a thief.

use std::sync::Arc;

use super::fixture::Owner;
use super::key_rings::verify;
use super::staging::{execute, name, next, registered, set};
use super::world::World;
use crate::limits::{
    MAX_NAMES_BELOW_CUT, MAX_RIVALS, MAX_TITLE_POOL_BYTES, OPEN_ZONE_RRSETS, PACING_BURST_US, PACING_PER_MS_US,
    SWEEP_NAMES,
};
use torrens_core::committee::ReplicaId;
use torrens_core::crypto::digest::hash;
use torrens_core::crypto::ed25519::SecretKey;
use torrens_machine::admission;
use torrens_machine::host::RegistryReplica;
use torrens_registry::directory::operation::{Action, Operation, RecordChange, SignedOperation};
use torrens_registry::directory::protection::{Delegate, KeySet, Protection};
use torrens_registry::directory::staged::split;
use torrens_registry::internal::access::{AccessRequest, Record, Removal};
use torrens_zone::rrset::{Rrset, Rtype};
use torrens_zone::signed::SignedZone;

const DELEGATION: &str = "cut.alice NS ns.example.";

/// A title that has these records below a delegation.
fn loaded(seed: u64, lines: &[String], per_request: usize) -> (World, Owner) {
    let (mut world, alice) = registered(World::new(seed, &[0, 1, 2, 3]));
    for action in [set(&[DELEGATION])].into_iter().chain(lines.chunks(per_request).map(set)) {
        // Time refills the growth quota.
        world.skip(300_000);
        world.run_for(1000);
        let request = next(&world, action).sign(alice.key()).to_bytes();
        assert_eq!(execute(&mut world, &request), "accepted");
    }
    (world, alice)
}

fn zone(world: &World) -> Arc<SignedZone> {
    Arc::clone(&world.replica(0).machine().view().zones[&name("@")])
}

fn clear(owner: &str, rtype: Rtype) -> Action {
    AccessRequest::Remove(Removal { cleared: vec![(name(owner), rtype, Vec::new())], ..Removal::default() }).to_action()
}

/// Removes a delegation above much glue, while the owner edits and a replica restarts at random moments.
fn remove_large_delegation(seed: u64) {
    let glue = MAX_NAMES_BELOW_CUT + 40;
    let mut lines = vec!["z.cut.alice NS ns.example.".to_owned(), "text.cut.alice TXT hidden".to_owned()];
    // Most of it stays glue, which keeps the signing short.
    lines.extend((0..glue).map(|at| format!("h{at}{}.cut.alice A 192.0.2.1", if at < 30 { "" } else { ".z" })));
    lines.extend((0..SWEEP_NAMES + 40).map(|at| format!("h{at}.cut.alice AAAA ::1")));
    let (mut world, alice) = loaded(seed, &lines, 1000);
    let removal = next(&world, clear("cut.alice", Rtype::NS)).sign(alice.key()).to_bytes();
    world.submit(0, 0, &removal);
    let signed = |zone: &SignedZone| zone.nodes().filter(|node| node.has(Rtype::NSEC)).count();
    let (mut shown, mut edits) = (zone(&world), 0);
    loop {
        world.run_until(|world| zone(world).serial() != shown.serial());
        let (before, snapshot) = (std::mem::replace(&mut shown, zone(&world)), world.replica(0).snapshot());
        assert!(signed(&shown).abs_diff(signed(&before)) <= SWEEP_NAMES + 8, "one version signs the whole subtree");
        verify(&shown, false);
        let position = snapshot.outcomes.get(&SignedOperation::digest_of_bytes(&removal)).unwrap().position;
        let first_unshown = snapshot.unshown[&name("@")].get(&alice.title);
        let is_removed = shown.rrset(&name("cut.alice"), Rtype::NS).is_none();
        assert!(is_removed || first_unshown.is_some_and(|it| *it <= position), "the removal is reported as visible");
        if first_unshown.is_none() && snapshot.directory.sweeping_zones().is_empty() {
            break;
        }
        if edits < 4 && world.random(3) > 0 {
            edits += 1;
            let host = format!("h{}.cut.alice", world.random(30));
            let actions = [clear(&host, Rtype::A), set(&[format!("{host} TXT new")]), set(&["cut.alice TXT new"])];
            let action = actions[world.random(3) as usize].clone();
            let request = next(&world, action).sign(alice.key()).to_bytes();
            world.submit(0, 0, &request);
            world.crash(1, 3, Some(5));
        }
    }
    world.run_until_quiet();
    world.assert_agreement();
    let (shown, directory) = (zone(&world), world.replica(0).machine().directory());
    let names = directory.names(&name("@")).chain(shown.nodes().map(|node| node.owner().to_name()));
    for owner in names.filter(|owner| owner.is_within(&alice.title)) {
        let published =
            shown.get(&owner).into_iter().flat_map(|node| node.rrsets()).filter(|it| it.rtype != Rtype::NSEC);
        assert_eq!(
            published.map(|it| it.rrset()).collect::<Vec<_>>(),
            directory.rrsets_at(&name("@"), &owner),
            "{owner}"
        );
    }
}

#[test]
fn a_large_subtree_is_published_in_steps() {
    remove_large_delegation(0);
}

#[test]
#[ignore = "long"]
fn edits_and_restarts_leave_no_name_of_a_large_subtree_behind() {
    (1..9).for_each(remove_large_delegation);
}

/// Offers the request to every replica once. Returns whether all admit it.
fn offer(world: &mut World, request: &[u8]) -> bool {
    let machine = world.replica(0).machine();
    let submission = admission::check(request, machine.rules(), machine.directory(), world.now()).unwrap();
    let mut is_admitted = true;
    for id in (0..4).map(ReplicaId) {
        world.input(id, |replica| {
            is_admitted &= replica.submit(&submission).is_ok();
            Vec::new()
        });
    }
    is_admitted
}

#[test]
fn a_thief_who_floods_a_full_title_is_paced_and_removed() {
    let [delegate, lock, new] = [1, 2, 3].map(|seed| SecretKey::from_seed(&[seed; 32]));
    let text = "x".repeat(185);
    let mut lines: Vec<_> =
        (0..16 * 99).map(|at| format!("_acme-challenge.{}.cut.alice TXT {at}{text}", at / 99)).collect();
    lines.extend((20..OPEN_ZONE_RRSETS).map(|at| format!("k{at}.cut.alice SSHFP 4 1 {at:040}")));
    for (seed, has_owner_key) in [(0, false), (1, true)] {
        let (mut world, alice) = loaded(seed, &lines, 3 * 99);
        let delegates = vec![Delegate { key: delegate.public(), name: name("alice"), types: Vec::new() }];
        let lock_keys = Some(KeySet::one(lock.public()));
        let protection =
            Protection { lock: lock_keys, delay: Some(3600), delegates, ..Protection::none(alice.public()) };
        let protect = next(&world, Action::Protect { protection: Box::new(protection.clone()) });
        assert_eq!(execute(&mut world, &protect.sign_by_all(&[alice.key(), &lock]).unwrap().to_bytes()), "accepted");

        let (thief, rescue, signers) = if has_owner_key {
            let protection = Box::new(Protection { owners: KeySet::one(new.public()), ..protection });
            (alice.key(), AccessRequest::Stolen { protection, kept: [].into() }, vec![alice.key(), &lock, &new])
        } else {
            let removal = Removal { delegates: vec![delegate.public()], ..Removal::default() };
            (&delegate, AccessRequest::Remove(removal), vec![alice.key()])
        };
        // Each request makes the replicas validate most of the title. Rivals for the next sequence numbers fill the pool.
        let flood = |world: &mut World| {
            for number in 0..2 * MAX_RIVALS {
                let text = Rrset::new(Rtype::TXT, 60, vec![vec![0]]);
                let added =
                    (0..16).map(|at| (name(&format!("_acme-challenge.{at}.cut.alice")), text.clone())).collect();
                let records = vec![Record { name: name("alice"), rtype: Rtype::A, rdata: vec![number as u8] }];
                let operation =
                    next(world, AccessRequest::Remove(Removal { added, records, ..Removal::default() }).to_action());
                let sequence = operation.sequence + (number / MAX_RIVALS) as u64;
                offer(world, &Operation { sequence, ..operation }.sign(thief).to_bytes());
            }
        };
        let work = |world: &World| {
            (0..4)
                .map(|id| world.replica(0).machine().budget().unwrap().account(ReplicaId(id)).for_operations)
                .sum::<u64>()
        };
        let before = work(&world);
        for _ in 0..100 {
            flood(&mut world);
            world.run_for(50);
        }
        let spent = work(&world) - before;
        assert!((PACING_BURST_US..2 * PACING_BURST_US + 5000 * PACING_PER_MS_US).contains(&spent), "{spent}");

        // A pause lets the thief send a whole burst just ahead of the rescue.
        world.run_for(3000);
        flood(&mut world);
        let rescue = next(&world, rescue.to_action()).sign_by_all(&signers).unwrap().to_bytes();
        assert!(offer(&mut world, &rescue));
        let is_accepted = (0..60).any(|_| {
            flood(&mut world);
            world.run_for(50);
            world.replica(0).machine().accepted(&SignedOperation::digest_of_bytes(&rescue))
        });
        assert!(is_accepted);
        assert_eq!(world.replica(0).machine().directory().title(&alice.title).unwrap().records.len(), 1);
    }
}

/// Staged parts are accepted at any sequence number, and read no records, so only the pool limits them.
#[test]
fn a_delegate_who_floods_the_pools_with_staged_parts_is_removed() {
    let (mut world, alice) = registered(World::new(2, &[0, 1, 2, 3]));
    let thief = SecretKey::from_seed(&[1; 32]);
    let delegates = vec![Delegate { key: thief.public(), name: name("alice"), types: Vec::new() }];
    let protection = Box::new(Protection { delegates, ..Protection::none(alice.public()) });
    let protect = next(&world, Action::Protect { protection }).sign(alice.key()).to_bytes();
    assert_eq!(execute(&mut world, &protect), "accepted");

    let records = set(&Vec::from_iter((0..300).map(|at| format!("h{at}.alice TXT {}", "x".repeat(200)))));
    let mut admitted = 0;
    for number in 2..62 {
        let operation = Operation { sequence: u64::from(number % 2), ..next(&world, records.clone()) };
        let cosigner = SecretKey::from_seed(&[number; 32]);
        let part = split(operation, |it| it.sign_by_all(&[&thief, &cosigner])).unwrap().remove(0);
        admitted += part.len() * usize::from(offer(&mut world, &part));
    }
    assert!((MAX_TITLE_POOL_BYTES / 4..=MAX_TITLE_POOL_BYTES).contains(&admitted), "{admitted}");

    let removal = AccessRequest::Remove(Removal { delegates: vec![thief.public()], ..Removal::default() });
    let removal = next(&world, removal.to_action()).sign(alice.key()).to_bytes();
    let before = world.outcomes(0).0;
    assert!(offer(&mut world, &removal));
    world.run_until(|world| world.replica(0).machine().accepted(&SignedOperation::digest_of_bytes(&removal)));
    assert!(world.outcomes(0).0 - before <= MAX_RIVALS, "the removal waited for the parts");
}

/// Each subset of the owner keys has a lane, and so has each generated key.
#[test]
fn a_thief_who_fills_the_pools_is_removed() {
    let (mut world, alice) = registered(World::new(3, &[0, 1, 2, 3]));
    let key = |number: u16| SecretKey::from_seed(&hash("key", &[&number.to_be_bytes()]).0);
    let (stolen, delegate) = (Vec::from_iter((0..7).map(key)), key(7).public());
    let all: Vec<_> = [alice.key()].into_iter().chain(&stolen).collect();
    let owners = KeySet::new(1, all.iter().map(|it| it.public()).collect()).unwrap();
    let delegates = vec![Delegate { key: delegate, name: name("alice"), types: Vec::new() }];
    let protection = Box::new(Protection { owners, delegates, ..Protection::none(alice.public()) });
    let protect = next(&world, Action::Protect { protection }).sign_by_all(&all).unwrap().to_bytes();
    assert_eq!(execute(&mut world, &protect), "accepted");

    let login = next(&world, set(&["_ssh-user.alice TXT key"])).sign(alice.key()).to_bytes();
    assert_eq!(execute(&mut world, &login), "accepted");

    let junk = |count| set(&Vec::from_iter((0..count).map(|at| format!("h{at}.alice TXT {}", "x".repeat(200)))));
    let mut number = 8;
    let mut flood = |world: &mut World, action: &Action, subset: u8| {
        number += 1;
        let cosigner = key(number);
        let owners = stolen.iter().enumerate().filter(|(at, _)| subset >> at & 1 == 1);
        let signers: Vec<_> = owners.map(|(_, key)| key).chain([&cosigner]).collect();
        let operation = Operation { sequence: number.into(), ..next(world, action.clone()) };
        offer(world, &operation.sign_by_all(&signers).unwrap().to_bytes())
    };
    let (large, small, empty) = (junk(280), junk(14), Action::Renew);
    (1..128).for_each(|subset| _ = flood(&mut world, &large, subset));
    for action in [&large, &small, &empty] {
        while flood(&mut world, action, 0) {}
    }

    let removal = AccessRequest::Remove(Removal { delegates: vec![delegate], ..Removal::default() });
    let removal = next(&world, removal.to_action());
    let renewal = next(&world, Action::Renew);
    assert!(!offer(&mut world, &removal.clone().sign(&key(8)).to_bytes()), "the pools are full");
    assert!(!offer(&mut world, &Operation { sequence: 0, ..renewal }.sign(alice.key()).to_bytes()), "a replay");
    let edit = next(&world, small.clone()).sign(alice.key()).to_bytes();
    assert!(!offer(&mut world, &edit), "an ordinary edit");
    let changes = vec![RecordChange::Delete { name: name("_ssh-user.alice"), rtype: Rtype::TXT }];
    let withdrawal = next(&world, Action::Set { changes }).sign(&stolen[0]).to_bytes();
    assert!(offer(&mut world, &withdrawal), "an edit that withdraws a key");
    let removal = removal.sign(alice.key()).to_bytes();
    assert!(offer(&mut world, &removal));
    let is_accepted = (0..1200).any(|_| {
        flood(&mut world, &small, 0);
        world.run_for(50);
        world.replica(0).machine().accepted(&SignedOperation::digest_of_bytes(&removal))
    });
    assert!(is_accepted);
}

#[test]
fn refused_requests_of_the_same_signers_do_not_keep_out_a_removal() {
    let (mut world, alice) = registered(World::new(3, &[0, 1, 2, 3]));
    let mut admitted = (0..20).map(|number| {
        let stale = Operation { previous: hash("stale", &[&[number]]), ..next(&world, Action::Cancel) };
        offer(&mut world, &stale.sign(alice.key()).to_bytes())
    });
    assert_eq!((admitted.next(), admitted.all(|it| it)), (Some(true), false), "the lane fills");
    let new = SecretKey::from_seed(&[9; 32]);
    let theft = AccessRequest::Stolen { protection: Box::new(Protection::none(new.public())), kept: [].into() };
    let theft = next(&world, theft.to_action()).sign_by_all(&[alice.key(), &new]).unwrap().to_bytes();
    assert!(offer(&mut world, &theft));
    assert_eq!(execute(&mut world, &theft), "accepted");
}
