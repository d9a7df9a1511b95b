//! Titles that are address prefixes, with the owners' commands, Unbound, the agent, RDAP and the auditor.

use std::fs;
use std::process::Command;
use std::thread;

use serde_json::Value;

use crate::support::dns::{Unbound, dig};
use crate::support::eventually;
use crate::support::owner::Owner;
use crate::support::process::Run;
use crate::support::testbed::Testbed;

pub const APEX: &str = "$TTL 300\n@ SOA ns.example. h.example. 1 3600 600 86400 60\n@ NS ns.example.\n";
const V4: &str = "0.192.in-addr.arpa";
const V6: &str = "8.b.d.0.1.0.0.2.ip6.arpa";
const PREFIX: &str = "192.0.2.64/27";

/// A testbed with the two reverse zones, and the keys of Alice and Bob.
pub fn start(titles: &str, records: &str) -> Testbed {
    let inputs = tempfile::tempdir().unwrap();
    let file = |name: &str, text: String| {
        fs::write(inputs.path().join(name), text).unwrap();
        inputs.path().join(name).display().to_string()
    };
    let bed = Testbed::start(&[
        &format!("--zone={V4}={}", file("v4", format!("{APEX}{records}"))),
        &format!("--zone={V6}={}", file("v6", APEX.into())),
        &format!("--policy={}", file("policy", format!("[default]\ntitles = \"{titles}\"\n"))),
    ]);
    ["alice", "bob"].iter().for_each(|name| _ = bed.key(name));
    bed
}

fn set(bed: &Testbed, prefix: &str, key: &str, records: &[&str]) -> Run {
    bed.run_with(&format!("title set {prefix} --key {key}.key"), records)
}

pub fn get(bed: &Testbed, path: &str) -> Value {
    let url = format!("http://127.0.0.1:{}{path}", bed.http(0));
    serde_json::from_str(&Run::of(Command::new("curl").args(["-sSL", "--noproxy", "*", &url])).ok()).unwrap()
}

#[test]
fn prefixes_are_registered_resolved_delegated_transferred_and_audited() {
    let bed = start("prefixes", "");
    for prefix in [PREFIX, "192.0.4.0/22", "2001:db8:8000::/34"] {
        bed.run(&format!("title register {prefix} --key alice.key")).ok();
    }
    set(&bed, PREFIX, "alice", &["70 PTR www.alice.example."]).ok();
    set(&bed, "2001:db8:8000::/34", "alice", &["2001:db8:b000::1 PTR six.alice.example."]).ok();
    let six = format!("1.{}b.{V6}", "0.".repeat(22));
    bed.await_records(0, &six, "PTR", &["six.alice.example."]);
    bed.await_execution(0..4);
    let unbound = Unbound::start_without_cache(&bed);
    let resolves = |name: &str, expected: &[&str]| {
        eventually(name, || {
            let reply = unbound.validated(name, "PTR");
            if reply.data("PTR") == expected { Ok(()) } else { Err(format!("{reply:?}")) }
        });
    };
    resolves(&format!("70.2.{V4}"), &["www.alice.example."]);
    resolves(&six, &["six.alice.example."]);
    resolves(&format!("71.2.{V4}"), &[]);

    let register = |prefix: &str| bed.run(&format!("title register {prefix} --key bob.key"));
    register("192.0.2.70/27").wrong("host bits");
    register("192.0.2.80/28").refused(PREFIX);
    register("192.0.2.0/24").refused("prefix-overlap");
    register("198.51.100.0/24").wrong("not in any of this cluster's zones");
    register(&format!("www.{V4}")).refused("not-a-prefix");
    assert_ne!(set(&bed, PREFIX, "alice", &["192.0.2.96 PTR a.example."]).code, 0);
    set(&bed, PREFIX, "bob", &["192.0.2.70 PTR a.example."]).refused("wrong-owner");
    let racing = ["192.0.9.0/25", "192.0.9.64/26", "192.0.8.0/23"];
    let codes =
        thread::scope(|scope| racing.map(|it| scope.spawn(move || register(it).code)).map(|it| it.join().unwrap()));
    assert_eq!([0, 1].map(|code| codes.iter().filter(|it| **it == code).count()), [1, 2], "{codes:?}");

    let delegated = set(&bed, PREFIX, "alice", &["@ NS ns.alice.example."]);
    assert!(delegated.code == 0 && delegated.err.contains("192.0.2.70"), "{delegated:?}");
    bed.await_records(0, &format!("71.2.{V4}"), "CNAME", &[&format!("71.64/27.2.{V4}.")]);
    resolves(&format!("70.2.{V4}"), &["www.alice.example."]);
    set(&bed, "192.0.4.0/22", "alice", &["@ NS ns.alice.example."]).ok();
    eventually("a referral", || {
        let reply = format!("{:?}", dig(bed.dns(0), "+norecurse -x 192.0.7.1"));
        if reply.contains("ns.alice.example.") { Ok(()) } else { Err(reply) }
    });

    let network = get(&bed, "/rdap/ip/192.0.2.95");
    assert_eq!([&network["startAddress"], &network["endAddress"]], ["192.0.2.64", "192.0.2.95"]);
    assert_eq!(get(&bed, "/rdap/ip/2001:db8:9000::/48")["handle"], "2001:db8:8000::/34");
    assert_eq!(get(&bed, "/rdap/ip/192.0.2.64/26")["errorCode"], 404);

    let carol = bed.key("carol");
    bed.run(&format!("title transfer {PREFIX} --key alice.key --to {carol}")).ok();
    bed.run(&format!("title accept {PREFIX} --key carol.key")).ok();
    bed.run(&format!("title prove {PREFIX} --history --out receipt")).ok();
    assert!(bed.run("verify receipt").ok().contains(&carol));
    bed.run(&format!("title prove {PREFIX} --at 192.0.2.70 --out selected")).ok();
    assert!(bed.run("verify selected").ok().contains("www.alice.example."));
    assert!(
        get(&bed, &format!("/v1/lookup/64%2F27.2.{V4}/records?filter=PTR")).to_string().contains("www.alice.example.")
    );
    bed.run(&format!("audit --dir audit --once --name 70.2.{V4}")).ok();
    bed.run(&format!("title release {PREFIX} --key carol.key")).ok();
    register("192.0.2.0/24").ok();
    resolves(&format!("70.2.{V4}"), &[]);
    bed.await_records(0, &format!("71.2.{V4}"), "CNAME", &[]);
}

#[test]
fn the_agent_updates_a_prefix_and_a_delegated_key_only_its_own_address() {
    let bed = start("prefixes", "");
    bed.run(&format!("title register {PREFIX} --key alice.key")).ok();
    bed.run("title register 192.0.2.96/27 --key bob.key").ok();
    let owner = Owner::with_key(bed, "alice.key", &[]);
    let add = |host: u8| format!("update add {host}.2.{V4} 60 PTR host-{host}.example.");
    owner.update("nsupdate", "", &format!("{}\n{}", add(70), add(95))).ok();
    owner.bed.await_records(0, &format!("95.2.{V4}"), "PTR", &["host-95.example."]);
    assert_eq!(owner.dig("+short -x 192.0.2.70"), "host-70.example.\n");
    owner.update("nsupdate", "", &format!("prereq yxdomain 95.2.{V4}\nupdate delete 95.2.{V4} PTR")).ok();
    owner.bed.await_records(0, &format!("95.2.{V4}"), "PTR", &[]);
    let unreachable = format!("update add 71.64/27.2.{V4} 60 PTR host-71.example.");
    for refused in [unreachable, add(96), add(10), format!("{}\n{}", add(71), add(97))] {
        let run = owner.update("nsupdate", "", &refused);
        assert!(run.code != 0 && run.err.contains("REFUSED"), "{refused}: {run:?}");
    }

    let (bed, host) = (&owner.bed, owner.bed.key("host"));
    bed.run(&format!("title protect {PREFIX} --key alice.key --delegate {host}=192.0.2.64")).ok();
    set(bed, PREFIX, "host", &["192.0.2.64 PTR own.example."]).ok();
    for record in ["192.0.2.65 PTR other.example.", "@ NS other.example."] {
        set(bed, PREFIX, "host", &[record]).refused("not-delegated");
    }
    let shown = bed.run(&format!("title show {PREFIX}")).ok();
    assert!(
        shown.contains("own.example.") && !shown.contains("other.example.") && !shown.contains("host-71"),
        "{shown}"
    );
}

#[test]
fn a_zone_changes_only_when_operators_switch_it() {
    let bed = start("names", "2 NS ns.customer.example.\n");
    assert_ne!(bed.run("title register 192.0.3.64/27 --key alice.key").code, 0);
    bed.pass(&format!("policy {V4}"), &["titles = \"prefixes\""]);
    bed.run("title register 192.0.3.64/27 --key alice.key").ok();
    bed.run(&format!("title register {PREFIX} --key alice.key")).refused("192.0.2.0/24");
    bed.as_operator(0, &format!("new policy {V4}"), &["titles = \"names\""]).refused("192.0.3.64/27");
    assert_eq!(bed.json("status", &[])["prefix_zones"].as_array().unwrap().len(), 1);

    // A zone around this one could bring a title with the name of Alice's.
    fs::write(bed.file("outer.zone"), format!("$ORIGIN 192.in-addr.arpa.\n{APEX}64/27.3.0 NS a.example.\n")).unwrap();
    fs::write(bed.file("policy.toml"), "[default]\ntitles = \"prefixes\"\n").unwrap();
    bed.as_operator(0, "new add-zone outer.zone --policy policy.toml", &[]).refused("lies inside");

    bed.await_execution([0]);
    assert!(bed.run_local("zone export bed/replica-0 --out zones").ok().contains("titles = \"prefixes\""));
    let file = fs::read_dir(bed.file("zones")).unwrap().map(|entry| entry.unwrap().path()).min().unwrap();
    let copy = Testbed::start(&["--zone", file.to_str().unwrap(), "--policy", &bed.file("policy.toml")]);
    let owner = |bed: &Testbed, prefix: &str| bed.json(&format!("title show {prefix}"), &[])["title"]["owner"].take();
    assert_eq!(owner(&copy, "192.0.3.64/27"), owner(&bed, "192.0.3.64/27"));
}

#[test]
fn imported_titles_are_claimed_once_and_a_bad_file_changes_nothing() {
    let bed = start("prefixes", "64-95.2 NS a.example.\n96/27.2 NS b.example.\n1.3 PTR c.example.\n");
    bed.await_records(0, &format!("100.2.{V4}"), "CNAME", &[&format!("100.96/27.2.{V4}.")]);
    let (carol, assign) =
        (bed.key("carol"), "registry assign owners.csv --key bed/keys/registry.key --codes codes.csv");
    let counts = |options: &str| {
        let report = bed.json(&format!("{assign} {options}"), &[]);
        ["offered", "waiting", "claimed"].map(|count| report[count].as_u64().unwrap())
    };
    let rows = format!("{PREFIX},\n192.0.2.96/27,{carol}\n192.0.3.1,\n");
    fs::write(bed.file("owners.csv"), format!("{rows}192.0.2.64/28,\n192.0.2.1/24,\n")).unwrap();
    let refused = bed.run(assign);
    assert!(refused.err.contains("owners.csv:4:") && refused.err.contains("owners.csv:5:"), "{refused:?}");
    refused.refused("nothing was changed");
    fs::write(bed.file("owners.csv"), rows).unwrap();
    assert_eq!((counts(""), counts("")), ([3, 0, 0], [0, 3, 0]));

    let code = |title: &str| {
        let codes = fs::read_to_string(bed.file("codes.csv")).unwrap();
        codes
            .lines()
            .find_map(|line| line.strip_prefix(&format!("{title},"))?.split(',').next().map(str::to_owned))
            .unwrap()
    };
    let accept =
        |title: &str, key: &str, code: &str| bed.run(&format!("title accept {title} --key {key}.key --code {code}"));
    assert_eq!(accept(PREFIX, "bob", &code("192.0.3.1")).code, 1);
    accept(PREFIX, "alice", &code(PREFIX)).ok();
    assert_eq!(accept(PREFIX, "bob", &code(PREFIX)).code, 1);
    bed.run("title accept 192.0.2.96/27 --key carol.key").ok();
    set(&bed, PREFIX, "alice", &["192.0.2.70 PTR www.alice.example."]).ok();

    // A lost code is replaced, and the old one no longer works.
    let lost = code("192.0.3.1");
    let codes = fs::read_to_string(bed.file("codes.csv")).unwrap();
    fs::write(bed.file("codes.csv"), String::from_iter(codes.split_inclusive('\n').filter(|row| !row.contains(&lost))))
        .unwrap();
    bed.run(assign).refused("--replace-offers");
    assert_eq!(counts("--replace-offers"), [1, 0, 2]);
    assert_eq!(accept("192.0.3.1", "bob", &lost).code, 1);
    accept("192.0.3.1", "bob", &code("192.0.3.1")).ok();
    assert_eq!(counts("--dry-run"), [0, 0, 3]);
}
