//! The kinds of request that were added in protocol version 15 or later. Each has its own prefix.
//!
//! `Action` and `Subject` are released exhaustive enums, so a new kind of request becomes a variant of [`Request`]. A
//! replica reads and checks a request before it proposes it, and every replica does both again when it executes it.

use std::sync::Arc;

use super::kind::{Extension, RequestKind, classify};
use crate::machine::{Executed, Machine};
use torrens_core::committee::ReplicaId;
use torrens_core::crypto::digest::Digest;
use torrens_core::time::Timestamp;
use torrens_registry::ca::acme::deactivation::{Deactivation, Target};
use torrens_registry::directory::Directory;
use torrens_registry::directory::quota::change::VerifiedChange;
use torrens_registry::directory::refusal::Refusal;
use torrens_registry::directory::rules::{NEWEST, Rules, WITH_POST_QUANTUM_KEYS};
use torrens_registry::directory::staged::Staged;
use torrens_registry::governance::{SignedAction, SignedStatement, VerifiedAction, VerifiedStatement};
use torrens_registry::internal::post_quantum::mentions_post_quantum_key;
use torrens_registry::internal::{LostCertificate, VerifiedNote};
use torrens_registry::protocol::outcome::{Accepted, Outcome};
use torrens_registry::protocol::refusal::AdmissionError;
use torrens_state::Moment;

/// A request whose signatures are valid.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum Request {
    Quota(VerifiedChange),
    Deactivation(Deactivation),
    Proposal(VerifiedAction),
    Statement(Box<VerifiedStatement>),
    Staged(Box<Staged>),
    /// Its signature is verified with the state, which has the issuers' keys.
    LostCertificate(LostCertificate),
    Note(VerifiedNote),
}

impl Request {
    /// The first protocol version that has the request with this prefix, or `None` if the prefix is not a request's.
    pub fn since_rules(bytes: &[u8]) -> Option<u16> {
        let class = classify(bytes);
        matches!(class.kind, RequestKind::Extension(_)).then_some(class.since)
    }

    /// The first protocol version that has this kind of proposal, statement or key, if the cluster may not be there yet.
    pub(crate) fn since_version(bytes: &[u8], rules: &Rules) -> Option<u16> {
        let action = || SignedAction::since_version(bytes);
        let statement = || SignedStatement::from_bytes(bytes).map(|signed| signed.statement.since_version());
        let key = || mentions_post_quantum_key(bytes).then_some(WITH_POST_QUANTUM_KEYS);
        (rules.in_force() < NEWEST).then(|| action().or_else(statement).or_else(key)).flatten()
    }

    /// Decodes a request and verifies its signatures.
    pub fn read(bytes: &[u8], rules: &Rules, directory: &Directory) -> Result<Self, AdmissionError> {
        // The decoder of quota changes refuses any other prefix as malformed.
        let extension = if let RequestKind::Extension(it) = classify(bytes).kind { it } else { Extension::Quota };
        Ok(match extension {
            Extension::Deactivation => Self::Deactivation(Deactivation::read(bytes)?),
            Extension::Proposal => Self::Proposal(VerifiedAction::read(bytes, rules)?),
            Extension::Note => Self::Note(VerifiedNote::read(bytes, rules)?),
            Extension::Statement => Self::Statement(Box::new(VerifiedStatement::read(bytes, rules)?)),
            Extension::Staged => Self::Staged(Box::new(Staged::read_under(rules.in_force(), bytes, rules.network())?)),
            Extension::LostCertificate => {
                Self::LostCertificate(LostCertificate::from_request(bytes).ok_or(Refusal::Malformed)?)
            }
            Extension::Quota => {
                Self::Quota(VerifiedChange::read(bytes, rules, directory).map_err(|error| match error {
                    // The registry key can change, so a replica that forwards this is not necessarily faulty.
                    AdmissionError::Refused(refusal @ Refusal::BadSignature { .. }) => {
                        AdmissionError::NotByOwner(refusal)
                    }
                    error => error,
                })?)
            }
        })
    }

    /// Whether checking the request costs too much to do before it is ordered. A replica that is short of its quota of
    /// refusals leaves such requests to others.
    pub(crate) fn is_unpredictable(&self) -> bool {
        matches!(self, Self::Staged(staged) if !staged.parts().is_empty())
    }

    /// The consensus time at which the request expires, if it does.
    pub fn valid_until(&self) -> Option<Timestamp> {
        match self {
            Self::Quota(change) => change.valid_until(),
            Self::Deactivation(request) => match &request.target {
                Target::Authorization(authorization) => Some(authorization.until),
                Target::Account { .. } => None,
            },
            // It may be signed offline, days ahead. The state of its proposal or key prevents a replay.
            Self::Proposal(_) | Self::Note(_) => None,
            Self::Statement(statement) => Some(statement.valid_until()),
            Self::Staged(staged) => Some(staged.operation().valid_until),
            // A replay is refused, because the certificate is known or has expired.
            Self::LostCertificate(_) => None,
        }
    }
}

impl Machine {
    /// Checks that the request would be accepted at consensus time `now`.
    #[doc(hidden)]
    pub fn check_request(&self, request: &Request, now: Timestamp) -> Result<(), Refusal> {
        match request {
            Request::Quota(change) => self.directory.check_quota_change(change, now),
            Request::Deactivation(request) => self.check_deactivation(request, now).map(drop),
            Request::Proposal(action) => self.check_action(action, now).map(drop),
            Request::Note(note) => self.check_note(note),
            Request::Statement(statement) => self.check_statement(statement, now),
            // A replica that is behind may lack the parts of a commit that the others accept.
            Request::Staged(staged) => self.authorize_staged(staged, now),
            Request::LostCertificate(lost) => self.check_lost(lost, now).map(drop),
        }
    }

    /// Like [`Self::has_room`]. Only execution checks this, because nobody would pay for it on admission.
    pub(super) fn has_room_for_request(&self, proposer: ReplicaId, request: &Request, now: Timestamp) -> bool {
        if let Request::Staged(staged) = request { self.has_room_for_staged(proposer, staged, now) } else { true }
    }

    /// Notes what executing the request reads.
    pub(super) fn meter_request(&mut self, request: &Request) {
        self.charges.reads = self.reads_of_request(request);
        if let Request::Staged(staged) = request {
            self.meter_staged(staged);
        }
    }

    /// Applies a request, unless the current state refuses it.
    fn apply_request(
        &mut self,
        request: &Request,
        proposer: ReplicaId,
        executed: &mut Executed,
    ) -> Result<Accepted, Refusal> {
        let now = self.core.progress.agreed_time;
        match request {
            Request::Quota(change) => {
                self.check_request(request, now)?;
                executed.rows.push(self.directory.change_quota(change, now));
                Ok(self.accept(change.name()))
            }
            Request::Deactivation(deactivation) => {
                self.check_request(request, now)?;
                let title = self.deactivate(deactivation, executed);
                Ok(self.accept(&title))
            }
            Request::Proposal(action) => self.execute_action(action, executed),
            Request::Note(note) => self.execute_note(note, executed),
            Request::Statement(statement) => self.execute_statement(statement, proposer, executed),
            Request::Staged(staged) => self.execute_staged(staged, proposer, executed),
            Request::LostCertificate(lost) => self.record_lost(lost, executed),
        }
    }

    pub(super) fn execute_request(
        &mut self,
        request: &Request,
        digest: Digest,
        proposer: ReplicaId,
        moment: &Moment,
        executed: &mut Executed,
    ) -> Option<Arc<Outcome>> {
        let apply = |machine: &mut Self, executed: &mut Executed| machine.apply_request(request, proposer, executed);
        match request.valid_until() {
            Some(valid_until) => self.execute_once((digest, valid_until), proposer, moment, executed, apply),
            None => {
                self.execute_unless_known((digest, self.core.progress.agreed_time), proposer, moment, executed, apply)
            }
        }
    }
}
