//! Opens and reads RocksDB, and encodes the batches that are written to it.
#![allow(unsafe_code, reason = "only for the weak symbol before `database_options`")]

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rocksdb::{
    BlockBasedOptions, Cache, ColumnFamily, ColumnFamilyDescriptor, DB, DBCompressionType, DBRecoveryMode, Direction,
    ErrorKind, IteratorMode, LogLevel, Options, ReadOptions, WriteBatch, WriteOptions,
};

use super::generations::current_generation;
use super::heap;
use super::live::open_consistently;
use super::log::{self, TruncatedLogs};
use super::paths::{copy_path, database_path, generation_path};
use super::space::require_room;
use crate::limits;
use crate::schema::{
    self, BLOCKS, BOOT_KEY, GENESIS_KEY, LAYOUT_3_VERSION_7, META, NETWORK_KEY, OWN_KEY, ROWS, SCHEMA, SCHEMA_KEY,
};
use crate::{Batch, Durability, Local, OwnRecord, Read, See, StoreError, StoredBlock};
use torrens_core::committee::ReplicaId;
use torrens_core::crypto::digest::Digest;
use torrens_core::rows::{Table, TableRows};

/// A handle for reading, from any thread.
#[derive(Clone)]
pub struct RocksReader {
    pub(super) database: Arc<DB>,
    /// The database's block cache.
    pub(super) cache: Cache,
    pub(super) path: PathBuf,
    /// The lock of a writable or paused database. It is declared last, so that it is released after the database
    /// closes.
    pub(super) lock: Option<Arc<File>>,
}

impl RocksReader {
    /// Opens the database in `path` for writing. Also returns the copies of any logs that were truncated.
    pub(super) fn open(path: &Path, options: &Options) -> Result<(Self, TruncatedLogs), StoreError> {
        Self::open_locked(path, options, Arc::new(lock(path)?))
    }

    /// Like [`Self::open`], for a caller that holds the lock.
    pub(super) fn open_locked(
        path: &Path,
        options: &Options,
        lock: Arc<File>,
    ) -> Result<(Self, TruncatedLogs), StoreError> {
        let folder = database_path(path);
        require_room(&folder, limits::STORE_ROOM)?;
        let aside = prepare(&folder, path)?;
        let cache = Cache::new_lru_cache(limits::STORE_BLOCK_CACHE);
        let families = [META, ROWS, BLOCKS].map(|name| ColumnFamilyDescriptor::new(name, family_options(name, &cache)));
        let database =
            DB::open_cf_descriptors(options, folder, families).map_err(|error| database_error(path, &error))?;
        Ok((Self { database: Arc::new(database), cache, path: path.into(), lock: Some(lock) }, aside))
    }

    /// Opens the rows of a copy read-only.
    fn open_copy(path: &Path) -> Result<Self, StoreError> {
        refuse_damage(path, path, true)?;
        let mut reader = Self::open_read_only(path, &database_options(), &[META, ROWS])?;
        // Each chunk of state sync reads from every table file.
        reader.cache.set_capacity(limits::STORE_COPY_CACHE);
        Ok(reader)
    }

    pub(super) fn open_read_only(path: &Path, options: &Options, families: &[&str]) -> Result<Self, StoreError> {
        let cache = Cache::new_lru_cache(limits::STORE_BLOCK_CACHE);
        let families = families.iter().map(|&name| ColumnFamilyDescriptor::new(name, family_options(name, &cache)));
        let database = DB::open_cf_descriptors_read_only(options, path, families, false)
            .map_err(|error| database_error(path, &error))?;
        Ok(Self { database: Arc::new(database), cache, path: path.into(), lock: None })
    }

    /// Returns whether the schema record is current, or `false` if it must be rewritten. Fails for an unsupported
    /// layout.
    pub(super) fn check_schema(&self) -> Result<bool, StoreError> {
        let schema = u32::from_be_bytes(self.meta_array(SCHEMA_KEY)?);
        if schema != SCHEMA && schema != LAYOUT_3_VERSION_7 {
            return Err(StoreError::WrongSchema { path: self.path.clone(), found: schema, expected: SCHEMA });
        }
        Ok(schema == SCHEMA)
    }

    /// Fails if the database belongs to another cluster.
    pub fn check_network(&self, network: Digest) -> Result<(), StoreError> {
        let found = Digest(self.meta_array(NETWORK_KEY)?);
        if found != network {
            return Err(StoreError::WrongNetwork { path: self.path.clone(), found, expected: network });
        }
        Ok(())
    }

    pub(super) fn encode(&self, batch: Batch) -> WriteBatch {
        let mut written = WriteBatch::default();
        // Only the last change to each row is written. Sorted keys are also faster for RocksDB to insert.
        let rows: BTreeMap<_, _> =
            batch.rows.into_iter().map(|row| (schema::row_key(row.table, &row.key), row.value)).collect();
        for (key, value) in rows {
            match value {
                Some(value) => self.put(&mut written, ROWS, &key, value),
                None => written.delete_cf(self.family(ROWS), key),
            }
        }
        for (round, author, digest, bytes) in batch.blocks {
            self.put(&mut written, BLOCKS, &schema::block_key(round, author, &digest), bytes);
        }
        if let Some(own) = batch.own {
            self.put(&mut written, META, OWN_KEY, own.round.to_be_bytes().to_vec());
        }
        if let Some(boot) = batch.boot {
            self.put(&mut written, META, BOOT_KEY, boot.to_be_bytes().to_vec());
        }
        for (local, value) in batch.local {
            self.put(&mut written, META, local.key(), value);
        }
        // RocksDB gives the deletion of an empty range a sequence number, but skips it when it replays the log. That
        // write would then appear to be lost.
        if let Some(below) = batch.prune_blocks_below.filter(|below| *below > 0) {
            written.delete_range_cf(self.family(BLOCKS), schema::round_key(0), schema::round_key(below));
        }
        written
    }

    pub(super) fn put(&self, batch: &mut WriteBatch, family: &str, key: &[u8], value: Vec<u8>) {
        if value.len() > limits::STORE_WRITE_BUFFERS {
            // RocksDB holds up to three copies of a value while it writes it.
            heap::trim();
        }
        batch.put_cf(self.family(family), key, schema::seal(family, key, value));
    }

    pub(super) fn write(&self, batch: WriteBatch, durability: Durability) -> Result<(), StoreError> {
        let mut options = WriteOptions::default();
        options.set_sync(durability == Durability::Sync);
        self.database.write_opt(batch, &options).map_err(|error| database_error(&self.path, &error))
    }

    /// Makes the next file of blocks overlap the last one, by deleting a key there that no block has.
    ///
    /// Each checkpoint flushes a small file. RocksDB merges only files that overlap, so thousands would pile up, and
    /// every checkpoint would link all of them.
    pub(super) fn overlap_newest_blocks(&self) -> Result<(), StoreError> {
        let mut blocks = self.database.raw_iterator_cf(self.family(BLOCKS));
        blocks.seek_to_last();
        let Some((round, ..)) = blocks.key().and_then(schema::parse_block_key) else { return Ok(()) };
        let mut batch = WriteBatch::default();
        batch.delete_cf(self.family(BLOCKS), schema::round_key(round));
        self.write(batch, Durability::Lazy)
    }

    /// Deletes the table files that contain only pruned blocks, without waiting for a compaction.
    pub(super) fn delete_files_below(&self, round: u64) -> Result<(), StoreError> {
        let Some(last) = round.checked_sub(1) else { return Ok(()) };
        self.database
            .delete_file_in_range_cf(self.family(BLOCKS), schema::round_key(0), schema::round_key(last))
            .map_err(|error| database_error(&self.path, &error))
    }

    pub(super) fn family(&self, name: &str) -> &ColumnFamily {
        self.database.cf_handle(name).expect("opened with all families")
    }

    pub(super) fn value(&self, family: &str, key: &[u8]) -> Result<Option<Vec<u8>>, StoreError> {
        let stored = self
            .database
            .get_pinned_cf_opt(self.family(family), key, &read_options())
            .map_err(|error| database_error(&self.path, &error))?;
        stored.map(|stored| self.unseal(family, key, &stored).map(<[u8]>::to_vec)).transpose()
    }

    /// Verifies the checksum of the value stored under `key`, and returns the value without it.
    pub(super) fn unseal<'a>(&self, family: &str, key: &[u8], stored: &'a [u8]) -> Result<&'a [u8], StoreError> {
        schema::unseal(family, key, stored).ok_or_else(|| {
            let key = data_encoding::HEXLOWER.encode(key);
            self.corrupt(&format!("the value of {family} {key} fails its checksum"))
        })
    }

    fn meta(&self, key: &[u8]) -> Result<Vec<u8>, StoreError> {
        let name = String::from_utf8_lossy(key);
        self.value(META, key)?.ok_or_else(|| self.corrupt(&format!("its {name} record is missing")))
    }

    pub(super) fn meta_array<const N: usize>(&self, key: &[u8]) -> Result<[u8; N], StoreError> {
        let name = String::from_utf8_lossy(key);
        let value = self.meta(key)?;
        value.try_into().map_err(|_| self.corrupt(&format!("its {name} record has the wrong length")))
    }

    /// The entries from `start` up to `end`, exclusive, in key order. Returns at most `limit`, and as many as have
    /// values that fit in `bytes`, but at least one.
    fn range(
        &self,
        family: &str,
        start: &[u8],
        end: Option<Vec<u8>>,
        limit: usize,
        bytes: usize,
    ) -> Result<TableRows, StoreError> {
        let mut options = read_options();
        if let Some(end) = end {
            options.set_iterate_upper_bound(end);
        }
        let mode = IteratorMode::From(start, Direction::Forward);
        let (mut found, mut size) = (Vec::new(), 0usize);
        for entry in self.database.iterator_cf_opt(self.family(family), options, mode).take(limit) {
            let (key, stored) = entry.map_err(|error| database_error(&self.path, &error))?;
            let value = self.unseal(family, &key, &stored)?.to_vec();
            size = size.saturating_add(value.len());
            if size > bytes && !found.is_empty() {
                break;
            }
            found.push((key.into_vec(), value));
        }
        Ok(found)
    }

    pub(super) fn corrupt(&self, what: &str) -> StoreError {
        StoreError::Corrupt { path: self.path.clone(), what: what.into() }
    }
}

impl Read for RocksReader {
    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Vec<u8>>, StoreError> {
        self.value(ROWS, &schema::row_key(table, key))
    }

    fn page(&self, table: Table, prefix: &[u8], after: Option<&[u8]>, limit: usize) -> Result<TableRows, StoreError> {
        let prefix = schema::row_key(table, prefix);
        let after = after.map(|key| {
            let mut next = schema::row_key(table, key);
            next.push(0);
            next
        });
        let start = after.map_or(prefix.clone(), |after| after.max(prefix.clone()));
        if !start.starts_with(&prefix) {
            return Ok(Vec::new());
        }
        let rows = self.range(ROWS, &start, schema::after_prefix(&prefix), limit, usize::MAX)?;
        Ok(rows.into_iter().map(|(key, value)| (key[1..].to_vec(), value)).collect())
    }

    fn for_each_row(&self, table: Table, prefix: &[u8], see: &mut See<'_>) -> Result<(), StoreError> {
        if prefix.is_empty() {
            // Most callers collect the table, and have just freed the previous one.
            heap::trim();
        }
        self.read_ahead(table, prefix, see)
    }

    fn block(&self, round: u64, author: ReplicaId, digest: &Digest) -> Result<Option<Vec<u8>>, StoreError> {
        self.value(BLOCKS, &schema::block_key(round, author, digest))
    }

    fn first_blocks(&self, rounds: Range<u64>, bytes: usize) -> Result<Vec<StoredBlock>, StoreError> {
        if rounds.is_empty() {
            return Ok(Vec::new());
        }
        let end = schema::round_key(rounds.end).to_vec();
        let blocks = self.range(BLOCKS, &schema::round_key(rounds.start), Some(end), usize::MAX, bytes)?;
        let parsed = blocks.into_iter().map(|(key, bytes)| {
            let (round, author, digest) =
                schema::parse_block_key(&key).ok_or_else(|| self.corrupt("a block's key has the wrong length"))?;
            Ok(StoredBlock { round, author, digest, bytes })
        });
        parsed.collect()
    }

    fn local(&self, local: Local) -> Result<Option<Vec<u8>>, StoreError> {
        self.value(META, local.key())
    }

    fn next_round(&self, round: u64) -> Result<Option<u64>, StoreError> {
        let first = self.range(BLOCKS, &schema::round_key(round), None, 1, usize::MAX)?.pop();
        let parsed = first.map(|(key, _)| schema::parse_block_key(&key).map(|(round, ..)| round));
        let bad = || self.corrupt("a block's key has the wrong length");
        parsed.map(|round| round.ok_or_else(bad)).transpose()
    }

    fn own_last(&self) -> Result<OwnRecord, StoreError> {
        Ok(OwnRecord { round: u64::from_be_bytes(self.meta_array(OWN_KEY)?) })
    }

    fn boot(&self) -> Result<u64, StoreError> {
        Ok(u64::from_be_bytes(self.meta_array(BOOT_KEY)?))
    }

    fn genesis(&self) -> Result<Vec<u8>, StoreError> {
        self.meta(GENESIS_KEY)
    }
}

/// The copy kept under `height` in the data directory `home`, if there is one.
pub fn open_copy(home: &Path, height: u64) -> Result<Option<RocksReader>, StoreError> {
    open_copy_as(None, home, height)
}

pub(super) fn open_copy_as(service: Option<&str>, home: &Path, height: u64) -> Result<Option<RocksReader>, StoreError> {
    let path = copy_path(home, height);
    if !path.exists() {
        return Ok(None);
    }
    let reader = RocksReader::open_copy(&path)?;
    reader.check_service(service)?;
    Ok(Some(reader))
}

/// Opens the current rows in the data directory `home` read-only, whatever their layout. A replica may be running there.
pub fn open_rows(home: &Path) -> Result<RocksReader, StoreError> {
    open_rows_as(None, home)
}

pub(super) fn open_rows_as(service: Option<&str>, home: &Path) -> Result<RocksReader, StoreError> {
    let mut options = database_options();
    // Keep every table file open: a running replica may delete it.
    options.set_max_open_files(-1);
    open_consistently(home, |generation| {
        refuse_damage(&database_path(generation), home, true)?;
        let reader = RocksReader::open_read_only(&database_path(generation), &options, &[META, ROWS])?;
        reader.check_service(service)?;
        Ok(reader)
    })
}

/// Whether a process has the data directory `home` locked.
pub fn is_in_use(home: &Path) -> bool {
    let Ok(current) = current_generation(home).map(|generation| generation_path(home, generation)) else {
        return false;
    };
    database_path(&current).join("LOCK").exists() && matches!(lock(&current), Err(StoreError::Locked { .. }))
}

/// Locks the database in `path` for this process. RocksDB takes its own lock too late, because the logs are validated
/// and possibly truncated before it opens.
pub(super) fn lock(path: &Path) -> Result<File, StoreError> {
    let failed = |error: io::Error| io_error(path, &error);
    let folder = database_path(path);
    fs::create_dir_all(&folder).map_err(failed)?;
    let file = File::options().write(true).create(true).truncate(false).open(folder.join("LOCK")).map_err(failed)?;
    match file.try_lock() {
        Ok(()) => Ok(file),
        Err(fs::TryLockError::WouldBlock) => Err(StoreError::Locked { path: path.into() }),
        Err(fs::TryLockError::Error(error)) => Err(failed(error)),
    }
}

/// Rejects a damaged manifest, and truncates damaged logs.
fn prepare(folder: &Path, path: &Path) -> Result<TruncatedLogs, StoreError> {
    refuse_damage(folder, path, false)?;
    log::truncate_damaged_logs(folder).map_err(|error| io_error(path, &error))
}

pub(super) fn refuse_damage(folder: &Path, path: &Path, logs_too: bool) -> Result<(), StoreError> {
    let damaged = log::damaged_file(folder, logs_too).map_err(|error| io_error(path, &error))?;
    damaged.map_or(Ok(()), |file| {
        let what = format!("a record of {} fails its checksum", file.display());
        Err(StoreError::Corrupt { path: path.into(), what })
    })
}

// RocksDB 7.8 (Debian 12) lacks this function, which the destructor of the crate's `Options` refers to. Torrens never
// creates a write buffer manager, so the call is unreachable. The symbol is weak so that it does not collide with the
// bundled library's, and stands in this module so that the linker always loads it together with `database_options`.
#[cfg(all(target_os = "linux", any(target_arch = "x86_64", target_arch = "aarch64")))]
std::arch::global_asm!(
    ".pushsection .text",
    ".balign 4",
    ".weak rocksdb_write_buffer_manager_destroy",
    "rocksdb_write_buffer_manager_destroy:",
    "ret",
    ".popsection",
);

pub(super) fn database_options() -> Options {
    let mut options = Options::default();
    options.set_paranoid_checks(true);
    options.set_wal_recovery_mode(DBRecoveryMode::PointInTime);
    options.set_db_write_buffer_size(limits::STORE_WRITE_BUFFERS);
    options.set_max_total_wal_size(limits::STORE_LOG);
    options.set_max_open_files(limits::STORE_OPEN_FILES);
    options.set_max_background_jobs(2);
    options.set_keep_log_file_num(2);
    options.set_max_log_file_size(1024 * 1024);
    // RocksDB 7.8 aborts the process when it logs after a write to its log file has failed, as on a full disk. At this
    // level it logs only its options, while it opens. Errors still reach the caller.
    options.set_log_level(LogLevel::Header);
    options.set_max_manifest_file_size(limits::STORE_MANIFEST);
    options.set_manifest_preallocation_size(limits::STORE_MANIFEST);
    // Disable RocksDB's timers, so that an idle replica does not write to its disk.
    options.set_stats_dump_period_sec(0);
    options.set_stats_persist_period_sec(0);
    options
}

fn family_options(name: &str, cache: &Cache) -> Options {
    let mut table = BlockBasedOptions::default();
    table.set_block_cache(cache);
    table.set_cache_index_and_filter_blocks(true);
    // RocksDB builds differ in their compression libraries and default table format, so both are fixed here.
    table.set_format_version(5);
    let mut options = Options::default();
    options.set_compression_type(DBCompressionType::None);
    options.set_write_buffer_size(limits::STORE_WRITE_BUFFER);
    if name == META {
        // The genesis contains the zone files. Looking up another record, present or not, must not read it.
        table.set_block_size(1);
        table.set_bloom_filter(limits::STORE_FILTER_BITS, false);
    }
    if name == BLOCKS {
        table.set_block_size(limits::STORE_BLOCKS_PAGE);
        options.set_target_file_size_base(limits::STORE_BLOCKS_FILE);
    }
    if name == ROWS {
        options.set_write_buffer_size(limits::STORE_ROWS_BUFFER);
        options.set_max_bytes_for_level_base(limits::STORE_ROWS_MERGED);
        options.set_target_file_size_base(limits::STORE_ROWS_FILE);
    }
    options.set_block_based_table_factory(&table);
    options
}

pub(super) fn read_options() -> ReadOptions {
    let mut options = ReadOptions::default();
    options.set_verify_checksums(true);
    options
}

pub(super) fn io_error(path: &Path, error: &io::Error) -> StoreError {
    if matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded) {
        return StoreError::Full { path: path.into() };
    }
    StoreError::Io { path: path.into(), what: error.to_string() }
}

/// RocksDB's C API returns only a message, so this is the one place that derives a kind from an error's text.
pub(super) fn database_error(path: &Path, error: &rocksdb::Error) -> StoreError {
    let path = path.to_path_buf();
    let what = error.to_string();
    // The operator chooses the directory's name.
    let cause = what.replace(&*path.join("").to_string_lossy(), "");
    match error.kind() {
        ErrorKind::IOError if cause.contains("While lock file") || cause.contains("lock hold by current process") => {
            StoreError::Locked { path }
        }
        // A write that was waiting for a failed flush reports that error as `Incomplete`.
        _ if cause.contains("No space left on device") || cause.contains("Disk quota exceeded") => {
            StoreError::Full { path }
        }
        // A file that the manifest lists is missing.
        ErrorKind::IOError if cause.contains("No such file") => StoreError::Corrupt { path, what },
        // Invalid bytes, or references to unknown formats or column families.
        ErrorKind::Corruption | ErrorKind::NotFound | ErrorKind::InvalidArgument | ErrorKind::NotSupported => {
            StoreError::Corrupt { path, what }
        }
        _ => StoreError::Io { path, what },
    }
}

#[cfg(test)]
mod tests {
    use rocksdb::perf::{PerfContext, PerfMetric, PerfStatsLevel, set_perf_stats};

    use super::*;
    use crate::rocks::RocksStore;

    #[test]
    fn the_name_of_a_directory_does_not_decide_the_kind_of_an_error() {
        let parent = tempfile::tempdir().unwrap();
        for name in ["No space left on device", "No such file", "While lock file"] {
            let path = parent.path().join(name);
            fs::create_dir_all(database_path(&path).join("CURRENT")).unwrap();
            let error = DB::open_default(database_path(&path)).map(drop).unwrap_err();
            let error = database_error(&path, &error);
            assert!(matches!(&error, StoreError::Io { what, .. } if what.contains(name)), "{error:?}");
        }
    }

    #[test]
    fn local_records_are_read_without_the_genesis() {
        let (data, genesis) = (tempfile::tempdir().unwrap(), vec![7; limits::STORE_BLOCK_CACHE + 1]);
        let store = RocksStore::create(data.path(), Digest::ZERO, &genesis).unwrap();
        let reader = store.reader();
        reader.database.flush_cf(reader.family(META)).unwrap();
        set_perf_stats(PerfStatsLevel::EnableCount);
        let mut counters = PerfContext::default();
        counters.reset();
        assert_eq!(reader.boot().unwrap(), 0);
        for absent in [Local::Changes, Local::Checkpoint, Local::Diverged, Local::Due, Local::GivenUp, Local::Head] {
            assert_eq!(reader.local(absent).unwrap(), None);
        }
        assert!(counters.metric(PerfMetric::BlockReadByte) < 4096);
        assert!(reader.genesis().unwrap() == genesis);
        assert!(counters.metric(PerfMetric::BlockReadByte) > genesis.len() as u64);
    }
}
