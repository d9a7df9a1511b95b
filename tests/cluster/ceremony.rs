//! Operators who do not trust each other start a network: each its own process with its own directory, from `operator
//! new` on.

use std::fs::{self, File};
use std::path::PathBuf;
use std::process::Command;

use tempfile::TempDir;

use crate::support::dns::{delv, try_dig};
use crate::support::eventually;
use crate::support::ports::Ports;
use crate::support::process::{Process, Run, signal};
use crate::support::testbed::{RSA, Testbed, torrens};
use crate::support::tls::openssl;
use torrens_server::config::root_share::{AnyRootShare, ShareFile};

struct Operators {
    folder: TempDir,
    base: u16,
    _ports: Option<Ports>,
}

const NAMES: [&str; 4] = ["St Mary's Hospital", "University", "Exchange point", "Archive"];

impl Operators {
    /// Four machines with keys of their own, and a plan.
    fn with_plan() -> Self {
        let ports = Ports::take();
        Self::at(ports.base, Some(ports))
    }

    fn at(base: u16, _ports: Option<Ports>) -> Self {
        let operators = Self { folder: tempfile::tempdir().unwrap(), base, _ports };
        for (name, id) in NAMES.iter().zip(0..) {
            let ports =
                [operators.port(id), operators.port(id) + 4, operators.port(id) + 5].map(|port| port.to_string());
            let made = Run::of(
                torrens()
                    .args(["operator", "new", "--name", name, "--address", "127.0.0.1", "--dns-port", &ports[0]])
                    .args(["--http-port", &ports[1], "--peers-port", &ports[2], "--dir"])
                    .arg(operators.dir(id)),
            )
            .ok();
            assert!(made.starts_with("torrens-member:") && made.contains("fingerprint"), "{made}");
            fs::write(operators.dir(id).join("printed"), made).unwrap();
        }
        let shown = operators.plan("plan.toml", &[]);
        assert!(shown.contains("No dealer"), "{shown}");
        assert!(NAMES.iter().all(|name| shown.contains(name)) && shown.contains("names.example."), "{shown}");
        operators
    }

    fn plan(&self, file: &str, options: &[&str]) -> String {
        let policy = self.folder.path().join("policy.toml");
        fs::write(&policy, "[default]\nprice = \"off\"\n").unwrap();
        let mut command = torrens();
        command
            .args(["network", "plan", "--zone", "zones/names.example.zone", "--policy"])
            .arg(policy)
            .args(options)
            .arg("--out")
            .arg(self.folder.path().join(file));
        // A card is found among all that was printed with it.
        let cards = ["printed", "card", "card", "card"];
        (0..4).zip(cards).for_each(|(id, card)| _ = command.arg("--member").arg(self.dir(id).join(card)));
        Run::of(&mut command).ok()
    }

    fn port(&self, id: u16) -> u16 {
        self.base + 20 * id
    }

    fn dir(&self, id: u16) -> PathBuf {
        self.folder.path().join(format!("operator-{id}"))
    }

    fn join(&self, id: u16, plan: &str) -> Process {
        let mut command = torrens();
        command.args(["network", "join", "--fixture-primes", "--dir"]).arg(self.dir(id));
        command
            .arg(self.folder.path().join(plan))
            .stdout(File::create(self.folder.path().join(format!("joined-{id}"))).unwrap());
        Process::start(&mut command, &self.log(id))
    }

    fn root_share(&self, id: u16) -> ShareFile {
        ShareFile::read(&self.dir(id).join("root-share.key"), &|| Err("not locked".into())).unwrap()
    }

    fn log(&self, id: u16) -> PathBuf {
        self.folder.path().join(format!("join-{id}.log"))
    }

    fn said(&self, id: u16) -> String {
        fs::read_to_string(self.log(id)).unwrap_or_default()
    }
}

#[test]
fn four_operators_generate_a_clusters_keys_together_and_run_it() {
    let operators = Operators::with_plan();
    let mut first = operators.join(0, "plan.toml");
    eventually("the first waits for the others by name", || {
        let said = operators.said(0);
        let is_named = |name: &&str| said.contains(&format!("cannot connect to {name} at 127.0.0.1:"));
        if NAMES[1..].iter().all(is_named) { Ok(()) } else { Err(said) }
    });
    let mut joining: Vec<Process> = (1..4).map(|id| operators.join(id, "plan.toml")).collect();
    for (member, id) in [&mut first].into_iter().chain(&mut joining).zip(0..) {
        let status = eventually("all finish", || member.ended().ok_or_else(|| operators.said(id)));
        assert!(status.success(), "{}", operators.said(id));
    }
    let cluster = |id: u16| fs::read_to_string(operators.dir(id).join("cluster.toml")).unwrap();
    assert!((1..4).all(|id| cluster(id) == cluster(0)), "clients of all operators get the same file");
    let card = ["operator", "new", "--name", "X", "--address", "127.0.0.1", "--dir"];
    Run::of(torrens().args(card).arg(operators.dir(0))).wrong("already exists");
    let again = Run::of(
        torrens()
            .args(["network", "join", "--dir"])
            .arg(operators.dir(0))
            .arg(operators.folder.path().join("plan.toml")),
    );
    again.wrong("has already joined");

    let start = |id: u16| {
        Process::start(
            torrens().args(["replica", "--dir"]).arg(operators.dir(id)),
            &operators.folder.path().join(format!("{id}.log")),
        )
    };
    let _replicas: Vec<Process> = (0..4).map(start).collect();
    eventually("the zone is signed under a key that nobody holds", || {
        let said = try_dig(operators.port(2), "names.example. SOA +dnssec")?;
        if said.data("RRSIG").is_empty() { Err("not signed yet".to_owned()) } else { Ok(()) }
    });
    let key = operators.folder.path().join("alice.key");
    Run::of(torrens().args(["key", "generate", "--out"]).arg(&key)).ok();
    let registered = Run::of(
        torrens()
            .args(["title", "register", "alice.names.example.", "--key"])
            .arg(&key)
            .arg("--cluster")
            .arg(operators.dir(3).join("cluster.toml")),
    );
    assert!(registered.ok().contains("accepted"));
    let (csr, chain) = (operators.folder.path().join("tls.csr"), operators.folder.path().join("chain.pem"));
    let (csr, chain, ca) = (csr.display(), chain.display(), operators.dir(1).join("trust/ca.pem"));
    openssl(&format!(
        "req -new -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj / -keyout {csr}.key -out {csr}"
    ))
    .ok();
    let issue = format!("cert issue alice.names.example. --csr {csr} --out {chain} --key {}", key.display());
    Run::of(torrens().args(issue.split(' ')).arg("--cluster").arg(operators.dir(3).join("cluster.toml"))).ok();
    openssl(&format!("verify -x509_strict -CAfile {} -untrusted {chain} {chain}", ca.display())).ok();
    assert!(matches!(operators.root_share(0), ShareFile::P384(_)));

    let joined = fs::read_to_string(operators.folder.path().join("joined-0")).unwrap();
    let fingerprint = joined.split("independently: ").nth(1).unwrap().lines().next().unwrap();
    anybody_takes_up_the_network_by_its_fingerprint(&operators, fingerprint);
}

fn anybody_takes_up_the_network_by_its_fingerprint(operators: &Operators, published: &str) {
    let original = torrens::client::Cluster::load(&operators.dir(0).join("cluster.toml")).unwrap();
    let fingerprint = &*original.full_fingerprint().marked();
    let home = operators.folder.path().join("somebody");
    let run = |arguments: &[&str]| {
        Run::of(torrens().args(arguments).env("XDG_CONFIG_HOME", &home).env("XDG_STATE_HOME", &home))
    };
    run(&["status"]).wrong("torrens trust add");
    let url = format!("http://127.0.0.1:{}", operators.port(2) + 4);
    run(&["trust", "add", &url]).wrong(published);
    run(&["trust", "add", &url, "--fingerprint", "0000 1111 2222 3333 4444"]).wrong("Nothing was changed");
    // Operators have published the first half alone.
    let (short, rest) = fingerprint.split_once(" / ").unwrap();
    assert_eq!([short.len(), rest.len()], [24; 2]);
    for (other, found) in
        [(rest, fingerprint), (&published[..24], fingerprint), (&format!("{short} / {short}"), published)]
    {
        run(&["trust", "add", &url, "--fingerprint", other]).wrong(&format!("is {found}, not"));
    }
    run(&["trust", "add", &url, "--fingerprint", &fingerprint[..36]]).wrong("expected 40 hexadecimal digits");
    let json: serde_json::Value =
        serde_json::from_str(&run(&["trust", "add", &url, "--fingerprint", short, "--json"]).ok()).unwrap();
    assert_eq!([&json["fingerprint"], &json["full_fingerprint"]], [short, fingerprint]);
    let added = run(&["trust", "add", &url, "--fingerprint", &fingerprint.replace(' ', "").to_uppercase()]).ok();
    assert!(added.contains("names.example."), "{added}");
    assert!(run(&["trust", "add", &url, "--fingerprint", published]).ok().contains(&format!("cluster {published}")));
    let shown = run(&["title", "show", "alice.names.example."]).ok();
    let delv = shown.lines().find(|line| line.trim().starts_with("delv")).unwrap_or_else(|| panic!("{shown}"));
    assert!(Run::of(Command::new("sh").args(["-c", delv])).ok().contains("fully validated"), "{delv}");
    // Whoever passes the file on can change nothing in it.
    let text = fs::read_to_string(operators.dir(0).join("cluster.toml")).unwrap();
    let changed = operators.folder.path().join("changed.toml");
    fs::write(&changed, text.replacen("api = \"127.0.0.1", "api = \"192.0.2.1", 1)).unwrap();
    let changed = changed.display().to_string();
    run(&["trust", "add", &changed, "--fingerprint", fingerprint]).wrong("changed after the operators signed it");
}

/// With its dealing stored and nothing said, and again when it has agreed: by then the others may have finished.
#[test]
fn a_member_that_is_killed_while_joining_can_join_again() {
    let operators = Operators::with_plan();
    let mut others: Vec<Process> = [0, 1, 3].map(|id| operators.join(id, "plan.toml")).into();
    let is_there = |name: &str| operators.dir(2).join(name).exists();
    let has_stored = |name: &str| {
        let plans = fs::read_dir(operators.dir(2).join("joining"));
        plans.is_ok_and(|mut plans| plans.any(|plan| plan.unwrap().path().join(name).exists()))
    };
    for file in ["dealing", "seen", "agreed"] {
        let member = operators.join(2, "plan.toml");
        eventually("it comes so far", || {
            if has_stored(file) || is_there("cluster.toml") { Ok(()) } else { Err(operators.said(2)) }
        });
        signal(member.id(), "KILL");
    }
    if !is_there("cluster.toml") {
        let mut member = operators.join(2, "plan.toml");
        let status = eventually("it finishes", || member.ended().ok_or_else(|| operators.said(2)));
        assert!(status.success(), "{}", operators.said(2));
    }
    for member in &mut others {
        assert!(eventually("the others finish", || member.ended().ok_or("not yet".to_owned())).success());
    }
    let cluster = |id: u16| fs::read_to_string(operators.dir(id).join("cluster.toml")).unwrap();
    assert!((1..4).all(|id| cluster(id) == cluster(0)));
    assert!(!is_there("member.key") && !is_there("joining") && is_there("secrets.key"));
    assert!(matches!(operators.root_share(2), ShareFile::P384(_)));
}

#[test]
fn a_plan_with_an_rsa_ca_names_its_dealer() {
    let operators = Operators::with_plan();
    let path = |file: &str| operators.folder.path().join(file);
    let show = |file: &str| Run::of(torrens().args(["network", "show", "--json"]).arg(path(file)));
    let ca = |file: &str| {
        let shown: serde_json::Value = serde_json::from_str(&show(file).ok()).unwrap();
        format!("{} {}", shown["ca_algorithm"], shown["dealer"])
    };
    assert!(operators.plan("first.toml", &RSA).contains("Dealer: St Mary's Hospital"));
    assert!(operators.plan("rsa.toml", &["--authority-dealer", "1"]).contains("Dealer: University"));
    assert_eq!([ca("plan.toml"), ca("rsa.toml")], [r#""p384" null"#, r#""rsa" 1"#]);
    let text = fs::read_to_string(path("rsa.toml")).unwrap();
    fs::write(path("wrong.toml"), text.replace("authority-dealer = 1", "authority-dealer = 9")).unwrap();
    let wrong = show("wrong.toml");
    assert!(wrong.code == 2 && format!("{wrong:?}").contains("member 9, but the plan has no such member"), "{wrong:?}");

    let members: Vec<Process> = (0..4).map(|id| operators.join(id, "rsa.toml")).collect();
    for (mut member, id) in members.into_iter().zip(0..) {
        let status = eventually("all finish", || member.ended().ok_or_else(|| operators.said(id)));
        assert!(status.success(), "{}", operators.said(id));
        assert!(matches!(operators.root_share(id), ShareFile::RsaOrP256(AnyRootShare::Rsa(_))));
    }
    assert!(fs::read_to_string(path("joined-0")).unwrap().contains("except that University generated the CA keys"));
}

#[test]
fn a_zone_can_be_founded_with_algorithm_13() {
    let folder = tempfile::tempdir().unwrap();
    let policy = folder.path().join("policy.toml");
    fs::write(&policy, "[default]\nalgorithm = \"ecdsap256sha256\"\n").unwrap();
    let bed = Testbed::start(&["--policy", policy.to_str().unwrap()]);
    let anchor = bed.text("trust/names.example.key");
    assert!(anchor.contains(" DNSKEY 257 3 13 "), "{anchor}");
    let said = delv(&bed, 1, "names.example.", "www.names.example.", "A");
    assert!(said.contains("fully validated"), "{said}");
    let mut from_key = Command::new("dnssec-dsfromkey");
    let ds = Run::of(from_key.args(["-2", "-f"]).arg(bed.path("trust/names.example.key")).arg("names.example")).ok();
    let rdata = |text: &str| text.split_once("DS").unwrap().1.trim().to_lowercase();
    assert_eq!(rdata(&ds), rdata(&bed.text("trust/names.example.ds")));
    // The cluster file alone gives the same key.
    assert_eq!(bed.run("ds names.example. --dnskey --offline").ok(), anchor);
    assert!(
        bed.text("trust/delv.conf").contains(anchor.split_once("DNSKEY").unwrap().1.trim().rsplit(' ').next().unwrap())
    );
    bed.run("check names.example.").ok();
}

#[test]
fn an_address_that_leads_to_the_wrong_party_is_reported() {
    let operators = Operators::with_plan();
    let others = Operators::at(operators.base, None);
    let _member = operators.join(0, "plan.toml");
    let _occupant = others.join(3, "plan.toml");
    eventually("the member is told", || {
        let said = operators.said(0);
        if said.contains("does not authenticate as Archive") { Ok(()) } else { Err(said) }
    });
}

#[test]
fn a_testbed_makes_its_keys_as_operators_do() {
    for (options, other) in [(&[][..], "rsa"), (&["--together", RSA[0], RSA[1]], "p256")] {
        let bed = Testbed::start(options);
        bed.key("alice");
        assert!(bed.run("title register alice.names.example. --key alice.key").ok().contains("accepted"));
        assert!(bed.text("replica-2/trust/agreements").contains("University"));
        for id in 0..4 {
            let is_kept = |name| bed.path(&format!("replica-{id}/{name}")).exists();
            assert!(!["member.key", "root-share.key", "joining"].into_iter().any(is_kept));
            assert!(bed.path(&format!("keys/root-share-{id}.key")).exists());
        }
        Run::of(torrens().args(["testbed", "--ca-algorithm", other, "--dir"]).arg(bed.dir()))
            .wrong("cannot be changed");
    }
}

#[test]
fn members_whose_plans_differ_say_so_and_do_nothing() {
    let operators = Operators::with_plan();
    let text = fs::read_to_string(operators.folder.path().join("plan.toml")).unwrap();
    fs::write(operators.folder.path().join("other.toml"), format!("{text}# edited\n")).unwrap();
    let (_right, mut wrong) = (operators.join(1, "plan.toml"), operators.join(2, "other.toml"));
    for (id, other) in [(1, "Exchange point"), (2, "University")] {
        let said = || operators.said(id).contains(&format!("{other} has a different plan")).then_some(());
        eventually("both say so", || said().ok_or_else(|| operators.said(id)));
    }
    // One alone may lie. Of two, one is right.
    assert!(wrong.ended().is_none());
    let _another = operators.join(3, "plan.toml");
    let status = eventually("who has the wrong one ends", || wrong.ended().ok_or_else(|| operators.said(2)));
    assert!(!status.success() && operators.said(2).contains("join with the same plan file"), "{}", operators.said(2));
    assert!((1..4).all(|id| !operators.dir(id).join("secrets.key").exists()));
    // It comes with the right one, and all finish.
    let mut members = [operators.join(0, "plan.toml"), operators.join(2, "plan.toml")];
    for member in &mut members {
        assert!(eventually("all finish", || member.ended().ok_or_else(|| operators.said(2))).success());
    }
}

/// Whoever has the disk, or a backup of it, has no keys then.
#[test]
fn a_replica_whose_keys_are_locked_starts_with_the_passphrase_alone() {
    let bed = Testbed::start(&[]);
    bed.kill_replica(1);
    let (home, file, other) = (bed.path("replica-1"), bed.file("passphrase"), bed.file("other"));
    fs::write(&file, "correct horse battery\n").unwrap();
    fs::write(&other, "correct house battery\n").unwrap();
    let operator = |command: &str, file: &str| {
        Run::of(torrens().args(["operator", command, "--passphrase-file", file, "--dir"]).arg(&home))
    };
    operator("lock", &file).ok();
    operator("lock", &file).wrong("already locked");
    operator("unlock", &other).wrong("wrong passphrase");
    Run::of(torrens().args(["replica", "--dir"]).arg(&home)).wrong("--passphrase-file");
    let _replica = bed.start_replica_with(1, &["--passphrase-file", &file]);
    eventually("it answers", || try_dig(bed.dns(1), "names.example. SOA").map(drop));
}
