//! `torrens status` leads through a rollover, and the root's commands know which members hold its shares.

use super::*;
use crate::cluster::monitoring::expect_status;

#[test]
fn each_step_of_a_rollover_replaces_the_last_and_signing_proves_a_share() {
    let site = Site::start(&[]);
    let bed = &site.bed;
    let advises = |step: &str| {
        expect_status(bed, step);
        let status = bed.run("status").out;
        assert!(!status.contains("new roll-issuer"), "{status}");
    };
    bed.pass("revoke-issuer 0", &[]);
    expect_status(bed, "Any operator runs `torrens proposal new roll-issuer`");
    let id = bed.propose("roll-issuer", &[]);
    advises(&format!("run `torrens proposal review` for proposal {id:.12}"));
    containing(bed.run("status --dir bed/replica-0").out, "Waiting for others:\n  Proposal").unwrap();
    for operator in [1, 2] {
        bed.as_operator(operator, &format!("approve {id} --yes"), &[]).ok();
    }
    advises("`torrens root request DIR --root 0 --signers 0,1,2`");

    site.sign("signing", FOUNDING_SHARES, [0, 2, 3]);
    advises("All is well");
    let result = |replica| {
        bed.json(&format!("status --dir bed/replica-{replica}"), &[])["operator_checks"]["root-share-0"]["result"]
            .clone()
    };
    assert_eq!([0, 1, 2, 3].map(result), ["ok", "due", "ok", "ok"]);
}

#[test]
#[ignore = "long"]
fn holder_ids_stay_with_their_members_when_seats_move() {
    let bed = &Testbed::start(&[]);
    bed.pass_as(&[0, 1, 2], &format!("add-member {}", bed.new_card(4)));
    expect_status(bed, "An epoch change is in progress");
    let _newcomer = bed.join(4, "");
    bed.await_epoch(1, &[0, 1, 2, 3, 4]);
    expect_status(bed, "Root 0 has no share for replica-4");
    bed.pass_as(&[0, 1, 2, 3], "root-reshared 0");
    bed.pass_as(&[0, 1, 2, 3], "remove-member 1");
    bed.await_epoch(2, &[0, 2, 3, 4]);
    for options in ["--signers 0,1,3", "--reshare --dealers 0,1"] {
        bed.run(&format!("root request refused {options}")).wrong("no current member has the share of holder 1");
    }
    let shown = bed.run("root request signing --signers 0,1,4 --any-holders").ok();
    containing(shown, "Holder 1 is not a member.\nHolder 4 is replica-1").unwrap();
}
