//! Limits of this crate, each with its unit and reason, and those of the crates that it depends on.

pub use torrens_core::limits::*;

// --- Cryptography ---

/// Quorums whose Lagrange coefficients are cached. This covers every quorum of 4 or 7 replicas, and the recently used
/// ones of larger committees.
pub const MAX_RECOMBINATIONS: usize = 64;

// --- Ordering ---

/// Bytes of one block's payload: a few round trips' worth at gigabit speed. Larger blocks would delay every round.
pub const MAX_PAYLOAD: usize = 1024 * 1024;
/// Parents of one block, per replica of the committee: one from the previous round, and three late blocks. Any further
/// blocks become parents of the next block. This also bounds how many fetches one Byzantine block can cause.
pub const PARENTS_PER_REPLICA: usize = 4;
/// Parents of one block in the largest committee.
pub const MAX_PARENTS: usize = PARENTS_PER_REPLICA * MAX_REPLICAS;
/// Bytes of one encoded block: payload, parents of at most 50 bytes each, and the fixed fields.
pub const MAX_BLOCK: usize = MAX_PAYLOAD + 50 * MAX_PARENTS + 512;
/// Maximum rounds above an epoch's base: 8,900 years at a thousand rounds a second. The bound keeps arithmetic on
/// rounds from overflowing.
pub const MAX_ROUND: u64 = 1 << 48;
/// Rounds reserved for each epoch: 35 years at a thousand a second.
pub const EPOCH_ROUNDS: u64 = 1 << 40;
/// Slots of a closed epoch whose rows one commit deletes: twice as many as a round of the largest committee adds.
pub const STALE_SLOTS_PER_COMMIT: usize = 2 * MAX_REPLICAS;
/// Rounds that a block may be ahead of the quorum round and still be kept. A later block is fetched again once the
/// rounds in between have arrived.
pub const ACCEPT_WINDOW: u64 = 128;
/// Blocks of one author kept while their parents are missing: one for each round of the window.
pub const MAX_SUSPENDED_BLOCKS: usize = 128;
/// Bytes of one author's blocks kept while their parents are missing: eight of the largest.
pub const MAX_SUSPENDED_BYTES: usize = 8 * 1024 * 1024;
/// Bytes of one author's unordered blocks in the DAG, beyond which its late blocks are admitted only on demand: 32 full
/// blocks, more than a correct author has in flight.
pub const MAX_UNORDERED_BYTES: usize = 32 * MAX_PAYLOAD;
/// Faults of one replica that are stored with the blocks that prove them, at most 2 MiB each.
pub const MAX_PROOFS_PER_CULPRIT: usize = 8;
/// Missing parents requested at once on behalf of one replica's blocks, so that fabricated references cannot displace
/// real ones.
pub const MAX_FETCHED_REFERENCES: usize = 64;
/// Maximum ticks between two requests for missing blocks while nothing new arrives: one minute.
pub const MAX_TICKS_UNASKED: u32 = 256;
/// Ticks without a new block after which a replica that misses parents also requests whole rounds.
pub(crate) const NAMED_FETCH_TICKS: u32 = 16;
/// Rounds below the last committed leader whose ordered blocks stay in memory, to serve peers that lag slightly. Older
/// blocks are only on disk.
pub const KEPT_ROUNDS: u64 = 64;
/// Size above which a block is dropped from memory as soon as it is ordered. Keeping 64 rounds of larger blocks would
/// take too much memory.
pub const MAX_KEPT_BLOCK: usize = 16 * 1024;
/// Rounds that a replica may lag behind a kernel of its peers before it stops proposing and only catches up.
pub const CATCH_UP_ROUNDS: u64 = 8;
/// Rounds below a committed leader in which an author must have had a block ordered to count as alive.
pub const ALIVE_ROUNDS: u64 = 16;
/// Maximum leader slots per round. With one slot per replica, every block of a round would be a leader.
pub const MAX_LEADERS_PER_ROUND: usize = 8;
