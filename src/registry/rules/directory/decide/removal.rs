//! Decides the [requests](crate::directory::access::request) that apply at once and leave pending requests alone.

use std::collections::{BTreeMap, BTreeSet};

use super::signers::{self, ALL_RECORDS};
use super::{Cuts, Step, entry, set_records};
use crate::directory::access::blocked::KeyDigest;
use crate::directory::access::challenges::ChallengeAliases;
use crate::directory::access::consents::{Cause, deleted_consents};
use crate::directory::access::details::Fact;
use crate::directory::access::grant::{GrantId, Record, RecordKind};
use crate::directory::access::recent::Place;
use crate::directory::access::request::Removal;
use crate::directory::access::store::{AccessChange, RemovedGrants};
use crate::directory::apply::Change;
use crate::directory::operation::{Action, RecordChange};
use crate::directory::protection::Delegate;
use crate::directory::refusal::Refusal;
use crate::directory::rrsets::{Edits, Entry, Rrsets};
use crate::directory::safeguards::is_subset;
use crate::directory::title::{Event, Title};
use torrens_zone::name::Name;
use torrens_zone::rrset::{Rrset, Rtype};

impl Step<'_> {
    pub(super) fn remove(&self, removal: &Removal) -> Result<Change, Refusal> {
        let Self { directory, title, titles, verified, context } = *self;
        let Removal { delegates: keys, kept, certificates, reviewed, accounts, added, conditions, .. } = removal;
        if !keys.is_empty() && !added.is_empty() {
            return Err(Refusal::Malformed);
        }
        let named = by_place(removal);
        let deletions = named.keys().cloned().map(|(name, rtype)| RecordChange::Delete { name, rtype });
        let has_only_records = keys.is_empty() && certificates.is_empty() && reviewed.is_none();
        self.authorize(&Action::Set { changes: deletions.filter(|_| has_only_records).collect() })?;
        let mut places: Vec<Place> = named.keys().cloned().collect();
        if places.is_empty() && keys.is_empty() {
            // This stands for the certificates, so that the request conflicts with its own replay.
            places.push((Name::root(), Rtype(0)));
        }
        let is_by_owners = self.authorize(ALL_RECORDS).is_ok();
        let (signers, sequence) = (verified.signers(), verified.operation().sequence);
        self.check_succession(|_| {
            let recent = directory.recent(title);
            let voided = if self.is_joint() { recent.joint } else { recent.voided };
            voided < sequence
                && !recent.supersedes_removal(&places, keys, if is_by_owners { &[] } else { signers }, sequence)
        })?;
        if !conditions.iter().all(|condition| condition.holds(&title.records)) {
            return Err(Refusal::WrongPrevious { expected: title.head });
        }

        let (mut next, mut edited) = (self.next(), Vec::new());
        let quota = directory.quota(&title.name, context.now, context.rules);
        let mut event = certificates
            .first()
            .map(|&serial| Event::CertificateRevoked { serial })
            .or_else(|| reviewed.and(accounts.first()).map(|_| access_changed(title)));
        let mut changes: Vec<_> = named.into_iter().map(|(place, it)| it.apply(&title.records, place)).collect();
        if is_by_owners {
            delete_orphans(&mut changes);
        }
        if !changes.is_empty() {
            let cuts = if is_by_owners { Cuts::Added } else { Cuts::AddedOrRemoved };
            event = Some(set_records(directory, &mut next, &mut edited, &changes, (quota, cuts), context.rules)?);
        }
        let mut protected = title.protected();
        let removed = protected.undelegate(|delegate| keys.contains(&delegate.key));
        let (mut aliases, mut examined, mut replaced) = (ChallengeAliases::default(), 0, None);
        if protected != title.protected() {
            let is_delegated = |name: &Name| ChallengeAliases::is_delegated(&removed, name, Rtype::TXT);
            aliases = ChallengeAliases::of_title(&title.records).with_answers(&title.records, is_delegated);
            examined = sweep_cost(&title.records, &aliases);
            let reaches = |name: &Name, rtype| removed.iter().any(|it| it.sweeps(context.rules, titles, name, rtype));
            let swept = delete_grants(&mut next, &aliases, reaches, kept, context.rules);
            edited.extend(swept.keys().map(|(name, _)| name.clone()));
            edited.sort();
            edited.dedup();
            places.extend(swept.into_keys());
            next.protect(protected);
            replaced = event.replace(access_changed(title)).filter(|_| !changes.is_empty());
        }
        let event = event.ok_or(Refusal::NoChanges)?;
        let allowances = if matches!(event, Event::RecordsChanged { .. }) {
            directory.charge_history((title, &next), (&changes, &event), signers, context)?
        } else {
            None
        };
        let mut access = self.note(&next, &places, false);
        access.removed_consents = directory.consents_removed_by((title, &next), &places, Cause::Edit);
        let withdrawal = removal.withdrawal_under(context.rules);
        access.withdrawal = withdrawal;
        if added.is_empty() {
            let is_absent = |it: &&Record| {
                withdrawal.covers(&it.name, it.rtype)
                    && title
                        .records
                        .get(&it.name, it.rtype)
                        .is_none_or(|old| old.rdatas().binary_search(&it.rdata).is_err())
            };
            access.already_deleted = removal.records.iter().filter(is_absent).cloned().collect();
        }
        access.facts.extend(replaced.map(|event| Fact::Records(Box::new(event))));
        access.facts.extend(reviewed.and(accounts.first()).map(|_| Fact::AccountsRemoved));
        access.ended.examined = examined;
        access.ended.certificates.clone_from(certificates);
        if let Some(reviewed) = *reviewed {
            let consents = deleted_consents(&title.records, &next.records, &places);
            access.ended.authorizations = true;
            let delegations = aliases.scope(&removed);
            access.ended.removed = Some(RemovedGrants { reviewed, consents, accounts: accounts.clone(), delegations });
        }
        Ok(self.change(next, event, access).editing(edited, quota, context.rules).with_allowances(allowances))
    }

    /// Decides an [`Action::Protect`] that changes nothing but to drop the delegations that are not `remaining`.
    pub(super) fn undelegate(&self, remaining: &[Delegate]) -> Result<Change, Refusal> {
        let action = &self.verified.operation().action;
        self.check_succession(|protected| {
            protected.protection.delegates.iter().any(|delegate| !remaining.contains(delegate))
                && (self.survives(protected, ALL_RECORDS) || self.survives(protected, action))
        })?;
        let (mut next, mut protected) = (self.next(), self.title.protected());
        protected.set_delegates(remaining, self.context.rules);
        next.protect(protected);
        let access = self.note(&next, &[], false);
        Ok(self.change(next, access_changed(self.title), access))
    }

    pub(super) fn void_drafts(&self) -> Result<Change, Refusal> {
        self.authorize(&Action::Cancel)?;
        let sequence = self.check_succession(|protected| self.survives(protected, &Action::Cancel))?;
        let (mut next, mut protected, signers) = (self.next(), self.title.protected(), self.verified.signers());
        let may_change_records = protected.protection.may_change_records(signers);
        protected.void_drafts(signers, sequence);
        next.protect(protected);
        let mut access = self.note(&next, &[], true);
        access.facts.push(Fact::DraftsVoided);
        if let Some(recent) = access.recent.as_mut().filter(|_| may_change_records) {
            recent.void_record_changes(sequence);
        }
        let entry = entry(&next, self.verified, self.context, Event::Cancelled);
        Ok(Change::new(next, entry, None, None).with_access(access))
    }

    pub(super) fn unblock(&self, keys: &[KeyDigest]) -> Result<Change, Refusal> {
        self.authorize(ALL_RECORDS)?;
        self.check_succession(|protected| self.survives(protected, ALL_RECORDS))?;
        let (listed, keys) = (self.directory.blocked_keys(&self.title.name), BTreeSet::from_iter(keys));
        let remaining: Vec<_> = listed.iter().filter(|entry| !keys.contains(&entry.key)).copied().collect();
        if remaining.len() == listed.len() {
            return Err(Refusal::NoChanges);
        }
        let next = self.next();
        let access =
            AccessChange { blocked: Some(remaining), facts: vec![Fact::KeysUnblocked], ..self.note(&next, &[], false) };
        Ok(self.change(next, access_changed(self.title), access))
    }

    pub(super) fn authorize(&self, action: &Action) -> Result<(), Refusal> {
        let Self { title, titles, verified, context, .. } = *self;
        signers::check((title, titles), action, verified.signers(), (context.now, context.rules))
    }

    pub(super) fn change(&self, mut next: Title, event: Event, access: AccessChange) -> Change {
        next.note_signed(self.verified.signers(), self.verified.operation().sequence, false);
        let entry = entry(&next, self.verified, self.context, event);
        Change::new(next, entry, None, None).with_access(access)
    }
}

pub(super) fn access_changed(title: &Title) -> Event {
    Event::ProtectionSet { owner: title.owner, has_other_owners: false }
}

/// What a removal does to one RRset.
#[derive(Default)]
struct Difference<'a> {
    removed: BTreeSet<&'a [u8]>,
    /// If set, all other records are removed too.
    retained: Option<BTreeSet<&'a [u8]>>,
    added: Vec<&'a Rrset>,
    replaced_ttls: Vec<u32>,
}

fn by_place(removal: &Removal) -> BTreeMap<Place, Difference<'_>> {
    let mut places = BTreeMap::<_, Difference<'_>>::new();
    for Record { name, rtype, rdata } in &removal.records {
        places.entry((name.clone(), *rtype)).or_default().removed.insert(rdata);
    }
    for (name, rtype, rdatas) in &removal.cleared {
        let difference = places.entry((name.clone(), *rtype)).or_default();
        difference.retained.get_or_insert_default().extend(rdatas.iter().map(Vec::as_slice));
    }
    for (name, rrset) in &removal.added {
        places.entry((name.clone(), rrset.rtype)).or_default().added.push(rrset);
    }
    for (name, rtype, ttl) in &removal.replaced_ttls {
        places.entry((name.clone(), *rtype)).and_modify(|difference| difference.replaced_ttls.push(*ttl));
    }
    places
}

impl Difference<'_> {
    fn apply(&self, records: &Rrsets, (name, rtype): Place) -> RecordChange {
        let current = records.get(&name, rtype);
        let kept_ttl = current.map(|rrset| rrset.ttl).filter(|ttl| !self.replaced_ttls.contains(ttl));
        let stays =
            |rdata: &[u8]| !self.removed.contains(rdata) && self.retained.as_ref().is_none_or(|it| it.contains(rdata));
        let rest = current.and_then(|rrset| rrset.filtered(stays));
        if let Some(rrset) = rest.clone().filter(|_| self.added.is_empty()) {
            return RecordChange::Put { name, rrset };
        }
        let parts = || rest.iter().chain(self.added.iter().copied());
        let rdatas: Vec<_> = parts().flat_map(Rrset::rdatas).cloned().collect();
        match parts().next_back().filter(|_| !rdatas.is_empty()) {
            Some(last) => RecordChange::Put { name, rrset: Rrset::new(rtype, kept_ttl.unwrap_or(last.ttl), rdatas) },
            None => RecordChange::Delete { name, rtype },
        }
    }
}

/// Deletes the DS records of each name that loses its NS records. A delegate could otherwise add one to prevent that.
pub(super) fn delete_orphans(changes: &mut Vec<RecordChange>) {
    let cuts = changes.iter().filter(|change| matches!(change, RecordChange::Delete { rtype: Rtype::NS, .. }));
    let orphans: BTreeSet<Place> = cuts.map(|change| (change.name().clone(), Rtype::DS)).collect();
    changes.retain(|change| !orphans.contains(&change.place()));
    changes.extend(orphans.into_iter().map(|(name, rtype)| RecordChange::Delete { name, rtype }));
}

/// Whether [`delete_orphans`] would discard a new DS record that `changes` add.
pub(super) fn adds_orphan(records: &Rrsets, changes: &[RecordChange]) -> bool {
    let cuts = changes.iter().filter(|change| matches!(change, RecordChange::Delete { rtype: Rtype::NS, .. }));
    let cuts: BTreeSet<&Name> = cuts.map(RecordChange::name).collect();
    changes.iter().any(|change| match change {
        RecordChange::Put { name, rrset } if rrset.rtype == Rtype::DS && cuts.contains(name) => {
            !is_subset(rrset, records.get(name, Rtype::DS))
        }
        _ => false,
    })
}

/// The RRsets that can contain grants.
fn candidates<'a>(records: &'a Rrsets, aliases: &'a ChallengeAliases) -> impl Iterator<Item = &'a Entry> {
    let at_targets = aliases.targets().flat_map(|target| records.at(target));
    records.grants().chain(at_targets.filter(|((_, rtype), _)| [Rtype::TXT, Rtype::CNAME].contains(rtype)))
}

/// The number of aliases and records that [`delete_grants`] needs to examine.
pub(super) fn sweep_cost(records: &Rrsets, aliases: &ChallengeAliases) -> usize {
    aliases.hops() + candidates(records, aliases).map(|(_, rrset)| rrset.rdatas().len()).sum::<usize>()
}

/// Deletes the selected grants, except those that are `kept`. This cannot fail, whatever a thief has published.
pub(super) fn delete_grants(
    next: &mut Title,
    aliases: &ChallengeAliases,
    is_selected: impl Fn(&Name, Rtype) -> bool,
    kept: &BTreeSet<GrantId>,
    rules: u16,
) -> Edits {
    let mut edits = Edits::new();
    for ((name, rtype), rrset) in
        candidates(&next.records, aliases).filter(|((name, rtype), _)| is_selected(name, *rtype))
    {
        let remaining = rrset.filtered(|rdata| {
            !aliases.kind(name, *rtype, rdata).is_some_and(RecordKind::is_grant)
                || !kept.is_empty() && kept.contains(&GrantId::of_record(name, *rtype, rdata))
        });
        if remaining.as_ref() != Some(rrset) {
            edits.insert((name.clone(), *rtype), remaining);
        }
    }
    // A DS record cannot outlast the NS records of its name.
    let cuts = edits.iter().filter(|((_, rtype), remaining)| *rtype == Rtype::NS && remaining.is_none());
    let orphans: Vec<_> = cuts.map(|((name, _), _)| ((name.clone(), Rtype::DS), None)).collect();
    edits.extend(orphans);
    next.records = next.records.edited(&edits).fitted(rules);
    edits
}
