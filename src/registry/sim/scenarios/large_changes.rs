//! Counts the rounds and the writes that changes of every size need. Run with `--nocapture` to see the figures.

mod interruptions;
mod slow_links;

use std::ops::Range;
use std::sync::Arc;

use super::fixture::{with_genesis, with_records};
use super::key_rings::{assert_reloads, assert_reloads_every, verify};
use super::world::World;
use crate::limits::{BULK_INTERVAL_MS, BULK_SIGNATURES, ECDSA_BULK_SIGNATURES};
use torrens_core::committee::ReplicaId;
use torrens_core::crypto::digest::Digest;
use torrens_core::crypto::ed25519::SecretKey;
use torrens_core::rows::Table;
use torrens_machine::host::RegistryReplica;
use torrens_machine::machine::Snapshot;
use torrens_registry::directory::operation::{Action, Operation, RecordChange, SignedOperation};
use torrens_registry::directory::quota::Quota;
use torrens_registry::directory::rules::{Approval, NEWEST, Upgrade, WITH_SIGNING_WINDOW, WITH_SPLIT_PLANS};
use torrens_registry::governance::Change;
use torrens_registry::governance::zones::AddZone;
use torrens_registry::protocol::rank::{rank, turn_of};
use torrens_registry::signing::keyring::Algorithm::{self, EcdsaP256Sha256, Ed25519};
use torrens_registry::signing::policy::Policy;
use torrens_zone::master::{parse_records, parse_zone};
use torrens_zone::name::Name;
use torrens_zone::signed::{Denial, SignedZone};

const ZONE: &str = "$ORIGIN other.example.\n$TTL 300\n@ SOA ns h 1 3600 600 86400 60\n@ NS ns\nns A 192.0.2.3\n";
/// About what `torrens title set` puts in each operation of an import.
const HOSTS_PER_OPERATION: usize = 850;

struct Cluster {
    world: World,
    apex: Name,
    key: SecretKey,
    titles: usize,
}

/// The owner of one title.
struct Client {
    title: Name,
    sequence: u64,
    last: Digest,
}

impl Cluster {
    fn new(algorithm: Algorithm) -> Self {
        Self::with(NEWEST, algorithm, Denial::Nsec)
    }

    fn with(rules: u16, algorithm: Algorithm, denial: Denial) -> Self {
        let policy = Policy { heartbeat: None, titles_per_hour: 1_000_000, ..Policy::default() };
        let fixture = &*Box::leak(Box::new(with_genesis(policy, |genesis| genesis.rules = rules)));
        let mut world = World::of(fixture, 1, &[0, 1, 2, 3], fixture.public.depth);
        world.run_until_quiet();
        let mut file = parse_zone(ZONE, "test.zone", None, &mut |_| Err("no includes".into())).unwrap();
        let apex = file.apex.clone();
        for rrset in [algorithm.to_rrset(), denial.to_rrset(), Quota::MANAGED.to_rrset()] {
            file.records.insert((apex.clone(), rrset.rtype), rrset);
        }
        world.pass(Change::AddZone(Box::new(AddZone::new(file, policy, ReplicaId(0)).0)));
        world.run_until(|world| world.replica(0).view().zones.contains_key(&apex));
        world.run_until_quiet();
        Self { world, apex, key: SecretKey::from_seed(&[7; 32]), titles: 0 }
    }

    fn round(&self) -> u64 {
        self.world.replica(0).round()
    }

    fn pending(&self) -> usize {
        self.world.replica(0).machine().scheduler().pending()
    }

    fn zone(&self) -> Arc<SignedZone> {
        Arc::clone(&self.world.replica(0).view().zones[&self.apex])
    }

    fn register(&mut self, count: usize) -> Vec<Client> {
        let mut clients = Vec::new();
        for _ in 0..count {
            self.titles += 1;
            let title = self.apex.child(format!("owner{}", self.titles).as_bytes()).unwrap();
            let mut client = Client { title, sequence: 0, last: Digest::ZERO };
            self.submit(&mut client, Action::Register);
            clients.push(client);
        }
        self.world.run_until_quiet();
        clients
    }

    /// Sends an operation to its first running proposer, over a link like those between the replicas.
    fn submit(&mut self, client: &mut Client, action: Action) {
        let operation = Operation {
            network: self.world.fixture().public.network,
            zone: client.title.parent().unwrap(),
            title: client.title.clone(),
            sequence: client.sequence,
            previous: client.last,
            valid_until: self.world.now().later_by(600),
            action,
        };
        let bytes = operation.sign(&self.key).to_bytes();
        (client.sequence, client.last) = (client.sequence + 1, SignedOperation::digest_of_bytes(&bytes));
        let committee = &self.world.fixture().genesis.committee;
        let running = committee.ids().filter(|id| self.world.is_running(id.0));
        let proposer = running.min_by_key(|id| rank(committee, &turn_of(&client.title), *id)).unwrap();
        let delay = 1 + self.world.random(10);
        self.world.submit(delay, proposer.0, &bytes);
    }

    /// Gives these hosts a new address.
    fn set(&mut self, client: &mut Client, hosts: Range<usize>) {
        let lines: Vec<String> = hosts.map(|host| format!("h{host:05} A 192.0.2.{}", client.sequence)).collect();
        let rrsets = parse_records(&lines, &client.title, 300).unwrap().into_iter();
        let changes = rrsets.map(|(name, rrset)| RecordChange::Put { name, rrset }).collect();
        self.submit(client, Action::Set { changes });
    }

    fn await_ordered(&mut self, client: &Client) {
        self.world.run_until(|world| world.replica(0).machine().knows(&client.last));
        assert!(self.world.replica(0).machine().accepted(&client.last));
    }

    fn await_served(&mut self, client: &Client) {
        self.await_ordered(client);
        self.world.run_until(|world| {
            let is_throttled =
                world.replica(0).work().iter().any(|work| work.idle_bytes > crate::limits::MAX_IDLE_BYTES);
            assert!(!is_throttled, "a correct member is throttled");
            client.is_served(&world.replica(0).snapshot())
        });
    }

    /// Adds hosts to a title as `torrens title set` does. Returns the rounds until all are served.
    fn import(&mut self, client: &mut Client, hosts: usize) -> u64 {
        let (start, names) = (self.round(), self.zone().len());
        for first in (0..hosts).step_by(HOSTS_PER_OPERATION) {
            self.set(client, first..hosts.min(first + HOSTS_PER_OPERATION));
            self.await_ordered(client);
            let position = self.world.replica(0).machine().progress().position;
            self.world.run_until(|world| {
                world.replica(0).snapshot().unshown[&self.apex].get(&client.title).is_none_or(|it| *it >= position)
            });
        }
        self.await_served(client);
        let rounds = self.round() - start;
        self.world.run_until_quiet();
        assert!(self.zone().len() >= names + hosts);
        rounds
    }

    /// Imports each number of hosts within its bound on the rounds.
    fn sweep(mut self, bounds: &[(usize, u64)]) {
        let mut clients = self.register(bounds.len());
        let sizes = bounds.iter().zip(&mut clients);
        let rounds: Vec<_> = sizes.map(|(&(hosts, _), client)| (hosts, self.import(client, hosts))).collect();
        println!("hosts and rounds: {rounds:?}");
        assert!(rounds.iter().zip(bounds).all(|(measured, bound)| measured <= bound), "{rounds:?}");
        self.finish();
    }

    /// Lets each client send an update whenever its last one is served. Returns the rounds, and one replica's writes,
    /// for each of the next `updates`.
    fn load(&mut self, clients: &mut [Client], updates: usize) -> (f64, f64) {
        let (round, writes, mut served) = (self.round(), self.world.writes, 0);
        let deadline = self.world.now().later_by(60);
        while served < updates {
            assert!(self.world.now() < deadline, "{served} updates were served");
            self.world.run_for(2);
            let snapshot = self.world.replica(0).snapshot();
            for client in clients.iter_mut().filter(|client| client.is_served(&snapshot)) {
                self.set(client, 0..1);
                served += 1;
            }
        }
        ((self.round() - round) as f64 / served as f64, (self.world.writes - writes) as f64 / (4 * served) as f64)
    }

    /// Like [`Self::load`] for `each` updates of new clients, once they have added their host.
    fn steady_load(&mut self, count: usize, each: usize) -> (f64, f64) {
        let mut clients = self.register(count);
        self.load(&mut clients, 2 * count);
        let (rounds, writes) = self.load(&mut clients, each * count);
        println!("{count} clients: {rounds:.4} rounds and {writes:.1} writes per update");
        (rounds, writes)
    }

    fn finish(&mut self) {
        self.world.run_until_quiet();
        self.world.assert_agreement();
        assert_eq!(self.world.faults, []);
        verify(&self.zone(), false);
        assert!(self.world.replica(0).snapshot().unshown[&self.apex].is_empty());
        assert_eq!(self.world.rows(0, Table::Meta, b"queued/"), []);
        assert_eq!(self.world.rows(0, Table::Version, &[]), []);
    }
}

impl Client {
    fn is_served(&self, snapshot: &Snapshot) -> bool {
        snapshot.outcomes.get(&self.last).is_some_and(|outcome| outcome.result.is_ok())
            && snapshot.unshown.values().all(|titles| !titles.contains_key(&self.title))
    }
}

#[test]
fn up_to_500_hosts_take_50_rounds() {
    Cluster::new(Ed25519).sweep(&[(500, 50), (1, 14), (60, 14), (70, 25), (250, 30)]);
}

#[test]
fn a_replica_that_is_down_does_not_delay_a_large_change() {
    let mut cluster = Cluster::new(Ed25519);
    cluster.world.remove(3);
    // Operations that need no signature let it drop out of the live replicas without being demoted.
    for _ in 0..3 {
        let mut unknown = Client { title: cluster.apex.child(b"nobody").unwrap(), sequence: 0, last: Digest::ZERO };
        cluster.submit(&mut unknown, Action::Renew);
        cluster.world.run_until_quiet();
    }
    let mut client = cluster.register(1).remove(0);
    assert!(cluster.world.replica(0).machine().scheduler().demoted().is_empty());
    let rounds = cluster.import(&mut client, 500);
    assert!(rounds <= 60, "{rounds} rounds");
}

#[test]
#[ignore = "long"]
fn ten_thousand_hosts_take_300_rounds() {
    Cluster::new(Ed25519).sweep(&[(1000, 50), (10_000, 300)]);
}

#[test]
#[ignore = "long"]
fn nsec3_adds_no_cliff() {
    Cluster::with(NEWEST, Ed25519, Denial::Nsec3).sweep(&[(1, 14), (50, 30), (500, 50), (3000, 100)]);
}

#[test]
#[ignore = "long"]
fn two_hundred_ecdsa_hosts_take_100_rounds() {
    Cluster::new(EcdsaP256Sha256).sweep(&[(200, 100), (1, 15), (60, 30), (70, 35), (1000, 170)]);
}

#[test]
#[ignore = "long"]
fn ten_thousand_ecdsa_hosts_take_proportionally_long() {
    Cluster::new(EcdsaP256Sha256).sweep(&[(10_000, 1600)]);
}

#[test]
fn small_changes_stay_prompt_and_narrow_the_window() {
    for (algorithm, hosts, bulk) in [(Ed25519, 1200, BULK_SIGNATURES), (EcdsaP256Sha256, 200, ECDSA_BULK_SIGNATURES)] {
        let mut cluster = Cluster::new(algorithm);
        let mut small = cluster.register(2);
        let mut large = small.remove(0);
        cluster.load(&mut small, 2);
        let (alone, _) = cluster.load(&mut small, 6);
        cluster.set(&mut large, 0..hosts);
        let (beside, _) = cluster.load(&mut small, 6);
        println!("{algorithm:?}: {alone:.1} rounds alone, {beside:.1} beside {hosts} hosts");
        assert!(beside <= 1.25 * alone);
        assert!(cluster.pending() < bulk + 8 && !large.is_served(&cluster.world.replica(0).snapshot()));
        cluster.finish();
    }
}

#[test]
fn a_large_change_gets_one_bulk_per_interval_beside_small_ones() {
    for (algorithm, hosts, bulk) in [(Ed25519, 500, BULK_SIGNATURES), (EcdsaP256Sha256, 70, ECDSA_BULK_SIGNATURES)] {
        let mut cluster = Cluster::new(algorithm);
        let mut small = cluster.register(2);
        let mut large = small.remove(0);
        cluster.load(&mut small, 2);
        cluster.set(&mut large, 0..hosts);
        let (start, bulks) = (cluster.world.now(), (2 * hosts).div_ceil(bulk) as u64);
        let intervals = |cluster: &Cluster| (cluster.world.now().0 - start.0) / BULK_INTERVAL_MS;
        while !large.is_served(&cluster.world.replica(0).snapshot()) {
            cluster.load(&mut small, 1);
            assert!(intervals(&cluster) <= bulks + 1, "{algorithm:?}");
        }
        assert!(intervals(&cluster) >= bulks - 1, "{algorithm:?}");
        cluster.finish();
        assert_reloads(&cluster.world);
    }
}

#[test]
fn a_wide_window_leaves_presignatures_for_a_small_change() {
    // The count varies with the coins, from 7 to 15 rounds. They depend on the genesis, so this test fixes its version.
    let mut cluster = Cluster::with(19, EcdsaP256Sha256, Denial::Nsec);
    let mut clients = cluster.register(2);
    cluster.set(&mut clients[0], 0..300);
    cluster.world.run_until(|world| world.replica(0).machine().scheduler().pending() > 4 * ECDSA_BULK_SIGNATURES);
    let start = cluster.round();
    cluster.set(&mut clients[1], 0..1);
    cluster.await_served(&clients[1]);
    assert!(cluster.round() - start <= 14, "{} rounds", cluster.round() - start);
}

#[test]
fn a_single_change_costs_no_more_than_before() {
    let [before, now] =
        [WITH_SIGNING_WINDOW - 1, NEWEST].map(|rules| Cluster::with(rules, Ed25519, Denial::Nsec).steady_load(1, 20));
    // The two runs have different link delays and leaders.
    assert!(now.0 <= 1.1 * before.0 && now.1 / now.0 <= before.1 / before.0);
}

#[test]
#[ignore = "long"]
fn an_update_of_64_clients_takes_10_writes() {
    let [(_, before), (_, now)] =
        [WITH_SIGNING_WINDOW - 1, NEWEST].map(|rules| Cluster::with(rules, Ed25519, Denial::Nsec).steady_load(64, 6));
    assert!(now <= 10.0 && now <= 0.7 * before);
}

#[test]
#[ignore = "long"]
fn a_zone_serves_90_updates_per_round() {
    let (rounds, _) = Cluster::new(Ed25519).steady_load(2000, 2);
    assert!(rounds <= 1.0 / 90.0);
}

#[test]
#[ignore = "long"]
fn a_large_change_continues_through_the_activation_and_a_restart() {
    // Before the activation, these are signed one by one, in bulks, and one by one.
    for (algorithm, hosts) in [(Ed25519, 200), (Ed25519, 800), (EcdsaP256Sha256, 70)] {
        let mut cluster = Cluster::with(WITH_SIGNING_WINDOW - 1, algorithm, Denial::Nsec);
        let (mut client, fixture) = (cluster.register(1).remove(0), cluster.world.fixture());
        let names = cluster.zone().len();
        cluster.set(&mut client, 0..hosts);
        cluster.await_ordered(&client);
        cluster.world.run_until(|world| !world.rows(0, Table::Version, &[]).is_empty());
        let approve = |id| Approval::new(&fixture.public.network, NEWEST, id, &fixture.identity(id));
        cluster.world.order(&Upgrade::new(&[0, 1, 2].map(ReplicaId).map(approve)).unwrap().to_bytes()).unwrap();
        assert!(cluster.pending() > 0 && !client.is_served(&cluster.world.replica(0).snapshot()));
        cluster.world.crash(20, 2, Some(50));
        cluster.finish();
        assert_eq!(cluster.zone().len(), names + hosts);
        assert_reloads(&cluster.world);
    }
}

#[test]
#[ignore = "long"]
fn a_first_version_reloads_from_a_whole_and_from_a_split_plan() {
    let lines: String = (0..700).map(|at| format!("name{at} A 192.0.2.1\n")).collect();
    let [whole, split] = [WITH_SPLIT_PLANS - 1, NEWEST].map(|rules| {
        let policy = Policy { zonemd_names: 0, ..Policy::default() };
        let fixture = &*Box::leak(Box::new(with_records(&lines, policy, |genesis| genesis.rules = rules)));
        let mut world = World::of(fixture, 1, &[0, 1, 2, 3], fixture.public.depth);
        let rows = [world.rows(0, Table::Meta, b"version/"), world.rows(0, Table::Version, &[])].concat();
        world.run_until_quiet();
        world.assert_agreement();
        verify(&world.replica(0).view().zones[&fixture.genesis.zones[0].apex], false);
        assert_eq!(world.rows(0, Table::Version, &[]), []);
        assert_reloads_every(3, &world);
        rows.iter().map(|(_, value)| value.len()).max().unwrap()
    });
    assert!(split < whole / 7, "the largest rows have {whole} and {split} bytes");
}
