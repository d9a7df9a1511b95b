//! No removal of a key is confirmed while a lookup could still return the key.

use std::fs;
use std::thread;

use super::fronts::Fronts;
use super::fronts::Mode::{Correct, Down, Lagging, Lying, Old};
use super::{ALICE, LOOKUP, as_alice, curve_testbed, lookup, pin, ssh_key};
use crate::support::eventually;
use crate::support::owner::Owner;
use crate::support::process::Run;
use crate::support::testbed::{Testbed, torrens};

const NOT_CONFIRMED: i32 = 3;
const TIMEOUT: &str = "5";

/// Each way to end a login, with the label of the title that it is tried on.
const REMOVALS: [(&str, &str); 15] = [
    ("by-file", "key withdraw NAME --key alice.key --for ssh-user laptop.pub"),
    ("all-sealed", "key withdraw NAME --key alice.key --all --sealed"),
    ("replaced", "title set NAME --key alice.key '_ssh-user TXT none'"),
    ("deleted", "title set NAME --key alice.key --delete _ssh-user TXT"),
    ("pruned", "title set NAME --key alice.key --file other.zone --prune --apply-access"),
    ("removed", "title remove NAME --key alice.key '_ssh-user TXT \"KEY\"'"),
    ("delegated", "title add NAME --key alice.key '@ NS ns.example.org.'"),
    ("undone", "title undo NAME --key alice.key"),
    ("drafted", "title sign draft --key bob.key --yes"),
    ("released", "title release NAME --key alice.key"),
    ("sold", "title accept NAME --key bob.key"),
    ("rekeyed", "title rekey NAME --key alice.key --new-key bob.key"),
    ("protected", "title protect NAME --key alice.key --key bob.key --owner bob.key"),
    ("agent-rrset", "update delete _ssh-user.NAME TXT"),
    ("agent-name", "update delete _ssh-user.NAME"),
];

fn title(label: &str) -> String {
    format!("{label}.names.example")
}

/// Runs a step for every removal at once, because most steps wait for a timeout.
fn for_each_removal(step: impl Fn(&str, &str) + Sync) {
    thread::scope(|scope| {
        for (label, command) in REMOVALS {
            let step = &step;
            scope.spawn(move || step(&title(label), &command.replace("NAME", &title(label))));
        }
    });
}

/// A pinned lookup by a machine that has saved no height.
fn stateless_lookup(bed: &Testbed, name: &str, options: &str) -> Run {
    let pin = fs::read_to_string(bed.file(name)).unwrap();
    let words = format!("{options} {name} --for ssh-user --pin {pin} --state unused");
    Run::of(torrens().current_dir(bed.folder.path()).args(words.split(' ')))
}

#[test]
fn every_removal_needs_a_quorum_that_intersects_the_lookups() {
    let bed = curve_testbed();
    let fronts = Fronts::start(&bed);
    let owner = Owner::with_key(bed, "alice.key", &["--timeout", TIMEOUT]);
    let bed = &owner.bed;
    let key = ssh_key(bed.folder.path(), "laptop", "ed25519");
    let snapshot = || fronts.snapshot(bed, REMOVALS.iter().map(|(label, _)| title(label)));
    let is_not_confirmed = |command: &str, options: &[&str]| {
        if command.starts_with("update") {
            let run = owner.update("nsupdate", "-v", &format!("zone names.example\n{command}"));
            assert!(run.code != 0 && run.err.contains("SERVFAIL"), "{command}: {run:?}");
        } else {
            let words = shlex::split(&command.replace("KEY", &key)).unwrap();
            let mut torrens = torrens();
            torrens.current_dir(bed.folder.path()).env("XDG_STATE_HOME", bed.folder.path()).args(words);
            let run = Run::of(torrens.args(["--cluster", "bed/cluster.toml", "--timeout", TIMEOUT]).args(options));
            assert_eq!(run.code, NOT_CONFIRMED, "{command}: {run:?}");
        }
    };
    lookup(bed, ALICE, "ssh-user --state unused").wrong("the current members are unknown");
    fs::create_dir(bed.file("unused")).unwrap();
    bed.key("bob");
    fs::write(bed.file("other.zone"), "www 300 A 192.0.2.1\n").unwrap();
    for_each_removal(|name, _| _ = bed.run(&format!("title register {name} --key alice.key")).ok());
    let drafted = format!("{} --key alice.key", title("drafted"));
    bed.run(&format!("title protect {drafted} --owner alice.key --owner bob.key")).ok();
    snapshot();
    for_each_removal(|name, _| {
        bed.run(&format!("key publish {name} --key alice.key --for ssh-user laptop.pub")).ok();
        fs::write(bed.file(name), pin(bed, name)).unwrap();
    });
    fs::write(bed.file("draft"), bed.run(&format!("key withdraw {drafted} --all --cosigner bob.key")).ok()).unwrap();
    bed.run(&format!("title transfer {} --key alice.key --to bob.key", title("sold"))).ok();

    // Two replicas agree that there is nothing to remove.
    fronts.set([Down, Down, Lagging, Lying]);
    for_each_removal(|name, command| {
        if !command.starts_with("title sign") {
            is_not_confirmed(command, &["--state", &format!("state-{name}")]);
        }
    });

    // Two replicas report the removal, and then that there is nothing left to remove.
    snapshot();
    fronts.set([Correct, Correct, Lagging, Lagging]);
    for_each_removal(|name, command| {
        let direct = || stateless_lookup(bed, name, &format!("{LOOKUP} --cluster direct.toml"));
        assert!(direct().ok().starts_with(&key));
        eventually(command, || {
            is_not_confirmed(command, &[]);
            let run = direct();
            if run.code == 1 { Ok(()) } else { Err(format!("{run:?}")) }
        });
        is_not_confirmed(command, &[]);
    });

    // A Byzantine and a lagging replica mislead an ordinary read, but not a lookup.
    fronts.set([Down, Down, Lagging, Lying]);
    assert!(bed.run(&format!("title export {} --state misled", title("by-file"))).ok().contains(&key));
    for_each_removal(|name, _| {
        let run = stateless_lookup(bed, name, "key lookup --cluster bed/cluster.toml");
        assert!(run.code == NOT_CONFIRMED && run.out.is_empty() && run.err.contains("within 4 s"), "{run:?}");
    });

    // One faulty replica prevents nothing.
    for fault in [Down, Lying] {
        fronts.set([fault, Correct, Correct, Correct]);
        fronts.snapshot(bed, [ALICE.to_owned()].into_iter());
        as_alice(bed, "key publish", "--for ssh-user laptop.pub").ok();
        assert!(lookup(bed, ALICE, &format!("ssh-user --pin {}", pin(bed, ALICE))).ok().starts_with(&key));
        fronts.snapshot(bed, [ALICE.to_owned()].into_iter());
        as_alice(bed, "key withdraw", "laptop.pub").ok();
        lookup(bed, ALICE, "ssh-user").refused("no-such-key");
    }
}

#[test]
#[ignore = "long"]
fn a_busy_title_starves_neither_lookups_nor_withdrawals() {
    let bed = curve_testbed();
    let key = ssh_key(bed.folder.path(), "laptop", "ed25519");
    bed.key("bob");
    as_alice(&bed, "title protect", "--delegate bob.key=@:A").ok();
    let pinned = format!("ssh-user --pin {}", pin(&bed, ALICE));
    let owner = Owner::with_key(bed, "bob.key", &[]);
    let bed = &owner.bed;
    // More than a replica searches in one step.
    let update = |n: u32| format!("update delete {ALICE} A\nupdate add {ALICE} 60 A 192.0.2.{}", n % 256);
    let updates = (0..300).map(update).collect::<Vec<_>>().join("\nsend\n");
    thread::scope(|scope| {
        let writer = scope.spawn(|| owner.update("nsupdate", "-v", &format!("zone names.example\n{updates}")).ok());
        for _ in 0..3 {
            as_alice(bed, "key publish", "--for ssh-user laptop.pub").ok();
            assert!(lookup(bed, ALICE, &pinned).ok().starts_with(&key));
            as_alice(bed, "key withdraw", "laptop.pub").ok();
            lookup(bed, ALICE, &pinned).refused("no-such-key");
        }
        assert!(!writer.is_finished(), "the commands waited for the title to become idle");
    });
    lookup(bed, ALICE, &pinned).refused("no-such-key");
    let fronts = Fronts::start(bed);
    fronts.set([Old; 4]);
    lookup(bed, ALICE, &pinned).refused("no-such-key");
}
