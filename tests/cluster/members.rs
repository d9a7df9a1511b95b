//! Members change their addresses and link keys, and replicas and clients follow.

use std::fs;
use std::process::Command;

use serde_json::Value;
use torrens::ceremony::hosts;
use torrens::crypto::ed25519::PublicKey;

use crate::cluster::monitoring::expect_status;
use crate::support::dns::dig;
use crate::support::owner::{NAME, Owner};
use crate::support::process::{Process, Run};
use crate::support::testbed::{Testbed, torrens};
use crate::support::{Steps, eventually};

const SHARED: &str = "cluster.names.example";

/// How far above its first ports a replica listens after its move.
const MOVED: u16 = 100;

fn address(port: u16) -> String {
    format!("127.0.0.1:{port}")
}

fn parse(output: &str) -> Value {
    serde_json::from_str(output).unwrap_or_else(|error| panic!("{error}: {output}"))
}

fn offline(bed: &Testbed, arguments: &str) -> Run {
    Run::of(torrens().args(arguments.split_whitespace()).current_dir(bed.folder.path()))
}

/// Returns the new key and its token.
fn new_link_key(bed: &Testbed, replica: u16) -> (String, String) {
    let made = parse(&offline(bed, &format!("operator link-key --json --dir bed/replica-{replica}")).ok());
    (made["key"].as_str().unwrap().into(), made["token"].as_str().unwrap().into())
}

fn get(port: u16, path: &str) -> Result<String, String> {
    let url = format!("http://{}{path}", address(port));
    let run = Run::of(Command::new("curl").args(["--silent", "--fail-with-body", "--noproxy", "*", "-m", "10", &url]));
    if run.code == 0 { Ok(run.out) } else { Err(format!("{url}: {} {}", run.code, run.out)) }
}

/// Runs `torrens check` with only the original cluster file.
fn check(bed: &Testbed, zone: &str) -> Result<(), String> {
    let mut command = torrens();
    command.args(["check", zone, "--trust"]).arg(bed.path("cluster.toml"));
    let run = Run::of(command.env_remove("HOME").env_remove("XDG_STATE_HOME"));
    if run.code == 0 { Ok(()) } else { Err(run.out + &run.err) }
}

fn await_ready(port: u16) {
    eventually("a ready replica", || get(port, "/readyz"));
}

/// Publishes new ports and a new link key for a running replica, and then restarts it at those ports.
fn relocate(bed: &Testbed, replica: u16) -> Process {
    let old = [0, 4, 5].map(|offset| bed.dns(replica) + offset);
    let [dns, http, peers] = old.map(|port| address(port + MOVED));
    let (key, token) = new_link_key(bed, replica);
    bed.pass(&format!("member {replica} --dns {dns} --http {http} --peers {peers} --link-key {token}"), &[]);
    assert_eq!(bed.json("trust show", &[])["replicas"][usize::from(replica)]["link"], key.as_str());
    // This needs all three running replicas: the new key, at the address in the others' replica.toml.
    bed.run_with(&format!("title set {NAME} --key alice.key"), &[&format!("@ 60 TXT before-{replica}")]).ok();

    let file = format!("replica-{replica}/replica.toml");
    let moved = old.iter().fold(bed.text(&file), |text, &port| text.replace(&address(port), &address(port + MOVED)));
    fs::write(bed.path(&file), moved).unwrap();
    bed.kill_replica(replica);
    let process = bed.start_replica(replica);
    await_ready(old[1] + MOVED);
    process
}

#[test]
#[ignore = "long"]
fn replicas_and_clients_follow_members_to_new_addresses_and_keys() {
    let mut steps = Steps::new();
    let mut owner = Owner::start(&[], &[]);
    let bed = &owner.bed;
    let original = bed.text("cluster.toml");
    bed.run(&format!("title prove {NAME} --out old.receipt")).ok();

    steps.next("unusable proposals are refused");
    let (_, token) = new_link_key(bed, 1);
    bed.as_operator(0, &format!("new member 0 --link-key {token}"), &[]).refused("replica-0 did not make");
    bed.as_operator(0, "new member 0 --peers 127.0.0.1:0", &[]).refused("must not be 0");
    bed.as_operator(0, "new member 0", &["--http", &address(bed.http(1))]).wrong("already an address of replica-1");
    let id = bed.propose(&format!("member 1 --link-key {token}"), &[]);
    assert!(!bed.run(&format!("proposal show {id}")).ok().contains("Clients from before protocol version 15"));

    steps.next("three members move while the fourth is down");
    bed.kill_replica(3);
    let moved = [0, 1, 2].map(|replica| relocate(bed, replica));
    bed.pass("member 0", &["--name", "City Archive"]);
    assert_eq!(bed.json(&format!("proposal show {id}"), &[])["status"], "stale");

    steps.next("a client that knows no working address is given one");
    assert_eq!(bed.run("trust refresh --state absent").code, 3);
    let from = address(bed.http(1) + MOVED);
    let refreshed = bed.json(&format!("trust refresh --state absent --export current.toml --from {from}"), &[]);
    assert_eq!((&refreshed["result"], &refreshed["replicas"][0]["name"]), (&"updated".into(), &"City Archive".into()));
    bed.run(&format!("title show {NAME} --state absent")).ok();
    let exported = parse(&offline(bed, "trust show --json --cluster current.toml --state none").ok());
    assert_eq!(
        (&exported["fingerprint"], &exported["replicas"][1]),
        (&refreshed["fingerprint"], &refreshed["replicas"][1])
    );

    steps.next("the fourth catches up, although it knows no current address or key");
    let fourth = bed.start_replica(3);
    eventually("replica 3", || {
        let title = get(bed.http(3), &format!("/v1/titles/{NAME}"))?;
        if title.contains("before-2") { Ok(()) } else { Err(title) }
    });

    steps.next("it restarts between making a key and the approval");
    let (key, token) = new_link_key(bed, 3);
    bed.kill_replica(3);
    drop(fourth);
    let fourth = bed.start_replica(3);
    await_ready(bed.http(3));
    bed.pass(&format!("member 3 --link-key {token}"), &[]);
    expect_status(bed, &format!("leads to {}, where no member runs any more", address(bed.http(0))));
    bed.pass(&format!("crl-urls http://{}/ca.crl", address(bed.http(0) + MOVED)), &[]);
    expect_status(bed, "Issuer 0 awaits the signature of root 0");
    bed.sign_as_root();
    expect_status(bed, "All is well.");

    steps.next("clients with only the original file follow through its old address");
    bed.run_with(&format!("title set {NAME} --key alice.key --state new"), &["@ 60 TXT after"]).ok();
    assert_eq!(bed.json("trust show --state new", &[])["replicas"][3]["link"], key.as_str());
    expect_status(bed, "All is well.");
    assert!(bed.run("status --state other").ok().contains("All is well."));
    bed.run(&format!("title show {NAME} --state alice.key/unwritable")).ok();
    eventually("the agent", || {
        Some(owner.dig(&format!("+short {NAME} TXT"))).filter(|it| it.contains("after")).ok_or_else(String::new)
    });
    eventually("a healthy zone", || check(bed, "names.example"));
    bed.run(&format!("title prove {NAME} --out new.receipt")).ok();
    for receipt in ["old.receipt", "new.receipt"] {
        offline(bed, &format!("verify {receipt} --trust bed")).ok();
    }
    assert!(get(bed.http(3), "/v1/network").unwrap().contains("City Archive"));

    steps.next("it loses its database and its saved configuration");
    fourth.stop();
    fs::remove_file(bed.path("replica-3/configuration.json")).unwrap();
    let fourth = bed.start_replica_with(3, &["--lost-disk"]);
    await_ready(bed.http(3));

    steps.next("it loses its link key, and gets another");
    fourth.stop();
    fs::remove_dir_all(bed.path("replica-3/link-keys")).unwrap();
    offline(bed, "backup --dir bed/replica-3 --into backups").wrong("lacks its current link key");
    let fourth = bed.start_replica(3);
    bed.pass(&format!("member 3 --link-key {}", new_link_key(bed, 3).1), &[]);
    expect_status(bed, "All is well.");

    steps.next("the testbed restarts");
    drop((moved, fourth));
    owner.bed.stop();
    owner.bed.start_again();
    let bed = &owner.bed;
    assert_eq!(bed.announced[..1], [format!("open http://{}/", address(bed.http(0) + MOVED))]);
    assert!(bed.text("trust/unbound.conf").contains(&format!("127.0.0.1@{}", bed.dns(2) + MOVED)));
    bed.run_with(&format!("title set {NAME} --key alice.key --state last"), &["@ 60 TXT restarted"]).ok();
    assert_eq!(bed.text("cluster.toml"), original);
}

#[test]
fn a_replica_keeps_its_acme_account_through_link_key_changes() {
    let bed = Testbed::start_with_https(&[]);
    let file = bed.path(&format!("replica-0/tls/{SHARED}.pem"));
    let replacement = |old: &str| {
        eventually("a certificate", || fs::read_to_string(&file).ok().filter(|new| new != old).ok_or_else(String::new))
    };
    let mut certificate = replacement("");
    for _ in 0..2 {
        let (key, token) = new_link_key(&bed, 0);
        bed.pass(&format!("member 0 --link-key {token}"), &[]);
        let thumbprint = hosts::account(&PublicKey::parse(&key).unwrap()).thumbprint();
        eventually("the key change", || {
            let account = get(bed.http(0), &format!("/v1/acme-accounts/{thumbprint}"))?;
            if account.contains(&thumbprint) { Err(account) } else { Ok(()) }
        });
        // Each change of its names makes the replica order a certificate.
        for option in ["--remove", ""] {
            bed.run(&format!("network allow-https {SHARED} --replica 0 --key bed/keys/registry.key {option}")).ok();
            certificate = replacement(&certificate);
        }
    }
    expect_status(&bed, "All is well.");
}

#[test]
fn clients_follow_added_zones_and_new_dnssec_keys() {
    const ZONE: &str = "other.example.";
    let mut owner = Owner::start(&[], &[]);
    let bed = &owner.bed;
    let text = format!("$ORIGIN {ZONE}\n$TTL 300\n@ SOA ns h 1 3600 600 86400 60\n@ NS ns\nns A 127.0.0.1\n");
    fs::write(bed.file("other.zone"), text).unwrap();
    bed.pass("add-zone other.zone", &[]);
    eventually("a healthy new zone", || check(bed, ZONE));

    bed.run(&format!("title register bob.{ZONE} --key alice.key --state new")).ok();
    for label in ["bob", "free"] {
        bed.run(&format!("title prove {label}.{ZONE} --out {label}.receipt --state {label}")).ok();
        let verified = offline(bed, &format!("verify {label}.receipt --trust bed")).ok();
        assert_eq!(verified.contains("was not registered"), label == "free", "{verified}");
    }
    owner.update("nsupdate", "-v", &format!("zone {ZONE}\nupdate add bob.{ZONE} 60 TXT added")).ok();

    let old = bed.json("trust refresh", &[])["key_tags"]["names.example."][0].to_string();
    bed.pass("roll-key names.example --emergency", &[]);
    eventually("a signature by the new key", || {
        let signatures = dig(bed.dns(0), "+dnssec names.example. SOA").data("RRSIG");
        let is_new = |rrsig: &String| rrsig.split_whitespace().nth(6) != Some(&old);
        if !signatures.is_empty() && signatures.iter().all(is_new) { Ok(()) } else { Err(signatures.concat()) }
    });
    eventually("a healthy zone under the new key", || check(bed, "names.example"));
    assert!(owner.dig("+short names.example SOA").contains("names.example."));
    let status = bed.run("status --state other").ok();
    assert!(!status.contains("bogus"), "{status}");

    owner.bed.stop();
    owner.bed.start_again();
    assert!(owner.bed.text("trust/other.example.key").contains("DNSKEY"));
}
