//! `torrens registry assign` with rows that have no title yet, SSH keys and spreadsheets' files.

mod files;

use std::fs;
use std::process::Command;

use serde_json::{Value, json};

use super::prefixes::APEX;
use crate::support::process::Run;
use crate::support::testbed::{Testbed, torrens};

const REGISTRY: &str = "--key bed/keys/registry.key";

fn start() -> Testbed {
    let inputs = tempfile::tempdir().unwrap();
    let file = |name: &str, text: &str| {
        fs::write(inputs.path().join(name), text).unwrap();
        inputs.path().join(name).display().to_string()
    };
    let policy = "[default]\nopen-to = \"registry\"\n[zone.\"10.in-addr.arpa.\"]\ntitles = \"prefixes\"\n";
    Testbed::start(&[
        &format!("--zone=reg.example={}", file("names", &format!("{APEX}old TXT x\n=1+1 TXT x\n"))),
        &format!("--zone=10.in-addr.arpa={}", file("v4", &format!("{APEX}1.0 NS a.example.\n"))),
        &format!("--policy={}", file("policy", policy)),
    ])
}

#[test]
fn every_row_is_checked_then_registered_and_offered() {
    let bed = start();
    let (alice, assign) = (bed.key("alice"), format!("registry assign owners.csv --codes codes.csv {REGISTRY}"));
    bed.run(&format!("title register released.reg.example {REGISTRY}")).ok();
    bed.run(&format!("title release released.reg.example {REGISTRY}")).ok();
    Run::of(Command::new("ssh-keygen").args(["-q", "-t", "ed25519", "-N", "", "-f", &bed.file("ssh")])).ok();
    let ssh = fs::read_to_string(bed.file("ssh.pub")).unwrap();
    let good = format!(
        "Owners, 2026\nTitle;Owner\nold.reg.example;{ssh}=1+1.reg.example;\nnew.reg.example;{alice}\n\
         released.reg.example;\n10.1.0.0/22;\n10.2.0.64/27;\n"
    );
    let bad = [
        ("10.0.0.0/16", "overlaps the title 10.0.1.0/24: list the existing titles"),
        ("10.0.1.0/25", "overlaps the title 10.0.1.0/24"),
        ("10.1.1.0/24", "overlaps 10.1.0.0/22 on line 7"),
        ("10.1.3.7", "overlaps 10.1.0.0/22 on line 7"),
        ("www.new.reg.example", "part of new.reg.example"),
        ("a.other.example", "not in any of the cluster's zones"),
        ("reg.example", "zone"),
        ("_a.reg.example", "reserved for services"),
        ("wpad.reg.example", "it is reserved"),
    ];
    fs::write(bed.file("owners.csv"), good.clone() + &bad.map(|(title, _)| title).join("\n")).unwrap();
    let report: Value = serde_json::from_str(&bed.run(&format!("{assign} --register --json")).out).unwrap();
    assert_eq!(report["refused"], bad.len(), "{report:#}");
    for (at, (_, cause)) in bad.into_iter().enumerate() {
        let problem = &report["problems"][at];
        assert!(problem["line"] == 9 + at && problem["message"].as_str().unwrap().contains(cause), "{report:#}");
    }

    fs::write(bed.file("owners.csv"), good).unwrap();
    bed.run(&assign).refused("pass --register");
    bed.run("registry assign owners.csv --codes codes.csv --key alice.key --register").wrong("needs the registry key");
    let counts = |options: &str| {
        let report = bed.json(&format!("{assign} --register {options}"), &[]);
        assert_eq!((&report["rows"], &report["ignored_lines"]), (&json!(6), &json!([1])));
        ["registered", "offered", "waiting", "claimed"].map(|count| report[count].as_u64().unwrap())
    };
    assert_eq!(counts("--dry-run"), [4, 6, 0, 0]);
    assert!(!fs::exists(bed.file("codes.csv")).unwrap());
    assert_eq!((counts(""), counts("")), ([4, 6, 0, 0], [0, 0, 6, 0]));

    assert!(bed.run(&assign).ok().contains("`ssh-add`"));
    let shown = Run::of(torrens().args(["key", "show", &bed.file("ssh.pub")])).ok();
    assert_eq!(bed.json("title show old.reg.example", &[])["title"]["offered_to"], shown.trim());
    bed.run("title accept new.reg.example --key alice.key").ok();
    for row in fs::read_to_string(bed.file("codes.csv")).unwrap().lines().skip(1) {
        let cells: Vec<_> = row.split(',').collect();
        bed.run(&format!("title accept {} --key alice.key --code {}", cells[0], cells[1])).ok();
    }
    assert_eq!(counts(""), [0, 0, 1, 5]);
}
