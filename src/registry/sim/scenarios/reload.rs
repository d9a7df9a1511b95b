use std::sync::Arc;

use super::fixture::{Fixture, Owner, START, fixture};
use super::golden;
use super::sealed::sealed;
use super::time_stamps::query;
use super::world::World;
use torrens_core::codec;
use torrens_core::committee::ReplicaId;
use torrens_core::crypto::digest::Digest;
use torrens_core::rows::{Row, Table};
use torrens_machine::genesis::Genesis;
use torrens_machine::internal::PreviousState;
use torrens_machine::machine::Machine;
use torrens_machine::storage::{published, recovery};
use torrens_order::Commit;
use torrens_registry::directory::operation::Action;
use torrens_registry::protocol::head::Head;
use torrens_registry::protocol::progress::PROGRESS_ROW;
use torrens_store::memory::MemoryStore;
use torrens_store::{Batch, Durability, Local, Read, Store};

pub(super) struct Disk(pub MemoryStore);

impl Disk {
    pub fn write(&mut self, rows: &[Row]) {
        self.0.commit(Batch { rows: rows.to_vec(), ..Batch::default() }, Durability::Lazy).unwrap();
    }

    pub fn load(&self, genesis: &Genesis) -> Machine {
        let zones = published::read(genesis, &self.0, &mut || {}).unwrap().view.zones;
        Machine::load(genesis, zones, |table| self.0.scan(table, &[]).unwrap()).unwrap().unwrap()
    }
}

#[test]
fn a_loaded_state_shares_only_what_is_unchanged_with_the_retired_one() {
    let mut world = World::new(0, &[0, 1, 2, 3]);
    let mut alice = Owner::new("alice");
    world.submit(1, 0, &alice.act(Action::Register));
    world.run_until_quiet();
    let mut retired = world.remove(3);
    world.submit(1, 0, &alice.set("@ 300 A 192.0.2.7"));
    world.run_until_quiet();
    world.flush(0);
    let previous = PreviousState::retire(retired.retire());
    assert!(retired.needs_reload() && retired.prove(&[]).is_none());

    let (genesis, tuning) = (&*world.fixture().genesis, torrens_driver::untuned());
    let load = |previous: &PreviousState| {
        let (disk, inherited) = (&mut world.copy_disk(0), || unreachable!("it has no predecessor"));
        recovery::recover_sharing(
            ReplicaId(0),
            (genesis, previous),
            &tuning,
            disk,
            genesis.rules,
            &inherited,
            &mut |_| {},
        )
    };
    let (loaded, live, old) = (load(&previous).unwrap().machine, world.replica(0).machine(), retired.machine());
    assert!(loaded.directory() == live.directory() && loaded.view().zones == live.view().zones);
    let apex = &genesis.zones[0].apex;
    let (zone, old_zone) = (Arc::clone(&loaded.view().zones[apex]), Arc::clone(&old.view().zones[apex]));
    assert!(loaded.directory().titles(apex).count() > 1);
    for title in loaded.directory().titles(apex) {
        let (name, is_unchanged) = (&title.name, title.name != alice.title);
        assert_eq!(Arc::ptr_eq(title, old.directory().title(name).unwrap()), is_unchanged, "{name}");
        assert_eq!(zone.get(name).unwrap().is_at(old_zone.get(name).unwrap()), is_unchanged, "{name}");
    }

    // After a restart, titles share the records of the genesis.
    let restarted = load(&PreviousState::default()).unwrap().machine;
    let (name, original) = genesis.zones[0].records.iter().find(|(name, _)| name != apex).unwrap();
    let ((_, _), rrset) = &restarted.directory().title_in(apex, name).unwrap().records.at(name)[0];
    assert!(std::ptr::eq(rrset.rdatas(), original.rdatas()));
}

/// The same of all that can be ordered: terms that end, invitations, prices, updates, keys in hardware.
#[test]
fn a_machine_reloaded_after_any_commit_of_the_golden_log_continues_identically() {
    let (genesis, commits) = golden::newest();
    let (mut steady, rows) = Machine::genesis(&genesis).unwrap();
    let mut disk = Disk(MemoryStore::create(genesis.network(), &[]));
    disk.write(&rows);
    for commit in &commits {
        let mut restarted = disk.load(&genesis);
        assert_eq!(restarted.next_due(), steady.next_due(), "height {}", commit.height);
        assert!(restarted.directory() == steady.directory(), "height {}", commit.height);
        let (expected, found) = (steady.execute(commit), restarted.execute(commit));
        assert_eq!(found.rows, expected.rows, "height {}", commit.height);
        assert_eq!(found.assignments, expected.assignments, "height {}", commit.height);
        disk.write(&expected.rows);
    }
}

/// A restart after any commit is as if there had been none: what is stored is the whole state.
#[test]
#[ignore = "long"]
fn a_machine_reloaded_after_any_commit_continues_identically() {
    let mut world = World::new(7, &[0, 1, 2, 3]);
    let mut alice = Owner::new("alice");
    let acts = [
        alice.act(Action::Register),
        alice.set("www 300 A 192.0.2.7"),
        alice.certify(),
        alice.protect(),
        alice.set("@ 60 TXT x"),
    ];
    for (at, act) in (0..).zip(&acts) {
        world.submit(200 + 150 * at, 1, act);
        world.submit(200 + 150 * at, 2, act);
    }
    for (at, label) in (0..).zip(["bob", "carol"]) {
        world.submit(250 + 100 * at, 1, &sealed(&Owner::new(label).act(Action::Register), at));
    }
    for number in 0..3 {
        world.submit(300 + 150 * u64::from(number), number, &query(number, START + 30_000));
    }
    world.crash(500, 3, Some(300));
    world.run_until_quiet();
    let commits = world.replica(0).host().commits();
    assert!(commits.len() > 20);

    let (mut steady, rows) = Machine::genesis(&fixture().genesis).unwrap();
    let mut disk = Disk(MemoryStore::create(fixture().genesis.network(), &[]));
    disk.write(&rows);
    let mut waited = 0;
    for commit in commits {
        let mut restarted = disk.load(&fixture().genesis);
        let (expected, found) = (steady.execute(commit), restarted.execute(commit));
        disk.write(&expected.rows);
        assert_eq!(found.rows, expected.rows, "height {}", commit.height);
        assert_eq!(found.assignments, expected.assignments, "height {}", commit.height);
        assert_eq!((found.published, found.changed), (expected.published, expected.changed));
        assert_eq!((&found.operations, &found.faults), (&expected.operations, &expected.faults));
        let (found, expected) = (restarted.snapshot(), steady.snapshot());
        assert_eq!((found.progress, found.pending), (expected.progress, expected.pending));
        assert_eq!((found.unopened, found.held), (expected.unopened, expected.held));
        waited += expected.held;
        assert_eq!((found.serials, found.outcomes.digests()), (expected.serials, expected.outcomes.digests()));
        assert!(restarted.view().zones == steady.view().zones, "height {}", commit.height);
        assert_eq!(restarted.next_due(), steady.next_due());
    }
    assert!(waited > 0, "nothing ever waited for an opening");
}

/// What is ordered first may hold nonces enough for all of the genesis: if the leaders of the first rounds are passed
/// over.
#[test]
fn a_restart_before_the_first_commit_is_as_if_there_had_been_none() {
    let mut world = World::new(7, &[0, 1, 2, 3]);
    world.run_until_quiet();
    let commits = &world.replica(0).host().commits()[..8];
    let blocks = commits.iter().flat_map(|commit| commit.blocks.clone()).collect();
    let first = Commit { blocks, ..commits[7].clone() };

    let (mut steady, rows) = Machine::genesis(&fixture().genesis).unwrap();
    let mut disk = Disk(MemoryStore::create(fixture().genesis.network(), &[]));
    disk.write(&rows);
    let mut restarted = disk.load(&fixture().genesis);
    let (expected, found) = (steady.execute(&first), restarted.execute(&first));
    assert!(!expected.assignments.is_empty(), "nobody has nonces yet");
    assert!(found.rows == expected.rows, "their states differ");
}

/// It is written in pieces: a process that ends between them has begun nothing.
#[test]
fn a_partly_written_genesis_is_rewritten() {
    let mut world = World::new(7, &[]);
    let (_, rows) = Machine::genesis(&fixture().genesis).unwrap();
    let empty = || MemoryStore::create(fixture().genesis.network(), &[]);
    let mut cut_off = Disk(empty());
    let first: Vec<Row> = rows.into_iter().filter(|row| row.table != Table::Meta).take(20).collect();
    cut_off.write(&first);
    let [begun_anew, whole] = [cut_off.0, empty()].map(|disk| {
        assert!(world.recover_after(0, |store| *store = disk).0.is_ok());
        world.copy_disk(0)
    });
    for table in Table::STATE {
        assert_eq!(begun_anew.scan(table, &[]).unwrap(), whole.scan(table, &[]).unwrap(), "{table:?}");
    }
    assert_eq!(begun_anew.local(Local::Sum).unwrap(), whole.local(Local::Sum).unwrap());
}

/// What it shows is held against the whole state in the world's `boot`; one whose disk was lost shows nothing, since
/// what it has read is not proven.
#[test]
fn a_replica_that_starts_shows_its_zones_before_it_has_read_all_else() {
    let mut world = World::new(8, &[0, 1, 2, 3]);
    world.submit(200, 1, &Owner::new("alice").act(Action::Register));
    world.run_until_quiet();
    assert_eq!(world.shown_early, 0, "nothing was on the disks");
    world.crash(1, 3, Some(300));
    world.run_until_quiet();
    assert_eq!(world.shown_early, 1);
    world.assert_agreement();
}

#[test]
fn a_zone_of_which_a_row_has_vanished_is_damage_and_never_shown() {
    let mut world = one_down();
    let (recovered, shown) = world.recover_after(3, |store| {
        let (key, _) = store.scan(Table::Signed, &[]).unwrap().swap_remove(3);
        let batch = Batch { rows: vec![Row::delete(Table::Signed, key)], ..Batch::default() };
        store.commit(batch, Durability::Sync).unwrap();
    });
    let error = recovered.err().expect("a row is missing");
    assert!(error.is_damage() && error.to_string().contains("published RRsets"), "{error}");
    assert!(shown.is_empty());
}

/// A name is registered, and a replica of four is down.
fn one_down() -> World {
    let mut world = World::new(9, &[0, 1, 2, 3]);
    world.submit(200, 1, &Owner::new("alice").act(Action::Register));
    world.run_until_quiet();
    world.crash(1, 3, None);
    world.run_until_quiet();
    world
}

/// It stopped because f + 1 replicas signed another state. A supervisor that starts it again must not bring that state
/// back.
#[test]
fn a_replica_that_stopped_as_diverged_does_not_start_again() {
    let mut world = one_down();
    let ours = world.replica(0).head().unwrap().head;
    let theirs = Head { root: Digest([9; 32]), ..ours };
    let (recovered, shown) = world.recover_after(3, |store| {
        let local = [(Local::Diverged, codec::encode(&(ours, theirs)))].into();
        store.commit(Batch { local, ..Batch::default() }, Durability::Sync).unwrap();
    });
    let error = recovered.err().expect("it diverged");
    assert!(!error.is_damage() && error.to_string().contains("--lost-disk"), "{error}");
    assert!(shown.is_empty());
}

/// What a disk held before the first head was signed.
fn without_heads(store: &MemoryStore) -> Batch {
    let rows = Table::STATE.into_iter().flat_map(|table| {
        let rows = store.scan(table, &[]).unwrap();
        rows.into_iter().map(move |(key, value)| Row::put(table, key, value))
    });
    let blocks = store.blocks_in(0..u64::MAX).unwrap();
    let blocks = blocks.into_iter().map(|stored| (stored.round, stored.author, stored.digest, stored.bytes));
    let local = [Local::Sum, Local::Published].map(|sum| (sum, store.local(sum).unwrap().unwrap()));
    let own = Some(store.own_last().unwrap());
    Batch { rows: rows.collect(), blocks: blocks.collect(), local: local.into(), own, ..Batch::default() }
}

/// It would begin at the genesis again, with the order's place and other rows of a later time.
#[test]
fn a_missing_progress_row_is_damage_even_before_the_first_signed_state_root() {
    let mut world = one_down();
    let (recovered, shown) = world.recover_after(3, |store| {
        let mut young = without_heads(store);
        young.rows.retain(|row| (row.table, &row.key[..]) != (Table::Meta, PROGRESS_ROW));
        *store = MemoryStore::create(fixture().public.network, &store.genesis().unwrap());
        store.commit(young, Durability::Sync).unwrap();
    });
    let error = recovered.err().expect("a row is missing");
    assert!(error.is_damage() && error.to_string().contains("progress"), "{error}");
    assert!(shown.is_empty());
}

/// What it executed again from blocks may be older than what its readers saw, also after another start.
#[test]
fn a_state_that_was_given_up_is_not_shown_before_the_cluster_signed_one() {
    let mut world = one_down();
    let (recovered, shown) = world.recover_after(3, |store| {
        let young = without_heads(store);
        store.give_up_state().unwrap();
        store.commit(Batch { own: None, ..young }, Durability::Sync).unwrap();
    });
    let recovery = recovered.unwrap();
    assert!(recovery.forgot && recovery.heads.newest.is_none() && recovery.machine.progress().height > 0);
    assert!(shown.is_empty());
}

/// Executes commits by a machine that goes on and by one that is read back before each.
fn goes_on_after_any_restart(fixture: &Fixture, commits: &[Commit]) {
    let genesis = &fixture.genesis;
    let (mut steady, rows) = Machine::genesis(genesis).unwrap();
    let mut disk = Disk(MemoryStore::create(genesis.network(), &[]));
    disk.write(&rows);
    for commit in commits {
        let zones = published::read(genesis, &disk.0, &mut || {}).unwrap().view.zones;
        let mut restarted = Machine::load(genesis, zones, |table| disk.0.scan(table, &[]).unwrap()).unwrap().unwrap();
        let (expected, found) = (steady.execute(commit), restarted.execute(commit));
        disk.write(&expected.rows);
        assert!(found.rows == expected.rows, "height {}: rows differ", commit.height);
        assert!(found.assignments == expected.assignments, "height {}: assignments differ", commit.height);
        assert_eq!((found.published, found.changed), (expected.published, expected.changed));
        assert!(restarted.view().zones == steady.view().zones, "height {}", commit.height);
        assert_eq!(restarted.next_due(), steady.next_due());
    }
}

#[test]
#[ignore = "long"]
fn large_changes_go_on_after_any_restart() {
    let mut world = World::new(11, &[0, 1, 2, 3]);
    world.run_until_quiet();
    let mut owners: Vec<Owner> = (0..2).map(|at| Owner::new(&format!("owner{at}"))).collect();
    for owner in &mut owners {
        let register = owner.act(Action::Register);
        [0, 1].iter().for_each(|&door| world.submit(1, door, &register));
    }
    world.run_until_quiet();
    for (at, owner) in (0..).zip(&mut owners) {
        // Large, then other records at the same names, then most of it taken back.
        for (round, address) in (0u64..).zip([1, 2, 1]) {
            let names = if round == 2 { 5 } else { 20 };
            let records: Vec<String> = (0..names).map(|host| format!("host{host} 300 A 192.0.2.{address}")).collect();
            let change = owner.set_all(&records);
            [0, 1].iter().for_each(|&door| world.submit(1 + 100 * at + 700 * round, door, &change));
        }
    }
    world.run_until_quiet();
    let commits = world.replica(0).host().commits();
    goes_on_after_any_restart(fixture(), commits);
}
