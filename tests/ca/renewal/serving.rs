//! What replicas, the agent and the owner's commands serve while the root and the issuer are replaced.

use std::fs;
use std::process::Stdio;

use serde_json::{Value, json};
use x509_cert::der::Decode;
use x509_cert::ext::pkix::AuthorityKeyIdentifier;

use super::{FOUNDING_ROOT, NAME, Site, containing, succeeded};
use crate::ca::acme::client::{Client, Key, Response, encode, text};
use crate::cluster::monitoring::expect_metric;
use crate::support::process::Process;
use crate::support::testbed::{Testbed, torrens};
use crate::support::{Steps, eventually};
use torrens::ca::certificate::from_pem;

pub const NEW_ROOT: &str = "new-root/root.pem";

fn agent_roots(site: &Site) -> String {
    format!(".local/state/torrens/agent-{}/acme/ca.pem", site.bed.ports.base + 10)
}

/// Starts an agent that serves ACME, and returns it with a registered client.
pub fn agent(site: &Site) -> (Process, Client) {
    let [dns, acme] = [10, 14].map(|offset| format!("127.0.0.1:{}", site.bed.ports.base + offset));
    let words =
        format!("agent --cluster bed/cluster.toml --key alice.key --listen {dns} --acme {acme} --acme-allow-loopback");
    let agent =
        Process::start(site.command(torrens(), &words).stdout(Stdio::null()), site.bed.file("agent.log").as_ref());
    let directory = format!("https://{acme}/acme/directory");
    eventually("the agent", || {
        succeeded(site.run("curl", &format!("--fail --noproxy * --cacert {} {directory}", agent_roots(site))))
    });
    let mut client = Client::new(&directory, Some(site.bed.file(&agent_roots(site))));
    client.register("{}").ok();
    (agent, client)
}

/// Returns the response with the default chain.
pub fn obtain(client: &Client) -> Response {
    let order = client.finalize(&client.order(NAME), &Key::generate().csr(NAME, "-sha256"));
    client.post(text(&order["certificate"]), "")
}

pub fn alternates(response: &Response) -> Vec<&str> {
    let links = response.headers("link");
    links.filter_map(|link| link.strip_prefix('<')?.strip_suffix(">;rel=\"alternate\"")).collect()
}

fn leaf(chain: &Response) -> Vec<u8> {
    from_pem(&chain.text, &["CERTIFICATE"]).unwrap()
}

pub fn certificate_id(chain: &Response) -> String {
    let parsed = x509_cert::Certificate::from_der(&leaf(chain)).unwrap();
    let (_, issuer) = parsed.tbs_certificate().get_extension::<AuthorityKeyIdentifier>().unwrap().unwrap();
    let serial = encode(parsed.tbs_certificate().serial_number().as_bytes());
    format!("{}.{serial}", encode(issuer.key_identifier.unwrap().as_bytes()))
}

pub fn renewal_window(client: &Client, chain: &Response) -> Value {
    let url = format!("{}/{}", client.url("renewalInfo"), certificate_id(chain));
    let window = client.http(&[&url]).ok()["suggestedWindow"].clone();
    assert!(text(&window["start"]) < text(&window["end"]), "{window}");
    window
}

pub fn is_due(window: &Value) -> bool {
    text(&window["end"]) <= torrens::client::local_time().to_string().as_str()
}

#[test]
#[ignore = "long"]
fn acme_tls_and_verification_follow_a_new_root_and_issuer() {
    let mut steps = Steps::new();
    let site = Site::on(Testbed::start_with_https(&[]));
    let bed = &site.bed;
    // The testbed's bundle also has a root for `localhost`.
    site.download("ca.pem", FOUNDING_ROOT).unwrap();
    let localhost = bed.text("trust/ca.pem").replace(&site.text(FOUNDING_ROOT), "");
    let (_agent, through_agent) = agent(&site);
    let mut direct = Client::new(&site.directory(), None);
    direct.register("{}").ok();
    bed.run(&format!("title allow-acme {NAME} --key alice.key --account {}", direct.account)).ok();
    bed.await_execution(0..4);
    let clients = [&direct, &through_agent];
    let leads_to = |chain: &Response| {
        fs::write(bed.file("acme.pem"), &chain.text).unwrap();
        [FOUNDING_ROOT, NEW_ROOT].map(|root| site.verify("acme.pem", root, "").code == 0)
    };
    let stamp = |file: &str| {
        fs::write(bed.file(file), file).unwrap();
        bed.run(&format!("notarise {file}")).ok();
    };
    let (old, kept) = (clients.map(obtain), obtain(&direct));
    assert!(old.iter().all(|chain| alternates(chain).is_empty()));
    let window = renewal_window(&direct, &kept);
    site.issue(NAME, "old.pem").ok();
    stamp("old.txt");

    steps.next("a second root gives each certificate an alternate chain");
    site.add_root();
    let issuer = &bed.json("status", &[])["authorities"]["issuers"][0];
    assert!(text(&issuer["waits_for"]).contains("sign with root 1 ("), "{issuer}");
    expect_metric(bed, "torrens_issuer_pending", |pending| pending == 1);
    site.sign("cross", "new", [0, 1, 2]);
    expect_metric(bed, "torrens_issuer_pending", |pending| pending == 0);
    for client in clients {
        let default = eventually("an alternate chain", || {
            let chain = obtain(client);
            if alternates(&chain).is_empty() { Err(format!("{chain:?}")) } else { Ok(chain) }
        });
        let [url] = alternates(&default)[..] else { panic!("{default:?}") };
        let alternate = client.post(url, "");
        assert_eq!((leads_to(&default), leads_to(&alternate)), ([true, false], [false, true]));
        assert_eq!((leaf(&alternate), alternates(&alternate).len()), (leaf(&default), 1));
        assert_eq!(client.post(&format!("{url}7"), "").status, 404);
    }

    steps.next("retiring the founding root");
    fs::copy(bed.file("old.pem"), bed.file("new.pem")).unwrap();
    let if_due = format!("cert issue {NAME} --key alice.key --csr tls.csr --out new.pem --if-due");
    assert_eq!(bed.json(&if_due, &[])["result"], "not-due");
    assert_eq!(renewal_window(&direct, &kept), window);
    bed.pass("retire-root 0", &[]);
    bed.await_execution(0..4);
    assert!(clients.iter().all(|client| is_due(&renewal_window(client, &kept))));
    assert_eq!(bed.json(&if_due, &[])["result"], "accepted");
    site.verify("new.pem", NEW_ROOT, "").ok();
    let host = "replica-0.cluster.names.example";
    let tls = format!(
        "s_client -connect 127.0.0.1:{} -servername {host} -CAfile {NEW_ROOT} -verify_return_error",
        bed.http(0)
    );
    eventually("the replica's chain to the new root", || succeeded(site.openssl(&tls)));
    assert_eq!(bed.json("trust refresh", &[])["result"], "updated");
    assert_eq!(bed.text("trust/ca.pem"), site.text(NEW_ROOT) + &localhost);
    site.openssl("ts -verify -CAfile bed/trust/ca.retired.pem -data old.txt -in old.txt.tsr").ok();

    steps.next("a new issuer, while the old one's certificates can be renewed and revoked");
    bed.pass("roll-issuer", &[]);
    site.sign("rollover", "new", [0, 1, 2]);
    let recent = obtain(&direct);
    assert!(!is_due(&renewal_window(&direct, &recent)));
    bed.pass("activate-issuer 1", &[]);
    site.issue_from_new_issuer("old.pem", "new.pem");
    bed.await_execution(0..4);
    for (client, old) in clients.into_iter().zip(&old) {
        assert_eq!(leads_to(&obtain(client)), [false, true]);
        assert_eq!(site.field("acme.pem", "issuer"), site.field("new.pem", "issuer"));
        assert!(is_due(&renewal_window(client, &recent)));
        let new = obtain(client);
        bed.await_execution(0..4);
        assert!(!is_due(&renewal_window(client, &new)));
        for chain in [old, &new] {
            client.post(&client.url("revokeCert"), &json!({ "certificate": encode(leaf(chain)) }).to_string()).ok();
        }
        bed.await_execution(0..4);
        assert!(is_due(&renewal_window(client, &new)));
    }
    site.download("ca-2.crl", "none.crl").unwrap_err();
    eventually("a healthy cluster", || succeeded(bed.run("check names.example")));

    steps.next("offline, a new root is trusted only once it was proven");
    stamp("new.txt");
    for age in ["old", "new"] {
        for what in [format!("{age}.pem"), format!("{age}.txt.tsr --data {age}.txt")] {
            bed.run(&format!("verify {what}")).ok();
            assert_eq!(bed.run(&format!("verify {what} --state empty")).code, i32::from(age == "new"), "{what}");
        }
    }
    bed.run("verify old.txt.tsr --data new.txt").refused("unproven");
    bed.run("verify old.txt.tsr").wrong("--data");

    steps.next("revoking the old issuer");
    bed.pass("revoke-issuer 0 --reason compromised", &[]);
    fs::write(bed.file("kept.pem"), &kept.text).unwrap();
    eventually("its certificates in its CRL", || containing(site.crl("ca.crl")?, &site.field("kept.pem", "serial")));
    assert!(is_due(&renewal_window(&direct, &kept)));
    expect_metric(bed, "torrens_root_crl_outdated", |outdated| outdated == 1);
    containing(bed.run("status").ok(), "does not list a revoked issuing CA").unwrap();
    for what in ["old.pem", "old.txt.tsr --data old.txt"] {
        bed.run(&format!("verify {what}")).refused("its issuing CA was revoked");
    }
    eventually("the agent's roots", || containing(site.text(&agent_roots(&site)), &site.text(NEW_ROOT)));
}
