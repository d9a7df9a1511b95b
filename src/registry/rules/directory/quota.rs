//! Quotas: how many RRsets and certificates a title may have.
//!
//! A zone's quota is part of its policy. If the operators set none, it depends on who may register. The zone's registry
//! can raise the quota of one title ([`change`]). Lowering a quota deletes nothing: it only stops growth.

pub mod change;
#[cfg(test)]
mod tests;

use std::fmt;

use imbl::OrdMap;
use serde::{Deserialize, Serialize};

use super::refusal::Refusal;
use super::rules::WITH_QUOTAS;
use super::state::Directory;
use super::terms::OpenTo;
use crate::limits::{
    MANAGED_ZONE_CERTIFICATES, MANAGED_ZONE_RRSETS, MAX_META_ROW, MAX_QUOTA, MAX_RRSETS_PER_TITLE, MAX_TITLE_BYTES,
    OPEN_ZONE_CERTIFICATES, OPEN_ZONE_RRSETS, QUOTA_BYTES_PER_RRSET,
};
use torrens_core::codec;
use torrens_core::rows::{Row, Table};
use torrens_core::time::Timestamp;
use torrens_zone::name::Name;
use torrens_zone::records::RecordsError;
use torrens_zone::rrset::{Rrset, Rtype};

/// Key prefixes of the rows in [`Table::Meta`]. The name follows in wire format.
const ZONE_ROW: &[u8] = b"quota/zone/";
const TITLE_ROW: &[u8] = b"quota/title/";

/// Upper bounds on the size of one title.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Quota {
    pub rrsets: u32,
    /// Distinct sets of names that have a valid certificate. A renewal does not count again.
    pub certificates: u32,
}

const _: () = assert!(Quota::MINIMUM.bytes() == MAX_TITLE_BYTES);

impl Quota {
    /// The fixed limits before [`WITH_QUOTAS`]. No quota is lower.
    pub const MINIMUM: Self = Self { rrsets: MAX_RRSETS_PER_TITLE as u32, certificates: 64 };
    /// The default where anyone may register.
    pub const OPEN: Self = Self { rrsets: OPEN_ZONE_RRSETS, certificates: OPEN_ZONE_CERTIFICATES };
    /// The default where the registry decides who registers.
    pub const MANAGED: Self = Self { rrsets: MANAGED_ZONE_RRSETS, certificates: MANAGED_ZONE_CERTIFICATES };

    /// The type of the pseudo-record at a zone's apex that carries its initial quota from the policy file into the genesis,
    /// whose released structs cannot gain a field. Type 0 is reserved (RFC 6895 §3.1), so no zone file has it, and it is
    /// never published.
    #[doc(hidden)]
    pub const RTYPE: Rtype = Rtype(0);

    #[doc(hidden)]
    pub fn to_rrset(self) -> Rrset {
        Rrset::new(Self::RTYPE, 0, vec![codec::encode(&self)])
    }

    #[doc(hidden)]
    pub fn from_rrset(rrset: &Rrset) -> Option<Self> {
        let rdata = rrset.rdatas().first().filter(|_| rrset.rtype == Self::RTYPE)?;
        codec::decode::<Self>(rdata, MAX_META_ROW).ok().filter(|quota| quota.check().is_ok())
    }

    pub fn new(rrsets: u32, certificates: u32) -> Result<Self, OutOfRange> {
        let quota = Self { rrsets, certificates };
        quota.check().map(|()| quota)
    }

    /// The quota of a zone whose operators set none.
    pub fn default_for(open_to: OpenTo) -> Self {
        match open_to {
            OpenTo::Anyone => Self::OPEN,
            OpenTo::Invited | OpenTo::Registry => Self::MANAGED,
        }
    }

    /// The limit on the total size of the title's records, as [`torrens_zone::records::bytes_of`] counts it.
    pub const fn bytes(&self) -> usize {
        self.rrsets as usize * QUOTA_BYTES_PER_RRSET
    }

    /// Checks a value that was deserialized.
    pub fn check(&self) -> Result<(), OutOfRange> {
        let Self { rrsets, certificates } = Self::MINIMUM;
        for (what, value, minimum) in
            [("RRsets", self.rrsets, rrsets), ("certificates", self.certificates, certificates)]
        {
            if !(minimum..=MAX_QUOTA).contains(&value) {
                return Err(OutOfRange { what, value, minimum });
            }
        }
        Ok(())
    }

    /// Whether either bound is lower than in `other`.
    pub fn is_lower_than(self, other: Self) -> bool {
        self.at_least(other) != self
    }

    /// The higher of each bound.
    fn at_least(self, other: Self) -> Self {
        Self { rrsets: self.rrsets.max(other.rrsets), certificates: self.certificates.max(other.certificates) }
    }
}

impl fmt::Display for Quota {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} RRsets, {} certificates", self.rrsets, self.certificates)
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("a quota of {value} {what} is out of range: use {minimum} to {MAX_QUOTA}")]
pub struct OutOfRange {
    what: &'static str,
    value: u32,
    minimum: u32,
}

/// What the operators set for a zone.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
struct ZoneQuota {
    current: Option<Quota>,
    /// The latest change, and the consensus time from which it applies.
    next: Option<(Timestamp, Quota)>,
    changes: u64,
}

impl ZoneQuota {
    fn at(&self, now: Timestamp) -> Option<Quota> {
        self.next.filter(|(from, _)| *from <= now).map(|(_, quota)| quota).or(self.current)
    }
}

/// What the registry granted to a title.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
struct TitleQuota {
    quota: Quota,
    /// The title's registration time. A later registration of the same name does not inherit the grant.
    since: Timestamp,
    changes: u64,
}

/// All quotas that differ from the defaults. Cheap to clone.
#[derive(Clone, PartialEq, Default, Debug)]
pub(super) struct Quotas {
    zones: OrdMap<Name, ZoneQuota>,
    titles: OrdMap<Name, TitleQuota>,
}

impl Quotas {
    fn put_zone(&mut self, zone: &Name, quota: ZoneQuota) -> Row {
        self.zones.insert(zone.clone(), quota);
        Row::put(Table::Meta, [ZONE_ROW, zone.as_wire()].concat(), codec::encode(&quota))
    }

    fn put_title(&mut self, title: &Name, quota: TitleQuota) -> Row {
        self.titles.insert(title.clone(), quota);
        Row::put(Table::Meta, [TITLE_ROW, title.as_wire()].concat(), codec::encode(&quota))
    }
}

impl Directory {
    /// The quota of `title` at consensus time `now`, under protocol version `rules`.
    pub fn quota(&self, title: &Name, now: Timestamp, rules: u16) -> Quota {
        // The apex of a zone that comes from a primary can have certificates too.
        let zone = self.zone_of_title(title).or_else(|| self.zones().get(title));
        let Some(zone) = zone.filter(|_| rules >= WITH_QUOTAS) else { return Quota::MINIMUM };
        self.zone_quota(&zone.apex, now).at_least(self.granted_quota(title).unwrap_or(Quota::MINIMUM))
    }

    /// The quota that the registry granted to the current registration of `title`.
    pub fn granted_quota(&self, title: &Name) -> Option<Quota> {
        let granted = self.quotas.titles.get(title)?;
        (self.title(title)?.since == granted.since).then_some(granted.quota)
    }

    /// How much of [`Quota::bytes`] the title uses.
    pub fn record_bytes(&self, title: &Name) -> usize {
        self.title(title).map_or(0, |title| title.records.size().bytes) + self.access.endorsements.bytes(title)
    }

    /// The quota of titles in `zone` that have no higher one of their own, from [`WITH_QUOTAS`] on.
    pub fn zone_quota(&self, zone: &Name, now: Timestamp) -> Quota {
        let set = self.quotas.zones.get(zone).and_then(|quota| quota.at(now));
        set.unwrap_or_else(|| Quota::default_for(self.terms().of(zone, now).open_to))
    }

    /// The message for a refused request on `title`. If the request exceeded a quota, it gives the quota's value and says
    /// who can raise it; a stored [`Refusal`] has no field for these.
    pub fn explain(&self, refusal: &Refusal, title: &Name, now: Timestamp, rules: u16) -> String {
        let quota = self.quota(title, now, rules);
        let (value, option) = match refusal {
            Refusal::Records(RecordsError::TooManyRrsets { .. }) => (format!("{} RRsets", quota.rrsets), "rrsets"),
            Refusal::Records(RecordsError::TooManyBytes { .. }) => (
                format!("{} bytes ({QUOTA_BYTES_PER_RRSET} for each of {} RRsets)", quota.bytes(), quota.rrsets),
                "rrsets",
            ),
            Refusal::TooManyCertificates { .. } => {
                (format!("{} sets of names with a certificate", quota.certificates), "certificates")
            }
            _ => return refusal.to_string(),
        };
        let remedy = if rules >= WITH_QUOTAS {
            format!("The zone's registry can raise it with `torrens registry quota {title} --{option} N`")
        } else {
            format!("The operators can raise it by activating protocol version {WITH_QUOTAS}")
        };
        format!("{refusal}. The quota of {title} is {value}. {remedy}")
    }

    /// Sets the quota that the genesis specifies for a zone.
    pub fn begin_quota(&mut self, zone: &Name, quota: Quota) -> Row {
        let changes = self.quotas.zones.get(zone).map_or(0, |removed| removed.changes);
        self.quotas.put_zone(zone, ZoneQuota { current: Some(quota), next: None, changes })
    }

    /// Drops the quota of a removed zone, but keeps the number of its next change.
    pub(super) fn forget_quota(&mut self, zone: &Name) -> Option<Row> {
        let changes = self.quotas.zones.get(zone)?.changes;
        Some(self.quotas.put_zone(zone, ZoneQuota { changes, ..ZoneQuota::default() }))
    }

    /// Loads the quotas from the rows of [`Table::Meta`]. Returns `None` if one of their rows is damaged.
    pub fn load_quotas<'a>(&mut self, meta: impl IntoIterator<Item = (&'a Vec<u8>, &'a Vec<u8>)>) -> Option<()> {
        for (key, value) in meta {
            if let Some(zone) = key.strip_prefix(ZONE_ROW) {
                self.quotas.zones.insert(Name::from_wire(zone).ok()?, codec::decode(value, usize::MAX).ok()?);
            } else if let Some(title) = key.strip_prefix(TITLE_ROW) {
                self.quotas.titles.insert(Name::from_wire(title).ok()?, codec::decode(value, usize::MAX).ok()?);
            }
        }
        Some(())
    }
}
