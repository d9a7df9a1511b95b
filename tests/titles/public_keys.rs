//! The forms in which users pass public keys.

use std::fs;
use std::process::Command;

use proptest::prelude::*;

use crate::support::process::Run;
use crate::support::testbed::torrens;
use torrens_client::internal::public_key::{checksummed, parse};
use torrens_core::crypto::ed25519::SecretKey;

proptest! {
    #![proptest_config(ProptestConfig::with_cases(16))]

    #[test]
    fn the_checksum_detects_typing_errors(seed in any::<[u8; 32]>()) {
        let key = SecretKey::from_seed(&seed).public();
        let text = checksummed(&key);
        prop_assert_eq!(parse(&text), Ok(key));
        for at in 0..text.len() {
            let (before, after) = (&text[..at], &text[at + 1..]);
            let mut swapped = text.clone().into_bytes();
            swapped.swap(at, at.saturating_sub(1));
            let replaced = ('!'..='~').map(|wrong| format!("{before}{wrong}{after}"));
            let (dropped, doubled) = (format!("{before}{after}"), format!("{}{}", &text[..=at], &text[at..]));
            for typo in replaced.chain([before.into(), dropped, doubled, String::from_utf8(swapped).unwrap()]) {
                prop_assert!(typo == text || parse(&typo).is_err(), "{}", typo);
            }
        }
    }
}

#[test]
fn a_file_gives_exactly_one_key() {
    let folder = tempfile::tempdir().unwrap();
    let run = |words: &str| Run::of(torrens().current_dir(&folder).args(words.split(' ')));
    let shell = |line: &str| Run::of(Command::new("sh").current_dir(&folder).args(["-c", line])).ok();
    let show = |contents: &str| {
        fs::write(folder.path().join("file"), contents).unwrap();
        run("key show file")
    };
    let generated = run("key generate --out a.key").ok();
    let (plain, checked) = (run("key show a.key").ok(), run("key show a.key --checksum").ok());
    assert!(generated.starts_with(&plain) && generated.ends_with(&checked), "{generated}");
    let independent = "openssl pkey -in a.key -pubout -outform DER | tail -c 32 >raw; \
                       (cat raw; openssl dgst -sha256 -binary raw | head -c 4) | basenc --base64url";
    assert_eq!(checked, format!("torrens-key:{}", shell(independent)));
    let pem = shell("openssl pkey -in a.key -pubout");
    for contents in [&plain, &checked, &generated, &pem, &format!("\u{feff} {} alice\r\n", checked.trim())] {
        assert_eq!(show(contents).ok(), plain, "{contents}");
    }

    assert_eq!(show(&format!("Hello,\nmy key is <{}>.\n", checked.trim())).ok(), plain);
    run("key generate --out b.key").ok();
    let other = run("key show b.key --checksum").ok();

    let ssh = |name: &str| shell(&format!("ssh-keygen -q -t ed25519 -N '' -f {name}; cat {name}.pub"));
    let (first, second) = (ssh("first"), ssh("second"));
    assert_eq!(show(&format!("`{}`", first.trim())).ok(), show(&first).ok());
    for (contents, error) in [
        (format!("Not <{}>, but\n> {other}", plain.trim()), "several public keys"),
        (format!("{}, formerly {other}", &checked[..30]), "checksum does not match"),
        (format!("registry = \"{}\"", plain.trim()), "no key in this file"),
        (format!("{first}{second}"), "several public keys"),
        (format!("{plain}{first}"), "several public keys"),
        (String::new(), "no key in this file"),
        (pem.repeat(2), "several public keys"),
        (checked[..checked.len() - 2].to_owned(), "checksum does not match"),
        (shell("openssl genpkey -algorithm x25519 | openssl pkey -pubout"), "not an Ed25519 public key"),
        (shell("cat first"), "pass its .pub file"),
        (format!("ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAI{}", "A".repeat(43)), "nobody can sign"),
    ] {
        show(&contents).wrong(error);
    }
}
