//! Quotas, large changes and paged listings, through the commands that owners, registries and operators use.

use std::fs;
use std::process::Command;

use serde_json::{Value, json};

use crate::support::browser::Browser;
use crate::support::dns::dig;
use crate::support::eventually;
use crate::support::process::Run;
use crate::support::testbed::{CURVES, Testbed, torrens};

const ZONE: &str = "names.example.";
const TITLE: &str = "fleet.names.example.";
const OWNER: &str = "fleet.names.example. --key fleet.key";

fn start(policy: &str) -> Testbed {
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(file.path(), policy).unwrap();
    let bed = Testbed::start(&[CURVES, "--policy", file.path().to_str().unwrap()]);
    bed.key("fleet");
    bed.run(&format!("title register {OWNER}")).ok();
    bed
}

fn quota(bed: &Testbed) -> Value {
    bed.json(&format!("registry quota {TITLE}"), &[])["quota"].clone()
}

/// Proposes, approves and submits a change to the zone's policy.
fn change_policy(bed: &Testbed, options: &str) {
    fs::write(bed.file("draft"), bed.run(&format!("network propose {ZONE} {options}")).ok()).unwrap();
    for replica in 0..3 {
        let dir = bed.path(&format!("replica-{replica}"));
        let approval = Run::of(torrens().args(["operator", "approve", &bed.file("draft"), "--dir"]).arg(dir)).ok();
        assert!(approval.contains("certificates per title"), "operators see what they sign: {approval}");
        fs::write(bed.file(&format!("approval{replica}")), approval).unwrap();
    }
    bed.run("network change approval0 approval1").refused("too-few-approvals");
    bed.run("network change approval0 approval1 approval2").ok();
}

fn get(bed: &Testbed, path: &str) -> Value {
    let url = format!("http://127.0.0.1:{}{path}", bed.http(0));
    serde_json::from_str(&Run::of(Command::new("curl").args(["--silent", "--noproxy", "*", &url])).ok()).unwrap()
}

#[test]
#[ignore = "long"]
fn the_policy_sets_a_quota_and_the_registry_and_the_operators_change_it() {
    let mut bed = start("[default]\ntitle-rrsets = 600\n");
    assert_eq!(quota(&bed)["quota"], json!({ "rrsets": 600, "certificates": 20_000 }));
    let apex = get(&bed, &format!("/v1/zones/{ZONE}"))["body"]["records"].to_string();
    assert!(apex.contains("SOA") && !apex.contains("TYPE0"), "the quota is not a record: {apex}");

    fs::write(bed.file("hosts"), "$GENERATE 1-601 h$ A 192.0.2.1\n").unwrap();
    let remedy = format!("The quota of {TITLE} is 600 RRsets. The zone's registry can raise it");
    bed.run(&format!("title set {OWNER} --file hosts")).refused(&remedy);
    fs::write(bed.file("many"), "$GENERATE 1-3000 h$ A 192.0.2.1\n").unwrap();
    bed.run(&format!("title set {OWNER} --file many")).refused("its quota is 600; nothing was changed");

    let raise = format!("registry quota {TITLE} --key bed/keys/registry.key");
    bed.run(&format!("registry quota {OWNER} --rrsets 700")).refused("Only the zone's registry key");
    bed.run(&format!("{raise} --rrsets 5")).wrong("out of range");
    bed.run(&format!("{raise} --rrsets 700")).ok();
    bed.run(&format!("{raise} --certificates 30000")).ok();
    assert_eq!(quota(&bed)["quota"], json!({ "rrsets": 700, "certificates": 30_000 }));
    bed.run(&format!("registry quota nobody.{ZONE}")).refused("is not registered");

    bed.run(&format!("network propose {ZONE} title-rrsets=900 price=1")).wrong("need a draft of their own");
    change_policy(&bed, "title-rrsets=900");
    bed.run(&format!("network propose {ZONE} title-rrsets=800 --after 1d")).wrong("has a notice period");
    change_policy(&bed, "title-rrsets=800");

    bed.stop();
    bed.start_again();
    assert_eq!(quota(&bed)["quota"], json!({ "rrsets": 900, "certificates": 30_000 }));
    let status = bed.run("status").ok();
    assert!(status.contains("900 RRsets, 20000 certificates; from ") && status.contains("on: 800 RRsets"), "{status}");
    let shown = bed.run(&format!("title show {TITLE}")).ok();
    assert!(shown.contains("0 of 900 RRsets, 0 of 115200 bytes, 0 of 30000 certificates"), "{shown}");
}

#[test]
#[ignore = "long"]
fn a_large_file_is_set_in_batches_resumes_and_is_listed_in_pages() {
    let bed = start("");
    let set = format!("title set {OWNER} --file hosts");
    fs::write(bed.file("hosts"), format!("$ORIGIN {}\nwww A 192.0.2.1\n", TITLE.trim_end_matches('.'))).unwrap();
    bed.run(&set).refused("$ORIGIN ends with a dot");
    fs::write(bed.file("hosts"), "$GENERATE 1000-3499 h$ A 192.0.2.1\n").unwrap();
    // This record conflicts with the last batch, which the command finds before the first.
    bed.run_with(&format!("title set {OWNER}"), &["h3499 CNAME example.org."]).ok();
    bed.run(&set).refused("cname-conflict");
    bed.run(&format!("{set} --receipt receipt")).wrong("apply to a single operation");
    // Only the replicas find this conflict, with a name that the file does not mention.
    bed.run_with(&format!("title set {OWNER} --delete h3499 CNAME"), &["z DNAME example.org."]).ok();
    fs::write(bed.file("more"), "$GENERATE 1000-3499 h$ A 192.0.2.1\nx.z A 192.0.2.1\n").unwrap();
    // A sealed change cannot be staged, so it is split.
    bed.run(&format!("title set {OWNER} --file more --sealed")).refused("Run the same command again");
    let resumed = bed.json(&format!("{set} --delete z DNAME"), &[])["batches"].clone();
    let [unchanged, applied] = ["unchanged", "applied"].map(|field| resumed[field].as_u64().unwrap());
    assert!(unchanged > 1000 && applied > 0 && unchanged + applied == 2501, "{resumed}");
    assert_eq!(bed.json(&set, &[])["result"], "unchanged");
    bed.run(&format!("title set {OWNER} --delete h3499 A")).ok();
    let rest = bed.run(&set).ok();
    assert!(rest.contains("in 1 operation; 2499 were already in place"), "{rest}");

    let shown = bed.json(&format!("title show {TITLE}"), &[]);
    let expected: Vec<String> = (1000..3500).map(|host| format!("h{host}.{TITLE} 3600 IN A 192.0.2.1")).collect();
    assert!(shown["title"]["records"] == json!(expected) && shown["title"]["omitted"].is_null());
    assert_eq!(
        (&shown["quota"]["used"]["rrsets"], &shown["quota"]["quota"]["rrsets"]),
        (&json!(2500), &json!(100_000))
    );
    assert_eq!(bed.json(&format!("title show {TITLE} --at h3499"), &[])["title"]["records"], json!(expected[2499..]));
    eventually("replica 0 has the last host", || {
        let found = dig(bed.dns(0), &format!("+norecurse h3499.{TITLE} A")).data("A");
        if found == ["192.0.2.1"] { Ok(()) } else { Err(format!("{found:?}")) }
    });
    assert_eq!(get(&bed, &format!("/v1/titles/{TITLE}"))["body"]["omitted"], 2500 - 512, "for earlier clients");

    let mut browser = Browser::start();
    browser.open(&format!("http://127.0.0.1:{}/#/{TITLE}", bed.http(0)));
    browser.shows(&["h1024", "Page 1"]);
    for (button, page) in [("Next records", ["h1049", "Page 2"]), ("Previous records", ["h1024", "Page 1"])] {
        browser.eval(&format!("document.querySelector('[aria-label=\"{button}\"]').click()"));
        browser.shows(&page);
    }
    browser.eval("document.querySelector('[aria-label=\"Filter records\"]').focus()");
    browser.types("h3498");
    browser.shows(&["h3498"]);
    drop(browser);

    // Both certificates are for the same names, so they use one unit of the quota.
    fs::write(bed.file("csr"), include_str!("../../src/cli/testdata/alice.csr")).unwrap();
    let issue = format!("cert issue {OWNER} --csr csr --san h1000.{TITLE} --out chain.pem");
    for _ in 0..2 {
        bed.run(&issue).ok();
    }
    assert_eq!(quota(&bed)["used"]["certificates"], 1);
    let listed = bed.json(&format!("cert list h1000.{TITLE}"), &[])["certificates"].clone();
    assert_eq!(listed[1]["names"], json!(["fleet.names.example", "h1000.fleet.names.example"]));
    let cursor = format!("{}-{}", listed[1]["expires"], listed[1]["position"]);
    eventually("a page from the second certificate", || {
        let page = get(&bed, &format!("/v1/titles/{TITLE}/certificates/page?from={cursor}"));
        if page["body"]["certificates"][0]["serial"] == listed[1]["serial"] { Ok(()) } else { Err(page.to_string()) }
    });
    assert_eq!(bed.json(&format!("{issue} --if-due"), &[])["result"], "not-due");
    bed.run(&format!("cert revoke {OWNER} --cert chain.pem")).ok();
    assert_eq!(bed.json(&format!("{issue} --if-due"), &[])["result"], "accepted");

    // RDAP finds a name server that lies beyond the first page.
    bed.run_with(&format!("title set {OWNER}"), &["z NS ns.z", "ns.z A 192.0.2.53"]).ok();
    eventually("the name server", || {
        let server = get(&bed, &format!("/rdap/nameserver/ns.z.{TITLE}"));
        if server["ipAddresses"]["v4"] == json!(["192.0.2.53"]) { Ok(()) } else { Err(server.to_string()) }
    });
}
