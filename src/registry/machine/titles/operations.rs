//! Decides and applies owners' operations, and the operators' changes of a zone's terms.

use std::sync::Arc;

use crate::machine::{Executed, Machine};
use crate::metering::charging::MeteredStep;
use torrens_core::committee::ReplicaId;
use torrens_core::crypto::coin::CoinValue;
use torrens_core::crypto::digest::Digest;
use torrens_core::crypto::ed25519::PublicKey;
use torrens_core::time::Timestamp;
use torrens_registry::directory::apply::{Applied, Change};
use torrens_registry::directory::decide::{Context, decide};
use torrens_registry::directory::operation::VerifiedOperation;
use torrens_registry::directory::refusal::Refusal;
use torrens_registry::directory::terms::change::TermsChange;
use torrens_registry::directory::title::HistoryEntry;
use torrens_registry::protocol::outcome::{Accepted, Outcome};
use torrens_state::Moment;

/// An operation would add a step to a deed too soon. It has no outcome, and a later block can include it again.
pub(crate) struct TooSoon;

impl Machine {
    /// Decides and applies an owner's operation, unless it is a duplicate or outside its validity window. Returns its
    /// stored outcome. A refusal has none if its proposer is throttled, nor has an operation that is [`TooSoon`].
    pub(crate) fn execute_operation(
        &mut self,
        verified: &VerifiedOperation,
        proposer: ReplicaId,
        moment: &Moment,
        executed: &mut Executed,
    ) -> Option<Arc<Outcome>> {
        self.execute_or_defer(verified, proposer, moment, executed).unwrap_or(None)
    }

    /// Like [`Self::execute_operation`], but tells whether the operation has to wait.
    pub(crate) fn execute_or_defer(
        &mut self,
        verified: &VerifiedOperation,
        proposer: ReplicaId,
        moment: &Moment,
        executed: &mut Executed,
    ) -> Result<Option<Arc<Outcome>>, TooSoon> {
        let (digest, valid_until) = (verified.digest(), verified.operation().valid_until);
        if self.is_pruned(verified) {
            executed.operations.push(digest);
            return Ok(None);
        }
        let mut is_too_soon = false;
        let others = if self.outcomes.knows(&digest) { 0 } else { verified.signers().len() as u64 - 1 };
        let outcome = self.execute_once((digest, valid_until), proposer, moment, executed, |machine, executed| {
            let result = machine.judge(verified, proposer, &moment.coin, executed);
            is_too_soon = result.as_ref().is_err_and(Refusal::is_too_soon);
            let accepted = result?;
            if machine.is_metered() {
                machine.pruning.note(digest, verified.operation(), &machine.directory);
            }
            Ok(accepted)
        });
        if is_too_soon {
            return Err(TooSoon);
        }
        if others > 0 && outcome.as_ref().is_none_or(|outcome| outcome.result.is_err()) {
            self.refusal_quota.charge_refusal(proposer, others, self.core.progress.agreed_time);
        }
        Ok(outcome)
    }

    /// Whether the operation is ignored because it may repeat one whose outcome was pruned.
    #[doc(hidden)]
    pub fn is_pruned(&self, verified: &VerifiedOperation) -> bool {
        self.pruning.covers(verified.operation()) && !self.outcomes.knows(&verified.digest())
    }

    /// The context in which the next operation is decided.
    pub(crate) fn context(&self, now: Timestamp) -> Context {
        Context {
            network: self.core.network,
            now,
            position: self.core.progress.position + 1,
            rules: self.rules.in_force(),
        }
    }

    pub(super) fn judge(
        &mut self,
        verified: &VerifiedOperation,
        proposer: ReplicaId,
        coin: &CoinValue,
        executed: &mut Executed,
    ) -> Result<Accepted, Refusal> {
        let mut change = decide(&self.directory, verified, self.context(self.core.progress.agreed_time))?;
        self.check_operation_not_suspect(verified.operation())?;
        let certificate = change.certificate();
        let certificate =
            certificate.map(|asked| Ok::<_, Refusal>((self.requested_certificate(asked, coin)?, asked.title.clone())));
        let certificate = certificate.transpose()?;
        let revocation = change.revocation();
        if let Some(revocation) = revocation {
            self.check_revocation(&verified.operation().title, revocation)?;
        }
        change.confirm_revocations(|serial| {
            self.revocable(serial).is_some_and(|it| it.title == verified.operation().title)
                && self.revocations.get(serial).is_none()
        });
        let ended = change.ended_access().clone();
        let applied = self.apply(change, proposer, executed);
        self.end_access(&applied.title, ended, executed);
        if let Some(revocation) = revocation {
            self.revoke(&applied.title, revocation, executed);
        }
        let has_certificate = certificate.is_some();
        if let Some((issuable, title)) = certificate {
            self.queue_certificate(issuable, title, executed);
        }
        let title = applied.title.clone();
        Ok(Accepted { title, serial: self.queue_changes(applied), certificate: has_certificate })
    }

    /// Applies a change that was decided in the current state, and charges the proposer's growth quota.
    pub(super) fn apply(&mut self, change: Change, proposer: ReplicaId, executed: &mut Executed) -> Applied {
        let units = self.directory.growth(&change);
        let cost = change.step_cost();
        let mut applied = self.directory.apply(change);
        self.charges.steps.extend(cost.map(|cost| MeteredStep { title: applied.title.clone(), cost, sealed_by: None }));
        if let Some(growth) = self.growth.get_mut(&applied.zone).filter(|_| units > 0) {
            executed.rows.push(growth.add(proposer, self.core.progress.agreed_time, units));
        }
        if self.is_metered() && !applied.dirty.is_empty() {
            self.batch_delay.on_change(&applied.zone, proposer);
        }
        executed.rows.append(&mut applied.rows);
        applied
    }

    /// Queues the changed names for signing. Returns the serial of the first zone version that may contain them.
    pub(super) fn queue_changes(&mut self, applied: Applied) -> u32 {
        let position = self.core.progress.position + 1;
        self.changed_names = self.changed_names.wrapping_add(applied.dirty.len());
        // The titles of a removed zone outlast it by a few commits.
        let Some(zone) = self.zones.get_mut(&applied.zone) else { return 0 };
        let nsec3: u32 = zone.nsec3_signatures(&applied.dirty).into_iter().sum();
        self.changed_names = self.changed_names.wrapping_add(nsec3 as usize);
        self.ecdsa_rrsigs = self.ecdsa_rrsigs.wrapping_add(zone.ecdsa_signatures(&applied.dirty));
        zone.queue_changes(&self.directory, &applied.title, position, applied.dirty)
    }

    /// Applies a change of a zone's terms or policy that a quorum of operators has signed.
    pub(crate) fn execute_terms(
        &mut self,
        change: &TermsChange,
        (digest, signer): (Digest, PublicKey),
        proposer: ReplicaId,
        moment: &Moment,
        executed: &mut Executed,
    ) -> Option<Arc<Outcome>> {
        let (time, position) = (self.core.progress.agreed_time, self.core.progress.position + 1);
        // Its number prevents a replay for good. Its digest is stored only for as long as clients may ask for the
        // outcome.
        self.execute_unless_known((digest, time), proposer, moment, executed, |machine, executed| {
            machine.directory.check_terms(change, time)?;
            let entry = HistoryEntry { sequence: change.number, position, time, digest, signer, event: change.event() };
            executed.rows.extend(machine.directory.change_terms(change, &entry));
            let serial = machine.zones.get(&change.zone).and_then(|zone| zone.serial()).unwrap_or_default();
            Ok(Accepted { title: change.zone.clone(), serial, certificate: false })
        })
    }
}
