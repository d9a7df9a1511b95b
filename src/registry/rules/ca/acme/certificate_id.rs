//! Certificate identifiers (RFC 9773 §4.1), in `renewalInfo` URLs and in the `replaces` field of orders.

use data_encoding::BASE64URL_NOPAD;
use x509_cert::der::Decode;
use x509_cert::ext::pkix::AuthorityKeyIdentifier;

use crate::limits::MAX_CERTIFICATE_ID;

/// Identifies a certificate of any CA.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct CertificateId {
    authority: Vec<u8>,
    pub serial: Vec<u8>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error(
    "a certificate identifier is the authority key identifier, a dot and the serial number, in base64url and at most \
     {MAX_CERTIFICATE_ID} bytes long (RFC 9773 §4.1)"
)]
pub struct BadCertificateId;

impl CertificateId {
    /// Tolerates padding. Text that parses is safe as a path segment.
    pub fn parse(text: &str) -> Result<Self, BadCertificateId> {
        let decode = |part: &str| {
            let bytes = BASE64URL_NOPAD.decode(part.trim_end_matches('=').as_bytes());
            bytes.ok().filter(|bytes| !bytes.is_empty()).ok_or(BadCertificateId)
        };
        let parts = text.split_once('.').filter(|_| text.len() <= MAX_CERTIFICATE_ID);
        let (authority, serial) = parts.ok_or(BadCertificateId)?;
        Ok(Self { authority: decode(authority)?, serial: decode(serial)? })
    }

    /// The identifier of a DER certificate.
    pub fn of(certificate: &[u8]) -> Option<Self> {
        let parsed = x509_cert::Certificate::from_der(certificate).ok()?;
        let tbs = parsed.tbs_certificate();
        let (_, authority) = tbs.get_extension::<AuthorityKeyIdentifier>().ok()??;
        let authority = authority.key_identifier?.as_bytes().to_vec();
        Some(Self { authority, serial: tbs.serial_number().as_bytes().to_vec() })
    }
}

/// Checks the syntax of an order's `replaces` field (§5). An empty string counts as absent.
///
/// The RFC recommends also refusing an order that replaces an unknown certificate, another account's, or one that is
/// already replaced. The field grants nothing here, and those checks would stop renewals on cloned hosts, under a new
/// account, and after a move from another CA.
pub fn check_replaces(field: Option<String>) -> Result<Option<String>, String> {
    let field = field.filter(|text| !text.is_empty());
    match field.as_deref().map(CertificateId::parse) {
        Some(Err(error)) => Err(format!("invalid `replaces`: {error}")),
        _ => Ok(field),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn the_example_of_the_rfc_parses() {
        let id = CertificateId::parse("aYhba4dGQEHhs3uEe6CuLN4ByNQ.AIdlQyE").unwrap();
        assert_eq!((id.authority.len(), id.serial.clone()), (20, vec![0, 0x87, 0x65, 0x43, 0x21]));
        assert_eq!(CertificateId::parse("aYhba4dGQEHhs3uEe6CuLN4ByNQ=.AIdlQyE="), Ok(id));
        for text in ["", ".", "AAAA", "AAAA.", "AAAA.AAAA.AAAA", &format!("AAAA.{}", "A".repeat(MAX_CERTIFICATE_ID))] {
            assert_eq!(CertificateId::parse(text), Err(BadCertificateId), "{text}");
        }
    }

    proptest! {
        #[test]
        fn an_identifier_is_one_path_segment(text in "A{0,4}[/?#% é]A{0,4}", is_first: bool) {
            let text = if is_first { format!("{text}.AAAA") } else { format!("AAAA.{text}") };
            prop_assert!(CertificateId::parse(&text).is_err());
        }
    }
}
