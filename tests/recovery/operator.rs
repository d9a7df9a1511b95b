//! `torrens operator check` and `torrens operator recover`, with what `torrens status` says meanwhile.

use std::fs;

use proptest::prelude::*;
use serde_json::Value;

use crate::cluster::monitoring::expect_status;
use crate::support::process::Run;
use crate::support::testbed::{Testbed, copy_folder};
use crate::support::{LIBFAKETIME, Steps, eventually};
use torrens_core::time::Timestamp;
use torrens_server::internal::checks::{Evidence, Proof};

#[track_caller]
fn says(run: Run, code: i32, text: &str) {
    assert!(run.code == code && (run.out.contains(text) || run.err.contains(text)), "{text}: {run:?}");
}

/// Waits until the first problem in the status has both texts, and returns the status.
#[track_caller]
fn await_cause(bed: &Testbed, what: &str, remedy: &str) -> Value {
    eventually(what, || {
        let status: Value = serde_json::from_str(&bed.run("status --json").out).unwrap();
        let has = |field: &str, text: &str| status["troubles"][0][field].as_str().is_some_and(|it| it.contains(text));
        if has("what", what) && has("remedy", remedy) { Ok(status) } else { Err(status["troubles"].to_string()) }
    })
}

/// The proof that the same files would give on another machine. The drills use a real one.
fn from_elsewhere(token: &str) -> String {
    let mut proof = Proof::parse(token.trim()).unwrap();
    for evidence in &mut proof.evidence {
        if let Evidence::Backup { location, .. } | Evidence::SecretsCopy { location, .. } = evidence {
            location.machine.0[0] ^= 1;
            location.disks.insert("mirror".into());
        }
    }
    proof.to_string()
}

#[test]
fn a_check_accepts_only_this_members_current_secrets_and_a_backup_elsewhere() {
    let (mut steps, bed) = (Steps::new(), Testbed::start(&[]));
    let offline = |options: &str| bed.run_local(&format!("operator check --offline {options}")).ok();
    let check = |words: &str| bed.run_local(&format!("operator check {words} --dir bed/replica-1"));
    let status_says = |text: &str| {
        eventually(text, || {
            let run = bed.run_local("status --dir bed/replica-1");
            if run.out.contains(text) { Ok(run.out) } else { Err(run.out + &run.err) }
        })
    };
    expect_status(&bed, "All is well.");
    for replica in [1, 2] {
        bed.run_local(&format!("backup --dir bed/replica-{replica} --out backup-{replica}")).ok();
    }
    status_says("has no backup that would survive the loss of its disk");
    status_says("Your share of root 0 is due for a check");

    steps.next("a new approval key is a warning until its offline proof arrives");
    bed.as_operator(1, &format!("new approval-key {}", bed.generate_key("approval", "--post-quantum")), &[]).ok();
    await_cause(&bed, "has never signed", "prove-key");
    check(&offline("--approval-key approval.key")).ok();
    expect_status(&bed, "All is well.");

    steps.next("somebody else's file records nothing");
    let records = || fs::read(bed.path("replica-1/checks.json")).unwrap();
    let before = records();
    bed.key("other");
    for (options, cause) in [
        ("--approval-key other.key", "but this member has registered"),
        ("--root-share bed/keys/root-share-2.key", "belongs to holder 2"),
        ("--key-copy backup-2", "the keys of another member"),
        ("--backup backup-2", "is another replica's"),
    ] {
        says(check(&from_elsewhere(&offline(options))), 2, cause);
        assert_eq!(records(), before, "{options}");
    }

    steps.next("each slip fails");
    for options in ["--backup backup-1", "--key-copy backup-1"] {
        let run = check(options);
        assert!(run.code == 1 && ["own disk", "only in memory"].iter().any(|it| run.out.contains(it)), "{run:?}");
    }
    bed.run_local("backup --dir bed/replica-1 --out broken").ok();
    fs::write(bed.file("broken/genesis"), "damaged").unwrap();
    let damaged = bed.run_local("operator check --offline --backup broken");
    for words in [damaged.out.as_str(), "--backup broken"] {
        says(check(words), 1, "does not pass `torrens backup --verify`");
    }
    says(damaged, 1, "broken is unusable");
    status_says("does not pass `torrens backup --verify`");
    says(check("--root-share bed/keys/root-share-1.key"), 2, "--offline");
    check(&Proof { made: Timestamp(0), evidence: Vec::new() }.to_string()).wrong("is dated 1970");

    steps.next("with everything proved, only a proposal waits");
    let all =
        "--approval-key approval.key --root-share bed/keys/root-share-1.key --key-copy backup-1 --backup backup-1";
    let proof = from_elsewhere(&offline(all));
    check(&proof).ok();
    status_says("All is well.\nNext deadlines:");
    says(check("--registry-key other.key"), 2, "but the registry key is");
    let id = bed.propose("refresh", &[]);
    let is_warned = |replica| bed.as_operator(replica, "review", &[]).err.contains("off-site backup is unproved");
    assert!(!is_warned(1) && is_warned(2));
    status_says(&format!("No problems found.\nWaiting for you:\n  Proposal {id:.12}"));
    expect_status(&bed, "Waiting for the operators:");
    assert!(!bed.run_local("status --dir bed/replica-0").ok().contains("awaits approval"));

    steps.next("a passphrase must be the right one");
    fs::write(bed.file("right"), "several unrelated words").unwrap();
    fs::write(bed.file("wrong"), "several unrelated worms").unwrap();
    bed.run_local("operator lock --dir bed/replica-1 --passphrase-file right").ok();
    status_says("Your passphrase is due");
    says(check("--passphrase-file wrong"), 2, "passphrase");
    check("--passphrase-file right").ok();
    assert!(!status_says("Waiting for you").contains("is due for a check"));

    steps.next("a new epoch supersedes the backup");
    for replica in [2, 3] {
        bed.as_operator(replica, &format!("approve {id} --yes"), &[]).ok();
    }
    bed.await_epoch(1, &[0, 1, 2, 3]);
    status_says("Your off-site backup is due");
    says(check(&format!("{proof} --passphrase-file right")), 1, "it is from epoch 0");
    eventually("the request for a backup", || {
        fs::metadata(bed.path("replica-1/backup-due")).map_err(|it| it.to_string())
    });
    assert!(!bed.path("replica-0/backup-due").exists(), "it has never had a backup");

    steps.next("it also supersedes the copy of secrets.key, until one command replaces that");
    status_says("it has the founding shares");
    let erase = |copy: &str| {
        bed.run_local(&format!("operator erase-shares --dir bed/replica-1 --passphrase-file right --key-copy {copy}"))
    };
    for replica in [1, 2] {
        fs::create_dir(bed.file(&format!("copy-{replica}"))).unwrap();
        let [from, to] = ["backup", "copy"].map(|name| bed.file(&format!("{name}-{replica}/secrets.key")));
        fs::copy(from, to).unwrap();
    }
    says(erase("copy-2"), 2, "the keys of another member");
    says(erase("bed/replica-1"), 2, "choose removable storage");
    let old = fs::File::open(bed.file("copy-1/secrets.key")).unwrap();
    says(erase("copy-1"), 1, "was written, but failed its check");
    says(erase("mistyped"), 1, "had no copy, so no copy was erased");
    assert!(std::io::read_to_string(old).unwrap().bytes().all(|byte| byte == 0));
    says(bed.run_local("operator check --offline --key-copy copy-1 --passphrase-file wrong"), 2, "wrong passphrase");
    let proof = from_elsewhere(&offline("--key-copy copy-1 --passphrase-file right"));
    check(&format!("{proof} --passphrase-file right")).ok();

    steps.next("shares that are a year old call for a refresh");
    for (offset, is_due) in [("+364d", false), ("+366d", true)] {
        let clock = [("LD_PRELOAD", LIBFAKETIME), ("FAKETIME", offset), ("FAKETIME_DONT_FAKE_MONOTONIC", "1")];
        let run = Run::of(bed.local("status --dir bed/replica-1").envs(clock));
        assert_eq!(run.out.contains("`torrens proposal new refresh`"), is_due, "{run:?}");
    }

    steps.next("a new key outdates the proof of a mirror, even once the local backup has that key");
    let back_up = || bed.run_local("backup --dir bed/replica-1 --into rotated").ok();
    eventually("the proof of a current mirror", || {
        back_up();
        check(&format!("{} --passphrase-file right", from_elsewhere(&offline("--backup rotated"))));
        let status: Value = serde_json::from_str(&bed.run_local("status --json --dir bed/replica-1").out).unwrap();
        let backup = &status["operator_checks"]["backup"];
        if backup["result"] == "ok" { Ok(()) } else { Err(backup.to_string()) }
    });
    bed.run_local("operator link-key --dir bed/replica-1 --passphrase-file right").ok();
    assert!(!status_says("Your off-site backup is due").contains("All is well"));
    back_up();
    assert!(!status_says("Your off-site backup is due").contains("All is well"));
}

#[test]
fn a_moved_member_sees_itself_and_is_led_to_its_proposal() {
    let bed = Testbed::start(&[]);
    let recover = |options: &str| bed.run_local(&format!("operator recover --dir bed/replica-3 {options}"));
    let status = || bed.run_local("status --dir bed/replica-3").ok();
    bed.kill_replica(3);
    let settings = || fs::read_to_string(bed.path("replica-3/replica.toml")).unwrap();
    let before = settings();
    says(recover("--yes --dns-address 192.0.2.7"), 2, "does not have the address 192.0.2.7");
    says(recover("--dry-run --dns-address 127.0.0.7"), 0, "to listen on 127.0.0.7");
    assert_eq!(settings(), before);

    let report: Value = serde_json::from_str(&recover("--yes --json --dns-address 127.0.0.7").ok()).unwrap();
    let proposal = report["proposal"].as_str().unwrap().strip_suffix(" --dir bed/replica-3").unwrap();
    let _replica = bed.start_replica(3);
    // As behind NAT, the published address does not lead to the replica.
    eventually("the replica's own answer", || {
        let text = status();
        if text.contains(proposal) && !text.contains("does not answer at") { Ok(()) } else { Err(text) }
    });
    says(recover(""), 0, proposal);
    says(recover(""), 0, "Procedure: none");
    bed.pass(proposal.strip_prefix("torrens proposal new ").unwrap(), &[]);
    eventually("the end of the move", || {
        let text = recover("").out;
        if text.contains("4 of 4 replicas are ready") && !text.contains(proposal) { Ok(()) } else { Err(text) }
    });
    assert!(!status().contains(proposal));
}

#[test]
fn recover_chooses_the_procedure_that_can_succeed() {
    let (mut steps, bed) = (Steps::new(), Testbed::start(&[]));
    let recover =
        |replica: u16, options: &str| bed.run_local(&format!("operator recover --dir bed/replica-{replica} {options}"));
    let lose = |path: &str| fs::remove_dir_all(bed.path(path)).unwrap();
    let back_up = |out: &str| bed.run_local(&format!("backup --dir bed/replica-3 --out {out}")).ok();
    back_up("backups/old");
    bed.pass("refresh", &[]);
    bed.await_epoch(1, &[0, 1, 2, 3]);
    await_cause(&bed, "the newest backup is from epoch 0", "torrens-backup");
    back_up("backups/current");
    back_up("backups/broken");
    fs::write(bed.file("backups/broken/genesis"), "damaged").unwrap();
    says(recover(3, ""), 0, "Procedure: none");

    steps.next("a copy of a running member does not become a second instance");
    copy_folder(bed.file("backups/current").as_ref(), &bed.path("replica-9"));
    says(recover(9, "--yes"), 1, "Procedure: stop");

    says(bed.run_local("status --dir lost"), 2, "`torrens operator recover --dir lost`");
    bed.kill_replica(3);
    await_cause(&bed, "the port is closed", "torrens operator recover");
    for (lost, options, procedure) in [
        (None, "", "restart"),
        (Some("replica-3/data"), "", "lost-disk"),
        (Some("replica-3/shares"), "", "restore"),
        (Some("replica-3"), "--backup backups", "restore"),
    ] {
        steps.next(&format!("{procedure} after the loss of {lost:?}"));
        lost.into_iter().for_each(lose);
        says(recover(3, &format!("{options} --dry-run")), 0, &format!("Procedure: {procedure}"));
        says(recover(3, options), 2, "add --yes");
        assert!(lost.is_none_or(|path| !bed.path(path).exists()), "it changed something without confirmation");
        recover(3, &format!("{options} --yes")).ok();
        let _replica = bed.start_replica(3);
        bed.await_epoch(1, &[3]);
    }

    steps.next("with two members locked out, nothing advises a rejoin");
    bed.run_local("backup --dir bed/replica-2 --out second").ok();
    bed.kill_replica(2);
    ["replica-2/shares", "replica-3/shares"].into_iter().for_each(lose);
    says(recover(3, "--backup missing --yes"), 2, "the directory does not exist");
    says(recover(3, "--backup backups/broken --yes"), 1, "backups/broken is unusable");
    says(recover(3, "--backup backups/broken --yes"), 1, "pass it with --backup DIR");
    says(recover(3, "--backup backups/old --yes"), 1, "Procedure: wait");
    let [second, third] = [2, 3].map(|replica| bed.start_replica(replica));
    await_cause(&bed, "are locked out", "found a successor");
    says(recover(3, "--backup backups/old --yes"), 1, "Procedure: successor");
    says(recover(0, "--yes"), 1, "Procedure: successor");
    says(bed.run_local("operator rejoin --dir bed/replica-2"), 0, "cannot be approved now");

    steps.next("one backup restores the quorum, which approves the other's rejoin");
    says(recover(2, "--yes"), 2, "stop the replica");
    drop(second);
    says(recover(2, "--yes"), 0, "withdrawn");
    let second = bed.start_replica(2);
    bed.await_epoch(1, &[2]);
    await_cause(&bed, "locked out of epoch 1", "torrens operator recover");
    fs::write(bed.file("request"), recover(3, "--backup backups/old --yes").ok()).unwrap();
    await_cause(&bed, "has requested to rejoin", "torrens proposal new rejoin");
    bed.pass("rejoin request", &[]);
    bed.await_epoch(2, &[0, 1, 2, 3]);

    steps.next("a single survivor shows how long its signatures last");
    expect_status(&bed, "but the cluster is in epoch 2");
    drop((second, third));
    bed.kill_replica(1);
    let status = await_cause(&bed, "there is no quorum", "torrens operator recover");
    assert!(status["deadlines"][0]["what"].as_str().is_some_and(|it| it.contains("signatures expire")), "{status}");
    says(bed.run("trust refresh --timeout 5"), 3, "there is no quorum");
}

proptest! {
    #[test]
    fn only_an_unchanged_proof_parses(made: u64, certificate: String, sharing: [u8; 20], at: prop::sample::Index) {
        let evidence = vec![Evidence::RootShare { certificate, sharing, holder: 1 }];
        let proof = Proof { made: Timestamp(made), evidence };
        let mut token = proof.to_string();
        prop_assert_eq!(Proof::parse(&token), Some(proof));
        let at = at.index(token.len());
        prop_assert_eq!(Proof::parse(&token[..at]), None);
        let other = if token.remove(at) == 'A' { 'B' } else { 'A' };
        token.insert(at, other);
        prop_assert_eq!(Proof::parse(&token), None);
    }
}
