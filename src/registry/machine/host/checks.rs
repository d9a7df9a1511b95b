//! The admission checks that depend on the state, the pool and the local clock.

use super::RegistryHost;
use crate::requests::admission::{Subject, Submission};
use torrens_core::time::Timestamp;
use torrens_driver::host::Local;
use torrens_registry::directory::operation::{Operation, VerifiedOperation};
use torrens_registry::protocol::outcome;
use torrens_registry::protocol::refusal::AdmissionError;

/// Whether the request is not valid yet. It would keep rounds running while it waits.
pub(super) fn is_too_early(submission: &Submission, now: Timestamp) -> bool {
    match submission.content() {
        Subject::Operation(verified) => outcome::is_too_early(verified.operation().valid_until, now),
        Subject::Order(finalization) => outcome::is_too_early(finalization.order().until, now),
        Subject::Response(response) => outcome::is_too_early(response.authorization.until, now),
        Subject::KeyChange(change) => outcome::is_too_early(change.place.until, now),
        Subject::TimeStamp(request) => outcome::is_too_early(request.until, now),
        Subject::Request(request) => request.valid_until().is_some_and(|until| outcome::is_too_early(until, now)),
        Subject::Update(update) => update.is_too_early(now),
        Subject::Envelope(_) | Subject::Upgrade | Subject::Terms(_) | Subject::Revocation(_) => false,
    }
}

/// Whether this replica has growth quota for the request, after those in its pool. For an observer, the members decide.
pub(super) fn has_growth_quota(local: &Local<'_, RegistryHost>, submission: &Submission) -> bool {
    let Some(me) = local.seat else { return true };
    let now = local.now();
    match submission.content() {
        Subject::Operation(verified) => {
            let others = local.pool.growing(&verified.operation().zone);
            local.machine.has_room_beside(others, me, verified, now)
        }
        Subject::Envelope(_) => local.machine.has_room_for_sealed(me, now),
        Subject::Update(update) => {
            local.machine.has_room_for_update(local.pool.growing(update.zone()), me, update, now)
        }
        Subject::Upgrade | Subject::Terms(_) | Subject::Order(_) | Subject::Request(_) => true,
        Subject::Revocation(_) | Subject::Response(_) | Subject::KeyChange(_) | Subject::TimeStamp(_) => true,
    }
}

impl RegistryHost {
    /// Checks requests against the state if anonymous clients can send them, so that refusals do not load all replicas.
    pub(super) fn check_anonymous(
        &mut self,
        local: &Local<'_, Self>,
        submission: &Submission,
    ) -> Result<(), AdmissionError> {
        let now = local.machine.progress().agreed_time;
        let is_pressed = || local.seat.is_some_and(|me| local.machine.is_pressed(me, local.clock));
        match submission.content() {
            Subject::Order(finalization) => {
                // A proposer is charged for refusals, so the order must be acceptable after those that are already in
                // the pool.
                self.orders.retain(|digest, _| local.pool.contains(digest));
                let order = local.machine.admit_order(finalization, self.orders.values())?;
                self.orders.insert(submission.digest(), order);
                Ok(())
            }
            Subject::Revocation(revocation) => Ok(local.machine.check_acme_revocation(revocation, now).map(drop)?),
            Subject::Response(response) => Ok(local.machine.check_response(response, now).map(drop)?),
            Subject::KeyChange(change) => Ok(local.machine.check_key_change(change, now).map(drop)?),
            Subject::TimeStamp(_) if local.seat.is_some_and(|me| !local.machine.may_stamp(me, now)) => {
                Err(AdmissionError::Busy)
            }
            Subject::TimeStamp(_) => Ok(()),
            // Admission has verified its signature against the state.
            Subject::Update(_) => Ok(()),
            Subject::Request(request) if request.is_unpredictable() && is_pressed() => Err(AdmissionError::Busy),
            Subject::Request(request) => Ok(local.machine.check_request(request, now)?),
            Subject::Terms(change) => Ok(local.machine.directory().check_terms(change, now)?),
            Subject::Operation(verified) if is_pressed() => check_acceptable(local, verified, now),
            Subject::Operation(_) | Subject::Envelope(_) | Subject::Upgrade => Ok(()),
        }
    }
}

/// For a replica that has proposed many refused operations lately: checks that the state would accept this one, or that
/// its predecessor is pending.
fn check_acceptable(
    local: &Local<'_, RegistryHost>,
    verified: &VerifiedOperation,
    now: Timestamp,
) -> Result<(), AdmissionError> {
    let Operation { title, sequence, previous, .. } = verified.operation();
    let next = local.machine.directory().title(title).map_or(0, |title| title.sequence + 1);
    let follows = || local.pool.contains(previous) || local.pool.is_in_dag(previous);
    match *sequence > next {
        true if follows() => Ok(()),
        true => Err(AdmissionError::Busy),
        false => Ok(local.machine.check_next(verified, now)?),
    }
}
