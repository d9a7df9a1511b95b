//! A successor keeps the schedules, and the registry's consents to the members that return.

use std::fs;

use serde_json::json;
use torrens::directory::rules::NEWEST;

use super::{ALICE, Founders, run};
use crate::support::replica_tls::{await_https, set_names};
use crate::support::testbed::{CURVES, Testbed};

const HOST: &str = "www.names.example";

#[test]
fn returning_members_keep_https_and_the_cluster_its_schedules() {
    let mut bed = Testbed::start(&[CURVES]);
    bed.pass("refresh-schedule 30d", &[]);
    bed.pass("root-crl-lifetime --days 1825", &[]);
    bed.pass("member 1 --name another", &[]);
    bed.key("alice");
    bed.run(&format!("title register {ALICE} --key alice.key")).ok();
    bed.run(&format!("network allow-https {ALICE} --key alice.key")).ok();
    bed.run(&format!("network allow-https {HOST} --replica 0 --replica 1 --key bed/keys/registry.key")).ok();
    bed.await_execution(0..4);
    bed.stop();

    let (folder, mut new) = (bed.folder.path(), Founders::new(bed.folder.path(), bed.ports.base));
    let shown = new.plan("--from bed/replica-0 --out plan.toml").ok();
    assert!(shown.contains(&format!("HTTPS for {HOST}, carried over to member 0")), "{shown}");
    assert_eq!(super::json(folder, "network show plan.toml")["predecessor"]["https"], json!({ "0": [HOST] }));

    // A founder on an earlier release must derive the same genesis from its own plans.
    let text = fs::read_to_string(folder.join("plan.toml")).unwrap();
    fs::write(folder.join("old.toml"), text.replace(&format!("rules = {NEWEST}"), "rules = 16")).unwrap();
    fs::copy(folder.join("plan.state"), folder.join("old.state")).unwrap();
    assert!(!run(folder, "network show old.toml").ok().contains("carried over to"));

    new.found("plan.toml");
    new.replicas.remove(0).stop();
    set_names(&folder.join("new-0"), &[HOST]);
    let _replica = new.spawn(0, "replica");
    await_https(&folder.join("new-0"), HOST, bed.http(0));
    new.run("proposal new refresh-schedule 30d --dir new-0").refused("this is the current schedule");
    assert_eq!(new.json("proposal new root-crl-lifetime --days 90 --dir new-0")["preview"]["diff"][0], "- days 1825");
}
