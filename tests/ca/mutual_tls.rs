//! Mutual TLS between nginx and curl with the cluster's certificates, as `docs/owners/mutual-tls.md` describes it.

use std::fs;
use std::process::{Command, Stdio};

use crate::support::balancer::NGINX_PATHS;
use crate::support::eventually;
use crate::support::process::{Process, Run};
use crate::support::testbed::Testbed;

const NAME: &str = "alice.names.example";

/// A certificate for `host` in the testbed's folder, or below it: `PLACE.pem` and `PLACE.key`.
fn certify(bed: &Testbed, host: &str, place: &str) {
    let [key, csr, chain] =
        ["key", "csr", "pem"].map(|kind| bed.path(&format!("{place}.{kind}")).display().to_string());
    let make = ["req", "-new", "-newkey", "rsa:2048", "-nodes", "-subj", "/", "-keyout", &key, "-out", &csr];
    Run::of(Command::new("openssl").args(make)).ok();
    bed.run(&format!("cert issue {NAME} --key alice.key --csr {csr} --out {chain} --san {host}")).ok();
}

fn fetch(bed: &Testbed, host: &str, port: u16, options: &str) -> String {
    let url = format!("https://{host}:{port}/acme/directory");
    let resolve = format!("{host}:{port}:127.0.0.1");
    let mut curl = Command::new("curl");
    curl.args(["--silent", "--noproxy", "*", "--cacert", "trust/ca.pem", "--resolve", &resolve, &url]);
    Run::of(curl.args(options.split_whitespace()).current_dir(bed.dir())).out
}

#[test]
fn services_admit_clients_with_unrevoked_certificates_and_a_replica_has_one_too() {
    let bed = Testbed::start(&[]);
    bed.key("alice");
    bed.run(&format!("title register {NAME} --key alice.key")).ok();
    certify(&bed, &format!("server.{NAME}"), "server");
    certify(&bed, &format!("client.{NAME}"), "client");
    let list = format!("cert crl --out {}", bed.path("ca.crl").display());
    bed.run(&list).ok();

    let port = bed.ports.base + 17;
    let config = format!(
        "daemon off; pid nginx.pid; error_log stderr; events {{}}\nhttp {{ access_log off; {NGINX_PATHS} server {{\n\
         listen 127.0.0.1:{port} ssl; ssl_certificate server.pem; ssl_certificate_key server.key;\n\
         ssl_client_certificate trust/ca.pem; ssl_verify_client on; ssl_crl ca.crl;\n\
         location / {{ return 200 \"hello $ssl_client_s_dn\"; }} }} }}\n"
    );
    fs::write(bed.path("nginx.conf"), config).unwrap();
    let folder = bed.dir().display().to_string() + "/";
    let nginx = || {
        let mut command = Command::new("nginx");
        command.args(["-p", &folder, "-c", "nginx.conf"]).stdout(Stdio::null());
        Process::start(&mut command, &bed.path("nginx.log"))
    };
    let server = format!("server.{NAME}");
    let known = "--cert client.pem --key client.key";
    let first = nginx();
    eventually("nginx", || match fetch(&bed, &server, port, known) {
        text if text == format!("hello CN={NAME}") => Ok(()),
        text => Err(text + &fs::read_to_string(bed.path("nginx.log")).unwrap()),
    });
    assert!(fetch(&bed, &server, port, "").contains("No required SSL certificate"), "whoever has none is a stranger");
    first.stop();

    let client = bed.path("client.pem").display().to_string();
    bed.run(&format!("cert revoke {NAME} --key alice.key --cert {client} --reason keyCompromise")).ok();
    eventually("a list with the client's certificate", || {
        bed.run(&list).ok();
        let run = Run::of(Command::new("openssl").args(["crl", "-noout", "-text", "-in"]).arg(bed.path("ca.crl")));
        if run.out.contains("Key Compromise") { Ok(()) } else { Err(run.out) }
    });
    let _second = nginx();
    eventually("nginx with the new list", || match fetch(&bed, &server, port, known) {
        text if text.contains("SSL certificate error") => Ok(()),
        text => Err(text),
    });

    // A replica that has a certificate for its host shows it to whoever does not take its own key.
    certify(&bed, &format!("replica.{NAME}"), "replica-0/host");
    let file = bed.path("replica-0/replica.toml");
    let section = "[dns]\ncertificate = \"host.pem\"\nkey = \"host.key\"\n";
    fs::write(&file, fs::read_to_string(&file).unwrap().replacen("[dns]\n", section, 1)).unwrap();
    bed.kill_replica(0);
    let _replica = bed.start_replica(0);
    eventually("ACME over HTTPS", || match fetch(&bed, &format!("replica.{NAME}"), bed.http(0), "") {
        text if text.contains("new-order") => Ok(()),
        text => Err(text),
    });
}
