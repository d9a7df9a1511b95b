//! Divides the records of a reverse zone among prefixes, from protocol version 17 on. These are consensus rules.
//!
//! An owner's KEY record or [`HELD_BY_REGISTRY`] *declares* a title, which gets all records inside it. Elsewhere each
//! delegation is a title, and so is each address with records. A file in which two of these overlap is refused.
//!
//! A title contains the prefix that each of its names spells, because storage and released clients rely on
//! [`Titles::covers`](super::Titles::covers). [`Partition::of`] accepts every file that is accepted here.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde::Serialize;

use super::classless::{alias_target, fills, meanings, prefix_named};
use super::set::AddressSet;
use super::{HELD_BY_REGISTRY, Partition, Prefix, Reading};
use crate::master::ZoneFile;
use crate::name::Name;
use crate::rrset::{Rrset, Rtype};

/// The titles that a reverse zone's file makes.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Import {
    pub partition: Partition,
    /// In ascending order.
    pub titles: Vec<ImportedTitle>,
    pub warnings: Vec<String>,
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize)]
pub struct ImportedTitle {
    pub prefix: Prefix,
    basis: Basis,
    /// The owner name of the records that make it a title.
    source: Name,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize)]
#[serde(rename_all = "kebab-case")]
enum Basis {
    OwnerKey,
    HeldByRegistry,
    Delegation,
    Records,
}

impl fmt::Display for ImportedTitle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { prefix, source, .. } = self;
        match self.basis {
            Basis::OwnerKey => write!(f, "{prefix} (owner's key)"),
            Basis::HeldByRegistry => write!(f, "{prefix} (held by the registry)"),
            Basis::Delegation => write!(f, "{prefix} (delegated as {source})"),
            Basis::Records => write!(f, "{prefix} (records at {source})"),
        }
    }
}

impl Import {
    /// Returns the titles, or every reason to refuse the file.
    pub fn of(file: &ZoneFile) -> Result<Self, Vec<String>> {
        let space = Partition::space_of(&file.apex).map_err(|error| vec![error])?;
        let mut reader = Reader { file, space, declared: Vec::new(), errors: Vec::new(), warnings: Vec::new() };
        let declarations = reader.declarations();
        reader.declared = reader.disjoint(declarations);
        let cuts = reader.cuts();
        let (mut claims, mut aliased) = (reader.declared.clone(), BTreeSet::new());
        for (cut, aliases) in &cuts {
            claims.extend(reader.delegation(cut, aliases, &mut aliased));
        }
        claims.extend(reader.other_records(&cuts, &aliased));
        let titles = reader.disjoint(claims);
        cuts.iter().for_each(|(cut, aliases)| reader.check_aliases(cut, aliases, &titles));
        let Reader { mut errors, warnings, .. } = reader;
        errors.dedup();
        let prefixes = titles.iter().map(|title| title.prefix).collect();
        let partition = Partition { apex: file.apex.clone(), space, prefixes };
        if errors.is_empty() { Ok(Self { partition, titles, warnings }) } else { Err(errors) }
    }
}

/// The topmost delegations, each with the blocks whose aliases lead into it.
type Cuts<'a> = BTreeMap<&'a Name, Vec<Prefix>>;

struct Reader<'a> {
    file: &'a ZoneFile,
    space: Prefix,
    /// Ascending and disjoint.
    declared: Vec<ImportedTitle>,
    errors: Vec<String>,
    warnings: Vec<String>,
}

impl<'a> Reader<'a> {
    fn records(&self) -> impl Iterator<Item = (&'a Name, &'a Rrset)> + use<'a> {
        let ZoneFile { apex, records } = self.file;
        let all = records.iter().map(|((name, _), rrset)| (name, rrset));
        all.filter(move |(name, _)| *name != apex && name.is_within(apex))
    }

    /// `None` for the names of a label below the apex that is no address.
    fn read<'n>(&self, name: &'n Name) -> Option<Reading<'n>> {
        Reading::of(name).filter(|reading| reading.prefix != self.space)
    }

    fn is_declared(&self, prefix: Prefix) -> bool {
        containing(&self.declared, prefix).is_some()
    }

    fn declarations(&mut self) -> Vec<ImportedTitle> {
        let mut claims = Vec::new();
        for (name, rrset) in self.records().filter(|(_, rrset)| [Rtype::KEY, Rtype::TXT].contains(&rrset.rtype)) {
            let Some(prefix) = self.read(name).map(|reading| reading.spelled()) else { continue };
            let claim = |basis| ImportedTitle { prefix, basis, source: name.clone() };
            if rrset.rtype == Rtype::TXT {
                let is_held = rrset.rdatas().iter().any(|rdata| rdata.get(1..) == Some(HELD_BY_REGISTRY));
                if is_held && meanings(name).first() == Some(&prefix.into()) {
                    claims.push(claim(Basis::HeldByRegistry));
                }
            } else if prefix.title() == *name {
                claims.push(claim(Basis::OwnerKey));
            } else {
                self.errors.push(format!("{name} has an owner's KEY record: move it to {}", prefix.title()));
            }
        }
        claims
    }

    fn cuts(&mut self) -> Cuts<'a> {
        let (mut cuts, mut last) = (Cuts::new(), None::<(&Name, &Rrset)>);
        // In canonical order, a name's subdomains follow it directly.
        for (name, servers) in self.records().filter(|(_, rrset)| rrset.rtype == Rtype::NS) {
            let Some((outer, outer_servers)) = last.filter(|(outer, _)| name.is_within(outer)) else {
                cuts.insert(name, Vec::new());
                last = Some((name, servers));
                continue;
            };
            let Some(prefix) = self.read(outer).map(|reading| reading.spelled()) else { continue };
            let nested = format!("the delegation {} is nested in {}", described(name), described(outer));
            if self.is_declared(prefix) || servers.to_lowercase().rdatas() == outer_servers.to_lowercase().rdatas() {
                self.warnings.push(format!("{nested}, which hides it and gets its addresses"));
            } else {
                self.errors.push(format!(
                    "{nested}, which has other name servers and would get its addresses: move it to that zone, or split \
                     the outer delegation"
                ));
            }
        }
        for (name, rrset) in self.records().filter(|(_, rrset)| [Rtype::CNAME, Rtype::DNAME].contains(&rrset.rtype)) {
            let Some(block) = Prefix::of_zone(name).filter(|_| cut_above(&cuts, name).is_none()) else { continue };
            let cut = alias_target(block, rrset).and_then(|target| cut_above(&cuts, &target.parent()?));
            if let Some(aliases) = cut.and_then(|cut| cuts.get_mut(cut)) {
                aliases.push(block);
            }
        }
        cuts
    }

    /// The title that the delegation `cut` makes. Adds the aliases that it accounts for to `aliased`.
    fn delegation(&mut self, cut: &Name, aliases: &[Prefix], aliased: &mut BTreeSet<Prefix>) -> Option<ImportedTitle> {
        let aliases: Vec<Prefix> = aliases.iter().copied().filter(|block| !self.is_declared(*block)).collect();
        let (addresses, title) = (AddressSet::from_iter(&aliases), |prefix| ImportedTitle {
            prefix,
            basis: Basis::Delegation,
            source: cut.clone(),
        });
        let prefix = match self.read(cut) {
            None => Ok(addresses.enclosing().filter(|prefix| *prefix != self.space && fills(&addresses, *prefix))?),
            Some(reading) if self.is_declared(reading.spelled()) => return None,
            Some(reading) if !reading.is_whole => Err(format!(
                "the name {cut} does not say which addresses it delegates, so it can only belong to all of {}: give it \
                 a label such as 64/27 or 64-95{}",
                reading.spelled(),
                self.or_declare(reading.spelled())
            )),
            Some(reading) if reading.classless.is_none() && !reading.prefix.is_address() => {
                return Some(title(reading.prefix));
            }
            Some(reading) => self.classless(cut, &reading, &addresses),
        };
        aliased.extend(aliases);
        let prefix = prefix.map_err(|error| self.errors.push(error)).ok()?;
        let missing = AddressSet::from(prefix).difference(&addresses.union(&Prefix::of_zone(cut).iter().collect()));
        if prefix_named(cut).is_some_and(|named| named != prefix && !named.is_address()) {
            self.warnings.push(format!("{} becomes the title {prefix}, which its aliases cover", described(cut)));
        }
        let is_certain = missing.is_empty() || prefix_named(cut) == Some(prefix) && fills(&addresses, prefix);
        if !is_certain {
            self.warnings.push(format!(
                "{cut} becomes the title {prefix}, although the file has no aliases into it for {}",
                abridged(&missing)
            ));
        }
        Some(title(prefix))
    }

    /// The aliases decide the prefix of a classless delegation. An unambiguous label can make up for missing ones.
    fn classless(&self, cut: &Name, reading: &Reading<'_>, aliases: &AddressSet) -> Result<Prefix, String> {
        let addresses = aliases.union(&Prefix::of_zone(cut).iter().collect());
        let spelled = reading.spelled();
        let by_aliases = addresses.enclosing().filter(|prefix| fills(&addresses, *prefix) && prefix.contains(spelled));
        let by_label = || prefix_named(cut).filter(|it| it.contains(spelled) && addresses.is_subset(&(*it).into()));
        by_aliases.or_else(by_label).ok_or_else(|| {
            let declare = self.or_declare(addresses.union(&spelled.into()).enclosing().unwrap_or(spelled));
            if aliases.is_empty() {
                return format!("{}, and no alias leads into it: add an alias for each address{declare}", unclear(cut));
            }
            format!(
                "the aliases into {cut} cover {}, which is not one prefix that fits its label: delegate whole prefixes \
                 under labels such as 64/27{declare}",
                abridged(aliases)
            )
        })
    }

    /// A claim for each name that no declaration or delegation accounts for.
    fn other_records(&mut self, cuts: &Cuts<'_>, aliased: &BTreeSet<Prefix>) -> Vec<ImportedTitle> {
        let mut claims = Vec::new();
        for (name, _) in self.records() {
            let Some(reading) = self.read(name) else {
                if let Some(wildcard) = name.suffix(self.file.apex.label_count() + 1).filter(Name::is_wildcard) {
                    self.errors.push(format!(
                        "the wildcard {wildcard} would answer for the addresses of other titles: remove it, or replace \
                         it with $GENERATE"
                    ));
                }
                continue;
            };
            let (prefix, is_plain) = (reading.spelled(), reading.classless.is_none());
            if self.is_declared(prefix) || cut_above(cuts, name).is_some() || is_plain && aliased.contains(&prefix) {
                continue;
            }
            let label = if is_plain { None } else { name.suffix(reading.prefix.title().label_count()) };
            match label.filter(|label| prefix_named(label) != Some(prefix)) {
                Some(label) => {
                    let error = format!("{}: remove its records{}", unclear(&label), self.or_declare(prefix));
                    self.errors.push(error);
                }
                None => claims.push(ImportedTitle { prefix, basis: Basis::Records, source: name.clone() }),
            }
        }
        claims
    }

    /// Merges the claims of one holder, and reports the first conflict in each title.
    fn disjoint(&mut self, mut claims: Vec<ImportedTitle>) -> Vec<ImportedTitle> {
        claims.sort_unstable();
        let (mut titles, mut reported) = (Vec::<ImportedTitle>::new(), None);
        for claim in claims {
            if claim.prefix == self.space {
                let (name, apex) = (&claim.source, &self.file.apex);
                self.errors
                    .push(format!("{name} stands for all addresses of the zone {apex}, which cannot be one title"));
                continue;
            }
            let Some(outer) = titles.last().filter(|outer| outer.prefix.contains(claim.prefix)) else {
                titles.push(claim);
                continue;
            };
            let is_same_holder = match (outer.basis, claim.basis) {
                (Basis::OwnerKey | Basis::HeldByRegistry, Basis::HeldByRegistry) => true,
                (Basis::Records, Basis::Records) => outer.prefix == claim.prefix,
                _ => false,
            };
            if !is_same_holder && reported.replace(outer.prefix) != Some(outer.prefix) {
                let declare =
                    if claim.basis == Basis::OwnerKey { String::new() } else { self.or_declare(outer.prefix) };
                self.errors.push(format!(
                    "the title {outer} would include {claim}, which may have another holder: remove one of them{declare}"
                ));
            }
        }
        titles
    }

    /// Warns if the holder of `cut` answers for the addresses of other titles.
    fn check_aliases(&mut self, cut: &Name, aliases: &[Prefix], titles: &[ImportedTitle]) {
        let own = self.read(cut).and_then(|reading| containing(titles, reading.prefix));
        let others = AddressSet::from_iter(aliases).difference(&own.iter().collect());
        if !others.is_empty() {
            self.warnings.push(format!(
                "the aliases of {} lead into {cut}, which is in another title: its owner answers for these addresses",
                abridged(&others)
            ));
        }
    }

    /// The end of a remedy, with the record that declares `prefix`.
    fn or_declare(&self, prefix: Prefix) -> String {
        let name = declaration_name(self.file, prefix).filter(|_| prefix != self.space);
        name.map(|name| format!(", or, if {prefix} has one holder, add `{name} TXT \"held by the registry\"`"))
            .unwrap_or_default()
    }
}

/// A name at which [`HELD_BY_REGISTRY`] can declare `prefix`. It cannot stand beside a delegation or an alias.
pub fn declaration_name(file: &ZoneFile, prefix: Prefix) -> Option<Name> {
    super::classless::spellings(prefix).into_iter().find(|name| {
        let is_free = [Rtype::NS, Rtype::CNAME].iter().all(|rtype| !file.records.contains_key(&(name.clone(), *rtype)));
        is_free && meanings(name).first() == Some(&prefix.into())
    })
}

fn containing(titles: &[ImportedTitle], prefix: Prefix) -> Option<Prefix> {
    let before = titles[..titles.partition_point(|title| title.prefix <= prefix)].last()?;
    Some(before.prefix).filter(|before| before.contains(prefix))
}

/// The delegation at or above `name`.
fn cut_above<'a>(cuts: &Cuts<'a>, name: &Name) -> Option<&'a Name> {
    cuts.range::<Name, _>(..=name).next_back().map(|(cut, _)| *cut).filter(|cut| name.is_within(cut))
}

fn described(name: &Name) -> String {
    prefix_named(name).map_or_else(|| name.to_string(), |prefix| format!("{name} ({prefix})"))
}

fn unclear(name: &Name) -> String {
    match &meanings(name)[..] {
        [range, prefix] => format!("{name} can mean {} or {prefix}", abridged(range)),
        _ => format!("{name} is not the name of a prefix"),
    }
}

/// A short description, however many prefixes the set has.
fn abridged(addresses: &AddressSet) -> String {
    match addresses.prefixes() {
        [first, .., last] if AddressSet::spanning(*first, *last) == *addresses => {
            format!("{} to {}", first.first(), last.last())
        }
        [first, _, _, .., last] => format!("parts of {} to {}", first.first(), last.last()),
        _ => addresses.to_string(),
    }
}
