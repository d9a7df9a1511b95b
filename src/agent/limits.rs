//! Limits of this crate, each with its unit and reason, and those of the crates that it depends on.

pub use torrens_client::limits::*;
pub use torrens_dns::limits::*;

// --- Agent ---

/// Maximum size of a request on any transport, in bytes (RFC 1035 §4.2.2).
pub const MAX_AGENT_MESSAGE: usize = 65_535;
/// Maximum number of UDP requests handled concurrently on each address, where each further KiB of a request counts as
/// one more. Others wait in the socket buffer. It exceeds the update and query queues together.
pub const MAX_AGENT_DATAGRAMS: usize = 8192;
/// Maximum number of requests handled concurrently on one TCP connection (RFC 7766 §6.2.1.1).
pub const MAX_AGENT_PIPELINE: usize = 128;
/// Length of the TCP accept queue.
pub const AGENT_BACKLOG: i32 = 1024;
/// Attempts to find a port that is free for both UDP and TCP, when listening on port 0.
pub const AGENT_BIND_ATTEMPTS: usize = 16;
/// Maximum number of unsent messages on a connection. A transfer of 100,000 RRsets takes about a thousand.
pub const MAX_AGENT_TRANSFER_MESSAGES: usize = 65_536;
/// Maximum number of zone transfers that read from the cluster concurrently. Each holds whole titles in memory.
pub const MAX_AGENT_TRANSFERS: usize = 4;
/// Maximum number of queries that read from the cluster concurrently. Each uses a connection to every replica.
pub const MAX_AGENT_QUERIES: usize = 32;
/// Maximum number of unanswered queries and transfers. Further ones get SERVFAIL.
pub const MAX_QUEUED_QUERIES: usize = 1024;
/// Milliseconds for which a zone's SOA and NS records are cached, for answers that do not depend on the serial.
pub const APEX_CACHE_MS: u64 = 5_000;
/// Maximum number of updates in the replay cache: about 60 MB, and 3,400 a second at the usual TSIG fudge of 300 s.
pub const MAX_REMEMBERED_UPDATES: usize = 1_048_576;
/// Maximum number of attempts by a command at a change that conflicts with concurrent changes to the same title.
pub const MAX_UPDATE_TRIES: usize = 8;
/// Maximum number of titles that the agent updates concurrently. Each uses up to two connections to every replica.
pub const UPDATE_TURNS: usize = 64;
/// Maximum number of unanswered updates: a few seconds of work. Further ones get SERVFAIL.
pub const MAX_QUEUED_UPDATES: usize = 4096;
/// Milliseconds after which an update that has not been applied gets SERVFAIL. Clients give up sooner.
pub const MAX_QUEUE_WAIT_MS: u64 = 30_000;
/// Number of names at which the agent stops adding updates to a group. It bounds the read that precedes an operation.
pub const MAX_BATCH_NAMES: usize = 128;
/// Maximum encoded size of merged changes, in bytes. With its header and signatures, the operation stays below the
/// 4 KiB from which replicas throttle it as large (`LARGE_OPERATION`).
pub const MAX_MERGED_BYTES: usize = 3 * 1024;
/// Maximum number of milliseconds that the agent waits for more updates to merge.
pub const MAX_GATHER_MS: u64 = 50;
/// Milliseconds without updates after which a title's task ends.
pub const TITLE_IDLE_MS: u64 = 10_000;
/// Milliseconds after concurrent updates to a title during which a single update counts as part of the same burst.
pub const CONCURRENT_UPDATES_MS: u64 = 1_000;
/// Maximum number of milliseconds that a single update waits to be served. Some clients time out after two seconds.
pub const LONE_UPDATE_WAIT_MS: u64 = 1_000;
/// Milliseconds to wait for the remaining replicas once f + 1 serve a change, because a CA may query any of them for a
/// challenge record. A Byzantine or hanging replica adds this delay to every update that waits to be served.
pub const SEEN_EVERYWHERE_MS: u64 = 500;
