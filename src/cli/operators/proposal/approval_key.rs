//! `torrens proposal new approval-key`

use super::kinds::Context;
use crate::cli::support::cluster::public_key;
use torrens_core::committee::ReplicaId;
use torrens_core::crypto::ed25519::PublicKey;
use torrens_registry::governance::Change;
use torrens_registry::governance::approval_key::ApprovalKeyChange;

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Replacing your own key needs no other approval. Pass the new key with --approval-key. The old key stays valid until the new
one has signed an approval or `torrens proposal prove-key`; before protocol version 17, it becomes invalid at once.
If a member's key is lost or stolen, another member proposes a new one with --recover, and a quorum approves. That
voids the old key and any pending one at once.

Examples:
  torrens key generate --out approval.key
  torrens proposal new approval-key \"$(torrens key show approval.key --checksum)\"
  torrens proposal new approval-key \"$(cat new-key.pub)\" --recover 2")]
pub struct Args {
    /// The new public key, as printed by `torrens key show --checksum`
    #[arg(value_name = "PUBKEY", value_parser = public_key)]
    public_key: PublicKey,
    /// Replica ID of the member whose key a quorum is to replace
    #[arg(long, value_name = "ID")]
    recover: Option<u8>,
}

impl Args {
    pub(super) fn change(self, context: &Context<'_>) -> Change {
        let member = self.recover.map_or(context.author, ReplicaId);
        Change::ApprovalKey(ApprovalKeyChange { member, key: self.public_key, is_recovery: self.recover.is_some() })
    }
}
