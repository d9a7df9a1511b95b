//! Decides what each attempt at an edit signs, and whether to make another. This module performs no I/O.
//!
//! A title without protection accepts only the operation that follows its latest one. A protected title also accepts one
//! that others have overtaken, so it needs more care:
//!
//! | Protocol | Guard against overwriting | If a delegated key keeps interfering with a removal |
//! |---|---|---|
//! | 18 | Replicas refuse an outdated RRset | The operation names the records and its prerequisites, and cannot become outdated |
//! | 17 | The operation forbids overtaking, unless it is a draft | The guard is dropped |
//! | Earlier | None | |
//!
//! A delegated key can also inflate an RRset. A removal of single records names only those, and a replacement can name
//! only the records that stay, so the size of neither depends on what the key wrote.

use std::collections::BTreeSet;
use std::time::Duration;

use super::batches::ONE_OPERATION;
use super::records::Place;
use crate::came_too_late;
use crate::limits::{CONFLICT_BACKOFF, MAX_STRICT_TRIES, MAX_UPDATE_TRIES};
use torrens_core::codec;
use torrens_registry::directory::operation::{Action, Operation, RecordChange};
use torrens_registry::directory::rules::{WITH_ACCESS_CONTROL, WITH_STRICT_SUCCESSION};
use torrens_registry::directory::staged;
use torrens_registry::directory::update::Records;
use torrens_registry::internal::access::{AccessRequest, Condition, Record, Removal};
use torrens_registry::internal::strictly_after;
use torrens_zone::name::Name;
use torrens_zone::rrset::{Rrset, Rtype};

/// The attempts at one operation.
#[derive(Clone, Debug)]
pub struct Attempts {
    /// The cluster's protocol version is at least this.
    pub(super) version: u16,
    /// See [`super::editor::Plan::conditions`].
    pub(super) conditions: Option<Vec<Condition>>,
    /// See [`super::editor::Plan::replaced`].
    pub(super) replaced: BTreeSet<Place>,
    /// The size up to which the changes can be restated as single records.
    pub(super) max_bytes: usize,
    /// The number of attempts that came too late.
    pub(super) conflicts: usize,
    /// Whether the title may have delegated keys.
    pub(super) has_delegates: bool,
    is_draft: bool,
    /// Whether a delegated key can obstruct the last attempt: see [`deletes_cut`].
    can_be_obstructed: bool,
    /// Whether an attempt was refused for that reason.
    is_obstructed: bool,
}

impl Attempts {
    /// A draft waits for co-signers, so it gets one attempt, and is likely to be overtaken.
    pub fn new(version: u16, is_draft: bool) -> Self {
        Self {
            version,
            conditions: None,
            replaced: BTreeSet::new(),
            max_bytes: ONE_OPERATION,
            conflicts: 0,
            has_delegates: true,
            is_draft,
            can_be_obstructed: false,
            is_obstructed: false,
        }
    }

    /// Turns a `Set` operation that was computed from `before` into the one to sign. Returns whether replicas will keep
    /// it from overwriting a concurrent change.
    pub fn bind(&mut self, operation: &mut Operation, is_protected: bool, before: &Records) -> bool {
        let (Action::Set { changes }, true) = (&operation.action, is_protected) else { return true };
        let cuts: BTreeSet<&Name> = changes.iter().filter(|it| deletes_cut(it)).map(RecordChange::name).collect();
        let mut additions = changes.iter().filter_map(|change| added(change, before));
        let adds_orphan =
            additions.any(|(name, new)| new.rtype == Rtype::DS && !new.rdatas().is_empty() && cuts.contains(&name));
        self.can_be_obstructed = self.has_delegates && !cuts.is_empty() && !adds_orphan;
        self.is_obstructed &= self.conflicts > 0;
        let is_starved = self.conflicts >= MAX_STRICT_TRIES;
        if self.version < WITH_ACCESS_CONTROL {
            let must_pass = is_starved && changes.iter().any(|change| !removed(change, before).is_empty());
            let is_strict = self.version >= WITH_STRICT_SUCCESSION && !self.is_draft && !must_pass;
            if is_strict {
                operation.previous = strictly_after(operation.previous);
            }
            return is_strict;
        }
        let is_inflated = self.has_delegates
            && staged::size(changes) > self.max_bytes
            && changes.iter().any(|change| !removed(change, before).is_empty());
        let removal = match self.conditions.clone().or_else(|| self.is_obstructed.then(Vec::new)) {
            conditions if is_inflated => {
                Some(Removal { conditions: conditions.unwrap_or_default(), ..restate(changes, before) })
            }
            Some(conditions) => (is_starved || self.is_obstructed).then(|| {
                let mut removal = Removal { conditions, ..restate(changes, before) };
                // So far, any change of the title was a conflict. Now only those of the same RRsets are.
                let is_last_resort = !removal.records.is_empty() && self.conflicts >= 2 * MAX_STRICT_TRIES;
                if !removal.added.is_empty() && !is_last_resort {
                    removal.conditions.extend(changes.iter().map(|change| unchanged(change, before)));
                }
                removal
            }),
            // The first attempt remains a `Set`: its refusal reveals an outdated read, and every release can display it.
            // A replacement would be merged with a concurrent one, so it is restated only as the last resort.
            None => (self.is_draft || self.conflicts > 0)
                .then(|| restate(changes, before))
                .filter(|it| !it.records.is_empty() && (it.added.is_empty() || self.is_draft || is_starved)),
        };
        let encode = |removal: Removal| {
            let action = AccessRequest::Remove(removal).to_action();
            matches!(&action, Action::Set { changes } if staged::size(changes) <= self.max_bytes).then_some(action)
        };
        // Replicas refuse a `Set` that adds an orphaned DS record, but would accept a removal and discard that record.
        let removal = removal.filter(|_| !adds_orphan);
        let exact = removal.clone().and_then(encode);
        // Clearing can delete a concurrent record, so it waits until another `Set` is unlikely to succeed.
        let may_clear = exact.is_none() && (is_starved || is_inflated || self.is_draft || self.is_obstructed);
        let clearing = removal.filter(|_| may_clear).and_then(|it| encode(self.compact(it, changes, before)));
        let is_guarded = clearing.is_none();
        match exact.or(clearing) {
            Some(action) => operation.action = action,
            None if self.conditions.is_some() => operation.previous = strictly_after(operation.previous),
            None => {}
        }
        is_guarded
    }

    /// Names the remaining records of each replaced RRset instead of the deleted ones, where that is shorter.
    fn compact(&self, mut removal: Removal, changes: &[RecordChange], before: &Records) -> Removal {
        removal.records.clear();
        for change in changes {
            let (place, records) = (change.place(), removed(change, before));
            let old = before.get(&place).into_iter().flat_map(Rrset::rdatas);
            let retained: Vec<_> = old.filter(|rdata| records.iter().all(|it| it.rdata != **rdata)).cloned().collect();
            if self.replaced.contains(&place) && codec::encode(&retained).len() < codec::encode(&records).len() {
                removal.cleared.push((place.0, place.1, retained));
            } else {
                removal.records.extend(records);
            }
        }
        removal
    }

    /// Takes the code of a refusal. Returns whether to read the title and try again.
    pub fn retry(&mut self, code: &str) -> bool {
        self.conflicts += 1;
        let is_first_obstruction = code == "delegation-conflict" && self.can_be_obstructed && !self.is_obstructed;
        self.is_obstructed |= is_first_obstruction;
        (came_too_late(code) || is_first_obstruction) && !self.is_draft && self.conflicts < MAX_UPDATE_TRIES
    }
}

/// The pause after this many conflicts. It is random, so that competing clients spread out.
pub fn backoff(conflicts: usize, random: u64) -> Duration {
    let longest = (0..=conflicts).fold(Duration::ZERO, |previous, _| CONFLICT_BACKOFF.after(previous));
    // The jitter spans the whole delay, because a conflict means that another client has just finished.
    Duration::from_millis(random % longest.as_millis() as u64)
}

/// Replicas refuse such a change in a `Set` if the name has DS records or too many names below it, both of which a
/// delegated key can add. They accept it from the owners as a removal.
pub(super) fn deletes_cut(change: &RecordChange) -> bool {
    matches!(change, RecordChange::Delete { rtype: Rtype::NS, .. })
}

fn removed(change: &RecordChange, before: &Records) -> Vec<Record> {
    let Some(((name, rtype), old)) = before.get_key_value(&change.place()) else { return Vec::new() };
    let kept = if let RecordChange::Put { rrset, .. } = change { rrset.rdatas() } else { &[] };
    let gone = old.rdatas().iter().filter(|rdata| !kept.contains(rdata));
    gone.map(|rdata| Record { name: name.clone(), rtype: *rtype, rdata: rdata.clone() }).collect()
}

/// The records that a change adds, with the RRset's new TTL. `None` if it only removes records.
fn added(change: &RecordChange, before: &Records) -> Option<(Name, Rrset)> {
    let RecordChange::Put { name, rrset } = change else { return None };
    let old = before.get(&change.place());
    let new = rrset.rdatas().iter().filter(|rdata| old.is_none_or(|old| !old.rdatas().contains(rdata)));
    let new = Rrset::new(rrset.rtype, rrset.ttl, new.cloned().collect());
    (!new.rdatas().is_empty() || old.is_some_and(|old| old.ttl != rrset.ttl)).then(|| (name.clone(), new))
}

/// The condition that the RRset which `change` replaces is still as it was read.
fn unchanged(change: &RecordChange, before: &Records) -> Condition {
    let (name, rtype) = change.place();
    match before.get(&change.place()) {
        Some(rrset) => Condition::Equal(name, rtype, rrset.rdatas().to_vec()),
        None => Condition::Absent(name, Some(rtype)),
    }
}

/// The equivalent request that names single records.
fn restate(changes: &[RecordChange], before: &Records) -> Removal {
    let records = changes.iter().flat_map(|change| removed(change, before)).collect();
    let added: Vec<_> = changes.iter().filter_map(|change| added(change, before)).collect();
    let replaced_ttl = |(name, new): &(Name, Rrset)| {
        let old = before.get(&(name.clone(), new.rtype))?;
        (old.ttl != new.ttl).then(|| (name.clone(), new.rtype, old.ttl))
    };
    let replaced_ttls = added.iter().filter_map(replaced_ttl).collect();
    Removal { records, added, replaced_ttls, ..Removal::default() }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::owning::edit::Edit;
    use torrens_core::crypto::digest::Digest;
    use torrens_core::time::Timestamp;
    use torrens_registry::directory::update::testing::{name, records};

    #[test]
    fn each_attempt_signs_the_safest_form_that_cannot_starve_a_removal() {
        let before = records(&["alice TXT a", "alice TXT b", "sub.alice NS ns.example."]);
        let text = |letter| Rrset::new(Rtype::TXT, 1, vec![vec![1, letter]]);
        let add = Edit::default().add(name("alice"), text(b'c'));
        let remove = Edit::default().remove(name("alice"), text(b'a'));
        let delete = Edit::default().delete(name("alice"), Rtype::TXT);
        let replace = remove.clone().add(name("alice"), text(b'c'));
        let new_ttl = Edit::default().set(name("alice"), text(b'a'));
        let uncut = Edit::default().delete(name("sub.alice"), Rtype::NS);
        let orphan = uncut.clone().add(name("sub.alice"), Rrset::new(Rtype::DS, 1, vec![vec![2; 36]]));
        for (version, mode, conflicts, edit, expected) in [
            (16, "", 0, &add, "unguarded"),
            (17, "", 0, &remove, "strict"),
            (17, "", MAX_STRICT_TRIES, &add, "strict"),
            (17, "", MAX_STRICT_TRIES, &replace, "unguarded"),
            (17, "draft", 0, &remove, "unguarded"),
            (18, "", 0, &remove, "set"),
            (18, "", 1, &remove, "remove 1"),
            (18, "", 1, &delete, "remove 2"),
            (18, "", 1, &new_ttl, "set"),
            (18, "", MAX_STRICT_TRIES, &add, "set"),
            (18, "", MAX_STRICT_TRIES, &replace, "remove 1 and add"),
            (18, "draft", 0, &new_ttl, "remove 1 and add"),
            (18, "draft", 0, &remove, "remove 1"),
            (18, "draft", 0, &uncut, "remove 1"),
            (18, "draft", 0, &orphan, "set"),
            (18, "conditional", 1, &remove, "strict"),
            (18, "conditional", MAX_STRICT_TRIES, &replace, "remove 1 and add if if"),
            (18, "conditional", 2 * MAX_STRICT_TRIES, &replace, "remove 1 and add if"),
            (18, "conditional", MAX_STRICT_TRIES, &remove, "remove 1 if"),
            (18, "conditional", 2 * MAX_STRICT_TRIES, &add, "remove 0 and add if if"),
            (18, "unprotected", 1, &remove, "set"),
        ] {
            let mut operation = Operation {
                network: Digest::ZERO,
                zone: name("@"),
                title: name("alice"),
                sequence: 1,
                previous: Digest::ZERO,
                valid_until: Timestamp(0),
                action: Action::Set { changes: edit.changes(&before) },
            };
            let conditions = (mode == "conditional").then(|| vec![Condition::Present(name("alice"), None)]);
            let mut attempts = Attempts { conflicts, conditions, ..Attempts::new(version, mode == "draft") };
            let is_guarded = attempts.bind(&mut operation, mode != "unprotected", &before);
            let form = match AccessRequest::from_action(&operation.action) {
                _ if !is_guarded => "unguarded".into(),
                Some(AccessRequest::Remove(removal)) => {
                    let (added, conditions) =
                        (" and add".repeat(removal.added.len()), " if".repeat(removal.conditions.len()));
                    format!("remove {}{added}{conditions}", removal.records.len())
                }
                _ if operation.previous != Digest::ZERO => "strict".into(),
                _ => "set".into(),
            };
            assert_eq!(form, expected, "{version} {mode} {conflicts} {edit:?}");
        }
    }

    #[test]
    fn only_conflicts_are_retried_and_not_forever() {
        assert!(!Attempts::new(18, false).retry("not-delegated"));
        let mut attempts = Attempts::new(18, false);
        assert_eq!((1..1000).find(|_| !attempts.retry("wrong-sequence")), Some(MAX_UPDATE_TRIES));
    }
}
