//! Names whose key is in a device that gives it to nobody, by the stock programs with which people use such devices. The
//! devices are in software: the security key that OpenSSH tests itself with, and a smart card that speaks PKCS #11.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;

use crate::support::eventually;
use crate::support::manual::Page;
use crate::support::process::{Process, Run};
use crate::support::testbed::{AGENT_SOCKET, Testbed};

const CARD: &str = "/usr/lib/softhsm/libsofthsm2.so";
const PIN: &str = "1234";

fn security_key() -> String {
    let unpacked = Path::new(env!("CARGO_TARGET_TMPDIR")).join("security-key");
    let library = unpacked.join("usr/lib/openssh/regress/misc/sk-dummy/sk-dummy.so");
    assert!(library.exists(), "{}: `.ci/setup tests` unpacks it there", library.display());
    // ssh-agent compares the resolved path with its list of allowed providers.
    library.canonicalize().unwrap().to_str().unwrap().to_owned()
}

#[test]
fn security_keys_and_smart_cards_own_names() {
    let bed = Testbed::start(&[]);
    let provider = security_key();
    let tokens = bed.file("tokens");
    fs::create_dir(&tokens).unwrap();
    fs::write(bed.file("softhsm2.conf"), format!("directories.tokendir = {tokens}\n")).unwrap();
    let pin = bed.file("pin");
    fs::write(&pin, format!("#!/bin/sh\necho {PIN}\n")).unwrap();
    fs::set_permissions(&pin, fs::Permissions::from_mode(0o700)).unwrap();
    let with_devices = |command: &mut Command, words: &str| {
        command.args(words.split_whitespace()).current_dir(bed.folder.path());
        command.env("SOFTHSM2_CONF", bed.file("softhsm2.conf")).env("SSH_AUTH_SOCK", bed.file(AGENT_SOCKET));
        command.env("SSH_ASKPASS", &pin).env("SSH_ASKPASS_REQUIRE", "force").env("GNUTLS_PIN", PIN);
    };
    let run = |program: &str, words: &str| {
        let mut command = Command::new(program);
        with_devices(&mut command, words);
        Run::of(&mut command).ok()
    };

    let mut agent = Command::new("ssh-agent");
    with_devices(&mut agent, &format!("-D -P {provider},/usr/lib/* -a {}", bed.file(AGENT_SOCKET)));
    let _agent = Process::start(&mut agent, &bed.folder.path().join("agent.log"));
    eventually("the agent's socket", || fs::metadata(bed.file(AGENT_SOCKET)).map_err(|error| error.to_string()));

    run("ssh-keygen", &format!("-q -t ecdsa-sk -w {provider} -f token"));
    let guide = Page::read("docs/owners/hardware-keys.md").section("Use a hardware key");
    let mut add = Command::new("ssh-add");
    with_devices(&mut add, &format!("-S {provider} token"));
    let added = Run::of(&mut add);
    guide.assert_output("ssh-add", &added.err);
    added.ok();

    run("softhsm2-util", &format!("--init-token --free --label card --pin {PIN} --so-pin {PIN}"));
    run(
        "p11tool",
        &format!("--provider {CARD} --login --generate-privkey ecc --curve secp256r1 --label names pkcs11:token=card"),
    );
    fs::write(bed.file("card.pub"), run("ssh-keygen", &format!("-D {CARD}"))).unwrap();
    run("ssh-add", &format!("-s {CARD}"));

    for key in ["token", "card"] {
        let name = format!("{key}.names.example.");
        let registered = bed.run(&format!("title register {name} --key {key}.pub")).ok();
        guide.with("alice", key).assert_output("torrens title register", &registered);
        bed.run_with(&format!("title set {name} --key {key}.pub"), &["www A 192.0.2.1"]).ok();
        bed.await_records(0, &format!("www.{name}"), "A", &["192.0.2.1"]);
    }
    run("ssh-add", "-D");
    run("ssh-add", &format!("-e {CARD}"));
    bed.run("title release card.names.example. --key card.pub").wrong("did not sign");
}
