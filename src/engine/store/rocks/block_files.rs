//! Measures and deletes the table files that hold blocks.

use super::RocksStore;
use super::reader::database_error;
use super::space::free_space;
use crate::schema::BLOCKS;
use crate::{Batch, Durability, Store, StoreError};

/// A table file of blocks.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct BlockFile {
    /// Pruning the rounds below this one frees the file.
    pub freed_below: u64,
    pub bytes: u64,
}

impl RocksStore {
    /// Unstable: the table files of blocks, oldest first.
    #[doc(hidden)]
    pub fn block_files(&self) -> Result<Vec<BlockFile>, StoreError> {
        let live = self.reader.database.live_files().map_err(|error| database_error(&self.home, &error))?;
        let files = live.into_iter().filter(|file| file.column_family_name == BLOCKS).filter_map(|file| {
            let last_round = u64::from_be_bytes(*file.end_key?.first_chunk()?);
            // `delete_files_below` spares the files with a block of the last pruned round.
            Some(BlockFile { freed_below: last_round.saturating_add(2), bytes: file.size as u64 })
        });
        let mut files: Vec<_> = files.collect();
        files.sort_unstable();
        Ok(files)
    }

    /// Unstable: the free bytes on the store's file system.
    #[doc(hidden)]
    pub fn free_space(&self) -> Option<u64> {
        free_space(&self.home)
    }

    /// Unstable: durably deletes the blocks below `round`.
    ///
    /// The range tombstone gets its own table file. A file that also had the newest blocks would overlap all others, and
    /// its compaction would rewrite the whole log.
    #[doc(hidden)]
    pub fn prune_blocks(&mut self, round: u64) -> Result<(), StoreError> {
        for prune_blocks_below in [None, Some(round)] {
            self.commit(Batch { prune_blocks_below, ..Batch::default() }, Durability::Sync)?;
            let flushed = self.reader.database.flush_cf(self.reader.family(BLOCKS));
            flushed.map_err(|error| database_error(&self.home, &error))?;
        }
        self.reader.overlap_newest_blocks().inspect_err(|_| self.failed = true)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Read;
    use torrens_core::committee::ReplicaId;
    use torrens_core::crypto::digest::Digest;

    fn append(store: &mut RocksStore, round: u64, bytes: usize) {
        let blocks = vec![(round, ReplicaId(0), Digest::ZERO, vec![7; bytes])];
        store.commit(Batch { blocks, ..Batch::default() }, Durability::Lazy).unwrap();
    }

    #[test]
    fn pruning_frees_old_files_and_does_not_rewrite_the_others() {
        let data = tempfile::tempdir().unwrap();
        let mut store = RocksStore::create(data.path(), Digest::ZERO, b"genesis").unwrap();
        let reader = store.reader();
        for round in 1..=100 {
            append(&mut store, round, 10_000);
            if round % 10 == 0 {
                reader.database.compact_range_cf(reader.family(BLOCKS), None::<&[u8]>, None::<&[u8]>);
            }
        }
        let before = store.block_files().unwrap();
        assert_eq!(before.len(), 10);
        // Enough flushes for RocksDB to stall writes unless it compacts.
        for step in 0..40 {
            append(&mut store, 101 + step, 10);
            store.prune_blocks(before[step as usize / 10].freed_below).unwrap();
        }
        let after = store.block_files().unwrap();
        assert!(before[..4].iter().all(|file| !after.contains(file)), "{after:?}");
        assert!(before[5..9].iter().all(|file| after.contains(file)), "{after:?}");
        assert_eq!(store.next_round(0).unwrap(), Some(before[3].freed_below));
        assert_eq!(store.blocks_in(0..u64::MAX).unwrap().len() as u64, 141 - before[3].freed_below);
    }
}
