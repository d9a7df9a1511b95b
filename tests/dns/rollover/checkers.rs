//! Zonemaster and DNSViz examine a testbed that a private root delegates to.
//!
//! Both need port 53, so the test runs in a network namespace. It has only a loopback interface.

use std::collections::BTreeSet;
use std::fs;
use std::process::Command;

use serde_json::Value;

use super::servers::{Operator, ROOT_ADDRESS};
use super::{ZONE, wait_for_records};
use crate::support::dns::{dig, serial};
use crate::support::eventually;
use crate::support::namespace::in_namespace;
use crate::support::process::Run;
use crate::support::testbed::Testbed;

/// `.ci/setup long-tests` installs it.
const DNSVIZ: &str = concat!(env!("CARGO_TARGET_TMPDIR"), "/python/bin/dnsviz");
/// There is no MX record at the apex, because DNSViz 0.11.2 crashes if its target is in the zone.
const RECORDS: &str = "@ SOA ns0 hostmaster 1 4h 1h 1w 1h\nwww A 192.0.2.80\nalias CNAME www\n*.wild A 192.0.2.81\n";
/// Zonemaster wants an SOA EXPIRE of a week, which the default validity does not allow.
const POLICY: &str = "[default]\nvalidity = \"14d\"\n";

struct Delegation {
    bed: Testbed,
    root: Operator,
    /// The stages whose findings were not the expected ones.
    failures: Vec<String>,
}

impl Delegation {
    fn start(algorithm: &str) -> Self {
        let ip = |words: &str| Run::of(Command::new("ip").args(words.split(' '))).ok();
        ip("link set lo up");
        ip(&format!("address replace {ROOT_ADDRESS} dev lo"));
        let addresses = |replica: u16| (format!("192.0.2.{}", replica + 1), format!("2001:db8::{}", replica + 1));
        let (mut servers, mut reverse) = (String::new(), String::new());
        for replica in 0..4 {
            let (host, (v4, v6)) = (format!("ns{replica}.{ZONE}"), addresses(replica));
            ip(&format!("address replace {v4} dev lo"));
            ip(&format!("address replace {v6} dev lo nodad"));
            servers += &format!("{ZONE} NS {host}\n{host} A {v4}\n{host} AAAA {v6}\n");
            for network in ["2.0.192.in-addr".into(), "0.".repeat(23) + "8.b.d.0.1.0.0.2.ip6"] {
                reverse += &format!("{}.{network}.arpa. PTR {host}\n", replica + 1);
            }
        }
        let files = tempfile::tempdir().unwrap();
        let [zone, policy] = ["zone", "policy"].map(|name| files.path().join(name).display().to_string());
        fs::write(&zone, format!("$ORIGIN {ZONE}\n$TTL 3600\n{RECORDS}{servers}")).unwrap();
        fs::write(&policy, format!("{POLICY}algorithm = \"{algorithm}\"\n")).unwrap();
        let mut bed = Testbed::start(&["--zone", &zone, "--policy", &policy]);
        bed.stop();
        for replica in 0..4 {
            let (file, (v4, v6)) = (format!("replica-{replica}/replica.toml"), addresses(replica));
            let own = format!("\"127.0.0.1:{}\"", bed.dns(replica));
            let text = bed.text(&file).replace(&own, &format!("[{own}, \"{v4}:53\", \"[{v6}]:53\"]"));
            fs::write(bed.path(&file), text).unwrap();
        }
        bed.start_again();
        let hints = format!(". 2 NS ns.root.\nns.root. 2 A {ROOT_ADDRESS}\n");
        fs::write(bed.file("hints"), &hints).unwrap();
        let root = Operator::start(&bed.folder.path().join("root"), 53, ".", hints + &servers + &reverse);
        let keys = root.rrset(".", "DNSKEY");
        fs::write(bed.file("root.key"), keys.lines().find(|key| key.contains(" 257 ")).unwrap()).unwrap();
        Self { bed, root, failures: Vec::new() }
    }

    fn run(&self, program: &str, arguments: &str) -> String {
        let mut command = Command::new("timeout");
        Run::of(command.args(["120", program]).args(arguments.split(' ')).current_dir(self.bed.folder.path())).ok()
    }

    /// The tags of Zonemaster's warnings and errors.
    fn zonemaster(&self) -> BTreeSet<String> {
        let report = self.run("zonemaster-cli", &format!("--hints hints --level WARNING --json-stream {ZONE}"));
        let tag = |line: &str| serde_json::from_str::<Value>(line).unwrap()["tag"].as_str().unwrap().to_owned();
        let mut tags: BTreeSet<String> = report.lines().map(tag).collect();
        assert!(tags.remove("NAMESERVER_IP_PRIVATE_NETWORK"), "it must notice the documentation addresses: {report}");
        tags
    }

    fn dnsviz(&self) -> Value {
        let names = format!("{ZONE} alias.{ZONE} a.wild.{ZONE} missing.{ZONE}");
        self.run(DNSVIZ, &format!("probe -A -4 --edns -a . -x .:ns.root={ROOT_ADDRESS} -o probe.json {names}"));
        serde_json::from_str(&self.run(DNSVIZ, "grok -t root.key -r probe.json")).unwrap()
    }

    /// Expects this status of the delegation, and exactly these warnings and errors from both tools.
    fn check(&mut self, stage: &str, status: &str, expected: &[&str]) {
        let serials = || (0..4).map(|replica| serial(self.bed.dns(replica), ZONE)).collect::<BTreeSet<_>>();
        let (mut found, report) = eventually("one zone version throughout the checks", || {
            let (before, reports) = (serials(), (self.zonemaster(), self.dnsviz()));
            if before.len() == 1 && serials() == before { Ok(reports) } else { Err(format!("{before:?}")) }
        });
        for (_, analysis) in report.as_object().unwrap().iter().filter(|(name, _)| name.ends_with(ZONE)) {
            collect_codes(analysis, &mut found);
        }
        let actual = &report[ZONE]["delegation"]["status"];
        if actual != status || found != expected.iter().map(ToString::to_string).collect() {
            self.failures.push(format!("{stage}: {actual} with {found:?}, expected {status} with {expected:?}"));
        }
    }

    /// Has the root publish the zone's CDS record as its DS record.
    fn adopt_cds(&mut self) {
        let cds = dig(self.bed.dns(0), &format!("+norecurse {ZONE} CDS")).data("CDS");
        self.root.publish(&format!("{ZONE} DS {}\n", cds[0]));
    }

    fn wait_for_cds(&self, algorithm: &str) {
        eventually(
            "the CDS record",
            || match &dig(self.bed.dns(0), &format!("+norecurse {ZONE} CDS")).data("CDS")[..] {
                [cds] if cds.split(' ').nth(1) == Some(algorithm) => Ok(()),
                other => Err(format!("{other:?}")),
            },
        );
    }
}

/// Collects the codes of DNSViz's warnings and errors, and `BOGUS` if anything has that status.
fn collect_codes(value: &Value, codes: &mut BTreeSet<String>) {
    codes.extend(value["code"].as_str().map(str::to_owned));
    match value {
        Value::Object(fields) => fields.values().for_each(|field| collect_codes(field, codes)),
        Value::Array(items) => items.iter().for_each(|item| collect_codes(item, codes)),
        Value::String(status) if status == "BOGUS" => _ = codes.insert(status.clone()),
        _ => {}
    }
}

#[test]
#[ignore = "long"]
fn zonemaster_and_dnsviz_accept_a_delegated_zone() {
    if in_namespace("net") {
        let failures = [cds_policies(), rollovers()].concat();
        assert!(failures.is_empty(), "{}", failures.join("\n"));
    }
}

fn cds_policies() -> Vec<String> {
    let mut zone = Delegation::start("ecdsap256sha256");
    zone.bed.pass(&format!("key-policy {ZONE} --cds always"), &[]);
    zone.wait_for_cds("13");
    // Nothing can authenticate the first request (RFC 8078 §3).
    zone.check("no DS record", "INSECURE", &["DNSKEY_BUT_NOT_DS", "CDS_SIGNER_INVALID", "CDNSKEY_SIGNER_INVALID"]);
    zone.adopt_cds();
    zone.check("ECDSA and NSEC", "SECURE", &[]);
    zone.bed.pass(&format!("key-policy {ZONE} --cds delete"), &[]);
    zone.wait_for_cds("0");
    // DNSViz checks the signal's syntax, but then compares it as if it were a key.
    let differences = ["CDS_INCONSISTENT_WITH_DS", "CDNSKEY_INCONSISTENT_WITH_DS", "CDNSKEY_INCONSISTENT_WITH_CDS"];
    zone.check("the delete signal", "SECURE", &differences);

    // Both tools must notice a broken chain of trust.
    zone.root.publish(&format!("{ZONE} DS 1 13 2 {}\n", "ab".repeat(32)));
    assert!(zone.zonemaster().iter().any(|tag| tag.starts_with("DS02_")));
    assert_eq!(zone.dnsviz()[ZONE]["delegation"]["status"], "BOGUS");
    zone.failures
}

fn rollovers() -> Vec<String> {
    let mut zone = Delegation::start("ed25519");
    zone.root.publish(&zone.bed.run("ds").ok());
    zone.check("Ed25519 and NSEC", "SECURE", &[]);
    zone.bed.pass(&format!("denial {ZONE} nsec3"), &[]);
    wait_for_records(&zone.bed, "NSEC3PARAM", 1);
    zone.bed.pass(&format!("roll-key {ZONE}"), &[]);
    wait_for_records(&zone.bed, "DNSKEY", 2);
    zone.check("NSEC3 and a prepublished key", "SECURE", &[]);

    // An emergency takes the same steps without the waits.
    zone.bed.pass(&format!("roll-key {ZONE} --algorithm 13 --emergency"), &[]);
    zone.wait_for_cds("13");
    zone.adopt_cds();
    zone.check("two algorithms", "SECURE", &[]);
    fs::write(zone.bed.file("parent.ds"), zone.root.rrset(ZONE, "DS")).unwrap();
    zone.bed.pass(&format!("confirm-ds {ZONE} parent.ds"), &[]);
    wait_for_records(&zone.bed, "DNSKEY", 1);
    // Zonemaster objects to signatures that outlast their key, which RFC 6781 §4.1.4 requires.
    zone.check("the old keys are removed", "SECURE", &["DS09_NO_MATCHING_DNSKEY", "DS10_NSEC3_RRSIG_VERIFY_ERROR"]);
    zone.failures
}
