//! What a client reads of an answer: the time-stamp, if the authority signed it for what was asked.
//!
//! Replicas write a token in one way only. So it is written again from the few values that are read here, and compared:
//! nothing else can stand in it.

use x509_cert::der::asn1::AnyRef;
use x509_cert::der::{DateTime, Decode, Reader, SliceReader};

use super::certificate::Certificate;
use super::query::Content;
use super::response::granted;
use super::token::Facts;
use crate::ca::authority::Authority;
use crate::ca::certificate::{RsaSignature, is_signed, signed_parts, verify_signature};
use crate::ca::encoding::der;

/// What a time-stamp says of a document.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Stamped {
    /// Place of the query in the order of all that the network does.
    pub position: u64,
    /// Microseconds since the epoch, at which the document was there.
    pub time: u64,
}

/// Why an answer is of no use.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum NotStamped {
    #[error("rejected the time-stamp request: {0}")]
    Rejected(String),
    #[error("returned a time-stamp that the cluster did not sign for this document")]
    Forged,
}

/// What a TimeStampResp, DER, proves to whoever asked for `content` and the certificate. `above`: the certificates
/// between the authority and the root.
pub fn read(reply: &[u8], content: &Content, authority: &Authority, above: &[Vec<u8>]) -> Result<Stamped, NotStamped> {
    let fields = AnyRef::from_der(reply).ok().and_then(within).ok_or(NotStamped::Forged)?;
    let [_, token] = fields[..] else {
        return Err(fields.first().and_then(|status| why(*status)).map_or(NotStamped::Forged, NotStamped::Rejected));
    };
    let is_whole = granted(&der(&token)) == reply;
    stamped(token, content, authority, above).filter(|_| is_whole).ok_or(NotStamped::Forged)
}

/// What stands in a constructed value.
fn within(value: AnyRef<'_>) -> Option<Vec<AnyRef<'_>>> {
    let (mut reader, mut values) = (SliceReader::new(value.value()).ok()?, Vec::new());
    while !reader.is_finished() {
        values.push(reader.decode().ok()?);
    }
    Some(values)
}

/// The one value in a constructed one.
fn inner(value: AnyRef<'_>) -> Option<AnyRef<'_>> {
    within(value)?.first().copied()
}

/// The text of a PKIStatusInfo.
fn why(status: AnyRef<'_>) -> Option<String> {
    let text = inner(*within(status)?.get(1)?)?;
    std::str::from_utf8(text.value()).ok().map(str::to_owned)
}

fn stamped(token: AnyRef<'_>, content: &Content, authority: &Authority, above: &[Vec<u8>]) -> Option<Stamped> {
    let signed = within(inner(*within(token)?.get(1)?)?)?;
    let [_, _, info, certificates, signers] = signed[..] else { return None };
    let info = inner(*within(info)?.get(1)?)?;
    let info = within(AnyRef::from_der(info.value()).ok()?)?;
    let position = u64::from_der(&der(info.get(3)?)).ok()?;
    let time = micros(std::str::from_utf8(info.get(4)?.value()).ok()?)?;
    let signature: RsaSignature = within(inner(signers)?)?.last()?.value().try_into().ok()?;
    let own = |certificate: AnyRef<'_>| {
        let bytes = der(&certificate);
        let signature = signed_parts(&bytes).ok()?.2.as_bytes()?.try_into().ok()?;
        Some(Certificate::new(authority, &signature)).filter(|own| own.der() == bytes)
    };
    let certificate = within(certificates)?.into_iter().find_map(own)?;
    let facts = Facts { content, position, time };
    let attributes = facts.to_be_signed(&certificate).ok()?.into_bytes();
    let is_sound = facts.token(&certificate, &signature, Some(above)) == der(&token)
        && verify_signature(certificate.der(), authority)
        && is_signed(&attributes, &signature, authority);
    is_sound.then_some(Stamped { position, time })
}

/// Microseconds since the epoch of a GeneralizedTime, as tokens have it.
fn micros(text: &str) -> Option<u64> {
    let (whole, fraction) = text.strip_suffix('Z')?.split_at_checked(14)?;
    let [year, month, day, hour, minute, second] =
        [0..4, 4..6, 6..8, 8..10, 10..12, 12..14].map(|digits| whole.get(digits).unwrap_or_default());
    let seconds: DateTime = format!("{year}-{month}-{day}T{hour}:{minute}:{second}Z").parse().ok()?;
    let fraction = fraction.strip_prefix('.').unwrap_or_default();
    let micros: u64 = format!("{fraction:0<6}").parse().ok()?;
    seconds.unix_duration().as_secs().checked_mul(1_000_000)?.checked_add(micros)
}
