//! `torrens backup --into`, which the packaged timer runs, and the replica's warning about a stale backup.

use std::fs::{self, File};
use std::io::Read;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::Command;

use serde_json::Value;

use crate::support::eventually;
use crate::support::namespace::in_namespace;
use crate::support::process::Run;
use crate::support::testbed::{Testbed, copy_folder, torrens};

fn make_due(backup: &Path) {
    let path = backup.join("backup.json");
    let mut manifest: Value = serde_json::from_slice(&fs::read(&path).unwrap()).unwrap();
    manifest["time"] = 0.into();
    fs::write(path, manifest.to_string()).unwrap();
}

#[test]
fn a_full_disk_costs_old_backups_but_never_the_last_good_one() {
    if !in_namespace("mount") {
        return;
    }
    let bed = Testbed::start(&[]);
    bed.await_epoch(0, &[1]);
    bed.kill_replica(1);
    let shell = |line: &str| Run::of(Command::new("sh").args(["-c", line]).current_dir(bed.folder.path())).ok();
    let fill = |file: &str| shell(&format!("! head -c 200M /dev/zero >> disk/{file}"));
    let listing = || shell("echo $(ls -A disk)").trim().replace("backup-00000", "");
    // A changed set-up makes a backup due.
    let rotate = || {
        shell("echo >> bed/replica-1/setup.json");
        bed.run_local("backup --dir bed/replica-1 --into disk")
    };
    shell("mkdir disk && mount -t tmpfs -o size=160m none disk");
    for _ in 0..3 {
        rotate().ok();
    }
    fill("backup-000001/data/filler");
    assert!(rotate().ok().contains("backup-000001: erased"));
    assert_eq!(listing(), "2 3 4");

    shell("echo damaged > disk/backup-000004/genesis");
    fill("filler");
    for _ in 0..2 {
        rotate().wrong("beside the last good one");
        assert_eq!(listing(), "3 4 filler");
    }
    let has_failed = || bed.text("replica-1/last-backup.json").contains("next_failed");
    assert!(has_failed());
    bed.run_local("backup --verify disk/backup-000003").ok();
    shell("rm disk/filler");
    rotate().ok();
    assert_eq!(listing(), "3 4 5");
    assert!(!has_failed());
    shell("umount disk");
}

#[test]
fn a_full_disk_is_recognized_at_each_file_of_a_backup() {
    if !in_namespace("mount") {
        return;
    }
    let bed = Testbed::start(&[]);
    bed.await_epoch(0, &[1]);
    bed.kill_replica(1);
    let shell = |line: &str| Run::of(Command::new("sh").args(["-c", line]).current_dir(bed.folder.path())).ok();
    shell("mkdir disk && mount -t tmpfs -o size=160m none disk");
    // Each further inode lets the backup fail at a later file.
    let enough = (2..200).find(|inodes| {
        shell(&format!("mount -o remount,nr_inodes={inodes} disk"));
        let run = bed.run_local("backup --dir bed/replica-1 --into disk");
        let is_made = bed.folder.path().join("disk/backup-000001").exists();
        if !is_made {
            run.wrong("needs room for a new backup");
        }
        is_made
    });
    assert!(enough.is_some_and(|inodes| inodes > 10), "{enough:?}");
    shell("umount disk");
}

#[test]
fn backups_follow_the_epoch_and_only_replaced_ones_are_erased() {
    let bed = Testbed::start(&[]);
    let (root, folder) = (bed.folder.path(), bed.folder.path().canonicalize().unwrap().join("backups"));
    let run = |line: &str| Run::of(torrens().current_dir(root).args(line.split(' ')));
    let json = |line: &str| serde_json::from_str::<Value>(&run(&format!("{line} --json")).ok()).unwrap();
    let rotate = || json("backup --dir bed/replica-1 --into backups --keep 2");
    let listing = || {
        let entries = fs::read_dir(&folder).unwrap().map(|entry| entry.unwrap().file_name().into_string().unwrap());
        let mut names: Vec<String> = entries.map(|name| name.replace("backup-00000", "")).collect();
        names.sort();
        names.join(" ")
    };
    let status_says = |text: &str| {
        eventually(text, || Some(bed.run("status").ok()).filter(|status| status.contains(text)).ok_or("no".into()))
    };
    let await_stale = |value: u8| {
        eventually("the metric for a stale backup", || {
            let metrics = bed.get(1, "/metrics")?;
            if metrics.contains(&format!("\ntorrens_backup_stale {value}")) { Ok(()) } else { Err(metrics) }
        });
        let troubles = bed.json("status", &[])["troubles"].to_string();
        assert!(!troubles.contains("newest backup"), "the automatic backup is not late yet: {troubles}");
        if value == 1 {
            assert!(!status_says("A new backup is under way").contains("All is well"));
            let own = bed.run_local("status --dir bed/replica-1").out;
            assert!(own.contains("off-site backup") && !own.contains("All is well"), "{own}");
        }
    };
    let backdate = |backup: &Value| make_due(&root.join(backup["directory"].as_str().unwrap()));
    status_says("All is well");
    for home in ["bed/replica-1", "bed/replica-2"] {
        torrens_server::internal::setup::Answers::of(&root.join(home)).set("backups", &folder).unwrap();
    }
    assert!(!status_says("Wait for the automatic backup").contains("All is well"));

    // Things that are not this replica's backups: another's, a link, a plain directory, and a backup that was started.
    assert_eq!(json("backup --dir bed/replica-2 --into backups")["result"], "copied");
    run("backup --dir bed/replica-1 --out backups/manual").ok();
    symlink("manual", folder.join("backup-000002")).unwrap();
    fs::create_dir(folder.join("backup-000003")).unwrap();
    copy_folder(&folder.join("manual"), &folder.join("backup-000004"));
    fs::write(folder.join("backup-000004/pid"), "1").unwrap();

    let first = rotate();
    assert!(first["result"] == "copied" && first["epoch"] == 0, "{first}");
    assert_eq!(rotate()["result"], "current");
    status_says("All is well");
    fs::rename(&folder, root.join("unmounted")).unwrap();
    status_says("its storage is unavailable");
    fs::rename(root.join("unmounted"), &folder).unwrap();
    status_says("All is well");
    backdate(&first);
    backdate(&rotate());
    assert_eq!(rotate()["erased"], serde_json::json!([first["directory"]]));
    assert_eq!(listing(), "1 2 3 4 6 7 manual");

    bed.pass("refresh", &[]);
    await_stale(1);
    eventually("erasure of the founding shares", || {
        let is_erased =
            bed.text("replica-1/secrets.key") != fs::read_to_string(folder.join("manual/secrets.key")).unwrap();
        if is_erased { Ok(()) } else { Err("not yet".into()) }
    });

    // Without the new block key, the replica is locked out, and even a directory that does not show it fails verification.
    run("backup --dir bed/replica-1 --out broken").ok();
    fs::remove_dir_all(root.join("broken/shares")).unwrap();
    run("backup --dir broken --into backups").wrong("locked out of epoch 1");
    fs::remove_file(root.join("broken/configuration.json")).unwrap();
    run("backup --dir broken --into backups").wrong("none was erased");
    assert_eq!(listing(), "1 2 3 4 6 7 manual");

    let mut old_secrets = File::open(folder.join("backup-000007/secrets.key")).unwrap();
    assert_eq!(rotate()["epoch"], 1);
    assert_eq!(listing(), "1 2 3 4 8 manual");
    let mut bytes = Vec::new();
    old_secrets.read_to_end(&mut bytes).unwrap();
    assert!(!bytes.is_empty() && bytes.iter().all(|byte| *byte == 0));
    assert_eq!(json("backup --verify backups/backup-000008")["epoch"], 1);
    assert!(run("backup --verify backups/manual").ok().contains("epoch 0"));
    run("backup --dir backups/manual --into backups").wrong("backup-000008 is from epoch 1");
    assert_eq!(listing(), "1 2 3 4 8 manual");

    eventually("current backups", || {
        rotate();
        run("backup --dir bed/replica-2 --into backups").ok();
        let metrics = bed.get(1, "/metrics")?;
        if metrics.contains("\ntorrens_backup_stale 0") { Ok(()) } else { Err(metrics) }
    });
    await_stale(0);

    run("operator link-key --dir bed/replica-1").ok();
    await_stale(1);
    assert_eq!(rotate()["result"], "copied");
}
