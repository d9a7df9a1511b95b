//! What ACME clients need to keep renewing, at the replicas and through the agent.

use torrens::limits::MAX_CERTIFICATES_OF_NAMES;

use super::serving::{agent, certificate_id, is_due, obtain, renewal_window};
use super::*;
use crate::ca::acme::client::{Client, Key, Response, encode, text};

fn replace(client: &Client, replaces: &str) -> Response {
    let order = json!({ "identifiers": [{ "type": "dns", "value": NAME }], "replaces": replaces });
    client.post(&client.url("newOrder"), &order.to_string())
}

/// A site with a second zone, whose name sorts first.
fn site_with_two_zones() -> Site {
    let folder = tempfile::tempdir().unwrap();
    let [first, second] = ["names.example", "a.example"].map(|zone| {
        let path = folder.path().join(format!("{zone}.zone"));
        let records = "$TTL 300\n@ SOA ns h 1 3600 600 86400 60\n@ NS ns\nns A 127.0.0.1\n";
        fs::write(&path, format!("$ORIGIN {zone}.\n{records}")).unwrap();
        path.display().to_string()
    });
    Site::start(&["--zone", &first, "--zone", &second])
}

/// Registers an account, and authorizes it with the first issuer name that dns-persist-01 offers.
fn persistent_account(site: &Site) -> Client {
    let mut client = Client::new(&site.directory(), None);
    client.register("{}").ok();
    site.bed.await_execution(0..4);
    let authorization = client.post(text(&client.order(NAME).ok()["authorizations"][0]), "").ok();
    let challenges = authorization["challenges"].as_array().unwrap();
    let challenge = challenges.iter().find(|it| it["type"] == "dns-persist-01").unwrap();
    assert_eq!(challenge["issuer-domain-names"], json!(["names.example"]));
    let (issuer, uri) = (text(&challenge["issuerDomainNames"][0]), text(&challenge["accounturi"]));
    let record = format!("_validation-persist TXT \"{issuer}; accounturi={uri}\"");
    site.bed.run_with(&format!("title set {NAME} --key alice.key"), &[&record]).ok();
    site.bed.await_execution(0..4);
    assert_eq!(client.post(text(&challenge["url"]), "{}").summary(), "200 valid");
    client
}

/// Checks the requirements of RFC 9773 on servers, for the certificate in `chain`.
fn check_ari(client: &Client, chain: &Response, csr: &str) {
    let id = certificate_id(chain);
    let get = |id: &str| client.http(&[&format!("{}/{id}", client.url("renewalInfo"))]);
    assert!(get(&id).header("retry-after").parse::<u64>().unwrap() >= 60);
    assert!(!is_due(&renewal_window(client, chain)));
    let of_another_ca = format!("AAAA.{}", id.split_once('.').unwrap().1);
    assert_eq!(get(&of_another_ca).summary(), "404 malformed");

    let order = replace(client, &id);
    let (finalized, url) = (client.finalize(&order, csr), order.header("location"));
    for object in [&order.json, &finalized, &client.post(&url, "").ok()] {
        assert_eq!(object["replaces"], id, "{object}");
    }
    containing(client.post(&format!("{}/orders", client.account), "").text, &url).unwrap();
    // A cloned host, and one that comes from another CA.
    for id in [id, of_another_ca] {
        assert_eq!(replace(client, &id).ok()["replaces"], id);
    }
    assert_eq!(replace(client, "../directory").summary(), "400 malformed");
    assert_eq!(client.order(NAME).ok().get("replaces"), None);
}

#[test]
fn acme_clients_renew_in_a_pool_and_follow_new_crl_urls() {
    let mut steps = Steps::new();
    let site = site_with_two_zones();
    let (bed, direct) = (&site.bed, persistent_account(&site));
    let (_agent, through_agent) = agent(&site);
    let (clients, csr) = ([&direct, &through_agent], Key::generate().csr(NAME, "-sha256"));

    steps.next("ARI");
    let chains = clients.map(obtain);
    bed.await_execution(0..4);
    clients.into_iter().zip(&chains).for_each(|(client, chain)| check_ari(client, chain, &csr));
    let moved = |url: &str| url.replace(&format!(":{}/", bed.http(0)), &format!(":{}/", bed.http(1)));
    let (id, elsewhere) = (certificate_id(&chains[0]), direct.at(&moved(&site.directory())));
    let order = replace(&direct, &id);
    assert_eq!(elsewhere.post(&moved(text(&order.json["finalize"])), &csr).ok()["replaces"], id);

    steps.next("a pool");
    std::thread::scope(|scope| {
        for _ in 0..MAX_CERTIFICATES_OF_NAMES {
            scope.spawn(|| direct.finalize(&direct.order(NAME), &csr));
        }
    });

    steps.next("a CSR with the version of old clients");
    let hex: String = include_str!("../../golden/ca/csr-version-2.hex").split_whitespace().collect();
    let old = json!({ "csr": encode(data_encoding::HEXLOWER.decode(hex.as_bytes()).unwrap()) }).to_string();
    for client in clients {
        assert_eq!(client.finalize(&client.order(NAME), &old)["status"], "valid");
    }

    steps.next("causes of refusals");
    let pss = "-newkey rsa:2048 -passout pass:example -keyout pss.key -sigopt rsa_padding_mode:pss";
    site.openssl(&format!("req -new {pss} -subj /CN={NAME} -outform DER -out pss.csr")).ok();
    let pss = json!({ "csr": encode(fs::read(bed.file("pss.csr")).unwrap()) }).to_string();
    for client in clients {
        let refused = client.post(text(&client.order(NAME).ok()["finalize"]), &pss);
        assert!(refused.summary() == "400 badCSR" && refused.text.contains("signed with RSA-PSS"), "{refused:?}");
    }
    bed.run(&format!("cert issue {NAME} --key alice.key --csr pss.csr --out pss.pem")).wrong("signed with RSA-PSS");
    bed.run(&format!("title allow-acme {NAME} --key alice.key --account-key pss.key")).wrong("is encrypted");

    steps.next("new CRL URLs");
    bed.pass("crl-urls http://crl.example/ca.crl", &[]);
    site.sign("signing", FOUNDING_SHARES, [0, 1, 2]);
    bed.await_execution(0..4);
    for (client, chain) in clients.into_iter().zip(&chains) {
        assert!(is_due(&renewal_window(client, chain)));
        let renewed = eventually("a certificate that is not due", || {
            let chain = obtain(client);
            bed.await_execution(0..4);
            Some(chain).filter(|chain| !is_due(&renewal_window(client, chain))).ok_or_else(String::new)
        });
        fs::write(bed.file("renewed.pem"), &renewed.text).unwrap();
        let shown = site.openssl("storeutl -noout -text renewed.pem").ok();
        assert!(shown.contains("URI:http://crl.example/ca-root-0.crl") && !shown.contains("127.0.0.1"), "{shown}");
    }

    steps.next("a key change that reads the directory twice");
    let (new, url) = (Key::generate(), Client::new(&site.directory(), None).url("keyChange"));
    let change = |jwk: Value| {
        let payload = json!({ "account": direct.account, "oldKey": direct.key.jwk() }).to_string();
        let inner = new.sign(&json!({ "alg": "ES256", "jwk": jwk, "url": url }), &payload);
        direct.post(&direct.url("keyChange"), &inner.to_string())
    };
    assert_eq!(change(json!({ "kty": "EC", "crv": "P-521" })).summary(), "400 badPublicKey");
    change(new.jwk()).ok();
}
