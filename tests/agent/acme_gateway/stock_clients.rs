//! Debian's and current ACME clients with the agent's files: private suffixes, and a replaced credential.

use std::fs;
use std::process::Stdio;

use super::Fleet;
use crate::support::eventually;
use crate::support::owner::NAME;
use crate::support::process::{Process, Run};
use crate::support::testbed::Testbed;

/// `.ci/setup long-tests` installs current releases here.
const CURRENT: &str = concat!(env!("CARGO_TARGET_TMPDIR"), "/clients/bin");
const DEBIAN: &str = concat!(env!("CARGO_TARGET_TMPDIR"), "/servers/bin");
const REMEDY: &str = "delete the client's stored account";

/// Each client keeps its state in `dir`, and logs to `dir.log` if it is a server.
impl Fleet {
    fn serve(&self, program: &str, words: &str, dir: &str) -> Process {
        let (home, log) = (self.bed.file(dir), self.bed.folder.path().join(format!("{dir}.log")));
        fs::create_dir_all(&home).unwrap();
        Process::start(self.command(program, words).current_dir(home).stdout(Stdio::null()), &log)
    }

    fn caddy(&self, bin: &str, dir: &str, global: &str, hosts: &[String]) -> Process {
        let import = self.file("clients/default/site.caddy");
        let site = |host| format!("{host} {{\n import {import}\n tls {{\n protocols tls1.3\n }}\n respond hello\n}}\n");
        let config = format!(
            "{{\n {global}\n admin off\n skip_install_trust\n default_bind 127.0.0.1\n auto_https disable_redirects\n \
             http_port {}\n https_port {}\n storage file_system .\n}}\n{}",
            self.port(16),
            self.port(17),
            hosts.iter().map(site).collect::<String>(),
        );
        fs::write(self.bed.file("Caddyfile"), config).unwrap();
        self.serve(&format!("{bin}/caddy"), "run --adapter caddyfile --config ../Caddyfile", dir)
    }

    fn traefik(&self, dir: &str, hosts: &[String]) -> Process {
        let router = |(at, host)| format!("    r{at}: {{rule: \"Host(`{host}`)\", service: noop@internal}}\n");
        let routers: String = hosts.iter().enumerate().map(router).collect();
        fs::write(self.bed.file("routers.yml"), format!("http:\n  routers:\n{routers}")).unwrap();
        // Without an email address, Traefik registers a new account at each start.
        let config = format!(
            "{}      email: alice@example.org\n\
             global: {{checkNewVersion: false, sendAnonymousUsage: false}}\nlog: {{filePath: ../{dir}.log}}\n\
             providers: {{file: {{filename: ../routers.yml, watch: false}}}}\n\
             entryPoints: {{websecure: {{address: \"127.0.0.1:{}\", http: {{tls: {{certResolver: torrens}}}}}}}}\n",
            self.read(&self.file("clients/default/traefik.yml")),
            self.port(17),
        );
        fs::write(self.bed.file("traefik.yml"), config).unwrap();
        self.serve(&format!("{CURRENT}/traefik"), "--configFile=../traefik.yml", dir)
    }

    fn certbot(&self, bin: &str, dir: &str, words: &str) -> Run {
        let options = format!("--config-dir {dir} --work-dir {dir} --logs-dir {dir} --non-interactive --force-renewal");
        let mut command = self.command(&format!("{bin}/certbot"), &format!("{words} {options}"));
        Run::of(command.env("REQUESTS_CA_BUNDLE", self.file("ca.pem")))
    }

    fn certonly(&self, bin: &str, dir: &str, host: &str) {
        let config = self.file("clients/default/certbot.ini");
        let words = format!("certonly --config {config} --standalone --agree-tos -m alice@example.org -d {host}");
        self.certbot(bin, dir, &words).ok();
        self.verify(host, &format!("{dir}/live/{host}/fullchain.pem"));
    }

    /// Waits until the server has the cluster's certificate for each host, and then stops it.
    #[track_caller]
    fn expect_sites(&self, _server: Process, dir: &str, hosts: &[String]) {
        for host in hosts {
            eventually(host, || self.fetch(&host.replace('*', "any"), self.port(17), &format!("{dir}.log")));
        }
    }

    /// Waits until the server logs `text`, and then stops it.
    #[track_caller]
    fn expect_log(&self, _server: Process, dir: &str, text: &str) {
        eventually(dir, || {
            let log = self.read(&format!("{dir}.log"));
            if log.contains(text) { Ok(()) } else { Err(log) }
        });
    }
}

#[test]
#[ignore = "long"]
fn names_under_private_suffixes_get_the_clusters_certificates() {
    let zones = ["corp.internal", "home.arpa", "corp.local", "lan", "corp.test"];
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, "$TTL 300\n@ SOA ns h 1 3600 600 86400 60\n@ NS ns\nns A 127.0.0.1\n").unwrap();
    let options = zones.map(|zone| format!("--zone={zone}={}", file.path().display()));
    let mut fleet = Fleet { agent: None, bed: Testbed::start(&options.each_ref().map(String::as_str)) };
    fleet.bed.key("alice");
    let mut hosts = zones.map(|zone| format!("alice.{zone}")).to_vec();
    for title in &hosts {
        fleet.bed.run(&format!("title register {title} --key alice.key")).ok();
    }
    fleet.start("--key alice.key");

    fleet.expect_sites(fleet.traefik("traefik", &hosts), "traefik", &hosts);
    for host in &hosts {
        fleet.certonly(CURRENT, "certbot", host);
    }
    hosts.push("*.alice.corp.internal".into());
    let old_import = format!("import {}", fleet.file("clients/default/Caddyfile"));
    for (bin, dir, global) in [(DEBIAN, "debian", ""), (CURRENT, "current", ""), (CURRENT, "both", &*old_import)] {
        fleet.expect_sites(fleet.caddy(bin, dir, global, &hosts), dir, &hosts);
    }
}

#[test]
#[ignore = "long"]
fn clients_recover_from_a_replaced_credential_as_the_error_says() {
    let mut fleet = Fleet::new();
    fleet.start("--key alice.key");
    let ([before, after], port) = (["before", "after"].map(|label| [format!("{label}.{NAME}")]), fleet.port(14));
    let certbots = [(DEBIAN, "old-certbot"), (CURRENT, "certbot")];
    let lego = |fleet: &Fleet| {
        let script = format!(
            "set -ae; . {}; lego --server \"$LEGO_SERVER\" --eab --kid \"$LEGO_EAB_KID\" --hmac \"$LEGO_EAB_HMAC\" \
             --accept-tos -m alice@example.org --http -d lego.{NAME} run",
            fleet.file("clients/default/lego.env")
        );
        Run::of(fleet.command("sh", "-c").arg(script))
    };
    lego(&fleet).ok();
    for (bin, dir) in certbots {
        fleet.certonly(bin, dir, NAME);
    }
    for (bin, dir) in [(DEBIAN, "old-caddy"), (CURRENT, "caddy")] {
        fleet.expect_sites(fleet.caddy(bin, dir, "", &before), dir, &before);
    }
    fleet.expect_sites(fleet.traefik("traefik", &before), "traefik", &before);

    fs::remove_file(fleet.file("clients/default/eab.json")).unwrap();
    fleet.start("--key alice.key");
    let delete = |path: &str| fleet.run("rm", &format!("-r {path}")).ok();

    lego(&fleet).refused(REMEDY);
    assert!(fleet.read("agent.log").contains(REMEDY));
    delete(&format!(".lego/accounts/127.0.0.1_{port}"));
    lego(&fleet).ok();

    for (bin, dir) in certbots {
        let renew = || fleet.certbot(bin, dir, "renew --no-random-sleep-on-renew");
        renew().refused("renew failure");
        assert!(fleet.read(&format!("{dir}/letsencrypt.log")).contains(REMEDY), "{dir}");
        delete(&format!("{dir}/accounts/127.0.0.1:{port}"));
        fleet.certonly(bin, dir, NAME);
        renew().ok();
    }

    // Current Caddy registers again by itself, but uses the new account only at its next attempt.
    fleet.expect_log(fleet.caddy(CURRENT, "caddy", "", &after), "caddy", "will retry");
    fleet.expect_sites(fleet.caddy(CURRENT, "caddy", "", &after), "caddy", &after);
    fleet.expect_log(fleet.caddy(DEBIAN, "old-caddy", "", &after), "old-caddy", REMEDY);
    delete(&format!("old-caddy/acme/127.0.0.1-{port}-acme-directory"));
    fleet.expect_sites(fleet.caddy(DEBIAN, "old-caddy", "", &after), "old-caddy", &after);

    fleet.expect_log(fleet.traefik("traefik", &after), "traefik", REMEDY);
    let mut stored: serde_json::Value = serde_json::from_str(&fleet.read("traefik/acme.json")).unwrap();
    stored["torrens"].as_object_mut().unwrap().remove("Account").unwrap();
    fs::write(fleet.bed.file("traefik/acme.json"), stored.to_string()).unwrap();
    fleet.expect_sites(fleet.traefik("traefik", &after), "traefik", &after);
}
