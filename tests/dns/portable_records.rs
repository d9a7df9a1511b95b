//! Stock secondaries load every record that an owner can add, and the zone safeguards work on real replicas.

mod generator;

use std::collections::BTreeMap;
use std::fmt::Write;
use std::fs;
use std::process::Stdio;

use serde_json::json;

use crate::support::dns::try_dig;
use crate::support::eventually;
use crate::support::ports::Ports;
use crate::support::process::{Process, Run};
use crate::support::secondaries::Stock;
use crate::support::successor::Successor;
use crate::support::testbed::{Testbed, torrens};
use torrens_core::committee::Committee;
use torrens_server::config::policy;
use torrens_server::node::ceremony::{Deal, Primes};
use torrens_zone::internal::check_portable;
use torrens_zone::master::parse_zone;
use torrens_zone::name::Name;
use torrens_zone::rdata::rdata_to_generic_text;
use torrens_zone::rrset::{Rrset, Rtype};

fn apex_records(apex: &str) -> String {
    format!("$ORIGIN {apex}\n$TTL 300\n@ SOA ns.test. h.test. 1 3600 600 86400 60\n@ NS ns.test.\n")
}

#[test]
fn stock_secondaries_load_generated_records_of_every_type() {
    let (mut records, mut zones) = (generator::records(), BTreeMap::new());
    records.retain(|(rtype, it)| check_portable(&Name::root(), &Rrset::new(*rtype, 0, vec![it.clone()]), None).is_ok());
    assert!(records.len() > 50_000, "{}", records.len());
    for (at, (rtype, rdata)) in records.iter().enumerate() {
        // The name of a rejected zone shows the range of types to look at.
        let apex = format!("from-type{}.test.", rtype.0 & if rtype.0 < 72 { !3 } else { !127 });
        let zone = zones.entry(apex).or_insert_with_key(|apex| apex_records(apex));
        writeln!(zone, "r{at} {rtype} {}", rdata_to_generic_text(rdata)).unwrap();
        if *rtype == Rtype::DS {
            writeln!(zone, "r{at} NS ns.test.").unwrap();
        }
    }
    let (folder, ports, mut serve) = (tempfile::tempdir().unwrap(), Ports::take(), torrens());
    serve.args(["bench", "serve", "--listen", &format!("127.0.0.1:{}", ports.base)]).stdout(Stdio::null());
    for (apex, text) in &zones {
        fs::write(folder.path().join(apex), text).unwrap();
        serve.arg("--zone").arg(folder.path().join(apex));
    }
    let _primary = Process::start(&mut serve, &folder.path().join("log"));
    let apexes: Vec<String> = zones.into_keys().collect();
    eventually("the primary", || try_dig(ports.base, &format!("+norecurse {} SOA", apexes[0])));
    for secondary in Stock::start_all(folder.path(), &apexes, ports.base, ports.base + 1) {
        apexes.iter().for_each(|apex| secondary.has(apex));
    }
}

#[test]
fn new_plans_have_safeguards_and_no_unportable_records() {
    let folder = tempfile::tempdir().unwrap();
    let run = |words: &str| Run::of(torrens().current_dir(&folder).args(words.split(' ')));
    let write = |file: &str, text: String| fs::write(folder.path().join(file), text).unwrap();
    let mut plan = "network plan --no-post-quantum --zone z --out plan.toml".to_owned();
    for id in 1..=4 {
        run(&format!("operator new --name m{id} --address 127.0.0.{id} --dir m{id}")).ok();
        plan += &format!(" --member m{id}/card");
    }
    for (record, reason) in [("x TYPE67 \\# 0\n", "BIND"), ("@ TYPE134 \\# 0\n", "meta-type")] {
        write("z", apex_records("example.") + record);
        run(&plan).wrong(reason);
    }
    write("z", apex_records("example.") + "x TYPE67 \\# 1 00\n");
    assert!(run(&plan).ok().contains("record-types validated, history-per-day 64MiB"));

    // A plan for an earlier protocol version keeps that version's rules.
    let text = fs::read_to_string(folder.path().join("plan.toml")).unwrap();
    let earlier = format!("rules = 16\n{}", text.split_once('\n').unwrap().1).replace("# 1 00", "# 0");
    write("plan.toml", earlier);
    let shown = run("network show plan.toml");
    assert!(shown.err.contains("need protocol version 17"), "{}", shown.err);
    assert!(!shown.ok().contains("record-types"));
}

#[test]
fn stored_records_and_safeguards_pass_to_a_successor() {
    const SET: &str = "title set alice.example --key bed/keys/registry.key";
    let mut bed = Testbed::start(&[]);
    // Only the library still founds a cluster with such a record.
    bed.stop();
    fs::remove_dir_all(bed.dir()).and_then(|()| fs::create_dir(bed.dir())).unwrap();
    let zone =
        parse_zone(&(apex_records("example.") + "x.alice TYPE67 \\# 0\n"), "z", None, &mut |_| Err(String::new()));
    let policies = policy::parse("[default]\nrecord-types = \"validated\"\nhistory-per-day = \"1B\"").unwrap();
    let (zones, committee) = (policies.assign(vec![zone.unwrap()]).unwrap(), Committee::new(4).unwrap());
    let deal = Deal { directory: bed.dir(), committee, zones, port_base: bed.ports.base, primes: Primes::Fixture };
    deal.run_with(None, &|_| {}).unwrap();
    bed.start_again();

    bed.run_with(SET, &["y TYPE999 \\# 0"]).refused("record-types");
    bed.run_with(SET, &["x TXT 1"]).ok();
    bed.run_with(SET, &["x TXT 2"]).refused("history-per-day");
    bed.as_operator(0, "new policy example", &["history-per-day = \"0B\""]).wrong("such as \"64MiB\"");
    bed.as_operator(0, "new policy example", &["record-types = \"any\"", "price = 1"]).wrong("of their own");
    assert_eq!(bed.pass("policy example", &["history-per-day = \"1KiB\""])["status"], "applied");
    bed.run_with(SET, &["x TXT 2"]).ok();
    let options = json!({ "example.": { "record_types": "validated", "history_per_day": 1024 } });
    assert_eq!(bed.json("status", &[])["safeguards"]["zones"], options);

    bed.run("title prove alice.example --out receipt").ok();
    let successor = Successor::found(&bed, "receipt");
    let (status, problem) = (successor.run("status"), "x.alice.example. TYPE67 can keep secondaries from loading");
    assert!(status.contains(problem) && status.contains("record-types validated, history-per-day 1KiB"), "{status}");
    successor.run(&format!("{SET} --delete x TYPE67"));
    assert!(!successor.run("status").contains(problem));
}
