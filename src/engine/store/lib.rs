//! Durable storage for one replica.
//!
//! A replica has one writer, the thread that drives its core, and any number of readers. The writer commits one
//! [`Batch`] at a time, and each batch is atomic. Batches become durable in commit order, so a [`Durability::Sync`]
//! commit also makes all earlier batches durable.
//!
//! The replica relies on these guarantees:
//!
//! - *Persist before sending*: a batch that contains the replica's own block ([`Batch::own`]) is durable when
//!   [`Store::commit`] returns, whatever durability was requested. Other replicas' blocks and state rows may be written
//!   lazily, because they can be fetched or computed again.
//! - The rows of one commit are written in one batch together with their height.
//! - Every value has a checksum that binds it to its key. Corrupt data is reported, never returned
//!   ([`StoreError::Corrupt`]). Durable batches that are missing when the store is opened are also reported.
//! - A lost disk is never mistaken for a first start: [`rocks::RocksStore::open`] rejects a missing database.
//! - A database belongs to one service, and no other service can open it ([`rocks::RocksStore::create_for`]).
//! - *Copies*: state sync gives a lagging replica the rows as of the height of a signed state root. The store keeps
//!   such a snapshot beside the live rows ([`Store::keep_copy`]), across restarts, until it is released.
//! - *Staging*: the lagging replica collects the rows in a separate store ([`Store::stage`]), which never affects the
//!   one being served. Once complete, it atomically replaces the old store ([`Store::adopt_staged`]). The own record
//!   and the boot number carry over, so the replica cannot contradict its earlier messages.
//!
//! After any error from [`Store::commit`], the state on disk is unknown. The store then rejects further batches, and
//! the replica must restart from what it reads back. On a full disk it can keep reading until then
//! ([`rocks::RocksStore::pause`]).
#![deny(unsafe_code)]

#[doc(hidden)]
pub mod internal;
#[cfg(feature = "rocksdb")]
mod journal;
#[doc(hidden)]
pub mod limits;
pub mod memory;
mod restored;
#[cfg(feature = "rocksdb")]
pub mod rocks;
#[cfg_attr(not(feature = "rocksdb"), allow(dead_code))]
mod schema;
pub mod serve;
#[cfg(test)]
mod tests;
pub mod tree;

use std::collections::BTreeMap;
use std::ops::{ControlFlow, Range};
use std::path::PathBuf;

use crate::limits::{ROWS_AT_A_TIME, STORE_ROOM};
use torrens_core::committee::ReplicaId;
use torrens_core::crypto::digest::Digest;
use torrens_core::rows::{Row, Table, TableRows};

/// When a batch becomes durable.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Durability {
    /// The batch and all earlier ones are durable when `commit` returns, and survive a power failure.
    Sync,
    /// The batch becomes durable with the next `Sync` batch. It survives a process crash before that, because the
    /// operating system has the bytes.
    Lazy,
}

/// Changes that are written atomically. Rows are applied first, in order, then blocks, then pruning.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct Batch {
    pub rows: Vec<Row>,
    pub blocks: Vec<(u64, ReplicaId, Digest, Vec<u8>)>,
    /// The replica's own last block, if this batch holds it. Makes the batch `Sync`.
    pub own: Option<OwnRecord>,
    /// A new boot number. Makes the batch `Sync`.
    pub boot: Option<u64>,
    /// Records that are not part of the replicated state.
    pub local: BTreeMap<Local, Vec<u8>>,
    /// Deletes the blocks below this round. Prune hundreds of rounds at a time: each step leaves a range tombstone,
    /// which slows block reads until it is compacted.
    pub prune_blocks_below: Option<u64>,
}

impl Batch {
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Merges a later batch into this one. Its own record and boot number take precedence, and the higher pruning round
    /// applies.
    pub fn append(&mut self, later: Self) {
        self.rows.extend(later.rows);
        self.blocks.extend(later.blocks);
        self.own = later.own.or(self.own);
        self.boot = later.boot.or(self.boot);
        self.local.extend(later.local);
        self.prune_blocks_below = later.prune_blocks_below.max(self.prune_blocks_below);
    }

    fn durability(&self, asked: Durability) -> Durability {
        if self.own.is_some() || self.boot.is_some() { Durability::Sync } else { asked }
    }
}

/// A record outside the replicated state, because whether and when a replica has it depends on the messages that it has
/// received.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Local {
    /// The newest signed head.
    Head,
    /// The newest signed checkpoint, whose rows peers can sync. In a staged store, the checkpoint that is being synced.
    Checkpoint,
    /// The newest head that was due, signed or not.
    Due,
    /// [`tree::StateTree::changes`] since that head. Written only if readers can see none of them, because the next
    /// head may then be far off.
    Changes,
    /// [`tree::StateTree::sum`] of all rows.
    Sum,
    /// [`tree::StateTree::published_sum`].
    Published,
    /// Present if an earlier disk was lost. The state then restarted from the genesis, and an own record of round 0
    /// does not prove that the replica never proposed. Also present after a restore, with the backup's own round.
    Lost,
    /// Present if a damaged state was discarded, and restarted from the genesis.
    GivenUp,
    /// Present if the state has diverged from the cluster's. Holds this replica's head and the cluster's.
    Diverged,
    /// The protocol version that the cluster has activated, if this replica's release did not support it.
    Outdated,
}

impl Local {
    #[cfg_attr(not(feature = "rocksdb"), allow(dead_code))]
    fn key(self) -> &'static [u8] {
        match self {
            Self::Head => b"head",
            Self::Checkpoint => b"checkpoint",
            Self::Due => b"due",
            Self::Changes => b"changes",
            Self::Sum => b"sum",
            Self::Published => b"published",
            Self::Lost => b"lost",
            Self::GivenUp => b"given-up",
            Self::Diverged => b"diverged",
            Self::Outdated => b"outdated",
        }
    }
}

/// The record of this replica's last block. It never again proposes in that round or a lower one.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Debug)]
pub struct OwnRecord {
    /// The round of the last block, or 0 if there is none.
    pub round: u64,
}

/// A block as read from the store.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct StoredBlock {
    pub round: u64,
    pub author: ReplicaId,
    pub digest: Digest,
    pub bytes: Vec<u8>,
}

#[derive(Debug, thiserror::Error, PartialEq, Eq)]
pub enum StoreError {
    #[error(
        "{path}: no database found. If this replica's disk was lost, start it once with --lost-disk, so that it \
         does not contradict its earlier messages. If it has never run, the key ceremony creates the database"
    )]
    Missing { path: PathBuf },
    #[error("{path}: already contains a database, which a second ceremony would destroy. Choose an empty directory")]
    Exists { path: PathBuf },
    #[error(
        "{path}: another process is using this data directory. Stop it first, or give this replica its own \
         directory"
    )]
    Locked { path: PathBuf },
    #[error(
        "{path}: the database is damaged: {what}. None of its data is served. Keep a copy, check the disk, and \
         start this replica once with --lost-disk"
    )]
    Corrupt { path: PathBuf, what: String },
    #[error("{path}: the disk is full. Free at least {} MiB and restart: no confirmed data is lost", STORE_ROOM >> 20)]
    Full { path: PathBuf },
    #[error("{path}: the database belongs to cluster {found}, not to {expected}: check the data directory's path")]
    WrongNetwork { path: PathBuf, found: Digest, expected: Digest },
    #[error(
        "{path}: this database has layout {}, but this release reads layout {}: open it with the release that \
         wrote it, or move its names and owners to a new cluster (`torrens zone export`)",
        .found >> 16, .expected >> 16
    )]
    WrongSchema { path: PathBuf, found: u32, expected: u32 },
    #[error("own round {given} does not follow own round {last}: a second block in one round would be equivocation")]
    OwnRound { last: u64, given: u64 },
    #[error("boot number {given} does not follow boot number {last}")]
    Boot { last: u64, given: u64 },
    #[error("{path}: nothing is staged")]
    NothingStaged { path: PathBuf },
    #[error("an earlier write failed, so the state on disk is unknown: restart the replica")]
    Failed,
    #[error("{path}: {what}")]
    Io { path: PathBuf, what: String },
}

/// A visitor that gets the key and value of each row, and returns whether to continue.
pub type See<'a> = dyn FnMut(&[u8], &[u8]) -> ControlFlow<()> + 'a;

/// Read access to a store.
pub trait Read {
    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Vec<u8>>, StoreError>;

    /// At most `limit` rows of `table` whose keys start with `prefix`, in key order, from the first key after `after`.
    fn page(&self, table: Table, prefix: &[u8], after: Option<&[u8]>, limit: usize) -> Result<TableRows, StoreError>;

    /// All rows of `table` whose keys start with `prefix`, in key order. For tables whose size the caller knows.
    fn scan(&self, table: Table, prefix: &[u8]) -> Result<TableRows, StoreError> {
        self.page(table, prefix, None, usize::MAX)
    }

    /// Calls `see` for each row of `table` whose key starts with `prefix`, in key order, until it breaks.
    fn for_each_row(&self, table: Table, prefix: &[u8], see: &mut See<'_>) -> Result<(), StoreError> {
        let mut after: Option<Vec<u8>> = None;
        loop {
            let page = self.page(table, prefix, after.as_deref(), ROWS_AT_A_TIME)?;
            let seen = page.iter().try_for_each(|(key, value)| see(key, value));
            let Some((last, _)) = page.into_iter().next_back().filter(|_| seen.is_continue()) else { return Ok(()) };
            after = Some(last);
        }
    }

    fn block(&self, round: u64, author: ReplicaId, digest: &Digest) -> Result<Option<Vec<u8>>, StoreError>;

    /// The first blocks in `rounds`, sorted by round, author and digest. Returns as many as fit in `bytes`, but at
    /// least one if there is any.
    fn first_blocks(&self, rounds: Range<u64>, bytes: usize) -> Result<Vec<StoredBlock>, StoreError>;

    /// All blocks in `rounds`. To bound memory, read a long range a few rounds at a time.
    fn blocks_in(&self, rounds: Range<u64>) -> Result<Vec<StoredBlock>, StoreError> {
        self.first_blocks(rounds, usize::MAX)
    }

    fn own_last(&self) -> Result<OwnRecord, StoreError>;

    /// Number of starts so far.
    fn boot(&self) -> Result<u64, StoreError>;

    fn local(&self, local: Local) -> Result<Option<Vec<u8>>, StoreError>;

    /// The lowest round at or above `round` that has a block.
    fn next_round(&self, round: u64) -> Result<Option<u64>, StoreError>;

    /// The genesis, as the key ceremony wrote it.
    fn genesis(&self) -> Result<Vec<u8>, StoreError>;
}

/// Write access to a store, for its single writer.
pub trait Store: Read {
    /// A read-only snapshot of the rows.
    type Copy: Read;

    fn commit(&mut self, batch: Batch, durability: Durability) -> Result<(), StoreError>;

    /// Durably increments the boot number, and returns it. The first start is 1.
    fn next_boot(&mut self) -> Result<u64, StoreError> {
        let boot = self.boot()? + 1;
        self.commit(Batch { boot: Some(boot), ..Batch::default() }, Durability::Sync)?;
        Ok(boot)
    }

    /// Unstable: makes all committed rows durable. A store may skip the sync if they already are.
    #[doc(hidden)]
    fn sync_rows(&mut self) -> Result<(), StoreError> {
        self.commit(Batch::default(), Durability::Sync)
    }

    /// Unstable: adds [`Table::History`] to the digests of all other tables, if that is possible without reading all of it.
    /// Returns whether it was.
    #[doc(hidden)]
    fn add_indexed_history(&self, _digests: &mut tree::RowDigests) -> Result<bool, StoreError> {
        Ok(false)
    }

    /// Retains a snapshot of the current rows under `height`. Makes all committed batches durable.
    fn keep_copy(&mut self, height: u64) -> Result<(), StoreError>;

    /// Deletes the copies below `height`.
    fn release_copies(&mut self, height: u64) -> Result<(), StoreError>;

    /// The copy kept under `height`, if there is one.
    fn copy(&self, height: u64) -> Result<Option<Self::Copy>, StoreError>;

    /// Creates an empty staged store, and discards any earlier one.
    fn begin_staging(&mut self) -> Result<(), StoreError>;

    /// Adds rows, blocks and local records to the staged store, lazily.
    fn stage(&mut self, batch: Batch) -> Result<(), StoreError>;

    /// The staged store, if there is one. An earlier process may have left it behind.
    fn staged(&self) -> Option<&dyn Read>;

    /// Makes the staged store durable, and atomically replaces this store with it. The own record, the boot number and
    /// [`Local::Lost`] carry over.
    fn adopt_staged(&mut self) -> Result<(), StoreError>;

    /// Discards damaged state and blocks. Keeps what [`Self::adopt_staged`] carries over, and sets [`Local::GivenUp`].
    fn give_up_state(&mut self) -> Result<(), StoreError> {
        self.begin_staging()?;
        let local = [(Local::GivenUp, Vec::new())].into();
        self.stage(Batch { local, ..Batch::default() })?;
        self.adopt_staged()
    }
}

/// The own record and the boot number, neither of which ever decreases.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
struct Counters {
    own: OwnRecord,
    boot: u64,
}

impl Counters {
    /// The counters after `batch`. Fails if the batch sets one without increasing it.
    fn after(self, batch: &Batch) -> Result<Self, StoreError> {
        let mut next = self;
        if let Some(own) = batch.own {
            if own <= self.own {
                return Err(StoreError::OwnRound { last: self.own.round, given: own.round });
            }
            next.own = own;
        }
        if let Some(boot) = batch.boot {
            if boot <= self.boot {
                return Err(StoreError::Boot { last: self.boot, given: boot });
            }
            next.boot = boot;
        }
        Ok(next)
    }
}
