//! Limits of this crate, each with its unit and reason, and those of the crates that it depends on.

pub use torrens_state::limits::*;

/// Bytes of a configuration with its proof, in JSON: a row of 1 MiB and a bucket of 16,000 rows.
pub const MAX_CONFIGURATION_PROOF: usize = 3 * 1024 * 1024;
/// Bytes of a hello from another version of the peer protocol. It is read only to report the version mismatch.
pub const MAX_HELLO: usize = 1024;
/// Bytes of the self-description that a replica sends with each ping.
pub const MAX_ABOUT: usize = 512;
/// Bytes queued for one peer. If 15 peers are all down, the queues take at most 60 MiB.
pub const OUTBOX_BYTES: usize = 4 * 1024 * 1024;
/// Bytes charged for each queued message in addition to its length, to cover its bookkeeping.
pub const OUTBOX_OVERHEAD: usize = 128;
/// Bytes combined into one write to a link. A single message may be longer.
pub const WRITE_BATCH: usize = 64 * 1024;
/// Received messages from one peer that the node has not processed yet: enough to keep the node busy, and few enough
/// not to starve other peers.
pub const INBOUND_MESSAGES: usize = 64;
/// Bytes of received messages from one peer that the node has not processed yet: two of the largest.
pub const INBOUND_BYTES: usize = 2 * MAX_FRAME;
/// Connections that have not authenticated yet. When there are more, the oldest is closed. To keep members out, an
/// attacker must open this many within one round trip.
pub const PENDING_HANDSHAKES: usize = 128;
/// Announced configurations per second from one prefix. Verifying one takes about 2 ms, and one correct sender suffices.
pub const ANNOUNCEMENT_RATE: u32 = 4;
/// Bytes of an announced configuration that add a millisecond to its time limit: 15 senders can share 2 Mbit/s.
pub(crate) const ANNOUNCEMENT_BYTES_PER_MS: u64 = 16;
/// Bytes above which an announced configuration is large. Only [`PENDING_HANDSHAKES`] limits the number of others.
pub const LARGE_ANNOUNCEMENT: usize = 256 * 1024;
/// Large configurations being received at a time. When there are more, the oldest is dropped.
pub const LARGE_ANNOUNCEMENT_READS: usize = 32;
/// Announced configurations that wait for verification.
pub const ANNOUNCEMENTS_QUEUED: usize = 4;
/// Milliseconds for TCP connect, TLS handshake and hello, together.
pub const HANDSHAKE_TIMEOUT_MS: u64 = 5_000;
/// Milliseconds for a host name lookup. It is shorter than a client's request timeout, so that the error names the lookup.
pub const LOOKUP_TIMEOUT_MS: u64 = 4_000;
/// Milliseconds after which a client also tries a replica's next address, as RFC 8305 §5 recommends.
pub const ATTEMPT_DELAY_MS: u64 = 250;
/// Host names whose last working address is kept: four for each member of the largest cluster.
pub const MAX_REMEMBERED_ADDRESSES: usize = 256;
/// Bytes that are read of the file with those addresses.
pub const MAX_ADDRESS_BOOK: u64 = 128 * 1024;
/// Milliseconds between pings. Releases with a 5,000 ms interval close a link whose pings are less than 2,500 ms apart.
pub const PING_INTERVAL_MS: u64 = 2_600;
/// Consecutive pings that may arrive at less than half that interval, as they do after a stall. More count as a flood.
pub const MAX_QUICK_PINGS: u32 = 16;
/// Bytes of a large frame that count as progress: one TLS record.
pub(crate) const LINK_STEP: usize = 16 * 1024;
/// Milliseconds without a complete frame or such a step after which a link counts as dead: eleven pings.
pub const LINK_IDLE_MS: u64 = 30_000;
/// Milliseconds to write one batch. The links of a process that exits close at once; this covers a peer that hangs
/// or is unreachable.
pub const WRITE_TIMEOUT_MS: u64 = 30_000;
/// Milliseconds before the second attempt to reach a peer.
pub const RECONNECT_FIRST_MS: u64 = 50;
/// The longest delay between two attempts, in milliseconds.
pub const RECONNECT_LAST_MS: u64 = 2_000;
pub(crate) const RECONNECT: torrens_core::internal::Backoff =
    torrens_core::internal::Backoff::from_millis((RECONNECT_FIRST_MS, RECONNECT_LAST_MS));
