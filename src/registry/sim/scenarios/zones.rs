//! Operators add and remove zones, and the replicas generate their keys.

use std::sync::Arc;

use super::proposals::assert_restarts_change_nothing;
use super::world::World;
use crate::limits::{KEY_STEPS_PER_TURN, REPEATED_PIECES_BURST, REPEATED_PIECES_MS};
use torrens_core::committee::{ReplicaId, ReplicaSet};
use torrens_core::crypto::dealing::TransportSecret;
use torrens_core::crypto::digest::Digest;
use torrens_core::crypto::ed25519::{PublicKey, SecretKey};
use torrens_core::rows::Table;
use torrens_driver::FarBehind;
use torrens_driver::shares::MemoryShares;
use torrens_machine::host::RegistryReplica;
use torrens_registry::ca::acme::authorization::ChallengeRecord;
use torrens_registry::ca::acme::request::tests::{Client, order};
use torrens_registry::directory::operation::{Action, Operation, RecordChange};
use torrens_registry::directory::primary::ZoneSource;
use torrens_registry::directory::refusal::Refusal;
use torrens_registry::directory::terms::Terms;
use torrens_registry::governance::key_generation::{KeyGeneration, Step};
use torrens_registry::governance::registry_key::RegistryKeyChange;
use torrens_registry::governance::zone_keys::RollKey;
use torrens_registry::governance::zones::{AddZone, RemoveZone};
use torrens_registry::governance::{self, Change, Origin, Statement, Status};
use torrens_registry::signing::keyring::parent::ds_of;
use torrens_registry::signing::keys::{KeyNumber, KeyStatus};
use torrens_registry::signing::policy::Policy;
use torrens_registry::signing::rrsig::verify;
use torrens_zone::master::{ZoneFile, parse_records, parse_zone};
use torrens_zone::name::Name;
use torrens_zone::rrset::Rtype;
use torrens_zone::signed::{Denial, SignedZone};

const ALL: [u8; 4] = [0, 1, 2, 3];
const FIRST_KEY: KeyNumber = KeyNumber(0);
const PARENT: &str = "names.example.";
const OTHER: &str = "other.example.";

fn name(text: &str) -> Name {
    Name::parse(text, None).unwrap()
}

pub(super) fn file(apex: &str, serial: u32, records: &str) -> ZoneFile {
    let text =
        format!("$ORIGIN {apex}\n$TTL 300\n@ SOA ns h {serial} 3600 600 86400 60\n@ NS ns\nns A 192.0.2.3\n{records}");
    parse_zone(&text, "test.zone", None, &mut |_| Err("no includes".into())).unwrap()
}

/// A policy with a notice period of a minute.
fn policy() -> Policy {
    Policy { terms: Terms { notice: 60, ..Terms::FOR_EVER }, ..Policy::default() }
}

/// Uploads the zone if it is large, and returns the change.
pub(super) fn add_with(world: &mut World, file: ZoneFile, policy: Policy) -> Change {
    let (member, fixture) = (ReplicaId(0), world.fixture());
    let (change, parts) = AddZone::new(file, policy, member);
    for part in parts.into_iter().rev() {
        let origin = Origin { member, made: world.now() };
        let signed = Statement::ZonePart(part).sign(&fixture.public.network, origin, &fixture.identity(member));
        world.order(&signed.to_bytes()).unwrap();
    }
    Change::AddZone(Box::new(change))
}

pub(super) fn add(apex: &str) -> Change {
    Change::AddZone(Box::new(AddZone::new(file(apex, 1, ""), policy(), ReplicaId(0)).0))
}

fn remove(apex: &str) -> Change {
    Change::RemoveZone(RemoveZone { apex: name(apex) })
}

fn pass(world: &mut World, change: Change) {
    world.pass(change);
    world.run_until_quiet();
}

#[track_caller]
pub(super) fn assert_refused(world: &mut World, change: Change, reason: &str) {
    let refusal = world.propose(0, change).unwrap_err().to_string();
    assert!(refusal.contains(reason), "{refusal}");
}

/// The zone that a replica serves, after verifying its signatures.
#[track_caller]
fn served(world: &World, replica: u8, apex: &str) -> Arc<SignedZone> {
    let zone = Arc::clone(&world.replica(replica).view().zones[&name(apex)]);
    let dnskey = zone.rrset(zone.apex(), Rtype::DNSKEY).unwrap().rrset();
    let key = PublicKey(*dnskey.rdatas()[0].last_chunk().unwrap());
    for (owner, rrset) in zone.nodes().flat_map(|node| node.rrsets().map(move |rrset| (node.owner().to_name(), rrset)))
    {
        assert!(rrset.rrsig().is_none_or(|rrsig| verify(&owner, &rrset.rrset(), rrsig, zone.apex(), &key)), "{owner}");
    }
    assert!(zone.rrset(zone.apex(), Rtype::SOA).unwrap().rrsig().is_some());
    zone
}

fn without_share(world: &World, replica: u8) -> ReplicaSet {
    match world.replica(replica).machine().keys().status(FIRST_KEY) {
        Some(KeyStatus::Ready { missing }) => missing,
        other => panic!("{other:?}"),
    }
}

fn set(ids: &[u8]) -> ReplicaSet {
    ids.iter().copied().map(ReplicaId).collect()
}

fn owner() -> SecretKey {
    SecretKey::from_seed(&[42; 32])
}

/// An operation that follows the title's latest one.
fn operation(world: &World, title: &str, key: &SecretKey, action: Action) -> Vec<u8> {
    let title = name(title);
    let held = world.replica(0).machine().directory().title(&title);
    let (sequence, previous) = held.map_or((0, Digest::ZERO), |held| (held.sequence + 1, held.head));
    let (network, valid_until) = (world.fixture().public.network, world.now().later_by(600));
    let operation =
        Operation { network, zone: title.parent().unwrap(), title, sequence, previous, valid_until, action };
    operation.sign(key).to_bytes()
}

fn act(world: &mut World, title: &str, key: &SecretKey, action: Action) {
    world.order(&operation(world, title, key, action)).unwrap();
    world.run_until_quiet();
}

/// The tables of the rows whose keys mention the zone, apart from what must outlive it.
fn traces(world: &mut World, apex: &str) -> Vec<(Table, String)> {
    world.flush(0);
    let apex = name(apex);
    let is_kept = |table: Table, key: &[u8]| table == Table::Policy || key.starts_with(b"revision/");
    let mentions = |key: &[u8]| key.windows(apex.as_wire().len()).any(|window| window == apex.as_wire());
    let rows = world.state_rows(0).into_iter();
    let left = rows.filter(|(table, key, _)| mentions(key) && !is_kept(*table, key) || key.starts_with(b"upload"));
    left.map(|(table, key, _)| (table, String::from_utf8_lossy(&key).into_owned())).collect()
}

#[test]
#[ignore = "long"]
fn an_upgraded_cluster_adds_a_zone_with_a_replica_down_and_shares_are_recovered() {
    let mut world = World::of_version_14(1, &[0, 1, 2]);
    world.run_until_quiet();
    world.upgrade_to_newest();
    pass(&mut world, add(OTHER));
    let dnskey = served(&world, 0, OTHER).rrset(&name(OTHER), Rtype::DNSKEY).unwrap().rrset();
    assert_eq!(world.replica(0).machine().configuration().zones[&name(OTHER)].dnskeys, dnskey.rdatas());
    assert_eq!(without_share(&world, 0), set(&[3]));

    world.start(3);
    world.run_until_quiet();
    assert_eq!(without_share(&world, 0), set(&[]));
    for lost in [1, 2] {
        world.remove(lost);
        world.lose_disk(lost);
        world.far_behind = FarBehind { rounds: 1, ..FarBehind::default() };
        world.start(lost);
        world.run_until_quiet();
        act(&mut world, &format!("after-{lost}.{OTHER}"), &owner(), Action::Register);
        assert!(without_share(&world, 0).is_empty() && world.shares(lost).entries.contains_key(&FIRST_KEY));
    }
    world.assert_agreement();
    assert_restarts_change_nothing(&world);

    // Only recovered shares are left.
    world.remove(0);
    let title = name(&format!("late.{OTHER}"));
    let (network, valid_until) = (world.fixture().public.network, world.now().later_by(600));
    let (zone, previous, action) = (name(OTHER), Digest::ZERO, Action::Register);
    let register = Operation { network, zone, title: title.clone(), sequence: 0, previous, valid_until, action };
    world.order(&register.sign(&owner()).to_bytes()).unwrap();
    world.run_until_quiet();
    assert!(served(&world, 3, OTHER).rrset(&title, Rtype::KEY).is_some());
    assert_eq!(world.faults, []);
}

#[test]
fn a_cheating_dealer_is_reported_and_its_victims_get_their_shares() {
    let mut world = World::new(2, &ALL);
    world.deal_invalid_shares(1, set(&[0, 2, 3]));
    pass(&mut world, add(OTHER));
    served(&world, 3, OTHER);
    assert!(without_share(&world, 0).is_empty());
    let is_right = |(culprit, what): &(ReplicaId, String)| culprit.0 == 1 && what.contains("an invalid share for");
    assert!(!world.faults.is_empty() && world.faults.iter().all(is_right), "{:?}", world.faults);
}

#[test]
fn a_key_needs_a_quorum_of_writable_stores_and_the_cluster_waits_idly() {
    let mut world = World::new(3, &ALL);
    [2, 3].into_iter().for_each(|id| world.shares(id).is_read_only = true);
    pass(&mut world, add(OTHER));
    let status = world.replica(0).machine().keys().status(FIRST_KEY);
    assert_eq!(status, Some(KeyStatus::Generating { missing: set(&[2, 3]) }));
    assert_refused(&mut world, add("inner.other.example."), "is being added");

    world.shares(2).is_read_only = false;
    world.run_for(2000);
    world.run_until_quiet();
    served(&world, 3, OTHER);
    assert_eq!((without_share(&world, 0), world.replica(0).machine().scheduler().demoted()), (set(&[3]), set(&[])));

    // A replica that loses its share and cannot store another is no longer asked to sign.
    world.shares(3).is_read_only = false;
    world.run_for(2000);
    world.run_until_quiet();
    world.remove(1);
    world.shares(1).entries.clear();
    world.shares(1).is_read_only = true;
    world.start(1);
    world.run_for(2000);
    world.run_until_quiet();
    assert_eq!(without_share(&world, 0), set(&[1]));
}

#[test]
#[ignore = "long"]
fn generation_resumes_after_all_replicas_crash_at_any_time() {
    for delay in (0..600).step_by(60) {
        let mut world = World::new(delay, &ALL);
        world.pass(add(OTHER));
        ALL.into_iter().for_each(|id| world.crash(delay, id, Some(100)));
        world.run_until_quiet();
        served(&world, 0, OTHER);
        assert!(without_share(&world, 0).is_empty() && world.faults.is_empty(), "{delay}: {:?}", world.faults);
    }
}

#[test]
fn bad_zones_are_refused_when_they_are_proposed() {
    let mut world = World::new(4, &ALL);
    act(&mut world, "alice.names.example.", &owner(), Action::Register);
    assert_refused(&mut world, add(PARENT), "already a zone");
    for apex in ["alice.names.example.", "deep.in.alice.names.example."] {
        assert_refused(&mut world, add(apex), "would cover names of the title alice.names.example.");
    }
    assert_refused(&mut world, add("_heartbeat.names.example."), "reserved for the heartbeat");
    let mut without_servers = file(OTHER, 1, "");
    without_servers.records.remove(&(name(OTHER), Rtype::NS));
    let change = add_with(&mut world, without_servers, policy());
    assert_refused(&mut world, change, "has no NS record");
    let records: String = (0..3000).map(|index| format!("host{index} A 192.0.2.1\n")).collect();
    let not_uploaded = AddZone::new(file(OTHER, 1, &records), policy(), ReplicaId(0)).0;
    assert_refused(&mut world, Change::AddZone(Box::new(not_uploaded)), "not completely uploaded");
    assert_refused(&mut world, remove(PARENT), "only zone");
    assert_refused(&mut world, remove(OTHER), "not a zone");

    for (apex, is_outside) in [(OTHER, true), ("child.names.example.", false)] {
        let id = world.propose(0, add(apex)).unwrap();
        let preview = world.replica(0).snapshot().preview(&world.record(id)).unwrap();
        assert_eq!(preview.consequences.iter().any(|note| note.contains("name constraints")), is_outside);
    }
}

#[test]
#[ignore = "long"]
fn the_parent_follows_a_child_through_a_rollover_and_its_removal() {
    const CHILD: &str = "child.names.example.";
    let mut world = World::new(5, &ALL);
    pass(&mut world, add(CHILD));
    let ds_follows = |world: &World| {
        let (parent, child) = (served(world, 1, PARENT), served(world, 1, CHILD));
        let dnskey = child.rrset(child.apex(), Rtype::DNSKEY).unwrap().rrset();
        let ds = parent.rrset(child.apex(), Rtype::DS).unwrap();
        assert!(ds.rrsig().is_some() && ds.rrset().rdatas() == [ds_of(child.apex(), &dnskey.rdatas()[0])]);
        assert!(parent.rrset(&name("ns.child.names.example."), Rtype::A).unwrap().rrsig().is_none());
        dnskey
    };
    let first = ds_follows(&world);
    assert!(world.order(&operation(&world, CHILD, &owner(), Action::Register)).is_err());

    pass(&mut world, Change::RollKey(RollKey { zone: name(CHILD), emergency: true, algorithm: None }));
    for _ in 0..20 {
        if world.replica(0).machine().keys().is_retired(FIRST_KEY) {
            break;
        }
        world.skip(3_600_000);
        world.run_for(1000);
        world.run_until_quiet();
    }
    assert_ne!(ds_follows(&world), first);
    assert_eq!(world.shares(2).entries.keys().collect::<Vec<_>>(), [&KeyNumber(1)]);

    pass(&mut world, remove(CHILD));
    assert_eq!(traces(&mut world, CHILD), []);
    assert!(ALL.into_iter().all(|id| world.shares(id).entries.is_empty()));
    act(&mut world, CHILD, &owner(), Action::Register);
    world.assert_agreement();
    assert_restarts_change_nothing(&world);
}

#[test]
#[ignore = "long"]
fn owners_block_a_removal_and_histories_continue_if_the_zone_returns() {
    const ALICE: &str = "alice.other.example.";
    let mut world = World::new(6, &ALL);
    pass(&mut world, add(OTHER));
    let id = world.approve_by_quorum(remove(OTHER));
    assert_eq!(world.record(id).status, Status::Waiting);
    let registration = operation(&world, ALICE, &owner(), Action::Register);
    world.order(&registration).unwrap();
    world.skip_notice(id);
    assert_eq!(world.record(id).status, Status::Failed);
    let network = world.fixture().public.network;
    pass(&mut world, Change::RegistryKey(RegistryKeyChange::new(&network, &owner())));
    assert_refused(&mut world, remove(OTHER), "alice.other.example. belongs to an owner");

    act(&mut world, ALICE, &owner(), Action::Release);
    pass(&mut world, remove(OTHER));
    assert!(!world.replica(1).view().zones.contains_key(&name(OTHER)));
    assert!(!world.replica(1).machine().configuration().zones.contains_key(&name(OTHER)));
    let tables: Vec<Table> = traces(&mut world, OTHER).into_iter().map(|(table, _)| table).collect();
    // The released title keeps two history entries, two steps of its deed, and their count.
    let count = |table| tables.iter().filter(|it| **it == table).count();
    assert_eq!(([Table::Title, Table::History, Table::Meta].map(count), tables.len()), ([1, 4, 1], 6));
    let exported = torrens_machine::storage::export::export(&world.copy_disk(0)).unwrap();
    assert_eq!(exported.len(), 1);

    let change = add_with(&mut world, file(OTHER, 100, ""), Policy { source: ZoneSource::Primary, ..policy() });
    assert_refused(&mut world, change, "had titles before");
    let change = add_with(&mut world, file(OTHER, 100, "alice A 192.0.2.9\n"), policy());
    pass(&mut world, change);
    let title = world.replica(0).machine().directory().title(&name(ALICE)).cloned().unwrap();
    assert_eq!((title.sequence, world.rows(0, Table::History, name(ALICE).as_wire()).len()), (2, 3));
    served(&world, 2, OTHER);
    assert_restarts_change_nothing(&world);
}

#[test]
#[ignore = "long"]
fn a_large_zone_is_uploaded_in_parts_and_deleted_in_steps() {
    for waits_until_signed in [true, false] {
        let mut world = World::new(7, &ALL);
        let text = "x".repeat(60);
        let records: String =
            (0..700).map(|index| format!("n{index} TXT {text}\nh{index}.big A 192.0.2.1\n")).collect();
        let mut file = file(OTHER, 1, &records);
        file.records.insert((name(OTHER), Denial::RTYPE), Denial::Nsec3.to_rrset());
        let terms = Terms { notice: 0, ..Terms::FOR_EVER };
        let change = add_with(&mut world, file, Policy { zonemd_names: 0, terms, ..policy() });
        assert!(matches!(&change, Change::AddZone(change) if change.upload().is_some()));
        world.pass(change);
        let removal = world.propose(0, remove(OTHER)).unwrap();
        world.act(1, governance::Action::Approve(removal)).unwrap();
        if waits_until_signed {
            world.run_until_quiet();
            assert!(served(&world, 3, OTHER).rrset(&name(OTHER), Rtype::NSEC3PARAM).is_some());
        } else {
            world.run_until(|world| world.replica(0).machine().long_signings().any(|(_, signed, _)| signed > 0));
        }
        world.act(2, governance::Action::Approve(removal)).unwrap();
        world.crash(0, 3, Some(50));
        world.run_until_quiet();
        world.assert_agreement();
        let left = traces(&mut world, OTHER);
        assert!(left.len() == 2 && left.iter().all(|(_, key)| key.contains("big")), "{left:?}");
        assert_eq!(world.faults, []);
    }
}

#[test]
#[ignore = "long"]
fn an_added_zone_follows_its_primary_and_a_genesis_zone_can_be_removed() {
    let mut world = World::without_notice(8, &ALL);
    let change = add_with(&mut world, file(OTHER, 1, ""), Policy { source: ZoneSource::Primary, ..policy() });
    pass(&mut world, change);
    pass(&mut world, remove(PARENT));
    for id in ALL {
        world.input(ReplicaId(id), |replica| {
            replica.transferred(file(OTHER, 2, "new A 192.0.2.8\n")).unwrap();
            Vec::new()
        });
    }
    world.run_until_quiet();
    assert!(served(&world, 1, OTHER).rrset(&name("new.other.example."), Rtype::A).is_some());
    assert_eq!(traces(&mut world, PARENT), []);
    let change = add_with(&mut world, file(PARENT, 1, ""), policy());
    pass(&mut world, change);
    pass(&mut world, remove(OTHER));
    served(&world, 1, PARENT);
    assert_eq!(traces(&mut world, OTHER), []);
    assert_restarts_change_nothing(&world);
}

#[test]
fn operators_cannot_make_an_owners_key_the_registry_key() {
    let mut world = World::new(9, &ALL);
    let (network, key) = (world.fixture().public.network, owner().public());
    let forged = RegistryKeyChange { key, ..RegistryKeyChange::new(&network, &SecretKey::from_seed(&[43; 32])) };
    let for_another_cluster = RegistryKeyChange::new(&Digest::ZERO, &owner());
    for change in [forged, for_another_cluster] {
        assert_refused(&mut world, Change::RegistryKey(change), "has not signed its consent");
    }
}

#[test]
fn a_challenge_follows_no_alias_into_another_added_zone() {
    const ALICE: &str = "alice.names.example.";
    let mut world = World::new(10, &ALL);
    act(&mut world, ALICE, &owner(), Action::Register);
    let alias = parse_records(&["_acme-challenge CNAME x.other.example.".to_owned()], &name(ALICE), 300).unwrap();
    let changes = alias.into_iter().map(|(name, rrset)| RecordChange::Put { name, rrset }).collect();
    act(&mut world, ALICE, &owner(), Action::Set { changes });
    // The operators give the target to the same owner, with a record of their choice.
    let key = owner().public().to_string().replace("ed25519:", "");
    let records = format!("x KEY 512 3 15 {key}\nx TXT token\n_acme-challenge.bob CNAME x\n");
    let change = add_with(&mut world, file(OTHER, 1, &records), policy());
    pass(&mut world, change);

    let snapshot = world.replica(0).snapshot();
    assert_eq!(snapshot.directory.title(&name("x.other.example.")).unwrap().owner, owner().public());
    let check = |host: &str| {
        let authorization = order(&[host], world.now()).authorization(world.fixture().public.network, &name(host));
        let record = ChallengeRecord { name: name(&format!("_acme-challenge.{host}")), text: "token".into() };
        snapshot.validator().check_challenge(&authorization, &record, &Client::new(1).account).map(drop)
    };
    assert!(matches!(check(ALICE), Err(Refusal::ChallengeNotMet { .. })));
    assert_eq!(check("bob.other.example."), Ok(()));
}

#[test]
fn a_member_that_keeps_enrolling_is_paced_and_still_recovers() {
    const ENROLMENTS: u8 = 80;
    let mut world = World::new(11, &[0, 1, 2]);
    pass(&mut world, add(OTHER));
    let (member, fixture) = (ReplicaId(3), world.fixture());
    let position = |world: &World| world.replica(0).machine().progress().position;
    let (start, before) = (world.now(), position(&world));
    // The three others had the first enrolments.
    for (count, enrolment) in (0..ENROLMENTS).zip([0].into_iter().chain(4..)) {
        let steps = vec![Step::Enrol(TransportSecret::derive("test", &[count; 32]).key())];
        let statement = Statement::KeyGeneration(KeyGeneration { key: FIRST_KEY, enrolment, steps });
        let origin = Origin { member, made: world.now() };
        world.order(&statement.sign(&fixture.public.network, origin, &fixture.identity(member)).to_bytes()).unwrap();
    }
    let replies = position(&world) - before - u64::from(ENROLMENTS);
    let allowed = 1 + REPEATED_PIECES_BURST + (world.now().0 - start.0) / REPEATED_PIECES_MS;
    assert!(replies <= 3 * allowed && allowed < u64::from(ENROLMENTS) / 2, "{replies} replies, {allowed} each");

    world.start(3);
    world.run_until(|world| without_share(world, 0).is_empty());
    assert_eq!(world.faults, []);
}

#[test]
#[ignore = "long"]
fn a_lost_store_is_refilled_a_few_keys_at_a_time() {
    let mut world = World::new(12, &ALL);
    (0..=KEY_STEPS_PER_TURN).for_each(|index| pass(&mut world, add(&format!("zone-{index}.example."))));
    let (mut replica, mut store) = (world.remove(1), MemoryShares::default());
    replica.forget_share_store();
    for expected in [KEY_STEPS_PER_TURN, KEY_STEPS_PER_TURN + 1] {
        replica.tend_keys(&mut store, world.now(), &[0; 32]);
        assert_eq!(store.entries.len(), expected);
    }
}
