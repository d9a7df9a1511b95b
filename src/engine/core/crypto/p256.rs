//! Signatures by hardware keys: ECDSA over P-256 with SHA-256 (FIPS 186-5 §6). Security keys, smart cards, TPMs and
//! passkeys support it, while few support Ed25519.
//!
//! Specification: `docs/auditors/cryptography.md#single-key-signatures`.

#[cfg(test)]
mod known_answers;
#[doc(hidden)]
pub mod short;

use data_encoding::BASE64URL_NOPAD;
use ring::signature::{ECDSA_P256_SHA256_FIXED, UnparsedPublicKey};
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

use super::digest::hash;
use super::ed25519::{PublicKey, Signature};
use super::post_quantum::PostQuantumHalf;
use crate::codec;
use crate::limits::{MAX_AUTHENTICATOR_DATA, MAX_CLIENT_DATA};

/// A public key: x and y, 32 bytes each, big-endian. Checked only when something is verified under it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Point(pub [u8; 64]);

/// A hardware key, with the assertion that it signed if it did not sign the message directly. It also carries the public
/// keys and the second signature of a [post-quantum](PublicKey::is_post_quantum) signer.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct HardwareKey {
    pub key: Point,
    pub assertion: Option<Assertion>,
}

/// What an authenticator signed.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Assertion {
    /// The authenticator data: the hash of the relying party id, the flags, the counter and any extensions.
    #[serde(with = "codec::bytes")]
    pub authenticator: Vec<u8>,
    /// A browser's `clientDataJSON`, or the message.
    #[serde(with = "codec::bytes")]
    pub client: Vec<u8>,
}

const IDENTITY: &str = "torrens v1 identity of a P-256 key";
/// The offset of the flags in the authenticator data, after the hash of the relying party id.
const FLAGS_AT: usize = 32;
const USER_PRESENT: u8 = 1;
const CLIENT_DATA: &[u8] = br#"{"type":"webauthn.get","challenge":""#;

/// Order of the curve's group (FIPS 186-5, SP 800-186 §3.2.1.3), big-endian.
const ORDER: [u8; 32] = [
    0xff, 0xff, 0xff, 0xff, 0, 0, 0, 0, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xbc, 0xe6, 0xfa, 0xad, 0xa7,
    0x17, 0x9e, 0x84, 0xf3, 0xb9, 0xca, 0xc2, 0xfc, 0x63, 0x25, 0x51,
];

impl Point {
    /// Parses an uncompressed point (SEC 1 §2.3.3).
    pub fn from_sec1(bytes: &[u8]) -> Option<Self> {
        let [4, point @ ..] = bytes else { return None };
        point.try_into().ok().map(Self)
    }

    /// The 32-byte identifier of this key.
    pub fn identity(&self) -> PublicKey {
        let candidate = |count: u64| PublicKey(hash(IDENTITY, &[&self.0, &count.to_be_bytes()]).0);
        // About half of all hashes are points.
        (0..).map(candidate).find(PublicKey::is_usable).expect("half of all are")
    }

    #[must_use]
    fn verify(&self, message: &[u8], signature: &Signature) -> bool {
        let signature = signature.to_bytes();
        let sec1 = [&[4], &self.0[..]].concat();
        is_low(&signature[32..])
            && UnparsedPublicKey::new(&ECDSA_P256_SHA256_FIXED, sec1).verify(message, &signature).is_ok()
    }
}

impl HardwareKey {
    /// The signer to which it belongs.
    pub fn identity(&self) -> PublicKey {
        PostQuantumHalf::of(self).map_or_else(|| self.key.identity(), PostQuantumHalf::identity)
    }

    /// Whether `signature` is this key's signature on `message`, directly or through the assertion.
    #[must_use]
    pub fn verify(&self, message: &[u8; 32], signature: &Signature) -> bool {
        if let Some(half) = PostQuantumHalf::of(self) {
            return half.verify(message, signature);
        }
        let Some(Assertion { authenticator, client }) = &self.assertion else {
            return self.key.verify(message, signature);
        };
        let is_short = authenticator.len() <= MAX_AUTHENTICATOR_DATA && client.len() <= MAX_CLIENT_DATA;
        let is_present = authenticator.get(FLAGS_AT).is_some_and(|flags| flags & USER_PRESENT != 0);
        let signed = || [authenticator, &Sha256::digest(client)[..]].concat();
        is_short && is_present && refers_to(client, message) && self.key.verify(&signed(), signature)
    }
}

/// Whether the client data refers to `message`.
fn refers_to(client: &[u8], message: &[u8; 32]) -> bool {
    let challenge = || BASE64URL_NOPAD.encode(message) + "\"";
    client == message || client.strip_prefix(CLIENT_DATA).is_some_and(|rest| rest.starts_with(challenge().as_bytes()))
}

/// Whether s is at most half of the group's order.
fn is_low(s: &[u8]) -> bool {
    s <= &negated(s)[..]
}

/// n − s, modulo 2²⁵⁶.
fn negated(s: &[u8]) -> [u8; 32] {
    let (mut difference, mut borrow) = ([0; 32], 0);
    for at in (0..32).rev() {
        let digit = i16::from(ORDER[at]) - i16::from(s[at]) - borrow;
        (difference[at], borrow) = (digit.rem_euclid(256) as u8, i16::from(digit < 0));
    }
    difference
}

/// Converts a signature from hardware to the accepted form, with the lower s.
pub fn normalized(signature: [u8; 64]) -> Signature {
    let mut normalized = signature;
    if !is_low(&signature[32..]) {
        normalized[32..].copy_from_slice(&negated(&signature[32..]));
    }
    Signature::from_bytes(normalized)
}

impl std::fmt::Debug for Point {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}…", data_encoding::HEXLOWER.encode(&self.0[..4]))
    }
}

impl Serialize for Point {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let (x, y): (&[u8; 32], &[u8; 32]) = halves(&self.0);
        (x, y).serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Point {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let (x, y) = <([u8; 32], [u8; 32])>::deserialize(deserializer)?;
        Ok(Self(Signature::new(x, y).to_bytes()))
    }
}

fn halves(bytes: &[u8; 64]) -> (&[u8; 32], &[u8; 32]) {
    let (x, y) = bytes.split_at(32);
    (x.try_into().expect("32 of 64"), y.try_into().expect("32 of 64"))
}

#[cfg(any(test, debug_assertions))]
#[cfg_attr(not(test), allow(dead_code, unused_imports))]
#[doc(hidden)]
pub mod tests {
    use ring::rand::SystemRandom;
    use ring::signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, KeyPair};

    use super::*;

    /// A software stand-in for a hardware token.
    pub struct Token(EcdsaKeyPair);

    impl Default for Token {
        fn default() -> Self {
            Self::new()
        }
    }

    impl Token {
        pub fn new() -> Self {
            let (kind, rng) = (&ECDSA_P256_SHA256_FIXED_SIGNING, SystemRandom::new());
            let pkcs8 = EcdsaKeyPair::generate_pkcs8(kind, &rng).unwrap();
            Self(EcdsaKeyPair::from_pkcs8(kind, pkcs8.as_ref(), &rng).unwrap())
        }

        pub fn key(&self) -> Point {
            Point::from_sec1(self.0.public_key().as_ref()).unwrap()
        }

        fn sign_raw(&self, message: &[u8]) -> [u8; 64] {
            self.0.sign(&SystemRandom::new(), message).unwrap().as_ref().try_into().unwrap()
        }

        pub fn sign(&self, message: &[u8]) -> Signature {
            normalized(self.sign_raw(message))
        }

        /// Signs a WebAuthn assertion, as a browser would request it.
        pub fn assert(&self, message: &[u8; 32]) -> (HardwareKey, Signature) {
            let client = format!(
                r#"{{"type":"webauthn.get","challenge":"{}","origin":"http://localhost:1"}}"#,
                BASE64URL_NOPAD.encode(message)
            );
            let authenticator = [&Sha256::digest("localhost")[..], &[USER_PRESENT, 0, 0, 0, 7]].concat();
            self.asserting(authenticator, client.into_bytes())
        }

        fn asserting(&self, authenticator: Vec<u8>, client: Vec<u8>) -> (HardwareKey, Signature) {
            let signature = self.sign(&[&authenticator, &Sha256::digest(&client)[..]].concat());
            (HardwareKey { key: self.key(), assertion: Some(Assertion { authenticator, client }) }, signature)
        }
    }

    const MESSAGE: [u8; 32] = [5; 32];

    #[test]
    fn a_signature_is_valid_only_for_its_key_and_message() {
        let (token, other) = (Token::new(), Token::new());
        let signature = token.sign(&MESSAGE);
        let by = |key: Point| HardwareKey { key, assertion: None };
        assert!(by(token.key()).verify(&MESSAGE, &signature));
        assert!(!by(token.key()).verify(&[6; 32], &signature));
        assert!(!by(other.key()).verify(&MESSAGE, &signature));
        assert!(!by(Point([1; 64])).verify(&MESSAGE, &signature), "no point of the curve");
    }

    #[test]
    fn only_the_low_s_signature_is_accepted() {
        let token = Token::new();
        let key = HardwareKey { key: token.key(), assertion: None };
        for _ in 0..16 {
            let low = token.sign(&MESSAGE).to_bytes();
            let high: [u8; 64] = [&low[..32], &negated(&low[32..])].concat().try_into().unwrap();
            assert!(key.verify(&MESSAGE, &Signature::from_bytes(low)));
            assert!(!key.verify(&MESSAGE, &Signature::from_bytes(high)));
            assert_eq!(normalized(high).to_bytes(), low);
        }
        assert_eq!(negated(&ORDER), [0; 32]);
    }

    #[test]
    fn an_authenticator_signs_for_one_message_and_with_its_user_present() {
        let token = Token::new();
        let (key, signature) = token.assert(&MESSAGE);
        assert!(key.verify(&MESSAGE, &signature));
        assert!(!key.verify(&[6; 32], &signature));
        let absent = [&[7; 32][..], &[0, 0, 0, 0, 1]].concat();
        let present = [&[7; 32][..], &[USER_PRESENT, 0, 0, 0, 1]].concat();
        let signs = |authenticator: &[u8], client: &[u8]| {
            let (key, signature) = token.asserting(authenticator.to_vec(), client.to_vec());
            key.verify(&MESSAGE, &signature)
        };
        assert!(signs(&present, &MESSAGE), "as a security key does for OpenSSH");
        assert!(!signs(&absent, &MESSAGE));
        assert!(!signs(&[1; 8], &MESSAGE));
        let created =
            br#"{"type":"webauthn.create","challenge":"BQUFBQUFBQUFBQUFBQUFBQUFBQUFBQUFBQUFBQUFBQU","origin":""}"#;
        assert!(!signs(&present, created), "to make a passkey is not to use it");
        assert!(!signs(&present, &[&MESSAGE[..], b"x"].concat()));
    }

    #[test]
    fn the_identity_of_a_key_is_a_frozen_ed25519_point() {
        let point = Point(std::array::from_fn(|at| at as u8));
        let identity = point.identity();
        assert!(identity.is_usable());
        assert_eq!(identity.to_string(), "ed25519:UN5OhxdX+34fKy/x43+MYK74CT3RA6VcxdH21Xb+m0Q=", "frozen");
    }
}
