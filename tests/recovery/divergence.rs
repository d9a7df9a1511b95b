//! Replicas whose histories have forked, after a restore from backups or a fault in execution.

use std::collections::BTreeMap;
use std::fs;
use std::process::Command;

use crate::support::dns::try_dig;
use crate::support::eventually;
use crate::support::process::{Process, Run};
use crate::support::testbed::{Testbed, copy_folder};
use torrens_core::rows::{Row, Table};
use torrens_server::internal::export_to;
use torrens_store::rocks::RocksStore;
use torrens_store::serve::tree_of;
use torrens_store::{Batch, Durability, Store};

const BOB: &str = "bob.names.example.";
const LOST: &str = "192.0.2.9";
const CURRENT: &str = "203.0.113.66";
const DISPUTED: &str = "commit history conflicts with";
const DIVERGED: &str = "commit history has diverged";

struct Fork {
    running: BTreeMap<u16, Process>,
    bed: Testbed,
}

impl Fork {
    /// Replicas 1 to 3 run a history in which `BOB` has another owner than in that of replica 0, which is stopped. Each
    /// keeps its database of the lost history as `lost`.
    ///
    /// They need no decision: unlike a backup, a copy of a database looks intact.
    fn new() -> Self {
        let mut fork = Self { running: BTreeMap::new(), bed: Testbed::start(&[]) };
        fork.bed.stop();
        (1..4).for_each(|replica| fork.copy(replica, "data", "backup"));
        fork.bed.start_again();
        fork.register("first", LOST);
        (0..4).for_each(|replica| fork.serves(replica, LOST));
        fork.bed.stop();
        for replica in 1..4 {
            fork.copy(replica, "data", "lost");
            fork.copy(replica, "backup", "data");
            fork.start(replica, &[]);
        }
        (1..4).for_each(|replica| fork.is_ready(replica));
        fork.register("second", CURRENT);
        (1..4).for_each(|replica| fork.serves(replica, CURRENT));
        fork
    }

    fn copy(&self, replica: u16, from: &str, to: &str) {
        let [from, to] = [from, to].map(|name| self.bed.path(&format!("replica-{replica}/{name}")));
        if to.exists() {
            fs::remove_dir_all(&to).unwrap();
        }
        copy_folder(&from, &to);
    }

    fn register(&self, owner: &str, address: &str) {
        self.bed.key(owner);
        self.bed.run(&format!("title register {BOB} --key {owner}.key --state {owner}")).ok();
        self.set(owner, address);
    }

    fn set(&self, owner: &str, address: &str) {
        self.bed
            .run_with(&format!("title set {BOB} --key {owner}.key --state {owner}"), &[&format!("@ A {address}")])
            .ok();
    }

    fn stop(&mut self, replica: u16) {
        if let Some(process) = self.running.remove(&replica) {
            assert!(process.stop().success());
        }
    }

    fn start(&mut self, replica: u16, options: &[&str]) {
        self.stop(replica);
        self.running.insert(replica, self.bed.start_replica_with(replica, options));
    }

    #[track_caller]
    fn reports(&self, replica: u16, path: &str, expected: &str) {
        let url = format!("http://127.0.0.1:{}{path}", self.bed.http(replica));
        eventually(&format!("'{expected}' from replica {replica}"), || {
            let body = Run::of(Command::new("curl").args(["-s", "--noproxy", "*", "--max-time", "5", &url])).out;
            if body.contains(expected) { Ok(()) } else { Err(body) }
        });
    }

    #[track_caller]
    fn is_ready(&self, replica: u16) {
        self.reports(replica, "/readyz", "ok\n");
    }

    #[track_caller]
    fn serves(&self, replica: u16, address: &str) {
        self.bed.await_records(replica, BOB, "A", &[address]);
    }

    #[track_caller]
    fn has_diverged(&self, replica: u16) {
        self.reports(replica, "/readyz", DIVERGED);
        self.reports(replica, "/metrics", r#"torrens_findings{kind="divergence",zone="",result="failed"} 1"#);
        self.reports(replica, "/ca.crl", DIVERGED);
        self.reports(replica, &format!("/v1/titles/{BOB}"), DIVERGED);
        assert_eq!(try_dig(self.bed.dns(replica), &format!("{BOB} A")).unwrap().status, "SERVFAIL");
    }

    #[track_caller]
    fn status_says(&self, expected: &str) {
        eventually("the status", || {
            let run = self.bed.run("status --timeout 5");
            let text = run.out + &run.err;
            if text.contains(expected) && text.contains("--lost-disk") { Ok(()) } else { Err(text) }
        });
    }
}

#[test]
fn a_replica_on_a_lost_history_stops_answering_once_a_quorum_contradicts_it() {
    let mut fork = Fork::new();
    fork.copy(0, "data", "lost");
    for options in [&["--serve-only"][..], &[]] {
        [0, 3].into_iter().for_each(|replica| fork.stop(replica));
        fork.copy(0, "lost", "data");
        fork.start(0, options);
        fork.reports(0, "/readyz", DISPUTED);
        fork.serves(0, LOST);

        fork.start(3, &[]);
        fork.has_diverged(0);
        fork.status_says(DIVERGED);
        (1..4).for_each(|replica| fork.is_ready(replica));
        let status = fork.bed.run("status").out;
        assert_eq!(status.lines().filter(|it| it.starts_with("- ") && it.contains(DIVERGED)).count(), 1, "{status}");
        let check = fork.bed.run("check names.example.");
        let text = check.out + &check.err;
        assert!(text.contains("could not be fetched"), "{text}");
        assert!(!text.contains("roll-issuer") && !text.contains("--new-root"), "{text}");

        // The verdict survives a restart without a quorum.
        fork.stop(3);
        fork.start(0, options);
        fork.has_diverged(0);
    }
    fork.start(3, &[]);
    fork.start(0, &["--lost-disk"]);
    fork.is_ready(0);
    fork.stop(1);
    fork.set("second", "203.0.113.67");
    fork.serves(0, "203.0.113.67");
}

#[test]
fn a_serve_only_replica_answers_again_once_a_quorum_shares_its_history() {
    let mut fork = Fork { running: BTreeMap::new(), bed: Testbed::start(&[]) };
    fork.register("first", CURRENT);
    (0..4).for_each(|replica| fork.serves(replica, CURRENT));
    fork.bed.stop();
    (0..4).for_each(|replica| fs::write(fork.bed.path(&format!("replica-{replica}/data/diverged")), "").unwrap());
    fork.start(0, &["--serve-only"]);
    fork.has_diverged(0);
    (1..4).for_each(|replica| fork.start(replica, &["--serve-only"]));
    // Peers that are ahead clear no verdict, so only the two highest replicas are sure to answer.
    eventually("answers from two replicas", || {
        let answers = (0..4).flat_map(|replica| try_dig(fork.bed.dns(replica), &format!("{BOB} A")));
        let count = answers.filter(|answer| answer.status == "NOERROR").count();
        if count >= 2 { Ok(()) } else { Err(format!("{count} answer")) }
    });
}

#[test]
fn both_sides_of_an_even_split_pause_and_keep_answering() {
    let mut fork = Fork::new();
    fork.stop(1);
    fork.copy(1, "lost", "data");
    (0..2).for_each(|replica| fork.start(replica, &[]));
    (0..4).for_each(|replica| fork.reports(replica, "/readyz", DISPUTED));
    fork.status_says(DISPUTED);
    (0..).zip([LOST, LOST, CURRENT, CURRENT]).for_each(|(replica, address)| fork.serves(replica, address));

    // Replicas 2 and 3 resume without a restart.
    (0..2).for_each(|replica| fork.stop(replica));
    (0..2).for_each(|replica| fork.start(replica, &["--lost-disk"]));
    (0..4).for_each(|replica| drop(fork.bed.await_decision(replica, "")));
    fork.bed.recover_by_decision([0, 1, 2]);
    (0..4).for_each(|replica| fork.is_ready(replica));
    fork.set("second", "203.0.113.67");
    (0..4).for_each(|replica| fork.serves(replica, "203.0.113.67"));
}

#[test]
fn a_successor_does_not_inherit_a_lost_history() {
    let mut fork = Fork::new();
    fork.start(0, &[]);
    fork.has_diverged(0);
    (0..4).for_each(|replica| fork.stop(replica));
    let export = |replicas: &[u16]| {
        let homes: Vec<_> = replicas.iter().map(|replica| fork.bed.path(&format!("replica-{replica}"))).collect();
        export_to(&fork.bed.path("plan.state"), &homes, None, &|_| {}).map(drop).map_err(|error| format!("{error:#}"))
    };
    assert_eq!(export(&[1, 2, 3]), Ok(()));
    fork.copy(1, "lost", "data");
    for (replicas, expected) in [(&[0][..], "has diverged"), (&[1, 2, 3], "conflicting histories")] {
        let error = export(replicas).unwrap_err();
        assert!(error.contains(expected), "{error}");
    }
}

/// As after a bug in execution: the same blocks, but another state.
#[test]
fn a_replica_with_a_conflicting_state_root_stays_up_until_it_is_replaced() {
    let mut fork = Fork { running: BTreeMap::new(), bed: Testbed::start(&[]) };
    fork.bed.kill_replica(0);
    {
        let mut store = RocksStore::open_any(&fork.bed.path("replica-0/data")).unwrap();
        let (mut tree, row) = (tree_of(&store).unwrap(), Row::put(Table::Meta, b"stray", vec![1]));
        tree.apply(&row);
        let batch = Batch { rows: vec![row], local: tree.local_sums().into(), ..Batch::default() };
        store.commit(batch, Durability::Sync).unwrap();
    }
    fork.start(0, &[]);
    fork.reports(0, "/v1/health", "findings");
    fork.register("first", CURRENT);
    fork.has_diverged(0);
    fork.start(0, &[]);
    fork.has_diverged(0);
    fork.start(0, &["--lost-disk"]);
    fork.serves(0, CURRENT);
}

#[test]
fn a_panic_in_the_comparison_does_not_stop_consensus() {
    let mut fork = Fork { running: BTreeMap::new(), bed: Testbed::start(&[]) };
    fork.bed.stop();
    fs::write(fork.bed.path("replica-0/planted-panic"), "compare-histories").unwrap();
    (0..3).for_each(|replica| fork.start(replica, &[]));
    (0..3).for_each(|replica| fork.is_ready(replica));
    fork.register("first", CURRENT);
    fork.serves(0, CURRENT);
    fork.stop(0);
    assert!(fork.bed.text("replica-0/log").contains("planted in the divergence monitor"));
}
