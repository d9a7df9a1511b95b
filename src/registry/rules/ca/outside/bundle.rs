//! Turns what a CA delivers into a chain.

use super::CaCertificate;
use super::element::{Element, SEQUENCE};
use crate::limits::MAX_CHAIN_CERTIFICATES;

/// The OID of RFC 5652 §5.1, in DER.
const SIGNED_DATA: &[u8] = b"\x06\x09\x2a\x86\x48\x86\xf7\x0d\x01\x07\x02";
const INDEFINITE: u8 = 0x80;

/// The certificates in a PKCS #7 message, or in a concatenation of DER certificates. The result is not empty.
pub fn unpack_certificates(bytes: &[u8]) -> Option<Vec<&[u8]>> {
    let (mut rest, mut certificates) = (pkcs7_certificates(bytes).unwrap_or(bytes), Vec::new());
    while !matches!(rest, [] | [0, 0, ..]) {
        let (element, after) = Element::split(rest)?;
        certificates.push(CaCertificate::parse(element.der)?.der);
        rest = after;
    }
    (!certificates.is_empty()).then_some(certificates)
}

fn pkcs7_certificates(bytes: &[u8]) -> Option<&[u8]> {
    let content = enter(bytes, SEQUENCE)?.strip_prefix(SIGNED_DATA)?;
    let signed_data = enter(enter(content, 0xa0)?, SEQUENCE)?;
    // The version, the digest algorithms and the content come first.
    enter(skip(skip(skip(signed_data)?)?)?, 0xa0)
}

/// The value of the first element. With BER's indefinite length, it extends to the end of the input.
fn enter(bytes: &[u8], tag: u8) -> Option<&[u8]> {
    let definite = || Element::split(bytes).filter(|(it, _)| it.tag == tag).map(|(it, _)| it.value);
    bytes.strip_prefix(&[tag, INDEFINITE]).or_else(definite)
}

/// The bytes after the first BER element.
fn skip(mut bytes: &[u8]) -> Option<&[u8]> {
    let mut depth = 0_usize;
    loop {
        (depth, bytes) = match bytes {
            [0, 0, rest @ ..] => (depth.checked_sub(1)?, rest),
            [_, INDEFINITE, rest @ ..] => (depth + 1, rest),
            _ => (depth, Element::split(bytes)?.1),
        };
        if depth == 0 {
            return Some(bytes);
        }
    }
}

/// Removes duplicates, and sorts from the issuer to the root. Certificates that do not form one chain keep their order.
pub fn arrange_chain(mut certificates: Vec<Vec<u8>>) -> Vec<Vec<u8>> {
    let mut seen = std::collections::BTreeSet::new();
    certificates.retain(|der| seen.insert(der.clone()));
    let parsed: Option<Vec<_>> = certificates.iter().map(|der| CaCertificate::parse(der)).collect();
    let order = parsed.filter(|it| it.len() <= MAX_CHAIN_CERTIFICATES).and_then(|it| complete(&it, &[]));
    match order {
        Some(order) => order.into_iter().map(|index| certificates[index].clone()).collect(),
        None => certificates,
    }
}

/// Extends `path` to all indices, so that each certificate names the next as its issuer.
fn complete(certificates: &[CaCertificate], path: &[usize]) -> Option<Vec<usize>> {
    if path.len() == certificates.len() {
        return Some(path.to_vec());
    }
    let follows = |next: &usize| {
        !path.contains(next) && path.last().is_none_or(|last| certificates[*last].names_as_issuer(&certificates[*next]))
    };
    (0..certificates.len()).filter(follows).find_map(|next| complete(certificates, &[path, &[next]].concat()))
}
