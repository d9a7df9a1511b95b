//! Revoking a certificate for keyCompromise, and unblocking its key.

use serde_json::{Value, json};

use super::Scene;
use crate::support::testbed::CURVES;
use crate::titles::keys::fronts::{Fronts, Mode};
use crate::titles::signing::shell;

#[test]
fn a_compromised_key_is_blocked_until_an_owner_unblocks_it() {
    let scene = Scene::start("");
    let issue = "cert issue NAME --key a.key --csr tls.csr --out chain.pem";
    let title = scene.title(
        "tls",
        &[
            issue,
            "cert issue NAME --key a.key --csr tls.csr --san www --out sibling.pem",
            "cert issue NAME --key a.key --csr other.csr --out other.pem",
            "cert issue NAME --key a.key --new-key unused.key --out unused.pem --dry-run && ! ls unused.*",
            "key publish NAME --key a.key --for tls chain.pem other.pem",
        ],
    );
    let revoke = "cert revoke NAME --key a.key --cert chain.pem --reason keyCompromise";
    let predicted = title.json(&format!("{revoke} --dry-run"));
    let advice = title.run(&format!("{revoke} --dry-run")).ok();
    assert_eq!(title.access(), "certificate certificate certificate owner:a tls tls");
    let revoked = title.json(revoke);
    assert_eq!(scene.summary(&revoked["access"]["removed"]), "certificate certificate");
    assert_eq!(predicted["access"]["removed"], revoked["access"]["removed"]);
    assert_eq!(scene.summary(&revoked["compromised"]["tlsa_records"]), "tls");
    assert_eq!(revoked["access"]["missing_from_crl"], json!([]));
    title.all(&[advice.rsplit_once("  torrens ").unwrap().1]);
    assert_eq!(title.access(), "certificate owner:a tls");
    title.all(&["key withdraw NAME --key a.key other.pem"]);

    let digest = &shell(&scene.bed, "openssl pkey -in tls.key -pubout -outform DER | sha256sum").ok()[..64];
    let unblock = format!("cert unblock NAME {digest}");
    title.run(&format!("{unblock} --key b.key")).refused("does not own");
    title.run("cert unblock NAME other.pem --key a.key").refused("not blocked");
    title.all(&[&format!("{unblock} --key a.key --dry-run")]);
    for list in ["cert blocked NAME", "title access NAME"] {
        assert_eq!(title.json(list)["blocked_keys"], json!([{ "key": digest, "by_owners": true }]));
    }
    title.run(issue).refused("key-blocked");
    title.run(&format!("{issue} --if-due --state server")).refused("key-compromised");

    title.all(&["cert unblock NAME sibling.pem --key a.key"]);
    assert_eq!(title.json("cert blocked NAME")["blocked_keys"], json!([]));
    title.all(&[&format!("{issue} --if-due --state server"), &format!("{issue} --if-due")]);
    assert_eq!(title.access(), "certificate certificate owner:a");
}

/// Proxies report the overflow, because a real one takes 100,000 revocations.
#[test]
fn an_owner_learns_of_revocations_that_the_crl_omits() {
    const SERIAL: &str = "4f00000000000000000000000000000000000001";
    let (scene, watch) = (Scene::start_with(&[CURVES], ""), "title watch NAME --once --json");
    let issue = "cert issue NAME --key a.key --csr tls.csr --out chain.pem";
    let (title, fronts) = (scene.title("full", &[watch]), Fronts::start(&scene.bed));
    fronts.set([Mode::FullCrl(SERIAL); 4]);
    for revoke in
        ["cert revoke NAME --key a.key --cert chain.pem", "title rekey NAME --stolen --key a.key --new-key new.key"]
    {
        title.all(&[issue]);
        let run = title.run(&format!("{revoke} --json"));
        assert!(run.err.contains("the CRL is full") && run.err.contains(SERIAL), "{run:?}");
        assert_eq!(serde_json::from_str::<Value>(&run.ok()).unwrap()["access"]["missing_from_crl"], json!([SERIAL]));
    }
    for list in ["title access NAME", "cert list NAME"] {
        assert_eq!(title.json(list)["missing_from_crl"], json!([SERIAL]), "{list}");
    }
    for _ in 0..2 {
        let run = title.run(watch);
        let mut events = run.out.lines().map(|line| serde_json::from_str::<Value>(line).unwrap());
        let serials = events.find(|it| it["event"] == "crl-full").map(|it| it["serials"].clone());
        assert_eq!((run.code, serials), (1, Some(json!([SERIAL]))), "{run:?}");
    }
    fronts.set([Mode::Correct; 4]);
    assert_eq!(title.run(watch).ok(), "");
}
