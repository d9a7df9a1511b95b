//! `torrens proposal`: change a running cluster.
//!
//! Nothing here relies on one replica. Reads need f + 1 matching replies, and the description that an operator signs is
//! computed locally from content whose digest is the proposal's id.

mod addresses;
mod apex;
mod approval_key;
mod authorities;
mod backup_warning;
mod confirm;
mod crl_urls;
mod delegation;
mod denial;
mod epochs;
mod introduction;
mod kinds;
mod list;
mod member;
mod member_names;
pub(crate) mod new;
pub(crate) mod notes;
mod outside_roots;
mod policy;
mod primary;
mod recover_time;
mod registry_key;
mod rejoin;
mod reserved_names;
mod restore_revocations;
mod retire_root;
mod review;
mod settings;
mod show;
mod sign;
mod upgrade;
pub(crate) mod versions;
mod zone_keys;
mod zones;

use std::path::PathBuf;

use crate::cli::support::cluster::ClusterArgs;
use crate::cli::support::output::{Failure, Report};
use crate::cli::support::packaged;
use torrens_client::report::proposals::ConfigurationReport;
use torrens_client::{Client, Cluster};
use torrens_registry::directory::refusal::Refusal;
use torrens_registry::directory::rules::WITH_PROPOSALS;
use torrens_server::internal::trusted_file;

#[derive(Debug, clap::Subcommand)]
pub enum Command {
    /// Propose a change, approve it as its author, and print its id
    New(Box<new::NewArgs>),
    /// Step through the proposals that await your approval
    Review(review::Args),
    /// List the proposals that are open or in their notice period
    List(list::Args),
    /// Show a proposal, its diff and its consequences
    Show(show::Args),
    /// Review and approve a proposal
    Approve(sign::ApproveArgs),
    /// Withdraw your proposal or approval, or vote to cancel a change in its notice period
    Withdraw(sign::WithdrawArgs),
    /// Show the cluster that your approval key works
    ProveKey(notes::ProveArgs),
    /// Submit approvals, withdrawals and proofs that were signed offline
    Submit(sign::SubmitArgs),
    /// Show the current values of the settings that proposals change
    Settings(settings::Args),
}

impl Command {
    pub async fn run(self) -> Result<Report, Failure> {
        match self {
            Self::New(args) => args.run().await,
            Self::Review(args) => args.run().await,
            Self::ProveKey(args) => args.run().await,
            Self::List(args) => args.run().await,
            Self::Show(args) => args.run().await,
            Self::Approve(args) => args.run().await,
            Self::Withdraw(args) => args.run().await,
            Self::Submit(args) => args.run().await,
            Self::Settings(args) => args.run().await,
        }
    }
}

#[derive(Debug, clap::Args)]
struct Connection {
    /// The replica's directory, which has its keys and the default for --cluster [default: /var/lib/torrens]
    #[arg(long, value_name = "DIR")]
    dir: Option<PathBuf>,
    #[command(flatten)]
    cluster: ClusterArgs,
}

impl Connection {
    /// Connects to a cluster that has proposals, and reads its settings.
    async fn open(&mut self) -> Result<(Client, ConfigurationReport), Failure> {
        let own = self.dir.as_deref().map(trusted_file).filter(|file| file.exists());
        if let Some(file) = &own {
            self.cluster.default_to(file.clone());
        }
        let client = self.cluster.client()?;
        if let Some(file) =
            own.filter(|file| Cluster::load(file).is_ok_and(|own| own.network != client.cluster().network))
        {
            eprintln!(
                "warning: --cluster or TORRENS_CLUSTER names another cluster than that of --dir. To use the replica's own, \
                 pass --cluster {}",
                file.display()
            );
        }
        if self.dir.is_none() {
            self.dir = packaged::replica_of(client.cluster().network);
            if self.dir.is_none() && self.cluster.explicit_option().is_empty() && packaged::replica().is_some() {
                eprintln!(
                    "warning: `torrens trust add` saved another cluster than that of this machine's replica. To use the \
                     replica's, pass --dir {}",
                    packaged::DIR
                );
            }
        }
        if let Some(dir) = &self.dir {
            crate::cli::support::local_replica::route_locally(&client, dir);
        }
        let settings = client.settings().await?.ok_or_else(|| {
            Failure::Usage(format!(
                "proposals require protocol version {WITH_PROPOSALS}: activate it first with `torrens network upgrade`"
            ))
        })?;
        Ok((client, settings))
    }
}

fn refused(refusal: impl Into<Refusal>) -> Report {
    let refusal = refusal.into();
    Report::refused(refusal.code(), &refusal.to_string())
}
