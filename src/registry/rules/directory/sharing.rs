//! Lets titles share memory with equal values that the process holds anyway. This never changes a value.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::Directory;
use super::title::Title;
use torrens_zone::name::Name;
use torrens_zone::rrset::{Rrset, Rtype};

/// What is already in memory while a directory is loaded.
#[derive(Default)]
pub struct Resident<'a> {
    /// The directory that is being replaced.
    pub directory: Option<&'a Directory>,
    /// Each zone's records in the genesis. Only those in canonical order are found.
    pub records: BTreeMap<&'a Name, &'a [(Name, Rrset)]>,
}

impl Resident<'_> {
    pub(super) fn share(&self, mut title: Title) -> Arc<Title> {
        if let Some(old) = self.directory.and_then(|directory| directory.title(&title.name))
            && old.records.is_split() == title.records.is_split()
            && old.records == title.records
        {
            (title.name, title.records) = (old.name.clone(), old.records.clone());
            return if **old == title { Arc::clone(old) } else { Arc::new(title) };
        }
        for ((owner, rtype), rrset) in title.records.unshared_entries() {
            if let Some((name, original)) = self.find(&title.zone, owner, *rtype) {
                owner.clone_from(name);
                if *rrset == *original {
                    rrset.clone_from(original);
                }
            }
            if *owner == title.name {
                title.name.clone_from(owner);
            }
        }
        Arc::new(title)
    }

    fn find(&self, zone: &Name, owner: &Name, rtype: Rtype) -> Option<&(Name, Rrset)> {
        let records = self.records.get(zone)?;
        records.get(records.binary_search_by(|(name, rrset)| (name, rrset.rtype).cmp(&(owner, rtype))).ok()?)
    }
}

impl Directory {
    /// Unstable: `name`, in the memory of the title with that name if there is one.
    #[doc(hidden)]
    pub fn shared_name(&self, name: Name) -> Name {
        self.title(&name).map_or(name, |title| title.name.clone())
    }
}
