//! Classifies a request by the first 32 bytes of its encoding.
//!
//! An owner's operation starts with its cluster's id, or with a prefix of its own if it has several or hardware
//! signers. Every other kind starts with a fixed text. Admission, pricing, prechecks and execution all dispatch on
//! [`RequestKind`]. Replicas must classify old logs exactly as before, so neither a prefix nor its first protocol
//! version ever changes.

use torrens_registry::ca::acme::deactivation::Deactivation;
use torrens_registry::ca::acme::{ChallengeResponse, Finalization, KeyChange, Revocation};
use torrens_registry::ca::time_stamp;
use torrens_registry::directory::quota::change::SignedChange;
use torrens_registry::directory::rules::{
    WITH_ACME, WITH_ACME_ACCOUNTS, WITH_CHALLENGES, WITH_LARGE_UPDATES, WITH_LOST_CERTIFICATES, WITH_NOTES,
    WITH_PROPOSALS, WITH_QUOTAS, WITH_REVOCATION, WITH_SIG0, WITH_STABLE_ACME_URLS, WITH_TIME_STAMPS,
};
use torrens_registry::directory::staged::Staged;
use torrens_registry::directory::terms::change::ApprovedTerms;
use torrens_registry::directory::update::SignedUpdate;
use torrens_registry::governance::{SignedAction, SignedStatement};
use torrens_registry::internal::{LostCertificate, SignedNote};

/// The prefix that [`Rules::read`](torrens_registry::directory::rules::Rules::read) expects.
const UPGRADE_PREFIX: &[u8; 32] = b"torrens: go over to other rules ";

/// The first protocol version of a kind that every version has.
const ALWAYS: u16 = 0;

/// What a request's prefix claims that it is. The rest of it may be malformed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum RequestKind {
    /// An owner's operation, or bytes without a known prefix.
    Operation,
    Upgrade,
    Terms,
    Order,
    Revocation,
    ChallengeResponse,
    KeyChange,
    TimeStamp,
    Update,
    Extension(Extension),
}

/// The kinds that decode to a [`Request`](super::extensions::Request).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Extension {
    Quota,
    Deactivation,
    Proposal,
    Statement,
    Staged,
    LostCertificate,
    Note,
}

/// Whether some bytes start with one kind's prefix.
type HasPrefix = fn(&[u8]) -> bool;

/// Each kind with its first protocol version. The prefixes are distinct and equally long, so at most one row matches.
const KINDS: &[(HasPrefix, RequestKind, u16)] = &[
    (|bytes| bytes.starts_with(UPGRADE_PREFIX), RequestKind::Upgrade, ALWAYS),
    (Finalization::is_meant, RequestKind::Order, WITH_ACME),
    (Revocation::is_meant, RequestKind::Revocation, WITH_REVOCATION),
    (time_stamp::Request::is_meant, RequestKind::TimeStamp, WITH_TIME_STAMPS),
    (SignedUpdate::is_meant, RequestKind::Update, WITH_SIG0),
    (ChallengeResponse::is_meant, RequestKind::ChallengeResponse, WITH_CHALLENGES),
    (KeyChange::is_meant, RequestKind::KeyChange, WITH_CHALLENGES),
    (KeyChange::is_dated_by_nonce, RequestKind::KeyChange, WITH_STABLE_ACME_URLS),
    (SignedChange::is_meant, RequestKind::Extension(Extension::Quota), WITH_QUOTAS),
    (Deactivation::is_meant, RequestKind::Extension(Extension::Deactivation), WITH_ACME_ACCOUNTS),
    (SignedAction::is_meant, RequestKind::Extension(Extension::Proposal), WITH_PROPOSALS),
    (SignedStatement::is_meant, RequestKind::Extension(Extension::Statement), WITH_PROPOSALS),
    (Staged::is_meant, RequestKind::Extension(Extension::Staged), WITH_LARGE_UPDATES),
    (LostCertificate::has_prefix, RequestKind::Extension(Extension::LostCertificate), WITH_LOST_CERTIFICATES),
    (SignedNote::has_prefix, RequestKind::Extension(Extension::Note), WITH_NOTES),
];

/// A request's kind, and the first protocol version that has its prefix.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Class {
    pub kind: RequestKind,
    pub since: u16,
}

/// Classifies any bytes, without decoding them.
pub(crate) fn classify(bytes: &[u8]) -> Class {
    let listed = KINDS.iter().find(|(has_prefix, ..)| has_prefix(bytes)).map(|&(_, kind, since)| Class { kind, since });
    // A change of terms has several prefixes, from different versions.
    let terms = || ApprovedTerms::since_rules(bytes).map(|since| Class { kind: RequestKind::Terms, since });
    listed.or_else(terms).unwrap_or(Class { kind: RequestKind::Operation, since: ALWAYS })
}

impl Class {
    /// The kind as which protocol `version` executes the request. A version takes a later prefix for the cluster id of
    /// an operation. If that operation is validly signed, it is refused with a stored outcome.
    pub fn under(self, version: u16) -> RequestKind {
        if version >= self.since { self.kind } else { RequestKind::Operation }
    }
}

#[cfg(test)]
mod tests;
