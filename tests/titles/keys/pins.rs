//! A pin matches for one period of ownership, and never again.

use super::fronts::{Fronts, Mode};
use super::{ALICE, LOOKUP, as_alice, curve_testbed, lookup, pin, signed_pin, ssh_key};
use crate::support::eventually;
use crate::support::successor::Successor;
use crate::support::testbed::Testbed;

fn run_all(bed: &Testbed, commands: &str) {
    for command in commands.split(';') {
        bed.run(&format!("title {command} {ALICE}")).ok();
    }
}

const THERE_AND_BACK: &str = "rekey --key alice.key --new-key bob.key; rekey --key bob.key --new-key alice.key";

pub fn every_change_of_owners_ends_a_pin(bed: &Testbed) {
    let fronts = Fronts::start(bed);
    let mut pins = vec![pin(bed, ALICE)];
    run_all(
        bed,
        "protect --key alice.key --delegate bob.key=www; transfer --key alice.key --to bob.key; cancel --key alice.key",
    );
    assert_eq!(pin(bed, &format!("www.{ALICE}")), pins[0]);
    for change in [
        THERE_AND_BACK,
        "transfer --key alice.key --to bob.key; accept --key bob.key; transfer --key bob.key --to alice.key; accept --key alice.key",
        "release --key alice.key; register --key alice.key",
        "protect --key alice.key --key bob.key --owner alice.key --owner bob.key --threshold 2",
        "protect --key alice.key --key bob.key --owner alice.key --owner bob.key --threshold 1",
        "protect --key alice.key --key bob.key --owner alice.key --owner bob.key --threshold 2; protect --key alice.key --key bob.key --owner alice.key --owner bob.key --threshold 1",
        "protect --key alice.key --owner alice.key",
    ] {
        run_all(bed, change);
        let new = pin(bed, ALICE);
        assert!(!pins.contains(&new), "{change}");
        fronts.set([Mode::Old; 4]);
        assert_eq!(pin(bed, ALICE), new, "{change}");
        fronts.set([Mode::Correct; 4]);
        pins.push(new);
    }
    as_alice(bed, "key publish", "--for ssh-user laptop.pub").ok();
    let current = pins.pop().unwrap();
    for old in pins {
        lookup(bed, ALICE, &format!("ssh-user --pin {old}")).refused(&format!("torrens key pin {ALICE}"));
    }
    lookup(bed, ALICE, &format!("ssh-user --pin {}", &current[..30])).wrong("whole output");
    for modes in [[Mode::Busy; 4], [Mode::Old, Mode::Down, Mode::Correct, Mode::Correct]] {
        fronts.set(modes);
        eventually("a pinned lookup", || {
            let run = bed.run(&format!("key lookup {ALICE} --for ssh-user --pin {current}"));
            if run.code == 0 { Ok(()) } else { Err(run.err) }
        });
    }
}

#[test]
#[ignore = "long"]
fn a_successor_keeps_only_the_current_pin() {
    let bed = curve_testbed();
    bed.key("bob");
    let key = ssh_key(bed.folder.path(), "laptop", "ed25519");
    as_alice(&bed, "key publish", "--for ssh-user laptop.pub").ok();
    let first = pin(&bed, ALICE);
    run_all(&bed, THERE_AND_BACK);
    let (second, signed) = (pin(&bed, ALICE), signed_pin(&bed, "alice.key"));
    std::fs::copy(bed.path("cluster.toml"), bed.file("old.toml")).unwrap();
    bed.run(&format!("title prove {ALICE} --out receipt")).ok();
    let successor = Successor::found(&bed, "receipt");
    assert!(successor.run(&format!("{LOOKUP} {ALICE} --for ssh-user --pin {second}")).starts_with(&key));
    let later = ssh_key(bed.folder.path(), "desktop", "ed25519");
    successor.run(&format!("key publish {ALICE} --key alice.key --for ssh-user desktop.pub"));
    let found = successor.run(&format!("{LOOKUP} {ALICE} --for ssh-user --pin {signed}"));
    assert!(found.contains(&key) && found.contains(&later), "{found}");
    assert!(successor.run(&format!("title prove {ALICE} --deeds --out deed")).contains("No chain"));
    successor.run("verify deed --from bob.key --predecessor old.toml");
    let mut pins = vec![first, second];
    for change in [THERE_AND_BACK, "release --key alice.key; register --key alice.key"] {
        for command in change.split(';') {
            successor.run(&format!("title {command} {ALICE}"));
        }
        let new = successor.run(&format!("key pin {ALICE}")).trim().to_owned();
        assert!(!pins.contains(&new), "{change}");
        pins.push(new);
    }
}
