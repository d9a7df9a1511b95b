//! Verifies an outside CA's signature, with the algorithms that common clients support.

use p256::ecdsa::signature::hazmat::PrehashVerifier;
use ring::signature::{
    ECDSA_P256_SHA256_ASN1, ECDSA_P256_SHA384_ASN1, ECDSA_P384_SHA256_ASN1, ECDSA_P384_SHA384_ASN1, ED25519,
    RSA_PKCS1_2048_8192_SHA256, RSA_PKCS1_2048_8192_SHA384, RSA_PKCS1_2048_8192_SHA512, RSA_PSS_2048_8192_SHA256,
    RSA_PSS_2048_8192_SHA384, RSA_PSS_2048_8192_SHA512, UnparsedPublicKey, VerificationAlgorithm,
};
use sha2::{Digest as _, Sha512};
use x509_cert::der::asn1::ObjectIdentifier;
use x509_cert::der::{Decode, Tag, Tagged};
use x509_cert::spki::{AlgorithmIdentifierOwned, SubjectPublicKeyInfoOwned};

use super::oid_text;
use crate::ca::authority::rsa_key_bytes;
use crate::ca::encoding::{der, explicit, sequence};

const RSA: &str = "1.2.840.113549.1.1.1";
const EC: &str = "1.2.840.10045.2.1";
const PSS: &str = "1.2.840.113549.1.1.10";
pub const ECDSA_SHA512: &str = "1.2.840.10045.4.3.4";
pub const EDDSA: &str = "1.3.101.112";
/// Bytes of an uncompressed point.
const P521_KEY: usize = 133;

/// An error completes a sentence about the signed certificate.
pub fn verify(
    key: &SubjectPublicKeyInfoOwned,
    algorithm: &AlgorithmIdentifierOwned,
    message: &[u8],
    signature: &[u8],
) -> Result<(), String> {
    let bits = key.subject_public_key.raw_bytes();
    let invalid = || {
        let cause = if rsa_key_bytes(&der(key)).is_some_and(|bytes| bytes < 256) {
            "is signed by an RSA key of less than 2,048 bits, which rustls rejects"
        } else if bits.len() == P521_KEY {
            "is signed by a P-521 key, which rustls with `ring` rejects"
        } else if algorithm.oid.to_string() == PSS && !is_standard_pss(algorithm) {
            "has RSA-PSS parameters that rustls and Go reject"
        } else {
            "has no valid signature by the next one"
        };
        format!("{cause}. {SUPPORTED}")
    };
    let candidates: &[&'static dyn VerificationAlgorithm] =
        match (&*key.algorithm.oid.to_string(), &*algorithm.oid.to_string()) {
            (RSA, "1.2.840.113549.1.1.11") => &[&RSA_PKCS1_2048_8192_SHA256],
            (RSA, "1.2.840.113549.1.1.12") => &[&RSA_PKCS1_2048_8192_SHA384],
            (RSA, "1.2.840.113549.1.1.13") => &[&RSA_PKCS1_2048_8192_SHA512],
            // The signature itself shows which hash function its parameters name.
            (RSA, PSS) => &[&RSA_PSS_2048_8192_SHA256, &RSA_PSS_2048_8192_SHA384, &RSA_PSS_2048_8192_SHA512],
            // The length of the key selects the curve.
            (EC, "1.2.840.10045.4.3.2") => &[&ECDSA_P256_SHA256_ASN1, &ECDSA_P384_SHA256_ASN1],
            (EC, "1.2.840.10045.4.3.3") => &[&ECDSA_P256_SHA384_ASN1, &ECDSA_P384_SHA384_ASN1],
            (EC, ECDSA_SHA512) => return verify_ecdsa_sha512(bits, message, signature).map_err(|_| invalid()),
            (EDDSA, EDDSA) => &[&ED25519],
            _ => {
                let [algorithm, key] = [algorithm, &key.algorithm].map(|it| oid_text(it.oid.as_bytes()));
                return Err(format!(
                    "is signed with {algorithm} and a key of type {key}, which rustls rejects. {SUPPORTED}"
                ));
            }
        };
    let is_valid = candidates.iter().any(|it| UnparsedPublicKey::new(*it, bits).verify(message, signature).is_ok());
    is_valid.then_some(()).ok_or_else(invalid)
}

/// `ring` does not offer this combination.
fn verify_ecdsa_sha512(key: &[u8], message: &[u8], signature: &[u8]) -> Result<(), p256::ecdsa::Error> {
    let digest = Sha512::digest(message);
    match p256::ecdsa::VerifyingKey::from_sec1_bytes(key) {
        Ok(key) => key.verify_prehash(&digest, &p256::ecdsa::Signature::from_der(signature)?),
        Err(_) => p384::ecdsa::VerifyingKey::from_sec1_bytes(key)?
            .verify_prehash(&digest, &p384::ecdsa::Signature::from_der(signature)?),
    }
}

/// Why rustls does not recognize an AlgorithmIdentifier that [`verify`] accepts. It compares the bytes.
pub fn rustls_objection(algorithm: &[u8]) -> Option<&'static str> {
    let algorithm = AlgorithmIdentifierOwned::from_der(algorithm).ok()?;
    match &*algorithm.oid.to_string() {
        ECDSA_SHA512 => Some("is signed with ECDSA and SHA-512, which the `ring` provider lacks"),
        PSS if !is_standard_pss(&algorithm) => Some("has RSA-PSS parameters without NULL, or in another unusual form"),
        _ => None,
    }
}

/// Whether it has one of the three encodings in the Baseline Requirements, §7.1.3.2.1.
fn is_standard_pss(algorithm: &AlgorithmIdentifierOwned) -> bool {
    let oid = |text: &str| der(&ObjectIdentifier::new_unwrap(text));
    [(1, 32_u8), (2, 48), (3, 64)].into_iter().any(|(number, salt)| {
        let hash = sequence(&[oid(&format!("2.16.840.1.101.3.4.2.{number}")), vec![5, 0]]);
        let mask = sequence(&[oid("1.2.840.113549.1.1.8"), hash.clone()]);
        let expected = sequence(&[explicit(0, &hash), explicit(1, &mask), explicit(2, &der(&salt))]);
        algorithm.parameters.as_ref().is_some_and(|parameters| der(parameters) == expected)
    })
}

/// Whether a SubjectPublicKeyInfo has the parameters of its curve instead of its name.
pub fn has_explicit_curve(public_key: &[u8]) -> bool {
    SubjectPublicKeyInfoOwned::from_der(public_key).is_ok_and(|key| {
        key.algorithm.oid.to_string() == EC
            && key.algorithm.parameters.is_none_or(|it| it.tag() != Tag::ObjectIdentifier)
    })
}

const SUPPORTED: &str = "The cluster accepts Ed25519, and P-256, P-384 or RSA of 2,048 to 8,192 bits with SHA-256, \
                         SHA-384 or SHA-512. For PSS, the salt must be as long as the hash";
