//! An outdated view of a title's keys neither enters an operation nor passes for an all-clear.

use super::fronts::Fronts;
use super::fronts::Mode::{Behind, Correct, Down, Lagging, Lying};
use super::{ALICE, as_alice, curve_testbed};
use crate::support::testbed::Testbed;

#[test]
fn owners_do_not_act_on_outdated_keys() {
    let bed = curve_testbed();
    let fronts = Fronts::start(&bed);
    let [thief, _, _] = ["thief", "bob", "new"].map(|name| bed.key(name));
    bed.run("title register bob.names.example --key bob.key").ok();
    as_alice(&bed, "title protect", "--delegate thief.key=@").ok();
    fronts.snapshot(&bed, [ALICE.to_owned()].into_iter());
    as_alice(&bed, "title protect", "--no-delegates").ok();

    // Each command has a new state directory, so that no saved height excludes the old replies.
    for (command, options) in [("protect", "--delegate bob.key=www"), ("rekey", "--new-key new.key")] {
        for replies in [2, 1, 0] {
            fronts.set([Behind(replies); 4]);
            let run = as_alice(&bed, &format!("title {command}"), &format!("{options} --state {command}-{replies}"));
            assert!(run.code == 0 || run.err.contains("wrong-sequence"), "{run:?}");
            fronts.set([Correct; 4]);
            let shown = bed.run(&format!("title show {ALICE} --json --state {command}-{replies}")).ok();
            assert!(!shown.contains(&thief), "{command} restored a delegate: {shown}");
            if run.code == 0 {
                break;
            }
        }
    }

    overtaken_edits_overwrite_nothing(&bed, &fronts);

    fronts.set([Down, Down, Lagging, Lying]);
    for command in [
        "title list --key alice.key --state list".to_owned(),
        format!("title watch {ALICE} --once --state watch"),
        format!("title transfer bob.names.example --key bob.key --to {ALICE} --state transfer"),
    ] {
        let run = bed.run(&format!("{command} --timeout 3"));
        assert!(run.code == 3 && !run.err.contains("belongs to"), "{command}: {run:?}");
    }
}

fn overtaken_edits_overwrite_nothing(bed: &Testbed, fronts: &Fronts) {
    let keys = "--key new.key --key bob.key --owner alice.key --owner bob.key --delegate thief.key=@";
    as_alice(bed, "title protect", keys).ok();
    let add = |options: &str, record| bed.run_with(&format!("title add {ALICE} {options}"), &[record]);
    let draft = add("--key alice.key --cosigner bob.key", "@ TXT drafted").ok();
    let alone = add("--key thief.key", "@ TXT first");
    assert!(alone.code == 0 && !alone.err.contains("other operations"), "{alone:?}");
    std::fs::write(bed.file("draft"), draft).unwrap();
    bed.run("title sign draft --key bob.key --yes").refused("wrong-sequence");

    // A delegated key can void a replacement, but not a removal.
    for (verb, record) in [("set", "@ TXT replacement"), ("remove", "@ TXT first")] {
        let draft = bed.run_with(&format!("title {verb} {ALICE} --key alice.key --cosigner bob.key"), &[record]).ok();
        std::fs::write(bed.file(verb), draft).unwrap();
    }
    add("--key thief.key", "@ TXT unseen").ok();
    bed.run("title sign set --key bob.key --yes").refused("wrong-sequence");
    bed.run("title sign remove --key bob.key --yes").ok();
    let records = bed.run(&format!("title export {ALICE}")).ok();
    assert_eq!(
        ["first", "replacement", "unseen"].map(|text| records.contains(text)),
        [false, false, true],
        "{records}"
    );

    // Without co-signers, an owner yields to a delegated key.
    let writers = ["thief", "alice", "thief", "bob", "thief", "alice"].into_iter().enumerate();
    std::thread::scope(|scope| {
        for (index, key) in writers.clone() {
            let command = format!("title add {ALICE} --key {key}.key --state writer-{index}");
            scope.spawn(move || bed.run_with(&command, &[&format!("@ TXT {key}-{index}")]).ok());
        }
    });
    bed.await_execution(0..4);
    let records = bed.run(&format!("title export {ALICE}")).ok();
    assert!(writers.into_iter().all(|(index, key)| records.contains(&format!("{key}-{index}"))), "{records}");

    // A removal succeeds even if every attempt is overtaken, and removes only the records that it names.
    fronts.snapshot(bed, [ALICE.to_owned()].into_iter());
    add("--key thief.key", "@ TXT second").ok();
    fronts.set([Behind(u8::MAX); 4]);
    let deleted = bed.run_with(&format!("title remove {ALICE} --key alice.key --state overtaken"), &["@ TXT unseen"]);
    fronts.set([Correct; 4]);
    assert!(deleted.code == 0 && !deleted.err.contains("overtook this one"), "{deleted:?}");
    let records = bed.json(&format!("title show {ALICE} --state overtaken"), &[])["title"]["records"].to_string();
    assert!(records.contains("second") && !records.contains("unseen"), "{records}");
}
