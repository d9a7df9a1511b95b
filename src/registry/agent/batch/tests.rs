//! Compares merged execution with running the same updates one at a time.

use std::collections::VecDeque;

use rand_chacha::ChaCha8Rng;
use rand_core::{RngCore, SeedableRng};

use super::*;
use crate::signers::Keys;
use torrens_core::crypto::ed25519::SecretKey;
use torrens_registry::directory::protection::{Delegate, Protection};
use torrens_registry::directory::update::testing::{ANY, NONE, add, bare, given, message, name, record, records};
use torrens_zone::records::check_rrset;
use torrens_zone::update::read;

/// Executes operations on one title as replicas do, with all of its records at hand.
#[derive(Clone)]
struct Cluster {
    records: Records,
    protection: Protection,
    max_rrsets: usize,
    /// The seeds of the agent's keys. Key 1 is the owner's.
    held: Vec<u8>,
    operations: usize,
}

fn secret(seed: u8) -> SecretKey {
    SecretKey::from_seed(&[seed; 32])
}

impl Cluster {
    fn new(lines: &[&str]) -> Self {
        let protection = Protection::none(secret(1).public());
        Self { records: records(lines), protection, max_rrsets: usize::MAX, held: vec![1], operations: 0 }
    }

    /// The agent has delegated keys for everything under `a.alice` and for A records under `b.alice`.
    fn delegated(mut self) -> Self {
        let delegate = |seed, at, types| Delegate { key: secret(seed).public(), name: name(at), types };
        self.protection.delegates = vec![delegate(2, "a.alice", Vec::new()), delegate(3, "b.alice", vec![Rtype::A])];
        Self { held: vec![2, 3], ..self }
    }

    fn execute(&mut self, changes: &[RecordChange], signers: &[PublicKey]) -> Result<(), Refused> {
        if changes.is_empty() {
            return Ok(());
        }
        self.operations += 1;
        let refused = |code: &str| Refused { code: code.into(), message: code.into() };
        let invalid = |error: RecordsError| refused(error.code());
        for change in changes {
            if !self.protection.owners.agrees(signers) && !self.protection.is_delegated(signers, change) {
                return Err(refused("not-delegated"));
            }
            if let RecordChange::Put { name, rrset } = change {
                check_rrset(name, rrset).and(check_spelling(name, rrset)).map_err(invalid)?;
            }
        }
        let mut after = self.records.clone();
        write(&mut after, changes);
        check_relations(&after).map_err(invalid)?;
        if after.len() > self.max_rrsets {
            return Err(refused("too-many-rrsets"));
        }
        self.records = after;
        Ok(())
    }

    /// The reference: one operation for each update, signed with all keys and checked only by the cluster.
    fn run_serially(&mut self, updates: &[Update]) -> Vec<Rcode> {
        let signers: Vec<PublicKey> = self.held.iter().map(|&seed| secret(seed).public()).collect();
        let mut run = |update: &Update| {
            check(&update.prerequisites, &self.records).map_err(|fault| fault.rcode())?;
            let effect = apply(&update.changes, &update.zone, &self.records).map_err(|fault| fault.rcode())?;
            self.execute(&effect.changes, &signers).map_err(|_| Rcode::REFUSED)
        };
        updates.iter().map(|update| run(update).err().unwrap_or(Rcode::NOERROR)).collect()
    }

    /// `interfere` runs between each read and its operation, and returns whether it changed the title.
    fn run_merged(&mut self, updates: &[Update], mut interfere: impl FnMut(&mut Records) -> bool) -> Vec<Rcode> {
        let keys =
            Keys::new(self.held.iter().copied().map(secret).map(torrens_core::internal::OwnerKey::Ed25519).collect());
        let (mut merger, mut waiting, mut rcodes) = (Merger::default(), VecDeque::from_iter(updates), Vec::new());
        while !waiting.is_empty() {
            let snapshot = Snapshot {
                records: select(&self.records, waiting.iter().flat_map(|update| names(update))),
                owner_keys: Records::new(),
                apex: Ok(Vec::new()),
                managed: Arc::default(),
                authority: keys.authority(&name("alice"), self.protection.clone()),
            };
            let batch = merger.next_batch(waiting.iter().copied(), snapshot);
            let verdict = if interfere(&mut self.records) {
                Err(Refused { code: "wrong-sequence".into(), message: String::new() })
            } else {
                self.execute(&batch.changes(), &batch.signers())
            };
            for outcome in merger.settle(batch, verdict) {
                waiting.pop_front();
                rcodes.push(outcome.map_or_else(|refusal| refusal.rcode, |()| Rcode::NOERROR));
            }
        }
        rcodes
    }

    fn run(&mut self, updates: &[Update]) -> Vec<Rcode> {
        self.run_merged(updates, |_| false)
    }
}

fn update(prerequisites: &[Vec<u8>], changes: &[Vec<u8>]) -> Update {
    read(&message(prerequisites, changes)).unwrap()
}

fn hosts(count: usize) -> Vec<Update> {
    (0..count).map(|host| update(&[], &[add(&format!("h{host}.alice A 192.0.2.1"))])).collect()
}

/// With `only_adds`, the title never shrinks.
fn random_update(rng: &mut ChaCha8Rng, only_adds: bool) -> Update {
    let mut below = |count: usize| rng.next_u32() as usize % count;
    let owners = ["alice", "a.alice", "b.alice", "x.a.alice", "y.a.alice", "x.b.alice", "*.a.alice"];
    let ds = format!("DS 1 15 2 {}", "ab".repeat(32));
    let data = [
        (Rtype::A, "A 192.0.2.1"),
        (Rtype::A, "A 192.0.2.2"),
        (Rtype::A, "A 192.0.2.3"),
        (Rtype::TXT, "TXT one"),
        (Rtype::TXT, "TXT two"),
        (Rtype::CNAME, "CNAME other.example."),
        (Rtype::NS, "NS ns.example."),
        (Rtype::DS, &ds),
        (Rtype::DNAME, "DNAME other.example."),
    ];
    let (mut prerequisites, mut changes) = (Vec::new(), Vec::new());
    for _ in 0..below(4) / 2 {
        let (owner, (rtype, text)) = (owners[below(owners.len())], data[below(data.len())]);
        let rdata = records(&[&format!("x {text}")]).pop_first().unwrap().1.rdatas()[0].clone();
        prerequisites.push(match below(5) {
            0 => bare(owner, Rtype::ANY, ANY),
            1 => bare(owner, Rtype::ANY, NONE),
            2 => bare(owner, rtype, ANY),
            3 => bare(owner, rtype, NONE),
            _ => record(&name(owner), rtype, 1, 0, &rdata),
        });
    }
    for _ in 0..below(4) {
        let (owner, (rtype, text)) = (owners[below(owners.len())], data[below(data.len())]);
        let rdata = records(&[&format!("x {text}")]).pop_first().unwrap().1.rdatas()[0].clone();
        changes.push(match below(if only_adds { 7 } else { 13 }) {
            0 => record(&name(owner), rtype, 1, [60, 1 << 30][below(2)], &rdata),
            1..7 => record(&name(owner), rtype, 1, 300, &rdata),
            7 | 8 => record(&name(owner), rtype, NONE, 0, &rdata),
            9 | 10 => bare(owner, rtype, ANY),
            _ => bare(owner, Rtype::ANY, ANY),
        });
    }
    update(&prerequisites, &changes)
}

#[test]
fn merged_updates_have_the_results_and_effect_of_serial_execution() {
    let (mut seen, mut operations) = (BTreeSet::new(), (0, 0));
    for seed in 0..600 {
        let rng = &mut ChaCha8Rng::seed_from_u64(seed);
        let mut merged = if seed % 3 == 0 { Cluster::new(&[]).delegated() } else { Cluster::new(&[]) };
        let has_quota = seed % 4 == 0;
        if has_quota {
            merged.max_rrsets = 1 + rng.next_u32() as usize % 8;
        }
        let mut serial = merged.clone();
        for _ in 0..3 {
            let updates: Vec<Update> = (0..1 + rng.next_u32() % 32).map(|_| random_update(rng, has_quota)).collect();
            let expected = serial.run_serially(&updates);
            // Other operations, such as certificate requests, sometimes take the sequence number.
            assert_eq!(merged.run_merged(&updates, |_| rng.next_u32() % 8 == 0), expected, "seed {seed}");
            assert_eq!(merged.records, serial.records, "seed {seed}");
            seen.extend(expected.iter().map(|rcode| rcode.0));
        }
        operations = (operations.0 + merged.operations, operations.1 + serial.operations);
    }
    assert_eq!(seen, [0, 3, 5, 6, 7, 8].into());
    assert!(operations.0 < operations.1, "{operations:?}");
}

#[test]
fn updates_that_the_agent_can_reject_cost_no_operation() {
    let mut cluster = Cluster::new(&[]).delegated();
    let updates = [
        update(&[], &[add("one.a.alice A 192.0.2.1")]),
        update(&[], &[add("two.a.alice A 192.0.2.1"), add("b.alice TXT undelegated")]),
        update(&[bare("two.a.alice", Rtype::A, ANY)], &[add("three.a.alice A 192.0.2.1")]),
        update(&[bare("one.a.alice", Rtype::ANY, NONE)], &[add("one.a.alice A 192.0.2.2")]),
        update(&[], &[add(&format!("sub.a.alice DS 1 15 2 {}", "ab".repeat(32)))]),
        update(&[], &[add("sub.a.alice NS ns.example.")]),
        update(&[bare("one.a.alice", Rtype::A, ANY)], &[add("b.alice A 192.0.2.1")]),
    ];
    let rcodes: Vec<String> = cluster.run(&updates).iter().map(Rcode::to_string).collect();
    assert_eq!(rcodes.join(" "), "NOERROR REFUSED NXRRSET YXDOMAIN REFUSED NOERROR NOERROR");
    assert_eq!((cluster.operations, cluster.records.len()), (1, 3));
}

#[test]
fn bisection_finds_the_refused_update_and_dependent_ones_are_evaluated_again() {
    for position in 0..30 {
        let mut cluster = Cluster::new(&["old.alice DNAME other.example."]);
        let mut updates = hosts(30);
        updates.insert(position, update(&[], &[add("x.old.alice A 192.0.2.1"), add("mark.alice TXT x")]));
        updates.push(update(&[bare("mark.alice", Rtype::TXT, ANY)], &[add("with.alice TXT x")]));
        updates.push(update(&[bare("mark.alice", Rtype::TXT, NONE)], &[add("without.alice TXT x")]));
        let mut expected = vec![Rcode::NOERROR; 33];
        (expected[position], expected[31]) = (Rcode::REFUSED, Rcode::NXRRSET);
        assert_eq!(cluster.run(&updates), expected);
        assert!(cluster.operations <= 8, "{} operations", cluster.operations);
    }
}

#[test]
fn a_full_title_is_discovered_once_and_can_still_change() {
    let mut cluster = Cluster { max_rrsets: 5, ..Cluster::new(&[]) };
    let mut updates = hosts(32);
    updates.push(update(&[], &[given("h0.alice A 192.0.2.1", NONE)]));
    updates.push(update(&[], &[add("new.alice A 192.0.2.1")]));
    let expected = [vec![Rcode::NOERROR; 5], vec![Rcode::REFUSED; 27], vec![Rcode::NOERROR; 2]].concat();
    assert_eq!(cluster.run(&updates), expected);
    assert!(cluster.operations <= 8, "{} operations", cluster.operations);
}

#[test]
fn prerequisites_are_checked_again_after_another_client_changes_the_title() {
    let mut cluster = Cluster::new(&[]);
    let updates = [update(&[bare("www.alice", Rtype::ANY, NONE)], &[add("www.alice A 192.0.2.1")]), hosts(1).remove(0)];
    let mut theirs = Some(records(&["www.alice A 192.0.2.2"]));
    let rcodes = cluster.run_merged(&updates, |records| theirs.take().map(|theirs| records.extend(theirs)).is_some());
    assert_eq!(rcodes, [Rcode::YXDOMAIN, Rcode::NOERROR]);
    assert_eq!(cluster.records, records(&["www.alice A 192.0.2.2", "h0.alice A 192.0.2.1"]));
}

#[test]
fn operations_stay_small_unless_one_update_or_rrset_is_large() {
    let operations = |updates: &[Update]| {
        let mut cluster = Cluster::new(&[]);
        assert_eq!(cluster.run(updates), vec![Rcode::NOERROR; updates.len()]);
        cluster.operations
    };
    assert_eq!((operations(&hosts(32)), operations(&hosts(128))), (1, 2));
    let text = |owner: &str, n: usize| add(&format!("{owner}.alice TXT {n}{}", "a".repeat(200)));
    assert_eq!(operations(&Vec::from_iter((0..50).map(|n| update(&[], &[text("same", n)])))), 1);
    let large = update(&[], &Vec::from_iter((0..50).map(|n| text(&format!("t{n}"), n))));
    assert_eq!(operations(&[hosts(1), vec![large]].concat()), 2);
}
