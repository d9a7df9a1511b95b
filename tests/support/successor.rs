//! Founds a successor of a testbed, with four new members.

use std::process::Stdio;

use super::ports::Ports;
use super::process::{Process, Run};
use super::testbed::{Testbed, torrens};
use super::{eventually, tail};

/// Its members' directories are `new-0` to `new-3`, beside the testbed's.
pub struct Successor<'a> {
    _replicas: [Process; 4],
    bed: &'a Testbed,
    _ports: Ports,
}

impl<'a> Successor<'a> {
    /// Starts from the state in `receipt`, a file beside the testbed.
    pub fn found(bed: &'a Testbed, receipt: &str) -> Self {
        let ports = Ports::take();
        let mut plan = format!("network plan --from bed/replica-0 --root {receipt} --out plan.toml");
        for id in 0..4 {
            let [dns, http, peers] = [0, 4, 5].map(|offset| ports.base + 20 * id + offset);
            let addresses = format!("--address 127.0.0.1 --dns-port {dns} --http-port {http} --peers-port {peers}");
            succeeds(bed, &format!("operator new --name new-{id} {addresses} --dir new-{id}"));
            plan += &format!(" --member new-{id}/card");
        }
        succeeds(bed, &plan);
        let (folder, log) = (bed.folder.path(), bed.folder.path().join("new.log"));
        let spawn = |words: &str| {
            [0, 1, 2, 3].map(|id| {
                let words = format!("{words} --dir new-{id}");
                Process::start(torrens().current_dir(folder).args(words.split(' ')).stdout(Stdio::null()), &log)
            })
        };
        for member in spawn("network join plan.toml --fixture-primes") {
            assert!(member.wait().success(), "{}", tail(&log));
        }
        Self { _replicas: spawn("replica"), bed, _ports: ports }
    }

    /// Repeats a command against the successor until it succeeds.
    #[track_caller]
    pub fn run(&self, words: &str) -> String {
        succeeds(self.bed, &format!("{words} --cluster new-0/cluster.toml"))
    }

    #[track_caller]
    pub fn pass(&self, change: &str) {
        let id = self.run(&format!("proposal new {change} --dir new-0"));
        for member in [1, 2] {
            self.run(&format!("proposal approve {id} --yes --dir new-{member}"));
        }
    }
}

#[track_caller]
fn succeeds(bed: &Testbed, words: &str) -> String {
    let folder = bed.folder.path();
    eventually(words, || {
        let Run { code, out, err } =
            Run::of(torrens().current_dir(folder).env("XDG_STATE_HOME", folder).args(words.split_whitespace()));
        if code == 0 { Ok(out) } else { Err(out + &err) }
    })
}
