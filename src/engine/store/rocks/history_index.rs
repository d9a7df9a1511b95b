//! A cache of history page digests, with which start-up reads two rows of each page instead of all.
//!
//! The file is never trusted: the result must match the sum that is stored with the rows, or else all of them are read. It can
//! therefore be missing, old, ahead of the database or from another one, and needs no sync. The scrubber verifies the
//! checksums of the rows that start-up skips.

use std::path::PathBuf;
use std::{fs, io};

use super::reader::{database_error, read_options};
use super::{RocksReader, RocksStore};
use crate::limits::UNINDEXED_HISTORY_ROWS;
use crate::schema::{self, ROWS};
use crate::tree::pages::Pages;
use crate::tree::{RowDigests, StateTree};
use crate::{Local, Read, StoreError};
use torrens_core::codec;
use torrens_core::rows::Table;

const FILE: &str = "history-index";

/// Decides when to write the index, so that its cost per history row is constant.
#[derive(Default)]
pub struct HistoryIndexer {
    indexed_rows: u64,
}

/// An index that any thread can write.
pub struct HistoryIndex {
    path: PathBuf,
    pages: Pages,
}

impl HistoryIndexer {
    /// A new index for `store`, if the history in `tree` has grown enough.
    pub fn due(&mut self, store: &RocksStore, tree: &StateTree) -> Option<HistoryIndex> {
        let entries = tree.entries();
        let rows = tree.rows() - entries;
        (rows.abs_diff(self.indexed_rows) >= UNINDEXED_HISTORY_ROWS.max(entries / 8)).then(|| {
            self.indexed_rows = rows;
            HistoryIndex { path: store.home.join(FILE), pages: tree.pages() }
        })
    }
}

impl HistoryIndex {
    pub fn write(self) -> io::Result<()> {
        let temporary = self.path.with_extension("new");
        let written = fs::write(&temporary, schema::seal(FILE, &[], codec::encode(&self.pages)));
        written.and_then(|()| fs::rename(&temporary, &self.path)).inspect_err(|_| drop(fs::remove_file(&temporary)))
    }
}

/// [`Store::add_indexed_history`](crate::Store::add_indexed_history).
pub(super) fn add_history(store: &RocksStore, digests: &mut RowDigests) -> Result<bool, StoreError> {
    let pages =
        fs::read(store.home.join(FILE)).ok().and_then(|file| codec::peek::<Pages>(schema::unseal(FILE, &[], &file)?));
    let Some((pages, sum)) = pages.zip(store.local(Local::Sum)?) else { return Ok(false) };
    digests.complete_to(&sum, |digests| scan(&store.reader, &pages, digests))
}

fn scan(reader: &RocksReader, pages: &Pages, digests: &mut RowDigests) -> Result<(), StoreError> {
    let (table, mut options) = (schema::row_key(Table::History, &[]), read_options());
    options.fill_cache(false);
    let mut rows = reader.database.raw_iterator_cf_opt(reader.family(ROWS), options);
    rows.seek(&table);
    let mut may_skip = true;
    while let Some((key, stored)) = rows.item().filter(|(key, _)| key.starts_with(&table)) {
        match pages.starting_at(&key[table.len()..]).filter(|_| may_skip) {
            Some(page) => {
                let (first, last) = (key.to_vec(), schema::row_key(Table::History, &page.last_key));
                rows.seek(&last);
                if rows.key() != Some(&last[..]) {
                    // The index has rows that were lost in a crash.
                    rows.seek(&first);
                    may_skip = false;
                    continue;
                }
                digests.add_page(&page);
            }
            None => _ = digests.add(Table::History, &key[table.len()..], reader.unseal(ROWS, key, stored)?),
        }
        may_skip = true;
        rows.next();
    }
    rows.status().map_err(|error| database_error(&reader.path, &error))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Batch, Durability, Store};
    use torrens_core::crypto::digest::Digest;
    use torrens_core::rows::Row;

    /// Three histories, the longest of which has `length` rows.
    fn histories(length: u64, value: u8) -> (Vec<Row>, StateTree) {
        let history = |(title, length): (u8, u64)| {
            (0..length).map(move |at| Row::put(Table::History, [&[title][..], &at.to_be_bytes()].concat(), vec![value]))
        };
        let rows: Vec<Row> = [(1, length / 100), (2, 2), (3, length)].into_iter().flat_map(history).collect();
        let mut tree = StateTree::default();
        rows.iter().for_each(|row| tree.apply(row));
        (rows, tree)
    }

    #[test]
    fn any_index_yields_the_right_root_or_is_ignored() {
        let data = tempfile::tempdir().unwrap();
        let mut store = RocksStore::create(data.path(), Digest::ZERO, b"genesis").unwrap();
        let (rows, mut tree) = histories(5000, 0);
        store.commit(Batch { rows, local: tree.local_sums().into(), ..Batch::default() }, Durability::Sync).unwrap();
        let (right, ignored) = ((true, tree.root()), (false, StateTree::default().root()));
        let load = || {
            let mut digests = RowDigests::default();
            (store.add_indexed_history(&mut digests).unwrap(), digests.tree().root())
        };
        assert_eq!(load(), ignored, "missing");
        for (what, length, value, expected) in [
            ("old", 4500, 0, right),
            ("ahead", 5300, 0, right),
            ("foreign", 5000, 1, ignored),
            ("current", 5000, 0, right),
        ] {
            HistoryIndexer::default().due(&store, &histories(length, value).1).unwrap().write().unwrap();
            assert_eq!(load(), expected, "{what}");
        }
        let file = fs::read(data.path().join(FILE)).unwrap();
        // These are the first page's length in bytes and its number of rows, which the sum does not cover.
        for at in 65..69 {
            let mut damaged = file.clone();
            damaged[at] ^= 1;
            fs::write(data.path().join(FILE), damaged).unwrap();
            assert_eq!(load(), ignored, "byte {at}");
        }

        let mut indexer = HistoryIndexer::default();
        let is_due = [100, 5000, 6000, 10_000].map(|length| indexer.due(&store, &histories(length, 0).1).is_some());
        assert_eq!(is_due, [false, true, false, true]);
    }
}
