//! Publishing, looking up and withdrawing keys.

mod broken_curves;
mod claims;
mod collusion;
mod endings;
mod files;
pub(super) mod fronts;
mod pins;
mod programs;
mod quorums;
mod stale_reads;
mod theft;
mod types;

use std::fs;
use std::path::Path;
use std::process::Command;

use crate::support::process::Run;
use crate::support::testbed::{CURVES, Testbed, torrens};

const ALICE: &str = "alice.names.example";
/// A lookup's default timeout is too short for an overloaded machine.
const LOOKUP: &str = "key lookup --timeout 60";

fn shell(folder: &Path, script: &str) -> Run {
    let mut command = Command::new("sh");
    Run::of(command.args(["-ec", script]).current_dir(folder).env("HOME", folder).env_remove("SSH_AUTH_SOCK"))
}

/// Generates `NAME` and `NAME.pub`, and returns `TYPE BASE64`.
pub fn ssh_key(folder: &Path, name: &str, kind: &str) -> String {
    shell(folder, &format!("ssh-keygen -q -t {kind} -N '' -C comment -f {name}")).ok();
    fs::read_to_string(folder.join(format!("{name}.pub"))).unwrap().replace(" comment\n", "")
}

fn fingerprint(folder: &Path, name: &str) -> String {
    shell(folder, &format!("ssh-keygen -l -f {name}.pub")).ok().split(' ').nth(1).unwrap().to_owned()
}

/// A testbed in which `alice.key` owns [`ALICE`].
fn testbed() -> Testbed {
    with_alice(Testbed::start(&[]))
}

/// The same for fronts, which have no member keys.
fn curve_testbed() -> Testbed {
    with_alice(Testbed::start(&[CURVES]))
}

fn with_alice(bed: Testbed) -> Testbed {
    bed.key("alice");
    bed.run(&format!("title register {ALICE} --key alice.key")).ok();
    bed
}

fn as_alice(bed: &Testbed, command: &str, arguments: &str) -> Run {
    bed.run(&format!("{command} {ALICE} --key alice.key {arguments}"))
}

fn lookup(bed: &Testbed, name: &str, purpose: &str) -> Run {
    let run = bed.run(&format!("{LOOKUP} {name} --for {purpose}"));
    assert_eq!(run.code == 0, !run.out.is_empty(), "{run:?}");
    run
}

fn pin(bed: &Testbed, name: &str) -> String {
    bed.run(&format!("key pin {name}")).ok().trim().to_owned()
}

fn signed_pin(bed: &Testbed, owner: &str) -> String {
    bed.run(&format!("key pin {ALICE} --signed --owner {owner}")).ok().trim().to_owned()
}

#[test]
fn owners_manage_their_keys() {
    let bed = testbed();
    let [laptop, desktop] =
        [("laptop", "ed25519"), ("desktop", "rsa -b 2048")].map(|(name, kind)| ssh_key(bed.folder.path(), name, kind));
    keys_are_withdrawn_without_their_files(&bed, &laptop, &desktop);
    only_plain_keys_at_the_name_count(&bed, &laptop);
    publish_warns_of_other_powers(&bed);
    a_buyer_sees_and_clears_the_keys(&bed);
    pins::every_change_of_owners_ends_a_pin(&bed);
}

fn keys_are_withdrawn_without_their_files(bed: &Testbed, laptop: &str, desktop: &str) {
    let folder = bed.folder.path();
    as_alice(bed, "key publish", "--for ssh-user laptop.pub laptop").wrong("private key");
    as_alice(bed, "key publish", "--for tls laptop.pub").wrong("needs a certificate");
    lookup(bed, ALICE, "ssh-user").refused("no-such-key");
    for arguments in ["ssh-user laptop.pub", "ssh-user desktop.pub", "signing laptop.pub", "ssh-host laptop.pub"] {
        as_alice(bed, "key publish", &format!("--for {arguments}")).ok();
    }
    assert_eq!(lookup(bed, ALICE, "ssh-user").ok(), format!("{laptop} {ALICE}\n{desktop} {ALICE}\n"));

    let lost = fingerprint(folder, "laptop");
    assert_eq!(bed.run(&format!("key list {ALICE}")).ok().matches(&lost).count(), 3);
    let run = as_alice(bed, "key withdraw", &format!("--for ssh-user --fingerprint {lost}"));
    assert!(run.code == 0 && run.err.contains("stays published in _signing."), "{run:?}");
    as_alice(bed, "key withdraw", "--for ssh-user laptop.pub desktop.pub").refused("no-such-key");
    let undo = as_alice(bed, "title undo", "");
    assert!(undo.code == 0 && undo.err.contains("not restored"), "{undo:?}");
    assert_eq!(lookup(bed, ALICE, "ssh-user").ok(), format!("{desktop} {ALICE}\n"));

    as_alice(bed, "key withdraw", "").wrong("--all");
    as_alice(bed, "key withdraw", "--for ssh-user --all").ok();
    lookup(bed, ALICE, "ssh-user").refused("no-such-key");
    assert_eq!(lookup(bed, ALICE, "signing").ok(), format!("{ALICE} {laptop}\n"));

    // OpenSSH's records are ours, and one with SHA-1.
    let sshfp = shell(folder, "ssh-keygen -r @ -f laptop.pub").ok();
    let added = bed.json(&format!("title add {ALICE} --key alice.key"), &sshfp.lines().collect::<Vec<_>>());
    assert_eq!(added["added"].as_array().unwrap().len(), 1, "{added}");
    as_alice(bed, "key withdraw", &format!("--fingerprint {lost}")).ok();
    as_alice(bed, "title undo", "--to 4 --force").ok();
    assert_eq!(bed.run(&format!("key list {ALICE}")).ok(), "No keys are published.\n");

    bed.run(&format!("key publish git.{ALICE} --key alice.key --for ssh-host desktop.pub")).ok();
    for (options, warns) in [("", true), ("--for ssh-host", true), ("--for tls", false), ("--subdomains", false)] {
        let run = as_alice(bed, "key withdraw", &format!("--all {options}"));
        assert!(run.code == 0 && run.err.contains("add --subdomains") == warns, "{options}: {run:?}");
    }
    assert_eq!(bed.run(&format!("key list {ALICE}")).ok(), "No keys are published.\n");
}

fn only_plain_keys_at_the_name_count(bed: &Testbed, key: &str) {
    let records = [
        format!("_ssh-user.good TXT \"{key}\""),
        format!("_ssh-user.good TXT \"cert-authority {key}\""),
        format!("_ssh-user.good TXT \"{key}\\010{key}\""),
        format!("_ssh-user.good TXT \"{key} comment\""),
        format!("_ssh-user.good TXT \"{}\"", key.replace("ssh-ed25519", "ssh-rsa")),
        format!("_signing.good TXT \"* {key}\""),
        format!("_ssh-host.good TXT \"{key}\""),
        format!("*.wild TXT \"{key}\""),
        "alias CNAME good".into(),
        "_ssh-user.leaf CNAME _ssh-user.good".into(),
        "tree DNAME good".into(),
        "cut NS ns.example.org.".into(),
        format!("_ssh-user.host.cut TXT \"{key}\""),
    ];
    bed.run_with(&format!("title add {ALICE} --key alice.key"), &records.each_ref().map(String::as_str)).ok();
    let good = format!("good.{ALICE}");
    assert_eq!(lookup(bed, &good, "ssh-user").ok(), format!("{key} {good}\n"));
    for purpose in ["signing", "ssh-host", "tls"] {
        lookup(bed, &good, purpose).refused("no-such-key");
    }
    for host in ["wild", "host.wild", "alias", "leaf", "tree", "host.cut"] {
        lookup(bed, &format!("{host}.{ALICE}"), "ssh-user").refused("no-such-key");
    }
    for pattern in ["*.wild", "a,good"] {
        assert_eq!(lookup(bed, &format!("{pattern}.{ALICE}"), "signing").code, 2);
    }
    lookup(bed, "free.names.example", "ssh-user").refused("no-such-title");
}

fn publish_warns_of_other_powers(bed: &Testbed) {
    let [wide, narrow] = ["wide", "narrow"].map(|name| bed.key(name));
    let delegates = format!("--delegate {wide}=@ --delegate {narrow}=@:TXT");
    as_alice(bed, "title protect", &format!("--owner alice.key --owner laptop.pub {delegates}")).ok();
    for (file, is_owner) in [("laptop.pub", true), ("desktop.pub", false)] {
        let Run { code, err, .. } = as_alice(bed, "key publish", &format!("--for ssh-user {file}"));
        assert!(code == 0 && err.contains(&wide) && !err.contains(&narrow), "{err}");
        assert_eq!(err.contains("also owns the title"), is_owner, "{err}");
    }
}

fn a_buyer_sees_and_clears_the_keys(bed: &Testbed) {
    bed.key("bob");
    bed.run_with(&format!("title add {ALICE} --key alice.key"), &["_acme-challenge TXT token"]).ok();
    as_alice(bed, "title transfer", "--to bob.key").ok();
    let text = bed.run(&format!("title accept {ALICE} --key bob.key")).ok();
    assert!(text.contains(&fingerprint(bed.folder.path(), "desktop")) && !text.contains("unchanged"), "{text}");
    let advice =
        text.lines().last().unwrap().replace("torrens ", "").replace("--cluster bed/cluster.toml", "--dry-run");
    assert_eq!(bed.json(&advice, &[])["removed"].as_array().unwrap().len(), 10);

    bed.run(&format!("title transfer {ALICE} --key bob.key --to alice.key")).ok();
    as_alice(bed, "title accept", "--clear-keys").ok();
    let records = bed.run(&format!("title export {ALICE}")).ok();
    assert!(records.contains("DNAME") && !records.contains("_acme-challenge"), "{records}");
    assert_eq!(bed.run(&format!("key list {ALICE}")).ok(), "No keys are published.\n");
}

#[test]
fn the_help_shows_the_timeout_of_a_lookup() {
    let help = Run::of(torrens().args(["key", "lookup", "--help"])).ok();
    assert!(help.contains("[default: 4]") && !help.contains("[default: 30]"), "{help}");
}
