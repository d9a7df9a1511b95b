//! The RRsets of a title in one piece of memory: there are as many titles as names, most have a handful of RRsets, and
//! a map takes as much for one as for eleven.

use std::any::Any;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, OnceLock};

use serde::{Deserialize, Serialize, Serializer};

use torrens_zone::name::Name;
use torrens_zone::rrset::{Rrset, Rtype};

pub type Entry = ((Name, Rtype), Rrset);

/// RRsets by name and type, in canonical order. Encoded as the map of the same entries. Clones share them.
#[derive(Clone, PartialEq, Eq, Default, Debug, Deserialize)]
#[serde(from = "BTreeMap<(Name, Rtype), Rrset>")]
pub struct Rrsets(Arc<[Entry]>, Derived);

/// What somebody made of the RRsets. It follows from them, so it is no part of what they are.
#[derive(Clone, Default)]
struct Derived(OnceLock<Arc<dyn Any + Send + Sync>>);

impl PartialEq for Derived {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Eq for Derived {}

impl fmt::Debug for Derived {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Derived")
    }
}

impl Rrsets {
    pub fn len(&self) -> usize {
        self.0.len()
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn iter(&self) -> impl Iterator<Item = (&(Name, Rtype), &Rrset)> {
        self.0.iter().map(|(key, rrset)| (key, rrset))
    }

    /// Where these and the others differ, in canonical order.
    pub fn differences<'a>(&'a self, other: &'a Self) -> Vec<&'a (Name, Rtype)> {
        let mut differences = Vec::new();
        if Arc::ptr_eq(&self.0, &other.0) {
            return differences;
        }
        let (mut own, mut others) = (self.0.iter().peekable(), other.0.iter().peekable());
        while let Some(first) = own.peek().into_iter().chain(others.peek()).map(|(key, _)| key).min() {
            let (here, there) = (own.next_if(|(key, _)| key == first), others.next_if(|(key, _)| key == first));
            if here != there {
                differences.push(first);
            }
        }
        differences
    }

    /// Those at a name, by type.
    pub fn at(&self, name: &Name) -> &[Entry] {
        let begin = self.0.partition_point(|((owner, _), _)| owner < name);
        let beyond = self.0[begin..].iter().position(|((owner, _), _)| owner != name);
        &self.0[begin..beyond.map_or(self.0.len(), |length| begin + length)]
    }

    /// Each name, with the RRsets there.
    pub fn names(&self) -> impl Iterator<Item = (&Name, &[Entry])> {
        let at_names = self.0.chunk_by(|((a, _), _), ((b, _), _)| a == b);
        at_names.map(|entries| (&entries[0].0.0, entries))
    }

    /// Like [`Self::names`], starting at `start` or the next name after it.
    pub fn names_from<'a>(&'a self, start: &Name) -> impl Iterator<Item = (&'a Name, &'a [Entry])> + use<'a> {
        let begin = self.0.partition_point(|((owner, _), _)| owner < start);
        self.0[begin..].chunk_by(|((a, _), _), ((b, _), _)| a == b).map(|entries| (&entries[0].0.0, entries))
    }

    /// What `make` makes of them, made once: for what is asked more often than the title changes. There is room for
    /// one kind; of another, each is made anew.
    pub fn once<T: Send + Sync + 'static>(&self, make: impl Fn(&Self) -> T) -> Arc<T> {
        let made = self.1.0.get_or_init(|| Arc::new(make(self)));
        Arc::clone(made).downcast().unwrap_or_else(|_| Arc::new(make(self)))
    }

    /// A map to be changed.
    pub fn to_map(&self) -> BTreeMap<(Name, Rtype), Rrset> {
        self.0.iter().cloned().collect()
    }
}

impl From<BTreeMap<(Name, Rtype), Rrset>> for Rrsets {
    fn from(map: BTreeMap<(Name, Rtype), Rrset>) -> Self {
        Self(map.into_iter().collect(), Derived::default())
    }
}

impl Serialize for Rrsets {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.0[..].serialize(serializer)
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;
    use torrens_core::codec;

    #[test]
    fn they_are_found_and_encoded_as_in_a_map() {
        let name = |text: &str| Name::parse(text, None).unwrap();
        let entry = |owner: &str, rtype: Rtype| ((name(owner), rtype), Rrset::new(rtype, 60, vec![vec![1]]));
        let map = BTreeMap::from([entry("a.b.", Rtype::TXT), entry("b.", Rtype::A), entry("a.b.", Rtype::A)]);
        let rrsets = Rrsets::from(map.clone());
        assert_eq!(codec::encode(&rrsets), codec::encode(&map));
        assert_eq!(codec::decode::<Rrsets>(&codec::encode(&map), 999).unwrap().to_map(), map);
        let types = |entries: &[Entry]| entries.iter().map(|(_, rrset)| rrset.rtype).collect::<Vec<_>>();
        assert_eq!(types(rrsets.at(&name("a.b."))), [Rtype::A, Rtype::TXT]);
        assert_eq!(types(rrsets.at(&name("b."))), [Rtype::A]);
        assert_eq!(rrsets.at(&name("c.")).len() + rrsets.at(&name("a.")).len(), 0);
        let names: Vec<_> = rrsets.names().map(|(name, entries)| (name.clone(), entries.len())).collect();
        assert_eq!(names, [(name("b."), 1), (name("a.b."), 2)]);
        let other = Rrsets::from(BTreeMap::from([entry("a.b.", Rtype::TXT), entry("c.", Rtype::A)]));
        let places = [("b.", Rtype::A), ("a.b.", Rtype::A), ("c.", Rtype::A)].map(|(at, rtype)| (name(at), rtype));
        assert_eq!(rrsets.differences(&other), places.iter().collect::<Vec<_>>());
        assert_eq!(rrsets.differences(&rrsets.clone()), rrsets.differences(&map.clone().into()));
        let reversed: Vec<_> = map.into_iter().rev().collect();
        assert!(codec::decode::<Rrsets>(&codec::encode(&reversed), 999).is_err(), "one encoding");
    }

    /// Any stranger could have a title's records read for milliseconds, as often as he liked.
    #[test]
    fn what_follows_from_them_is_made_once_and_anew_for_other_records() {
        let made = Cell::new(0);
        let count = |rrsets: &Rrsets| {
            *rrsets.once(|rrsets| {
                made.set(made.get() + 1);
                rrsets.len()
            })
        };
        let rrset = Rrset::new(Rtype::TXT, 60, vec![vec![1]]);
        let one = Rrsets::from(BTreeMap::from([((Name::root(), Rtype::TXT), rrset)]));
        assert_eq!((count(&one), count(&one), count(&one.clone()), made.get()), (1, 1, 1, 1));
        assert_eq!((count(&Rrsets::default()), made.get()), (0, 2));
        assert_eq!(*one.once(|_| "of another kind"), "of another kind");
    }
}
