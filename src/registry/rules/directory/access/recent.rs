//! A protected title's recent changes, which show what the signers of an overtaken operation did not see.
//!
//! An operation with sequence number `n` was signed for version `n - 1`, so every change from `n` on is unseen. The
//! lists are bounded, and a change that has left its list counts as a change of everything that its author could write.
//! Each delegated key has its own list, so its floods affect only the records that it can change anyway.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use serde::{Deserialize, Serialize};

use crate::directory::Directory;
use crate::directory::operation::Operation;
use crate::directory::protection::{Delegate, KeySet, Party, Protection};
use crate::directory::rules::WITH_ACCESS_CONTROL;
use crate::directory::title::Title;
use crate::limits::{MAX_DELEGATES, MAX_PROTECTION_DELAY, MAX_RECENT_CHANGES, MAX_RECENT_VERSIONS};
use torrens_core::codec;
use torrens_core::crypto::digest::hash;
use torrens_core::crypto::ed25519::PublicKey;
use torrens_core::time::Timestamp;
use torrens_zone::name::Name;
use torrens_zone::prefix::Titles;
use torrens_zone::rrset::Rtype;

pub type Place = (Name, Rtype);

/// A short digest. Two RRsets with the same one can only cause a needless conflict.
type Tag = [u8; 8];

fn tag(item: &impl Serialize) -> Tag {
    let digest = hash("torrens v1 recent change", &[&codec::encode(item)]);
    std::array::from_fn(|index| digest.0[index])
}

/// The sequence number at which each item last changed.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
struct Changes {
    /// Anything may have changed up to this sequence number.
    floor: u64,
    latest: BTreeMap<Tag, u64>,
}

impl Changes {
    fn until(floor: u64) -> Self {
        Self { floor, latest: BTreeMap::new() }
    }

    fn has(&self, tag: Tag, since: u64) -> bool {
        self.floor >= since || self.latest.get(&tag).is_some_and(|last| *last >= since)
    }

    fn has_any(&self, since: u64) -> bool {
        self.floor >= since || self.latest.values().any(|last| *last >= since)
    }

    fn extend(&mut self, changes: impl IntoIterator<Item = (Tag, u64)>) {
        for (tag, sequence) in changes {
            let last = self.latest.entry(tag).or_default();
            *last = sequence.max(*last);
        }
        if let Some(newest_dropped) = self.latest.len().checked_sub(MAX_RECENT_CHANGES + 1) {
            let mut sequences: Vec<u64> = self.latest.values().copied().collect();
            self.floor = self.floor.max(*sequences.select_nth_unstable(newest_dropped).1);
        }
        self.latest.retain(|_, last| *last > self.floor);
    }
}

#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
pub struct Recent {
    /// The sequence number of the last joint decision.
    pub joint: u64,
    /// Whether the title's offer was a joint decision.
    pub has_joint_offer: bool,
    /// When an offer by the lock or recovery keys was last cancelled.
    pub offer_cancelled: Option<Timestamp>,
    /// The sequence number up to which all removals are void, unless they are joint.
    pub voided: u64,
    /// RRsets, by who wrote them.
    by_owners: Changes,
    by_delegate: BTreeMap<PublicKey, Changes>,
    by_former_delegates: Changes,
    /// Delegations that were added or removed, and their keys.
    delegations: Changes,
    /// Protections that one party replaced, without delegates, each with the sequence numbers that are based on it.
    replaced: Vec<(RangeInclusive<u64>, Protection)>,
    /// The heads of the last versions, by the sequence number that follows.
    heads: BTreeMap<u64, Tag>,
}

impl Directory {
    /// If nothing is recorded, as after the upgrade to version 18, anything may have changed until now.
    pub(in crate::directory) fn recent(&self, title: &Title) -> Cow<'_, Recent> {
        if let Some(recent) = self.access.recent.get(&title.name) {
            return Cow::Borrowed(recent);
        }
        let mut decided = title.protected.as_ref().map_or([title.sequence; 3], |protected| protected.decided);
        decided.sort_unstable();
        let unknown = || Changes::until(title.sequence);
        // Version 17 voided a joint decision once two parties had each made another.
        Cow::Owned(Recent {
            joint: decided[1],
            voided: title.sequence,
            by_owners: unknown(),
            delegations: unknown(),
            ..Recent::default()
        })
    }
}

impl Recent {
    /// Whether the operation follows one that did not get its intended sequence number, as in a pipeline.
    pub fn has_other_head(&self, operation: &Operation) -> bool {
        self.heads.get(&operation.sequence).is_some_and(|head| *head != tag(&operation.previous))
    }

    /// Whether anyone may have written the RRset.
    pub fn is_written(&self, place: &Place, since: u64, (titles, delegates): (Titles, &[Delegate])) -> bool {
        let tag = tag(place);
        let by_delegate = |delegate: &Delegate| {
            self.by_delegate.get(&delegate.key).is_some_and(|changes| changes.has(tag, since))
                && delegate.reaches(WITH_ACCESS_CONTROL, titles, &place.0, place.1)
        };
        self.by_owners.has(tag, since) || self.by_former_delegates.has(tag, since) || delegates.iter().any(by_delegate)
    }

    /// Whether the owners or the signing delegates may have changed one of these RRsets or delegated keys.
    pub fn supersedes_removal(&self, places: &[Place], keys: &[PublicKey], signers: &[PublicKey], since: u64) -> bool {
        let former = signers.first().map(|_| &self.by_former_delegates);
        let authors =
            || signers.iter().filter_map(|key| self.by_delegate.get(key)).chain([&self.by_owners]).chain(former);
        keys.iter().any(|key| self.delegations.has(tag(key), since))
            || places.iter().map(tag).any(|tag| authors().any(|changes| changes.has(tag, since)))
    }

    pub fn has_other_delegates(&self, since: u64) -> bool {
        self.delegations.has_any(since)
    }

    /// The protection on which an operation with this sequence number is based, if it is still known.
    pub fn seen<'a>(&'a self, current: &'a Protection, since: u64) -> Option<&'a Protection> {
        match self.replaced.last() {
            Some((last, _)) if since <= *last.end() => {
                self.replaced.iter().find(|(range, _)| range.contains(&since)).map(|(_, seen)| seen)
            }
            _ => Some(current),
        }
    }

    /// Applies to `current` only what `signers` changed in `copy`. A report of a theft keeps no unseen key.
    ///
    /// A key that was removed meanwhile does not return, unless no owner would remain: one party could otherwise void a
    /// joint decision by removing the owners that it names.
    pub fn merge(
        &self,
        (copy, signers): (&Protection, &[PublicKey]),
        current: &Protection,
        since: u64,
        is_theft: bool,
    ) -> Protection {
        let (mut merged, seen) = (copy.clone(), self.seen(current, since));
        if let Some(seen) = seen.filter(|_| !is_theft) {
            merged.owners = pick(&copy.owners, &seen.owners, &current.owners);
            merged.lock = pick(&copy.lock, &seen.lock, &current.lock);
            merged.recovery = pick(&copy.recovery, &seen.recovery, &current.recovery);
            merged.locks_records = pick(&copy.locks_records, &seen.locks_records, &current.locks_records);
            merged.delay = pick(&copy.delay, &seen.delay, &current.delay);
        }
        // If the signers' version is forgotten, only a signature shows that a key is new instead of removed.
        let is_removed = |party, key: &PublicKey| {
            !has_key(current, party, key) && seen.map_or_else(|| !signers.contains(key), |it| has_key(it, party, key))
        };
        merged.owners = without(&merged.owners, |key| is_removed(Party::Owners, key)).unwrap_or(merged.owners);
        for (party, set) in [(Party::Lock, &mut merged.lock), (Party::Recovery, &mut merged.recovery)] {
            *set = set.take().and_then(|set| without(&set, |key| is_removed(party, key)));
        }
        if (&merged.lock, &merged.recovery) != (&copy.lock, &copy.recovery) {
            merged.locks_records &= merged.lock.is_some();
            if merged.lock.is_some() != merged.recovery.is_some() {
                merged.delay = merged.delay.or(current.delay).or(Some(MAX_PROTECTION_DELAY));
            }
        }
        if !self.has_other_delegates(since) {
            return merged;
        }
        // Other owners or another lock may be meant to shut out a thief.
        let is_rekey = is_theft
            || seen.is_none_or(|seen| {
                seen.owners.keys().iter().any(|key| !copy.owners.keys().contains(key))
                    || !copy.owners.keeps(&seen.owners)
                    || seen.lock != copy.lock
            });
        if is_rekey || self.delegations.floor >= since {
            merged.delegates.retain(|delegate| current.delegates.contains(delegate));
            return merged;
        }
        merged.delegates.retain(|it| current.delegates.contains(it) || !self.delegations.has(tag(&it.key), since));
        let is_unseen = |it: &&Delegate| !copy.delegates.contains(it) && self.delegations.has(tag(it), since);
        merged.delegates.extend(current.delegates.iter().filter(is_unseen).cloned());
        merged.delegates.truncate(MAX_DELEGATES);
        merged
    }

    /// Records the operation that turned `title` into `next`, and that named these RRsets.
    pub fn note(&mut self, (title, next): (&Title, &Title), signers: &[PublicKey], places: &[Place]) {
        let (unprotected, sequence) = (Protection::none(title.owner), next.sequence);
        let before = title.protected.as_ref().map_or(&unprotected, |protected| &protected.protection);
        let Some(after) = &next.protected else { return *self = Self::default() };
        self.heads.insert(sequence, tag(&title.head));
        if self.heads.len() > MAX_RECENT_VERSIONS {
            self.heads.pop_first();
        }
        let written = || places.iter().map(|place| (tag(place), sequence));
        if before.may_change_records(signers) {
            self.by_owners.extend(written());
        } else {
            for key in signers.iter().filter(|key| before.delegates.iter().any(|delegate| delegate.key == **key)) {
                self.by_delegate.entry(*key).or_default().extend(written());
            }
        }
        let (old, new) = (BTreeSet::from_iter(&before.delegates), BTreeSet::from_iter(&after.protection.delegates));
        let changed = old.symmetric_difference(&new).flat_map(|delegate| [tag(delegate), tag(&delegate.key)]);
        self.delegations.extend(changed.map(|tag| (tag, sequence)));
        for changes in old.difference(&new).filter_map(|delegate| self.by_delegate.remove(&delegate.key)) {
            self.by_former_delegates.floor = self.by_former_delegates.floor.max(changes.floor);
            self.by_former_delegates.extend(changes.latest);
        }
        if !before.has_same_settings(&after.protection) {
            self.void_record_changes(sequence);
            self.offer_cancelled = None;
            let first = self.replaced.last().map_or(0, |(range, _)| range.end().saturating_add(1));
            self.replaced.push((first..=sequence, Protection { delegates: Vec::new(), ..before.clone() }));
            self.replaced.drain(..self.replaced.len().saturating_sub(MAX_RECENT_VERSIONS));
        }
        self.replaced.retain(|(range, _)| *range.end() > self.joint);
    }

    /// Invalidates every change of records that was signed with at most this sequence number.
    pub fn void_record_changes(&mut self, sequence: u64) {
        (self.by_owners, self.by_former_delegates) = (Changes::until(sequence), Changes::default());
        self.by_delegate.clear();
        self.voided = sequence;
    }
}

fn pick<T: PartialEq + Clone>(copy: &T, seen: &T, current: &T) -> T {
    if copy == seen { current } else { copy }.clone()
}

fn has_key(protection: &Protection, party: Party, key: &PublicKey) -> bool {
    protection.sets().any(|(of, set)| of == party && set.keys().contains(key))
}

/// The remaining keys, if there are any. The threshold drops only if too few remain.
fn without(set: &KeySet, is_removed: impl Fn(&PublicKey) -> bool) -> Option<KeySet> {
    let keys: Vec<PublicKey> = set.keys().iter().copied().filter(|key| !is_removed(key)).collect();
    KeySet::new(set.needed().min(u8::try_from(keys.len()).ok()?), keys).ok()
}
