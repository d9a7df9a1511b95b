//! Runs random grants, withdrawals and loads of old exports against a model, with the real commands and agent.
//!
//! The invariant: an old copy restores a grant exactly if nobody withdrew it. Only login keys and consents have a further
//! guard in files. `TORRENS_SEED` selects another run.

use std::collections::BTreeSet;
use std::fs;

use crate::support::owner::{NAME, Owner};
use torrens_core::crypto::digest::hash;

const STEPS: usize = 70;
const SSH_KEY: &str = "\"ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAINdamAGCsQq31Uv+08lkBzoO4XLz2qYjJa8CGmj3B1Ea\"";
const DIGEST: &str = "00112233445566778899AABBCCDDEEFF00112233445566778899AABBCCDDEEFF";
/// The label, type and data of one grant of each kind.
const GRANTS: [(&str, &str, &str); 8] = [
    ("_ssh-user", "TXT", SSH_KEY),
    ("_validation-persist", "TXT", "account"),
    ("_ssh-host", "TXT", "host"),
    ("_signing", "TXT", "signer"),
    ("git", "SSHFP 4 2", DIGEST),
    ("_443._tcp", "TLSA 3 1 1", DIGEST),
    ("_acme-challenge.www", "CNAME", "answers.example."),
    ("_acme-challenge", "TXT", "answer"),
];
const GUARDED_IN_FILES: [usize; 2] = [0, 1];
const PUBLISHED_KEYS: [usize; 5] = [0, 2, 3, 4, 5];
const CHALLENGE: usize = 7;

fn line(grant: usize) -> String {
    let (label, rtype, data) = GRANTS[grant];
    format!("{label}.{NAME}. 300 {rtype} {data}")
}

fn grants_in(export: &str) -> BTreeSet<usize> {
    (0..GRANTS.len()).filter(|&grant| export.contains(&format!("\n{}.{NAME}. ", GRANTS[grant].0))).collect()
}

#[test]
fn no_old_copy_restores_a_withdrawn_grant() {
    let seed: u64 = std::env::var("TORRENS_SEED").map_or(1, |seed| seed.parse().unwrap());
    let owner = Owner::start(&[], &[]);
    let run = |command: &str, more: &[&str]| owner.bed.run_with(&format!("{command} {NAME} --key alice.key"), more);
    let export = || owner.bed.run(&format!("title export {NAME}")).ok();
    let sync = |verb: &str, grant| owner.update("nsupdate", "-v", &format!("{verb} {}", line(grant)));
    owner.bed.key("other");
    let (mut present, mut withdrawn) = (BTreeSet::from_iter(0..GRANTS.len()), BTreeSet::new());
    present.iter().for_each(|&grant| drop(sync("add", grant).ok()));
    let (mut exports, mut refusals) = (vec![export()], [0, 0]);

    for step in 0..STEPS {
        let drawn = hash("stale copies", &[&seed.to_be_bytes(), &step.to_be_bytes()]).0.map(usize::from);
        let (grant, choice) = (drawn[0] % GRANTS.len(), drawn[1] % 16);
        // The first export has every grant.
        let copy = &exports[drawn[2] % 2 * (drawn[3] % exports.len())];
        fs::write(owner.bed.file("copy"), copy).unwrap();
        let (missing, mut ended) = (&grants_in(copy) - &present, BTreeSet::new());
        eprintln!("seed {seed}, step {step}: {choice} on {grant}, with {present:?} and without {withdrawn:?}");
        match choice {
            0 => {
                run("key withdraw", &["--all", "--subdomains"]).ok();
                ended.extend(PUBLISHED_KEYS);
            }
            1 => {
                run("title rekey", &["--stolen", "--new-key", "other.key"]).ok();
                owner.bed.run(&format!("title rekey {NAME} --key other.key --new-key alice.key")).ok();
                ended.clone_from(&present);
            }
            2 => {
                run("title protect", &["--delegate", "other.key=@"]).ok();
                run("title access", &["--remove", "other.key"]).ok();
                // A consent is beyond the reach of that delegation.
                ended = &present - &[1].into();
            }
            3 | 4 if present.contains(&grant) => {
                let list = owner.bed.json(&format!("title access {NAME}"), &[]);
                let name = format!("{}.{NAME}.", GRANTS[grant].0);
                let entry = list["grants"].as_array().unwrap().iter().find(|it| it["name"] == name).unwrap();
                run("title access", &["--remove", entry["id"].as_str().unwrap()]).ok();
                ended.extend((0..GRANTS.len()).filter(|&other| GRANTS[other].2 == GRANTS[grant].2));
            }
            3..=6 => {
                sync("del", grant).ok();
                present.remove(&grant);
            }
            7..=9 => {
                for &grant in &missing {
                    assert_eq!(sync("add", grant).err.contains("REFUSED"), withdrawn.contains(&grant));
                }
                refusals[0] += (&missing & &withdrawn).len();
                present.extend(&missing - &withdrawn);
            }
            10 | 11 => {
                run("title set", &["--file", "copy", "--skip-access"]).ok();
                present.extend(&(&missing - &withdrawn) - &GUARDED_IN_FILES.into());
            }
            12 | 13 if missing.is_disjoint(&withdrawn) && missing.is_disjoint(&GUARDED_IN_FILES.into()) => {
                run("title set", &["--file", "copy"]).ok();
                present.extend(missing);
            }
            12 | 13 => {
                run("title set", &["--file", "copy"]).refused("changes-access");
                refusals[1] += 1;
            }
            _ => {
                run("title set", &["--file", "copy", "--apply-access"]).ok();
                present.extend(missing);
            }
        }
        withdrawn.extend(ended.into_iter().filter(|grant| present.remove(grant) && *grant != CHALLENGE));
        withdrawn = &withdrawn - &present;
        exports.push(export());
        assert_eq!(grants_in(&exports[step + 1]), present);
    }
    assert!(refusals.iter().all(|count| *count > 0), "{refusals:?}");
    let log = fs::read_to_string(owner.bed.file("agent.log")).unwrap();
    assert!(log.contains("access added: ssh-user") && log.contains("would restore withdrawn access"), "{log}");
}
