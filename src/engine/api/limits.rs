//! Limits of this crate, each with its unit and reason, and those of the crates that it depends on.

use std::time::Duration;

pub use torrens_ledger::limits::*;
pub use torrens_runtime::limits::*;

/// Bytes in a frame from a client: the largest request, sealed.
pub const MAX_CALL_FRAME: usize = 128 * 1024;
/// Bytes in a frame from a replica.
pub const MAX_RESPONSE_FRAME: usize = 4 * 1024 * 1024;
/// How long a replica holds a call that waits for an outcome.
pub const MAX_WAIT_MS: u64 = 10_000;
/// Unanswered calls on one client connection.
pub const MAX_CALLS_PER_CONNECTION: usize = 4096;
/// The default time limit of a client's operations.
pub const CLIENT_TIMEOUT_MS: u64 = 30_000;
/// How long a client waits for a connection to a replica.
pub const CLIENT_CONNECT_MS: u64 = 5_000;
/// How long a client waits for the first replicas before it asks all of them.
pub const CLIENT_WIDEN_MS: u64 = 1_000;
/// How long a client asks a replica last after it was unreachable or slow.
pub const CLIENT_AVOID_MS: u64 = 5_000;
/// How long a client asks a replica last after it held on to a request that f + 1 others rejected.
pub const CLIENT_SHUN_MS: u64 = 300_000;
/// How long a client waits for a quorum to confirm the membership, once f + 1 members have answered.
pub const CLIENT_SURVEY_MS: u64 = 3_000;
/// How long a client relies on that confirmation.
pub const CLIENT_SURVEY_INTERVAL_MS: u64 = 300_000;
/// The first and the longest pause before a client asks a replica again.
pub const CLIENT_RETRY_MS: (u64, u64) = (20, 500);
/// The shortest interval at which a client connects to one replica, or asks it for the membership.
pub const CLIENT_REDIAL_MS: u64 = 100;
/// How long a request stays valid after the client's time limit. This allows for clock skew and `Client::resume`.
pub const REQUEST_GRACE_MS: u64 = 60_000;
/// Bytes in a file of a member's directory, apart from the database: a genesis or a receipt for the membership.
pub const MAX_MEMBER_FILE: u64 = 16 * 1024 * 1024;
/// Client connections to one node. A node also leaves half of its file descriptors to the database and the peer links.
pub const MAX_CLIENT_CONNECTIONS: usize = 4096;
/// Client prefixes whose use a node remembers. It must exceed twice [`MAX_CLIENT_CONNECTIONS`].
pub const MAX_CLIENT_PREFIXES: usize = 4 * MAX_CLIENT_CONNECTIONS;
/// How long a node keeps a client connection on which no complete call arrives and no response leaves.
pub const CLIENT_IDLE_MS: u64 = 60_000;
/// One client prefix may spend this reciprocal fraction of a core on handshakes, envelopes, rejected or repeated requests,
/// receipts, and calls that wait without a result.
pub const CLIENT_CPU_DIVISOR: u32 = 4;
/// Microseconds of that CPU time that a prefix may spend at once.
pub const CLIENT_CPU_BURST_US: u64 = 1_000_000;
/// Microseconds that a prefix is charged for a TLS handshake or a receipt.
pub const CLIENT_FIXED_COST_US: u64 = 250;
/// Bytes of admitted requests that wait for a node's consensus thread.
pub const MAX_QUEUED_REQUEST_BYTES: usize = 16 * 1024 * 1024;
/// Bytes that a queued request counts at least, so that clients fill at most half of [`CORE_INPUTS`].
pub const MIN_QUEUED_REQUEST_BYTES: usize = 2 * MAX_QUEUED_REQUEST_BYTES / CORE_INPUTS;
/// Calls that wait at one node. One client prefix can have two thirds of those that the others leave.
pub const MAX_WAITING_CALLS: usize = 16 * 1024;
/// Microseconds that a prefix is charged for each second of a wait that ends without an answer: one lookup per commit.
pub const WAIT_COST_US: u64 = 40;
/// Receipts that one node prepares at a time.
pub const MAX_PENDING_RECEIPTS: usize = 1024;
/// Receipts that it prepares for one connection at a time.
pub const MAX_RECEIPTS_PER_CONNECTION: usize = 64;
/// How often a node records the time, from which the clock guard measures its downtime at the next start.
pub const CLOCK_RECORD_INTERVAL: Duration = Duration::from_secs(3600);
/// How long members have to approve a proposal that a client drafts.
pub const PROPOSAL_LIFETIME_MS: u64 = 24 * 60 * 60 * 1000;
/// How long a `LocalCluster` waits for a replica to become ready, or for one step of a membership change.
pub const LOCAL_CLUSTER_WAIT_MS: u64 = 180_000;
