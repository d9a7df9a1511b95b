//! Founders follow the manual while their replicas' directories are searched for whatever yields a root share.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use tempfile::TempDir;
use torrens::config::member;
use torrens_core::text::pem;
use torrens_server::config::root_share::{AnyRootShare, ShareFile};
use zeroize::Zeroizing;

use crate::support::manual::Page;
use crate::support::ports::Ports;
use crate::support::process::{Process, Run, signal};
use crate::support::testbed::CURVES;
use crate::support::testbed::torrens;
use crate::support::{eventually, tail};

const HOME: &str = "var/lib/torrens";
const SHARE: &str = "media/usb/root-share.key";
const PASSPHRASE: &str = "several unrelated words";

fn passphrase() -> Result<Zeroizing<String>, String> {
    Ok(PASSPHRASE.to_owned().into())
}

struct Founder {
    root: TempDir,
    /// Uses the commands of earlier releases, and so shows that the search finds secrets.
    is_released_form: bool,
    /// Every version of every file seen in the replica's directory, and the decoded PEM blocks in them.
    seen: BTreeSet<Vec<u8>>,
}

impl Founder {
    fn new(is_released_form: bool) -> Self {
        let founder = Self { root: tempfile::tempdir().unwrap(), is_released_form, seen: BTreeSet::new() };
        fs::create_dir_all(founder.path("media/usb")).unwrap();
        fs::write(founder.path("typed"), PASSPHRASE).unwrap();
        founder
    }

    fn path(&self, name: &str) -> PathBuf {
        self.root.path().join(name)
    }

    fn command(&self, line: &str) -> Command {
        let mut command = torrens();
        command.args(&shlex::split(&line.replace(" /", " ")).unwrap()[1..]).current_dir(self.root.path());
        command
    }

    fn run(&self, line: &str) -> Run {
        Run::of(&mut self.command(line))
    }

    fn manual(&self, prefix: &str) -> String {
        let line = Page::read("docs/older-releases.md").section("Found with a plan file").command(prefix);
        assert!(line.contains("--lock") || line.contains("--root-share"), "{line}");
        match self.is_released_form {
            true => line.replace(" --lock", "").replace(&format!(" --root-share /{SHARE}"), ""),
            false => line + " --passphrase-file typed",
        }
    }

    fn join(&self) -> Process {
        let line = self.manual("torrens network join") + " --fixture-primes";
        Process::start(self.command(&line).stdout(Stdio::null()), &self.path("log"))
    }

    fn await_log(&self, text: &str) {
        eventually(text, || {
            let log = fs::read_to_string(self.path("log")).unwrap();
            if log.contains(text) { Ok(()) } else { Err(log) }
        });
    }

    fn scan(&mut self) {
        collect(&self.path(HOME), &mut self.seen);
    }

    fn has_exposed(&self, secret: &[u8]) -> bool {
        let hex = data_encoding::HEXLOWER.encode(secret);
        let occurs = |form: &[u8]| self.seen.iter().any(|file| file.windows(form.len()).any(|part| part == form));
        occurs(secret) || occurs(hex.as_bytes())
    }
}

fn collect(path: &Path, seen: &mut BTreeSet<Vec<u8>>) {
    for entry in fs::read_dir(path).into_iter().flatten().flatten() {
        collect(&entry.path(), seen);
    }
    if let Ok(bytes) = fs::read(path)
        && seen.insert(bytes.clone())
    {
        let text = String::from_utf8_lossy(&bytes);
        seen.extend(pem::blocks(&text).filter_map(|block| block.decode().ok()).map(|decoded| decoded.to_vec()));
    }
}

/// Founder 0 makes mistakes, 1 is killed, 2 loses its removable storage, and 3 uses the released commands.
fn found(algorithm: &str) {
    let ports = Ports::take();
    let mut founders = [false, false, false, true].map(Founder::new);
    let mut plan = torrens();
    plan.args(["network", "plan", CURVES, "--zone", "zones/names.example.zone", "--ca-algorithm", algorithm]);
    let mut member_keys = Vec::new();
    for (founder, id) in founders.iter_mut().zip(0_u16..) {
        let new = founder.manual("torrens operator new").replace("St Mary's Hospital", &format!("Member {id}"));
        let (new, port) = (new.replace("torrens.example.org", "127.0.0.1"), ports.base + 20 * id);
        founder.run(&format!("{new} --dns-port {port} --http-port {} --peers-port {}", port + 4, port + 5)).ok();
        founder.scan();
        let home = founder.path(HOME);
        let (keys, _) = member::open_keys(&home, &passphrase).unwrap();
        member_keys.push((keys.transport.to_bytes().to_vec(), File::open(home.join("member.key")).unwrap()));
        plan.arg("--member").arg(home);
    }
    Run::of(plan.arg("--out").arg(founders[0].path("plan.toml"))).ok();
    for founder in &founders[1..] {
        fs::copy(founders[0].path("plan.toml"), founder.path("plan.toml")).unwrap();
    }

    let join = founders[0].manual("torrens network join");
    fs::write(founders[0].path("mistyped"), "several related words").unwrap();
    for (right, wrong, error) in [
        ("typed", "mistyped", "wrong passphrase"),
        ("media/usb", "media/missing", "cannot be written"),
        ("media/usb", HOME, "in the replica's directory"),
        (SHARE, "plan.toml", "already exists"),
    ] {
        founders[0].run(&join.replace(right, wrong)).wrong(error);
    }
    founders[3].run(&join).wrong("member.key has no passphrase");

    let unplugged = founders[2].join();
    founders[2].await_log("connecting to the other members");
    founders[2].await_log("if the removable storage is not mounted");
    fs::remove_dir(founders[2].path("media/usb")).unwrap();
    let mut joining = [founders[0].join(), founders[1].join(), unplugged, founders[3].join()];
    let home = founders[1].path(HOME);
    eventually("a ceremony in progress", || {
        let mut plans = fs::read_dir(home.join("joining")).into_iter().flatten().flatten();
        if plans.any(|plan| plan.path().join("seen").exists()) { Ok(()) } else { Err(tail(&founders[1].path("log"))) }
    });
    signal(joining[1].id(), "KILL");
    eventually("the killed founder", || joining[1].ended().ok_or_else(String::new));
    joining[1] = founders[1].join();
    for (id, process) in joining.iter_mut().enumerate() {
        let log = founders[id].path("log");
        let status = eventually("the end of the ceremony", || {
            founders.iter_mut().for_each(Founder::scan);
            process.ended().ok_or_else(|| tail(&log))
        });
        // On a busy machine, founder 1 can finish before the signal arrives.
        let had_finished = id == 1 && tail(&log).contains("has already joined");
        assert_eq!(status.success() || had_finished, id != 2, "{}", tail(&log));
    }
    founders[0].await_log("is on the same file system");
    founders[0].run(&join).wrong("has already joined");

    founders[2].await_log("repeat this command");
    founders[2].run(&format!("torrens operator unlock --dir {HOME} --passphrase-file typed")).ok();
    founders.iter_mut().for_each(Founder::scan);
    assert_eq!(founders[2].has_exposed(b"LOCKED FOUNDING SEED"), algorithm == "p384");
    fs::rename(founders[2].path(HOME).join("secrets.key"), founders[2].path("secrets.key")).unwrap();
    fs::create_dir(founders[2].path("media/usb")).unwrap();
    founders[2].run(&join).ok();

    let released = &founders[3];
    released.await_log("warning: member.key has no passphrase");
    let approved = released.run(&format!("torrens operator approve --dir {HOME}"));
    assert!(approved.err.contains("root-share.key is a root CA key share"), "{approved:?}");
    fs::rename(released.path(HOME).join("root-share.key"), released.path(SHARE)).unwrap();
    released.run("torrens operator lock --dir /media/usb --passphrase-file typed").ok();

    for (founder, (transport, erased)) in founders.iter().zip(member_keys) {
        assert!(ShareFile::read(&founder.path(SHARE), &|| Err("locked".into())).is_err());
        let secrets = match ShareFile::read(&founder.path(SHARE), &passphrase).unwrap() {
            ShareFile::RsaOrP256(AnyRootShare::Rsa(it)) => vec![transport, it.share.to_vec()],
            ShareFile::RsaOrP256(AnyRootShare::P256(it)) => {
                vec![transport, it.share.to_bytes().to_vec(), it.holder.as_bytes().to_vec()]
            }
            ShareFile::P384(it) => vec![transport, it.share.to_bytes().to_vec(), it.holder.as_bytes().to_vec()],
        };
        for (index, secret) in secrets.iter().enumerate() {
            assert_eq!(founder.has_exposed(secret), founder.is_released_form, "secret {index}");
        }
        assert!(founder.is_released_form || !founder.has_exposed(b"BEGIN TORRENS FOUNDING SEED"));
        for name in ["member.key", "root-share.key", "joining"] {
            assert!(!founder.path(HOME).join(name).exists(), "{name}");
        }
        assert!(std::io::read_to_string(erased).unwrap().bytes().all(|byte| byte == 0));
    }
}

#[test]
fn a_p384_root_share_never_reaches_the_replicas_disk_unencrypted() {
    found("p384");
}

#[test]
#[ignore = "long"]
fn a_p256_root_share_never_reaches_the_replicas_disk_unencrypted() {
    found("p256");
}

#[test]
#[ignore = "long"]
fn an_rsa_root_share_never_reaches_the_replicas_disk_unencrypted() {
    found("rsa");
}
