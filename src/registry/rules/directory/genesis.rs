//! The first directory: what the zones' files hold, owned by the registry, or by the key that stands at the title's
//! name as a KEY record ([`owner_key`](super::publish::owner_key)). Zones of an earlier network come with such keys.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::policy::Policy;
use super::post_quantum::is_owner_key;
use super::prefixes::aliases;
use super::primary::ZoneSource;
use super::rrsets::{Entry, Rrsets};
use super::rules::{WITH_EXACT_IMPORTS, WITH_LARGE_TITLES};
use super::safeguards::Safeguards;
use super::state::{Directory, ZoneRegistry};
use super::title::{Event, HistoryEntry, NOBODY, Title};
use torrens_core::codec;
use torrens_core::crypto::digest::{Digest, hash};
use torrens_core::crypto::ed25519::PublicKey;
use torrens_core::rows::Row;
use torrens_core::time::Timestamp;
use torrens_zone::internal::Import;
use torrens_zone::master::ZoneFile;
use torrens_zone::name::Name;
use torrens_zone::prefix::{Partition, Titles};
use torrens_zone::rrset::{Rrset, Rtype};

const GENESIS_DOMAIN: &str = "torrens v1 genesis title";
const EDITED_DOMAIN: &str = "torrens v1 edited label";

#[derive(Debug, thiserror::Error, PartialEq, Eq)]
pub enum GenesisError {
    #[error("two files contain zone {0}: specify only one")]
    ZoneTwice(Name),
    #[error("the registry key {0} is not a valid signing key")]
    BadRegistryKey(PublicKey),
    #[error("{0} has a KEY record that is not a valid owner key: remove the record to assign the name to the registry")]
    BadOwnerKey(Name),
    #[error("no zones: specify at least one zone file")]
    NoZones,
}

impl Directory {
    /// The directory that the zones' files make, and its rows. Every label right below an apex that has names in the
    /// file becomes a title of the registry; what stands at the apex belongs to the zone.
    pub fn genesis(
        files: Vec<ZoneFile>,
        registry: PublicKey,
        time: Timestamp,
    ) -> Result<(Self, Vec<Row>), GenesisError> {
        Self::genesis_under(files, registry, time, WITH_LARGE_TITLES - 1)
    }

    /// Like [`Self::genesis`], with the storage layout of protocol version `rules`.
    #[doc(hidden)]
    pub fn genesis_under(
        files: Vec<ZoneFile>,
        registry: PublicKey,
        time: Timestamp,
        rules: u16,
    ) -> Result<(Self, Vec<Row>), GenesisError> {
        if !is_owner_key(&registry, rules) {
            return Err(GenesisError::BadRegistryKey(registry));
        }
        if files.is_empty() {
            return Err(GenesisError::NoZones);
        }
        let mut zones = BTreeMap::new();
        let (mut titles, mut options) = (BTreeMap::new(), Vec::new());
        let apexes: Vec<Name> = files.iter().map(|file| file.apex.clone()).collect();
        for file in files {
            options.push((file.apex.clone(), Titles::of_file(&file)));
            let zone = split(file, &apexes, registry, time, rules, &mut titles)?;
            if let Some(zone) = zones.insert(zone.apex.clone(), zone) {
                return Err(GenesisError::ZoneTwice(zone.apex));
            }
        }
        let mut directory = Self::new(zones);
        let mut rows = vec![directory.zones_row()];
        rows.extend(options.iter().filter_map(|(zone, titles)| directory.switch_titles(zone, *titles)));
        directory.import(with_owners(titles)?, 0, rules, &mut rows);
        Ok((directory, rows))
    }

    /// Adds a zone to a running cluster, as the genesis would. It must have passed [`Self::check_new_zone`]. An error changes
    /// nothing.
    #[doc(hidden)]
    pub fn add_zone(
        &mut self,
        mut file: ZoneFile,
        (registry, policy): (PublicKey, Policy),
        (now, position): (Timestamp, u64),
        rules: u16,
    ) -> Result<Vec<Row>, GenesisError> {
        let safeguards = Safeguards::unmark(&mut file).as_ref().and_then(Safeguards::from_rrset);
        let (apex, option, mut titles) = (file.apex.clone(), Titles::of_file(&file), BTreeMap::new());
        let zone = split(file, &Vec::from_iter(self.zones().keys().cloned()), registry, now, rules, &mut titles)?;
        let titles = with_owners(titles)?;
        self.put_zone(ZoneRegistry { source: policy.source, ..zone });
        let mut rows = vec![self.zones_row()];
        rows.extend(self.reset_policy(&apex, policy));
        rows.extend(self.switch_titles(&apex, option));
        rows.extend(self.set_safeguards(&apex, safeguards.unwrap_or_default()));
        self.import(titles, position, rules, &mut rows);
        rows.extend(self.begin_terms_of(|zone| *zone == apex, now));
        Ok(rows)
    }

    fn import(&mut self, titles: Imported, position: u64, rules: u16, rows: &mut Vec<Row>) {
        let mut imported = Vec::with_capacity(titles.len());
        for (mut title, mut records, _) in titles.into_values() {
            if let Some(prefix) = self.prefix_of(&title).filter(|prefix| prefix.needs_aliases()) {
                let missing = aliases::missing(&records.clone().into(), prefix, rules);
                records.extend(missing.into_iter().filter_map(|(key, alias)| Some((key, alias?))));
            }
            title.records = Rrsets::from(records).fitted(rules);
            title.places = title.places_needed();
            // A zone that was removed may have left a history.
            if let Some(released) = self.released(&title.name).filter(|released| released.sequence > 0) {
                (title.sequence, title.head) = (released.sequence.saturating_add(1), released.head);
            }
            title.head = genesis_head(&title);
            let title = Arc::new(title);
            self.put(Arc::clone(&title));
            imported.push(title);
        }
        // Rows that were allocated between the titles would leave the heap fragmented.
        for title in imported {
            rows.extend(title.rows(&HistoryEntry { sequence: title.sequence, position, ..genesis_entry(&title) }));
            rows.extend(title.name_rows(None, &[]));
            rows.extend(title.protection_row(None).into_iter().chain(title.hardware_row(None)));
        }
    }
}

/// Titles from zone files, each with the records that it is to get and its zone's option.
type Imported = BTreeMap<Name, (Title, BTreeMap<(Name, Rtype), Rrset>, Titles)>;

/// Returns the zone with its apex records, and adds the other records to `titles`.
fn split(
    mut file: ZoneFile,
    other_zones: &[Name],
    registry: PublicKey,
    time: Timestamp,
    rules: u16,
    titles: &mut Imported,
) -> Result<ZoneRegistry, GenesisError> {
    let option = Titles::of_file(&file);
    Titles::Names.mark(&mut file);
    // The checks of a plan or a proposal have named the cause, for which the released error has no variant.
    let around = |it: Partition| other_zones.iter().try_for_each(|inner| it.check_around(inner)).map(|()| it);
    let partition = (option == Titles::Prefixes).then(|| partition(&file, rules).and_then(around)).transpose();
    let partition = partition.map_err(|_| GenesisError::BadOwnerKey(file.apex.clone()))?;
    let (ZoneFile { apex, records }, mut at_apex) = (file, BTreeMap::new());
    for ((name, rtype), rrset) in records {
        match partition.as_ref().map_or_else(|| name.suffix(apex.label_count() + 1), |it| it.title_of(&name)) {
            Some(title) => {
                let empty = |title: &Name| (empty(&apex, title, registry, time), BTreeMap::new(), option);
                let (_, records, _) = titles.entry(title).or_insert_with_key(empty);
                records.insert((name, rtype), rrset);
            }
            None => {
                at_apex.insert(rtype, rrset);
            }
        }
    }
    Ok(ZoneRegistry { apex, registry, records: at_apex, source: ZoneSource::Titles })
}

/// A zone that was approved just before [`WITH_EXACT_IMPORTS`] was activated is imported even if that version refuses it.
fn partition(file: &ZoneFile, rules: u16) -> Result<Partition, String> {
    let import = if rules >= WITH_EXACT_IMPORTS { Import::of(file).ok() } else { None };
    import.map_or_else(|| Partition::of(file), |import| Ok(import.partition))
}

/// Whether the KEY RRset at a title's name in a zone file describes valid owners.
pub(crate) fn are_owner_keys(zone: &Name, title: &Name, keys: &Rrset, titles: Titles) -> bool {
    empty(zone, title, NOBODY, Timestamp(0)).import_keys(keys, titles).is_some()
}

/// Gives each title that has KEY records to those keys, and drops the records.
fn with_owners(mut titles: Imported) -> Result<Imported, GenesisError> {
    for (title, records, option) in titles.values_mut() {
        if let Some(key) = records.remove(&(title.name.clone(), Rtype::KEY)) {
            title.import_keys(&key, *option).ok_or_else(|| GenesisError::BadOwnerKey(title.name.clone()))?;
        }
    }
    Ok(titles)
}

/// The title of a label behind a primary after its names `edited` changed, and its only history entry.
pub(super) fn registry_title(
    zone: &ZoneRegistry,
    (name, before): (&Name, Option<&Title>),
    (records, edited): (Rrsets, &[Name]),
    (now, position): (Timestamp, u64),
) -> (Title, HistoryEntry) {
    let since = before.map_or(now, |title| title.since);
    let mut title =
        Title { places: Title::places_for(&records), records, ..empty(&zone.apex, name, zone.registry, since) };
    title.head = match before.filter(|before| before.records.is_split() && title.records.is_split()) {
        // Hashing all records would take time in proportion to the label.
        Some(before) => {
            let edits: Vec<(&Name, &[Entry])> = edited.iter().map(|name| (name, title.records.at(name))).collect();
            hash(EDITED_DOMAIN, &[&before.head.0, &codec::encode(&edits)])
        }
        None => genesis_head(&title),
    };
    let entry = HistoryEntry { position, ..genesis_entry(&title) };
    (title, entry)
}

fn empty(apex: &Name, name: &Name, owner: PublicKey, since: Timestamp) -> Title {
    Title {
        zone: apex.clone(),
        name: name.clone(),
        owner,
        sequence: 0,
        head: Digest::ZERO,
        since,
        offered_to: None,
        places: 1,
        records: Rrsets::default(),
        protected: None,
        hardware: None,
        expiry: None,
    }
}

/// What the first operation on a genesis title names as the previous one: digest of the title with no head yet.
fn genesis_head(title: &Title) -> Digest {
    hash(GENESIS_DOMAIN, &[&codec::encode(title)])
}

fn genesis_entry(title: &Title) -> HistoryEntry {
    HistoryEntry {
        sequence: 0,
        position: 0,
        time: title.since,
        digest: title.head,
        signer: title.owner,
        event: Event::Genesis { owner: title.owner },
    }
}
