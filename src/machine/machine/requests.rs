//! Requests that are neither an owner's operation nor older than protocol version 15. Each has its own prefix.
//!
//! A replica reads and checks a request before it proposes it, and every replica does both again when it executes it.

use std::sync::Arc;

use super::{Executed, Machine, Moment};
use torrens_core::committee::ReplicaId;
use torrens_core::crypto::digest::Digest;
use torrens_core::time::Timestamp;
use torrens_registry::ca::acme::deactivation::{Deactivation, Target};
use torrens_registry::directory::Directory;
use torrens_registry::directory::quota::change::{SignedChange, VerifiedChange};
use torrens_registry::directory::refusal::Refusal;
use torrens_registry::directory::rules::{Rules, WITH_ACME_ACCOUNTS, WITH_QUOTAS};
use torrens_registry::protocol::outcome::{Accepted, Outcome};
use torrens_registry::protocol::refusal::AdmissionError;

/// A request whose signatures are valid.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum Request {
    Quota(VerifiedChange),
    Deactivation(Deactivation),
}

impl Request {
    /// The first protocol version that has the request with this prefix, or `None` if the prefix is not a request's.
    pub fn since_rules(bytes: &[u8]) -> Option<u16> {
        if Deactivation::is_meant(bytes) {
            return Some(WITH_ACME_ACCOUNTS);
        }
        SignedChange::is_meant(bytes).then_some(WITH_QUOTAS)
    }

    /// Decodes a request and verifies its signatures.
    pub fn read(bytes: &[u8], rules: &Rules, directory: &Directory) -> Result<Self, AdmissionError> {
        if Deactivation::is_meant(bytes) {
            return Ok(Self::Deactivation(Deactivation::read(bytes)?));
        }
        VerifiedChange::read(bytes, rules, directory).map(Self::Quota)
    }

    /// The consensus time at which the request expires, if it does.
    pub fn valid_until(&self) -> Option<Timestamp> {
        match self {
            Self::Quota(change) => change.valid_until(),
            Self::Deactivation(request) => match &request.target {
                Target::Authorization(authorization) => Some(authorization.until),
                Target::Account { .. } => None,
            },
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
        }
    }

    /// Applies a request that passed [`Self::check_request`].
    fn apply_request(&mut self, request: &Request, executed: &mut Executed) -> Accepted {
        let now = self.progress.agreed_time;
        match request {
            Request::Quota(change) => {
                executed.rows.push(self.directory.change_quota(change, now));
                self.accept(change.name())
            }
            Request::Deactivation(request) => {
                let title = self.deactivate(request, executed);
                self.accept(&title)
            }
        }
    }

    pub(super) fn execute_request(
        &mut self,
        request: &Request,
        digest: Digest,
        carrier: ReplicaId,
        moment: &Moment,
        executed: &mut Executed,
    ) -> Option<Arc<Outcome>> {
        let now = self.progress.agreed_time;
        let valid_until = request.valid_until().unwrap_or(now);
        self.execute_once((digest, valid_until), carrier, moment, executed, |machine, executed| {
            machine.check_request(request, now)?;
            Ok(machine.apply_request(request, executed))
        })
    }
}
