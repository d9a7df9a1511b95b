//! Zones whose names contain a slash (RFC 2317), in commands, URLs and generated files.

use std::fs;
use std::process::Command;

use serde_json::Value;
use torrens_registry::signing::keyring::TrustAnchor;
use torrens_zone::name::Name;

use crate::cluster::input_files::{plan_command, run};
use crate::support::dns::Unbound;
use crate::support::process::Run;
use crate::support::successor::Successor;
use crate::support::testbed::{RSA, Testbed};

const PARENT: &str = "2.0.192.in-addr.arpa";
const BLOCK: &str = "64/26.2.0.192.in-addr.arpa";
const APEX: &str = "$TTL 300\n@ SOA ns.example. h.example. 1 3600 600 86400 60\n@ NS ns.example.\n";

fn start(zones: &[(&str, &str)], options: &[&str]) -> Testbed {
    let inputs = tempfile::tempdir().unwrap();
    let mut arguments = Vec::new();
    for (at, (zone, records)) in zones.iter().enumerate() {
        let path = inputs.path().join(at.to_string());
        fs::write(&path, format!("{APEX}{records}\n")).unwrap();
        arguments.push(format!("--zone={zone}={}", path.display()));
    }
    Testbed::start_with_https(&arguments.iter().map(String::as_str).chain(options.iter().copied()).collect::<Vec<_>>())
}

#[track_caller]
fn shell(bed: &Testbed, script: &str) -> String {
    Run::of(Command::new("sh").args(["-ec", script]).current_dir(bed.folder.path()).env("no_proxy", "*")).ok()
}

/// The DNS names that the root in `directory` permits.
fn permitted(bed: &Testbed, directory: &str) -> Vec<String> {
    let text = shell(bed, &format!("openssl x509 -in {directory}/trust/ca.pem -noout -ext nameConstraints"));
    text.lines().filter_map(|line| line.trim().strip_prefix("DNS:")).map(str::to_owned).collect()
}

#[test]
fn bind_reads_the_trust_anchor_of_any_zone() {
    let dnskey = [&[1, 1, 3, 15][..], &[7; 32]].concat();
    let zones = (0..=u8::MAX).map(|byte| Name::root().child(&[byte, byte, b'a', byte]).unwrap());
    let anchors: Vec<_> = zones.map(|zone| TrustAnchor::new(&zone, &dnskey).unwrap()).collect();
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, TrustAnchor::delv_conf(&anchors)).unwrap();
    let parsed = Run::of(Command::new("named-checkconf").arg("-p").arg(file.path())).ok();
    assert_eq!(parsed.matches("static-key").count(), anchors.len());
}

#[test]
fn a_classless_zone_is_founded_resolved_updated_and_exported() {
    let bed = start(&[(PARENT, "65 CNAME 65.64/26"), (BLOCK, "65 PTR a.example.")], &["--no-https"]);
    let folder = bed.folder.path();
    assert_eq!(permitted(&bed, "bed"), [PARENT]);
    assert_eq!(Unbound::start(&bed).validated(&format!("65.{PARENT}"), "PTR").data("PTR"), ["a.example."]);
    for zone in [PARENT, BLOCK] {
        let delv = format!("delv @127.0.0.1 -p {} -a bed/trust/delv.conf +root={zone} {zone} SOA", bed.dns(0));
        assert!(shell(&bed, &delv).contains("; fully validated"), "{zone}");
    }

    bed.key("alice");
    let host = format!("66.{BLOCK}");
    bed.run(&format!("title register {host} --key alice.key")).ok();
    run(folder, &format!("key export alice.key --name {host}")).ok();
    bed.await_execution([0]);
    let update = format!("server 127.0.0.1 {}\nzone {BLOCK}\nadd {host} 60 PTR b.example.\nsend", bed.dns(0));
    shell(&bed, &format!("echo '{update}' | nsupdate -v -k K66.64%2F26.*.private"));
    bed.await_records(0, &host, "PTR", &["b.example."]);
    for command in ["title show", "title history", "cert list", "title prove --out receipt"] {
        bed.run(&format!("{command} {host}")).ok();
    }
    assert!(bed.run("verify receipt").ok().contains(&host));
    let [ds, keys] = ["ds", "zone keys"].map(|command| bed.run(&format!("{command} {BLOCK}")).ok());
    assert!(ds.starts_with(BLOCK) && keys.contains(ds.split_whitespace().last().unwrap()), "{ds}{keys}");

    // A subdomain redirects to its title, which links to itself.
    let url = |name: &str| format!("http://127.0.0.1:{}/rdap/domain/{}", bed.http(0), name.replace('/', "%2F"));
    let found: Value =
        serde_json::from_str(&shell(&bed, &format!("curl -sSfL {}", url(&format!("x.{host}"))))).unwrap();
    assert_eq!(found["links"][0]["href"], url(&host));

    // The parent zone delegates another block to a customer's servers.
    bed.run(&format!("title register 128/25.{PARENT} --key alice.key")).ok();
    bed.run_with(&format!("title set 128/25.{PARENT} --key alice.key"), &["@ 300 NS ns.customer.example."]).ok();
    for label in ["a/b", "0/", "0/25/1"] {
        bed.run(&format!("title register {label}.{PARENT} --key alice.key")).refused("label-not-allowed");
    }

    run(folder, "zone export bed/replica-0 --out zones").ok();
    let files = fs::read_dir(folder.join("zones")).unwrap().map(|entry| entry.unwrap().path());
    let zones: String = files.map(|path| format!(" --zone {}", path.display())).collect();
    run(folder, &(plan_command(folder) + &zones)).ok();
    assert!(run(folder, "network show plan.toml").ok().contains(BLOCK));
}

#[test]
#[ignore = "long"]
fn a_cluster_with_only_a_classless_zone_certifies_nothing_and_has_a_successor() {
    let bed = start(&[(BLOCK, "65 PTR a.example.")], &RSA);
    assert_eq!(permitted(&bed, "bed"), ["none.invalid"]);
    assert_eq!(Unbound::start(&bed).validated(&format!("65.{BLOCK}"), "PTR").data("PTR"), ["a.example."]);
    bed.run(&format!("title prove 65.{BLOCK} --out receipt")).ok();
    bed.run(&format!("audit --dir audit --once --name 65.{BLOCK}")).ok();

    let successor = Successor::found(&bed, "receipt");
    assert_eq!(permitted(&bed, "new-0"), ["none.invalid"]);
    successor.run(&format!("check {BLOCK}"));
    assert!(successor.run(&format!("title show 65.{BLOCK}")).contains("PTR a.example."));
}
