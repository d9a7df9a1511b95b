//! Operators change a running cluster by proposals.

use super::fixture::Owner;
use super::reload::Disk;
use super::world::World;
use torrens_core::committee::ReplicaId;
use torrens_core::crypto::ed25519::SecretKey;
use torrens_core::rows::Table;
use torrens_driver::FarBehind;
use torrens_machine::fixture::certificate_for;
use torrens_machine::host::RegistryReplica;
use torrens_machine::machine::Machine;
use torrens_registry::directory::operation::{self, SignedOperation};
use torrens_registry::directory::quota::Quota;
use torrens_registry::directory::quota::change::{SignedChange, ZoneChange};
use torrens_registry::directory::rules::{Approval, NEWEST, Upgrade};
use torrens_registry::directory::terms::change::{ApprovedTerms, TermsApproval, TermsChange};
use torrens_registry::directory::terms::{OpenTo, Terms};
use torrens_registry::governance::apex::{ApexChange, Edit};
use torrens_registry::governance::approval_key::ApprovalKeyChange;
use torrens_registry::governance::crl_urls::CrlUrlsChange;
use torrens_registry::governance::policy::PolicyChange;
use torrens_registry::governance::registry_key::RegistryKeyChange;
use torrens_registry::governance::reserved_names::ReservedNamesChange;
use torrens_registry::governance::upgrade::UpgradeChange;
use torrens_registry::governance::zones::AddZone;
use torrens_registry::governance::{Action, CONFIGURATION_ROW, Change, Configuration, HISTORY_PREFIX, Status};
use torrens_registry::internal::Note;
use torrens_registry::protocol::refusal::AdmissionError;
use torrens_registry::signing::policy::Policy;
use torrens_state::message::PeerMessage;
use torrens_store::memory::MemoryStore;
use torrens_zone::master::{parse_records, parse_zone};
use torrens_zone::name::Name;
use torrens_zone::rrset::Rtype;

const ALL: [u8; 4] = [0, 1, 2, 3];

pub(super) fn zone() -> Name {
    Name::parse("names.example.", None).unwrap()
}

pub(super) fn key(seed: u8) -> SecretKey {
    SecretKey::from_seed(&[seed; 32])
}

pub(super) fn apex(lines: &[&str]) -> Change {
    let lines: Vec<String> = lines.iter().map(|line| (*line).into()).collect();
    let rrsets = parse_records(&lines, &zone(), 300).unwrap().into_iter();
    Change::Apex(ApexChange { zone: zone(), edits: rrsets.map(|(name, rrset)| Edit::Replace(name, rrset)).collect() })
}

fn reserve(label: &str) -> Change {
    Change::ReservedNames(ReservedNamesChange { zone: zone(), add: [label.into()].into(), remove: [].into() })
}

pub(super) fn approval_key(member: u8, seed: u8, is_recovery: bool) -> Change {
    Change::ApprovalKey(ApprovalKeyChange { member: ReplicaId(member), key: key(seed).public(), is_recovery })
}

pub(super) fn upgraded(seed: u64) -> World {
    let mut world = World::of_version_14(seed, &ALL);
    world.run_until_quiet();
    world.upgrade_to_newest();
    world
}

fn is_signed(world: &World, replica: u8, owner: &str, rtype: Rtype) -> bool {
    let (view, owner) = (world.replica(replica).view(), Name::parse(owner, Some(&zone())).unwrap());
    view.zones[&zone()].rrset(&owner, rtype).is_some_and(|rrset| rrset.rrsig().is_some())
}

/// Registers a name, with the signatures of `cosigners` too.
fn register(world: &mut World, label: &str, cosigners: &[&SecretKey]) -> Result<Owner, &'static str> {
    let mut owner = Owner::new(label).until(world.now().later_by(600));
    let bytes = owner.act_in(world.fixture().genesis.network(), operation::Action::Register);
    let operation = SignedOperation::from_bytes(&bytes).unwrap().operation;
    let signed = operation.sign_by_all(&[&[owner.key()], cosigners].concat()).unwrap();
    code(world.order(&signed.to_bytes())).map(|()| owner)
}

pub(super) fn code<T>(result: Result<T, AdmissionError>) -> Result<(), &'static str> {
    result.map(drop).map_err(|error| error.code())
}

/// A machine that is loaded from disk before each commit of replica 0 writes the same rows as one that keeps running.
pub(super) fn assert_restarts_change_nothing(world: &World) {
    let genesis = &world.fixture().genesis;
    let (mut steady, rows) = Machine::genesis(genesis).unwrap();
    let mut disk = Disk(MemoryStore::create(genesis.network(), &[]));
    disk.write(&rows);
    for commit in world.replica(0).host().commits() {
        let mut restarted = disk.load(genesis);
        assert!(restarted.directory() == steady.directory(), "height {}", commit.height);
        assert_eq!((restarted.next_due(), restarted.configuration()), (steady.next_due(), steady.configuration()));
        let rows = steady.execute(commit).rows;
        assert!(restarted.execute(commit).rows == rows, "height {}", commit.height);
        disk.write(&rows);
    }
}

#[test]
fn a_new_cluster_reserves_names_and_changes_its_apex_with_one_replica_down() {
    let mut world = World::new(1, &[0, 1, 2]);
    world.run_until_quiet();
    assert_eq!(register(&mut world, "wpad", &[]).err(), Some("name-reserved"));
    let registry = &world.fixture().registry;
    register(&mut world, "wpad", &[registry]).unwrap();

    let refusal = world.propose(0, apex(&["www A 192.0.2.9"])).unwrap_err();
    assert_eq!(refusal.code(), "bad-proposal");
    assert!(refusal.to_string().contains("belongs to the title www.names.example."), "{refusal}");
    world.pass(apex(&["_mta-sts TXT v=STSv1", "_dmarc TXT v=DMARC1", "@ NS ns3", "ns3 A 192.0.2.55"]));
    assert_eq!(register(&mut world, "ns3", &[registry]).err(), Some("name-reserved"));
    world.start(3);
    world.run_until_quiet();
    world.assert_agreement();
    for (owner, rtype) in
        [("_mta-sts", Rtype::TXT), ("_mta-sts", Rtype::NSEC), ("_dmarc", Rtype::TXT), ("ns3", Rtype::A)]
    {
        assert!(is_signed(&world, 3, owner, rtype), "{owner} {rtype}");
    }
    assert!(!is_signed(&world, 3, "_dmarc", Rtype::KEY));
    assert_eq!(world.rows(3, Table::History, HISTORY_PREFIX).len(), 1);
    assert_eq!(world.faults, []);
    assert_restarts_change_nothing(&world);
}

#[test]
fn an_upgraded_cluster_gets_a_provable_configuration_and_reserves_nothing() {
    let mut world = World::of_version_14(2, &ALL);
    world.run_until_quiet();
    assert_eq!(code(world.propose(0, reserve("wpad"))), Err("later-rules"));
    assert!(world.rows(0, Table::Meta, CONFIGURATION_ROW).is_empty());
    world.upgrade_to_newest();

    let row = world.rows(0, Table::Meta, CONFIGURATION_ROW).remove(0).1;
    let (signed, proofs) = world.replica(0).prove(&[(Table::Meta, CONFIGURATION_ROW.to_vec())]).unwrap();
    assert!(proofs[0].shows(&signed.head.root, Table::Meta, CONFIGURATION_ROW, Some(&row)));
    let configuration = Configuration::from_row(&row).unwrap();
    let dnskeys = world.replica(0).view().zones[&zone()].rrset(&zone(), Rtype::DNSKEY).unwrap().rrset();
    assert_eq!((configuration.revision, &configuration.zones[&zone()].dnskeys[..]), (1, dnskeys.rdatas()));

    let mut owner = register(&mut world, "wpad", &[]).unwrap();
    world.pass(reserve("wpad"));
    world.pass(reserve("isatap"));
    assert_eq!(register(&mut world, "isatap", &[]).err(), Some("name-reserved"));
    world.order(&owner.act_in(signed.head.network, operation::Action::Notarise { digest: [1; 32] })).unwrap();
}

#[test]
#[ignore = "long"]
fn a_change_that_affects_owners_waits_and_is_checked_again() {
    let mut world = upgraded(3);
    let caa = "@ CAA 0 issue \"ca.example\"";
    let id = world.approve_by_quorum(apex(&[caa, "@ MX 10 mail", "mail A 192.0.2.25"]));
    let record = world.record(id);
    assert_eq!((record.status, record.due), (Status::Waiting, record.since.later_by(7 * 86_400)));
    register(&mut world, "mail", &[]).unwrap();
    world.skip_notice(id);
    let record = world.record(id);
    assert_eq!(record.status, Status::Failed);
    assert!(record.failure.unwrap().contains("belongs to the title mail.names.example."));
    world.run_until_quiet();
    assert!(!is_signed(&world, 1, "@", Rtype(257)));

    let id = world.approve_by_quorum(apex(&[caa]));
    world.run_until_quiet();
    assert!(!is_signed(&world, 1, "@", Rtype(257)));
    world.crash(1, 1, Some(50));
    world.skip_notice(id);
    world.run_until_quiet();
    world.assert_agreement();
    assert!(is_signed(&world, 1, "@", Rtype(257)));
    assert_restarts_change_nothing(&world);
}

#[test]
fn an_offline_key_replaces_the_block_key_in_every_kind_of_approval() {
    let mut world = upgraded(4);
    let open = world.propose(0, apex(&["@ TXT x"])).unwrap();
    world.act(2, Action::Approve(open)).unwrap();
    world.propose(2, approval_key(2, 50, false)).unwrap();
    world.order(&Note::KeyProof { made: world.now() }.sign(&key(50)).to_bytes()).unwrap();
    assert_eq!(world.record(open).approvals.len(), 1, "the old key's approval is discarded");
    world.crash(1, 0, Some(50));
    world.run_until_quiet();
    assert_eq!(code(world.propose(2, approval_key(2, 51, false))), Err("bad-approval"));
    assert_eq!(code(world.propose(1, approval_key(1, 50, false))), Err("bad-proposal"));

    let (fixture, from) = (world.fixture(), world.now().later_by(30 * 86_400));
    let network = fixture.genesis.network();
    let terms = TermsChange { zone: zone(), number: 0, from, terms: Terms::FOR_EVER, policy: None, delays: None };
    let quota = ZoneChange { zone: zone(), number: 0, from, quota: Quota::MANAGED };
    for (third, expected) in [(fixture.identity(ReplicaId(2)), Err("bad-approval")), (key(50), Ok(()))] {
        assert_eq!(code(world.act_with(2, &third, Action::Approve(open))), expected);
        let keys = [fixture.identity(ReplicaId(0)), fixture.identity(ReplicaId(1)), third];
        let members = [0, 1, 2].map(|id| (ReplicaId(id), &keys[usize::from(id)]));
        let approvals = members.map(|(id, key)| TermsApproval::new(&network, terms.clone(), id, key));
        assert_eq!(code(world.order(&ApprovedTerms::new(&approvals).unwrap().to_bytes())), expected);
        let approvals = members.map(|(id, key)| quota.clone().approve(&network, id, key));
        assert_eq!(code(world.order(&SignedChange::approved(&approvals).unwrap().to_bytes())), expected);
        let upgrade = Upgrade::new(&members.map(|(id, key)| Approval::new(&network, NEWEST + 1, id, key))).unwrap();
        let read = world.replica(0).machine().rules().read(&upgrade.to_bytes()).unwrap();
        assert_eq!(read.map(drop).map_err(|error| error.code()), expected);
    }

    // A correct replica may forward an approval that was valid before the key changed.
    let outdated = [0, 1, 2]
        .map(|id| TermsApproval::new(&network, terms.clone(), ReplicaId(id), &fixture.identity(ReplicaId(id))));
    world.receive(0, 1, PeerMessage::Operation(ApprovedTerms::new(&outdated).unwrap().to_bytes()));
    assert_eq!(world.faults, []);

    let recovery = world.propose(0, approval_key(2, 52, true)).unwrap();
    for member in [1, 3] {
        world.act(member, Action::Approve(recovery)).unwrap();
    }
    assert_eq!(code(world.act_with(2, &key(50), Action::Withdraw(open))), Err("bad-approval"));
    world.act_with(2, &key(52), Action::Approve(open)).unwrap();
}

#[test]
fn a_request_that_a_key_change_overtakes_leaves_the_pool() {
    let mut world = upgraded(5);
    let (network, member) = (world.fixture().genesis.network(), ReplicaId(3));
    world.propose(3, approval_key(3, 49, false)).unwrap();
    // Either request invalidates the key of the other.
    let previous = world.fixture().identity(member);
    let mut sign = |seed, signer: &SecretKey| {
        let proposal = Box::new(world.proposal(3, approval_key(3, seed, false)));
        Action::Propose(proposal).sign(&network, member, signer).to_bytes()
    };
    for bytes in [sign(50, &previous), sign(51, &key(49))] {
        world.submit(1, 0, &bytes);
    }
    world.run_until_quiet();
    world.assert_agreement();
    assert_eq!((world.refused, world.replica(0).machine().governance().records().count()), (0, 2));
}

#[test]
fn the_registry_key_and_crl_urls_change_and_titles_keep_their_owners() {
    let mut world = upgraded(6);
    let (fixture, url) = (world.fixture(), "http://new.example/ca.crl");
    let titles = |world: &World| world.rows(0, Table::Title, &[]);
    let before = titles(&world);
    world.pass(Change::RegistryKey(RegistryKeyChange::new(&fixture.genesis.network(), &key(60))));
    world.pass(Change::CrlUrls(CrlUrlsChange { urls: vec![url.into()] }));
    world.pass(reserve("vip"));
    world.run_until_quiet();
    assert_eq!(titles(&world), before);
    assert_eq!(register(&mut world, "vip", &[&fixture.registry]).err(), Some("name-reserved"));
    register(&mut world, "vip", &[&key(60)]).unwrap();

    let mut alice = register(&mut world, "alice", &[]).unwrap();
    let operation::Action::IssueCertificate { public_key, names } = certificate_for(alice.title.clone()) else {
        unreachable!("it asks for a certificate")
    };
    let long_lived = operation::Action::IssueCertificateFor { public_key, names, days: 30 };
    world.order(&alice.act_in(fixture.genesis.network(), long_lived)).unwrap();
    world.run_until_quiet();
    let snapshot = world.replica(2).snapshot();
    let certificate = snapshot.certificates.issued(snapshot.progress.position).unwrap();
    let contains = |url: &str| certificate.windows(url.len()).any(|window| window == url.as_bytes());
    assert!(contains(url) && !contains(&fixture.genesis.crl_urls[0]));
    assert_restarts_change_nothing(&world);
}

#[test]
fn taking_over_a_service_label_needs_notice_once_the_registry_key_has_changed() {
    let mut world = World::new(8, &ALL);
    world.run_until_quiet();
    let (network, founding) = (world.fixture().genesis.network(), &world.fixture().registry);
    // Changing the key back must not avoid the notice period.
    for key in [&key(60), founding] {
        world.pass(Change::RegistryKey(RegistryKeyChange::new(&network, key)));
        let id = world.approve_by_quorum(apex(&["_dmarc TXT v=DMARC1"]));
        assert_eq!((world.record(id).status, world.record(id).notice), (Status::Waiting, 7 * 86_400));
        (0..3).for_each(|member| world.act(member, Action::Withdraw(id)).unwrap());
    }
    world.pass(apex(&["_dmarc TXT v=DMARC1"]));
    let id = world.approve_by_quorum(apex(&["_dmarc TXT again"]));
    assert_eq!(world.record(id).status, Status::Applied, "the label is no longer a title");
}

#[test]
fn service_labels_can_change_in_a_zone_that_was_added_under_a_later_registry_key() {
    let mut world = upgraded(9);
    world.pass(Change::RegistryKey(RegistryKeyChange::new(&world.fixture().genesis.network(), &key(60))));
    let text =
        "$ORIGIN other.example.\n$TTL 300\n@ SOA ns h 1 3600 600 86400 60\n@ NS ns\nns A 192.0.2.3\n_dmarc TXT old\n";
    let file = parse_zone(text, "zone", None, &mut |_| Err("no includes".into())).unwrap();
    world.pass(Change::AddZone(Box::new(AddZone::new(file, Policy::default(), ReplicaId(0)).0)));
    world.run_until_quiet();
    let zone = Name::parse("other.example.", None).unwrap();
    let (name, rrset) = parse_records(&["_dmarc TXT new".to_owned()], &zone, 300).unwrap().remove(0);
    world.pass(Change::Apex(ApexChange { zone, edits: vec![Edit::Replace(name.clone(), rrset)] }));
    assert!(world.replica(0).machine().directory().title(&name).is_none());
}

#[test]
fn only_the_registry_can_register_the_mail_host_of_the_apex() {
    let mut world = upgraded(10);
    world.pass(apex(&["@ MX 10 in.post"]));
    assert_eq!(register(&mut world, "post", &[]).err(), Some("name-reserved"));
    let registry = &world.fixture().registry;
    register(&mut world, "post", &[registry]).unwrap();
}

#[test]
fn policy_changes_and_upgrades_are_proposals_too() {
    let mut world = World::of_version_14(7, &[]);
    world.known_rules = [NEWEST + 1; 4];
    ALL.into_iter().for_each(|id| world.start(id));
    world.run_until_quiet();
    world.upgrade_to_newest();
    let terms = Terms { open_to: OpenTo::Invited, ..Terms::FOR_EVER };
    let policy = Change::Policy(PolicyChange { zone: zone(), number: 0, terms, policy: None, delays: None });
    let id = world.pass(policy.clone());
    let (approved, directory) = (world.record(id).since, world.replica(1).snapshot().directory);
    let announced: Vec<_> = directory.terms().zone(&zone()).unwrap().announced(approved).copied().collect();
    assert_eq!(announced, [(approved.later_by(7 * 86_400), terms)]);
    assert_eq!(code(world.propose(0, policy)), Err("bad-proposal"));

    assert_eq!(code(world.propose(0, Change::Upgrade(UpgradeChange { version: NEWEST }))), Err("bad-proposal"));
    world.pass(Change::Upgrade(UpgradeChange { version: NEWEST + 1 }));
    assert_eq!(ALL.map(|id| world.replica(id).machine().rules().in_force()), [NEWEST + 1; 4]);
}

#[test]
#[ignore = "long"]
fn a_replica_that_syncs_its_state_knows_proposals_and_keys() {
    // With some seeds the missing blocks arrive first, and no state sync is needed.
    let has_synced = |seed| {
        let mut world = World::of_version_14(seed, &ALL);
        world.far_behind = FarBehind { rounds: 1 << 40, operations: 3, rows_per_operation: u64::MAX };
        world.run_until_quiet();
        world.remove(3);
        world.upgrade_to_newest();
        world.pass(apex(&["_dmarc TXT v=DMARC1"]));
        world.pass(reserve("wpad"));
        world.propose(3, approval_key(3, 50, false)).unwrap();
        let open = world.propose(0, apex(&["@ MX 10 mail"])).unwrap();
        world.run_for(61_000);
        world.act(1, Action::Approve(open)).unwrap();
        world.run_until_quiet();
        world.start(3);
        world.run_for(30_000);
        world.act_with(3, &key(50), Action::Approve(open)).unwrap();
        assert_eq!(register(&mut world, "wpad", &[]).err(), Some("name-reserved"));
        world.run_until_quiet();
        world.assert_agreement();
        assert!(is_signed(&world, 3, "@", Rtype::MX) && is_signed(&world, 3, "_dmarc", Rtype::TXT));
        assert!(world.state_rows(0) == world.state_rows(3), "seed {seed}");
        world.state_syncs() > 0
    };
    assert!((0..10).any(has_synced));
}
