//! An operator's approval key of either kind.
//!
//! Specification: `docs/developers/post-quantum-clusters.md#approvals-and-decisions`.

use super::OwnerKey;
use super::member::{Countersignature, MemberSecret};
use crate::crypto::digest::{Digest, Domain};
use crate::crypto::ed25519::{PublicKey, SecretKey, Signature};
use crate::fixed_bugs::FixedBug;

static COUNTERSIGNED: Domain = Domain::new("torrens v1 approval countersignature");

pub enum ApprovalKey {
    Ed25519(Box<SecretKey>),
    PostQuantum(Box<MemberSecret>),
}

impl ApprovalKey {
    /// The key in `secrets.key`, as a cluster of that kind lists it.
    pub fn online(first_key: &SecretKey, is_post_quantum: bool) -> Self {
        match is_post_quantum {
            true => Self::PostQuantum(Box::new(MemberSecret::of(first_key))),
            false => Self::Ed25519(Box::new(SecretKey::from_seed(&first_key.seed()))),
        }
    }

    pub fn public(&self) -> PublicKey {
        match self {
            Self::Ed25519(key) => key.public(),
            Self::PostQuantum(secret) => secret.identity(),
        }
    }

    pub fn sign(&self, message: &Digest) -> (Signature, Option<Countersignature>) {
        match self {
            Self::Ed25519(key) => (key.sign(&message.0), None),
            Self::PostQuantum(secret) => {
                let signature = secret.key.ed25519.sign(&message.0);
                (signature, Some(secret.countersign(&countersigned(message, &signature))))
            }
        }
    }
}

impl From<OwnerKey> for ApprovalKey {
    fn from(key: OwnerKey) -> Self {
        match key {
            OwnerKey::Ed25519(key) => Self::Ed25519(Box::new(key)),
            OwnerKey::PostQuantum(key) => Self::PostQuantum(Box::new(key.into())),
        }
    }
}

fn countersigned(message: &Digest, signature: &Signature) -> Digest {
    COUNTERSIGNED.hash(&[&message.0, &signature.to_bytes()])
}

/// Verifies the result of [`ApprovalKey::sign`].
#[must_use]
pub fn is_approved_by(
    key: &PublicKey,
    message: &Digest,
    signature: &Signature,
    countersignature: Option<&Countersignature>,
) -> bool {
    let Some(countersignature) = countersignature else { return key.verify(&message.0, signature) };
    countersignature.0.first_chunk().is_some_and(|half| PublicKey(*half).verify(&message.0, signature))
        && (countersignature.verify(key, &countersigned(message, signature))
            || FixedBug::ApprovalCountersignatureUnchecked.is_planted())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_post_quantum_approval_needs_both_halves_on_one_message() {
        let key = ApprovalKey::online(&SecretKey::from_seed(&[1; 32]), true);
        let (signature, countersignature) = key.sign(&Digest([7; 32]));
        let (other_signature, other_countersignature) = key.sign(&Digest([8; 32]));
        let is_valid = |signature, countersignature: &Option<Countersignature>| {
            is_approved_by(&key.public(), &Digest([7; 32]), signature, countersignature.as_ref())
        };
        assert!(is_valid(&signature, &countersignature));
        assert!(!is_valid(&signature, &None));
        assert!(!is_valid(&signature, &other_countersignature));
        assert!(!is_valid(&other_signature, &countersignature));
    }
}
