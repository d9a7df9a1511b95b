//! Ed25519 signatures (RFC 8032) of owners and replicas, with a validity rule that must never change.
//!
//! Specification: `docs/auditors/cryptography.md#single-key-signatures`.

#[cfg(test)]
mod differential;
mod field;
#[cfg(test)]
mod known_answers;
mod multiples;
mod points;

use std::fmt;
use std::sync::{Arc, OnceLock};

use ed25519_dalek::Signer;
use rand_core::CryptoRngCore;
use serde::{Deserialize, Serialize};
use zeroize::Zeroizing;

use self::multiples::Multiples;
use super::digest;
use super::memory::Memory;
use super::post_quantum::member::{MemberKey, MemberSecret};

/// An Ed25519 public key: 32 bytes, checked only when something is verified under it. For an owner, it can also be the
/// identity of a hardware key or a [post-quantum](Self::is_post_quantum) key.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct PublicKey(pub [u8; 32]);

impl PublicKey {
    /// Parses the text form: `ed25519:` followed by the key in base64.
    pub fn parse(text: &str) -> Option<Self> {
        let base64 = text.strip_prefix("ed25519:")?;
        let key = Self(data_encoding::BASE64.decode(base64.as_bytes()).ok()?.try_into().ok()?);
        (key.is_usable() || key.is_post_quantum()).then_some(key)
    }

    /// Whether any signature can verify under this key: a point that is not of small order. Its y may be unreduced.
    pub fn is_usable(&self) -> bool {
        ed25519_dalek::VerifyingKey::from_bytes(&self.0).is_ok_and(|key| !key.is_weak())
    }

    #[must_use]
    pub fn verify(&self, message: &[u8], signature: &Signature) -> bool {
        let Ok(key) = ed25519_dalek::VerifyingKey::from_bytes(&self.0) else { return false };
        let signature = ed25519_dalek::Signature::from_bytes(&signature.to_bytes());
        key.verify_strict(message, &signature).is_ok()
    }
}

impl fmt::Display for PublicKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ed25519:{}", data_encoding::BASE64.encode(&self.0))
    }
}

impl fmt::Debug for PublicKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// A public key with precomputed tables for verifying many signatures. The tables take 165 KB and are built on first
/// use.
#[derive(Clone)]
pub struct FrequentKey {
    tables: Arc<Frequent>,
    member: Option<Arc<MemberKey>>,
    memory: Option<SignatureMemory>,
}

/// A simulator's record of the signatures created in this process, which need no verification ([`super::memory`]).
#[derive(Clone, Default)]
pub struct SignatureMemory(Memory<digest::Digest, ()>);

impl SignatureMemory {
    fn name(key: &PublicKey, message: &[u8], signature: &Signature) -> digest::Digest {
        digest::hash("torrens signature memory", &[&key.0, &signature.r, &signature.s, message])
    }
}

struct Frequent {
    key: PublicKey,
    /// The multiples of −A, or `None` if the key is not usable.
    negated: OnceLock<Option<Multiples>>,
}

impl FrequentKey {
    pub fn key(&self) -> PublicKey {
        self.tables.key
    }

    /// Gives the same result as [`PublicKey::verify`] for every input.
    #[must_use]
    pub fn verify(&self, message: &[u8], signature: &Signature) -> bool {
        let name = || SignatureMemory::name(&self.key(), message, signature);
        let is_made_here = |memory: &SignatureMemory| memory.0.get(&name()).is_some();
        if self.memory.as_ref().is_some_and(is_made_here) {
            return true;
        }
        self.verify_all(&[(message, *signature)]) == [true]
    }

    /// Verifies each signature, faster than separate calls of [`Self::verify`].
    #[must_use]
    pub fn verify_all(&self, signed: &[(&[u8], Signature)]) -> Vec<bool> {
        let Frequent { key, negated } = &*self.tables;
        match negated.get_or_init(|| Multiples::of_negated(key)) {
            Some(negated) => negated.verify_all(key, signed),
            None => vec![false; signed.len()],
        }
    }

    /// Unstable: for a block key whose member must also sign with `member`.
    #[doc(hidden)]
    #[must_use]
    pub fn countersigned_by(self, member: MemberKey) -> Self {
        Self { member: Some(Arc::new(member)), ..self }
    }

    /// Unstable: see [`Self::countersigned_by`].
    #[doc(hidden)]
    pub fn member_key(&self) -> Option<&MemberKey> {
        self.member.as_deref()
    }

    /// Skips verification of the signatures that [`SecretKey::remembering`] recorded in `memory`.
    #[must_use]
    pub fn remembering(self, memory: &SignatureMemory) -> Self {
        Self { memory: Some(memory.clone()), ..self }
    }
}

impl From<PublicKey> for FrequentKey {
    fn from(key: PublicKey) -> Self {
        Self { tables: Arc::new(Frequent { key, negated: OnceLock::new() }), member: None, memory: None }
    }
}

impl PartialEq for FrequentKey {
    fn eq(&self, other: &Self) -> bool {
        self.key() == other.key()
    }
}

impl Eq for FrequentKey {}

impl fmt::Debug for FrequentKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&self.tables.key, f)
    }
}

/// An Ed25519 signature: R and s, 32 bytes each.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Signature {
    r: [u8; 32],
    s: [u8; 32],
}

impl Signature {
    pub fn new(r: [u8; 32], s: [u8; 32]) -> Self {
        Self { r, s }
    }

    pub fn from_bytes(bytes: [u8; 64]) -> Self {
        let (r, s) = bytes.split_at(32);
        Self { r: r.try_into().expect("32 of 64"), s: s.try_into().expect("32 of 64") }
    }

    pub fn to_bytes(self) -> [u8; 64] {
        let mut bytes = [0; 64];
        bytes[..32].copy_from_slice(&self.r);
        bytes[32..].copy_from_slice(&self.s);
        bytes
    }
}

impl fmt::Debug for Signature {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}…", data_encoding::HEXLOWER.encode(&self.r[..4]))
    }
}

/// A signing key. Not `Clone`; wiped when dropped.
pub struct SecretKey {
    key: ed25519_dalek::SigningKey,
    member: Option<Arc<MemberSecret>>,
    memory: Option<SignatureMemory>,
}

/// PrivateKeyInfo up to the 32 bytes of the key: SEQUENCE (46 bytes), version 0, id-Ed25519, OCTET STRING in OCTET
/// STRING.
pub const PKCS8: &[u8] = &[0x30, 0x2e, 2, 1, 0, 0x30, 5, 6, 3, 0x2b, 0x65, 0x70, 4, 0x22, 4, 0x20];

impl SecretKey {
    pub fn generate(rng: &mut impl CryptoRngCore) -> Self {
        Self { key: ed25519_dalek::SigningKey::generate(rng), member: None, memory: None }
    }

    pub fn from_seed(seed: &[u8; 32]) -> Self {
        Self { key: ed25519_dalek::SigningKey::from_bytes(seed), member: None, memory: None }
    }

    /// The 32-byte seed (RFC 8032 §5.1.5), for writing the key to its owner's file.
    pub fn seed(&self) -> Zeroizing<[u8; 32]> {
        Zeroizing::new(self.key.to_bytes())
    }

    /// PrivateKeyInfo in DER (RFC 8410 §7, version 1).
    pub fn to_pkcs8(&self) -> Zeroizing<Vec<u8>> {
        let mut der = Zeroizing::new(Vec::with_capacity(48));
        der.extend_from_slice(PKCS8);
        der.extend_from_slice(self.seed().as_slice());
        der
    }

    pub fn public(&self) -> PublicKey {
        PublicKey(self.key.verifying_key().to_bytes())
    }

    pub fn sign(&self, message: &[u8]) -> Signature {
        let signature = Signature::from_bytes(self.key.sign(message).to_bytes());
        if let Some(memory) = &self.memory {
            memory.0.note(SignatureMemory::name(&self.public(), message, &signature), ());
        }
        signature
    }

    /// The X25519 shared secret (RFC 7748 §6.1) of both keys, mapped to the Montgomery curve. Returns `None` if `other`
    /// is not usable, because a small-order key would make the result public.
    pub fn shared_with(&self, other: &PublicKey) -> Option<Zeroizing<[u8; 32]>> {
        let other = ed25519_dalek::VerifyingKey::from_bytes(&other.0).ok().filter(|key| !key.is_weak())?;
        let scalar = Zeroizing::new(self.key.to_scalar_bytes());
        Some(Zeroizing::new(other.to_montgomery().mul_clamped(*scalar).to_bytes()))
    }

    /// Unstable: for a block key. In a post-quantum epoch, `member` countersigns its blocks.
    #[doc(hidden)]
    #[must_use]
    pub fn countersigned_by(self, member: Arc<MemberSecret>) -> Self {
        Self { member: Some(member), ..self }
    }

    /// Unstable: see [`Self::countersigned_by`].
    #[doc(hidden)]
    pub fn member_secret(&self) -> Option<&Arc<MemberSecret>> {
        self.member.as_ref()
    }

    /// Records this key's signatures in `memory`, so that verifiers with the same memory can skip them.
    #[must_use]
    pub fn remembering(self, memory: &SignatureMemory) -> Self {
        Self { memory: Some(memory.clone()), ..self }
    }
}

impl fmt::Debug for SecretKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "SecretKey([redacted] of {})", self.public())
    }
}

#[cfg(test)]
mod tests {
    use curve25519_dalek::Scalar;
    use curve25519_dalek::edwards::{CompressedEdwardsY, EdwardsPoint};
    use sha2::{Digest, Sha512};

    use super::*;

    #[test]
    fn a_signature_verifies_under_its_key_and_message_only() {
        let key = SecretKey::from_seed(&[7; 32]);
        let signature = key.sign(b"title");
        assert!(key.public().verify(b"title", &signature));
        assert!(!key.public().verify(b"other", &signature));
        assert!(!SecretKey::from_seed(&[8; 32]).public().verify(b"title", &signature));
    }

    #[test]
    fn key_agreement_gives_each_pair_its_own_secret() {
        let [alice, bob, eve] = [1, 2, 3].map(|seed| SecretKey::from_seed(&[seed; 32]));
        let secret = alice.shared_with(&bob.public()).unwrap();
        assert_eq!(Some(&secret), bob.shared_with(&alice.public()).as_ref());
        assert_ne!(Some(&secret), eve.shared_with(&alice.public()).as_ref());
        assert_ne!(Some(&secret), eve.shared_with(&bob.public()).as_ref());
        assert_eq!(alice.shared_with(&PublicKey([2; 32])), None);
        for small in curve25519_dalek::constants::EIGHT_TORSION {
            assert_eq!(alice.shared_with(&PublicKey(small.compress().to_bytes())), None, "everybody would know it");
        }
    }

    #[test]
    fn only_what_was_signed_here_is_remembered() {
        let memory = SignatureMemory::default();
        let (secret, other) = (SecretKey::from_seed(&[7; 32]), SecretKey::from_seed(&[8; 32]));
        let remembering = FrequentKey::from(secret.public()).remembering(&memory);
        let plain = secret.sign(b"title");
        assert!(remembering.verify(b"title", &plain) && !remembering.verify(b"other", &plain));
        let signature = secret.remembering(&memory).sign(b"title");
        let (forged, of_another) = (Signature { s: [1; 32], ..signature }, other.remembering(&memory).sign(b"title"));
        assert!(signature == plain && remembering.verify(b"title", &signature));
        assert!(!remembering.verify(b"other", &signature));
        assert!(!remembering.verify(b"title", &forged) && !remembering.verify(b"title", &of_another));
    }

    #[test]
    fn a_key_of_small_order_is_refused() {
        let mut identity = [0; 32];
        identity[0] = 1;
        assert!(!PublicKey(identity).is_usable());
    }

    /// Keys and signatures on which implementations of RFC 8032 disagree: small-order and mixed-order points,
    /// non-canonical encodings, unreduced scalars, and bytes that are not a point.
    fn crafted() -> (Vec<PublicKey>, Vec<Signature>) {
        let torsion = curve25519_dalek::constants::EIGHT_TORSION;
        let honest = SecretKey::from_seed(&[7; 32]);
        let point = CompressedEdwardsY(honest.public().0).decompress().unwrap();
        let mut keys: Vec<[u8; 32]> = torsion.iter().map(|small| small.compress().to_bytes()).collect();
        keys.extend(torsion[1..].iter().map(|small| (point + small).compress().to_bytes()));
        // y = 1 and y = 0 plus the prime, and y = 1 with the sign of a zero x.
        keys.extend([0xee, 0xed].map(|low| {
            let mut bytes = [0xff; 32];
            (bytes[0], bytes[31]) = (low, 0x7f);
            bytes
        }));
        let mut signed_zero = [0; 32];
        (signed_zero[0], signed_zero[31]) = (1, 0x80);
        keys.extend([signed_zero, [2; 32], [0xff; 32]]);
        let good = honest.sign(b"title");
        let mut signatures = vec![good];
        for r in &keys {
            signatures.push(Signature { r: *r, s: good.s });
            signatures.push(Signature { r: *r, s: [0; 32] });
        }
        // s plus the order of the group.
        let order_less_one = (-Scalar::ONE).to_bytes();
        let (mut unreduced, mut carry) = (good.s, 1);
        for (byte, summand) in unreduced.iter_mut().zip(order_less_one) {
            let sum = u16::from(*byte) + u16::from(summand) + carry;
            (*byte, carry) = (sum as u8, sum >> 8);
        }
        signatures.push(Signature { r: good.r, s: unreduced });
        (keys.into_iter().map(PublicKey).chain([honest.public()]).collect(), signatures)
    }

    #[test]
    fn a_frequent_key_verifies_what_the_key_itself_does_and_nothing_else() {
        let (keys, signatures) = crafted();
        let mut valid = 0;
        for key in keys {
            let frequent = FrequentKey::from(key);
            for message in [b"title".as_slice(), b"other"] {
                let expected: Vec<bool> = signatures.iter().map(|signature| key.verify(message, signature)).collect();
                let one_by_one = signatures.iter().map(|signature| frequent.verify(message, signature));
                assert_eq!(one_by_one.collect::<Vec<_>>(), expected, "{key:?}");
                let signed: Vec<_> = signatures.iter().map(|signature| (message, *signature)).collect();
                assert_eq!(frequent.verify_all(&signed), expected, "{key:?}");
                valid += expected.into_iter().filter(|is_valid| *is_valid).count();
            }
        }
        assert_eq!(valid, 1);
    }

    /// If the key has a small-order component, the equation holds only for challenges that are multiples of its order.
    #[test]
    fn a_frequent_key_agrees_on_signatures_by_keys_with_a_part_of_small_order() {
        let mut accepted = [0, 0];
        for (seed, small) in (0u8..).zip(curve25519_dalek::constants::EIGHT_TORSION) {
            let a = Scalar::from_bytes_mod_order([seed + 1; 32]);
            let key = PublicKey((EdwardsPoint::mul_base(&a) + small).compress().to_bytes());
            let frequent = FrequentKey::from(key);
            for number in 0..64u64 {
                let nonce = Scalar::from(number);
                let r = EdwardsPoint::mul_base(&nonce).compress().to_bytes();
                let challenge = Sha512::new().chain_update(r).chain_update(key.0).chain_update(b"title");
                let k = Scalar::from_bytes_mod_order_wide(&challenge.finalize().into());
                let signature = Signature { r, s: (nonce + k * a).to_bytes() };
                let expected = key.verify(b"title", &signature);
                assert_eq!(frequent.verify(b"title", &signature), expected);
                accepted[usize::from(expected)] += 1;
            }
        }
        assert!(accepted[0] > 64 && accepted[1] > 64, "{accepted:?}");
    }

    #[test]
    fn text_form_parses_back() {
        let key = SecretKey::from_seed(&[7; 32]).public();
        assert_eq!(PublicKey::parse(&key.to_string()), Some(key));
        assert_eq!(PublicKey::parse("ed25519:AAAA"), None);
    }

    #[test]
    fn a_secret_key_shows_nothing_in_debug() {
        assert!(format!("{:?}", SecretKey::from_seed(&[7; 32])).contains("[redacted]"));
    }
}
