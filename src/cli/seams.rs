//! Where the command line meets record and request syntax.

use torrens_registry::ca::csr::{CertificateRequest, CsrError};
pub use torrens_zone::master::{Findings, check_records};
pub use torrens_zone::rdata::{rdata_to_text, rtype_from_text};

/// SubjectPublicKeyInfo of a certificate request, PEM or DER, whose own signature holds.
pub fn csr_public_key(bytes: &[u8]) -> Result<Vec<u8>, CsrError> {
    CertificateRequest::parse(bytes).map(|request| request.spki_der)
}
