//! Warns about the targets and mail policies that an edit would break.

use std::collections::{BTreeMap, BTreeSet};
use std::iter;

use super::Input;
use super::notice::Notice;
use super::records::{Place, Records};
use torrens_registry::directory::operation::RecordChange;
use torrens_zone::internal::{Lint, has_target, target_of};
use torrens_zone::name::Name;
use torrens_zone::rrset::{Rrset, Rtype};

/// Warnings of one code that are listed.
const SHOWN: usize = 5;

/// The owner names that decide where this change's targets lead, and what answers for a host that it deletes.
pub(super) fn names_around(title: &Name, change: &RecordChange) -> Vec<Name> {
    let hosts = match change {
        RecordChange::Put { rrset, .. } if has_target(rrset.rtype) => {
            rrset.rdatas().iter().filter_map(|rdata| target_of(rrset.rtype, rdata)).collect()
        }
        RecordChange::Put { .. } => Vec::new(),
        RecordChange::Delete { name, .. } => vec![name.clone()],
    };
    let paths = hosts.into_iter().flat_map(|host| iter::successors(Some(host), Name::parent));
    let with_wildcard = |name: Name| [name.parent().and_then(|parent| parent.child(b"*").ok()), Some(name)];
    paths.flat_map(with_wildcard).flatten().filter(|name| name.is_within(title)).collect()
}

/// Reports only new faults, so that an old one does not accompany every edit. That also lets `before` be part of a large
/// title: a target that was not read looks equally missing before and after.
pub(super) fn notices(title: &Name, before: &Records, changes: &[RecordChange], input: &Input) -> Vec<Notice> {
    let find = |records: &BTreeMap<Place, Rrset>| -> BTreeSet<Lint> {
        records.iter().flat_map(|((owner, _), rrset)| Lint::find(records, title, owner, rrset)).collect()
    };
    let mut records = outline(before);
    let old = find(&records);
    for change in changes {
        match change {
            RecordChange::Put { rrset, .. } => records.insert(change.place(), rrset.clone()),
            RecordChange::Delete { .. } => records.remove(&change.place()),
        };
    }
    let (mut by_code, mut seen) = (BTreeMap::<&str, Vec<Lint>>::new(), BTreeSet::new());
    for lint in find(&records).into_iter().filter(|lint| !old.contains(lint)) {
        if lint.target.as_ref().is_none_or(|it| !input.doubted.contains(it) && seen.insert((lint.rtype, it.clone()))) {
            by_code.entry(lint.code).or_default().push(lint);
        }
    }
    let mut notices = Vec::new();
    for mut lints in by_code.into_values() {
        if let others @ 1.. = lints.len().saturating_sub(SHOWN) {
            lints[SHOWN - 1].message += &format!(" (and {others} more like it)");
        }
        notices.extend(lints.into_iter().take(SHOWN).map(|Lint { owner, rtype, code, message, .. }| Notice {
            location: input.location(&owner, Some(rtype)).cloned(),
            ..Notice::new(code, message).about(&owner)
        }));
    }
    notices
}

/// The RRsets, with the data of only those that a change of another RRset can break.
fn outline(records: &Records) -> BTreeMap<Place, Rrset> {
    let is_needed = |(name, rtype): &Place| match *rtype {
        Rtype::TXT => records.contains_key(&(name.clone(), Rtype::SPF)),
        rtype => has_target(rtype) && rtype != Rtype::PTR,
    };
    let rrsets = records.iter().map(|(place, stored)| {
        let parsed = is_needed(place).then(|| stored.to_rrset(place).ok()).flatten();
        (place.clone(), parsed.unwrap_or_else(|| Rrset::new(place.1, stored.ttl, Vec::new())))
    });
    rrsets.collect()
}
