//! Stock ACME clients, as Debian has them, get certificates from an authority that nobody holds.

mod accounts;
pub mod client;
mod differential;
mod fleet;

use std::collections::BTreeMap;
use std::fs;
use std::process::{Command, Stdio};

use data_encoding::{BASE64URL_NOPAD, HEXUPPER};
use serde_json::{Value, json};

use crate::support::balancer::balancer;
use crate::support::process::{Process, Run};
use crate::support::testbed::{RSA, Testbed};
use crate::support::{Steps, acme_input, corpus, eventually};

const NAME: &str = "alice.names.example";
/// Replica 3 is Byzantine.
const HONEST: [u16; 3] = [0, 1, 2];

struct Clients {
    bed: Testbed,
}

impl Clients {
    fn start() -> Self {
        Self::start_with(&[])
    }

    /// With a liar and a dead replica, only f + 1 replicas sign correctly, which is enough for RSA but not for P-256.
    fn start_for_two_faults() -> Self {
        Self::start_with(&RSA)
    }

    fn start_with(options: &[&str]) -> Self {
        let bed = Testbed::start(&[&["--misbehave", "3"], options].concat());
        bed.key("alice");
        bed.run(&format!("title register {NAME} --key alice.key")).ok();
        bed.await_execution(HONEST);
        Self { bed }
    }

    fn directory(&self, replica: u16) -> String {
        format!("http://127.0.0.1:{}/acme/directory", self.bed.http(replica))
    }

    fn run(&self, program: &str, words: &str) -> Run {
        let mut command = Command::new(program);
        command.args(words.split_whitespace()).current_dir(self.bed.dir()).env("HOME", self.bed.dir());
        Run::of(&mut command)
    }

    /// Has the owner let the account order whose key the client keeps in this file, somewhere in the folder.
    #[track_caller]
    fn allow_key(&self, folder: &str, file: &str) {
        let found = self.run("find", &format!("{} -name {file}", self.bed.path(folder).display())).ok();
        let run = self.bed.run(&format!("title allow-acme {NAME} --key alice.key --account-key {found}"));
        assert_eq!((run.code, run.err.as_str()), (0, ""), "{found}");
        self.bed.await_execution(HONEST);
    }

    /// Has the owner let the account order whose URL is in what a client said.
    #[track_caller]
    fn allow(&self, said: &str) {
        let mut words = said.split(|c: char| c.is_whitespace() || "`\"".contains(c));
        let uri = words.find(|word| word.contains("/acme/acct/")).unwrap_or_else(|| panic!("no account: {said}"));
        let run = self.bed.run(&format!("title allow-acme {NAME} --key alice.key --account {uri}"));
        assert!(run.code == 0 && run.err.contains("came from a single replica"), "{run:?}");
        self.bed.await_execution(HONEST);
    }

    /// When the first certificate in a file is to be renewed (RFC 9773).
    fn renewal_window(&self, chain: &str) -> (String, String) {
        let text = |option: &str| self.run("openssl", &format!("x509 -noout {option} -in {chain}")).ok();
        let digits = |text: &str| {
            let digits: String = text.chars().filter(char::is_ascii_hexdigit).collect();
            BASE64URL_NOPAD.encode(&HEXUPPER.decode(digits.as_bytes()).unwrap())
        };
        let (serial, authority) = (text("-serial"), text("-ext authorityKeyIdentifier"));
        let id = format!(
            "{}.{}",
            digits(authority.lines().nth(1).unwrap().trim_start().trim_start_matches("keyid:")),
            digits(serial.trim_start_matches("serial="))
        );
        let directory = self.directory(0).replace("directory", "renewal-info");
        let answer = self.run("curl", &format!("--silent --fail {directory}/{id}")).ok();
        let answer: serde_json::Value = serde_json::from_str(&answer).unwrap();
        let at = |name: &str| answer["suggestedWindow"][name].as_str().unwrap().to_owned();
        (at("start"), at("end"))
    }

    #[track_caller]
    fn check(&self, host: &str, chain: &str) {
        for purpose in ["sslserver", "sslclient"] {
            let check = format!(
                "verify -x509_strict -purpose {purpose} -verify_hostname {host} -CAfile trust/ca.pem -untrusted {chain} {chain}"
            );
            self.run("openssl", &check).ok();
        }
    }
}

#[test]
fn an_accounts_certificates_are_reported_kept_and_removed_across_a_rekey() {
    let clients = Clients::start();
    let bed = &clients.bed;
    let certbot = format!("-n --config-dir cb --work-dir cb --logs-dir cb --server {}", clients.directory(0));
    clients.run("certbot", &format!("register {certbot} --agree-tos -m alice@example.org")).ok();
    clients.allow_key("cb/accounts", "private_key.json");
    let watch = || bed.run(&format!("title watch {NAME} --once"));
    watch().ok();
    for (host, is_first) in [("a", true), ("b", false)] {
        clients.run("certbot", &format!("certonly {certbot} --webroot -w . -d {host}.{NAME}")).ok();
        bed.await_execution(0..4);
        let events = watch();
        assert_eq!((events.code, events.out.contains("new access")), (is_first.into(), is_first), "{events:?}");
    }

    let json =
        |line: String| serde_json::from_str::<serde_json::Value>(&bed.run(&format!("{line} --json")).ok()).unwrap();
    let grants = json(format!("title access {NAME}"))["grants"].take();
    let account =
        grants.as_array().unwrap().iter().find(|it| it["kind"] == "acme-account").unwrap()["id"].as_str().unwrap();
    bed.key("new");
    bed.run(&format!("title rekey {NAME} --key alice.key --new-key new.key --keep-certificates")).ok();
    for (line, revoked) in [
        (format!("title rekey {NAME} --key new.key --new-key alice.key --stolen --dry-run --keep={account}"), 0),
        (format!("title access {NAME} --key new.key --remove={account}"), 2),
    ] {
        let removed = json(line)["access"]["removed"].take();
        assert_eq!(removed.as_array().unwrap().iter().filter(|it| it["kind"] == "certificate").count(), revoked);
    }
}

#[test]
fn stock_clients_get_and_renew_certificates_with_one_replica_down_and_one_byzantine() {
    let mut steps = Steps::new();
    steps.next("a testbed");
    let clients = Clients::start_for_two_faults();
    let bed = &clients.bed;

    steps.next("certbot");
    let certbot = format!("--config-dir cb --work-dir cb --logs-dir cb --server {}", clients.directory(0));
    clients.run("certbot", &format!("register {certbot} --non-interactive --agree-tos -m alice@example.org")).ok();
    clients.allow_key("cb/accounts", "private_key.json");
    clients.run("certbot", &format!("certonly {certbot} --non-interactive --standalone -d {NAME} -d *.{NAME}")).ok();
    clients.check(&format!("any.{NAME}"), &format!("cb/live/{NAME}/fullchain.pem"));

    steps.next("lego");
    let watch = || bed.run(&format!("title watch {NAME} --once"));
    assert_eq!(watch().ok(), "");
    let lego = format!("--accept-tos --email a@example.org --domains lego.{NAME} --path lego --http --http.port :0");
    let refused = clients.run("lego", &format!("--server {} {lego} run", clients.directory(2)));
    assert!(refused.code != 0 && refused.err.contains("could not determine solvers"), "{refused:?}");
    clients.allow_key("lego/accounts", "*.key");
    clients.run("lego", &format!("--server {} {lego} run", clients.directory(2))).ok();
    clients.check(&format!("lego.{NAME}"), &format!("lego/certificates/lego.{NAME}.crt"));
    let events = watch();
    assert_eq!(events.code, 1, "a new account has access: {events:?}");
    assert!(events.out.contains(&format!("for lego.{NAME}, ordered by ACME account")));

    steps.next("small ones");
    let make = format!(
        "req -new -newkey rsa:2048 -nodes -keyout tiny.key -subj / -addext subjectAltName=DNS:tiny.{NAME} -out tiny.csr"
    );
    clients.run("openssl", &make).ok();
    clients.run("openssl", "genrsa -out tiny-account.key 2048").ok();
    let tiny =
        format!("--account-key tiny-account.key --csr tiny.csr --acme-dir . --directory-url {}", clients.directory(2));
    let refused = clients.run("acme-tiny", &tiny);
    clients.allow(&(refused.out + &refused.err));
    fs::write(bed.path("tiny.pem"), clients.run("acme-tiny", &tiny).ok()).unwrap();
    clients.check(&format!("tiny.{NAME}"), "tiny.pem");
    // Debian's clients cannot name a profile yet: this one is taught to.
    let source = fs::read_to_string("/usr/lib/python3/dist-packages/acme_tiny.py").unwrap();
    let with_profile = |profile: &str| {
        let (order, profile) = ("order_payload = {", format!("order_payload = {{\"profile\": \"{profile}\", "));
        assert!(source.contains(order));
        fs::write(bed.path("profile.py"), source.replace(order, &profile)).unwrap();
        clients.run("python3", &format!("profile.py {tiny}"))
    };
    let unknown = with_profile("classic");
    assert!(unknown.err.contains("invalidProfile") && unknown.err.contains("shortlived and longlived"), "{unknown:?}");
    fs::write(bed.path("long.pem"), with_profile("longlived").ok()).unwrap();
    let holds = |chain: &str| clients.run("openssl", &format!("x509 -noout -checkend 3974400 -in {chain}")).code == 0;
    assert_eq!(["tiny.pem", "long.pem"].map(holds), [false, true], "for 46 days and more");
    fs::write(bed.path("side.pem"), with_profile("tlsserver").ok()).unwrap();
    let is_for = |purpose: &str| {
        let verify = format!("verify -purpose {purpose} -CAfile trust/ca.pem -untrusted side.pem side.pem");
        clients.run("openssl", &verify).code == 0
    };
    assert_eq!(["sslserver", "sslclient"].map(is_for), [true, false]);
    clients.run("uacme", &format!("-c uacme -y -a {} new", clients.directory(0)));
    let uacme = format!("-v -c uacme -a {} issue uacme.{NAME}", clients.directory(0));
    clients.allow_key("uacme/private", "key.pem");
    clients.run("uacme", &uacme).ok();
    clients.check(&format!("uacme.{NAME}"), &format!("uacme/uacme.{NAME}/cert.pem"));

    let config = format!(
        "CA=\"{}\"\nBASEDIR={dir}/dry\nWELLKNOWN={dir}/dry\nCONTACT_EMAIL=a@example.org\n",
        clients.directory(0),
        dir = bed.dir().display()
    );
    fs::create_dir(bed.path("dry")).unwrap();
    fs::write(bed.path("dry/config"), config).unwrap();
    clients.run("dehydrated", "--config dry/config --register --accept-terms").ok();
    let dehydrated = format!("--config dry/config --cron --domain dry.{NAME}");
    let refused = clients.run("dehydrated", &dehydrated);
    assert!(refused.err.contains("dns-01 dns-account-01 dns-persist-01"), "{refused:?}");
    clients.allow_key("dry/accounts", "account_key.pem");
    clients.run("dehydrated", &dehydrated).ok();
    clients.check(&format!("dry.{NAME}"), &format!("dry/certs/dry.{NAME}/fullchain.pem"));

    steps.next("the owner sees them all, or those for one name");
    let of_one = bed.json(&format!("cert list lego.{NAME}"), &[]);
    let names: Vec<_> = of_one["certificates"].as_array().unwrap().iter().map(|one| &one["names"]).collect();
    assert_eq!(names, [&json!([format!("*.{NAME}"), NAME]), &json!([format!("lego.{NAME}")])]);
    let listed = bed.run(&format!("cert list {NAME}")).ok();
    for host in ["*", "lego", "tiny", "uacme", "dry"] {
        assert!(
            listed.lines().any(|line| line.contains(&format!("{host}.{NAME}")) && line.contains("ACME account")),
            "{host}: {listed}"
        );
    }

    steps.next("a renewal with one replica down");
    bed.kill_replica(1);
    clients.run("certbot", &format!("renew {certbot} --force-renewal --no-random-sleep-on-renew")).ok();
    clients.check(NAME, &format!("cb/live/{NAME}/fullchain.pem"));

    steps.next("revocation, and who hears of it");
    let chain = format!("cb/live/{NAME}/fullchain.pem");
    let other = format!("lego/certificates/lego.{NAME}.crt");
    let verify = |chain: &str| {
        bed.run(&format!("cert crl --out {}", bed.path("ca.crl").display())).ok();
        clients.run(
            "openssl",
            &format!("verify -crl_check -CRLfile ca.crl -CAfile trust/ca.pem -untrusted {chain} {chain}"),
        )
    };
    verify(&chain).ok();
    let revoke = format!("revoke {certbot} --non-interactive --no-delete-after-revoke --reason keycompromise");
    clients.run("certbot", &format!("{revoke} --cert-path {chain}")).ok();
    let is_revoked = |chain: &str| {
        eventually("a list with the certificate", || {
            let run = verify(chain);
            if run.err.contains("certificate revoked") { Ok(()) } else { Err(format!("{run:?}")) }
        });
    };
    is_revoked(&chain);
    verify(&other).ok();
    let renewal = clients.renewal_window(&chain);
    assert!(renewal.1 <= clients.renewal_window(&other).0, "a revoked certificate is to be renewed first: {renewal:?}");
    let lego = format!("--accept-tos --email a@example.org --domains lego.{NAME} --path lego revoke --keep");
    clients.run("lego", &format!("--server {} {lego}", clients.directory(2))).ok();
    is_revoked(&other);
    // With nothing but the certificate's own key.
    let own = format!("--config-dir no --work-dir no --logs-dir no --server {}", clients.directory(0));
    fs::copy(bed.path("tiny.pem"), bed.path("tiny-chain.pem")).unwrap();
    clients
        .run(
            "certbot",
            &format!(
                "revoke {own} --non-interactive --no-delete-after-revoke --cert-path tiny-chain.pem --key-path tiny.key"
            ),
        )
        .ok();
    is_revoked("tiny.pem");

    steps.next("names of others, and what is no name");
    for (name, why) in [
        ("bob.names.example", "bob.names.example. is not registered"),
        ("www.bob.names.example", "bob.names.example. is not registered"),
        ("names.example", "names.example. is a zone of this cluster"),
        ("example.org", "choose a name under names.example."),
        ("xn--a.alice.names.example", "xn--a starts with xn-- but is not valid Punycode"),
        ("a_b.alice.names.example", "letters, digits"),
        ("192.0.2.1", "the last label is numeric"),
    ] {
        let lego = format!("--accept-tos --email a@example.org --domains {name} --path lego --http --http.port :0");
        let refused = clients.run("lego", &format!("--server {} {lego} run", clients.directory(2)));
        assert!(refused.code != 0 && (refused.out.clone() + &refused.err).contains(why), "{name}: {refused:?}");
    }
    steps.next("end");
}

/// One name with the addresses of all replicas, behind which each request reaches another one.
#[test]
#[ignore = "long"]
fn clients_that_never_retry_a_bad_nonce_can_use_all_replicas_as_one_server() {
    let mut steps = Steps::new();
    let clients = Clients::start();
    let bed = &clients.bed;
    let port = bed.ports.base + 16;
    let _balancer = balancer(bed, port);
    let directory = format!("http://127.0.0.1:{port}/acme/directory");

    steps.next("certbot");
    let certbot = format!("--config-dir cb --work-dir cb --logs-dir cb --server {directory} --non-interactive");
    clients.run("certbot", &format!("register {certbot} --agree-tos -m alice@example.org")).ok();
    clients.allow_key("cb/accounts", "private_key.json");
    clients.run("certbot", &format!("certonly {certbot} --standalone -d {NAME}")).ok();
    clients.check(NAME, &format!("cb/live/{NAME}/fullchain.pem"));

    steps.next("acme-tiny");
    clients.run("openssl", "genrsa -out tiny-account.key 2048").ok();
    clients.allow_key(".", "tiny-account.key");
    let make = format!(
        "req -new -newkey rsa:2048 -nodes -keyout tiny.key -subj / -addext subjectAltName=DNS:tiny.{NAME} -out tiny.csr"
    );
    clients.run("openssl", &make).ok();
    let tiny = format!("--account-key tiny-account.key --csr tiny.csr --acme-dir . --directory-url {directory}");
    fs::write(bed.path("tiny.pem"), clients.run("acme-tiny", &tiny).ok()).unwrap();
    clients.check(&format!("tiny.{NAME}"), "tiny.pem");

    steps.next("uacme");
    clients.run("uacme", &format!("-c uacme -y -a {directory} new"));
    clients.run("cp", "-r uacme other").ok();
    let refused = clients.run("uacme", &format!("-v -c other -a {directory} issue other.{NAME}"));
    assert!(refused.err.contains("no challenge completed"), "it reads all three: {refused:?}");
    let uacme = format!("-v -c uacme -a {directory} issue uacme.{NAME}");
    clients.allow_key("uacme/private", "key.pem");
    clients.run("uacme", &uacme).ok();
    clients.check(&format!("uacme.{NAME}"), &format!("uacme/uacme.{NAME}/cert.pem"));

    steps.next("dehydrated");
    let dir = bed.path("dry");
    fs::create_dir(&dir).unwrap();
    let dir = dir.display();
    let config = format!("CA=\"{directory}\"\nBASEDIR={dir}\nWELLKNOWN={dir}\nCONTACT_EMAIL=a@example.org\n");
    fs::write(bed.path("dry/config"), config).unwrap();
    clients.run("dehydrated", "--config dry/config --register --accept-terms").ok();
    clients.allow_key("dry/accounts", "account_key.pem");
    clients.run("dehydrated", &format!("--config dry/config --cron --domain dry.{NAME}")).ok();
    clients.check(&format!("dry.{NAME}"), &format!("dry/certs/dry.{NAME}/fullchain.pem"));
    steps.next("end");
}

/// A stranger behind the same proxy used up everybody's share.
#[test]
#[ignore = "long"]
fn a_flooding_client_behind_a_proxy_does_not_block_other_clients() {
    let mut steps = Steps::new();
    let mut clients = Clients::start();
    clients.bed.stop();
    for replica in 0..clients.bed.count() {
        let file = format!("replica-{replica}/replica.toml");
        let config = clients.bed.text(&file);
        let exempt = "    \"127.0.0.0/8\",\n    \"::1/128\",\n]";
        let limited = config.replace(exempt, "]\nproxies = [\"127.0.0.1\"]");
        assert_ne!(config, limited);
        fs::write(clients.bed.path(&file), limited).unwrap();
    }
    clients.bed.start_again();
    let port = clients.bed.ports.base + 16;
    let _balancer = balancer(&clients.bed, port);

    steps.next("a flood");
    // Each request counts as 13, so each replica accepts about 400.
    fs::write(clients.bed.path("junk"), "x".repeat(50_000)).unwrap();
    let flood = format!(
        "--silent --noproxy * --interface 127.9.0.1 --output answer --write-out %{{http_code}}\\n --data @junk \
         http://127.0.0.1:{port}/acme/new-order?[1-800]"
    );
    let first = clients.run("curl", &flood).ok();
    assert!(first.starts_with("400\n"), "{first}");
    // The allowance refills during the flood, so some requests are still accepted after the first rejection.
    eventually("a flood that ends with a rejection", || match clients.run("curl", &flood).ok() {
        statuses if statuses.ends_with("429\n") => Ok(()),
        statuses => Err(statuses),
    });
    assert!(clients.bed.text("answer").contains("retry in"));

    steps.next("acme-tiny");
    clients.run("openssl", "genrsa -out tiny-account.key 2048").ok();
    clients.allow_key(".", "tiny-account.key");
    clients.run("openssl", &format!("req -new -newkey rsa:2048 -nodes -subj /CN={NAME} -out tiny.csr")).ok();
    let directory = format!("http://127.0.0.1:{port}/acme/directory");
    let tiny = format!("--account-key tiny-account.key --csr tiny.csr --acme-dir . --directory-url {directory}");
    fs::write(clients.bed.path("tiny.pem"), clients.run("acme-tiny", &tiny).ok()).unwrap();
    clients.check(NAME, "tiny.pem");
    steps.next("end");
}

#[test]
fn caddy_renews_with_one_of_four_hosts_down_and_one_byzantine() {
    let mut steps = Steps::new();
    let clients = Clients::start_for_two_faults();
    let (bed, port, web) = (&clients.bed, clients.bed.ports.base + 17, format!("web.{NAME}"));
    let _balancer = balancer(bed, port - 1);
    let config = format!(
        "{{\n admin off\n http_port {}\n https_port {port}\n storage file_system caddy\n renew_interval 8s\n}}\n{web} {{\n \
         bind 127.0.0.1\n tls {{\n  ca http://127.0.0.1:{}/acme/directory\n }}\n respond \"hello\"\n}}\n",
        port + 1,
        port - 1
    );
    fs::write(bed.path("Caddyfile"), config).unwrap();
    let config = clients.run("caddy", "adapt --config Caddyfile").ok();
    let mut config: Value = serde_json::from_str(&config).unwrap();
    // Of seven days: a certificate is renewed some seconds after it was issued.
    config["apps"]["tls"]["automation"]["policies"][0]["renewal_window_ratio"] = json!(0.99999);
    fs::write(bed.path("caddy.json"), config.to_string()).unwrap();
    let log = bed.path("caddy.log");
    let caddy = || {
        let mut command = Command::new("caddy");
        command.args(["run", "--config", "caddy.json"]).current_dir(bed.dir()).env("HOME", bed.dir());
        Process::start(command.stdout(Stdio::null()), &log)
    };

    steps.next("its account is not allowed to order yet");
    let first = caddy();
    eventually("a refusal in Caddy's log", || {
        let said = fs::read_to_string(&log).unwrap();
        if said.contains("no solvers available") { Ok(()) } else { Err(said) }
    });
    clients.allow_key("caddy/acme", "*.key");
    first.stop();

    steps.next("a certificate");
    let _caddy = caddy();
    let fetch = format!("--silent --cacert trust/ca.pem --resolve {web}:{port}:127.0.0.1 https://{web}:{port}/");
    let answers = || {
        let run = clients.run("curl", &fetch);
        if run.out == "hello" { Ok(()) } else { Err(format!("{run:?} {}", fs::read_to_string(&log).unwrap())) }
    };
    eventually("Caddy with a certificate", answers);

    steps.next("another one, with one host down");
    bed.kill_replica(1);
    let issued = || {
        let listed = bed.json(&format!("cert list {web}"), &[]);
        let listed = listed["certificates"].as_array().unwrap().clone();
        listed
            .iter()
            .map(|one| (one["position"].as_u64().unwrap(), one["serial"].as_str().unwrap().to_owned()))
            .collect()
    };
    let before: BTreeMap<u64, String> = issued();
    let last = *before.keys().next_back().unwrap();
    eventually("Caddy with a certificate from after that", || {
        let shown = clients.run("openssl", &format!("s_client -connect 127.0.0.1:{port} -servername {web}")).out;
        fs::write(bed.path("shown.pem"), shown).unwrap();
        let serial = clients.run("openssl", "x509 -noout -serial -in shown.pem").out;
        let serial = serial.trim().trim_start_matches("serial=");
        let position = issued().into_iter().find(|(_, other)| other == serial).map(|(position, _)| position);
        if position > Some(last) { Ok(()) } else { Err(fs::read_to_string(&log).unwrap()) }
    });
    answers().unwrap();
    steps.next("end");
}

#[test]
fn requests_are_read_or_refused() {
    corpus::replay("acme_request", 2_000, acme_input::acme_request);
}
