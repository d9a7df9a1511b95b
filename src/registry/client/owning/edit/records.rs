//! Computes the RRsets that result from an edit. This module performs no I/O.

use std::collections::BTreeMap;

use super::EditError;
use super::attempts::Intent;
use crate::report::TitleReport;
use torrens_registry::directory::operation::RecordChange;
use torrens_registry::directory::update::Records;
use torrens_zone::case::{Case, canonical};
use torrens_zone::master::check_records_with;
use torrens_zone::name::Name;
use torrens_zone::rrset::{Rrset, Rtype};

/// The owner name and type of an RRset.
pub type Place = (Name, Rtype);

/// A change of records that does not depend on the title's state. Its steps apply in order.
#[derive(Clone, Default, Debug)]
pub struct Edit(Vec<(Verb, Name, Rrset)>);

#[derive(Clone, Copy, Debug)]
enum Verb {
    Add,
    Remove,
    Set,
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

    /// Deletes the RRset, if it exists.
    pub fn delete(self, name: Name, rtype: Rtype) -> Self {
        self.set(name, Rrset::new(rtype, 0, Vec::new()))
    }

    /// The changes that the edit makes to `current`, which must include the RRsets that the edit names.
    pub fn changes(&self, current: &BTreeMap<(Name, Rtype), Rrset>) -> Vec<RecordChange> {
        let mut after = BTreeMap::new();
        for (verb, name, rrset) in &self.0 {
            let slot = after.entry((name.clone(), rrset.rtype)).or_insert_with_key(|place| current.get(place).cloned());
            let result = match verb {
                Verb::Add => Some(with(slot.take(), rrset.clone(), false)),
                Verb::Remove => slot.take().and_then(|existing| without(&existing, rrset)),
                Verb::Set => Some(rrset.clone()),
            };
            *slot = result.filter(|rrset| !rrset.rdatas().is_empty());
        }
        after.retain(|place, rrset| current.get(place) != rrset.as_ref());
        after.into_iter().map(|(place, rrset)| change(&place, rrset)).collect()
    }

    pub(super) fn places(&self) -> impl Iterator<Item = Place> {
        self.0.iter().map(|(_, name, rrset)| (name.clone(), rrset.rtype))
    }

    /// Unstable: how the edit loop treats a race.
    #[doc(hidden)]
    pub fn intent(&self) -> Intent {
        if self.0.iter().all(|(verb, ..)| matches!(verb, Verb::Remove)) { Intent::Removal } else { Intent::Change }
    }

    pub(super) fn rrsets_mut(&mut self) -> Vec<&mut Rrset> {
        self.0.iter_mut().map(|(_, _, rrset)| rrset).collect()
    }

    fn push(mut self, verb: Verb, name: Name, rrset: Rrset) -> Self {
        self.0.push((verb, name, rrset));
        self
    }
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
pub fn with(existing: Option<Rrset>, added: Rrset, sets_ttl: bool) -> Rrset {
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
