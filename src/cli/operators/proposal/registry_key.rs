//! `torrens proposal new registry-key`

use std::path::PathBuf;

use super::kinds::Context;
use crate::cli::support::output::Failure;
use torrens_client::signer::Signer;
use torrens_registry::governance::Change;
use torrens_registry::governance::registry_key::RegistryKeyChange;

#[derive(Debug, clap::Args)]
#[command(after_help = "\
The registry key invites owners, admits registrations and grants quotas in every zone. Titles that the old key owns
stay with it, and its unused invitations become invalid.

The new key signs its consent. If its holder is not an operator, the holder adds --draft --as ID and sends the output to
that member.

Example:
  torrens proposal new registry-key new-registry.key")]
pub struct Args {
    /// The new key: a key file, passkey file, or .pub file of a key in your SSH agent
    #[arg(value_name = "FILE")]
    new_key: PathBuf,
}

impl Args {
    pub(super) fn change(self, context: &Context<'_>) -> Result<Change, Failure> {
        let signer = Signer::load(&self.new_key)?;
        let key = signer.public();
        let consent = RegistryKeyChange::consent(&context.client.anchor().network, &key);
        let (signature, hardware) = signer.sign(&consent.0, "become the cluster's registry key")?;
        Ok(Change::RegistryKey(RegistryKeyChange { key, signature, hardware: hardware.map(Box::new) }))
    }
}
