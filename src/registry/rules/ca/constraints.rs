//! The name constraints (RFC 5280 §4.2.1.10) that bear on host names and addresses.

use std::net::IpAddr;

use serde::{Deserialize, Serialize};
use x509_cert::ext::pkix::NameConstraints;
use x509_cert::ext::pkix::constraints::name::GeneralSubtree;
use x509_cert::ext::pkix::name::GeneralName;

use super::encoding::octets;
use torrens_zone::internal::AddressSet;
use torrens_zone::name::Name;
use torrens_zone::prefix::Prefix;

/// What a leaf certificate is for. It never has both kinds, because they belong to different titles.
#[derive(Clone, Copy, Debug)]
pub enum Subjects<'a> {
    Names(&'a [Name]),
    Addresses(&'a [IpAddr]),
}

impl Subjects<'_> {
    pub fn is_empty(self) -> bool {
        matches!(self, Self::Names([]) | Self::Addresses([]))
    }

    pub(crate) fn all(self, name: impl FnMut(&Name) -> bool, mut range: impl FnMut(Prefix) -> bool) -> bool {
        match self {
            Self::Names(names) => names.iter().all(name),
            Self::Addresses(addresses) => addresses.iter().all(|address| range((*address).into())),
        }
    }
}

/// The constraints of one certificate.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
pub struct Constraints {
    permitted: Subtrees,
    excluded: Subtrees,
}

/// An empty list of permitted subtrees permits everything of its kind.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
struct Subtrees {
    domains: Vec<Domain>,
    ranges: Vec<Prefix>,
    has_other_kinds: bool,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
struct Domain {
    name: Name,
    /// It was written with a leading dot, which clients read as "subdomains only".
    is_strict: bool,
}

impl Domain {
    fn contains(&self, name: &Name) -> bool {
        name.is_within(&self.name) && !(self.is_strict && *name == self.name)
    }
}

impl Subtrees {
    fn read(subtrees: Option<&Vec<GeneralSubtree>>, is_critical: bool) -> Result<Self, String> {
        let mut read = Self::default();
        for GeneralSubtree { base, minimum, maximum } in subtrees.into_iter().flatten() {
            match base {
                _ if *minimum != 0 || maximum.is_some() => return Err("has a name constraint with a distance".into()),
                GeneralName::DnsName(text) => {
                    let (text, is_strict) =
                        text.as_str().strip_prefix('.').map_or((text.as_str(), false), |it| (it, true));
                    let is_plain = text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte));
                    let name = if text.is_empty() { Some(Name::root()) } else { Name::parse(text, None).ok() };
                    let name = name.filter(|_| is_plain && !text.ends_with('.'));
                    let name = name.ok_or_else(|| format!("has the malformed name constraint {:?}", text))?;
                    read.domains.push(Domain { name, is_strict });
                }
                GeneralName::IpAddress(bytes) => {
                    read.ranges
                        .push(range_of(bytes.as_bytes()).ok_or("has an address constraint that is not a prefix")?);
                }
                GeneralName::DirectoryName(_) => {
                    return Err("constrains subject names (directoryName), which the cluster's certificates do not \
                                satisfy and rustls does not support"
                        .into());
                }
                // The cluster's certificates have no names of other kinds.
                GeneralName::Rfc822Name(_) | GeneralName::UniformResourceIdentifier(_) => read.has_other_kinds = true,
                _ if is_critical => return Err("has a critical name constraint of a kind that Go rejects".into()),
                _ => read.has_other_kinds = true,
            }
        }
        Ok(read)
    }
}

impl Constraints {
    /// An error completes a sentence about the certificate.
    pub(super) fn read(extension: &NameConstraints, is_critical: bool) -> Result<Self, String> {
        Ok(Self {
            permitted: Subtrees::read(extension.permitted_subtrees.as_ref(), is_critical)?,
            excluded: Subtrees::read(extension.excluded_subtrees.as_ref(), is_critical)?,
        })
    }

    /// A wildcard is excluded if any name that it matches is.
    pub fn permits(&self, name: &Name) -> bool {
        let matches =
            |domain: &Domain| name.is_wildcard() && !domain.is_strict && domain.name.parent() == name.parent();
        (self.permitted.domains.is_empty() || self.permitted.domains.iter().any(|domain| domain.contains(name)))
            && !self.excluded.domains.iter().any(|domain| domain.contains(name) || matches(domain))
    }

    /// Whether an alternative name of a CA certificate is known to be permitted.
    pub(super) fn permits_alternative(&self, name: &GeneralName) -> bool {
        let Self { permitted, excluded } = self;
        match name {
            GeneralName::DnsName(_) if permitted.domains.is_empty() && excluded.domains.is_empty() => true,
            GeneralName::DnsName(text) => Name::parse(text.as_str(), None).is_ok_and(|name| self.permits(&name)),
            GeneralName::IpAddress(bytes) => {
                address_of(bytes.as_bytes()).is_some_and(|it| self.permits_range(it.into()))
            }
            _ => !permitted.has_other_kinds && !excluded.has_other_kinds,
        }
    }

    /// Whether every name below `apex` is permitted.
    pub fn permits_zone(&self, apex: &Name) -> bool {
        let overlaps = |domain: &Domain| apex.is_within(&domain.name) || domain.name.is_within(apex);
        (self.permitted.domains.is_empty() || self.permitted.domains.iter().any(|domain| apex.is_within(&domain.name)))
            && !self.excluded.domains.iter().any(overlaps)
    }

    /// Whether the names below `apex` are permitted, apart from those that a longer constraint covers.
    pub(crate) fn permits_most_below(&self, apex: &Name) -> bool {
        let covers = |domain: &Domain| apex.is_within(&domain.name);
        (self.permitted.domains.is_empty() || self.permitted.domains.iter().any(covers))
            && !self.excluded.domains.iter().any(covers)
    }

    /// The names at which the verdict can change.
    pub(crate) fn boundaries(&self) -> impl Iterator<Item = &Name> {
        self.permitted.domains.iter().chain(&self.excluded.domains).map(|domain| &domain.name)
    }

    pub(crate) fn excluded_domains(&self) -> impl Iterator<Item = &Name> {
        self.excluded.domains.iter().map(|domain| &domain.name)
    }

    /// The number of domains and ranges.
    pub(crate) fn count(&self) -> usize {
        self.boundaries().count() + self.permitted.ranges.len() + self.excluded.ranges.len()
    }

    /// The addresses that every client permits.
    pub(crate) fn addresses(&self) -> AddressSet {
        let permitted = if self.permitted.ranges.is_empty() { &Prefix::ALL[..] } else { &self.permitted.ranges };
        AddressSet::from_iter(permitted).difference(&self.excluded.ranges.iter().collect())
    }

    /// Like [`Self::excess`], but compares sets of addresses, and counts what only GnuTLS permits.
    pub(crate) fn excess_over(&self, zones: &[Name], addresses: &AddressSet) -> Option<String> {
        let permitted = AddressSet::from_iter(&self.permitted.ranges);
        let unmentioned: AddressSet = Prefix::ALL.into_iter().filter(|family| !permitted.overlaps(*family)).collect();
        let lax = unmentioned.intersection(&assigned()).difference(&self.excluded.ranges.iter().collect());
        let describe = |set: AddressSet, note: &str| {
            Some(set.difference(addresses)).filter(|it| !it.is_empty()).map(|it| format!("addresses in {it}{note}"))
        };
        self.excess(zones, &Prefix::ALL)
            .or_else(|| describe(self.addresses(), ""))
            .or_else(|| describe(lax, " with GnuTLS, which does not restrict a family that is not mentioned"))
    }

    /// Whether a single subtree permits all of `range`.
    pub fn permits_range(&self, range: Prefix) -> bool {
        (self.permitted.ranges.is_empty() || self.permitted.ranges.iter().any(|it| it.contains(range)))
            && !self.excluded.ranges.iter().any(|it| it.overlaps(range))
    }

    /// Describes something that is permitted outside these zones and ranges.
    pub fn excess(&self, zones: &[Name], ranges: &[Prefix]) -> Option<String> {
        let Self { permitted, excluded } = self;
        let all_names = [Domain { name: Name::root(), is_strict: false }];
        let domains = if permitted.domains.is_empty() { &all_names[..] } else { &permitted.domains };
        let is_bounded = |domain: &&Domain| {
            zones.iter().any(|zone| domain.name.is_within(zone))
                || excluded.domains.iter().any(|it| it.contains(&domain.name))
        };
        let domain = domains.iter().find(|domain| !is_bounded(domain)).map(|domain| match domain.name.is_root() {
            true => "every host name".to_owned(),
            false => format!("names in {}", domain.name),
        });
        let permitted = if permitted.ranges.is_empty() { &Prefix::ALL[..] } else { &permitted.ranges };
        let range =
            permitted.iter().find(|range| !ranges.iter().chain(&excluded.ranges).any(|it| it.contains(**range)));
        domain.or_else(|| range.map(|range| format!("addresses in {range}")))
    }
}

/// The addresses that hosts can have: IPv4 except 252.0.0.0/7, which is reserved, and the parts of IPv6 that are in use.
/// Those include Yggdrasil's 200::/7 and SRv6's 5f00::/16.
fn assigned() -> AddressSet {
    let set = |texts: &[&str]| texts.iter().map(|it| it.parse::<Prefix>().expect("a prefix")).collect::<AddressSet>();
    set(&["0.0.0.0/0", "::/8", "200::/7", "2000::/3", "5f00::/16", "fc00::/6"]).difference(&set(&["252.0.0.0/7"]))
}

/// Narrows the exclusion of a family to its assigned addresses.
///
/// Java 17 applies an exclusion to addresses of the other family that start with the same bits, so a whole family
/// excludes everything. Only GnuTLS needs the exclusion. Permitting an unusable address instead does not restrict it
/// below a CA that has address constraints of its own.
pub(super) fn exclude_only_assigned(constraints: &mut NameConstraints) {
    let Some(excluded) = &mut constraints.excluded_subtrees else { return };
    for family in Prefix::ALL {
        if let Some(index) = excluded.iter().position(|it| it.base == range_name(family)) {
            let (whole, parts) = (excluded.remove(index), assigned().intersection(&family.into()));
            excluded.extend(parts.prefixes().iter().map(|it| GeneralSubtree { base: range_name(*it), ..whole }));
        }
    }
}

/// The octets of an iPAddress name.
pub(super) fn address_bytes(address: IpAddr) -> Vec<u8> {
    match address {
        IpAddr::V4(address) => address.octets().into(),
        IpAddr::V6(address) => address.octets().into(),
    }
}

/// The inverse of [`address_bytes`].
pub(super) fn address_of(bytes: &[u8]) -> Option<IpAddr> {
    <[u8; 4]>::try_from(bytes).map(IpAddr::from).or_else(|_| <[u8; 16]>::try_from(bytes).map(IpAddr::from)).ok()
}

/// An iPAddress constraint: the address, then the mask.
pub(super) fn range_name(range: Prefix) -> GeneralName {
    GeneralName::IpAddress(octets(&[range.first(), range.netmask()].map(address_bytes).concat()))
}

/// The inverse of [`range_name`].
pub(super) fn range_of(bytes: &[u8]) -> Option<Prefix> {
    let (address, mask) = bytes.split_at(bytes.len() / 2);
    let length = u8::try_from(mask.iter().map(|byte| byte.count_ones()).sum::<u32>()).ok()?;
    Prefix::new(address_of(address)?, length).ok().filter(|range| address_bytes(range.netmask()) == mask)
}
