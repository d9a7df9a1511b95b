//! Limits of this crate, each with its unit and reason, and those of the crates that it depends on.

pub use torrens_order::limits::*;
pub use torrens_threshold::limits::*;

/// Bytes of one frame after its length: the largest message, its kind and the frame's.
pub const MAX_FRAME: usize = MAX_BLOCKS_ANSWER + 2;
/// Bytes of what a member says at a time: dealings of so many zones' keys among 64 members are 700 kB.
pub const MAX_CEREMONY_MESSAGE: usize = 1024 * 1024;
/// Operations in one block: bounds the work that one block can make everybody do.
pub const MAX_OPERATIONS_PER_BLOCK: usize = 1024;
/// Signature shares in one block. The genesis of a large zone needs thousands, in a few blocks.
pub const MAX_SHARES_PER_BLOCK: usize = 4096;
/// Envelopes in one block. Each costs every replica some 6 ms to check and open: with 4, what one liar puts in a round
/// takes 25 ms, and full rounds carry more than a hundred registrations a second.
pub const MAX_SEALED_PER_BLOCK: usize = 4;
/// Envelopes of one author's blocks that are ordered and not executed: those of eight full blocks, as many as come
/// while the first of them is opened.
pub const MAX_SEALED_WAITING: usize = 8 * MAX_SEALED_PER_BLOCK;
/// Decryption shares in one block: 64 replicas open what all of them sealed in a round in four blocks.
pub const MAX_OPENINGS_PER_BLOCK: usize = 64;
/// Bytes of one author's blocks that wait behind what is sealed: four of the largest. At 64 replicas, 256 MiB at most.
pub const MAX_BACKLOG_BYTES: usize = 4 * MAX_PAYLOAD;
/// Bytes that a waiting block counts beyond its contents.
pub const BACKLOG_BLOCK_OVERHEAD: usize = 64;
/// Envelopes that passed the check on admission and are remembered until they are ordered: 5 MiB if all are of the
/// largest.
pub const MAX_CHECKED_ENVELOPES: usize = 64;
/// Bytes of an envelope: the ciphertext's two points and the message.
pub const MAX_ENVELOPE: usize = 48 + 96 + MAX_SEALED_MESSAGE;
/// Milliseconds that an operation's validity may reach beyond agreed time: how long outcomes must be kept to know a
/// replay.
pub const MAX_OPERATION_VALIDITY_MS: u64 = 3_600_000;
/// Milliseconds after its validity during which an operation that is ordered is refused, and its owner hears why. Later
/// it is void, and nothing is said.
pub const LATE_OPERATION_MS: u64 = 60_000;
/// Milliseconds for which a replica's statement is valid.
pub const STATEMENT_VALIDITY_MS: u64 = 600_000;
/// Seconds that the members have for an epoch change, unless the proposal says otherwise.
pub const TRANSITION_DEFAULT_S: u32 = 86_400;
/// The longest time that a proposal can allow for an epoch change, in seconds.
pub const MAX_TRANSITION_S: u32 = 30 * 86_400;
/// Milliseconds that an epoch change waits for the remaining members once a quorum is ready. A member that misses it
/// keeps its block and link keys, and recovers its shares afterwards.
pub const TRANSITION_GRACE_MS: u64 = 1_500;
/// Operations since the last head, from which on the next one comes after twice that time: what each costs is then
/// saved for them.
pub const MANY_FOR_A_HEAD: u64 = 32;
/// Bytes of a signed head, or of a head with a share: nine numbers and digests, and 96 bytes.
pub const MAX_HEAD_MESSAGE: usize = 512;
/// Milliseconds of agreed time between two checkpoints.
pub const CHECKPOINT_INTERVAL_MS: u64 = 60_000;
/// Operations after which a checkpoint comes earlier, so that under load those who join have little to replay.
pub const CHECKPOINT_OPERATIONS: u64 = 5_000;
/// Milliseconds of agreed time between two checkpoints all the same: each writes the memory's rows to the disk, some 20
/// ms.
pub const CHECKPOINT_PAUSE_MS: u64 = 2_000;
/// Rounds after which a checkpoint comes though nothing changed: a corrupt replica can keep rounds going with blocks
/// that do nothing, and what is below a checkpoint can go.
pub const CHECKPOINT_ROUNDS: u64 = ORDER_DEPTH;
/// Bytes of one block on a link: its payload, and room for parents, coin share and signature at 64 replicas.
pub const MAX_BLOCK_MESSAGE: usize = MAX_PAYLOAD + 64 * 1024;
/// Blocks asked for in one message.
pub const MAX_FETCH: usize = 1024;
/// Blocks in one answer, so that many small ones cost the receiver no more than a few large ones.
pub const MAX_ANSWERED_BLOCKS: usize = 1024;
/// Bytes of all blocks in one answer, with 4 for each block's length: two of any size fit.
pub const MAX_BLOCKS_ANSWER: usize = 2 * (MAX_BLOCK_MESSAGE + 4);
/// Bytes of an answer to a start-up query: two rounds, a block and signatures.
pub const MAX_STARTUP_ANSWER: usize = MAX_BLOCK_MESSAGE + 4096;
/// Bytes of state in one message, unless one bucket is larger and comes in pieces.
pub const SYNC_CHUNK: usize = 1024 * 1024;

// --- Requests of a standard service ---

/// Bytes of the key of a service's row.
pub const MAX_ROW_KEY: usize = 1024;
/// Bytes of the value of a service's row: as large as a request.
pub const MAX_ROW_VALUE: usize = 64 * 1024;
/// Rows that one request may write or delete.
pub const MAX_REQUEST_WRITES: usize = 1024;
/// Bytes of keys and values that one request may write.
pub const MAX_WRITTEN_BYTES: usize = 1024 * 1024;
/// Bytes of a reply, which is replicated state until the request's outcome is pruned.
pub const MAX_REPLY: usize = 64 * 1024;
/// Bytes of the reason for a refusal. Longer text is truncated.
pub const MAX_REASON: usize = 256;
/// Threshold signatures that one request may ask for. Each costs every replica some milliseconds.
pub const MAX_REQUEST_SIGNATURES: usize = 16;
/// Bytes of a message that a service has signed. Sign the digest of anything longer.
pub const MAX_SIGNED_MESSAGE: usize = 4096;
/// Rounds after which an operation that is in the DAG but not ordered is proposed again: several waves.
pub const REPROPOSE_ROUNDS: u64 = 30;
/// Refused operations that an envelope in vain costs as much as: six milliseconds, and two outcomes.
pub const COST_OF_VAIN_ENVELOPE: u64 = 32;
/// Bytes from which on an operation is large: it changes more than a few records.
pub const LARGE_OPERATION: usize = 4 * 1024;
/// Milliseconds of agreed time between two heads: at four a second they were a sixth of all that a busy replica
/// computed, and a change waits for its proof no longer than a resolver waits for a retry.
pub const HEAD_INTERVAL_MS: u64 = 500;
