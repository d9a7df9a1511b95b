use super::Kind;
use super::migration::check_key_kind;
use crate::machine::{Executed, Machine, Snapshot};
use torrens_core::time::Timestamp;
use torrens_registry::directory::rules::WITH_APPROVAL_KEY_PROOFS;
use torrens_registry::governance::Preview;
use torrens_registry::governance::approval_key::ApprovalKeyChange;
use torrens_registry::internal::KeyUse;

impl Kind for ApprovalKeyChange {
    fn check(&self, machine: &Machine, _: Timestamp) -> Result<(), String> {
        check_key_kind(&self.key, machine)?;
        if machine.is_migrating() {
            return Err("approval keys cannot change during the migration: wait for it, or use `cancel-epoch`".into());
        }
        if machine.governance.previous_key(self.member) == Some(self.key) {
            return Ok(());
        }
        ApprovalKeyChange::check(self, &machine.governance.without_pending_keys())?;
        // Only a quorum can assign a key that is pending.
        if self.is_recovery { Ok(()) } else { ApprovalKeyChange::check(self, machine.configuration()) }
    }

    fn apply(&self, machine: &mut Machine, executed: &mut Executed) {
        machine.cancel_pending_key(self.key, executed);
        let is_immediate = self.is_recovery || machine.rules.in_force() < WITH_APPROVAL_KEY_PROOFS;
        let listed = machine.configuration().members[self.member.index()].approval_key;
        let state = match machine.governance.previous_key(self.member).unwrap_or(listed) {
            _ if is_immediate => None,
            // That key has just signed this proposal.
            previous if previous == self.key => Some(KeyUse::Signed(machine.core.progress.agreed_time)),
            previous => Some(KeyUse::Pending { previous }),
        };
        executed.rows.extend(machine.governance.set_key_use(self.member, state));
        machine.configure(executed, |configuration| configuration.members[self.member.index()].approval_key = self.key);
        if is_immediate {
            machine.governance.discard_signatures(self.member, &mut executed.rows);
        }
    }

    fn preview(&self, snapshot: &Snapshot) -> Preview {
        let (mut preview, member) = (Preview::default(), self.member);
        if let Some(before) = snapshot.configuration().member(member) {
            preview.replace("approval key", before.approval_key, self.key);
        }
        preview.note(format!("The holder of the new key approves for {member}. Confirm the key with its operator."));
        if snapshot.rules.in_force() >= WITH_APPROVAL_KEY_PROOFS {
            preview.note(match self.is_recovery {
                true => "The old key and any pending key become invalid at once.",
                false => "The old key stays valid until the new one has signed something.",
            });
        }
        preview.note(format!("The approvals that {member} gave to open proposals are discarded."));
        preview
    }
}
