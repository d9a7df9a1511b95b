//! Which changes of a title wait, and who can cancel them.

use super::AccessList;
use crate::internal::grants::{Rule, Timing, rules, single_key_timing};
use crate::limits::MAX_PROTECTION_DELAY;
use crate::report::protection::WaitingReport;
use torrens_core::crypto::ed25519::PublicKey;
use torrens_registry::directory::operation::Action;
use torrens_registry::directory::protection::{Consent, Protection};
use torrens_registry::directory::rules::WITH_ACCESS_CONTROL;

impl AccessList {
    pub fn rules(&self) -> Vec<Rule> {
        rules(&self.title, &self.protection, self.now)
    }

    fn zone_timing(&self, signers: &[PublicKey]) -> Option<Timing> {
        let is_single = self.protection.is_by_owners_alone(signers) && self.protection.owners.count(signers) == 1;
        single_key_timing(&self.title, self.now).filter(|_| is_single)
    }

    pub(super) fn decision_timing(&self, signers: &[PublicKey]) -> Timing {
        self.zone_timing(signers).unwrap_or_else(|| match self.protection.consent(signers) {
            Consent::Enough => Timing::Immediate,
            Consent::One(_) => Timing::after(self.protection.delay),
            Consent::Nobody => Timing::Never,
        })
    }

    /// A release waits only for the zone's delay. One party of several cannot request it.
    pub(super) fn release_timing(&self, signers: &[PublicKey]) -> Timing {
        self.zone_timing(signers).unwrap_or(Timing::immediate_if(self.decision_timing(signers) == Timing::Immediate))
    }

    /// Whether this change of the protection counts as a change of records, rather than as a decision.
    pub(super) fn only_delegates(&self, next: &Protection, signers: &[PublicKey]) -> bool {
        let only_drops = next.delegates.iter().all(|it| self.protection.delegates.contains(it));
        let is_removal =
            self.version >= WITH_ACCESS_CONTROL && only_drops && self.protection.may_change_records(signers);
        next.delegates_otherwise(&self.protection) && (is_removal || self.zone_timing(signers).is_some())
    }

    /// The pending request whose slot `action` needs, if it has to wait.
    pub(super) fn replaced_by(&self, action: &Action, signers: &[PublicKey]) -> Option<&WaitingReport> {
        let is_offer = match action {
            Action::Accept | Action::AcceptWithCertificates | Action::Complete | Action::CompleteWithCertificates => {
                return None;
            }
            action => matches!(action, Action::Transfer { .. }),
        };
        self.pending.iter().find(|request| {
            let (is_own, is_alike) = (self.is_requested_by(request, signers), request.owners.is_none() == is_offer);
            is_alike && (is_own || is_offer) || is_own && self.zone_timing(signers).is_some()
        })
    }

    pub(super) fn protection_timing(&self, next: &Protection, signers: &[PublicKey]) -> Timing {
        if !next.has_new_keys_of(&self.protection, signers) {
            Timing::Never
        } else if self.zone_timing(signers) == Some(Timing::Never) && next.has_another_party_than(&self.protection) {
            Timing::Delayed { seconds: MAX_PROTECTION_DELAY }
        } else {
            self.decision_timing(signers)
        }
    }
}
