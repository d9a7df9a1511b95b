//! Which of a member's HTTPS consents follow it to a new link key.

use super::proposals::{assert_restarts_change_nothing, code, key, upgraded, zone};
use super::world::World;
use torrens_core::committee::ReplicaId;
use torrens_core::crypto::digest::Digest;
use torrens_core::crypto::ed25519::{PublicKey, SecretKey};
use torrens_machine::host::RegistryReplica;
use torrens_registry::ca::acme::{Account, consent};
use torrens_registry::directory::operation::{Action, Operation, RecordChange};
use torrens_registry::directory::protection::{KeySet, Protection};
use torrens_registry::governance::Change;
use torrens_registry::governance::member::{EndorsedKey, MemberChange};
use torrens_zone::master::parse_records;
use torrens_zone::name::Name;
use torrens_zone::rrset::Rtype;

const MEMBER: ReplicaId = ReplicaId(3);

fn name(label: &str) -> Name {
    Name::parse(label, Some(&zone())).unwrap()
}

fn act(world: &mut World, label: &str, owner: &SecretKey, action: Action) {
    let (machine, title, valid_until) = (world.replica(0).machine(), name(label), world.now().later_by(600));
    let (sequence, previous) =
        machine.directory().title(&title).map_or((0, Digest::ZERO), |it| (it.sequence + 1, it.head));
    let operation =
        Operation { network: machine.network(), zone: zone(), title, sequence, previous, valid_until, action };
    world.order(&operation.sign(owner).to_bytes()).unwrap();
}

/// Registers a title whose owner authorizes the account of `link` for it and its subdomains.
fn authorize(world: &mut World, label: &str, owner: &SecretKey, link: &PublicKey) {
    let text = consent::text(&zone(), &Account::of_ed25519(link).uri(&zone()));
    let (name, rrset) =
        parse_records(&[format!("_validation-persist TXT \"{text}\"")], &name(label), 300).unwrap().remove(0);
    act(world, label, owner, Action::Register);
    act(world, label, owner, Action::Set { changes: vec![RecordChange::Put { name, rrset }] });
}

fn protect(world: &mut World, label: &str, owner: &SecretKey) {
    let protection = Protection { recovery: Some(KeySet::one(key(99).public())), ..Protection::none(owner.public()) };
    act(world, label, owner, Action::Protect { protection: Box::new(protection) });
}

fn link_key(world: &World, new: PublicKey) -> Change {
    let (fixture, old) = (world.fixture(), world.replica(0).machine().configuration().members[MEMBER.index()].link_key);
    let link_key = Some(EndorsedKey::new(&fixture.genesis.network(), &fixture.identity(MEMBER), &old, new));
    Change::Member(MemberChange { link_key, ..MemberChange::of(MEMBER) })
}

fn may_order(world: &World, link: &PublicKey, label: &str) -> bool {
    let (snapshot, now) = (world.replica(0).snapshot(), world.now());
    snapshot.validator().check_account(&Account::of_ed25519(link), &[name(label)], (now, now)).unwrap().1.is_none()
}

#[test]
fn only_the_registrys_consent_to_that_member_and_name_is_carried() {
    let mut world = upgraded(1);
    let (registry, first) = (&world.fixture().registry, world.fixture().genesis.links[MEMBER.index()]);
    let [second, third, foreign] = [70, 71, 72].map(|seed| key(seed).public());
    for label in ["kept", "protected", "protected-later", "withdrawn"] {
        authorize(&mut world, label, registry, &first);
    }
    authorize(&mut world, "owned", &key(1), &first);
    authorize(&mut world, "foreign", registry, &foreign);
    protect(&mut world, "protected", registry);
    let theft = link_key(&world, foreign);
    assert_eq!(code(world.propose(0, theft)), Err("bad-proposal"));
    for new in [second, third] {
        let change = link_key(&world, new);
        world.pass(change);
    }
    assert!(["protected-later", "withdrawn"].iter().all(|label| may_order(&world, &third, label)));
    protect(&mut world, "protected-later", registry);
    let changes = vec![RecordChange::Delete { name: name("_validation-persist.withdrawn"), rtype: Rtype::TXT }];
    act(&mut world, "withdrawn", registry, Action::Set { changes });
    authorize(&mut world, "late", registry, &first);

    let other_member = world.fixture().genesis.links[0];
    assert_eq!(
        [first, second, third, other_member].map(|link| may_order(&world, &link, "kept")),
        [false, false, true, false]
    );
    for label in ["sub.kept", "*.kept", "protected", "protected-later", "withdrawn", "owned", "foreign", "late"] {
        assert!(!may_order(&world, &third, label), "{label}");
    }
    let snapshot = world.replica(0).snapshot();
    assert!(snapshot.carried_consents(MEMBER).into_keys().eq([name("kept")]));
    assert_eq!(["owned", "foreign"].map(|label| snapshot.had_consent(MEMBER, &name(label))), [true, false]);
    assert_restarts_change_nothing(&world);
}
