//! The indexes that let quota checks run in logarithmic time. They are derived from the stored certificates and
//! revocations, and are rebuilt on load.

use imbl::{OrdMap, OrdSet};

use crate::ca::tally::Tally;
use torrens_core::crypto::digest::{Digest, hash};
use torrens_zone::name::Name;

/// Identifies the certificates of one title that have the same names.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct NameSet(Digest);

impl NameSet {
    pub fn new(title: &Name, names: Option<Digest>) -> Self {
        Self(hash("torrens name set of a title", &[title.as_wire(), &names.unwrap_or(Digest::ZERO).0]))
    }
}

/// What one title has. Expired certificates count until they are deleted, which is normally in the next commit.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub(super) struct Counts {
    pub stored: usize,
    pub unrevoked: usize,
    /// Name sets that have an unrevoked certificate.
    pub name_sets: usize,
}

#[derive(Clone, Default, PartialEq, Debug)]
pub(super) struct Usage {
    counts: OrdMap<Name, Counts>,
    /// Name set, whether the certificate is revoked, and position.
    by_names: OrdSet<(NameSet, bool, u64)>,
    sizes: Tally<NameSet>,
    positions: OrdSet<(Name, u64)>,
}

impl Usage {
    pub fn counts(&self, title: &Name) -> Counts {
        self.counts.get(title).copied().unwrap_or_default()
    }

    /// A copy of `title` that shares its memory with the title's other certificates.
    pub fn intern(&self, title: &Name) -> Name {
        self.counts.get_key_value(title).map_or(title, |(shared, _)| shared).clone()
    }

    /// The positions of a name set's revoked or unrevoked certificates, in ascending order.
    pub fn of_set(&self, set: NameSet, is_revoked: bool) -> impl DoubleEndedIterator<Item = u64> {
        self.by_names.range((set, is_revoked, 0)..=(set, is_revoked, u64::MAX)).map(|(.., position)| *position)
    }

    /// The number of a name set's certificates, including revoked ones.
    pub fn size(&self, set: NameSet) -> usize {
        self.sizes.count(&set)
    }

    /// Whether the name set counts against the quota.
    pub fn is_counted(&self, set: NameSet) -> bool {
        self.of_set(set, false).next().is_some()
    }

    pub fn newest(&self, title: &Name) -> Option<u64> {
        let mut own = self.positions.range((title.clone(), 0)..=(title.clone(), u64::MAX));
        own.next_back().map(|(_, position)| *position)
    }

    pub fn insert(&mut self, title: &Name, set: NameSet, position: u64, is_revoked: bool) {
        let is_new = !is_revoked && !self.is_counted(set);
        self.by_names.insert((set, is_revoked, position));
        self.sizes.add(&set);
        self.positions.insert((title.clone(), position));
        let counts = self.counts.entry(title.clone()).or_default();
        counts.stored += 1;
        counts.unrevoked += usize::from(!is_revoked);
        counts.name_sets += usize::from(is_new);
    }

    pub fn remove(&mut self, title: &Name, set: NameSet, position: u64) {
        let was_unrevoked = self.by_names.remove(&(set, false, position)).is_some();
        if self.by_names.remove(&(set, true, position)).is_some() || was_unrevoked {
            self.sizes.remove(&set);
        }
        self.positions.remove(&(title.clone(), position));
        let was_last = was_unrevoked && !self.is_counted(set);
        match self.counts.get_mut(title) {
            Some(counts) if counts.stored > 1 => {
                counts.stored -= 1;
                counts.unrevoked -= usize::from(was_unrevoked);
                counts.name_sets -= usize::from(was_last);
            }
            _ => _ = self.counts.remove(title),
        }
    }
}
