//! The only module that uses a replica's shares of the state root key and the sealing key.
//!
//! `.ci/run clippy-release` rejects any other caller. `docs/auditors/audit-scope.md` lists the uses of the other shares.
#![allow(clippy::disallowed_methods, reason = "this module is the boundary")]

use crate::heads::HeadSigning;
use torrens_core::crypto::bls::sealing::VerifiedCiphertext;
use torrens_core::crypto::bls::{HeadSecret, HeadShare, SealingSecret};
use torrens_state::Epochal;
use torrens_state::head::Head;
use torrens_state::sealed::{Opening, Ticket};

/// Signs a state root that this replica has computed and stored.
pub(crate) fn state_root(key: &dyn HeadSigning, head: &Head) -> HeadShare {
    key.sign(&head.digest())
}

/// Endorses the next state root key, if the epoch change in `machine` replaces the current one.
pub(crate) fn next_state_root_key(secret: &HeadSecret, machine: &impl Epochal) -> Option<HeadShare> {
    Some(secret.sign(&machine.endorsement_message()?))
}

/// The decryption share of a sealed operation. The operation gets its ticket when consensus orders it.
pub(crate) fn decryption(secret: &SealingSecret, (ticket, ciphertext): (Ticket, &VerifiedCiphertext)) -> Opening {
    Opening { ticket, share: secret.share(ciphertext) }
}
