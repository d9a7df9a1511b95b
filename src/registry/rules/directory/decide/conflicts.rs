//! Keeps a decision from undoing what its signers did not see or cannot decide alone, from protocol version 18.

use std::collections::BTreeSet;

use super::Step;
use crate::directory::access::grant::GrantId;
use crate::directory::access::recent::Place;
use crate::directory::access::store::{AccessChange, Thefts};
use crate::directory::apply::Change;
use crate::directory::operation::Action;
use crate::directory::protection::{Delegate, Party, Protection, Waiting};
use crate::directory::refusal::Refusal;
use crate::directory::rejection::Rejection;
use crate::directory::rules::WITH_ACCESS_CONTROL;
use crate::directory::title::{Event, Title};
use crate::limits::OFFER_PAUSE_S;
use torrens_zone::rrset::Rtype;

/// What a request keeps, if it reports a theft.
pub(super) type Theft<'a> = Option<&'a BTreeSet<GrantId>>;

impl Step<'_> {
    /// Decides a request for the protection `copy`, which may be based on an earlier version of the title.
    pub(super) fn protect(&self, copy: &Protection, theft: Theft<'_>) -> Result<Change, Refusal> {
        let (title, operation, signers) = (self.title, self.verified.operation(), self.verified.signers());
        self.authorize(&operation.action)?;
        copy.check_under(self.context.rules, self.titles, &title.name)?;
        let (current, recent) = (title.protected().protection, self.directory.recent(title));
        let merge = |is_whole| recent.merge((copy, signers), &current, operation.sequence, is_whole);
        let mut merged = merge(theft.is_some());
        if merged.check_under(self.context.rules, self.titles, &title.name).is_err() {
            merged = Protection { delegates: merged.delegates, ..merge(true) };
        }
        let is_subset = |a: &Protection, b: &Protection| a.delegates.iter().all(|it| b.delegates.contains(it));
        let only_removes = merged.has_same_settings(&current)
            && is_subset(&merged, &current)
            && (!is_subset(&current, &merged) || recent.has_other_delegates(operation.sequence));
        match theft {
            None if only_removes && current.may_change_records(signers) => return self.undelegate(&merged.delegates),
            Some(_) if merged.has_same_settings(&current) && !self.is_joint() => return Err(Refusal::NoChanges),
            _ => {}
        }
        let protection = Box::new(merged);
        if operation.action.keeps_certificates() {
            self.decide(&Action::ProtectWithCertificates { protection }, None)
        } else {
            self.decide(&Action::Protect { protection }, theft)
        }
    }

    /// Whether the owners and the lock that the signers chose have signed, as far as they are new.
    pub(super) fn have_new_keys_signed(&self, protection: &Protection) -> bool {
        let (operation, signers) = (self.verified.operation(), self.verified.signers());
        let current = self.title.protected().protection;
        protection.has_new_keys_of(&current, signers)
            || match &operation.action {
                Action::Protect { protection: copy } | Action::ProtectWithCertificates { protection: copy }
                    if self.context.rules >= WITH_ACCESS_CONTROL =>
                {
                    let recent = self.directory.recent(self.title);
                    recent.seen(&current, operation.sequence).is_some_and(|seen| copy.has_new_keys_of(seen, signers))
                }
                _ => false,
            }
    }

    /// Whether the title has an offer that these signers can neither cancel nor replace.
    pub(super) fn is_offer_binding(&self) -> bool {
        self.directory.access.recent.get(&self.title.name).is_some_and(|it| it.has_joint_offer) && !self.is_joint()
    }

    /// The theft that the request reports which these signers would complete.
    pub(super) fn theft_to_complete(&self) -> Theft<'_> {
        let request = self.title.protected.as_ref()?.to_complete(self.verified.signers())?;
        self.directory.pending_theft(&self.title.name, request.by)
    }

    /// Refuses a pending request that replaces a different one, unless only the new one reports a theft. Returns the
    /// thefts that are pending afterwards.
    pub(super) fn check_pending(&self, next: &Title, event: &Event, theft: Theft<'_>) -> Result<Thefts, Refusal> {
        let title = self.title;
        let mut thefts = self.directory.access.thefts.get(&title.name).cloned().unwrap_or_default();
        let party = title.protected().protection.agreed(self.verified.signers()).next();
        if let (Event::AskedToProtect { .. } | Event::OfferedFrom { .. }, Some(party)) = (event, party) {
            let remains = |old: &Waiting| {
                pending(next).iter().any(|new| (new.by, &new.protection) == (old.by, &old.protection))
                    && (old.protection.is_some() || next.offered_to == title.offered_to)
            };
            let is_allowed = match thefts.get(&party) {
                None if theft.is_some() => true,
                earlier if earlier != theft && matches!(event, Event::AskedToProtect { .. }) => false,
                _ => pending(title).iter().all(remains),
            };
            if !is_allowed {
                return Err(Rejection::RequestPending.into());
            }
            if matches!(event, Event::OfferedFrom { .. }) && party != Party::Owners && self.are_offers_paused() {
                return Err(Rejection::OfferTooSoon.into());
            }
            thefts.extend(theft.map(|kept| (party, kept.clone())));
        }
        thefts.retain(|party, _| pending(next).iter().any(|it| it.by == *party && it.protection.is_some()));
        Ok(thefts)
    }

    /// A title has one offer. Without a pause, a stolen second key could renew its own before the owners make theirs.
    fn are_offers_paused(&self) -> bool {
        let cancelled = self.directory.recent(self.title).offer_cancelled;
        cancelled.is_some_and(|at| (at..at.later_by(OFFER_PAUSE_S)).contains(&self.context.now))
    }

    /// Records that the operation has named these RRsets and produced `next`.
    pub(super) fn note(&self, next: &Title, places: &[Place], is_decision: bool) -> AccessChange {
        let (title, signers, mut change) = (self.title, self.verified.signers(), AccessChange::default());
        if title.protected.is_none() && next.protected.is_none() {
            return change;
        }
        let mut recent = self.directory.recent(title).into_owned();
        // Signers who become two parties could void joint decisions with their next operation anyway.
        if is_decision && (self.is_joint() || next.protected.as_ref().is_some_and(|it| it.is_joint(signers))) {
            recent.joint = next.sequence;
        }
        recent.has_joint_offer = match self.verified.operation().action {
            Action::Transfer { .. } => self.is_joint(),
            _ => recent.has_joint_offer && next.offered_to.is_some() && can_decide_jointly(next),
        };
        if next.offered_to.is_none()
            && pending(title).iter().any(|it| it.protection.is_none() && it.by != Party::Owners)
        {
            recent.offer_cancelled = Some(self.context.now);
        }
        recent.note((title, next), signers, places);
        change.recent = Some(Box::new(recent));
        // A validated challenge does not say who wrote its record.
        let mut removed = delegates(title).iter().filter(|delegate| !delegates(next).contains(delegate));
        change.ended.authorizations = removed.any(|it| it.has_type(Rtype::TXT) || it.has_type(Rtype::CNAME));
        change
    }
}

fn can_decide_jointly(title: &Title) -> bool {
    title.protected.as_ref().is_some_and(|protected| {
        let keys = protected.protection.sets().flat_map(|(_, set)| set.keys().iter().copied());
        protected.is_joint(&keys.collect::<Vec<_>>())
    })
}

fn pending(title: &Title) -> &[Waiting] {
    title.protected.as_ref().map_or(&[], |protected| &protected.waiting)
}

fn delegates(title: &Title) -> &[Delegate] {
    title.protected.as_ref().map_or(&[], |protected| &protected.protection.delegates)
}
