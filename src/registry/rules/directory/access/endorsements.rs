//! Keeps each endorsement while it is the latest one for a published key, from protocol version 19.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use imbl::OrdMap;
use serde::{Deserialize, Serialize};

use super::grant::GrantId;
use super::store::ACCESS_ROWS;
use crate::directory::Directory;
use crate::directory::layout::{records_key, split_key};
use crate::directory::title::Title;
use torrens_core::codec;
use torrens_core::rows::{Row, Table};
use torrens_zone::name::Name;

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct StoredEndorsement {
    #[serde(with = "codec::bytes")]
    pub operation: Vec<u8>,
    /// Those of its keys that have stayed published. One that an ordinary edit restores is not signed again by that.
    pub current: BTreeSet<GrantId>,
}

impl StoredEndorsement {
    /// What the list counts towards the quota.
    pub fn size(list: &[Self]) -> usize {
        list.iter().map(|it| it.operation.len() + it.current.len() * size_of::<GrantId>()).sum()
    }
}

/// The endorsements that remain evidence for a selected key.
pub(in crate::directory) fn retained(
    list: &[StoredEndorsement],
    stays: impl Fn(&GrantId) -> bool,
) -> Vec<StoredEndorsement> {
    let mut list = list.to_vec();
    list.iter_mut().for_each(|it| it.current.retain(&stays));
    list.retain(|it| !it.current.is_empty());
    list
}

/// One row for each title and owner name.
#[derive(Clone, PartialEq, Default, Debug)]
pub(in crate::directory) struct Endorsements {
    lists: OrdMap<(Name, Name), Arc<[StoredEndorsement]>>,
    bytes: OrdMap<Name, usize>,
}

impl Endorsements {
    pub fn at(&self, title: &Name, owner: &Name) -> &[StoredEndorsement] {
        self.lists.get(&(title.clone(), owner.clone())).map_or(&[], |list| list)
    }

    pub fn bytes(&self, title: &Name) -> usize {
        self.bytes.get(title).copied().unwrap_or(0)
    }

    fn starting_at(&self, title: &Name, first: Name) -> impl Iterator<Item = (&Name, &[StoredEndorsement])> {
        let lists = self.lists.range((title.clone(), first)..).take_while(move |(key, _)| key.0 == *title);
        lists.map(|(key, list)| (&key.1, &**list))
    }

    pub fn set(&mut self, title: &Name, owner: &Name, list: Vec<StoredEndorsement>) -> Row {
        match self.bytes(title) - StoredEndorsement::size(self.at(title, owner)) + StoredEndorsement::size(&list) {
            0 => self.bytes.remove(title),
            bytes => self.bytes.insert(title.clone(), bytes),
        };
        let (place, value) = ((title.clone(), owner.clone()), (!list.is_empty()).then(|| codec::encode(&list)));
        if list.is_empty() {
            self.lists.remove(&place)
        } else {
            self.lists.insert(place, list.into())
        };
        Row { table: Table::Meta, key: [prefix(), records_key(title, owner)].concat(), value }
    }

    /// Drops the evidence for the keys that `title` no longer has at the `edited` names.
    pub fn prune(&mut self, title: &Title, edited: &[Name], rows: &mut Vec<Row>) {
        if self.bytes(&title.name) == 0 {
            return;
        }
        for owner in edited {
            let list @ [_, ..] = self.at(&title.name, owner) else { continue };
            let rrsets = title.records.at(owner).iter().map(|(_, rrset)| rrset);
            let published: BTreeSet<_> = rrsets
                .flat_map(|it| it.rdatas().iter().map(|rdata| GrantId::of_record(owner, it.rtype, rdata)))
                .collect();
            if !list.iter().all(|it| it.current.is_subset(&published)) {
                let list = retained(list, |id| published.contains(id));
                rows.push(self.set(&title.name, owner, list));
            }
        }
    }

    pub fn forget(&mut self, title: &Name, rows: &mut Vec<Row>) {
        let owners = Vec::from_iter(self.starting_at(title, Name::root()).map(|(owner, _)| owner.clone()));
        rows.extend(owners.iter().map(|owner| self.set(title, owner, Vec::new())));
    }

    pub fn load(meta: &BTreeMap<Vec<u8>, Vec<u8>>) -> Option<Self> {
        let (prefix, mut all) = (prefix(), Self::default());
        for (key, value) in meta.range(prefix.clone()..) {
            let Some((title, owner)) = key.strip_prefix(prefix.as_slice()).map(split_key) else { break };
            all.set(
                &Name::from_wire(title).ok()?,
                &Name::from_wire(owner).ok()?,
                codec::decode(value, usize::MAX).ok()?,
            );
        }
        Some(all)
    }
}

fn prefix() -> Vec<u8> {
    [ACCESS_ROWS, b"e"].concat()
}

impl Directory {
    /// Unstable: the title's endorsements by owner name, in canonical order from `first`.
    #[doc(hidden)]
    pub fn endorsements(&self, title: &Name, first: Name) -> impl Iterator<Item = (&Name, &[StoredEndorsement])> {
        self.access.endorsements.starting_at(title, first)
    }
}
