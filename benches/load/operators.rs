//! A testbed with a large zone, and the commands of its operators.

use std::fmt::Write as _;
use std::fs;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;

use anyhow::{Context as _, ensure};
use serde_json::Value;
use torrens::cli::bench::network::Network;
use torrens::client::Cluster;

use crate::{REPLICAS, TORRENS, binary};

pub const ZONE: &str = "names.example.";

/// Starts a testbed whose zone has the names `host0` and onwards, with one address each.
pub fn start_with_names(names: u32, port_base: u16) -> anyhow::Result<Network> {
    let mut text = format!("$ORIGIN {ZONE}\n$TTL 5\n@ SOA ns host 1 1h 10m 1d 5\n@ NS ns\nns A 192.0.2.53\n");
    for number in 0..names {
        writeln!(text, "host{number} A {}", Ipv4Addr::from(0x0a00_0000 | number))?;
    }
    let folder = tempfile::tempdir()?;
    let (zone, policy) = (folder.path().join("zone"), folder.path().join("policy.toml"));
    fs::write(&zone, text)?;
    // A short TTL lets re-signing start soon after a new key is published.
    fs::write(&policy, "[default]\nmax-ttl = 5\n")?;
    let options = ["--zone".as_ref(), zone.as_os_str(), "--policy".as_ref(), policy.as_os_str()];
    Network::start_with(binary(), REPLICAS, port_base, &options)
}

pub struct Testbed {
    pub file: PathBuf,
    pub cluster: Arc<Cluster>,
}

impl Testbed {
    pub fn of(network: &Network) -> anyhow::Result<Self> {
        let file = network.cluster_file();
        Ok(Self { cluster: Arc::new(Cluster::load(&file)?), file })
    }

    pub fn folder(&self) -> &Path {
        self.file.parent().expect("the cluster file is in the testbed's directory")
    }

    /// Runs a command as the operator of `replica`, or as a client, and returns its JSON output.
    pub async fn torrens(&self, arguments: &[&str], replica: Option<usize>) -> anyhow::Result<Value> {
        let mut command = Command::new(TORRENS);
        command.args(arguments).arg("--json").arg("--cluster").arg(&self.file).env("XDG_STATE_HOME", self.folder());
        if let Some(replica) = replica {
            command.arg("--dir").arg(self.folder().join(format!("replica-{replica}")));
        }
        let output = tokio::task::spawn_blocking(move || command.output()).await??;
        let printed = String::from_utf8_lossy(&output.stdout);
        ensure!(output.status.success(), "{arguments:?}: {printed}{}", String::from_utf8_lossy(&output.stderr));
        Ok(serde_json::from_str(&printed)?)
    }

    pub async fn pass(&self, change: &[&str]) -> anyhow::Result<()> {
        self.pass_as(0, change).await
    }

    /// Proposes a change as `author`, and approves it as the next two members.
    pub async fn pass_as(&self, author: usize, change: &[&str]) -> anyhow::Result<()> {
        let proposal = self.torrens(&[&["proposal", "new"], change].concat(), Some(author)).await?;
        let id = proposal["id"].as_str().context("the proposal has no id")?;
        for replica in [1, 2].map(|next| (author + next) % REPLICAS) {
            self.torrens(&["proposal", "approve", id, "--yes"], Some(replica)).await?;
        }
        Ok(())
    }
}
