//! A testbed migrates, and an attacker with its link keys and its state root key faces real clients.

use std::fs::{self, DirBuilder};
use std::os::unix::fs::DirBuilderExt;
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::http::Uri;
use tokio::net::TcpListener;
use tokio::runtime::Runtime;
use torrens::client::configuration::ProvenConfiguration;
use torrens::client::fetch::get_plain;
use torrens::client::head::ChainedHead;
use torrens::client::report::receipt::Receipt;
use torrens::client::tls::server_config_for_owners;
use torrens::config::{SecretBundle, member};
use torrens::crypto::bls::HeadSecret;
use torrens::crypto::ed25519::SecretKey;
use torrens::http::{Entry, Tls, serve};
use torrens_client::Cluster;
use torrens_client::internal::post_quantum::{ATTESTED_PROOF_PATH, AttestedProof, saved_file};
use torrens_machine::genesis::Genesis;
use torrens_machine::storage::signed_state::SignedState;
use torrens_registry::protocol::head::{Head, SignedHead};
use torrens_runtime::shares::ShareDirectory;
use torrens_server::internal::StateFile;

use super::members::{containing, parse};
use super::{with_title, write};
use crate::support::owner::NAME;
use crate::support::process::{Process, Run};
use crate::support::successor::Successor;
use crate::support::testbed::{CURVES, Testbed, copy_folder, torrens};
use crate::support::{Steps, eventually};

const FILE: &str = "bed/replica-0/cluster-pq.toml";

impl Testbed {
    fn secrets(&self, replica: u16) -> SecretBundle {
        SecretBundle::read(&self.path(&format!("replica-{replica}/secrets.key"))).unwrap()
    }

    fn cluster(&self, file: &str) -> Cluster {
        Cluster::load(self.file(file).as_ref()).unwrap()
    }

    fn link_key(&self, replica: u16) -> SecretKey {
        let (cluster, secrets) = (self.cluster("bed/cluster.toml"), self.secrets(replica));
        let home = self.path(&format!("replica-{replica}"));
        let saved = ProvenConfiguration::load_for(&home.join("configuration.json"), &cluster);
        let Some(entry) = saved.and_then(|it| it.configuration().members[usize::from(replica)].key_entry) else {
            return SecretKey::from_seed(&secrets.link.seed());
        };
        ShareDirectory::new(&home, &secrets.identity, cluster.network).peek(entry).unwrap().link_key().unwrap()
    }

    /// Returns the fingerprint of the new cluster file.
    fn migrate(&self) -> String {
        containing(self.run("status").out, "proposal new registry-key registry.key").unwrap();
        self.generate_key("registry", "--post-quantum");
        self.pass("registry-key registry.key", &[]);
        containing(self.run("status").out, "proposal new post-quantum").unwrap();
        let id = self.propose("post-quantum", &[]);
        assert!(!self.run("status").out.contains("proposal new post-quantum"));
        (1..3).for_each(|member| drop(self.as_operator(member, &format!("approve {id} --yes"), &[]).ok()));
        self.await_epoch(1, &[0, 1, 2, 3]);
        self.fingerprint(&[0, 1, 2, 3])
    }

    /// Waits until these replicas serve the same post-quantum cluster file.
    fn fingerprint(&self, replicas: &[u16]) -> String {
        eventually("one cluster file", || {
            let files = replicas.iter().map(|&it| self.get(it, "/cluster-pq.toml")).collect::<Result<Vec<_>, _>>()?;
            let cluster = Cluster::read(&files[0], "served".as_ref()).unwrap();
            let is_same = files.iter().all(|file| *file == files[0]);
            is_same.then(|| cluster.full_fingerprint().to_string().replace(' ', "")).ok_or_else(|| files.concat())
        })
    }

    /// Shows the title through proxies that have the replicas' link keys, and that give it to `thief`.
    fn show_through_impostors(&self, file: &str, thief: &str) -> Run {
        let owner = self.run_local("key show alice.key").ok().trim().to_owned();
        let (runtime, mut cluster) = (Runtime::new().unwrap(), self.cluster(file));
        for (id, replica) in (0..).zip(&mut cluster.replicas) {
            let listener = runtime.block_on(TcpListener::bind("127.0.0.1:0")).unwrap();
            let genuine = std::mem::replace(&mut replica.api, listener.local_addr().unwrap().to_string());
            let (owner, thief, key) = (owner.clone(), thief.to_owned(), self.link_key(id));
            let lie = move |uri: Uri| async move {
                let (status, body) = get_plain(&genuine, &uri.to_string(), 1 << 20, Duration::from_secs(30)).await?;
                Ok::<_, String>((status, String::from_utf8_lossy(&body).replace(&owner, &thief)))
            };
            replica.link = key.public();
            let tls = Tls { owners: Arc::new(server_config_for_owners(&key)), others: None };
            runtime.spawn(serve(listener, Router::new().fallback(lie), tls, Entry::default()));
        }
        fs::write(self.file("intercepted.toml"), cluster.to_toml()).unwrap();
        self.run_local(&format!("title show {NAME} --cluster intercepted.toml --state intercepted --timeout 5 --json"))
    }
}

#[test]
fn forged_replies_receipts_and_configurations_fail_after_the_migration() {
    let mut steps = Steps::new();
    let bed = &with_title(Testbed::start(&[CURVES]));
    let thief = bed.key("thief");
    let public = Genesis::from_bytes(&fs::read(bed.path("replica-0/genesis")).unwrap()).unwrap().heads;
    let shares = [0, 1, 2].map(|replica| HeadSecret::from_bytes(&bed.secrets(replica).head_share).unwrap());
    // Signs another root, and keeps whatever follows the genuine signature.
    let forge = |genuine: &[u8]| {
        let signed = ChainedHead::from_bytes(genuine).unwrap().signed;
        let head = Head { rows: signed.head.rows + 1, ..signed.head };
        let signatures = shares.each_ref().map(|share| (share.index(), share.sign(&head.digest())));
        let forged = SignedHead { head, signature: public.combine(&head.digest(), &signatures).unwrap() };
        [&forged.to_bytes(), &genuine[signed.to_bytes().len()..]].concat()
    };
    let forge_receipt = |file: &str| {
        let receipt: Receipt = serde_json::from_str(&fs::read_to_string(bed.file(file)).unwrap()).unwrap();
        fs::write(bed.file("forged.receipt"), Receipt { head: forge(&receipt.head), ..receipt }.to_text()).unwrap();
    };

    steps.next("the forgeries work against curves");
    containing(bed.show_through_impostors("bed/cluster.toml", &thief).ok(), &thief).unwrap();
    bed.run(&format!("title prove {NAME} --out old.receipt")).ok();
    forge_receipt("old.receipt");
    bed.run("verify forged.receipt").ok();

    steps.next("the migration");
    let fingerprint = bed.migrate();
    assert_eq!(fs::read_to_string(bed.file(FILE)).unwrap(), bed.get(3, "/cluster-pq.toml").unwrap());
    write(bed, "migrated", "");
    assert_eq!(bed.json("trust show", &[])["post_quantum"], true);
    let add = format!("trust add {} --out added.toml --fingerprint", bed.address(1, 4));
    bed.run_local(&format!("{add} {}", &fingerprint[..20])).wrong("Nothing was changed");
    bed.run_local(&format!("trust add {FILE} --out added.toml --fingerprint {}", &fingerprint[..20]))
        .wrong("expected 40");
    bed.run_local(&format!("{add} {fingerprint}")).ok();
    assert_eq!(bed.cluster("added.toml"), bed.cluster(FILE));

    steps.next("the forgeries fail");
    let run = bed.show_through_impostors(FILE, &thief);
    assert!(run.code != 0 && run.out.contains("did not prove the replica's post-quantum key"), "{run:?}");
    for receipt in ["old.receipt", "forged.receipt"] {
        bed.run(&format!("verify {receipt}")).refused("lacks the post-quantum signatures");
    }
    bed.run("verify old.receipt --held-before-replacement").ok();
    for options in ["--at @", "--history", ""] {
        bed.run(&format!("title prove {NAME} {options} --out new.receipt")).ok();
        bed.run_local(&format!("verify new.receipt --trust {FILE} --state fresh")).ok();
    }
    forge_receipt("new.receipt");
    bed.run_local("verify forged.receipt --trust bed/cluster.toml --state curves").ok();
    bed.run("verify forged.receipt").refused("lacks the post-quantum signatures");
    let (cluster, genuine) = (bed.cluster(FILE), bed.get(0, ATTESTED_PROOF_PATH).unwrap());
    assert!(ProvenConfiguration::verify_for(genuine.as_bytes(), &cluster).is_ok());
    let mut forged: AttestedProof = serde_json::from_str(&genuine).unwrap();
    forged.dated.configuration.head = forge(&forged.dated.configuration.head);
    for proof in [serde_json::to_string(&forged).unwrap(), bed.get(0, "/v1/configuration/proof").unwrap()] {
        assert!(ProvenConfiguration::verify(proof.as_bytes(), &cluster.heads, cluster.network).is_ok());
        for anchor in [&cluster, &bed.cluster("bed/cluster.toml")] {
            assert!(ProvenConfiguration::verify_for(proof.as_bytes(), anchor).is_err());
        }
    }

    steps.next("a file that is only inspected is not saved");
    bed.run_local(&format!("trust show --cluster {FILE} --state inspecting")).ok();
    assert!(!saved_file(&bed.folder.path().join("inspecting"), cluster.network).exists());

    steps.next("a stranger's file with the cluster's ID is not saved");
    let saved = saved_file(&bed.folder.path().join("torrens"), cluster.network);
    let mut stranger = cluster.clone();
    (stranger.replicas[0].identity, stranger.replicas[1].identity) =
        (cluster.replicas[1].identity, cluster.replicas[0].identity);
    fs::write(bed.file("stranger.toml"), stranger.to_toml()).unwrap();
    let claimed = stranger.full_fingerprint().hyphenated();
    bed.run_local(&format!("trust add stranger.toml --out kept.toml --fingerprint {claimed}")).ok();
    assert_eq!(Cluster::load(&saved).unwrap(), cluster);
    stranger.zones[0].name = torrens::zone::name::Name::root();

    steps.next("a client does not go back");
    for damaged in [&stranger.to_toml(), &bed.text("cluster.toml"), ""] {
        fs::write(&saved, damaged).unwrap();
        bed.run(&format!("title show {NAME}")).wrong("cluster-pq.toml");
        bed.run("verify old.receipt").wrong("cluster-pq.toml");
        bed.run("title check old.receipt --predecessor bed/cluster.toml").wrong("If it is damaged");
        bed.run("ds --offline").wrong("cluster-pq.toml");
        bed.run("check names.example.").wrong("cluster-pq.toml");
        let curves = bed.cluster("bed/cluster.toml").full_fingerprint().hyphenated();
        for command in [
            "operator join bed/cluster.toml --prepare --dir missing",
            "operator rejoin bed/cluster.toml --dir missing",
            "operator recover --cluster bed/cluster.toml --keys bed/replica-0 --dry-run --dir missing",
            &format!("network join http://{} --fingerprint {curves} --dir missing", bed.address(1, 4)),
        ] {
            bed.run_local(command).wrong("cluster-pq.toml");
        }
    }
    bed.run_local(&format!("{add} {fingerprint}")).ok();
    bed.run(&format!("title show {NAME}")).ok();
}

#[test]
fn each_command_keeps_the_post_quantum_file() {
    let mut steps = Steps::new();
    let bed = &with_title(Testbed::start(&[]));
    let cluster = bed.cluster(FILE);
    let curves = bed.cluster("bed/cluster.toml");
    let saved_in = |state: &str| saved_file(&bed.folder.path().join(state).join("torrens"), cluster.network);
    let run_in = |state: &str, line: &str| Run::of(bed.local(line).env("XDG_STATE_HOME", bed.file(state)));

    steps.next("a new client adds it from a file");
    let fingerprint = cluster.full_fingerprint().hyphenated();
    run_in("new", &format!("trust add {FILE} --out added.toml --fingerprint {fingerprint}")).ok();
    assert_eq!(Cluster::load(&saved_in("new")).unwrap(), cluster);

    steps.next("another user's home is no damaged state");
    DirBuilder::new().mode(0o000).create(bed.file("closed")).unwrap();
    for line in [format!("title show {NAME} --cluster {FILE}"), format!("ds --offline --cluster {FILE}")] {
        // In a user namespace without a mapping, not even root can enter the directory.
        let mut command = Command::new("unshare");
        command.args(["--user", env!("CARGO_BIN_EXE_torrens")]).args(line.split_whitespace());
        let run = Run::of(command.current_dir(bed.folder.path()).env("XDG_STATE_HOME", bed.file("closed")));
        assert!(run.code == 0 && run.err.contains("continuing without client state"), "{run:?}");
    }
    fs::remove_dir(bed.file("closed")).unwrap();

    steps.next("only the founders' file leads to a saved one");
    fs::write(bed.file("unsigned.toml"), curves.to_toml()).unwrap();
    run_in("unsigned", &format!("title show {NAME} --cluster unsigned.toml")).ok();
    assert!(!saved_in("unsigned").exists());
    run_in("signed", &format!("title show {NAME} --cluster bed/cluster.toml")).ok();
    assert_eq!(Cluster::load(&saved_in("signed")).unwrap(), cluster);

    steps.next("a member that sets up its directory replaces only a damaged file");
    let mut other_members = cluster.clone();
    let mut other_zones = cluster.clone();
    other_members.replicas[0].identity = cluster.replicas[1].identity;
    other_members.replicas[1].identity = cluster.replicas[0].identity;
    other_zones.zones[0].name = torrens::zone::name::Name::root();
    fs::create_dir(bed.file("again")).unwrap();
    fs::copy(bed.path("replica-3/secrets.key"), bed.file("again/secrets.key")).unwrap();
    for (stored, refusal) in [
        (other_members.to_toml(), Some("have not signed")),
        (other_zones.to_toml(), Some("other keys")),
        (String::new(), None),
    ] {
        fs::write(bed.file("again/cluster-pq.toml"), &stored).unwrap();
        let run = bed.run_local(&format!("operator rejoin {FILE} --dir again"));
        match refusal {
            Some(reason) => run.wrong(reason),
            None => drop(run.ok()),
        }
        let expected = if refusal.is_some() { stored } else { cluster.to_toml() };
        assert_eq!(fs::read_to_string(bed.file("again/cluster-pq.toml")).unwrap(), expected);
    }

    steps.next("a backup with a damaged file is rejected");
    bed.await_execution([3]);
    bed.run_local("backup --dir bed/replica-3 --out backup").ok();
    assert_eq!(bed.cluster("backup/cluster-pq.toml"), cluster);
    fs::write(bed.file("backup/cluster-pq.toml"), "").unwrap();
    let run = bed.run_local("backup --verify backup");
    assert!(run.code != 0 && format!("{run:?}").contains("cluster-pq.toml"), "{run:?}");

    steps.next("a recovery gives the replica the file that the operator trusts");
    bed.kill_replica(3);
    fs::remove_file(bed.path("replica-3/cluster-pq.toml")).unwrap();
    bed.operator_recover(3, &format!("--cluster {FILE} --yes")).ok();
    assert_eq!(bed.cluster("bed/replica-3/cluster-pq.toml"), cluster);
    bed.kill_replica(2);
    fs::write(bed.path("replica-2/cluster-pq.toml"), "").unwrap();
    bed.operator_recover(2, &format!("--cluster {FILE} --yes")).ok();
    assert_eq!(bed.cluster("bed/replica-2/cluster-pq.toml"), cluster);

    steps.next("a client that reaches no replica says that it has not saved the file");
    (0..2).for_each(|id| bed.kill_replica(id));
    let run = run_in("offline", &format!("trust add {FILE} --out offline.toml --fingerprint {fingerprint}"));
    assert!(run.code == 0 && run.err.contains("no replica has confirmed"), "{run:?}");
    assert!(!saved_in("offline").exists());
}

#[test]
#[ignore = "long"]
fn a_post_quantum_cluster_changes_members_and_is_audited() {
    let mut steps = Steps::new();
    let bed = &with_title(Testbed::start(&[CURVES]));
    let audit = |name: &str| parse(&bed.run(&format!("audit --once --json --dir {name} --state {name}-state")).ok());
    audit("early");
    bed.run(&format!("title prove {NAME} --out curves.receipt")).ok();

    steps.next("an offline approval key must be post-quantum");
    bed.generate_key("registry", "--post-quantum");
    bed.pass("registry-key registry.key", &[]);
    let mut signer = String::new();
    for (name, options) in [("curve", ""), ("offline", "--post-quantum")] {
        bed.as_operator(3, &format!("new approval-key {} {signer}", bed.generate_key(name, options)), &[]).ok();
        bed.as_operator(0, "new post-quantum", &[]).refused("sign with its new approval key");
        signer = format!("--approval-key {name}.key");
        bed.as_operator(3, &format!("prove-key {signer}"), &[]).ok();
        if name == "curve" {
            bed.as_operator(0, "new post-quantum", &[]).refused("replace its offline approval key");
        }
    }
    bed.pass("post-quantum", &[]);
    bed.await_epoch(1, &[0, 1, 2, 3]);
    let first = bed.fingerprint(&[0, 1, 2, 3]);
    let settings = bed.run("proposal settings").ok();
    assert_eq!((settings.matches(" online").count(), settings.matches(" offline").count()), (3, 1), "{settings}");
    bed.run(&format!("title prove {NAME} --out first.receipt")).ok();

    steps.next("an operator uploads a zone");
    fs::write(bed.file("added.zone"), "@ 60 SOA ns host 1 3600 600 86400 60\n@ 60 NS ns\nns 60 A 192.0.2.1\n").unwrap();
    bed.pass("add-zone added.example=added.zone --why test", &[]);

    steps.next("a member is replaced");
    let path = bed.new_card(4);
    let card = member::read_card(&bed.file(&path)).unwrap().without_post_quantum_key();
    bed.as_operator(0, &format!("new replace-member 2 {card}"), &[]).refused("a card with a post-quantum key");
    let id = bed.propose(&format!("replace-member 2 {path}"), &[]);
    bed.as_operator(1, &format!("approve {id} --yes"), &[]).ok();
    bed.as_operator(3, &format!("approve {id} --yes"), &[]).refused("does not match the approval key");
    bed.as_operator(3, &format!("approve {id} --yes {signer}"), &[]).ok();
    let mut join = bed.local(&format!("operator join {FILE} --fingerprint {first} --dir bed/replica-4"));
    let newcomer = Process::start(join.stdout(Stdio::null()), &bed.path("replica-4/log"));
    bed.await_epoch(2, &[0, 1, 3, 4]);
    bed.await_departure(2);
    bed.kill_replica(2);
    newcomer.stop();
    let _newcomer = bed.start_replica(4);
    bed.await_epoch(2, &[4]);
    assert_eq!(bed.get(4, "/cluster.toml").unwrap(), bed.text("cluster.toml"));
    bed.pass_as(&[4, 0, 1], "refresh");
    bed.await_epoch(3, &[0, 1, 3, 4]);

    steps.next("a later member restores its directory from its keys");
    fs::create_dir(bed.file("again")).unwrap();
    fs::copy(bed.path("replica-4/secrets.key"), bed.file("again/secrets.key")).unwrap();
    bed.run_local(&format!("operator rejoin {FILE} --dir again")).ok();

    steps.next("status asks for a new file, which no longer trusts the first roster");
    let second = bed.fingerprint(&[0, 1, 3, 4]);
    assert_ne!(first, second);
    containing(bed.run("status").out, "still trusts former members").unwrap();
    bed.run(&format!("title prove {NAME} --out second.receipt")).ok();
    bed.run_local(&format!("verify second.receipt --trust {FILE} --state fresh")).ok();
    bed.run_local(&format!("trust add {} --out second.toml --fingerprint {second}", bed.address(4, 4))).ok();
    assert!(!bed.run("status").out.contains("still trusts former members"));
    containing(bed.run_local(&format!("status --cluster {FILE}")).out, "(an earlier file)").unwrap();
    let curves = bed.cluster("bed/cluster.toml").full_fingerprint().hyphenated();
    fs::copy(bed.path("cluster.toml"), bed.file("curves.toml")).unwrap();
    for (given, fingerprint, kept) in
        [(FILE, &first, "second.toml"), (FILE, &first, "curves.toml"), ("bed/cluster.toml", &curves, "second.toml")]
    {
        bed.run_local(&format!("trust add {given} --out {kept} --fingerprint {fingerprint}")).wrong("supersedes");
    }
    let mut without_default = bed.local(&format!("trust add {FILE} --fingerprint {first}"));
    Run::of(without_default.env("XDG_CONFIG_HOME", bed.file("no-default"))).wrong("supersedes");
    bed.run_local(&format!("trust add {FILE} --out for-old-receipts.toml --fingerprint {first}")).ok();
    bed.run_local("verify first.receipt --trust second.toml").refused("lacks the post-quantum signatures");
    bed.run_local(&format!("title show {NAME} --cluster second.toml --state late")).ok();

    if std::env::var_os("TORRENS_WRITE_VECTORS").is_some() {
        fs::copy(bed.file(FILE), bed.file("first.toml")).unwrap();
        for name in ["first.toml", "second.toml", "curves.receipt", "first.receipt", "second.receipt"] {
            fs::copy(bed.file(name), format!("tests/reference/vectors/post-quantum/{name}")).unwrap();
        }
    }

    steps.next("auditors");
    assert_eq!(audit("early")["gaps"].as_array().unwrap().len(), 0);
    // In an idle cluster, the receipt's root is the checkpoint that a new auditor must copy.
    let run = bed.run_local("audit --once --dir new --cluster second.toml --state new-state --receipt second.receipt");
    containing(run.out + &run.err, "Executed the log from the checkpoint").unwrap();
    bed.run_local("audit --once --dir new --cluster second.toml --state new-state").ok();
}

#[test]
#[ignore = "long"]
fn a_post_quantum_cluster_survives_restores_and_a_forced_recovery() {
    let mut steps = Steps::new();
    let mut bed = with_title(Testbed::start(&[CURVES]));
    let back_up = |bed: &Testbed, replica: u16, out: &str| {
        bed.await_execution([replica]);
        bed.run_local(&format!("backup --dir bed/replica-{replica} --out {out}")).ok();
        bed.run_local(&format!("backup --verify {out}")).ok();
    };
    let restore = |bed: &Testbed, backup: &str, target: &str| {
        fs::remove_dir_all(bed.path(target)).unwrap();
        copy_folder(bed.file(backup).as_ref(), &bed.path(target));
    };
    back_up(&bed, 3, "before");
    let fingerprint = bed.migrate();

    steps.next("a member returns with a backup from before the migration");
    bed.kill_replica(3);
    restore(&bed, "before", "replica-3");
    copy_folder(&bed.path("replica-3"), &bed.path("crossing"));
    let crossing = bed.run_local("operator rejoin --dir bed/crossing");
    containing(crossing.err.replace(' ', ""), &fingerprint).unwrap();
    let request =
        bed.run_local(&format!("operator rejoin {FILE} --fingerprint {fingerprint} --dir bed/replica-3")).ok();
    fs::write(bed.file("request"), request).unwrap();
    let restored = bed.start_replica(3);
    bed.pass("rejoin request --yes", &[]);
    bed.await_epoch(2, &[0, 1, 2, 3]);
    write(&bed, "kept", "");

    steps.next("three members lose their databases");
    (1..3).for_each(|replica| back_up(&bed, replica, &format!("after-{replica}")));
    assert!(fs::exists(bed.file("after-1/cluster-pq.toml")).unwrap());
    write(&bed, "lost", "");
    restored.stop();
    bed.stop();
    (1..3).for_each(|replica| restore(&bed, &format!("after-{replica}/data"), &format!("replica-{replica}/data")));
    let _running = [bed.start_replica(1), bed.start_replica(2), bed.start_replica_with(3, &["--lost-disk"])];
    let epoch = bed.recover_by_decision([1, 2, 3]);
    bed.await_epoch(epoch, &[1, 2, 3]);
    containing(bed.run(&format!("title show {NAME}")).ok(), "kept").unwrap();
    bed.run("trust accept-recovery --yes").ok();
    write(&bed, "again", "");
}

#[test]
#[ignore = "long"]
fn clients_with_the_new_file_reject_a_recovery_from_before_the_migration() {
    let mut bed = with_title(Testbed::start(&[CURVES]));
    bed.await_execution(1..4);
    (1..4).for_each(|it| _ = bed.run_local(&format!("backup --dir bed/replica-{it} --out before-{it}")).ok());
    bed.migrate();
    write(&bed, "lost", "");
    fs::copy(bed.file(FILE), bed.file("published.toml")).unwrap();
    bed.stop();
    // Operators who have saved the file would not take part.
    fs::rename(bed.file("torrens"), bed.file("migrated")).unwrap();
    for replica in 1..4 {
        let home = bed.path(&format!("replica-{replica}"));
        fs::remove_dir_all(&home).unwrap();
        copy_folder(bed.file(&format!("before-{replica}")).as_ref(), &home);
    }
    let _running = [1, 2, 3].map(|replica| bed.start_replica(replica));
    let epoch = bed.recover_by_decision([1, 2, 3]);
    bed.await_epoch(epoch, &[1, 2, 3]);

    let show = format!("title show {NAME} --timeout 5");
    for (file, state) in [("published.toml", "new"), ("bed/cluster.toml", "migrated")] {
        let run = bed.run_local(&format!("{show} --cluster {file} --state {state}"));
        assert_eq!(run.code, 3, "{run:?}");
    }
    assert!(!bed.run(&format!("{show} --state curves")).ok().contains("lost"));
}

#[test]
#[ignore = "long"]
fn a_post_quantum_approval_key_signs_a_decision_before_the_migration() {
    let mut bed = Testbed::start(&[CURVES]);
    bed.as_operator(3, &format!("new approval-key {}", bed.generate_key("offline", "--post-quantum")), &[]).ok();
    bed.as_operator(3, "prove-key --approval-key offline.key", &[]).ok();
    bed.await_execution([1]);
    bed.stop();
    let _running =
        [1, 2, 3].map(|replica| bed.start_replica_with(replica, &["--lost-disk"][..usize::from(replica > 1)]));
    let [.., report] = [1, 2, 3].map(|replica| bed.await_decision(replica, ""));
    for replica in [1, 2] {
        bed.operator_recover(replica, "--yes --no-wait").ok();
    }
    bed.operator_recover(3, "--yes --no-wait").wrong("not the member's approval key");
    bed.operator_recover(3, "--yes --no-wait --approval-key offline.key").ok();
    bed.await_epoch(report["decision"]["epoch"].as_u64().unwrap(), &[1, 2, 3]);
}

#[test]
fn a_cluster_is_post_quantum_from_its_founding() {
    let policy = tempfile::NamedTempFile::new().unwrap();
    fs::write(&policy, "[default]\nopen-to = \"invited\"\n").unwrap();
    let bed = &Testbed::start(&["--policy", policy.path().to_str().unwrap()]);
    bed.key("alice");
    let code = bed.run("registry invite names.example --key bed/keys/registry.key").ok();
    bed.run(&format!("title register {NAME} --key alice.key --invitation {}", code.trim())).ok();
    let fingerprint = bed.fingerprint(&[0, 1, 2, 3]);
    assert_eq!(
        [&bed.text("cluster-pq.toml"); 2],
        [&bed.text("replica-3/cluster-pq.toml"), &bed.get(0, "/cluster-pq.toml").unwrap()]
    );
    assert_eq!(bed.json("trust show", &[])["post_quantum"], true, "a client with cluster.toml has crossed");
    bed.run_local(&format!("trust add {} --out added.toml --fingerprint {fingerprint}", bed.address(1, 4))).ok();
    bed.run(&format!("title prove {NAME} --out title.receipt")).ok();
    bed.run_local("verify title.receipt --trust added.toml --state fresh").ok();
    let run = bed.show_through_impostors(FILE, &bed.key("thief"));
    assert!(run.code != 0 && run.out.contains("did not prove the replica's post-quantum key"), "{run:?}");
    bed.as_operator(0, "new post-quantum", &[]).refused("already post-quantum");

    bed.pass("refresh", &[]);
    bed.await_epoch(1, &[0, 1, 2, 3]);
    write(bed, "refreshed", "");
    assert_eq!(bed.fingerprint(&[0, 1, 2, 3]), fingerprint);
    bed.run("audit --once --dir audit").ok();
}

#[test]
fn a_replica_with_a_later_file_does_not_trust_the_founders() {
    let bed = &Testbed::start(&[]);
    bed.kill_replica(3);
    let mut later = bed.cluster(FILE);
    later.replicas[0].identity = later.replicas[1].identity;
    later.replicas[1].identity = bed.cluster(FILE).replicas[0].identity;
    fs::write(bed.path("replica-3/cluster-pq.toml"), later.to_toml()).unwrap();
    let _replica = bed.start_replica(3);
    let links = || bed.get(3, "/metrics").and_then(|metrics| containing(metrics, "\ntorrens_peers_up 0\n"));
    eventually("the replica's metrics", links);
    bed.key("alice");
    bed.run(&format!("title register {NAME} --key alice.key")).ok();
    write(bed, "unseen", "");
    links().unwrap();
}

#[test]
#[ignore = "long"]
fn a_successor_starts_only_from_an_attested_state() {
    let bed = &with_title(Testbed::start(&[CURVES]));
    bed.await_execution([0]);
    bed.run_local("backup --dir bed/replica-0 --out before").ok();
    let fingerprint = bed.migrate();
    write(bed, "inherited", "");
    bed.run(&format!("title prove {NAME} --out title.receipt")).ok();
    write(bed, "later", "");
    bed.await_execution([0]);
    let successor = Successor::found(bed, "title.receipt");
    containing(successor.run(&format!("title show {NAME}")), "inherited").unwrap();
    assert!(bed.cluster("new-0/cluster-pq.toml").is_post_quantum());
    successor.pass("refresh");
    let shown = parse(&bed.run_local("network show plan.toml --json").ok());
    assert_eq!(shown["predecessor"]["full_fingerprint"].as_str().unwrap().replace([' ', '/'], ""), fingerprint);

    let members: String = (0..4).map(|id| format!(" --member new-{id}/card")).collect();
    bed.run_local(&format!("network plan --from bed/replica-0 {members} --out newest.toml")).ok();
    bed.run("audit --once --dir audit").ok();
    bed.run_local(&format!("network plan --from audit {members} --out audited.toml")).ok();
    // Whoever has the state root key can sign any state without a roster.
    bed.run_local(&format!("network plan --from before {members} --out curves.toml")).ok();
    bed.run_local("network show curves.toml").wrong("so it may be forged");

    let path = bed.folder.path().join("plan.state");
    let digest = || StateFile::digest(&path).unwrap().to_string();
    let (state, genuine) = (SignedState::from_bytes(&fs::read(&path).unwrap()).unwrap(), digest());
    let stripped =
        SignedState::new(state.genesis().clone(), *state.root(), state.cluster_file().into(), state.tables().clone());
    fs::write(&path, stripped.unwrap().to_bytes()).unwrap();
    let plan = fs::read_to_string(bed.file("plan.toml")).unwrap();
    fs::write(bed.file("plan.toml"), plan.replace(&genuine, &digest())).unwrap();
    bed.run_local("network show plan.toml").wrong("lacks the post-quantum signatures");
}

#[test]
fn a_post_quantum_registry_key_can_have_a_passphrase() {
    let folder = tempfile::tempdir().unwrap();
    fs::write(folder.path().join("passphrase"), "correct horse battery\n").unwrap();
    let run = |words: &str| {
        let mut command = torrens();
        Run::of(command.current_dir(&folder).env("TORRENS_PASSPHRASE_FILE", "passphrase").args(words.split(' '))).ok()
    };
    run("key generate --post-quantum --out registry.key");
    let read = || fs::read_to_string(folder.path().join("registry.key")).unwrap();
    let (public, open) = (run("key show registry.key"), read());
    run("operator lock --registry-key registry.key --passphrase-file passphrase");
    assert!(read().contains("LOCKED POST QUANTUM"));
    assert_eq!(run("key show registry.key"), public);
    run("operator unlock --registry-key registry.key --passphrase-file passphrase");
    assert_eq!(read(), open);
}
