//! Files changed by e-mail, chat, git or Windows give the same result as the originals.

use std::fs;
use std::path::Path;
use std::process::Command;

use crate::support::process::Run;
use crate::support::testbed::{CURVES, Testbed, torrens};
use crate::support::{corpus, evidence_input, inherited_input, text_input};

/// Written by release 5139d82, which also computed the fingerprints in these tests.
const PLAN: &str = include_str!("../fixtures/plan-5139d82.toml");
const PLAN_FINGERPRINT: &str = "08f8 2efe d9f0 e93a c7c2";
const ZONE: &str = "$ORIGIN v.example.\n$TTL 300\n@ SOA ns h 1 7200 900 86400 300\n@ NS ns\nns A 192.0.2.1\n";

/// Runs `torrens` in `directory`.
pub fn run(directory: &Path, arguments: &str) -> Run {
    Run::of(torrens().current_dir(directory).args(arguments.split_whitespace()))
}

/// Writes `v.zone` and returns the arguments that plan a cluster of four for it.
pub fn plan_command(directory: &Path) -> String {
    fs::write(directory.join("v.zone"), ZONE).unwrap();
    let cards: Vec<&str> = PLAN.split('"').filter(|value| value.starts_with("torrens-member:")).collect();
    format!("network plan --zone v.zone --out plan.toml --member {}", cards.join(" --member "))
}

fn copies(path: &Path) -> Vec<(&'static str, Vec<u8>)> {
    let text = fs::read_to_string(path).unwrap();
    let fold = |options: &str| Run::of(Command::new("fold").arg(options).arg(path)).ok();
    let windows = |text: &str| format!("\u{feff}{}", text.replace('\n', "\r\n"));
    let powershell = |text: &str| windows(text).encode_utf16().flat_map(u16::to_le_bytes).collect();
    vec![
        ("BOM and CRLF", windows(&text).into()),
        ("PowerShell", powershell(&text)),
        ("trailing blanks", text.replace('\n', " \t\n").into()),
        ("no final newline", text.trim_end().into()),
        ("pasted with indentation", format!("\n{text}\n").replace('\n', "\n    ").into()),
        ("Markdown fence", format!("```text\n{text}```\n").into()),
        ("folded at 72", fold("-w72").into()),
        ("wrapped between words", fold("-sw76").into()),
        ("wrapped and trimmed", fold("-sw72").replace(" \n", "\n").into()),
        ("PowerShell, folded at 80", powershell(&fold("-w80"))),
    ]
}

/// Checks that `command` prints the same for every copy of `file`, then restores the file.
#[track_caller]
fn assert_copies_match(directory: &Path, file: &str, command: &str) {
    let path = directory.join(file);
    let (original, expected) = (fs::read(&path).unwrap(), run(directory, command).ok());
    for (change, bytes) in copies(&path) {
        fs::write(&path, bytes).unwrap();
        let result = run(directory, command);
        assert_eq!((result.code, &result.out), (0, &expected), "{file}, {change}: {}", result.err);
    }
    fs::write(path, original).unwrap();
}

#[test]
fn plans_keep_their_fingerprints() {
    let directory = tempfile::tempdir().unwrap();
    let show = |text: &str| {
        fs::write(directory.path().join("plan.toml"), text).unwrap();
        run(directory.path(), "network show plan.toml")
    };
    let shown = show(PLAN).ok();
    let json = run(directory.path(), "network show plan.toml --json").ok();
    let json: serde_json::Value = serde_json::from_str(&json).unwrap();
    assert_eq!(json["fingerprint"], PLAN_FINGERPRINT);
    for plan_or_card in json["members"].as_array().unwrap().iter().chain([&json]) {
        let full = plan_or_card["full_fingerprint"].as_str().unwrap();
        assert!(full.split(' ').count() == 10 && shown.contains(full), "{full}: {shown}");
        assert_eq!(plan_or_card["fingerprint"], full[..24]);
    }
    assert_copies_match(directory.path(), "plan.toml", "network show plan.toml");

    let untidy = include_str!("../fixtures/plan-5139d82-untidy-policy.toml");
    for (text, fingerprint) in
        [(untidy, "d124 e1c3 7fff dfde 1cfe"), (&format!("# reviewed \n{PLAN}"), "75fc 6bc7 dfe4 37db cffc")]
    {
        assert!(show(text).ok().contains(fingerprint));
        assert!(show(&text.replace('\n', "\r\n")).ok().contains(fingerprint));
    }
    assert!(
        show(&PLAN.replace('\n', "\r\n")).err.contains("63d4 94bd 0e60 3bb4 bbb4"),
        "the earlier fingerprint of this copy"
    );

    for (from, to) in [("192.0.2.1", "192.0.2.2"), ("; adkim", ";adkim"), ("5d", "6d")] {
        assert!(!show(&PLAN.replace(from, to)).ok().contains(PLAN_FINGERPRINT), "{to}");
    }
    for from in ["192.0.2.1", "decision-delay", "torrens-member:", "threshold", "ed25519:"] {
        let line = 1 + PLAN.lines().position(|line| line.contains(from)).unwrap();
        show(&PLAN.replace(from, "wrong")).wrong(&format!("plan.toml:{line}: "));
    }
}

#[test]
fn keys_and_cards_survive_transit() {
    let directory = tempfile::tempdir().unwrap();
    let directory = directory.path();
    run(directory, "key generate --out owner.key").ok();
    let bind = run(directory, "key export owner.key --name v.example").ok();
    Run::of(Command::new("ssh-keygen").current_dir(directory).args(["-t", "ecdsa", "-N", "", "-f", "ssh"])).ok();
    for file in ["owner.key", bind.trim(), "ssh.pub"] {
        assert_copies_match(directory, file, &format!("key show {file}"));
    }
    let card = run(directory, "operator new --name Member --address 192.0.2.1 --dir member").ok();
    fs::write(directory.join("card"), &card).unwrap();
    assert_copies_match(directory, "card", "operator card card");
    fs::write(directory.join("card"), format!("Hello,\n{}", &card[..200])).unwrap();
    run(directory, "operator card card").wrong("card:2: the card is truncated or altered");
    fs::write(directory.join("card"), card.repeat(2)).unwrap();
    run(directory, "operator card card").ok();
    let other = run(directory, "operator new --name Other --address 192.0.2.2 --dir other").ok();
    fs::write(directory.join("card"), card + &other).unwrap();
    run(directory, "operator card card").wrong(r#"more than one card, of "Member" and of "Other""#);
    run(directory, "root show card").wrong("card: is a file: name the directory");
}

#[test]
fn a_failed_plan_names_its_input_and_leaves_no_files() {
    let directory = tempfile::tempdir().unwrap();
    let directory = directory.path();
    let plan = plan_command(directory);
    for (option, text, expected) in [
        ("--policy input", "\n[default]\nheartbeet = 1\n", "input:3: policy: unknown field `heartbeet`"),
        ("--policy input", "\n[zone.\"other.\"]\n", "input:2: the policy has a table for other."),
        ("--structure input", "\nthreshold = { n = 4, f = 2 }\n", "input:2: "),
        ("--policy absent", "", "absent: cannot be read"),
        ("--authority-dealer 9", "", "torrens: the CA key dealer is member 9"),
    ] {
        fs::write(directory.join("input"), text).unwrap();
        run(directory, &format!("{plan} {option}")).wrong(expected);
        assert_eq!(fs::read_dir(directory).unwrap().count(), 2, "{option}");
    }
    fs::write(directory.join("plan.toml"), "earlier").unwrap();
    run(directory, &plan).wrong("plan.toml: already exists");
    assert!(!directory.join("plan.registry.key").exists());
    assert_eq!(fs::read_to_string(directory.join("plan.toml")).unwrap(), "earlier");
}

#[test]
fn commands_that_write_two_files_write_both_or_neither() {
    let directory = tempfile::tempdir().unwrap();
    let directory = directory.path();
    run(directory, "key generate --out owner.key").ok();
    let export = "key export owner.key --name v.example";
    let private = directory.join(run(directory, export).ok().trim());
    fs::remove_file(&private).unwrap();
    run(directory, export).wrong("already exists");
    assert!(!private.exists());

    fs::write(directory.join("card"), "").unwrap();
    run(directory, "operator new --name Member --address 192.0.2.1 --dir .").wrong("already exists");
    assert!(!directory.join("member.key").exists());
}

#[test]
fn importing_a_signed_zone_warns() {
    let directory = tempfile::tempdir().unwrap();
    let plan = plan_command(directory.path());
    fs::write(directory.path().join("v.zone"), format!("{ZONE}@ DNSKEY 257 3 15 AAAA\n@ NSEC3PARAM 1 0 0 -\n"))
        .unwrap();
    let signed = fs::read_to_string(directory.path().join("v.zone")).unwrap();
    fs::write(directory.path().join("cr.zone"), signed.replace('\n', "\r")).unwrap();
    for command in ["zone check cr.zone", "zone check v.zone --json", &format!("{plan} --json")] {
        let output = run(directory.path(), command).ok();
        assert!(output.contains("DNSKEY, NSEC3PARAM records are not imported"), "{output}");
    }
}

#[test]
fn the_fuzz_corpus_causes_no_panic() {
    let entries = torrens_registry::internal::crl_entries(&corpus::file("text_file", "crl"));
    assert_eq!(entries.unwrap().len(), 2);
    corpus::replay("text_file", 100, text_input::text_file);
}

#[test]
fn the_corpus_of_inherited_states_causes_no_panic() {
    let mut accepted = 0;
    corpus::replay("inherited_state", 50, |bytes| accepted += usize::from(inherited_input::inherited_state(bytes)));
    assert!(accepted > 30, "only {accepted} inputs were accepted");
}

#[test]
fn the_corpus_of_evidence_convicts_no_honest_cluster() {
    let mut decoded = 0;
    corpus::replay("evidence", 20, |bytes| decoded += usize::from(evidence_input::evidence(bytes)));
    assert!(decoded > 15, "only {decoded} inputs were evidence");
}

#[test]
fn files_of_a_running_cluster_survive_transit() {
    let bed = Testbed::start(&[CURVES]);
    bed.key("alice");
    bed.run("title register alice.names.example --key alice.key").ok();
    cluster_file(&bed);
    receipts(&bed);
    drafts_and_approvals(&bed);
    certificate_requests(&bed);
}

fn cluster_file(bed: &Testbed) {
    let (directory, original) = (bed.folder.path(), bed.text("cluster.toml"));
    let fingerprint = bed.json("trust show", &[])["fingerprint"].as_str().unwrap().replace(' ', "");
    let add = format!("trust add copy.toml --out kept/cluster.toml --fingerprint {fingerprint}");
    fs::write(bed.file("copy.toml"), &original).unwrap();
    assert_copies_match(directory, "copy.toml", &add);
    assert_eq!(fs::read_to_string(bed.file("kept/cluster.toml")).unwrap(), original);

    fs::write(bed.file("copy.toml"), original.replacen("127.0.0.1", "127.0.0.2", 1)).unwrap();
    for (_, bytes) in copies(&directory.join("copy.toml")) {
        fs::write(bed.file("copy.toml"), bytes).unwrap();
        run(directory, &add).wrong("changed after the operators signed it");
    }
}

fn receipts(bed: &Testbed) {
    bed.run("title prove alice.names.example --out receipt").ok();
    assert_copies_match(bed.folder.path(), "receipt", "verify receipt --trust bed/cluster.toml");
    let original = fs::read_to_string(bed.file("receipt")).unwrap();
    for (from, to) in [("alice", "alicia"), ("\"of\"", "\"note\": \"unsigned\", \"of\"")] {
        fs::write(bed.file("receipt"), original.replace(from, to).replace('\n', "\r\n")).unwrap();
        bed.run("verify receipt").refused("cannot verify");
    }
}

fn drafts_and_approvals(bed: &Testbed) {
    let directory = bed.folder.path();
    fs::write(bed.file("options"), "\u{feff}# faster\r\nheartbeet = 540\r\n").unwrap();
    bed.run("network propose names.example. price=1 options").wrong("options:2: unknown field");

    fs::write(bed.file("draft"), bed.run("network propose names.example. heartbeat=540").ok()).unwrap();
    let approve = "operator approve draft --dir bed/replica-0";
    assert_copies_match(directory, "draft", approve);
    fs::write(bed.file("approval"), run(directory, approve).ok()).unwrap();
    for (_, bytes) in copies(&directory.join("approval")) {
        fs::write(bed.file("approval"), bytes).unwrap();
        bed.run("network change approval").refused("too-few-approvals");
    }

    let bob = bed.key("bob");
    let transfer = format!("title transfer alice.names.example --key alice.key --cosigner {bob} --to {bob}");
    fs::write(bed.file("operation"), bed.run(&transfer).ok()).unwrap();
    assert_copies_match(directory, "operation", "title sign operation --key bob.key --show");
}

fn certificate_requests(bed: &Testbed) {
    let request = "req -new -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout tls.key -out tls.csr \
                   -subj /CN=Alice.names.example -addext \
                   subjectAltName=DNS:www.alice.names.example,DNS:mail.alice.names.example,DNS:other.example,IP:192.0.2.7";
    Run::of(Command::new("openssl").current_dir(bed.folder.path()).args(request.split_whitespace())).ok();
    let issue = "cert issue alice.names.example --key alice.key --csr tls.csr --san mail.alice.names.example \
                 --out chain.pem --if-due";
    let issued = bed.run(issue);
    assert!(issued.code == 0 && issued.err.contains("--san 'www.alice.names.example'"), "{}", issued.err);
    let warnings = &bed.json(issue, &[])["warnings"];
    assert_eq!(warnings.as_array().unwrap().len(), 3, "{warnings}");
    for name in ["192.0.2.7", "other.example", "www.alice"] {
        assert!(warnings.to_string().contains(name), "{warnings}");
    }
    for file in ["tls.csr", "chain.pem"] {
        assert_copies_match(bed.folder.path(), file, &format!("{issue} --cluster bed/cluster.toml --state state"));
    }
}

#[test]
fn a_buffer_follows_the_size_of_the_file_or_pipe() {
    use std::io::Write;
    use std::os::fd::AsRawFd;

    for (size, limit) in [(0, 0), (1, 0), (1000, 999), (1000, 1000), (1024, 1 << 28)] {
        let contents: Vec<u8> = (0..=u8::MAX).cycle().take(size).collect();
        let (mut file, (pipe, mut writer)) = (tempfile::NamedTempFile::new().unwrap(), std::io::pipe().unwrap());
        file.write_all(&contents).and(writer.write_all(&contents)).unwrap();
        drop(writer);
        for path in [file.path().to_owned(), format!("/dev/fd/{}", pipe.as_raw_fd()).into()] {
            match torrens_client::input::read_up_to(&path, limit as u64) {
                Ok(read) => assert!(size <= limit && *read == contents && read.capacity() <= 2 * size + 1),
                Err(error) => assert!(size > limit && error.what.contains("larger than"), "{error}"),
            }
        }
    }
}

#[test]
fn a_saved_invitation_is_not_read_as_a_plan() {
    let folder = tempfile::tempdir().unwrap();
    fs::write(folder.path().join("mail"), "Run this:\r\n> torrens network join torrens-join:AAAA\r\n").unwrap();
    run(folder.path(), "network join mail --dir replica --root-share share").wrong("the invitation is truncated");
}
