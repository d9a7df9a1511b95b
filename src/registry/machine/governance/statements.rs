//! Executes replicas' statements ([`Statement`]).

use crate::machine::{Executed, Machine};
use torrens_core::committee::ReplicaId;
use torrens_core::time::Timestamp;
use torrens_registry::directory::refusal::Refusal;
use torrens_registry::directory::rejection::Rejection;
use torrens_registry::governance::{Origin, Statement, VerifiedStatement};
use torrens_registry::protocol::outcome::Accepted;

/// Implemented once for each variant of [`Statement`].
pub(crate) trait Handler {
    /// Validates the statement in the current state, on admission and again before [`Self::apply`]. A Byzantine member
    /// can sign anything, so refuse whatever is oversized or adds nothing to the state. An error is a plain sentence,
    /// which is not replicated state.
    fn check(&self, machine: &Machine, origin: Origin, now: Timestamp) -> Result<(), String>;

    /// Applies the statement, which has just passed [`Self::check`].
    fn apply(&self, machine: &mut Machine, origin: Origin, executed: &mut Executed);

    /// Microseconds of CPU time that the proposer pays in addition to bytes, rows and the signature
    /// ([`crate::metering::cost`]).
    fn cost(&self, _: &Machine) -> u64 {
        0
    }
}

fn handler(statement: &Statement) -> Result<&dyn Handler, Refusal> {
    match statement {
        Statement::DsObservation(statement) => Ok(statement),
        Statement::KeyGeneration(statement) => Ok(statement),
        Statement::ZoneCheck(statement) => Ok(statement),
        Statement::ZonePart(statement) => Ok(statement),
        Statement::Epoch(statement) => Ok(statement),
        Statement::Founders(statement) => Ok(statement),
        Statement::Objection(statement) => Ok(statement),
        Statement::Roster(statement) => Ok(statement),
        Statement::Rotation(statement) => Ok(statement),
        _ => Err(Rejection::BadStatement.because("this release cannot execute such a statement")),
    }
}

impl Machine {
    pub(crate) fn check_statement(&self, verified: &VerifiedStatement, now: Timestamp) -> Result<(), Refusal> {
        let valid_until = verified.valid_until();
        if valid_until < now {
            return Err(Refusal::Expired { valid_until, now });
        }
        let is_for_newcomers = matches!(
            verified.statement(),
            Statement::Epoch(_) | Statement::Rotation(_) | Statement::Roster(_) | Statement::KeyGeneration(_)
        );
        if !is_for_newcomers && !self.core.committee.contains(verified.origin().member) {
            return Err(Rejection::BadStatement.because("only members can make such a statement"));
        }
        let checked = handler(verified.statement())?.check(self, verified.origin(), now);
        checked.map_err(|reason| Rejection::BadStatement.because(reason))
    }

    pub(crate) fn execute_statement(
        &mut self,
        verified: &VerifiedStatement,
        proposer: ReplicaId,
        executed: &mut Executed,
    ) -> Result<Accepted, Refusal> {
        let handler = handler(verified.statement())?;
        self.budget.charge_operation(proposer, handler.cost(self));
        self.check_statement(verified, self.core.progress.agreed_time)?;
        handler.apply(self, verified.origin(), executed);
        Ok(self.accept_in(None))
    }
}
