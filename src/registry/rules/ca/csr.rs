//! Certification requests (PKCS#10, RFC 2986): a key, and the proof that the one who asks holds it.
//!
//! Deviations: what the certificate says comes from state. Of subject, attributes and extensions nothing is taken, and
//! they are not looked at but where a request has to agree with an order ([`names`]).

use std::collections::BTreeSet;
use std::net::IpAddr;

use p256::ecdsa::signature::hazmat::PrehashVerifier;
use ring::signature::{
    ECDSA_P256_SHA256_ASN1, ECDSA_P256_SHA384_ASN1, ECDSA_P384_SHA256_ASN1, ECDSA_P384_SHA384_ASN1,
    RSA_PKCS1_2048_8192_SHA256, RSA_PKCS1_2048_8192_SHA384, RSA_PKCS1_2048_8192_SHA512, UnparsedPublicKey,
    VerificationAlgorithm,
};
use sha2::{Digest as _, Sha512};
use x509_cert::der::asn1::ObjectIdentifier;
use x509_cert::der::oid::AssociatedOid;
use x509_cert::der::{Decode, Reader, SliceReader};
use x509_cert::ext::pkix::SubjectAltName;
use x509_cert::ext::pkix::name::GeneralName;
use x509_cert::request::ExtensionReq;
use x509_cert::spki::SubjectPublicKeyInfoRef;

use super::certificate::{addresses_in, from_pem, signed_parts};
use super::csr_version::csr_info;
use super::public_key::{BadKey, KeyType, check_public_key};
use crate::limits::MAX_CSR;
use torrens_zone::name::Name;
use torrens_zone::prefix::Prefix;

const ECDSA_SHA512: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.10045.4.3.4");

/// All that is taken from a certification request.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct CertificateRequest {
    /// SubjectPublicKeyInfo, DER; allowed in certificates, and its holder signed the request.
    pub spki_der: Vec<u8>,
}

#[derive(Debug, thiserror::Error, PartialEq, Eq)]
pub enum CsrError {
    #[error("the CSR exceeds {MAX_CSR} bytes: create one with fewer extensions, since only its key is used")]
    TooLong,
    #[error("not a CSR (PKCS#10) in PEM or DER: create one with `openssl req -new`")]
    Malformed,
    #[error(transparent)]
    Key(#[from] BadKey),
    #[error("the CSR uses an unsupported signature algorithm: use ECDSA or PKCS#1 v1.5 (not PSS), with SHA-256")]
    Algorithm,
    #[error("the CSR's signature does not match its public key")]
    Signature,
}

impl CertificateRequest {
    /// The request in PEM or DER, if it is signed by its own key.
    pub fn parse(bytes: &[u8]) -> Result<Self, CsrError> {
        if bytes.len() > MAX_CSR {
            return Err(CsrError::TooLong);
        }
        match std::str::from_utf8(bytes) {
            Ok(text) if text.contains("-----BEGIN ") => {
                let der = from_pem(text, &["CERTIFICATE REQUEST", "NEW CERTIFICATE REQUEST"]);
                Self::from_der(&der.ok_or(CsrError::Malformed)?)
            }
            _ => Self::from_der(bytes),
        }
    }

    /// The request in DER, if it is signed by its own key.
    pub fn from_der(bytes: &[u8]) -> Result<Self, CsrError> {
        if bytes.len() > MAX_CSR {
            return Err(CsrError::TooLong);
        }
        let (info, algorithm, signature) = signed_parts(bytes).map_err(|_| CsrError::Malformed)?;
        let spki = public_key_of(info).map_err(|_| CsrError::Malformed)?;
        let key_type = check_public_key(spki)?.key_type();
        let key = SubjectPublicKeyInfoRef::from_der(spki).map_err(|_| CsrError::Malformed)?;
        let (key, signature) = (key.subject_public_key.raw_bytes(), signature.as_bytes().ok_or(CsrError::Malformed)?);
        let is_valid = match (key_type, algorithm.oid) {
            // `ring` does not offer ECDSA with SHA-512.
            (KeyType::P256, ECDSA_SHA512) => p256::ecdsa::VerifyingKey::from_sec1_bytes(key)
                .and_then(|key| {
                    key.verify_prehash(&Sha512::digest(info), &p256::ecdsa::Signature::from_der(signature)?)
                })
                .is_ok(),
            (KeyType::P384, ECDSA_SHA512) => p384::ecdsa::VerifyingKey::from_sec1_bytes(key)
                .and_then(|key| {
                    key.verify_prehash(&Sha512::digest(info), &p384::ecdsa::Signature::from_der(signature)?)
                })
                .is_ok(),
            (_, oid) => {
                let verification = verification(key_type, oid).ok_or(CsrError::Algorithm)?;
                UnparsedPublicKey::new(verification, key).verify(info, signature).is_ok()
            }
        };
        if is_valid { Ok(Self { spki_der: spki.to_vec() }) } else { Err(CsrError::Signature) }
    }
}

/// Whether a DER request is signed with ECDSA and SHA-512, which ACME orders may use from protocol version 15 on.
pub(super) fn is_ecdsa_sha512(bytes: &[u8]) -> bool {
    signed_parts(bytes).is_ok_and(|(_, algorithm, _)| algorithm.oid == ECDSA_SHA512)
}

/// The SubjectPublicKeyInfo in a DER request. Neither the key nor the signature is checked.
#[doc(hidden)]
pub fn unverified_key(bytes: &[u8]) -> Option<&[u8]> {
    signed_parts(bytes).and_then(|(info, ..)| public_key_of(info)).ok()
}

/// All that a request in DER is for: the names in its subjectAltName, and its common name, in lower case. None if any
/// is no host name, or it cannot be told.
pub fn names(bytes: &[u8]) -> Option<BTreeSet<String>> {
    let (common_name, alternatives) = requested(bytes)?;
    let host = |name: &GeneralName| match name {
        GeneralName::DnsName(name) => Some(name.as_str().to_ascii_lowercase()),
        _ => None,
    };
    alternatives.iter().map(host).chain(common_name.map(Some)).collect()
}

/// The reverse names of a DER request that is for addresses only (RFC 8738 §4). A common name must be an address too.
#[doc(hidden)]
pub fn reverse_names(bytes: &[u8]) -> Option<BTreeSet<Name>> {
    let (common_name, alternatives) = requested(bytes)?;
    let common_name = common_name.map(|text| text.parse::<IpAddr>()).transpose().ok()?;
    Some(addresses_in(&alternatives)?.into_iter().chain(common_name).map(|it| Prefix::from(it).title()).collect())
}

/// The common name in lower case, and the subject alternative names.
fn requested(bytes: &[u8]) -> Option<(Option<String>, Vec<GeneralName>)> {
    let info = csr_info(bytes).ok()?;
    let common_name = info.subject.common_name().ok()?.map(|name| name.value().to_ascii_lowercase());
    let mut alternatives = Vec::new();
    for attribute in info.attributes.iter().filter(|attribute| attribute.oid == ExtensionReq::OID) {
        for value in attribute.values.iter() {
            let ExtensionReq(extensions) = value.decode_as().ok()?;
            for extension in extensions.iter().filter(|extension| extension.extn_id == SubjectAltName::OID) {
                alternatives.extend(SubjectAltName::from_der(extension.extn_value.as_bytes()).ok()?.0);
            }
        }
    }
    Some((common_name, alternatives))
}

/// SubjectPublicKeyInfo, the third field of CertificationRequestInfo (RFC 2986 §4.1).
fn public_key_of(info: &[u8]) -> x509_cert::der::Result<&[u8]> {
    let mut reader = SliceReader::new(info)?;
    reader.sequence(|inner| {
        let _version: u8 = inner.decode()?;
        let _subject = inner.tlv_bytes()?;
        let public_key = inner.tlv_bytes()?;
        while !inner.is_finished() {
            inner.tlv_bytes()?;
        }
        Ok(public_key)
    })
}

fn verification(key_type: KeyType, algorithm: ObjectIdentifier) -> Option<&'static dyn VerificationAlgorithm> {
    const RSA_SHA256: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.113549.1.1.11");
    const RSA_SHA384: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.113549.1.1.12");
    const RSA_SHA512: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.113549.1.1.13");
    const ECDSA_SHA256: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.10045.4.3.2");
    const ECDSA_SHA384: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.10045.4.3.3");
    Some(match (key_type, algorithm) {
        (KeyType::Rsa, RSA_SHA256) => &RSA_PKCS1_2048_8192_SHA256,
        (KeyType::Rsa, RSA_SHA384) => &RSA_PKCS1_2048_8192_SHA384,
        (KeyType::Rsa, RSA_SHA512) => &RSA_PKCS1_2048_8192_SHA512,
        (KeyType::P256, ECDSA_SHA256) => &ECDSA_P256_SHA256_ASN1,
        (KeyType::P256, ECDSA_SHA384) => &ECDSA_P256_SHA384_ASN1,
        (KeyType::P384, ECDSA_SHA256) => &ECDSA_P384_SHA256_ASN1,
        (KeyType::P384, ECDSA_SHA384) => &ECDSA_P384_SHA384_ASN1,
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ca::testing::golden;

    #[test]
    fn only_the_public_key_of_a_csr_is_used() {
        let csr = golden("csr");
        let request = CertificateRequest::parse(&csr).unwrap();
        assert_eq!(check_public_key(&request.spki_der).unwrap().key_type(), KeyType::P256);
        let pem = super::super::certificate::to_pem(&csr).replace("CERTIFICATE", "CERTIFICATE REQUEST");
        assert_eq!(CertificateRequest::parse(pem.as_bytes()), Ok(request));
    }

    #[test]
    fn a_request_is_for_its_alternative_names_and_its_common_name() {
        let names = |file: &str| names(&golden(file)).map(|names| names.into_iter().collect::<Vec<_>>());
        assert_eq!(names("csr-www.alice"), Some(vec!["www.alice.names.example".to_owned()]));
        assert_eq!(names("csr-_.alice"), Some(vec!["*.alice.names.example".to_owned()]));
        assert_eq!(names("ca"), None);
    }

    #[test]
    fn a_modified_csr_fails_signature_verification() {
        let csr = golden("csr");
        for at in 0..csr.len() {
            for bit in [1, 0x80] {
                let mut changed = csr.clone();
                changed[at] ^= bit;
                // The parameters of the outer algorithm alone are not signed; ECDSA has none to change.
                assert!(CertificateRequest::from_der(&changed).is_err(), "byte {at}");
            }
            assert_eq!(CertificateRequest::from_der(&csr[..at]), Err(CsrError::Malformed));
        }
    }

    #[test]
    fn ecdsa_with_sha512_is_verified_on_both_curves() {
        for file in ["csr-p256-sha512", "csr-p384-sha512"] {
            let mut csr = golden(file);
            assert!(is_ecdsa_sha512(&csr) && !is_ecdsa_sha512(&golden("csr")));
            assert_eq!(CertificateRequest::from_der(&csr).unwrap().spki_der, unverified_key(&csr).unwrap());
            *csr.last_mut().unwrap() ^= 1;
            assert_eq!(CertificateRequest::from_der(&csr), Err(CsrError::Signature));
        }
    }

    #[test]
    fn a_malformed_csr_is_refused_with_the_reason() {
        assert_eq!(CertificateRequest::parse(b""), Err(CsrError::Malformed));
        assert_eq!(CertificateRequest::parse(b"-----BEGIN CERTIFICATE REQUEST-----\n!"), Err(CsrError::Malformed));
        assert_eq!(CertificateRequest::parse(&golden("ca")), Err(CsrError::Malformed));
        assert_eq!(CertificateRequest::parse(&vec![0x30; MAX_CSR + 1]), Err(CsrError::TooLong));
        assert_eq!(CertificateRequest::parse(&[0x30, 0x84, 0xff, 0xff, 0xff, 0xff]), Err(CsrError::Malformed));
    }
}
