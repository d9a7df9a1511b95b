//! Finds the zone that a prefix of several blocks is delegated as. An imported one can have a name such as `64-95` or `64`.

use std::collections::BTreeMap;

use crate::directory::rrsets::{Edits, Rrsets};
use torrens_zone::internal::{AddressSet, alias_target, spellings};
use torrens_zone::name::Name;
use torrens_zone::prefix::Prefix;
use torrens_zone::rrset::{Rrset, Rtype};
use torrens_zone::update::Change;

/// The name of the zone that the whole `prefix` is delegated as, if there is exactly one.
pub fn delegated_zone(records: &Rrsets, prefix: Prefix) -> Option<Name> {
    Edited { records, edits: &Edits::new() }.delegated_zone(prefix)
}

/// Applies an update's changes of the title's NS and DS records to the delegated zone, unless it also names that zone.
/// An added record would otherwise replace the existing ones.
pub(crate) fn redirect_update(records: &Rrsets, prefix: Prefix, changes: &mut [Change]) {
    let is_named = |name: &Name| changes.iter().any(|change| change.name() == name);
    let title = prefix.title();
    if prefix.is_aligned() || !is_named(&title) {
        return;
    }
    let Some(zone) = delegated_zone(records, prefix).filter(|zone| !is_named(zone)) else { return };
    for change in changes {
        if let Change::Add { name, rtype, .. }
        | Change::DeleteRrset { name, rtype }
        | Change::DeleteRecord { name, rtype, .. } = change
            && *name == title
            && [Rtype::NS, Rtype::DS].contains(rtype)
        {
            *name = zone.clone();
        }
    }
}

/// A title's records as some edits leave them.
#[derive(Clone, Copy)]
pub(super) struct Edited<'a> {
    pub records: &'a Rrsets,
    pub edits: &'a Edits,
}

impl<'a> Edited<'a> {
    pub fn at(self, name: &Name) -> impl Iterator<Item = &'a Rrset> + use<'a> {
        let Self { records, edits } = self;
        let kept = records.at(name).iter().filter(move |(key, _)| !edits.contains_key(key)).map(|(_, rrset)| rrset);
        let put = edits.range((name.clone(), Rtype(0))..=(name.clone(), Rtype(u16::MAX)));
        kept.chain(put.filter_map(|(_, rrset)| rrset.as_ref()))
    }

    pub fn servers(self, name: &Name) -> Option<&'a Rrset> {
        self.at(name).find(|rrset| rrset.rtype == Rtype::NS)
    }

    /// A delegation is that of the whole prefix if its label and its aliases together fit no longer one.
    pub fn delegated_zone(self, prefix: Prefix) -> Option<Name> {
        let (title, mut cuts) = (prefix.title(), BTreeMap::<Name, Vec<Prefix>>::new());
        if prefix.needs_aliases() {
            if self.servers(&title).is_some() {
                return Some(title);
            }
            cuts.extend(spellings(prefix).map(|name| (name, Vec::new())));
        }
        for (block, name) in prefix.blocks().filter_map(|name| Some((Prefix::of_name(&name)?, name))) {
            let target = self.at(&name).find_map(|rrset| alias_target(block, rrset));
            if let Some(cut) = target.and_then(|target| target.parent()?.suffix(title.label_count())) {
                cuts.entry(cut).or_default().push(block);
            }
        }
        cuts.retain(|cut, blocks| {
            let addresses = || AddressSet::from_iter(blocks.iter().copied().chain(Prefix::spelled_by(cut)));
            self.servers(cut).is_some() && addresses().enclosing() == Some(prefix)
        });
        cuts.pop_first().filter(|_| cuts.is_empty()).map(|(cut, _)| cut)
    }
}
