//! Large titles in a machine with real signers. A second machine is loaded from the rows before each commit, and must
//! execute it identically.

mod activity;
mod denial;
mod renewing;

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use crate::fixture::{Fixture, Owner, START, fixture};
use crate::genesis::Genesis;
use crate::limits::{BATCH_SIGNATURES, MAX_SIGNATURES_AHEAD, SIGNATURES_AHEAD, SWEEP_NAMES};
use crate::machine::Machine;
use crate::machine::publisher::Publisher;
use crate::payload::Payload;
use torrens_core::committee::{ReplicaId, ReplicaSet};
use torrens_core::crypto::coin::CoinValue;
use torrens_core::crypto::digest::Digest;
use torrens_core::rows::{Row, Table};
use torrens_core::time::Timestamp;
use torrens_order::{BlockRef, Commit, VerifiedBlock};
use torrens_registry::directory::operation::{Action, RecordChange, SignedOperation};
use torrens_registry::directory::rules::{Approval, Upgrade, WITH_LARGE_TITLES};
use torrens_registry::signing::{Assignment, Signer};
use torrens_zone::master::parse_records;
use torrens_zone::name::Name;
use torrens_zone::rrset::Rtype;

struct Cluster {
    genesis: Genesis,
    machine: Machine,
    publisher: Publisher,
    signers: Vec<Signer>,
    assignments: Vec<Assignment>,
    rows: BTreeMap<(Table, Vec<u8>), Vec<u8>>,
    owner: Owner,
    /// Seconds by which consensus time has jumped.
    jump: u64,
}

impl Cluster {
    /// Founded at protocol version `rules`, with one registered title.
    fn new(rules: u16) -> Self {
        Self::with(fixture(), rules)
    }

    fn with(fixture: &Fixture, rules: u16) -> Self {
        let genesis = Genesis { rules, ..Genesis::clone(&fixture.genesis) };
        let (machine, rows) = Machine::genesis(&genesis).unwrap();
        let signers = genesis.committee.ids().map(|id| fixture.signer(id, 1)).collect();
        let (assignments, owner) = (Vec::new(), Owner::new("fleet"));
        let mut cluster = Self {
            genesis,
            machine,
            publisher: Publisher::default(),
            signers,
            assignments,
            rows: BTreeMap::new(),
            owner,
            jump: 0,
        };
        cluster.store(&rows);
        cluster.act(Action::Register);
        cluster.settle();
        cluster
    }

    fn store(&mut self, rows: &[Row]) {
        for Row { table, key, value } in rows.iter().cloned() {
            match value {
                Some(value) => self.rows.insert((table, key), value),
                None => self.rows.remove(&(table, key)),
            };
        }
    }

    /// Executes one commit with `operation` and all signature shares that are due. Returns its rows.
    fn commit(&mut self, mut operation: Option<Vec<u8>>) -> Vec<Row> {
        let height = self.machine.progress().height + 1;
        let mut blocks = Vec::new();
        for (id, signer) in self.genesis.committee.ids().zip(&mut self.signers) {
            let shares = self.assignments.iter().filter_map(|assignment| signer.sign(assignment)).collect();
            let wanted = self.machine.scheduler().nonces_due().max(2 * MAX_SIGNATURES_AHEAD);
            let nonces = signer.refill(self.machine.scheduler(), wanted, height, &[7; 32]);
            let operations = operation.take().into_iter().collect();
            let payload = Payload { operations, nonces, shares, ..Payload::default() };
            blocks.push(Arc::new(VerifiedBlock::carrying(height, id, payload.to_bytes())));
        }
        let commit = Commit {
            height,
            leader: BlockRef { round: height, author: ReplicaId(0), digest: Digest::ZERO },
            round: height,
            coin: CoinValue([height as u8; 32]),
            agreed_time: Timestamp(START + 100 * height).later_by(self.jump),
            blocks,
            alive: ReplicaSet::first(4),
            rows: Vec::new(),
        };
        let table = |wanted| {
            let rows = self.rows.iter().filter(|((table, _), _)| *table == wanted);
            rows.map(|((_, key), value)| (key.clone(), value.clone())).collect()
        };
        let zones = self.machine.view().zones;
        let loaded = (zones.len() == self.genesis.zones.len())
            .then(|| Machine::load(&self.genesis, zones, table).unwrap().unwrap());
        let executed = self.machine.execute(&commit);
        assert_eq!(executed.faults, []);
        if let Some(mut loaded) = loaded {
            assert!(loaded.execute(&commit).rows == executed.rows, "height {height}");
            assert_eq!(loaded.next_due(), self.machine.next_due());
            assert_eq!(loaded.snapshot().unshown, self.machine.snapshot().unshown);
        }
        self.check_publisher();
        self.store(&executed.rows);
        self.assignments = executed.assignments;
        executed.rows
    }

    fn act(&mut self, action: Action) -> Vec<Row> {
        let operation = self.owner.act_in(self.genesis.network(), action);
        let digest = SignedOperation::digest_of_bytes(&operation);
        let rows = self.commit(Some(operation));
        assert!(self.machine.accepted(&digest), "{:?}", self.machine.snapshot().outcomes.get(&digest));
        rows
    }

    fn set_hosts(&mut self, hosts: Range<usize>, octet: u8) -> Vec<Row> {
        let lines: Vec<String> = hosts.map(|host| format!("host{host} A 192.0.2.{octet}")).collect();
        let rrsets = parse_records(&lines, &self.owner.title, 300).unwrap().into_iter();
        let put = |(name, rrset)| RecordChange::Put { name, rrset };
        self.act(Action::Set { changes: rrsets.map(put).collect() })
    }

    fn upgrade(&mut self) {
        let network = self.genesis.network();
        let approve = |id| Approval::new(&network, WITH_LARGE_TITLES, id, &fixture().identity(id));
        let approvals: Vec<Approval> = self.genesis.committee.ids().map(approve).collect();
        self.commit(Some(Upgrade::new(&approvals).unwrap().to_bytes()));
        assert_eq!(self.machine.rules().in_force(), WITH_LARGE_TITLES);
    }

    fn is_busy(&self) -> bool {
        self.machine.snapshot().unshown.values().any(|titles| !titles.is_empty())
    }

    /// Runs until every change is published.
    fn settle(&mut self) {
        for _ in 0..500 {
            if !self.is_busy() {
                return;
            }
            self.commit(None);
        }
        panic!("changes are still unpublished");
    }

    /// The title's published names that have an address.
    fn published(&self) -> Vec<Name> {
        let zones = self.machine.view().zones;
        let nodes = zones.values().flat_map(|zone| zone.nodes()).filter(|node| node.has(Rtype::A));
        nodes.map(|node| node.owner().to_name()).filter(|name| name.is_within(&self.owner.title)).collect()
    }

    fn count(&self, table: Table, prefix: &[u8]) -> usize {
        self.rows.keys().filter(|(other, key)| *other == table && key.starts_with(prefix)).count()
    }
}

#[test]
fn a_large_title_is_published_in_batches_and_withdrawn_in_steps() {
    const HOSTS: usize = 2 * SWEEP_NAMES + 76;
    let mut cluster = Cluster::new(WITH_LARGE_TITLES);
    cluster.set_hosts(0..HOSTS / 2, 1);
    cluster.set_hosts(HOSTS / 2..HOSTS, 1);
    assert!(cluster.machine.scheduler().pending() > 4 * SIGNATURES_AHEAD);
    let mut sizes = vec![0];
    while cluster.is_busy() {
        cluster.commit(None);
        sizes.push(cluster.published().len());
        assert!(sizes.len() < 300);
    }
    sizes.dedup();
    assert_eq!(sizes, [0, HOSTS / 2, HOSTS], "each operation is published whole");

    // A burst of changes needs one version, and no background signing.
    cluster.set_hosts(0..BATCH_SIGNATURES, 2);
    assert_eq!(cluster.count(Table::Meta, b"ahead/"), 0);
    cluster.settle();

    let title = cluster.owner.title.clone();
    let released = cluster.act(Action::Release);
    assert_eq!(released.iter().filter(|row| row.table == Table::Title).count(), 1 + SWEEP_NAMES);
    let mut sizes = vec![HOSTS];
    while cluster.is_busy() {
        cluster.commit(None);
        sizes.push(cluster.published().len());
        assert!(sizes.len() < 300);
    }
    assert!(sizes.windows(2).all(|pair| pair[0] - pair[1] <= SWEEP_NAMES), "{sizes:?}");
    assert!(cluster.machine.view().zones.values().all(|zone| zone.get(&title).is_none()));
    assert_eq!(cluster.published(), []);
    assert_eq!((cluster.count(Table::Title, title.as_wire()), cluster.count(Table::Meta, b"queued/")), (1, 0));
}

#[test]
fn changes_that_wait_during_the_upgrade_are_published() {
    for changes_again in [false, true] {
        let mut cluster = Cluster::new(WITH_LARGE_TITLES - 1);
        cluster.set_hosts(0..80, 1);
        cluster.upgrade();
        assert_eq!((cluster.count(Table::Meta, b"gathered/"), cluster.count(Table::Meta, b"queued/")), (1, 0));
        if changes_again {
            cluster.set_hosts(79..81, 2);
            assert_eq!((cluster.count(Table::Meta, b"gathered/"), cluster.count(Table::Meta, b"queued/")), (0, 81));
        }
        cluster.settle();
        assert_eq!(cluster.published().len(), 80 + usize::from(changes_again));
        assert_eq!(cluster.count(Table::Meta, b"gathered/") + cluster.count(Table::Meta, b"queued/"), 0);
    }
}

/// RRSIG times wrap after 2³² seconds, and appear to be in the future after half of that.
#[test]
fn a_reloaded_machine_agrees_after_any_jump_of_consensus_time() {
    const YEAR: u64 = 365 * 86_400;
    for jump in [YEAR, 1 << 31, 69 * YEAR, 100 * YEAR, 1 << 32, 137 * YEAR] {
        for is_signing in [false, true] {
            let mut cluster = Cluster::new(fixture().genesis.rules);
            cluster.set_hosts(0..1, 1);
            if !is_signing {
                cluster.settle();
            }
            cluster.jump = jump;
            // Each commit compares the two machines.
            (0..6).for_each(|_| drop(cluster.commit(None)));
            assert!(!cluster.is_busy(), "{jump} s");
        }
    }
}
