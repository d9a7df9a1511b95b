//! Runs `docs/operators/migration.md` on a generated registry, changing only the ports.

mod registry;

use std::fs::{self, File};
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Instant;

use serde_json::Value;

use crate::support::manual::{Page, Step};
use crate::support::ports::Ports;
use crate::support::process::{Process, Run};
use crate::support::{SOON, eventually, eventually_within, tail};

/// A shell in the registry's directory.
struct Terminal<'a> {
    folder: &'a Path,
    /// The variables and functions that the page has defined.
    preamble: String,
}

impl Terminal<'_> {
    fn shell(&self, line: &str) -> Command {
        let programs = Path::new(env!("CARGO_BIN_EXE_torrens")).parent().unwrap().display();
        let mut shell = Command::new("bash");
        shell.args(["-e", "-o", "pipefail", "-c", &format!("PATH={programs}:$PATH\n{}{line}", self.preamble)]);
        shell.current_dir(self.folder).env("HOME", self.folder).env("no_proxy", "*");
        shell.env_remove("XDG_CONFIG_HOME").env_remove("XDG_STATE_HOME");
        shell
    }

    fn run(&self, line: &str) -> Run {
        Run::of(&mut self.shell(line))
    }

    /// The command must succeed and print the lines that the page shows.
    fn follow(&self, step: &Step) -> Result<(), String> {
        let run = self.run(&step.command);
        let words = run.out.split_whitespace().collect::<Vec<_>>().join(" ");
        let matches = step.output.iter().all(|line| words.contains(line));
        if run.code == 0 && matches { Ok(()) } else { Err(format!("{}: {run:?}", step.command)) }
    }
}

#[test]
fn a_registry_of_domains_and_prefixes_is_imported_claimed_resolved_and_certified() {
    // This keeps the entries that are looked up below, the last of which is number 793.
    migrate(|index| index < 8 || index % 61 == 0);
}

#[test]
#[ignore = "long"]
fn a_registry_of_2850_titles_is_migrated() {
    migrate(|_| true);
}

fn migrate(is_included: fn(usize) -> bool) {
    let (folder, ports, page) =
        (tempfile::tempdir().unwrap(), Ports::take(), Page::read("docs/operators/migration.md"));
    let mut terminal = Terminal { folder: folder.path(), preamble: String::new() };
    let [log, out] = ["log", "out"].map(|name| folder.path().join(name));
    terminal.run("torrens key generate --out alice.key").ok();
    let titles = registry::write(folder.path(), terminal.run("torrens key show alice.key").ok().trim(), is_included);
    terminal
        .run("openssl req -x509 -newkey rsa:3072 -nodes -subj /CN=Old -days 3650 -keyout root.key -out root.pem")
        .ok();
    let (_, policy) = page.blocks().find(|(language, _)| *language == "toml").unwrap();
    fs::write(folder.path().join("policy.toml"), policy).unwrap();

    let mut servers = Vec::new();
    for mut step in page.steps() {
        for (documented, offset) in [("5310", 10), ("8443", 16), ("8444", 17)] {
            step.command = step.command.replace(documented, &(ports.base + offset).to_string());
        }
        let started = Instant::now();
        match step.command.split(' ').collect::<Vec<_>>()[..] {
            ["export" | "pass()", ..] => terminal.preamble += &format!("{}\n", step.command),
            ["torrens", "testbed", ..] => {
                let mut testbed = terminal.shell(&format!("exec {} --port-base {}", step.command, ports.base));
                servers.push(Process::start(testbed.stdout(File::create(&out).unwrap()), &log));
                let is_ready = || fs::read_to_string(&out).unwrap().starts_with("ready");
                eventually_within(5 * SOON, "the import", || is_ready().then_some(()).ok_or_else(|| tail(&log)));
            }
            ["unbound", ..] | ["openssl", "s_server", ..] => {
                let mut server = terminal.shell(&format!("exec {}", step.command));
                servers.push(Process::start(server.stdout(Stdio::null()), &log));
            }
            ["dig" | "curl", ..] => eventually("the documented answer", || terminal.follow(&step)),
            _ => terminal.follow(&step).unwrap(),
        }
        println!("{:6.1} s  {}", started.elapsed().as_secs_f32(), step.command);
    }

    let again = terminal.run(&format!("{} --json", page.command("torrens registry assign"))).ok();
    let counts: Value = serde_json::from_str(&again).unwrap();
    assert_eq!(["offered", "claimed", "waiting"].map(|it| counts[it].clone()), [0, 3, titles - 3]);
    // Unclaimed titles are still delegated, and a neighbour's aliases did not go with Alice's.
    let referral =
        |question: &str| terminal.run(&format!("dig @127.0.0.1 -p {} +norecurse {question}", ports.base)).ok();
    assert!(referral("-x 10.0.0.130").contains("130.128/28.0.0.10.in-addr.arpa."));
    assert!(referral("-x 10.1.13.1").contains("ns1.host-793.example."));
    assert!(referral("www.domain-7.net.example").contains("ns2.host-7.example."));
}
