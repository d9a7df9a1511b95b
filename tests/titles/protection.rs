//! Owners protect their names, lose keys, and have them stolen.

use std::process::Command;

use crate::support::dns::dig;
use crate::support::eventually;
use crate::support::process::{Process, Run};
use crate::support::testbed::{AGENT_SOCKET, CURVES, Testbed, torrens};

const NAME: &str = "alice.names.example.";

fn owner(bed: &Testbed) -> String {
    bed.json(&format!("title show {NAME}"), &[])["title"]["owner"].as_str().unwrap().to_owned()
}

#[test]
#[ignore = "long"]
fn a_stolen_key_takes_no_locked_name_and_a_lost_one_is_recovered() {
    let bed = Testbed::start(&[]);
    let [_, lock, recovery, new, newer] = ["alice", "lock", "recovery", "new", "newer"].map(|name| bed.key(name));
    let thief = bed.key("thief");
    bed.run(&format!("title register {NAME} --key alice.key")).ok();
    let protect = format!("title protect {NAME} --key alice.key --lock {lock} --recovery {recovery} --delay 5s");
    bed.run(&protect).refused("new");
    bed.run(&format!("{protect} --key lock.key")).ok();
    let card = bed.run(&format!("title show {NAME}")).ok();
    assert!(card.contains(&lock) && card.contains(&recovery) && card.contains("5 seconds"), "{card}");

    // The thief of the owner's key asks for the name, and the lock objects.
    let offered = bed.run(&format!("title transfer {NAME} --key alice.key --to {thief}")).ok();
    assert!(offered.contains("Nothing has changed yet") && offered.contains("--key lock.key"), "{offered}");
    bed.run(&format!("title accept {NAME} --key thief.key")).refused("is pending until");
    let delegate = format!("title protect {NAME} --key alice.key --delegate {new}=_acme-challenge:TXT");
    let asked = bed.run(&delegate).ok();
    assert!(asked.contains("Nothing has changed yet") && asked.contains("title complete"), "{asked}");
    assert!(!bed.run(&format!("{delegate} --key lock.key")).ok().contains("Nothing has changed"));
    bed.run(&format!("title transfer {NAME} --key alice.key --to {thief}")).ok();
    bed.run(&format!("title cancel {NAME} --key lock.key")).ok();
    bed.run(&format!("title accept {NAME} --key thief.key")).refused("has no pending transfer offer");
    // Lock and recovery name a new key at once.
    bed.run(&format!("title rekey {NAME} --key lock.key --key recovery.key --new-key new.key")).ok();
    assert_eq!(owner(&bed), new);
    bed.run_with(&format!("title set {NAME} --key alice.key"), &["www A 192.0.2.66"]).refused("does not own");
    bed.run_with(&format!("title set {NAME} --key new.key"), &["www A 192.0.2.1"]).ok();

    // That one is lost. Nobody objects.
    let said = bed.run(&format!("title rekey {NAME} --key recovery.key --new-key newer.key")).ok();
    assert!(said.contains("unless the change is cancelled"), "{said}");
    assert_eq!(owner(&bed), new);
    eventually("it has waited long enough", || {
        let run = bed.run(&format!("title complete {NAME} --key newer.key"));
        if run.code == 0 { Ok(()) } else { Err(run.err + &run.out) }
    });
    assert_eq!(owner(&bed), newer);
}

#[test]
fn two_of_three_owners_sign_on_separate_machines() {
    let bed = Testbed::start(&[]);
    let [alice, bob, carol] = ["alice", "bob", "carol"].map(|name| bed.key(name));
    bed.run(&format!("title register {NAME} --key alice.key")).ok();
    let owners = format!("--owner {alice} --owner {bob} --owner {carol} --needed 2");
    let recovery = format!("--recovery {} --recovery {}", bed.key("dave"), bed.key("erin"));
    let propose = |more: &str| bed.run(&format!("title protect {NAME} --key alice.key --cosigner {bob} {more}"));
    std::fs::write(bed.file("draft"), propose(&owners).ok()).unwrap();
    let shown = bed.run("title sign draft --show").ok();
    assert!(shown.contains("key removed or threshold raised"), "{shown}");
    bed.run(&format!("title protect {NAME} --key alice.key --key bob.key {owners} {recovery} --recovery-threshold 2"))
        .ok();
    for (options, warns) in [
        (format!("--owner {alice} --owner {bob}"), true),
        (format!("--owner {alice} --owner {bob} --threshold 2"), false),
        (format!("--owner {alice}"), false),
        (recovery, true),
    ] {
        let run = propose(&options);
        assert!(run.code == 0 && run.err.contains("can sign instead of 2") == warns, "{options}: {run:?}");
    }
    let set = |more: &str| bed.run_with(&format!("title set {NAME} --key alice.key {more}"), &["www A 192.0.2.1"]);
    set("").refused("are required: collect the missing signatures");

    let draft = set(&format!("--cosigner {carol}")).ok();
    let line = draft.split_whitespace().find(|word| word.starts_with("torrens-operation:")).unwrap();
    let shown = bed.run(&format!("title sign {line} --key carol.key --show")).ok();
    assert!(shown.contains("www.alice.names.example. 3600 A 192.0.2.1"), "{shown}");
    bed.run(&format!("title sign {line} --key bob.key")).refused("not one of this operation's signers");
    let unasked = bed.run(&format!("title sign {line} --key carol.key"));
    assert!(unasked.err.contains("www.alice.names.example. 3600 A 192.0.2.1"), "{}", unasked.err);
    unasked.wrong("add --yes");
    bed.run(&format!("title sign {line} --key carol.key --yes")).ok();
    assert!(bed.run(&format!("title show {NAME}")).ok().contains("www.alice.names.example. 3600 IN A 192.0.2.1"));

    let draft = bed.run_with(&format!("title set {NAME} --key alice.key --cosigner {carol}"), &["www NS ns.example."]);
    std::fs::write(bed.file("draft"), draft.ok()).unwrap();
    let signed = bed.run("title sign draft --key carol.key --yes");
    assert!(signed.code == 0 && signed.err.contains("hides www.alice.names.example. A"), "{signed:?}");
}

#[test]
fn a_delegated_key_changes_only_records_in_its_scope() {
    let bed = Testbed::start(&[]);
    bed.key("alice");
    let server = bed.key("server");
    bed.run(&format!("title register {NAME} --key alice.key")).ok();
    bed.run(&format!("title protect {NAME} --key alice.key --delegate {server}=_acme-challenge:TXT")).ok();
    bed.run_with(&format!("title set {NAME} --key server.key"), &["_acme-challenge 60 TXT x"]).ok();
    bed.run_with(&format!("title set {NAME} --key server.key"), &["www A 192.0.2.66"]).refused("the delegated key");
}

#[test]
fn no_concurrent_change_is_lost() {
    let bed = Testbed::start(&[]);
    bed.key("alice");
    bed.run(&format!("title register {NAME} --key alice.key")).ok();
    std::thread::scope(|scope| {
        for at in 1..=4 {
            let (set, record) = (format!("title set {NAME} --key alice.key"), format!("n{at} A 192.0.2.{at}"));
            let bed = &bed;
            scope.spawn(move || bed.run_with(&set, &[&record]).ok());
        }
    });
    let card = bed.run(&format!("title show {NAME}")).ok();
    assert!((1..=4).all(|at| card.contains(&format!("192.0.2.{at}"))), "{card}");
}

#[test]
fn a_document_is_notarised_and_a_released_name_is_free() {
    let bed = Testbed::start(&[]);
    let (_, bob) = (bed.key("alice"), bed.key("bob"));
    bed.run(&format!("title register {NAME} --key alice.key")).ok();
    std::fs::write(bed.file("contract"), "abc").unwrap();
    bed.run(&format!("title notarise {NAME} contract --key alice.key")).ok();
    let history = bed.run(&format!("title history {NAME}")).ok();
    assert!(history.contains("ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad"), "{history}");
    bed.run(&format!("title release {NAME} --key alice.key")).ok();
    bed.run(&format!("title show {NAME}")).refused("is not registered");
    bed.run(&format!("title register {NAME} --key bob.key")).ok();
    assert_eq!(owner(&bed), bob);
    bed.run_with(&format!("title set {NAME} --key bob.key"), &["www A 192.0.2.1"]).ok();
    assert!(bed.run(&format!("title history {NAME}")).ok().contains("released"));
}

/// Such a key as security keys, smart cards and TPMs have, in the one place where nobody can read it that a test has.
#[test]
fn a_key_that_only_an_ssh_agent_has_owns_a_name() {
    let bed = Testbed::start(&[]);
    let (id, socket) = (bed.file("id"), bed.file(AGENT_SOCKET));
    Run::of(Command::new("ssh-keygen").args(["-q", "-t", "ecdsa", "-b", "256", "-N", "", "-f", &id])).ok();
    let register = format!("title register {NAME} --key id.pub");
    bed.run(&register).wrong("agent cannot be reached");
    let _agent =
        Process::start(Command::new("ssh-agent").args(["-D", "-a", &socket]), &bed.folder.path().join("agent.log"));
    eventually("the agent's socket", || std::fs::metadata(&socket).map_err(|error| error.to_string()));
    bed.run(&register).wrong("did not sign");
    Run::of(Command::new("ssh-add").arg(&id).env("SSH_AUTH_SOCK", &socket)).ok();
    std::fs::remove_file(&id).unwrap();

    bed.run(&register).ok();
    bed.run_with(&format!("title set {NAME} --key id.pub"), &["www A 192.0.2.1"]).ok();
    let public = Run::of(torrens().args(["key", "show", &bed.file("id.pub")])).ok().trim().to_owned();
    assert_eq!(owner(&bed), public);
    bed.await_records(0, &format!("www.{NAME}"), "A", &["192.0.2.1"]);
    let key = dig(bed.dns(0), &format!("{NAME} KEY"));
    assert!(key.answers[0].contains(" KEY 512 3 13 "), "{:?}", key.answers);

    // From there to a file and back.
    let alice = bed.key("alice");
    bed.run(&format!("title rekey {NAME} --key id.pub --new-key alice.key")).ok();
    assert_eq!(owner(&bed), alice);
    bed.run(&format!("title transfer {NAME} --key alice.key --to {public}")).ok();
    bed.run(&format!("title accept {NAME} --key id.pub")).ok();
    assert_eq!(owner(&bed), public);
}

/// Where the operators had nobody wait until now.
#[test]
fn a_thief_with_the_owners_key_asks_for_the_name_and_the_owner_cancels() {
    let policy = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&policy, "[default]\nnotice = \"0s\"\n").unwrap();
    let bed = Testbed::start(&[CURVES, "--policy", policy.path().to_str().unwrap()]);
    let [alice, thief, recovery] = ["alice", "thief", "recovery"].map(|name| bed.key(name));
    bed.run(&format!("title register {NAME} --key alice.key")).ok();

    let options = ["decision-delay = \"5d\"", "setup-time = \"0s\""];
    let draft = bed.run_with("network propose names.example. --after 8s", &options).ok();
    let draft = draft.split_whitespace().next().unwrap();
    let approve = |replica: u16| {
        let dir = bed.path(&format!("replica-{replica}"));
        let said = Run::of(torrens().args(["operator", "approve", draft, "--dir"]).arg(dir)).ok();
        assert!(said.contains("decision-delay 5d"), "an operator reads what he signs: {said}");
        said.split_whitespace().next().unwrap().to_owned()
    };
    let approvals: Vec<String> = (0..3).map(approve).collect();
    bed.run(&format!("network change {}", approvals.join(" "))).ok();
    let history = bed.run(&format!("title history {NAME}")).ok();
    assert!(history.contains("delays for title changes are updated") && history.contains("decision-delay 5d"));

    // The thief has a copy of Alice's key.
    eventually("it is in force", || {
        let said = bed.run(&format!("title transfer {NAME} --key alice.key --to {thief}")).ok();
        if said.contains("the change is pending until") { Ok(()) } else { Err(said) }
    });
    bed.run(&format!("title accept {NAME} --key thief.key")).refused("is pending until");
    let card = bed.run(&format!("title show {NAME}")).ok();
    assert!(
        card.contains("single key  transfers and key changes signed by one key are delayed by 5d")
            && card.contains("requested by owners"),
        "{card}"
    );
    bed.run(&format!("title cancel {NAME} --key alice.key")).ok();
    bed.run(&format!("title accept {NAME} --key thief.key")).refused("has no pending transfer offer");
    let said = bed.run(&format!("title release {NAME} --key alice.key")).ok();
    assert!(said.contains("is pending and can be cancelled"), "{said}");
    let card = bed.run(&format!("title show {NAME}")).ok();
    assert!(card.contains("released, available for registration"), "{card}");
    let protect = format!("title protect {NAME} --key alice.key --recovery {recovery}");
    bed.run(&protect).refused("request-pending");
    bed.run(&format!("title cancel {NAME} --key alice.key")).ok();
    bed.run(&protect).ok();
    assert_eq!(owner(&bed), alice);
}
