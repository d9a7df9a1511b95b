//! How a history entry distinguishes the RRsets that an operation set from those that it deleted.
//!
//! [`Event`] cannot gain a variant or a field, because released clients decode it in receipts. From
//! [`WITH_DELETIONS_IN_HISTORY`] on, [`Event::RecordsChanged`] therefore lists deleted RRsets last, after a separator:
//! the root name with type 0, which no title can contain. `count` includes the separator, because released clients
//! subtract the length of the list from it.

use super::rrsets::Rrsets;
use super::rules::WITH_DELETIONS_IN_HISTORY;
use super::title::Event;
use crate::limits::MAX_CHANGES_TOLD;
use torrens_zone::name::Name;
use torrens_zone::rrset::Rtype;

type Key = (Name, Rtype);

fn separator() -> Key {
    (Name::root(), Rtype(0))
}

/// The RRsets that an operation changed. If one list is empty, all unlisted changes are of the other kind.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ChangedRrsets<'a> {
    /// Includes deletions in entries from before [`WITH_DELETIONS_IN_HISTORY`].
    pub set: &'a [Key],
    pub deleted: &'a [Key],
    pub unlisted: usize,
}

impl<'a> ChangedRrsets<'a> {
    /// Reads the fields of [`Event::RecordsChanged`].
    pub fn read(first: &'a [Key], count: u32) -> Self {
        let separator = separator();
        let mut lists = first.splitn(2, |key| *key == separator);
        let (set, deleted) = (lists.next().unwrap_or_default(), lists.next().unwrap_or_default());
        Self { set, deleted, unlisted: (count as usize).saturating_sub(first.len()) }
    }
}

/// The event for an operation that changed these RRsets and left the title with `after`.
pub(super) fn event(changed: &[&Key], after: &Rrsets, rules: u16) -> Event {
    let exists = |key: &Key| after.at(&key.0).iter().any(|(other, _)| other == key);
    let (mut set, mut deleted): (Vec<&Key>, Vec<&Key>) =
        changed.iter().copied().partition(|key| rules < WITH_DELETIONS_IN_HISTORY || exists(key));
    set.truncate(MAX_CHANGES_TOLD - deleted.len().min(MAX_CHANGES_TOLD / 2));
    deleted.truncate(MAX_CHANGES_TOLD - set.len());
    let separator = (!deleted.is_empty()).then(separator);
    let first = set.into_iter().chain(&separator).chain(deleted).cloned().collect();
    Event::RecordsChanged { first, count: changed.len() as u32 + u32::from(separator.is_some()) }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use torrens_zone::rrset::Rrset;

    #[test]
    fn both_kinds_are_listed_and_earlier_versions_are_unchanged() {
        for (deleted, set, expected) in [
            (0, 0, (0, 0, 0)),
            (1, 0, (1, 0, 0)),
            (0, 20, (0, 8, 12)),
            (20, 0, (8, 0, 12)),
            (1, 20, (1, 7, 13)),
            (20, 20, (4, 4, 32)),
        ] {
            let key = |host: usize| (Name::parse(&format!("h{host:02}.example."), None).unwrap(), Rtype::A);
            let keys: Vec<Key> = (0..deleted + set).map(key).collect();
            let rrset = Rrset::new(Rtype::A, 300, vec![vec![192, 0, 2, 1]]);
            let after: BTreeMap<_, _> = keys[deleted..].iter().map(|key| (key.clone(), rrset.clone())).collect();
            let (changed, after): (Vec<&Key>, _) = (keys.iter().collect(), Rrsets::from(after));

            let Event::RecordsChanged { first, count } = event(&changed, &after, WITH_DELETIONS_IN_HISTORY) else {
                panic!("another event");
            };
            assert!(first.len() <= count as usize);
            let read = ChangedRrsets::read(&first, count);
            assert_eq!((read.deleted.len(), read.set.len(), read.unlisted), expected);
            assert!(keys.starts_with(read.deleted) && keys[deleted..].starts_with(read.set));

            let (first, count) = (keys.iter().take(MAX_CHANGES_TOLD).cloned().collect(), keys.len() as u32);
            assert_eq!(event(&changed, &after, WITH_DELETIONS_IN_HISTORY - 1), Event::RecordsChanged { first, count });
        }
    }
}
