//! What owners and co-signers see before they sign, and whom they sign a name over to.

use std::fs;
use std::process::{Command, Stdio};

use data_encoding::BASE64URL_NOPAD;

use crate::support::eventually;
use crate::support::process::{Process, Run};
use crate::support::testbed::{AGENT_SOCKET, Testbed};
use torrens_core::codec;
use torrens_core::crypto::digest::Digest;
use torrens_core::crypto::ed25519::{PublicKey, Signature};
use torrens_core::crypto::p256::HardwareKey;
use torrens_registry::directory::operation::{Action, Operation};

/// The released encoding of a draft.
type Draft = (Operation, Vec<(PublicKey, Option<Signature>)>, Vec<HardwareKey>);

/// The unsigned operation in a draft's text.
pub(super) fn operation_in(text: &str) -> Operation {
    let token = text.split_whitespace().find_map(|word| word.strip_prefix("torrens-operation:")).unwrap();
    let bytes = BASE64URL_NOPAD.decode(token.as_bytes()).unwrap();
    codec::decode::<Draft>(&bytes, bytes.len()).unwrap().0
}

pub(super) fn shell(bed: &Testbed, line: &str) -> Run {
    let mut command = Command::new("sh");
    command.env("TORRENS", env!("CARGO_BIN_EXE_torrens")).env("TORRENS_CLUSTER", "bed/cluster.toml");
    command.env("XDG_STATE_HOME", bed.folder.path()).env("SSH_AUTH_SOCK", bed.file(AGENT_SOCKET));
    Run::of(command.env("SHELL", "/bin/sh").current_dir(bed.folder.path()).args(["-c", line]))
}

/// Runs `torrens` in a pseudo-terminal. Both of its output streams end up in `out`.
pub(super) fn at_terminal(bed: &Testbed, arguments: &str, typed: &str) -> Run {
    shell(bed, &format!("printf '{typed}' | script -qec '\"$TORRENS\" {arguments}' /dev/null"))
}

fn public(bed: &Testbed, arguments: &str) -> String {
    shell(bed, &format!("\"$TORRENS\" key show {arguments}")).ok().trim().to_owned()
}

#[track_caller]
fn assert_shows(text: &str, parts: &[&str]) {
    for part in parts {
        assert!(text.contains(part), "{part:?} expected: {text}");
    }
}

fn testbed(policy: &str) -> Testbed {
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, format!("[default]\n{policy}\n")).unwrap();
    let bed = Testbed::start(&["--policy", file.path().to_str().unwrap()]);
    for owner in ["alice", "bob", "carol"] {
        bed.key(owner);
    }
    bed
}

#[test]
fn owners_see_what_they_sign() {
    let bed = testbed("term = \"365d\"");
    registrations(&bed);
    protection(&bed);
    recipients(&bed);
    acceptances(&bed);
    certificates(&bed);
    ssh_agent(&bed);
}

fn registrations(bed: &Testbed) {
    let register = |label: &str, more: &str| format!("title register {label}.names.example --key alice.key {more}");
    assert_eq!(bed.json(&register("alice", ""), &[])["sealed"], false);
    assert_shows(&at_terminal(bed, &register("shared", "--json"), "").ok(), &["\"sealed\": true"]);
    assert_shows(&at_terminal(bed, &register("sold", "--json --no-sealed"), "").ok(), &["\"sealed\": false"]);
    let without_numbers = |run: Run| run.ok().replace(|c: char| c.is_ascii_digit() || c == '\r', "");
    let sealed = without_numbers(at_terminal(bed, &register("n1", ""), ""));
    assert_eq!(sealed, without_numbers(shell(bed, &format!("\"$TORRENS\" {}", register("n2", "")))));
    assert_shows(&sealed, &["is registered until", "torrens title set"]);

    for option in ["", "--sealed"] {
        bed.run(&register("alice", option)).refused("(name-taken): alice.names.example. is already yours");
    }
    bed.run("title register alice.names.example --key bob.key").refused("ask its owner");
    bed.run("title register bob.names.example --key bob.key").ok();
}

fn protection(bed: &Testbed) {
    let protect = "title protect shared.names.example --key alice.key";
    let both = "--key bob.key --owner alice.key --owner bob.key";
    for (command, warns) in [
        (format!("{protect} --delegate carol.key=lab:TXT"), false),
        (format!("{protect} {both}"), true),
        (format!("{protect} {both} --threshold 2"), true),
        (format!("{protect} {both} --threshold 2 --recovery {}", public(bed, "carol.key --checksum")), false),
        ("title rekey n1.names.example --key alice.key --new-key bob.key".into(), true),
    ] {
        let run = bed.run(&format!("{command} --json"));
        assert_eq!(run.err.contains("pinned key lookups"), warns, "{command}: {run:?}");
        assert_eq!(run.ok().contains("pinned key lookups"), warns, "{command}");
    }
    bed.run("title register shared.names.example --key bob.key").refused("already yours");
    bed.run("title register shared.names.example --key alice.key").refused("already yours");
}

fn recipients(bed: &Testbed) {
    let transfer = "title transfer sold.names.example --key alice.key";
    let offered_to = || bed.json("title show sold.names.example", &[])["title"]["offered_to"].clone();
    let ssh_line = shell(bed, "ssh-keygen -q -t ecdsa -N '' -C a.b -f id && cat id.pub").ok();
    let [bob, carol, ssh, checksummed] =
        ["bob.key", "carol.key", "id.pub", "carol.key --checksum"].map(|it| public(bed, it));
    // A file must not shadow a literal key, or a name.
    for file in [checksummed.as_str(), "n1.names.example"] {
        fs::write(bed.file(file), &ssh).unwrap();
    }
    for (to, expected) in [
        ("bob.names.example", &bob),
        (checksummed.as_str(), &carol),
        (ssh_line.trim(), &ssh),
        ("n1.names.example.", &bob),
        ("id.pub", &ssh),
        ("carol.key", &carol),
    ] {
        assert_shows(&bed.run_with(transfer, &["--to", to]).ok(), &[&format!("is offered to {expected}")]);
        assert_eq!(offered_to(), *expected, "{to}");
    }
    for (to, error) in [
        ("shared.names.example", "has several owners"),
        ("sold.names.example", "has a pending transfer"),
        ("nobody.names.example", "not a registered title"),
        ("www.bob.names.example", "not a registered title"),
        ("bob.elsewhere", "neither a key file nor a name"),
        ("n1.names.example", "both a file and a name"),
        ("missing.pub", "no such file"),
        (&checksummed[..checksummed.len() - 1], "checksum does not match"),
    ] {
        bed.run_with(transfer, &["--to", to]).wrong(error);
    }
    let by_name = format!("{transfer} --to bob.names.example");
    assert_shows(&at_terminal(bed, &by_name, "n\\n").out, &[&format!("belongs to {bob}"), "nothing was signed"]);
    assert_eq!(offered_to(), carol);
    at_terminal(bed, &by_name, "y\\n").ok();
    assert_eq!(offered_to(), bob);
    bed.run("title register sold.names.example --key bob.key").refused("torrens title accept");
}

/// The title is offered to Bob. Drafts name Carol as the second signer, who would own it.
fn acceptances(bed: &Testbed) {
    let [bob, carol] = ["bob.key", "carol.key"].map(|file| PublicKey::parse(&public(bed, file)).unwrap());
    let next = operation_in(&bed.run("title renew sold.names.example --key alice.key --cosigner bob.key").ok());
    let write = |operation: Operation, signers: &[PublicKey]| {
        let draft: Draft = (operation, signers.iter().map(|key| (*key, None)).collect(), Vec::new());
        let token = format!("torrens-operation:{}", BASE64URL_NOPAD.encode(&codec::encode(&draft)));
        fs::write(bed.file("draft"), token).unwrap();
    };
    let sign = |key: &str| bed.run(&format!("title sign draft --yes --key {key}"));
    for action in [Action::Accept, Action::AcceptWithCertificates] {
        write(Operation { action, ..next.clone() }, &[bob, carol]);
        assert_shows(&bed.run("title sign draft --show").ok(), &[&format!("New owner      {carol}")]);
        sign("bob.key").refused("other-owner");
        fs::write(bed.file("draft"), sign("carol.key").ok()).unwrap();
        sign("bob.key").refused("other-owner");
    }
    write(Operation { network: Digest::ZERO, ..next.clone() }, &[bob, carol]);
    sign("bob.key").refused("for another cluster");

    write(next.clone(), &[PublicKey::parse(&public(bed, "alice.key")).unwrap()]);
    let unconfirmed = bed.run("title sign draft --key alice.key");
    assert_shows(&unconfirmed.err, &["torrens title cancel", "add --yes"]);

    write(Operation { action: Action::Accept, ..next }, &[bob]);
    sign("bob.key").ok();
    assert_eq!(bed.json("title show sold.names.example", &[])["title"]["owner"], bob.to_string());
}

fn certificates(bed: &Testbed) {
    shell(
        bed,
        "openssl req -new -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj / -keyout tls.key -out tls.csr",
    )
    .ok();
    let hash = shell(bed, "openssl pkey -in tls.key -pubout -outform DER | sha256sum").ok();
    let issue = "cert issue shared.names.example --key alice.key --cosigner bob.key --csr tls.csr --out first.pem";
    fs::write(bed.file("draft"), bed.run(&format!("{issue} --days 47 --purpose server")).ok()).unwrap();
    let key = format!("P-256, SHA-256 {}", &hash[..64]);
    assert_shows(&bed.run("title sign draft --show").ok(), &[&key, "47 days", "server authentication only"]);

    bed.run("title sign draft --key bob.key --yes --out bob.key").wrong("not overwritten");
    let signed = bed.run("title sign draft --key bob.key --yes --out last.pem").ok();
    let verify =
        "openssl verify -verify_hostname shared.names.example -CAfile bed/trust/ca.pem -untrusted last.pem last.pem";
    shell(bed, verify).ok();
    assert_eq!(
        shell(bed, "openssl x509 -in last.pem -noout -pubkey").ok(),
        shell(bed, "openssl pkey -in tls.key -pubout").ok()
    );
    bed.run(signed.lines().find_map(|line| line.strip_prefix("  torrens ")).unwrap()).ok();
    assert_eq!(fs::read(bed.file("chain.pem")).unwrap(), fs::read(bed.file("last.pem")).unwrap());
}

fn ssh_agent(bed: &Testbed) {
    let (socket, log) = (bed.file(AGENT_SOCKET), bed.folder.path().join("agent.log"));
    let _agent = Process::start(Command::new("ssh-agent").args(["-D", "-a", &socket]).stdout(Stdio::null()), &log);
    eventually("the agent has the key", || match shell(bed, "ssh-add id") {
        Run { code: 0, .. } => Ok(()),
        Run { err, .. } => Err(err),
    });
    let shown = at_terminal(bed, "title register agent.names.example --key id.pub", "").ok();
    assert_shows(&shown, &[&format!("New owner      {}", public(bed, "id.pub")), "Signing with the SSH agent"]);
}

#[test]
fn a_cosigned_registration_keeps_its_proof_of_work_and_its_sealing() {
    let bed = testbed("price = \"1s\"");
    let draft = at_terminal(&bed, "title register alice.names.example --key alice.key --cosigner bob.key", "").ok();
    assert_shows(&draft, &["Proof of work", "--key KEY --sealed"]);
    fs::write(bed.file("draft"), draft).unwrap();
    bed.run("title sign draft --key bob.key --yes --out chain.pem").wrong("requests no certificate");
    bed.run("title sign draft --key bob.key --yes --sealed").ok();
}
