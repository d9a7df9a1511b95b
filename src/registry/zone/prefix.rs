//! Address prefixes, and their names in the reverse zones `in-addr.arpa` and `ip6.arpa`.
//!
//! A reverse name has one label per octet or nibble. A prefix that ends between two labels consists of several sibling
//! *blocks*. It is named by one more sibling, whose label has the form of RFC 2317.
//!
//! | Prefix | Title name | Blocks |
//! |---|---|---|
//! | `192.0.2.0/24` | `2.0.192.in-addr.arpa` | the same name |
//! | `192.0.2.64/27` | `64/27.2.0.192.in-addr.arpa` | `64.2.0.192.in-addr.arpa` to `95.2.0.192.in-addr.arpa` |
//! | `2001:db8:8000::/34` | `8/34.8.b.d.0.1.0.0.2.ip6.arpa` | `8.8.b.d.0.1.0.0.2.ip6.arpa` to `b.8.b.d.0.1.0.0.2.ip6.arpa` |
//!
//! A classless label such as `64/27` or `64-95` can belong only to the prefix of the block that it starts with. Every name
//! therefore belongs to at most one of a set of disjoint prefixes.

pub(crate) mod classless;
pub(crate) mod import;
mod partition;
pub(crate) mod set;
#[cfg(test)]
mod tests;

use std::fmt;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::str::FromStr;

use serde::{Deserialize, Serialize};

pub use self::partition::{HELD_BY_REGISTRY, Partition};
use crate::master::ZoneFile;
use crate::name::Name;
use crate::rrset::{Rrset, Rtype};

/// An IPv4 or IPv6 prefix without host bits. A prefix sorts directly before those that it contains.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub struct Prefix {
    family: Family,
    /// The first address, in the most significant bits.
    bits: u128,
    length: u8,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Family {
    V4,
    V6,
}

#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum PrefixError {
    #[error("expected an address or a prefix, such as 192.0.2.64/27 or 2001:db8::/48")]
    Syntax,
    #[error("the prefix length must be a number from 0 to {0}")]
    Length(u8),
    #[error("the address has host bits set: the prefix that contains it is {0}")]
    HostBits(Prefix),
}

impl Family {
    fn width(self) -> u8 {
        if self == Self::V4 { 32 } else { 128 }
    }

    /// The bits per label.
    fn step(self) -> u8 {
        if self == Self::V4 { 8 } else { 4 }
    }

    fn tree(self) -> &'static [u8] {
        if self == Self::V4 { b"\x07in-addr\x04arpa\0" } else { b"\x03ip6\x04arpa\0" }
    }

    fn label(self, value: u8) -> String {
        if self == Self::V4 { value.to_string() } else { format!("{value:x}") }
    }

    /// The inverse of [`Self::label`].
    fn value(self, label: &[u8]) -> Option<u8> {
        match (self, label) {
            (Self::V4, _) => decimal(label),
            (Self::V6, [digit]) => char::from(*digit).to_digit(16).map(|value| value as u8),
            (Self::V6, _) => None,
        }
    }
}

/// A number without a sign or leading zeros.
fn decimal(text: &[u8]) -> Option<u8> {
    let is_canonical = text.iter().all(u8::is_ascii_digit) && !matches!(text, [b'0', _, ..]);
    str::from_utf8(text).ok().filter(|_| is_canonical)?.parse().ok()
}

fn mask(length: u8) -> u128 {
    !u128::MAX.checked_shr(length.into()).unwrap_or(0)
}

/// What a reverse name says about addresses.
struct Reading<'a> {
    prefix: Prefix,
    /// If the last label that was read is classless, its separator and what follows.
    classless: Option<(u8, &'a [u8])>,
    /// Whether all labels were read.
    is_whole: bool,
}

impl<'a> Reading<'a> {
    fn of(name: &'a Name) -> Option<Self> {
        let family = [Family::V4, Family::V6].into_iter().find(|family| name.as_wire().ends_with(family.tree()))?;
        let mut labels: Vec<&[u8]> = name.labels().collect();
        // The suffix may have begun inside a label.
        if labels.pop()? != b"arpa" || labels.pop()? != &family.tree()[1..family.tree().len() - 6] {
            return None;
        }
        let (mut prefix, mut classless) = (Prefix { family, bits: 0, length: 0 }, None);
        while let Some(label) = labels.last().copied().filter(|_| classless.is_none() && !prefix.is_address()) {
            let end = label.iter().position(|byte| b"/-".contains(byte)).unwrap_or(label.len());
            let Some(value) = family.value(&label[..end]) else { break };
            prefix.length += family.step();
            prefix.bits |= u128::from(value) << (128 - prefix.length);
            classless = label[end..].split_first().map(|(separator, rest)| (*separator, rest));
            labels.pop();
        }
        Some(Self { prefix, classless, is_whole: labels.is_empty() })
    }

    /// The prefix that the labels spell. `64-95` is a range, and `64-27` has a length, as `64/27` does.
    fn spelled(&self) -> Prefix {
        let (block @ Prefix { family, length, .. }, Some((separator, rest))) = (self.prefix, self.classless) else {
            return self.prefix;
        };
        let first = block.value_at(length);
        let range = family.value(rest).filter(|last| separator == b'-' && *last >= first).map(|last| {
            let free = (u8::BITS - (first ^ last).leading_zeros()) as u8;
            (block.truncated(length - free), u16::from(last - first) + 1 == 1 << free)
        });
        let with_length = decimal(rest).filter(|shorter| (length - family.step() + 1..=length).contains(shorter));
        let with_length = with_length.map(|length| block.truncated(length)).filter(|it| it.bits == block.bits);
        match (range, with_length) {
            (Some((exact, true)), _) => exact,
            (_, Some(prefix)) | (Some((prefix, false)), None) => prefix,
            (None, None) => block,
        }
    }
}

impl Prefix {
    /// `0.0.0.0/0` and `::/0`.
    pub const ALL: [Self; 2] =
        [Self { family: Family::V4, bits: 0, length: 0 }, Self { family: Family::V6, bits: 0, length: 0 }];

    pub fn new(address: IpAddr, length: u8) -> Result<Self, PrefixError> {
        let host = Self::from(address);
        if length > host.length {
            return Err(PrefixError::Length(host.length));
        }
        let prefix = host.truncated(length);
        if prefix.bits == host.bits { Ok(prefix) } else { Err(PrefixError::HostBits(prefix)) }
    }

    /// Whether `text` is meant as an address or a prefix, and not as a domain name.
    pub fn is_meant_by(text: &str) -> bool {
        let address = text.split_once('/').map_or(text, |(address, _)| address);
        let is_number = |part: &str| !part.is_empty() && part.bytes().all(|byte| byte.is_ascii_digit());
        address.matches(':').count() > 1 || address.split('.').map(is_number).eq([true; 4])
    }

    /// The longest prefix that contains a name in a reverse zone.
    pub fn of_name(name: &Name) -> Option<Self> {
        Some(Reading::of(name)?.prefix)
    }

    /// The inverse of [`Self::title`].
    pub fn of_title(name: &Name) -> Option<Self> {
        Self::spelled_by(name).filter(|prefix| prefix.title() == *name)
    }

    /// The prefix that a name stands for, under any convention: `64-95` as well as `64/27`.
    pub fn spelled_by(name: &Name) -> Option<Self> {
        Some(Reading::of(name).filter(|reading| reading.is_whole)?.spelled())
    }

    /// The addresses of the reverse zone at `apex`. A classless zone has none of its own.
    pub fn of_zone(apex: &Name) -> Option<Self> {
        Self::of_title(apex).filter(|prefix| prefix.is_aligned())
    }

    /// The address whose PTR record is at `name`.
    pub fn address_of(name: &Name) -> Option<IpAddr> {
        Self::of_title(name).filter(|prefix| prefix.is_address()).map(Self::first)
    }

    /// The name of the title that holds this prefix. For one address, it is the owner name of its PTR record.
    pub fn title(self) -> Name {
        let value = self.family.label(self.value_at(self.block_length()));
        match self.is_aligned() {
            true => self.name_above(self.length, None),
            false => {
                self.name_above(self.block_length() - self.family.step(), Some(format!("{value}/{}", self.length)))
            }
        }
    }

    /// The topmost reverse names that it consists of, in the order of their addresses.
    pub fn blocks(self) -> impl Iterator<Item = Name> {
        let length = self.block_length();
        (0..1u128 << (length - self.length)).map(move |index| {
            let bits = self.bits | index.checked_shl((128 - length).into()).unwrap_or(0);
            Self { bits, length, ..self }.title()
        })
    }

    /// Whether it is a single block.
    pub fn is_aligned(self) -> bool {
        self.length == self.block_length()
    }

    /// Whether a delegation needs an alias for each address (RFC 2317), which holds from /25 to /31 in IPv4.
    pub fn needs_aliases(self) -> bool {
        self.family == Family::V4 && (25..32).contains(&self.length)
    }

    pub fn is_address(self) -> bool {
        self.length == self.family.width()
    }

    pub fn length(self) -> u8 {
        self.length
    }

    pub fn first(self) -> IpAddr {
        self.address(self.bits)
    }

    pub fn last(self) -> IpAddr {
        self.address(self.bits | !mask(self.length))
    }

    pub fn netmask(self) -> IpAddr {
        self.address(mask(self.length))
    }

    pub fn contains(self, other: Self) -> bool {
        self.length <= other.length && other.truncated(self.length) == self
    }

    pub fn overlaps(self, other: Self) -> bool {
        self.contains(other) || other.contains(self)
    }

    /// This prefix and each shorter one that contains it.
    pub fn ancestors(self) -> impl Iterator<Item = Self> {
        (0..=self.length).rev().map(move |length| self.truncated(length))
    }

    /// `None` for a single address.
    fn halves(self) -> Option<[Self; 2]> {
        let length = (!self.is_address()).then_some(self.length + 1)?;
        Some([self.bits, self.bits | 1 << (128 - length)].map(|bits| Self { bits, length, ..self }))
    }

    fn truncated(self, length: u8) -> Self {
        Self { bits: self.bits & mask(length), length, ..self }
    }

    fn block_length(self) -> u8 {
        self.length.next_multiple_of(self.family.step())
    }

    /// The octet or nibble that ends at bit `end`.
    fn value_at(self, end: u8) -> u8 {
        self.bits.checked_shr((128 - end).into()).unwrap_or(0) as u8 & (u8::MAX >> (8 - self.family.step()))
    }

    /// The name of the first `length` bits, below an optional further label.
    fn name_above(self, length: u8, label: Option<String>) -> Name {
        let ends = (1..=length / self.family.step()).rev().map(|index| index * self.family.step());
        let mut wire = Vec::new();
        for label in label.into_iter().chain(ends.map(|end| self.family.label(self.value_at(end)))) {
            wire.push(label.len() as u8);
            wire.extend(label.bytes());
        }
        wire.extend(self.family.tree());
        Name::from_wire(&wire).expect("a reverse name has at most 80 bytes")
    }

    fn address(self, bits: u128) -> IpAddr {
        match self.family {
            Family::V4 => Ipv4Addr::from((bits >> 96) as u32).into(),
            Family::V6 => Ipv6Addr::from(bits).into(),
        }
    }
}

impl From<IpAddr> for Prefix {
    fn from(address: IpAddr) -> Self {
        match address {
            IpAddr::V4(address) => Self { family: Family::V4, bits: u128::from(address.to_bits()) << 96, length: 32 },
            IpAddr::V6(address) => Self { family: Family::V6, bits: address.to_bits(), length: 128 },
        }
    }
}

impl FromStr for Prefix {
    type Err = PrefixError;

    /// An address without a length is a prefix of that one address.
    fn from_str(text: &str) -> Result<Self, PrefixError> {
        let (address, length) = text.split_once('/').map_or((text, None), |(address, length)| (address, Some(length)));
        let address: IpAddr = address.parse().map_err(|_| PrefixError::Syntax)?;
        let width = Self::from(address).length;
        Self::new(address, length.map_or(Some(width), |it| decimal(it.as_bytes())).ok_or(PrefixError::Length(width))?)
    }
}

impl TryFrom<String> for Prefix {
    type Error = PrefixError;

    fn try_from(text: String) -> Result<Self, PrefixError> {
        text.parse()
    }
}

impl From<Prefix> for String {
    fn from(prefix: Prefix) -> Self {
        prefix.to_string()
    }
}

impl fmt::Display for Prefix {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.first(), self.length)
    }
}

impl fmt::Debug for Prefix {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// Parses a title as users write it: a domain name in any script, an address or a prefix.
pub fn parse_title(text: &str) -> Result<Name, String> {
    match Prefix::is_meant_by(text) {
        true => text.parse().map(Prefix::title).map_err(|error: PrefixError| error.to_string()),
        false => Name::parse_international(text).map_err(|error| error.to_string()),
    }
}

/// Parses an owner name that may be relative to `title`. In a reverse zone, it may also be an address or a prefix.
pub fn parse_owner(text: &str, title: &Name) -> Result<Name, String> {
    match is_address_in(text, title) {
        true => parse_title(text),
        false => Name::parse(text, Some(title)).map_err(|error| error.to_string()),
    }
}

/// Directly below `in-addr.arpa`, four numbers are a relative name.
pub(crate) fn is_address_in(text: &str, origin: &Name) -> bool {
    Prefix::is_meant_by(text) && Prefix::of_name(origin).is_some_and(|origin| origin.length > 0)
}

/// What a title is in a zone: the policy option `titles`.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Titles {
    /// A name directly below the apex, with its subdomains.
    #[default]
    Names,
    /// An address prefix, with its blocks and their subdomains.
    Prefixes,
}

impl Titles {
    /// A meta-type, which no zone file can contain. An RRset of this type at the apex of a [`ZoneFile`] carries
    /// [`Self::Prefixes`] into a genesis or a proposal.
    pub const RTYPE: Rtype = Rtype(133);

    pub fn of_file(file: &ZoneFile) -> Self {
        if file.records.contains_key(&(file.apex.clone(), Self::RTYPE)) { Self::Prefixes } else { Self::Names }
    }

    /// The inverse of [`Self::of_file`].
    pub fn mark(self, file: &mut ZoneFile) {
        let key = (file.apex.clone(), Self::RTYPE);
        match self {
            Self::Names => file.records.remove(&key),
            Self::Prefixes => file.records.insert(key, Rrset::new(Self::RTYPE, 0, vec![vec![1]])),
        };
    }

    /// Whether `name` belongs to `title`. A client that does not know the zone's option can assume [`Self::Prefixes`],
    /// which covers more, and leave the decision to the replicas. A classless label needs all the addresses that it spells.
    pub fn covers(self, title: &Name, name: &Name) -> bool {
        let prefixes = || Prefix::of_title(title).zip(Reading::of(name).map(|reading| reading.spelled()));
        name.is_within(title) || self == Self::Prefixes && prefixes().is_some_and(|(held, of)| held.contains(of))
    }
}

impl fmt::Display for Titles {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if *self == Self::Names { "names" } else { "prefixes" })
    }
}
