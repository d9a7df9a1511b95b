//! A member's permanent post-quantum key, with which it countersigns what its curve keys have signed.
//!
//! Specification: `docs/developers/post-quantum-clusters.md#member-keys`.

use ml_dsa::{ExpandedSigningKey, MlDsa65};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::{KeyPair, ML_DSA_KEY_BYTES, ML_DSA_SIGNATURE_BYTES, PostQuantumKey, derive, identity, verify_ml_dsa};
use crate::codec::{self, CodecError};
use crate::crypto::digest::{Digest, Domain};
use crate::crypto::ed25519::{PublicKey, SecretKey, Signature};

pub const MEMBER_SIGNATURE_BYTES: usize = ML_DSA_SIGNATURE_BYTES;
pub const COUNTERSIGNATURE_BYTES: usize = 32 + ML_DSA_KEY_BYTES + MEMBER_SIGNATURE_BYTES;

static SIGNED: Domain = Domain::new("torrens v1 member signature");
static BINDING: Domain = Domain::new("torrens v1 member key binding");

/// Its secrets are wiped when it is dropped, unless it is [seeded](Self::seeded).
pub struct MemberSecret {
    pub(super) key: PostQuantumKey,
    seeded: Option<Box<ExpandedSigningKey<MlDsa65>>>,
    binding: Option<Signature>,
}

/// The public key of a [`MemberSecret`]. Others get it from a valid [`Countersignature`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct MemberKey {
    identity: PublicKey,
    #[serde(with = "codec::bytes")]
    ml_dsa: Vec<u8>,
}

/// A member's signature with its public keys, for verifiers that know only its identity. Nothing in it is verified yet.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Countersignature(#[serde(with = "codec::bytes")] pub Vec<u8>);

impl MemberSecret {
    /// `first_key` is the member's first block key. Its logarithm does not reveal its seed.
    pub fn of(first_key: &SecretKey) -> Self {
        let key = PostQuantumKey::from_secret(&derive("torrens v1 member key", &first_key.seed()));
        Self { binding: Some(first_key.sign(&BINDING.hash(&[&key.identity.0]).0)), ..key.into() }
    }

    /// The same key, for seeded runs. It signs deterministically, like [`PostQuantumKey::sign_seeded`].
    pub fn seeded(first_key: &SecretKey) -> Self {
        let secret = Self::of(first_key);
        Self { seeded: Some(Box::new(secret.key.expanded())), ..secret }
    }

    /// The first block key's signature on this key. See [`MemberKey::derives_from`].
    pub fn binding(&self) -> Option<Signature> {
        self.binding
    }

    pub fn identity(&self) -> PublicKey {
        self.key.identity
    }

    pub fn public(&self) -> MemberKey {
        MemberKey { identity: self.key.identity, ml_dsa: self.key.ml_dsa.public_key().as_ref().to_vec() }
    }

    /// For verifiers that have the [`MemberKey`].
    pub fn sign(&self, message: &Digest) -> Vec<u8> {
        let covered = SIGNED.hash(&[&self.key.identity.0, &message.0]);
        match &self.seeded {
            Some(key) => super::sign_deterministically(key, covered),
            None => self.key.sign_hedged(covered),
        }
    }

    pub fn countersign(&self, message: &Digest) -> Countersignature {
        Countersignature([self.key.public_halves(), self.sign(message)].concat())
    }
}

/// For an offline approval key, which signs in the same form.
impl From<PostQuantumKey> for MemberSecret {
    fn from(key: PostQuantumKey) -> Self {
        Self { key, seeded: None, binding: None }
    }
}

impl MemberKey {
    /// Whether the holder of `first_key` says that this key derives from it.
    #[must_use]
    pub fn derives_from(&self, first_key: &PublicKey, binding: &Signature) -> bool {
        first_key.verify(&BINDING.hash(&[&self.identity.0]).0, binding)
    }

    pub fn identity(&self) -> PublicKey {
        self.identity
    }

    #[must_use]
    pub fn verify(&self, message: &Digest, signature: &[u8]) -> bool {
        verify_ml_dsa(&self.ml_dsa, &SIGNED.hash(&[&self.identity.0, &message.0]).0, signature)
    }
}

impl Countersignature {
    /// Splits what may be the result of [`encode_with`], without decoding the content.
    pub fn split_off(bytes: &[u8]) -> Option<(&[u8], Self)> {
        // Its length takes two bytes.
        let (content, last) = bytes.split_last_chunk::<{ COUNTERSIGNATURE_BYTES + 2 }>()?;
        Some((content, codec::decode(last, last.len()).ok()?))
    }

    /// The key that has signed `message`, if the signature is valid.
    pub fn signer(&self, message: &Digest) -> Option<MemberKey> {
        let (ed25519, rest) = self.0.split_first_chunk()?;
        let (ml_dsa, signature) = rest.split_at_checked(ML_DSA_KEY_BYTES)?;
        let key = MemberKey { identity: identity(&PublicKey(*ed25519), ml_dsa), ml_dsa: ml_dsa.to_vec() };
        key.verify(message, signature).then_some(key)
    }

    #[must_use]
    pub fn verify(&self, identity: &PublicKey, message: &Digest) -> bool {
        self.signer(message).is_some_and(|key| key.identity == *identity)
    }
}

/// Encodes `content`, followed by its countersignatures if it has any.
pub fn encode_with(content: &impl Serialize, countersigned: Option<&impl Serialize>) -> Vec<u8> {
    countersigned.map_or_else(|| codec::encode(content), |it| codec::encode(&(content, it)))
}

/// The inverse of [`encode_with`]. `limit` and the error are those of the form without countersignatures.
pub fn decode_with<T, C>(bytes: &[u8], limit: usize) -> Result<(T, Option<C>), CodecError>
where
    T: Serialize + DeserializeOwned,
    C: Serialize + DeserializeOwned,
{
    codec::decode(bytes, limit).map(|content| (content, None)).or_else(|error| {
        let (content, countersigned) = codec::decode(bytes, bytes.len()).map_err(|_| error)?;
        Ok((content, Some(countersigned)))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_countersignature_is_valid_only_unaltered_for_its_member_and_message() {
        let (first_key, message) = (SecretKey::from_seed(&[1; 32]), Digest([7; 32]));
        let other = MemberSecret::of(&SecretKey::from_seed(&[2; 32])).identity();
        let identity = MemberSecret::of(&first_key).identity();
        for secret in [MemberSecret::of(&first_key), MemberSecret::seeded(&first_key)] {
            let signed = secret.countersign(&message);
            assert_eq!(signed.0.len(), COUNTERSIGNATURE_BYTES);
            assert!(signed.verify(&identity, &message));
            assert!(!signed.verify(&other, &message) && !signed.verify(&identity, &Digest([8; 32])));
            for at in (0..COUNTERSIGNATURE_BYTES).step_by(29) {
                let mut altered = signed.clone();
                altered.0[at] ^= 1;
                assert_eq!(altered.signer(&message), None, "byte {at}");
                assert_eq!(Countersignature(signed.0[..at].to_vec()).signer(&message), None, "{at} bytes");
            }
            assert_eq!(Countersignature([&signed.0[..], &[0]].concat()).signer(&message), None);
        }
    }
}
