//! Encryption of dealt shares, with publicly verifiable complaints. The caller must authenticate the dealer.
//!
//! Specification: `docs/auditors/cryptography.md#share-encryption`.

mod suite;

use std::fmt;

use curve25519_dalek::ristretto::{CompressedRistretto, RistrettoPoint};
use curve25519_dalek::scalar::Scalar;
use curve25519_dalek::traits::{Identity, IsIdentity};
use rand_core::CryptoRngCore;
use serde::{Deserialize, Serialize};
use zeroize::{Zeroize, Zeroizing};

pub use self::suite::{Suite, Trailer};
use super::SHARE_BYTES;
use crate::crypto::digest::{Digest, hash};
use crate::crypto::lsss::Sharing;

/// The public key that shares are encrypted to: 32 unchecked bytes.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct TransportKey(pub [u8; 32]);

impl TransportKey {
    /// Whether the key is a point of the group other than the identity.
    pub fn is_usable(&self) -> bool {
        self.point().is_some()
    }

    fn point(&self) -> Option<RistrettoPoint> {
        CompressedRistretto(self.0).decompress().filter(|point| !point.is_identity())
    }
}

/// A member's secret transport key. Wiped when dropped.
pub struct TransportSecret(Scalar);

impl Drop for TransportSecret {
    fn drop(&mut self) {
        self.0.zeroize();
    }
}

impl fmt::Debug for TransportSecret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("TransportSecret([redacted])")
    }
}

/// The Diffie–Hellman secret of a dealer and a member.
pub struct Shared(Zeroizing<[u8; 32]>);

impl Shared {
    fn of(point: &RistrettoPoint) -> Self {
        Self(Zeroizing::new(point.compress().to_bytes()))
    }

    /// Encrypts or decrypts a private message of any length for the dealing `context`.
    pub fn mask(&self, context: &Digest, bytes: &mut [u8]) {
        for (at, chunk) in bytes.chunks_mut(SHARE_BYTES).enumerate() {
            let pad = self.pad(context, at);
            chunk.iter_mut().zip(&*pad).for_each(|(byte, pad)| *byte ^= pad);
        }
    }

    /// The pad that is XORed with the share of this row.
    pub fn pad(&self, context: &Digest, row: usize) -> Zeroizing<[u8; SHARE_BYTES]> {
        Zeroizing::new(hash("torrens v1 dealing pad", &[&context.0, &(row as u64).to_be_bytes(), &*self.0]).0)
    }
}

/// A complaint about an invalid share. It reveals the Diffie–Hellman secret, with a proof that it is the right one.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Complaint {
    shared: [u8; 32],
    /// The nonce commitments to the bases B and E.
    commitments: [[u8; 32]; 2],
    response: [u8; 32],
}

/// A dealer's E, with the proof that it knows e: R, and r + c·e. With [`Suite::Mega`], c takes the place of R.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Ephemeral {
    pub key: TransportKey,
    commitment: [u8; 32],
    response: [u8; 32],
}

impl Ephemeral {
    /// Proves knowledge of `secret`, which must be used only for the dealing `context`.
    pub fn of(secret: &TransportSecret, context: &Digest, rng: &mut impl CryptoRngCore) -> Self {
        Self::with_nonce(secret, context, &TransportSecret::generate(rng))
    }

    /// `nonce` must be used for no other proof.
    fn with_nonce(secret: &TransportSecret, context: &Digest, nonce: &TransportSecret) -> Self {
        let mut ephemeral = Self { key: secret.key(), commitment: nonce.key().0, response: [0; 32] };
        ephemeral.response = (nonce.0 + ephemeral.challenge(context) * secret.0).to_bytes();
        ephemeral
    }

    fn challenge(&self, context: &Digest) -> Scalar {
        wide("torrens v1 ephemeral proof", &[&context.0, &self.key.0, &self.commitment])
    }

    /// Verifies the proof that the dealer of `context` knows e.
    pub fn is_proven(&self, context: &Digest) -> bool {
        let holds = || {
            let (point, commitment) = (self.key.point()?, CompressedRistretto(self.commitment).decompress()?);
            let response: Scalar = Option::from(Scalar::from_canonical_bytes(self.response))?;
            Some(RistrettoPoint::mul_base(&response) == commitment + point * self.challenge(context))
        };
        holds() == Some(true)
    }
}

impl TransportSecret {
    pub fn generate(rng: &mut impl CryptoRngCore) -> Self {
        Self(Scalar::random(rng))
    }

    /// Derives the secret from `seed`. A seeded generator would leave its state in memory.
    #[doc(hidden)]
    pub fn derive(domain: &str, seed: &[u8; 32]) -> Self {
        Self(wide(domain, &[seed]))
    }

    pub fn to_bytes(&self) -> Zeroizing<[u8; 32]> {
        Zeroizing::new(self.0.to_bytes())
    }

    /// `None` if it is not a reduced scalar, or zero.
    pub fn from_bytes(bytes: &[u8; 32]) -> Option<Self> {
        let scalar: Option<Scalar> = Scalar::from_canonical_bytes(*bytes).into();
        scalar.filter(|scalar| *scalar != Scalar::ZERO).map(Self)
    }

    pub fn key(&self) -> TransportKey {
        TransportKey(RistrettoPoint::mul_base(&self.0).compress().to_bytes())
    }

    /// The Diffie–Hellman secret with `ephemeral`, or `None` if that key is not usable.
    pub fn agree(&self, ephemeral: &TransportKey) -> Option<Shared> {
        ephemeral.point().map(|point| Shared::of(&(point * self.0)))
    }

    /// Reveals what the dealer encrypted to this key. The caller must have verified the proof of `ephemeral`.
    pub fn complain(&self, ephemeral: &TransportKey, context: &Digest) -> Complaint {
        let base = ephemeral.point().unwrap_or_else(RistrettoPoint::identity);
        let shared = (base * self.0).compress().to_bytes();
        // The nonce depends on every input of the challenge, so one nonce never answers two challenges.
        let seed: [&[u8]; 4] = [self.0.as_bytes(), &context.0, &ephemeral.0, &shared];
        let seed = Zeroizing::new(hash("torrens v1 complaint nonce", &seed).0);
        let nonce = Zeroizing::new(wide("torrens v1 complaint nonce", &[&*seed]));
        let commitments = [RistrettoPoint::mul_base(&nonce), base * *nonce].map(|point| point.compress().to_bytes());
        let mut complaint = Complaint { shared, commitments, response: [0; 32] };
        complaint.response = (*nonce + complaint.challenge(&self.key(), ephemeral, context) * self.0).to_bytes();
        complaint
    }
}

impl Complaint {
    #[cfg(test)]
    pub fn commitment(&self) -> [u8; 32] {
        self.commitments[0]
    }

    fn challenge(&self, key: &TransportKey, ephemeral: &TransportKey, context: &Digest) -> Scalar {
        let [first, second] = &self.commitments;
        wide("torrens v1 complaint", &[&context.0, &key.0, &ephemeral.0, &self.shared, first, second])
    }

    /// The revealed secret, if the proof shows that it is the Diffie–Hellman secret of `key` and `ephemeral`.
    pub fn shared(&self, key: &TransportKey, ephemeral: &TransportKey, context: &Digest) -> Option<Shared> {
        let point = |bytes: [u8; 32]| CompressedRistretto(bytes).decompress();
        let (owner, base, shared) = (key.point()?, ephemeral.point()?, point(self.shared)?);
        let [to_generator, to_base] = self.commitments.map(point);
        let response: Scalar = Option::from(Scalar::from_canonical_bytes(self.response))?;
        let challenge = self.challenge(key, ephemeral, context);
        let is_proven = RistrettoPoint::mul_base(&response) == to_generator? + owner * challenge
            && base * response == to_base? + shared * challenge;
        is_proven.then(|| Shared::of(&shared))
    }
}

/// Hashes to a uniform scalar by reducing two digests.
fn wide(domain: &str, parts: &[&[u8]]) -> Scalar {
    Scalar::from_bytes_mod_order_wide(&wide_bytes(domain, parts))
}

fn wide_bytes(domain: &str, parts: &[&[u8]]) -> Zeroizing<[u8; 64]> {
    let low = Zeroizing::new(hash(domain, parts).0);
    let high = Zeroizing::new(hash(domain, &[&*low, b"more"]).0);
    let mut bytes = Zeroizing::new([0; 64]);
    bytes[..32].copy_from_slice(&*low);
    bytes[32..].copy_from_slice(&*high);
    bytes
}

/// Generates a dealing's ephemeral key E and the pad of each row. `members` has the transport keys by id, and all must
/// be usable.
pub(super) fn pads(
    suite: Suite,
    sharing: &Sharing,
    members: &[TransportKey],
    context: &Digest,
    rng: &mut impl CryptoRngCore,
) -> (Ephemeral, Option<Trailer>, Zeroizing<Vec<[u8; SHARE_BYTES]>>) {
    let secret = TransportSecret::generate(rng);
    let (ephemeral, trailer) = suite.prove(&secret, context, &TransportSecret::generate(rng));
    let mut pads = Zeroizing::new(Vec::with_capacity(sharing.rows()));
    for row in 0..sharing.rows() {
        let member = &members[sharing.owner(row).index()];
        let shared = secret.agree(member).expect("members' keys were checked");
        pads.push(*shared.pad(&suite.pad_context(context, member, &ephemeral.key), row));
    }
    (ephemeral, trailer, pads)
}
