//! `torrens title transfer`

use crate::cli::cluster::public_key;
use crate::cli::operation::{Done, OwnerArgs};
use crate::cli::output::{Failure, Report};
use torrens_core::crypto::ed25519::PublicKey;
use torrens_registry::directory::operation::Action;

#[derive(Debug, clap::Args)]
#[command(after_help = "Example:\n  torrens title transfer alice.names.example. --key alice.key \\\n      \
                        --to \"$(torrens key show bob.key)\" --cluster cluster.toml")]
pub struct Args {
    #[command(flatten)]
    owner: OwnerArgs,
    /// New owner's public key, as printed by `torrens key show`
    #[arg(long, value_name = "PUBKEY", value_parser = public_key)]
    to: PublicKey,
}

impl Args {
    pub async fn run(self) -> Result<Report, Failure> {
        let owner = self.owner.open()?;
        Ok(match owner.act(Action::Transfer { to: self.to }).await? {
            Done::Told(report) => report,
            Done::Accepted(accepted) => {
                let (name, cluster) = (&owner.name, self.owner.cluster.option());
                let next = format!(
                    "{name} is offered to {}. You remain the owner until the recipient runs:\n  torrens title accept {name} --key NEW{cluster}\n",
                    self.to
                );
                accepted.decision(&owner.client, name, &next).await
            }
        })
    }
}
