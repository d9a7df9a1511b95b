//! Owners' keys that sign with both Ed25519 and ML-DSA-65 (FIPS 204), under a validity rule that must never change.
//!
//! Specification: `docs/auditors/cryptography.md#post-quantum-keys`.
//!
//! Released types have one slot for data beside a signature, a [`HardwareKey`]. The public keys and the ML-DSA signature
//! travel in it, so programs that were written for hardware keys handle these keys too.

pub(crate) mod approval;
pub(crate) mod member;
#[cfg(test)]
mod tests;

use std::fmt;

use aws_lc_rs::signature::{KeyPair, ML_DSA_65, ML_DSA_65_SIGNING, PqdsaKeyPair, UnparsedPublicKey};
use curve25519_dalek::edwards::CompressedEdwardsY;
use ml_dsa::{ExpandedSigningKey, MlDsa65};
use rand_core::CryptoRngCore;
use zeroize::Zeroizing;

use super::digest::{Digest, Domain};
use super::ed25519::{PublicKey, SecretKey, Signature};
use super::p256::{Assertion, HardwareKey, Point};

const ML_DSA_KEY_BYTES: usize = 1952;
const ML_DSA_SIGNATURE_BYTES: usize = 3309;
/// The bytes that a post-quantum signer adds to an operation, compared with an Ed25519 signer.
pub const POST_QUANTUM_BYTES: usize = 64 + 1 + 2 + ML_DSA_KEY_BYTES + 2 + ML_DSA_SIGNATURE_BYTES;
/// `PQv1` in base64.
const IDENTITY_PREFIX: [u8; 3] = [0x3d, 0x0b, 0xf5];

const ED25519_SEED: &str = "torrens v1 post-quantum key: Ed25519 seed";
const ML_DSA_SEED: &str = "torrens v1 post-quantum key: ML-DSA seed";
static PAIR: Domain = Domain::new("torrens v1 post-quantum key");
static IDENTITY: Domain = Domain::new("torrens v1 post-quantum identity");
static SIGNED: Domain = Domain::new("torrens v1 post-quantum signature");

impl PublicKey {
    /// Whether this identifies a key that signs with both Ed25519 and ML-DSA-65. [`Self::verify`] accepts no signature
    /// under such an identity.
    pub fn is_post_quantum(&self) -> bool {
        self.0.starts_with(&IDENTITY_PREFIX) && CompressedEdwardsY(self.0).decompress().is_none()
    }
}

fn identity(ed25519: &PublicKey, ml_dsa: &[u8]) -> PublicKey {
    let pair = PAIR.hash(&[&ed25519.0, ml_dsa]);
    let candidate = |count: u64| {
        let mut bytes = IDENTITY.hash(&[&pair.0, &count.to_be_bytes()]).0;
        bytes.rotate_right(IDENTITY_PREFIX.len());
        bytes[..IDENTITY_PREFIX.len()].copy_from_slice(&IDENTITY_PREFIX);
        PublicKey(bytes)
    };
    (0..).map(candidate).find(PublicKey::is_post_quantum).expect("half of all hashes are not points")
}

/// The identity of the key with these [`PostQuantumKey::public_halves`].
pub fn identity_of_halves(halves: &[u8]) -> Option<PublicKey> {
    let (ed25519, ml_dsa) = halves.split_first_chunk()?;
    (ml_dsa.len() == ML_DSA_KEY_BYTES).then(|| identity(&PublicKey(*ed25519), ml_dsa))
}

/// What ML-DSA signs. It covers the Ed25519 signature, so that whoever can forge those cannot change an operation's digest.
fn ml_dsa_message(identity: &PublicKey, message: &[u8; 32], signature: &Signature) -> Digest {
    SIGNED.hash(&[&identity.0, message, &signature.to_bytes()])
}

/// The length check keeps out keys in DER, which aws-lc-rs would also parse.
fn verify_ml_dsa(key: &[u8], message: &[u8], signature: &[u8]) -> bool {
    key.len() == ML_DSA_KEY_BYTES && UnparsedPublicKey::new(&ML_DSA_65, key).verify(message, signature).is_ok()
}

/// What a post-quantum signer sends beside its Ed25519 signature. Nothing in it is verified yet.
#[derive(Clone, Copy)]
pub struct PostQuantumHalf<'a> {
    pub ed25519: PublicKey,
    padding: &'a [u8],
    ml_dsa_key: &'a [u8],
    ml_dsa_signature: &'a [u8],
}

impl<'a> PostQuantumHalf<'a> {
    /// `None` for a P-256 key, whose authenticator data is never valid at this length.
    pub fn of(entry: &'a HardwareKey) -> Option<Self> {
        let assertion = entry.assertion.as_ref().filter(|it| it.authenticator.len() == ML_DSA_KEY_BYTES)?;
        let (ed25519, padding) = entry.key.0.split_first_chunk()?;
        let ed25519 = PublicKey(*ed25519);
        Some(Self { ed25519, padding, ml_dsa_key: &assertion.authenticator, ml_dsa_signature: &assertion.client })
    }

    pub(super) fn identity(self) -> PublicKey {
        identity(&self.ed25519, self.ml_dsa_key)
    }

    pub(super) fn verify(self, message: &[u8; 32], signature: &Signature) -> bool {
        let covered = || ml_dsa_message(&self.identity(), message, signature);
        // No signature covers the padding, so any other value would give the operation a second digest.
        self.padding == [0; 32]
            && self.ed25519.verify(message, signature)
            && verify_ml_dsa(self.ml_dsa_key, &covered().0, self.ml_dsa_signature)
    }
}

/// A signing key with both halves. It never reveals its Ed25519 half, which would be a weaker key with another identity.
/// Its secrets are wiped when it is dropped.
pub struct PostQuantumKey {
    secret: Zeroizing<[u8; 32]>,
    ed25519: SecretKey,
    ml_dsa: PqdsaKeyPair,
    identity: PublicKey,
}

impl PostQuantumKey {
    pub fn generate(rng: &mut impl CryptoRngCore) -> Self {
        let mut secret = Zeroizing::new([0; 32]);
        rng.fill_bytes(&mut *secret);
        Self::from_secret(&secret)
    }

    pub fn from_secret(secret: &[u8; 32]) -> Self {
        let ed25519 = SecretKey::from_seed(&derive(ED25519_SEED, secret));
        let ml_dsa = PqdsaKeyPair::from_seed(&ML_DSA_65_SIGNING, &*derive(ML_DSA_SEED, secret));
        let ml_dsa = ml_dsa.expect("any 32 bytes are a seed");
        let identity = identity(&ed25519.public(), ml_dsa.public_key().as_ref());
        Self { secret: Zeroizing::new(*secret), ed25519, ml_dsa, identity }
    }

    /// For a key file or a claim code.
    pub fn secret(&self) -> &[u8; 32] {
        &self.secret
    }

    pub fn public(&self) -> PublicKey {
        self.identity
    }

    /// The Ed25519 public key, and then the ML-DSA one.
    pub fn public_halves(&self) -> Vec<u8> {
        [&self.ed25519.public().0, self.ml_dsa.public_key().as_ref()].concat()
    }

    /// Signing is hedged, so each call gives another result.
    pub fn sign(&self, message: &[u8; 32]) -> (Signature, HardwareKey) {
        self.sign_covering(message, |covered| self.sign_hedged(covered))
    }

    /// Only for seeded runs, because aws-lc-rs cannot sign deterministically. It uses a second library, and wipes nothing.
    pub fn sign_seeded(&self, message: &[u8; 32]) -> (Signature, HardwareKey) {
        self.sign_covering(message, |covered| sign_deterministically(&self.expanded(), covered))
    }

    fn sign_hedged(&self, covered: Digest) -> Vec<u8> {
        let mut signature = vec![0; ML_DSA_SIGNATURE_BYTES];
        self.ml_dsa.sign(&covered.0, &mut signature).expect("the buffer holds a signature");
        signature
    }

    fn expanded(&self) -> ExpandedSigningKey<MlDsa65> {
        ExpandedSigningKey::from_seed(&(*derive(ML_DSA_SEED, &self.secret)).into())
    }

    fn sign_covering(&self, message: &[u8; 32], ml_dsa: impl FnOnce(Digest) -> Vec<u8>) -> (Signature, HardwareKey) {
        let signature = self.ed25519.sign(message);
        let client = ml_dsa(ml_dsa_message(&self.identity, message, &signature));
        let mut key = Point([0; 64]);
        key.0[..32].copy_from_slice(&self.ed25519.public().0);
        let assertion = Assertion { authenticator: self.ml_dsa.public_key().as_ref().to_vec(), client };
        (signature, HardwareKey { key, assertion: Some(assertion) })
    }
}

fn sign_deterministically(key: &ExpandedSigningKey<MlDsa65>, covered: Digest) -> Vec<u8> {
    key.sign_deterministic(&covered.0, &[]).expect("the context is empty").encode().to_vec()
}

/// Like [`hash`](super::digest::hash), but it wipes the hasher, which holds the secret.
fn derive(domain: &str, secret: &[u8; 32]) -> Zeroizing<[u8; 32]> {
    let mut hasher = Zeroizing::new(blake3::Hasher::new_derive_key(domain));
    hasher.update(&32_u64.to_le_bytes()).update(secret);
    let mut seed = Zeroizing::new([0; 32]);
    Zeroizing::new(hasher.finalize_xof()).fill(&mut *seed);
    seed
}

impl PartialEq for PostQuantumKey {
    fn eq(&self, other: &Self) -> bool {
        self.identity == other.identity
    }
}

impl Eq for PostQuantumKey {}

impl fmt::Debug for PostQuantumKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "PostQuantumKey([redacted] of {})", self.identity)
    }
}

/// A key whose secret the program has: from a key file or a claim code.
#[derive(Debug)]
pub enum OwnerKey {
    Ed25519(SecretKey),
    PostQuantum(PostQuantumKey),
}

impl OwnerKey {
    pub fn generate(is_post_quantum: bool, rng: &mut impl CryptoRngCore) -> Self {
        if is_post_quantum {
            Self::PostQuantum(PostQuantumKey::generate(rng))
        } else {
            Self::Ed25519(SecretKey::generate(rng))
        }
    }

    pub fn public(&self) -> PublicKey {
        match self {
            Self::Ed25519(key) => key.public(),
            Self::PostQuantum(key) => key.public(),
        }
    }

    pub fn sign(&self, message: &[u8; 32]) -> (Signature, Option<HardwareKey>) {
        self.sign_by(PostQuantumKey::sign, message)
    }

    /// See [`PostQuantumKey::sign_seeded`].
    pub fn sign_seeded(&self, message: &[u8; 32]) -> (Signature, Option<HardwareKey>) {
        self.sign_by(PostQuantumKey::sign_seeded, message)
    }

    fn sign_by(
        &self,
        sign: fn(&PostQuantumKey, &[u8; 32]) -> (Signature, HardwareKey),
        message: &[u8; 32],
    ) -> (Signature, Option<HardwareKey>) {
        match self {
            Self::Ed25519(key) => (key.sign(message), None),
            Self::PostQuantum(key) => {
                let (signature, half) = sign(key, message);
                (signature, Some(half))
            }
        }
    }

    /// Only for invitations, which have no room for an ML-DSA signature.
    pub fn sign_with_ed25519(&self, message: &[u8; 32]) -> Signature {
        match self {
            Self::Ed25519(key) => key.sign(message),
            Self::PostQuantum(key) => key.ed25519.sign(message),
        }
    }
}
