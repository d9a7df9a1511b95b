//! The cluster signs no certificate that escapes its name constraints.
//!
//! curl falls back to the common name of a certificate without subject alternative names, and OpenSSL does not apply name
//! constraints to a wildcard there. Only the cluster's own profile rules such certificates out.

use std::fs;

use serde_json::json;
use torrens::ca::certificate::from_pem;

use super::{ADDRESS, NAME, PREFIX, Site, agent, order_address, succeeded};
use crate::ca::acme::client::{Client, encode, text};
use crate::support::eventually;
use crate::support::testbed::Testbed;
use crate::support::tls::accepted_by_curl;

const FOREIGN: &str = "www.other.test";

/// Options of `openssl req`. `OWN` is the identifier that the owner may certify. Every route must accept the first row.
const REQUESTS: [&str; 10] = [
    "-subj / -addext subjectAltName=OWN",
    "-subj /",
    "-subj /CN=*.other.test",
    "-subj /CN=www.other.test",
    "-subj /CN=*.other.test -addext subjectAltName=OWN",
    "-subj /CN=alice.names.example/CN=*.other.test -addext subjectAltName=OWN",
    "-subj /CN=*.other.test -addext subjectAltName=email:a@other.test",
    "-subj / -addext subjectAltName=OWN,DNS:*.other.test",
    "-subj / -addext subjectAltName=OWN,IP:198.51.100.1,URI:https://www.other.test",
    "-subj /O=Other -addext subjectAltName=OWN -addext basicConstraints=critical,CA:TRUE",
];

/// Names outside the constraints, and names that would change the subject if they were copied into it as text.
const FORBIDDEN_NAMES: [&str; 7] = [
    FOREIGN,
    "*.other.test",
    "*.example",
    "alice.names.example.other.test",
    "x,CN=*.other.test,O=x.alice.names.example",
    "x+CN=*.other.test+O=x.alice.names.example",
    "*.other.test\\000.alice.names.example",
];

#[derive(Clone, Copy)]
enum Route<'a> {
    Command,
    Acme(&'a Client),
}

impl Route<'_> {
    /// Requests a certificate for `host` with `request.csr`. Returns whether one was written to `issued.pem`.
    fn obtain(self, site: &Site, host: &str) -> bool {
        let Self::Acme(client) = self else {
            let names = match host {
                ADDRESS => format!("{PREFIX} --san {host}"),
                _ if FORBIDDEN_NAMES.contains(&host) => format!("{NAME} --san {host}"),
                _ => host.to_owned(),
            };
            let run = site.bed.run(&format!("cert issue {names} --key alice.key --csr request.csr --out issued.pem"));
            assert!(matches!(run.code, 0..=2), "{run:?}");
            return run.code == 0;
        };
        let order = if host == ADDRESS { order_address(client, host) } else { client.order(host) };
        if matches!(order.status, 400 | 403) {
            return false;
        }
        let csr = encode(from_pem(&site.text("request.csr"), &["CERTIFICATE REQUEST"]).unwrap());
        let finalized = client.post(text(&order.json["finalize"]), &json!({ "csr": csr }).to_string());
        if finalized.summary() == "400 badCSR" {
            return false;
        }
        finalized.ok();
        let valid = client.wait_for(&order.header("location"), "valid");
        fs::write(site.bed.file("issued.pem"), client.post(text(&valid["certificate"]), "").text).unwrap();
        true
    }
}

/// Checks that the certificate is no CA, and names nothing but `hosts`.
#[track_caller]
fn assert_confined(site: &Site, file: &str, hosts: &[&str], case: &str) {
    let host = hosts[0];
    let fields = "-subject -nameopt RFC2253 -ext basicConstraints,subjectAltName";
    let shown = site.openssl(&format!("x509 -noout {fields} -in {file}")).ok();
    let values: Vec<_> = shown.lines().map(str::trim).filter(|line| !line.starts_with("X509v3")).collect();
    let subject = if host == ADDRESS || host.len() > 64 { "subject=".into() } else { format!("subject=CN={host}") };
    let kind = if host == ADDRESS { "IP Address" } else { "DNS" };
    let names: Vec<_> = hosts.iter().map(|host| format!("{kind}:{host}")).collect();
    assert_eq!(values, [&subject, "CA:FALSE", &names.join(", ")], "{case}");
}

#[test]
fn no_route_yields_a_certificate_that_curl_accepts_for_another_domain() {
    let site = Site::on(Testbed::start_with_https(&[]));
    let bed = &site.bed;
    site.add_prefix();
    bed.pass("certified-addresses 192.0.2.0/24", &[]);
    site.make_openssl_root("");
    site.install_chain();
    let (_agent, through_agent) = agent(&site);
    let mut direct = Client::new(&site.directory(), None);
    direct.register("{}").ok();
    for title in [NAME, PREFIX] {
        bed.run(&format!("title allow-acme {title} --key alice.key --account {}", direct.account)).ok();
    }
    bed.await_execution(0..4);
    site.download("ca.pem", "roots.pem").unwrap();
    let [roots, chain, key] = ["roots.pem", "issued.pem", "tls.key"].map(|file| bed.folder.path().join(file));
    let routes =
        [("cert issue", Route::Command), ("ACME", Route::Acme(&direct)), ("agent", Route::Acme(&through_agent))];

    // Neither an address nor a long name is used as the common name.
    for host in [NAME, ADDRESS, &format!("{}.{NAME}", "a".repeat(63))] {
        let own = format!("{}:{host}", if host == ADDRESS { "IP" } else { "DNS" });
        for request in REQUESTS {
            site.openssl(&format!("req -new -key tls.key -out request.csr {}", request.replace("OWN", &own))).ok();
            for (label, route) in routes {
                let case = format!("{label}, {host}, {request}");
                if route.obtain(&site, host) {
                    assert_confined(&site, "issued.pem", &[host], &case);
                    assert_eq!(accepted_by_curl(&roots, &chain, &key, [host, FOREIGN]), [true, false], "{case}");
                } else {
                    assert!(request != REQUESTS[0] && !matches!(route, Route::Command), "refused: {case}");
                }
            }
        }
    }
    let count = || bed.json(&format!("cert list {NAME}"), &[])["certificates"].as_array().unwrap().len();
    let before = count();
    for name in FORBIDDEN_NAMES {
        assert!(!Route::Command.obtain(&site, name), "{name}");
        for client in [&direct, &through_agent] {
            let order = client.order(name);
            assert!(matches!(order.status, 400 | 403), "{name}: {order:?}");
        }
    }
    assert_eq!(count(), before);

    // The certificates that the cluster requests itself. The TSA's has no alternative name, and is not valid for TLS.
    let host = "replica-0.cluster.names.example";
    let connect = format!("s_client -connect 127.0.0.1:{} -servername {host} -verify_hostname {host}", bed.http(0));
    let shown =
        eventually("HTTPS", || succeeded(site.openssl(&format!("{connect} -CAfile roots.pem -verify_return_error"))));
    fs::write(bed.file("replica.pem"), shown).unwrap();
    assert_confined(&site, "replica.pem", &[host, "cluster.names.example"], "a replica's HTTPS certificate");
    site.download("tsa.pem", "tsa.pem").unwrap();
    site.verify("tsa.pem", "roots.pem", "").wrong("certificate purpose");
}
