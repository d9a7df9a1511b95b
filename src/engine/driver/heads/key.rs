//! The threshold key that signs heads.

use torrens_core::committee::ReplicaId;
use torrens_core::crypto::bls::{HeadPublic, HeadSecret, HeadShare, HeadSignature};
use torrens_core::crypto::digest::Digest;

/// Creates this replica's signature shares of heads, and verifies those of others. A node uses [`ThresholdKey`]; a
/// simulator may use a faster scheme that is equally unforgeable.
pub trait HeadSigning: Send {
    /// This replica's share, which must be deterministic.
    fn sign(&self, head: &Digest) -> HeadShare;
    fn verify_share(&self, author: ReplicaId, head: &Digest, share: &HeadShare) -> bool;
    fn verify(&self, head: &Digest, signature: &HeadSignature) -> bool;
    /// As [`HeadPublic::combine`].
    fn combine(&self, head: &Digest, shares: &[(ReplicaId, HeadShare)]) -> Option<HeadSignature>;

    /// The secret key share, which is needed for resharing.
    #[doc(hidden)]
    fn secret(&self) -> Option<&HeadSecret> {
        None
    }
}

/// The cluster's key, and this replica's share of it.
pub struct ThresholdKey {
    pub public: HeadPublic,
    pub secret: HeadSecret,
}

impl HeadSigning for ThresholdKey {
    #[allow(clippy::disallowed_methods, reason = "the lint guards this method too")]
    fn sign(&self, head: &Digest) -> HeadShare {
        self.secret.sign(head)
    }

    fn verify_share(&self, author: ReplicaId, head: &Digest, share: &HeadShare) -> bool {
        self.public.verify_share(author, head, share)
    }

    fn verify(&self, head: &Digest, signature: &HeadSignature) -> bool {
        self.public.verify(head, signature)
    }

    fn combine(&self, head: &Digest, shares: &[(ReplicaId, HeadShare)]) -> Option<HeadSignature> {
        self.public.combine(head, shares)
    }

    fn secret(&self) -> Option<&HeadSecret> {
        Some(&self.secret)
    }
}

/// The key that signs heads, and the interval between them.
pub struct HeadKeys {
    pub signing: Box<dyn HeadSigning>,
    /// Milliseconds of consensus time between two heads, which must be equal on all replicas:
    /// [`HEAD_INTERVAL_MS`](crate::limits::HEAD_INTERVAL_MS).
    pub interval_ms: u64,
}
