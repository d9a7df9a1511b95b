//! What replicas did can be proven when f of them are dead, and when none is left to ask.

use std::fs;

use crate::support::eventually;
use crate::support::process::{Process, Run};
use crate::support::testbed::{Testbed, torrens};

const ALICE: &str = "alice.names.example.";

/// What a receipt proves, with nothing but the folder of what is trusted.
fn verify(bed: &Testbed, receipt: &str, more: &[&str]) -> Run {
    let trust = bed.path("trust").display().to_string();
    let mut command = torrens();
    Run::of(command.current_dir(bed.folder.path()).args(["verify", receipt, "--trust", &trust]).args(more))
}

/// What it says in `field`.
fn field(bed: &Testbed, receipt: &str, field: &str) -> String {
    let text = fs::read_to_string(bed.file(receipt)).unwrap();
    let receipt: serde_json::Value = serde_json::from_str(&text).unwrap();
    receipt[field].as_str().unwrap().to_owned()
}

#[test]
fn every_outcome_and_every_history_is_proven_by_a_file() {
    let mut bed = Testbed::start(&[]);
    let bob = bed.key("bob");
    bed.key("alice");
    let mut watching = torrens();
    watching.env("XDG_STATE_HOME", bed.folder.path()).args(["title", "watch", ALICE, "--every", "1", "--cluster"]);
    let watched = bed.folder.path().join("watched");
    watching.arg(bed.path("cluster.toml")).stdout(fs::File::create(&watched).unwrap());
    let watching = Process::start(&mut watching, &bed.folder.path().join("watch.log"));

    let act = |what: &str, key: &str, more: &[&str], receipt: &str| {
        bed.run_with(&format!("title {what} {ALICE} --key {key}.key --receipt {receipt}"), more)
    };
    act("register", "alice", &["--sealed"], "registered").ok();
    act("register", "bob", &[], "refused").refused("verify refused");
    let said = act("set", "alice", &["@ 300 A 192.0.2.1", "@ 300 TXT first"], "set").ok();
    assert!(said.contains("Published at alice.names.example. now:"), "{said}");
    // `--not-transferred` compares whole seconds, so this change needs a second of its own.
    let next_second = || std::thread::sleep(std::time::Duration::from_millis(1100));
    next_second();
    let said = act("set", "alice", &["@ 300 TXT second"], "again").ok();
    next_second();
    let (changes, said) = said.split_once("Published at").unwrap();
    assert!(changes.contains("- alice.names.example. 300 IN TXT \"first\""), "{changes}");
    assert!(said.contains("192.0.2.1") && said.contains("second") && !said.contains("first"), "{said}");
    act("transfer", "alice", &["--to", &bob], "offered").ok();
    act("accept", "bob", &[], "accepted").ok();
    let shown = bed.run(&format!("title show {ALICE}")).ok();
    let delv = shown.lines().find(|line| line.trim().starts_with("delv")).unwrap();
    let checked = Run::of(std::process::Command::new("sh").current_dir(bed.folder.path()).args(["-c", delv])).ok();
    assert!(checked.contains("fully validated"), "{delv}: {checked}");
    let status = bed.run(&format!("status {ALICE}")).ok();
    assert!(status.contains("transferred from") && status.contains("served by"), "{status}");

    // The first that would be asked.
    bed.kill_replica(0);
    bed.run(&format!("title prove {ALICE} --out title")).ok();
    bed.run(&format!("title prove {ALICE} --history --out history")).ok();
    bed.run("title prove carol.names.example --out free").ok();
    bed.run("title prove www.alice.names.example --out none").wrong("www.alice.names.example. cannot be registered");
    let refused = field(&bed, "refused", "subject");
    bed.run(&format!("title prove --operation {refused} --out later")).ok();
    let none = bed.run(&format!("title prove --operation {} --out none", "0".repeat(64)));
    assert!(none.code == 3 && none.err.contains("has not executed an operation with this digest"), "{none:?}");
    eventually("the watcher has heard of all", || {
        let lines = fs::read_to_string(&watched).unwrap();
        if lines.lines().count() == 5 && lines.contains("transferred from") { Ok(()) } else { Err(lines) }
    });
    watching.stop();
    bed.stop();

    let proven = |receipt: &str, what: &str| {
        let said = verify(&bed, receipt, &[]).ok();
        assert!(said.contains(what) && said.contains("signed by a quorum of cluster"), "{receipt}: {said}");
    };
    proven("registered", "to register it, signed by ed25519:");
    proven("refused", "refused (name-taken)");
    proven("later", "refused (name-taken)");
    proven("again", "to set records: alice.names.example. TXT");
    proven("accepted", "to accept its transfer");
    proven("title", &bob);
    proven("free", "carol.names.example. was not registered");
    proven("history", "transferred from");
    let shows = verify(&bed, "history", &["--not-transferred", "2020-01-01", "2020-01-02"]);
    shows.refused("the name was not registered before");
    let (held, last) = (field(&bed, "again", "agreed_time"), field(&bed, "history", "agreed_time"));
    let said = verify(&bed, "history", &["--not-transferred", &held, &held]).ok();
    assert!(said.starts_with("Not transferred from"), "{said}");
    verify(&bed, "history", &["--not-transferred", &held, &last])
        .refused("the name was transferred or re-registered at");
    verify(&bed, "history", &["--not-transferred", "2100-01-01", &held]).wrong("specify the earlier time first");

    forgeries_are_refused(&bed);

    // Nothing has changed since, so no newer head is signed.
    bed.start_again();
    bed.run(&format!("title prove {ALICE} --history --out restarted")).ok();
    verify(&bed, "restarted", &[]).ok();
}

#[test]
fn a_receipt_for_a_large_title_covers_only_the_selected_names() {
    let mut bed = Testbed::start(&[]);
    bed.key("alice");
    bed.run(&format!("title register {ALICE} --key alice.key")).ok();
    // Glue needs no signatures.
    let mut records: Vec<String> = (0..600).map(|host| format!("host{host}.sub 300 A 192.0.2.1")).collect();
    records.push("sub 300 NS host0.sub.alice.names.example.".into());
    let records: Vec<&str> = records.iter().map(String::as_str).collect();
    bed.run_with(&format!("title set {ALICE} --key alice.key"), &records).ok();
    bed.run(&format!("title prove {ALICE} --at host7.sub --at www --out selected")).ok();
    bed.run(&format!("title prove {ALICE} --history --out history")).ok();
    bed.run(&format!("title prove {ALICE} --at bob.names.example. --out none")).wrong("outside the title");
    bed.stop();

    let said = verify(&bed, "selected", &[]).ok();
    assert!(said.contains("host7.sub.alice.names.example. 300 IN A 192.0.2.1") && !said.contains("host8"), "{said}");
    assert!(said.contains("no records at www.alice.names.example."), "{said}");
    // The ML-DSA-65 key and signature of each member.
    let attestations = 4 * (1952 + 3309);
    let size = fs::metadata(bed.file("selected")).unwrap().len();
    assert!(size < 8000 + attestations, "{size}");
    assert!(verify(&bed, "history", &[]).ok().contains("601 more RRsets"));

    bed.start_again();
    assert!(bed.run(&format!("title prove {ALICE} --at host599.sub --out restarted")).ok().contains("192.0.2.1"));
}

fn forgeries_are_refused(bed: &Testbed) {
    let history = fs::read_to_string(bed.file("history")).unwrap();
    // The rows of the second part, one to a line.
    let (head, rest) = history.rsplit_once("\"rows\": [\n").unwrap();
    let mut rows: Vec<&str> = rest.split_inclusive('\n').collect();
    rows.remove(3);
    fs::write(bed.file("forged"), format!("{head}\"rows\": [\n{}", rows.concat())).unwrap();
    verify(bed, "forged", &[]).refused("operation 3 is missing from the title's history");
    let title = fs::read_to_string(bed.file("title")).unwrap();
    fs::write(bed.file("forged"), title.replace(ALICE, "carol.names.example.")).unwrap();
    verify(bed, "forged", &[]).refused("the title does not match the signed state root");
    fs::copy("tests/golden/refusal.receipt", bed.file("forged")).unwrap();
    verify(bed, "forged", &[]).refused("is from cluster 1111");
}
