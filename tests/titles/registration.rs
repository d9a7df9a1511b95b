//! Who may register names, at what price, and how fresh the zone is: told by the policy, and changed by the operators
//! while the network runs.

use std::fs;

use crate::support::dns::dig;
use crate::support::eventually;
use crate::support::process::{Process, Run};
use crate::support::testbed::{CURVES, Testbed, torrens};

const ZONE: &str = "names.example.";

/// A testbed where a name costs a second's work, and terms can change at once.
fn bed() -> Testbed {
    let policy = tempfile::NamedTempFile::new().unwrap();
    fs::write(&policy, "[default]\nprice = \"1s\"\nnotice = \"0s\"\n").unwrap();
    let bed = Testbed::start(&[CURVES, "--policy", policy.path().to_str().unwrap()]);
    for owner in ["alice", "bob"] {
        bed.key(owner);
    }
    bed
}

/// What the four operators print when they approve a draft.
fn approvals(bed: &Testbed, draft: &str) -> Vec<String> {
    let approve = |replica: u16| {
        let dir = bed.path(&format!("replica-{replica}"));
        let said = Run::of(torrens().args(["operator", "approve", draft, "--dir"]).arg(dir)).ok();
        let reads = ["open-to invited", "validity 2d", "heartbeat 5s"].iter().all(|it| said.contains(it));
        assert!(reads, "an operator reads what he signs: {said}");
        said.split_whitespace().next().unwrap().to_owned()
    };
    (0..4).map(approve).collect()
}

/// How often the heartbeat comes, by its own word, and for how long the zone's keys may be kept.
fn freshness(bed: &Testbed, replica: u16) -> (String, String) {
    let port = bed.dns(replica);
    let beat = dig(port, &format!("+norecurse _heartbeat.{ZONE} TXT")).data("TXT");
    let keys = dig(port, &format!("+norecurse {ZONE} DNSKEY")).answers;
    (beat[0].split(' ').next_back().unwrap().into(), keys[0].split_whitespace().nth(1).unwrap().into())
}

#[test]
fn registration_needs_work_or_an_invitation_and_operators_change_that_publicly() {
    let bed = bed();
    bed.run(&format!("title register alice.{ZONE} --key alice.key --sealed")).ok();
    let invite = format!("registry invite {ZONE} --key bed/keys/registry.key --count 2");
    let codes = bed.run(&invite).ok();
    let codes: Vec<&str> = codes.lines().collect();
    let register = |name: &str, code: &str| bed.run(&format!("title register {name}.{ZONE} --key bob.key {code}"));
    register("bob", &format!("--invitation {}", codes[0])).ok();
    register("robert", &format!("--invitation {}", codes[0])).refused("invitation has already been used");

    let watched = bed.folder.path().join("watched");
    let mut watch = torrens();
    watch.env("XDG_STATE_HOME", bed.folder.path()).args(["title", "watch", "alice.names.example", "--every", "1"]);
    watch.arg("--cluster").arg(bed.path("cluster.toml")).stdout(fs::File::create(&watched).unwrap());
    let _watching = Process::start(&mut watch, &bed.folder.path().join("watch.log"));

    let propose = |options: &[&str]| bed.run_with(&format!("network propose {ZONE} --after 25s"), options);
    propose(&["source = \"primary\""]).wrong("was fixed when the cluster was created");
    propose(&["validity = \"1d\""]).wrong("renew them before they expire");
    assert_eq!(freshness(&bed, 0), ("\"interval=600\"".into(), "3600".into()));
    let options = ["open-to = \"invited\"", "validity = \"2d\"", "max-ttl = \"10m\"", "heartbeat = \"5s\""];
    let draft = propose(&options).ok();
    let draft = draft.split_whitespace().next().unwrap();
    let approvals = approvals(&bed, draft);
    let change = |approvals: &[String]| bed.run(&format!("network change {}", approvals.join(" ")));
    change(&approvals[..2]).refused("too few");
    change(&approvals[..3]).ok();
    change(&approvals[1..]).refused("has changed since this proposal was drafted");
    let [history, card, status] = ["title history", "title show", "status"].map(|command| {
        let name = if command == "status" { String::new() } else { format!("alice.{ZONE}") };
        bed.run(&format!("{command} {name}")).ok()
    });
    assert!(history.contains("zone policy changes at") && history.contains("validity 2d"), "{history}");
    assert!([&card, &status].iter().all(|said| said.contains("on: open-to invited, price 1s")), "{card}{status}");

    eventually("whoever watches a name hears of it", || {
        let heard = fs::read_to_string(&watched).unwrap();
        if heard.contains("zone policy changes at") { Ok(()) } else { Err(heard) }
    });

    eventually("the terms are in force", || {
        bed.run_with(&format!("title set alice.{ZONE} --key alice.key"), &["@ A 192.0.2.1"]).ok();
        let status = bed.json("status", &[]);
        let terms = &status["cluster"]["zones"][0]["terms"]["now"];
        if terms["open_to"] == "invited" { Ok(()) } else { Err(terms.to_string()) }
    });
    for replica in 0..4 {
        eventually("the zone is kept by the other policy", || {
            let seen = freshness(&bed, replica);
            if seen == ("\"interval=5\"".into(), "600".into()) { Ok(()) } else { Err(format!("{replica}: {seen:?}")) }
        });
    }
    register("carol", "").refused("requires an invitation");
    register("carol", &format!("--invitation {}", codes[1])).ok();
}
