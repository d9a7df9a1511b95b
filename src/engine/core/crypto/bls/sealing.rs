//! Threshold encryption: anyone can encrypt to the cluster's key, and decryption needs shares from a kernel.
//!
//! Specification: `docs/auditors/cryptography.md#sealed-operations`.

use std::collections::BTreeSet;
use std::fmt;

use blstrs::{G1Affine, G2Affine, Scalar};
use group::CurveAffine;
use rand_chacha::ChaCha20Rng;
use rand_core::{CryptoRngCore, SeedableRng};
use serde::{Deserialize, Serialize};
use zeroize::Zeroizing;

use super::group::{G1Bytes, combination, decode, encode_g1, multiply, pairings_cancel, short_scalar};
use super::keys::{EncodedPublic, PublicShares, Secret, purpose};
use super::scalar::Element;
use super::scheme::{hash_to_g2, mask, sha3_256};
use crate::committee::{Committee, ReplicaId};
use crate::crypto::digest::hash;
use crate::crypto::lsss::Field;
use crate::limits::{MAX_SEALED_MESSAGE, MAX_SHARES_PER_REPLICA, SEALED_PADDING};
use crate::mutants::{Mutant, planted};

const U: usize = 48;
const W: usize = 96;

/// The length of V up to which the H of `threshold_crypto` hashes V directly, instead of its digest.
const MAX_UNHASHED_V: usize = 64;

const _: () = assert!(SEALED_PADDING > MAX_UNHASHED_V, "H would not distinguish all values of V");

/// One replica's share of the decryption key. Wiped when dropped.
pub struct SealingSecret(Secret);

/// The public sealing key, with the verification key of each share.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(try_from = "EncodedPublic", into = "EncodedPublic")]
pub struct SealingPublic(PublicShares);

/// The public key that clients encrypt to, without the verification shares.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct SealingKey(G1Affine);

/// A ciphertext whose points are in their groups. [`Ciphertext::check_all`] checks its validity.
#[derive(Clone)]
pub struct Ciphertext {
    u: G1Affine,
    v: Vec<u8>,
    w: G2Affine,
}

/// A valid ciphertext, whose creator therefore knows the plaintext. Decryption shares exist only for this type.
#[derive(Clone)]
pub struct VerifiedCiphertext {
    ciphertext: Ciphertext,
    /// H(U, V).
    point: G2Affine,
}

/// One replica's decryption shares for a ciphertext: 48 unchecked bytes for each of its shares of the key. In a
/// threshold committee, that is one.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "Vec<G1Bytes>", into = "Vec<G1Bytes>")]
pub struct DecryptionShare(Vec<G1Bytes>);

/// Why decryption failed.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum NotOpened {
    #[error("too few shares")]
    TooFew,
    /// These replicas' decryption shares are invalid.
    #[error("invalid shares from {0:?}")]
    Bad(Vec<ReplicaId>),
}

purpose!(SealingPublic, SealingSecret, Committee::kernel_formula, 0..=MAX_SHARES_PER_REPLICA);

impl SealingKey {
    /// The compressed point.
    pub fn to_bytes(&self) -> [u8; U] {
        self.0.to_compressed()
    }

    /// Returns `None` unless the bytes encode a point of the prime-order subgroup other than the identity.
    pub fn from_bytes(bytes: &[u8; U]) -> Option<Self> {
        decode(bytes).map(Self)
    }

    /// Encrypts a message to the cluster. Its length must be a positive multiple of [`SEALED_PADDING`].
    pub fn seal(&self, message: &[u8], rng: &mut impl CryptoRngCore) -> Ciphertext {
        let mut fresh = Zeroizing::new([0; 32]);
        rng.fill_bytes(&mut *fresh);
        let seed = Zeroizing::new(hash("torrens v1 seal randomness", &[&*fresh, &self.to_bytes(), message]).0);
        self.seal_unhedged(message, &mut ChaCha20Rng::from_seed(*seed))
    }

    /// Draws r directly from `rng`, so that the timing benchmark can choose it. Two ciphertexts with the same r reveal
    /// each other: use [`Self::seal`].
    #[doc(hidden)]
    pub fn seal_unhedged(&self, message: &[u8], rng: &mut impl CryptoRngCore) -> Ciphertext {
        assert!(is_padded(message), "callers pad what they seal");
        let r = Zeroizing::new(Element::random(rng));
        let (u, v) = (multiply(G1Affine::generator(), &r.0), mask(&multiply(self.0, &r.0), message));
        Ciphertext { w: multiply(point_of(&u, &v), &r.0), u, v }
    }
}

impl Ciphertext {
    /// Returns `None` if V does not have the length of a padded message, or if U or W is the identity or outside its
    /// group.
    pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
        let (u, rest) = bytes.split_at_checked(U)?;
        let (w, v) = rest.split_at_checked(W)?;
        is_padded(v).then_some(())?;
        Some(Self { u: decode(u)?, w: decode(w)?, v: v.to_vec() })
    }

    pub fn to_bytes(&self) -> Vec<u8> {
        [&self.u.to_compressed()[..], &self.w.to_compressed(), &self.v].concat()
    }

    /// Checks e(G, W) = e(U, H(U, V)) for each ciphertext, and returns the results in order. If all are valid, this
    /// costs one final exponentiation: the equations are combined with coefficients derived by hashing all ciphertexts.
    /// A batch with an invalid one passes with probability 2⁻¹²⁸.
    pub fn check_all(ciphertexts: Vec<Self>) -> Vec<Option<VerifiedCiphertext>> {
        // Most commits have no ciphertext, and the pairings would not be free.
        if ciphertexts.is_empty() {
            return Vec::new();
        }
        let hash = |ciphertext: Self| VerifiedCiphertext { point: point_of(&ciphertext.u, &ciphertext.v), ciphertext };
        let claimed: Vec<VerifiedCiphertext> = ciphertexts.into_iter().map(hash).collect();
        let all_are = are_valid(&claimed) || planted(Mutant::EnvelopeUnchecked);
        let is_valid = |one: &VerifiedCiphertext| all_are || are_valid(std::slice::from_ref(one));
        claimed.into_iter().map(|one| is_valid(&one).then_some(one)).collect()
    }

    /// [`Self::check_all`] for a single ciphertext.
    pub fn check(self) -> Option<VerifiedCiphertext> {
        Self::check_all(vec![self]).pop().flatten()
    }
}

impl VerifiedCiphertext {
    pub fn to_bytes(&self) -> Vec<u8> {
        self.ciphertext.to_bytes()
    }
}

/// H(U, V), as `threshold_crypto` defines it. A padded message always takes the first branch.
fn point_of(u: &G1Affine, v: &[u8]) -> G2Affine {
    let v = if v.len() > MAX_UNHASHED_V { &sha3_256(v) } else { v };
    hash_to_g2(&[v, &u.to_compressed()].concat())
}

fn are_valid(claimed: &[VerifiedCiphertext]) -> bool {
    let coefficients = coefficients(claimed);
    let summed = coefficients.iter().zip(claimed).map(|(&coefficient, one)| (coefficient, one.ciphertext.w));
    let mut pairs = vec![(-G1Affine::generator(), combination(summed))];
    pairs.extend(coefficients.iter().zip(claimed).map(|(&by, one)| (combination([(by, one.ciphertext.u)]), one.point)));
    pairings_cancel(&pairs)
}

/// The batch coefficients. The first is 1, so that checking a single ciphertext needs no multiplication.
fn coefficients(claimed: &[VerifiedCiphertext]) -> Vec<Scalar> {
    let bytes: Vec<Vec<u8>> = claimed.iter().map(|one| one.ciphertext.to_bytes()).collect();
    let parts: Vec<&[u8]> = bytes.iter().map(Vec::as_slice).collect();
    let seed = hash("torrens v1 ciphertexts", &parts);
    let coefficient = |at: usize| match u32::try_from(at).expect("a commit holds fewer ciphertexts") {
        0 => Scalar::from(1),
        at => {
            let drawn = hash("torrens v1 coefficient", &[&seed.0, &at.to_be_bytes()]);
            short_scalar(drawn.0.first_chunk().expect("16 of 32"))
        }
    };
    (0..claimed.len()).map(coefficient).collect()
}

/// Whether V has the length of a padded message. H is collision-resistant on such values.
fn is_padded(v: &[u8]) -> bool {
    let is_whole = !v.is_empty() && v.len().is_multiple_of(SEALED_PADDING);
    v.len() <= MAX_SEALED_MESSAGE && (is_whole || planted(Mutant::SealReadTwoWays))
}

/// Replaces V with its digest, which the H of `threshold_crypto` does not distinguish from V. Simulated attackers use
/// it; decoding rejects the result.
pub fn second_reading(ciphertext: &[u8]) -> Vec<u8> {
    let (points, v) = ciphertext.split_at(U + W);
    [points, &sha3_256(v)].concat()
}

impl SealingSecret {
    /// This replica's decryption share. Deterministic.
    pub fn share(&self, ciphertext: &VerifiedCiphertext) -> DecryptionShare {
        DecryptionShare(self.0.times(ciphertext.ciphertext.u).map(|share| encode_g1(&share)).collect())
    }
}

impl SealingPublic {
    pub fn key(&self) -> SealingKey {
        SealingKey(self.0.key)
    }

    /// Whether `share` is `author`'s share of the decryption.
    #[must_use]
    pub fn verify_share(&self, author: ReplicaId, ciphertext: &VerifiedCiphertext, share: &DecryptionShare) -> bool {
        let keys = self.0.of(author);
        let fits = |(key, bytes): (&G1Affine, &G1Bytes)| {
            decode(bytes.as_flattened()).is_some_and(|share| is_opening(*key, ciphertext, share))
        };
        !keys.is_empty() && keys.len() == share.0.len() && keys.iter().zip(&share.0).all(fits)
    }

    /// Decrypts with the shares of distinct authors that form a kernel. The shares need not be verified: their
    /// combination is, and they are checked individually only if that fails.
    pub fn open(
        &self,
        ciphertext: &VerifiedCiphertext,
        shares: &[(ReplicaId, DecryptionShare)],
    ) -> Result<Vec<u8>, NotOpened> {
        let authors: Vec<ReplicaId> = shares.iter().map(|(author, _)| *author).collect();
        let chosen = self.0.combination(&authors).ok_or(NotOpened::TooFew)?;
        let term = |&(author, at, coefficient): &(usize, usize, Scalar)| {
            let (_, DecryptionShare(points)): &(ReplicaId, DecryptionShare) = &shares[author];
            Some((coefficient, decode(points.get(at)?.as_flattened())?))
        };
        let terms: Option<Vec<(Scalar, G1Affine)>> = chosen.iter().map(term).collect();
        let whole = terms.map(combination);
        if let Some(whole) = whole.filter(|&whole| is_opening(self.0.key, ciphertext, whole)) {
            return Ok(mask(&whole, &ciphertext.ciphertext.v));
        }
        let used: BTreeSet<usize> = chosen.into_iter().map(|(author, ..)| author).collect();
        let used = used.into_iter().map(|author| &shares[author]);
        let is_bad = |(author, share): &&(ReplicaId, _)| !self.verify_share(*author, ciphertext, share);
        Err(NotOpened::Bad(used.filter(is_bad).map(|(author, _)| *author).collect()))
    }
}

/// Whether `share` has the same discrete logarithm to the base U as `key` has to the generator.
fn is_opening(key: G1Affine, ciphertext: &VerifiedCiphertext, share: G1Affine) -> bool {
    pairings_cancel(&[(share, ciphertext.point), (-key, ciphertext.ciphertext.w)])
}

impl TryFrom<Vec<G1Bytes>> for DecryptionShare {
    type Error = &'static str;

    fn try_from(points: Vec<G1Bytes>) -> Result<Self, Self::Error> {
        (points.len() <= MAX_SHARES_PER_REPLICA).then_some(Self(points)).ok_or("more shares than a replica can have")
    }
}

impl From<DecryptionShare> for Vec<G1Bytes> {
    fn from(share: DecryptionShare) -> Self {
        share.0
    }
}

impl fmt::Debug for SealingKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "SealingKey({}…)", data_encoding::HEXLOWER.encode(&self.to_bytes()[..4]))
    }
}

impl fmt::Debug for Ciphertext {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Ciphertext({} bytes)", self.to_bytes().len())
    }
}

impl fmt::Debug for VerifiedCiphertext {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Verified{:?}", self.ciphertext)
    }
}

impl fmt::Debug for DecryptionShare {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "DecryptionShare({}…)",
            data_encoding::HEXLOWER.encode(&self.0.as_flattened().as_flattened()[..self.0.len().min(1) * 4])
        )
    }
}
