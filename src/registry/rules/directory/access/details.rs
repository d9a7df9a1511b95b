//! What a history entry omits, from protocol version 19: the other signers, and the changes of access.
//!
//! Released clients decode [`HistoryEntry`] in receipts, so it cannot grow. The details have rows of their own in
//! [`Table::History`]. An ordinary edit by one key has none. The state tree needs the rows of a page to be numbered
//! without gaps, so each title counts those of its latest page.

use serde::{Deserialize, Serialize};

use super::grant::RecordKind;
use super::store::AccessChange;
use super::withdrawn::{GrantTag, RecordRef, Withdrawal, only_in};
use crate::directory::Directory;
use crate::directory::protection::{Delegate, Party, Protection};
use crate::directory::title::{Event, HistoryEntry, Title};
use crate::limits::{DETAILS_PAGE, MAX_GRANTS_PER_ENTRY};
use torrens_core::codec;
use torrens_core::crypto::ed25519::PublicKey;
use torrens_core::rows::{Row, Table};
use torrens_zone::name::Name;

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Details {
    /// That of the entry.
    pub position: u64,
    /// The signers after the first.
    pub cosigners: Vec<PublicKey>,
    pub facts: Vec<Fact>,
}

/// One change of access.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Fact {
    KeyAdded(Party, PublicKey),
    KeyRemoved(Party, PublicKey),
    Threshold(Party, u8),
    DelegateAdded(Delegate),
    DelegateRemoved(Delegate),
    Delay(Option<u32>),
    RecordsLocked(bool),
    /// The first of the added records that grant access, except answers to challenges, and the number of the others.
    GrantsAdded(Vec<GrantTag>, u64),
    GrantsWithdrawn(u64),
    /// Of those that a removal names.
    CertificatesRevoked(u64),
    AccountsRemoved,
    TheftReported,
    DraftsVoided,
    KeysUnblocked,
    /// The signers applied a pending request, which others may have made.
    RequestCompleted,
    /// The event for the records that a removal of delegates names.
    Records(Box<Event>),
    KeysDeclared,
    KeysEndorsed(u64),
}

impl Details {
    /// No name in wire format starts with this byte.
    pub const PREFIX: &[u8] = b"\xfe";

    /// The key prefix of the rows for the page that contains this sequence number.
    pub fn page_key(title: &Name, sequence: u64) -> Vec<u8> {
        [Self::PREFIX, title.as_wire(), &(sequence / DETAILS_PAGE).to_be_bytes()].concat()
    }
}

impl Directory {
    /// Unstable: the position from which an entry without details has one signer and changes no access.
    #[doc(hidden)]
    pub fn details_since(&self) -> Option<u64> {
        self.access.details_since.get(&Name::root()).copied()
    }

    /// Stores the details of the operation that produces `next`, and updates the withdrawn grants.
    pub(in crate::directory) fn record_details(
        &mut self,
        (next, entry, edited): (&Title, &HistoryEntry, &[Name]),
        change: &mut AccessChange,
        rows: &mut Vec<Row>,
    ) {
        let Some(cosigners) = change.cosigners.take() else { return };
        if self.details_since().is_none() {
            rows.extend(self.access.details_since.set(&Name::root(), entry.position));
        }
        let (name, mut facts) = (&next.name, std::mem::take(&mut change.facts));
        if let Some(title) = self.title(name).filter(|_| next.is_held()) {
            if matches!(entry.event, Event::ProtectionSet { .. }) {
                facts.extend(differences(&title.protected().protection, &next.protected().protection));
            }
            let published = only_in(&next.records, &title.records, edited);
            let searched = if change.withdrawal == Withdrawal::None { &[] } else { edited };
            let mut ended = only_in(&title.records, &next.records, searched);
            ended.retain(|(name, rtype, _)| change.withdrawal.covers(name, *rtype));
            ended.extend(change.already_deleted.iter().map(|it| (&it.name, it.rtype, it.rdata.as_slice())));
            facts.extend(grants_added(&published));
            facts.extend((!ended.is_empty()).then_some(Fact::GrantsWithdrawn(ended.len() as u64)));
            let withdrawn = self.withdrawn_after(name, &published, ended);
            rows.extend(withdrawn.and_then(|list| self.access.withdrawn.set(name, list)));
        }
        if cosigners.is_empty() && facts.is_empty() {
            return;
        }
        let page = entry.sequence / DETAILS_PAGE;
        let index = self.access.details_page.get(name).filter(|it| it.0 == page).map_or(0, |it| it.1);
        // Only a title whose sequence number has reached its maximum can fill a page.
        let Some(count) = index.checked_add(1) else { return };
        rows.extend(self.access.details_page.set(name, (page, count)));
        let key = [Details::page_key(name, entry.sequence), vec![index]].concat();
        rows.push(Row::put(
            Table::History,
            key,
            codec::encode(&Details { position: entry.position, cosigners, facts }),
        ));
    }
}

fn grants_added(records: &[RecordRef<'_>]) -> Option<Fact> {
    let mut grants = records.iter().filter(|it| RecordKind::of(it.0, it.1).is_some_and(RecordKind::is_lasting_grant));
    let first = grants.by_ref().take(MAX_GRANTS_PER_ENTRY);
    let tags = Vec::from_iter(first.map(|&(name, rtype, rdata)| GrantTag::of(name, rtype, rdata)));
    (!tags.is_empty()).then(|| Fact::GrantsAdded(tags, grants.count() as u64))
}

fn differences(before: &Protection, after: &Protection) -> Vec<Fact> {
    fn missing<'a, T: PartialEq + Clone>(one: &'a [T], other: &'a [T]) -> impl Iterator<Item = T> {
        one.iter().filter(|item| !other.contains(item)).cloned()
    }
    let mut facts = Vec::new();
    for party in [Party::Owners, Party::Lock, Party::Recovery] {
        let [(old, old_threshold), (new, threshold)] = [before, after].map(|protection| {
            protection.sets().find(|it| it.0 == party).map_or((&[][..], 1), |(_, set)| (set.keys(), set.needed()))
        });
        facts.extend(missing(old, new).map(|key| Fact::KeyRemoved(party, key)));
        facts.extend(missing(new, old).map(|key| Fact::KeyAdded(party, key)));
        facts.extend((threshold != old_threshold && !new.is_empty()).then_some(Fact::Threshold(party, threshold)));
    }
    facts.extend(missing(&before.delegates, &after.delegates).map(Fact::DelegateRemoved));
    facts.extend(missing(&after.delegates, &before.delegates).map(Fact::DelegateAdded));
    // The delay has no effect without a second party.
    let delay = |protection: &Protection| (protection.sets().count() > 1).then_some(protection.delay);
    facts.extend(delay(after).filter(|new| delay(before) != Some(*new)).map(Fact::Delay));
    facts.extend((before.locks_records != after.locks_records).then_some(Fact::RecordsLocked(after.locks_records)));
    facts
}
