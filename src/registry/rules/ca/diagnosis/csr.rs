//! Describes what is wrong with a CSR.

use std::collections::BTreeSet;

use pkcs8::PrivateKeyInfoRef;
use x509_cert::der::Decode;

use super::keys::{self, RSA_PSS, name_of};
use crate::ca::certificate::signed_parts;
use crate::ca::csr::{self, CertificateRequest, CsrError};
use crate::ca::csr_version::{self, csr_info};
use torrens_zone::name::Name;
use torrens_zone::prefix::Prefix;

/// The SubjectPublicKeyInfo of an acceptable DER CSR, or else the cause and its remedy.
pub fn check_csr(der: &[u8]) -> Result<Vec<u8>, String> {
    CertificateRequest::from_der(der).map(|request| request.spki_der).map_err(|error| {
        let cause = match error {
            CsrError::Malformed => other_content(der).map(String::from).or_else(|| invalid_version(der)),
            CsrError::Key(_) => {
                other_content(der).map(String::from).or_else(|| keys::public_key(csr::unverified_key(der)?))
            }
            CsrError::Algorithm => signature_algorithm(der),
            CsrError::TooLong | CsrError::Signature => None,
        };
        cause.unwrap_or_else(|| error.to_string())
    })
}

/// Like [`check_csr`], for a CSR that must have exactly the names of an ACME order (RFC 8555 §7.4).
pub fn check_csr_for(der: &[u8], ordered: &[Name]) -> Result<Vec<u8>, String> {
    let public_key = check_csr(der)?;
    let unreadable = |error| format!("the CSR's subject or attributes are not valid DER: {error}");
    let info = csr_info(der).map_err(|error| invalid_version(der).unwrap_or_else(|| unreadable(error)))?;
    let common_name = info.subject.common_name().map_err(unreadable)?.map(|name| name.value().to_ascii_lowercase());
    if csr::reverse_names(der) == Some(ordered.iter().cloned().collect()) {
        return Ok(public_key);
    }
    let is_for_addresses = ordered.iter().all(|name| Prefix::address_of(name).is_some());
    let ordered: BTreeSet<String> = ordered.iter().map(Name::to_host).collect();
    let cause = match csr::names(der) {
        None if is_for_addresses => "its IP addresses or its common name differ from the order's".to_owned(),
        None => "it has a malformed extension, or an IP address, email address or URI".to_owned(),
        Some(names) => match (names.difference(&ordered).next(), ordered.difference(&names).next()) {
            (Some(extra), _) if Some(extra) == common_name.as_ref() => {
                format!("its common name {extra:?} is not among them: use one of those, or no common name")
            }
            (Some(extra), _) => format!("it also has {extra:?}"),
            (None, Some(missing)) => format!("it lacks {missing}"),
            (None, None) => return Ok(public_key),
        },
    };
    Err(format!("the CSR must contain exactly the names in the order, but {cause}"))
}

/// Recognizes what is commonly given instead of a DER CSR.
fn other_content(bytes: &[u8]) -> Option<&'static str> {
    let text = bytes.trim_ascii_start();
    if x509_cert::Certificate::from_der(bytes).is_ok() {
        Some("this is a certificate, not a CSR: create one with `openssl req -new -key KEY`")
    } else if PrivateKeyInfoRef::from_der(bytes).is_ok() {
        Some("this is a private key, not a CSR: create one with `openssl req -new -key KEY`")
    } else if text.starts_with(b"-----BEGIN ") {
        Some("the CSR is in PEM where DER is required: convert it with `openssl req -outform DER`")
    } else if text.starts_with(b"MI") && text.is_ascii() {
        Some("the CSR is base64 without PEM's BEGIN and END lines: decode it with `base64 -d`")
    } else {
        None
    }
}

fn invalid_version(der: &[u8]) -> Option<String> {
    let cause = "the CSR's version field is invalid: it must be 0 (RFC 2986 §4.1), so upgrade the program that made it";
    csr_version::is_invalid(der).then(|| cause.into())
}

fn signature_algorithm(der: &[u8]) -> Option<String> {
    let oid = signed_parts(der).ok()?.1.oid;
    Some(match oid {
        RSA_PSS => "the CSR is signed with RSA-PSS, which is not supported: sign it with PKCS#1 v1.5 padding \
                    (SHA256withRSA), which needs no new key"
            .into(),
        _ => format!(
            "the CSR is signed with {}, which is not supported for its key: sign it with SHA-256, SHA-384 or SHA-512",
            name_of(oid)
        ),
    })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::ca::testing::{golden, name};

    proptest! {
        #[test]
        fn a_diagnosis_never_changes_the_verdict(at: prop::sample::Index, change in prop_oneof![Just(0u8), any::<u8>()]) {
            let mut der = golden("csr-alice");
            *at.get_mut(&mut der) ^= change;
            let verdict = CertificateRequest::from_der(&der).ok().map(|request| request.spki_der);
            prop_assert_eq!(check_csr_for(&der, &[name("alice.names.example.")]).ok(), verdict);
        }
    }
}
