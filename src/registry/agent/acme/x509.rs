//! Builds the gateway's own CSR, and its certificate for `localhost`.

use ring::rand::SystemRandom;
use ring::signature::{ECDSA_P256_SHA256_ASN1_SIGNING, EcdsaKeyPair, KeyPair};
use x509_cert::der::asn1::ObjectIdentifier;
use zeroize::Zeroizing;

use super::{LOCALHOST, random_id};
use torrens_registry::ca::public_key::curve_public_key_info;
use torrens_registry::internal::server_csr_info;

const BOOLEAN: u8 = 0x01;
const INTEGER: u8 = 0x02;
const BIT_STRING: u8 = 0x03;
const OCTET_STRING: u8 = 0x04;
const OBJECT_IDENTIFIER: u8 = 0x06;
const UTF8_STRING: u8 = 0x0c;
const UTC_TIME: u8 = 0x17;
const GENERALIZED_TIME: u8 = 0x18;
const SEQUENCE: u8 = 0x30;
const SET: u8 = 0x31;
/// Context-specific tags, to which the tag number is added.
const PRIMITIVE: u8 = 0x80;
const CONSTRUCTED: u8 = 0xa0;

const COMMON_NAME: &str = "2.5.4.3";
const SUBJECT_KEY_IDENTIFIER: &str = "2.5.29.14";
const KEY_USAGE: &str = "2.5.29.15";
const SUBJECT_ALT_NAME: &str = "2.5.29.17";
const BASIC_CONSTRAINTS: &str = "2.5.29.19";
const AUTHORITY_KEY_IDENTIFIER: &str = "2.5.29.35";
const EXTENDED_KEY_USAGE: &str = "2.5.29.37";
const SERVER_AUTH: &str = "1.3.6.1.5.5.7.3.1";
const ECDSA_WITH_SHA256: &str = "1.2.840.10045.4.3.2";

/// A new P-256 key.
pub struct Key {
    pair: EcdsaKeyPair,
    pub pkcs8: Zeroizing<Vec<u8>>,
}

impl Key {
    pub fn generate() -> Self {
        let (algorithm, rng) = (&ECDSA_P256_SHA256_ASN1_SIGNING, SystemRandom::new());
        let pkcs8 = EcdsaKeyPair::generate_pkcs8(algorithm, &rng).expect("the system has a random number generator");
        let pair = EcdsaKeyPair::from_pkcs8(algorithm, pkcs8.as_ref(), &rng).expect("ring generated this key");
        Self { pair, pkcs8: Zeroizing::new(pkcs8.as_ref().to_vec()) }
    }

    /// SubjectPublicKeyInfo in DER.
    pub fn public(&self) -> Vec<u8> {
        curve_public_key_info(&self.pair.public_key().as_ref()[1..]).expect("a P-256 point has 64 bytes")
    }

    /// A CSR (RFC 2986) for one host name.
    pub fn request(&self, host: &str) -> Vec<u8> {
        self.sign(server_csr_info(&self.public(), &[host.into()]).expect("host names are ASCII"))
    }

    fn sign(&self, content: Vec<u8>) -> Vec<u8> {
        let signature = self.pair.sign(&SystemRandom::new(), &content);
        let signature = signature.expect("the system has a random number generator");
        sequence(&[content, algorithm(), encode(BIT_STRING, &[&[0], signature.as_ref()].concat())])
    }
}

/// Returns a certificate for `localhost` with `key`, and the root that signed it.
///
/// The cluster's CA cannot certify `localhost`. This root's key signs once and is never stored, so trusting the root
/// trusts nothing else. Neither certificate expires (RFC 5280 §4.1.2.5), because clients keep copies of the root.
pub fn localhost(key: &Key) -> [Vec<u8>; 2] {
    let (signer, id) = (Key::generate(), random_id());
    let issuer = distinguished_name(&format!("Torrens agent {id}"));
    let certificate = |serial: u8, subject: Vec<u8>, key: &Key, extensions: &[Vec<u8>]| {
        signer.sign(sequence(&[
            encode(CONSTRUCTED, &encode(INTEGER, &[2])),
            encode(INTEGER, &[serial]),
            algorithm(),
            issuer.clone(),
            sequence(&[encode(UTC_TIME, b"000101000000Z"), encode(GENERALIZED_TIME, b"99991231235959Z")]),
            subject,
            key.public(),
            encode(CONSTRUCTED + 3, &sequence(extensions)),
        ]))
    };
    let addresses = LOCALHOST.map(|address| match address {
        std::net::IpAddr::V4(address) => encode(PRIMITIVE + 7, &address.octets()),
        std::net::IpAddr::V6(address) => encode(PRIMITIVE + 7, &address.octets()),
    });
    let leaf = [
        extension(SUBJECT_ALT_NAME, false, &sequence(&[dns_name("localhost"), addresses.concat()])),
        extension(EXTENDED_KEY_USAGE, false, &sequence(&[oid(SERVER_AUTH)])),
        extension(AUTHORITY_KEY_IDENTIFIER, false, &sequence(&[encode(PRIMITIVE, id.as_bytes())])),
    ];
    let root = [
        extension(BASIC_CONSTRAINTS, true, &sequence(&[encode(BOOLEAN, &[0xff]), encode(INTEGER, &[0])])),
        // keyCertSign, with two unused bits.
        extension(KEY_USAGE, true, &encode(BIT_STRING, &[2, 0x04])),
        extension(SUBJECT_KEY_IDENTIFIER, false, &encode(OCTET_STRING, id.as_bytes())),
    ];
    [certificate(2, distinguished_name("localhost"), key, &leaf), certificate(1, issuer.clone(), &signer, &root)]
}

fn encode(tag: u8, content: &[u8]) -> Vec<u8> {
    let length = content.len().to_be_bytes();
    let digits = &length[length.iter().take_while(|byte| **byte == 0).count()..];
    match u8::try_from(content.len()) {
        Ok(short @ ..0x80) => [&[tag, short], content].concat(),
        _ => [&[tag, 0x80 + digits.len() as u8], digits, content].concat(),
    }
}

fn sequence(parts: &[Vec<u8>]) -> Vec<u8> {
    encode(SEQUENCE, &parts.concat())
}

fn oid(text: &str) -> Vec<u8> {
    encode(OBJECT_IDENTIFIER, ObjectIdentifier::new_unwrap(text).as_bytes())
}

fn algorithm() -> Vec<u8> {
    sequence(&[oid(ECDSA_WITH_SHA256)])
}

fn extension(id: &str, is_critical: bool, value: &[u8]) -> Vec<u8> {
    let critical = if is_critical { encode(BOOLEAN, &[0xff]) } else { Vec::new() };
    sequence(&[oid(id), critical, encode(OCTET_STRING, value)])
}

fn dns_name(host: &str) -> Vec<u8> {
    encode(PRIMITIVE + 2, host.as_bytes())
}

fn distinguished_name(common_name: &str) -> Vec<u8> {
    sequence(&[encode(SET, &sequence(&[oid(COMMON_NAME), encode(UTF8_STRING, common_name.as_bytes())]))])
}

#[cfg(test)]
mod tests {
    use super::*;
    use torrens_registry::ca::csr::{CertificateRequest, names};

    #[test]
    fn the_ca_accepts_requests_for_names_of_every_length() {
        let key = Key::generate();
        for labels in 1..=126 {
            let host = format!("{}b", "a.".repeat(labels));
            let request = key.request(&host);
            assert_eq!(CertificateRequest::from_der(&request).unwrap().spki_der, key.public());
            assert_eq!(names(&request), Some([host].into()));
        }
    }
}
