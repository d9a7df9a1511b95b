//! Limits of this crate, each with its unit and reason, and those of the crates that it depends on.

use std::time::Duration;

pub use torrens_driver::limits::*;
pub use torrens_link::limits::*;

/// Inputs that wait for the core thread: messages from peers and requests from clients.
pub const CORE_INPUTS: usize = 4096;
/// Inputs that the core thread takes before it checks whether a round is due. This covers the blocks of several rounds.
pub const CORE_BATCH: usize = 256;
/// How long writes that need no sync are batched, to save system calls. The next own block flushes them earlier. A replica
/// that is killed fetches the lost data from its peers again.
pub const FLUSH_INTERVAL: Duration = Duration::from_millis(10);
/// Bytes of unordered blocks with payloads above which rounds are paced. About 8,000 requests of 300 bytes a second reach it.
pub const PACED_ABOVE: usize = 32 * 1024;
/// The minimum interval between paced rounds. Unpaced, four replicas on two cores run 500 rounds a second under load, at
/// 0.5 ms of CPU time per round and replica. The median commit takes 5 rounds, so it stays below 15 ms.
pub const ROUND_DISTANCE: Duration = Duration::from_micros(2500);
/// The interval between rounds while the only pending work is RSA signature shares, whose deadlines count rounds.
pub const SHARE_ROUND_DISTANCE: Duration = Duration::from_millis(20);
/// What each pending RSA signature adds to the interval while there is other work: a fraction of the cost of its shares.
pub const DISTANCE_PER_CERTIFICATE: Duration = Duration::from_millis(1);
/// RSA signatures that count towards the interval, which bounds the delay that they cause for other requests.
pub const MAX_CERTIFICATES_PACED: usize = 8;
/// The nice(2) value of a thread that computes an RSA signature share. Under contention it gets a tenth of the CPU time of
/// a normal thread.
pub const NICE_OF_CERTIFICATES: i32 = 10;
/// Threads that make ECDSA dealings, and that verify them. The dealings of a phase arrive together.
pub(crate) const DEALING_THREADS: usize = 2;
pub(crate) const VERIFYING_THREADS: usize = 4;
/// The interval between rounds while messages wait for the presignatures that workers compute: a quarter of a full dealing.
pub(crate) const PRESIGNING_ROUND_DISTANCE: Duration = Duration::from_millis(10);
/// The interval between ticks, at which a replica asks again for what is missing. Links lose messages only when they break.
pub const RETRY_INTERVAL: Duration = Duration::from_millis(250);
/// Queued state sync requests per peer. A syncing replica has one outstanding with each peer, and may send a second after a
/// timeout.
pub const STATE_REQUESTS_PER_PEER: usize = 2;
/// Checkpoints that are open for state sync at a time: the newest, and the previous one for peers that started with it.
pub const STATE_COPIES_OPEN: usize = 2;
/// The longest pause of a serving thread after one answer.
pub const MAX_REST: Duration = Duration::from_secs(1);
/// Queued requests for old blocks per peer: one for missing blocks, one for the remainder, and a margin for bursts.
pub const BLOCK_REQUESTS_PER_PEER: usize = 8;
/// How long a checkpoint stays open for state sync without a request.
pub const STATE_IDLE: Duration = Duration::from_secs(30);
/// How long syncing peers can keep a checkpoint from being deleted. Its files take disk space.
pub const STATE_HELD: Duration = Duration::from_secs(1800);
/// Ticks between two checks of the age and size of the stored blocks.
pub const BLOCK_BYTES_TICKS: u64 = 240;
/// Ticks between two checks whether the history index is due.
pub(crate) const HISTORY_INDEX_TICKS: u64 = 40;
/// How often a replica looks for a link key file that it could not read.
pub const LINK_KEY_RETRY: Duration = Duration::from_secs(1);
/// How long blocks are kept by default: an auditor's absence of a week, and a day for it to catch up.
pub const LOG_PERIOD: Duration = Duration::from_secs(8 * 86_400);
/// Blocks take at most one part in this many of the space that is available to them. Each backup copies them.
pub(crate) const LOG_DISK_SHARE: u64 = 4;
/// Milliseconds of consensus time between two rounds that a replica dates.
pub(crate) const TIMELINE_INTERVAL_MS: u64 = 3_600_000;
/// How long proven misbehaviour counts as recent.
pub const RECENT_MISBEHAVIOUR: Duration = Duration::from_secs(86_400);
/// Bytes of blocks that are kept for a service without auditors, and on the smallest disk.
pub const STORE_BLOCKS: u64 = 64 * 1024 * 1024;
/// Rounds that are kept even if the blocks are large. A replica that is [`SYNC_BEHIND_ROUNDS`] behind needs them to catch up
/// while the others advance.
pub const MIN_BLOCKS_KEPT_ROUNDS: u64 = SYNC_BEHIND_ROUNDS + 2 * ORDER_DEPTH;
/// The pause between two steps of the scrubber, of [`ROWS_AT_A_TIME`] rows each. It reads a million rows in an hour, with
/// 0.1% of a core.
pub const SCRUB_PAUSE: Duration = Duration::from_secs(15);
/// How often a paused replica checks whether its disk has space again.
pub const DISK_RETRY: Duration = Duration::from_secs(1);
/// The first and the longest wait before a halted replica reloads. A reload can take a core for a minute.
pub(crate) const FIRST_RELOAD_DELAY: Duration = Duration::from_secs(1);
pub(crate) const MAX_RELOAD_DELAY: Duration = Duration::from_secs(60);
/// The time without a fault after which the wait starts from [`FIRST_RELOAD_DELAY`] again.
pub(crate) const RELOAD_DELAY_RESET: Duration = Duration::from_secs(600);
/// Ticks for which a reloaded replica must take part in consensus before its halt is no longer reported.
pub(crate) const RECOVERED_AFTER_TICKS: u32 = 12;
/// Characters of the cause of a halt that are reported. The log has all of it.
pub(crate) const MAX_HALT_CAUSE: usize = 160;
/// Ticks without a commit after which a replica counts as idle.
pub(crate) const IDLE_TICKS: u64 = 3;
