//! Builds the Debian package from the `torrens` under test and checks its contents. `operators` runs its units.

use std::fs;
use std::os::unix::net::UnixDatagram;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use tempfile::TempDir;

use crate::support::SOON;
use crate::support::process::{Process, Run};
use crate::support::testbed::Testbed;

struct Package {
    folder: TempDir,
}

impl Package {
    fn make() -> Self {
        let package = Self { folder: tempfile::tempdir().unwrap() };
        let mut make = Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/deploy/package.sh"));
        make.arg(env!("CARGO_BIN_EXE_torrens")).arg(package.file());
        // Compressing takes longer than all else, and nobody downloads this one.
        Run::of(make.env("DPKG_DEB_COMPRESSOR_TYPE", "none")).ok();
        package
    }

    fn file(&self) -> PathBuf {
        self.folder.path().join("torrens.deb")
    }

    /// What `dpkg-deb` unpacks with this option, in a new folder.
    fn unpack(&self, option: &str) -> PathBuf {
        let folder = self.folder.path().join(option);
        Run::of(Command::new("dpkg-deb").arg(option).arg(self.file()).arg(&folder)).ok();
        folder
    }

    /// Each file with its mode and owner.
    fn files(&self) -> Vec<(String, String)> {
        let list = Run::of(Command::new("dpkg-deb").arg("--contents").arg(self.file())).ok();
        let file = |line: &str| {
            let fields: Vec<&str> = line.split_whitespace().collect();
            (fields[5].trim_start_matches('.').to_owned(), format!("{} {}", fields[0], fields[1]))
        };
        list.lines().map(file).collect()
    }
}

#[test]
fn the_package_installs_the_command_manual_completions_units_and_directories() {
    let files = Package::make().files();
    for (path, expected) in [
        ("/usr/bin/torrens", "-rwxr-xr-x"),
        ("/usr/share/man/man1/torrens.1.gz", "-rw-r--r--"),
        ("/usr/share/man/man1/torrens-replica.1.gz", "-rw-r--r--"),
        ("/usr/share/man/man1/torrens-cert-issue.1.gz", "-rw-r--r--"),
        ("/usr/share/bash-completion/completions/torrens", "-rw-r--r--"),
        ("/usr/share/zsh/vendor-completions/_torrens", "-rw-r--r--"),
        ("/usr/share/fish/vendor_completions.d/torrens.fish", "-rw-r--r--"),
        ("/usr/lib/systemd/system/torrens-replica.service", "-rw-r--r--"),
        ("/usr/lib/systemd/system/torrens-certificate@.service", "-rw-r--r--"),
        ("/usr/lib/systemd/system/torrens-certificate@.timer", "-rw-r--r--"),
        ("/usr/lib/systemd/system/torrens-agent.service", "-rw-r--r--"),
        ("/usr/share/doc/torrens/deploy/external-dns.yaml", "-rw-r--r--"),
        ("/usr/lib/systemd/system/torrens-backup.service", "-rw-r--r--"),
        ("/usr/lib/systemd/system/torrens-backup.path", "-rw-r--r--"),
        ("/usr/lib/systemd/system/torrens-backup.timer", "-rw-r--r--"),
        ("/usr/lib/systemd/system/torrens-watch@.service", "-rw-r--r--"),
        ("/usr/lib/systemd/system/torrens-watch@.timer", "-rw-r--r--"),
        ("/usr/share/doc/torrens/copyright", "-rw-r--r--"),
        ("/usr/share/doc/torrens/README.md", "-rw-r--r--"),
        ("/usr/share/doc/torrens/CHANGELOG.md", "-rw-r--r--"),
        ("/usr/share/doc/torrens/docs/operators/deployment.md", "-rw-r--r--"),
        ("/usr/share/doc/torrens/docs/on-call/runbook.md", "-rw-r--r--"),
        ("/usr/share/doc/torrens/docs/images/parties.svg", "-rw-r--r--"),
        // Released units and alert rules name these paths.
        ("/usr/share/doc/torrens/docs/deployment.md", "-rw-r--r--"),
        ("/usr/share/doc/torrens/docs/runbook.md", "-rw-r--r--"),
        ("/usr/share/doc/torrens/config/policy.toml", "-rw-r--r--"),
        ("/usr/share/doc/torrens/deploy/prometheus/torrens.rules.yml", "-rw-r--r--"),
        ("/etc/torrens/", "drwxr-xr-x"),
        ("/var/lib/torrens/", "drwx------"),
        ("/var/backups/torrens/", "drwx------"),
    ] {
        let found = files.iter().find(|(file, _)| file == path).map(|(_, mode)| mode.as_str());
        assert_eq!(found, Some(&*format!("{expected} root/root")), "{path} in {files:?}");
    }
    assert!(files.iter().all(|(_, mode)| mode.ends_with(" root/root") && !mode.contains('s')), "{files:?}");
}

#[test]
fn the_package_names_its_libraries_and_any_shell_can_run_its_scripts() {
    let package = Package::make();
    let control = package.unpack("--control");
    let depends = fs::read_to_string(control.join("control")).unwrap();
    let depends = depends.lines().find(|line| line.starts_with("Depends: ")).unwrap().to_owned();
    assert!(["libc6 (", "passwd"].iter().all(|name| depends.contains(name)), "{depends}");
    for script in ["postinst", "prerm", "postrm"] {
        let run = Run::of(Command::new("sh").arg("-n").arg(control.join(script)));
        assert_eq!((run.code, run.err.as_str()), (0, ""), "{script}");
    }
}

#[test]
fn the_systemd_units_are_sandboxed() {
    for unit in [
        "torrens-replica.service",
        "torrens-certificate@.service",
        "torrens-backup.service",
        "torrens-agent.service",
        "torrens-watch@.service",
        "torrens-trust-relay.service",
        "torrens-trust-unbound.service",
        "torrens-trust-resolver.service",
        "torrens-trust-forwarder.service",
    ] {
        let unit = Path::new(env!("CARGO_MANIFEST_DIR")).join("deploy").join(unit);
        // It fails if the exposure is above 2.0 of 10.
        let mut analyze = Command::new("systemd-analyze");
        Run::of(analyze.args(["security", "--offline=true", "--threshold=20", "--no-pager"]).arg(unit)).ok();
    }
}

/// Waits until there was a message with each of these beginnings.
fn hear(socket: &UnixDatagram, expected: &[&str]) {
    let (mut buffer, mut heard) = ([0; 1024], Vec::<String>::new());
    while !expected.iter().all(|beginning| heard.iter().any(|message| message.starts_with(beginning))) {
        let length = socket.recv(&mut buffer).unwrap_or_else(|_| panic!("{expected:?} within {SOON:?}: {heard:?}"));
        heard.push(String::from_utf8_lossy(&buffer[..length]).into_owned());
    }
}

#[test]
fn the_installed_replica_gets_its_secrets_from_systemd_and_reports_its_status() {
    let package = Package::make();
    let bed = Testbed::start(&[]);
    bed.kill_replica(3);
    let (home, credentials) = (bed.path("replica-3"), bed.folder.path().join("credentials"));
    fs::create_dir(&credentials).unwrap();
    fs::rename(home.join("secrets.key"), credentials.join("secrets.key")).unwrap();
    let address = bed.folder.path().join("notify");
    let socket = UnixDatagram::bind(&address).unwrap();
    socket.set_read_timeout(Some(SOON)).unwrap();

    let mut command = Command::new(package.unpack("--extract").join("usr/bin/torrens"));
    command.arg("replica").arg("--dir").arg(&home).stdout(Stdio::null());
    command.env("CREDENTIALS_DIRECTORY", &credentials).env("NOTIFY_SOCKET", &address).env("WATCHDOG_USEC", "1000000");
    let replica = Process::start(&mut command, &home.join("log"));
    hear(&socket, &["READY=1", "WATCHDOG=1", "STATUS=participating, height "]);
    assert!(replica.stop().success());
    hear(&socket, &["STOPPING=1"]);
}
