//! DER building blocks shared by certificates, CRLs and time-stamps.

use sha2::{Digest as _, Sha256};
use x509_cert::der::asn1::{AnyRef, Ia5String, OctetString};
use x509_cert::der::{Decode, Encode, Tag, TagNumber};
use x509_cert::ext::Extension;
use x509_cert::spki::SubjectPublicKeyInfoRef;

/// Bytes of a key identifier (RFC 7093 §2).
pub const KEY_IDENTIFIER_LENGTH: usize = 20;

/// The key identifier of RFC 7093 §2 method 1: the leftmost 160 bits of SHA-256 over the subjectPublicKey bits.
pub(super) fn key_identifier(public_key: &[u8]) -> [u8; KEY_IDENTIFIER_LENGTH] {
    let key = SubjectPublicKeyInfoRef::from_der(public_key).expect("the key was checked");
    let digest = Sha256::digest(key.subject_public_key.raw_bytes());
    digest[..KEY_IDENTIFIER_LENGTH].try_into().expect("20 of 32")
}

/// The identifiers that an issuing CA may have: [`key_identifier`], or the SHA-1 of RFC 5280 §4.2.1.2, on which some
/// outside CAs insist. Empty if the key is malformed.
pub(super) fn key_identifiers(public_key: &[u8]) -> Vec<[u8; KEY_IDENTIFIER_LENGTH]> {
    let Ok(key) = SubjectPublicKeyInfoRef::from_der(public_key) else { return Vec::new() };
    let sha1 = ring::digest::digest(&ring::digest::SHA1_FOR_LEGACY_USE_ONLY, key.subject_public_key.raw_bytes());
    vec![key_identifier(public_key), sha1.as_ref().try_into().expect("SHA-1 has 20 bytes")]
}

pub(super) fn extension<T: Encode + x509_cert::der::oid::AssociatedOid>(critical: bool, value: &T) -> Extension {
    Extension { extn_id: T::OID, critical, extn_value: octets(&der(value)) }
}

pub(super) fn octets(bytes: &[u8]) -> OctetString {
    OctetString::new(bytes).expect("below the length limit of DER")
}

pub(super) fn ia5(text: &str) -> Ia5String {
    Ia5String::new(text).expect("hostnames and addresses are ASCII")
}

/// DER of a value that fits in memory: encoding it fails for over-long values only, and all of ours are bounded.
pub(super) fn der(value: &impl Encode) -> Vec<u8> {
    value.to_der().expect("bounded values have an encoding")
}

pub(super) fn sequence(parts: &[Vec<u8>]) -> Vec<u8> {
    tagged(Tag::Sequence, &parts.concat())
}

pub(super) fn explicit(number: u32, inner: &[u8]) -> Vec<u8> {
    tagged(Tag::ContextSpecific { constructed: true, number: TagNumber(number) }, inner)
}

pub(super) fn tagged(tag: Tag, body: &[u8]) -> Vec<u8> {
    der(&AnyRef::new(tag, body).expect("below the length limit of DER"))
}
