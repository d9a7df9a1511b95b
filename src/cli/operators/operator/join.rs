//! `torrens operator join`

use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use serde_json::json;

use crate::cli;
use crate::cli::operators::carry_over::SettingsArgs;
use crate::cli::operators::log;
use crate::cli::support::output::{self, Failure, Report};
use crate::cli::support::post_quantum::prefer_saved;
use crate::cli::support::signals::stop;
use torrens_client::{Cluster, input};
use torrens_core::committee::ReplicaId;
use torrens_registry::governance::member::check_address;
use torrens_server::config::ReplicaFile;
use torrens_server::node::newcomer::Newcomer;
use torrens_server::node::{passphrase, run};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
First run `torrens operator new` and send the card to the members, who propose it with `torrens proposal new add-member`
or `replace-member`. This command waits for their approval, writes the replica's directory, and then runs the replica in
the foreground. The replica copies the state, receives its key shares and becomes a member. If the command is interrupted,
run it again. Later, start the replica with `torrens replica`.

Examples:
  torrens operator join cluster.toml --fingerprint \"8c0d f0ac 2375 21c9 5ce3 / 77b1 09de 4a62 c813 5f2e\"
  torrens operator join cluster.toml --from torrens.example.org:5304 --prepare
  torrens operator join cluster.toml --settings-from /var/lib/torrens.old --prepare")]
pub struct Args {
    /// The cluster's original cluster.toml
    #[arg(value_name = "FILE")]
    cluster: PathBuf,
    /// The directory created by `torrens operator new`
    #[arg(long, value_name = "DIR", default_value = cli::support::packaged::DIR)]
    dir: PathBuf,
    /// Expected cluster fingerprint, as published by the operators
    #[arg(long, value_name = "FINGERPRINT")]
    fingerprint: Option<String>,
    /// API address of a current member, if the founders have moved or left; may be repeated
    #[arg(long, value_name = "HOST:PORT", value_parser = api_address)]
    from: Vec<String>,
    /// Local IP address to listen on instead of the one on the card, as behind NAT; may be repeated. `::` means all
    /// IPv4 and IPv6 addresses
    #[arg(long, value_name = "ADDRESS", value_delimiter = ',')]
    listen: Vec<IpAddr>,
    #[command(flatten)]
    settings: SettingsArgs,
    /// Only write the directory and exit, so that a service manager can start the replica
    #[arg(long)]
    prepare: bool,
    /// Read the passphrase for encrypted keys from this file instead of prompting
    #[arg(long, value_name = "FILE")]
    passphrase_file: Option<PathBuf>,
    /// Once the replica runs, exit when standard input is closed
    #[arg(long)]
    until_stdin_ends: bool,
}

pub(super) fn api_address(text: &str) -> Result<String, String> {
    check_address(text).map(|()| text.into())
}

/// Reads a cluster file. Also returns its text.
pub(super) fn read_cluster(file: &Path, fingerprint: Option<&str>) -> Result<(Cluster, String), Failure> {
    let (cluster, text) = Cluster::restore(&input::read_text(file)?, file)?;
    let path = file.display();
    if cluster.signers != cluster.committee.everybody() && !cluster.is_post_quantum() {
        return Err(Failure::Usage(format!(
            "{path}: not signed by all founders; use the original file, which every replica serves at /cluster.toml"
        )));
    }
    if let Some(expected) = fingerprint
        && !cluster.has_fingerprint(expected)?
    {
        let found = cluster.full_fingerprint().marked();
        return Err(Failure::Usage(format!("{path}: the cluster's fingerprint is {found}, not {expected}")));
    }
    Ok((cluster, text))
}

impl Args {
    /// Manages its own runtime and log, because it ends as a replica process.
    pub fn run(self, as_json: bool) -> ExitCode {
        if self.prepare {
            output::log_to_stderr();
            return cli::run(async { self.prepare().await.map(|peer_id| self.report(peer_id)) }, as_json);
        }
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let runtime = runtime.map_err(|error| Failure::Usage(format!("cannot start the async runtime: {error}")));
        match runtime.and_then(|runtime| runtime.block_on(self.prepare())) {
            Ok(_) => output::print_served(self.serve()),
            Err(failure) => output::print(Err(failure), as_json),
        }
    }

    async fn prepare(&self) -> Result<ReplicaId, Failure> {
        let (cluster, text) = read_cluster(&self.cluster, self.fingerprint.as_deref())?;
        let cluster = prefer_saved(cluster, [self.dir.as_path()])?;
        let settings = self.settings.read()?;
        eprintln!("joining the cluster {}", cluster.full_fingerprint().marked());
        let newcomer = Newcomer {
            home: &self.dir,
            cluster: &cluster,
            cluster_text: &text,
            from: &self.from,
            listen: &self.listen,
            passphrase: &|| passphrase::find(self.passphrase_file.as_deref(), None),
            tell: &|progress| eprintln!("{progress}"),
        };
        let peer_id = newcomer.prepare().await.map_err(|error| Failure::Usage(format!("{error:#}")))?;
        settings.apply(&self.dir)?;
        Ok(peer_id)
    }

    fn report(&self, peer_id: ReplicaId) -> Report {
        let dir = self.dir.display().to_string();
        let text = format!(
            "The directory is ready. Start the replica now, because the epoch change waits for it and has a time limit:\n  \
             torrens replica --dir {dir}\nIt is a member when /readyz returns 200.\n"
        );
        Report::accepted(text, json!({ "result": "prepared", "directory": dir, "peer_id": peer_id.0 }))
    }

    fn serve(&self) -> anyhow::Result<()> {
        let file = ReplicaFile::read(&self.dir.join("replica.toml"))?;
        log::start(file.config.log);
        run::run_newcomer(&self.dir, &file, self.passphrase_file.as_deref(), stop(self.until_stdin_ends))
    }
}
