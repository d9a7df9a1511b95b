//! Forced recoveries with `torrens operator recover`.

use std::fs;
use std::process::Command;

use crate::support::dns::try_dig;
use crate::support::manual::{Page, compare_output};
use crate::support::process::Run;
use crate::support::testbed::{Testbed, copy_folder, torrens};
use crate::support::{LIBFAKETIME, eventually};

pub(super) fn request(bed: &Testbed, replica: u16, path: &str, options: &[&str]) -> String {
    let url = format!("http://127.0.0.1:{}{path}", bed.http(replica));
    Run::of(Command::new("curl").args(["-s", "--noproxy", "*", "--max-time", "5", &url]).args(options)).out
}

#[track_caller]
pub(super) fn await_readiness(bed: &Testbed, replica: u16, expected: &str) {
    eventually(expected, || {
        let body = request(bed, replica, "/readyz", &[]);
        if body.contains(expected) { Ok(()) } else { Err(body) }
    });
}

fn register(bed: &Testbed, owner: &str) {
    bed.key(owner);
    bed.run(&format!("title register {owner}.names.example --key {owner}.key --state {owner}")).ok();
}

fn has_title(bed: &Testbed, replica: u16, owner: &str) -> bool {
    request(bed, replica, &format!("/v1/titles/{owner}.names.example"), &[]).contains("ed25519:")
}

pub(super) fn back_up(bed: &Testbed, replica: u16) {
    let (home, out) = (bed.path(&format!("replica-{replica}")), bed.path(&format!("backup-{replica}")));
    bed.await_execution([replica]);
    Run::of(torrens().args(["backup", "--dir"]).arg(home).arg("--out").arg(out)).ok();
}

pub(super) fn restore_database(bed: &Testbed, replica: u16) {
    let data = bed.path(&format!("replica-{replica}/data"));
    fs::remove_dir_all(&data).unwrap();
    copy_folder(&bed.path(&format!("backup-{replica}/data")), &data);
}

#[test]
fn a_decision_keeps_the_latest_backup_and_stops_the_replica_with_more() {
    let mut bed = Testbed::start(&[]);
    back_up(&bed, 1);
    register(&bed, "kept");
    back_up(&bed, 2);
    register(&bed, "lost");
    bed.await_execution([0]);
    bed.stop();
    let recover = || {
        (1..3).for_each(|replica| restore_database(&bed, replica));
        let options = [(1, "--skip-startup-check"), (2, "--skip-startup-check"), (3, "--lost-disk")];
        let running = options.map(|(replica, option)| bed.start_replica_with(replica, &[option]));
        let report = bed.await_decision(1, "");
        assert!(report["losses"].to_string().contains("later changes on replica-0"), "{report}");
        assert!(bed.operator_recover(1, "").out.contains("Nothing was signed"));
        let epoch = bed.recover_by_decision([1, 2, 3]);
        (1..4).for_each(|replica| await_readiness(&bed, replica, "ok\n"));
        (running, epoch)
    };
    let (first, first_epoch) = recover();
    assert!(bed.text("replica-1/log").contains("only a signed decision gives up history"));
    register(&bed, "again");
    drop(first);
    let (_second, epoch) = recover();
    assert!(epoch > first_epoch);
    bed.await_epoch(epoch, &[1, 2, 3]);
    register(&bed, "new");

    let survivor = bed.start_replica(0);
    await_readiness(&bed, 0, "has diverged");
    eventually("the list of lost changes", || {
        let out = bed.operator_recover(0, "--dry-run").out;
        if out.contains("changes to lost.names.example") && !out.contains("kept.names") { Ok(()) } else { Err(out) }
    });
    assert_eq!(try_dig(bed.dns(0), "names.example SOA").unwrap().status, "SERVFAIL");
    assert!(survivor.stop().success());
    assert!(bed.operator_recover(0, "--yes").ok().contains("data.lost-1"));
    let _survivor = bed.start_replica(0);
    await_readiness(&bed, 0, "ok\n");
    for replica in 0..4 {
        assert_eq!(["kept", "lost", "again", "new"].map(|it| has_title(&bed, replica, it)), [true, false, false, true]);
    }
}

#[test]
fn operators_must_name_a_member_that_would_make_the_recovery_unnecessary() {
    let mut bed = Testbed::start(&[]);
    register(&bed, "kept");
    bed.key("offline");
    assert!(bed.operator_recover(1, "--yes --without 0").ok().contains("Procedure: none"));
    bed.stop();
    let _running = [bed.start_replica(1), bed.start_replica(2), bed.start_replica_with(3, &["--lost-disk"])];
    (1..4).for_each(|replica| drop(bed.await_decision(replica, "--without 0")));
    assert!(bed.operator_recover(1, "--yes").out.contains("Procedure: wait"));
    bed.operator_recover(1, "--yes --without 1").wrong("no other member");
    bed.operator_recover(1, "--yes --without 0 --approval-key offline.key").wrong("not the member's approval key");
    assert!(request(&bed, 1, "/v1/recovery", &["-H", "Content-Type:", "--data", "junk"]).contains("malformed"));
    // A repeated approval counts once.
    for replica in [1, 1, 2] {
        assert!(bed.operator_recover(replica, "--yes --without 0 --no-wait").ok().contains("Approved by"));
    }
    // For the last operator, 20 seconds of the decision's five minutes are left.
    let epoch = bed.await_decision(3, "--without 0")["decision"]["epoch"].as_u64().unwrap();
    let offset = (1_767_225_600 + 300 * epoch + 280) as i64 - torrens::client::local_time().seconds() as i64;
    let clock =
        [("LD_PRELOAD", LIBFAKETIME), ("FAKETIME", &format!("{offset:+}")), ("FAKETIME_DONT_FAKE_MONOTONIC", "1")];
    let arguments = "operator recover --yes --without 0 --dir".split(' ');
    let run = Run::of(torrens().envs(clock).args(arguments).arg(bed.path("replica-3")));
    assert!(run.err.contains("Signing at") && run.out.contains("A quorum has approved"), "{run:?}");
    let guide = Page::read("docs/on-call/forced-recovery.md").section("Recover from more than f lost databases");
    compare_output(guide.with("105120", &epoch.to_string()).sample(), &run.out).unwrap();
    register(&bed, "new");
    assert!(has_title(&bed, 3, "kept"));
}
