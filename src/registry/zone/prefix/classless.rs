//! What classless labels and aliases say about the addresses of a delegation (RFC 2317).

use super::set::AddressSet;
use super::{Prefix, Reading, decimal};
use crate::name::Name;
use crate::rrset::{Rrset, Rtype};

/// Each set of addresses that `name` can stand for. `16-29` is both a range and a prefix with a length, in that order.
pub(super) fn meanings(name: &Name) -> Vec<AddressSet> {
    let Some(reading) = Reading::of(name).filter(|reading| reading.is_whole) else { return Vec::new() };
    let (block @ Prefix { family, length, .. }, Some((separator, rest))) = (reading.prefix, reading.classless) else {
        return vec![reading.prefix.into()];
    };
    let parent = block.truncated(length - family.step());
    let range = family.value(rest).filter(|last| separator == b'-' && *last >= block.value_at(length)).map(|last| {
        AddressSet::spanning(block, Prefix { bits: parent.bits | u128::from(last) << (128 - length), ..block })
    });
    let with_length = decimal(rest).filter(|it| (parent.length..=length).contains(it)).map(|it| block.truncated(it));
    let with_length = with_length.filter(|prefix| prefix.bits == block.bits).map(AddressSet::from);
    let mut meanings: Vec<AddressSet> = range.into_iter().chain(with_length).collect();
    meanings.dedup();
    meanings
}

/// Every address that `name` can stand for.
pub fn addresses_named(name: &Name) -> AddressSet {
    meanings(name).iter().flat_map(AddressSet::prefixes).collect()
}

/// The prefix that `name` stands for, if it has no other meaning.
pub fn prefix_named(name: &Name) -> Option<Prefix> {
    let [meaning] = &meanings(name)[..] else { return None };
    meaning.enclosing().filter(|prefix| meaning.contains(*prefix))
}

/// The usual names of a delegated prefix: its title name, then the forms `64-95` and `64-27`.
pub fn spellings(prefix: Prefix) -> [Name; 3] {
    let (Prefix { family, length, .. }, end) = (prefix, prefix.block_length());
    let [first, last] = [prefix, prefix.last().into()].map(|it| family.label(it.value_at(end)));
    let name = |label| prefix.name_above(end.saturating_sub(family.step()), Some(label));
    [prefix.title(), name(format!("{first}-{last}")), name(format!("{first}-{length}"))]
}

/// Whether `addresses` are all of `prefix`, except perhaps the network and broadcast addresses of a small IPv4 subnet.
pub fn fills(addresses: &AddressSet, prefix: Prefix) -> bool {
    let ends = [prefix.first(), prefix.last()].map(Prefix::from);
    let is_subnet = prefix.first().is_ipv4() && (24..=30).contains(&prefix.length);
    addresses.union(&ends.iter().filter(|_| is_subnet).collect()).contains(prefix)
}

/// The target of an RRset that redirects all reverse lookups of `block`: a CNAME for an address, and otherwise a DNAME.
pub fn alias_target(block: Prefix, rrset: &Rrset) -> Option<Name> {
    let rtype = if block.is_address() { Rtype::CNAME } else { Rtype::DNAME };
    Name::from_wire(rrset.rdatas().first().filter(|_| rrset.rtype == rtype)?).ok()
}

/// Whether `name` is at or below a classless label, where a reverse lookup arrives only through an alias.
pub fn is_classless(name: &Name) -> bool {
    Reading::of(name).is_some_and(|reading| reading.classless.is_some())
}
