//! ACME clients that meet challenges: the network's own authority finds the records in its state, and asks nobody.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::process::Command;

use data_encoding::BASE64URL_NOPAD;
use serde_json::{Value, json};

use crate::support::acme_client::{AcmeClient, key_file};
use crate::support::owner::{NAME, Owner};
use crate::support::process::Run;
use crate::support::testbed::Testbed;
use crate::support::{Steps, corpus, eventually};
use torrens::ca::acme::{ChallengeResponse, KeyChange};

fn directory(bed: &Testbed, replica: u16) -> String {
    format!("http://127.0.0.1:{}/acme/directory", bed.http(replica))
}

#[track_caller]
fn check(owner: &Owner, host: &str, chain: &str) {
    let check =
        format!("verify -x509_strict -verify_hostname {host} -CAfile bed/trust/ca.pem -untrusted {chain} {chain}");
    Run::of(&mut owner.tool("openssl", &check)).ok();
}

/// An order that the owner lets the account make, once its replica has heard of that.
fn ready_order(client: &AcmeClient, names: &[&str]) -> Value {
    eventually("an order that is ready", || {
        let order = client.order(names).ok();
        if order["status"] == "ready" { Ok(order) } else { Err(order.to_string()) }
    })
}

fn issue(client: &AcmeClient, order: &Value, payload: &str) {
    let finalize = order["finalize"].as_str().unwrap();
    client.post(finalize, payload).ok();
    eventually("a valid order", || {
        let order = client.post(finalize.trim_end_matches("/finalize"), "").ok();
        if order["status"] == "valid" { Ok(()) } else { Err(order.to_string()) }
    });
}

/// What uacme runs to have a record set and taken away again.
fn hook(owner: &Owner) -> String {
    let (port, key) = (owner.port, owner.file("nsupdate.key"));
    let script = format!(
        "#!/bin/sh -e\n[ \"$2\" = dns-01 ] || exit 1\n[ \"$1\" = begin ] && verb=add || verb=delete\n\
         printf 'server 127.0.0.1 {port}\\nupdate %s _acme-challenge.%s 60 TXT %s\\nsend\\n' $verb \"$3\" \"$5\" | nsupdate -k {key}\n"
    );
    let file = owner.bed.file("hook.sh");
    fs::write(&file, script).unwrap();
    fs::set_permissions(&file, fs::Permissions::from_mode(0o755)).unwrap();
    file
}

#[test]
#[ignore = "long"]
fn stock_clients_complete_challenges_with_their_own_plugins_while_one_replica_is_down() {
    let mut steps = Steps::new();
    steps.next("a testbed");
    let owner = Owner::start(&[], &["--name", NAME]);
    let bed = &owner.bed;
    bed.kill_replica(1);

    steps.next("certbot, by its plugin for DNS updates");
    let certbot =
        format!("--config-dir cb --work-dir cb --logs-dir cb --server {} --non-interactive", directory(bed, 0));
    let plugin = format!(
        "--dns-rfc2136 --dns-rfc2136-credentials {} --dns-rfc2136-propagation-seconds 0 -d {NAME} -d *.{NAME}",
        owner.file("certbot.ini")
    );
    let issue = format!("certonly {certbot} --agree-tos -m alice@example.org {plugin}");
    Run::of(&mut owner.tool("certbot", &issue)).ok();
    check(&owner, &format!("any.{NAME}"), &format!("cb/live/{NAME}/fullchain.pem"));

    steps.next("lego, likewise");
    let lego = format!(
        "--server {} --accept-tos --email alice@example.org --dns rfc2136 --dns.disable-cp --dns.resolvers 127.0.0.1:{} \
         --domains lego.{NAME} --path lego run",
        directory(bed, 2),
        owner.port
    );
    let mut lego = owner.tool("lego", &lego);
    let variables = fs::read_to_string(owner.file("lego.env")).unwrap();
    Run::of(lego.envs(variables.lines().filter_map(|line| line.split_once('=')))).ok();
    check(&owner, &format!("lego.{NAME}"), &format!("lego/certificates/lego.{NAME}.crt"));

    steps.next("uacme, with a hook that runs nsupdate");
    let uacme = |folder: &str, replica: u16, words: &str| {
        let options = format!("-v -y -c {folder} -a {} -h {}", directory(bed, replica), hook(&owner));
        Run::of(&mut owner.tool("uacme", &format!("{options} {words}")))
    };
    uacme("uacme", 0, "new");
    uacme("uacme", 0, &format!("issue one.{NAME}")).ok();
    check(&owner, &format!("one.{NAME}"), &format!("uacme/one.{NAME}/cert.pem"));
    assert_eq!(owner.records(), [""; 0], "clients take their records away again");

    steps.next("what clients show when a challenge is not met");
    let idle = format!("certonly {certbot} --manual --manual-auth-hook true --preferred-challenges dns -d not.{NAME}");
    let run = Run::of(&mut owner.tool("certbot", &idle));
    assert!(run.code != 0 && (run.out.clone() + &run.err).contains(&format!("title allow-acme {NAME}.")), "{run:?}");

    steps.next("another key for its account, at another replica");
    Run::of(&mut owner.tool("cp", "-r uacme stolen")).ok();
    uacme("uacme", 2, "newkey").ok();
    bed.await_execution([0, 2, 3]);
    uacme("uacme", 3, &format!("issue two.{NAME}")).ok();
    check(&owner, &format!("two.{NAME}"), &format!("uacme/two.{NAME}/cert.pem"));
    for replica in [0, 2, 3] {
        let run = uacme("stolen", replica, &format!("issue three.{NAME}"));
        assert!(run.code != 0 && run.err.contains("no account associated"), "{run:?}");
    }
    steps.next("end");
}

const INCORRECT: &str = "urn:ietf:params:acme:error:incorrectResponse";

#[test]
fn only_a_record_set_by_the_owner_completes_a_challenge() {
    let bed = Testbed::start(&[]);
    bed.key("alice");
    bed.run(&format!("title register {NAME} --key alice.key")).ok();
    bed.await_execution(0..4);
    let client = AcmeClient::new(1, &directory(&bed, 0));

    let wildcard = format!("*.{NAME}");
    let order = client.order(&[NAME, &wildcard]).ok();
    assert_eq!(order["status"], "pending");
    let fetch = |client: &AcmeClient, order: &Value, at: usize| {
        client.post(order["authorizations"][at].as_str().unwrap(), "").ok()
    };
    let first = fetch(&client, &order, 0);
    assert_eq!(first["status"], "pending");
    let kinds = [0, 1, 2, 3].map(|at| first["challenges"][at]["type"].as_str().unwrap_or_default());
    assert_eq!(kinds, ["dns-01", "dns-account-01", "dns-persist-01", ""]);
    let what_to_do = format!("`torrens title allow-acme {NAME}. --key KEY --account https://names.example/acme/acct/");
    assert!(first["detail"].as_str().unwrap().contains(&what_to_do), "{first}");
    client.post(order["finalize"].as_str().unwrap(), r#"{"csr":""}"#).refused(403, "orderNotReady");

    // The challenge says which record there is to be, and so does the authorization.
    let challenge = first["challenges"][0]["url"].as_str().unwrap();
    let failed = client.post(challenge, "{}").ok();
    assert_eq!((&failed["status"], &failed["error"]["type"]), (&json!("invalid"), &json!(INCORRECT)));
    let invalid = fetch(&client, &order, 0);
    assert_eq!((&invalid["status"], &invalid["challenges"]), (&json!("invalid"), &json!([failed])));
    let refusal = failed["error"]["detail"].as_str().unwrap();
    let set = |record: &str| bed.run_with(&format!("title set {NAME} --key alice.key"), &[record]).ok();
    assert!(refusal.contains(&client.record(&first)), "{refusal}");
    set(&format!("_acme-challenge 60 TXT {}", client.record(&first)));
    assert_eq!(client.post(challenge, "{}").ok()["status"], "invalid", "a failure is final");
    let failed_order = client.post(order["finalize"].as_str().unwrap().trim_end_matches("/finalize"), "").ok();
    assert_eq!((&failed_order["status"], &failed_order["error"]["type"]), (&json!("invalid"), &json!(INCORRECT)));

    let order = client.order(&[NAME, &wildcard]).ok();
    let authorization = |client: &AcmeClient, at: usize| fetch(client, &order, at);
    let first = authorization(&client, 0);
    let challenge = first["challenges"][0]["url"].as_str().unwrap();
    set(&format!("_acme-challenge 60 TXT {}", client.record(&first)));
    bed.await_execution(0..4);
    let answer = client.post(challenge, "{}");
    assert!(answer.header("link").is_some_and(|link| link.ends_with("rel=\"up\"")), "{answer:?}");
    assert_eq!(answer.ok()["status"], "valid");
    bed.run(&format!("title set {NAME} --key alice.key --delete _acme-challenge TXT")).ok();
    assert_eq!(authorization(&client, 0)["status"], "valid", "though the record is gone");
    assert_eq!(authorization(&client, 1)["status"], "pending", "the wildcard has challenges of its own");
    let other_client = AcmeClient::new(2, &directory(&bed, 0));
    assert_eq!(authorization(&other_client, 0)["status"], "pending", "it is another account's");
    for names in [&["bob.names.example"][..], &[NAME, "bob.names.example"]] {
        other_client.order(names).refused(403, "rejectedIdentifier");
    }

    // The owner's standing word meets the third kind.
    bed.run(&format!("title allow-acme {NAME} --key alice.key --account {}", client.account)).ok();
    bed.await_execution(0..4);
    let persistent = challenge.replace("dns-01", "dns-persist-01");
    assert_eq!(client.post(&persistent, "{}").ok()["status"], "valid");
    ready_order(&client, &[NAME, &wildcard]);
}

#[test]
fn a_failed_challenge_names_the_record_that_validation_does_not_follow() {
    let bed = Testbed::start(&[]);
    bed.key("alice");
    bed.run(&format!("title register {NAME} --key alice.key")).ok();
    let set = |records: &[&str]| bed.run_with(&format!("title set {NAME} --key alice.key"), records).ok();
    set(&["lb A 192.0.2.1", "* CNAME lb", "old DNAME lb", "sub NS ns.example.", "_acme-challenge.far CNAME x.sub"]);
    bed.await_records(0, &format!("lb.{NAME}"), "A", &["192.0.2.1"]);
    let client = AcmeClient::new(1, &directory(&bed, 0));
    let validate = |host: &str| {
        let order = client.order(&[&format!("{host}.{NAME}")]).ok();
        let authorization = client.post(order["authorizations"][0].as_str().unwrap(), "").ok();
        set(&[&format!("lb TXT {}", client.record(&authorization))]);
        client.post(authorization["challenges"][0]["url"].as_str().unwrap(), "{}").ok()
    };
    let causes = [("old", "DNAME record at old."), ("far", "delegation at sub."), ("shop", "wildcard alias at *.")];
    let [.., advice] = causes.map(|(host, cause)| {
        let error = &validate(host)["error"];
        assert!(error["type"] == INCORRECT && error["detail"].as_str().unwrap().contains(cause), "{error}");
        error["detail"].as_str().unwrap().to_owned()
    });
    set(&Vec::from_iter(advice.split('`').skip(1).step_by(2).take(2)));
    assert_eq!(validate("shop")["status"], "valid");
    assert_eq!(crate::support::dns::dig(bed.dns(0), &format!("shop.{NAME} A")).data("A"), ["192.0.2.1"]);
}

#[test]
fn an_account_key_change_invalidates_the_old_key() {
    let bed = Testbed::start(&[]);
    bed.key("alice");
    bed.run(&format!("title register {NAME} --key alice.key")).ok();
    let mut client = AcmeClient::new(1, &directory(&bed, 0));
    bed.run(&format!("title allow-acme {NAME} --key alice.key --account {}", client.account)).ok();
    bed.await_execution(0..4);
    // Who has no certificate has no need of another key, and costs nobody a row.
    client.change_key(3).refused(403, "unauthorized");

    let make = format!(
        "req -new -newkey rsa:2048 -nodes -keyout tls.key -subj / -addext subjectAltName=DNS:{NAME} -outform DER -out csr"
    );
    Run::of(Command::new("openssl").args(make.split(' ')).current_dir(bed.dir())).ok();
    let csr = BASE64URL_NOPAD.encode(&fs::read(bed.path("csr")).unwrap());
    let finalize = format!(r#"{{"csr":"{csr}"}}"#);
    issue(&client, &ready_order(&client, &[NAME]), &finalize);

    let mut other_client = AcmeClient::new(2, &directory(&bed, 0));
    let taken = other_client.change_key(1);
    taken.refused(409, "malformed");
    assert_eq!(taken.header("location"), Some(&*client.account));
    client.change_key(3).ok();
    let taken = other_client.change_key(3);
    taken.refused(409, "malformed");
    assert_eq!(taken.header("location"), Some(&*client.account), "it has the new key as well");

    let order = client.order(&[NAME]).ok();
    assert_eq!(order["status"], "ready", "the owner's record names the account still");
    let old = client.with_key(1);
    old.order(&[NAME]).refused(403, "unauthorized");
    old.post(order["finalize"].as_str().unwrap(), &finalize).refused(403, "unauthorized");
    old.with_key(1).change_key(4).refused(403, "unauthorized");
    old.register().refused(403, "unauthorized");
    assert_eq!(client.register().header("location"), Some(&*client.account));
    // Its owner takes it for the same account, by the key that it has now, and nobody's for that before.
    let allow = |number: u8, more: &str| {
        fs::write(bed.file("account.json"), key_file(number)).unwrap();
        bed.run(&format!("title allow-acme {NAME} --key alice.key --account-key account.json {more}"))
    };
    allow(1, "").refused("account key has been replaced");
    allow(3, "--no-more").ok();
    eventually("an order that has to wait", || match client.order(&[NAME]).ok()["status"].as_str() {
        Some("pending") => Ok(()),
        other => Err(format!("{other:?}")),
    });
    allow(3, "").ok();
    ready_order(&client, &[NAME]);
    issue(&client, &order, &finalize);
}

#[test]
fn challenge_responses_and_key_changes_in_the_corpus_parse() {
    let file = |name: &str| corpus::file("acme_request", name);
    assert!(ChallengeResponse::read(&file("ordered-dns-01")).is_ok());
    assert!(ChallengeResponse::read(&file("ordered-dns-account-01")).is_ok());
    assert!(KeyChange::read(&file("ordered-key-change")).is_ok());
}
