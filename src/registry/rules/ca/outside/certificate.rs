//! A CA certificate as its issuer encoded it. Only the fields that are needed are decoded.

use x509_cert::der::Decode;
use x509_cert::der::asn1::ObjectIdentifier;
use x509_cert::der::oid::AssociatedOid;
use x509_cert::ext::pkix::{AuthorityKeyIdentifier, BasicConstraints, SubjectKeyIdentifier};
use x509_cert::time::Time;

use super::element::{BOOLEAN, Element, INTEGER, OCTET_STRING, OID, SEQUENCE};
use super::names;
use crate::ca::lifetime::Lifetime;
use torrens_core::time::Timestamp;

const UTC_TIME: u8 = 23;
const GENERALIZED_TIME: u8 = 24;

#[derive(Debug)]
pub struct CaCertificate<'a> {
    pub(super) der: &'a [u8],
    pub(super) is_version_1: bool,
    pub(super) serial: &'a [u8],
    pub(super) algorithm: &'a [u8],
    pub(super) issuer: Element<'a>,
    pub(in crate::ca) subject: Element<'a>,
    /// A time before 1970 is read as the start of 1970.
    pub lifetime: Lifetime,
    pub(super) starts_before_1970: bool,
    /// SubjectPublicKeyInfo.
    pub public_key: &'a [u8],
    pub(super) has_unique_identifier: bool,
    pub(super) extensions: Vec<Extension<'a>>,
}

#[derive(Debug)]
pub(super) struct Extension<'a> {
    pub id: &'a [u8],
    pub is_critical: bool,
    value: &'a [u8],
}

/// The parts of an authority key identifier.
#[derive(Default)]
pub(super) struct NamedIssuer<'a> {
    pub key: Option<&'a [u8]>,
    pub issuer: Option<Element<'a>>,
    pub serial: Option<&'a [u8]>,
}

impl<'a> Extension<'a> {
    fn parse(element: Element<'a>) -> Option<Self> {
        let (id, is_critical, value) = match element.fields(SEQUENCE)?[..] {
            [id, value] | [id, Element { tag: BOOLEAN, value: [0], .. }, value] => (id, false, value),
            [id, Element { tag: BOOLEAN, value: [0xff], .. }, value] => (id, true, value),
            _ => return None,
        };
        (id.tag == OID && value.tag == OCTET_STRING).then_some(Self { id: id.value, is_critical, value: value.value })
    }

    pub fn is_among(&self, ids: &[ObjectIdentifier]) -> bool {
        ids.iter().any(|id| id.as_bytes() == self.id)
    }
}

impl<'a> CaCertificate<'a> {
    /// Checks only the structure of RFC 5280 §4.1.
    pub fn parse(der: &'a [u8]) -> Option<Self> {
        let [tbs, _, _] = Element::read(der)?.fields(SEQUENCE)?[..] else { return None };
        let mut fields = tbs.fields(SEQUENCE)?.into_iter().peekable();
        let mut next = |tag: u8| fields.next_if(|field| field.tag == tag);
        let is_version_1 = match next(0xa0).map(|version| version.value) {
            None | Some([INTEGER, 1, 0]) => true,
            Some([INTEGER, 1, 1 | 2]) => false,
            Some(_) => return None,
        };
        let (serial, algorithm, issuer) = (next(INTEGER)?.value, next(SEQUENCE)?.der, next(SEQUENCE)?);
        let [start, end] = next(SEQUENCE)?.fields(SEQUENCE)?[..] else { return None };
        let (subject, public_key) = (next(SEQUENCE)?, next(SEQUENCE)?.der);
        let has_unique_identifier = [next(0x81), next(0x82)] != [None, None];
        let extensions = next(0xa3).map_or(Some(Vec::new()), |it| Element::read(it.value)?.fields(SEQUENCE))?;
        fields.next().is_none().then_some(Self {
            der,
            is_version_1,
            serial,
            algorithm,
            issuer,
            subject,
            lifetime: Lifetime { not_before: time(start)?, not_after: time(end)? },
            starts_before_1970: is_before_1970(start),
            public_key,
            has_unique_identifier,
            extensions: extensions.into_iter().map(Extension::parse).collect::<Option<_>>()?,
        })
    }

    /// The subject, safe to print.
    pub fn subject_text(&self) -> String {
        names::text(self.subject)
    }

    /// Starts a sentence about the certificate at this index of a chain.
    pub(super) fn describe(&self, index: usize, cause: &str) -> String {
        format!("certificate {} ({}) {cause}", index + 1, self.subject_text())
    }

    pub(super) fn is_critical(&self, id: ObjectIdentifier) -> bool {
        self.extensions.iter().any(|it| it.is_critical && it.is_among(&[id]))
    }

    /// Decodes an extension with `decode`, if it is present.
    pub(super) fn extension_with<T>(
        &self,
        id: ObjectIdentifier,
        decode: impl FnOnce(&'a [u8]) -> Option<T>,
    ) -> Result<Option<T>, String> {
        let mut found = self.extensions.iter().filter(|it| it.is_among(&[id]));
        let Some(first) = found.next() else { return Ok(None) };
        let value = decode(first.value).filter(|_| found.next().is_none());
        value.map(Some).ok_or_else(|| format!("has a malformed or repeated extension {id}"))
    }

    pub(super) fn extension<T: Decode<'a> + AssociatedOid>(&self) -> Result<Option<T>, String> {
        self.extension_with(T::OID, |value| T::from_der(value).ok())
    }

    /// The fields of an extension that is a SEQUENCE.
    pub(super) fn fields_of(&self, id: ObjectIdentifier) -> Result<Option<Vec<Element<'a>>>, String> {
        self.extension_with(id, |value| Element::read(value)?.fields(SEQUENCE))
    }

    pub(in crate::ca) fn key_identifier(&self) -> Option<Vec<u8>> {
        Some(self.extension::<SubjectKeyIdentifier>().ok()??.0.as_bytes().to_vec())
    }

    pub(super) fn named_issuer(&self) -> Result<NamedIssuer<'a>, String> {
        let fields = self.fields_of(AuthorityKeyIdentifier::OID)?.unwrap_or_default();
        let part = |tag: u8| fields.iter().find(|field| field.tag == tag).map(|field| field.value);
        let directory_name = part(0xa1).and_then(Element::read).filter(|name| name.tag == 0xa4);
        let issuer = directory_name.and_then(|name| Element::read(name.value));
        Ok(NamedIssuer { key: part(0x80), issuer, serial: part(0x82) })
    }

    /// Whether it names `other` as its issuer. The signature is not verified.
    pub(super) fn names_as_issuer(&self, other: &Self) -> bool {
        let keys = self.named_issuer().unwrap_or_default().key.zip(other.key_identifier());
        names::are_equivalent(self.issuer, other.subject) && keys.is_none_or(|(named, key)| named == key)
    }

    /// How many CAs may follow it, or `None` if it is not a CA certificate.
    pub(super) fn path_length(&self, is_root: bool) -> Result<Option<usize>, String> {
        const TRUE: &[u8] = &[BOOLEAN, 1, 0xff];
        Ok(match self.fields_of(BasicConstraints::OID)?.as_deref() {
            None if is_root && self.is_version_1 => Some(usize::MAX),
            Some([Element { der: TRUE, .. }]) => Some(usize::MAX),
            Some([Element { der: TRUE, .. }, limit]) => u32::from_der(limit.der).ok().map(|limit| limit as usize),
            _ => None,
        })
    }
}

fn time(element: Element) -> Option<Timestamp> {
    match Time::from_der(element.der) {
        Ok(time) => Some(Timestamp(time.to_unix_duration().as_secs() * 1000)),
        Err(_) => is_before_1970(element).then_some(Timestamp(0)),
    }
}

fn is_before_1970(time: Element) -> bool {
    let digits = time.value.strip_suffix(b"Z").filter(|digits| digits.iter().all(u8::is_ascii_digit));
    digits.is_some_and(|digits| match (time.tag, digits.len()) {
        (UTC_TIME, 12) => matches!(digits[0], b'5' | b'6'),
        (GENERALIZED_TIME, 14) => digits < b"1970".as_slice(),
        _ => false,
    })
}
