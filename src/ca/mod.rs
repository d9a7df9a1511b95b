//! The certificate authority: which certificates the order calls for, to the byte. Pure.
//!
//! Protocol: X.509 certificates and their profile as RFC 5280, server names as RFC 6125 and RFC 9525, the subscriber
//! profile of the CA/Browser Forum's Baseline Requirements (BR) §7.1.2.7 where it can apply to a private root,
//! `sha256WithRSAEncryption` as RFC 8017 §8.2. The life of a certificate:
//!
//! 1. An owner asks in a signed operation: a public key ([`csr`] takes it from a CSR, on the owner's side) and names.
//! 2. When the operation is executed, [`issue`] decides ([`authorize`], [`public_key`]), builds the to-be-signed bytes
//!    from state ([`tbs`], [`profile`]), and lets [`lint`] parse them again.
//! 3. Only lint makes an [`Issuable`], and only an [`Issuable`] opens a signing task. The rule is Boulder's, its
//!    single use kept by move instead of by lock.
//! 4. The combined threshold signature and the bytes give the certificate ([`certificate`]).
//!
//! Stock clients ask by ACME instead: [`acme`]. The same key signs time-stamps: [`time_stamp`]. It is that of an
//! authority beneath the [`root`], which rests: [`issuing`].
//!
//! Deviations:
//! - Nothing of a CSR is taken but its key: extensions and attributes are neither checked nor copied. Its names are
//!   compared with those of an order by ACME, and not looked at otherwise.
//! - The subject has the first name as its common name where it fits, which the BR allow and do not recommend
//!   (§7.1.2.7.2). No client of ours needs it; but kdig 3.2 wants to print the subject of a certificate and gives the
//!   connection up if there is none (GnuTLS itself verifies it), and other old software does likewise.
//! - Only certificates that hold longer than seven days say where the list of revoked ones is ([`crl`]); for others the
//!   BR make that optional (§7.1.2.11.2). No OCSP pointers.
//! - The key identifiers are those of RFC 7093 §2 (SHA-256, leftmost 160 bits), not SHA-1.
//! - The root carries nameConstraints and extKeyUsage, which the BR keep for subordinate CAs: what it may not vouch for
//!   must hold for everybody who trusts it.
//! - The issuing authority's certificate does not say where the root's list of revoked ones is (BR §7.1.2.6 has it so):
//!   whoever looks at that list has it from the file that the network's members signed.
//! - Networks that began with rules before version 12 have one authority, which is the root and issues by itself.

pub mod acme;
pub mod authority;
pub mod authorize;
pub mod certificate;
pub mod crl;
pub mod csr;
mod frozen_text;
pub mod issuing;
pub(crate) mod lifetime;
pub mod lint;
pub mod profile;
pub mod public_key;
pub mod root;
pub mod tbs;
pub mod time_stamp;

pub use authority::Authority;
pub use lint::Issuable;
pub use tbs::Uses;

use crate::time::Timestamp;
use crate::zone::name::Name;

/// What an owner asks for. That the owner holds the title is the directory's to know.
#[derive(Clone, Copy, Debug)]
pub struct Request<'a> {
    pub title: &'a Name,
    /// dNSNames in the order they are to appear.
    pub names: &'a [Name],
    /// SubjectPublicKeyInfo, DER.
    pub public_key: &'a [u8],
    /// How long it is to hold; none: as long as was usual by rules before version 13.
    pub days: Option<u8>,
    /// What it is to be for, if not for all that its authority's certificates are for.
    pub uses: Option<Uses>,
    /// When the title expires, if it does: no certificate outlives it.
    pub title_expires: Option<Timestamp>,
}

/// Where in the order the request was executed.
#[derive(Clone, Copy, Debug)]
pub struct Place<'a> {
    /// The coin of the commit, unpredictable when the operation was submitted.
    pub coin: &'a [u8],
    /// Ordinal of the operation.
    pub position: u64,
    pub agreed_time: Timestamp,
}

/// Why no certificate follows from a request.
#[derive(Debug, thiserror::Error, PartialEq, Eq)]
pub enum NotIssued {
    #[error(transparent)]
    Name(#[from] authorize::NotAuthorized),
    #[error(transparent)]
    Key(#[from] public_key::BadKey),
    #[error(transparent)]
    Time(#[from] profile::BadTime),
    #[error("this CA issues server certificates only")]
    Uses,
    /// Never seen: the builder made what the linter does not know. Nothing is signed then.
    #[error("the certificate would violate the profile: {0}")]
    Lint(#[from] lint::LintError),
}

/// The to-be-signed certificate that `request` calls for, executed at `place`: the same bytes at every replica.
pub fn issue(authority: &Authority, request: &Request, place: &Place) -> Result<Issuable, NotIssued> {
    let names = authorize::authorize(authority, request.title, request.names)?;
    let public_key = public_key::check_public_key(request.public_key)?;
    let validity = profile::validity(authority, place.agreed_time, request.days, request.title_expires)?;
    let uses = request.uses.unwrap_or(authority.uses());
    if !authority.uses().include(uses) {
        return Err(NotIssued::Uses);
    }
    let bytes = tbs::build(&tbs::IssuanceFacts {
        authority,
        serial: profile::serial(place.coin, place.position),
        validity,
        public_key,
        uses,
        names: &names,
    });
    let context = lint::Context {
        authority,
        title: request.title,
        agreed_time: place.agreed_time,
        days: request.days,
        uses,
        title_expires: request.title_expires,
    };
    Ok(lint::lint(bytes, &context)?)
}

#[cfg(test)]
pub(crate) mod testing;
