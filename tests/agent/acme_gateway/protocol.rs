//! Admission, authorization and queueing.

use data_encoding::BASE64URL_NOPAD;
use serde_json::json;

use super::Fleet;
use super::client::{Account, csr, curl, resource, send};
use crate::support::eventually;
use crate::support::owner::NAME;

#[test]
#[ignore = "long"]
fn fifty_concurrent_orders_succeed_without_a_retry() {
    let mut fleet = Fleet::new();
    fleet.start("--key alice.key");
    let (fleet, account) = (&fleet, &Account::new(&fleet, 1, Some("default")));
    let hosts: [String; 50] = std::array::from_fn(|n| format!("host{n}.{NAME}"));
    let requests = hosts.each_ref().map(|host| {
        let url = account.order(fleet, &[host], None).ok()["finalize"].as_str().unwrap().to_owned();
        (account.request(fleet, &url, &csr(fleet, &[host])), url)
    });
    let replies = std::thread::scope(|scope| {
        let threads = requests.each_ref().map(|(body, url)| scope.spawn(move || send(fleet, url, body)));
        threads.map(|thread| thread.join().unwrap())
    });
    for (host, reply) in hosts.iter().zip(&replies) {
        fleet.verify(host, &account.collect(fleet, reply));
    }
}

#[test]
fn credentials_decide_who_may_order_which_names() {
    let mut fleet = Fleet::new();
    let (www, mail) = (&format!("www.{NAME}"), &format!("mail.{NAME}"));
    fleet.start(&format!("--key alice.key --acme-credential web={www}"));
    assert_eq!(curl(&fleet, &[&fleet.url()]).ok()["meta"]["externalAccountRequired"], true);
    Account::register(&fleet, 1, None).refused("externalAccountRequired");
    let (owner, web) = (Account::new(&fleet, 1, Some("default")), Account::new(&fleet, 2, Some("web")));

    web.order(&fleet, &[www.as_str(), mail.as_str()], None).refused("rejectedIdentifier");
    let (of_web, of_mail) = (web.issue(&fleet, &[www], None), owner.issue(&fleet, &[mail], None));
    web.revoke(&fleet, &of_mail).refused("unauthorized");
    web.revoke(&fleet, &of_web).ok();
    owner.revoke(&fleet, &of_web).refused("alreadyRevoked");
    for (ordered_by, blocked) in [(&owner, 0), (&web, 1)] {
        let leaf = super::client::leaf(&fleet, &ordered_by.issue(&fleet, &[www], None));
        let compromise = json!({ "certificate": BASE64URL_NOPAD.encode(&leaf), "reason": 1 });
        web.post(&fleet, &resource(&fleet, "revoke-cert"), &compromise.to_string()).ok();
        fleet.bed.await_execution(0..4);
        let listed = fleet.bed.json(&format!("cert blocked {NAME}"), &[]);
        assert_eq!(listed["blocked_keys"].as_array().unwrap().len(), blocked);
    }
    fleet.bed.key("bob");
    fleet.bed.run("title register bob.names.example --key bob.key").ok();
    owner.order(&fleet, &["bob.names.example"], None).refused("unauthorized");
    for names in
        [&["carol.names.example"][..], &["example.org"], &["a_b.alice.names.example"], &[NAME, "bob.names.example"]]
    {
        owner.order(&fleet, names, None).refused("rejectedIdentifier");
    }

    // Dropping the option withdraws a credential, and deleting its file replaces it.
    let secret = std::fs::read_to_string(fleet.file("clients/default/eab.json")).unwrap();
    std::fs::remove_file(fleet.file("clients/default/eab.json")).unwrap();
    fleet.start("--key alice.key --acme-allow-loopback");
    for account in [&owner, &web] {
        account.order(&fleet, &[www], None).refused("accountDoesNotExist");
    }
    Account::register(&fleet, 2, Some("web")).refused("unauthorized");
    assert_eq!(Account::new(&fleet, 1, Some("default")).url, owner.url);
    let local = Account::new(&fleet, 3, None);
    local.order(&fleet, &[www], None).ok();
    curl(&fleet, &["--header", "Origin: https://page.example", &fleet.url()]).refused("unauthorized");
    curl(&fleet, &["--header", "Host: rebound.example", &fleet.url()]).refused("malformed");

    fleet.start("--key alice.key");
    local.order(&fleet, &[www], None).refused("accountDoesNotExist");
    owner.order(&fleet, &[www], None).ok();
    assert!(!fleet.read("agent.log").contains(secret.rsplit('"').nth(1).unwrap()));
}

#[test]
fn accounts_and_orders_follow_rfc_8555() {
    let mut fleet = Fleet::new();
    fleet.start("--key alice.key");
    let (account, other) = (Account::new(&fleet, 1, Some("default")), Account::new(&fleet, 2, Some("default")));
    let existing = Account::register(&fleet, 1, None);
    assert_eq!((existing.status, existing.header("location")), (200, account.url.clone()));
    let request = account.request(&fleet, &account.url, "");
    assert_eq!(curl(&fleet, &["--data-binary", &request.to_string(), &account.url]).status, 415);
    assert_eq!(curl(&fleet, &[&account.url]).status, 405);
    send(&fleet, &other.url, &request).refused("unauthorized");
    send(&fleet, &account.url, &request).ok();
    send(&fleet, &account.url, &request).refused("badNonce");
    other.post(&fleet, &account.url, "").refused("unauthorized");
    account.post(&fleet, &account.url, r#"{"contact":["tel:1"]}"#).refused("unsupportedContact");
    account.post(&fleet, &account.url, r#"{"contact":["mailto:new@example.org"]}"#).ok();

    let wildcard = &format!("*.{NAME}");
    account.order(&fleet, &[wildcard], Some("classic")).refused("invalidProfile");
    let created = account.order(&fleet, &[wildcard], None);
    let (url, order) = (created.header("location"), created.ok());
    let (finalize, authorization) = (order["finalize"].as_str().unwrap(), order["authorizations"][0].as_str().unwrap());
    let found = account.post(&fleet, authorization, "").ok();
    assert_eq!(json!([found["status"], found["wildcard"], found["identifier"]["value"]]), json!(["valid", true, NAME]));
    other.post(&fleet, finalize, &csr(&fleet, &[wildcard])).refused("malformed");
    account.post(&fleet, finalize, &csr(&fleet, &[NAME])).refused("badCSR");
    assert_eq!(account.post(&fleet, &url, "").ok()["status"], "ready");
    assert_eq!(account.post(&fleet, &format!("{}/orders", account.url), "").ok()["orders"], json!([url]));
    account.post(&fleet, authorization, r#"{"status":"deactivated"}"#).ok();
    account.post(&fleet, finalize, &csr(&fleet, &[wildcard])).refused("orderNotReady");
    let chain = account.issue(&fleet, &[NAME], Some("tlsclient"));
    let purposes = fleet.run("openssl", &format!("x509 -noout -ext extendedKeyUsage -in {chain}")).ok();
    assert!(purposes.contains("Client") && !purposes.contains("Server"), "{purposes}");
    let unknown = format!("renewal-info/AAAA.{}", BASE64URL_NOPAD.encode(&[0x41; 20]));
    assert_eq!(curl(&fleet, &[&resource(&fleet, &unknown)]).status, 404);

    let conflict = account.change_key(&fleet, other.seed);
    assert_eq!((conflict.status, conflict.header("location")), (409, other.url.clone()));
    account.change_key(&fleet, 3).ok();
    other.post(&fleet, &other.url, r#"{"status":"deactivated"}"#).ok();
    fleet.start("--key alice.key");
    account.post(&fleet, &account.url, "").refused("malformed");
    let account = Account { seed: 3, ..account };
    assert_eq!(account.post(&fleet, &account.url, "").ok()["contact"], json!(["mailto:new@example.org"]));
    other.order(&fleet, &[NAME], None).refused("unauthorized");
    Account::register(&fleet, other.seed, Some("default")).refused("unauthorized");
}

#[test]
fn a_delegated_key_authorizes_by_challenge_or_by_consent() {
    let mut fleet = Fleet::new();
    let (key, www) = (fleet.bed.key("server"), &format!("www.{NAME}"));
    let delegate = |fleet: &Fleet, owner: &str| {
        fleet.bed.run(&format!("title protect {NAME} --key alice.key --delegate {key}={owner}:TXT")).ok();
    };
    delegate(&fleet, "_acme-challenge");
    fleet.start("--key server.key");
    let account = Account::new(&fleet, 1, Some("default"));
    fleet.verify(www, &account.issue(&fleet, &[NAME, &format!("*.{NAME}")], None));
    eventually("the deletion of the challenge records", || {
        let records = fleet.records();
        if records.is_empty() { Ok(()) } else { Err(records.join("\n")) }
    });
    let refused = account.order(&fleet, &[www], None);
    refused.refused("unauthorized");
    assert!(refused.text.contains("=_validation-persist:TXT"), "{refused:?}");

    delegate(&fleet, "_validation-persist");
    fleet.verify(www, &account.issue(&fleet, &[www], None));
}

#[test]
fn a_removed_consent_returns_only_through_an_owner() {
    let mut fleet = Fleet::new();
    let server = fleet.bed.key("server");
    fleet.bed.run(&format!("title protect {NAME} --key alice.key --delegate {server}=_validation-persist:TXT")).ok();
    fleet.start("--key alice.key");
    let account = Account::new(&fleet, 1, Some("default"));
    account.order(&fleet, &[NAME], None).ok();
    let allow = format!("title allow-acme {NAME} --key alice.key --account-key {}", fleet.file("account.key"));
    assert!(fleet.bed.run(&format!("{allow} --remove --dry-run")).ok().contains("Removes access: "));

    // The agent never sees this title's consent.
    let unseen = "unseen.names.example";
    fleet.bed.run(&format!("title register {unseen} --key alice.key")).ok();
    for option in ["", "--remove"] {
        fleet.bed.run(format!("{} {option}", allow.replace(NAME, unseen)).trim_end()).ok();
    }
    // Other records there must not hide the removal.
    let others = ["a", "b", "c", "d"].map(|text| format!("_validation-persist TXT {text}"));
    fleet.bed.run_with(&format!("title add {unseen} --key alice.key"), &others.each_ref().map(String::as_str)).ok();
    fleet.bed.await_execution(0..4);
    account.order(&fleet, &[unseen], None).refused("unauthorized");

    for (key, is_upgraded) in [("alice", false), ("alice", true), ("server", false)] {
        fleet.bed.run(&format!("{allow} --remove")).ok();
        if is_upgraded {
            // Earlier releases kept no such directory.
            std::fs::remove_dir_all(fleet.file("consents")).unwrap();
        }
        fleet.start(&format!("--key {key}.key"));
        let refused = account.order(&fleet, &[NAME], None);
        refused.refused("unauthorized");
        assert_eq!(fleet.records(), [""; 0], "{key} {is_upgraded}");
        let advice = refused.text.split('`').nth(1).unwrap().strip_prefix("torrens ").unwrap();
        fleet.bed.run(&format!("{advice} --key alice.key")).ok();
        fleet.bed.await_execution(0..4);
        account.order(&fleet, &[NAME], None).ok();
    }

    // A rekey deletes the consent too. Only an agent that is given the new key publishes it again, if it was not removed.
    for (old, new, agent, is_removed) in
        [("alice", "b", "b", false), ("b", "c", "server", false), ("c", "d", "d", true)]
    {
        if is_removed {
            let allow = allow.replace("alice.key", &format!("{old}.key"));
            fleet.bed.run(&allow).ok();
            account.order(&fleet, &[NAME], None).ok();
            fleet.bed.run(&format!("{allow} --remove")).ok();
        }
        fleet.bed.key(new);
        fleet.bed.run(&format!("title rekey {NAME} --key {old}.key --new-key {new}.key")).ok();
        fleet.start(&format!("--key {agent}.key"));
        assert_eq!(account.order(&fleet, &[NAME], None).status, if agent == new && !is_removed { 201 } else { 403 });
    }

    // The account key may have been stolen with the owner key.
    fleet.bed.run(&allow.replace("alice.key", "d.key")).ok();
    fleet.bed.await_execution(0..4);
    account.order(&fleet, &[NAME], None).ok();
    fleet.bed.key("e");
    fleet.bed.run(&format!("title rekey {NAME} --stolen --key d.key --new-key e.key")).ok();
    fleet.start("--key e.key");
    account.order(&fleet, &[NAME], None).refused("unauthorized");

    // The thief rekeys first, and then pushes the deleted consent out of the replicas' list.
    fleet.bed.run(&allow.replace("alice.key", "e.key")).ok();
    fleet.bed.await_execution(0..4);
    account.order(&fleet, &[NAME], None).ok();
    fleet.bed.key("f");
    fleet.bed.key("g");
    fleet.bed.run(&format!("title rekey {NAME} --key e.key --new-key f.key")).ok();
    let flood = (0..torrens_registry::limits::MAX_REMOVED_CONSENTS)
        .map(|it| format!("_validation-persist.h{} TXT {it}", it % 8));
    let flood: Vec<String> = flood.collect();
    fleet
        .bed
        .run_with(&format!("title add {NAME} --key f.key"), &Vec::from_iter(flood.iter().map(String::as_str)))
        .ok();
    fleet.bed.run(&format!("title rekey {NAME} --stolen --key f.key --new-key g.key")).ok();
    fleet.start("--key g.key");
    account.order(&fleet, &[NAME], None).refused("unauthorized");
}

#[test]
fn the_cluster_certifies_the_agents_host_name() {
    let mut fleet = Fleet::new();
    let (host, port) = (format!("acme.{NAME}"), fleet.port(14));
    for _ in 0..2 {
        let announced = fleet.start(&format!("--key alice.key --acme-host {host}"));
        assert!(announced.contains(&format!("https://{host}:{port}/acme/directory")), "{announced}");
        fleet.fetch(&host, port, "agent.log").unwrap();
        curl(&fleet, &[&fleet.url()]).ok();
    }
    assert!(fleet.records().contains(&format!("{host}. 300 IN A 127.0.0.1")), "{:?}", fleet.records());
    let listed = fleet.bed.json(&format!("cert list {host}"), &[]);
    assert_eq!(listed["certificates"].as_array().unwrap().len(), 1, "a restart reuses the certificate");
}
