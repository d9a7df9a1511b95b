//! What a zone asks of its parent: under a CDS policy, and while approved changes wait for their notice period.

use std::fs;
use std::process::Command;

use super::{ZONE, keys, wait_for_records};
use crate::support::dns::{delv, dig, try_dig};
use crate::support::eventually;
use crate::support::process::Run;
use crate::support::testbed::Testbed;

const CHILD: &str = "child.names.example.";

#[test]
fn the_records_for_the_parent_follow_the_cds_policy_and_approved_changes() {
    let bed = Testbed::start(&[]);
    let (own, served) =
        (bed.run("ds").ok(), |rtype: &str| dig(bed.dns(0), &format!("+norecurse {ZONE} {rtype}")).data(rtype));
    assert!(served("CDS").is_empty() && keys(&bed).get("cds").is_none());
    assert!(bed.run(&format!("zone keys {ZONE}")).ok().contains("unobserved"));
    fs::write(bed.file("empty"), "").unwrap();
    bed.as_operator(0, &format!("new confirm-ds {ZONE} empty"), &[]).wrong("found none");

    bed.pass(&format!("key-policy {ZONE} --cds delete"), &[]);
    bed.await_records(0, ZONE, "CDS", &["0 0 0 00"]);
    assert_eq!(served("CDNSKEY"), ["0 3 0 AA=="]);
    assert!(delv(&bed, 0, ZONE, ZONE, "CDS").contains("fully validated"));
    let none = bed.run(&format!("ds {ZONE}"));
    assert!(none.out.is_empty() && none.err.contains("should publish no DS record"), "{none:?}");
    bed.pass(&format!("confirm-ds {ZONE} empty"), &[]);
    assert!(keys(&bed)["waits_for_parent_since"].is_null());

    bed.pass(&format!("key-policy {ZONE} --cds always --propagation-delay 2h"), &[]);
    bed.await_records(0, ZONE, "CDNSKEY", &[&served("DNSKEY")[0]]);
    assert!(own.contains(&served("CDS")[0].to_lowercase()), "{own}");
    bed.as_operator(0, &format!("new key-policy {ZONE} --trust anchor"), &[]).refused("--trust both");

    let tool = |program: &str, words: &str| {
        Run::of(Command::new(program).args(words.split_whitespace()).current_dir(bed.folder.path())).ok()
    };
    let key = format!("{}.key", tool("dnssec-keygen", &format!("-q -a 15 -f KSK {ZONE}")).trim());
    let foreign = tool("dnssec-dsfromkey", &format!("-2 {key}")).split_once(" DS ").unwrap().1.to_lowercase();
    let proposal = bed.pass(&format!("add-foreign-key {ZONE} {key}"), &[]);
    let id = proposal["id"].as_str().unwrap();
    let both = bed.run(&format!("ds {ZONE}"));
    assert!(both.out.lines().count() == 2 && both.out.contains(&foreign) && both.err.contains(&id[..12]), "{both:?}");
    let policy = bed.as_operator(0, &format!("new policy {ZONE} validity='9d' term='12M'"), &[]);
    assert!(policy.err.contains("minutes, not months"), "{policy:?}");
    let policy = policy.ok();
    assert!(bed.run(&format!("proposal show {policy}")).ok().contains("term is 12 minutes"));
    for replica in [1, 2] {
        bed.as_operator(replica, &format!("approve {policy} --yes"), &[]).ok();
    }
    let shown = bed.run(&format!("zone keys {ZONE}")).ok();
    for expected in [foreign.as_str(), "notice period", "signing policy from", "propagation-delay 2h", "cds always"] {
        assert!(shown.contains(expected), "{expected}: {shown}");
    }
    assert!(shown.contains("Only after the notice period, the parent should publish"), "{shown}");
    assert_eq!(keys(&bed)["waiting"][0]["id"], id);
    wait_for_records(&bed, "DNSKEY", 1);
    for replica in 0..3 {
        bed.as_operator(replica, &format!("withdraw {id} --yes"), &[]).ok();
    }
    let cancelled = bed.run("ds");
    assert!(
        cancelled.err.starts_with("note: a DS record breaks") && !cancelled.err.contains("warning"),
        "{cancelled:?}"
    );
    assert_eq!(cancelled.out, own);
}

#[test]
#[ignore = "long"]
fn a_parent_in_the_cluster_follows_the_delete_signal_after_the_notice_period() {
    let mut bed = Testbed::start(&[]);
    let zone = format!("$ORIGIN {CHILD}\n$TTL 300\n@ SOA ns h 1 1h 1h 1d 60\n@ NS ns\nns A 127.0.0.1\n");
    fs::write(bed.file("zone"), zone).unwrap();
    fs::write(bed.file("policy"), "[default]\nnotice = 2\n").unwrap();
    let wait_for_ds = |bed: &Testbed, count: usize| {
        eventually("the DS records", || {
            let records = try_dig(bed.dns(0), &format!("+norecurse {CHILD} DS"))?.data("DS");
            if records.len() == count { Ok(()) } else { Err(format!("{records:?}")) }
        });
    };
    bed.pass("add-zone zone --policy policy", &[]);
    wait_for_ds(&bed, 1);
    assert_eq!(bed.pass(&format!("key-policy {CHILD} --cds delete"), &[])["notice"], 2);
    wait_for_ds(&bed, 0);
    assert_eq!(bed.pass(&format!("key-policy {CHILD} --cds always"), &[])["notice"], 0);
    wait_for_ds(&bed, 1);

    // A later zone with the same name starts with the default, also after a restart.
    bed.pass(&format!("remove-zone {CHILD}"), &[]);
    wait_for_ds(&bed, 0);
    bed.pass("add-zone zone", &[]);
    wait_for_ds(&bed, 1);
    bed.stop();
    bed.start_again();
    assert!(bed.run(&format!("zone keys {CHILD}")).ok().contains("cds auto"));
}
