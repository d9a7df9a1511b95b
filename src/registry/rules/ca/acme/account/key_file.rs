//! An account as its client's key file has it: what an owner need not ask a replica for.
//!
//! JSON Web Keys (RFC 7517), and PEM (RFC 7468) of PKCS#8 (RFC 5958), PKCS#1 (RFC 8017 §A.1.2), SEC 1 (RFC 5915) or
//! SubjectPublicKeyInfo (RFC 5280 §4.1.2.7). Only the public parts are read; where a file of an Ed25519 key has the
//! secret alone (RFC 8410 §7), the public key is computed.
//!
//! Deviations: no encrypted files, and no SEC 1 without the public key, which RFC 5915 §3 wants there.

use pkcs8::PrivateKeyInfoRef;
use x509_cert::der::asn1::{AnyRef, BitStringRef, OctetStringRef, UintRef};
use x509_cert::der::{Decode, Tag, TagNumber, Tagged};
use x509_cert::spki::SubjectPublicKeyInfoRef;

use super::{Account, Kind, RSA_EXPONENT};
use crate::ca::public_key::{EC_PUBLIC_KEY, ED25519, RSA_ENCRYPTION, check_public_key, curve_public_key_info};
use torrens_core::crypto::ed25519::SecretKey;
use torrens_core::text::{pem, without_whitespace};

/// The public key that is in these bytes, DER.
type Reading = fn(&[u8]) -> Option<(Kind, Vec<u8>)>;

/// Labels of PEM, and what stands below them.
const FORMATS: [(&str, Reading); 4] = [
    ("PUBLIC KEY", public_key_info),
    ("PRIVATE KEY", pkcs8),
    ("RSA PRIVATE KEY", |der| rsa(elements(der)?.get(1..3)?)),
    ("EC PRIVATE KEY", sec1),
];

impl Account {
    /// The account whose key is in this file; none if it has no such key, or has it in another way.
    pub fn of_key_file(text: &str) -> Option<Self> {
        if let Ok(jwk) = serde_json::from_str(&without_whitespace(text)) {
            return Self::of_jwk(&jwk);
        }
        let read = |(label, read): &(&str, Reading)| read(&pem::decode(text, &[label]).ok()?);
        let (kind, key) = FORMATS.iter().find_map(read)?;
        Some(Self { kind, key }).filter(Self::is_valid)
    }

    /// The account whose key is this DER SubjectPublicKeyInfo.
    #[doc(hidden)]
    pub fn of_public_key_info(der: &[u8]) -> Option<Self> {
        public_key_info(der).map(|(kind, key)| Self { kind, key }).filter(Self::is_valid)
    }
}

/// What is in a SEQUENCE.
pub(super) fn elements(der: &[u8]) -> Option<Vec<AnyRef<'_>>> {
    Vec::from_der(der).ok()
}

fn public_key_info(der: &[u8]) -> Option<(Kind, Vec<u8>)> {
    let info = SubjectPublicKeyInfoRef::from_der(der).ok()?;
    let key = info.subject_public_key.as_bytes()?;
    match info.algorithm.oid {
        RSA_ENCRYPTION => rsa(&elements(key)?),
        EC_PUBLIC_KEY => on_curve(key),
        ED25519 => Some((Kind::Ed25519, key.to_vec())),
        _ => None,
    }
}

fn pkcs8(der: &[u8]) -> Option<(Kind, Vec<u8>)> {
    let info = PrivateKeyInfoRef::from_der(der).ok()?;
    let key = info.private_key.as_bytes();
    match info.algorithm.oid {
        RSA_ENCRYPTION => rsa(elements(key)?.get(1..3)?),
        EC_PUBLIC_KEY => sec1(key),
        ED25519 => {
            let seed = <&OctetStringRef>::from_der(key).ok()?.as_bytes().try_into().ok()?;
            Some((Kind::Ed25519, SecretKey::from_seed(seed).public().0.to_vec()))
        }
        _ => None,
    }
}

fn sec1(der: &[u8]) -> Option<(Kind, Vec<u8>)> {
    on_curve(BitStringRef::from_der(sec1_field(der, 1)?).ok()?.as_bytes()?)
}

/// An optional field of an ECPrivateKey: 0 for the parameters, and 1 for the public key.
pub(super) fn sec1_field(der: &[u8], number: u8) -> Option<&[u8]> {
    let tag = Tag::ContextSpecific { constructed: true, number: TagNumber(number.into()) };
    Some(elements(der)?.into_iter().find(|element| element.tag() == tag)?.value())
}

/// Modulus and exponent.
fn rsa(integers: &[AnyRef<'_>]) -> Option<(Kind, Vec<u8>)> {
    let [modulus, exponent] = integers else { return None };
    let [modulus, exponent] = [modulus.decode_as::<UintRef<'_>>().ok()?, exponent.decode_as().ok()?];
    (exponent.as_bytes() == RSA_EXPONENT).then(|| (Kind::Rsa, modulus.as_bytes().to_vec()))
}

/// An uncompressed point (SEC 1 §2.3.3). Which curve it is on, it shows itself.
fn on_curve(point: &[u8]) -> Option<(Kind, Vec<u8>)> {
    let coordinates = point.strip_prefix(&[4])?;
    check_public_key(&curve_public_key_info(coordinates)?).ok()?;
    Some((if coordinates.len() == 64 { Kind::P256 } else { Kind::P384 }, coordinates.to_vec()))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Made by OpenSSL, and by certbot's library, which gave the thumbprints too. Nobody uses these keys.
    macro_rules! file {
        ($name:literal) => {
            include_str!(concat!("testdata/", $name))
        };
    }

    fn thumbprint(file: &str) -> Option<String> {
        Account::of_key_file(file).map(|account| account.thumbprint())
    }

    #[test]
    fn every_file_format_of_a_key_gives_the_same_account() {
        for (expected, files) in [
            (
                "GAAHSLRTAKPQ3uz5sBIjpV0oq35NQwSV5gG009cPS_M",
                &[file!("rsa-certbot.json"), file!("rsa-pkcs1.pem"), file!("rsa-pkcs8.pem"), file!("rsa-public.pem")][..],
            ),
            (
                "0Kd8DYDy8UII-k57KWaOzUewwXFpGf1e7eYS4iH37QU",
                &[file!("p256-sec1.pem"), file!("p256-pkcs8.pem"), file!("p256-public.pem")],
            ),
            ("SjYggLUi83kKsrI-9_MXkfo8LCE8eFVhZkljQrAj4Qk", &[file!("p384-sec1.pem")]),
            ("QnQwsnKMKnh_Hs2kTrEsA4Aymk2vkB92qenhxjw6_K8", &[file!("ed25519-pkcs8.pem"), file!("ed25519-public.pem")]),
        ] {
            for file in files {
                assert_eq!(thumbprint(file).as_deref(), Some(expected), "{file}");
            }
        }
    }

    #[test]
    fn a_file_without_a_supported_account_key_is_rejected() {
        let sound = file!("p256-public.pem");
        for file in [
            "",
            "{}",
            r#"{"kty":"oct","k":"AAAA"}"#,
            &sound[..100],
            // A point beside the curve; bytes that are of another kind.
            &sound.replace("hJps", "hJpt"),
            &sound.replace("PUBLIC", "PRIVATE"),
            &sound.replace("PUBLIC", "ENCRYPTED PRIVATE"),
            &file!("rsa-pkcs1.pem").replace("KEY-----\nMII", "KEY-----\nProc-Type: 4,ENCRYPTED\n\nMII"),
            &file!("rsa-pkcs1.pem").replace("RSA", "EC"),
        ] {
            assert_eq!(thumbprint(file), None, "{file}");
        }
    }
}
