//! Members' host names under random proposals and owners' operations, and after an upgrade.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, OnceLock};

use rand_chacha::ChaCha20Rng;
use rand_core::SeedableRng;

use super::fixture::{Fixture, use_p256_ca, with_records};
use super::proposals::{apex, assert_restarts_change_nothing, code, key, zone};
use super::recover_time::{jump, recover};
use super::world::World;
use super::zones::{add_with, file};
use crate::limits::MAX_CERTIFICATE_DAYS;
use torrens_core::committee::ReplicaId;
use torrens_core::crypto::digest::Digest;
use torrens_core::crypto::ed25519::{PublicKey, SecretKey};
use torrens_machine::host::RegistryReplica;
use torrens_machine::machine::Snapshot;
use torrens_registry::ca::acme::Account;
use torrens_registry::directory::operation::{Action, Operation};
use torrens_registry::directory::rules::WITH_MEMBER_NAMES;
use torrens_registry::directory::terms::Terms;
use torrens_registry::directory::title::Title;
use torrens_registry::governance::card::{Card, Facts, MemberKeys};
use torrens_registry::governance::epochs::{CancelEpoch, EpochChange};
use torrens_registry::governance::member::{EndorsedKey, MemberChange};
use torrens_registry::governance::policy::PolicyChange;
use torrens_registry::governance::zones::RemoveZone;
use torrens_registry::governance::{self, Change, Member, Statement};
use torrens_registry::internal::member_names::{Control, Founders, MemberNamesChange, host_of};
use torrens_registry::signing::policy::Policy;
use torrens_zone::name::Name;
use torrens_zone::rdata::rdata_to_text;
use torrens_zone::rrset::Rtype;

const FOUNDERS: [&str; 4] = ["ns", "m1", "a.hosts", "m3.shop"];
/// `shop` has another use than a member's host, so it stays a title.
const RECORDS: &str = "@ NS m1\n@ NS a.hosts\n@ NS m3.shop\nm1 A 192.0.2.4\nm1 AAAA 2001:db8::4\na.hosts A 192.0.2.5\n\
                       m3.shop A 192.0.2.6\nwww.shop A 192.0.2.80\n";
const HOSTS: [&str; 12] =
    ["ns", "m1", "sub.m1", "a.hosts", "b.hosts", "m3.shop", "www.shop", "x", "y", "www.y", "wpad", "@"];
const LABELS: [&str; 6] = ["ns", "m1", "hosts", "shop", "x", "y"];
const CERTIFICATE_MS: u64 = MAX_CERTIFICATE_DAYS as u64 * 86_400_000;

fn name(host: &str) -> Name {
    Name::parse(host, Some(&zone())).unwrap()
}

fn dns(last: u8) -> SocketAddr {
    ([192, 0, 2, last], 53).into()
}

fn founders() -> Founders {
    let apis = FOUNDERS.map(|host| format!("{host}.names.example:5304"));
    Founders::new((3..).map(dns).zip(apis.iter().map(String::as_str))).unwrap()
}

#[derive(Clone, Copy, PartialEq)]
enum Founded {
    Now,
    /// The issuer's certificate has a CRL URL at the first founder's host.
    WithIssuerUrl,
    BeforeMemberNames,
}

fn start(seed: u64, founded: Founded) -> World {
    static FIXTURES: [OnceLock<Fixture>; 3] = [const { OnceLock::new() }; 3];
    let fixture = FIXTURES[founded as usize].get_or_init(|| {
        let policy = Policy { heartbeat: None, terms: Terms { notice: 0, ..Terms::FOR_EVER }, ..Policy::default() };
        with_records(RECORDS, policy, |genesis| {
            genesis.crl_urls = founders().0[..2].iter().map(|it| format!("http://{}/ca.crl", it.api)).collect();
            match founded {
                Founded::BeforeMemberNames => genesis.rules = WITH_MEMBER_NAMES - 1,
                _ => genesis.set_founders(&founders()),
            }
            if founded == Founded::WithIssuerUrl {
                use_p256_ca(genesis, &["http://ns.names.example:5304/ca-root-0.crl".into()]);
            }
        })
    });
    let mut world = World::of(fixture, seed, &[0, 1, 2, 3], fixture.public.depth);
    world.run_until_quiet();
    world
}

fn act(world: &mut World, label: &str, owner: &SecretKey, action: Action) -> Result<(), &'static str> {
    let (machine, title) = (world.replica(0).machine(), name(label));
    let valid_until = world.now().later_by(world.clocks_ahead() / 1000 + 600);
    let (sequence, previous) =
        machine.directory().title(&title).map_or((0, Digest::ZERO), |it| (it.sequence + 1, it.head));
    let zone = title.parent().unwrap();
    let operation = Operation { network: machine.network(), zone, title, sequence, previous, valid_until, action };
    code(world.order(&operation.sign(owner).to_bytes()))
}

/// Returns when consensus time has caught up, which the renewal of signatures causes.
fn skip(world: &mut World, time: u64) {
    world.skip(time);
    let now = world.now();
    world.run_until(|world| world.replica(0).machine().progress().agreed_time >= now);
}

fn served(world: &World, host: &Name, rtype: Rtype) -> Vec<String> {
    let view = world.replica(0).view();
    view.zones[&zone()]
        .rrset(host, rtype)
        .iter()
        .flat_map(|it| it.rdatas())
        .map(|it| rdata_to_text(rtype, it))
        .collect()
}

fn may_order(state: &Snapshot, link: &PublicKey, host: &Name) -> bool {
    let (account, now) = (Account::of_ed25519(link), state.progress.agreed_time);
    matches!(state.validator().check_account(&account, std::slice::from_ref(host), (now, now)), Ok((_, None)))
}

fn rename(seat: u8, host: &str) -> Change {
    let http = Some(format!("{}:53{seat}4", name(host).to_host()));
    Change::Member(MemberChange {
        http,
        peers: Some(format!("192.0.2.1:53{seat}5")),
        ..MemberChange::of(ReplicaId(seat))
    })
}

fn addresses(member: &Member) -> (Name, IpAddr) {
    let founder = || founders().0.swap_remove(member.peer_id.index());
    let api = member.http.clone().unwrap_or_else(|| founder().api);
    (host_of(&api).unwrap(), member.service.unwrap_or_else(|| founder().dns).ip())
}

fn random_change(world: &mut World, step: u8) -> Change {
    let (seat, host) = (ReplicaId(world.random(4) as u8), HOSTS[world.random(HOSTS.len() as u64) as usize]);
    let state = world.replica(0).snapshot();
    match (world.random(10), &state.epochs().transition) {
        (0..4, _) => rename(seat.0, host),
        (4, _) => Change::Member(MemberChange { dns: Some(dns(100 + step)), ..MemberChange::of(seat) }),
        (5, _) => {
            let (old, identity) =
                (state.configuration().members[seat.index()].link_key, world.fixture().identity(seat));
            let link_key = Some(EndorsedKey::new(&state.rules.network(), &identity, &old, key(100 + step).public()));
            Change::Member(MemberChange { link_key, ..MemberChange::of(seat) })
        }
        (6, _) => apex(&[&format!("{host} TXT {step}")]),
        (7, _) => Change::MemberNames(MemberNamesChange::Revoke(name(host))),
        (_, Some(transition)) => Change::CancelEpoch(CancelEpoch { transition: transition.key_entry }),
        (_, None) => {
            let [http, peers] = [6004, 6005].map(|port| format!("{}:{port}", name(host).to_host()));
            let keys = MemberKeys::generate(&mut ChaCha20Rng::seed_from_u64(step.into()));
            let card = Card::new(Facts { name: "Newcomer".into(), dns: dns(100 + step), http, peers }, &keys).unwrap();
            Change::Epoch(EpochChange { add: vec![card.to_string()], ..EpochChange::default() })
        }
    }
}

fn titles(world: &World) -> Vec<Arc<Title>> {
    world.replica(0).machine().directory().titles(&zone()).cloned().collect()
}

/// `keys` are an outsider's key and every link key so far. Returns how many members' hosts are in titles.
fn check_names(world: &World, keys: &BTreeSet<PublicKey>) -> usize {
    let state = world.replica(0).snapshot();
    let (configuration, directory) = (state.configuration(), &state.directory);
    let peers: Vec<_> = configuration.members.iter().chain(&configuration.joining).map(addresses).collect();
    let title_of = |host: &Name| directory.title_in(&zone(), host).filter(|title| title.is_held());
    for host in HOSTS.into_iter().chain(["*.hosts", "*"]).map(name) {
        let authorized: Vec<_> = keys.iter().filter(|key| may_order(&state, key, &host)).collect();
        let published = served(world, &host, Rtype::A);
        let holder = configuration.members.iter().find(|it| authorized == [&it.link_key] && addresses(it).0 == host);
        if let Some(title) = title_of(&host) {
            let own =
                title.records.at(&host).iter().filter(|(_, it)| it.rtype == Rtype::A).flat_map(|(_, it)| it.rdatas());
            assert_eq!(published, own.map(|it| rdata_to_text(Rtype::A, it)).collect::<Vec<_>>(), "{host}");
            assert!(
                authorized.is_empty() && !directory.operator_names(&zone()).has_records_within(&title.name),
                "{host}"
            );
        } else if [zone(), name("wpad")].contains(&host) {
            assert!(authorized.is_empty() && published.is_empty(), "{host}");
        } else if let Some(member) = holder {
            assert_eq!(published, [addresses(member).1.to_string()], "{host}");
            assert!(served(world, &zone(), Rtype::NS).contains(&host.to_string()), "{host}");
        } else {
            assert!(authorized.is_empty(), "{host} is certified for another key than its member's");
            let near = peers.iter().filter(|(it, _)| *it != zone() && (it.is_within(&host) || host.is_within(it)));
            // A contested host keeps the address that it had in the registry's title.
            let is_kept =
                host.is_within(&name("shop")) && published.iter().any(|it| RECORDS.contains(&format!(" {it}\n")));
            let is_members = !is_kept && configuration.members.iter().any(|it| addresses(it).0 == host);
            assert!(!is_members || near.count() > 1, "{host} is uncontested, and its member does not have it");
        }
    }
    peers.iter().filter(|(host, _)| title_of(host).is_some()).count()
}

fn run(seeds: std::ops::Range<u64>) {
    let (mut refusals, mut hand_overs, mut in_titles) = (0, 0, 0);
    for seed in seeds {
        println!("seed {seed}");
        let (mut world, outsider) = (start(seed, Founded::Now), key(1));
        let (mut keys, mut last_used) = (BTreeSet::from([outsider.public()]), BTreeMap::new());
        for step in 0..40 {
            let configuration = world.replica(0).machine().configuration().clone();
            let hosts: Vec<_> = configuration.peers().map(|member| addresses(member).0).collect();
            last_used.extend(hosts.iter().map(|host| (host.clone(), world.now().0)));
            // Half of the seeds start with a hand-over.
            let drawn = (LABELS[world.random(LABELS.len() as u64) as usize], world.random(20));
            let ((label, kind), before) =
                (if step == 0 && seed % 2 == 1 { ("shop", 1) } else { drawn }, titles(&world));
            match (kind, before.iter().find(|title| title.name == name(label))) {
                (0, _) => skip(&mut world, CERTIFICATE_MS / 2 + 60_000),
                (1..4, Some(title)) => {
                    let owner = if title.owner == outsider.public() { &outsider } else { &world.fixture().registry };
                    act(&mut world, label, owner, Action::Release).unwrap();
                    hand_overs += hosts.iter().filter(|host| host.is_within(&title.name)).count();
                }
                (1..9, None) => {
                    let result = act(&mut world, label, &outsider, Action::Register);
                    if last_used
                        .iter()
                        .any(|(it, at)| it.is_within(&name(label)) && at + CERTIFICATE_MS > world.now().0)
                    {
                        assert_eq!(result, Err("name-reserved"), "{label}");
                        refusals += 1;
                    }
                }
                _ => {
                    let change = random_change(&mut world, step);
                    if let Ok(id) = world.propose(0, change) {
                        (1..3).for_each(|member| world.act(member, governance::Action::Approve(id)).unwrap());
                    }
                    assert!(titles(&world) == before, "a proposal has changed a title");
                }
            }
            world.run_until_quiet();
            keys.extend(world.replica(0).machine().configuration().peers().map(|member| member.link_key));
            in_titles += check_names(&world, &keys);
        }
        world.assert_agreement();
    }
    assert!(refusals > 0 && hand_overs > 0 && in_titles > 0, "{refusals} {hand_overs} {in_titles}");
}

#[test]
fn a_quorum_gains_no_title_and_no_outsider_gets_a_members_name() {
    run(0..2);
}

#[test]
#[ignore = "long"]
fn the_invariants_of_members_names_hold_for_more_seeds() {
    run(2..16);
}

#[test]
fn a_former_host_is_free_only_when_no_certificate_can_refer_to_it() {
    let mut world = start(1, Founded::WithIssuerUrl);
    let urls = world.replica(0).machine().configuration().crl_urls.clone();
    world.pass(rename(2, "y"));
    assert_eq!(world.replica(0).machine().configuration().crl_urls, urls, "no needless root signing");
    world.pass(rename(0, "x"));
    world.run_until_quiet();
    assert_eq!(world.replica(0).machine().configuration().crl_urls, [&urls[1], "http://x.names.example:5304/ca.crl"]);
    assert!(!world.replica(0).snapshot().authorities().active().requests.is_empty());
    assert!(served(&world, &zone(), Rtype::SOA)[0].starts_with("m1.names.example. "));

    skip(&mut world, CERTIFICATE_MS - 3_600_000);
    world.run_until_quiet();
    jump(&mut world, CERTIFICATE_MS);
    assert_eq!(act(&mut world, "hosts", &key(1), Action::Register), Err("name-reserved"), "time is ahead");
    recover(&mut world, None);
    assert_eq!(act(&mut world, "hosts", &key(1), Action::Register), Err("name-reserved"));
    assert_eq!(served(&world, &name("a.hosts"), Rtype::A), ["192.0.2.5"]);
    // A recovery makes the current time irrevocable, which otherwise takes months of requests.
    world.skip(2 * 86_400_000);
    jump(&mut world, CERTIFICATE_MS);
    recover(&mut world, None);
    assert_eq!(act(&mut world, "hosts", &key(1), Action::Register), Ok(()));
    assert!(served(&world, &name("a.hosts"), Rtype::A).is_empty());
    assert_eq!(act(&mut world, "ns", &key(1), Action::Register), Err("name-reserved"), "the issuer refers to it");
    assert_restarts_change_nothing(&world);
}

#[test]
fn an_expired_title_gives_no_member_a_name() {
    let mut world = start(1, Founded::Now);
    let terms = Terms { term: Some(86_400), notice: 0, ..Terms::FOR_EVER };
    world.pass(Change::Policy(PolicyChange { zone: zone(), number: 0, terms, policy: None, delays: None }));
    act(&mut world, "y", &key(1), Action::Register).unwrap();
    world.run_for(60_000);
    world.pass(rename(1, "www.y"));
    skip(&mut world, CERTIFICATE_MS / 2);
    world.run_until(|world| world.replica(0).machine().directory().title(&name("y")).is_none());

    let assert_withheld = |world: &mut World, host: &str| {
        world.run_until_quiet();
        let state = world.replica(0).snapshot();
        assert!(!may_order(&state, &world.fixture().genesis.links[1], &name(host)), "{host}");
        assert!(served(world, &name(host), Rtype::A).is_empty(), "{host}");
        assert_eq!(state.member_names().unwrap().hosts[1].control, Control::Lapsed, "{host}");
        assert_eq!(code(world.propose(0, apex(&[&format!("{host} A 192.0.2.4")]))), Err("bad-proposal"), "{host}");
    };
    assert_withheld(&mut world, "www.y");
    for host in ["mail.y", "y", "www.y"] {
        world.pass(rename(1, host));
        assert_withheld(&mut world, host);
    }
    assert_eq!(act(&mut world, "y", &key(2), Action::Register), Err("name-reserved"));
    assert_restarts_change_nothing(&world);
}

#[test]
#[ignore = "long"]
fn reservations_outlast_the_removal_of_their_zone() {
    let (apex, former, lapsed) = ("other.example.", "a.other.example.", "b.other.example.");
    let add = |world: &mut World, serial, records: &str| {
        let policy = Policy { terms: Terms { notice: 0, ..Terms::FOR_EVER }, ..Policy::default() };
        let change = add_with(world, file(apex, serial, records), policy);
        world.pass(change);
        world.run_until_quiet();
    };
    let mut world = start(1, Founded::Now);
    add(&mut world, 1, "b TXT title\n");
    world.run_for(60_000);
    for (seat, host) in [(1, former), (1, "x"), (2, lapsed)] {
        world.pass(rename(seat, host));
    }
    world.pass(Change::RemoveZone(RemoveZone { apex: name(apex) }));
    world.run_until_quiet();
    assert!(!world.replica(0).machine().directory().zones().contains_key(&name(apex)));

    add(&mut world, 1000, "");
    assert_eq!(act(&mut world, former, &key(1), Action::Register), Err("name-reserved"));
    assert_eq!(act(&mut world, "c.other.example.", &key(1), Action::Register), Ok(()));
    world.run_until_quiet();
    let state = world.replica(0).snapshot();
    assert_eq!(state.member_names().unwrap().hosts[2].control, Control::Lapsed);
    assert!(!may_order(&state, &world.fixture().genesis.links[2], &name(lapsed)));
    assert_restarts_change_nothing(&world);
}

#[test]
fn further_servers_stay_while_the_ns_records_follow_the_members() {
    let mut world = start(1, Founded::Now);
    let mut servers_after = |change| {
        world.pass(change);
        world.run_until_quiet();
        BTreeSet::from_iter(served(&world, &zone(), Rtype::NS))
    };
    let set = |servers: &BTreeSet<String>| {
        let records: Vec<_> = servers.iter().map(|host| format!("@ NS {host}")).collect();
        apex(&records.iter().map(String::as_str).collect::<Vec<_>>())
    };
    let (secondary, mut host) = ("secondary.example.net.".to_owned(), name("x").to_string());
    let mut expected = servers_after(rename(1, "x"));
    expected.insert(secondary.clone());
    let only_secondary = BTreeSet::from([secondary]);
    // The state has no record of a former host outside the cluster's zones.
    for (next, is_interrupted) in [("a.example.org.", false), ("b.example.org.", true), ("y.names.example.", true)] {
        if is_interrupted {
            assert_eq!(servers_after(set(&only_secondary)), only_secondary);
        }
        assert_eq!(servers_after(set(&expected)), expected);
        assert!(expected.remove(&std::mem::replace(&mut host, next.into())) && expected.insert(next.into()));
        assert_eq!(servers_after(rename(1, next)), expected);
    }
    servers_after(set(&only_secondary));
    let followed = servers_after(Change::MemberNames(MemberNamesChange::FollowNameServers(zone())));
    assert!(followed.is_superset(&only_secondary) && followed.contains(&host), "{followed:?}");
    assert_restarts_change_nothing(&world);
}

#[test]
fn no_outsider_gets_the_host_of_a_peer_address() {
    let mut world = start(1, Founded::Now);
    let dial_at = |host: &str| {
        let peers = Some(format!("{host}.names.example:5305"));
        Change::Member(MemberChange { peers, ..MemberChange::of(ReplicaId(1)) })
    };
    world.pass(dial_at("x"));
    assert_eq!(act(&mut world, "x", &key(1), Action::Register), Err("name-reserved"));
    assert!(!may_order(&world.replica(0).snapshot(), &world.fixture().genesis.links[1], &name("x")));
    world.pass(apex(&["x A 192.0.2.44"]));
    world.run_until_quiet();
    assert_eq!(served(&world, &name("x"), Rtype::A), ["192.0.2.44"]);

    let id = world.propose(0, dial_at("y")).unwrap();
    act(&mut world, "y", &key(1), Action::Register).unwrap();
    assert_eq!(code(world.act(1, governance::Action::Approve(id))), Err("bad-proposal"));
}

#[test]
fn an_upgrade_changes_no_record_until_the_owner_hands_its_title_over() {
    let mut world = start(1, Founded::BeforeMemberNames);
    world.pass(Change::Member(MemberChange { dns: Some(dns(44)), ..MemberChange::of(ReplicaId(0)) }));
    world.pass(rename(2, "x"));
    let records = |world: &World| (titles(world), world.replica(0).machine().directory().operator_records(&zone()));
    let before = records(&world);
    world.upgrade_to_newest();
    for member in [0, 1] {
        assert!(world.replica(0).machine().directory().member_hosts().founders.is_empty());
        world.replica_mut(member).make_statement(Statement::Founders(founders())).unwrap();
        world.input(ReplicaId(member), |_| Vec::new());
        world.run_until_quiet();
    }
    world.pass(Change::Member(MemberChange { name: Some("Renamed".into()), ..MemberChange::of(ReplicaId(3)) }));
    assert!(records(&world) == before);
    assert_eq!(act(&mut world, "x", &key(1), Action::Register), Err("name-reserved"));

    let Fixture { registry, genesis, .. } = world.fixture();
    for (label, link, address) in [("ns", genesis.links[0], "192.0.2.44"), ("m1", genesis.links[1], "192.0.2.4")] {
        assert!(!may_order(&world.replica(0).snapshot(), &link, &name(label)));
        act(&mut world, label, registry, Action::Release).unwrap();
        world.run_until_quiet();
        assert!(may_order(&world.replica(0).snapshot(), &link, &name(label)));
        assert_eq!(served(&world, &name(label), Rtype::A), [address]);
    }
    assert_eq!(served(&world, &name("m1"), Rtype::AAAA), ["2001:db8::4"]);

    world.pass(rename(1, "y"));
    world.run_until_quiet();
    assert!(served(&world, &zone(), Rtype::NS).contains(&name("m1").to_string()), "the NS records count as chosen");
    assert_eq!(world.replica(0).machine().configuration().crl_urls, genesis.crl_urls);
    world.pass(Change::MemberNames(MemberNamesChange::FollowNameServers(zone())));
    world.run_until_quiet();
    assert_eq!(served(&world, &zone(), Rtype::NS), ["x", "y", "m3.shop", "ns"].map(|host| name(host).to_string()));
    assert_eq!(served(&world, &name("x"), Rtype::A), ["192.0.2.5"], "a name server needs an address");
    world.pass(apex(&["@ NS ns"]));
    world.pass(rename(3, "b.x"));
    world.run_until_quiet();
    assert_eq!(served(&world, &zone(), Rtype::NS), [name("ns").to_string()]);
    assert_restarts_change_nothing(&world);
}

#[test]
fn an_upgrade_reserves_earlier_hosts_and_gives_no_member_a_secondarys_name() {
    let mut world = start(1, Founded::BeforeMemberNames);
    let Fixture { registry, genesis, .. } = world.fixture();
    world.pass(apex(&["@ NS ns", "@ NS x", "x A 192.0.2.99"]));
    world.pass(rename(1, "x"));
    world.pass(Change::Member(MemberChange { dns: Some(dns(44)), ..MemberChange::of(ReplicaId(1)) }));
    act(&mut world, "m1", registry, Action::Release).unwrap();
    world.upgrade_to_newest();
    assert_eq!(act(&mut world, "m1", &key(1), Action::Register), Err("name-reserved"), "a CRL URL names it");
    assert!(!may_order(&world.replica(0).snapshot(), &genesis.links[1], &name("x")));
    world.pass(apex(&["x A 192.0.2.44"]));
    assert!(may_order(&world.replica(0).snapshot(), &genesis.links[1], &name("x")));
}
