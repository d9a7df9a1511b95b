//! The root's shares are replaced after an epoch change, and the root stays the same.

use super::*;

#[test]
fn a_reshared_root_certifies_a_new_issuer() {
    let site = Site::start(&[]);
    site.issue(NAME, "old.pem").ok();
    site.bed.pass("refresh", &[]);
    eventually("the next epoch", || {
        let run = site.bed.run("status --json");
        let status: Value = serde_json::from_str(&run.out).map_err(|_| format!("{run:?}"))?;
        if status["epoch"] == 1 { Ok(()) } else { Err(status.to_string()) }
    });
    site.bed.json("root request handover --reshare --dealers 3,1", &[]);
    let checked = site.bed.json("root show handover --check", &[]);
    assert_eq!([&checked["dealers"], &checked["members"]], [&json!([1, 3]), &json!(4)]);
    let request = format!("handover --request {}", checked["fingerprint"].as_str().unwrap());
    let receive = |options: &str| {
        [0, 1, 2, 3].map(|id| site.offline_json(&format!("receive {request} --as {id} --share new-{id}.key {options}")))
    };
    let confirmed = confirmation(&receive("")[3]);
    let reshare = |id: u8| site.offline(&format!("reshare {request} --share {FOUNDING_SHARES}-{id}.key {confirmed}"));
    reshare(0).wrong("not among the request's participants");
    for dealer in [1, 3] {
        containing(reshare(dealer).ok(), "Keep the earlier shares").unwrap();
    }
    receive(&confirmed);
    assert_eq!(receive(&confirmed)[2]["result"], "reshared");

    let [old, new] =
        [FOUNDING_SHARES, "new"].map(|shares| site.offline_json(&format!("holder --share {shares}-2.key")));
    assert!(old["key_sha256"] == new["key_sha256"] && old["sharing"] != new["sharing"]);
    assert_eq!([&new["holder"], &new["signers_needed"], &new["dealers_needed"]], [2, 3, 2]);
    let check = |shares: &str, code: i32, text: &str| {
        let proof = site.bed.run_local(&format!("operator check --offline --root-share {shares}-2.key")).ok();
        let run = site.bed.run(&format!("operator check {proof} --dir bed/replica-2"));
        assert!(run.code == code && run.out.contains(text), "{text}: {run:?}");
    };
    check(FOUNDING_SHARES, 0, "share of root 0");
    check("new", 1, "none is recorded");
    site.bed.pass("root-reshared 0", &[]);
    check(FOUNDING_SHARES, 1, "recorded without its fingerprint");
    site.bed.pass("root-reshared 0", &["--sharing", new["sharing"].as_str().unwrap()]);
    check(FOUNDING_SHARES, 1, "it is superseded");
    check("new", 0, "share of root 0");
    site.bed.pass("roll-issuer", &[]);
    site.bed.pass("activate-issuer 1", &[]);
    site.sign("signing", "new", [0, 2, 3]);
    site.issue_from_new_issuer("old.pem", "new.pem");
    site.verify("new.pem", FOUNDING_ROOT, "").ok();
}
