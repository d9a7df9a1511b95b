//! An auditor finds nothing in an honest cluster, and proves what more than f members do together.

mod colluders;
mod forks;

use std::fs::{self, File};
use std::net::Ipv4Addr;
use std::path::Path;
use std::process::Command;

use serde_json::Value;

use torrens::client::input::read_der;
use torrens::crypto::ed25519::PublicKey;
use torrens::zone::rrset::{Rrset, Rtype};
use torrens_server::audit::evidence::{Evidence, Signed, Start};

use self::colluders::{FalseServer, hasten_checkpoint, name, prune, sign_certificate, sign_record, steal};
use crate::support::manual::Page;
use crate::support::owner::NAME;
use crate::support::process::{Process, Run};
use crate::support::testbed::{Testbed, copy_folder, torrens};
use crate::support::{Steps, eventually};

fn with_title() -> Testbed {
    with_title_in(Testbed::start(&[]))
}

fn with_title_in(bed: Testbed) -> Testbed {
    bed.key("alice");
    bed.run(&format!("title register {NAME} --key alice.key")).ok();
    set(&bed, "alice", "www 60 A 192.0.2.1");
    bed
}

#[track_caller]
fn set(bed: &Testbed, key: &str, record: &str) {
    bed.run_with(&format!("title set {NAME} --key {key}.key"), &[record]).ok();
}

fn issue(bed: &Testbed) {
    let request = format!(
        "req -new -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout tls.key -out tls.csr -subj /CN={NAME}"
    );
    Run::of(Command::new("openssl").args(request.split(' ')).current_dir(bed.folder.path())).ok();
    bed.run(&format!("cert issue {NAME} --key alice.key --csr tls.csr --out genuine.pem")).ok();
}

fn command(bed: &Testbed, words: &str) -> Command {
    let mut command = torrens();
    command.current_dir(bed.folder.path()).env("XDG_STATE_HOME", bed.folder.path()).args(words.split_whitespace());
    command
}

#[track_caller]
fn audit(bed: &Testbed, options: &str, exit: i32) -> Value {
    let run = bed.run(&format!("audit --once --json {options}"));
    assert_eq!(run.code, exit, "{}{}", run.out, run.err);
    serde_json::from_str(&run.out).unwrap()
}

/// Starts these replicas by hand. Each stops with its value.
fn start(bed: &Testbed, replicas: u16) -> Vec<Process> {
    let started = (0..replicas).map(|id| bed.start_replica(id)).collect();
    eventually("the replicas", || {
        let run = bed.run(&format!("title show {NAME} --timeout 1"));
        if run.code == 0 { Ok(()) } else { Err(run.err) }
    });
    started
}

/// Waits until the first `replicas` replicas have stored the same signed state root.
#[track_caller]
fn await_one_root(bed: &Testbed, replicas: u16) {
    let fetch = |replica: u16| {
        let url = format!("http://127.0.0.1:{}/v1/head", bed.http(replica));
        Run::of(Command::new("curl").args(["--silent", "--fail", "--noproxy", "*", &url])).out
    };
    eventually("one state root on all replicas", || {
        let heads: Vec<String> = (0..replicas).map(fetch).collect();
        if heads.iter().all(|head| !head.is_empty() && *head == heads[0]) { Ok(()) } else { Err(format!("{heads:?}")) }
    });
}

/// Checks that `torrens verify` proves a violation, and refuses the file after a bit was flipped. Returns the evidence.
#[track_caller]
fn proven(bed: &Testbed, violation: &Value, kind: &str, statement: &str) -> Evidence {
    let file = violation["evidence"].as_str().unwrap_or_else(|| panic!("no evidence: {violation}"));
    let verified = bed.json(&format!("verify {file}"), &[]);
    assert_eq!((&verified["kind"], &verified["statement"]), (&Value::from(kind), &violation["statement"]));
    assert!(verified["statement"].as_str().unwrap().contains(statement), "{verified}");
    let printed = bed.run(&format!("verify {file}")).ok();
    Page::read("docs/operators/audit.md").section("Evidence").assert_output("torrens verify", &printed);
    let mut bytes = fs::read(bed.file(file)).unwrap();
    let (evidence, middle) = (Evidence::from_bytes(&bytes).unwrap(), bytes.len() / 2);
    bytes[middle] ^= 1;
    fs::write(bed.file("altered"), bytes).unwrap();
    bed.run("verify altered").refused("damaged or was modified");
    evidence
}

#[track_caller]
fn refused(bed: &Testbed, evidence: Evidence, why: &str) {
    fs::write(bed.file("altered"), evidence.to_bytes()).unwrap();
    bed.run("verify altered").refused(why);
}

/// The signed root that a successor's plan from `directory` starts at.
#[track_caller]
fn plan_from(bed: &Testbed, directory: &Value, plan: &str) -> Value {
    let mut members = String::new();
    for id in 0..4 {
        if !Path::new(&bed.file(&format!("new-{id}"))).exists() {
            let ports = format!("--dns-port 1{id}53 --http-port 1{id}54 --peers-port 1{id}55");
            let words = format!("operator new --name new-{id} --address 127.0.0.1 {ports} --dir new-{id}");
            Run::of(&mut command(bed, &words)).ok();
        }
        members += &format!(" --member new-{id}/card");
    }
    let words = format!("network plan --json --from {} --out {plan}.toml {members}", directory.as_str().unwrap());
    serde_json::from_str::<Value>(&Run::of(&mut command(bed, &words)).ok()).unwrap()["predecessor"]["root"].take()
}

#[test]
#[ignore = "long"]
fn an_honest_cluster_gives_no_finding_under_load_or_across_epochs() {
    let (mut steps, mut bed) = (Steps::new(), with_title());
    issue(&bed);
    set(&bed, "alice", "*.any 60 A 192.0.2.2");
    bed.run("title register sold.names.example --key alice.key").ok();
    bed.run(&format!("title prove {NAME} --out first.receipt")).ok();
    let given = format!("--name www.{NAME} --name x.any.{NAME} --name nobody.names.example --certificate genuine.pem");
    let first = audit(&bed, &format!("--dir audit {given} --receipt first.receipt"), 0);
    assert!(first["checked"]["answers"].as_u64() > Some(4 * 33) && first["checked"]["certificates"] == 5, "{first}");
    assert_eq!((&first["gaps"], &first["notes"]), (&Value::Array(vec![]), &Value::Array(vec![])));
    copy_folder(bed.file("audit").as_ref(), bed.file("absent").as_ref());

    steps.next("records change during every pass, and the shares are refreshed");
    let mut running =
        command(&bed, &format!("audit --dir audit --json --interval 1 {given} --cluster bed/cluster.toml"));
    let auditor =
        Process::start(running.stdout(File::create(bed.file("passes")).unwrap()), bed.file("audit.log").as_ref());
    let passes = |bed: &Testbed| -> Vec<Value> {
        let text = fs::read_to_string(bed.file("passes")).unwrap();
        text.lines().filter_map(|line| serde_json::from_str(line).ok()).collect()
    };
    let mut count = 0;
    let mut write_until = |epoch: u64| {
        eventually("passes in the epoch", || {
            count += 1;
            set(&bed, "alice", &format!("www 60 A {}", Ipv4Addr::from(0xc612_0000 + count)));
            let in_epoch = passes(&bed).iter().filter(|pass| pass["last_good"]["epoch"] == epoch).count();
            if in_epoch >= 2 {
                Ok(())
            } else {
                Err(format!("{:?} {:?}", passes(&bed).last(), fs::read_to_string(bed.file("audit.log"))))
            }
        });
    };
    write_until(0);
    bed.run("audit --once --dir audit").wrong("another process is using");
    let bob = bed.key("bob");
    bed.run("title register bob.names.example --key bob.key").ok();
    // The refresh makes a checkpoint, so these changes of keys fall into the absent auditor's gap.
    bed.run(&format!("title transfer {NAME} --key alice.key --to {bob}")).ok();
    bed.key("spare");
    bed.run(&format!("title protect {NAME} --key alice.key --recovery spare.key")).ok();
    // The cluster supplies the buyer's key here, so no chain leads to it.
    bed.run("title transfer sold.names.example --key alice.key --to bob.names.example. --yes").ok();
    bed.run("title accept sold.names.example --key bob.key").ok();
    bed.pass("refresh", &[]);
    write_until(1);
    assert!(auditor.stop().success());
    for pass in passes(&bed) {
        assert!(pass["result"] == "ok" && pass["gaps"] == Value::Array(vec![]), "{pass}");
    }

    steps.next("a restarted auditor and a new one agree, and a successor can start from either");
    let (restarted, new) = (audit(&bed, "--dir audit", 0), audit(&bed, "--dir new", 0));
    assert!(new["gaps"] == Value::Array(vec![]) && new["last_good"]["epoch"] == 1, "{new}");
    assert_eq!(plan_from(&bed, &restarted["last_good"]["directory"], "restarted"), restarted["last_good"]["root"]);

    steps.next("the blocks are gone, and one operator closes the log");
    // A replica that lags could not fetch the pruned blocks.
    bed.await_execution(0..4);
    bed.stop();
    (0..4).for_each(|replica| prune(&bed, replica));
    let config = bed.text("replica-3/replica.toml");
    let closed = if config.contains("[http]") {
        config.replace("[http]", "[http]\nlog = []")
    } else {
        config + "\n[http]\nlog = []\n"
    };
    fs::write(bed.path("replica-3/replica.toml"), closed).unwrap();
    let _replicas = start(&bed, 4);
    bed.await_execution(0..4);
    let late = audit(&bed, "--dir late", 0);
    assert!(late["gaps"][0]["from_height"] == 0 && late["gaps"][0]["operations"].as_u64() > Some(5), "{late}");
    assert!(
        late["notes"].to_string().contains("replica-3 does not serve the log: its operator has restricted"),
        "{late}"
    );
    assert_eq!(audit(&bed, "--dir later --receipt first.receipt", 6)["unchecked_receipts"][0], "first.receipt");
    let absent = audit(&bed, "--dir absent", 6);
    assert_eq!(absent["gaps"][0]["from_height"], first["last_good"]["height"]);
    assert_eq!(absent["gaps"][0]["changed_titles"], 2, "{absent}");
    assert_eq!(absent["gaps"][0]["unsigned_names"], Value::from(["sold.names.example."]), "{absent}");
    assert_eq!(plan_from(&bed, &absent["gaps"][0]["state_before"], "before"), first["last_good"]["root"]);
    let again = bed.run("audit --once --dir absent").ok();
    assert!(
        again.contains("were not executed") && again.contains("No violation. Executed the log from the checkpoint"),
        "{again}"
    );
    bed.run("audit --once --dir bed/replica-0").wrong("not an auditor's directory");
    bed.run("audit --once --dir audit --receipt genuine.pem").wrong("not a receipt");
}

#[test]
#[ignore = "long"]
fn an_auditor_that_was_off_for_several_epochs_has_no_gap() {
    let bed = with_title();
    audit(&bed, "--dir audit", 0);
    for epoch in 1..=3 {
        bed.pass("refresh", &[]);
        eventually("the next epoch", || {
            let status: Value = serde_json::from_str(&bed.run("status --json").ok()).unwrap();
            if status["epoch"] == epoch { Ok(()) } else { Err(status.to_string()) }
        });
        set(&bed, "alice", &format!("www 60 A 198.51.100.{epoch}"));
    }
    let pass = audit(&bed, "--dir audit", 0);
    assert!(pass["gaps"] == Value::Array(vec![]) && pass["last_good"]["epoch"] == 3, "{pass}");
}

#[test]
fn an_rrset_that_a_removal_of_access_shrank_is_no_forgery() {
    let bed = with_title();
    let server = bed.key("server");
    bed.run(&format!("title protect {NAME} --key alice.key --delegate {server}=_acme-challenge:TXT")).ok();
    bed.run_with(
        &format!("title add {NAME} --key alice.key"),
        &["_acme-challenge 60 TXT a", "_acme-challenge 60 TXT b"],
    )
    .ok();
    let (owner, rrset) =
        (name(&format!("_acme-challenge.{NAME}")), Rrset::new(Rtype::TXT, 60, vec![vec![1, b'a'], vec![1, b'b']]));
    let rrsig = sign_record(&bed, &owner, &rrset);
    let remove = format!("title access {NAME} --key alice.key --remove {server}");
    bed.run_with(&remove, &["--keep", "\"a\""]).ok();
    bed.await_execution(0..4);
    bed.kill_replica(3);

    let _server = FalseServer::start(&bed, 3, vec![(owner, rrset, rrsig)]);
    let found = audit(&bed, "--dir audit", 7);
    assert!(
        found["violations"] == Value::Array(vec![]) && found["unexplained"].to_string().contains("earlier value"),
        "{found}"
    );
}

#[test]
fn a_forged_record_and_a_forged_certificate_are_proven() {
    let bed = with_title();
    issue(&bed);
    set(&bed, "alice", "mail 60 A 192.0.2.3");
    set(&bed, "alice", "mail 60 A 192.0.2.4");
    let signed = |label: &str, last: u8| {
        let (owner, rrset) = (name(&format!("{label}.{NAME}")), Rrset::new(Rtype::A, 60, vec![vec![192, 0, 2, last]]));
        let rrsig = sign_record(&bed, &owner, &rrset);
        (owner, rrset, rrsig)
    };
    bed.kill_replica(3);

    // One replica can serve an old record with its valid signature.
    let server = FalseServer::start(&bed, 3, vec![signed("mail", 3)]);
    let stale = audit(&bed, "--dir audit", 7);
    assert!(
        stale["violations"] == Value::Array(vec![]) && stale["unexplained"].to_string().contains("earlier value"),
        "{stale}"
    );
    drop(server);

    let genuine = read_der(bed.file("genuine.pem").as_ref(), &["CERTIFICATE"]).unwrap().to_vec();
    fs::write(bed.file("forged.pem"), sign_certificate(&bed, &genuine)).unwrap();
    bed.run("verify forged.pem").ok();
    let _server = FalseServer::start(&bed, 3, vec![signed("www", 66), signed("bank", 66)]);
    let found =
        audit(&bed, &format!("--dir audit --name bank.{NAME} --certificate forged.pem --certificate genuine.pem"), 1);
    let [certificate, absent, changed] = &found["violations"].as_array().unwrap()[..] else { panic!("{found}") };
    proven(&bed, absent, "record", &format!("bank.{NAME}. 60 IN A 192.0.2.66"));
    let record = proven(&bed, changed, "record", &format!("www.{NAME}. 60 IN A 192.0.2.66"));
    let certificate = proven(&bed, certificate, "certificate", "bobby.names.example");
    assert_eq!(plan_from(&bed, &found["last_good"]["directory"], "plan"), found["last_good"]["root"]);

    // Anyone can get a timestamp, but that makes no evidence of what the cluster signed honestly.
    let Evidence::Forgery { state, signed: Signed::Record(mut record), time_stamp } = record else { panic!() };
    (record.owner, record.rrset, record.rrsig) = signed("www", 1);
    refused(&bed, Evidence::Forgery { state, signed: Signed::Record(record.clone()), time_stamp }, "not timestamped");
    let stamp = |signed: &Signed| {
        fs::write(bed.file("document"), torrens::codec::encode(signed)).unwrap();
        drop(fs::remove_file(bed.file("document.tsr")));
        bed.run("notarise document").ok();
        fs::read(bed.file("document.tsr")).unwrap()
    };
    let current = Signed::Record(record.clone());
    (record.owner, record.rrset, record.rrsig) = signed("mail", 3);
    let honest = [
        (current, "contains what was signed"),
        (Signed::Certificate(genuine), "contains what was signed"),
        (Signed::Record(record), "earlier value"),
    ];
    let stamped = honest.map(|(signed, why)| (stamp(&signed), signed, why));
    let Evidence::Forgery { state: early, .. } = certificate else { panic!() };
    let (time_stamp, signed, _) = stamped[0].clone();
    refused(&bed, Evidence::Forgery { state: early, signed, time_stamp }, "may be later than the state");
    bed.run(&format!("title notarise {NAME} document --key alice.key --receipt later.receipt")).ok();
    await_one_root(&bed, 3);
    let state = torrens_server::successor::export(&bed.path("replica-0"), None, &|_| {}).unwrap().state.to_bytes();
    for (time_stamp, signed, why) in stamped {
        refused(&bed, Evidence::Forgery { state: state.clone(), signed, time_stamp }, why);
    }
}

#[test]
#[ignore = "long"]
fn a_stolen_title_is_proven_and_a_successor_starts_before_the_theft() {
    let (mut steps, mut bed) = (Steps::new(), with_title());
    let thief = bed.key("mallory");
    bed.run(&format!("title prove {NAME} --out honest.receipt")).ok();
    let before = audit(&bed, "--dir audit", 0);
    for copy in ["unnamed", "absent"] {
        copy_folder(bed.file("audit").as_ref(), bed.file(copy).as_ref());
    }
    bed.run("title register bob.names.example --key alice.key --receipt later.receipt").ok();
    // A replica that lags would execute the rest on its altered state, and stop as diverged.
    await_one_root(&bed, 4);
    bed.stop();
    copy_folder(&bed.dir(), bed.file("honest").as_ref());

    steps.next("three members invent a transfer");
    (0..3).for_each(|replica| steal(&bed, replica, NAME, PublicKey::parse(&thief).unwrap(), true));
    let replicas = start(&bed, 3);
    set(&bed, "mallory", "www 60 A 203.0.113.66");
    bed.run(&format!("title prove {NAME} --out stolen.receipt")).ok();
    let found = audit(&bed, "--dir audit", 1);
    let evidence =
        proven(&bed, &found["violations"][0], "execution", &format!("{NAME}. under that root: it belongs to {thief}"));
    assert!(found["last_good"]["height"].as_u64() >= before["last_good"]["height"].as_u64(), "{found}");
    assert_eq!(plan_from(&bed, &found["last_good"]["directory"], "plan"), found["last_good"]["root"]);
    let state =
        torrens_replica::signed_state::SignedState::from_bytes(&fs::read(bed.file("plan.state")).unwrap()).unwrap();
    let (_, row) =
        state.tables()[&torrens::rows::Table::Title].iter().find(|(key, _)| key == name(NAME).as_wire()).unwrap();
    let alice = Run::of(&mut command(&bed, "key show alice.key")).ok();
    assert_eq!(torrens::directory::layout::read_title(row).unwrap().owner.to_string(), alice.trim());
    assert_eq!(audit(&bed, "--dir audit", 1)["violations"], found["violations"], "the result is kept");

    steps.next("its parts prove nothing else");
    let Evidence::Execution { start: from, blocks, root, mut titles } = evidence else { panic!() };
    assert!(matches!(from, Start::State(_)));
    let with = |start: &Start, blocks: &[Vec<u8>], root: &[u8], titles: &[_]| Evidence::Execution {
        start: start.clone(),
        blocks: blocks.to_vec(),
        root: root.to_vec(),
        titles: titles.to_vec(),
    };
    let honest: torrens::client::report::receipt::Receipt =
        serde_json::from_slice(&fs::read(bed.file("later.receipt")).unwrap()).unwrap();
    refused(&bed, with(&from, &blocks, &honest.head, &[]), "lead to the signed state root");
    refused(&bed, with(&from, &blocks[..blocks.len() / 3], &root, &titles), "do not reach");
    titles[0].title.rows[0].0[40] ^= 1;
    refused(&bed, with(&from, &blocks, &root, &titles), "does not match its signed state root");

    steps.next("a new auditor proves it from the genesis");
    let late = audit(&bed, "--dir late --sample 0 --receipt stolen.receipt --receipt honest.receipt", 1);
    proven(&bed, &late["violations"][0], "execution", &format!("it belongs to {thief}"));
    assert!(late["last_good"]["height"].is_u64(), "{late}");
    drop(replicas);

    steps.next("they take the title without a history, and sign a checkpoint");
    fs::remove_dir_all(bed.dir()).unwrap();
    fs::rename(bed.file("honest"), bed.dir()).unwrap();
    fs::remove_dir_all(bed.file("torrens")).unwrap();
    for replica in 0..3 {
        steal(&bed, replica, NAME, PublicKey::parse(&thief).unwrap(), false);
        hasten_checkpoint(&bed, replica);
    }
    let replicas = start(&bed, 3);
    bed.run("title register mallory.names.example --key mallory.key --receipt mallory.receipt").ok();
    let unnamed = audit(&bed, "--dir unnamed --sample 0", 1);
    proven(&bed, &unnamed["violations"][0], "execution", &format!("it belongs to {thief}"));

    steps.next("they also withhold the blocks");
    drop(replicas);
    (0..3).for_each(|replica| prune(&bed, replica));
    let _replicas = start(&bed, 3);
    let absent = audit(&bed, "--dir absent", 1);
    let evidence = proven(&bed, &absent["violations"][0], "history", "but its history gives it to");
    assert_eq!(absent["last_good"]["root"], before["last_good"]["root"]);
    let Evidence::History { earlier: Some(earlier), .. } = evidence else { panic!() };
    refused(&bed, Evidence::History { earlier: None, later: earlier }, "history explains it");
}
