//! Sets of IPv4 and IPv6 addresses.

use std::fmt;

use super::Prefix;
use crate::limits::MAX_SHOWN_PREFIXES;

/// A set of addresses of both families. Two sets are equal if they have the same addresses, whichever prefixes they were
/// built from.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub struct AddressSet {
    /// Ascending and disjoint. No two are the halves of one prefix.
    prefixes: Vec<Prefix>,
}

impl AddressSet {
    /// Every address of both families.
    pub fn all() -> Self {
        Self::from_iter(Prefix::ALL)
    }

    /// The addresses from the start of `first` to the end of `last`, which are of one family.
    pub(super) fn spanning(first: Prefix, last: Prefix) -> Self {
        let span = first.first()..=last.last();
        let (mut pending, mut kept) = (Vec::from_iter(first.ancestors().find(|it| it.contains(last))), Vec::new());
        while let Some(prefix) = pending.pop() {
            if span.contains(&prefix.first()) && span.contains(&prefix.last()) {
                kept.push(prefix);
            } else if prefix.overlaps(first) || prefix.overlaps(last) {
                pending.extend(prefix.halves().into_iter().flatten());
            }
        }
        Self::from_iter(kept)
    }

    /// The fewest prefixes that make up the set, in ascending order.
    pub fn prefixes(&self) -> &[Prefix] {
        &self.prefixes
    }

    pub fn is_empty(&self) -> bool {
        self.prefixes.is_empty()
    }

    /// Whether the set has every address of `prefix`.
    pub fn contains(&self, prefix: Prefix) -> bool {
        self.overlapping(prefix).first().is_some_and(|first| first.contains(prefix))
    }

    /// Whether the set has any address of `prefix`.
    pub fn overlaps(&self, prefix: Prefix) -> bool {
        !self.overlapping(prefix).is_empty()
    }

    pub fn is_subset(&self, other: &Self) -> bool {
        self.prefixes.iter().all(|prefix| other.contains(*prefix))
    }

    #[must_use]
    pub fn union(&self, other: &Self) -> Self {
        self.prefixes.iter().chain(&other.prefixes).collect()
    }

    #[must_use]
    pub fn intersection(&self, other: &Self) -> Self {
        // Of two prefixes that overlap, the inner one sorts last.
        self.prefixes.iter().flat_map(|own| other.overlapping(*own).iter().map(move |it| own.max(it))).collect()
    }

    /// The addresses that are not in `other`.
    #[must_use]
    pub fn difference(&self, other: &Self) -> Self {
        let (mut pending, mut kept) = (self.prefixes.clone(), Vec::new());
        while let Some(prefix) = pending.pop() {
            if !other.overlaps(prefix) {
                kept.push(prefix);
            } else if !other.contains(prefix) {
                pending.extend(prefix.halves().into_iter().flatten());
            }
        }
        Self::from_iter(kept)
    }

    /// The longest prefix that contains the set, if the set has exactly one family.
    pub fn enclosing(&self) -> Option<Prefix> {
        let (first, last) = (self.prefixes.first()?, self.prefixes.last()?);
        first.ancestors().find(|ancestor| ancestor.contains(*last))
    }

    fn overlapping(&self, prefix: Prefix) -> &[Prefix] {
        let rest = &self.prefixes[self.prefixes.partition_point(|it| *it < prefix && !it.contains(prefix))..];
        &rest[..rest.partition_point(|it| it.overlaps(prefix))]
    }
}

impl FromIterator<Prefix> for AddressSet {
    fn from_iter<I: IntoIterator<Item = Prefix>>(prefixes: I) -> Self {
        let mut sorted = Vec::from_iter(prefixes);
        sorted.sort_unstable();
        let mut prefixes: Vec<Prefix> = Vec::new();
        for mut prefix in sorted {
            if prefixes.last().is_some_and(|last| last.contains(prefix)) {
                continue;
            }
            while let Some((last, parent)) = prefixes.last().copied().zip(prefix.ancestors().nth(1))
                && parent.halves() == Some([last, prefix])
            {
                prefixes.pop();
                prefix = parent;
            }
            prefixes.push(prefix);
        }
        Self { prefixes }
    }
}

impl<'a> FromIterator<&'a Prefix> for AddressSet {
    fn from_iter<I: IntoIterator<Item = &'a Prefix>>(prefixes: I) -> Self {
        prefixes.into_iter().copied().collect()
    }
}

impl From<Prefix> for AddressSet {
    fn from(prefix: Prefix) -> Self {
        Self { prefixes: vec![prefix] }
    }
}

impl fmt::Display for AddressSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Some((first, rest)) = self.prefixes.split_first() else { return f.write_str("no addresses") };
        write!(f, "{first}")?;
        rest.iter().take(MAX_SHOWN_PREFIXES - 1).try_for_each(|prefix| write!(f, ", {prefix}"))?;
        match self.prefixes.len().saturating_sub(MAX_SHOWN_PREFIXES) {
            0 => Ok(()),
            omitted => write!(f, " and {omitted} more"),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::net::IpAddr;

    use proptest::prelude::*;

    use super::*;

    /// Every prefix of up to five more bits in a whole family, and in the first and last 32 addresses of the other.
    fn universe() -> Vec<Prefix> {
        let roots = ["0.0.0.0/0", "::/123", "ffff:ffff:ffff:ffff:ffff:ffff:ffff:ffe0/123"];
        let roots = roots.map(|root| root.parse::<ipnet::IpNet>().unwrap());
        let subnets =
            |root: ipnet::IpNet| (0..=5).flat_map(move |more| root.subnets(root.prefix_len() + more).unwrap());
        roots.into_iter().flat_map(subnets).map(|net| Prefix::new(net.addr(), net.prefix_len()).unwrap()).collect()
    }

    fn any_prefixes() -> impl Strategy<Value = Vec<Prefix>> {
        prop::collection::vec(prop::sample::select(universe()), 0..40)
    }

    proptest! {
        #[test]
        fn operations_agree_with_sets_of_single_addresses(a in any_prefixes(), b in any_prefixes()) {
            let universe = universe();
            let points: BTreeSet<IpAddr> = universe.iter().flat_map(|it| [it.first(), it.last()]).collect();
            let model = |prefixes: &[Prefix]| -> BTreeSet<IpAddr> {
                prefixes.iter().flat_map(|it| points.range(it.first()..=it.last())).copied().collect()
            };
            let (x, y, m, n) = (AddressSet::from_iter(&a), AddressSet::from_iter(&b), model(&a), model(&b));
            for (set, expected) in [(x.union(&y), &m | &n), (x.intersection(&y), &m & &n), (x.difference(&y), &m - &n)] {
                prop_assert_eq!(&model(set.prefixes()), &expected);
                prop_assert_eq!((set.is_empty(), set == x), (expected.is_empty(), expected == m));
                prop_assert_eq!(set.is_subset(&y), expected.is_subset(&n));
            }
            for prefix in universe {
                let addresses = model(&[prefix]);
                prop_assert_eq!(x.contains(prefix), addresses.is_subset(&m));
                prop_assert_eq!(x.overlaps(prefix), !addresses.is_disjoint(&m));
            }
            prop_assert_eq!(AddressSet::all().difference(&x).union(&x), AddressSet::all());
        }
    }
}
