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

// --- ACME gateway ---

/// Maximum size of an ACME request or of a replica's response, in bytes: the largest CSR, encoded twice, fits.
pub const MAX_GATEWAY_MESSAGE: usize = 128 * 1024;
/// Maximum number of connections on each address. It stays below the usual limit of 1,024 file descriptors.
pub const MAX_GATEWAY_CONNECTIONS: usize = 768;
/// Maximum number of those connections from one IPv4 address or IPv6 /64.
pub const MAX_GATEWAY_CONNECTIONS_PER_CLIENT: usize = 512;
/// Seconds after which an idle connection is closed: longer than Go clients keep theirs, so they never race with it.
pub const GATEWAY_IDLE_S: u64 = 120;
/// Number of recent nonces that are accepted.
pub const MAX_GATEWAY_NONCES: usize = 65_536;
/// Maximum number of accounts per credential: ten each for 10,000 hosts.
pub const MAX_GATEWAY_ACCOUNTS: usize = 100_000;
/// Maximum number of contacts of an account.
pub const MAX_GATEWAY_CONTACTS: usize = 10;
/// Maximum size of a contact URL, in bytes.
pub const MAX_GATEWAY_CONTACT: usize = 320;
/// Maximum number of unexpired orders per credential: five each for 10,000 hosts.
pub const MAX_GATEWAY_ORDERS: usize = 50_000;
/// Seconds for which an order and its certificate are kept.
pub const GATEWAY_ORDER_LIFETIME_S: u64 = 3600;
/// Maximum size of a certificate identifier (RFC 9773 §4.1), in bytes.
pub const MAX_GATEWAY_REPLACES: usize = MAX_CERTIFICATE_ID;
/// Number of orders in progress at the replicas: twice what they sign at a time. Further orders wait.
pub const GATEWAY_SLOTS: usize = 32;
/// Number of those orders that one account may have.
pub const GATEWAY_SLOTS_PER_ACCOUNT: usize = 16;
/// Seconds that `finalize` waits before it answers `processing`. lego 4 waits 15 s for a response.
pub const GATEWAY_FINALIZE_WAIT_S: u64 = 8;
/// Milliseconds until issuance is also tried at the next replica, and until it fails. lego polls for 30 s.
pub const GATEWAY_ISSUANCE_MS: (u64, u64) = (10_000, 120_000);
/// The same for a revocation, during which the client waits for the response.
pub const GATEWAY_REVOCATION_MS: (u64, u64) = (3_000, 25_000);
/// The same for the directory and renewal information.
pub const GATEWAY_LOOKUP_MS: (u64, u64) = (500, 10_000);
/// Milliseconds for a request in which a replica waits for consensus, which it does for up to 20 s.
pub const GATEWAY_SUBMIT_TIMEOUT_MS: u64 = 25_000;
/// Milliseconds between attempts when replicas are busy or all have failed: first, and at most.
pub const GATEWAY_PAUSE_MS: (u64, u64) = (250, 2_000);
/// Milliseconds between polls of an order at a replica: first, and at most.
pub const GATEWAY_POLL_MS: (u64, u64) = (100, 1_000);
/// Seconds for which a replica's last failure or issuance time determines its rank.
pub const GATEWAY_RANKING_S: u64 = 300;
/// Seconds for which a title's keys and consent record are cached.
pub const GATEWAY_GRANT_CACHE_S: u64 = 10;
/// Seconds for which the cluster's profiles are cached. They change only with the protocol version.
pub const GATEWAY_PROFILES_CACHE_S: u64 = 600;
/// Seconds by which the agent's clock may be ahead of consensus time before new certificates look stale.
pub const GATEWAY_CLOCK_SKEW_S: u64 = 1800;
/// Maximum number of characters that are passed on from a replica's error message.
pub const MAX_GATEWAY_DETAIL: usize = 1024;
/// Seconds in `Retry-After` for a temporary error, if the replicas gave none.
pub const GATEWAY_RETRY_AFTER_S: u64 = 60;
/// Seconds after which clients should fetch renewal information again, as at the replicas.
pub const GATEWAY_RENEWAL_CHECK_S: u64 = 2 * 3600;
/// Milliseconds around the end of a renewal window in which the cached CAs are refreshed: their age, and clock skew.
pub const GATEWAY_CHAIN_CHANGE_MS: u64 = 60_000;
/// Seconds between checks of whether the gateway's own certificate is due for renewal.
pub const GATEWAY_CERTIFICATE_CHECK_S: u64 = 600;
/// Seconds between checks for new or retired roots.
pub const GATEWAY_ROOTS_CHECK_S: u64 = 60;
