//! Limits on block payloads: pending operations, proposals, and the work that one replica can cause the others.

use super::{MAX_BLOCKS_ANSWER, MAX_PAYLOAD};

// --- payloads ---

/// Operations in one block: bounds the work that one block can make everybody do.
pub const MAX_OPERATIONS_PER_BLOCK: usize = 1024;
/// Signature shares in one block. The genesis of a large zone needs thousands, in a few blocks.
pub const MAX_SHARES_PER_BLOCK: usize = 4096;
/// Milliseconds by which agreed time may lag the clock when operations are proposed; beyond, a round without them comes
/// first. Well below what an operation's validity is counted in.
pub const QUIET_MS: u64 = 1_000;
/// Rounds after which an operation that is in the DAG but not ordered is proposed again: several waves.
pub const REPROPOSE_ROUNDS: u64 = 30;
/// Bytes of operations in one block: what shares and nonces may need is left free.
pub const PAYLOAD_FOR_OPERATIONS: usize = MAX_PAYLOAD / 2;

// --- operations that wait ---

/// Bytes of operations that wait at one replica to be ordered.
pub const MAX_POOL_BYTES: usize = 16 * 1024 * 1024;
/// Of these, those that one key signed on one title: thousands of changes, or a dozen of the largest.
pub const MAX_TITLE_POOL_BYTES: usize = MAX_POOL_BYTES / 16;
const _: () = assert!(MAX_TITLE_POOL_BYTES >= 12 * super::MAX_OPERATION);
/// Operations with one number on a title and one signer that wait at a time. One can be accepted: a client that tries
/// again in other words has two.
pub const MAX_RIVALS: usize = 4;
/// Rounds that each further replica waits before it proposes an operation that another should have proposed: one to
/// propose, one to reach here, one in reserve.
pub const BACKUP_ROUNDS: u64 = 3;
/// Ticks for which an operation is held back while the one before it is missing: 5 s, in which a client has tried
/// again.
pub const HELD_TICKS: u64 = 20;
/// Bytes of operations that wait up to which any are held back: nobody fills the pool with what cannot be ordered.
pub const MAX_HOLDING_BYTES: usize = MAX_POOL_BYTES / 4;
/// Operations, none of them large, whose signatures were verified on admission and are not verified again: those of a
/// second.
pub const MAX_ADMITTED_REMEMBERED: usize = 1024;
/// Sealed operations that all replicas together propose between two ticks: 32 a second, each for some 6 ms of every
/// core thread, leave four fifths of it to everything else.
pub const SEALED_PER_TICK: usize = 8;
/// Bytes from which on an operation is large: it changes more than a few records.
pub const LARGE_OPERATION: usize = 4 * 1024;
/// Bytes of large operations that one replica proposes between two ticks, beside the first: five operations of 20 kB a
/// second where there are four. Each takes everybody as long as a dozen small ones, and there is no signing what more
/// of them change.
pub const LARGE_BYTES_PER_TICK: usize = 6 * 1024;
/// Ticks after which an operation that nobody has proposed yet is forwarded to the other replicas: most are ordered by
/// then.
pub const FORWARD_TICKS: u64 = 2;
/// Ticks after which it is forwarded once more, at most; the distance doubles until there.
pub const MAX_FORWARD_TICKS: u64 = 256;
/// Bytes of operations forwarded at one tick, unless one operation has more.
pub const MAX_FORWARDED_AT_ONCE: usize = 32 * 1024;
/// Bytes of operations that wait here because one peer forwarded them: a sixteenth of the pool.
pub const MAX_FORWARDED_BYTES: usize = MAX_POOL_BYTES / 16;
/// Operations of one peer that are looked at between two ticks: what it may forward at one, if they are of usual size.
pub const MAX_FORWARDED_CHECKS: u32 = 128;
/// Ticks in which a peer makes up for an operation that it forwarded and that was refused: half as many a second as a
/// carrier may have for ever ([`VAIN_OPERATION_MS`]).
pub const TICKS_FOR_FORWARDED_IN_VAIN: u32 = 2;
/// Ticks of that at most: two minutes, after which a peer is heard again.
pub const MAX_OWED_FOR_FORWARDED: u32 = MAX_FORWARDED_CHECKS + 480;
/// Open operations that a sealed one costs as much to look at as: milliseconds against a twentieth of one.
pub const COST_OF_FORWARDED_ENVELOPE: u32 = 64;

// --- sealed operations ---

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
/// Envelopes checked on admission at a time, each for 5 ms of one core: whoever sends junk leaves the others to the
/// order.
pub const MAX_ENVELOPE_CHECKS: usize = 1;
/// Envelopes lately taken in whose digests are remembered: one that is sent again is not checked again.
pub const MAX_ENVELOPES_REMEMBERED: usize = 1024;

// --- what was carried in vain ---

/// Milliseconds of agreed time in which a replica makes up for one refused operation that it carried. At four a second
/// one liar takes everybody 0.1 % of a core, and what they remember of it for an hour is some 25 MB.
pub const VAIN_OPERATION_MS: u64 = 250;
/// How far ahead it may be with that: a block full of refused operations.
pub const MAX_VAIN_MS: u64 = MAX_OPERATIONS_PER_BLOCK as u64 * VAIN_OPERATION_MS;
/// Operations in one block of a replica beyond that which are looked at: a fifth of a millisecond in each round. Owners
/// whose operations it carries are served more slowly, not given up.
pub const MAX_DOUBTFUL_OPERATIONS: usize = 4;
/// Operations that a replica looks at before it proposes them, in each block, while others are close to doubting it: 3
/// ms.
pub const MAX_JUDGED_PER_BLOCK: usize = 64;
/// Refused operations that an envelope in vain costs as much as: six milliseconds, and two outcomes.
pub const COST_OF_VAIN_ENVELOPE: u64 = 32;
/// Milliseconds of agreed time for which nothing sealed is taken of who carried an envelope that is none: correct
/// replicas look at each before, and one among others costs everybody a check of all.
pub const FALSE_ENVELOPE_MS: u64 = 60_000;
/// Commits between the one that executes an operation and one that carries it again, at most, if its carrier did not
/// know of the first: several proposals after [`REPROPOSE_ROUNDS`].
pub const SAME_TIME_COMMITS: u64 = 256;

// --- what peers may send and ask for ---

/// Bytes of payloads of one author's blocks that are in the graph and of no use so far, before its blocks are left to
/// be pulled by those who need them: more than a correct author has under way at full load, when blocks take sixteen
/// rounds to be ordered.
pub const MAX_IDLE_BYTES: usize = 16 * PAYLOAD_FOR_OPERATIONS;
/// Of these, what is forgotten at each tick: 256 KiB a second, for what a correct replica carries in vain. It is what a
/// liar can fill the others' disks with.
pub const IDLE_BYTES_PER_TICK: usize = 64 * 1024;
/// Operations of which a replica remembers in whose blocks they were of use: those of some seconds.
pub const MAX_CREDITED: usize = 8 * MAX_OPERATIONS_PER_BLOCK;
/// Bytes of messages that brought nothing, of one peer between two ticks, after which it is not read from until the
/// next, but for what [`INBOUND_BYTES`](super::INBOUND_BYTES) has room for: a megabyte takes some 3 ms to decrypt, copy
/// and hash.
pub const MAX_VAIN_BYTES: usize = 1024 * 1024;
/// Bytes that a short message counts as: it is taken from the link, decoded and looked at.
pub const MIN_VAIN_BYTES: usize = 4 * 1024;
/// Bytes of blocks gathered for the answer to one fetch: half of what an answer holds, so that the last one fits in.
pub const FETCH_ANSWER: usize = MAX_BLOCKS_ANSWER / 2;
/// Blocks of one peer that may be checked between two ticks without entering the graph: invalid, unwelcome, or ahead of
/// their parents. A correct peer has a few dozen; 256 checks take some 15 ms, a sixteenth of a tick.
pub const MAX_VAIN_CHECKS: u32 = 256;
/// Work between two ticks on one peer's requests for blocks, in answers from memory.
pub const MAX_FETCH_COST: u32 = 64;
/// Answers from memory that an answer over many rounds costs as much as, since it may fill a message.
pub const COST_OF_DEEP_FETCH: u32 = 8;
/// Blocks looked up on the disk that cost as much as an answer from memory.
pub const LOOKUPS_PER_FETCH_COST: usize = 16;
/// Start-up questions of one peer answered between two ticks: one is asked at each tick and each new link.
pub const MAX_STARTUP_ANSWERS: u32 = 4;
/// Messages about heads of one peer that are looked at between two ticks: a correct one sends a share or two, a
/// question, and answers one with three; some more come at once after a stall.
pub const MAX_HEADS_HEARD: u32 = 32;
/// Ticks for which a peer that sent a false signature of a head is not heard about heads, at most: a minute. A false
/// one costs 5 ms.
pub const MAX_DISTRUST_TICKS: u32 = 256;

// --- rows and outcomes ---

/// Bytes of an encoded genesis: a zone of a million names.
pub const MAX_GENESIS: usize = 256 * 1024 * 1024;
/// Bytes of the stored state machine's small rows.
pub const MAX_META_ROW: usize = 1024 * 1024;
/// Bytes of a stored certificate with its to-be-signed part.
pub const MAX_CERTIFICATE_ROW: usize = 16 * 1024;
/// Milliseconds that an outcome can be asked for at least.
pub const OUTCOME_KEPT_MS: u64 = 600_000;
/// Refusals that can be asked for at most; of older ones the digest alone is kept. With all its names one may have a
/// kilobyte.
pub const MAX_REFUSALS: usize = 10_000;
