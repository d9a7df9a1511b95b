//! Threshold BLS signatures on state roots (*heads*), made by a quorum.
//!
//! Specification: `docs/auditors/cryptography.md#state-roots`.

use std::cell::Cell;
use std::fmt;

use blstrs::{G1Affine, G2Affine, Scalar};
use serde::{Deserialize, Serialize};

use super::group::{G2Bytes, combination, decode, decode_on_curve, encode_g1, encode_g2, is_signed};
use super::keys::{EncodedPublic, PublicShares, Secret, purpose};
use super::scheme::hash_to_g2;
use crate::committee::{Committee, Formula, ReplicaId};
use crate::crypto::digest::{Digest, hash};

/// One replica's share of the state root key. Wiped when dropped.
pub struct HeadSecret(Secret);

/// The public state root key, with the verification key of each share.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(try_from = "EncodedPublic", into = "EncodedPublic")]
pub struct HeadPublic(PublicShares);

/// The public key that verifies state root signatures, without the verification shares.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct HeadKey(G1Affine);

/// One replica's signature share on a state root: 96 unchecked bytes.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct HeadShare(G2Bytes);

/// The signature on a state root: 96 unchecked bytes.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct HeadSignature(G2Bytes);

purpose!(HeadPublic, HeadSecret, signers, 1..=1);

fn signers(committee: &Committee) -> Formula {
    Formula::threshold(committee.quorum_threshold(), committee.ids()).expect("1 ≤ n − m ≤ n")
}

thread_local! {
    /// Caches the point of the most recent state root, which a replica first signs and then verifies. Hashing to the
    /// curve costs about as much as both.
    static LAST_POINT: Cell<Option<(Digest, G2Affine)>> = const { Cell::new(None) };
}

/// Hashes the digest of a state root to G2.
fn point_of(head: &Digest) -> G2Affine {
    if let Some((_, point)) = LAST_POINT.get().filter(|(last, _)| last == head) {
        return point;
    }
    let point = hash_to_g2(&hash("torrens v1 head signature", &[&head.0]).0);
    LAST_POINT.set(Some((*head, point)));
    point
}

impl HeadSecret {
    /// This replica's signature share on the state root with this digest. Deterministic.
    pub fn sign(&self, head: &Digest) -> HeadShare {
        HeadShare(encode_g2(&self.0.times(point_of(head)).next().expect("from_bytes and deal make one share")))
    }
}

impl HeadPublic {
    /// Whether `share` is `author`'s signature share on this state root.
    #[must_use]
    pub fn verify_share(&self, author: ReplicaId, head: &Digest, share: &HeadShare) -> bool {
        self.0.of(author).iter().any(|&key| is_signed(key, point_of(head), &share.0))
    }

    /// Whether `signature` is the cluster's signature on this state root.
    #[must_use]
    pub fn verify(&self, head: &Digest, signature: &HeadSignature) -> bool {
        self.key().verify(head, signature)
    }

    pub fn key(&self) -> HeadKey {
        HeadKey(self.0.key)
    }

    /// Combines the shares of distinct authors that form a quorum. The result is verified, so the shares need no
    /// verification or subgroup check. Returns `None` if there are too few, or if one is invalid;
    /// [`Self::verify_share`] then identifies it.
    pub fn combine(&self, head: &Digest, shares: &[(ReplicaId, HeadShare)]) -> Option<HeadSignature> {
        let authors: Vec<ReplicaId> = shares.iter().map(|(author, _)| *author).collect();
        let term = |(author, _, coefficient): (usize, usize, Scalar)| {
            Some((coefficient, decode_on_curve(shares[author].1.bytes())?))
        };
        let terms = self.0.combination(&authors)?.into_iter().map(term).collect::<Option<Vec<(Scalar, G2Affine)>>>()?;
        let signature = HeadSignature(encode_g2(&combination(terms)));
        self.verify(head, &signature).then_some(signature)
    }
}

impl HeadKey {
    /// The compressed point.
    pub fn to_bytes(&self) -> [u8; 48] {
        encode_g1(&self.0).as_flattened().try_into().expect("2 times 24 bytes")
    }

    /// Returns `None` unless the bytes encode a point of the prime-order subgroup other than the identity.
    pub fn from_bytes(bytes: &[u8; 48]) -> Option<Self> {
        decode(bytes).map(Self)
    }

    /// Whether `signature` is the cluster's signature on this state root.
    #[must_use]
    pub fn verify(&self, head: &Digest, signature: &HeadSignature) -> bool {
        is_signed(self.0, point_of(head), &signature.0)
    }
}

impl fmt::Debug for HeadKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "HeadKey({}…)", data_encoding::HEXLOWER.encode(&self.to_bytes()[..4]))
    }
}

impl HeadShare {
    /// Accepts any 96 bytes. [`HeadPublic::verify_share`] checks them.
    pub fn from_bytes(bytes: &[u8; 96]) -> Self {
        Self(bytes.as_chunks().0.try_into().expect("3 times 32 bytes"))
    }

    fn bytes(&self) -> &[u8] {
        self.0.as_flattened()
    }
}

impl HeadSignature {
    pub fn to_bytes(&self) -> [u8; 96] {
        self.0.as_flattened().try_into().expect("3 times 32 bytes")
    }

    /// Accepts any 96 bytes. [`HeadPublic::verify`] checks them.
    pub fn from_bytes(bytes: &[u8; 96]) -> Self {
        Self(bytes.as_chunks().0.try_into().expect("3 times 32 bytes"))
    }
}

impl fmt::Debug for HeadShare {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "HeadShare({}…)", data_encoding::HEXLOWER.encode(&self.0[0][..4]))
    }
}

impl fmt::Debug for HeadSignature {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "HeadSignature({}…)", data_encoding::HEXLOWER.encode(&self.0[0][..4]))
    }
}
