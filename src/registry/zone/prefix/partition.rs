//! The division of a reverse zone among prefixes, and how protocol version 16 derives it from the labels.

use std::collections::BTreeMap;

use super::{Prefix, Reading};
use crate::master::ZoneFile;
use crate::master::transferred::TitleTooLarge;
use crate::name::Name;
use crate::records::bytes_of;
use crate::rrset::{Rrset, Rtype};

/// The text of a TXT record that makes the name or prefix at which it stands one title of the registry.
pub const HELD_BY_REGISTRY: &[u8] = b"held by the registry";

/// The disjoint prefixes that a zone file's records belong to.
///
/// A delegation, an owner's KEY record or [`HELD_BY_REGISTRY`] declares a prefix. Any other record that is outside those
/// gets the longest prefix that contains it, so each PTR record becomes a title of one address.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Partition {
    pub(super) apex: Name,
    pub(super) space: Prefix,
    /// In ascending order.
    pub(super) prefixes: Vec<Prefix>,
}

/// What an RRset says about the holder of its prefix. Of several for one prefix, the first decides.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Claim {
    Owner,
    Registry,
    Delegation,
    None,
    /// A delegation whose name spells no prefix.
    UnclearDelegation,
}

impl Claim {
    fn of(rrset: &Rrset, spells_prefix: bool) -> Self {
        let is_held = |rdata: &Vec<u8>| rdata.get(1..) == Some(HELD_BY_REGISTRY);
        match (rrset.rtype, spells_prefix) {
            (Rtype::KEY, _) => Self::Owner,
            (Rtype::TXT, true) if rrset.rdatas().iter().any(is_held) => Self::Registry,
            (Rtype::NS, true) => Self::Delegation,
            (Rtype::NS, false) => Self::UnclearDelegation,
            _ => Self::None,
        }
    }
}

impl Partition {
    /// The partition in protocol version 16. Later versions also read the aliases, and refuse more files.
    pub fn of(file: &ZoneFile) -> Result<Self, String> {
        let (apex, space) = (file.apex.clone(), Self::space_of(&file.apex)?);
        let mut claims = Vec::new();
        for ((name, _), rrset) in &file.records {
            let Some(reading) = Reading::of(name).filter(|reading| reading.prefix != space) else { continue };
            let (prefix, claim) = (reading.spelled(), Claim::of(rrset, reading.is_whole));
            if prefix == space {
                return Err(format!("{name} stands for all addresses of the zone {apex}, which cannot be one title"));
            }
            if claim == Claim::Owner && prefix.title() != *name {
                return Err(format!("{name} has an owner's KEY record: move it to {}", prefix.title()));
            }
            claims.push((prefix, claim, name));
        }
        claims.sort_unstable();
        let mut titles: Vec<(Prefix, Claim, &Name)> = Vec::new();
        for (prefix, claim, name) in claims {
            let Some(&(outer, outer_claim, outer_name)) = titles.last().filter(|it| it.0.contains(prefix)) else {
                titles.push((prefix, claim, name));
                if claim == Claim::UnclearDelegation {
                    return Err(unclear(name));
                }
                continue;
            };
            let is_same_holder = match (outer_claim, claim) {
                (_, Claim::Owner) => false,
                (Claim::Owner | Claim::Registry, _) | (_, Claim::None) => true,
                (Claim::Delegation, _) => name.is_within(outer_name) || (outer, claim) == (prefix, Claim::Delegation),
                _ => false,
            };
            match claim {
                _ if is_same_holder => {}
                Claim::UnclearDelegation => return Err(unclear(name)),
                _ => {
                    return Err(format!(
                        "the records at {outer_name} make {outer} one title, but {name} gives {prefix} to another \
                         holder: remove one of them"
                    ));
                }
            }
        }
        Ok(Self { apex, space, prefixes: titles.into_iter().map(|(prefix, ..)| prefix).collect() })
    }

    /// The addresses of a zone whose titles can be prefixes.
    pub fn space_of(apex: &Name) -> Result<Prefix, String> {
        Prefix::of_zone(apex).filter(|space| !space.is_address()).ok_or_else(|| {
            format!(
                "the titles of {apex} cannot be prefixes: that needs a reverse zone without a classless label, such as \
                 2.0.192.in-addr.arpa"
            )
        })
    }

    /// Checks that no title has addresses of the zone `inner`, except one that can delegate it.
    pub fn check_around(&self, inner: &Name) -> Result<(), String> {
        let taken = Reading::of(inner).filter(|_| inner.is_within(&self.apex)).map(|reading| reading.spelled());
        let Some(taken) = taken.filter(|taken| *taken != self.space) else { return Ok(()) };
        match self.prefixes.iter().find(|prefix| prefix.overlaps(taken) && !inner.is_within(&prefix.title())) {
            Some(prefix) => {
                Err(format!("{} has records for {prefix}, which overlaps the zone {inner}: remove them", self.apex))
            }
            None => Ok(()),
        }
    }

    pub fn prefixes(&self) -> &[Prefix] {
        &self.prefixes
    }

    /// The title of a name in the file, or `None` for the apex. A label that is no address is a title as in other zones.
    pub fn title_of(&self, name: &Name) -> Option<Name> {
        match Prefix::of_name(name).filter(|prefix| *prefix != self.space) {
            Some(prefix) => Some(self.prefixes[..self.prefixes.partition_point(|it| *it <= prefix)].last()?.title()),
            None => name.suffix(self.apex.label_count() + 1),
        }
    }

    /// Like [`ZoneFile::check_titles_within`].
    pub fn check_sizes(&self, file: &ZoneFile, max_rrsets: usize, max_bytes: usize) -> Result<(), TitleTooLarge> {
        let mut sizes = BTreeMap::<Name, (usize, usize)>::new();
        for entry @ ((name, _), _) in file.records.iter().filter(|((_, rtype), _)| *rtype != Rtype::KEY) {
            let Some(title) = self.title_of(name) else { continue };
            let (rrsets, bytes) = sizes.entry(title).or_default();
            (*rrsets, *bytes) = (*rrsets + 1, *bytes + bytes_of(entry));
        }
        let too_large = sizes.into_iter().find(|(_, (rrsets, bytes))| *rrsets > max_rrsets || *bytes > max_bytes);
        too_large.map_or(Ok(()), |(title, (rrsets, bytes))| Err(TitleTooLarge { title, rrsets, bytes }))
    }
}

fn unclear(name: &Name) -> String {
    format!("the name {name} does not say which addresses it delegates: give it a label such as 64/27 or 64-95")
}
