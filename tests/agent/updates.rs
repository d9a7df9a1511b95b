//! `torrens agent`: tools that know nothing of this network change an owner's records, as they are.

use std::fs;
use std::net::Ipv4Addr;
use std::process::{Command, Stdio};

use torrens::committee::Committee;
use torrens::node::ceremony::{Deal, Primes};
use torrens::signing::policy::Policy;
use torrens::zone::master::parse_zone;

use crate::support::dns::{DigReply, dig};
use crate::support::hosts::Hosts;
use crate::support::nsupdate;
use crate::support::owner::{NAME, Owner};
use crate::support::pebble::pebble;
use crate::support::process::{Process, Run, signal};
use crate::support::testbed::Testbed;
use crate::support::update_input;
use crate::support::{corpus, eventually};

#[test]
fn stock_clients_of_rfc_2136_change_an_owners_records() {
    let owner = Owner::start(&["--misbehave", "0"], &["--name", NAME]);
    let is_refused = |run: Run, code: &str| {
        assert!(run.code != 0 && (run.out.clone() + &run.err).contains(code), "{code}: {run:?}");
    };

    // Without a zone, nsupdate looks for the SOA record.
    let take = format!("prereq nxdomain www.{NAME}\nupdate add www.{NAME} 300 A 192.0.2.7");
    owner.update("nsupdate", "", &take).ok();
    assert_eq!(owner.records(), [format!("www.{NAME}. 300 IN A 192.0.2.7")]);
    assert_eq!(owner.dig(&format!("+short www.{NAME}")), "192.0.2.7\n");
    is_refused(owner.update("nsupdate", "", &take), "YXDOMAIN");
    is_refused(owner.update("nsupdate", "-v", &format!("prereq yxrrset www.{NAME} TXT\n{take}")), "NXRRSET");
    is_refused(owner.update("nsupdate", "", "update add www.names.example 300 A 192.0.2.7"), "REFUSED");
    is_refused(owner.update("nsupdate", "", "update add bob.names.example 300 A 192.0.2.7"), "REFUSED");
    is_refused(owner.update("nsupdate", "", "zone example.org\nupdate add www.example.org 300 A 192.0.2.7"), "NOTAUTH");
    let strange = "-y hmac-sha256:torrens-agent:MDEyMzQ1Njc4OWFiY2RlZg==";
    is_refused(owner.update_with("nsupdate", strange, &format!("zone names.example\n{take}")), "NOTAUTH");
    is_refused(owner.update_with("nsupdate", "", &format!("zone names.example\n{take}")), "REFUSED");

    // The name as a zone of its own; and two updates at a time, neither of which gets lost.
    let zone = format!("zone {NAME}.\norigin {NAME}.");
    owner.update("knsupdate", "", &format!("{zone}\ndel www A\nadd @ 60 MX 10 mail\nadd @ 60 MX 20 mail2")).ok();
    std::thread::scope(|scope| {
        for text in ["one", "two"] {
            let lines = format!("zone names.example\nupdate add _acme-challenge.{NAME} 60 TXT {text}");
            let owner = &owner;
            scope.spawn(move || owner.update("nsupdate", "-v", &lines).ok());
        }
    });
    let expected = [
        format!("{NAME}. 60 IN MX 10 mail.{NAME}."),
        format!("{NAME}. 60 IN MX 20 mail2.{NAME}."),
        format!("_acme-challenge.{NAME}. 60 IN TXT \"one\""),
        format!("_acme-challenge.{NAME}. 60 IN TXT \"two\""),
    ];
    assert_eq!(owner.records(), expected);

    // Tools that compare first transfer the zone, whichever they take for it.
    let key = owner.file("nsupdate.key");
    for zone in [NAME, "names.example"] {
        let transferred = owner.dig(&format!("-k {key} +noall +answer {zone} AXFR"));
        let squeezed: Vec<String> =
            transferred.lines().map(|line| line.split_whitespace().collect::<Vec<_>>().join(" ")).collect();
        let is_there = |line: &String| squeezed.contains(line);
        assert!(expected.iter().all(is_there), "{transferred}");
        assert!(
            squeezed[0].starts_with(&format!("{zone}. ")) && Some(&squeezed[0]) == squeezed.last(),
            "{transferred}"
        );
        assert!(squeezed[0].contains(" IN SOA "), "{transferred}");
    }
    assert!(owner.dig(&format!("{NAME} AXFR")).contains("Transfer failed"));
}

/// nsupdate sends the same datagram every three seconds until it hears something.
#[test]
fn a_datagram_that_is_sent_again_is_one_update() {
    let owner = Owner::start(&[], &[]);
    let lines = format!("zone names.example\nupdate add {NAME} 60 TXT once");
    let datagram = nsupdate::datagram(owner.bed.folder.path(), &owner.file("nsupdate.key"), &lines);
    let tool = nsupdate::socket();

    let answer = || {
        let mut answer = vec![0; 4096];
        let length = tool.recv(&mut answer).unwrap();
        answer.truncate(length);
        answer
    };
    (0..3).for_each(|_| _ = tool.send_to(&datagram, (Ipv4Addr::LOCALHOST, owner.port)).unwrap());
    let first = answer();
    assert_eq!((&first[..2], first[3] & 0xf), (&datagram[..2], 0));
    tool.send_to(&datagram, (Ipv4Addr::LOCALHOST, owner.port)).unwrap();
    assert_eq!(answer(), first, "an answer that got lost is sent again");
    // The owner removes it; whoever has recorded the datagram does not bring it back.
    owner.bed.run(&format!("title set {NAME} --key alice.key --delete @ TXT")).ok();
    tool.send_to(&datagram, (Ipv4Addr::LOCALHOST, owner.port)).unwrap();
    assert_eq!(answer(), first);
    assert_eq!(owner.records(), [""; 0]);
    let sequence = owner.bed.json(&format!("title show {NAME}"), &[])["title"]["sequence"].as_u64();
    assert_eq!(sequence, Some(2), "registered, set, deleted");
}

/// Stock clients, a stock authority, and a name of ours: no code of ours but the agent is in it.
#[test]
fn certbot_and_lego_get_certificates_from_a_public_ca_through_the_agent() {
    let owner = Owner::start(&[], &[]);
    let bed = &owner.bed;
    let authority = bed.ports.base + 17;
    let _pebble = pebble(bed, authority);
    let trusted = bed.path("pebble.pem");
    let server = format!("--server https://localhost:{authority}/dir");

    let certbot = format!("--config-dir cb --work-dir cb --logs-dir cb {server} --non-interactive");
    eventually("an account with Pebble", || {
        let mut register = owner.tool("certbot", &format!("register {certbot} --agree-tos -m alice@example.org"));
        let run = Run::of(register.env("REQUESTS_CA_BUNDLE", &trusted));
        if run.code == 0 { Ok(()) } else { Err(format!("{run:?}")) }
    });
    // Both names have their record at the same place.
    let plugin = format!(
        "--dns-rfc2136 --dns-rfc2136-credentials {} --dns-rfc2136-propagation-seconds 0 -d {NAME} -d *.{NAME}",
        owner.file("certbot.ini")
    );
    let mut issue = owner.tool("certbot", &format!("certonly {certbot} {plugin}"));
    Run::of(issue.env("REQUESTS_CA_BUNDLE", &trusted)).ok();
    let chain = fs::read_to_string(bed.file(&format!("cb/live/{NAME}/fullchain.pem"))).unwrap();
    assert!(chain.contains("BEGIN CERTIFICATE"));

    let lego = format!(
        "{server} --accept-tos --email alice@example.org --dns rfc2136 --dns.disable-cp --dns.resolvers 127.0.0.1:{} \
         --domains www.{NAME} --path lego run",
        owner.port
    );
    let mut lego = owner.tool("lego", &lego);
    let variables = fs::read_to_string(owner.file("lego.env")).unwrap();
    lego.envs(variables.lines().filter_map(|line| line.split_once('='))).env("LEGO_CA_CERTIFICATES", &trusted);
    Run::of(&mut lego).ok();
    let chain = fs::read_to_string(bed.file(&format!("lego/certificates/www.{NAME}.crt"))).unwrap();
    assert!(chain.contains("BEGIN CERTIFICATE"));
    assert_eq!(owner.records(), [""; 0], "clients take their records away again");
}

#[test]
fn the_update_corpus_and_its_mutations_cause_no_panic() {
    corpus::replay("update_message", 2_000, update_input::update_message);
}

/// What is stolen with such a server is its challenges.
#[test]
fn a_server_needs_no_more_than_a_key_for_its_challenges() {
    let bed = Testbed::start(&[]);
    bed.key("alice");
    let server = bed.key("server");
    bed.run(&format!("title register {NAME} --key alice.key")).ok();
    bed.run(&format!("title protect {NAME} --key alice.key --delegate {server}=_acme-challenge:TXT")).ok();
    let server = Owner::with_key(bed, "server.key", &["--name", NAME]);
    server.update("nsupdate", "", &format!("update add _acme-challenge.{NAME} 60 TXT x")).ok();
    assert_eq!(server.records(), [format!("_acme-challenge.{NAME}. 60 IN TXT \"x\"")]);
    let run = server.update("nsupdate", "", &format!("update add www.{NAME} 60 A 192.0.2.66"));
    assert!(run.code != 0 && run.err.contains("REFUSED"), "{run:?}");
}

/// `knsupdate` sends this update as one datagram of over 4,096 bytes, and `dig` verifies the TSIG of each message.
#[test]
fn a_large_update_is_transferred_in_several_signed_messages() {
    let owner = Owner::start(&[], &[]);
    let text = "a".repeat(200);
    let records: Vec<String> = (0..80).map(|n| format!("add h{}.{NAME}. 60 TXT {n}{text}", n % 2)).collect();
    owner.update("knsupdate", "", &format!("zone {NAME}.\n{}", records.join("\n"))).ok();
    let transfer = owner.dig(&format!("-k {} {NAME} AXFR", owner.file("nsupdate.key")));
    assert_eq!(transfer.matches(&text).count(), 80, "{transfer}");
    assert!(transfer.matches("hmac-sha256").count() > 1, "{transfer}");
    assert!(!transfer.contains("verify") && !transfer.contains("WARNING"), "{transfer}");
}

/// Runs each command at the same time.
fn run_all(commands: impl IntoIterator<Item = Command>) -> Vec<Run> {
    std::thread::scope(|scope| {
        let threads: Vec<_> = commands.into_iter().map(|mut it| scope.spawn(move || Run::of(&mut it))).collect();
        threads.into_iter().map(|thread| thread.join().unwrap()).collect()
    })
}

/// Options that make nsupdate wait for a cluster on a busy machine.
const PATIENT: &str = "-u 3 -r 20";

/// The cluster runs on one host, and the agent with 32 clients on another, so that the replicas' rate limits apply.
#[test]
fn concurrent_updates_from_one_remote_address_are_merged_and_keep_their_results() {
    const TORRENS: &str = env!("CARGO_BIN_EXE_torrens");
    const SERVER: usize = 0;
    const CLIENT: usize = 1;
    let folder = tempfile::tempdir().unwrap();
    let Some(hosts) = Hosts::isolated(2, folder.path()) else { return };
    let text = "$ORIGIN names.example.\n@ 60 SOA ns.example. admin.example. 1 3600 600 86400 60\n@ 60 NS ns.example.\n";
    let zones = vec![(parse_zone(text, "zone", None, &mut |_| Err(String::new())).unwrap(), Policy::default())];
    let (directory, committee) = (hosts.folder(SERVER), Committee::new(4).unwrap());
    Deal { directory, committee, zones, port_base: 5300, primes: Primes::Fixture }.run(&|_| {}).unwrap();
    let publish = |file: &str, host: usize| {
        let text = fs::read_to_string(hosts.folder(SERVER).join(file)).unwrap();
        // The operators' signatures would not cover the new addresses.
        let text = text.split("[[signature]]").next().unwrap();
        fs::write(hosts.folder(host).join(file), text.replace("127.0.0.1", &hosts.address(SERVER))).unwrap();
    };
    let command = |host: usize, program: &str, words: &str| {
        let mut command = hosts.command(host, program);
        command.args(words.split(' ')).env("XDG_STATE_HOME", hosts.folder(host)).env("TORRENS_CLUSTER", "cluster.toml");
        command
    };
    let start = |host: usize, words: &str, log: &str| {
        Process::start(command(host, TORRENS, words).stdout(Stdio::null()), &folder.path().join(log))
    };
    publish("cluster.toml", CLIENT);
    let _replicas = [0, 1, 2, 3].map(|id| {
        publish(&format!("replica-{id}/replica.toml"), SERVER);
        start(SERVER, &format!("replica --dir replica-{id}"), &format!("{id}.log"))
    });
    let run = |program: &str, words: &str| Run::of(&mut command(CLIENT, program, words));
    let prints = |words: &str, expected: &str| {
        eventually(words, || {
            let run = run("dig", words);
            if run.out.contains(expected) { Ok(()) } else { Err(format!("{run:?}")) }
        });
    };
    run(TORRENS, "key generate --out alice.key").ok();
    prints("@192.0.2.1 -p 5300 +short names.example SOA", "admin.example.");
    run(TORRENS, &format!("title register {NAME} --key alice.key")).ok();
    let _agent = start(CLIENT, "agent --key alice.key", "agent.log");
    prints("@127.0.0.1 -p 5310 +short names.example SOA", "admin.example.");

    // Each client adds a chain of ten hosts. Midway it tries to take a lock that only one can get, and makes a mistake.
    let clients = (0..32).map(|client| {
        let mut script = format!("server 127.0.0.1 5310\nzone {NAME}\n");
        for host in 0..10 {
            if host > 0 {
                script += &format!("prereq yxrrset h{}.c{client}.{NAME} A\n", host - 1);
            }
            script += &format!("update add h{host}.c{client}.{NAME} 60 A 192.0.2.{host}\nsend\n");
            if host == 4 {
                script += &format!("prereq nxdomain lock.{NAME}\nupdate add lock.{NAME} 60 TXT {client}\nsend\n");
                script +=
                    &format!("update add c{client}.{NAME} 60 TXT x\nupdate add *.{NAME} 60 DNAME a.example.\nsend\n");
            }
        }
        fs::write(hosts.folder(CLIENT).join(format!("script-{client}")), script).unwrap();
        command(CLIENT, "nsupdate", &format!("{PATIENT} -k torrens/agent/nsupdate.key script-{client}"))
    });
    let errors: String = run_all(clients).into_iter().map(|run| run.err).collect();
    let count = |rcode: &str| errors.matches(&format!("update failed: {rcode}")).count();
    assert_eq!((count("YXDOMAIN"), count("REFUSED"), count("")), (31, 32, 63), "{errors}");

    let title: serde_json::Value =
        serde_json::from_str(&run(TORRENS, &format!("title show {NAME} --json")).ok()).unwrap();
    assert_eq!(title["title"]["records"].as_array().unwrap().len(), 321);
    assert!(title["title"]["sequence"].as_u64().unwrap() < 80, "{}", title["title"]["sequence"]);
    assert_eq!(run("dig", &format!("@127.0.0.1 -p 5310 +short +time=30 h9.c31.{NAME}")).ok(), "192.0.2.9\n");
    prints(&format!("@192.0.2.1 -p 5300 +short h9.c31.{NAME}"), "192.0.2.9");
}

/// Resumes a stopped process when dropped.
struct Stopped(u32);

impl Drop for Stopped {
    fn drop(&mut self) {
        signal(self.0, "CONT");
    }
}

/// Each replica hangs in turn, so one of them is the title's proposer.
#[test]
fn updates_and_queries_work_while_a_replica_hangs_or_is_dead() {
    let owner = Owner::start(&[], &[]);
    let check = |round: u16, down: u16| {
        std::thread::scope(|scope| {
            for host in ["a", "b", "c", "_acme-challenge"] {
                let (owner, name) = (&owner, format!("{host}.r{round}.{NAME}"));
                scope.spawn(move || {
                    owner.update("nsupdate", PATIENT, &format!("zone {NAME}\nupdate add {name} 60 TXT x")).ok();
                    assert_eq!(dig(owner.port, &format!("{name} TXT")).data("TXT"), ["\"x\""]);
                });
            }
        });
        let challenge = format!("_acme-challenge.r{round}.{NAME} TXT");
        let serves = |id: &u16| *id != down && !dig(owner.bed.dns(*id), &challenge).answers.is_empty();
        assert!((0..4).filter(serves).count() >= 2, "f + 1 replicas serve a challenge when it is confirmed");
    };
    for replica in 0..4 {
        let stopped = Stopped(owner.bed.pid(replica));
        signal(stopped.0, "STOP");
        check(replica, replica);
    }
    owner.bed.kill_replica(0);
    check(4, 0);
}

#[test]
fn the_agent_signs_with_several_owner_keys_or_the_matching_delegated_keys() {
    let bed = Testbed::start(&[]);
    let [alice, bob, web, mail] = ["alice", "bob", "web", "mail"].map(|name| bed.key(name));
    bed.run(&format!("title register {NAME} --key alice.key")).ok();
    let protection = format!("--owner {alice} --owner {bob} --needed 2 --delegate {web}=www --delegate {mail}=mail");
    bed.run(&format!("title protect {NAME} --key alice.key --key bob.key {protection}")).ok();
    let add = |hosts: &[&str]| -> String {
        hosts.iter().map(|host| format!("update add {host}.{NAME} 60 A 192.0.2.1\n")).collect::<String>().trim().into()
    };

    let delegates = Owner::with_key(bed, "alice.key", &["--key", "web.key", "--key", "mail.key"]);
    delegates.update("nsupdate", PATIENT, &add(&["mail"])).ok();
    delegates.update("nsupdate", PATIENT, &add(&["a.mail", "a.www"])).ok();
    let run = delegates.update("nsupdate", PATIENT, &add(&["www", "other"]));
    assert!(run.err.contains("REFUSED"), "{run:?}");
    assert_eq!(delegates.records().len(), 3);

    let owners = Owner::with_key(delegates.bed, "alice.key", &["--key", "bob.key"]);
    owners.update("nsupdate", PATIENT, &add(&["www", "other"])).ok();
    assert_eq!(owners.records().len(), 5);
}

#[test]
fn every_record_type_that_title_set_accepts_can_be_added_and_deleted() {
    let owner = Owner::start(&[], &[]);
    let lines = include_str!("../../zones/types.example.zone").lines();
    // `title set` also rejects the name in this PTR record.
    let lines: Vec<&str> = lines.filter(|line| line.starts_with(char::is_lowercase) && !line.contains("\\@")).collect();
    let records: Vec<String> = lines.iter().map(|line| line.replacen(' ', &format!(".{NAME}. 300 "), 1)).collect();
    owner
        .bed
        .run_with(&format!("title set {NAME} --key alice.key"), &Vec::from_iter(records.iter().map(String::as_str)))
        .ok();
    let expected = owner.records();
    assert_eq!(expected.len(), records.len());

    // The generic format (RFC 3597) covers types that this nsupdate does not know.
    let transfer =
        owner.dig(&format!("-k {} +noall +answer +unknownformat +nosplit {NAME} AXFR", owner.file("nsupdate.key")));
    let transferred: Vec<&str> = transfer.lines().filter(|line| line.contains(&format!(".{NAME}."))).collect();
    for (verb, after) in [("delete", &[][..]), ("add", &expected)] {
        let changes: Vec<String> = transferred.iter().map(|record| format!("update {verb} {record}")).collect();
        owner.update("nsupdate", "-v", &format!("check-names no\nzone {NAME}\n{}", changes.join("\n"))).ok();
        assert_eq!(owner.records(), after);
    }
}

#[test]
fn queries_to_the_agent_get_the_same_answers_as_from_a_replica() {
    let owner = Owner::start(&[], &[]);
    let records = [
        "a.deep.empty A 192.0.2.1",
        "*.wild TXT star",
        "host.lab.wild A 192.0.2.2",
        "alias CNAME x.moved",
        "moved DNAME wild",
        "other CNAME ns1.names.example.",
        "sub NS ns.sub",
        "ns.sub A 192.0.2.3",
    ];
    owner.bed.run_with(&format!("title set {NAME} --key alice.key"), &records).ok();
    for (name, rtype, status) in [
        ("a.deep.empty", "A", "NOERROR"),
        ("a.deep.empty", "TXT", "NOERROR"),
        ("empty", "A", "NOERROR"),
        ("b.deep.empty", "A", "NXDOMAIN"),
        ("x.y.wild", "TXT", "NOERROR"),
        ("x.lab.wild", "TXT", "NXDOMAIN"),
        ("alias", "TXT", "NOERROR"),
        ("other", "A", "NOERROR"),
        ("www.sub", "A", "NOERROR"),
        ("zzz", "A", "NXDOMAIN"),
    ] {
        let ask = |port: u16| {
            let DigReply { status, flags, answers, authorities } =
                dig(port, &format!("+norecurse {name}.{NAME} {rtype}"));
            // The serial may differ.
            let authorities = authorities.iter().map(|line| line.split(" SOA ").next().unwrap().to_owned());
            (status, flags, answers, Vec::from_iter(authorities))
        };
        let answer = ask(owner.port);
        assert_eq!(answer.0, status, "{name}");
        eventually(name, || Some(ask(owner.bed.dns(0))).filter(|it| *it == answer).ok_or(format!("{answer:?}")));
    }
    assert!(owner.dig(&format!("+noall +additional www.sub.{NAME}")).contains("192.0.2.3"));
}

const TERRAFORM_CONFIGURATION: &str = r#"
terraform {
  required_providers { dns = { source = "providers.example/local/dns" } }
}
variable "port" {}
variable "secret" {}
variable "address" {}
variable "timeout" { default = "60s" }
locals { zone = "alice.names.example." }

provider "dns" {
  update {
    server        = "127.0.0.1"
    port          = var.port
    key_name      = "torrens-agent."
    key_algorithm = "hmac-sha256"
    key_secret    = var.secret
    timeout       = var.timeout
  }
}
resource "dns_a_record_set" "host" {
  count     = 18
  zone      = local.zone
  name      = "h${count.index}"
  addresses = [var.address, "192.0.2.${100 + count.index}"]
}
resource "dns_cname_record" "www" {
  zone  = local.zone
  name  = "www"
  cname = "h0.${local.zone}"
}
resource "dns_txt_record_set" "apex" {
  zone = local.zone
  txt  = ["v=spf1 -all"]
}
resource "dns_ns_record_set" "sub" {
  zone        = local.zone
  name        = "sub"
  nameservers = ["ns.example."]
}
"#;

/// Debian packages neither program; conda-forge has `opentofu` and `terraform-provider-dns`. Set `TF_VAR_timeout=2s` to
/// use the provider's default timeout.
#[test]
#[ignore = "needs TERRAFORM and TERRAFORM_PROVIDER_DNS, the paths of terraform or tofu and of the provider"]
fn terraform_creates_changes_and_destroys_record_sets() {
    let [program, provider] = ["TERRAFORM", "TERRAFORM_PROVIDER_DNS"].map(|name| std::env::var(name).expect(name));
    let owner = Owner::start(&[], &[]);
    let arch = if cfg!(target_arch = "aarch64") { "arm64" } else { "amd64" };
    let plugins = owner.bed.file(&format!("plugins/providers.example/local/dns/1.0.0/linux_{arch}"));
    fs::create_dir_all(&plugins).unwrap();
    fs::copy(provider, format!("{plugins}/terraform-provider-dns_v1.0.0")).unwrap();
    fs::write(owner.bed.file("main.tf"), TERRAFORM_CONFIGURATION).unwrap();
    let key = fs::read_to_string(owner.file("tsig.key")).unwrap();
    let run = |words: &str, address: &str| {
        let mut command = owner.tool(&program, words);
        command.env("CHECKPOINT_DISABLE", "1").env("TF_VAR_port", owner.port.to_string());
        Run::of(command.env("TF_VAR_secret", key.trim().rsplit(':').next().unwrap()).env("TF_VAR_address", address))
            .ok();
    };
    run("init -plugin-dir=plugins", "");
    for address in ["192.0.2.1", "192.0.2.2"] {
        run("apply -auto-approve", address);
        let records = owner.records();
        assert_eq!((records.len(), records.iter().filter(|it| it.ends_with(address)).count()), (39, 18));
        // Exits with 2 if what it reads back differs from the configuration.
        run("plan -detailed-exitcode", address);
    }
    // An import finds the zone by SOA queries. With another zone, the plan would replace the records.
    for (resource, host) in [
        ("dns_a_record_set.host[0]", "h0."),
        ("dns_cname_record.www", "www."),
        ("dns_txt_record_set.apex", ""),
        ("dns_ns_record_set.sub", "sub."),
    ] {
        run(&format!("state rm {resource}"), "192.0.2.2");
        run(&format!("import {resource} {host}{NAME}."), "192.0.2.2");
    }
    run("plan -detailed-exitcode", "192.0.2.2");
    run("destroy -auto-approve", "192.0.2.2");
    assert_eq!(owner.records(), [""; 0]);
}
