//! Listing and ending access to a title.

mod authors;
mod compromise;
mod differences;
mod library;
mod pages;
mod removal;

use std::collections::BTreeMap;
use std::fs;

use serde_json::Value;

use super::keys::ssh_key;
use super::signing::shell;
use crate::support::acme_client::key_file;
use crate::support::process::Run;
use crate::support::testbed::Testbed;

const LOCKED: &str = "title protect NAME --key a.key --key lock.key --lock lock.key --recovery rec.key";
const TWO_OF_THREE: &str =
    "title protect NAME --key a.key --key b.key --owner a.key --owner b.key --owner c.key --threshold 2";
/// One owner key waits from the moment of registration.
const DELAYED: &str = "decision-delay = \"5d\"\nsetup-time = \"0s\"";

/// A testbed with the key files that the tables use.
struct Scene {
    bed: Testbed,
    /// The file's stem for each public key and fingerprint.
    labels: BTreeMap<String, &'static str>,
}

/// A title that `a.key` registered. `NAME` stands for it in commands.
struct Title<'a> {
    scene: &'a Scene,
    name: String,
}

impl Scene {
    fn start(policy: &str) -> Self {
        Self::start_with(&[], policy)
    }

    fn start_with(options: &[&str], policy: &str) -> Self {
        let file = tempfile::NamedTempFile::new().unwrap();
        fs::write(&file, format!("[default]\n{policy}\n")).unwrap();
        let bed = Testbed::start(&[options, &["--policy", file.path().to_str().unwrap()]].concat());
        let mut labels = BTreeMap::from(["a", "b", "c", "d", "lock", "rec", "new"].map(|it| (bed.key(it), it)));
        for label in ["id1", "id2"] {
            ssh_key(bed.folder.path(), label, "ed25519");
            labels
                .insert(shell(&bed, &format!("ssh-keygen -lf {label}.pub | cut -d' ' -f2")).ok().trim().into(), label);
        }
        fs::write(bed.file("account"), key_file(1)).unwrap();
        let request = "openssl req -new -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /";
        shell(&bed, &format!("for k in tls other; do {request} -keyout $k.key -out $k.csr; done")).ok();
        Self { bed, labels }
    }

    fn title(&self, label: &str, setup: &[&str]) -> Title<'_> {
        let title = Title { scene: self, name: format!("case-{label}.names.example") };
        title.all(&["title register NAME --key a.key"]);
        title.all(setup);
        title
    }

    /// Sorted words of the form `KIND:LABEL`, or `KIND` for an id without a label.
    fn summary(&self, entries: &Value) -> String {
        let word = |entry: &Value| {
            let label = self.labels.get(entry["id"].as_str().unwrap()).map(|label| format!(":{label}"));
            format!("{}{}", entry["kind"].as_str().unwrap(), label.unwrap_or_default())
        };
        let mut words: Vec<String> = entries.as_array().unwrap().iter().map(word).collect();
        words.sort();
        words.join(" ")
    }

    fn id(&self, label: &str) -> &str {
        self.labels.iter().find(|(_, it)| **it == label).unwrap().0
    }
}

impl Title<'_> {
    fn run(&self, line: &str) -> Run {
        eprintln!("{}: {line}", self.name);
        let words: Vec<&str> = line.split(' ').map(|word| if word == "NAME" { &self.name } else { word }).collect();
        shell(&self.scene.bed, &format!("\"$TORRENS\" {}", words.join(" ")))
    }

    fn all(&self, lines: &[&str]) {
        for line in lines {
            self.run(line).ok();
        }
    }

    fn json(&self, line: &str) -> Value {
        serde_json::from_str(&self.run(&format!("{line} --json")).ok()).unwrap()
    }

    fn access(&self) -> String {
        self.scene.summary(&self.json("title access NAME")["grants"])
    }
}
