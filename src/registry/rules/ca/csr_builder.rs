//! Builds the signed part of a CSR (RFC 2986 §4.1). The caller signs it, because an issuer's key is shared.

use x509_cert::der::asn1::Ia5String;
use x509_cert::der::{self, Decode, Encode};
use x509_cert::ext::Extension;
use x509_cert::ext::pkix::SubjectAltName;
use x509_cert::ext::pkix::name::GeneralName;
use x509_cert::name::Name;
use x509_cert::request::{CertReqInfo, ExtensionReq, Version};

use super::encoding::extension;

/// `public_key` is a SubjectPublicKeyInfo. Replicas sign the result, so its bytes are part of the protocol.
pub(super) fn encode_info(subject: Name, public_key: &[u8], extensions: Vec<Extension>) -> der::Result<Vec<u8>> {
    let attributes = vec![ExtensionReq(extensions).try_into()?].try_into()?;
    CertReqInfo { version: Version::V1, subject, public_key: Decode::from_der(public_key)?, attributes }.to_der()
}

/// The CertificationRequestInfo of a TLS server. The subject is empty, so the names are critical (RFC 5280 §4.2.1.6).
pub fn server_csr_info(public_key: &[u8], hosts: &[String]) -> der::Result<Vec<u8>> {
    let names = hosts.iter().map(|host| Ia5String::new(host).map(GeneralName::DnsName)).collect::<der::Result<_>>()?;
    encode_info(Name::default(), public_key, vec![extension(true, &SubjectAltName(names))])
}
