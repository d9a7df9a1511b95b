//! Client timeouts and input size limits.

use super::HEAD_INTERVAL_MS;

/// Bytes of an answer that a client reads: a title with its full allowance of records in presentation form.
pub const MAX_ANSWER: usize = 8 * 1024 * 1024;
/// Bytes of the file that describes a network: 64 replicas and as many zones as a plan has.
pub const MAX_CLUSTER_FILE: usize = 256 * 1024;
/// Bytes of an outcome or acknowledgement that a client reads: a few fields, with a message for the owner.
pub const MAX_OUTCOME_ANSWER: usize = 16 * 1024;
/// Different answers kept from one replica while a read looks for agreement: one that keeps changing what it says
/// costs no more memory than this.
pub const MAX_ANSWERS_PER_REPLICA: usize = 4;
/// Milliseconds in which a replica answers a DNS query, if it is ready.
pub const PROBE_TIMEOUT_MS: u64 = 500;
/// Times that a check asks a server before it counts as silent.
pub const PROBE_TRIES: u32 = 4;
/// Zones of which a look at the whole network verifies an answer of each replica: `torrens check` does it for any.
pub const MAX_ZONES_LOOKED_AT: usize = 8;
/// Milliseconds after which a check asks those again that are behind: a version reaches all replicas in far less.
pub const CHECK_AGAIN_MS: u64 = 1_000;
/// Seconds that a heartbeat may be late, for signing it and for clocks that differ.
pub const HEARTBEAT_GRACE: u64 = 60;
/// Commits that a replica may be behind without anything wrong: some seconds of a busy network.
pub const BEHIND_COMMITS: u64 = 200;
/// Milliseconds by which a clock may differ from the others' before its operator is told.
pub const CLOCKS_DIFFER_MS: u64 = 60_000;
/// Bytes free on a disk below which its operator is told: hours of a busy network.
pub const DISK_NEARLY_FULL: u64 = 1 << 30;
/// Rounds for which a proven lie is news: a day of a network with little to do, minutes of a busy one.
pub const RECENT_ROUNDS: u64 = 10_000;
/// Milliseconds before signatures end at which operators are told: a day, after all renewals have failed.
pub const SIGNATURES_END_SOON_MS: u64 = 24 * 3600 * 1000;
/// Milliseconds to connect to a replica.
pub const CONNECT_TIMEOUT_MS: u64 = 2_000;
/// Milliseconds for a request that does not wait.
pub const REQUEST_TIMEOUT_MS: u64 = 5_000;
/// Milliseconds after which an operation that is not confirmed goes to all replicas.
pub const ESCALATE_AFTER_MS: u64 = 1_000;
/// Milliseconds of one long poll: short enough that a replica which forgets us is asked again.
pub const POLL_WAIT_MS: u64 = 5_000;
/// Milliseconds between two requests to the same replica for the same thing: first, and at most.
pub const RETRY_MS: (u64, u64) = (25, 1_000);
/// Milliseconds that an owner waits for a confirmation, unless told otherwise.
pub const CLIENT_TIMEOUT_MS: u64 = 30_000;
/// Milliseconds from now that a new operation stays valid.
pub const OPERATION_VALIDITY_MS: u64 = 600_000;
/// Milliseconds that a client waits for a signed head that covers what it has done: two intervals between heads,
/// as long as they are while there is much to do.
pub const HEAD_PATIENCE_MS: u64 = 4 * HEAD_INTERVAL_MS;
/// Seconds for which a client leaves a replica alone that says so, at most.
pub const MAX_RETRY_AFTER_S: u64 = 60;
/// Milliseconds that `status` waits for the replicas that have not answered once enough have.
pub const STRAGGLERS_MS: u64 = 500;
/// Bytes kept of what a replica lied with: 64 of them fit in a file that is read whole.
pub const MAX_EVIDENCE: usize = 3 * 1024;

/// Bytes of what an SSH agent answers: a signature, some hundred.
pub const MAX_AGENT_ANSWER: usize = 4096;

/// Milliseconds that somebody may take to confirm something in a browser: less than an operation is valid.
pub const PASSKEY_WAIT_MS: u64 = 300_000;
