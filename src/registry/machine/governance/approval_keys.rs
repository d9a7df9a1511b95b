//! Records what approval keys sign, and executes their notes. The first signature of a pending key voids the previous key.

use crate::limits::KEY_PROOF_SKEW_S;
use crate::machine::{Executed, Machine};
use torrens_core::committee::ReplicaId;
use torrens_core::crypto::ed25519::PublicKey;
use torrens_core::time::Timestamp;
use torrens_registry::directory::refusal::Refusal;
use torrens_registry::directory::rejection::Rejection;
use torrens_registry::directory::rules::WITH_APPROVAL_KEY_PROOFS;
use torrens_registry::internal::{KeyUse, Note, VerifiedNote};
use torrens_registry::protocol::outcome::Accepted;

impl Machine {
    /// Whether `key`, which is valid for the member in this seat, is its pending key.
    pub(super) fn is_pending_key(&self, seat: ReplicaId, key: PublicKey) -> bool {
        self.governance.previous_key(seat).is_some_and(|previous| previous != key)
    }

    /// Returns any member whose pending key is `key` to its previous key, because a quorum has assigned `key`.
    pub(super) fn cancel_pending_key(&mut self, key: PublicKey, executed: &mut Executed) {
        for seat in self.core.committee.ids() {
            if let Some(previous) = self.governance.previous_key(seat)
                && self.configuration().members[seat.index()].approval_key == key
            {
                executed.rows.extend(self.governance.set_key_use(seat, None));
                self.configure(executed, |configuration| configuration.members[seat.index()].approval_key = previous);
            }
        }
    }

    /// Notes that `key` has signed an accepted request for the member in this seat.
    pub(super) fn record_signature(&mut self, seat: ReplicaId, key: PublicKey, at: Timestamp, executed: &mut Executed) {
        let previous = self.governance.previous_key(seat);
        if self.rules.in_force() < WITH_APPROVAL_KEY_PROOFS || previous == Some(key) {
            return;
        }
        executed.rows.extend(self.governance.set_key_use(seat, Some(KeyUse::Signed(at))));
        if previous.is_some() {
            self.governance.discard_signatures(seat, &mut executed.rows);
            self.follow_configuration();
        }
    }

    /// Records the signatures in an accepted request, if it carries the approvals of a quorum.
    pub(crate) fn record_quorum(&mut self, request: &[u8], executed: &mut Executed) {
        if self.rules.in_force() >= WITH_APPROVAL_KEY_PROOFS {
            for (seat, key) in self.rules.quorum_signers(request) {
                self.record_signature(seat, key, self.core.progress.agreed_time, executed);
            }
        }
    }

    pub(crate) fn check_note(&self, verified: &VerifiedNote) -> Result<(), Refusal> {
        let (member, key) = (verified.member, verified.key);
        match &verified.note {
            Note::Reason { proposal, text } => self.governance.check_reason(proposal, member, text),
            Note::KeyProof { .. } if self.governance.previous_key(member) == Some(key) => Err(Rejection::BadApproval
                .because(format!("{member} has registered a newer approval key: pass it with --approval-key FILE"))),
            Note::KeyProof { made } => match self.governance.last_signed(member) {
                Some(last) if *made <= last => Err(Rejection::AlreadySigned
                    .because(format!("the proof is dated {made}, and the key has already signed at {last}"))),
                _ => Ok(()),
            },
        }
    }

    pub(crate) fn execute_note(
        &mut self,
        verified: &VerifiedNote,
        executed: &mut Executed,
    ) -> Result<Accepted, Refusal> {
        self.check_note(verified)?;
        let now = self.core.progress.agreed_time;
        let signed = match &verified.note {
            Note::Reason { proposal, text } => {
                executed.rows.push(self.governance.set_reason(*proposal, text));
                now
            }
            // Admission cannot check this, because consensus time lags while the cluster is idle.
            Note::KeyProof { made } if *made > now.later_by(KEY_PROOF_SKEW_S) => {
                return Err(
                    Rejection::BadApproval.because("the proof is dated in the future: check the signer's clock")
                );
            }
            Note::KeyProof { made } => *made,
        };
        self.record_signature(verified.member, verified.key, signed, executed);
        Ok(self.accept_in(None))
    }

    /// Follows consensus time, which operators have set back to `now`.
    pub(super) fn rewind_approval_keys(&mut self, now: Timestamp, executed: &mut Executed) {
        for seat in self.core.committee.ids() {
            if self.governance.last_signed(seat).is_some_and(|at| at > now) {
                executed.rows.extend(self.governance.set_key_use(seat, Some(KeyUse::Signed(now))));
            }
        }
    }
}
