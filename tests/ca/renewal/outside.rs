//! The issuer under a root of OpenSSL or CFSSL, and certificates for addresses.

mod constraints;
mod products;
mod selection;

use std::fs;

use serde_json::{Value, json};

use super::serving::{agent, alternates, obtain};
use super::{FOUNDING_ROOT, NAME, Site, containing, succeeded};
use crate::ca::acme::client::{Client, Key, Response, text};
use crate::support::manual::Page;
use crate::support::process::Run;
use crate::support::successor::Successor;
use crate::support::testbed::{Testbed, copy_folder};
use crate::support::tls::{ACCEPTED, verdicts};
use crate::support::{Steps, eventually};
use crate::titles::prefixes::APEX;

const ROOT: &str = "root.pem";
const PREFIX: &str = "192.0.2.64/27";
const ADDRESS: &str = "192.0.2.70";

impl Site {
    fn shell(&self, script: &str) -> String {
        Run::of(self.command(std::process::Command::new("sh"), "-ec").arg(script)).ok()
    }

    fn make_openssl_root(&self, options: &str) {
        let usage = "-addext keyUsage=critical,keyCertSign,cRLSign";
        self.openssl(&format!(
            "req -x509 -newkey rsa:2048 -nodes -subj /CN=Old -days 3650 {usage} {options} -keyout root.key -out {ROOT}"
        ))
        .ok();
    }

    /// Runs the manual's command that starts with `prefix`.
    fn follow(&self, prefix: &str) -> Option<Value> {
        let command = Page::read("docs/operators/outside-root.md").command(prefix);
        match (command.strip_prefix("torrens proposal new "), command.strip_prefix("torrens ")) {
            (Some(change), _) => return Some(self.bed.pass(change.split(" --dir").next().unwrap(), &[])),
            (_, Some(words)) => self.bed.run(words).ok(),
            _ => self.shell(&command),
        };
        None
    }

    /// Has the root sign the current CSR as `issuer.pem`.
    fn certify(&self) {
        self.follow("torrens cert issuer-csr");
        self.follow("openssl x509");
    }

    fn fetch_new_csr(&self) {
        self.follow("torrens proposal new issuer-csr");
        self.follow("torrens cert issuer-csr");
    }

    /// Passes a proposal, and returns what its approvers saw.
    #[track_caller]
    fn pass_shown(&self, change: &str) -> String {
        let id = self.bed.propose(change, &[]);
        let shown = self.bed.run(&format!("proposal show {id}")).ok();
        for replica in [1, 2] {
            self.bed.as_operator(replica, &format!("approve {id} --yes"), &[]).ok();
        }
        self.bed.await_execution(0..4);
        shown
    }

    /// Checks the roots that `status` shows for certificates and for timestamps, and verifies a timestamp.
    #[track_caller]
    fn assert_served(&self, default: u32, (time_stamps, root): (u32, &str)) {
        eventually("the promised chains", || {
            let status: Value = serde_json::from_str(&self.bed.run("status --json").out).unwrap();
            let shown = &status["authorities"];
            let mut issuers = shown["issuers"].as_array().into_iter().flatten();
            let is_default = issuers.any(|it| it["status"] == "active" && it["default_root"] == default);
            if !is_default || shown["timestamp_root"] != time_stamps {
                return Err(shown.to_string());
            }
            let stamped = self.bed.run("notarise tls.csr");
            let advises_refresh = stamped.out.contains("torrens trust refresh");
            succeeded(stamped)?;
            let verified = self.openssl("ts -verify -data tls.csr -in tls.csr.tsr -CAfile bed/trust/ca.pem");
            if advises_refresh == (verified.code == 0) {
                return Err(format!("wrong advice on refreshing the roots: {verified:?}"));
            }
            succeeded(self.openssl(&format!("ts -verify -data tls.csr -in tls.csr.tsr -CAfile {root}")))
        });
    }

    fn install_chain(&self) {
        self.follow("torrens proposal new issuer-csr");
        self.certify();
        self.follow("torrens proposal new issuer-chain");
    }

    /// Issues certificates until one leads to `root`.
    #[track_caller]
    fn issue_under(&self, root: &str, file: &str) {
        eventually("a certificate under this root", || {
            succeeded(self.issue(NAME, file))?;
            succeeded(self.verify(file, root, ""))
        });
    }

    #[track_caller]
    fn assert_accepted(&self, root: &str, chain: &str, host: &str) {
        let [root, chain, key] = [root, chain, "tls.key"].map(|file| self.bed.folder.path().join(file));
        assert_eq!(verdicts(&root, &chain, &key, host), ACCEPTED);
    }

    fn leads_to(&self, chain: &Response, root: &str) -> bool {
        fs::write(self.bed.file("acme.pem"), &chain.text).unwrap();
        self.verify("acme.pem", root, "").code == 0
    }

    /// Adds a reverse zone in which Alice holds [`PREFIX`].
    fn add_prefix(&self) {
        fs::write(self.bed.file("reverse.zone"), format!("$ORIGIN 2.0.192.in-addr.arpa.\n{APEX}")).unwrap();
        fs::write(self.bed.file("policy.toml"), "[default]\ntitles = \"prefixes\"\n").unwrap();
        self.bed.pass("add-zone reverse.zone --policy policy.toml", &[]);
        eventually("a prefix", || succeeded(self.bed.run(&format!("title register {PREFIX} --key alice.key"))));
    }

    fn issue_for(&self, address: &str) -> Run {
        self.bed.run(&address_command(address))
    }
}

fn address_command(address: &str) -> String {
    format!("cert issue {PREFIX} --key alice.key --csr tls.csr --san {address} --out address.pem")
}

fn order_address(client: &Client, address: &str) -> Response {
    client.post(&client.url("newOrder"), &json!({ "identifiers": [{ "type": "ip", "value": address }] }).to_string())
}

#[test]
fn an_openssl_root_certifies_the_issuer_and_its_successor() {
    let mut steps = Steps::new();
    let site = Site::on(Testbed::start_with_https(&[]));
    let bed = &site.bed;
    site.make_openssl_root("");
    bed.run("cert issuer-csr --out issuer.csr").refused("proposal new issuer-csr");
    site.follow("torrens proposal new issuer-csr");
    site.certify();
    containing(site.openssl("req -noout -text -verify -in issuer.csr").ok(), "DNS:names.example").unwrap();

    steps.next("bad chains are refused with their cause");
    let ca = "basicConstraints=critical,CA:TRUE\nkeyUsage=critical,keyCertSign,cRLSign\n";
    let sign = |csr: &str, days: u16, extensions: &str| {
        fs::write(bed.file("bad.ext"), extensions).unwrap();
        site.openssl(&format!(
            "x509 -req -in {csr} -CA {ROOT} -CAkey root.key -days {days} -extfile bad.ext -out bad.pem"
        ))
        .ok();
    };
    site.openssl("req -new -key tls.key -subj /CN=Other -out other.csr").ok();
    for (csr, days, extensions, cause) in [
        ("other.csr", 900, ca.into(), "for another key"),
        ("issuer.csr", 900, "basicConstraints=CA:FALSE".into(), "not a CA certificate"),
        ("issuer.csr", 30, ca.into(), "expires at"),
        ("issuer.csr", 900, format!("{ca}extendedKeyUsage=clientAuth"), "serverAuth"),
        ("issuer.csr", 900, format!("{ca}nameConstraints=permitted;DNS:other.example"), "zone names.example"),
        ("issuer.csr", 900, format!("{ca}nameConstraints=permitted;DNS:names.example"), "--allow-unconstrained"),
        ("issuer.csr", 900, format!("{ca}nameConstraints=critical,permitted;RID:1.2.3"), "Go rejects"),
        ("issuer.csr", 900, ca.into(), "--allow-unconstrained"),
    ] {
        sign(csr, days, &extensions);
        bed.as_operator(0, "new issuer-chain bad.pem root.pem", &[]).refused(cause);
    }
    bed.as_operator(0, "new issuer-chain issuer.pem founding-root.pem", &[]).refused("the issuer's certificate first");
    let id = bed.propose("issuer-chain bad.pem root.pem --allow-unconstrained", &[]);
    containing(bed.run(&format!("proposal show {id}")).ok(), "NOT NAME-CONSTRAINED").unwrap();
    assert_eq!(bed.json("status", &[])["authorities"]["roots"].as_array().unwrap().len(), 1);

    steps.next("an alternate chain");
    let (_agent, client) = agent(&site);
    bed.pass("issuer-chain issuer.pem root.pem --alternate", &[]);
    let default = eventually("an alternate chain", || {
        let chain = obtain(&client);
        if alternates(&chain).is_empty() { Err(format!("{chain:?}")) } else { Ok(chain) }
    });
    assert!(site.leads_to(&default, FOUNDING_ROOT) && site.leads_to(&client.post(alternates(&default)[0], ""), ROOT));

    steps.next("the default chain");
    site.follow("torrens proposal new issuer-chain");
    site.issue_under(ROOT, "old.pem");
    site.assert_accepted(ROOT, "old.pem", NAME);
    eventually("the agent's chain", || site.leads_to(&obtain(&client), ROOT).then_some(()).ok_or_else(String::new));
    let (host, port) = ("cluster.names.example", bed.http(0));
    let fetch =
        format!("-sSf --noproxy * --cacert {ROOT} --resolve {host}:{port}:127.0.0.1 https://{host}:{port}/livez");
    eventually("a replica's chain", || succeeded(site.run("curl", &fetch)));

    steps.next("a rollover without the cluster's root");
    site.follow("torrens proposal new retire-root 0");
    bed.pass("retire-root 0 --compromised", &[]);
    eventually("a healthy cluster", || succeeded(bed.run("status")));
    bed.pass("roll-issuer", &[]);
    site.certify();
    containing(bed.run("status").out, "waiting for an outside chain").unwrap();
    site.follow("torrens proposal new issuer-chain");
    eventually("the new issuer's first CRL", || site.crl("ca-1.crl"));
    bed.pass("activate-issuer 1", &[]);
    site.issue_from_new_issuer("old.pem", "new.pem");
    site.assert_accepted(ROOT, "new.pem", NAME);
    bed.run("cert crl --out all.crl").ok();
    for chain in ["old.pem", "new.pem"] {
        site.verify(chain, ROOT, "-crl_check -CRLfile all.crl").ok();
    }
    bed.as_operator(0, "new retire-root 1", &[]).refused("root");
}

/// CFSSL has an intermediate here, computes its own key identifier and writes no name constraints.
#[test]
fn cfssl_certifies_the_issuer_through_an_intermediate() {
    let site = Site::start(&[]);
    site.issue(NAME, "earlier.pem").ok();
    let profile = |length| {
        let constraint = json!({ "is_ca": true, "max_path_len": length, "max_path_len_zero": length == 0 });
        json!({ "usages": ["cert sign", "crl sign"], "expiry": "43800h", "ca_constraint": constraint })
    };
    let config = json!({ "signing": { "default": profile(0), "profiles": { "intermediate": profile(1) } } });
    fs::write(site.bed.file("cfssl.json"), config.to_string()).unwrap();
    site.fetch_new_csr();
    site.shell(
        r#"echo '{"CN": "Root", "key": {"algo": "ecdsa", "size": 384}}' | cfssl genkey -initca - | cfssljson -bare root
        echo '{"CN": "Intermediate", "key": {"algo": "rsa", "size": 2048}}' | cfssl genkey - | cfssljson -bare middle
        cfssl sign -config cfssl.json -profile intermediate -ca root.pem -ca-key root-key.pem middle.csr | cfssljson -bare middle
        cfssl sign -config cfssl.json -ca middle.pem -ca-key middle-key.pem issuer.csr | cfssljson -bare issuer
        cat issuer.pem middle.pem root.pem > outside.pem"#,
    );
    site.bed.as_operator(0, "new issuer-chain outside.pem", &[]).refused("--allow-unconstrained");
    site.bed.pass("issuer-chain outside.pem --allow-unconstrained", &[]);
    site.issue_under(ROOT, "chain.pem");
    assert_eq!(site.text("chain.pem").matches("BEGIN CERTIFICATE").count(), 3);
    site.assert_accepted(ROOT, "chain.pem", NAME);
    // Both issuers have one subject, so a client may take either CRL.
    site.bed.run(&format!("cert revoke {NAME} --key alice.key --cert earlier.pem")).ok();
    eventually("the sibling's CRL", || containing(site.crl("ca-1.crl")?, &site.field("earlier.pem", "serial")));
    site.bed.run(&format!("cert revoke {NAME} --key alice.key --cert chain.pem")).ok();
    eventually("a CRL under the outside chain", || {
        succeeded(site.bed.run("cert crl --out all.crl"))?;
        containing(site.verify("chain.pem", ROOT, "-crl_check -CRLfile all.crl").err, "certificate revoked")
    });
}

#[test]
fn a_prefix_gets_certificates_only_for_its_enabled_addresses() {
    let site = Site::start(&[]);
    let bed = &site.bed;
    site.add_prefix();
    site.issue_for(ADDRESS).refused("certified-addresses");
    bed.as_operator(0, "new certified-addresses 198.51.100.0/24", &[]).refused("198.51.100.0/24");
    bed.pass("certified-addresses 192.0.2.64/28", &[]);
    site.issue_for(ADDRESS).refused("name constraints");
    site.make_openssl_root("");
    site.install_chain();
    eventually("a certificate for an address", || succeeded(site.issue_for(ADDRESS)));
    site.assert_accepted(ROOT, "address.pem", ADDRESS);
    site.bed.run(&format!("cert issue {ADDRESS} --key alice.key --csr tls.csr --out single.pem")).ok();
    site.assert_accepted(ROOT, "single.pem", ADDRESS);
    site.issue_for("192.0.2.90").refused("certified-addresses");
    site.issue_for("192.0.2.10").wrong(PREFIX);
    containing(bed.run(&format!("cert list {PREFIX}")).ok(), ADDRESS).unwrap();
    eventually("the web page's list", || {
        site.download("v1/lookup/70.2.0.192.in-addr.arpa/certificates", "list")?;
        containing(site.text("list"), ADDRESS)
    });

    let (_agent, through_agent) = agent(&site);
    let mut direct = Client::new(&site.directory(), None);
    direct.register("{}").ok();
    assert_eq!(order_address(&direct, ADDRESS).json["status"], "pending");
    bed.run(&format!("title allow-acme {PREFIX} --key alice.key --account {}", direct.account)).ok();
    bed.await_execution(0..4);
    for client in [&through_agent, &direct] {
        let order = order_address(client, ADDRESS);
        assert_eq!(order.json["identifiers"], json!([{ "type": "ip", "value": ADDRESS }]), "{order:?}");
        let other = client.post(text(&order.json["finalize"]), &Key::generate().csr("192.0.2.71", "-sha256"));
        assert!(other.status >= 400, "{other:?}");
        let done = client.finalize(&order_address(client, ADDRESS), &Key::generate().csr(ADDRESS, "-sha256"));
        assert!(site.leads_to(&client.post(text(&done["certificate"]), ""), ROOT));
        site.verify("acme.pem", ROOT, &format!("-verify_ip {ADDRESS}")).ok();
    }
    assert!(order_address(&direct, "192.0.2.10").status >= 400);
}

#[test]
fn a_constrained_root_renews_the_chain_although_it_cannot_cover_an_added_zone() {
    let site = Site::start(&[]);
    let constraint = "-addext nameConstraints=critical,permitted;DNS:.names.example";
    site.make_openssl_root(constraint);
    site.install_chain();
    let id = site.bed.propose("retire-root 0", &[]);
    let shown = site.bed.run(&format!("proposal show {id}")).ok();
    assert!(!shown.contains("no longer get certificates"), "{shown}");
    fs::write(site.bed.file("added.zone"), format!("$ORIGIN added.example.\n{APEX}")).unwrap();
    site.bed.pass("add-zone added.zone", &[]);
    eventually("the added zone", || succeeded(site.bed.run("title register alice.added.example --key alice.key")));
    site.fetch_new_csr();
    let sign =
        format!("x509 -req -in issuer.csr -CA {ROOT} -CAkey root.key -copy_extensions copy -days 365 -out issuer.pem");
    fs::write(site.bed.file("name.ext"), "subjectAltName=DNS:ca.example.org").unwrap();
    site.openssl(&format!("{sign} -extfile name.ext")).ok();
    site.bed.as_operator(0, "new issuer-chain issuer.pem root.pem", &[]).refused("alternative name");

    // The shorter chain replaces the first one.
    site.openssl(&sign).ok();
    let id = site.bed.propose("issuer-chain issuer.pem root.pem", &[]);
    containing(site.bed.run(&format!("proposal show {id}")).ok(), "not permit all names in the zone added.example")
        .unwrap();
    site.follow("torrens proposal new issuer-chain");
    eventually("the second chain", || {
        succeeded(site.issue(NAME, "chain.pem"))?;
        containing(site.text("chain.pem"), &site.text("issuer.pem"))
    });
    site.assert_accepted(ROOT, "chain.pem", NAME);
    site.issue("alice.added.example", "refused.pem").refused("not-issued");
}

#[test]
fn a_chain_that_starts_just_after_consensus_time_is_used_at_once() {
    let site = Site::start(&[]);
    site.make_openssl_root("");
    site.fetch_new_csr();
    let config = "[ca]\ndefault_ca = own\n[own]\ndatabase = index\nnew_certs_dir = .\nrand_serial = yes\n\
                  default_md = sha256\ncopy_extensions = copy\npolicy = any\n[any]\ncommonName = optional\n";
    fs::write(site.bed.file("ca.cnf"), config).unwrap();
    site.shell(&format!(
        "touch index; openssl ca -config ca.cnf -batch -notext -preserveDN -cert {ROOT} -keyfile root.key -days 365 \
         -startdate $(date -u -d '45 seconds' +%y%m%d%H%M%SZ) -in issuer.csr -out issuer.pem"
    ));
    site.follow("torrens proposal new issuer-chain");
    eventually("the outside chain", || {
        site.issue(NAME, "chain.pem").ok();
        containing(site.text("chain.pem"), &site.text("issuer.pem"))
    });
}

#[test]
#[ignore = "long"]
fn a_new_root_permits_addresses_and_signs_a_longer_crl() {
    let site = Site::start(&[]);
    site.add_prefix();
    site.bed.pass("certified-addresses 192.0.2.0/24", &[]);
    site.bed.pass("root-crl-lifetime --days 1825", &[]);
    site.add_root();
    site.sign("cross", "new", [0, 1, 2]);
    eventually("a certificate for an address", || succeeded(site.issue_for(ADDRESS)));
    site.assert_accepted("new-root/root.pem", "address.pem", ADDRESS);
    let crl = eventually("the new root's CRL", || site.crl("ca-root-1.crl"));
    let year = |field: &str| {
        let line = crl.lines().find(|line| line.contains(field)).unwrap();
        line.split_whitespace().nth_back(1).unwrap().parse::<u32>().unwrap()
    };
    assert!((4..=5).contains(&(year("Next Update") - year("Last Update"))), "{crl}");
}

#[test]
#[ignore = "long"]
fn prefixes_and_the_outside_chain_survive_an_epoch_change_a_restore_and_a_successor() {
    let mut steps = Steps::new();
    let site = Site::start(&[]);
    let bed = &site.bed;
    site.add_prefix();
    site.make_openssl_root("");
    bed.pass("certified-addresses 192.0.2.0/24", &[]);
    site.install_chain();
    site.follow("torrens proposal new retire-root 0");
    bed.pass("retire-root 0 --compromised", &[]);
    let works = |host: &str| {
        bed.run_with(&format!("title set {PREFIX} --key alice.key"), &[&format!("{ADDRESS} PTR {host}")]).ok();
        bed.await_records(1, "70.2.0.192.in-addr.arpa", "PTR", &[host]);
        bed.run("title register 192.0.2.64/26 --key alice.key").refused("prefix-overlap");
        eventually("a certificate for an address", || succeeded(site.issue_for(ADDRESS)));
        site.assert_accepted(ROOT, "address.pem", ADDRESS);
    };

    steps.next("an epoch change");
    bed.pass("refresh", &[]);
    bed.await_epoch(1, &[0, 1, 2, 3]);
    works("epoch.example.");

    steps.next("a restored replica completes the quorum");
    eventually("a backup", || succeeded(bed.run_local("backup --dir bed/replica-1 --out backup")));
    works("backup.example.");
    bed.kill_replica(1);
    fs::remove_dir_all(bed.path("replica-1")).unwrap();
    copy_folder(bed.file("backup").as_ref(), &bed.path("replica-1"));
    let _restored = bed.start_replica(1);
    works("restored.example.");
    bed.await_epoch(1, &[1]);
    bed.kill_replica(3);
    works("quorum.example.");

    steps.next("a successor");
    bed.run(&format!("title prove {PREFIX} --out receipt")).ok();
    let successor = Successor::found(bed, "receipt");
    containing(successor.run(&format!("title show {PREFIX}")), "quorum.example.").unwrap();
    successor.run("title register 192.0.2.96/27 --key alice.key");
    successor.pass("issuer-csr");
    successor.run("cert issuer-csr --out issuer.csr");
    site.follow("openssl x509");
    successor.pass("issuer-chain issuer.pem root.pem");
    successor.run(&address_command("192.0.2.71"));
    site.assert_accepted(ROOT, "address.pem", "192.0.2.71");
}
