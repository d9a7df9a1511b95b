//! Computes the access list after a request. A table in the integration tests compares this with what replicas do.

use std::collections::BTreeSet;

use super::AccessList;
use crate::Client;
use crate::internal::grants::Timing;
use crate::internal::new_owner;
use crate::owner::Error;
use crate::report::protection::{Keys, WaitingReport, of_party};
use torrens_core::crypto::ed25519::PublicKey;
use torrens_registry::directory::operation::{Action, RecordChange};
use torrens_registry::directory::protection::{Consent, KeySet, Party, Protection};
use torrens_registry::internal::access::{AccessRequest, ChallengeAliases, GrantId, Record, RecordKind, Removal};
use torrens_registry::internal::signed::Endorsement;
use torrens_zone::prefix::Titles;

impl AccessList {
    /// Whether the report of this action depends on the title's records or certificates.
    pub(super) fn needs_all_grants(&self, action: &Action) -> bool {
        match (AccessRequest::from_action(action), action) {
            (Some(request), _) => matches!(request, AccessRequest::Remove(_) | AccessRequest::Stolen { .. }),
            (None, Action::Protect { protection } | Action::ProtectWithCertificates { protection }) => {
                self.loses_signer(protection)
                    || self.protection.delegates.iter().any(|it| !protection.delegates.contains(it))
            }
            (None, Action::Set { changes }) => {
                changes.iter().map(RecordChange::place).any(|(name, rtype)| RecordKind::of(&name, rtype).is_some())
            }
            (None, Action::Accept | Action::AcceptWithCertificates | Action::Release) => true,
            (None, Action::Complete | Action::CompleteWithCertificates | Action::RevokeCertificate { .. }) => true,
            (None, _) => false,
        }
    }

    /// Whether the action can remove a key that is no longer trusted.
    pub(super) fn needs_history(&self, action: &Action) -> bool {
        match (AccessRequest::from_action(action), action) {
            (Some(AccessRequest::Remove(removal)), _) => !removal.delegates.is_empty(),
            (Some(AccessRequest::Stolen { .. }), _) | (_, Action::Complete | Action::CompleteWithCertificates) => true,
            (_, Action::Protect { protection } | Action::ProtectWithCertificates { protection }) => {
                self.protection.delegates.iter().any(|it| !protection.delegates.contains(it))
            }
            _ => false,
        }
    }

    /// Whether an owner, lock or recovery key loses its role, or a quorum of owners its control.
    pub(super) fn loses_signer(&self, next: &Protection) -> bool {
        let now = &self.protection;
        let loses = |now: Option<&KeySet>, next: Option<&KeySet>| {
            now.is_some_and(|now| next.is_none_or(|next| next.count(now.keys()) < now.keys().len()))
        };
        !next.owners.keeps(&now.owners)
            || loses(Some(&now.owners), Some(&next.owners))
            || loses(now.lock.as_ref(), next.lock.as_ref())
            || loses(now.recovery.as_ref(), next.recovery.as_ref())
    }

    /// The list once `action` has taken effect, and when that is.
    pub(super) async fn forecast(
        &self,
        client: &Client,
        action: &Action,
        signers: &[PublicKey],
    ) -> Result<(Self, Timing), Error> {
        let mut next = self.clone();
        let timing = match (AccessRequest::from_action(action), action) {
            (Some(AccessRequest::Remove(removal)), _) => next.remove(&removal, signers),
            (Some(AccessRequest::Stolen { protection, kept }), _) => {
                next.rescue(&protection, &kept);
                self.protection_timing(&protection, signers)
            }
            (Some(AccessRequest::VoidDrafts), _) => {
                Timing::immediate_if(self.protection.consent(signers) != Consent::Nobody)
            }
            (Some(AccessRequest::UnblockKeys(_)), _) => {
                Timing::immediate_if(self.protection.may_change_records(signers))
            }
            (None, Action::Protect { protection } | Action::ProtectWithCertificates { protection }) => {
                if self.only_delegates(protection, signers) {
                    next.protection.delegates.clone_from(&protection.delegates);
                    Timing::Immediate
                } else {
                    next.protect(protection, action);
                    self.protection_timing(protection, signers)
                }
            }
            (None, Action::Set { changes }) => {
                let timing = next.set(changes, signers);
                if Endorsement::from_action(action).is_some() {
                    next.records.extend(self.records.iter().cloned());
                }
                timing
            }
            (None, Action::Transfer { to }) => {
                next.title.offered_to = Some(*to);
                self.decision_timing(signers)
            }
            (None, Action::Accept | Action::AcceptWithCertificates) => {
                next.protect(&Protection::none(new_owner(action, signers).unwrap_or(self.title.owner)), action);
                let offer = self.pending.iter().find(|request| request.owners.is_none());
                let is_recipient = self.title.offered_to.as_ref() == signers.first();
                Timing::after(is_recipient.then(|| offer.map_or(0, |offer| self.seconds_until(offer))))
            }
            (None, Action::Release) => {
                next = self.released();
                self.release_timing(signers)
            }
            (None, Action::Cancel) => next.cancel(None, signers),
            (None, Action::CancelOf { party }) => next.cancel(Some(*party), signers),
            (None, Action::Complete | Action::CompleteWithCertificates) => {
                next.apply_pending(client, action, signers).await?
            }
            (None, Action::RevokeCertificate { serial, .. }) => {
                next.certificates.remove(serial);
                Timing::immediate_if(self.protection.owners.agrees(signers))
            }
            (None, _) => Timing::Immediate,
        };
        Ok((next, timing))
    }

    pub(super) fn released(&self) -> Self {
        let mut next = self.clone();
        next.decide(&Protection::of_nobody());
        next.certificates.clear();
        next.records.clear();
        next
    }

    fn seconds_until(&self, request: &WaitingReport) -> u32 {
        request.from.0.saturating_sub(self.now.0).div_ceil(1000).try_into().unwrap_or(u32::MAX)
    }

    fn decide(&mut self, protection: &Protection) {
        (self.protection, self.title.offered_to) = (protection.clone(), None);
        self.pending.clear();
    }

    fn protect(&mut self, protection: &Protection, action: &Action) {
        if !protection.owners.keeps(&self.protection.owners) {
            let delegates = &self.protection.delegates;
            self.records
                .retain(|(kind, it)| !kind.is_acme() || ChallengeAliases::is_delegated(delegates, &it.name, it.rtype));
            self.certificates.retain(|_, _| action.keeps_certificates());
        }
        self.decide(protection);
    }

    fn rescue(&mut self, protection: &Protection, kept: &BTreeSet<GrantId>) {
        self.list_answers_if(true);
        self.records.retain(|(kind, record)| !kind.is_grant() || kept.contains(&record.id()));
        self.certificates.retain(|serial, _| kept.contains(&GrantId::of_certificate(serial)));
        self.decide(protection);
    }

    fn is_delegated(&self, signers: &[PublicKey], change: &RecordChange) -> bool {
        self.protection.is_delegated_under(self.version, Titles::Prefixes, signers, change)
    }

    fn remove(&mut self, removal: &Removal, signers: &[PublicKey]) -> Timing {
        let Removal { records, delegates, kept, certificates, added, cleared, .. } = removal;
        let places = records.iter().map(|it| (&it.name, it.rtype)).chain(cleared.iter().map(|it| (&it.0, it.1)));
        let mut deletions = places.map(|(name, rtype)| RecordChange::Delete { name: name.clone(), rtype });
        let is_delegated =
            delegates.is_empty() && certificates.is_empty() && deletions.all(|it| self.is_delegated(signers, &it));
        let access = self.access();
        let reached = delegates.iter().flat_map(|key| access.within_reach(self.version, Titles::Prefixes, key));
        let removed: BTreeSet<&Record> = reached.filter(|it| !kept.contains(&it.id())).chain(records).collect();
        self.records.retain(|(_, record)| !removed.contains(record));
        for (name, rtype, retained) in cleared {
            self.records.retain(|(_, it)| it.name != *name || it.rtype != *rtype || retained.contains(&it.rdata));
        }
        for (name, rrset) in added {
            let Some(kind) = RecordKind::of(name, rrset.rtype) else { continue };
            let record = |rdata: &Vec<u8>| Record { name: name.clone(), rtype: rrset.rtype, rdata: rdata.clone() };
            self.records.extend(rrset.rdatas().iter().map(|rdata| (kind, record(rdata))));
        }
        self.certificates.retain(|serial, _| !certificates.contains(serial));
        self.protection.delegates.retain(|delegate| !delegates.contains(&delegate.key));
        Timing::immediate_if(is_delegated || self.protection.may_change_records(signers))
    }

    fn set(&mut self, changes: &[RecordChange], signers: &[PublicKey]) -> Timing {
        let places: BTreeSet<_> = changes.iter().map(RecordChange::place).collect();
        self.records.retain(|(_, record)| !places.contains(&(record.name.clone(), record.rtype)));
        for change in changes {
            if let RecordChange::Put { name, rrset } = change
                && let Some(kind) = RecordKind::of(name, rrset.rtype)
            {
                let record = |rdata: &Vec<u8>| Record { name: name.clone(), rtype: rrset.rtype, rdata: rdata.clone() };
                self.records.extend(rrset.rdatas().iter().map(|rdata| (kind, record(rdata))));
            }
        }
        Timing::immediate_if(
            self.protection.may_change_records(signers) || changes.iter().all(|it| self.is_delegated(signers, it)),
        )
    }

    fn cancel(&mut self, requested_by: Option<Party>, signers: &[PublicKey]) -> Timing {
        let consent = self.protection.consent(signers);
        let is_recovery = consent == Consent::One(Party::Recovery);
        let cancels = |request: &WaitingReport| {
            requested_by.into_iter().chain(is_recovery.then_some(Party::Recovery)).all(|it| request.by == of_party(it))
        };
        let before = (self.title.offered_to, self.pending.len());
        let offer = self.pending.iter().find(|request| request.owners.is_none());
        if offer.map_or(requested_by.is_none() && !is_recovery, cancels) {
            self.title.offered_to = None;
        }
        self.pending.retain(|request| !cancels(request));
        Timing::immediate_if(consent != Consent::Nobody && before != (self.title.offered_to, self.pending.len()))
    }

    /// Whether the signers are the party that made this request.
    pub(super) fn is_requested_by(&self, request: &WaitingReport, signers: &[PublicKey]) -> bool {
        let Protection { owners, lock, recovery, .. } = &self.protection;
        [(Party::Owners, Some(owners)), (Party::Lock, lock.as_ref()), (Party::Recovery, recovery.as_ref())]
            .into_iter()
            .any(|(party, keys)| request.by == of_party(party) && keys.is_some_and(|keys| keys.agrees(signers)))
    }

    async fn apply_pending(
        &mut self,
        client: &Client,
        action: &Action,
        signers: &[PublicKey],
    ) -> Result<Timing, Error> {
        let is_signed =
            |set: &Keys| signers.iter().filter(|key| set.keys.contains(&key.to_string())).count() >= set.needed.into();
        let is_ours = |it: &&WaitingReport| {
            it.owners.as_ref().is_some_and(|owners| is_signed(owners) || self.is_requested_by(it, signers))
        };
        let Some(request) = self.pending.iter().filter(is_ours).min_by_key(|it| it.from).cloned() else {
            return Ok(Timing::Never);
        };
        if request.is_release() {
            *self = self.released();
        } else {
            let state = client.title_access(&self.title.name).await?;
            let details = state.into_iter().flat_map(|it| it.waiting).find(|it| it.by == request.by);
            let unknown =
                || Error::Invalid("the replicas do not describe the pending change: see `torrens title show`".into());
            match details.and_then(|it| Some((it.protection.meant()?, it.kept))).ok_or_else(unknown)? {
                (protection, Some(kept)) => self.rescue(&protection, &kept.into_iter().collect()),
                (protection, None) => self.protect(&protection, action),
            }
        }
        Ok(Timing::after(Some(self.seconds_until(&request))))
    }
}
