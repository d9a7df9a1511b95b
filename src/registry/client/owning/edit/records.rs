//! Computes the RRsets that result from an edit. This module performs no I/O.

use std::collections::BTreeMap;

use super::EditError;
use super::attempts::Intent;
use crate::report::TitleReport;
use crate::{Client, NotConfirmed};
use torrens_registry::directory::operation::RecordChange;
use torrens_registry::directory::update::Records;
use torrens_registry::internal::access::{Record, Withdrawal};
use torrens_registry::internal::signed::Endorsement;
use torrens_zone::case::{Case, canonical};
use torrens_zone::internal::read_arguments;
use torrens_zone::master::check_records_with;
use torrens_zone::name::Name;
use torrens_zone::rrset::{Rrset, Rtype};

/// The TTL of a record whose line has none.
pub const DEFAULT_TTL: u32 = 3600;

/// The owner name and type of an RRset.
pub type Place = (Name, Rtype);

/// A change of records that does not depend on the title's state. Its steps apply in order.
#[derive(Clone, Default, Debug)]
pub struct Edit {
    steps: Vec<(Verb, RecordChange)>,
    withdrawal: Withdrawal,
    restores: bool,
    /// Signed in place of the resulting RRsets.
    pub(crate) endorsement: Option<Box<Endorsement>>,
}

/// What a step does with its records.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Verb {
    /// The TTL applies only to a new RRset.
    Add,
    AddWithTtl,
    Remove,
    Set,
}

impl Verb {
    /// The RRset after a step.
    pub fn apply(self, existing: Option<Rrset>, step: RecordChange) -> Option<Rrset> {
        let RecordChange::Put { rrset, .. } = step else { return None };
        let result = match self {
            Self::Add | Self::AddWithTtl => with(existing, rrset, self == Self::AddWithTtl),
            Self::Remove => without(&existing?, &rrset)?,
            Self::Set => rrset,
        };
        (!result.rdatas().is_empty()).then_some(result)
    }
}

impl Edit {
    /// Adds these records. An existing RRset keeps its other records and its TTL.
    pub fn add(self, name: Name, rrset: Rrset) -> Self {
        self.push(Verb::Add, name, rrset)
    }

    /// Removes those of these records that exist, whatever their TTL. No delegated key can delay an edit that does only this.
    pub fn remove(self, name: Name, rrset: Rrset) -> Self {
        self.push(Verb::Remove, name, rrset)
    }

    /// Replaces the RRset.
    pub fn set(self, name: Name, rrset: Rrset) -> Self {
        self.push(Verb::Set, name, rrset)
    }

    /// Like [`Self::add`], for lines such as `www 300 A 192.0.2.1`. Relative names are in `title`.
    pub fn add_text(self, title: &Name, lines: &str) -> Result<Self, EditError> {
        self.push_text(Verb::Add, title, lines)
    }

    /// Like [`Self::remove`], for lines as in [`Self::add_text`].
    pub fn remove_text(self, title: &Name, lines: &str) -> Result<Self, EditError> {
        self.push_text(Verb::Remove, title, lines)
    }

    /// Like [`Self::set`], for lines as in [`Self::add_text`].
    pub fn set_text(self, title: &Name, lines: &str) -> Result<Self, EditError> {
        self.push_text(Verb::Set, title, lines)
    }

    fn push_text(self, verb: Verb, title: &Name, lines: &str) -> Result<Self, EditError> {
        let read = read_arguments(&[lines.to_owned()], title, DEFAULT_TTL).map_err(|rejected| {
            let (line, reason) =
                rejected.errors.iter().next().map(|it| (it.line, it.message.clone())).unwrap_or_default();
            EditError::BadRecord { line, reason }
        })?;
        Ok(read.rrsets.into_iter().fold(self, |edit, it| edit.push(verb, it.name, it.rrset)))
    }

    /// Deletes the RRset, if it exists.
    pub fn delete(mut self, name: Name, rtype: Rtype) -> Self {
        self.steps.push((Verb::Set, RecordChange::Delete { name, rtype }));
        self
    }

    /// Lets the edit publish grants that were withdrawn. It otherwise fails with [`EditError::Withdrawn`].
    pub fn restoring(self) -> Self {
        Self { restores: true, ..self }
    }

    /// Unstable: has replicas list these of the deleted grants as withdrawn.
    #[doc(hidden)]
    pub fn withdrawing(self, withdrawal: Withdrawal) -> Self {
        Self { withdrawal, ..self }
    }

    /// Unstable: see [`Owner::endorse`](crate::owner::Owner::endorse).
    #[doc(hidden)]
    pub fn endorsement(&self) -> Option<&Endorsement> {
        self.endorsement.as_deref()
    }

    pub(crate) fn restores(&self) -> bool {
        self.restores
    }

    /// Unstable: see [`Self::withdrawing`].
    #[doc(hidden)]
    pub fn withdrawal(&self) -> Withdrawal {
        self.withdrawal
    }

    /// Unstable: in order.
    #[doc(hidden)]
    pub fn steps(&self) -> &[(Verb, RecordChange)] {
        &self.steps
    }

    /// The changes that the edit makes to `current`, which must include the RRsets that the edit names.
    pub fn changes(&self, current: &BTreeMap<(Name, Rtype), Rrset>) -> Vec<RecordChange> {
        let mut after = BTreeMap::new();
        for (verb, step) in &self.steps {
            let slot = after.entry(step.place()).or_insert_with_key(|place| current.get(place).cloned());
            *slot = verb.apply(slot.take(), step.clone());
        }
        after.retain(|place, rrset| current.get(place) != rrset.as_ref());
        after.into_iter().map(|(place, rrset)| change(&place, rrset)).collect()
    }

    /// Unstable: the RRsets that the edit names.
    #[doc(hidden)]
    pub fn places(&self) -> impl Iterator<Item = Place> {
        self.steps.iter().map(|(_, step)| step.place())
    }

    /// Unstable: how the edit loop treats a race.
    #[doc(hidden)]
    pub fn intent(&self) -> Intent {
        match self.steps.iter().all(|(verb, _)| *verb == Verb::Remove) {
            true => Intent::Removal,
            false => Intent::Change,
        }
    }

    /// Unstable: converts names in RDATA to lower case, if the cluster's protocol version requires it.
    #[doc(hidden)]
    pub async fn adapt_case(&mut self, client: &Client) -> Result<(), NotConfirmed> {
        let mut rrsets = Vec::new();
        for (_, step) in &mut self.steps {
            if let RecordChange::Put { rrset, .. } = step {
                rrsets.push(rrset);
            }
        }
        client.adapt_case(rrsets.into_iter()).await
    }

    /// Unstable: appends a step.
    #[doc(hidden)]
    pub fn push(mut self, verb: Verb, name: Name, rrset: Rrset) -> Self {
        self.steps.push((verb, RecordChange::Put { name, rrset }));
        self
    }
}

/// The records that `change` deletes from `before`.
pub(super) fn removed(change: &RecordChange, before: &Records) -> Vec<Record> {
    only_in(change.name(), before.get(&change.place()), new_rrset(change))
}

pub(super) fn added(change: &RecordChange, before: &Records) -> Vec<Record> {
    only_in(change.name(), new_rrset(change), before.get(&change.place()))
}

fn new_rrset(change: &RecordChange) -> Option<&Rrset> {
    if let RecordChange::Put { rrset, .. } = change { Some(rrset) } else { None }
}

fn only_in(name: &Name, one: Option<&Rrset>, other: Option<&Rrset>) -> Vec<Record> {
    let Some(one) = one else { return Vec::new() };
    let missing = one.rdatas().iter().filter(|rdata| other.is_none_or(|other| !other.rdatas().contains(rdata)));
    missing.map(|rdata| Record { name: name.clone(), rtype: one.rtype, rdata: rdata.clone() }).collect()
}

/// The change that replaces an RRset, or with `None` deletes it.
pub fn change((name, rtype): &Place, rrset: Option<Rrset>) -> RecordChange {
    match rrset {
        Some(rrset) => RecordChange::Put { name: name.clone(), rrset },
        None => RecordChange::Delete { name: name.clone(), rtype: *rtype },
    }
}

/// Names in record data compare without regard to case.
pub fn contains(rrset: &Rrset, rdata: &[u8]) -> bool {
    rrset.rdatas().iter().any(|other| canonical(rrset.rtype, other) == canonical(rrset.rtype, rdata))
}

/// The union of two RRsets. It has the TTL of `existing`, unless `sets_ttl`.
fn with(existing: Option<Rrset>, added: Rrset, sets_ttl: bool) -> Rrset {
    let Some(existing) = existing else { return added };
    let new = added.rdatas().iter().filter(|rdata| !contains(&existing, rdata));
    let ttl = if sets_ttl { added.ttl } else { existing.ttl };
    Rrset::new(added.rtype, ttl, existing.rdatas().iter().chain(new).cloned().collect())
}

/// The records of `existing` that are not in `removed`, if there are any.
pub fn without(existing: &Rrset, removed: &Rrset) -> Option<Rrset> {
    let kept: Vec<Vec<u8>> = existing.rdatas().iter().filter(|rdata| !contains(removed, rdata)).cloned().collect();
    (!kept.is_empty()).then(|| Rrset::new(existing.rtype, existing.ttl, kept))
}

pub(super) fn records_of(title: &TitleReport) -> Result<Records, EditError> {
    let unreadable = |reason| EditError::Unreadable { title: title.name.clone(), reason };
    if title.omitted > 0 {
        return Err(unreadable("the replicas are too old to list them all".into()));
    }
    let parsed = check_records_with(Case::Preserved, &title.records, &title.name, 0);
    let (rrsets, _) = parsed.map_err(|error| unreadable(error.to_string()))?;
    Ok(rrsets.into_iter().map(|(name, rrset)| ((name, rrset.rtype), rrset)).collect())
}
