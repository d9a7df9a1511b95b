//! Runs the procedures of the owners' guides, each on a title of its own.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;

use torrens_registry::limits::MAX_STEP_WITHOUT_GRANTS;

use crate::support::eventually;
use crate::support::manual::Page;
use crate::support::process::{Process, Run};
use crate::support::testbed::Testbed;

/// A shell in a new home directory, where `alice.names.example` stands for `title`.
struct Reader {
    home: PathBuf,
    cluster: PathBuf,
    title: String,
}

impl Reader {
    /// Registers the title, and creates the keys of the other people in the guides.
    fn new(bed: &Testbed, label: &str) -> Self {
        let (home, title) = (bed.folder.path().join(label), format!("{label}.names.example"));
        fs::create_dir(&home).unwrap();
        let reader = Self { home, cluster: bed.path("cluster.toml"), title };
        reader.run(
            "for k in bob carol recovery; do torrens key generate --out $k.key; torrens key show $k.key > $k.pub; done",
        );
        reader.follow("owners/names", &["Register a name"]);
        reader
    }

    fn adapt(&self, text: &str) -> String {
        text.replace("alice.names.example", &self.title)
    }

    fn shell(&self, line: &str) -> Command {
        let programs = Path::new(env!("CARGO_BIN_EXE_torrens")).parent().unwrap();
        let mut shell = Command::new("bash");
        shell.env("PATH", format!("{}:{}", programs.display(), std::env::var("PATH").unwrap()));
        shell.env("HOME", &self.home).env_remove("XDG_CONFIG_HOME").env_remove("XDG_STATE_HOME");
        shell.env("TORRENS_CLUSTER", &self.cluster).current_dir(&self.home);
        shell.args(["-e", "-o", "pipefail", "-c", &self.adapt(line)]);
        shell
    }

    fn run(&self, line: &str) -> String {
        let run = Run::of(&mut self.shell(line));
        assert_eq!(run.code, 0, "{line}: {run:?}");
        run.out
    }

    /// Each command must succeed and print the lines that the page shows. `…` matches any text.
    fn follow(&self, page: &str, sections: &[&str]) {
        for heading in sections {
            let steps = section(page, heading).steps();
            assert!(!steps.is_empty(), "{heading} has no commands");
            for step in steps {
                let out = self.run(&step.command);
                let mut parts = step.output.iter().flat_map(|line| line.split('…'));
                assert!(parts.all(|part| out.contains(&self.adapt(part))), "{}: {out}", step.command);
            }
        }
    }

    fn records(&self) -> String {
        self.run("torrens title export alice.names.example | sed 1,2d")
    }

    fn is_listed_for(&self, key: &str) -> bool {
        self.run(&format!("torrens title list --key {key}")).contains(&self.title)
    }

    /// Starts an agent on free ports, and returns it with its directory.
    fn start_agent(&self, command: &str) -> (Process, String) {
        let line = format!("exec {} --listen 127.0.0.1:0", command.replacen("--acme", "--acme 127.0.0.1:0", 1));
        let (out, log) = (self.home.join("agent.out"), self.home.join("agent.log"));
        let agent = Process::start(self.shell(&line).stdout(File::create(&out).unwrap()), &log);
        let printed = eventually("the agent", || match fs::read_to_string(&out).unwrap() {
            printed if printed.contains("Serving ACME") => Ok(printed),
            _ => Err(fs::read_to_string(&log).unwrap()),
        });
        let port = printed.strip_prefix("Listening on 127.0.0.1:").unwrap().split('.').next().unwrap();
        (agent, format!(".local/state/torrens/agent-{port}"))
    }
}

fn section(page: &str, heading: &str) -> Page {
    Page::read(format!("docs/{page}.md")).section(heading)
}

#[test]
fn the_bound_on_a_deeds_growth_names_the_largest_step() {
    let bound = format!("6 × `history-per-day` + 8,650 × {} KiB", MAX_STEP_WITHOUT_GRANTS / 1024);
    assert!(include_str!("../../docs/reference/zone-rules.md").contains(&bound), "{bound}");
}

#[test]
fn the_owners_guides_work_as_written() {
    let policy = tempfile::NamedTempFile::new().unwrap();
    fs::write(policy.path(), "[default]\nterm = \"365d\"\n").unwrap();
    let bed = Testbed::start(&["--policy", policy.path().to_str().unwrap()]);
    names(&Reader::new(&bed, "alice"));
    theft(&Reader::new(&bed, "locked"));
    several_owners(&Reader::new(&bed, "shared"));
    certificates(&Reader::new(&bed, "tls"));
    agent(&Reader::new(&bed, "served"));
}

fn names(reader: &Reader) {
    reader.run("echo terms > contract.pdf");
    reader.follow("owners/names", &["List your names", "Edit records", "Undo a change"]);
    reader.follow("owners/zone-files", &["Keep records in a file"]);
    let records = reader.records();
    assert!(["v=spf1", "192.0.2.7", "CNAME", "192.0.2.25"].iter().all(|it| records.contains(it)), "{records}");
    assert_eq!(records.lines().count(), 4, "{records}");
    reader.follow("owners/transfers", &["Prove ownership"]);
    reader.follow("owners/names", &["Renewal and expiry"]);
    reader.follow("owners/transfers", &["Transfer or release a name"]);
    assert!(reader.is_listed_for("bob.key") && !reader.is_listed_for("alice.key"));
}

fn theft(reader: &Reader) {
    reader.follow("owners/protection", &["Lock and recovery keys"]);
    reader.follow("owners/access", &["Delegated keys"]);
    reader.follow("owners/protection", &["Watch your names"]);
    reader.run("torrens title rekey alice.names.example --key recovery.key --new-key carol.key");
    let watch = section("owners/protection", "Watch your names").command("torrens title watch");
    assert_eq!(Run::of(&mut reader.shell(&watch)).code, 1);
    reader.run("grep pending-recovery events.jsonl");
    reader.follow("owners/protection", &["Cancel a request", "Watch your names"]);

    reader.follow("owners/names", &["Edit records"]);
    let records = reader.records();
    reader.run("torrens title set alice.names.example --key alice.key --state thief '@ A 192.0.2.66' 'x TXT y'");
    // `titles::keys::theft` runs the procedure for a stolen key.
    reader.follow("owners/stolen-key", &["If a key is lost or stolen"]);
    reader.run("torrens title undo alice.names.example --key new.key --force");
    assert_eq!(reader.records(), records);
    assert!(reader.is_listed_for("new.key") && !reader.is_listed_for("alice.key"));
}

fn several_owners(reader: &Reader) {
    reader.follow("owners/co-owners", &["Several owners", "Sign on separate machines"]);
    assert!(reader.records().contains("192.0.2.8"));
    reader.follow("owners/co-owners", &["Void a draft", "Replace one owner"]);
    assert_eq!(
        ["alice", "bob", "carol", "new"].map(|it| reader.is_listed_for(&format!("{it}.key"))),
        [true, true, false, true]
    );
}

fn certificates(reader: &Reader) {
    reader.follow("owners/protection", &["Names with one key"]);
    assert!(reader.is_listed_for("next.key"));
    reader.run("openssl req -new -newkey rsa:2048 -nodes -subj / -keyout printer.key -out printer.csr");
    reader.follow("owners/certificates", &["Issue a certificate"]);
    let files = || ["tls.key", "chain.pem"].map(|file| reader.run(&format!("sha256sum {file}")));
    let first = files();
    reader.follow("owners/certificates", &["Renew a certificate"]);
    assert_eq!(files(), first);
    reader.follow("owners/certificates", &["Revoke a certificate", "Renew a certificate"]);
    assert!(files().iter().all(|digest| !first.contains(digest)));
}

fn agent(reader: &Reader) {
    for (heading, client) in [("Start the agent", "default"), ("Confine an ACME client", "web")] {
        let (_agent, directory) = reader.start_agent(&section("owners/agent", heading).command("torrens agent"));
        reader.run(&format!("cd {directory}; ls tsig.key acme/ca.pem acme/clients/{client}/eab.json"));
    }
    let guide = section("owners/agent", "Choose its key");
    let [generate, delegate, start, retire]: [String; 4] = guide.commands().try_into().unwrap();
    reader.run(&generate);
    guide.assert_output("torrens title protect", &reader.run(&delegate));
    let (_agent, directory) = reader.start_agent(&start);
    let order = section("owners/acme", "lego").commands().pop().unwrap();
    reader.run(&order.replace("CLIENT", &format!("{directory}/acme/clients/default")));
    assert!(reader.records().contains("_validation-persist"));
    reader.run(&retire.replace("AGENT", &directory));
    assert_eq!(reader.records(), "");
}
