//! Where post-quantum keys count, and whether curve keys can still control a title.
//!
//! Specification: `docs/reference/owner-signatures.md#against-broken-curves`.

use std::collections::BTreeSet;

use super::operation::{Action, SignedOperation};
use super::protection::{KeySet, Protection};
use super::rules::WITH_POST_QUANTUM_KEYS;
use super::signed_forms::{Quorum, unmarked};
use super::staged::Staged;
use torrens_core::crypto::ed25519::PublicKey;
use torrens_core::internal::{POST_QUANTUM_BYTES, PostQuantumHalf};

/// Whether a title can name this key in protocol version `rules`.
pub fn is_owner_key(key: &PublicKey, rules: u16) -> bool {
    key.is_usable() || rules >= WITH_POST_QUANTUM_KEYS && key.is_post_quantum()
}

/// The bytes that these signers add to an operation, compared with as many Ed25519 signers.
pub fn signature_overhead(signers: &[PublicKey]) -> usize {
    signers.iter().filter(|key| key.is_post_quantum()).count() * POST_QUANTUM_BYTES
}

/// The post-quantum signers of an operation or a staged request. It verifies nothing.
pub(crate) fn post_quantum_signers(request: &[u8]) -> usize {
    operation_in(request).map_or(0, |it| it.post_quantum_signers())
}

/// Whether an operation or a staged request has a post-quantum signer, or names such a key. It verifies nothing.
pub fn mentions_post_quantum_key(request: &[u8]) -> bool {
    operation_in(request).is_some_and(|signed| {
        let names_one = match &*unmarked(&signed.operation.action) {
            Action::Transfer { to } => to.is_post_quantum(),
            Action::Protect { protection } | Action::ProtectWithCertificates { protection } => {
                protection.has_post_quantum_key()
            }
            _ => false,
        };
        names_one || signed.post_quantum_signers() > 0
    })
}

fn operation_in(request: &[u8]) -> Option<SignedOperation> {
    SignedOperation::from_bytes(Staged::fields(request).map_or(request, |(_, operation)| operation)).ok()
}

impl SignedOperation {
    pub(super) fn post_quantum_signers(&self) -> usize {
        self.hardware.iter().filter_map(PostQuantumHalf::of).count()
    }
}

impl Quorum {
    /// Whether curve keys alone cannot meet it.
    pub fn is_post_quantum(&self) -> bool {
        !self.is_met_by(&self.curve_keys())
    }

    fn curve_keys(&self) -> Vec<PublicKey> {
        self.keys.iter().copied().filter(|key| !key.is_post_quantum()).collect()
    }
}

impl Protection {
    /// Unstable: whether any party or delegate has a post-quantum key.
    #[doc(hidden)]
    pub fn has_post_quantum_key(&self) -> bool {
        // A theft report lists the ids that it keeps as delegations of the root name.
        let delegates = self.delegates.iter().filter(|it| !it.name.is_root()).map(|delegate| &delegate.key);
        self.sets().flat_map(|(_, set)| set.keys()).chain(delegates).any(PublicKey::is_post_quantum)
    }

    /// Unstable: the curve keys that can act without any post-quantum key, each with its role.
    #[doc(hidden)]
    pub fn exposed_keys(&self) -> Vec<(&'static str, PublicKey)> {
        let exposed = |set: Option<&KeySet>| {
            set.map(Quorum::from).filter(|it| !it.is_post_quantum()).map_or_default(|it| it.curve_keys())
        };
        let delegates = self.delegates.iter().map(|delegate| delegate.key).filter(|key| !key.is_post_quantum());
        let roles = [
            ("owner", exposed(Some(&self.owners))),
            ("lock", exposed(self.lock.as_ref())),
            ("recovery", exposed(self.recovery.as_ref())),
            ("delegate", Vec::from_iter(BTreeSet::from_iter(delegates))),
        ];
        roles.into_iter().flat_map(|(role, keys)| keys.into_iter().map(move |key| (role, key))).collect()
    }
}
