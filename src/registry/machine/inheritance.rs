//! The state that a new cluster takes over from an earlier one.
//!
//! An [`Inheritance`] holds the rows that describe owners and their rights. It has nothing that depends on the earlier
//! cluster's threshold keys, so zones are signed again. It can be large, and the genesis contains only its digest and
//! size, in a [`Predecessor`]. Every replica keeps the rows in [`FILE`] and starts from them with
//! [`Machine::succeeding`](crate::machine::Machine::succeeding).
//!
//! # Replays
//!
//! Operations, invitations, approvals and proofs of work name their cluster, so the successor refuses those of its
//! predecessor. SIG(0) updates and ACME orders do not. The successor refuses those that could have been made before its
//! genesis was created.

pub(crate) mod handover;
mod keys;
pub(crate) mod succeeding;
mod zones;

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

#[doc(hidden)]
pub use self::keys::{AnyPublic, AnyZoneKey, all_zone_keys};
pub use self::keys::{ZoneKey, zone_keys};
pub use self::zones::founding_zones;
use crate::ca::certificates::Certificate;
use crate::genesis::Genesis;
use crate::limits::MAX_META_ROW;
use crate::zones::key_rings::CDS_POLICY_ROW;
use crate::zones::zone_set::REMOVED_ROW;
use torrens_core::codec;
use torrens_core::crypto::digest::{Digest, hash};
use torrens_core::rows::{Table, TableRows, read_rows, write_row};
use torrens_registry::ca::crl::Serial;
use torrens_registry::directory::delays::DELAYS_ROW;
use torrens_registry::directory::layout::split_key;
use torrens_registry::directory::operator_names::OPERATOR_NAMES_ROW;
use torrens_registry::directory::prefixes::PREFIX_ZONE_ROW;
use torrens_registry::directory::rules::WITH_PROPOSALS;
use torrens_registry::directory::state::ZONES_ROW;
use torrens_registry::directory::terms::TERMS_ROW;
use torrens_registry::governance::HISTORY_PREFIX;
use torrens_registry::internal::SAFEGUARDS_ROWS;
use torrens_registry::internal::access::ACCESS_ROWS;
use torrens_registry::internal::member_names::MEMBER_HOSTS_ROW;
use torrens_registry::internal::post_quantum::INVITATION_KEY_ROW;
use torrens_registry::protocol::head::SignedHead;
use torrens_registry::protocol::progress::DamagedState;
use torrens_registry::signing::keyring::{KeyPolicy, KeyRing, KeySet};
use torrens_zone::name::Name;
use torrens_zone::rrset::{Rrset, Rtype};
use torrens_zone::signed::SignedRrset;

/// The name of the inheritance's file in a replica's directory.
pub const FILE: &str = "inherited.state";

const MAGIC: &[u8] = b"torrens inherited state 1\n";

/// The tables that are inherited whole.
const TABLES: [Table; 7] = [
    Table::Title,
    Table::History,
    Table::Protection,
    Table::HardwareKey,
    Table::Term,
    Table::Policy,
    Table::AccountKey,
];

/// The key prefixes of the inherited rows of [`Table::Meta`].
const META_PREFIXES: [&[u8]; 9] = [
    ACCESS_ROWS,
    CDS_POLICY_ROW,
    OPERATOR_NAMES_ROW,
    PREFIX_ZONE_ROW,
    REMOVED_ROW,
    SAFEGUARDS_ROWS,
    b"quota/",
    b"primary/policy/",
    b"set-up/",
];
const META_ROWS: [&[u8]; 6] = [ZONES_ROW, INVITATION_KEY_ROW, MEMBER_HOSTS_ROW, TERMS_ROW, DELAYS_ROW, b"rewind"];
const KEY_RING_ROW: &[u8] = b"key-ring/";

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Inheritance {
    summary: Summary,
    /// Each in key order.
    tables: BTreeMap<Table, TableRows>,
}

/// Values that are derived from rows which are not inherited themselves.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
struct Summary {
    position: u64,
    /// The latest inception of an accepted SIG(0) update.
    last_inception: u32,
    key_policies: BTreeMap<Name, KeyPolicy>,
    /// The RDATA of each zone's published DNSKEY RRset.
    dnskeys: BTreeMap<Name, Vec<Vec<u8>>>,
}

impl Inheritance {
    /// Selects what is inherited from the rows of a cluster that has executed `position` operations.
    pub fn select(
        position: u64,
        rows: impl IntoIterator<Item = (Table, Vec<u8>, Vec<u8>)>,
    ) -> Result<Self, DamagedState> {
        let mut this = Self { summary: Summary { position, ..Summary::default() }, tables: BTreeMap::new() };
        let mut orders = Vec::new();
        for (table, key, value) in rows {
            if table == Table::Certificate && key.len() == size_of::<Digest>() {
                orders.push((key, value));
            } else if let Some(key) = this.take(table, key, &value).ok_or_else(|| unreadable(table))? {
                this.tables.entry(table).or_default().push((key, value));
            }
        }
        let issued: BTreeSet<Vec<u8>> = this.rows(Table::Certificate).iter().map(|(key, _)| key.clone()).collect();
        for (key, value) in orders {
            // An order's row starts with its certificate's position, as a varint.
            let length = value.iter().position(|byte| *byte < 0x80).map_or(0, |last| last + 1);
            let position: u64 = codec::decode(&value[..length], length).map_err(|_| unreadable(Table::Certificate))?;
            if issued.contains(&position.to_be_bytes()[..]) {
                this.tables.entry(Table::Certificate).or_default().push((key, value));
            }
        }
        for rows in this.tables.values_mut() {
            rows.sort_unstable();
            rows.dedup_by(|a, b| a.0 == b.0);
        }
        Ok(this)
    }

    /// The key under which a row is inherited, if it is. The outer `None` means that the row is damaged.
    fn take(&mut self, table: Table, key: Vec<u8>, value: &[u8]) -> Option<Option<Vec<u8>>> {
        let is_inherited = match table {
            Table::Meta => {
                if let Some(apex) = key.strip_prefix(KEY_RING_ROW) {
                    let (ring, _): (KeyRing, KeySet) = codec::decode(value, usize::MAX).ok()?;
                    self.summary.key_policies.insert(Name::from_wire(apex).ok()?, ring.policy());
                }
                META_ROWS.contains(&&key[..]) || META_PREFIXES.iter().any(|prefix| key.starts_with(prefix))
            }
            Table::Certificate => codec::decode::<Certificate>(value, usize::MAX).ok()?.is_issued(),
            // The successor has one issuer, so the entries of later issuers lose their prefix.
            Table::Revoked => {
                let serial = if let [0, _, _, _, _, rest @ ..] = &key[..] { rest } else { &key };
                return Some((serial.len() == size_of::<Serial>()).then(|| serial.to_vec()));
            }
            Table::Signed => {
                let (apex, rest) = split_key(&key);
                if rest.strip_prefix(apex) == Some(&Rtype::DNSKEY.0.to_be_bytes()) {
                    let SignedRrset { rrset, .. } = codec::decode(value, usize::MAX).ok()?;
                    self.summary.dnskeys.insert(Name::from_wire(apex).ok()?, rrset.rdatas().to_vec());
                }
                false
            }
            Table::Inception => {
                let inception = codec::decode(value, usize::MAX).ok()?;
                self.summary.last_inception = self.summary.last_inception.max(inception);
                false
            }
            // The successor numbers its own proposals from 0.
            Table::History if key.starts_with(HISTORY_PREFIX) => false,
            table => TABLES.contains(&table),
        };
        Some(is_inherited.then_some(key))
    }

    /// The number of operations that earlier clusters executed. The successor counts on from there, because histories
    /// and certificates refer to positions.
    pub fn position(&self) -> u64 {
        self.summary.position
    }

    pub fn rows(&self, table: Table) -> &TableRows {
        static NONE: TableRows = Vec::new();
        self.tables.get(&table).unwrap_or(&NONE)
    }

    pub(crate) fn last_inception(&self) -> u32 {
        self.summary.last_inception
    }

    pub(crate) fn dnskeys(&self) -> &BTreeMap<Name, Vec<Vec<u8>>> {
        &self.summary.dnskeys
    }

    pub(crate) fn key_policy(&self, apex: &Name) -> Option<KeyPolicy> {
        self.summary.key_policies.get(apex).copied()
    }

    pub fn to_bytes(&self) -> Vec<u8> {
        let summary = codec::encode(&self.summary);
        let mut bytes = [MAGIC, &(summary.len() as u32).to_be_bytes(), &summary].concat();
        for (table, rows) in &self.tables {
            rows.iter().for_each(|(key, value)| write_row(&mut bytes, *table, key, value));
        }
        bytes
    }

    /// Accepts only what [`Self::to_bytes`] could have written.
    pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
        let (length, rest) = bytes.strip_prefix(MAGIC)?.split_first_chunk()?;
        let (summary, rows) = rest.split_at_checked(u32::from_be_bytes(*length) as usize)?;
        let rows = read_rows(rows).filter(|rows| rows.is_sorted_by(|a, b| (a.0, a.1) < (b.0, b.1)))?;
        let mut tables = BTreeMap::<Table, TableRows>::new();
        for (table, key, value) in rows {
            tables.entry(table).or_default().push((key.to_vec(), value.to_vec()));
        }
        Some(Self { summary: codec::decode(summary, usize::MAX).ok()?, tables })
    }

    /// Unstable: the domain of [`Self::digest`].
    #[doc(hidden)]
    pub const DOMAIN: &str = "torrens v1 inherited state";

    /// Unstable: the offset of the summary's length in [`Self::to_bytes`]. The summary and the rows follow it.
    #[doc(hidden)]
    pub const SUMMARY_OFFSET: usize = MAGIC.len();

    pub fn digest(&self) -> Digest {
        hash(Self::DOMAIN, &[&self.to_bytes()])
    }
}

fn unreadable(table: Table) -> DamagedState {
    DamagedState(format!("a row of the table {table:?} is unreadable"))
}

/// What a genesis says about the cluster that it succeeds.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Predecessor {
    pub network: Digest,
    /// The signed state root of the rows, or the one from which signed blocks lead to them. The first release had none.
    pub root: Option<SignedHead>,
    /// The digest of the [`Inheritance`].
    pub inheritance: Digest,
    /// The size of the encoded [`Inheritance`]. It bounds a download, whose digest can be checked only at the end.
    pub bytes: u64,
}

impl Predecessor {
    /// The fields of [`Genesis`] are frozen, so one of its zones stores this in an RRset of a meta-type, which no zone
    /// file can contain.
    pub const RTYPE: Rtype = Rtype(141);

    pub fn new(network: Digest, root: Option<SignedHead>, inheritance: &Inheritance) -> Self {
        Self { network, root, inheritance: inheritance.digest(), bytes: inheritance.to_bytes().len() as u64 }
    }

    pub fn to_rrset(&self) -> Rrset {
        Rrset::new(Self::RTYPE, 0, vec![codec::encode(self)])
    }

    pub fn from_rrset(rrset: &Rrset) -> Option<Self> {
        codec::decode(rrset.rdatas().first().filter(|_| rrset.rtype == Self::RTYPE)?, MAX_META_ROW).ok()
    }
}

impl Genesis {
    #[doc(hidden)]
    pub fn predecessor(&self) -> Option<Predecessor> {
        let zone = self.zones.first().filter(|_| self.rules >= WITH_PROPOSALS)?;
        zone.records.iter().find_map(|(_, rrset)| Predecessor::from_rrset(rrset))
    }

    /// The genesis must have a zone, and protocol version 15 or later.
    #[doc(hidden)]
    pub fn set_predecessor(&mut self, predecessor: &Predecessor) {
        let Some(zone) = self.zones.first_mut() else { return };
        zone.records.retain(|(_, rrset)| rrset.rtype != Predecessor::RTYPE);
        zone.records.push((zone.apex.clone(), predecessor.to_rrset()));
    }
}

#[cfg(test)]
mod tests;
