//! The only module that hands messages to the signing scheduler. It has one function for each kind of signed object.
//!
//! No function accepts plain bytes: each builds its message, or takes a type that only a builder or a linter returns.
//! `.ci/run clippy-release` rejects any other caller of the scheduler. `docs/auditors/audit-scope.md` traces each function
//! back to its authorization.
#![allow(clippy::disallowed_methods, reason = "this module is the boundary")]

use std::ops::Deref;

use serde::{Deserialize, Serialize};

use crate::ca::issuers::label;
use torrens_registry::ca::crl::{Edition, Entry};
use torrens_registry::ca::root::AuthorityError;
use torrens_registry::ca::time_stamp::{self, Signable};
use torrens_registry::ca::{self, Authority, Issuable, renewal};
use torrens_registry::governance::authorities::{AuthoritySet, Coverage, Issuer, IssuerKey};
use torrens_registry::signing::bulk::Joined;
use torrens_registry::signing::keyring::SigningKey;
use torrens_registry::signing::rrsig::ToBeSigned;
use torrens_registry::signing::{Assignment, Event, KeyId, Scheduler, TaskId};

const HAS_ZONE_KEY: &str = "the scheduler has every key of a ring";

/// A task, and the DER that its signature will complete.
pub(crate) type Started = (TaskId, Vec<u8>);

/// A TBSCertificate that has passed the linter. It waits in the replicated state, so it can also come from a row.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(transparent)]
pub(crate) struct LintedCertificate(Vec<u8>);

impl From<Issuable> for LintedCertificate {
    fn from(issuable: Issuable) -> Self {
        Self(issuable.into_tbs())
    }
}

#[cfg(test)]
impl From<Vec<u8>> for LintedCertificate {
    fn from(unchecked: Vec<u8>) -> Self {
        Self(unchecked)
    }
}

impl Deref for LintedCertificate {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        &self.0
    }
}

/// Signs one RRset.
pub(crate) fn rrsig(scheduler: &mut Scheduler, key: &SigningKey, rrsig: ToBeSigned) -> TaskId {
    scheduler.open(KeyId::Zone(key.label.clone()), rrsig.message).expect(HAS_ZONE_KEY)
}

/// Signs many RRsets in one task.
pub(crate) fn rrsigs(scheduler: &mut Scheduler, key: &SigningKey, rrsigs: impl Iterator<Item = ToBeSigned>) -> TaskId {
    scheduler.open_bulk(&key.label, Joined::new(rrsigs.map(|rrsig| rrsig.message))).expect(HAS_ZONE_KEY)
}

/// Opens the task for a ZONEMD record, which will cover the signatures of the tasks from `first` on.
pub(crate) fn reserve_zonemd(scheduler: &mut Scheduler, key: &SigningKey, first: TaskId) -> TaskId {
    scheduler.open_after(KeyId::Zone(key.label.clone()), first).expect(HAS_ZONE_KEY)
}

/// Signs the ZONEMD record of a reserved task, once the signatures that it covers are ordered.
pub(crate) fn zonemd(scheduler: &mut Scheduler, reserved: TaskId, rrsig: ToBeSigned) -> Vec<Event> {
    scheduler.fix(reserved, rrsig.message)
}

/// Like [`zonemd`], for signatures that this replica has received but consensus has not ordered.
pub(crate) fn speculative_zonemd(scheduler: &mut Scheduler, reserved: TaskId, rrsig: ToBeSigned) -> Option<Assignment> {
    scheduler.sign_early(reserved, rrsig.message)
}

/// Signs a leaf certificate.
pub(crate) fn certificate(scheduler: &mut Scheduler, key: IssuerKey, certificate: &LintedCertificate) -> TaskId {
    open(scheduler, key, certificate.to_vec())
}

/// Like [`certificate`], for the protocol versions in which every RSA share needs a proof.
pub(crate) fn proven_certificate(scheduler: &mut Scheduler, certificate: &LintedCertificate) -> TaskId {
    scheduler.open(KeyId::Authority, certificate.to_vec()).expect("the scheduler was made with the CA's key")
}

/// Signs a CRL.
pub(crate) fn crl(
    scheduler: &mut Scheduler,
    (key, authority): (IssuerKey, &Authority),
    edition: Edition,
    entries: Vec<Entry>,
) -> Started {
    open_urgent(scheduler, key, ca::crl::build(authority, edition, entries.into_iter()))
}

/// Signs the certificate of an issuer's TSA key. Returns `None` if it has no such key, or the linter refuses.
pub(crate) fn tsa_certificate(scheduler: &mut Scheduler, issuer: &Issuer, authority: &Authority) -> Option<Started> {
    let to_be_signed = renewal::tsa_tbs(authority, issuer.tsa_public_key.as_ref()?).ok()?;
    Some(open_urgent(scheduler, issuer.key, to_be_signed))
}

/// Like [`tsa_certificate`], for the founding issuer of an RSA cluster, whose key is also the TSA key.
pub(crate) fn founding_tsa_certificate(scheduler: &mut Scheduler, founding: &Authority) -> Option<TaskId> {
    let signable = time_stamp::certificate::to_be_signed(founding).ok()?;
    Some(open(scheduler, IssuerKey::Rsa, signable.into_bytes()))
}

/// Signs the attributes of a time-stamp token.
pub(crate) fn time_stamp(scheduler: &mut Scheduler, key: IssuerKey, attributes: Signable) -> TaskId {
    open(scheduler, key, attributes.into_bytes())
}

/// Signs an issuer's CSR for an outside root. Returns `None` while the issuer has no key.
pub(crate) fn csr(
    scheduler: &mut Scheduler,
    (set, issuer): (&AuthoritySet, &Issuer),
    version: u16,
    coverage: &Coverage,
) -> Option<Result<Started, AuthorityError>> {
    Some(set.request_info_in(version, issuer, coverage)?.map(|info| open_urgent(scheduler, issuer.key, info)))
}

fn open_urgent(scheduler: &mut Scheduler, key: IssuerKey, message: Vec<u8>) -> Started {
    let task = open(scheduler, key, message.clone());
    scheduler.prioritize(task);
    (task, message)
}

fn open(scheduler: &mut Scheduler, key: IssuerKey, message: Vec<u8>) -> TaskId {
    let task = match label(key) {
        Some(label) => scheduler.open(KeyId::Zone(label), message),
        None => scheduler.open_unproven(message),
    };
    task.expect("the scheduler has an issuer's keys until it is retired")
}
