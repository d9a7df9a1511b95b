//! `torrens status` leads through a rollover.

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
