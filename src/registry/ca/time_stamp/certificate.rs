//! The certificate that time-stamps are checked with (§2.3): the authority's key once more, for this use alone.

use serde::{Deserialize, Serialize};
use x509_cert::ext::pkix::{BasicConstraints, ExtendedKeyUsage, KeyUsage, KeyUsages, SubjectKeyIdentifier};
use x509_cert::name::Name as DistinguishedName;

use super::lint::{self, ID_KP_TIME_STAMPING, NotSignable, Signable};
use crate::ca::authority::Authority;
use crate::ca::certificate::{RsaSignature, assemble};
use crate::ca::encoding::{extension, octets};
use crate::ca::profile::Serial;
use crate::ca::tbs::{self, Fields};
use torrens_core::codec;
use torrens_core::crypto::digest::hash;

const SERIAL_DOMAIN: &str = "torrens v1 time-stamping certificate serial";

/// Made by [`Certificate::new`] only.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Certificate(#[serde(with = "codec::bytes")] Vec<u8>);

impl Certificate {
    /// Of the authority's signature over its [`to_be_signed`].
    pub fn new(authority: &Authority, signature: &RsaSignature) -> Self {
        Self(assemble(&build(authority), signature))
    }

    pub fn der(&self) -> &[u8] {
        &self.0
    }
}

/// What the authority signs for its certificate: always the same.
pub fn to_be_signed(authority: &Authority) -> Result<Signable, NotSignable> {
    lint::certificate(build(authority), authority)
}

fn build(authority: &Authority) -> Vec<u8> {
    // Beneath the authority, if what that is called can be written and read.
    const OWN: &str = "CN=Time-Stamping Authority";
    let beneath = format!("{OWN},{}", authority.name()).parse();
    let subject: DistinguishedName = beneath.unwrap_or_else(|_| OWN.parse().expect("a plain name"));
    let extensions = vec![
        extension(true, &KeyUsage(KeyUsages::DigitalSignature.into())),
        extension(true, &ExtendedKeyUsage(vec![ID_KP_TIME_STAMPING])),
        extension(true, &BasicConstraints { ca: false, path_len_constraint: None }),
        extension(false, &SubjectKeyIdentifier(octets(authority.key_identifier()))),
        extension(false, &authority.key_named()),
    ];
    tbs::encode(&Fields {
        serial: Serial::from_digest(hash(SERIAL_DOMAIN, &[authority.certificate()])).as_bytes(),
        issuer: authority.name(),
        validity: authority.validity(),
        subject: &subject,
        public_key: authority.public_key(),
        extensions,
    })
}
