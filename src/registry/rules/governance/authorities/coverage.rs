//! Compares the name constraints of an outside chain with the cluster's zones and addresses.

use std::collections::BTreeSet;

use super::{AuthoritySet, IssuerCertificate};
use crate::ca::constraints::Constraints;
use crate::ca::outside::Chain;
use crate::ca::root::certifiable_zones;
use crate::directory::Directory;
use crate::directory::rules::WITH_TOLERANT_CHAINS;
use crate::limits::MAX_CHAIN_CONSTRAINTS;
use torrens_zone::internal::AddressSet;
use torrens_zone::name::Name;
use torrens_zone::prefix::Prefix;

/// What an issuer's name constraints should permit, and what they may.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct Coverage {
    /// The zones that contain hosts. Reverse zones do not.
    pub(super) required_zones: Vec<Name>,
    pub(super) required_ranges: Vec<Prefix>,
    zones: Vec<Name>,
    /// The addresses of the zones whose titles are prefixes.
    pub ranges: Vec<Prefix>,
}

impl Coverage {
    pub fn of(directory: &Directory) -> Self {
        let zones: Vec<Name> = directory.zones().keys().cloned().collect();
        let forward: Vec<Name> = zones.iter().filter(|zone| Prefix::of_name(zone).is_none()).cloned().collect();
        let mut required_zones = certifiable_zones(&forward);
        let zones = [zones, required_zones.clone()].concat();
        required_zones.retain(|zone| forward.contains(zone));
        let ranges = outermost(directory.prefix_zones().map(|(_, space, _)| space).collect());
        Self { required_zones, required_ranges: directory.certified_ranges(), zones, ranges }
    }

    /// Describes something outside the cluster's zones and prefixes that the issuer's certificate permits.
    pub(super) fn excess(&self, chain: &Chain, version: u16) -> Option<String> {
        match version >= WITH_TOLERANT_CHAINS {
            true => chain.constraints()[0].excess_over(&self.zones, &self.ranges.iter().collect()),
            false => chain.constraints()[0].excess(&self.zones, &self.ranges),
        }
    }

    /// The zones that a CSR asks for.
    pub fn requested_zones(&self) -> Vec<Name> {
        certifiable_zones(&self.required_zones)
    }
}

/// Sorts the ranges, and drops those that lie in another.
pub fn outermost(mut ranges: Vec<Prefix>) -> Vec<Prefix> {
    ranges.sort_unstable();
    ranges.dedup_by(|inner, outer| outer.contains(*inner));
    ranges
}

/// A new chain, and those whose names and addresses it must keep.
pub(super) struct Comparison<'a> {
    set: &'a AuthoritySet,
    chain: &'a Chain,
    current: Vec<&'a IssuerCertificate>,
    is_renewal: bool,
}

impl<'a> Comparison<'a> {
    /// Compares with the chains of `target` and the active issuer to the `renewed` root. If neither has one, all chains of
    /// the active issuer count.
    pub fn new(set: &'a AuthoritySet, chain: &'a Chain, target: u32, renewed: Option<u32>) -> Self {
        let active = || set.trusted_certificates(set.active());
        let both = active().chain(set.trusted_certificates(&set.issuers[target as usize]));
        let same_root: Vec<_> = both.filter(|it| Some(it.root) == renewed).collect();
        let is_renewal = !same_root.is_empty();
        Self { set, chain, current: if is_renewal { same_root } else { active().collect() }, is_renewal }
    }

    /// Refuses a chain that omits what the current ones permit. Returns the other omissions, which would block every
    /// renewal under a constrained root.
    pub fn check(&self, coverage: &Coverage, version: u16) -> Result<Vec<String>, String> {
        let count: usize = self.chain.constraints().iter().map(Constraints::count).sum();
        if version >= WITH_TOLERANT_CHAINS && count > MAX_CHAIN_CONSTRAINTS {
            return Err(format!("the chain has {count} name constraints, and the limit is {MAX_CHAIN_CONSTRAINTS}"));
        }
        let certified = AddressSet::from_iter(&coverage.required_ranges);
        let in_use = certified.intersection(&self.set.addresses_under(self.current.iter().copied()));
        let permitted =
            self.chain.constraints().iter().fold(AddressSet::all(), |set, it| set.intersection(&it.addresses()));
        let (lost, missing) = (in_use.difference(&permitted), certified.difference(&in_use).difference(&permitted));
        let loss = format!("addresses in {lost}, which get certificates now");
        if version >= WITH_TOLERANT_CHAINS {
            coverage.required_zones.iter().try_for_each(|zone| self.check_zone(zone))?;
            self.require(&loss, |it| in_use.is_subset(&it.addresses()))?;
        } else {
            self.check_version_16(coverage)?;
        }
        let zones = coverage.required_zones.iter().filter_map(|zone| self.omission(zone));
        let missing = (!missing.is_empty()).then(|| format!("certified addresses: it omits {missing}"));
        Ok(zones.chain(missing).chain((!lost.is_empty()).then_some(loss)).collect())
    }

    /// The first chain from a root may exclude parts of a zone, because the root's users cannot change that.
    fn check_zone(&self, zone: &Name) -> Result<(), String> {
        let is_certified_below = |name: &Name| {
            self.current.iter().any(|certified| match self.set.outside_chain(certified) {
                Some(chain) => chain.constraints.iter().all(|it| it.permits_most_below(name)),
                None => self.set.permits_name(certified, name),
            })
        };
        if is_certified_below(zone) {
            self.require(&format!("names in the zone {zone}"), |it| it.permits_most_below(zone))?;
        }
        for name in self.boundaries(zone).into_iter().filter(|_| self.is_renewal) {
            let (itself, below) =
                (self.current.iter().any(|it| self.set.permits_name(it, name)), is_certified_below(name));
            self.require(&format!("names in {name} that get certificates now"), |it| {
                (!itself || it.permits(name)) && (!below || it.permits_most_below(name))
            })?;
        }
        Ok(())
    }

    /// Protects only the zones and ranges that one subtree permits entirely.
    fn check_version_16(&self, coverage: &Coverage) -> Result<(), String> {
        for zone in &coverage.required_zones {
            if self.current.iter().any(|it| self.set.permits_all_below(it, zone)) {
                self.require(&format!("names in the zone {zone}"), |it| it.permits_zone(zone))?;
            }
        }
        for range in &coverage.required_ranges {
            if self.current.iter().any(|it| self.set.permits_prefix(it, *range)) {
                self.require(&format!("addresses in the certified range {range}"), |it| it.permits_range(*range))?;
            }
        }
        Ok(())
    }

    fn omission(&self, zone: &Name) -> Option<String> {
        let constraints = self.chain.constraints();
        if !constraints.iter().all(|it| it.permits_most_below(zone)) {
            return Some(format!("names in the zone {zone}"));
        }
        let excluded = constraints.iter().flat_map(Constraints::excluded_domains).filter(|name| name.is_within(zone));
        let excluded = Vec::from_iter(excluded.map(Name::to_string)).join(", ");
        (!excluded.is_empty()).then(|| format!("names in the zone {zone} (it excludes {excluded})"))
    }

    /// The names below `zone` in the constraints of the new and the current chains.
    fn boundaries(&self, zone: &Name) -> BTreeSet<&Name> {
        let current = self.current.iter().filter_map(|it| self.set.outside_chain(it)).flat_map(|it| &it.constraints);
        let names = current.chain(self.chain.constraints()).flat_map(Constraints::boundaries);
        names.filter(|name| name.is_within(zone) && *name != zone).collect()
    }

    fn require(&self, what: &str, permits: impl Fn(&Constraints) -> bool) -> Result<(), String> {
        let Some(index) = self.chain.constraints().iter().position(|it| !permits(it)) else { return Ok(()) };
        let (number, subject) = (index + 1, &self.chain.subjects[index]);
        Err(format!("the name constraints of certificate {number} ({subject}) do not permit all {what}"))
    }
}
