//! The CA documents of protocol version 15: roots, issuing CAs, TSA certificates and root CRLs.
//!
//! Each builder is a pure function that returns to-be-signed bytes, so replicas and offline operators derive the same
//! document. None of them depends on a signature, so one signing session can cover a whole chain ([`Founding`]).
//! [`assemble_signed`](super::certificate::assemble_signed) adds the signature. [`Authority::from_certificate`],
//! [`Authority::issued_by`] and [`RootCrl::issued_by`] check the result.
//!
//! The profile differs from that of [`super::issuing::certify`] in four ways:
//!
//! - Keys are P-256 or RSA, in any combination.
//! - CA certificates list the timeStamping purpose. Go and GnuTLS require a purpose of the CAs in a chain as well as
//!   of the leaf. An issuing CA lists it even if its root does not, because only Go checks the root.
//! - A serial number is a hash of the certificate's contents, so certifying a key again gives a new one.
//! - An issuing CA certificate can name its root's CRL, which is valid for a year by default.

mod founding;
mod root_crl;
#[cfg(test)]
mod tests;

pub use founding::{Founded, Founding, FoundingFacts};
pub use root_crl::{RootCrl, root_crl_tbs, root_crl_tbs_lasting};

use x509_cert::name::Name as DistinguishedName;

use super::authority::Authority;
use super::certificate::with_placeholder;
use super::encoding::{KEY_IDENTIFIER_LENGTH, key_identifier, key_identifiers};
use super::issuing::{self, issuer_name};
use super::period::{BadTime, Period};
use super::root::{
    AuthorityError, AuthorityFacts, NOWHERE, Profile, check_authority_key, root_name, write_authority, write_identified,
};
use super::time_stamp;
use super::uses::Uses;
use crate::limits::{CERTIFICATE_BACKDATE_S, MAX_TBS};
use torrens_core::crypto::digest::hash;
use torrens_core::time::Timestamp;
use torrens_zone::name::Name;
use torrens_zone::prefix::Prefix;

const DAY_S: u64 = 24 * 3600;
/// Twenty years.
pub const ROOT_VALIDITY_S: u64 = 7305 * DAY_S;
/// Ten years, unless the root expires earlier.
pub const ISSUER_VALIDITY_S: u64 = 3652 * DAY_S;
/// The default from thisUpdate to nextUpdate. BR §4.9.7 allows twelve months.
pub const ROOT_CRL_VALIDITY_S: u64 = 365 * DAY_S;

/// The TBSCertificate of a self-signed root with this key, limited to these zones.
pub fn root_tbs(public_key: &[u8], zones: &[Name], now: Timestamp) -> Result<Vec<u8>, AuthorityError> {
    root_tbs_with_ranges(public_key, zones, &[], now)
}

/// Like [`root_tbs`], for a root that also permits these address ranges.
pub fn root_tbs_with_ranges(
    public_key: &[u8],
    zones: &[Name],
    ranges: &[Prefix],
    now: Timestamp,
) -> Result<Vec<u8>, AuthorityError> {
    check_authority_key(public_key)?;
    let now = now.seconds();
    write_authority(&AuthorityFacts {
        name: &root_name(hash("torrens v1 authority name", &[public_key])),
        public_key,
        zones,
        ranges,
        validity: Period::new(now.saturating_sub(CERTIFICATE_BACKDATE_S), now.saturating_add(ROOT_VALIDITY_S))?,
        uses: Uses::ServersAndClients,
        path_length: 1,
        nowhere: NOWHERE,
        root: None,
        profile: Profile::Renewable { crl_urls: &[] },
    })
}

/// The root that `tbs` describes, for building the documents that are signed together with it. Its certificate has a
/// placeholder signature.
pub fn unsigned_root(tbs: &[u8]) -> Result<Authority, AuthorityError> {
    Authority::read_root(&with_placeholder(tbs).ok_or(AuthorityError::Malformed)?)
}

/// Checks that the root's path length constraint allows an issuing CA.
pub fn check_can_certify(root: &Authority) -> Result<(), AuthorityError> {
    if root.path_length() == 0 {
        return Err(AuthorityError::Issuing("cannot be signed by a root with path length 0: add a new root first"));
    }
    Ok(())
}

/// The TBSCertificate of a new issuing CA, which is named after its key and has the root's name constraints.
/// `root_crl_urls` may be empty.
pub fn issuer_tbs(
    root: &Authority,
    public_key: &[u8],
    now: Timestamp,
    root_crl_urls: &[String],
) -> Result<Vec<u8>, AuthorityError> {
    write_issuer(root, &issuer_name(public_key), public_key, None, now, root_crl_urls)
}

/// Another TBSCertificate for the name and key of an existing CA, under the same root or another one. Whatever that CA
/// has signed also chains through the new certificate.
pub fn reissue_tbs(
    root: &Authority,
    issuer: &Authority,
    now: Timestamp,
    root_crl_urls: &[String],
) -> Result<Vec<u8>, AuthorityError> {
    write_issuer(root, issuer.name(), issuer.public_key(), Some(*issuer.key_identifier()), now, root_crl_urls)
}

fn write_issuer(
    root: &Authority,
    name: &DistinguishedName,
    public_key: &[u8],
    identifier: Option<[u8; KEY_IDENTIFIER_LENGTH]>,
    now: Timestamp,
    crl_urls: &[String],
) -> Result<Vec<u8>, AuthorityError> {
    check_can_certify(root)?;
    check_authority_key(public_key)?;
    if !crl_urls.iter().all(|url| url.is_ascii()) || crl_urls.iter().map(String::len).sum::<usize>() > MAX_TBS {
        return Err(AuthorityError::Issuing("has CRL URLs that are too long or not ASCII"));
    }
    let facts = AuthorityFacts {
        name,
        public_key,
        zones: root.zones(),
        ranges: root.ranges(),
        validity: period_within(root, now, CERTIFICATE_BACKDATE_S + ISSUER_VALIDITY_S)?,
        uses: root.uses(),
        path_length: 0,
        nowhere: root.nowhere(),
        root: Some(root),
        profile: Profile::Renewable { crl_urls },
    };
    let identifier = identifier.filter(|it| key_identifiers(public_key).contains(it));
    let tbs = write_identified(&facts, &identifier.unwrap_or_else(|| key_identifier(public_key)))?;
    issuing::lint::lint(&tbs, root).map_err(AuthorityError::Issuing)?;
    Ok(tbs)
}

/// A period of `length` seconds that starts an hour before `now`, clamped to the root's validity.
fn period_within(root: &Authority, now: Timestamp, length: u64) -> Result<Period, BadTime> {
    let (now, limits) = (now.seconds(), root.validity());
    if !(limits.not_before()..limits.not_after()).contains(&now) {
        return Err(BadTime::AuthorityExpired);
    }
    let start = now.saturating_sub(CERTIFICATE_BACKDATE_S);
    Period::new(start.max(limits.not_before()), (start + length).min(limits.not_after()))
}

/// The TBSCertificate of a time-stamping key, to be signed by `issuer` and valid for as long as it is. A cluster that
/// cannot generate a separate key passes the issuer's own.
pub fn tsa_tbs(issuer: &Authority, public_key: &[u8]) -> Result<Vec<u8>, AuthorityError> {
    check_authority_key(public_key)?;
    let tbs = time_stamp::certificate::build_for_key(issuer, public_key);
    time_stamp::lint::certificate_profile(&tbs, issuer).map_err(|_| AuthorityError::Profile)?;
    Ok(tbs)
}

/// Something that a root may sign, apart from its own certificate.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Document {
    /// An issuing CA. Its certificate has a placeholder signature.
    Issuer(Box<Authority>),
    Crl(RootCrl),
}

impl Document {
    /// Parses to-be-signed bytes, and refuses any that are outside the profile or meant for another root.
    pub fn read(root: &Authority, tbs: &[u8]) -> Result<Self, AuthorityError> {
        if super::crl::serial_in(tbs).is_none() {
            return RootCrl::read(root, tbs).map(Self::Crl);
        }
        let certificate = with_placeholder(tbs).ok_or(AuthorityError::Malformed)?;
        Ok(Self::Issuer(Box::new(Authority::read_issuer(root, &certificate)?)))
    }
}
