//! Commands from their arguments to their exit codes, over the real API and a small honest world.

use std::collections::BTreeMap;
use std::fs;
use std::net::{IpAddr, SocketAddr};
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use axum::routing::get;
use axum::{Json, Router};
use clap::Parser;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use tokio::net::TcpListener;

use super::*;
use crate::cli::owners::title::watch::tests::looks;
use torrens_client::cluster::tests::{head_key, link_key, sealing_key};
use torrens_client::cluster::{Cluster, Replica, Zone};
use torrens_client::report::jobs::{Job, Kind};
use torrens_client::report::*;
use torrens_client::tls::server_config_for_owners;
use torrens_core::committee::{Committee, ReplicaId, ReplicaSet};
use torrens_core::crypto::digest::Digest;
use torrens_core::crypto::ed25519::{PublicKey, SecretKey};
use torrens_core::time::Timestamp;
use torrens_registry::directory::decide::admit;
use torrens_registry::directory::operation::{Action, SignedOperation};
use torrens_registry::directory::refusal::Refusal;
use torrens_registry::directory::rules::NEWEST;
use torrens_registry::directory::title::{Event, HistoryEntry};
use torrens_registry::protocol::envelope::{self, Envelope};
use torrens_registry::protocol::refusal::AdmissionError;
use torrens_server::http::{Backend, Entry, Rates, Tls, Unreadable, Until, router, serve};
use torrens_zone::name::Name;

const NETWORK: Digest = Digest([0x11; 32]);
/// Within the validity of the certificates in testdata.
const NOW: Timestamp = Timestamp(2_000_000_000_000);

/// All honest replicas in one: executes at once, and by a few rules only.
#[derive(Default)]
struct World {
    titles: BTreeMap<Name, TitleReport>,
    history: BTreeMap<Name, Vec<HistoryEntry>>,
    outcomes: BTreeMap<Digest, OutcomeReport>,
    /// Names that were asked for while they were free.
    asked: Vec<Name>,
}

impl World {
    fn execute(&mut self, bytes: &[u8]) -> Result<Digest, AdmissionError> {
        let verified = admit(bytes, NEWEST)?;
        let (digest, operation) = (verified.digest(), verified.operation().clone());
        if operation.network != NETWORK {
            return Err(Refusal::WrongNetwork.into());
        }
        if self.outcomes.contains_key(&digest) {
            return Ok(digest);
        }
        let position = self.outcomes.len() as u64 + 1;
        let decided = self.decide(&operation.title, &operation.zone, *verified.signer(), operation.action);
        let result = match decided {
            Ok(event) => {
                let title = self.titles.get_mut(&operation.title).unwrap();
                (title.sequence, title.head) = (operation.sequence, digest);
                let certificate = matches!(event, Event::CertificateRequested { .. }).then_some(position);
                let entry = HistoryEntry {
                    sequence: operation.sequence,
                    position,
                    time: NOW,
                    digest,
                    signer: *verified.signer(),
                    event,
                };
                self.history.entry(operation.title).or_default().push(entry);
                OperationResult::Accepted { zone: operation.zone, serial: 2026112103, certificate }
            }
            Err(code) => OperationResult::Refused { code: code.into(), message: format!("because of {code}") },
        };
        let report = OutcomeReport { digest, position, height: position, agreed_time: NOW, result, visible: true };
        self.outcomes.insert(digest, report);
        Ok(digest)
    }

    /// Opens an envelope, with the shares of two replicas, and executes what is inside.
    fn execute_sealed(&mut self, bytes: &[u8]) -> Result<Digest, AdmissionError> {
        let (key, secrets) = sealing_key();
        let Envelope { digest, ciphertext } = envelope::check(bytes)?;
        let shares: Vec<_> = secrets[2..].iter().map(|secret| (secret.index(), secret.share(&ciphertext))).collect();
        let message = key.open(&ciphertext, &shares).unwrap();
        let operation = self.execute(envelope::operation_of(&message).unwrap())?;
        let outcome = OutcomeReport { digest, ..self.outcomes[&operation].clone() };
        self.outcomes.insert(digest, outcome);
        Ok(digest)
    }

    fn decide(&mut self, name: &Name, zone: &Name, signer: PublicKey, action: Action) -> Result<Event, &'static str> {
        if action == Action::Register {
            if self.titles.contains_key(name) {
                return Err("name-taken");
            }
            let title = TitleReport {
                name: name.clone(),
                zone: zone.clone(),
                owner: signer,
                sequence: 0,
                head: Digest::ZERO,
                since: NOW,
                offered_to: None,
                records: Vec::new(),
                omitted: 0,
                protection: None,
                hardware: Vec::new(),
                expiry: None,
                terms: None,
            };
            self.titles.insert(name.clone(), title);
            return Ok(Event::Registered { owner: signer });
        }
        let title = self.titles.get_mut(name).ok_or("no-such-title")?;
        if matches!(action, Action::Accept | Action::AcceptWithCertificates) {
            let to = title.offered_to.take().filter(|to| *to == signer).ok_or("not-offered")?;
            let from = std::mem::replace(&mut title.owner, to);
            return Ok(Event::Accepted { from, to });
        }
        if title.owner != signer {
            return Err("not-owner");
        }
        Ok(match action {
            Action::Transfer { to } => {
                title.offered_to = Some(to);
                Event::Offered { to }
            }
            Action::Set { changes } => {
                title.records = vec![format!("{name} 300 IN TXT \"{} changes\"", changes.len())];
                Event::RecordsSet { changed: Vec::new() }
            }
            Action::IssueCertificate { names, .. }
            | Action::IssueCertificateFor { names, .. }
            | Action::IssueOneSidedCertificate { names, .. } => Event::CertificateRequested { names },
            Action::RevokeCertificate { serial, .. } => Event::CertificateRevoked { serial },
            Action::Protect { protection } | Action::ProtectWithCertificates { protection } => {
                title.owner = protection.owners.keys()[0];
                Event::Protected { owner: title.owner }
            }
            Action::Notarise { digest } => Event::Notarised { digest },
            Action::Cancel | Action::CancelOf { .. } => return Err("nothing-waits"),
            Action::Complete | Action::CompleteWithCertificates => return Err("nothing-waits"),
            Action::Release | Action::Renew => return Err("nothing-waits"),
            Action::Register | Action::RegisterWith { .. } | Action::Accept | Action::AcceptWithCertificates => {
                unreachable!("handled above")
            }
        })
    }
}

#[derive(Clone, Default)]
struct Honest(Arc<Mutex<World>>);

impl Honest {
    fn answer<T>(&self, read: impl FnOnce(&World) -> T) -> Answer<T> {
        let world = self.0.lock().unwrap();
        Answer { height: world.outcomes.len() as u64, agreed_time: NOW, body: read(&world) }
    }
}

impl Backend for Honest {
    async fn submit(&self, operation: Vec<u8>) -> Result<Digest, AdmissionError> {
        self.0.lock().unwrap().execute(&operation)
    }

    async fn submit_sealed(&self, envelope: Vec<u8>) -> Result<Digest, AdmissionError> {
        self.0.lock().unwrap().execute_sealed(&envelope)
    }

    async fn outcome(&self, digest: Digest, _: Duration, _: Until) -> Option<OutcomeReport> {
        self.0.lock().unwrap().outcomes.get(&digest).cloned()
    }

    fn title(&self, name: &Name) -> Answer<Option<TitleReport>> {
        if !self.0.lock().unwrap().titles.contains_key(name) {
            self.0.lock().unwrap().asked.push(name.clone());
        }
        self.answer(|world| world.titles.get(name).cloned())
    }

    /// By pages of two.
    async fn history(
        &self,
        _: IpAddr,
        name: &Name,
        before: Option<u64>,
    ) -> Result<Answer<Option<HistoryReport>>, Unreadable> {
        Ok(self.answer(|world| {
            let entries = world.history.get(name)?;
            let end = before.map_or(entries.len(), |before| before as usize);
            let start = end.saturating_sub(2);
            Some(HistoryReport::new(name.clone(), start as u64, &entries[start..end]))
        }))
    }

    fn certificate(&self, _: u64) -> Answer<Option<CertificateReport>> {
        let pem = x509_cert::der::Document::from_pem(include_str!("testdata/leaf.pem")).unwrap();
        self.answer(|_| Some(CertificateReport { der: pem.1.as_bytes().to_vec() }))
    }

    fn head(&self) -> Option<HeadReport> {
        None
    }

    fn status(&self) -> Answer<StatusReport> {
        let zones = vec![ZoneStatus { zone: name("names.example."), serial: 2026112103, names: 12, terms: None }];
        let misbehaviour = Misbehaviour { culprit: 2, round: 9, what: "equivocation".into(), proven: true };
        let replica = ReplicaStatus {
            id: 0,
            height: 0,
            round: 5,
            pending_signatures: 0,
            jobs: vec![Job { kind: Kind::Signing, zone: Some(name("names.example.")), done: 5, total: 20 }],
            peers_connected: vec![1],
            clock: Timestamp(0),
            disk_free: None,
            signed_until: None,
            known_rules: 8,
            version: "0.1.0".into(),
            evidence: vec![misbehaviour],
        };
        self.answer(|_| StatusReport {
            cluster: ClusterStatus { network: NETWORK, rules: 8, zones, beacon: None },
            replica,
        })
    }

    fn evidence(&self, _: ReplicaId, _: u64) -> Vec<Proof> {
        Vec::new()
    }

    fn metrics(&self) -> String {
        String::new()
    }

    fn ready(&self) -> Result<(), String> {
        Ok(())
    }
}

/// The same, except that nobody's word can be taken: says the opposite of everything.
#[derive(Clone)]
struct Liar(Honest);

impl Backend for Liar {
    async fn submit(&self, operation: Vec<u8>) -> Result<Digest, AdmissionError> {
        Ok(SignedOperation::digest_of_bytes(&operation))
    }

    async fn submit_sealed(&self, envelope: Vec<u8>) -> Result<Digest, AdmissionError> {
        Ok(envelope::digest_of_bytes(&envelope))
    }

    async fn outcome(&self, digest: Digest, _: Duration, _: Until) -> Option<OutcomeReport> {
        let result = OperationResult::Refused { code: "name-taken".into(), message: "lie".into() };
        Some(OutcomeReport { digest, position: 1, height: 1, agreed_time: NOW, result, visible: true })
    }

    fn title(&self, name: &Name) -> Answer<Option<TitleReport>> {
        let mut answer = self.0.title(name);
        answer.body = answer.body.map(|title| TitleReport { owner: PublicKey([9; 32]), ..title });
        Answer { height: u64::MAX, agreed_time: Timestamp(0), ..answer }
    }

    async fn history(&self, _: IpAddr, _: &Name, _: Option<u64>) -> Result<Answer<Option<HistoryReport>>, Unreadable> {
        Ok(Answer { height: u64::MAX, agreed_time: Timestamp(0), body: None })
    }

    fn certificate(&self, _: u64) -> Answer<Option<CertificateReport>> {
        Answer { height: u64::MAX, agreed_time: Timestamp(0), body: Some(CertificateReport { der: vec![0] }) }
    }

    fn head(&self) -> Option<HeadReport> {
        None
    }

    fn status(&self) -> Answer<StatusReport> {
        let mut answer = self.0.status();
        answer.body.cluster.zones[0].serial = 1;
        Answer { height: u64::MAX, agreed_time: Timestamp(u64::MAX), ..answer }
    }

    fn evidence(&self, _: ReplicaId, _: u64) -> Vec<Proof> {
        Vec::new()
    }

    fn metrics(&self) -> String {
        String::new()
    }

    fn ready(&self) -> Result<(), String> {
        Ok(())
    }
}

fn name(text: &str) -> Name {
    Name::parse(text, None).unwrap()
}

/// A folder with a cluster file, keys and a request, and four replicas of which the first lies.
struct Scene {
    folder: tempfile::TempDir,
    honest: Honest,
}

impl Scene {
    async fn new() -> Self {
        let folder = tempfile::tempdir().unwrap();
        let honest = Honest::default();
        let mut replicas = Vec::new();
        for id in 0..4 {
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            let api = listener.local_addr().unwrap().to_string();
            let rates = || Rates::new(None, Vec::new());
            let router = match id {
                0 => router(Arc::new(Liar(honest.clone())), rates(), rates()),
                _ => router(Arc::new(honest.clone()), rates(), rates()),
            };
            let of_title = honest.clone();
            let certificates = move || {
                let answer = of_title.answer(|_| Vec::<CertificateLine>::new());
                async { Json(answer) }
            };
            let router = router.merge(Router::new().route("/v1/titles/{name}/certificates", get(certificates)));
            let link = link_key(id.into());
            let tls = Tls { owners: Arc::new(server_config_for_owners(&link)), others: None };
            tokio::spawn(serve(listener, router, tls, Entry::default()));
            let (identity, link) = (SecretKey::from_seed(&[id + 100; 32]).public(), link.public());
            let dns = SocketAddr::from(([127, 0, 0, 1], 5300));
            replicas.push(Replica { id: ReplicaId(id), api, dns, identity, link });
        }
        Self::write(folder.path(), replicas);
        Self { folder, honest }
    }

    fn write(folder: &Path, replicas: Vec<Replica>) {
        let authority = CertificateDer::from_pem_slice(include_bytes!("testdata/ca.pem")).unwrap();
        let cluster = Cluster {
            network: NETWORK,
            committee: Committee::new(replicas.len()).unwrap(),
            replicas,
            zones: vec![Zone { name: name("names.example."), dnskey: [1; 32] }],
            ca: authority.to_vec(),
            issuer: None,
            sealing: sealing_key().0.key(),
            heads: head_key().0.key(),
            signers: ReplicaSet::EMPTY,
        };
        fs::write(folder.join("cluster.toml"), cluster.to_toml()).unwrap();
        fs::write(folder.join("ca.pem"), include_str!("testdata/ca.pem")).unwrap();
        fs::write(folder.join("alice.csr"), include_str!("testdata/alice.csr")).unwrap();
        for (file, seed) in [("alice.key", 1), ("bob.key", 2)] {
            torrens_client::keyfile::create(&folder.join(file), &SecretKey::from_seed(&[seed; 32])).unwrap();
        }
    }

    /// Runs a command line; `DIR` stands for the folder, and `--cluster` is added to what needs it.
    async fn run(&self, line: &str) -> Result<Report, Failure> {
        let folder = self.folder.path().display().to_string();
        let mut line = line.replace("DIR", &folder);
        if !line.starts_with("key") {
            line += &format!(" --cluster {folder}/cluster.toml --state {folder}/state");
        }
        let words = line.split('|').flat_map(|part| match part.strip_prefix('\'') {
            Some(quoted) => vec![quoted.to_owned()],
            None => part.split_whitespace().map(str::to_owned).collect(),
        });
        let words = std::iter::once("torrens".to_owned()).chain(words);
        Cli::try_parse_from(words).expect("a valid command line").command.run().await
    }

    async fn exit(&self, line: &str) -> Exit {
        self.run(line).await.map_or_else(|failure| failure.exit(), |report| report.exit)
    }
}

#[test]
fn the_command_line_is_well_formed() {
    use clap::CommandFactory;
    Cli::command().debug_assert();
}

#[test]
fn former_names_of_commands_and_flags_still_work() {
    let parse = |line: String| format!("{:?}", Cli::try_parse_from(line.split_whitespace()).expect(&line));
    let key = SecretKey::from_seed(&[1; 32]).public();
    for (command, old, new) in [
        ("title allow-acme a. --key k --account-key f", "--no-more", "--remove"),
        ("title cancel a. --key k", "--asked-by lock", "--requested-by lock"),
        (&format!("title protect a. --key k --owner {key}"), "--needed 2", "--threshold 2"),
        (&format!("title protect a. --key k --recovery {key}"), "--recovery-needed 2", "--recovery-threshold 2"),
        ("title watch a.", "--every 1", "--interval 1"),
        ("cert watch a.", "--every 1", "--interval 1"),
        ("cert issue a. --key k --csr r --out o", "--for client", "--purpose client"),
        ("cert", "public a. --key k --nobody --authority a.b", "caa a. --key k --deny-all --issuer a.b"),
        ("registry invite a. --key k", "--valid 1d", "--valid-for 1d"),
    ] {
        assert_eq!(parse(format!("torrens {command} {old}")), parse(format!("torrens {command} {new}")));
    }
}

#[test]
fn wrong_usage_exits_with_2() {
    for line in [
        "title set alice. --key k --cluster c",
        "title register --key k --cluster c",
        "title register a..b --key k --cluster c",
        "title transfer alice. --key k --cluster c --to rsa:AAAA",
        "title show alice. --cluster c --timeout never",
        "key generate",
        "frobnicate",
    ] {
        let words = std::iter::once("torrens").chain(line.split_whitespace());
        assert_eq!(Cli::try_parse_from(words).unwrap_err().exit_code(), 2, "{line}");
    }
    let set = "torrens title set alice. --key k --cluster c --delete www A --delete @ TXT --json";
    assert!(Cli::try_parse_from(set.split_whitespace()).unwrap().json);
}

#[tokio::test]
async fn a_sealed_registration_hides_its_name_from_replicas() {
    let scene = Scene::new().await;
    let report = scene.run("title register alice.names.example --key DIR/alice.key --sealed").await.unwrap();
    assert_eq!(report.exit, Exit::Accepted, "{report:?}");
    assert!(scene.honest.0.lock().unwrap().asked.is_empty());
    let other = scene.run("title register alice.names.example --key DIR/bob.key --sealed").await.unwrap();
    assert_eq!((other.exit, &other.json["code"]), (Exit::Refused, &"name-taken".into()));
    let set = "title set alice.names.example --key DIR/alice.key --sealed|'@ 300 A 192.0.2.1|";
    assert_eq!(scene.exit(set).await, Exit::Accepted);
}

#[tokio::test]
async fn a_name_is_registered_and_transferred_while_the_first_replica_is_byzantine() {
    let scene = Scene::new().await;
    let report = scene.run("title register alice.names.example --key DIR/alice.key").await.unwrap();
    assert_eq!(report.exit, Exit::Accepted);
    assert!(report.text.starts_with("accepted at position 1, zone names.example. serial 2026112103\n"), "{report:?}");
    assert_eq!((&report.json["result"], &report.json["position"]), (&"accepted".into(), &1.into()));

    let set = "title set alice.names.example. --key DIR/alice.key |'@ 300 A 192.0.2.1|";
    let report = scene.run(set).await.unwrap();
    assert!(report.text.contains("dig @127.0.0.1 -p 5300 +dnssec alice.names.example. A"), "{report:?}");

    let bob = scene.run("key show DIR/bob.key").await.unwrap().text;
    let transfer = format!("title transfer alice.names.example. --key DIR/alice.key --to {}", bob.trim());
    assert_eq!(scene.exit(&transfer).await, Exit::Accepted);
    assert_eq!(scene.exit("title accept alice.names.example. --key DIR/bob.key").await, Exit::Accepted);

    let shown = scene.run("title show alice.names.example.").await.unwrap();
    assert_eq!(shown.json["title"]["owner"], bob.trim());
    assert_eq!(shown.json["height"], 4);
    assert!(shown.text.contains("height 4, consensus time 2033-05-18T03:33:20Z"), "{}", shown.text);
    let history = scene.run("title history alice.names.example.").await.unwrap();
    assert_eq!(history.json["history"]["entries"].as_array().unwrap().len(), 4);
    assert!(history.text.contains("transferred from"), "{}", history.text);
    let status = scene.run("status alice.names.example.").await.unwrap();
    assert!(status.text.contains("transferred from") && status.text.contains("served by 3 of 4"), "{}", status.text);
}

#[tokio::test]
async fn title_watch_reports_each_operation_once() {
    let scene = Scene::new().await;
    let folder = scene.folder.path().display();
    let line = format!("watch alice.names.example. --cluster {folder}/cluster.toml --state {folder}/state");
    let register = "title register alice.names.example. --key DIR/alice.key";
    let set = "title set alice.names.example. --key DIR/alice.key --delete @ A";
    let act = async |time| match time {
        1 => assert_eq!(scene.exit(register).await, Exit::Accepted),
        3 => {
            for _ in 0..3 {
                assert_eq!(scene.exit(set).await, Exit::Accepted);
            }
        }
        _ => {}
    };
    let seen = looks(&line, act, 5).await;
    assert_eq!(seen.iter().map(Vec::len).collect::<Vec<_>>(), [0, 1, 0, 3, 0], "{seen:?}");
    assert!(seen[1][0].starts_with("registered by") && seen[3][2].starts_with("records set"), "{seen:?}");
}

#[tokio::test]
async fn replicas_without_the_key_route_do_not_look_like_an_empty_list() {
    let scene = Scene::new().await;
    let listed = scene.run("title list --key DIR/alice.key").await;
    assert!(matches!(&listed, Err(Failure::Usage(why)) if why.contains("too old")), "{listed:?}");
    assert_eq!(scene.exit("title watch --once --key DIR/alice.key").await, Exit::Usage);
}

#[tokio::test]
async fn refusals_exit_with_1_and_say_why() {
    let scene = Scene::new().await;
    assert_eq!(scene.exit("title register alice.names.example. --key DIR/alice.key").await, Exit::Accepted);
    let taken = scene.run("title register alice.names.example. --key DIR/bob.key").await.unwrap();
    assert_eq!((taken.exit, &taken.json["code"]), (Exit::Refused, &"name-taken".into()));
    assert_eq!(taken.text, "refused at position 2 (name-taken): because of name-taken\n");
    let stolen = scene.run("title set alice.names.example. --key DIR/bob.key --delete @ A").await.unwrap();
    assert_eq!(stolen.json["code"], "not-owner");
    let missing = scene.run("title set bob.names.example. --key DIR/bob.key --delete @ A").await.unwrap();
    assert_eq!((missing.exit, &missing.json["code"]), (Exit::Refused, &"no-such-title".into()));
    let record = scene.run("title set alice.names.example. --key DIR/alice.key |'@ A 192.0.2.300|").await.unwrap();
    assert_eq!((record.exit, &record.json["code"]), (Exit::Refused, &"bad-record".into()));
    assert_eq!(scene.exit("title show bob.names.example.").await, Exit::Refused);
}

#[tokio::test]
async fn invalid_files_exit_with_2_and_report_the_line() {
    let scene = Scene::new().await;
    let folder = scene.folder.path();
    fs::write(folder.join("broken.key"), "-----BEGIN PRIVATE KEY-----\n!\n").unwrap();
    let failure = scene.run("title register a.names.example. --key DIR/broken.key").await.unwrap_err();
    assert!(matches!(&failure, Failure::Usage(what) if what.contains("broken.key:2: ")), "{failure:?}");
    fs::write(folder.join("broken.csr"), "no request").unwrap();
    let failure = scene
        .run("cert issue a.names.example. --key DIR/alice.key --csr DIR/broken.csr --out DIR/chain.pem")
        .await
        .unwrap_err();
    assert!(matches!(&failure, Failure::Usage(what) if what.contains("broken.csr")), "{failure:?}");
    assert_eq!(scene.exit("title register alice.org. --key DIR/alice.key").await, Exit::Usage);
    assert_eq!(scene.exit("key generate --out DIR/alice.key").await, Exit::Usage);
    let text = fs::read_to_string(folder.join("cluster.toml")).unwrap();
    fs::write(folder.join("cluster.toml"), text.replace("faults = 1", "faults = one")).unwrap();
    let failure = scene.run("status").await.unwrap_err();
    assert!(matches!(&failure, Failure::Usage(what) if what.contains("cluster.toml:2: ")), "{failure:?}");
}

#[tokio::test]
async fn a_cluster_that_does_not_answer_exits_with_3() {
    let scene = Scene::new().await;
    assert_eq!(scene.exit("title register alice.names.example. --key DIR/alice.key").await, Exit::Accepted);
    let mut cluster = Cluster::load(&scene.folder.path().join("cluster.toml")).unwrap();
    for replica in &mut cluster.replicas[2..] {
        // Nothing listens on the discard port here.
        replica.api = format!("127.0.0.{}:9", replica.id.0);
    }
    fs::write(scene.folder.path().join("cluster.toml"), cluster.to_toml()).unwrap();
    assert_eq!(scene.exit("title show alice.names.example. --timeout 0.3").await, Exit::NotConfirmed);
    assert_eq!(
        scene.exit("title register bob.names.example. --key DIR/alice.key --timeout 0.3").await,
        Exit::NotConfirmed
    );
    assert_eq!(scene.exit("status --timeout 0.3").await, Exit::NotConfirmed);
}

#[tokio::test]
async fn a_certificate_is_written_with_its_chain() {
    let scene = Scene::new().await;
    assert_eq!(scene.exit("title register alice.names.example. --key DIR/alice.key").await, Exit::Accepted);
    let issue = "cert issue alice.names.example. --key DIR/alice.key --csr DIR/alice.csr --out DIR/chain.pem";
    let report = scene.run(&format!("{issue} --san www.alice.names.example.")).await.unwrap();
    assert_eq!(report.exit, Exit::Accepted);
    let chain = fs::read_to_string(scene.folder.path().join("chain.pem")).unwrap();
    assert_eq!(chain, [include_str!("testdata/leaf.pem"), include_str!("testdata/ca.pem")].concat());

    let if_due = scene.run(&format!("{issue} --san www.alice.names.example. --if-due")).await.unwrap();
    assert_eq!((&if_due.json["result"], if_due.exit), (&"not-due".into(), Exit::Accepted), "{}", if_due.text);

    fs::remove_file(scene.folder.path().join("chain.pem")).unwrap();
    let if_due = scene.run(&format!("{issue} --san www.alice.names.example. --if-due")).await.unwrap();
    assert_eq!((&if_due.json["result"], if_due.exit), (&"accepted".into(), Exit::Accepted), "{}", if_due.text);
    fs::remove_file(scene.folder.path().join("chain.pem")).unwrap();
    let failure = scene.run(&format!("{issue} --san mail.alice.names.example.")).await.unwrap_err();
    assert!(matches!(&failure, Failure::Usage(what) if what.contains("does not cover mail")), "{failure:?}");
    assert!(!scene.folder.path().join("chain.pem").exists() && !scene.folder.path().join("chain.pem.new").exists());
}

#[tokio::test]
async fn status_shows_what_is_agreed_and_who_differs() {
    let scene = Scene::new().await;
    let report = scene.run("status").await.unwrap();
    assert_eq!(report.json["cluster"]["zones"][0]["serial"], 2026112103);
    assert_eq!(report.json["replicas"][0]["zones_as_agreed"], false);
    assert_eq!(report.json["agreed_time"], NOW.0);
    assert_eq!(report.json["replicas"][0]["own_word"]["status"]["evidence"][0]["culprit"], 2);
    assert!(report.text.contains("equivocation"), "{}", report.text);
    let job = "replica-0 is signing names.example.: 5 of 20 signatures, 25 %";
    assert!(report.text.contains(job), "{}", report.text);
    assert!(report.text.contains("names.example."), "{}", report.text);
}
