//! `torrens root submit`

use std::path::PathBuf;

use crate::cli::output::{Failure, Report, readable};
use crate::cli::proposal::new::Proposer;
use torrens_registry::governance::Change;
use torrens_registry::governance::authorities::RootSigned;
use torrens_server::root::{self, Combined, Exchange};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Verifies the signatures and makes a `root-signed` proposal, which needs no other member's approval. This needs no share.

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
        let Combined { documents, ignored } = root::combine(&Exchange::open(&self.directory)?)?;
        for error in ignored {
            eprintln!("torrens: warning: {}", readable(&error.to_string()));
        }
        self.proposer.propose_change(|member| Change::RootSigned(RootSigned { member, documents })).await
    }
}
