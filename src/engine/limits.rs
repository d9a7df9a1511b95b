//! Limits of this crate, each with its unit and reason, and those of the crates that it depends on.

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
/// How long a client waits for a connection to a replica, or for a proof of the membership.
pub const CLIENT_CONNECT_MS: u64 = 5_000;
/// How long a client waits for the first replicas before it asks all of them.
pub const CLIENT_WIDEN_MS: u64 = 1_000;
/// How long a client asks a replica last after it was unreachable or slow.
pub const CLIENT_AVOID_MS: u64 = 5_000;
/// The first and the longest pause before a client asks a replica again.
pub const CLIENT_RETRY_MS: (u64, u64) = (20, 500);
/// The shortest interval at which a client connects to one replica, or asks it for the membership.
pub const CLIENT_REDIAL_MS: u64 = 100;
/// How long a request stays valid after the client's time limit. This allows for clock skew and `Client::resume`.
pub const REQUEST_GRACE_MS: u64 = 60_000;
