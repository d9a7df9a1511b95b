//! Stock validators, zone checkers and secondaries accept a zone before, during and after switches of its denial method.

use std::fmt::Write;
use std::fs;
use std::process::Command;

use crate::support::dns::{DigReply, Unbound, delv, dig, serial, try_dig};
use crate::support::process::Run;
use crate::support::secondaries::Stock;
use crate::support::testbed::Testbed;
use crate::support::{Steps, eventually};

const ZONE: &str = "names.example.";

const RECORDS: &str = "$ORIGIN names.example.\n$TTL 300\n@ SOA ns hostmaster 1 3h 1h 1w 300\n@ NS ns\nns A 192.0.2.53
www A 192.0.2.1\n*.wild A 192.0.2.2\nexact.wild A 192.0.2.3\n*.alias CNAME gone\na.b.deep A 192.0.2.4\nold DNAME deep
signed NS ns\nsigned DS 1 15 2 d4b7d520e7bb5f0f67674a0cceb1e3e0614b93c4f9e99b8383f6a1e4469da50a
unsigned NS ns.unsigned\nns.unsigned A 192.0.2.5\nunsigned.empty.deep NS ns\n";

/// Name, type, response code, number of records, and whether the proof covers a name, which opt-out makes insecure.
const QUESTIONS: [(&str, &str, &str, usize, bool); 15] = [
    ("www", "A", "NOERROR", 1, false),
    ("www", "MX", "NOERROR", 0, false),
    ("b.deep", "A", "NOERROR", 0, false),
    ("empty.deep", "A", "NOERROR", 0, false),
    ("a.b.old", "A", "NOERROR", 1, false),
    ("signed", "DS", "NOERROR", 1, false),
    ("unsigned", "DS", "NOERROR", 0, true),
    ("unsigned.empty.deep", "DS", "NOERROR", 0, true),
    ("x.y.gone", "A", "NXDOMAIN", 0, true),
    ("x.exact.wild", "A", "NXDOMAIN", 0, true),
    ("x.empty.deep", "A", "NXDOMAIN", 0, true),
    ("x.old", "A", "NXDOMAIN", 0, true),
    ("x.alias", "A", "NXDOMAIN", 0, true),
    ("x.y.wild", "A", "NOERROR", 1, true),
    ("x.y.wild", "MX", "NOERROR", 0, true),
];

/// The label of a name's NSEC3 record, according to ldns.
fn hash(name: &str) -> String {
    Run::of(Command::new("ldns-nsec3-hash").args(["-t", "0", name])).ok().trim().trim_end_matches('.').to_owned()
}

/// A testbed that allows transfers. Its zone has `hosts` more names, one of which equals the apex's NSEC3 owner name.
fn testbed(policy: &str, hosts: usize) -> Testbed {
    let folder = tempfile::tempdir().unwrap();
    let (zone_file, policy_file) = (folder.path().join("zone"), folder.path().join("policy.toml"));
    let mut records = format!("{RECORDS}{} TXT taken\n", hash(ZONE));
    (1..hosts).for_each(|host| writeln!(records, "h{host}.www A 192.0.2.9").unwrap());
    fs::write(&zone_file, records).unwrap();
    fs::write(&policy_file, format!("[default]\nprice = \"off\"\n{policy}")).unwrap();
    let mut bed = Testbed::start(&["--zone", zone_file.to_str().unwrap(), "--policy", policy_file.to_str().unwrap()]);
    for replica in 0..bed.count() {
        let path = format!("replica-{replica}/replica.toml");
        fs::write(bed.path(&path), bed.text(&path).replace("transfers = []", "transfers = [\"127.0.0.1\"]")).unwrap();
    }
    bed.stop();
    bed.start_again();
    bed
}

/// PowerDNS rebuilds the chain, and with opt-out omits `empty.deep`, which has only an unsigned delegation below it.
#[test]
fn check_finds_the_one_link_that_powerdns_gets_wrong() {
    for (denial, verdict) in [("nsec", "healthy"), ("nsec3", "healthy"), ("nsec3-opt-out", "forging")] {
        let bed = testbed(&format!("denial = \"{denial}\""), 20);
        let (folder, port) = (tempfile::tempdir().unwrap(), bed.ports.base + 12);
        let secondary = Stock::powerdns_with_dnssec(folder.path(), ZONE, bed.dns(0), port);
        secondary.has(ZONE);
        let run = bed.run(&format!("check --json {ZONE} --server 127.0.0.1:{} --server 127.0.0.1:{port}", bed.dns(1)));
        let report: serde_json::Value = serde_json::from_str(&run.out).unwrap();
        let [correct, rebuilt] = [4, 5].map(|index| &report["servers"][index]);
        assert_eq!([&correct["verdict"], &rebuilt["verdict"]], ["healthy", verdict], "{denial}: {report:#}");
        assert_eq!(rebuilt["why"].as_str().unwrap().contains("opt-out"), verdict == "forging");
    }
}

/// Unbound without a cache. It takes replica 0 for the root server, so no query leaves this machine.
fn unbound(bed: &Testbed) -> Unbound {
    let port = bed.ports.base + 12;
    let conf =
        bed.text("trust/unbound.conf").replace(&format!("port: {}\n", bed.ports.base + 10), &format!("port: {port}\n"));
    let more = format!(
        "server:\n  cache-max-ttl: 0\n  cache-max-negative-ttl: 0\n  aggressive-nsec: no\n\
         stub-zone:\n  name: \".\"\n  stub-prime: no\n  stub-addr: 127.0.0.1@{}\n",
        bed.dns(0)
    );
    Unbound::start_with(bed, "unbound.conf", &(conf + &more), port)
}

/// Checks every kind of answer. With `opt_out`, those that cover a name may be insecure, but not bogus.
#[track_caller]
fn validate(bed: &Testbed, unbound: &Unbound, opt_out: bool) {
    let (taken, free) = (hash(ZONE), hash(&format!("www.{ZONE}")));
    let hashed = [
        (&*taken, "TXT", "NOERROR", 1, false),
        (&*taken, "A", "NOERROR", 0, false),
        (&*free, "A", "NXDOMAIN", 0, true),
    ];
    for (name, rtype, status, records, covers) in QUESTIONS.into_iter().chain(hashed) {
        let (name, may_be_insecure) = (format!("{name}.{ZONE}"), opt_out && covers);
        let said = unbound.ask(&name, rtype);
        assert_eq!((said.status.as_str(), said.data(rtype).len()), (status, records), "{name} {rtype}: {said:?}");
        assert!(said.is_authentic() || may_be_insecure, "{name} {rtype}: {said:?}");
        let said = delv(bed, 1, ZONE, &name, rtype);
        let is_insecure = said.contains("unsigned answer");
        assert!(if is_insecure { may_be_insecure } else { said.contains("fully validated") }, "{name} {rtype}: {said}");
    }
}

/// Transfers the zone, has BIND, Knot and ldns verify it, and returns it.
#[track_caller]
fn verified_transfer(bed: &Testbed) -> String {
    let mut dig = Command::new("dig");
    dig.args(["@127.0.0.1", "-p", &bed.dns(1).to_string(), ZONE, "AXFR", "+noall", "+answer", "+onesoa", "+nosplit"]);
    let (text, file) = (Run::of(&mut dig).ok(), bed.file("transferred"));
    fs::write(&file, &text).unwrap();
    Run::of(Command::new("dnssec-verify").args(["-q", "-z", "-o", ZONE, &file])).ok();
    Run::of(Command::new("kzonecheck").args(["-d", "on", "-o", ZONE, &file])).ok();
    let digest = if text.contains("ZONEMD") { "-ZZ" } else { "-V1" };
    Run::of(Command::new("ldns-verify-zone").args([digest, &file])).ok();
    text
}

/// How many NSEC records a zone has, and how many NSEC3 records without and with the opt-out flag.
fn chains(zone: &str) -> [usize; 3] {
    let count = |start: &[&str]| {
        zone.lines().filter(|line| line.split_whitespace().skip(3).take(start.len()).eq(start.iter().copied())).count()
    };
    [count(&["NSEC"]), count(&["NSEC3", "1", "0", "0", "-"]), count(&["NSEC3", "1", "1", "0", "-"])]
}

/// Waits until every replica serves the version that replica 1 transfers, because Unbound may ask any of them.
fn await_same_version(bed: &Testbed) {
    eventually("the same serial at every replica", || {
        let serials = [0, 1, 2, 3].map(|replica| serial(bed.dns(replica), ZONE));
        if serials == [serials[1]; 4] { Ok(()) } else { Err(format!("{serials:?}")) }
    });
}

fn denial(bed: &Testbed) -> serde_json::Value {
    bed.json("status", &[])["denial"][0].clone()
}

#[test]
#[ignore = "long"]
fn a_zone_stays_valid_through_every_switch() {
    let mut steps = Steps::new();
    // The interval stretches a switch, so that each phase is visible.
    let bed = testbed("version-interval = \"1s\"\nheartbeat = \"off\"", 1);
    let unbound = unbound(&bed);
    validate(&bed, &unbound, false);
    assert_eq!(chains(&verified_transfer(&bed)), [15, 0, 0]);
    for (arguments, reason) in [("names.example nsec", "already uses NSEC"), ("other.example nsec3", "not a zone")] {
        let refused = bed.as_operator(0, &format!("new denial {arguments}"), &[]);
        assert!(refused.code != 0 && refused.err.contains(reason), "{refused:?}");
    }
    bed.as_operator(0, "new denial names.example nsec --opt-out", &[]).wrong("only to nsec3");
    let id = bed.propose("denial names.example nsec3 --opt-out", &[]);
    let shown = bed.run(&format!("proposal show {id}")).ok();
    assert!(shown.contains("+ denial nsec3-opt-out") && shown.contains("forge an unsigned delegation"), "{shown}");

    let mut before = "nsec";
    for (method, expected) in
        [("nsec3", [0, 17, 0]), ("nsec3-opt-out", [0, 0, 15]), ("nsec3", [0, 17, 0]), ("nsec", [15, 0, 0])]
    {
        steps.next(method);
        bed.pass("denial names.example", &[method]);
        let opt_out = [before, method].contains(&"nsec3-opt-out");
        eventually("the switch", || {
            let (found, report) = (chains(&verified_transfer(&bed)), denial(&bed));
            validate(&bed, &unbound, opt_out);
            if found == expected && report["method"] == method { Ok(()) } else { Err(format!("{found:?} {report}")) }
        });
        await_same_version(&bed);
        validate(&bed, &unbound, method == "nsec3-opt-out");
        before = method;
    }
}

/// The response code and the denial records.
fn proof(said: &DigReply) -> (&str, Vec<String>) {
    let records = said.authorities.iter().filter(|line| line.split(' ').nth(3) == Some("NSEC3"));
    let mut records: Vec<String> = records.map(|line| line.to_lowercase()).collect();
    records.sort();
    (&said.status, records)
}

#[test]
fn a_zone_founded_with_nsec3_is_signed_in_batches_and_served_by_secondaries() {
    let bed = testbed("denial = \"nsec3-opt-out\"\nzonemd-names = 0\nheartbeat = \"off\"", 600);
    assert_eq!(denial(&bed)["method"], "nsec3-opt-out");
    // An owner takes the owner name of another NSEC3 record.
    let title = format!("{}.{ZONE}", hash(&format!("ns.{ZONE}")));
    bed.key("alice");
    bed.run(&format!("title register {title} --key alice.key")).ok();
    bed.run_with(&format!("title set {title} --key alice.key"), &["@ 300 NS ns.names.example."]).ok();
    eventually("the delegation", || {
        let text = verified_transfer(&bed);
        let is_delegation = |line: &str| line.starts_with(&title) && line.split_whitespace().nth(3) == Some("NS");
        if text.lines().any(is_delegation) { Ok(()) } else { Err(text) }
    });
    await_same_version(&bed);
    validate(&bed, &unbound(&bed), true);
    bed.run(&format!("check {ZONE}")).ok();

    let first = bed.ports.base + 150;
    let secondaries = Stock::start_all(bed.folder.path(), &[ZONE.into()], bed.dns(1), first);
    secondaries.iter().for_each(|secondary| secondary.has(ZONE));
    // NSD, Knot and BIND give the same proofs.
    for (name, rtype) in [("x.y.gone", "A"), ("ns", "MX"), ("x.y.wild", "MX"), ("empty.deep", "A"), ("x.unsigned", "A")]
    {
        let query = format!("+norecurse +dnssec {name}.{ZONE} {rtype}");
        let ours = dig(bed.dns(1), &query);
        assert!(!proof(&ours).1.is_empty(), "{ours:?}");
        for port in first..first + 3 {
            assert_eq!(proof(&try_dig(port, &query).unwrap()), proof(&ours), "{name} {rtype} at {port}");
        }
    }
}
