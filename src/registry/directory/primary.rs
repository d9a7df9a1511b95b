//! Zones whose content is transferred from a registry's primary server instead of edited by title owners.
//!
//! Such a zone changes as a whole, through [`Changes`]: the additions and deletions, in canonical order, that turn the
//! directory's content into the primary's. Like operations, changes are validated and then applied.
//! [`Directory::judge_changes`] is total over all ordered bytes, and [`Directory::apply_changes`] cannot fail. Equal
//! contents produce byte-identical changes on every replica.
//!
//! Validation matches that of a zone file at genesis ([`torrens_zone::master`]): names must be in the zone, and RRsets
//! must be able to coexist. One label below the apex may hold more than an owner's title, as `co.uk` does, up to
//! [`MAX_LABEL_BYTES`](crate::limits::MAX_LABEL_BYTES), because it is stored as one row. The primary's RRSIG, NSEC,
//! NSEC3 and ZONEMD records and its apex DNSKEY, CDS and CDNSKEY are dropped, since the cluster generates its own. So
//! are records that the zone file parser skips with a warning, such as DS without NS.
//!
//! As at genesis, each label directly below the apex is stored as a title owned by the registry, with one history row.
//! A title without records is removed. Its owner key is not published, and operations on it are refused.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::genesis::registry_title;
use super::state::{Directory, ZoneRegistry, history_key, title_key};
use super::title::Title;
use crate::limits::MAX_CHANGES;
use torrens_core::codec;
use torrens_core::rows::{Row, Table};
use torrens_core::time::Timestamp;
use torrens_zone::master::ZoneFile;
use torrens_zone::master::transferred::check_allowed;
pub use torrens_zone::master::transferred::{ContentError, TitleTooLarge};
use torrens_zone::name::Name;
use torrens_zone::records::{self, check_labels};
use torrens_zone::rrset::{Rrset, Rtype};

/// Who says what is in a zone.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum ZoneSource {
    /// The owners of its names, by operations.
    #[default]
    Titles,
    /// A registry with a database of its own, by its primary server.
    Primary,
}

/// The way from one content of a zone to another.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
pub struct Changes {
    /// In canonical order of name and type, each once.
    puts: Vec<(Name, Rrset)>,
    deletes: Vec<(Name, Rtype)>,
}

/// Changes that the rules let happen, worked out. Made by [`Directory::judge_changes`] only, for the state it was
/// shown.
pub struct Update {
    zone: Name,
    apex: BTreeMap<Rtype, Rrset>,
    /// Records by title; none left: the title goes.
    titles: BTreeMap<Name, BTreeMap<(Name, Rtype), Rrset>>,
}

impl Changes {
    /// From what `directory` has of the zone to what `file` says.
    pub fn between(directory: &Directory, file: &ZoneFile) -> Self {
        let mut changes = Self::default();
        let mut next = file.records.iter().peekable();
        let put = |((name, _), rrset): (&(Name, Rtype), &Rrset)| (name.clone(), rrset.clone());
        for (key, now) in directory.content(&file.apex) {
            while let Some(new) = next.next_if(|(new, _)| **new < key) {
                changes.puts.push(put(new));
            }
            match next.next_if(|(new, _)| **new == key) {
                Some(new) if new.1 != now => changes.puts.push(put(new)),
                Some(_) => {}
                None => changes.deletes.push(key),
            }
        }
        changes.puts.extend(next.map(put));
        changes
    }

    pub fn is_empty(&self) -> bool {
        self.puts.is_empty() && self.deletes.is_empty()
    }

    pub fn to_bytes(&self) -> Vec<u8> {
        codec::encode(self)
    }

    pub fn from_bytes(bytes: &[u8]) -> Result<Self, ContentError> {
        Ok(codec::decode(bytes, MAX_CHANGES)?)
    }

    /// Puts and deletes in order and apart.
    fn is_canonical(&self) -> bool {
        let puts: BTreeSet<(&Name, Rtype)> = self.puts.iter().map(|(name, rrset)| (name, rrset.rtype)).collect();
        self.puts.is_sorted_by(|(a, x), (b, y)| (a, x.rtype) < (b, y.rtype))
            && self.deletes.is_sorted_by(|a, b| a < b)
            && self.deletes.iter().all(|(name, rtype)| !puts.contains(&(name, *rtype)))
    }
}

impl Update {
    /// SERIAL that the primary gave to this content.
    pub fn serial(&self) -> u32 {
        self.apex.get(&Rtype::SOA).and_then(Rrset::serial).unwrap_or(0)
    }
}

impl ZoneRegistry {
    /// SERIAL of its SOA record: that of the file, or the primary's.
    pub fn serial(&self) -> u32 {
        self.records.get(&Rtype::SOA).and_then(Rrset::serial).unwrap_or(0)
    }
}

impl Directory {
    /// From now on the zone's primary says what is in it. The row that says so. For the genesis.
    pub fn leave_to_primary(&mut self, apex: &Name) -> Option<Row> {
        let registry = self.zones().get(apex)?;
        self.put_zone(ZoneRegistry { source: ZoneSource::Primary, ..registry.clone() });
        Some(self.zones_row())
    }

    /// All that was set in a zone, in canonical order.
    fn content<'a>(&'a self, zone: &Name) -> impl Iterator<Item = ((Name, Rtype), &'a Rrset)> + use<'a> {
        let registry = self.zones().get(zone);
        let at_apex = registry.into_iter().flat_map(|registry| {
            registry.records.iter().map(|(rtype, rrset)| ((registry.apex.clone(), *rtype), rrset))
        });
        let below = self.titles(zone).flat_map(|title| title.records.iter().map(|(key, rrset)| (key.clone(), rrset)));
        at_apex.chain(below)
    }

    /// What `changes` make of a zone, if the rules let them. Nothing may be put at or beneath `reserved`.
    pub fn judge_changes(
        &self,
        zone: &Name,
        changes: &Changes,
        reserved: Option<&Name>,
    ) -> Result<Update, ContentError> {
        let registry = self.zones().get(zone).filter(|registry| registry.source == ZoneSource::Primary);
        let registry = registry.ok_or_else(|| ContentError::NoPrimary(zone.clone()))?;
        if !changes.is_canonical() {
            return Err(ContentError::NotCanonical);
        }
        let mut update = Update { zone: zone.clone(), apex: registry.records.clone(), titles: BTreeMap::new() };
        for (name, rtype) in &changes.deletes {
            let deleted = name.is_within(zone).then(|| self.set(&mut update, name, *rtype, None)).flatten();
            deleted.ok_or(ContentError::NotCanonical)?;
        }
        for (name, rrset) in &changes.puts {
            check_allowed(name, rrset.rtype, zone)?;
            if reserved.is_some_and(|reserved| name.is_within(reserved)) {
                return Err(ContentError::Reserved(name.clone()));
            }
            records::check_rrset(name, rrset)?;
            self.set(&mut update, name, rrset.rtype, Some(rrset.clone()));
        }
        for rtype in [Rtype::SOA, Rtype::NS] {
            update.apex.get(&rtype).ok_or(ContentError::Missing(rtype))?;
        }
        let at_apex = update.apex.iter().map(|(rtype, rrset)| ((zone.clone(), *rtype), rrset.clone()));
        records::check_together(&at_apex.collect())?;
        for beneath in update.titles.values() {
            check_labels(beneath, zone)?;
            records::check_relations(beneath)?;
        }
        Ok(update)
    }

    /// Puts or deletes an RRset of a name within the zone; what was there before.
    fn set(&self, update: &mut Update, name: &Name, rtype: Rtype, rrset: Option<Rrset>) -> Option<Rrset> {
        let Some(title) = name.suffix(update.zone.label_count() + 1) else {
            return match rrset {
                Some(rrset) => update.apex.insert(rtype, rrset),
                None => update.apex.remove(&rtype),
            };
        };
        let now = |title: &Name| self.title(title).map(|title| title.records.to_map()).unwrap_or_default();
        let records = update.titles.entry(title).or_insert_with_key(now);
        match rrset {
            Some(rrset) => records.insert((name.clone(), rtype), rrset),
            None => records.remove(&(name.clone(), rtype)),
        }
    }

    /// Carries out an update that was judged on this very state. Names at which the zone is published otherwise now,
    /// and the rows.
    pub fn apply_changes(&mut self, update: Update, now: Timestamp, position: u64) -> (BTreeSet<Name>, Vec<Row>) {
        let Update { zone, apex, titles } = update;
        let (mut dirty, mut rows) = (BTreeSet::new(), Vec::new());
        let registry = self.zones()[&zone].clone();
        if registry.records != apex {
            dirty.insert(zone.clone());
            self.put_zone(ZoneRegistry { records: apex, ..registry.clone() });
            rows.push(self.zones_row());
        }
        for (name, records) in titles {
            let since = self.title(&name).map_or(now, |title| title.since);
            let is_empty = records.is_empty();
            let (title, entry) = registry_title(&registry, &name, records.into(), since, position);
            dirty.extend(self.dirty(&title).into_keys());
            if is_empty {
                self.remove(&name);
                rows.push(Row::delete(Table::Title, title_key(&name)));
                rows.push(Row::delete(Table::History, history_key(&name, 0)));
            } else {
                rows.extend(title.rows(&entry));
                self.put(title);
            }
        }
        (dirty, rows)
    }
}

impl Title {
    /// Whether its owner's key stands at its name.
    pub(super) fn shows_owner(&self, directory: &Directory) -> bool {
        self.is_held()
            && !self.name.is_wildcard()
            && directory.zones().get(&self.zone).is_none_or(|zone| zone.source == ZoneSource::Titles)
    }
}
