//! The records of a title that its delegations hide from resolvers (RFC 2181 §6.1).

use std::collections::BTreeSet;

use crate::name::Name;
use crate::rrset::{Rrset, Rtype};

/// Each hidden RRset, with the topmost delegation at or above it. NS and DS at the cut, and glue, are not hidden.
pub fn hidden(records: &[(Name, Rrset)]) -> Vec<(&Name, &(Name, Rrset))> {
    let delegations = || records.iter().filter(|(_, rrset)| rrset.rtype == Rtype::NS);
    let cuts: BTreeSet<&Name> = delegations().map(|(name, _)| name).collect();
    if cuts.is_empty() {
        return Vec::new();
    }
    let servers = delegations().flat_map(|(_, rrset)| rrset.rdatas());
    let servers: BTreeSet<Name> = servers.filter_map(|rdata| Name::from_wire(rdata).ok()).collect();
    let found = records.iter().filter_map(|record @ (name, rrset)| {
        let ancestors = std::iter::successors(Some(name.clone()), Name::parent);
        let cut = ancestors.filter_map(|ancestor| cuts.get(&ancestor).copied()).last()?;
        let is_served = match rrset.rtype {
            Rtype::NS | Rtype::DS => name == cut,
            Rtype::A | Rtype::AAAA => servers.contains(name),
            _ => false,
        };
        (!is_served).then_some((cut, record))
    });
    found.collect()
}
