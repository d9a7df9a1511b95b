//! Describes unsupported keys, for certificates and for ACME accounts.

use x509_cert::der::asn1::{AnyRef, ObjectIdentifier, UintRef};
use x509_cert::der::{Decode, Tag, Tagged};
use x509_cert::spki::SubjectPublicKeyInfoRef;

use crate::ca::public_key::{BadKey, EC_PUBLIC_KEY, ED25519, RSA_ENCRYPTION, SECP256R1, SECP384R1};
use crate::limits::{MAX_RSA_BITS, MIN_RSA_BITS};

pub const REMEDY: &str = "generate a P-256, P-384 or RSA key";
pub(super) const RSA_PSS: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.113549.1.1.10");

/// The usual name of an unsupported key type, curve or signature algorithm, or else its OID.
pub(super) fn name_of(oid: ObjectIdentifier) -> String {
    let dotted = oid.to_string();
    String::from(match dotted.as_str() {
        "1.2.840.10040.4.1" => "DSA",
        "1.3.101.110" => "X25519",
        "1.3.101.111" => "X448",
        "1.3.101.113" => "Ed448",
        "2.16.840.1.101.3.4.3.17" | "2.16.840.1.101.3.4.3.18" | "2.16.840.1.101.3.4.3.19" => "ML-DSA",
        "1.2.840.10045.3.1.1" => "P-192",
        "1.3.132.0.33" => "P-224",
        "1.3.132.0.35" => "P-521",
        "1.3.132.0.10" => "secp256k1",
        "1.3.36.3.3.2.8.1.1.7" => "brainpoolP256r1",
        "1.3.36.3.3.2.8.1.1.11" => "brainpoolP384r1",
        "1.3.36.3.3.2.8.1.1.13" => "brainpoolP512r1",
        "1.2.156.10197.1.301" => "SM2",
        "1.2.840.113549.1.1.4" => "MD5",
        "1.2.840.113549.1.1.5" | "1.2.840.10045.4.1" | "1.3.14.3.2.29" => "SHA-1",
        "1.2.840.113549.1.1.14" | "1.2.840.10045.4.3.1" => "SHA-224",
        _ if (9..=16).any(|arc| dotted == format!("2.16.840.1.101.3.4.3.{arc}")) => "SHA-3",
        other => other,
    })
}

/// What is unsupported in a SubjectPublicKeyInfo.
pub fn public_key(der: &[u8]) -> Option<String> {
    let info = SubjectPublicKeyInfoRef::from_der(der).ok()?;
    let key = info.subject_public_key.as_bytes()?;
    algorithm(info.algorithm.oid, info.algorithm.parameters).or_else(|| match info.algorithm.oid {
        RSA_ENCRYPTION => rsa_integers(&Vec::<AnyRef<'_>>::from_der(key).ok()?),
        EC_PUBLIC_KEY => point(key),
        _ => None,
    })
}

/// What is unsupported in a key's AlgorithmIdentifier.
pub fn algorithm(oid: ObjectIdentifier, parameters: Option<AnyRef<'_>>) -> Option<String> {
    match oid {
        ED25519 => None,
        RSA_ENCRYPTION => (parameters != Some(AnyRef::NULL))
            .then(|| "the RSA key lacks the NULL parameters of RFC 4055 §1.2: export it again with OpenSSL".into()),
        RSA_PSS => Some("the key is restricted to RSA-PSS: generate a plain RSA key, or a P-256 key".into()),
        EC_PUBLIC_KEY if parameters?.tag() == Tag::Sequence => Some(
            "the key has explicit curve parameters: convert it with `openssl ec -in KEY -param_enc named_curve -out NEW`"
                .into(),
        ),
        EC_PUBLIC_KEY => match parameters?.decode_as::<ObjectIdentifier>().ok()? {
            SECP256R1 | SECP384R1 => None,
            curve => Some(format!("the curve {} is not supported: {REMEDY}", name_of(curve))),
        },
        other => Some(format!("the key type {} is not supported: {REMEDY}", name_of(other))),
    }
}

/// What is unsupported in the encoding of a point (SEC 1 §2.3.3).
pub fn point(point: &[u8]) -> Option<String> {
    let form = match point.first()? {
        2 | 3 => "compressed",
        6 | 7 => "hybrid",
        _ => return None,
    };
    Some(format!("the key is a {form} point: convert it with `openssl ec -in KEY -conv_form uncompressed -out NEW`"))
}

/// Like [`rsa`], for two DER integers.
pub fn rsa_integers(integers: &[AnyRef<'_>]) -> Option<String> {
    let [modulus, exponent] = integers else { return None };
    rsa(modulus.decode_as::<UintRef<'_>>().ok()?.as_bytes(), exponent.decode_as::<UintRef<'_>>().ok()?.as_bytes())
}

/// What is unsupported in an RSA key. Both integers are big-endian, without leading zeros.
pub fn rsa(modulus: &[u8], exponent: &[u8]) -> Option<String> {
    let bits = u32::try_from(modulus.len() * 8).ok()?.checked_sub(modulus.first()?.leading_zeros())?;
    if !(MIN_RSA_BITS..=MAX_RSA_BITS).contains(&bits) || !bits.is_multiple_of(8) {
        return Some(BadKey::RsaSize(bits).to_string());
    }
    (exponent != [1, 0, 1]).then(|| BadKey::RsaExponent.to_string())
}
