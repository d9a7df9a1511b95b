//! What comes with the command: completion in shells, manual pages.

use std::fs;
use std::io::Write;
use std::path::Path;
use std::process::{Command, Stdio};

use crate::support::process::Run;
use crate::support::testbed::{Testbed, torrens};

fn completions(shell: &str) -> String {
    Run::of(torrens().args(["completions", shell])).ok()
}

#[test]
fn every_shell_can_read_its_completions() {
    let folder = tempfile::tempdir().unwrap();
    for shell in ["bash", "zsh", "fish"] {
        let file = folder.path().join(shell);
        fs::write(&file, completions(shell)).unwrap();
        let run = Run::of(Command::new(shell).arg("-n").arg(&file));
        assert_eq!((run.code, run.err.as_str()), (0, ""), "{shell}");
    }
}

/// What bash offers for the last word of `typed`.
fn completed(folder: &Path, typed: &str) -> String {
    let words: Vec<&str> = typed.split(' ').collect();
    let (last, before) = (words[words.len() - 1], words[words.len() - 2]);
    let ask = format!("COMP_WORDS=({typed}); COMP_CWORD={}; _torrens torrens '{last}' '{before}'", words.len() - 1);
    let script = format!("{}\n{ask}\necho \"${{COMPREPLY[*]}}\"", completions("bash"));
    // An argument has room for 128 KiB.
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(file.path(), script).unwrap();
    Run::of(Command::new("bash").current_dir(folder).arg(file.path())).ok().trim().to_owned()
}

#[test]
fn bash_completes_commands_options_and_files() {
    let folder = tempfile::tempdir().unwrap();
    fs::write(folder.path().join("alice.key"), "").unwrap();
    let completed = |typed| completed(folder.path(), typed);
    assert_eq!(completed("torrens ti"), "title");
    assert_eq!(completed("torrens title tr"), "transfer");
    assert_eq!(completed("torrens title register alice.names.example. --cl"), "--cluster");
    assert_eq!(completed("torrens title register --key a"), "alice.key");
}

/// They are what was asked for: `torrens zone check FILE | less` shows them.
#[test]
fn zone_check_reports_a_files_errors_as_its_result() {
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(file.path(), "$ORIGIN names.example.\n@ 300 SOA ns h 1 2 3 4 5\n@ 300 NS ns\nwww 300 A 192.0.2\n")
        .unwrap();
    let run = Run::of(torrens().args(["zone", "check"]).arg(file.path()));
    assert_eq!((run.code, run.err.as_str()), (1, ""));
    assert!(
        run.out.contains(":4: error: ") && run.out.contains(":3: warning: name server ns.names.example. of"),
        "{}",
        run.out
    );
}

/// As `man` sets a page for a terminal, with every warning that there is.
fn set(page: &str) -> String {
    let mut groff = Command::new("groff");
    groff.args(["-man", "-Tutf8", "-Kutf8", "-ww", "-P-cbou"]).stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut groff = groff.stderr(Stdio::piped()).spawn().expect("groff is installed: `.ci/setup tests` does it");
    groff.stdin.take().unwrap().write_all(page.as_bytes()).unwrap();
    let run = groff.wait_with_output().unwrap();
    assert!(run.stderr.is_empty(), "{}\n{page}", String::from_utf8_lossy(&run.stderr));
    String::from_utf8(run.stdout).unwrap()
}

#[test]
fn every_command_has_a_manual_page_that_keeps_the_lines_of_its_examples() {
    let folder = tempfile::tempdir().unwrap();
    Run::of(torrens().arg("man").arg("--out").arg(folder.path())).ok();
    let pages: Vec<_> = fs::read_dir(folder.path()).unwrap().map(|entry| entry.unwrap().path()).collect();
    assert!(pages.iter().any(|page| page.ends_with("torrens-title-transfer.1")), "{pages:?}");
    for page in &pages {
        let text = set(&fs::read_to_string(page).unwrap());
        assert!(text.contains("SYNOPSIS"), "{}: {text}", page.display());
    }
    let text = set(&fs::read_to_string(folder.path().join("torrens-man.1")).unwrap());
    let examples = text.split("EXAMPLES").nth(1).unwrap().lines().map(str::trim);
    let examples: Vec<&str> = examples.filter(|line| line.starts_with("torrens ")).take(2).collect();
    assert_eq!(examples, ["torrens man | man -l -", "torrens man --out /usr/local/share/man/man1"]);
    assert_eq!(Run::of(torrens().arg("man")).ok(), fs::read_to_string(folder.path().join("torrens.1")).unwrap());
}

#[test]
fn the_environment_supplies_a_required_key_and_hints_omit_it() {
    let bed = Testbed::start(&[]);
    let (alice, bob) = (bed.file("alice.key"), bed.file("bob.key"));
    let run = |words: &str| {
        let variables =
            [("TORRENS_KEY_FILE", alice.clone()), ("TORRENS_CLUSTER", bed.path("cluster.toml").display().to_string())];
        Run::of(torrens().args(words.split(' ')).envs(variables).env("XDG_STATE_HOME", bed.folder.path()))
    };
    run(&format!("key generate --out {alice}")).ok();
    run(&format!("key generate --out {bob}")).ok();

    let hints = run("title register -- alice.names.example").ok();
    assert!(hints.contains("torrens title ") && !hints.contains("--key") && !hints.contains("--cluster"), "{hints}");
    assert!(run("title list").ok().contains("alice.names.example"));
    // An explicit key replaces the variable, and does not sign beside it.
    assert!(run(&format!("title register bob.names.example --key {bob}")).ok().contains(&format!("--key {bob}")));
    run(&format!("title release alice.names.example --key {bob}")).refused("wrong-owner");
    run("title register").wrong("<NAME>");

    let log = bed.text("replica-0/log");
    assert!(log.lines().any(|line| line.starts_with("20") && line.contains("Z  INFO ")), "{log}");
}
