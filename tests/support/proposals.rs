//! Takes a change through `torrens proposal` on a testbed.

use std::fs;
use std::process::Command;

use serde_json::Value;

use super::process::Run;
use super::testbed::Testbed;

impl Testbed {
    /// Runs `torrens proposal ARGUMENTS MORE --dir DIR` as the operator of this replica, which need not be running.
    pub fn as_operator(&self, replica: u16, arguments: &str, more: &[&str]) -> Run {
        self.run_with(&format!("proposal {arguments} --dir bed/replica-{replica}"), more)
    }

    /// Like [`Self::as_operator`], at a terminal where the operator types `input`. All output is in [`Run::out`].
    pub fn at_terminal(&self, replica: u16, arguments: &str, input: &str) -> Run {
        fs::write(self.file("typed"), input).unwrap();
        let line =
            format!("script -qec '\"$TORRENS\" proposal {arguments} --dir bed/replica-{replica}' /dev/null < typed");
        let (mut shell, folder) = (Command::new("sh"), self.folder.path());
        shell.env("TORRENS", env!("CARGO_BIN_EXE_torrens")).env("SHELL", "/bin/sh").env_remove("TORRENS_CLUSTER");
        Run::of(shell.args(["-c", &line]).current_dir(folder).env("XDG_STATE_HOME", folder))
    }

    /// Founders 1 to 3 sign what the founding root has to sign, and install it.
    pub fn sign_as_root(&self) {
        let request = self.json("root request signing --signers 1,2,3", &[]);
        let sign =
            format!("root sign signing --state roots --fingerprint {}", request["fingerprint"].as_str().unwrap());
        for holder in [1, 2, 3, 1, 2, 3, 1] {
            self.run_local(&format!("{sign} --share bed/keys/root-share-{holder}.key")).ok();
        }
        self.run("root submit signing --dir bed/replica-1").ok();
    }

    /// Has replica 0 run `torrens proposal new KIND MORE`, and returns the id.
    #[track_caller]
    pub fn propose(&self, kind: &str, more: &[&str]) -> String {
        self.as_operator(0, &format!("new {kind}"), more).ok().trim().to_owned()
    }

    /// Proposes a change and has replicas 1 and 2 approve it. Returns the output of `proposal show --json`, whose
    /// `status` is `applied`, or `waiting` if the change needs notice.
    #[track_caller]
    pub fn pass(&self, kind: &str, more: &[&str]) -> Value {
        let id = self.propose(kind, more);
        for replica in [1, 2] {
            self.as_operator(replica, &format!("approve {id} --yes"), &[]).ok();
        }
        let shown = self.json(&format!("proposal show {id}"), &[]);
        assert!(shown["status"] == "applied" || shown["status"] == "waiting", "{shown}");
        shown
    }
}
