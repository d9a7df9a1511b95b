//! Checks every `torrens` command in the README and the manual with the real argument parser.

use std::fs;
use std::path::PathBuf;

use clap::error::ErrorKind;
use clap::{Command, CommandFactory};
use rand_core::OsRng;
use torrens::cli::Cli;
use torrens::crypto::ed25519::SecretKey;

use crate::support::manual::Page;

/// 32 bytes in Base64.
const DIGEST: &str = "AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA";
const OPERATORS: [&str; 6] = ["|", "&&", "&", ";", ">", "<"];
const PUBLIC_KEY_FLAGS: [&str; 8] =
    ["--from", "--to", "--replace", "--cosigner", "--owner", "--lock", "--recovery", "--key"];

/// A code block must be complete. Prose may mention a command without its required arguments.
#[derive(Clone, Copy, PartialEq)]
enum Context {
    Block,
    Prose,
}

fn pages() -> Vec<PathBuf> {
    let mut pages = vec![PathBuf::from("README.md")];
    let mut folders = vec![PathBuf::from(concat!(env!("CARGO_MANIFEST_DIR"), "/docs"))];
    while let Some(folder) = folders.pop() {
        for path in fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()) {
            if path.is_dir() {
                folders.push(path);
            } else if path.extension().is_some_and(|it| it == "md") {
                pages.push(path);
            }
        }
    }
    pages
}

/// The argument lists of all `torrens` invocations in a shell line, with placeholders filled in.
fn invocations(line: &str) -> Vec<Vec<String>> {
    if let Some((before, options)) = line.split_once("TORRENS_OPTIONS=") {
        let options = if before.ends_with('\'') { options.replacen('\'', "", 1) } else { options.to_owned() };
        return invocations(&format!("torrens replica --dir DIR {}", options.replace("YYYY-MM-DD", "2030-01-01")));
    }
    let line = line.trim_start_matches("ExecStart=/usr/bin/");
    if !line.contains("torrens ") {
        return Vec::new();
    }
    let key = SecretKey::generate(&mut OsRng).public().to_string();
    let mut found = Vec::new();
    let mut words = shlex::split(line).unwrap_or_else(|| panic!("unbalanced quotes: {line}"));
    for word in &mut words {
        if let Some((inner, rest)) = word.strip_prefix("$(").and_then(|rest| rest.split_once(')')) {
            found.extend(invocations(inner));
            *word = format!("{key}{rest}");
        }
        *word = word.replace("ed25519:…", &key).replace("torrens-key:…", &key).replace("ADDRESS:PORT", "127.0.0.1:53");
        *word = word
            .replace("torrens-signed-pin:…", &format!("torrens-signed-pin:{}", "A".repeat(86)))
            .replace("SHA256:…", &format!("SHA256:{DIGEST}"));
    }
    // The parser reads public key files, and those in the manual do not exist.
    for at in 1..words.len() {
        let is_file = [".key", ".pub", ".passkey"].iter().any(|suffix| words[at].ends_with(suffix));
        if is_file && PUBLIC_KEY_FLAGS.contains(&words[at - 1].as_str()) {
            words[at].clone_from(&key);
        }
    }
    let commands = words.split(|word| OPERATORS.contains(&word.as_str()));
    found.extend(commands.filter(|words| words.first().is_some_and(|it| it == "torrens")).map(<[_]>::to_vec));
    found
}

/// Whether `--help` lists this flag. Deprecated aliases parse, but the manual must not use them.
fn lists(command: &Command, flag: &str) -> bool {
    command.get_arguments().any(|argument| argument.get_long() == Some(flag) && !argument.is_hide_set())
}

fn lists_anywhere(command: &Command, flag: &str) -> bool {
    lists(command, flag) || command.get_subcommands().any(|command| lists_anywhere(command, flag))
}

fn flags(words: &[String]) -> impl Iterator<Item = &str> {
    words.iter().filter_map(|word| word.strip_prefix("--")?.split('=').next()).filter(|flag| !flag.is_empty())
}

fn cli() -> Command {
    let mut cli = Cli::command();
    cli.build();
    cli
}

fn check(cli: &mut Command, words: &[String], context: Context) -> Result<(), String> {
    use ErrorKind::{DisplayHelp, DisplayHelpOnMissingArgumentOrSubcommand, DisplayVersion, MissingRequiredArgument};
    if let Err(error) = cli.try_get_matches_from_mut(words) {
        match error.kind() {
            DisplayHelp | DisplayVersion => {}
            MissingRequiredArgument | DisplayHelpOnMissingArgumentOrSubcommand if context == Context::Prose => {}
            _ => return Err(error.to_string()),
        }
    }
    let mut command = &*cli;
    for word in &words[1..] {
        let Some(subcommand) = command.find_subcommand(word) else { break };
        command = subcommand;
    }
    flags(words).find(|flag| !lists(command, flag)).map_or(Ok(()), |flag| Err(format!("--help does not list --{flag}")))
}

#[test]
fn every_documented_command_parses() {
    let (mut cli, mut checked, mut errors) = (cli(), 0, Vec::new());
    for path in pages() {
        let page = Page::read(&path);
        let units = page.blocks().filter(|(language, _)| *language == "ini").flat_map(|(_, unit)| unit.lines());
        let lines = page.steps().into_iter().map(|step| step.command).chain(units.map(str::to_owned));
        let lines = lines.map(|line| (line, Context::Block)).chain(page.spans().map(|span| (span, Context::Prose)));
        for (line, context) in lines {
            for words in invocations(&line) {
                checked += 1;
                if let Err(error) = check(&mut cli, &words, context) {
                    errors.push(format!("{}: {line}\n{error}", path.display()));
                }
            }
        }
    }
    assert!(errors.is_empty(), "{}", errors.join("\n"));
    assert!(checked > 150, "only {checked} commands were found");
}

/// A span such as `--sealed` means a flag of `torrens`. Flags of other programs are written with the program's name.
#[test]
fn every_flag_mentioned_in_prose_exists() {
    let (cli, mut errors) = (cli(), Vec::new());
    // That page also describes the flags of benchmark programs.
    for path in pages().into_iter().filter(|path| !path.ends_with("benchmarks.md")) {
        for span in Page::read(&path).spans().filter(|span| span.starts_with("--")) {
            let words: Vec<String> = span.split(' ').map(str::to_owned).collect();
            let unknown = flags(&words).filter(|flag| !lists_anywhere(&cli, flag));
            errors.extend(unknown.map(|flag| format!("{}: --{flag}", path.display())));
        }
    }
    assert!(errors.is_empty(), "unknown flags:\n{}", errors.join("\n"));
}

#[test]
fn the_check_rejects_faulty_commands() {
    for (line, expected) in [
        ("torrens title register alice.example", "--key"),
        ("torrens status --verbose > status.txt", "--verbose"),
        ("true && torrens title regster", "regster"),
        ("echo \"$(torrens key print alice.key)\"", "print"),
        ("torrens verify alice.receipt --cluster cluster.toml", "does not list --cluster"),
        ("systemctl set-environment TORRENS_OPTIONS=--lost-disc", "--lost-disc"),
        ("systemctl set-environment 'TORRENS_OPTIONS=--lost-disk --skip-check'", "--skip-check"),
    ] {
        let error = check(&mut cli(), &invocations(line)[0], Context::Block).unwrap_err();
        assert!(error.contains(expected), "{line}: {error}");
    }
}
