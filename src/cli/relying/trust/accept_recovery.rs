//! `torrens trust accept-recovery`

use std::path::Path;

use serde_json::json;

use super::host;
use crate::cli::support::cluster::ClusterArgs;
use crate::cli::support::output::{Failure, Report};
use crate::cli::support::prompt;
use crate::cli::support::views::recoveries::describe;
use torrens_client::internal::client_state::READ_ONLY;
use torrens_client::{Client, Cluster};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
A forced recovery gives up the cluster's latest changes, so it can restore a withdrawn key or a retired
root. Key lookups, `trust update` and `trust refresh` fail until you accept it. First ask the owners of
the names that you rely on to repeat their withdrawals.

On a joined machine, run it as root: it applies to the state that all lookups share.

Examples:
  torrens trust accept-recovery --dry-run
  torrens trust accept-recovery")]
pub struct AcceptRecovery {
    /// Verify and show the decision, without accepting it
    #[arg(long, conflicts_with = "yes")]
    dry_run: bool,
    /// Do not ask for confirmation
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    cluster: ClusterArgs,
}

impl AcceptRecovery {
    pub async fn run(self) -> Result<Report, Failure> {
        let args = self.cluster.or_machine_state();
        match args.state.as_deref().filter(|_| !self.dry_run) {
            Some(state) if state == Path::new(host::STATE) => {
                let accept = async |client: Client| self.accept(&client.with_timeout(args.timeout)).await;
                host::with_shared_state(Cluster::load(&args.file()?)?, accept).await
            }
            Some(state) if state.join(READ_ONLY).exists() => {
                Err(Failure::Usage(format!("{} is marked as read-only", state.display())))
            }
            _ => self.accept(&args.client()?).await,
        }
    }

    async fn accept(&self, client: &Client) -> Result<Report, Failure> {
        client.refresh().await?;
        let recoveries = client.unaccepted_recoveries().await?;
        let report =
            |result: &str, text: String| Report::accepted(text, json!({ "result": result, "recoveries": recoveries }));
        let Some(latest) = recoveries.last() else {
            return Ok(report("current", "There is no forced recovery to accept.\n".into()));
        };
        let mut text =
            format!("{}Keys that were withdrawn after that time may be valid again.\n", describe(&recoveries));
        if self.dry_run {
            return Ok(report("dry-run", text));
        }
        if !self.yes && !prompt::confirm(&(std::mem::take(&mut text) + "Accept this?"))? {
            return Ok(Report::refused("recovery-not-accepted", "cancelled at the prompt: key lookups still fail"));
        }
        client
            .accept_recovery(latest)
            .map_err(|error| Failure::Usage(format!("cannot save the client's state: {error}")))?;
        Ok(report("accepted", text + "Accepted. Key lookups work again.\n"))
    }
}
