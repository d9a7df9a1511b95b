//! A cluster is succeeded by one with other members and keys, and its owners and resolvers carry on.

mod handover;
mod last_changes;
mod state_file;

use std::fs;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use serde_json::Value;

use torrens::config::file::write_new;
use torrens::config::parents::Parent;
use torrens::config::plan::successor::state_digest;
use torrens::config::{ReplicaFile, SecretBundle};
use torrens_core::text::pem;
use torrens_zone::access::Access;
use torrens_zone::name::Name;

use crate::support::dns::{Unbound, delv, dig, serial, signatures, try_dig};
use crate::support::ports::Ports;
use crate::support::process::{Process, Run};
use crate::support::testbed::{Testbed, copy_folder, torrens};
use crate::support::{eventually, nsupdate, tail};

const ZONE: &str = "names.example.";
const ALICE: &str = "alice.names.example";

/// Runs a command in `folder`, which also holds the user's configuration and state.
fn run(folder: &Path, words: &str) -> Run {
    Run::of(command(folder).args(words.split_whitespace()))
}

fn command(folder: &Path) -> Command {
    let mut command = torrens();
    command.current_dir(folder).env("XDG_STATE_HOME", folder).env("XDG_CONFIG_HOME", folder.join("config"));
    command.env_remove("TORRENS_CLUSTER");
    command
}

#[track_caller]
fn json(folder: &Path, words: &str) -> Value {
    serde_json::from_str(&run(folder, &format!("{words} --json")).ok()).unwrap()
}

/// Four new operators in `new-0` to `new-3`.
struct Founders {
    folder: PathBuf,
    base: u16,
    replicas: Vec<Process>,
}

impl Founders {
    fn new(folder: &Path, base: u16) -> Self {
        Self::with_api_at(folder, base, 4)
    }

    /// The peer port follows the API's, which is `api` above the DNS port.
    fn with_api_at(folder: &Path, base: u16, api: u16) -> Self {
        for id in 0..4 {
            let [dns, http, peers] = [0, api, api + 1].map(|offset| base + 20 * id + offset);
            let ports = format!("--dns-port {dns} --http-port {http} --peers-port {peers}");
            run(folder, &format!("operator new --name new-{id} --address 127.0.0.1 {ports} --dir new-{id}")).ok();
        }
        Self { folder: folder.into(), base, replicas: Vec::new() }
    }

    fn plan(&self, options: &str) -> Run {
        let members: String = (0..4).map(|id| format!(" --member new-{id}/card")).collect();
        run(&self.folder, &format!("network plan {members} {options}"))
    }

    /// Waits until the database of a running replica suffices for a plan. Another replica may have issued the receipt.
    #[track_caller]
    fn await_state(&self, source: &str) {
        eventually("a state to plan from", || {
            let planned = self.plan(&format!("{source} --out probe.toml"));
            if planned.code == 0 { Ok(()) } else { Err(planned.err) }
        });
    }

    fn spawn(&self, id: u16, words: &str) -> Process {
        let mut command = command(&self.folder);
        command.args(words.split_whitespace()).args(["--dir", &format!("new-{id}")]).stdout(Stdio::null());
        Process::start(&mut command, &self.log(id))
    }

    fn log(&self, id: u16) -> PathBuf {
        self.folder.join(format!("new-{id}.log"))
    }

    /// Runs the ceremony, starts the replicas and waits until they serve the zone.
    fn found(&mut self, plan: &str) {
        let join = format!("network join {plan} --fixture-primes");
        let joining: Vec<Process> = (0..4).map(|id| self.spawn(id, &join)).collect();
        for (member, id) in joining.into_iter().zip(0..) {
            assert!(member.wait().success(), "{}", tail(&self.log(id)));
        }
        self.replicas = (0..4).map(|id| self.spawn(id, "replica")).collect();
        (0..4).for_each(|id| self.await_zone(id));
    }

    fn await_zone(&self, id: u16) {
        eventually("the successor's zone", || match try_dig(self.base + 20 * id, &format!("{ZONE} SOA")) {
            Ok(said) if !said.answers.is_empty() => Ok(()),
            _ => Err(tail(&self.log(id))),
        });
    }

    fn run(&self, words: &str) -> Run {
        run(&self.folder, &format!("{words} --cluster new-0/cluster.toml"))
    }

    #[track_caller]
    fn json(&self, words: &str) -> Value {
        json(&self.folder, &format!("{words} --cluster new-0/cluster.toml"))
    }

    #[track_caller]
    fn pass(&self, kind: &str) {
        let id = self.run(&format!("proposal new {kind} --dir new-0")).ok();
        for member in [1, 2] {
            self.run(&format!("proposal approve {} --yes --dir new-{member}", id.trim())).ok();
        }
    }

    /// Waits until every replica serves this many DNSKEY records, each with its RRSIG.
    #[track_caller]
    fn await_keys(&self, count: usize) {
        for port in (0..4).map(|id| self.base + 20 * id) {
            eventually("the DNSKEY RRset", || {
                let said = dig(port, &format!("+dnssec {ZONE} DNSKEY"));
                let counts = ["DNSKEY", "RRSIG"].map(|rtype| said.data(rtype).len());
                if counts == [count; 2] { Ok(()) } else { Err(format!("{said:?}")) }
            });
        }
    }
}

/// A testbed with a small zone and short TTLs. `policy` has further options.
fn old_cluster(policy: &str) -> Testbed {
    old_cluster_of("4", policy)
}

fn old_cluster_of(replicas: &str, policy: &str) -> Testbed {
    let inputs = tempfile::tempdir().unwrap();
    let [zone_file, policy_file] = ["zone", "policy"].map(|name| inputs.path().join(name).display().to_string());
    let records = "@ SOA ns hostmaster 1 1 1 1d 2\n@ NS ns\nns A 127.0.0.1\nwww A 192.0.2.1\n";
    fs::write(&zone_file, format!("$ORIGIN {ZONE}\n$TTL 2\n{records}")).unwrap();
    fs::write(&policy_file, format!("[default]\nmax-ttl = 2\n{policy}\n")).unwrap();
    Testbed::start(&["--replicas", replicas, "--zone", &zone_file, "--policy", &policy_file])
}

/// Has these old replicas sign in turn, as often as the protocol takes, and returns the result's file.
fn introduce(folder: &Path, homes: &[&str], signers: &str) -> String {
    let command =
        format!("zone introduce {ZONE} --successor new-0/cluster.toml --exchange signing --signers {signers}");
    let mut results =
        homes.iter().cycle().take(4 * homes.len()).map(|home| json(folder, &format!("{command} --dir {home}")));
    let signed = results.find(|result| result["result"] == "signed").expect("a signature within four rounds");
    signed["file"].as_str().unwrap().to_owned()
}

/// What owners can see of a title, apart from the state's height.
fn describe(ask: impl Fn(&str) -> Value, name: &str) -> [Value; 3] {
    [("title show", "title"), ("title history", "history"), ("cert list", "certificates")]
        .map(|(command, field)| ask(&format!("{command} {name}"))[field].clone())
        .map(|value| if value.is_null() { panic!("no answer about {name}") } else { value })
}

#[test]
#[ignore = "long"]
fn owners_and_resolvers_carry_on_after_half_the_members_are_lost() {
    let mut bed = old_cluster("term = \"30d\"\ndenial = \"nsec3\"\ntitle-rrsets = 600");
    let folder = &bed.folder.path().to_owned();
    let [_, recovery, server] = ["alice", "recovery", "server"].map(|name| bed.key(name));
    bed.key("bob");
    let unbound = Unbound::start_without_cache(&bed);
    bed.pass(&format!("key-policy {ZONE} --propagation-delay 1s --cds always"), &[]);
    bed.run(&format!("title register {ALICE} --key alice.key --receipt registered.receipt")).ok();
    bed.run(&format!("title protect {ALICE} --key alice.key --recovery {recovery} --delegate {server}=www:A")).ok();
    bed.run(&format!("title notarise {ALICE} bed/cluster.toml --key alice.key")).ok();
    let request = format!(
        "req -new -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout tls.key -out tls.csr -subj /CN={ALICE}"
    );
    Run::of(Command::new("openssl").args(request.split(' ')).current_dir(folder)).ok();
    for file in ["revoked", "valid"] {
        bed.run(&format!("cert issue {ALICE} --key alice.key --csr tls.csr --out {file}.pem")).ok();
    }
    bed.run(&format!("cert revoke {ALICE} --key alice.key --cert revoked.pem")).ok();
    bed.run(&format!("title prove {ALICE} --history --out early.receipt")).ok();
    bed.run_with(&format!("title set {ALICE} --key alice.key"), &["www 2 A 192.0.2.7"]).ok();
    let keygen = format!("-q -T KEY -a ED25519 -n ENTITY dyn.{ZONE}");
    let dynamic = Run::of(Command::new("dnssec-keygen").args(keygen.split(' ')).current_dir(folder)).ok();
    let dynamic = format!("{}.private", dynamic.trim());
    bed.run(&format!("title register dyn.{ZONE} --key {dynamic}")).ok();
    let update = nsupdate::datagram(folder, &dynamic, &format!("zone {ZONE}\nupdate add dyn.{ZONE} 2 A 192.0.2.9"));
    let draft = bed.run(&format!("title renew {ALICE} --key alice.key --cosigner {recovery}")).ok();
    fs::write(folder.join("draft"), draft).unwrap();
    bed.run(&format!("title prove {ALICE} --history --out history.receipt")).ok();
    let before = describe(|words| bed.json(words, &[]), ALICE);
    let old_fingerprint = bed.json("trust show", &[])["fingerprint"].as_str().unwrap().replace(' ', "");
    let published = bed.json("status", &[])["post_quantum"]["fingerprint"].take();
    run(folder, &format!("trust add bed/cluster.toml --fingerprint {old_fingerprint}")).ok();
    eventually("the old zone", || match unbound.validated(&format!("www.{ALICE}"), "A").data("A") {
        addresses if addresses == ["192.0.2.7"] => Ok(()),
        other => Err(format!("{other:?}")),
    });
    let old_serial = serial(bed.dns(0), ZONE);
    bed.run(&format!("title register bob.{ZONE} --key bob.key --receipt bob.receipt")).ok();
    // The successor takes the old addresses, which stands in for a change of the delegation.
    let mut new = Founders::new(folder, bed.ports.base);
    eventually("a running replica has reached the root", || {
        let planned = new.plan("--from bed/replica-0 --root bob.receipt --ca-algorithm rsa --out plan.toml");
        if planned.code == 0 { Ok(()) } else { Err(planned.err) }
    });
    bed.stop();
    for lost in [1, 3] {
        fs::remove_dir_all(bed.path(&format!("replica-{lost}"))).unwrap();
    }

    let early: Value =
        serde_json::from_str(&new.plan("--from bed/replica-0 --root early.receipt --out early.toml --json").ok())
            .unwrap();
    let shown = json(folder, "network show plan.toml");
    let count = |plan: &Value, field: &str| plan["predecessor"][field].as_u64().unwrap();
    assert_eq!(["titles", "protected", "certificates", "revoked"].map(|field| count(&shown, field)), [5, 1, 2, 1]);
    assert_eq!((count(&early, "titles"), count(&early, "left_out")), (3, 3));
    assert_eq!(shown["predecessor"]["fingerprint"], published);
    new.found("plan.toml");
    assert!(serial(new.base, ZONE) > old_serial);
    assert_eq!(describe(|words| new.json(words), ALICE), before);
    assert_eq!(dig(new.base, &format!("{ZONE} NSEC3PARAM")).answers.len(), 1);
    assert_eq!(new.json(&format!("zone keys {ZONE}"))["cds"], "always");

    // Nothing that was signed for the old cluster counts.
    assert_ne!(new.run("title sign draft --key recovery.key").code, 0);
    let socket = nsupdate::socket();
    socket.send_to(&update, (Ipv4Addr::LOCALHOST, new.base)).unwrap();
    let mut response = [0; 512];
    socket.recv(&mut response).unwrap();
    assert_ne!(response[3] & 15, 0);
    assert_eq!(new.json(&format!("title show dyn.{ZONE}"))["title"]["sequence"], 0);

    // The owner opts in, checks her title, and her delegated key still works.
    let fingerprint = new.json("trust show")["fingerprint"].as_str().unwrap().replace(' ', "");
    let add = format!("trust add http://127.0.0.1:{} --fingerprint {fingerprint}", new.base + 4);
    run(folder, &add).wrong("--replace");
    run(folder, &format!("{add} --replace")).ok();
    run(folder, "verify history.receipt").refused("predecessor.toml`");
    assert_eq!(json(folder, "title check history.receipt")["later"].as_array().unwrap().len(), 0);
    Run::of(command(folder).args(["title", "set", ALICE, "--key", "server.key", "www 2 A 192.0.2.8"])).ok();
    assert_eq!(json(folder, "title check early.receipt")["later"].as_array().unwrap().len(), 2);
    run(folder, "title check bob.receipt").ok();
    run(folder, "title check history.receipt --predecessor new-0/cluster.toml").refused("unproven");
    run(folder, &format!("cert revoke {ALICE} --key alice.key --cert valid.pem")).ok();
    run(folder, &format!("cert issue {ALICE} --key alice.key --csr tls.csr --out new.pem")).ok();
    run(folder, &format!("title rekey {ALICE} --key recovery.key --key alice.key --new-key bob.key")).ok();
    run(folder, "title check history.receipt").refused("keys or protection have changed");

    // The two survivors introduce the new key, and the resolver keeps its old trust anchor.
    assert!(!delv(&bed, 0, ZONE, &format!("www.{ZONE}"), "A").contains("fully validated"));
    let alone = format!("zone introduce {ZONE} --successor new-0/cluster.toml --exchange alone --dir bed/replica-0");
    run(folder, &format!("{alone} --signers 0")).wrong("needs 2 signers");
    run(folder, &format!("{alone} --signers 1,2")).wrong("not among the request's signers");
    let introduction = introduce(folder, &["bed/replica-0", "bed/replica-2"], "0,2");
    let ds = fs::read_to_string(folder.join("new-0/trust/names.example.ds")).unwrap();
    let fields: Vec<&str> = ds.split_whitespace().skip_while(|field| *field != "DS").collect();
    fs::write(folder.join("new.ds"), format!("{ZONE} 1 IN {}\n", fields.join(" "))).unwrap();
    new.pass(&format!("confirm-ds {ZONE} new.ds"));
    new.pass(&format!("introduce-key {introduction}"));
    new.await_keys(2);
    assert_eq!(unbound.validated(&format!("www.{ALICE}"), "A").data("A"), ["192.0.2.8"]);
    assert_eq!(unbound.validated(&format!("free.{ZONE}"), "A").status, "NXDOMAIN");

    // A replica that loses its database starts from the inherited state again.
    assert!(new.replicas.pop().unwrap().stop().success());
    run(folder, "backup --dir new-3 --out backup").ok();
    fs::remove_file(folder.join("new-3/inherited.state")).unwrap();
    assert!(!new.spawn(3, "replica --lost-disk").wait().success());
    assert!(tail(&new.log(3)).contains("inherited.state: cannot be read"), "{}", tail(&new.log(3)));
    fs::copy(folder.join("backup/inherited.state"), folder.join("new-3/inherited.state")).unwrap();
    new.replicas.push(new.spawn(3, "replica --lost-disk"));
    new.await_zone(3);
    new.await_keys(2);

    // Once the parent has replaced the DS record, the old key goes.
    new.pass(&format!("confirm-ds {ZONE} new.ds"));
    new.await_keys(1);
    assert_eq!(signatures(new.base, ZONE, "DNSKEY").len(), 1);
}

#[test]
fn three_holders_introduce_a_successor_with_algorithm_13() {
    introduce_with_ecdsa(13);
}

#[test]
fn three_holders_introduce_a_successor_with_algorithm_14() {
    introduce_with_ecdsa(14);
}

fn introduce_with_ecdsa(algorithm: u8) {
    let mut bed = old_cluster(&format!("algorithm = \"{algorithm}\""));
    let folder = &bed.folder.path().to_owned();
    let unbound = Unbound::start_without_cache(&bed);
    unbound.validated(&format!("www.{ZONE}"), "A");
    bed.run(&format!("title prove www.{ZONE} --out www.receipt")).ok();
    let mut new = Founders::new(folder, bed.ports.base);
    new.await_state("--from bed/replica-1");
    bed.stop();
    new.plan("--from bed/replica-1 --out plan.toml").ok();
    new.found("plan.toml");
    let command = format!("zone introduce {ZONE} --successor new-0/cluster.toml --exchange two --dir bed/replica-1");
    run(folder, &format!("{command} --signers 1,2")).wrong("needs 3 signers");
    introduce(folder, &["bed/replica-1", "bed/replica-2"], "1,2 --rebuild-key");
    fs::remove_dir_all(folder.join("signing")).unwrap();
    let introduction = introduce(folder, &["bed/replica-1", "bed/replica-2", "bed/replica-3"], "1,2,3");
    new.pass(&format!("introduce-key {introduction}"));
    new.await_keys(2);
    assert_eq!(unbound.validated(&format!("ns.{ZONE}"), "A").data("A"), ["127.0.0.1"]);
    assert!(delv(&bed, 0, ZONE, &format!("www.{ZONE}"), "A").contains("fully validated"));
}

#[test]
#[ignore = "long"]
fn two_survivors_serve_an_ecdsa_zone_until_the_successor_takes_their_ports() {
    const SURVIVORS: [u16; 2] = [2, 3];
    const STANDBY: u16 = 18;
    let mut bed = old_cluster("algorithm = \"ecdsap256sha256\"");
    let (folder, base) = (&bed.folder.path().to_owned(), bed.ports.base);
    let unbound = Unbound::start_without_cache(&bed);
    bed.run(&format!("title prove www.{ZONE} --out www.receipt")).ok();
    let mut new = Founders::with_api_at(folder, base, 16);
    new.await_state("--from bed/replica-2");
    bed.stop();
    let key = "hmac-sha256:carried.:MDEyMzQ1Njc4OWFiY2RlZg==";
    let mut file = ReplicaFile::read(&bed.path("replica-2/replica.toml")).unwrap();
    let secondaries = &mut file.config.dns_secondaries;
    let name = |text| Name::parse(text, None).unwrap();
    secondaries.transfers = vec![Access { subnet: "127.0.0.1".parse().unwrap(), key: Some(name("carried.")) }];
    (secondaries.tsig_keys, secondaries.notify) = (Some("carried.keys".into()), Vec::new());
    let servers = vec![(Ipv4Addr::LOCALHOST, base + 19).into()];
    file.parents = vec![Parent { zone: name(ZONE), servers, check_interval: 3600 }];
    write_new(&bed.path("replica-2/carried.keys"), key.as_bytes(), 0o600).unwrap();
    fs::remove_file(bed.path("replica-2/replica.toml")).unwrap();
    file.write(&bed.path("replica-2/replica.toml")).unwrap();
    let await_keys = |port: u16, count: usize| {
        eventually("the DNSKEY RRset", || match try_dig(port, &format!("{ZONE} DNSKEY"))?.data("DNSKEY") {
            keys if keys.len() == count => Ok(()),
            keys => Err(format!("{keys:?}")),
        })
    };
    let validates = |replica| delv(&bed, replica, ZONE, &format!("www.{ZONE}"), "A").contains("fully validated");
    let old = SURVIVORS.map(|id| bed.start_replica(id));
    SURVIVORS.into_iter().for_each(|id| await_keys(bed.dns(id), 1));

    // The ceremony and the first signing run beside the survivors.
    new.plan("--from bed/replica-2 --out plan.toml").ok();
    let join = |id| format!("network join plan.toml {}", if id == 2 { "--settings-from bed/replica-2" } else { "" });
    for (member, id) in [0, 1, 2, 3].map(|id| new.spawn(id, &join(id))).into_iter().zip(0..) {
        assert!(member.wait().success(), "{}", tail(&new.log(id)));
    }
    assert_eq!(ReplicaFile::read(&folder.join("new-2/replica.toml")).unwrap().parents, file.parents);
    run(folder, "network join plan.toml --dir new-3 --settings-from bed/replica-3").ok();
    assert!(!new.spawn(2, "replica").wait().success());
    assert!(tail(&new.log(2)).contains("--standby"), "{}", tail(&new.log(2)));
    new.replicas = (0..4).map(|id| new.spawn(id, &format!("replica --standby {}", bed.dns(id) + STANDBY))).collect();
    (0..4).for_each(|id| await_keys(bed.dns(id) + STANDBY, 1));
    assert!(SURVIVORS.into_iter().all(validates));

    // Each survivor must agree to rebuilding the key, and to who does it.
    let sign = |id: u16, options: &str| {
        let common = "--successor new-0/cluster.toml --exchange signing";
        run(folder, &format!("zone introduce {ZONE} {common} --dir bed/replica-{id} {options}"))
    };
    sign(3, "--signers 3,2").wrong("--rebuild-key");
    sign(3, "--signers 3 --rebuild-key").wrong("needs 2 signers");
    sign(3, "--signers 1,2,3 --rebuild-key").wrong("omit --rebuild-key");
    let rebuild = "--signers 3,2 --rebuild-key";
    let started = sign(3, rebuild);
    assert!(started.code == 0 && started.err.contains("replica-3 rebuilds key") && started.err.contains("forge"));
    sign(2, "").wrong("--rebuild-key");
    sign(2, "--signers 2,3 --rebuild-key").wrong("differs from --signers");
    assert!(sign(2, rebuild).ok().contains("Your part is done"));
    for id in [3, 3, 2] {
        assert!(sign(id, rebuild).ok().contains("Signed"));
    }
    assert_eq!(fs::read_dir(folder.join("torrens/introductions")).unwrap().count(), 0);
    for id in SURVIVORS {
        let secrets = SecretBundle::of_replica(&bed.path(&format!("replica-{id}")), None, &|| unreachable!()).unwrap();
        let share = &secrets.zone_shares[&name(ZONE)];
        let message = fs::read_to_string(folder.join(format!("signing/round-2-replica-{id}.pem"))).unwrap();
        let bytes = pem::decode(&message, &["TORRENS ROOT MESSAGE"]).unwrap();
        assert!(!bytes.windows(16).any(|window| share.windows(16).any(|part| part == window)));
    }

    // Both clusters serve both keys before the first switch.
    new.pass("introduce-key signing/introduction.txt");
    (0..4).for_each(|id| await_keys(bed.dns(id) + STANDBY, 2));
    drop(old);
    let old = SURVIVORS.map(|id| {
        fs::copy(folder.join("signing/introduction.txt"), bed.path(&format!("replica-{id}/introduction.txt"))).unwrap();
        bed.start_replica(id)
    });
    SURVIVORS.into_iter().for_each(|id| await_keys(bed.dns(id), 2));
    assert!(SURVIVORS.into_iter().all(validates));

    let old_serial = serial(bed.dns(2), ZONE);
    for (replica, id) in old.into_iter().zip(SURVIVORS) {
        assert!(replica.stop().success() && new.replicas.remove(2).stop().success());
        new.replicas.push(new.spawn(id, "replica"));
        new.await_zone(id);
        assert!(serial(bed.dns(id), ZONE) > old_serial && SURVIVORS.into_iter().all(validates));
    }
    assert_eq!(unbound.validated(&format!("www.{ZONE}"), "A").data("A"), ["192.0.2.1"]);
    let transfer = format!("@127.0.0.1 -p {} -y {key} {ZONE} AXFR", bed.dns(2));
    eventually("a transfer with the old key", || {
        let said = Run::of(Command::new("dig").args(transfer.split(' '))).out;
        if said.contains("192.0.2.1") { Ok(()) } else { Err(said) }
    });
}

#[test]
#[ignore = "long"]
fn a_cluster_with_other_seats_and_keys_than_its_founders_gets_a_successor() {
    let mut bed = old_cluster_of("5", "");
    let folder = &bed.folder.path().to_owned();
    let founded = bed.json("trust show", &[]);
    bed.key("alice");
    bed.run(&format!("title register {ALICE} --key alice.key")).ok();
    let approve = |id: &str, replicas: &[u16]| {
        replicas.iter().for_each(|&replica| _ = bed.as_operator(replica, &format!("approve {id} --yes"), &[]).ok());
    };
    let await_epoch = |epoch: u64| {
        eventually("the next epoch", || {
            let said = bed.run("status --json");
            if said.code != 0 {
                return Err(format!("{said:?}"));
            }
            let status: Value = serde_json::from_str(&said.out).unwrap();
            let is_ready = |check: &Value| check["result"] != "failed";
            let is_done = status["epoch"] == epoch && status["checks"].as_array().unwrap().iter().all(is_ready);
            if is_done { Ok(status) } else { Err(status.to_string()) }
        })
    };

    // Replica 4 moves to seat 0.
    approve(&bed.propose("remove-member 0", &[]), &[1, 2, 3]);
    let membership = await_epoch(1)["membership"].take();
    assert_eq!(
        (&membership["members"][0]["peer_id"], &membership["keys"][0]["former_holders"]),
        (&4.into(), &1.into())
    );
    bed.as_operator(0, "new refresh", &[]).wrong("not a member now");
    bed.as_operator(1, "new cancel-epoch", &[]).wrong("no epoch change is in progress");

    let id = bed.as_operator(1, "new refresh --replace-keys", &[]).ok().trim().to_owned();
    fs::write(folder.join("proposal"), bed.run(&format!("proposal show {id} --export")).ok()).unwrap();
    let approval = json(folder, "proposal approve proposal --offline --yes --dir bed/replica-4");
    assert_eq!(approval["replica"], 0);
    bed.run(&format!("proposal submit {}", approval["signed"].as_str().unwrap())).ok();
    approve(&id, &[2]);
    await_epoch(2);
    let tag = &founded["key_tags"][ZONE][0];
    let checked = bed.run(&format!("check {ZONE}")).out;
    assert!(
        checked.lines().any(|line| line.contains(&format!("key {tag} of")) && line.contains("exposed")),
        "{checked}"
    );

    bed.run(&format!("title prove {ALICE} --history --out alice.receipt")).ok();
    assert_eq!(bed.json("trust refresh --export current.toml", &[])["fingerprint"], founded["fingerprint"]);
    for trust in ["bed", "current.toml --state none"] {
        run(folder, &format!("verify alice.receipt --trust {trust}")).ok();
    }
    let mut new = Founders::new(folder, bed.ports.base);
    new.await_state("--from bed/replica-4 --root alice.receipt");
    let published = bed.json("status", &[])["post_quantum"]["fingerprint"].take();
    bed.stop();

    let planned = new.plan("--from bed/replica-4 --root alice.receipt --out plan.toml").ok();
    assert!(planned.contains("signed in epoch 2") && planned.contains(published.as_str().unwrap()));
    new.found("plan.toml");
    new.run("title check alice.receipt --predecessor bed/cluster.toml").ok();
    let introduction = introduce(folder, &["bed/replica-4", "bed/replica-2"], &format!("0,2 --key-tag {tag}"));
    new.pass(&format!("introduce-key {introduction}"));
    new.await_keys(2);
}

/// The cluster that release 5139d82 wrote.
fn released_cluster() -> tempfile::TempDir {
    let folder = tempfile::tempdir().unwrap();
    Run::of(Command::new("tar").args(["xf", "tests/fixtures/cluster-5139d82.tar.xz", "-C"]).arg(folder.path())).ok();
    folder
}

#[test]
fn a_cluster_of_the_previous_release_gets_a_successor() {
    let (archive, ports) = (released_cluster(), Ports::take());
    let folder = archive.path();
    let mut new = Founders::new(folder, ports.base);
    // That release copied a checkpoint before its root was signed.
    new.plan("--from backup --out none.toml").wrong("has no signed state root");
    new.plan("--from replica-0 --root registered.receipt --ca-algorithm rsa --out early.toml").ok();
    new.plan("--from replica-0 --ca-algorithm rsa --out next.toml").ok();

    // Founders with different states do not found a cluster.
    let waiting = new.spawn(0, "network join early.toml --fixture-primes");
    let other = new.spawn(1, "network join next.toml --fixture-primes");
    eventually("a complaint", || {
        let said = tail(&new.log(0)) + &tail(&new.log(1));
        if said.contains("different plan") { Ok(()) } else { Err(said) }
    });
    drop((waiting, other));

    new.found("next.toml");
    for receipt in ["title", "history"] {
        let checked = new.json(&format!("title check {receipt}.receipt --predecessor signed.toml"));
        assert!(
            checked["later"] == Value::Array(Vec::new()) && checked["title"]["protection"].is_object(),
            "{checked}"
        );
    }
    new.run("title check free.receipt --predecessor signed.toml").wrong("neither a title nor an accepted operation");
    let set = |keys: &str| {
        let words = format!("title set team.{ZONE} {keys} --cluster new-0/cluster.toml");
        Run::of(command(folder).args(words.split(' ')).arg("@ 60 TXT successor"))
    };
    assert_ne!(set("--key alice.key").code, 0);
    set("--key alice.key --key carol.key").ok();
    new.pass(&format!("introduce-key {}", introduce(folder, &["replica-1", "backup"], "1,3")));
    new.await_keys(2);
}

#[test]
fn a_damaged_or_unsigned_state_is_refused() {
    let (archive, ports) = (released_cluster(), Ports::take());
    let folder = archive.path();
    let new = Founders::new(folder, ports.base);
    let planned: Value = serde_json::from_str(&new.plan("--from replica-0 --out next.toml --json").ok()).unwrap();
    let (plan, state) =
        (fs::read_to_string(folder.join("next.toml")).unwrap(), fs::read(folder.join("next.state")).unwrap());
    new.plan("--from replica-0 --out next.toml").wrong("already exists");
    let join = |plan: &str, state: Option<&[u8]>| {
        fs::write(folder.join("bad.toml"), plan).unwrap();
        state.inspect(|state| fs::write(folder.join("bad.state"), state).unwrap());
        run(folder, "network join bad.toml --dir new-0")
    };
    join(&plan, None).wrong("bad.state: is missing");
    join(&plan, Some(&state[..state.len() - 1])).wrong("is not the state that the plan names");

    // A dishonest author changes the state, and the plan with it.
    let find = |part: &[u8]| state.windows(part.len()).rposition(|window| window == part).unwrap();
    let root = planned["predecessor"]["root"].as_str().unwrap();
    let signed = data_encoding::BASE64URL_NOPAD.decode(root.split(':').nth(1).unwrap().as_bytes()).unwrap();
    for (at, complaint) in [
        (find(&[192, 0, 2, 7]), "does not match the signed state root"),
        (find(&signed) + 33, "is not signed by this cluster"),
    ] {
        let mut forged = state.clone();
        forged[at] ^= 1;
        let [honest, false_digest] = [&state, &forged].map(|state| state_digest(state).to_string());
        join(&plan.replace(&honest, &false_digest), Some(&forged)).wrong(complaint);
    }
    assert!(!folder.join("new-0/inherited.state").exists());

    let mut forged = signed.clone();
    forged[33] ^= 1;
    let forged = data_encoding::BASE64URL_NOPAD.encode(&forged);
    new.plan(&format!("--from replica-0 --root torrens-root:{forged} --out none.toml")).wrong("is not signed");
    new.plan("--from replica-0 --root alice.key --out none.toml").wrong("expected a receipt");
    new.plan("--from certbot --out none.toml").wrong("is not a replica's directory");
    copy_folder(&folder.join("backup"), &folder.join("damaged"));
    for table in ["000019", "000020"].map(|name| folder.join(format!("damaged/data/rocks/{name}.sst"))) {
        let mut bytes = fs::read(&table).unwrap();
        bytes[1000] ^= 1;
        fs::write(table, bytes).unwrap();
    }
    new.plan("--from damaged --out none.toml").wrong("damaged");
    assert!(!folder.join("none.toml").exists() && !folder.join("none.state").exists());
}

#[test]
fn exported_zone_files_keep_every_key_of_a_protected_title() {
    let archive = released_cluster();
    let folder = archive.path();
    assert_eq!(json(folder, "zone export replica-0 --out out")["zones"][0]["protected"].as_array().unwrap().len(), 3);
    let file = folder.join("out/names.example.zone");
    let text = fs::read_to_string(&file).unwrap();
    let [alice, carol] = ["alice", "carol"].map(|name| run(folder, &format!("key show {name}.key")).ok());
    let [alice, carol] = [&alice, &carol].map(|key| key.trim().strip_prefix("ed25519:").unwrap());
    assert!(text.contains(alice) && text.contains(carol), "{text}");

    let bed = Testbed::start(&["--zone", &file.display().to_string()]);
    let expected: Value = serde_json::from_str(&fs::read_to_string(folder.join("expected.json")).unwrap()).unwrap();
    let titles = &expected["state"]["titles"];
    for name in [ALICE, "team.names.example"] {
        let title = &bed.json(&format!("title show {name}"), &[])["title"];
        assert!(title["protection"].is_object(), "{title}");
        assert_eq!((&title["owner"], &title["protection"]), (&titles[name]["owner"], &titles[name]["protection"]));
    }
}
