//! `torrens agent --acme`: one command, and then standard clients get certificates on their first start.

mod byzantine;
mod client;
mod protocol;
mod stock_clients;

use std::fs;
use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};

use crate::support::eventually;
use crate::support::owner::NAME;
use crate::support::process::{Process, Run, signal};
use crate::support::testbed::{Testbed, torrens};

/// A testbed with one title, and an agent that serves ACME.
struct Fleet {
    agent: Option<Process>,
    bed: Testbed,
}

impl Fleet {
    fn new() -> Self {
        Self::with_options(&[])
    }

    fn with_options(options: &[&str]) -> Self {
        let bed = Testbed::start(options);
        bed.key("alice");
        bed.run(&format!("title register {NAME} --key alice.key")).ok();
        Self { agent: None, bed }
    }

    /// Starts or restarts the agent, and returns the line in which it announces its directory.
    fn start(&mut self, options: &str) -> String {
        self.agent = None;
        let (folder, log) = (self.bed.folder.path(), self.bed.folder.path().join("agent.log"));
        let mut command = torrens();
        command.current_dir(folder).env("XDG_STATE_HOME", folder).env("TORRENS_CLUSTER", "bed/cluster.toml");
        let listen = format!("agent --listen 127.0.0.1:{} --acme 127.0.0.1:{}", self.port(10), self.port(14));
        command.args(listen.split(' ')).args(options.split(' ')).env("TORRENS_LOG", "info").stdout(Stdio::piped());
        let mut agent = Process::start(&mut command, &log);
        let line = BufReader::new(agent.stdout()).lines().map_while(Result::ok).find(|line| line.contains("ACME"));
        self.agent = Some(agent);
        line.unwrap_or_else(|| panic!("{}", self.read("agent.log")))
    }

    fn port(&self, offset: u16) -> u16 {
        self.bed.ports.base + offset
    }

    fn url(&self) -> String {
        format!("https://127.0.0.1:{}/acme/directory", self.port(14))
    }

    /// A file that the agent wrote.
    fn file(&self, name: &str) -> String {
        self.bed.file(&format!("torrens/agent-{}/acme/{name}", self.port(10)))
    }

    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.bed.file(name)).unwrap_or_default()
    }

    fn command(&self, program: &str, words: &str) -> Command {
        let (mut command, folder) = (Command::new(program), self.bed.folder.path());
        command.args(words.split_whitespace()).current_dir(folder).env("HOME", folder).env("no_proxy", "*");
        command
    }

    fn run(&self, program: &str, words: &str) -> Run {
        Run::of(&mut self.command(program, words))
    }

    #[track_caller]
    fn verify(&self, host: &str, chain: &str) {
        let options = format!("-x509_strict -purpose sslserver -verify_hostname {host} -CAfile bed/trust/ca.pem");
        self.run("openssl", &format!("verify {options} -untrusted {chain} {chain}")).ok();
    }

    /// Succeeds if the web server on `port` has a certificate from the cluster for `host`.
    fn fetch(&self, host: &str, port: u16, log: &str) -> Result<(), String> {
        let target = format!("--resolve {host}:{port}:127.0.0.1 https://{host}:{port}/");
        let run = self.run("curl", &format!("--silent --show-error --cacert bed/trust/ca.pem {target}"));
        if run.code == 0 { Ok(()) } else { Err(run.err + &self.read(log)) }
    }

    fn records(&self) -> Vec<String> {
        let title = self.bed.json(&format!("title show {NAME}"), &[]);
        serde_json::from_value(title["title"]["records"].clone()).unwrap()
    }
}

impl Drop for Fleet {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("--- agent\n{}", self.read("agent.log"));
        }
    }
}

/// Keeps a process stopped until it is dropped.
struct Hang(u32);

impl Hang {
    fn new(pid: u32) -> Self {
        signal(pid, "STOP");
        Self(pid)
    }
}

impl Drop for Hang {
    fn drop(&mut self) {
        signal(self.0, "CONT");
    }
}

#[test]
#[ignore = "long"]
fn certbot_and_lego_issue_renew_and_revoke_while_a_replica_hangs_or_is_dead() {
    let mut fleet = Fleet::new();
    assert!(fleet.start("--key alice.key").contains(&fleet.url()));
    let certbot = |fleet: &Fleet, words: &str| {
        let config = fleet.file("clients/default/certbot.ini");
        let options = format!("--config {config} --config-dir cb --work-dir cb --logs-dir cb --non-interactive");
        let mut command = fleet.command("certbot", &format!("{words} {options} --server {}", fleet.url()));
        Run::of(command.env("REQUESTS_CA_BUNDLE", fleet.file("ca.pem"))).ok();
    };
    let lego = |fleet: &Fleet, words: &str| {
        let script = format!(
            "set -ae; . {}; lego --server \"$LEGO_SERVER\" --eab --kid \"$LEGO_EAB_KID\" --hmac \"$LEGO_EAB_HMAC\" \
             --accept-tos -m alice@example.org --http -d lego.{NAME} {words}",
            fleet.file("clients/default/lego.env")
        );
        Run::of(fleet.command("sh", "-c").arg(script)).ok();
    };
    let chains = [format!("cb/live/{NAME}/fullchain.pem"), format!(".lego/certificates/lego.{NAME}.crt")];
    let issued = |fleet: &Fleet| {
        chains.iter().for_each(|chain| fleet.verify(&format!("lego.{NAME}"), chain));
        chains.each_ref().map(|chain| fleet.read(chain))
    };

    certbot(&fleet, &format!("certonly --agree-tos -m alice@example.org --standalone -d {NAME} -d *.{NAME}"));
    lego(&fleet, "run");
    let mut previous = issued(&fleet);
    let mut renew = |fleet: &Fleet| {
        lego(fleet, "renew --no-random-sleep");
        certbot(fleet, "renew --force-renewal --no-random-sleep-on-renew");
        let renewed = issued(fleet);
        assert!(renewed.iter().zip(&previous).all(|(new, old)| new != old));
        previous = renewed;
    };

    // After a restart, the agent knows the accounts, and tries replica 0 first.
    fleet.start("--key alice.key");
    let hang = Hang::new(fleet.bed.pid(0));
    renew(&fleet);
    drop(hang);
    fleet.bed.kill_replica(0);
    fleet.start("--key alice.key");
    renew(&fleet);

    lego(&fleet, "revoke --keep");
    let own_key = format!("--cert-path {} --key-path cb/live/{NAME}/privkey.pem", chains[0]);
    certbot(&fleet, &format!("revoke --no-delete-after-revoke {own_key}"));
    let listed = fleet.bed.json(&format!("cert list {NAME}"), &[]);
    assert_eq!(listed["certificates"].as_array().unwrap().iter().filter(|it| !it["revoked"].is_null()).count(), 2);
    assert_eq!(fleet.records().len(), 1, "the agent publishes one consent record");
}

#[test]
fn caddy_serves_twenty_sites_after_its_first_start() {
    let mut fleet = Fleet::new();
    fleet.start("--key alice.key");
    let (hosts, port): (Vec<_>, _) = ((0..20).map(|n| format!("site{n}.{NAME}")).collect(), fleet.port(17));
    let sites: String = hosts.iter().map(|host| format!("{host} {{\n respond hello\n}}\n")).collect();
    let config = format!(
        "{{\n import {}\n admin off\n ocsp_stapling off\n default_bind 127.0.0.1\n auto_https disable_redirects\n \
         http_port {}\n https_port {port}\n storage file_system caddy\n}}\n{sites}",
        fleet.file("clients/default/Caddyfile"),
        fleet.port(16),
    );
    fs::write(fleet.bed.file("Caddyfile"), config).unwrap();
    let log = fleet.bed.folder.path().join("caddy.log");
    let _caddy = Process::start(fleet.command("caddy", "run --config Caddyfile").stdout(Stdio::null()), &log);
    for host in &hosts {
        eventually("a site with its certificate", || fleet.fetch(host, port, "caddy.log"));
    }
    let log = fleet.read("caddy.log");
    assert!(!log.contains(r#""level":"error""#) && !log.contains("rateLimited"), "{log}");
}

#[test]
fn apache_mod_md_obtains_a_certificate_after_its_first_start() {
    let mut fleet = Fleet::new();
    // Apache's workers give up root, so they need a directory and a copy of the CA file that they can reach.
    let root = tempfile::tempdir().unwrap();
    let (dir, host, port) = (root.path().display(), format!("www.{NAME}"), fleet.port(17));
    fleet.run("chmod", &format!("755 {dir}")).ok();
    fleet.start(&format!("--key alice.key --acme-ca-path {dir}/ca.pem"));
    fleet.run("install", &format!("-m 644 {} {dir}/ca.pem", fleet.file("ca.pem"))).ok();
    let load = |name| format!("LoadModule {name}_module /usr/lib/apache2/modules/mod_{name}.so\n");
    let config = format!(
        "{}ServerRoot {dir}\nServerName localhost\nUser nobody\nGroup nogroup\nPidFile pid\nErrorLog {}\n\
         LogLevel md:info\nListen 127.0.0.1:{port}\nMDPortMap 443:{port}\nProtocols http/1.1 acme-tls/1\nInclude {}\n\
         MDContactEmail alice@example.org\nMDomain {host}\n\
         <VirtualHost *:{port}>\nServerName {host}\nSSLEngine on\n</VirtualHost>\n",
        ["mpm_event", "authz_core", "ssl", "md"].map(load).concat(),
        fleet.bed.file("apache.log"),
        fleet.file("clients/default/apache.conf"),
    );
    fs::write(root.path().join("httpd.conf"), config).unwrap();
    let mut command = fleet.command("apache2", &format!("-f {dir}/httpd.conf -DNO_DETACH"));
    let apache = Process::start(command.stdout(Stdio::null()), &fleet.bed.folder.path().join("apache.log"));
    eventually("a certificate that awaits a reload", || {
        let log = fleet.read("apache.log");
        if log.contains("activated on next") { Ok(()) } else { Err(log) }
    });
    signal(apache.id(), "USR1");
    eventually("Apache with its certificate", || fleet.fetch(&host, port, "apache.log"));
}
