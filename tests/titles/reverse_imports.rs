//! Reverse zones in the styles that operators write, from `zone check` to the owners' edits and an export.

use std::fs;

use serde_json::Value;

use super::prefixes::{APEX, get};
use crate::support::eventually;
use crate::support::testbed::Testbed;

const ZONE: &str = "0.192.in-addr.arpa";
const RECORDS: &str = "\
0.2 NS ns1.a.example.\n$GENERATE 1-7 $.2 CNAME $.0.2\n\
16-29.2 NS ns1.a.example.\n$GENERATE 16-23 $.2 CNAME $.16-29.2\n25.2 PTR b.example.\n\
64-71.2 NS ns1.a.example.\n96/29.2 NS ns1.a.example.\n\
4/23 TXT \"held by the registry\"\n4 NS ns1.a.example.\n5 NS ns1.a.example.\n\
8/23 NS ns1.a.example.\n$GENERATE 8-9 $ DNAME $.8/23\n";
const TITLES: [&str; 7] = [
    "192.0.2.0/29",
    "192.0.2.16/29",
    "192.0.2.25/32",
    "192.0.2.64/29",
    "192.0.2.96/29",
    "192.0.4.0/23",
    "192.0.8.0/23",
];
const CHECK: &str = "zone check reverse.zone --policy policy.toml";
const ADD: &str = "add-zone reverse.zone --policy policy.toml";

fn write_zone(bed: &Testbed, zone: &str, records: &str) {
    fs::write(bed.file("reverse.zone"), format!("$ORIGIN {zone}.\n{APEX}{records}")).unwrap();
}

fn titles_in(bed: &Testbed, file: &str) -> Vec<Value> {
    let output = bed.run_local(&format!("zone check {file} --policy policy.toml --json")).ok();
    let report: Value = serde_json::from_str(&output).unwrap();
    report["prefixes"]["titles"].as_array().unwrap().iter().map(|title| title["prefix"].clone()).collect()
}

fn edit(bed: &Testbed, command: &str, records: &[&str]) -> String {
    let output = bed.run_with(&format!("title {command} --key bed/keys/registry.key"), records).ok();
    bed.await_execution([0]);
    output
}

#[test]
fn reverse_zones_keep_their_holders_and_delegations() {
    let bed = Testbed::start(&[]);
    fs::write(bed.file("policy.toml"), "[default]\ntitles = \"prefixes\"\nprice = \"off\"\n").unwrap();
    check_and_proposal_refuse_the_same_files(&bed);
    check_gives_remedies(&bed);
    check_and_proposal_list_the_titles(&bed);
    a_missing_dot_gets_one_warning(&bed);
    edits_keep_the_delegated_zones(&bed);
    an_owner_loads_the_file_of_the_delegated_zone(&bed);

    // An address with its own record in a delegation looks like another holder's, unless the export declares the title.
    edit(&bed, "set 192.0.2.96/29", &["97 PTR own.example."]);
    bed.run_local("zone export bed/replica-0 --out zones").ok();
    assert_eq!(titles_in(&bed, &format!("zones/{ZONE}.zone")), TITLES);

    a_switch_adds_aliases_and_a_range_spans_zones(&bed);
    bed.run("audit --dir audit --once").ok();
}

fn check_and_proposal_refuse_the_same_files(bed: &Testbed) {
    for (records, cause) in [
        ("10-20.2 NS a.example.\n$GENERATE 10-20 $.2 CNAME $.10-20.2\n", "192.0.2.10 to 192.0.2.20"),
        ("2 NS a.example.\n64/27.2 NS b.example.\n", "is nested in"),
        ("* PTR unused.example.\n", "the wildcard"),
    ] {
        write_zone(bed, ZONE, records);
        let checked = bed.run_local(CHECK);
        assert!(checked.code == 1 && checked.out.contains(cause), "{checked:?}");
        assert!(bed.run_local("zone check reverse.zone").ok().contains(cause));
        bed.as_operator(0, &format!("new {ADD}"), &[]).wrong(cause);
    }
}

fn check_gives_remedies(bed: &Testbed) {
    fs::write(bed.file("reverse.zone"), format!("{APEX}{RECORDS}")).unwrap();
    let output = bed.run_local(CHECK).out;
    assert!(output.contains("ZONE=reverse.zone") && !output.contains("warning"), "{output}");
    for (range, titles) in [
        ("200-207", &["192.0.2.200/29"][..]),
        ("201-206", &["192.0.2.200/29"]),
        ("200-211", &["192.0.2.200/29", "192.0.2.208/30"]),
    ] {
        let mut records = format!("$GENERATE {range} $.2 CNAME $.rev.a.example.\n");
        write_zone(bed, ZONE, &records);
        let output = bed.run_local(CHECK).ok();
        records.extend(output.split('`').filter(|part| part.contains(" TXT ")).flat_map(|record| [record, "\n"]));
        write_zone(bed, ZONE, &records);
        assert_eq!(titles_in(bed, "reverse.zone"), titles, "{output}");
    }
}

fn check_and_proposal_list_the_titles(bed: &Testbed) {
    write_zone(bed, ZONE, RECORDS);
    assert_eq!(titles_in(bed, "reverse.zone"), TITLES);
    let proposed = bed.as_operator(0, &format!("new {ADD}"), &[]);
    assert!(proposed.err.contains("can transfer it immediately"), "{proposed:?}");
    let id = proposed.ok();
    let shown = bed.run(&format!("proposal show {}", id.trim())).ok();
    assert!(TITLES.iter().all(|title| shown.contains(&format!("title {title}"))), "{shown}");
    let warning = shown.lines().find(|line| line.contains("no aliases into it for 192.0.2.64/29"));
    assert!(warning.is_some_and(|line| line.starts_with("  warning: ")), "{shown}");
    let report = bed.json(&format!("proposal show {}", id.trim()), &[]);
    assert!(report["preview"]["consequences"].to_string().contains("Warning: "), "{report}");
    assert!(shown.contains("can transfer it immediately"), "{shown}");
    for member in [1, 2] {
        bed.as_operator(member, &format!("approve {} --yes", id.trim()), &[]).ok();
    }
    bed.await_records(0, &format!("70.2.{ZONE}"), "CNAME", &[&format!("70.64-71.2.{ZONE}.")]);
    for title in TITLES {
        assert_eq!(get(bed, &format!("/rdap/ip/{title}"))["handle"], title);
    }
    assert_eq!(get(bed, "/rdap/ip/fe80::1%25eth0")["errorCode"], 404);
}

fn a_missing_dot_gets_one_warning(bed: &Testbed) {
    for (title, records, expected) in [
        ("192.0.2.96/29", &["@ NS h.a.example"][..], 1),
        ("192.0.2.64/29", &["@ NS h.a.example"], 1),
        ("192.0.4.0/23", &["@ NS h.a.example"], 1),
        ("192.0.2.25/32", &["@ NS h.a.example"], 1),
        ("192.0.2.25/32", &["@ PTR h.a.example"], 1),
        ("192.0.2.96/29", &["@ NS ns.example.", "97 PTR h.a.example"], 1),
        ("192.0.2.96/29", &["@ NS ns.example.", "97 CNAME h.a.example"], 1),
        ("192.0.2.96/29", &["@ NS h.a.example", "h.a.example A 192.0.2.97"], 0),
    ] {
        let report = bed.json(&format!("title set {title} --key bed/keys/registry.key --dry-run"), records);
        assert_eq!(report["warnings"].to_string().matches("write h.a.example. ").count(), expected, "{report}");
    }
}

fn edits_keep_the_delegated_zones(bed: &Testbed) {
    for (title, ds_owner, zone, address) in [
        ("192.0.2.0/29", "@", "0.2", "7.2"),
        ("192.0.2.16/29", "@", "16-29.2", "17.2"),
        ("192.0.4.0/23", "192.0.5.0/24", "5", "1.5"),
        ("192.0.8.0/23", "@", "8/23", "1.9"),
    ] {
        edit(bed, &format!("set {title}"), &[&format!("{ds_owner} DS 7 13 2 {:064}", 1)]);
        edit(bed, &format!("add {title}"), &["@ NS ns2.a.example."]);
        let domain = get(bed, &format!("/rdap/domain/{address}.{ZONE}"));
        assert_eq!(domain["ldhName"], format!("{zone}.{ZONE}"));
        assert_eq!(domain["nameservers"].as_array().unwrap().len(), 2, "{domain}");
        assert_eq!(domain["secureDNS"]["dsData"][0]["keyTag"], 7, "{domain}");
    }
    edit(bed, "set 192.0.4.0/23 --delete @ NS --delete @ DS", &[]);
    assert_eq!(get(bed, &format!("/rdap/domain/5.{ZONE}"))["nameservers"], Value::Null);
}

fn an_owner_loads_the_file_of_the_delegated_zone(bed: &Testbed) {
    for (title, zone, host) in [("192.0.2.0/29", "0", 2), ("192.0.2.16/29", "16-29", 18)] {
        let records = format!("{host} PTR www.a.example.\n{} CNAME ptr.a.example.\n", host + 1);
        write_zone(bed, &format!("{zone}.2.{ZONE}"), &records);
        edit(bed, &format!("set {title} --file reverse.zone"), &[]);
        edit(bed, &format!("set {title} --delete @ NS"), &[]);
        bed.await_records(0, &format!("{}.2.{ZONE}", host + 2), "CNAME", &[]);
        bed.await_records(0, &format!("{host}.2.{ZONE}"), "PTR", &["www.a.example."]);
        bed.await_records(0, &format!("{}.2.{ZONE}", host + 1), "CNAME", &["ptr.a.example."]);
    }
    edit(bed, "undo 192.0.2.16/29", &[]);
    bed.await_records(0, &format!("20.2.{ZONE}"), "CNAME", &[&format!("20.16-29.2.{ZONE}.")]);
}

fn a_switch_adds_aliases_and_a_range_spans_zones(bed: &Testbed) {
    let (first, second, switch) = ("100.51.198.in-addr.arpa", "101.51.198.in-addr.arpa", ["titles = \"prefixes\""]);
    write_zone(bed, first, "");
    bed.pass(ADD, &[]);
    write_zone(bed, second, "64/30 NS ns1.a.example.\n* PTR unused.example.\n");
    bed.pass("add-zone reverse.zone", &[]);
    for zone in [first, second] {
        bed.await_records(0, zone, "NS", &["ns.example."]);
    }
    bed.as_operator(0, "new certified-addresses 198.51.100.0/23", &[]).refused("is not inside");
    bed.as_operator(0, &format!("new policy {second}"), &switch).refused("would answer for");
    edit(bed, &format!("release *.{second}"), &[]);
    bed.pass(&format!("policy {second}"), &switch);
    bed.await_records(0, &format!("65.{second}"), "CNAME", &[&format!("65.64/30.{second}.")]);
    bed.run("title prove 198.51.101.64/30 --history --out receipt").ok();
    bed.run("verify receipt").ok();
    bed.pass("certified-addresses 198.51.100.0/23", &[]);
    eventually("both zones are certified", || {
        let zones = get(bed, "/v1/prefix-zones").to_string();
        let is_certified = |range: &&str| zones.contains(&format!("\"certified\":[\"{range}\"]"));
        if ["198.51.100.0/24", "198.51.101.0/24"].iter().all(is_certified) { Ok(()) } else { Err(zones) }
    });
}
