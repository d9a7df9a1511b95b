//! `title set` with the file of an existing zone, and files that are too large.

use std::fs;
use std::process::Command;

use crate::dns::zonemd::transfers_to_this_machine;
use crate::support::dns::{Unbound, dig};
use crate::support::eventually;
use crate::support::owner::NAME;
use crate::support::process::Run;
use crate::support::testbed::Testbed;

const ZONE: &str = "$TTL 300
@ SOA ns.example. admin.example. 1 3600 600 86400 60
@ NS ns.example.
@ MX 10 Z.example.
@ MX 10 a.example.
web A 192.0.2.1
www CNAME Web
a.lab A 192.0.2.2
old DNAME LAB
sub NS NS1.Sub
ns1.sub A 192.0.2.3
";

#[test]
fn a_zone_file_is_served_in_its_own_case_and_hidden_records_are_reported() {
    let mut bed = Testbed::start(&[]);
    transfers_to_this_machine(&mut bed);
    bed.key("alice");
    bed.run(&format!("title register {NAME} --key alice.key")).ok();
    let warnings = |more: &[&str]| bed.json(&format!("title set {NAME} --key alice.key"), more)["warnings"].to_string();
    fs::write(bed.file("old.zone"), ZONE).unwrap();
    let notes = warnings(&["--file", "old.zone"]);
    assert!(notes.matches("skipped").count() == 2 && !notes.contains("hides"), "{notes}");

    (0..4).for_each(|replica| bed.await_records(replica, NAME, "MX", &["10 Z.example.", "10 a.example."]));
    let alias = dig(bed.dns(0), &format!("www.{NAME} A"));
    assert_eq!([alias.data("CNAME"), alias.data("A")].concat(), [&format!("Web.{NAME}."), "192.0.2.1"]);
    let ask = |query: &str| {
        Run::of(Command::new("dig").args(format!("@127.0.0.1 -p {} {query}", bed.dns(0)).split(' '))).ok()
    };
    let referral = ask(&format!("x.sub.{NAME}"));
    assert!(referral.contains("NS1.Sub.") && referral.contains("192.0.2.3"), "{referral}");
    let unbound = Unbound::start(&bed);
    for (host, rtype) in [("", "MX"), ("www.", "A"), ("a.old.", "A")] {
        assert!(!unbound.validated(&format!("{host}{NAME}"), rtype).data(rtype).is_empty(), "{host}");
    }
    let transfer = eventually("the change is transferred", || {
        let zone = ask("+noall +answer +onesoa names.example AXFR");
        if zone.contains("Z.example.") { Ok(zone) } else { Err(zone) }
    });
    fs::write(bed.file("transfer"), transfer).unwrap();
    Run::of(Command::new("ldns-verify-zone").args(["-ZZ", &bed.file("transfer")])).ok();

    let preview = bed.json(&format!("title add {NAME} --key alice.key --dry-run"), &["lab NS ns.example."]);
    assert_eq!(preview["notices"][0]["code"], "hidden-by-delegation");
    assert!(warnings(&["lab NS ns.example."]).contains(&format!("hides a.lab.{NAME}. A")));
    assert!(warnings(&["b.lab TXT x"]).contains(&format!("hides b.lab.{NAME}. TXT from")));
    assert_eq!(warnings(&["other TXT x"]), "[]");
    assert_eq!(warnings(&["*.app A 192.0.2.4", "_acme-challenge.app TXT x", "a.app A 192.0.2.5"]), "[]");
    assert!(warnings(&["_acme-challenge.b.app TXT x"]).contains(&format!("does not answer for b.app.{NAME}")));
    fs::write(bed.file("range"), "$GENERATE 1-1999000 h$ A 192.0.2.1").unwrap();
    bed.run(&format!("title set {NAME} --key alice.key --file range")).refused("quota of 100000 RRsets");
    // These records are within the quota.
    let ranges: String = (1..=6).map(|last| format!("$GENERATE 1-90000 h$ A 192.0.2.{last}\n")).collect();
    fs::write(bed.file("range"), ranges).unwrap();
    let mut command = Command::new("prlimit");
    command.args(["--data=402653184", env!("CARGO_BIN_EXE_torrens"), "title", "set", NAME, "--dry-run"]);
    for (option, file) in [("--key", "alice.key"), ("--file", "range"), ("--state", "limited")] {
        command.args([option, &bed.file(file)]);
    }
    Run::of(command.arg("--cluster").arg(bed.path("cluster.toml"))).wrong("MiB of memory");
    // Only the names around an edit are read from a title of this size.
    fs::write(bed.file("range"), "$GENERATE 1-600 h$.pool A 192.0.2.1").unwrap();
    assert_eq!(warnings(&["--file", "range"]), "[]");
    for (record, expected) in [
        ("app NS ns.example.", "hides *.app."),
        ("pool NS ns.example.", "and 597 more"),
        ("c.lab TXT x", "hides c.lab."),
        ("c.app TXT x", "does not answer for c.app."),
    ] {
        assert!(warnings(&[record, "--dry-run"]).contains(expected), "{record}");
    }
    assert!(warnings(&["--delete", "w\u{435}b", "A"]).contains("U+0435"));
}

#[test]
#[ignore = "long"]
fn concurrent_commands_on_one_title_all_succeed() {
    let bed = Testbed::start(&[]);
    bed.key("alice");
    bed.run(&format!("title register {NAME} --key alice.key")).ok();
    let set = |host| bed.run_with(&format!("title set {NAME} --key alice.key"), &[&format!("h{host} TXT pool")]).ok();
    std::thread::scope(|scope| (0..24).for_each(|host| drop(scope.spawn(move || set(host)))));
    assert_eq!(bed.run(&format!("title show {NAME}")).ok().matches("\"pool\"").count(), 24);
}

#[test]
fn oversized_zones_are_refused_in_little_memory() {
    let folder = tempfile::tempdir().unwrap();
    fs::File::create(folder.path().join("huge")).unwrap().set_len(1 << 33).unwrap();
    fs::write(folder.path().join("includes"), "$INCLUDE huge\n").unwrap();
    fs::write(folder.path().join("range"), "$TTL 60\n$GENERATE 1-99999999 h$.a. A 192.0.2.1\n").unwrap();
    fs::write(folder.path().join("large"), "$TTL 60\n$GENERATE 1-3000000 h$.a. A 192.0.2.1\n").unwrap();
    for (file, cause) in [
        ("large", "MiB of memory"),
        ("huge", "1024 MiB"),
        ("includes", "1024 MiB"),
        ("range", "8000000 records"),
        ("/dev/zero", "binary data"),
    ] {
        let mut command = Command::new("prlimit");
        command.args(["--data=536870912", env!("CARGO_BIN_EXE_torrens"), "zone", "check", file]);
        let run = Run::of(command.current_dir(folder.path()));
        assert!([1, 2].contains(&run.code) && (run.out.contains(cause) || run.err.contains(cause)), "{run:?}");
    }
}
