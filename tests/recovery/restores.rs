//! Several replicas restore their backups while the one with the latest changes is off.

use std::fs;

use crate::support::eventually;
use crate::support::manual::Page;
use crate::support::process::Run;
use crate::support::testbed::{Testbed, copy_folder};

const REGISTER: &str = "title register bob.names.example.";

/// The files of a backup that a release did not write.
const CURRENT: &[&str] = &[];
const WITH_CHECKSUMS: &[&str] = &["data/restored"];
const WITHOUT_CHECKSUMS: &[&str] = &["data/restored", "SHA256SUMS", "backup.json", "data/copies"];

#[derive(Clone, Copy)]
enum Method {
    CopyDirectory,
    CopyDatabase,
    OperatorRecover,
}

fn restore(bed: &Testbed, replica: u16, omitted: &[&str], method: Method) {
    let (home, backup) = (bed.path(&format!("replica-{replica}")), bed.path(&format!("backup-{replica}")));
    let sums = fs::read_to_string(backup.join("SHA256SUMS")).unwrap();
    let kept = sums.split_inclusive('\n').filter(|line| !omitted.iter().any(|name| line.contains(name)));
    fs::write(backup.join("SHA256SUMS"), kept.collect::<String>()).unwrap();
    for path in omitted.iter().map(|name| backup.join(name)).filter(|path| path.exists()) {
        fs::remove_file(&path).or_else(|_| fs::remove_dir_all(&path)).unwrap();
    }
    fs::rename(home.join("data"), bed.path(&format!("original-{replica}"))).unwrap();
    match method {
        Method::CopyDirectory => {
            fs::remove_dir_all(&home).unwrap();
            copy_folder(&backup, &home);
        }
        Method::CopyDatabase => copy_folder(&backup.join("data"), &home.join("data")),
        Method::OperatorRecover => {
            let run = bed.run_local(&format!(
                "operator recover --dir bed/replica-{replica} --backup bed/backup-{replica} --yes"
            ));
            assert!(home.join("data").exists(), "{run:?}");
        }
    }
}

#[track_caller]
fn await_readiness(bed: &Testbed, replica: u16, start: &str, end: &str) {
    let url = format!("http://127.0.0.1:{}/readyz", bed.http(replica));
    eventually(end, || {
        let text = Run::of(std::process::Command::new("curl").args(["-s", "--noproxy", "*", "-m5", &url])).out;
        let problem: serde_json::Value = serde_json::from_str(&text).unwrap_or_default();
        let detail = problem["detail"].as_str().unwrap_or(text.trim_end());
        if detail.contains(start) && detail.ends_with(end) { Ok(()) } else { Err(text) }
    });
}

/// Restores replicas from 1 on. Any replica after them has been off since the backups.
fn a_confirmed_name_keeps_its_owner(restores: &[(&[&str], Method)]) {
    let (mut bed, restored) = (Testbed::start(&[]), 1..=restores.len() as u16);
    ["first", "second"].into_iter().for_each(|owner| drop(bed.key(owner)));
    bed.stop();
    for replica in restored.clone() {
        bed.run_local(&format!("backup --dir bed/replica-{replica} --out bed/backup-{replica}")).ok();
    }
    let running: Vec<_> = (0..=*restored.end()).map(|replica| bed.start_replica(replica)).collect();
    (0..=*restored.end()).for_each(|replica| await_readiness(&bed, replica, "", "ok"));
    bed.run(&format!("{REGISTER} --key first.key --state first")).ok();
    drop(running);

    restored.clone().zip(restores).for_each(|(replica, (omitted, method))| restore(&bed, replica, omitted, *method));
    let guide = Page::read("docs/on-call/recovery.md").section("Restore a backup");
    // A restart must not make a restored database look intact.
    for _ in 0..2 {
        let _running = [1, 2, 3].map(|replica| bed.start_replica(replica));
        for replica in restored.clone() {
            let needed = (0..=*restored.end()).filter(|peer| *peer != replica).map(|peer| format!("replica-{peer}"));
            let needed = guide.sample().replace("replica-0, replica-2", &needed.collect::<Vec<_>>().join(", "));
            await_readiness(&bed, replica, "lost or rolled back", &needed);
        }
        assert_ne!(bed.run(&format!("{REGISTER} --key second.key --state second --timeout 2")).code, 0);
    }

    // A single restore needs no decision.
    for replica in restored.skip(1) {
        let data = bed.path(&format!("replica-{replica}/data"));
        fs::remove_dir_all(&data).unwrap();
        fs::rename(bed.path(&format!("original-{replica}")), data).unwrap();
    }
    // Afterwards, the leftovers of its backup do not keep replica 1 from completing a quorum.
    for (replicas, text) in [(0..4, "@ TXT all"), (0..3, "@ TXT three")] {
        let _running: Vec<_> = replicas.clone().map(|replica| bed.start_replica(replica)).collect();
        replicas.for_each(|replica| await_readiness(&bed, replica, "", "ok"));
        bed.run_with("title set bob.names.example. --key first.key --state first", &[text]).ok();
    }
}

#[test]
fn two_restores_and_a_lagging_replica_do_not_fork() {
    a_confirmed_name_keeps_its_owner(&[(WITH_CHECKSUMS, Method::CopyDirectory), (CURRENT, Method::CopyDatabase)]);
}

#[test]
fn three_restores_do_not_fork() {
    a_confirmed_name_keeps_its_owner(&[
        (WITHOUT_CHECKSUMS, Method::CopyDirectory),
        (WITH_CHECKSUMS, Method::OperatorRecover),
        (CURRENT, Method::CopyDirectory),
    ]);
}
