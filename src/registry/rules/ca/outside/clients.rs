//! Predicts which clients reject the cluster's certificates under a valid chain. `tests/ca/chains/outside.rs` compares
//! the predictions with the clients. Only [`rustls_objection`] is part of the protocol.

use std::collections::BTreeSet;
use std::fmt;

use x509_cert::der::Decode;
use x509_cert::der::asn1::{ObjectIdentifier, PrintableStringRef};
use x509_cert::der::oid::AssociatedOid;
use x509_cert::ext::pkix::{
    BasicConstraints, InhibitAnyPolicy, KeyUsage, PolicyConstraints, PolicyMappings, SubjectAltName,
};
use x509_cert::spki::SubjectPublicKeyInfoOwned;

use super::element::Element;
use super::names::{self, PRINTABLE_STRING, UNIVERSAL_STRING};
use super::{CaCertificate, constraints_of, java, parse_all, signature};

const NETSCAPE_TYPE: ObjectIdentifier = ObjectIdentifier::new_unwrap("2.16.840.1.113730.1.1");
const NETSCAPE_SSL_CA: u8 = 4;
const PYTHON: &str = "Python 3.13 and `openssl verify -x509_strict`";

/// A reason why some clients reject the cluster's certificates.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ClientWarning {
    pub clients: &'static str,
    pub cause: String,
}

impl fmt::Display for ClientWarning {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} will reject certificates under this chain: {}", self.clients, self.cause)
    }
}

/// The warnings for a chain, from the issuer to the root. The chain is not validated.
pub fn client_warnings(certificates: &[&[u8]]) -> Vec<ClientWarning> {
    let Ok(chain) = parse_all(certificates) else { return Vec::new() };
    let mut warnings = java::warnings(&chain[..chain.len() - 1]);
    for (index, own) in chain.iter().enumerate() {
        let above = chain.get(index + 1);
        let found = [encoding_rules(own), extension_rules(own, above)].concat().into_iter();
        let found = found.filter_map(|(applies, clients, cause)| applies.then_some((clients, cause)));
        let found = found.chain(rustls_objection(own, above.is_none()).map(|cause| ("rustls", cause)));
        warnings.extend(found.map(|(clients, cause)| ClientWarning { clients, cause: own.describe(index, cause) }));
    }
    warnings
}

/// Why rustls with its `ring` provider rejects a certificate of a valid chain.
pub(super) fn rustls_objection(own: &CaCertificate, is_root: bool) -> Option<&'static str> {
    let rules = [
        (own.has_unique_identifier, "has a unique identifier"),
        (signature::has_explicit_curve(own.public_key), "does not name its curve"),
        (!is_root && own.starts_before_1970, "starts before 1970"),
        (!is_root && own.extension::<BasicConstraints>().is_err(), "has a path length above 255"),
    ];
    let cause = rules.into_iter().find_map(|(applies, cause)| applies.then_some(cause));
    cause.or_else(|| signature::rustls_objection(own.algorithm).filter(|_| !is_root))
}

/// Whether the rule applies, to which clients, and the end of a sentence about the certificate.
type Rule = (bool, &'static str, &'static str);

fn encoding_rules(own: &CaCertificate) -> Vec<Rule> {
    let is_unusual = |[_, value]: &[Element; 2]| match value.tag {
        PRINTABLE_STRING => {
            value.value.chunks(1).any(|it| it != b"*" && it != b"&" && PrintableStringRef::new(it).is_err())
        }
        tag => tag == UNIVERSAL_STRING,
    };
    let has_unusual_name = names::attributes(own.subject).is_none_or(|it| it.iter().flatten().any(is_unusual));
    let ids: BTreeSet<&[u8]> = own.extensions.iter().map(|it| it.id).collect();
    let arcs = ids.iter().flat_map(|id| id.split_inclusive(|byte| *byte < 0x80));
    let arc_bits = arcs.map(|arc| 7 * arc.len() + 1 - (arc[0] & 0x7f).leading_zeros() as usize).max().unwrap_or(0);
    let key = SubjectPublicKeyInfoOwned::from_der(own.public_key);
    let is_padded = matches!(own.serial, [] | [0, 0..=0x7f, ..] | [0xff, 0x80..=0xff, ..]);
    vec![
        (matches!(own.serial, [0x80..=0xff, ..]), "Go 1.23 and later", "has a negative serial number"),
        (is_padded, "OpenSSL, Python and Go", "has a malformed serial number"),
        (has_unusual_name, "Go", "has a UniversalString or an invalid PrintableString in its subject"),
        (own.subject.value.is_empty(), "GnuTLS, Java and Python", "has an empty subject"),
        (ids.len() < own.extensions.len(), "GnuTLS, Go and Java", "has an extension twice"),
        (
            arc_bits > 31,
            if arc_bits > 64 { "GnuTLS and Go" } else { "Go" },
            "has too large a number in an extension's OID",
        ),
        (key.is_ok_and(|key| key.algorithm.oid.to_string() == signature::EDDSA), "NSS", "has an Ed25519 key"),
        (
            signature::has_explicit_curve(own.public_key),
            "GnuTLS, Go, Java, NSS, OpenSSL and Python",
            "does not name its curve",
        ),
    ]
}

fn extension_rules(own: &CaCertificate, above: Option<&CaCertificate>) -> Vec<Rule> {
    let (named, signer) = (own.named_issuer().unwrap_or_default(), above.unwrap_or(own));
    let names_another = named.serial.is_some_and(|serial| serial != signer.serial)
        || named.issuer.is_some_and(|issuer| !names::are_equivalent(issuer, signer.issuer))
        || !own.names_as_issuer(signer);
    let netscape = own.extension_with(NETSCAPE_TYPE, |value| value.get(3).copied());
    let constraints = constraints_of(own).unwrap_or_default();
    let names = own.extension::<SubjectAltName>().ok().flatten().map(|names| names.0).unwrap_or_default();
    vec![
        (!own.is_critical(BasicConstraints::OID), PYTHON, "lacks a critical basicConstraints extension"),
        (matches!(own.extension::<KeyUsage>(), Ok(None)), PYTHON, "has no keyUsage"),
        (own.key_identifier().is_none(), PYTHON, "has no subject key identifier"),
        (above.is_some() && named.key.is_none(), PYTHON, "has no authority key identifier"),
        (
            names_another,
            if above.is_some() { "OpenSSL, Python and possibly Java" } else { "OpenSSL" },
            "has an authority key identifier with the serial number, issuer or key of another certificate",
        ),
        (
            netscape.is_ok_and(|types| types.is_some_and(|types| types & NETSCAPE_SSL_CA == 0)),
            "possibly NSS",
            "has a Netscape certificate type without sslCA",
        ),
        (own.is_critical(InhibitAnyPolicy::OID), "older versions of Go", "has a critical inhibitAnyPolicy extension"),
        (
            own.is_critical(PolicyConstraints::OID) || own.is_critical(PolicyMappings::OID),
            "GnuTLS and older versions of Go",
            "has a critical policyConstraints or policyMappings extension",
        ),
        (
            !names.iter().all(|name| constraints.permits_alternative(name)),
            "possibly Go",
            "has an alternative name that its own name constraints restrict",
        ),
    ]
}
