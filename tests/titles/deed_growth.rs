//! Real replicas bound a deed, and a rekey beyond the allowance waits without being refused.

use std::fs;
use std::time::{Duration, Instant};

use super::keys::ssh_key;
use crate::support::testbed::Testbed;

#[test]
fn a_rekey_beyond_the_allowance_waits_and_says_why() {
    let folder = tempfile::tempdir().unwrap();
    let policy = folder.path().join("policy.toml");
    fs::write(&policy, "[default]\nhistory-per-day = \"1B\"\n").unwrap();
    let mut bed = Testbed::start(&["--policy", policy.to_str().unwrap()]);
    let [_, _, server] = ["a", "b", "server"].map(|name| bed.key(name));
    let rekey = |bed: &Testbed, old: &str, new: &str, options: &str| {
        bed.run(&format!("title rekey alice.names.example --key {old}.key --new-key {new}.key {options}"))
    };
    bed.run("title register alice.names.example --key a.key").ok();
    bed.run(&format!("title protect alice.names.example --key a.key --delegate {server}=home:A")).ok();
    ssh_key(bed.folder.path(), "laptop", "ed25519");
    bed.run("key publish alice.names.example --key a.key --for ssh-host laptop.pub").ok();
    rekey(&bed, "a", "b", "").ok();

    // The allowance is replicated state, so a restart does not restore it.
    bed.stop();
    bed.start_again();
    rekey(&bed, "b", "a", "--stolen --keep laptop.pub").refused("history-per-day");
    let started = Instant::now();
    rekey(&bed, "b", "a", "").ok();

    // The cluster is idle, and the client has its default timeout.
    for (turn, old, new, options) in [(1, "a", "b", "--sealed"), (2, "b", "a", "--stolen")] {
        let asked = Instant::now();
        let run = rekey(&bed, old, new, options);
        assert_eq!(run.err.matches("each must wait up to 20 seconds").count(), 1, "{run:?}");
        run.ok();
        assert!(started.elapsed() >= Duration::from_secs(19 * turn) && asked.elapsed() < Duration::from_secs(60));
    }
}
