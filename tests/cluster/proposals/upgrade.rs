//! A cluster on an earlier protocol version activates the newest one by proposal.

use std::fs;
use std::process::Stdio;

use torrens::directory::rules::NEWEST;

use crate::support::manual::Page;
use crate::support::ports::Ports;
use crate::support::process::{Process, Run};
use crate::support::testbed::torrens;
use crate::support::{eventually, tail};

#[test]
fn an_upgrade_checks_the_replicas_and_newer_kinds_name_their_version() {
    let (temporary, ports) = (tempfile::tempdir().unwrap(), Ports::take());
    let (folder, log) = (temporary.path(), temporary.path().join("log"));
    let command = |member: u16, words: &str| {
        let mut command = torrens();
        command.current_dir(folder).env("XDG_STATE_HOME", folder).env_remove("TORRENS_CLUSTER");
        command.args(words.trim_start_matches("torrens ").split_whitespace()).args(["--dir", &format!("m{member}")]);
        command
    };
    let run = |member, words: &str| Run::of(&mut command(member, words));
    let spawn = |member, words: &str| Process::start(command(member, words).stdout(Stdio::null()), &log);
    let mut plan = torrens();
    plan.current_dir(folder).args(["network", "plan", "--no-post-quantum", "--out", "plan.toml", "--zone"]);
    plan.arg(concat!(env!("CARGO_MANIFEST_DIR"), "/zones/names.example.zone"));
    for member in 0..4 {
        let [dns, http, peers] = [0, 4, 5].map(|offset| ports.base + 20 * member + offset);
        let ports = format!("--dns-port {dns} --http-port {http} --peers-port {peers}");
        run(member, &format!("operator new --name m{member} --address 127.0.0.1 {ports}")).ok();
        plan.args(["--member", &format!("m{member}/card")]);
    }
    Run::of(&mut plan).ok();
    let text = fs::read_to_string(folder.join("plan.toml")).unwrap();
    fs::write(folder.join("plan.toml"), text.replace(&format!("rules = {NEWEST}"), "rules = 16")).unwrap();
    for founder in [0, 1, 2, 3].map(|member| spawn(member, "network join plan.toml --allow-protocol-version 16")) {
        assert!(founder.wait().success(), "{}", tail(&log));
    }
    let [_first, _second, _third, old] =
        [0, 1, 2, 3].map(|member| spawn(member, if member < 3 { "replica" } else { "replica --known-rules 16" }));
    // A replica that is slow to answer counts as unreachable, and a zone is listed only once it is signed.
    let until = |member, words: &str, code: i32, part: &str| {
        eventually(words, || {
            let run = run(member, words);
            if run.code == code && run.err.contains(part) { Ok(run) } else { Err(format!("{run:?}")) }
        })
    };

    let guide = Page::read("docs/operators/upgrades.md");
    let (upgrade, refusal) = (guide.command("torrens proposal new"), ": replica-3. Upgrade them first");
    until(0, &upgrade, 2, refusal);
    run(0, &format!("{upgrade} --draft")).ok();
    let newer = [
        "proposal prove-key",
        "proposal new policy names.example title-rrsets=200000",
        "proposal new refresh --why routine",
    ];
    for words in newer {
        until(0, words, 2, "needs protocol version 17, and version 16 is active");
    }
    for words in ["proposal approve proposal --yes", "proposal submit approval"] {
        // If the old replica answers too late, the approval counts. So each attempt needs its own proposal.
        eventually(words, || {
            let Run { out: id, err, .. } = until(0, &format!("{upgrade} --leave-behind 3"), 0, "");
            guide.assert_output("torrens proposal new", &err);
            fs::write(folder.join("proposal"), run(2, &format!("proposal show {id} --export")).ok()).unwrap();
            fs::write(folder.join("approval"), run(2, "proposal approve proposal --offline --yes").ok()).unwrap();
            let run = run(1, words);
            if run.code == 2 && run.err.contains(refusal) { Ok(()) } else { Err(format!("{run:?}")) }
        });
    }
    until(1, "proposal approve proposal --yes --leave-behind 3", 0, "");
    old.stop();
    let submitted = run(1, "proposal submit approval");
    assert!(submitted.code == 0 && submitted.err.contains("warning: replica-3 is unreachable"), "{submitted:?}");
    for words in newer {
        run(0, words).ok();
    }
}
