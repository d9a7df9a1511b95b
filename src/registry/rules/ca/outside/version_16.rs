//! What protocol version 16 also requires of a chain. The clients of its release apply these rules to stored chains.

use x509_cert::Certificate;
use x509_cert::der::{Decode, Encode};
use x509_cert::ext::pkix::{
    AuthorityKeyIdentifier, BasicConstraints, ExtendedKeyUsage, PolicyConstraints, SubjectAltName,
};

use super::signature::ECDSA_SHA512;
use super::{CaCertificate, UNDERSTOOD};

/// An error completes a sentence about the certificate.
pub fn check(own: &CaCertificate, is_root: bool) -> Result<(), String> {
    let parsed = Certificate::from_der(own.der).ok().filter(|it| it.to_der().is_ok_and(|again| again == own.der));
    let parsed = parsed.ok_or("is not encoded as RFC 5280 prescribes")?;
    if is_root && own.issuer != own.subject {
        return Err("encodes its issuer and its subject differently".into());
    }
    if !is_root {
        own.extension::<AuthorityKeyIdentifier>()?;
        if own.issuer == own.subject {
            return Err("has the same subject as the next one".into());
        }
        if parsed.tbs_certificate().signature().oid.to_string() == ECDSA_SHA512 {
            return Err("is signed with ECDSA and SHA-512".into());
        }
    }
    if own.extensions.iter().any(|it| it.is_critical && !it.is_among(&UNDERSTOOD)) {
        return Err("has a critical extension for policies or CRLs".into());
    }
    own.extension::<BasicConstraints>().map_err(|_| "has a path length above 255")?;
    own.extension::<ExtendedKeyUsage>().map_err(|_| "has an unusual OID in its extended key usage")?;
    own.extension::<SubjectAltName>()?;
    if own.extension::<PolicyConstraints>()?.is_some_and(|it| it.require_explicit_policy.is_some()) {
        return Err("requires a certificate policy".into());
    }
    Ok(())
}
