//! Decides what each attempt at an edit signs, and whether to make another. This module performs no I/O.
//!
//! A title without protection accepts only the operation that follows its latest one. A protected title also accepts one
//! that others have overtaken, so it needs more care:
//!
//! | Protocol | Guard against overwriting | If a delegated key interferes |
//! |---|---|---|
//! | 18 | Replicas refuse an outdated RRset | An [`Intent::Removal`] names its records, and cannot become outdated |
//! | 17 | The operation forbids overtaking, unless it is a draft | An edit that removes records finally drops the guard |
//! | Earlier | None | |

use std::time::Duration;

use super::batches::ONE_OPERATION;
use super::records::{added, removed};
use crate::came_too_late;
use crate::limits::{CONFLICT_BACKOFF, MAX_STRICT_TRIES, MAX_UPDATE_TRIES};
use torrens_registry::directory::operation::{Action, Operation, RecordChange};
use torrens_registry::directory::rules::{WITH_ACCESS_CONTROL, WITH_ACCESS_HISTORY, WITH_STRICT_SUCCESSION};
use torrens_registry::directory::staged;
use torrens_registry::directory::update::Records;
use torrens_registry::internal::access::{AccessRequest, Condition, Removal, Withdrawal};
use torrens_registry::internal::strictly_after;
use torrens_zone::rrset::Rtype;

/// What the user asked for, which determines the concurrent changes that make an edit lose a race.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Debug)]
pub enum Intent {
    /// Only removes records that the user named. No change by a delegated key conflicts with it.
    Removal,
    /// Conflicts with any change of its RRsets.
    #[default]
    Change,
    /// Has prerequisites, as in RFC 2136, and so conflicts with any change of the title.
    Conditional,
}

/// The attempts at one operation.
#[derive(Clone, Debug)]
pub struct Attempts {
    /// The cluster's protocol version is at least this.
    pub(super) version: u16,
    /// The size up to which a removal can name its records.
    pub(super) max_bytes: usize,
    /// The number of attempts that came too late.
    pub(super) conflicts: usize,
    /// Whether the title may have delegated keys.
    pub(super) has_delegates: bool,
    pub(super) withdrawal: Withdrawal,
    is_draft: bool,
    /// Whether the last attempt was a removal that a delegated key can obstruct: see [`deletes_cut`].
    can_be_obstructed: bool,
}

impl Attempts {
    /// A draft waits for co-signers, so it gets one attempt, and is likely to be overtaken.
    pub fn new(version: u16, is_draft: bool) -> Self {
        Self {
            version,
            max_bytes: ONE_OPERATION,
            conflicts: 0,
            has_delegates: true,
            withdrawal: Withdrawal::None,
            is_draft,
            can_be_obstructed: false,
        }
    }

    /// Turns a `Set` operation, computed from `before`, into the one to sign. Returns whether
    /// replicas will keep it from overwriting a concurrent change.
    pub fn bind(&mut self, operation: &mut Operation, intent: Intent, before: &Records) -> bool {
        let Action::Set { changes } = &operation.action else { return true };
        let withdraws = self.withdrawal != Withdrawal::None && self.version >= WITH_ACCESS_HISTORY;
        let is_removal = withdraws || intent == Intent::Removal && self.has_delegates;
        self.can_be_obstructed = is_removal && self.conflicts == 0 && changes.iter().any(deletes_cut);
        let records = || Vec::from_iter(changes.iter().flat_map(|change| removed(change, before)));
        if self.version < WITH_ACCESS_CONTROL {
            let must_pass = self.conflicts >= MAX_STRICT_TRIES && !records().is_empty();
            let is_strict = self.version >= WITH_STRICT_SUCCESSION && !self.is_draft && !must_pass;
            if is_strict {
                operation.previous = strictly_after(operation.previous);
            }
            return is_strict;
        }
        // A delegated key can outdate a `Set`, inflate the records that it repeats, or fill the pool, which then refuses
        // it as busy. A removal is immune to the first two, and has a reserve in the pool.
        if is_removal
            && let records = records()
            && !records.is_empty()
        {
            let mut removal = Removal { records, ..Removal::default() };
            if intent != Intent::Removal {
                for change in changes {
                    restate(change, before, self.has_delegates, &mut removal);
                }
            }
            if withdraws {
                removal = removal.marked(self.withdrawal);
            }
            let action = AccessRequest::Remove(removal).to_action();
            // The edit loop refuses an oversized edit of this kind. It must not refuse to end a delegate's many keys.
            let must_list = withdraws && self.withdrawal == Withdrawal::Personal;
            if must_list || size(&action) <= self.max_bytes {
                operation.action = action;
            } else if withdraws {
                tracing::warn!(
                    "too many keys to list as withdrawn in one request: an old copy of the records can restore them"
                );
            }
        } else if intent == Intent::Conditional {
            operation.previous = strictly_after(operation.previous);
        }
        true
    }

    /// Takes the code of a refusal. Returns whether to read the title and try again.
    pub fn retry(&mut self, code: &str) -> bool {
        self.conflicts += 1;
        let is_obstructed = code == "delegation-conflict" && self.can_be_obstructed;
        (came_too_late(code) || is_obstructed) && !self.is_draft && self.conflicts < MAX_UPDATE_TRIES
    }
}

pub(super) fn size(action: &Action) -> usize {
    if let Action::Set { changes } = action { staged::size(changes) } else { 0 }
}

/// Adds to `removal` what `change` does besides deleting records, so that one operation both withdraws and edits.
fn restate(change: &RecordChange, before: &Records, has_delegates: bool, removal: &mut Removal) {
    let (name, rtype) = change.place();
    let old = before.get(&change.place());
    if let RecordChange::Put { rrset, .. } = change {
        let replaced_ttl = old.map(|old| old.ttl).filter(|ttl| *ttl != rrset.ttl);
        removal.replaced_ttls.extend(replaced_ttl.map(|ttl| (name.clone(), rtype, ttl)));
        if replaced_ttl.is_some() || !added(change, before).is_empty() {
            removal.added.push((name.clone(), rrset.clone()));
        }
    }
    // Replacing a whole RRset must not leave what a delegated key adds meanwhile.
    if has_delegates {
        removal.conditions.push(match old {
            Some(old) => Condition::Equal(name, rtype, old.rdatas().to_vec()),
            None => Condition::Absent(name, Some(rtype)),
        });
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::owning::edit::Edit;
    use torrens_core::crypto::digest::Digest;
    use torrens_core::time::Timestamp;
    use torrens_registry::directory::update::testing::{name, records};
    use torrens_zone::rrset::Rrset;

    #[test]
    fn only_a_removal_of_named_records_is_restated() {
        let before = records(&["alice TXT a", "alice TXT b"]);
        let text = |letter| Rrset::new(Rtype::TXT, 1, vec![vec![1, letter]]);
        let add = Edit::default().add(name("alice"), text(b'c'));
        let remove = Edit::default().remove(name("alice"), text(b'a'));
        let delete = Edit::default().delete(name("alice"), Rtype::TXT);
        let replace = remove.clone().add(name("alice"), text(b'c'));
        let subset = Edit::default()
            .set(name("alice"), Rrset::new(Rtype::TXT, before[&(name("alice"), Rtype::TXT)].ttl, vec![vec![1, b'a']]));
        let last = MAX_UPDATE_TRIES - 1;
        for (version, mode, conflicts, edit, expected) in [
            (16, "", 0, &add, "unguarded"),
            (17, "", 0, &remove, "strict"),
            (17, "", MAX_STRICT_TRIES, &add, "strict"),
            (17, "", MAX_STRICT_TRIES, &replace, "unguarded"),
            (17, "draft", 0, &remove, "unguarded"),
            (18, "", 0, &remove, "remove 1"),
            (18, "", 1, &remove, "remove 1"),
            (18, "", last, &delete, "set"),
            (18, "", last, &subset, "set"),
            (18, "", last, &add, "set"),
            (18, "", last, &replace, "set"),
            (18, "draft", 0, &remove, "remove 1"),
            (18, "draft", 0, &delete, "set"),
            (18, "draft", 0, &subset, "set"),
            (18, "draft", 0, &replace, "set"),
            (18, "", 0, &remove.clone().withdrawing(Withdrawal::All), "remove 1"),
            (19, "", 0, &remove, "remove 1"),
            (19, "", 0, &delete.clone().withdrawing(Withdrawal::All), "remove if unchanged"),
            (19, "", 0, &remove.clone().withdrawing(Withdrawal::All), "remove 1"),
            (19, "draft", 0, &replace.clone().withdrawing(Withdrawal::Personal), "remove if unchanged"),
            (18, "draft", 0, &delete.clone().withdrawing(Withdrawal::All), "set"),
            (18, "conditional", 0, &add, "strict"),
            (18, "conditional", last, &remove, "strict"),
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
            let intent = if mode == "conditional" { Intent::Conditional } else { edit.intent() };
            let mut attempts =
                Attempts { conflicts, withdrawal: edit.withdrawal(), ..Attempts::new(version, mode == "draft") };
            let is_guarded = attempts.bind(&mut operation, intent, &before);
            let form = match AccessRequest::from_action(&operation.action) {
                _ if !is_guarded => "unguarded".into(),
                _ if operation.previous != Digest::ZERO => "strict".into(),
                Some(AccessRequest::Remove(it)) if !it.conditions.is_empty() => "remove if unchanged".into(),
                Some(AccessRequest::Remove(removal)) => format!("remove {}", removal.change_count()),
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
