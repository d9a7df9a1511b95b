//! The version field of a CSR. RFC 2986 §4.1 requires 0, but deployed clients such as certbot before 1.29 write 2.

use std::ops::Range;

use x509_cert::der::asn1::AnyRef;
use x509_cert::der::{self, Decode, Header, Reader, SliceReader, Tag, Tagged};
use x509_cert::request::{CertReq, CertReqInfo};

use super::certificate::signed_parts;

/// Where the contents of the field are in a DER request.
fn locate(csr: &[u8]) -> Option<Range<usize>> {
    signed_parts(csr).ok()?;
    let mut reader = SliceReader::new(csr).ok()?;
    let _request = Header::decode(&mut reader).ok()?;
    let _info = Header::decode(&mut reader).ok()?;
    let field = AnyRef::decode(&mut reader).ok().filter(|field| field.tag() == Tag::Integer)?;
    let end = usize::try_from(reader.position()).ok()?;
    Some(end - field.value().len()..end)
}

/// The version of a DER request, if it is not 0 but [`csr_info`] tolerates it.
pub fn nonstandard_csr_version(csr: &[u8]) -> Option<u8> {
    match csr[locate(csr)?] {
        [version @ 1..=127] => Some(version),
        _ => None,
    }
}

/// Whether the field is empty, negative or longer than a byte.
pub(super) fn is_invalid(csr: &[u8]) -> bool {
    locate(csr).is_some_and(|field| !matches!(csr[field], [0..=127]))
}

/// Decodes the signed part of a DER request with a version from 0 to 127. The signature is not verified.
pub fn csr_info(csr: &[u8]) -> der::Result<CertReqInfo> {
    let mut standard = csr.to_vec();
    if let Some(field) = locate(csr).filter(|_| !is_invalid(csr)) {
        standard[field].fill(0);
    }
    Ok(CertReq::from_der(&standard)?.info)
}
