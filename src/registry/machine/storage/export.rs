//! Exports the zones in a replica's database as master files, from which a new cluster can start with the same owners.
//!
//! KEY records at each title's name describe its owners, protection and hardware keys ([`Title::export_keys`]), and a
//! new cluster's genesis restores them. The registry's unprotected titles have none; those without records get a TXT
//! record, so that they stay registered. Histories, certificates and pending changes are lost, and each title starts a
//! new term. A successor cluster ([`super::signed_state`]) keeps all of those.
//!
//! This reads every database layout, including layouts 1 to 3, which no current replica runs on. Those lack a zone's
//! source and a title's units of growth quota.

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use serde::{Deserialize, Serialize};

use crate::limits::{MAX_GENESIS, MAX_TITLE_ROW};
use crate::zones::signed_key;
use torrens_core::codec;
use torrens_core::crypto::digest::Digest;
use torrens_core::crypto::ed25519::PublicKey;
use torrens_core::rows::Table;
use torrens_core::time::Timestamp;
use torrens_registry::directory::layout::{read_suffixed, read_title, split_key};
use torrens_registry::directory::operator_names::{OPERATOR_NAMES_ROW, OperatorNames};
use torrens_registry::directory::prefixes::PREFIX_ZONE_ROW;
use torrens_registry::directory::publish::KEY_TTL;
use torrens_registry::directory::rrsets::Rrsets;
use torrens_registry::directory::state::{ZONES_ROW, ZoneRegistry, can_be_title};
use torrens_registry::directory::title::Title;
use torrens_store::{Read, StoreError};
use torrens_zone::internal::{Import, declaration_name};
use torrens_zone::master::ZoneFile;
use torrens_zone::name::Name;
use torrens_zone::prefix::{HELD_BY_REGISTRY, Prefix, Titles};
use torrens_zone::rrset::{Rrset, Rtype};
use torrens_zone::signed::SignedRrset;

#[derive(Debug, thiserror::Error)]
pub enum ExportError {
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error("the database has no zones yet: the replica has never run")]
    Empty,
    #[error("cannot read {0}: the database is damaged, use another replica's")]
    Unreadable(String),
}

/// A zone, how many of its titles have KEY records, and those whose records include a protection or hardware keys.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Exported {
    pub file: ZoneFile,
    pub owned: usize,
    pub protected: Vec<Name>,
}

/// All zones of a database, by name.
pub fn export<R: Read>(store: &R) -> Result<Vec<Exported>, ExportError> {
    let registries = store.get(Table::Meta, ZONES_ROW)?.ok_or(ExportError::Empty)?;
    let registries = registries_in(&registries).ok_or_else(|| ExportError::Unreadable("the list of zones".into()))?;
    let mut zones = BTreeMap::new();
    for (apex, RegistryParts { registry, records }) in registries {
        let mut records: BTreeMap<_, _> =
            records.into_iter().map(|(rtype, rrset)| ((apex.clone(), rtype), rrset)).collect();
        if let Some(row) = store.get(Table::Meta, &[OPERATOR_NAMES_ROW, apex.as_wire()].concat())? {
            let unreadable = || ExportError::Unreadable(format!("the operators' records of {apex}"));
            records.extend(OperatorNames::from_row(&row).ok_or_else(unreadable)?.records);
        }
        if let Some(soa) = next_soa(store, &apex)? {
            records.insert((apex.clone(), Rtype::SOA), soa);
        }
        zones.insert(
            apex.clone(),
            (registry, Exported { file: ZoneFile { apex, records }, owned: 0, protected: Vec::new() }),
        );
    }
    let protections: BTreeMap<_, _> = store.scan(Table::Protection, &[])?.into_iter().collect();
    let hardware: BTreeMap<_, _> = store.scan(Table::HardwareKey, &[])?.into_iter().collect();
    // The registry's titles that need a marker, with their zones.
    let (prefix_zones, mut marked) = (prefix_zones(store)?, Vec::new());
    let mut registry_prefixes = BTreeMap::<Name, Vec<Prefix>>::new();
    let mut unreadable = None;
    // The latest title whose records follow in rows of their own.
    let mut split: Option<Title> = None;
    store.for_each_row(Table::Title, &[], &mut |key, value| {
        if let (title_key, suffix @ [_, ..]) = split_key(key) {
            // Other rows are left over from a released title.
            let Some(title) = split.as_ref().filter(|title| title.name.as_wire() == title_key) else {
                return ControlFlow::Continue(());
            };
            let read = read_suffixed(&title.name, suffix, value).ok().zip(zones.get_mut(&title.zone));
            let Some((entries, (_, zone))) = read else {
                unreadable = Some(format!("the records of {}", title.name));
                return ControlFlow::Break(());
            };
            zone.file.records.extend(entries.iter().flat_map(|entries| entries.iter().cloned()));
            return ControlFlow::Continue(());
        }
        let title = title_in(value);
        let is_of_removed_zone =
            |title: &Title| !zones.contains_key(&title.zone) && can_be_title(&title.zone, &title.name);
        if title.as_ref().is_some_and(is_of_removed_zone) {
            return ControlFlow::Continue(());
        }
        let read = title.and_then(|title| Some((zones.get_mut(&title.zone)?, title)));
        let Some(((registry, zone), mut title)) = read else {
            unreadable = Some(format!("the title {}", data_encoding::HEXLOWER.encode(key)));
            return ControlFlow::Break(());
        };
        if !title.is_held() {
            return ControlFlow::Continue(());
        }
        split = title.records.is_split().then(|| title.clone());
        let name = title.name.clone();
        let protection = protections.get(key).map_or(Ok(()), |row| title.load_protection(row));
        if protection.and_then(|()| hardware.get(key).map_or(Ok(()), |row| title.load_hardware(row))).is_err() {
            unreadable = Some(format!("the keys of {name}"));
            return ControlFlow::Break(());
        }
        let is_protected = title.protected.is_some() || title.hardware.is_some();
        // An owner can craft records so that a row of an early layout also decodes in the current one, with other
        // records.
        let titles = if prefix_zones.contains(&title.zone) { Titles::Prefixes } else { Titles::Names };
        let is_own = |((at, rtype), _): &((Name, Rtype), Rrset)| titles.covers(&name, at) && *rtype != Rtype::KEY;
        zone.file.records.extend(title.records.to_map().into_iter().filter(is_own));
        if is_protected || title.owner != *registry {
            zone.file.records.insert((name.clone(), Rtype::KEY), title.export_keys());
            zone.protected.extend(is_protected.then_some(name));
            zone.owned += 1;
            return ControlFlow::Continue(());
        }
        // Without a record, anyone could register the name in the new cluster. That does not apply to a wildcard.
        // A prefix also needs it to stay one title.
        let prefix = Prefix::of_title(&name).filter(|_| titles == Titles::Prefixes);
        if let Some(prefix) = prefix {
            registry_prefixes.entry(title.zone.clone()).or_default().push(prefix);
        }
        let is_prefix = prefix.is_some_and(|prefix| !prefix.is_address());
        if title.records.is_empty() && !name.is_wildcard() || is_prefix {
            marked.push((title.zone, name));
        }
        ControlFlow::Continue(())
    })?;
    for (zone, title) in marked {
        zones.entry(zone).and_modify(|(_, zone)| mark_held(&mut zone.file, title));
    }
    for (zone, prefixes) in registry_prefixes {
        zones.entry(zone).and_modify(|(_, zone)| declare_if_unclear(&mut zone.file, &prefixes));
    }
    match unreadable {
        Some(what) => Err(ExportError::Unreadable(what)),
        None => Ok(zones.into_values().map(|(_, zone)| zone).collect()),
    }
}

/// The zones whose titles are prefixes. Their files must be imported with that option.
#[doc(hidden)]
pub fn prefix_zones<R: Read>(store: &R) -> Result<Vec<Name>, ExportError> {
    let rows = store.scan(Table::Meta, PREFIX_ZONE_ROW)?;
    Ok(rows.iter().filter_map(|(key, _)| Name::from_wire(key.get(PREFIX_ZONE_ROW.len()..)?).ok()).collect())
}

/// Adds the TXT record that keeps a title with the registry, unless a delegation or an alias is in its place.
fn mark_held(file: &mut ZoneFile, title: Name) {
    if [Rtype::NS, Rtype::CNAME].iter().all(|rtype| !file.records.contains_key(&(title.clone(), *rtype))) {
        let (key, text) = ((title, Rtype::TXT), [&[HELD_BY_REGISTRY.len() as u8], HELD_BY_REGISTRY].concat());
        let others = file.records.get(&key).map_or(&[][..], Rrset::rdatas);
        let held = Rrset::new(Rtype::TXT, KEY_TTL, others.iter().cloned().chain([text]).collect());
        file.records.insert(key, held);
    }
}

/// Declares all of the registry's `prefixes`, if an import would not derive the same titles from their records.
fn declare_if_unclear(file: &mut ZoneFile, prefixes: &[Prefix]) {
    let has_all = |import: Import| prefixes.iter().all(|it| import.partition.prefixes().binary_search(it).is_ok());
    if !Import::of(file).is_ok_and(has_all) {
        let names: Vec<Name> = prefixes.iter().filter_map(|prefix| declaration_name(file, *prefix)).collect();
        names.into_iter().for_each(|name| mark_held(file, name));
    }
}

/// The published SOA record with the next serial, so that secondaries transfer the new zone. `None` if the zone was
/// never published.
fn next_soa<R: Read>(store: &R, apex: &Name) -> Result<Option<Rrset>, StoreError> {
    let row = store.get(Table::Signed, &signed_key(apex, apex, Rtype::SOA))?;
    let published: Option<SignedRrset> = row.and_then(|row| codec::decode(&row, MAX_GENESIS).ok());
    Ok(published
        .map(|SignedRrset { rrset, .. }| rrset.with_serial(rrset.serial().map_or(1, |serial| serial.wrapping_add(1)))))
}

struct RegistryParts {
    registry: PublicKey,
    records: BTreeMap<Rtype, Rrset>,
}

/// [`ZoneRegistry`] in layouts 1 to 3.
#[derive(Serialize, Deserialize)]
struct EarlyRegistry {
    apex: Name,
    registry: PublicKey,
    records: BTreeMap<Rtype, Rrset>,
}

/// [`Title`] in layouts 1 to 3.
#[derive(Serialize, Deserialize)]
struct EarlyTitle {
    zone: Name,
    name: Name,
    owner: PublicKey,
    sequence: u64,
    head: Digest,
    since: Timestamp,
    offered_to: Option<PublicKey>,
    records: Rrsets,
}

fn registries_in(row: &[u8]) -> Option<BTreeMap<Name, RegistryParts>> {
    let present = codec::decode::<BTreeMap<Name, ZoneRegistry>>(row, usize::MAX).map(|registries| {
        let parts = |ZoneRegistry { registry, records, .. }| RegistryParts { registry, records };
        registries.into_iter().map(|(apex, registry)| (apex, parts(registry))).collect()
    });
    let early = || {
        let registries: BTreeMap<Name, EarlyRegistry> = codec::decode(row, usize::MAX).ok()?;
        let parts = |EarlyRegistry { registry, records, .. }| RegistryParts { registry, records };
        Some(registries.into_iter().map(|(apex, registry)| (apex, parts(registry))).collect())
    };
    present.ok().or_else(early)
}

fn title_in(row: &[u8]) -> Option<Title> {
    let early = || {
        let EarlyTitle { zone, name, owner, sequence, head, since, offered_to, records } =
            codec::decode(row, MAX_TITLE_ROW).ok()?;
        Some(Title {
            zone,
            name,
            owner,
            sequence,
            head,
            since,
            offered_to,
            places: 1,
            records,
            protected: None,
            hardware: None,
            expiry: None,
        })
    };
    read_title(row).ok().or_else(early)
}

#[cfg(test)]
mod tests {
    use super::*;
    use torrens_core::crypto::ed25519::SecretKey;
    use torrens_core::rows::Row;
    use torrens_registry::directory::Directory;
    use torrens_registry::directory::protection::{KeySet, Protected, Protection};
    use torrens_registry::directory::publish::owner_key;
    use torrens_registry::directory::rules::NEWEST;
    use torrens_registry::directory::title::NOBODY;
    use torrens_store::memory::MemoryStore;
    use torrens_store::rocks::{RocksStore, open_rows};
    use torrens_store::{Batch, Durability, Store};
    use torrens_zone::master::check_zone;

    /// Rows that the first release wrote.
    const EARLY_ZONES: &str = include_str!("../../../../tests/golden/layout-1-zones.hex");
    const EARLY_TITLE: &str = include_str!("../../../../tests/golden/layout-1-title.hex");

    fn bytes(hex: &str) -> Vec<u8> {
        data_encoding::HEXLOWER.decode(hex.trim().as_bytes()).unwrap()
    }

    /// Exports a database of the first release with these further rows. Also returns its title.
    fn exported(others: Vec<Row>) -> (Title, Vec<Exported>) {
        let folder = tempfile::tempdir().unwrap();
        let mut store = RocksStore::create(folder.path(), Digest::ZERO, &[]).unwrap();
        let title = title_in(&bytes(EARLY_TITLE)).unwrap();
        let mut rows = vec![
            Row::put(Table::Meta, ZONES_ROW, bytes(EARLY_ZONES)),
            Row::put(Table::Title, title.name.as_wire(), bytes(EARLY_TITLE)),
        ];
        rows.extend(others);
        store.commit(Batch { rows, ..Batch::default() }, Durability::Sync).unwrap();
        drop(store);
        (title, export(&open_rows(folder.path()).unwrap()).unwrap())
    }

    #[test]
    fn titles_of_the_first_release_keep_their_owners_in_a_new_cluster() {
        let (title, zones) = exported(Vec::new());
        let files: Vec<ZoneFile> = zones.iter().map(|zone| zone.file.clone()).collect();
        assert_eq!(zones.iter().map(|zone| zone.owned).collect::<Vec<_>>(), [1, 0]);
        let read = files.iter().map(|file| {
            let checked = check_zone(&file.to_text(), "exported.zone", None, &mut |_: &str| Err(String::new()));
            // The warnings are for the owner's KEY record, and for a name server without an address in the frozen rows.
            assert!(checked.errors.is_empty() && checked.warnings.iter().count() <= 2, "{}", checked.warnings);
            checked.zone.unwrap()
        });
        assert_eq!(read.collect::<Vec<_>>(), files);

        let (directory, _) = Directory::genesis(files, SecretKey::from_seed(&[9; 32]).public(), Timestamp(0)).unwrap();
        let anew = directory.title(&title.name).unwrap();
        assert_eq!((anew.owner, anew.records.to_map()), (title.owner, title.records.to_map()));
    }

    #[test]
    fn titles_without_records_stay_registered() {
        let title = title_in(&bytes(EARLY_TITLE)).unwrap();
        let registry = registries_in(&bytes(EARLY_ZONES)).unwrap()[&title.zone].registry;
        let empty = |label: &[u8], owner: PublicKey| {
            let name = title.zone.child(label).unwrap();
            let title = Title { name, owner, records: Rrsets::default(), ..title.clone() };
            (title.name.clone(), Row::put(Table::Title, title.name.as_wire(), codec::encode(&title)))
        };
        let (kept, of_several) = empty(b"kept", title.owner);
        let (held, of_registry) = empty(b"held", registry);
        let recovery = Some(KeySet::one(SecretKey::from_seed(&[7; 32]).public()));
        let protection = Protected::new(Protection { recovery, delay: Some(60), ..Protection::none(title.owner) }, 0);
        let protection = Row::put(Table::Protection, kept.as_wire(), protection.to_row());
        let (title, zones) = exported(vec![of_several, of_registry, protection]);
        let zone = zones.iter().find(|zone| zone.file.apex == title.zone).unwrap();
        assert_eq!(zone.protected, std::slice::from_ref(&kept));
        for (name, rtype) in [(kept, Rtype::KEY), (held, Rtype::TXT)] {
            let types = zone.file.records.keys().filter(|(at, _)| *at == name).map(|(_, rtype)| *rtype);
            assert_eq!(types.collect::<Vec<_>>(), [rtype], "{name}");
        }
    }

    #[test]
    fn a_large_title_is_exported_whole_and_the_rows_of_a_released_one_are_not() {
        let hosts: String =
            (0..600).map(|host| format!("host{host}.kept A 192.0.2.1\nhost{host}.gone A 192.0.2.1\n")).collect();
        let text = format!("$ORIGIN example.\n$TTL 300\n@ SOA ns. h. 1 2 3 4 5\n@ NS ns.\n{hosts}");
        let mut file = check_zone(&text, "zone", None, &mut |_: &str| Err(String::new())).zone.unwrap();
        let registry = SecretKey::from_seed(&[9; 32]).public();
        let (directory, mut rows) =
            Directory::genesis_under(vec![file.clone()], registry, Timestamp(0), NEWEST).unwrap();
        let gone = directory.title(&file.apex.child(b"gone").unwrap()).unwrap();
        assert!(gone.records.is_split());
        let released = Title { owner: NOBODY, records: Rrsets::default(), ..Title::clone(gone) };
        rows.push(Row::put(Table::Title, gone.name.as_wire(), codec::encode(&released)));
        let mut store = MemoryStore::create(Digest::ZERO, &[]);
        store.commit(Batch { rows, ..Batch::default() }, Durability::Sync).unwrap();
        file.records.retain(|(name, _), _| !name.is_within(&gone.name));
        assert_eq!(export(&store).unwrap()[0].file, file);
    }

    /// Early layouts have one number fewer before the records. Decoded in the current layout, the names and data that
    /// an owner chose can become records at any name.
    #[test]
    fn crafted_records_in_an_early_layout_cannot_take_over_another_title() {
        let title = title_in(&bytes(EARLY_TITLE)).unwrap();
        let thief = SecretKey::from_seed(&[66; 32]).public();
        let name = title.zone.child(b"mallory-of-the-old-network").unwrap();
        // This decodes as a record of type 61 at the root, whose data ends where that of the real record begins …
        let skipped = 57 + name.as_wire().len() + 10;
        let label = [&[61, 60, 1, skipped as u8][..], &[b'x'; 57]].concat();
        let at = name.child(&label).unwrap().child(&[0]).unwrap();
        // … then as many records as the real name has bytes.
        let fillers = (62..).take(at.as_wire().len() - 2).map(Rtype);
        let filler = |rtype: Rtype| codec::encode(&((Name::root(), rtype), Rrset::new(rtype, 0, Vec::new())));
        let mut data: Vec<u8> = fillers.flat_map(filler).collect();
        data.extend(codec::encode(&((title.name.clone(), Rtype::KEY), owner_key(&thief))));
        let opaque = Rtype(65280);
        let records = BTreeMap::from([((at, opaque), Rrset::new(opaque, 60, vec![data]))]);
        let Title { zone, sequence, head, since, offered_to, .. } = title;
        let row = EarlyTitle { zone, name, owner: thief, sequence, head, since, offered_to, records: records.into() };
        let (key, row) = (row.name.as_wire().to_vec(), codec::encode(&row));
        assert!(codec::decode::<Title>(&row, MAX_TITLE_ROW).is_ok(), "it reads as either");

        let (title, zones) = exported(vec![Row::put(Table::Title, key, row)]);
        let zone = zones.iter().find(|zone| zone.file.apex == title.zone).unwrap();
        assert_eq!(zone.file.records[&(title.name, Rtype::KEY)], owner_key(&title.owner));
    }
}
