//! Operators change a running testbed with `torrens proposal`, and resolvers see the result.

mod packaged;
mod review;
mod upgrade;

use std::fs;
use std::process::Command;

use serde_json::{Value, json};
use torrens::client::Cluster;
use torrens::client::report::proposals::ConfigurationProof;

use crate::support::browser::Browser;
use crate::support::dns::{delv, dig};
use crate::support::process::Run;
use crate::support::testbed::{CURVES, Testbed, torrens};
use crate::support::{corpus, eventually, proposal_input};

const ZONE: &str = "names.example.";
const APEX: &str = "apex names.example";

fn get(bed: &Testbed, path: &str) -> Value {
    let url = format!("http://127.0.0.1:{}{path}", bed.http(0));
    serde_json::from_str(&Run::of(Command::new("curl").args(["--silent", "--noproxy", "*", &url])).ok()).unwrap()
}

/// Runs a command that gets no cluster file, in the testbed's folder.
fn without_cluster(bed: &Testbed, arguments: &str) -> Run {
    let folder = bed.folder.path();
    let mut command = torrens();
    command.env("XDG_CONFIG_HOME", folder).env("XDG_STATE_HOME", folder).env_remove("TORRENS_CLUSTER");
    Run::of(command.current_dir(folder).args(arguments.split_whitespace()))
}

fn status(bed: &Testbed, id: &str) -> Value {
    bed.json(&format!("proposal show {id}"), &[])["status"].clone()
}

#[track_caller]
fn expect_answer(bed: &Testbed, replica: u16, name: &str, rtype: &str, expected: &[&str]) {
    eventually(name, || {
        let mut found = dig(bed.dns(replica), &format!("+norecurse {name} {rtype}")).data(rtype);
        found.sort();
        if found == expected { Ok(()) } else { Err(format!("{found:?}")) }
    });
    let validated = delv(bed, replica, ZONE, name, rtype);
    assert!(validated.contains("fully validated"), "{validated}");
}

#[test]
fn operators_change_the_apex_and_resolvers_validate_it() {
    let mut bed = Testbed::start(&[]);
    for (arguments, reason) in [
        (&["--delete", "@", "NS"][..], "would have no NS record"),
        (&["@ CNAME other.example."], "cannot have a CNAME"),
        (&["www A 192.0.2.9"], "belongs to the title www.names.example."),
    ] {
        bed.as_operator(0, &format!("new {APEX}"), arguments).refused(reason);
    }
    bed.as_operator(0, &format!("new {APEX}"), &["@ MX mail"]).wrong("record:1");

    let id = bed.propose(APEX, &["@ MX 20 mail", "_dmarc TXT \"<b>v=DMARC1</b>\""]);
    let rival = bed.json(&format!("proposal new {APEX} --dir bed/replica-1"), &["@ TXT rival"]);
    let rival = rival["id"].as_str().unwrap();
    let shown = bed.run(&format!("proposal show {}", &id[..8])).ok();
    for part in ["- names.example. 3600 IN MX 10 mail", "+ names.example. 3600 IN MX 20 mail", "Resolvers may keep"] {
        assert!(shown.contains(part), "{shown}");
    }
    assert!(without_cluster(&bed, "proposal list --dir bed/replica-3").ok().contains(&id));
    assert!(bed.run("status").ok().contains("change MX, TXT records of names.example."));

    bed.await_execution([0]);
    let mut browser = Browser::start();
    browser.open(&format!("http://127.0.0.1:{}/", bed.http(0)));
    browser.shows(&["change MX, TXT records of names.example."]);
    browser.eval("document.querySelectorAll('.proposals summary').forEach((it) => it.click())");
    browser.shows(&["<b>v=DMARC1</b>"]);
    drop(browser);

    bed.as_operator(1, &format!("approve {id}"), &[]).wrong("Pass --yes");
    assert!(bed.as_operator(0, &format!("approve {id} --yes"), &[]).ok().contains("already approved"));
    bed.as_operator(1, &format!("approve {id} --yes"), &[]).ok();
    expect_answer(&bed, 0, ZONE, "MX", &["10 mail.names.example."]);
    bed.stop();
    bed.start_again();
    bed.as_operator(3, &format!("approve {id} --yes"), &[]).ok();
    for replica in 0..4 {
        expect_answer(&bed, replica, ZONE, "MX", &["20 mail.names.example."]);
    }
    expect_answer(&bed, 2, "_dmarc.names.example.", "TXT", &["\"<b>v=DMARC1</b>\""]);
    bed.as_operator(2, &format!("approve {rival} --yes"), &[]).refused("proposal-stale");

    bed.kill_replica(3);
    bed.pass(APEX, &["--add", "@ NS ns3", "--add", "ns3 A 192.0.2.55", "--remove", "@ NS ns2"]);
    expect_answer(&bed, 1, ZONE, "NS", &["ns1.names.example.", "ns3.names.example."]);
    expect_answer(&bed, 1, "ns3.names.example.", "A", &["192.0.2.55"]);

    let waiting = bed.pass(APEX, &["@ CAA 0 issue \"other.example\""]);
    assert_eq!((&waiting["status"], &waiting["notice"]), (&json!("waiting"), &json!(7 * 86_400)));
    let waiting = waiting["id"].as_str().unwrap();
    for replica in 0..3 {
        assert_eq!(status(&bed, waiting), "waiting");
        bed.as_operator(replica, &format!("withdraw {waiting}"), &[]).ok();
    }
    assert_eq!(status(&bed, waiting), "cancelled");

    assert_eq!(bed.json("proposal list", &[])["proposals"], json!([]));
    let history = bed.json("proposal list --history", &[])["proposals"].clone();
    assert_eq!((history.as_array().unwrap().len(), &history[1]["id"]), (2, &json!(id)));
    assert_eq!(bed.json("proposal list --history --before 1", &[])["proposals"], json!([history[1]]));
    bed.run("proposal show 00000000").refused("no-such-proposal");

    without_cluster(&bed, "zone export bed/replica-1 --out out").ok();
    let text = fs::read_to_string(bed.file("out/names.example.zone")).unwrap();
    assert!(text.contains("<b>v=DMARC1</b>"), "{text}");
}

#[test]
#[ignore = "long"]
fn an_operator_signs_offline_and_the_cluster_changes_its_keys() {
    let bed = Testbed::start(&[CURVES]);
    let (offline, registry) = (bed.key("offline"), bed.key("registry"));
    bed.as_operator(2, "new approval-key", &[&offline]).ok();
    let proof = bed.run("proposal prove-key --approval-key offline.key --offline").ok();
    assert!(proof.contains("new approval-key torrens-key:"), "{proof}");
    bed.run("proposal prove-key --approval-key offline.key").ok();
    bed.await_execution(0..4);
    bed.as_operator(2, "new approval-key", &[&registry]).refused("--approval-key FILE");

    let id = bed.propose("registry-key", &[&bed.file("registry.key")]);
    bed.as_operator(2, &format!("approve {id} --yes"), &[]).refused("bad-approval");
    fs::write(bed.file("proposal"), bed.run(&format!("proposal show {id} --export")).ok()).unwrap();
    let sign = "proposal approve proposal --offline --approval-key offline.key --as 2";
    let unconfirmed = without_cluster(&bed, sign);
    assert!(unconfirmed.out.is_empty() && unconfirmed.err.contains(&registry), "{unconfirmed:?}");
    fs::write(bed.file("approval"), without_cluster(&bed, &format!("{sign} --yes")).ok()).unwrap();
    bed.run("proposal submit approval").ok();
    bed.as_operator(1, &format!("approve {id} --yes"), &[]).ok();

    // The holder of an offline key makes a proposal from a draft.
    let draft = bed.run("proposal new reserved-names names.example vip --draft --as 2").ok();
    fs::write(bed.file("proposal"), draft).unwrap();
    fs::write(bed.file("approval"), without_cluster(&bed, &format!("{sign} --yes")).ok()).unwrap();
    bed.run("proposal submit approval").ok();
    for replica in [0, 1] {
        bed.as_operator(replica, "approve proposal --yes", &[]).ok();
    }
    bed.key("alice");
    for label in ["wpad", "vip"] {
        bed.run(&format!("title register {label}.{ZONE} --key alice.key")).refused("name-reserved");
    }
    bed.run(&format!("title register vip.{ZONE} --key alice.key --key registry.key")).ok();
    bed.run_with(&format!("title set www.{ZONE} --key registry.key"), &["@ TXT x"]).refused("wrong-owner");

    fs::write(bed.file("draft"), bed.run(&format!("network propose {ZONE} title-rrsets=200000")).ok()).unwrap();
    let signers = ["--dir bed/replica-0", "--dir bed/replica-1", "--dir bed/replica-2"];
    let offline_signer = "--approval-key offline.key --as 2 --cluster bed/cluster.toml";
    for (number, signer) in signers.into_iter().chain([offline_signer]).enumerate() {
        let approval = without_cluster(&bed, &format!("operator approve draft {signer}")).ok();
        fs::write(bed.file(&format!("a{number}")), approval).unwrap();
    }
    bed.run("network change a0 a1 a2").refused("bad-approval");
    bed.run("network change a0 a1 a3").ok();

    for (kind, argument) in [("crl-urls", "http://crl.example/ca.crl"), ("policy names.example", "heartbeat = \"1m\"")]
    {
        let id = bed.propose(kind, &[argument]);
        bed.run(&format!("proposal approve {id} --yes --approval-key offline.key")).ok();
        bed.as_operator(3, &format!("approve {id} --yes"), &[]).ok();
        assert_eq!(status(&bed, &id), "applied");
    }
    assert!(bed.run("status").ok().contains("heartbeat 1m"));
    assert!(bed.run("proposal settings").ok().contains(&offline));

    let cluster = Cluster::load(&bed.path("cluster.toml")).unwrap();
    // Replica 0 may lag, and proves nothing while a state root awaits its signature.
    let mut proof = eventually("a proof of the new configuration", || {
        let reply = get(&bed, "/v1/configuration/proof");
        let proof: ConfigurationProof = serde_json::from_value(reply.clone()).map_err(|_| reply.to_string())?;
        let proven = proof.verify(&cluster.heads, cluster.network).unwrap().1.unwrap();
        let is_current = proven.crl_urls == ["http://crl.example/ca.crl"];
        if is_current { Ok(proof) } else { Err(reply.to_string()) }
    });
    let configuration = proof.verify(&cluster.heads, cluster.network).unwrap().1.unwrap();
    assert_eq!(configuration.registry.to_string(), registry);
    assert_eq!(configuration.crl_urls, ["http://crl.example/ca.crl"]);
    proof.part.rows.clear();
    assert!(proof.verify(&cluster.heads, cluster.network).is_none());
}

#[test]
fn the_proposal_corpus_is_valid_or_refused() {
    let mut valid = 0;
    corpus::replay("proposal", 500, |bytes| valid += usize::from(proposal_input::proposal(bytes)));
    assert!(valid > 100, "only {valid} inputs were valid changes");
}
