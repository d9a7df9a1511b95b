//! Claim codes, with which a registry hands over a title without knowing its owner's key.
//!
//! A code is the seed of a key pair, and the title is offered to that key. The owner signs the acceptance with the code's
//! key and its own, which becomes the title's. Both signatures cover both keys, so a replica that sees the operation cannot
//! use it for another key. Accepting ends the offer, so the code works once.

use std::fmt;

use rand_core::CryptoRngCore;
use zeroize::Zeroizing;

use torrens_core::constant_time::BASE64URL_NOPAD;
use torrens_core::crypto::ed25519::{PublicKey, SecretKey};
use torrens_core::internal::{OwnerKey, PostQuantumKey};

const PREFIX: &str = "torrens-claim:";
const POST_QUANTUM_PREFIX: &str = "torrens-pq-claim:";

/// Unstable: the key of a code of either kind. A [`ClaimCode`] can hold only an Ed25519 key.
#[doc(hidden)]
pub fn parse_claim(text: &str) -> Option<OwnerKey> {
    let Some(encoded) = text.trim().strip_prefix(POST_QUANTUM_PREFIX) else {
        return Some(OwnerKey::Ed25519(ClaimCode::parse(text)?.0));
    };
    let secret = BASE64URL_NOPAD.decode(encoded)?;
    Some(OwnerKey::PostQuantum(PostQuantumKey::from_secret(secret[..].try_into().ok()?)))
}

/// Unstable: the inverse of [`parse_claim`].
#[doc(hidden)]
pub fn claim_text(key: &OwnerKey) -> Zeroizing<String> {
    match key {
        OwnerKey::Ed25519(key) => encode(PREFIX, &key.seed()),
        OwnerKey::PostQuantum(key) => encode(POST_QUANTUM_PREFIX, key.secret()),
    }
}

fn encode(prefix: &str, secret: &[u8; 32]) -> Zeroizing<String> {
    Zeroizing::new([prefix, &BASE64URL_NOPAD.encode(secret)].concat())
}

pub struct ClaimCode(SecretKey);

impl ClaimCode {
    pub fn generate(rng: &mut impl CryptoRngCore) -> Self {
        Self(SecretKey::generate(rng))
    }

    /// The inverse of [`Self::to_text`].
    pub fn parse(text: &str) -> Option<Self> {
        let seed = BASE64URL_NOPAD.decode(text.trim().strip_prefix(PREFIX)?)?;
        Some(Self(SecretKey::from_seed(<&[u8; 32]>::try_from(&seed[..]).ok()?)))
    }

    pub fn to_text(&self) -> Zeroizing<String> {
        encode(PREFIX, &self.0.seed())
    }

    /// The key to offer the title to.
    pub fn public(&self) -> PublicKey {
        self.0.public()
    }

    /// The first signer of the acceptance.
    pub fn into_key(self) -> SecretKey {
        self.0
    }
}

impl fmt::Debug for ClaimCode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ClaimCode({})", self.public())
    }
}
