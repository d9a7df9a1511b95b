//! Runs the agent with the command lines in `deploy`, and with files as systemd and Kubernetes provide them.

use std::fs::{self, File};
use std::os::unix::fs::MetadataExt;
use std::process::Command;

use crate::support::eventually;
use crate::support::manual::Page;
use crate::support::owner::NAME;
use crate::support::process::{Process, Run};
use crate::support::testbed::Testbed;

const UNIT: &str = include_str!("../../deploy/torrens-agent.service");
const POD: &str = include_str!("../../deploy/external-dns.yaml");
const NOBODY: u32 = 65534;

struct Host {
    bed: Testbed,
    /// If the test runs as root, the agent runs as another user and reads its secrets through their group.
    is_root: bool,
}

impl Host {
    fn shell(&self, script: &str) -> Command {
        let mut command = Command::new("sh");
        command.args(["-ec", script]).current_dir(self.bed.folder.path());
        command.env_clear().env("PATH", "/usr/bin:/bin");
        command
    }

    #[track_caller]
    fn run(&self, script: &str) -> String {
        Run::of(&mut self.shell(script)).ok()
    }

    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.bed.file(name)).unwrap()
    }

    /// Applies `fsGroup` to a read-only and a writable directory.
    fn mount(&self, secret: &str, state: &str) {
        self.run(&format!("mkdir -p {state}; chmod 755 . {secret}; chmod 440 {secret}/*; chmod -R g+rwX {state}"));
        if self.is_root {
            self.run(&format!("chgrp -R {NOBODY} {secret} {state}"));
        }
    }

    /// Starts the agent without a home directory, and waits for its banner.
    fn start(&self, variables: &str, arguments: &str) -> Process {
        let user = self.is_root.then(|| format!("setpriv --reuid {NOBODY} --regid {NOBODY} --clear-groups"));
        // That user may be unable to reach the build directory.
        let script = format!("{variables}\nexec {} /dev/fd/3 {arguments} 3<\"$0\"", user.unwrap_or_default());
        let mut command = self.shell(&script);
        command.arg(env!("CARGO_BIN_EXE_torrens")).stdout(File::create(self.bed.file("banner")).unwrap());
        let mut agent = Process::start(&mut command, &self.bed.folder.path().join("agent.log"));
        eventually("the agent's banner", || {
            assert!(agent.ended().is_none(), "{}", self.read("agent.log"));
            if self.read("banner").contains("Serving ACME") { Ok(()) } else { Err(self.read("agent.log")) }
        });
        agent
    }
}

#[test]
fn the_agent_runs_as_a_system_service_and_restarts_in_a_pod() {
    let bed = Testbed::start(&[]);
    bed.key("agent");
    bed.run(&format!("title register {NAME} --key agent.key")).ok();
    let [dns, acme] = [10, 14].map(|offset| bed.ports.base + offset);
    let options = format!("--listen 127.0.0.1:{dns} --acme 127.0.0.1:{acme}");
    let host = Host { is_root: bed.dir().metadata().unwrap().uid() == 0, bed };
    host.run("cp bed/cluster.toml .; mkdir credentials secret");

    for credential in UNIT.lines().filter_map(|line| line.strip_prefix("LoadCredential=")) {
        let (name, source) = credential.split_once(":/etc/torrens/").unwrap();
        host.run(&format!("cp {source} credentials/{name}"));
    }
    host.mount("credentials", "service");
    let variables =
        format!("CREDENTIALS_DIRECTORY=credentials STATE_DIRECTORY=service TORRENS_AGENT_OPTIONS='{options}'");
    let arguments = UNIT.lines().find_map(|line| line.strip_prefix("ExecStart=/usr/bin/torrens ")).unwrap();
    let agent = host.start(&variables, arguments);
    let banner = host.read("banner");
    let lego = banner.lines().find_map(|line| line.strip_prefix("  lego 4 ")).unwrap();
    let ca = format!("alice@example.org --server http://127.0.0.1:{}/acme/directory", host.bed.http(0));
    assert!(lego.contains("-m EMAIL"), "{lego}");
    host.run(&lego.replace("EMAIL", &ca).replace("NAME", NAME));
    assert!(host.read(&format!(".lego/certificates/{NAME}.crt")).contains("BEGIN CERTIFICATE"));
    assert!(agent.stop().success());

    host.run(&Page::read("docs/owners/agent.md").section("In a Kubernetes pod").command("(umask"));
    host.run("cp agent.key cluster.toml tsig tsig-secret secret");
    let arguments = POD.lines().find_map(|line| line.trim().strip_prefix("args: [")?.strip_suffix(']')).unwrap();
    let arguments = format!("{} {options} --acme-host acme.{NAME}", arguments.replace(',', "").replace("=/", "=./"));
    let option = |name: &str| POD.lines().find_map(|line| line.trim().strip_prefix(name)).unwrap();
    let [algorithm, key] = ["- --rfc2136-tsig-secret-alg=", "- --rfc2136-tsig-keyname="].map(option);
    let identities = ["192.0.2.1", "192.0.2.2"].map(|address| {
        host.mount("secret", "state");
        let _agent = host.start("", &arguments);
        let update = format!("server 127.0.0.1 {dns}\ndel www.{NAME} A\nadd www.{NAME} 60 A {address}\nsend");
        host.run(&format!("echo '{update}' | nsupdate -y '{algorithm}:{key}:{}'", host.read("tsig-secret")));
        host.bed.await_records(0, &format!("www.{NAME}"), "A", &[address]);
        host.run("cd state/agent*/acme; sha256sum *.pem account.key clients/default/eab.json")
    });
    assert_eq!(identities[0], identities[1], "the restart keeps the agent's keys and certificates");
    assert_eq!(host.run("find state/agent* -type f -perm /077 ! -name ca.pem"), "");
    let log = host.read("agent.log");
    assert_eq!(log.contains("chmod"), !host.is_root, "only root's 0440 key files cause no warning: {log}");
}
