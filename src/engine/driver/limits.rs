//! Limits of this crate, each with its unit and reason, and those of the crates that it depends on.

pub use torrens_state::limits::*;
pub use torrens_store::limits::*;

/// Bytes of operations in one block. The other half of the payload is reserved for shares and nonces.
pub const PAYLOAD_FOR_OPERATIONS: usize = MAX_PAYLOAD / 2;
/// Bytes of operations that wait at one replica to be ordered.
pub const MAX_POOL_BYTES: usize = 16 * 1024 * 1024;
/// The part of those bytes that only requests with a slot may use: more than one title's 24 keys can fill.
pub(crate) const POOL_RESERVE_BYTES: usize = MAX_POOL_BYTES / 8;
/// Bytes in the pool that one key has signed for one chain: thousands of small requests, or a dozen of the largest.
pub const MAX_TITLE_POOL_BYTES: usize = MAX_POOL_BYTES / 16;
/// Pending requests with the same chain, sequence number and signer. Only one can be accepted, but a client may retry
/// with a different one.
pub const MAX_RIVALS: usize = 4;
/// Rounds that each backup rank waits before it proposes an operation: one for the previous rank to propose it, one for
/// that block to arrive, and one in reserve.
pub const BACKUP_ROUNDS: u64 = 3;
/// Ticks for which an operation is held back while its predecessor is missing: 5 s, within which a client retries.
pub const HELD_TICKS: u64 = 20;
/// Pool size in bytes above which no operation is held back, so that a client cannot fill the pool with operations that
/// cannot be ordered.
pub const MAX_HOLDING_BYTES: usize = MAX_POOL_BYTES / 4;
/// Above that size, a signer with this many pending bytes on a chain can add no more.
pub(crate) const SHORT_LANE_BYTES: usize = 16 * 1024;
/// Sealed operations that all replicas together propose per tick. That is 32 a second, at about 6 ms each on every core
/// thread, which leaves four fifths of the thread's time for other work.
pub const SEALED_PER_TICK: usize = 8;
/// Bytes of paced large requests that one replica proposes per tick, after the first: five requests of 20 kB per second
/// in a cluster of four. Each costs as much as a dozen small ones.
pub const LARGE_BYTES_PER_TICK: usize = 6 * 1024;
/// Ticks after a small operation during which large operations are paced.
pub const SMALL_OPERATION_TICKS: u64 = 2;
/// Estimated cost of one peer's forwarded operations that a replica takes on per tick, and in a burst. Without this
/// limit, a Byzantine replica could spend the correct replicas' budgets.
pub const FORWARDED_PER_TICK_US: u64 = 4000;
pub const FORWARDED_BURST_US: u64 = 160_000;
/// Ticks after which an operation that no replica has proposed is forwarded to the other replicas. Most operations are
/// ordered by then.
pub const FORWARD_TICKS: u64 = 2;
/// The longest interval between two forwardings of an operation, in ticks. The interval doubles up to this limit.
pub const MAX_FORWARD_TICKS: u64 = 256;
/// Bytes of operations that are forwarded per tick. A single larger operation is still forwarded.
pub const MAX_FORWARDED_AT_ONCE: usize = 32 * 1024;
/// Bytes in the pool that one peer has forwarded: a sixteenth of the pool.
pub const MAX_FORWARDED_BYTES: usize = MAX_POOL_BYTES / 16;
/// Forwarded operations of one peer that are checked per tick: as many of typical size as it may forward per tick.
pub const MAX_FORWARDED_CHECKS: u32 = 128;
/// Penalty in ticks for a peer that forwarded a request that was refused.
pub const TICKS_FOR_FORWARDED_IN_VAIN: u32 = 2;
/// The cap on a peer's accumulated penalty, in ticks. Its forwarded requests are ignored for at most two minutes.
pub const MAX_OWED_FOR_FORWARDED: u32 = MAX_FORWARDED_CHECKS + 480;
/// Payload bytes in the graph from one author that have had no effect so far. Above this limit, its blocks are accepted
/// only when another author's block refers to them. It exceeds what a correct author has in flight at full load, when
/// blocks take sixteen rounds to be ordered.
pub const MAX_IDLE_BYTES: usize = 16 * PAYLOAD_FOR_OPERATIONS;
/// Bytes deducted from each author's total at every tick, 256 KiB a second, because correct replicas also propose some
/// useless data. A Byzantine replica can fill the others' disks at this rate.
pub const IDLE_BYTES_PER_TICK: usize = 64 * 1024;
/// Rounds without a block from a member after which backup proposers no longer wait for it.
pub(crate) const PROPOSER_ABSENT_ROUNDS: u64 = 8;
/// Ticks between two answers to a peer's query for attested heads, which have 5 to 150 KB.
pub(crate) const ATTESTED_ANSWER_TICKS: u32 = 4;
/// The most useless bytes that count against one peer: more than its link buffers, and repaid in two seconds.
pub(crate) const MAX_USELESS_DEBT: usize = 8 * MAX_VAIN_BYTES;
/// Bytes of useless messages from one peer per tick. Beyond this, the shell stops reading from the peer until later ticks
/// have repaid the excess. Decrypting, copying and hashing a megabyte takes about 3 ms.
pub const MAX_VAIN_BYTES: usize = 1024 * 1024;
/// The minimum bytes charged for a useless message, to cover the fixed cost of receiving, decoding and examining it.
pub const MIN_VAIN_BYTES: usize = 4 * 1024;
/// Bytes of blocks collected for the answer to one fetch: half of the largest answer, so that one more block fits.
pub const FETCH_ANSWER: usize = MAX_BLOCKS_ANSWER / 2;
/// Rounds of blocks in the first answer of a wait, and after a lost one: about 5 KiB with four members and no payloads.
pub(crate) const FIRST_ANSWER_ROUNDS: usize = 4;
/// The same for a peer that reports being behind, but is not waited for.
pub(crate) const FIRST_CATCH_UP_ROUNDS: usize = 32;
/// Ticks that an answer should take: more than a round trip, but not so long that its recipient asks a second peer.
pub(crate) const ANSWER_TICKS: std::ops::Range<u64> = 4..RANGE_HEDGE_TICKS + 2;
/// Rounds in an answer after several links have broken. The second round names the blocks that are missing from the first.
pub(crate) const MIN_ANSWER_ROUNDS: usize = 2;
/// Blocks from one peer that are verified per tick without entering the graph, because they are invalid, over a limit
/// or ahead of their parents. A correct peer sends a few dozen. 256 checks take about 15 ms, a sixteenth of a tick.
pub const MAX_VAIN_CHECKS: u32 = 256;
/// The budget per tick for one peer's block requests. An answer from memory costs one unit.
pub const MAX_FETCH_COST: u32 = 64;
/// The cost of a block request that spans many rounds, whose answer may fill a message, in units of that budget.
pub const COST_OF_DEEP_FETCH: u32 = 8;
/// Block lookups on disk that cost one unit of that budget.
pub const LOOKUPS_PER_FETCH_COST: usize = 16;
/// Start-up questions from one peer that are answered per tick. A correct peer asks one per tick and one per new link.
pub const MAX_STARTUP_ANSWERS: u32 = 4;
/// Head messages from one peer that are examined per tick. A correct peer sends one or two shares, a query, and three
/// messages in answer to a query. A few more arrive at once after a stall.
pub const MAX_HEADS_HEARD: u32 = 32;
/// The longest time, in ticks, for which a peer's head messages are ignored after it sent an invalid signature: a
/// minute. Detecting an invalid signature costs 5 ms.
pub const MAX_DISTRUST_TICKS: u32 = 256;
/// Locally computed heads that wait for their signature. A head covers all earlier ones, so the oldest is dropped.
pub const PENDING_HEADS: usize = 8;
/// Head signature shares that are kept per peer, which may be a few heads ahead of this replica.
pub const HEADS_PER_PEER: usize = 4;
/// Rounds of blocks kept below the newest signed checkpoint, unless the shell prunes by age, as the runtime does.
/// A replica that is further behind uses state sync.
pub const BLOCKS_KEPT_ROUNDS: u64 = 10 * ORDER_DEPTH;
/// Rounds that are pruned at a time. Each step leaves a range tombstone in the store.
pub const PRUNE_STEP_ROUNDS: u64 = 1024;
/// Ticks that a peer has to deliver one chunk of the state before another peer is asked: 5 s.
pub const SYNC_PATIENCE: u64 = 20;
/// Ticks without an answer after which a probe finds out whether one is in flight.
pub(crate) const SYNC_SILENCE_TICKS: u64 = 2;
/// Doublings of [`SYNC_PATIENCE`] for the manifest, which one peer must supply whole.
pub(crate) const MAX_SYNC_DOUBLINGS: usize = 2;
/// How often that time is granted again when all peers are late, before a sync moves to a newer checkpoint.
pub(crate) const MAX_SYNC_EXTENSIONS: u32 = 3;
/// Ticks after which excluded peers are asked again although others still deliver.
pub(crate) const SYNC_READMISSION_TICKS: u64 = 4 * SYNC_PATIENCE;
/// Bytes of the first chunk on a link, and of the smallest. It arrives in time at 26 kbit/s.
pub(crate) const MIN_SYNC_CHUNK: usize = 16 * 1024;
/// Ticks that a chunk should take: longer than a round trip, and half of [`SYNC_PATIENCE`] at most.
pub(crate) const SYNC_CHUNK_TICKS: std::ops::Range<u64> = 4..10;
/// State rows for which a peer gets one more tick to deliver its first chunk. It must first index all rows, at about
/// 200,000 a second on a machine that is not busy.
pub const SYNC_ROWS_INDEXED_PER_TICK: u64 = 10_000;
/// Milliseconds by which consensus time may lag the local clock when operations are proposed. If it lags more, the
/// replica first proposes an empty block. This is far below an operation's validity period.
pub const QUIET_MS: u64 = 1_000;
/// The cost of checking a forwarded sealed operation, in plain operations: milliseconds against 0.05 ms.
pub const COST_OF_FORWARDED_ENVELOPE: u32 = 64;
/// Nonce commitments that are kept ready in ordered blocks: enough for one second of signing at full load.
pub const NONCES_AHEAD: usize = 512;
/// Signature shares that are computed per call, about 50 ms of work, so that many assignments do not delay blocks.
pub const MAX_SIGNED_AT_ONCE: usize = 512;
/// Rounds that a replica may be behind a signed checkpoint and still catch up by fetching blocks.
pub const SYNC_BEHIND_ROUNDS: u64 = 2 * ORDER_DEPTH;
/// Operations that a replica may be behind a signed checkpoint and still execute all of them: each costs about 0.1 ms.
pub const SYNC_BEHIND_OPERATIONS: u64 = 10_000;
/// Rows that state sync copies in about the time that one operation takes to execute. This keeps a replica from syncing
/// a large state to skip a few operations.
pub const SYNC_ROWS_PER_OPERATION: u64 = 8;
/// Ticks without a commit after which a replica that cannot reach a signed checkpoint of a later epoch by blocks, or an
/// observer that cannot reach any, syncs to it.
pub const CROSSING_PATIENCE: u32 = 8;
/// Blocks of one member that may bypass the graph's memory bounds during one transition, and their bytes. A correct member
/// needs this only for the twins among its closing blocks.
pub const MAX_WAIVED_BLOCKS: usize = 256;
pub const MAX_WAIVED_BYTES: usize = 16 * MAX_PAYLOAD;
/// Milliseconds before a share store that has failed is used again.
pub const SHARE_STORE_RETRY_MS: u64 = 1000;
/// Block keys that a replica remembers having announced. Each epoch change adds one.
pub const WATCHED_BLOCK_KEYS: usize = 256;
/// Messages checked and keys advanced in one call of `tend_keys`. Each can take tens of milliseconds.
pub const KEY_STEPS_PER_TURN: usize = 8;
/// Milliseconds between statements with pieces for a member that was sent pieces of the same key before.
pub const REPEATED_PIECES_MS: u64 = 1000;
/// The number of such statements that a member gets in a burst, without waiting.
pub const REPEATED_PIECES_BURST: u64 = 16;
/// Rounds of blocks that the check of a store holds in memory at a time.
pub(crate) const INTEGRITY_CHECK_ROUNDS: u64 = 64;

/// Ticks without a commit after which a replica that prepares a forced recovery fetches the members' last blocks.
pub const CONVERGENCE_TICKS: u32 = 4;
/// The number of complete rounds that it fetches again.
pub const CONVERGENCE_ROUNDS: u64 = 6;
/// How often all peers may fail to serve a checkpoint before it counts as part of a lost history.
pub const MAX_SYNC_FAILURES: u32 = 4;
/// Ticks for which the checkpoints of a peer are ignored after it has announced a lost one.
pub const LOST_CHECKPOINT_TICKS: u32 = 240;

// --- Pacing of retries ---

/// Bytes of a delivered block for which its repetition waits one tick. An empty block, which wakes peers, does not wait.
pub(crate) const REPEATED_BYTES_PER_TICK: usize = 1024;
/// The longest such wait, in ticks.
pub(crate) const MAX_BLOCK_REPEAT_TICKS: usize = 20;
/// Retries in flight to one peer that are remembered. Further ones are not paced.
pub(crate) const MAX_TRACKED_RETRIES: usize = 1024;
/// Ticks after which an answer counts as slow. The first can come at once, so two prove a whole interval.
pub(crate) const SLOW_ANSWER_TICKS: u64 = 2;
/// The bytes that explain one tick of a link's delay: 256 kbit/s.
pub(crate) const SLOWEST_BYTES_PER_TICK: u64 = 8 * 1024;
/// How long a link counts as slow, as a multiple of the wait that its delay causes.
pub(crate) const FETCH_PATIENCE_SPAN: u64 = 8;
/// Ticks for which one peer's answer is awaited before a second peer is asked: for named blocks, and for a range of
/// rounds, which can take a megabyte.
pub(crate) const FETCH_HEDGE_TICKS: u64 = 2;
pub(crate) const RANGE_HEDGE_TICKS: u64 = 8;
/// The limit on each of these waits, in ticks.
pub(crate) const MAX_FETCH_WAIT_TICKS: u64 = 20;
/// Ticks after which a deferred request leaves without an echo. A link that is silent for so long is closed.
pub(crate) const MAX_ECHO_TICKS: u64 = 120;
/// Ticks in which the minimum bandwidth carries a full answer, with a margin for other traffic: 6 s.
pub(crate) const FULL_ANSWER_TICKS: u64 = 24;
/// Ticks after which a request counts as lost without an echo. At 70 kbit/s, a megabyte arrives sooner.
pub(crate) const MAX_ANSWER_TICKS: u64 = 480;
/// Ticks of a link's delay that distance can explain.
pub(crate) const MAX_DISTANCE_TICKS: u64 = 4;

// --- Waiting for a lagging member ---

/// Ticks without progress of the oldest work after which it has stalled: 5 s, several times what a step takes at full load.
pub(crate) const STALL_TICKS: u64 = 20;
/// Rounds that must also have passed. A step of key generation takes three commits, or about 25 rounds.
pub(crate) const STALL_ROUNDS: u64 = 36;
/// The same for signatures. One without an ECDSA presignature takes up to 75 if spare dealers step in.
pub(crate) const SIGNING_STALL_ROUNDS: u64 = 96;
/// A step that has taken this many times as long needs only that fraction of the rounds. For signatures it is twice this.
pub(crate) const SLOW_STALL_FACTOR: u64 = 3;
/// Ticks for which the quorum may need a throttled member before the others wait for one that lags: 2 s.
pub(crate) const FLOOD_STALL_TICKS: u64 = 8;
/// Ticks of an epoch change after which the members wait for its newcomers: 5 minutes, in which most copy the state.
pub(crate) const NEWCOMER_STALL_TICKS: u64 = 1200;
/// Rounds by which a member's last block must trail for a wait to start. Scheduling alone causes less.
pub(crate) const LAGGING_ROUNDS: u64 = 2 * CATCH_UP_ROUNDS;
/// Rounds by which it may trail during a wait. Its share of a state root should arrive within [`HEADS_PER_PEER`] heads.
pub(crate) const IN_STEP_ROUNDS: u64 = 3;
/// Ticks of silence after which a peer counts as down: 10 s.
pub(crate) const REACHABLE_TICKS: u64 = 40;
/// Bytes of blocks per tick while a needed peer lags, divided by the square of the number of members: 16 KiB/s with four.
pub(crate) const WAITING_BYTES_PER_TICK_FACTOR: usize = 256;
/// The longest delay of a block, in ticks: 30 s, in which the minimum bandwidth carries the largest blocks of all members.
pub(crate) const MAX_BLOCK_DELAY_TICKS: u64 = 120;
/// Ticks for which a wait outlasts the stall: 15 s.
pub(crate) const WAITING_LINGER_TICKS: u64 = 60;
/// Bytes of requests after which a waiting replica adds no further one to a block.
pub(crate) const WAITING_REQUEST_BYTES: usize = 16 * 1024;
/// [`IDLE_BYTES_PER_TICK`] during a wait or a late round: 16 KiB/s. The full rate would fill the minimum bandwidth.
pub(crate) const SCARCE_IDLE_BYTES_PER_TICK: usize = IDLE_BYTES_PER_TICK / 16;
/// Ticks for which a replica is behind before it reports that, and between its reports: 2 s, or several round trips.
pub(crate) const LAG_REPORT_TICKS: u64 = 8;
