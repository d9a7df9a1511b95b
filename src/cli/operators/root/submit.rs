//! `torrens root submit`

use std::path::PathBuf;

use super::signing_failure;
use crate::cli::operators::proposal::new::Proposer;
use crate::cli::support::output::{Failure, Report, readable};
use torrens_client::Client;
use torrens_registry::directory::rules::WITH_HOLDER_IDS;
use torrens_registry::governance::Change;
use torrens_registry::governance::authorities::RootSigned;
use torrens_registry::internal::RootSigners;
use torrens_server::root::{self, Combined, Exchange, Signers, Task};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Verifies the signatures and makes a `root-signed` proposal, which needs no other member's approval. This needs no share.
From protocol version 18, it counts as a check of each signer's share.

Example:
  torrens root submit signing")]
pub struct Args {
    /// Directory with the request and the holders' messages
    #[arg(value_name = "DIRECTORY")]
    directory: PathBuf,
    #[command(flatten)]
    proposer: Proposer,
}

impl Args {
    pub async fn run(self) -> Result<Report, Failure> {
        let exchange = Exchange::open(&self.directory)?;
        let (Combined { documents, ignored }, Signers { holders, sharing }) =
            root::combine_with_signers(&exchange).map_err(signing_failure)?;
        for error in ignored {
            eprintln!("warning: {}", readable(&error.to_string()));
        }
        let change = async |client: &Client, member| {
            let signed = RootSigned { member, documents };
            let (status, set) = tokio::try_join!(client.status(), client.authorities())?;
            if status.cluster.body.rules >= WITH_HOLDER_IDS
                && let Task::Sign { root, .. } = &exchange.request().task
                && let Some(root) = set.body.root_of(root).map(|root| root.number)
            {
                return Ok(Change::RootSigners(RootSigners { signed, root, sharing: sharing.to_bytes(), holders }));
            }
            Ok(Change::RootSigned(signed))
        };
        self.proposer.propose_change(change).await
    }
}
