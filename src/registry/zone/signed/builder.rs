//! Builds a zone from unsorted names. Sorting them once lets the builder fill the tree from left to right, which leaves
//! full pages and needs no searches.

use super::node::Node;
use super::occlusion::Occlusion;
use super::{Key, SignedRrset, SignedZone, split_nsec3};
use crate::name::Name;

/// Names with their records, until all are there.
pub struct Gathering {
    apex: Name,
    /// With the numbers of their names.
    nodes: Vec<(u64, Node)>,
    /// NSEC3 records, in the same form.
    hashes: Vec<(u64, Node)>,
    previous: Option<SignedZone>,
}

impl Gathering {
    pub fn new(apex: Name) -> Self {
        Self { apex, nodes: Vec::new(), hashes: Vec::new(), previous: None }
    }

    /// Unstable: makes names share the memory of those that have the same records in `previous`.
    #[doc(hidden)]
    #[must_use]
    pub fn sharing(self, previous: Option<SignedZone>) -> Self {
        Self { previous, ..self }
    }

    /// Adds a name with its RRsets in order of type. Of a name that comes twice the last counts.
    ///
    /// # Panics
    /// If `name` is not within the zone.
    pub fn add(&mut self, name: &Name, rrsets: &[SignedRrset]) {
        assert!(name.is_within(&self.apex), "a zone has names within it only");
        let key = Key::new(name.as_ref(), self.apex.as_wire().len());
        let entry = |rrsets: &[SignedRrset]| {
            let node = Node::new(name.as_ref(), rrsets);
            let trees = self.previous.iter().flat_map(|zone| [&zone.nodes, &zone.chain.tree]);
            let equal = trees.filter_map(|tree| tree.seek(key).at_or_before).find(|old| **old == node).cloned();
            (key.number(), equal.unwrap_or(node))
        };
        let (others, nsec3) = split_nsec3(rrsets);
        self.hashes.extend(nsec3.map(std::slice::from_ref).map(entry));
        if nsec3.is_none() || !others.is_empty() {
            self.nodes.push(entry(&others));
        }
    }

    pub fn zone(mut self) -> SignedZone {
        for nodes in [&mut self.nodes, &mut self.hashes] {
            nodes.sort_by(|(number, node), (other, after)| {
                number.cmp(other).then_with(|| node.owner().cmp(&after.owner()))
            });
        }
        let (mut zone, mut occlusion) = (SignedZone::new(self.apex), Occlusion::default());
        for (_, node) in self.nodes {
            let node = if zone.is_apex(node.owner()) { node } else { occlusion.next(node) };
            let place = node.clone();
            zone.nodes.put(Key::new(place.owner(), zone.apex.as_wire().len()), node);
        }
        zone.top = zone
            .key(zone.apex.as_ref())
            .map(|key| zone.nodes.seek(key))
            .filter(|found| found.exact)
            .and_then(|found| found.at_or_before.cloned());
        for (_, node) in self.hashes {
            zone.chain.set(Key::new(node.owner(), zone.apex.as_wire().len()), Some(node.clone()));
        }
        zone.chain.set_apex(zone.top.as_ref().map(Node::as_ref));
        zone
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rrset::{Rrset, Rtype};

    #[test]
    fn building_from_unsorted_names_equals_inserting_each() {
        let apex = Name::parse("example.", None).unwrap();
        let names = ["b", "*", "a.b", "B.a.b", "zzzzzzzzzzzzz", "zzzzzzzzzzzza", "a", "b.zzzzzzzzzzzza"];
        let mut names: Vec<Name> = names.iter().map(|name| Name::parse(name, Some(&apex)).unwrap()).collect();
        names.push(apex.clone());
        names.extend(
            (0..500u32).map(|n| apex.child(format!("{:x}", n.wrapping_mul(2_654_435_761)).as_bytes()).unwrap()),
        );
        let rrsets = |name: &Name| {
            let rrset = |rtype, rdata: &[u8]| Rrset::new(rtype, 60, vec![rdata.to_vec()]);
            let address = SignedRrset { rrset: rrset(Rtype::A, &[1, 2, 3, 4]), rrsig: Some(vec![7; 30]) };
            let text = SignedRrset { rrset: rrset(Rtype::TXT, name.as_wire()), rrsig: None };
            vec![address, text]
        };
        let (mut gathering, mut zone) = (Gathering::new(apex.clone()), SignedZone::new(apex.clone()));
        for name in &names {
            gathering.add(name, &rrsets(name));
            zone.put_name(name, &rrsets(name));
        }
        gathering.add(&names[0], &rrsets(&names[0]));
        let gathered = gathering.zone();
        assert_eq!(gathered, zone);
        assert_eq!(gathered.top().map(|top| top.owner().to_name()), Some(apex.clone()));
        assert!(Gathering::new(apex).zone().top().is_none());
    }
}
