//! Executes members' actions on proposals, and applies the changes that a quorum has approved.

use super::changes::kind;
use crate::machine::{Executed, Machine, Snapshot};
use torrens_core::time::Timestamp;
use torrens_registry::directory::refusal::Refusal;
use torrens_registry::directory::rejection::Rejection;
use torrens_registry::directory::rules::WITH_MEMBER_NAMES;
use torrens_registry::governance::{Change, Governance, Preview, Record, Status, VerifiedAction};
use torrens_registry::internal::member_names::check_hosts_unclaimed;
use torrens_registry::protocol::outcome::Accepted;
use torrens_zone::name::Name;

impl Machine {
    #[doc(hidden)]
    pub fn governance(&self) -> &Governance {
        &self.governance
    }

    /// The zone's notice period in seconds.
    pub(super) fn notice_period(&self, zone: &Name, now: Timestamp) -> u32 {
        self.directory.terms().of(zone, now).notice
    }

    /// Checks an action. If it is an approval, returns the change's notice period.
    pub(crate) fn check_action(&self, action: &VerifiedAction, now: Timestamp) -> Result<u32, Refusal> {
        let mut governance = self.governance.clone();
        // A pending key can repeat an approval, because its signature discards those of the previous key.
        if self.is_pending_key(action.member(), action.key()) && !action.is_withdrawal() {
            governance.discard_signatures(action.member(), &mut Vec::new());
        }
        let Some(proposal) = governance.check(action, now)? else { return Ok(0) };
        let notice = |change: &Change| -> Result<u32, String> {
            let kind = kind(change)?;
            kind.check_approver(self, action.member())?;
            if let Some(record) =
                self.governance.get(&action.id()).filter(|_| self.rules.in_force() >= WITH_MEMBER_NAMES)
            {
                check_hosts_unclaimed(change, &self.directory, record.made)?;
            }
            kind.check(self, now).map(|()| kind.notice(self, now))
        };
        notice(&proposal.change).map_err(|reason| Rejection::BadProposal.because(reason))
    }

    pub(crate) fn execute_action(
        &mut self,
        action: &VerifiedAction,
        executed: &mut Executed,
    ) -> Result<Accepted, Refusal> {
        let now = self.core.progress.agreed_time;
        let notice = self.check_action(action, now)?;
        self.record_signature(action.member(), action.key(), now, executed);
        self.governance.act(action, notice, &self.core.committee, now, &mut executed.rows);
        self.step_proposals(executed);
        let applied = self.governance.get(&action.id()).filter(|record| record.status == Status::Applied);
        Ok(self.accept_in(applied.and_then(|record| record.proposal.change.subject().zone)))
    }

    /// The outcome of a request that concerns no title. Clients wait until `zone` is published with all changes so far.
    /// Without a published zone, the outcome names the root.
    pub(super) fn accept_in(&self, zone: Option<Name>) -> Accepted {
        let published = |apex: &Name| self.zones.get(apex).filter(|zone| zone.serial().is_some());
        let (title, serial) = match zone.and_then(|apex| Some((published(&apex)?.last_serial(), apex))) {
            Some((serial, apex)) => (apex, serial),
            None => (Name::root(), published(&Name::root()).and_then(|root| root.serial()).unwrap_or_default()),
        };
        Accepted { title, serial, certificate: false }
    }

    /// Expires proposals, and applies those whose notice period is over.
    pub(crate) fn step_proposals(&mut self, executed: &mut Executed) {
        let now = self.core.progress.agreed_time;
        executed.changed |= self.governance.expire(now, &mut executed.rows);
        while let Some((id, proposal)) = self.governance.next_to_apply(now) {
            let checked = kind(&proposal.change).and_then(|kind| kind.check(self, now).map(|()| kind));
            self.governance.conclude(id, checked.clone().map(drop), now, &mut executed.rows);
            if let Ok(kind) = checked {
                kind.apply(self, executed);
                // A proposal can change anything that the zones' steps read.
                self.zones.wake_all();
                self.update_configuration(executed);
                self.follow_members(executed);
            }
            executed.changed = true;
        }
    }
}

impl Snapshot {
    /// What a pending proposal would do.
    #[doc(hidden)]
    pub fn preview(&self, record: &Record) -> Option<Preview> {
        let change = &record.proposal.change;
        let mut preview = kind(change).ok().filter(|_| record.status.is_pending())?.preview(self);
        let subject = change.subject();
        for (id, other) in self.governance().records() {
            if other.status.is_pending() && other.proposal.change.subject() == subject && other != record {
                let (id, status) = (id.to_string(), other.status.as_str());
                preview.note(format!("The {status} proposal {id:.12} changes the same setting. Only one can apply."));
            }
        }
        Some(preview)
    }
}
