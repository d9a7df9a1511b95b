//! All replicas return to an unmarked copy, and continue with a second history.

use std::fs;

use serde_json::Value;

use super::{audit, command, plan_from, proven, set, with_title_in};
use crate::support::owner::NAME;
use crate::support::process::Run;
use crate::support::testbed::{CURVES, Testbed, copy_folder};
use torrens::client::report::receipt::Receipt;
use torrens::replica::heads::SignedHead;
use torrens_replica::signed_state::root_to_text;

/// Writes a receipt, and returns its state root.
fn prove(bed: &Testbed, file: &str) -> SignedHead {
    bed.run(&format!("title prove {NAME} --out {file}")).ok();
    let receipt: Receipt = serde_json::from_slice(&fs::read(bed.file(file)).unwrap()).unwrap();
    SignedHead::from_bytes(&receipt.head).unwrap()
}

#[test]
fn a_second_history_is_recorded_whatever_else_fails() {
    let mut bed = with_title_in(Testbed::start(&[CURVES]));
    bed.stop();
    copy_folder(&bed.dir(), bed.file("copy").as_ref());
    bed.start_again();
    (0..3).for_each(|count| set(&bed, "alice", &format!("first 60 TXT {count}")));
    let good = audit(&bed, "--dir audit", 0)["last_good"].take();
    bed.stop();
    fs::remove_dir_all(bed.dir()).unwrap();
    fs::rename(bed.file("copy"), bed.dir()).unwrap();
    fs::remove_dir_all(bed.file("torrens")).unwrap();
    bed.start_again();
    // The second history overtakes the first, so that its roots contradict none that the auditor has.
    (0..12).for_each(|count| set(&bed, "alice", &format!("second 60 TXT {count}")));
    let later = prove(&bed, "later.receipt");
    assert!(Some(later.head.height) > good["height"].as_u64());

    let mut receipt: Receipt = serde_json::from_slice(&fs::read(bed.file("later.receipt")).unwrap()).unwrap();
    let mut rival = later.head;
    rival.position = 0;
    receipt.head = super::colluders::sign_root(&bed, rival).to_bytes();
    fs::write(bed.file("rival.receipt"), serde_json::to_vec(&receipt).unwrap()).unwrap();
    receipt.head.clear();
    fs::write(bed.file("invalid.receipt"), serde_json::to_vec(&receipt).unwrap()).unwrap();

    // The directory, the options, a directory that a file blocks, and whether there is evidence.
    for (dir, options, blocked, is_proven) in [
        ("blocks", "", None, false),
        ("blocks-no-scratch", "", Some("tmp"), false),
        ("roots", "--receipt rival.receipt", None, true),
        ("roots-bad-receipt", "--receipt rival.receipt --receipt invalid.receipt", None, true),
        ("roots-no-scratch", "--receipt rival.receipt", Some("tmp"), true),
        ("roots-no-state", "--receipt rival.receipt", Some("last-good"), true),
        ("roots-no-evidence", "--receipt rival.receipt", Some("evidence"), false),
    ] {
        let home = bed.folder.path().join(dir);
        copy_folder(bed.file("audit").as_ref(), &home);
        blocked.iter().for_each(|name| fs::write(home.join(name), "").unwrap());
        drop(fs::create_dir(home.join("tmp")));
        let words = format!("audit --once --json --cluster bed/cluster.toml --dir {dir} {options}");
        let run = Run::of(command(&bed, &words).env("TMPDIR", home.join("tmp")));
        assert_eq!(run.code, 1, "{dir}: {run:?}");

        blocked.iter().for_each(|name| fs::remove_file(home.join(name)).unwrap());
        let (first, again) =
            (serde_json::from_str::<Value>(&run.out).unwrap(), audit(&bed, &format!("--dir {dir}"), 1));
        assert_eq!(
            (&again["violations"], &again["last_good"]["root"]),
            (&first["violations"], &good["root"]),
            "{again}"
        );
        if is_proven {
            proven(&bed, &again["violations"][0], "conflict", "");
        }
    }
    assert_eq!(plan_from(&bed, &"blocks/last-good".into(), "plan"), good["root"]);

    // A run that was killed before it had examined the roots. The replicas do not show them again.
    bed.stop();
    let mut record: Value = serde_json::from_slice(&fs::read(bed.file("roots/audit.json")).unwrap()).unwrap();
    (record["violations"], record["last_good"]) = (Value::Array(Vec::new()), Value::Null);
    fs::write(bed.file("roots/audit.json"), record.to_string()).unwrap();
    proven(&bed, &audit(&bed, "--dir roots", 1)["violations"][0], "conflict", "");
    // The same for a root that was not reproduced, and for which the auditor has no blocks.
    record["mismatch"] = [root_to_text(&later)].into();
    fs::write(bed.file("audit/audit.json"), record.to_string()).unwrap();
    assert_eq!(audit(&bed, "--dir audit", 1)["violations"][0]["kind"], "execution");
}
