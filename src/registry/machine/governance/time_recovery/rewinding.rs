//! Sets the state machine's time back. [`crate::governance::time_recovery`] specifies the effect on each part of the
//! state.

use crate::limits::{MAX_NAMES_ENDED, MAX_OPERATION_VALIDITY_MS, MAX_WAITING_WHILE_ENDING, SIG0_FUDGE_S};
use crate::machine::{Executed, Machine};
use torrens_core::crypto::digest::Digest;
use torrens_core::time::Timestamp;
use torrens_order::Commit;
use torrens_registry::ca::crl::Reason;
use torrens_registry::directory::operation::Operation;
use torrens_registry::directory::refusal::Refusal;
use torrens_registry::directory::rejection::Rejection;
use torrens_registry::directory::rewind::Rewind;
use torrens_registry::directory::rules::WITH_PROPOSALS;
use torrens_registry::governance::authorities::IssuerStatus;

impl Machine {
    /// How often operators have set consensus time back.
    #[doc(hidden)]
    pub fn recoveries(&self) -> u64 {
        self.recovery.count()
    }

    /// Refuses a request that may have executed before consensus time was set back.
    #[doc(hidden)]
    pub fn check_not_void(&self, digest: &Digest, valid_until: Timestamp) -> Result<(), Refusal> {
        if self.recovery.is_void(digest, valid_until) { Err(Rejection::VoidExpiry.into()) } else { Ok(()) }
    }

    /// Refuses a request that an earlier protocol version may have executed without recording it.
    pub(crate) fn check_not_suspect(&self, valid_until: Timestamp) -> Result<(), Refusal> {
        self.recovery.check_not_suspect(valid_until, MAX_OPERATION_VALIDITY_MS)
    }

    /// The same for an operation. One that extends its title's history cannot have been accepted before.
    pub(crate) fn check_operation_not_suspect(&self, operation: &Operation) -> Result<(), Refusal> {
        self.check_not_suspect(operation.valid_until).or_else(|refusal| {
            let reached = self.directory.last_sequence(&operation.title);
            if reached < Some(operation.sequence) { Ok(()) } else { Err(refusal) }
        })
    }

    /// Records a request that has executed.
    pub(crate) fn note_executed(&mut self, digest: &Digest, valid_until: Timestamp) {
        if self.rules.in_force() >= WITH_PROPOSALS {
            self.recovery.note(digest, valid_until);
        }
    }

    /// The time before which no used invitation can become valid again.
    pub(crate) fn irrevocable_time(&self) -> Timestamp {
        if self.rules.in_force() >= WITH_PROPOSALS { self.recovery.floor() } else { self.core.progress.agreed_time }
    }

    /// The earliest inception that the latest SIG(0) update of any key is assumed to have had. The real one may have
    /// been forgotten while time was ahead, or belong to the cluster's predecessor.
    pub(crate) fn inception_floor(&self) -> Option<u32> {
        let recovered = self.recovery.latest().and_then(|rewind| u32::try_from(rewind.to.seconds()).ok());
        let inherited = self.succeeded.as_ref().map(|succeeded| succeeded.inception_floor);
        recovered.map(|recovered| recovered.saturating_sub(SIG0_FUDGE_S)).max(inherited)
    }

    /// Carries out the recovery that was approved during `commit`, if any.
    pub(crate) fn recover_time(&mut self, commit: &Commit, executed: &mut Executed) {
        let (Some(reading), Some(change)) = (self.recovery.reading.take(), self.recovery.approved.take()) else {
            return;
        };
        let rewind = Rewind { from: commit.agreed_time, to: reading.max(change.not_before) };
        let (now, rows) = (rewind.to, &mut executed.rows);
        self.core.progress.agreed_time = now;
        self.core.backlog.rewind(now, rows);
        self.recovery.rewind(rewind, change.jump, rows);
        self.governance.invalidate_all(now, rows);
        rows.extend(self.directory.rewind(rewind, self.recovery.upgraded()));
        self.refusal_quota.rewind(rewind);
        self.budget.rewind(rewind);
        rows.extend(self.growth.values_mut().map(|growth| growth.rewind(rewind)));
        self.pruning.rewind(now, rows);
        self.inceptions.rewind(now, rows);
        self.staging.expire(Timestamp(u64::MAX), rows);
        self.time_stamps.rewind(now, rows);
        self.authorizations.remove_validations(rows);
        for zone in self.zones.values_mut() {
            rows.extend(zone.rewind(&mut self.core.keys, now));
        }
        for issuer in self.issuers.set().issuers.iter().filter(|issuer| issuer.status != IssuerStatus::Retired) {
            for serial in self.revocations.rewind(issuer.number, now, rows) {
                self.certificates.set_revoked(&serial, true);
            }
        }
        for serial in self.certificates.not_valid_yet(now) {
            self.revoke_one(serial, Reason::Superseded, executed);
        }
        self.change_authorities(executed, |set| set.rewind(now));
        self.rewind_epochs(now, executed);
        self.rewind_approval_keys(now, executed);
        (executed.time_set_back, executed.changed) = (Some(now), true);
    }

    /// Publishes some of the titles again that expired only because time was ahead. Like expiry, it leaves capacity for
    /// owners' changes.
    pub(crate) fn restore_titles(&mut self, executed: &mut Executed) {
        let (now, position, mut names) = (self.core.progress.agreed_time, self.core.progress.position, 0);
        while names < MAX_NAMES_ENDED
            && let Some(applied) = self.directory.restore_next(now, position, &mut executed.rows)
        {
            names += 1 + applied.dirty.len();
            executed.rows.extend(applied.rows);
            executed.changed = true;
            let Some(zone) = self.zones.get_mut(&applied.zone) else { continue };
            let _ = zone.queue_changes(&self.directory, &applied.title, position + 1, applied.dirty);
            if zone.titles_waiting() >= MAX_WAITING_WHILE_ENDING {
                break;
            }
        }
    }
}
