//! docs/operators/tpm.md, with the real `systemd-creds` and a software TPM. [`Host::restart`] stands in for the
//! service manager.

use std::fs;
use std::io::{Read, Write};
use std::os::unix::net::UnixStream;
use std::process::{Command, Stdio};

use tempfile::TempDir;
use torrens::config::SecretBundle;

use crate::support::eventually;
use crate::support::manual::{Page, compare_output};
use crate::support::process::{Process, Run};
use crate::support::skip::skip;
use crate::support::testbed::{CURVES, Testbed, torrens};

const DROP_IN: &str = "etc/systemd/system/torrens-replica.service.d/tpm.conf";

struct Tpm {
    _process: Process,
    socket: String,
    _state: TempDir,
}

impl Tpm {
    fn start() -> Self {
        let state = tempfile::tempdir().unwrap();
        let socket = state.path().join("socket").display().to_string();
        let mut command = Command::new("swtpm");
        command.args(["socket", "--tpm2", "--tpmstate", "dir=.", "--flags", "not-need-init,startup-clear"]);
        command.args([format!("--server=type=unixio,path={socket}"), format!("--ctrl=type=unixio,path={socket}.ctrl")]);
        let process =
            Process::start(command.current_dir(state.path()).stdout(Stdio::null()), &state.path().join("log"));
        eventually("swtpm", || UnixStream::connect(&socket).map(drop).map_err(|error| error.to_string()));
        Self { _process: process, socket, _state: state }
    }

    /// Sends TPM2_FlushContext for the sessions that a program left open, as the kernel's resource manager would.
    fn flush_sessions(&self) {
        for session in 0..3 {
            let mut stream = UnixStream::connect(&self.socket).unwrap();
            stream.write_all(&[0x80, 1, 0, 0, 0, 14, 0, 0, 1, 0x65, 2, 0, 0, session]).unwrap();
            stream.read_exact(&mut [0; 10]).unwrap();
        }
    }
}

/// For any user but root, newer `systemd-creds` would ask the system's service, which does not use our TPM.
fn root_shell() -> Command {
    let mut shell = Command::new("unshare");
    shell.args((!rustix::process::geteuid().is_root()).then_some("--map-root-user")).arg("sh");
    shell
}

/// The machine of replica 3, whose root directory is the testbed's.
struct Host<'a> {
    bed: &'a Testbed,
    tpm: Tpm,
    replica: Option<Process>,
}

impl Host<'_> {
    fn run(&self, line: &str) -> Run {
        // The package's default paths are outside the testbed.
        let line = line.replace(
            "erase-shares --key-copy /media/usb/keys",
            "erase-shares --dir /var/lib/torrens --keys /etc/torrens",
        );
        let line = line.replace("/var/lib/torrens", "replica-3").replace("/etc/", "etc/").replace("/media/", "media/");
        let line = line.replace("mountpoint ", "test -d ");
        let mut shell = root_shell();
        shell.args(["-c", &format!("torrens() {{ \"$0\" \"$@\"; }}; {line}"), env!("CARGO_BIN_EXE_torrens")]);
        self.tpm.flush_sessions();
        Run::of(shell.current_dir(self.bed.dir()).env("SYSTEMD_TPM2_DEVICE", format!("swtpm:path={}", self.tpm.socket)))
    }

    fn follow(&mut self, page: &str, section: &str) {
        for step in Page::read(page).section(section).steps() {
            match step.command.strip_prefix("systemctl ") {
                Some("daemon-reload") => {}
                Some("restart torrens-replica") => self.restart(),
                Some(other) => panic!("unsupported: systemctl {other}"),
                None => compare_output(&step.output.join("\n"), &self.run(&step.command).ok()).unwrap(),
            }
        }
    }

    /// Starts the replica with the credentials of its unit and drop-in.
    fn restart(&mut self) {
        self.replica = None;
        self.run("rm -rf run && mkdir run").ok();
        let drop_in = fs::read_to_string(self.bed.path(DROP_IN)).unwrap_or_default();
        for line in include_str!("../../deploy/torrens-replica.service").lines().chain(drop_in.lines()) {
            let load = match line.split(['=', ':']).collect::<Vec<_>>()[..] {
                ["LoadCredential", name, path] => format!("cp {path} run/{name}"),
                ["LoadCredentialEncrypted", name, path] => {
                    format!("systemd-creds decrypt --name={name} {path} run/{name}")
                }
                _ => continue,
            };
            self.run(&load).ok();
        }
        let mut command = torrens();
        command.args(["replica", "--dir"]).arg(self.bed.path("replica-3")).stdout(Stdio::null());
        command.env("CREDENTIALS_DIRECTORY", self.bed.path("run"));
        self.replica = Some(Process::start(&mut command, &self.bed.path("sealed.log")));
        eventually("the replica is ready", || {
            let ready = self.run(&format!("curl -fs --noproxy '*' http://127.0.0.1:{}/readyz", self.bed.http(3)));
            if ready.code == 0 { Ok(()) } else { Err(self.bed.text("sealed.log")) }
        });
    }

    fn is_locked(&self) -> bool {
        self.bed.text("etc/torrens/secrets.key").contains("LOCKED")
    }
}

#[test]
fn sealed_keys_survive_a_refresh_and_the_loss_of_the_tpm() {
    if Run::of(root_shell().args(["-c", "true"])).code != 0 {
        return skip("needs root or user namespaces");
    }
    let bed = Testbed::start(&[CURVES]);
    bed.kill_replica(3);
    let mut host = Host { bed: &bed, tpm: Tpm::start(), replica: None };
    host.run("mkdir -p /etc/torrens /media/usb && mv /var/lib/torrens/secrets.key /etc/torrens/").ok();
    let unencrypted = fs::File::open(bed.path("etc/torrens/secrets.key")).unwrap();
    host.follow("docs/operators/tpm.md", "Seal the keys");
    assert!(host.is_locked());
    assert!(std::io::read_to_string(unencrypted).unwrap().bytes().all(|byte| byte == 0));
    let generate = Page::read("docs/operators/tpm.md").commands().remove(0);
    assert_ne!(host.run(&generate).code, 0, "repeating the first step must not replace the recovery passphrase");
    let approve = Page::read("docs/older-releases.md")
        .section("Activate a version with files")
        .command("torrens operator approve");
    host.run(&approve).ok();

    bed.pass("refresh", &[]);
    eventually("superseded shares", || {
        fs::metadata(bed.path("replica-3/unerased-shares.json")).map_err(|_| bed.text("sealed.log"))
    });
    host.follow("docs/operators/backup.md", "Backups and epochs");
    assert!(host.is_locked());
    host.run("torrens backup --dir /var/lib/torrens --into backups").ok();

    host.tpm = Tpm::start();
    host.run(&approve).wrong("cannot unseal");
    host.run(&format!("{approve} --passphrase-file /media/usb/recovery-passphrase")).ok();
    host.follow("docs/operators/tpm.md", "Recover from a TPM failure");
    host.run("torrens operator rejoin --dir /var/lib/torrens --keys /etc/torrens").ok();

    let has_warned = || bed.text("sealed.log").contains("secrets.key is not encrypted");
    assert!(!has_warned());
    host.run("torrens operator unlock --dir /etc/torrens").ok();
    host.restart();
    assert!(has_warned());
    host.run("torrens operator lock --dir /etc/torrens").ok();

    host.tpm = Tpm::start();
    host.follow("docs/operators/tpm.md", "Run without the TPM");
    assert!(SecretBundle::read(&bed.path("etc/torrens/secrets.key")).unwrap().head_share.is_empty());
}
