//! An operator learns of proposals and reviews them, with online, mistyped and offline approval keys.

use std::fs;

use super::{APEX, status, without_cluster};
use crate::cluster::monitoring::expect_metric;
use crate::support::testbed::Testbed;
use crate::support::{Steps, eventually};

fn expect_awaiting(bed: &Testbed, expected: u64) {
    expect_metric(bed, "torrens_proposals_awaiting_approval ", |count| count == expected);
}

#[test]
fn an_operator_reviews_what_awaits_it_and_survives_a_mistyped_key() {
    let (bed, mut steps) = (&Testbed::start(&[]), Steps::new());
    let propose = |kind: &str, more: &[&str]| bed.as_operator(1, &format!("new {kind}"), more).ok().trim().to_owned();
    expect_awaiting(bed, 0);

    steps.next("waiting proposals reach the metrics and the log");
    let forged = format!("Fleets grow.\nConsequences:\u{202e} {}", "x".repeat(200));
    let quota = propose("policy names.example title-rrsets=200000", &["--why", &forged]);
    bed.as_operator(2, &format!("approve {quota} --yes --why mine"), &[]).wrong("only the author");
    bed.as_operator(1, "new refresh", &["--why", "\u{1b}[2J"]).wrong("no control characters");
    let skipped = propose(APEX, &["@ TXT skipped"]);
    expect_awaiting(bed, 2);
    eventually("the log line", || {
        let log = bed.text("replica-0/log");
        log.lines().any(|line| line.contains("awaits your approval") && line.contains(&quota)).then_some(()).ok_or(log)
    });
    // The replica may still be writing the last line.
    for line in bed.text("replica-0/log").split_inclusive('\n').filter(|line| line.ends_with('\n')) {
        let shape = line.replace(|c: char| c.is_ascii_digit(), "0");
        assert!(shape.starts_with("0000-00-00T00:00:00.000000Z "), "no timestamp: {line}");
    }
    assert!(bed.as_operator(1, "review", &[]).ok().starts_with("No proposal awaits"));

    steps.next("the reason cannot pass for the program's text");
    let shown = bed.run(&format!("proposal show {quota}")).ok();
    let (_, quoted) = shown.split_once("The author's reason, which nobody has checked:\n").expect(&shown);
    assert!(quoted.lines().all(|line| line.starts_with("  > ") && line.is_ascii() && line.len() < 80), "{quoted}");
    assert_eq!(bed.json("proposal review --as 0", &[])["proposals"][1]["id"], *skipped);

    steps.next("two operators approve the first proposal only");
    for (replica, input) in [(0, "y\nn\n"), (2, "y\nq\n")] {
        let session = bed.at_terminal(replica, "review", input).ok();
        for part in ["+ title-rrsets 200000", "> Fleets grow.", "Approved 1 of 2"] {
            assert!(session.contains(part), "{session}");
        }
    }
    assert_eq!([status(bed, &quota), status(bed, &skipped)], ["applied", "open"]);
    assert!(bed.run("registry quota www.names.example --json").ok().contains("200000"));
    expect_awaiting(bed, 1);

    steps.next("two members register keys that they cannot use");
    for replica in [2, 3] {
        let made = bed.as_operator(
            replica,
            "new approval-key",
            &[&bed.generate_key(&format!("typo-{replica}"), "--post-quantum")],
        );
        assert!(made.code == 0 && made.err.contains("prove-key"), "{made:?}");
        bed.as_operator(replica, &format!("approve {skipped} --yes"), &[]).ok();
    }
    assert_eq!(status(bed, &skipped), "applied");
    expect_awaiting(bed, 0);

    steps.next("an offline key proves itself, and then proposes with a reason");
    let member = || bed.json("proposal settings", &[])["members"][2].clone();
    let online = member()["previous_approval_key"].clone();
    bed.as_operator(2, "new approval-key", &[&bed.generate_key("offline", "--post-quantum")]).ok();
    assert!(online.is_string() && member()["previous_approval_key"] == online);
    let submit = |command: &str| {
        let signed = without_cluster(bed, &format!("proposal {command} --offline --approval-key offline.key")).ok();
        fs::write(bed.file("signed"), signed).unwrap();
        bed.await_execution(0..4);
        bed.json("proposal submit signed", &[])
    };
    submit("prove-key");
    assert!(member()["previous_approval_key"].is_null() && member()["approval_key_signed"].is_u64());
    fs::write(bed.file("draft"), bed.run("proposal new refresh --draft --as 2").ok()).unwrap();
    assert_eq!(submit("approve draft --as 2 --yes --why routine")["author_reason"], "routine");
    let open = propose(APEX, &["@ TXT open"]);
    bed.as_operator(2, &format!("approve {open} --yes"), &[]).refused("bad-approval");
    assert!(bed.at_terminal(2, "review", "").ok().contains("--offline --approval-key FILE --as 2"));
}
