//! Limits of the database, signed state roots and state sync.

use super::ORDER_DEPTH;

// --- database ---

/// Bytes of RocksDB's block cache: the state lives in the process's memory, so few reads reach the disk.
pub const STORE_BLOCK_CACHE: usize = 8 * 1024 * 1024;
/// Bytes of RocksDB's write buffers, all together.
pub const STORE_WRITE_BUFFERS: usize = 32 * 1024 * 1024;
/// Bytes of the write buffer of blocks: a few seconds at full speed.
pub const STORE_WRITE_BUFFER: usize = 4 * 1024 * 1024;
/// Bytes of that of rows. While a large zone is signed for the first time, much of what is written is deleted soon
/// after, and what is deleted before the buffer is full never comes into a file.
pub const STORE_ROWS_BUFFER: usize = 16 * 1024 * 1024;
/// Bytes of rows in the files that new ones are merged with: each time all of them are written anew.
pub const STORE_ROWS_MERGED: u64 = 32 * 1024 * 1024;
/// Bytes of one file of rows: what goes on from there is merged with those files only that have the same keys.
pub const STORE_ROWS_FILE: u64 = 8 * 1024 * 1024;
/// Bytes of RocksDB's write-ahead logs: what is read again at the start after a crash.
pub const STORE_LOG: u64 = 32 * 1024 * 1024;
/// Bytes of one file of blocks. Blocks come almost in the order of their rounds: a compaction rewrites the last file,
/// whose rounds the new ones overlap, and no others.
pub const STORE_BLOCKS_FILE: u64 = 8 * 1024 * 1024;
/// Bytes of a page of such a file. A page has one entry in the file's index, of which as many as fit fill the block
/// cache as files come: with pages of 4 KiB, one for each of our blocks, they grew to all of it within an hour.
pub const STORE_BLOCKS_PAGE: usize = 64 * 1024;
/// Files that RocksDB holds open.
pub const STORE_OPEN_FILES: i32 = 128;
/// Bits of a row's place that choose its bucket. With 2¹⁴ buckets, one of a million rows is 61 rows long: 4 KiB hashed
/// for a change, and the digests of all buckets together take 640 KiB, one message.
pub const STATE_BUCKET_BITS: u32 = 14;
/// Rows that change between two roots up to which there are proofs to the first: what a second of full load changes, 15
/// MiB of memory at most.
pub const CHANGES_REMEMBERED: usize = 1 << 16;
/// Of these, how many are written down for the time after a restart, while nothing changes that readers see: what the
/// last rounds leave behind, some dozens.
pub const CHANGES_WRITTEN: usize = 512;
/// Bytes of them: two digests each, one more for the place, and lengths.
pub const CHANGES_BYTES: usize = 128 * CHANGES_WRITTEN;
/// Rows read at a time by whoever reads all of them.
pub const ROWS_AT_A_TIME: usize = 4096;
/// Bytes of rows in a page that is read ahead; and pages that wait, so that neither who reads nor who looks stands
/// still.
pub const PAGE_AHEAD: usize = 256 * 1024;
pub const PAGES_AHEAD: usize = 4;
/// Bytes that are asked of the disk at once then.
pub const READ_AHEAD: usize = 1024 * 1024;

// --- heads and the copying of state ---

/// Milliseconds of agreed time between two heads: at four a second they were a sixth of all that a busy replica
/// computed, and a change waits for its proof no longer than a resolver waits for a retry.
pub const HEAD_INTERVAL_MS: u64 = 500;
/// Operations since the last head, from which on the next one comes after twice that time: what each costs is then
/// saved for them.
pub const MANY_FOR_A_HEAD: u64 = 32;
/// Heads of ours that wait for their signature. A head covers all before it, so older ones are let go.
pub const PENDING_HEADS: usize = 8;
/// Shares kept of each peer: it may be some heads ahead of us.
pub const HEADS_PER_PEER: usize = 4;
/// Bytes of a signed head, or of a head with a share: nine numbers and digests, and 96 bytes.
pub const MAX_HEAD_MESSAGE: usize = 512;
/// Milliseconds of agreed time between two checkpoints.
pub const CHECKPOINT_INTERVAL_MS: u64 = 60_000;
/// Operations after which a checkpoint comes earlier, so that under load those who join have little to replay.
pub const CHECKPOINT_OPERATIONS: u64 = 5_000;
/// Milliseconds of agreed time between two checkpoints all the same: each writes the memory's rows to the disk, some 20
/// ms.
pub const CHECKPOINT_PAUSE_MS: u64 = 2_000;
#[deprecated(note = "backups no longer copy checkpoints")]
pub const BACKUP_TRIES: u32 = 5;
/// Rounds that a replica may be behind a signed checkpoint and still pull all blocks between.
pub const SYNC_BEHIND_ROUNDS: u64 = 2 * ORDER_DEPTH;
/// Operations that a replica may be behind a signed checkpoint and still execute all of them: each costs about 0.1 ms.
pub const SYNC_BEHIND_OPERATIONS: u64 = 10_000;
/// Rounds after which a checkpoint comes though nothing changed: a corrupt replica can keep rounds going with blocks
/// that do nothing, and what is below a checkpoint can go.
pub const CHECKPOINT_ROUNDS: u64 = ORDER_DEPTH;
/// Rows copied in the time that an operation takes to execute, about: a large state is not copied for little.
pub const SYNC_ROWS_PER_OPERATION: u64 = 8;
/// Rounds of blocks kept below the newest signed checkpoint: minutes at the fastest pace, days on a quiet cluster.
/// Whoever is further behind copies the state.
pub const BLOCKS_KEPT_ROUNDS: u64 = 10 * ORDER_DEPTH;
/// Rounds kept even if the blocks are large: what a replica [`SYNC_BEHIND_ROUNDS`] behind still needs, while the others
/// move on.
pub const MIN_BLOCKS_KEPT_ROUNDS: u64 = SYNC_BEHIND_ROUNDS + 2 * ORDER_DEPTH;
/// Bytes of blocks on the disk beyond which no more than [`MIN_BLOCKS_KEPT_ROUNDS`] are kept.
pub const STORE_BLOCKS: u64 = 4 * 1024 * 1024 * 1024;
/// Rounds pruned at a time: each step leaves a tombstone.
pub const PRUNE_STEP_ROUNDS: u64 = 1024;
/// Bytes of state in one message, unless one bucket is larger and comes in pieces.
pub const SYNC_CHUNK: usize = 1024 * 1024;
/// Ticks that a peer may take for one piece of the state before others are asked: 5 s for a megabyte.
pub const SYNC_PATIENCE: u64 = 20;
/// Rows of the state for which a peer is given one tick more for its first piece: it reads all of them for an index,
/// some 200,000 a second if its machine has time.
pub const SYNC_ROWS_INDEXED_PER_TICK: u64 = 20_000;

/// Bytes that must be free before a database is opened: its log, and what is written from memory meanwhile.
pub const STORE_ROOM: u64 = 32 * 1024 * 1024;
