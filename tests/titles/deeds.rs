//! Deeds and endorsements of an honest cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::process::Command;

use rand_chacha::ChaCha20Rng;
use rand_core::{RngCore, SeedableRng};

use super::keys::fronts::Fronts;
use super::keys::ssh_key;
use crate::support::manual::Page;
use crate::support::process::Run;
use crate::support::testbed::{CURVES, Testbed, copy_folder, torrens};
use crate::support::{corpus, eventually, owner_signature_input};
use torrens_client::internal::deeds::{Caveat, Chain, is_signed_change};
use torrens_client::{Name, Rrset, Rtype, Timestamp};
use torrens_core::codec;
use torrens_core::crypto::digest::Digest;
use torrens_core::crypto::ed25519::SecretKey;
use torrens_core::rows::Table;
use torrens_registry::directory::Directory;
use torrens_registry::directory::decide::{Context, decide};
use torrens_registry::directory::operation::{Action, Operation, RecordChange, VerifiedOperation};
use torrens_registry::directory::protection::{KeySet, Protection};
use torrens_registry::directory::rules::{NEWEST, WITH_OWNER_SIGNATURES};
use torrens_registry::internal::access::AccessRequest;
use torrens_registry::internal::signed::{Endorsement, Naming, Parties, Step};
use torrens_zone::master::parse_zone;

const ALICE: &str = "alice.names.example";
const NETWORK: Digest = Digest([7; 32]);
const KEYS: u8 = 6;

pub struct Dice(ChaCha20Rng);

impl Dice {
    pub fn new(run: u64) -> Self {
        Self(ChaCha20Rng::seed_from_u64(run + std::env::var("TORRENS_SEED").map_or(0, |seed| seed.parse().unwrap())))
    }

    pub fn below(&mut self, limit: usize) -> usize {
        self.0.next_u32() as usize % limit
    }

    pub fn pick<T: Clone>(&mut self, items: &[T]) -> T {
        items[self.below(items.len())].clone()
    }

    fn keys(&mut self, draws: usize) -> Vec<u8> {
        BTreeSet::from_iter((0..=self.below(draws)).map(|_| self.below(KEYS.into()) as u8)).into_iter().collect()
    }

    fn set(&mut self) -> KeySet {
        let keys = Vec::from_iter(self.keys(2).into_iter().map(|it| key(it).public()));
        KeySet::new(1 + self.below(keys.len()) as u8, keys).unwrap()
    }
}

fn key(number: u8) -> SecretKey {
    SecretKey::from_seed(&[number + 1; 32])
}

/// One title under the replicas' rules.
struct World {
    directory: Directory,
    name: Name,
    context: Context,
    meta: BTreeMap<Vec<u8>, Vec<u8>>,
}

impl World {
    fn new(rules: u16) -> Self {
        let zone =
            parse_zone("$ORIGIN example.\n@ 1 SOA ns. h. 1 2 3 4 5\n@ 1 NS ns.\n", "zone", None, &mut |_: &str| {
                Err(String::new())
            });
        let context = Context { network: NETWORK, now: Timestamp(1_800_000_000_000), position: 1, rules };
        let directory = Directory::genesis(vec![zone.unwrap()], key(9).public(), context.now).unwrap().0;
        Self { directory, name: Name::parse("alice.example.", None).unwrap(), context, meta: BTreeMap::new() }
    }

    fn parties(&self) -> Parties {
        self.directory.title(&self.name).map(|it| Parties::from(&**it)).unwrap_or_default()
    }

    fn sign(&self, action: Action, signers: &[u8]) -> VerifiedOperation {
        let (sequence, previous) =
            self.directory.title(&self.name).map_or((0, Digest::ZERO), |it| (it.sequence + 1, it.head));
        let (zone, title, valid_until) =
            (self.name.parent().unwrap(), self.name.clone(), self.context.now.later_by(3600));
        let operation = Operation { network: NETWORK, zone, title, sequence, previous, valid_until, action };
        let keys = Vec::from_iter(signers.iter().copied().map(key));
        operation.sign_by_all(&Vec::from_iter(&keys)).unwrap().verify().unwrap()
    }

    fn execute(&mut self, operation: &VerifiedOperation) -> Result<Option<Step>, &'static str> {
        (self.context.now, self.context.position) = (self.context.now.later_by(1), self.context.position + 1);
        let change = decide(&self.directory, operation, self.context).map_err(|it| it.code())?;
        let mut step = None;
        for row in self.directory.apply(change).rows {
            match (row.table, row.value) {
                (Table::History, Some(value)) if row.key.starts_with(Step::PREFIX) => {
                    step = codec::decode(&value, usize::MAX).ok()
                }
                (Table::Meta, Some(value)) => _ = self.meta.insert(row.key, value),
                (Table::Meta, None) => _ = self.meta.remove(&row.key),
                _ => {}
            }
        }
        Ok(step)
    }

    fn act(&mut self, action: Action, signers: &[u8]) -> Result<(), &'static str> {
        self.execute(&self.sign(action, signers)).map(drop)
    }

    /// Restarts, backups and state sync all rebuild the state from its rows.
    fn assert_reloads(&self) {
        let mut loaded = self.directory.clone();
        loaded.load_access(&self.meta).unwrap();
        assert!(loaded == self.directory);
    }

    /// Any keys sign, so owners and thieves are alike.
    fn draw(&self, dice: &mut Dice, marks: bool) -> VerifiedOperation {
        let Some(title) = self.directory.title(&self.name) else { return self.sign(Action::Register, &dice.keys(2)) };
        let mut next = title.protected.as_ref().map_or(Protection::none(title.owner), |it| it.protection.clone());
        let (to, recipient) =
            (key(dice.keys(1)[0]).public(), (0..KEYS).find(|it| Some(key(*it).public()) == title.offered_to));
        let action = match (dice.below(24), recipient) {
            (0..2, Some(recipient)) => {
                return self.sign(Action::Accept, &[recipient, (recipient + 1) % KEYS][..=dice.below(2)]);
            }
            (2, _) if marks => Naming::Offer(to).to_action(),
            (2, _) => Action::Transfer { to },
            (3, _) => dice.pick(&[Action::Cancel, Action::Release]),
            (4, _) => Naming::Declaration { owners: next.owners, lock: next.lock, recovery: next.recovery }.to_action(),
            (5..10, _) => Action::Complete,
            (kind, _) => {
                let (party, set, mut named) = (dice.below(3), dice.set(), Parties::default());
                named.0[party] = (&set).into();
                match party {
                    0 => next.owners = set,
                    1 => next.lock = (kind < 20).then_some(set),
                    _ => next.recovery = Some(set),
                }
                let protection = Box::new(Protection { delay: Some(2), ..next });
                let theft = AccessRequest::Stolen { protection: protection.clone(), kept: [].into() }.to_action();
                let action = dice.pick(&[
                    theft,
                    Action::Protect { protection: protection.clone() },
                    Action::ProtectWithCertificates { protection },
                ]);
                if marks { Naming::Change { action, named }.to_action() } else { action }
            }
        };
        self.sign(action, &dice.keys(7))
    }
}

/// Odd runs have delayed and replayed requests, released clients, and an upgrade.
#[test]
fn every_honest_deed_is_valid() {
    let mut caveats = Vec::new();
    for run in 0..12 {
        let (mut dice, is_raced) = (Dice::new(run), run % 2 == 1);
        let mut world = World::new(if is_raced { WITH_OWNER_SIGNATURES - 1 } else { NEWEST });
        let (name, mut pool) = (world.name.clone(), Vec::new());
        let mut chain = Chain::new(&name, &[NETWORK], None);
        for round in 0..400 {
            if round == 40 {
                world.context.rules = NEWEST;
            }
            let marks = !is_raced || dice.below(4) > 0;
            pool.insert(0, world.draw(&mut dice, marks));
            pool.truncate(if is_raced { 8 } else { 1 });
            let before = world.parties();
            let Ok(Some(step)) = world.execute(&dice.pick(&pool)) else {
                assert!(world.parties() == before || world.context.rules < NEWEST, "run {run}: a step is missing");
                continue;
            };
            caveats.extend(chain.follow(&step).unwrap_or_else(|why| panic!("run {run}: {why}")).caveats);
            assert_eq!((&step.result, world.context.rules), (&world.parties(), NEWEST));
            // A joint offer can outlast the keys that signed it.
            let offer = step.request.as_deref().and_then(torrens_registry::internal::signed::authentic);
            let is_orphan = offer.is_some_and(|it| !before.0.iter().any(|party| party.is_met_by(it.signers())));
            if !is_raced && !is_orphan && before != Parties::default() {
                assert!(is_signed_change((&name, NETWORK), &before, [&step], &step.result), "run {run}: {step:?}");
            }
            world.assert_reloads();
        }
    }
    for caveat in [Caveat::NewChain, Caveat::NotCancelled, Caveat::UnnamedKeys, Caveat::Merged] {
        assert!(caveats.contains(&caveat), "no run reached {caveat:?}");
    }
}

#[test]
fn evidence_counts_towards_the_quota_but_never_prevents_a_withdrawal() {
    let mut world = World::new(NEWEST);
    world.act(Action::Register, &[0]).unwrap();
    let name = world.name.clone();
    let owner = |host: u32| Name::parse(&format!("_ssh-user.h{host}"), Some(&name)).unwrap();
    let keys =
        |count: u8| Rrset::new(Rtype::TXT, 300, (0..count).map(|it| [vec![255], vec![it; 255]].concat()).collect());
    let endorse = |host| Endorsement { owner: owner(host), keys: keys(30), digests: None }.to_action();
    let put = |host, count| Action::Set { changes: vec![RecordChange::Put { name: owner(host), rrset: keys(count) }] };
    assert_eq!(world.act(endorse(0), &[1]), Err("wrong-owner"));
    let (hosts, refusal) = (0..).find_map(|host| Some((host, world.act(endorse(host), &[0]).err()?))).unwrap();
    let quota = world.directory.quota(&name, world.context.now, NEWEST).bytes();
    assert!((quota / 3..quota / 2).contains(&(hosts as usize * 30 * 256)), "{hosts} {refusal}");
    assert_eq!((hosts..hosts + 3).try_for_each(|host| world.act(put(host, 30), &[0])), Err(refusal));
    // A new signature takes the place of the old one.
    world.act(endorse(0), &[0]).unwrap();

    let signed = |world: &World| {
        world
            .directory
            .endorsements(&name, owner(0))
            .next()
            .map(|(_, list)| Vec::from_iter(list.iter().map(|it| it.current.len())))
    };
    for count in [29, 30] {
        world.act(put(0, count), &[0]).unwrap();
        assert_eq!(signed(&world), Some(vec![29]));
    }
    world.assert_reloads();
    let theft = AccessRequest::Stolen { protection: Box::new(Protection::none(key(1).public())), kept: [].into() };
    world.act(theft.to_action(), &[0, 1]).unwrap();
    assert_eq!((signed(&world), world.directory.record_bytes(&name)), (None, 0));
    world.act(endorse(0), &[1]).unwrap();
    world.act(Action::Release, &[1]).unwrap();
    assert_eq!(signed(&world), None);
}

#[test]
fn a_sale_is_verified_as_the_manual_says() {
    let mut bed = Testbed::start(&[]);
    for name in ["seller", "spare", "alice", "new", "server"] {
        fs::write(bed.file(&format!("{name}.pub")), bed.key(name)).unwrap();
    }
    let run = |bed: &Testbed, command: &str| bed.run(&command.replace('@', ALICE));
    let signed = |bed: &Testbed| {
        Vec::from_iter(
            bed.json(&format!("key list {ALICE}"), &[])["keys"]
                .as_array()
                .unwrap()
                .iter()
                .map(|it| it["signed"] == true),
        )
    };
    let follow = |bed: &Testbed, section: &str| {
        let page = Page::read("docs/owners/deeds.md").section(section);
        page.commands()
            .iter()
            .for_each(|it| page.assert_output(it, &bed.run(it.strip_prefix("torrens ").unwrap()).ok()));
    };
    ssh_key(bed.folder.path(), "laptop", "ed25519");
    run(&bed, "title register @ --key seller.key").ok();
    run(&bed, "title protect @ --key seller.key --recovery spare.pub --delegate server.pub=git").ok();
    run(&bed, "key publish git.@ --key server.key --for ssh-host laptop.pub").ok();
    assert_eq!(signed(&bed), [false]);
    for result in ["accepted", "unchanged"] {
        assert_eq!(
            bed.json(&format!("key publish git.{ALICE} --key seller.key --for ssh-host laptop.pub"), &[])["result"],
            result
        );
    }
    run(&bed, "title watch @ --once").ok();
    run(&bed, "title transfer @ --key seller.key --to alice.pub").ok();
    bed.stop();
    bed.start_again();
    assert_eq!(signed(&bed), [true]);
    let seller = fs::read_to_string(bed.file("seller.pub")).unwrap();
    assert_eq!(bed.json(&format!("title accept {ALICE} --key alice.key"), &[])["offer_signers"][0], seller.trim());
    assert!(run(&bed, "title watch @ --once --json").out.contains(r#""signers":["#));
    assert_eq!(signed(&bed), [false]);
    follow(&bed, "Start a chain");
    follow(&bed, "Verify a sale");
    run(&bed, "verify alice.deeds --from spare.pub").refused("not-shown");
    run(&bed, "title prove @ --history --out receipt").ok();
    assert!(!run(&bed, "verify receipt").ok().contains("signed by ed25519"));
    run(&bed, "verify receipt --from seller.pub").wrong("needs a deed");

    run(&bed, "key publish git.@ --key alice.key --for ssh-host laptop.pub").ok();
    assert!(
        run(&bed, "title rekey @ --key alice.key --new-key new.key")
            .err
            .contains(&format!("git.{ALICE}. ssh-host SHA256:"))
    );
}

#[test]
fn a_buyer_is_warned_if_the_cluster_named_her() {
    let bed = Testbed::start(&[]);
    for (title, key) in [(ALICE, "seller"), ("buyer.names.example", "buyer")] {
        bed.key(key);
        bed.run(&format!("title register {title} --key {key}.key")).ok();
    }
    bed.run(&format!("title transfer {ALICE} --key seller.key --to buyer.names.example. --yes")).ok();
    let accepted = bed.run(&format!("title accept {ALICE} --key buyer.key --json"));
    assert!(accepted.err.contains("cannot prove this transfer"), "{}", accepted.err);
    assert_eq!(serde_json::from_str::<serde_json::Value>(&accepted.ok()).unwrap()["deed_reaches_owners"], false);
}

#[test]
#[ignore = "long"]
fn a_buyer_is_told_if_the_deed_could_not_be_read() {
    let bed = Testbed::start(&[CURVES]);
    let fronts = Fronts::start(&bed);
    bed.key("seller");
    let buyer = bed.key("buyer");
    bed.run(&format!("title register {ALICE} --key seller.key")).ok();
    bed.run(&format!("title transfer {ALICE} --key seller.key --to {buyer}")).ok();
    fronts.collude(|path, body| {
        if path.ends_with("/deeds") {
            *body = "unreadable".into();
        }
    });
    let accepted = bed.run(&format!("title accept {ALICE} --key buyer.key --json"));
    assert!(accepted.err.contains("could not be read after the transfer"), "{}", accepted.err);
    assert!(!accepted.ok().contains("offer_signers"));
}

#[test]
fn signatures_survive_a_refresh_a_restore_and_a_lost_disk() {
    let bed = Testbed::start(&[]);
    ssh_key(bed.folder.path(), "laptop", "ed25519");
    bed.key("old");
    bed.key("alice");
    for command in [
        "title register @ --key old.key",
        "title rekey @ --key old.key --new-key alice.key",
        "key publish @ --key alice.key --for ssh-user laptop.pub",
    ] {
        bed.run(&command.replace('@', ALICE)).ok();
    }
    let read = |replica: u16| {
        let get = |route: &str| {
            let url = format!("http://127.0.0.1:{}/v1/titles/{ALICE}/{route}", bed.http(replica));
            let run = Run::of(Command::new("curl").args(["-sSf", "--noproxy", "*", "--max-time", "30", &url]));
            serde_json::from_str::<serde_json::Value>(&run.out).map(|it| it["body"].clone()).map_err(|_| run.err)
        };
        Ok::<_, String>((get("deeds")?, get(&format!("endorsements?at=_ssh-user.{ALICE}"))?))
    };
    bed.await_execution(0..4);
    let signed = eventually("two steps and an endorsement", || match read(0)? {
        it if it.0["steps"][1].is_string() && it.1["endorsements"][0].is_string() => Ok(it),
        other => Err(format!("{other:?}")),
    });
    let assert_kept = |replica| {
        eventually("the same signatures", || {
            read(replica).and_then(|it| (it == signed).then_some(()).ok_or(format!("{it:?}")))
        })
    };
    bed.pass("refresh", &[]);
    eventually("the next epoch", || {
        let run = bed.run("status --json");
        let status: serde_json::Value = serde_json::from_str(&run.out).map_err(|_| run.err)?;
        (status["epoch"] == 1).then_some(()).ok_or(status.to_string())
    });
    assert_kept(0);

    Run::of(torrens().args(["backup", "--dir"]).arg(bed.path("replica-1")).args(["--out", &bed.file("backup")])).ok();
    bed.kill_replica(1);
    fs::remove_dir_all(bed.path("replica-1")).unwrap();
    copy_folder(&bed.folder.path().join("backup"), &bed.path("replica-1"));
    let _restored = bed.start_replica(1);
    assert_kept(1);

    bed.kill_replica(3);
    let _empty = bed.start_replica_with(3, &["--lost-disk"]);
    assert_kept(3);
}

#[test]
fn the_readers_survive_their_corpus() {
    let mut verified = 0;
    corpus::replay("owner_signatures", 200, |bytes| verified += owner_signature_input::owner_signatures(bytes));
    assert!(verified > 8, "{verified}");
}
