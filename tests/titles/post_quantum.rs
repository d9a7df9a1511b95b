//! Post-quantum keys in every role of an owner's key.

use std::fs;

use serde_json::json;

use crate::support::owner::Owner;
use crate::support::process::Run;
use crate::support::testbed::{Testbed, torrens};

const ALICE: &str = "alice.names.example";

fn start(keys: &[&str]) -> Testbed {
    let bed = Testbed::start(&[]);
    keys.iter().for_each(|key| drop(bed.generate_key(key, "--post-quantum")));
    bed
}

/// The roles of the curve keys that `title access` names, with `+` for a pending request.
fn exposure(bed: &Testbed) -> String {
    let report = bed.json(&format!("title access {ALICE}"), &[]);
    let exposed = report["exposed_keys"].as_array().unwrap();
    assert_eq!(report["post_quantum"], exposed.is_empty());
    let role = |it: &serde_json::Value| {
        format!("{}{}", if it["requested_by"].is_null() { "" } else { "+" }, it["role"].as_str().unwrap())
    };
    Vec::from_iter(exposed.iter().map(role)).join(" ")
}

#[test]
fn title_access_names_each_curve_key_that_can_act() {
    let bed = start(&["alice", "lock", "recovery", "server"]);
    let curve = bed.key("curve");
    let act = |command: &str| bed.run(&format!("title {command} {ALICE}")).ok();
    act("register --key curve.key");
    assert!(act("access").contains(&format!("    owner {curve}\n")));
    let preview = act("rekey --key curve.key --new-key alice.key --dry-run");
    assert!(preview.contains("must first upgrade"), "{preview}");
    for (command, exposed) in [
        ("rekey --key curve.key --new-key alice.key", ""),
        ("transfer --key alice.key --to curve.key", "offer"),
        ("cancel --key alice.key", ""),
        ("protect --key alice.key --delegate server.key=www --delegate curve.key=www", "delegate"),
        ("access --key alice.key --remove curve.key --yes", ""),
        ("protect --key alice.key --key curve.key --owner alice.key --owner curve.key --threshold 1", "owner"),
        ("protect --key alice.key --key curve.key --owner alice.key --owner curve.key --threshold 2", ""),
        (
            "protect --key alice.key --key curve.key --key lock.key --owner alice.key --lock lock.key --recovery recovery.key --delay 1d",
            "",
        ),
        ("rekey --key recovery.key --new-key curve.key", "+owner"),
        ("cancel --key alice.key --key lock.key", ""),
        ("protect --key alice.key --key lock.key --recovery curve.key", "recovery"),
    ] {
        act(command);
        assert_eq!(exposure(&bed), exposed, "{command}");
    }
    bed.run_with(&format!("title set {ALICE} --key server.key --sealed"), &["www A 192.0.2.1"]).ok();
    bed.await_records(0, &format!("www.{ALICE}"), "A", &["192.0.2.1"]);
}

#[test]
fn eight_signers_pass_a_draft_and_stage_a_large_edit() {
    let owners = ["a", "b", "c", "d", "e", "f", "g", "h"];
    let bed = start(&owners);
    let each = |option: &str, keys: &[&str]| String::from_iter(keys.iter().map(|key| format!(" --{option} {key}.key")));
    bed.run(&format!("title register {ALICE} --key a.key")).ok();
    let protect = format!("title protect {ALICE} --key a.key --threshold 8{}", each("owner", &owners));
    let mut output = bed.run(&format!("{protect}{}", each("cosigner", &owners[1..]))).ok();
    for key in &owners[1..] {
        assert!(output.contains("torrens title sign FILE"), "{output}");
        fs::write(bed.file("draft"), output).unwrap();
        output = bed.run(&format!("title sign draft --key {key}.key --yes")).ok();
    }
    assert!(output.contains("accepted"), "{output}");

    // This fits in one operation only beside Ed25519 signatures.
    fs::write(bed.file("hosts"), format!("$GENERATE 1-200 h$ TXT {}\n", "x".repeat(250))).unwrap();
    bed.run(&format!("title set {ALICE} --file hosts{}", each("key", &owners))).ok();
    bed.await_records(0, &format!("h200.{ALICE}"), "TXT", &[&format!("\"{}\"", "x".repeat(250))]);

    // So does the list of withdrawn keys.
    let logins =
        String::from_iter((0..150).map(|host| format!("_ssh-user.h{host} TXT \"ssh-ed25519 {}\"\n", "A".repeat(200))));
    fs::write(bed.file("logins"), logins).unwrap();
    let publish = format!("title set {ALICE} --file logins --apply-access{}", each("key", &owners));
    bed.run(&publish).ok();
    let withdrawal = bed.run(&format!("key withdraw {ALICE} --all --subdomains{}", each("key", &owners)));
    assert!(withdrawal.code == 0 && !withdrawal.err.contains("too many"), "{withdrawal:?}");
    assert_eq!(bed.json(&format!("title access {ALICE}"), &[])["grants"].as_array().unwrap().len(), owners.len());
    let registration = format!("title register bob.names.example{}", each("key", &owners[..3]));
    bed.run(&registration).refused("two of them post-quantum");

    bed.run(&format!("title prove {ALICE} --deeds --out deed")).ok();
    assert_eq!(bed.json("verify deed --from a.key", &[])["post_quantum"], true);
}

#[test]
fn a_post_quantum_registry_key_invites_assigns_and_grants_quotas() {
    let mut bed = start(&["registry", "alice"]);
    bed.pass("registry-key", &[&bed.file("registry.key")]);
    bed.stop();
    bed.start_again();
    let code = bed.run("registry invite names.example --key registry.key").ok();
    bed.run(&format!("title register {ALICE} --key alice.key --invitation {code}")).ok();
    let granted = bed.json(&format!("registry quota {ALICE} --key registry.key --rrsets 200000"), &[]);
    assert_eq!(granted["quota"]["quota"]["rrsets"], json!(200_000));
    bed.run(&format!("registry quota {ALICE} --key alice.key --rrsets 300000")).refused("Only the zone's registry key");

    fs::write(bed.file("owners.csv"), "bob.names.example\n").unwrap();
    bed.run("registry assign owners.csv --codes codes.csv --key registry.key --register").ok();
    let codes = fs::read_to_string(bed.file("codes.csv")).unwrap();
    let code = codes.split(',').find(|cell| cell.starts_with("torrens-pq-claim:")).unwrap();
    bed.run(&format!("title accept bob.names.example --key alice.key --code {code}")).ok();
    assert_eq!(bed.json("title access bob.names.example", &[])["post_quantum"], true);
}

#[test]
fn the_agent_signs_what_sig0_cannot() {
    let bed = start(&["alice"]);
    bed.run(&format!("title register {ALICE} --key alice.key")).ok();
    let export = ["key", "export", &bed.file("alice.key"), "--name", ALICE, "--dir", &bed.file("")];
    Run::of(torrens().args(export)).wrong("torrens agent");
    let owner = Owner::with_key(bed, "alice.key", &[]);
    owner.update("nsupdate", "", &format!("update add www.{ALICE} 300 A 192.0.2.1")).ok();
    owner.bed.await_records(0, &format!("www.{ALICE}"), "A", &["192.0.2.1"]);
}
