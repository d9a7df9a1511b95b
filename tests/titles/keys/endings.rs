//! Access stays ended, whichever command has ended it.

use std::fs;

use super::{ALICE, as_alice, lookup, signed_pin, ssh_key, testbed};

#[test]
fn a_removed_login_key_returns_only_on_purpose() {
    let bed = testbed();
    let key = ssh_key(bed.folder.path(), "laptop", "ed25519");
    let login = format!("_ssh-user 300 TXT \"{key}\"");
    let others = ["www 300 CNAME host.example.org.", "@ 300 A 192.0.2.1"];
    let edit =
        |command: &str, records: &[&str]| bed.run_with(&format!("title {command} {ALICE} --key alice.key"), records);
    fs::write(bed.file("zone"), format!("{login}\n")).unwrap();
    for (command, with_others) in [("remove", false), ("remove", true), ("undo", false), ("undo", true)] {
        let records = [&[login.as_str()][..], if with_others { &others } else { &[] }].concat();
        edit("add --apply-access", &records).ok();
        edit(command, if command == "undo" { &[] } else { &records }).ok();
        edit("add", &[&login]).refused("changes-access");
        edit("set --file zone --sync-access", &[]).refused("changes-access");
        // The other records are no access.
        edit("add", &others).ok();
        edit("remove", &others).ok();
    }
    let run = edit("set --file zone --apply-access", &[]);
    assert!(run.code == 0 && run.err.contains("restores withdrawn access"), "{run:?}");

    // A file rotates keys.
    fs::write(bed.file("empty"), "@ 300 A 192.0.2.1\n").unwrap();
    for file in ["empty", "zone"] {
        edit(&format!("set --file {file} --prune --sync-access"), &[]).ok();
    }
    assert!(lookup(&bed, ALICE, "ssh-user").ok().contains(&key));
}

#[test]
fn one_operation_withdraws_a_login_key_and_makes_the_other_changes() {
    let bed = testbed();
    for name in ["bob", "tool"] {
        bed.key(name);
    }
    let [old, new] = ["old", "new"].map(|name| ssh_key(bed.folder.path(), name, "ed25519"));
    let [old, new] = [old, new].map(|key| format!("_ssh-user 300 TXT \"{key}\""));
    let alias = "www 300 CNAME host.example.org.";
    let edit =
        |command: &str, records: &[&str]| bed.run_with(&format!("title {command} {ALICE} --key alice.key"), records);
    let show = || bed.json(&format!("title show {ALICE}"), &[])["title"].take();
    as_alice(&bed, "title protect", "--owner alice.key --owner bob.key --threshold 1").ok();
    for (command, is_draft, has_delegate) in
        [("undo", false, false), ("remove", true, false), ("undo", true, false), ("undo", false, true)]
    {
        if has_delegate {
            as_alice(&bed, "title protect", "--delegate tool.key=@").ok();
        }
        edit("set --delete www CNAME", &[&old, "@ 300 A 192.0.2.1", "ttl 300 TXT a", "gone 300 TXT a"]).ok();
        let before = show();
        let changes = [new.as_str(), alias, "@ 300 A 192.0.2.2", "ttl 60 TXT a"];
        edit("set --apply-access --delete gone TXT", &changes).ok();
        let sequence = show()["sequence"].as_u64().unwrap();

        let records: &[&str] = if command == "undo" { &[] } else { &[&new, alias] };
        if is_draft {
            let draft = edit(&format!("{command} --cosigner bob.key"), records).ok();
            fs::write(bed.file("draft"), draft).unwrap();
            bed.run("title sign draft --key bob.key --yes").ok();
        } else {
            edit(command, records).ok();
        }
        let after = show();
        assert_eq!(after["sequence"], sequence + 1, "{command} {is_draft}");
        if command == "undo" {
            let others = |title: &serde_json::Value| {
                let records = title["records"].as_array().unwrap().iter().map(ToString::to_string);
                Vec::from_iter(records.filter(|record| !record.contains("_ssh-user")))
            };
            assert_eq!(others(&after), others(&before));
        }
        edit("add", &[&new]).refused("changes-access");
        edit("add", &[alias]).ok();
    }

    // The report names the DS record that goes with its delegation.
    as_alice(&bed, "title protect", "--no-delegates").ok();
    let cut = "sub NS ns.example.org.";
    edit("add", &[cut, &format!("sub DS 1 15 2 {}", "0".repeat(64))]).ok();
    edit("add --apply-access", &[&new]).ok();
    assert!(edit("remove", &[&new, cut]).ok().contains(" DS "));

    // The edit that deletes these RRsets would fit in a draft, but not with their records.
    let hosts = String::from_iter((0..400).map(|host| format!("h{host} TXT {}\n", "x".repeat(200))));
    fs::write(bed.file("hosts"), format!("{hosts}{new}\n")).unwrap();
    edit("set --file hosts --apply-access", &[]).ok();
    edit("undo --cosigner bob.key", &[]).refused("too-large");
    edit("undo", &[]).ok();
    edit("add", &[&new]).refused("changes-access");
}

#[test]
fn a_sale_withdraws_the_sellers_consent() {
    let bed = testbed();
    bed.key("bob");
    let consent = "_validation-persist 300 TXT \"names.example; accounturi=https://ca.example/acme/account/a\"";
    let add = |key: &str| bed.run_with(&format!("title add {ALICE} --key {key}"), &[consent]);
    add("alice.key").ok();
    as_alice(&bed, "title transfer", "--to bob.key").ok();
    bed.run(&format!("title accept {ALICE} --key bob.key")).ok();
    add("bob.key").refused("changes-access");
}

#[test]
fn keep_own_keeps_what_the_access_list_attributes_to_an_owner() {
    let bed = testbed();
    let [own, planted] = ["own", "planted"].map(|name| ssh_key(bed.folder.path(), name, "ed25519"));
    for name in ["next", "tool"] {
        bed.key(name);
    }
    as_alice(&bed, "key publish", "--for ssh-user own.pub").ok();
    as_alice(&bed, "title rekey", "--new-key next.key").ok();
    bed.run(&format!("title protect {ALICE} --key next.key --delegate tool.key=@")).ok();
    let mut records = Vec::from_iter((0..9).map(|host| format!("h{host} A 192.0.2.1")));
    records.extend([format!("_ssh-user TXT \"{planted}\""), "www CNAME @".into()]);
    bed.run_with(&format!("title add {ALICE} --key tool.key"), &Vec::from_iter(records.iter().map(String::as_str)))
        .ok();
    assert!(!bed.run(&format!("title access {ALICE}")).ok().contains("referral"));
    bed.run(&format!("title access {ALICE} --key next.key --remove tool.key --keep-own")).ok();
    assert_eq!(lookup(&bed, ALICE, "ssh-user").ok(), format!("{own} {ALICE}\n"));
}

#[test]
fn a_lookup_remembers_a_withdrawal_but_no_other_failure() {
    let bed = testbed();
    bed.key("bob");
    ssh_key(bed.folder.path(), "laptop", "ed25519");
    fs::create_dir(bed.file("memory")).unwrap();
    let [right, wrong] = ["alice.key", "bob.key"].map(|key| signed_pin(&bed, key));
    let look_up = |pin: &str| lookup(&bed, ALICE, &format!("ssh-user --remember memory --pin {pin}"));
    let change = |verb: &str| as_alice(&bed, &format!("key {verb}"), "--for ssh-user laptop.pub").ok();
    change("publish");
    look_up(&right).ok();
    look_up(&wrong).refused("pin-mismatch");
    look_up(&right).ok();
    change("withdraw");
    look_up(&right).refused("no-such-key");
    // To a lookup, this is the same as a replay by colluding replicas.
    change("publish");
    let run = look_up(&right);
    assert_eq!(run.code, 1, "{run:?}");
    let mark = run.err.lines().find_map(|line| line.split_once("delete ")).unwrap().1;
    fs::remove_file(bed.file(mark)).unwrap();
    look_up(&right).ok();
}

#[test]
fn a_co_owner_signs_ahead_of_the_others_leaving() {
    let bed = testbed();
    bed.key("bob");
    ssh_key(bed.folder.path(), "laptop", "ed25519");
    as_alice(&bed, "title protect", "--owner alice.key --owner bob.key --threshold 1").ok();
    for signers in ["", "--key bob.key"] {
        as_alice(&bed, "key publish", &format!("{signers} --for ssh-user laptop.pub")).ok();
    }
    as_alice(&bed, "title protect", "--key bob.key --owner bob.key").ok();
    lookup(&bed, ALICE, &format!("ssh-user --pin {}", signed_pin(&bed, "bob.key"))).ok();
}
