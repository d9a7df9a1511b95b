//! Predicts whether a request would be accepted, so that a replica does not propose what it would be charged for.

use super::extensions::Request;
use super::kind::{RequestKind, classify};
use crate::machine::Machine;
use torrens_core::committee::ReplicaId;
use torrens_core::crypto::coin::CoinValue;
use torrens_core::time::Timestamp;
use torrens_registry::ca::acme::{ChallengeResponse, Finalization, KeyChange, Revocation};
use torrens_registry::directory::decide::{admit, decide};
use torrens_registry::directory::operation::VerifiedOperation;
use torrens_registry::directory::refusal::Refusal;
use torrens_registry::directory::terms::change::ApprovedTerms;
use torrens_registry::directory::update::SignedUpdate;

impl Machine {
    /// Whether `proposer` has used half its quota of refusals, and should check what it proposes
    /// ([`crate::metering::refusal_quota`]).
    #[doc(hidden)]
    pub fn is_pressed(&self, proposer: ReplicaId, now: Timestamp) -> bool {
        self.refusal_quota.is_half_used(proposer, now)
    }

    /// Whether the request in these bytes would be accepted now, in a block of `proposer`. Admission has checked that
    /// the active protocol version has its kind.
    #[doc(hidden)]
    pub fn would_accept(&self, bytes: &[u8], proposer: ReplicaId, now: Timestamp) -> bool {
        let (class, version) = (classify(bytes), self.rules.in_force());
        match class.kind {
            RequestKind::TimeStamp if version >= class.since => self.may_stamp(proposer, now),
            RequestKind::Operation | RequestKind::TimeStamp => {
                admit(bytes, version).is_ok_and(|verified| self.check_next(&verified, now).is_ok())
            }
            RequestKind::Upgrade => self.rules.read(bytes).is_some_and(|upgrade| upgrade.is_ok()),
            RequestKind::Terms => {
                let read = ApprovedTerms::read(bytes, &self.rules);
                read.is_ok_and(|(change, _)| self.directory.check_terms(&change, now).is_ok())
            }
            RequestKind::Order => Finalization::read(bytes).is_ok_and(|it| self.would_finalize(&it, now).is_ok()),
            RequestKind::Revocation => {
                Revocation::read(bytes).is_ok_and(|it| self.check_acme_revocation(&it, now).is_ok())
            }
            RequestKind::ChallengeResponse => {
                ChallengeResponse::read(bytes).is_ok_and(|it| self.check_response(&it, now).is_ok())
            }
            RequestKind::KeyChange => KeyChange::read(bytes).is_ok_and(|it| self.check_key_change(&it, now).is_ok()),
            RequestKind::Update => SignedUpdate::read(bytes).is_ok_and(|it| self.decide_update(&it, now).is_ok()),
            RequestKind::Extension(_) => {
                let read = Request::read(bytes, &self.rules, &self.directory);
                read.is_ok_and(|request| !request.is_unpredictable() && self.check_request(&request, now).is_ok())
            }
        }
    }

    /// Whether this operation would be accepted now, or after a short wait in the pool.
    #[doc(hidden)]
    pub fn check_next(&self, verified: &VerifiedOperation, now: Timestamp) -> Result<(), Refusal> {
        let change = match decide(&self.directory, verified, self.context(now)) {
            Err(refusal) if refusal.is_too_soon() => return Ok(()),
            decided => decided?,
        };
        if let Some(asked) = change.certificate() {
            self.requested_certificate(asked, &CoinValue::UNKNOWN)?;
        }
        let revocation = change.revocation();
        revocation.map_or(Ok(()), |asked| self.check_revocation(&verified.operation().title, asked).map(drop))
    }
}
