//! The zone options `record-types` and `history-per-day`, which limit what one owner can cost the others.

pub(super) mod allowance;
pub(crate) mod deed_meter;

use std::collections::BTreeMap;
use std::fmt;
use std::num::NonZeroU64;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use super::frozen_text;
use super::rules::WITH_ZONE_SAFEGUARDS;
use super::state::Directory;
use crate::limits::MAX_META_ROW;
use torrens_core::codec;
use torrens_core::rows::{Row, Table};
use torrens_zone::internal::is_validated_or_private;
use torrens_zone::master::ZoneFile;
use torrens_zone::name::Name;
use torrens_zone::records::RecordsError;
use torrens_zone::rrset::{Rrset, Rtype};

/// The common prefix of this module's keys in [`Table::Meta`].
pub const SAFEGUARDS_ROWS: &[u8] = b"safeguards/";
/// Key prefixes. The name follows in wire format.
const ZONE_ROW: &[u8] = b"safeguards/zone/";
const TITLE_ROW: &[u8] = b"safeguards/title/";

/// A zone's safeguards. By default, both are off.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
pub struct Safeguards {
    pub record_types: RecordTypes,
    pub history_per_day: HistoryLimit,
}

impl Safeguards {
    /// The type of the pseudo-record that carries the options into a genesis or an `add-zone` proposal.
    pub const RTYPE: Rtype = Rtype(134);
    /// Starts its RDATA, because the zone file of an earlier genesis may have this type at its apex.
    const TAG: &[u8] = b"torrens: safeguards";

    pub fn is_off(self) -> bool {
        self == Self::default()
    }

    /// Adds the pseudo-record to `file`, unless both options are off.
    pub fn mark(self, file: &mut ZoneFile) {
        if !self.is_off() {
            let rdata = [Self::TAG, &codec::encode(&self)].concat();
            file.records.insert((file.apex.clone(), Self::RTYPE), Rrset::new(Self::RTYPE, 0, vec![rdata]));
        }
    }

    pub fn from_rrset(rrset: &Rrset) -> Option<Self> {
        let ([rdata], Self::RTYPE) = (rrset.rdatas(), rrset.rtype) else { return None };
        codec::decode(rdata.strip_prefix(Self::TAG)?, MAX_META_ROW).ok()
    }

    pub fn of_file(file: &ZoneFile) -> Option<Self> {
        file.records.get(&(file.apex.clone(), Self::RTYPE)).and_then(Self::from_rrset)
    }

    /// Removes the pseudo-record from `file`, if it is valid.
    pub fn unmark(file: &mut ZoneFile) -> Option<Rrset> {
        Self::of_file(file)?;
        file.records.remove(&(file.apex.clone(), Self::RTYPE))
    }

    /// Whether these options refuse something that `other` accepts.
    pub fn is_stricter_than(self, other: Self) -> bool {
        let bytes = |options: Self| options.history_per_day.0.unwrap_or(NonZeroU64::MAX);
        bytes(self) < bytes(other)
            || (self.record_types, other.record_types) == (RecordTypes::Validated, RecordTypes::Any)
    }
}

impl fmt::Display for Safeguards {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "record-types {}, history-per-day {}", self.record_types, self.history_per_day)
    }
}

/// The types of the records that owners may add.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum RecordTypes {
    #[default]
    Any,
    /// Types whose RDATA the replicas validate, and private-use types.
    Validated,
}

impl RecordTypes {
    /// Checks the records that `rrset` adds to `stored`.
    pub(super) fn check(self, name: &Name, rrset: &Rrset, stored: Option<&Rrset>) -> Result<(), RecordsError> {
        if self == Self::Any || is_validated_or_private(rrset.rtype) || is_subset(rrset, stored) {
            return Ok(());
        }
        let why = frozen_text::TYPE_NOT_VALIDATED.into();
        Err(RecordsError::BadData { name: name.clone(), rtype: rrset.rtype, why })
    }
}

impl fmt::Display for RecordTypes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Any => "any",
            Self::Validated => "validated",
        })
    }
}

/// Whether `stored` has every record of `rrset`.
pub(super) fn is_subset(rrset: &Rrset, stored: Option<&Rrset>) -> bool {
    stored
        .map(Rrset::rdatas)
        .is_some_and(|stored| rrset.rdatas().iter().all(|rdata| stored.binary_search(rdata).is_ok()))
}

/// The bytes of history that a title's record changes may add per day, or no limit.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
pub struct HistoryLimit(Option<NonZeroU64>);

#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("expected \"off\", or a positive number of B, KiB, MiB or GiB, such as \"64MiB\"")]
pub struct InvalidHistoryLimit;

const UNITS: [(&str, u64); 4] = [("GiB", 1 << 30), ("MiB", 1 << 20), ("KiB", 1 << 10), ("B", 1)];

impl FromStr for HistoryLimit {
    type Err = InvalidHistoryLimit;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        if text == "off" {
            return Ok(Self(None));
        }
        let bytes = |(unit, size): (&str, u64)| text.strip_suffix(unit)?.trim().parse::<u64>().ok()?.checked_mul(size);
        UNITS.into_iter().find_map(bytes).and_then(NonZeroU64::new).map(Some).map(Self).ok_or(InvalidHistoryLimit)
    }
}

impl fmt::Display for HistoryLimit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Some(bytes) = self.0.map(NonZeroU64::get) else { return f.write_str("off") };
        let (unit, size) = UNITS.into_iter().find(|(_, size)| bytes.is_multiple_of(*size)).unwrap_or(("B", 1));
        write!(f, "{}{unit}", bytes / size)
    }
}

impl Directory {
    /// Unstable: the zone's safeguards.
    #[doc(hidden)]
    pub fn safeguards(&self, zone: &Name) -> Safeguards {
        self.safeguards.get(zone).copied().unwrap_or_default()
    }

    /// A successor can inherit safeguards that its own protocol version lacks.
    pub(super) fn safeguards_under(&self, zone: &Name, rules: u16) -> Safeguards {
        if rules >= WITH_ZONE_SAFEGUARDS { self.safeguards(zone) } else { Safeguards::default() }
    }

    fn history_per_day(&self, zone: &Name, rules: u16) -> Option<u64> {
        self.safeguards_under(zone, rules).history_per_day.0.map(NonZeroU64::get)
    }

    /// Unstable: replaces the zone's safeguards. A zone has a row only while one of them is on.
    #[doc(hidden)]
    pub fn set_safeguards(&mut self, zone: &Name, safeguards: Safeguards) -> Option<Row> {
        let key = [ZONE_ROW, zone.as_wire()].concat();
        if safeguards.is_off() {
            return self.safeguards.remove(zone).map(|_| Row::delete(Table::Meta, key));
        }
        self.safeguards.insert(zone.clone(), safeguards);
        Some(Row::put(Table::Meta, key, codec::encode(&safeguards)))
    }

    /// Unstable: reads the safeguards and allowances from all of [`Table::Meta`]. Returns `None` if a row is damaged.
    #[doc(hidden)]
    pub fn load_safeguards(&mut self, meta: &BTreeMap<Vec<u8>, Vec<u8>>) -> Option<()> {
        for (key, value) in meta.range(SAFEGUARDS_ROWS.to_vec()..) {
            if let Some(title) = key.strip_prefix(TITLE_ROW) {
                self.allowances.insert(Name::from_wire(title).ok()?, codec::decode(value, MAX_META_ROW).ok()?);
            } else if let Some(zone) = key.strip_prefix(ZONE_ROW) {
                self.safeguards.insert(Name::from_wire(zone).ok()?, codec::decode(value, MAX_META_ROW).ok()?);
            } else {
                break;
            }
        }
        Some(())
    }
}
