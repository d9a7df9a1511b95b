//! Finds the targets of NS, PTR and CNAME records that cannot resolve. The usual cause is a missing dot.
//!
//! The zone file reader sees only the new records, and accepts any target below a delegation.

use std::iter;

use super::notice::Notice;
use super::records::{Records, at};
use torrens_registry::directory::operation::RecordChange;
use torrens_zone::name::Name;
use torrens_zone::rrset::Rtype;

/// The targets inside `title` of the records of type `rtype` that `change` sets.
pub(super) fn inside(title: &Name, change: &RecordChange, rtype: Rtype) -> Vec<Name> {
    let rdatas = match change {
        RecordChange::Put { rrset, .. } if rrset.rtype == rtype => rrset.rdatas(),
        _ => &[],
    };
    let targets = rdatas.iter().filter_map(|rdata| Name::from_wire(&rdata.to_ascii_lowercase()).ok());
    targets.filter(|target| target.is_within(title)).collect()
}

/// A warning about the first such target that no `earlier` warning names. `after` is the result of `changes`.
pub(super) fn warning(title: &Name, changes: &[RecordChange], after: &Records, earlier: &[Notice]) -> Option<Notice> {
    let is_reverse = [".in-addr.arpa.", ".ip6.arpa."].iter().any(|tree| title.to_string().ends_with(tree));
    let has = |name: &Name, rtype| after.contains_key(&(name.clone(), rtype));
    let is_dangling = |owner: &Name, rtype, target: &Name| {
        if rtype == Rtype::NS {
            return (is_reverse || target.is_within(owner)) && !has(target, Rtype::A) && !has(target, Rtype::AAAA);
        }
        let path: Vec<Name> =
            iter::successors(Some(target.clone()), Name::parent).take_while(|it| it != title).collect();
        // An octet, a nibble or a classless label is not the end of a host name.
        let is_word = |label: &[u8]| label.iter().take_while(|byte| byte.is_ascii_alphabetic()).count() > 1;
        is_reverse
            && path.last().and_then(|name| name.labels().next()).is_some_and(is_word)
            && path.iter().all(|name| at(after, name).next().is_none())
    };
    let mut found = Vec::new();
    for rtype in [Rtype::NS, Rtype::PTR, Rtype::CNAME] {
        for change in changes {
            let targets = inside(title, change, rtype).into_iter();
            found.extend(
                targets
                    .filter(|it| is_dangling(change.name(), rtype, it))
                    .map(|it| (rtype, it.to_string(), change.name())),
            );
        }
    }
    found.retain(|(_, target, _)| {
        !earlier.iter().any(|warning| warning.message.contains(&format!("expands to {target}:")))
    });
    found.sort();
    found.dedup_by(|next, first| (next.0, &next.1) == (first.0, &first.1));
    let ((rtype, target, owner), others) = found.split_first()?;
    let mut text = match *rtype {
        Rtype::NS => {
            format!("the name server {target} has no glue, so resolvers cannot reach it: add an A or AAAA record")
        }
        _ => format!("the {rtype} target {target} is in the reverse zone and has no records: use the host's full name"),
    };
    if let Some(relative) = target.strip_suffix(&format!(".{title}")).filter(|relative| relative.contains('.')) {
        text += &format!(". If the trailing dot is missing, write {relative}. instead");
    }
    if !others.is_empty() {
        text += &format!(" (and {} more like it)", others.len());
    }
    Some(Notice::new("unreachable-target", text).about(owner))
}
