//! Splits an edit that is too large to be atomic.

use std::collections::BTreeMap;

use crate::limits::{MAX_OPERATION, MAX_STAGED_PARTS, MAX_STAGED_UPDATE};
use torrens_registry::directory::operation::RecordChange;
use torrens_registry::directory::staged::size;
use torrens_zone::name::Name;
use torrens_zone::rrset::Rtype;

/// Bytes of encoded changes that fit in one operation, next to its header and signatures.
pub(crate) const ONE_OPERATION: usize = MAX_OPERATION - 2048;

pub fn fits_one_operation(changes: &[RecordChange]) -> bool {
    size(changes) <= ONE_OPERATION
}

/// The bytes of changes in a staged update, if one operation holds `capacity`. Its parts may be only half full.
pub(super) fn staged_capacity(capacity: usize) -> usize {
    MAX_STAGED_UPDATE.min(capacity.saturating_sub(2048) / 2 * MAX_STAGED_PARTS)
}

/// Splits changes into batches, keeping those at one owner name together so that a CNAME can replace other records.
/// A batch takes half of an operation's `capacity`, which leaves the replicas time for other titles in between.
pub(super) fn divide(changes: Vec<RecordChange>, capacity: usize) -> Vec<Vec<RecordChange>> {
    if size(&changes) <= capacity {
        return if changes.is_empty() { Vec::new() } else { vec![changes] };
    }
    let mut by_name: BTreeMap<Name, Vec<RecordChange>> = BTreeMap::new();
    for change in changes {
        by_name.entry(change.name().clone()).or_default().push(change);
    }
    let mut groups: Vec<Vec<RecordChange>> = by_name.into_values().collect();
    // Deletions come first because they free quota. A new DNAME comes last because it requires an empty subtree.
    let is_deletion = |change: &RecordChange| matches!(change, RecordChange::Delete { .. });
    groups.sort_by_cached_key(|group| {
        let adds_dname = group.iter().any(|change| !is_deletion(change) && change.place().1 == Rtype::DNAME);
        (adds_dname, !group.iter().any(is_deletion))
    });
    let (mut batches, mut filled) = (Vec::<Vec<RecordChange>>::new(), 0);
    for group in groups {
        let bytes = size(&group);
        filled += bytes;
        match batches.last_mut() {
            Some(batch) if filled <= capacity / 2 => batch.extend(group),
            _ => {
                batches.push(group);
                filled = bytes;
            }
        }
    }
    batches
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::owning::edit::records::change;
    use torrens_zone::master::parse_records;

    #[test]
    fn batches_are_bounded_and_never_split_a_name() {
        let mut records: Vec<String> =
            (0..2000).flat_map(|host| [format!("h{host} A 192.0.2.1"), format!("h{host} TXT x")]).collect();
        records.push("a DNAME example.org.".into());
        let title = Name::parse("a.example.", None).unwrap();
        let puts = parse_records(&records, &title, 60)
            .unwrap()
            .into_iter()
            .map(|(name, rrset)| RecordChange::Put { name, rrset });
        let delete = |(host, rtype)| change(&(Name::parse(host, Some(&title)).unwrap(), rtype), None);
        let changes: Vec<RecordChange> = puts.chain([("z", Rtype::A), ("h999", Rtype::CNAME)].map(delete)).collect();
        assert!(!fits_one_operation(&changes));
        let batches = divide(changes.clone(), ONE_OPERATION);
        assert!(batches.len() > 2 && batches.iter().all(|batch| size(batch) <= ONE_OPERATION / 2));
        assert!(batches.windows(2).all(|pair| pair[0].last().unwrap().name() != pair[1][0].name()));
        let mut all = batches.concat();
        let order = [0, 3, all.len() - 1].map(|at| all[at].name().to_string());
        assert_eq!(order, ["h999.a.example.", "z.a.example.", "a.a.example."]);
        let mut expected = changes;
        all.sort_by_key(RecordChange::place);
        expected.sort_by_key(RecordChange::place);
        assert!(all == expected);
    }
}
