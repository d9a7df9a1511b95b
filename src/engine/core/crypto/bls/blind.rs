//! Blind threshold BLS signatures. A signer multiplies any point by its share, so the key must have no other use.
//!
//! Specification: `docs/auditors/cryptography.md#blind-signatures`.

mod rfc9380;

use std::fmt;

use blstrs::{G1Affine, G2Affine, Scalar};
use rand_core::CryptoRngCore;
use serde::{Deserialize, Serialize};
use zeroize::Zeroizing;

pub use self::rfc9380::Rfc9380Key;
use super::group::{G1Bytes, G2Bytes, combination, decode, decode_on_curve, encode_g1, encode_g2, is_signed, multiply};
use super::keys::{EncodedPublic, PublicShares, Secret, purpose};
use super::scalar::Element;
use super::scheme::hash_to_g2;
use crate::committee::{Committee, ReplicaId};
use crate::crypto::digest::hash;
use crate::crypto::lsss::Field;
use crate::limits::MAX_SHARES_PER_REPLICA;

/// One replica's share of a blind signing key. Wiped when dropped.
pub struct BlindSecret(Secret);

/// A blind signing key with the commitments to its shares.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(try_from = "EncodedPublic", into = "EncodedPublic")]
pub struct BlindPublic(PublicShares);

/// The public key that verifies blind signatures. Resharing does not change it.
///
/// New services should convert it to an [`Rfc9380Key`]. [`Self::blind`], [`Self::verify`] and [`Blinding::unblind`] use a
/// nonstandard, variable-time hash to the curve, which existing tokens depend on.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "G1Bytes", into = "G1Bytes")]
pub struct BlindKey(G1Affine);

/// What the signers see of a message: a point of the prime-order subgroup other than the identity.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "G2Bytes", into = "G2Bytes")]
pub struct BlindedMessage(G2Affine);

/// The secret that links a [`BlindedMessage`] to its message. Wiped when dropped.
pub struct Blinding(Zeroizing<Element>);

/// One replica's share of a [`BlindedSignature`]: 96 unchecked bytes for each of its shares of the key.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "Vec<G2Bytes>", into = "Vec<G2Bytes>")]
pub struct BlindShare(Vec<G2Bytes>);

/// The signers' answer to a [`BlindedMessage`]: 96 unchecked bytes.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct BlindedSignature(G2Bytes);

/// The signature of a message after unblinding: 96 unchecked bytes.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct BlindSignature(G2Bytes);

purpose!(BlindPublic, BlindSecret, Committee::kernel_formula, 0..=MAX_SHARES_PER_REPLICA);

impl BlindKey {
    /// The compressed point.
    pub fn to_bytes(&self) -> [u8; 48] {
        encode_g1(&self.0).as_flattened().try_into().expect("2 times 24 bytes")
    }

    /// Returns `None` unless the bytes encode a point of the prime-order subgroup other than the identity.
    pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
        decode(bytes).map(Self)
    }

    /// Hides `message` from the signers. Send them the first result, and keep the second to unblind their answer.
    pub fn blind(&self, message: &[u8], rng: &mut impl CryptoRngCore) -> (BlindedMessage, Blinding) {
        Blinding::hide(self.point_of(message), rng)
    }

    /// Whether `signature` is this key's signature of `message`.
    #[must_use]
    pub fn verify(&self, message: &[u8], signature: &BlindSignature) -> bool {
        is_signed(self.0, self.point_of(message), &signature.0)
    }

    /// Whether `signature` is this key's answer to `message`.
    #[must_use]
    pub fn verify_blinded(&self, message: &BlindedMessage, signature: &BlindedSignature) -> bool {
        is_signed(self.0, message.0, &signature.0)
    }

    fn point_of(&self, message: &[u8]) -> G2Affine {
        hash_to_g2(&hash("torrens v1 blind signature", &[&self.to_bytes(), message]).0)
    }
}

impl Blinding {
    fn hide(point: G2Affine, rng: &mut impl CryptoRngCore) -> (BlindedMessage, Self) {
        let factor = loop {
            let factor = Zeroizing::new(Element::random(rng));
            if *factor != Element::zero() {
                break factor;
            }
        };
        (BlindedMessage(multiply(point, &factor.0)), Self(factor))
    }

    /// The signature of `message`, or `None` unless `answer` is the key's answer to the message under this blinding.
    pub fn unblind(&self, key: &BlindKey, message: &[u8], answer: &BlindedSignature) -> Option<BlindSignature> {
        self.remove(answer).filter(|signature| key.verify(message, signature))
    }

    /// The unverified signature.
    fn remove(&self, answer: &BlindedSignature) -> Option<BlindSignature> {
        let inverse = Zeroizing::new(self.0.inverse()?);
        // A component outside the subgroup would make the outcome depend on the blinding, so it is refused first.
        let answer: G2Affine = decode(answer.0.as_flattened())?;
        Some(BlindSignature(encode_g2(&multiply(answer, &inverse.0))))
    }

    /// The big-endian scalar, for a user that must survive a restart while it waits for the answer.
    pub fn to_bytes(&self) -> Zeroizing<[u8; 32]> {
        self.0.to_bytes()
    }

    /// Returns `None` if the scalar is zero or not reduced.
    pub fn from_bytes(bytes: &[u8; 32]) -> Option<Self> {
        Element::from_nonzero_bytes(bytes).map(|factor| Self(Zeroizing::new(factor)))
    }
}

impl BlindSecret {
    /// This replica's share of the answer to `message`. Deterministic. The second argument is ignored.
    pub fn sign(&self, message: &BlindedMessage, _nonce: &[u8]) -> BlindShare {
        BlindShare(self.0.times(message.0).map(|share| encode_g2(&share)).collect())
    }
}

impl BlindPublic {
    pub fn key(&self) -> BlindKey {
        BlindKey(self.0.key)
    }

    /// Whether `share` is `author`'s share of the answer to `message`.
    #[must_use]
    pub fn verify_share(&self, author: ReplicaId, message: &BlindedMessage, share: &BlindShare) -> bool {
        let keys = self.0.of(author);
        self.committee().contains(author)
            && keys.len() == share.0.len()
            && keys.iter().zip(&share.0).all(|(key, point)| is_signed(*key, message.0, point))
    }

    /// Combines the shares of distinct authors that form a kernel. Only the result is verified, so the shares need not
    /// be. Returns `None` if there are too few, or if one is invalid; [`Self::verify_share`] then identifies it.
    pub fn combine(&self, message: &BlindedMessage, shares: &[(ReplicaId, BlindShare)]) -> Option<BlindedSignature> {
        let authors: Vec<ReplicaId> = shares.iter().map(|(author, _)| *author).collect();
        let term = |(author, row, coefficient): (usize, usize, Scalar)| {
            let (_, BlindShare(points)) = &shares[author];
            Some((coefficient, decode_on_curve(points.get(row)?.as_flattened())?))
        };
        let terms = self.0.combination(&authors)?.into_iter().map(term).collect::<Option<Vec<(Scalar, G2Affine)>>>()?;
        let signature = BlindedSignature(encode_g2(&combination(terms)));
        self.key().verify_blinded(message, &signature).then_some(signature)
    }
}

impl BlindedMessage {
    /// The compressed point.
    pub fn to_bytes(&self) -> [u8; 96] {
        flat(&encode_g2(&self.0))
    }

    /// Returns `None` unless the bytes encode a point of the prime-order subgroup other than the identity.
    pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
        decode(bytes).map(Self)
    }
}

impl BlindedSignature {
    pub fn to_bytes(&self) -> [u8; 96] {
        flat(&self.0)
    }

    /// Accepts any 96 bytes. [`Blinding::unblind`] checks them.
    pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
        nested(bytes).map(Self)
    }
}

impl BlindSignature {
    pub fn to_bytes(&self) -> [u8; 96] {
        flat(&self.0)
    }

    /// Accepts any 96 bytes. [`BlindKey::verify`] checks them.
    pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
        nested(bytes).map(Self)
    }
}

fn flat(bytes: &G2Bytes) -> [u8; 96] {
    bytes.as_flattened().try_into().expect("3 times 32 bytes")
}

fn nested(bytes: &[u8]) -> Option<G2Bytes> {
    let (chunks, []) = bytes.as_chunks() else { return None };
    chunks.try_into().ok()
}

impl TryFrom<G1Bytes> for BlindKey {
    type Error = &'static str;

    fn try_from(bytes: G1Bytes) -> Result<Self, Self::Error> {
        Self::from_bytes(bytes.as_flattened()).ok_or("a blind signing key is not a point in its group")
    }
}

impl From<BlindKey> for G1Bytes {
    fn from(key: BlindKey) -> Self {
        encode_g1(&key.0)
    }
}

impl TryFrom<G2Bytes> for BlindedMessage {
    type Error = &'static str;

    fn try_from(bytes: G2Bytes) -> Result<Self, Self::Error> {
        Self::from_bytes(bytes.as_flattened()).ok_or("a blinded message is not a point in its group")
    }
}

impl From<BlindedMessage> for G2Bytes {
    fn from(message: BlindedMessage) -> Self {
        encode_g2(&message.0)
    }
}

impl TryFrom<Vec<G2Bytes>> for BlindShare {
    type Error = &'static str;

    fn try_from(points: Vec<G2Bytes>) -> Result<Self, Self::Error> {
        (points.len() <= MAX_SHARES_PER_REPLICA).then_some(Self(points)).ok_or("more shares than a replica can have")
    }
}

impl From<BlindShare> for Vec<G2Bytes> {
    fn from(share: BlindShare) -> Self {
        share.0
    }
}

fn abbreviate(f: &mut fmt::Formatter<'_>, name: &str, bytes: &[u8]) -> fmt::Result {
    write!(f, "{name}({}…)", data_encoding::HEXLOWER.encode(&bytes[..bytes.len().min(4)]))
}

impl fmt::Debug for BlindKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        abbreviate(f, "BlindKey", &self.to_bytes())
    }
}

impl fmt::Debug for BlindedMessage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        abbreviate(f, "BlindedMessage", &self.to_bytes())
    }
}

impl fmt::Debug for BlindShare {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        abbreviate(f, "BlindShare", self.0.as_flattened().as_flattened())
    }
}

impl fmt::Debug for BlindedSignature {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        abbreviate(f, "BlindedSignature", self.0.as_flattened())
    }
}

impl fmt::Debug for BlindSignature {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        abbreviate(f, "BlindSignature", self.0.as_flattened())
    }
}

impl fmt::Debug for Blinding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Blinding([redacted])")
    }
}

#[cfg(test)]
mod tests;
