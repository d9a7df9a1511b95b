//! The two forms of share encryption. The protocol selects one; a sender never does.
//!
//! Specification: `docs/auditors/cryptography.md#share-encryption`.

#[cfg(test)]
mod tests;

use curve25519_dalek::ristretto::{CompressedRistretto, RistrettoPoint};
use curve25519_dalek::scalar::Scalar;
use serde::{Deserialize, Serialize};
use zeroize::Zeroizing;

use super::{Ephemeral, TransportKey, TransportSecret, wide, wide_bytes};
use crate::crypto::digest::{Digest, hash};

/// The part of a MEGa proof that the fixed encoding of an [`Ephemeral`] has no room for. It follows the encrypted shares.
pub type Trailer = [u8; 32];

/// How a dealer proves possession of its ephemeral key E = eB, and what the pads hash. A function without a `Suite`
/// parameter uses [`Suite::Schnorr`].
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
pub enum Suite {
    /// A Schnorr proof of knowledge of e. The pads hash neither public key.
    #[default]
    Schnorr,
    /// Groth and Shoup's MEGa: the dealer publishes eP for a hashed base P, with a proof of equal logarithms. The pads
    /// hash both public keys. ECDSA product challenges also cover the verification shares.
    Mega,
}

impl Suite {
    pub const ALL: [Self; 2] = [Self::Schnorr, Self::Mega];

    /// The number of [`Trailer`]s in a proof.
    pub fn trailers(self) -> usize {
        usize::from(self == Self::Mega)
    }

    pub(crate) fn trailer_bytes(self) -> usize {
        self.trailers() * size_of::<Trailer>()
    }

    /// Proves possession of `secret`. Both it and `nonce` must be used only for the dealing `context`.
    pub fn prove(
        self,
        secret: &TransportSecret,
        context: &Digest,
        nonce: &TransportSecret,
    ) -> (Ephemeral, Option<Trailer>) {
        if self == Self::Schnorr {
            return (Ephemeral::with_nonce(secret, context, nonce), None);
        }
        // A seeded dealer that ran with both suites must not answer two challenges with one nonce.
        let seed: [&[u8]; 3] = [nonce.0.as_bytes(), secret.0.as_bytes(), &context.0];
        let nonce = Zeroizing::new(wide("torrens v2 ephemeral nonce", &seed));
        let key = secret.key();
        let base = base(context, &key);
        let image = (base * secret.0).compress().to_bytes();
        let challenge = challenge(context, &key, base, &image, [RistrettoPoint::mul_base(&nonce), base * *nonce]);
        let response = (*nonce + challenge * secret.0).to_bytes();
        (Ephemeral { key, commitment: challenge.to_bytes(), response }, Some(image))
    }

    /// Verifies the result of [`Self::prove`]. `trailer` is whatever follows the encrypted shares.
    #[must_use]
    pub fn verify(self, ephemeral: &Ephemeral, trailer: &[u8], context: &Digest) -> bool {
        match self {
            Self::Schnorr => trailer.is_empty() && ephemeral.is_proven(context),
            Self::Mega => has_equal_logarithms(ephemeral, trailer, context) == Some(true),
        }
    }

    /// The context to pass to [`Shared::pad`](super::Shared::pad) and [`Shared::mask`](super::Shared::mask).
    pub fn pad_context(self, context: &Digest, recipient: &TransportKey, ephemeral: &TransportKey) -> Digest {
        match self {
            Self::Schnorr => *context,
            Self::Mega => hash("torrens v2 pad context", &[&context.0, &recipient.0, &ephemeral.0]),
        }
    }
}

fn has_equal_logarithms(ephemeral: &Ephemeral, trailer: &[u8], context: &Digest) -> Option<bool> {
    let scalar = |bytes| Option::<Scalar>::from(Scalar::from_canonical_bytes(bytes));
    let (claimed, response) = (scalar(ephemeral.commitment)?, scalar(ephemeral.response)?);
    let (point, image) = (ephemeral.key.point()?, CompressedRistretto::from_slice(trailer).ok()?.decompress()?);
    let base = base(context, &ephemeral.key);
    let commitments = [
        RistrettoPoint::vartime_double_scalar_mul_basepoint(&-claimed, &point, &response),
        base * response - image * claimed,
    ];
    Some(challenge(context, &ephemeral.key, base, trailer, commitments) == claimed)
}

/// P, whose discrete logarithm nobody knows.
fn base(context: &Digest, key: &TransportKey) -> RistrettoPoint {
    RistrettoPoint::from_uniform_bytes(&wide_bytes("torrens v2 ephemeral base", &[&context.0, &key.0]))
}

fn challenge(
    context: &Digest,
    key: &TransportKey,
    base: RistrettoPoint,
    image: &[u8],
    [first, second]: [RistrettoPoint; 2],
) -> Scalar {
    let [base, first, second] = [base, first, second].map(|point| point.compress().to_bytes());
    wide("torrens v2 ephemeral proof", &[&context.0, &key.0, &base, image, &first, &second])
}
