//! Every kind of token is read in every form in which it can be pasted.

use std::collections::BTreeSet;
use std::fs;
use std::net::IpAddr;
use std::process::Command;

use data_encoding::BASE64URL_NOPAD;

use super::input_files::plan_command;
use crate::support::manual::Page;
use crate::support::process::Run;
use crate::support::testbed::{CURVES, Testbed};
use torrens_core::codec;
use torrens_core::crypto::digest::hash;
use torrens_core::crypto::ed25519::SecretKey;
use torrens_registry::governance::introduction::Introduction;
use torrens_registry::governance::rejoin::RejoinRequest;
use torrens_replica::signed_state::parse_root;
use torrens_zone::name::Name;

const TRANSFER: &str = "torrens title transfer a.names.example --key a.key --dry-run --to";
const LOOKUP: &str = "torrens key lookup a.names.example --for ssh-user --timeout 60 --pin";
const APPROVE: &str = "torrens operator approve $DIR";
const CHANGE: &str = "torrens network change";
const SUBMIT: &str = "torrens proposal submit";

/// The prefix, a command that prints such a token, and one that reads it. `$1` is the previous row's token.
const KINDS: [(&str, &str, &str); 27] = [
    ("ed25519:", "torrens key show b.key", TRANSFER),
    ("torrens-key:", "torrens key show b.key --checksum", TRANSFER),
    (
        "torrens-operation:",
        "torrens title set a.names.example --key a.key --cosigner b.key --cosigner bed/keys/registry.key '@ TXT x'",
        "torrens title sign --show",
    ),
    (
        "torrens-invitation:",
        "torrens registry invite names.example --key bed/keys/registry.key",
        "torrens title register a.names.example --key b.key --invitation",
    ),
    (
        "torrens-claim:",
        "cat \"$CARGO_MANIFEST_DIR/tests/fuzz/corpus/text_file/codes\"",
        "torrens title accept a.names.example --key b.key --dry-run --code",
    ),
    (
        "torrens-pq-claim:",
        "echo torrens-pq-claim:AQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQE",
        "torrens title accept a.names.example --key b.key --dry-run --code",
    ),
    ("torrens-pin:", "torrens key pin a.names.example", LOOKUP),
    ("torrens-signed-pin:", "torrens key pin a.names.example --signed --owner a.key", LOOKUP),
    ("torrens-member:", "echo $PLAN", "torrens operator card"),
    ("torrens-join:", "cat samples", "torrens network join $DIR"),
    ("torrens-root:", "cat samples", "torrens $PLAN --from absent --root"),
    ("torrens-rejoin:", "cat samples", "torrens proposal new rejoin $DIR"),
    ("torrens-introduction:", "cat samples", "torrens proposal new introduce-key $DIR"),
    ("torrens-link-key:", "torrens operator link-key $DIR", "torrens proposal new member 1 $DIR --link-key"),
    ("torrens-check:", "torrens operator check --offline --approval-key b.key", "torrens operator check $DIR"),
    (
        "torrens-proposal:",
        "torrens proposal new apex names.example '@ TXT x' --draft $DIR",
        "torrens proposal approve --offline --yes $DIR",
    ),
    ("torrens-signed-proposal:", "torrens proposal approve --offline --yes $DIR $1", SUBMIT),
    ("torrens-note:", "torrens proposal prove-key --offline --approval-key b.key $DIR", SUBMIT),
    ("torrens-approval:", APPROVE, "torrens network upgrade"),
    ("torrens-quota:", "torrens network propose names.example title-rrsets=200000", APPROVE),
    ("torrens-quota-approval:", "torrens operator approve $DIR $1", CHANGE),
    ("torrens-terms:", "torrens network propose names.example 'price=\"on\"'", APPROVE),
    ("torrens-terms-approval:", "torrens operator approve $DIR $1", CHANGE),
    ("torrens-policy:", "torrens network propose names.example 'heartbeat=\"1m\"'", APPROVE),
    ("torrens-policy-approval:", "torrens operator approve $DIR $1", CHANGE),
    ("torrens-delays:", "torrens network propose names.example 'decision-delay=\"3d\"'", APPROVE),
    ("torrens-delays-approval:", "torrens operator approve $DIR $1", CHANGE),
];

/// These are key files. They have no length or checksum, so their end cannot be found in other text.
const FILES: [&str; 2] = ["torrens-passkey:", "torrens-bound-passkey:"];

fn pasted(token: &str) -> [String; 4] {
    let (start, end) = token.split_at(token.len() - 13);
    [
        format!("<{token}>,"),
        format!("Here it is: `{token}`. Thanks"),
        format!("{start}\n  {end}."),
        format!("Bob wrote:\r\n> “{start}\r\n> {end}”\r\n> Regards"),
    ]
}

/// Well-formed tokens of the kinds that only a long procedure prints.
fn samples(bed: &Testbed) -> String {
    let token = |kind: &str, bytes: &[u8]| format!("torrens-{kind}:{}", BASE64URL_NOPAD.encode(bytes));
    let blank = |kind, is_whole: fn(&str) -> bool| {
        (0..1000).map(|length| token(kind, &vec![0; length])).find(|it| is_whole(it)).expect(kind)
    };
    let (ip, inviter) = (IpAddr::from([127, 0, 0, 1]), SecretKey::from_seed(&[1; 32]).public());
    let mut join = codec::encode(&(format!("{ip}:{}", bed.http(0)), ip, inviter, [0_u8; 16]));
    join.extend_from_slice(&hash("torrens v1 founding invitation", &[&join]).0[..4]);
    [
        token("join", &join),
        blank("root", |it| parse_root(it).is_some()),
        blank("rejoin", |it| RejoinRequest::parse(it).is_some()),
        Introduction { zone: Name::root(), old_key: vec![1; 36], new_key: vec![2; 36], rrsig: vec![3; 90] }.to_text(),
    ]
    .join("\n")
}

#[test]
fn a_pasted_token_has_the_effect_of_the_bare_one() {
    let bed = Testbed::start(&[CURVES]);
    ["a", "b"].iter().for_each(|name| _ = bed.key(name));
    bed.run("title register a.names.example --key a.key").ok();
    fs::write(bed.file("samples"), samples(&bed)).unwrap();
    let plan = plan_command(bed.folder.path()).replace("--zone v.zone", "");
    let shell = |line: &str, argument: &str| {
        let mut command = Command::new("sh");
        command.args(["-c", &line.replace("torrens ", "\"$0\" "), env!("CARGO_BIN_EXE_torrens"), argument]);
        command.envs([("DIR", "--dir bed/replica-0"), ("PLAN", &plan), ("TORRENS_CLUSTER", "bed/cluster.toml")]);
        command.env("CARGO_MANIFEST_DIR", env!("CARGO_MANIFEST_DIR")).env("XDG_STATE_HOME", bed.folder.path());
        Run::of(command.current_dir(&bed.folder))
    };
    let mut token = String::new();
    for (prefix, print, read) in KINDS {
        let printed = shell(print, &token);
        let word = printed.out.split([' ', '\n', '\r', ',', ';', '"']).find(|word| word.starts_with(prefix));
        token = word.unwrap_or_else(|| panic!("{print}: {printed:?}")).to_owned();
        // Times and identifiers vary.
        let effect = |text: &str| {
            let Run { code, err, .. } = shell(&format!("{read} \"$1\""), text);
            (code, err.split_inclusive([' ', '\n']).filter(|it| !it.contains(char::is_numeric)).collect::<String>())
        };
        let (code, error) = effect(&token[..token.len() - 13]);
        let causes = ["truncated", "incomplete", "--root: expected"];
        assert!(code == 2 && causes.iter().any(|it| error.contains(it)), "{prefix} {error}");
        // The first use may change the cluster.
        effect(&token);
        let expected = effect(&token);
        assert!(!causes.iter().any(|it| expected.1.contains(it)), "{prefix} {expected:?}");
        pasted(&token).iter().for_each(|text| assert_eq!(effect(text), expected, "{text}"));
    }
}

#[test]
fn the_table_and_the_manual_list_every_kind() {
    let mut grep = Command::new("grep");
    grep.args(["-rhoE", "--include=*.rs", "\"torrens-[a-z-]+:\"", concat!(env!("CARGO_MANIFEST_DIR"), "/src")]);
    let source = Run::of(&mut grep).ok().replace('"', "");
    let source = BTreeSet::from_iter(source.lines().chain(["ed25519:"]));
    assert_eq!(source, KINDS.iter().map(|row| row.0).chain(FILES).collect());
    let manual = Vec::from_iter(Page::read("docs/reference/tokens.md").spans().filter(|span| span.ends_with(':')));
    assert_eq!(source, manual.iter().map(String::as_str).collect());
}
