//! What the operators intend for a zone's delegation.
//!
//! They state it in a TXT record at the apex. A plan, an added zone and a successor thus carry it under any protocol
//! version, and a provider that serves the record shows that its copy is from after the decision.

use std::collections::BTreeSet;

use crate::report::proposals::ZoneReport;
use torrens_zone::master::parse_records;
use torrens_zone::name::Name;
use torrens_zone::rrset::{Rrset, Rtype};

const PREFIX: &str = "torrens-delegation=";

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Delegation {
    /// The zone has no record, and its parent is never queried.
    Private,
    /// The parent should delegate to the cluster.
    Public,
    /// The parent should delegate to another provider's servers.
    Leaving { to: BTreeSet<Name>, is_unsigned: bool },
}

impl Delegation {
    pub fn of(zone: &ZoneReport) -> Self {
        Self::in_rrset(apex_rrset(zone, Rtype::TXT).as_ref())
    }

    pub fn in_rrset(txt: Option<&Rrset>) -> Self {
        txt.and_then(|txt| txt.rdatas().iter().find_map(|rdata| Self::parse(rdata))).unwrap_or(Self::Private)
    }

    /// Returns `None` for any other TXT record.
    pub fn parse(mut rdata: &[u8]) -> Option<Self> {
        let mut strings = Vec::new();
        while let Some((length, rest)) = rdata.split_first() {
            let (string, rest) = rest.split_at_checked((*length).into())?;
            strings.push(std::str::from_utf8(string).ok()?);
            rdata = rest;
        }
        let (first, hosts) = strings.split_first()?;
        let is_unsigned = match (first.strip_prefix(PREFIX)?, hosts) {
            ("public", []) => return Some(Self::Public),
            ("leaving", [_, ..]) => false,
            ("leaving-unsigned", [_, ..]) => true,
            _ => return None,
        };
        let to = hosts.iter().map(|host| Name::parse(host, None).ok()).collect::<Option<_>>()?;
        Some(Self::Leaving { to, is_unsigned })
    }

    /// Returns `None` for a private zone, or if a name is too long for a TXT string.
    pub fn rdata(&self) -> Option<Vec<u8>> {
        let (word, hosts) = match self {
            Self::Private => return None,
            Self::Public => ("public", None),
            Self::Leaving { to, is_unsigned: false } => ("leaving", Some(to)),
            Self::Leaving { to, is_unsigned: true } => ("leaving-unsigned", Some(to)),
        };
        let mut rdata = Vec::new();
        for string in [format!("{PREFIX}{word}")].into_iter().chain(hosts.into_iter().flatten().map(Name::to_string)) {
            rdata.push(string.len().try_into().ok()?);
            rdata.extend(string.bytes());
        }
        Some(rdata)
    }
}

/// An RRset of the apex, as the replicas have agreed on it. It may not be published yet.
pub fn apex_rrset(zone: &ZoneReport, rtype: Rtype) -> Option<Rrset> {
    let mnemonic = rtype.to_string();
    let lines = zone.records.iter().filter(|line| line.split(' ').nth(3) == Some(&mnemonic));
    let rrsets = parse_records(&lines.cloned().collect::<Vec<_>>(), &zone.zone, 0).ok()?;
    rrsets.into_iter().find(|(name, _)| *name == zone.zone).map(|(_, rrset)| rrset)
}
