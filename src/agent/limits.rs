//! Limits of this crate, each with its unit and reason, and those of the crates that it depends on.

pub use torrens_client::limits::*;
pub use torrens_dns::limits::*;

// --- Agent ---

/// Maximum size of a request on any transport, in bytes (RFC 1035 §4.2.2).
pub const MAX_AGENT_MESSAGE: usize = 65_535;
/// Maximum number of UDP requests handled concurrently on each address. Further requests wait in the socket buffer.
pub const MAX_AGENT_DATAGRAMS: usize = 64;
/// Length of the TCP accept queue.
pub const AGENT_BACKLOG: i32 = 1024;
/// Attempts to find a port that is free for both UDP and TCP, when listening on port 0.
pub const AGENT_BIND_ATTEMPTS: usize = 16;
/// Maximum number of messages in one zone transfer. A title takes a few dozen at most.
pub const MAX_AGENT_TRANSFER_MESSAGES: usize = 65_536;
/// Number of updates kept for duplicate detection: more than one a second for 10 minutes.
pub const MAX_REMEMBERED_UPDATES: usize = 1024;
/// Maximum number of attempts at an update that conflicts with concurrent changes to the same title.
pub const MAX_UPDATE_TRIES: usize = 8;
/// Number of locks that serialize updates. Each title maps to one of them.
pub const UPDATE_TURNS: usize = 64;
/// Milliseconds to wait for the remaining replicas to serve a confirmed change, because a CA may query any of them for
/// a challenge record. A Byzantine or lagging replica adds this delay to every update, and some clients time out after
/// two seconds.
pub const SEEN_EVERYWHERE_MS: u64 = 500;
