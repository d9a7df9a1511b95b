//! `torrens title accept`

use crate::cli::operation::{Done, OwnerArgs};
use crate::cli::output::{Failure, Report};
use torrens_registry::directory::operation::Action;

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Accepting revokes the previous owner's certificates for the name. If you keep them, anyone who has
their private keys can impersonate the name until they expire.

Example:
  torrens title accept alice.names.example. --key bob.key --cluster cluster.toml")]
pub struct Args {
    #[command(flatten)]
    owner: OwnerArgs,
    /// Do not revoke the name's certificates, for example if both keys are yours or the server moves with the name
    #[arg(long)]
    keep_certificates: bool,
}

impl Args {
    pub async fn run(self) -> Result<Report, Failure> {
        let owner = self.owner.open()?;
        let action = if self.keep_certificates { Action::AcceptWithCertificates } else { Action::Accept };
        Ok(match owner.act(action).await? {
            Done::Told(report) => report,
            Done::Accepted(accepted) => {
                let (name, cluster) = (&owner.name, self.owner.cluster.option());
                accepted.report(&format!(
                    "{name} belongs to {}. Its records are unchanged:\n  torrens title show {name}{cluster}\n",
                    owner.key.public()
                ))
            }
        })
    }
}
