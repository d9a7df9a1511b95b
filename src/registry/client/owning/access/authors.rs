//! Finds out from a title's history who made each grant, and who wrote each RRset.
//!
//! The history can be silent: an entry lists only its first RRsets, entries before protocol version 19 have only their
//! first signer, and the client reads only the latest ones. [`Proof`] says what silence means.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::Serialize;

use super::list::subject_name;
use super::{AccessList, Entry};
use crate::Client;
use crate::limits::MAX_AUTHOR_PAGES;
use crate::owner::Error;
use crate::owning::edit::records::Place;
use crate::owning::grants::{Origin, Scope, consent_text};
use crate::relying::keys::record::split;
use crate::report::TitleReport;
use crate::report::events::{AccessEvent, EventKind, KeyText, TitleEvent};
use crate::report::protection::of_party;
use torrens_core::crypto::ed25519::PublicKey;
use torrens_core::time::Timestamp;
use torrens_registry::ca::acme::consent::Consents;
use torrens_registry::directory::protection::{Delegate, Party, Protection};
use torrens_registry::directory::rules::OLDEST;
use torrens_registry::internal::access::{Grant, GrantTag, Record, RecordKind};
use torrens_zone::name::Name;
use torrens_zone::prefix::Titles;

/// An RRset that a removed key has changed, and that the removal leaves as it is.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
#[non_exhaustive]
pub struct Written {
    pub name: Name,
    pub rtype: String,
    /// The current records. Empty if the key deleted the RRset.
    pub data: Vec<String>,
    /// When the key last changed it. `None` if the history cannot tell whether it did.
    pub time: Option<Timestamp>,
}

/// What the history must show for a grant to count as the remaining owners' own.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Proof<'a> {
    /// Only they, or these delegates, have signed for it. Silence counts against the grant.
    OnlyTheirs(&'a [PublicKey]),
    /// No removed owner is known to have signed for it. This suits owners who could not sign by themselves.
    NotTheRemoved,
}

#[derive(Default)]
pub(super) struct History {
    /// Newest first.
    entries: Vec<TitleEvent>,
    /// Whether they reach back to the registration.
    is_whole: bool,
}

/// What some keys have done to an RRset since it last did not exist.
#[derive(Clone, Copy, Default)]
struct Trace {
    wrote: Option<Timestamp>,
    may_have_written: bool,
    /// Set if their deletion is the RRset's latest change.
    deleted: Option<Timestamp>,
    /// Whether older entries no longer matter.
    is_closed: bool,
}

struct Traces<'a> {
    listed: BTreeMap<&'a Place, Trace>,
    /// Whether the keys may have written RRsets that no entry lists.
    has_gaps: bool,
}

impl Traces<'_> {
    fn of(&self, place: &Place) -> Trace {
        let mut trace = self.listed.get(place).copied().unwrap_or_default();
        trace.may_have_written |= self.has_gaps && !trace.is_closed;
        trace
    }
}

impl History {
    /// A history that cannot be read is empty, so that it does not keep an owner from ending access.
    pub(super) async fn read(client: &Client, title: &TitleReport) -> Arc<Self> {
        let read = client.latest_events(title, None, MAX_AUTHOR_PAGES).await;
        let read = read.inspect_err(|error| tracing::warn!("cannot read the history of {}: {error}", title.name));
        let (entries, is_whole) = read.unwrap_or_default();
        Arc::new(Self { entries, is_whole })
    }

    /// The earlier keys of the `remaining` owners, with their party and the time of their removal. A removed owner can have
    /// had earlier keys too, so a key counts only if its successor has signed for the change, or no other owner was left.
    fn former_keys(&self, current: &Protection, remaining: &Protection) -> BTreeMap<PublicKey, (Party, Timestamp)> {
        let mut former = BTreeMap::new();
        let mut owners = BTreeSet::from_iter(current.owners.keys().iter().copied());
        for entry in self.entries.iter().take_while(|entry| entry.kind != EventKind::Transferred) {
            let is_own = |key: &PublicKey| remaining.owners.keys().contains(key) || former.contains_key(key);
            let (successors, _) = changed_keys(entry, Party::Owners);
            let are_own = owners.iter().all(is_own)
                || matches!(&successors[..], [key] if is_own(key) && entry.known_signers().contains(key));
            for party in [Party::Owners, Party::Lock, Party::Recovery] {
                let (added, removed) = changed_keys(entry, party);
                // A co-owner who was merely dropped is somebody else.
                if let ([_], &[key], true) = (&added[..], &removed[..], are_own)
                    && current.delegates.iter().all(|it| it.key != key)
                    && current.owners.count(&[key]) <= remaining.owners.count(&[key])
                {
                    former.entry(key).or_insert((party, entry.line.time));
                }
                if party == Party::Owners {
                    owners.retain(|key| !added.contains(key));
                    owners.extend(removed);
                }
            }
        }
        former
    }

    /// Traces the entries with suspect signers, for records that were read at the sequence number `seen` or later.
    fn traces(&self, seen: u64, is_suspect: impl Fn(&[PublicKey]) -> bool) -> Traces<'_> {
        let (mut listed, mut has_gaps) = (BTreeMap::<_, Trace>::new(), false);
        for entry in &self.entries {
            let time = is_suspect(&entry.known_signers()).then_some(entry.line.time);
            let is_possible = time.is_some() || entry.signers.is_none();
            for place in &entry.set {
                let trace = listed.entry(place).or_default();
                if !trace.is_closed {
                    trace.wrote = trace.wrote.or(time);
                    trace.may_have_written |= is_possible;
                }
            }
            for place in entry.deleted.iter().filter(|_| entry.line.sequence <= seen) {
                let trace = listed.entry(place).or_insert(Trace { deleted: time, ..Trace::default() });
                trace.may_have_written |= has_gaps && !trace.is_closed;
                trace.is_closed = true;
            }
            has_gaps |= is_possible && entry.may_write(|_| false);
        }
        Traces { listed, has_gaps: has_gaps || !self.is_whole }
    }
}

impl AccessList {
    /// Like [`Self::entries`], with who added them.
    pub fn with_origins<'a>(&self, grants: impl IntoIterator<Item = &'a Grant>) -> Vec<Entry> {
        let mut entries =
            Vec::from_iter(grants.into_iter().map(|it| Entry { added: self.origin(it), ..self.entry(it) }));
        entries.sort();
        entries
    }

    fn origin(&self, grant: &Grant) -> Option<Origin> {
        let mut entries = self.history.as_ref()?.entries.iter().take_while(|entry| entry.signers.is_some());
        let entry = match grant.clone() {
            Grant::Signer { party, key, .. } => {
                let added = AccessEvent::KeyAdded { party: of_party(party).into(), key: KeyText(key) };
                let takes_over =
                    |kind| party == Party::Owners && matches!(kind, EventKind::Registered | EventKind::Transferred);
                entries.find(|entry| entry.access.contains(&added) || takes_over(entry.kind))
            }
            Grant::Delegate(Delegate { key, name, types }) => {
                let added = AccessEvent::DelegateAdded { key: KeyText(key), name, types };
                entries.find(|entry| entry.access.contains(&added))
            }
            Grant::Offer(_) => entries.find(|entry| entry.kind == EventKind::Offered),
            Grant::Certificate(serial) => {
                let position = self.certificates[&serial].line.position;
                entries.find(|entry| entry.kind == EventKind::CertificateRequested && entry.line.position == position)
            }
            Grant::Record(_, record) => record_origin(entries, record),
        }?;
        // Those who complete a request need not have made it.
        let is_direct = entry.line.is_signed() && !entry.access.contains(&AccessEvent::RequestCompleted);
        is_direct.then(|| Origin { by: entry.known_signers(), time: entry.line.time })
    }

    /// The grants that the owners of `remaining` have made, perhaps with its lock or recovery keys.
    pub(super) async fn grants_of(
        &mut self,
        client: &Client,
        remaining: &Protection,
        proof: Proof<'_>,
    ) -> Result<BTreeSet<Grant>, Error> {
        // The records can be newer than the history that was read with them.
        let title = client.title_at(&self.title.name, &[]).await?.body.filter(|it| it.since == self.title.since);
        let title = title.ok_or_else(|| Error::NoSuchTitle(self.title.name.clone()))?;
        if self.history.as_ref().and_then(|it| it.entries.first()).is_none_or(|it| it.line.digest != title.head) {
            self.history = Some(History::read(client, &title).await);
        }
        let history = self.history.clone().unwrap_or_default();
        let former = history.former_keys(&self.protection, remaining);
        let keys = party_keys(remaining);
        let has_removed_owner = |by: &[PublicKey]| self.protection.owners.count(by) > remaining.owners.count(by);
        let are_own = |Origin { by, time }: &Origin| match proof {
            Proof::OnlyTheirs(delegates) => {
                let former_party = |key| former.get(key).filter(|(_, until)| time <= until).map(|(party, _)| *party);
                let may_grant = |key| {
                    remaining.owners.keys().contains(key)
                        || delegates.contains(key)
                        || former_party(key) == Some(Party::Owners)
                };
                by.iter().any(may_grant)
                    && by.iter().all(|key| may_grant(key) || keys.contains(key) || former_party(key).is_some())
            }
            Proof::NotTheRemoved => !has_removed_owner(by),
        };
        // Where the history names no author, a removed owner's signature for the RRset still counts against a grant.
        let traces = (proof == Proof::NotTheRemoved).then(|| history.traces(self.title.sequence, has_removed_owner));
        if traces.as_ref().is_some_and(|traces| traces.has_gaps) {
            tracing::warn!("the history is incomplete, so grants that the removed keys co-signed may remain");
        }
        let is_own = |grant: &Grant| match (self.origin(grant), &traces, grant) {
            (Some(origin), ..) => are_own(&origin),
            (None, Some(traces), Grant::Record(_, it)) => traces.of(&(it.name.clone(), it.rtype)).wrote.is_none(),
            (None, traces, _) => traces.is_some(),
        };
        let mut grants = self.reach_of_owners();
        let [own, foreign] = [true, false].map(|wanted| {
            let records = self.records.iter().filter(|(kind, it)| is_own(&Grant::Record(*kind, it.clone())) == wanted);
            Consents::read(records.filter_map(|(_, it)| Some((it.name.clone(), consent_text(it)?))))
        });
        let has_consent = |consents: &Consents, serial| {
            let certificate = &self.certificates[&serial];
            let places = consents.of_thumbprint(certificate.line.thumbprint()?, (&title.zone, &title.name), self.now);
            Some(
                certificate.names.as_ref()?.iter().all(|host| subject_name(host).is_some_and(|it| places.include(&it))),
            )
        };
        grants.retain(|grant| match grant {
            Grant::Certificate(serial) if has_consent(&own, *serial) == Some(true) => true,
            Grant::Certificate(serial) if has_consent(&foreign, *serial) == Some(true) => false,
            _ => is_own(grant),
        });
        // A removed owner may have held such a key, at a time when it sufficed.
        let is_known = |key: &PublicKey| {
            remaining.owners.keys().contains(key)
                || former.get(key).is_some_and(|(party, _)| *party == Party::Owners)
                || remaining.delegates.iter().any(|it| it.key == *key)
        };
        let lasting = grants.iter().filter(|grant| matches!(grant, Grant::Record(..) | Grant::Delegate(_)));
        let mut by_former_keys = if traces.is_some() { self.with_origins(lasting) } else { Vec::new() };
        by_former_keys.retain(|entry| entry.added.as_ref().is_some_and(|added| !added.by.iter().any(is_known)));
        if !by_former_keys.is_empty() {
            let list = String::from_iter(by_former_keys.iter().map(|entry| entry.text("")));
            tracing::warn!(
                "no remaining owner or delegate added these grants, which stay without --keep-own=no:\n{}",
                list.trim_end()
            );
        }
        Ok(grants)
    }

    /// What the keys that were removed since `before` have changed, newest first, without the `reported` grants.
    /// Also returns whether the history can omit some of their changes.
    pub(super) fn written_by_removed<'a>(
        &self,
        before: &Self,
        reported: impl Iterator<Item = &'a Entry>,
    ) -> (Vec<Written>, bool) {
        let (remaining, is_theft) = (&self.protection.delegates, self.lists_answers);
        let dropped = Vec::from_iter(before.protection.delegates.iter().filter(|it| !remaining.contains(it)));
        let Some(history) = self.history.as_ref().filter(|_| is_theft || !dropped.is_empty()) else {
            return (Vec::new(), false);
        };
        let mut trusted = party_keys(&self.protection);
        trusted.extend(remaining.iter().map(|it| it.key));
        // A thief can have written with further keys, and removed them again.
        let is_removed =
            |key: &PublicKey| is_theft && !trusted.contains(key) || dropped.iter().any(|it| it.key == *key);
        let traces = history.traces(self.title.sequence, |signers| signers.iter().any(is_removed));
        let reported = BTreeSet::from_iter(reported.map(|entry| &entry.scope));

        let mut rrsets = BTreeMap::<Place, (Vec<String>, Option<Timestamp>)>::new();
        for (place, trace) in traces.listed.iter().filter(|(_, trace)| trace.deleted.is_some()) {
            if RecordKind::of(&place.0, place.1) != Some(RecordKind::Challenge) {
                rrsets.insert((*place).clone(), (Vec::new(), trace.deleted));
            }
        }
        for (name, rtype, data) in self.lines.iter().filter_map(|line| split(line)) {
            let is_in_reach = is_theft || dropped.iter().any(|it| it.reaches(OLDEST, Titles::Prefixes, &name, rtype));
            let scope = Scope::Record { name: name.clone(), rtype: rtype.to_string(), data: data.into() };
            let place = (name, rtype);
            let Trace { wrote, may_have_written, deleted, .. } = traces.of(&place);
            if (wrote.or(deleted).is_some() || may_have_written && is_in_reach) && !reported.contains(&scope) {
                rrsets.entry(place).or_insert((Vec::new(), wrote)).0.push(data.into());
            }
        }
        let written = rrsets.into_iter().map(|((name, rtype), (data, time))| Written {
            name,
            rtype: rtype.to_string(),
            data,
            time,
        });
        let mut written = Vec::from_iter(written);
        written.sort_by_key(|it| (it.data.is_empty(), Reverse(it.time)));
        (written, traces.has_gaps)
    }
}

/// The latest entry that added the record, unless a later one may have added it again without saying so.
fn record_origin<'a>(
    entries: impl Iterator<Item = &'a TitleEvent>,
    Record { name, rtype, rdata }: Record,
) -> Option<&'a TitleEvent> {
    let (tag, place) = (GrantTag::of(&name, rtype, &rdata), (name, rtype));
    // The history identifies no other records, so those need an RRset that was written only once.
    if !RecordKind::of(&place.0, rtype).is_some_and(RecordKind::is_lasting_grant) {
        let mut changes = entries.filter(|entry| entry.is_registration() || entry.may_write(|it| *it == place));
        let (last, previous) = (changes.next()?, changes.next()?);
        let was_absent = previous.kind == EventKind::Registered || previous.deleted.contains(&place);
        return (was_absent && last.set.contains(&place)).then_some(last);
    }
    // Tags are short, so one from another RRset must not count.
    for entry in entries.filter(|entry| entry.may_write(|it| *it == place)) {
        for change in &entry.access {
            match change {
                AccessEvent::GrantsAdded { tags, .. } if tags.contains(&tag) => return Some(entry),
                AccessEvent::GrantsAdded { unlisted: 1.., .. } => return None,
                _ => {}
            }
        }
    }
    None
}

/// The keys that an entry has added to a party, and those that it has removed.
fn changed_keys(entry: &TitleEvent, of: Party) -> (Vec<PublicKey>, Vec<PublicKey>) {
    let mut added = Vec::new();
    let mut removed = Vec::new();
    for change in &entry.access {
        match change {
            AccessEvent::KeyAdded { party, key } if party == of_party(of) => added.push(key.0),
            AccessEvent::KeyRemoved { party, key } if party == of_party(of) => removed.push(key.0),
            _ => {}
        }
    }
    (added, removed)
}

fn party_keys(Protection { owners, lock, recovery, .. }: &Protection) -> BTreeSet<PublicKey> {
    [owners].into_iter().chain(lock).chain(recovery).flat_map(|set| set.keys()).copied().collect()
}
