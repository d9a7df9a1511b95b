//! Stores the short-lived rows of signing in *packs*, from protocol version 17.
//!
//! An update creates and deletes rows for its queued name, its signing task and its signature within a few rounds.
//! Each write costs a database entry and a path in the Merkle tree, whatever its size. The rows that one commit creates
//! mostly change together too, so they share one stored row.
//!
//! The rest of the machine never sees a pack. Rows are packed at the end of a commit, and unpacked before loading.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::limits::{MAX_PACKED_ROW, ROWS_PER_PACK};
use crate::zones::QUEUED_PREFIX;
use torrens_core::codec;
use torrens_core::rows::{Row, Table, TableRows};

/// Precedes a pack's number in [`Table::Version`]. No name in wire format starts with it.
const PACK_PREFIX: &[u8] = &[0xff];

#[derive(Default, PartialEq, Debug)]
pub(crate) struct PackedRows {
    packs: BTreeMap<u64, Vec<Entry>>,
    locations: BTreeMap<(Table, Vec<u8>), Location>,
}

#[derive(Clone, Copy, PartialEq, Debug)]
enum Location {
    /// Stored under its own key until it is deleted, because it was large or precedes the protocol version.
    OwnRow,
    Pack(u64),
}

#[derive(PartialEq, Debug, Serialize, Deserialize)]
struct Entry {
    table: Table,
    #[serde(with = "codec::bytes")]
    key: Vec<u8>,
    #[serde(with = "codec::bytes")]
    value: Vec<u8>,
}

impl PackedRows {
    /// Replaces the packs in these tables with their rows. Returns `None` if a pack is damaged.
    pub fn unpack(
        meta: &mut BTreeMap<Vec<u8>, Vec<u8>>,
        tasks: &mut TableRows,
        versions: &mut TableRows,
    ) -> Option<Self> {
        let packs: TableRows = versions.extract_if(.., |(key, _)| key.starts_with(PACK_PREFIX)).collect();
        let keys = (meta.keys().map(|key| (Table::Meta, key)))
            .chain(tasks.iter().map(|(key, _)| (Table::Task, key)))
            .chain(versions.iter().map(|(key, _)| (Table::Version, key)))
            .filter(|(table, key)| is_short_lived(*table, key));
        let locations = keys.map(|(table, key)| ((table, key.clone()), Location::OwnRow)).collect();
        let mut packed = Self { packs: BTreeMap::new(), locations };
        for (key, value) in packs {
            let number = u64::from_be_bytes(key[PACK_PREFIX.len()..].try_into().ok()?);
            let entries: Vec<Entry> = codec::decode(&value, usize::MAX).ok()?;
            for Entry { table, key, value } in &entries {
                let is_new = packed.locations.insert((*table, key.clone()), Location::Pack(number)).is_none();
                match table {
                    _ if !is_new || !is_short_lived(*table, key) => return None,
                    Table::Task => tasks.push((key.clone(), value.clone())),
                    Table::Version => versions.push((key.clone(), value.clone())),
                    _ => _ = meta.insert(key.clone(), value.clone()),
                }
            }
            packed.packs.insert(number, entries);
        }
        tasks.sort();
        versions.sort();
        Some(packed)
    }

    /// Turns all rows of a commit into those to store. Unless `is_active`, they stay as they are.
    pub fn pack(&mut self, rows: &mut Vec<Row>, is_active: bool) {
        let first_new = self.packs.last_key_value().map_or(0, |(last, _)| last + 1);
        let (mut open, mut changed) = (first_new, BTreeSet::new());
        rows.retain_mut(|Row { table, key, value }| {
            if !is_short_lived(*table, key) {
                return true;
            }
            let id = (*table, key.clone());
            let previous = self.locations.remove(&id);
            if let Some(Location::Pack(number)) = previous {
                self.packs.entry(number).or_default().retain(|entry| entry.table != *table || entry.key != *key);
                changed.insert(number);
            }
            let Some(value) = value else { return !matches!(previous, Some(Location::Pack(_))) };
            let location = match previous {
                _ if !is_active || value.len() > MAX_PACKED_ROW => Location::OwnRow,
                Some(location) => location,
                None => {
                    open += u64::from(self.packs.get(&open).is_some_and(|pack| pack.len() >= ROWS_PER_PACK));
                    Location::Pack(open)
                }
            };
            self.locations.insert(id, location);
            let Location::Pack(number) = location else { return true };
            let entry = Entry { table: *table, key: std::mem::take(key), value: std::mem::take(value) };
            self.packs.entry(number).or_default().push(entry);
            changed.insert(number);
            false
        });
        for number in changed {
            // Rewriting a row with the same value must leave the state root as it is.
            self.packs.entry(number).or_default().sort_by(|a, b| (a.table, &a.key).cmp(&(b.table, &b.key)));
            let value = self.packs.get(&number).filter(|pack| !pack.is_empty()).map(codec::encode);
            if value.is_none() {
                self.packs.remove(&number);
            }
            if value.is_some() || number < first_new {
                rows.push(Row { table: Table::Version, key: [PACK_PREFIX, &number.to_be_bytes()].concat(), value });
            }
        }
    }
}

fn is_short_lived(table: Table, key: &[u8]) -> bool {
    matches!(table, Table::Task | Table::Version) || table == Table::Meta && key.starts_with(QUEUED_PREFIX)
}

#[cfg(test)]
mod tests {
    use rand_chacha::ChaCha20Rng;
    use rand_core::{RngCore, SeedableRng};

    use super::*;

    const TABLES: [Table; 3] = [Table::Meta, Table::Task, Table::Version];

    #[derive(Default, PartialEq)]
    struct Store([BTreeMap<Vec<u8>, Vec<u8>>; 3]);

    impl Store {
        fn write(&mut self, rows: &[Row]) {
            for Row { table, key, value } in rows.iter().cloned() {
                let table = &mut self.0[TABLES.iter().position(|it| *it == table).unwrap()];
                match value {
                    Some(value) => table.insert(key, value),
                    None => table.remove(&key),
                };
            }
        }

        fn unpack(&self) -> Option<(PackedRows, Self)> {
            let [mut meta, tasks, versions] = self.0.clone();
            let [mut tasks, mut versions] = [tasks, versions].map(Vec::from_iter);
            let packed = PackedRows::unpack(&mut meta, &mut tasks, &mut versions)?;
            assert!(tasks.is_sorted() && versions.is_sorted());
            Some((packed, Self([meta, tasks.into_iter().collect(), versions.into_iter().collect()])))
        }
    }

    #[test]
    fn unpacking_gives_the_rows_that_were_written_before_and_after_the_activation() {
        for seed in 0..20 {
            let mut rng = ChaCha20Rng::seed_from_u64(seed);
            let mut random = |below: usize| rng.next_u32() as usize % below;
            let (mut packed, mut plain, mut stored) = (PackedRows::default(), Store::default(), Store::default());
            for commit in 0..20 {
                let count = random(6 * ROWS_PER_PACK);
                let row = |_| Row {
                    table: TABLES[random(3)],
                    key: [[QUEUED_PREFIX, b"other/"][random(2)], &[random(40) as u8]].concat(),
                    value: [0, 9, MAX_PACKED_ROW, MAX_PACKED_ROW + 1].get(random(7)).map(|size| vec![commit; *size]),
                };
                let written: Vec<Row> = (0..count).map(row).collect();
                let (mut rows, is_active) = (written.clone(), commit >= 2);
                packed.pack(&mut rows, is_active);
                assert!(is_active || rows == written);
                plain.write(&written);
                stored.write(&rows);
                let (loaded, unpacked) = stored.unpack().unwrap();
                assert!(loaded == packed && unpacked == plain, "seed {seed}, commit {commit}");
                assert!(packed.packs.values().all(|pack| (1..=ROWS_PER_PACK).contains(&pack.len())));
            }
        }
    }

    #[test]
    fn damaged_packs_are_rejected() {
        let pack = |tables: &[Table]| {
            codec::encode(&Vec::from_iter(tables.iter().map(|&table| Entry { table, key: vec![1], value: vec![2] })))
        };
        for (key_length, value, is_valid) in [
            (9, pack(&[Table::Task]), true),
            (8, pack(&[Table::Task]), false),
            (9, pack(&[Table::Task, Table::Task]), false),
            (9, pack(&[Table::Meta]), false),
            (9, vec![1], false),
        ] {
            let mut store = Store::default();
            store.write(&[Row::put(Table::Version, PACK_PREFIX.repeat(key_length), value)]);
            assert_eq!(store.unpack().is_some(), is_valid);
        }
    }
}
