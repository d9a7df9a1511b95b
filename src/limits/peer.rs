//! Limits of the links between replicas.

use super::MAX_PAYLOAD;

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
/// Bytes of one frame after its length: the largest message, its kind and the frame's.
pub const MAX_FRAME: usize = MAX_BLOCKS_ANSWER + 2;
/// Bytes of the hello of another version of the peer protocol, which is read to say that it is another.
pub const MAX_HELLO: usize = 1024;
/// Bytes that a replica says of itself with a ping.
pub const MAX_ABOUT: usize = 512;
/// Bytes queued towards one peer. At 15 peers that are all gone, what is queued takes 60 MiB at most.
pub const OUTBOX_BYTES: usize = 4 * 1024 * 1024;
/// Bytes that a queued message counts beyond its own, for the memory around it.
pub const OUTBOX_OVERHEAD: usize = 128;
/// Bytes gathered into one write to a link, unless one message is longer.
pub const WRITE_BATCH: usize = 64 * 1024;
/// Messages of one peer that the node has not yet dealt with: enough to keep it busy, few enough to leave room for
/// others.
pub const INBOUND_MESSAGES: usize = 64;
/// Bytes of one peer's messages that the node has not yet dealt with: two of the largest.
pub const INBOUND_BYTES: usize = 2 * MAX_FRAME;
/// Connections that have not shown a member's key yet. When there are more, the oldest is closed: a stranger who wants
/// to keep members out must open this many within one round trip.
pub const PENDING_HANDSHAKES: usize = 128;
/// Milliseconds for TCP connect, TLS handshake and hello, together.
pub const HANDSHAKE_TIMEOUT_MS: u64 = 5_000;
/// Milliseconds between pings. Releases whose own interval is 5,000 close a link on which they come faster than each
/// 2,500.
pub const PING_INTERVAL_MS: u64 = 2_600;
/// Milliseconds after which whoever has sent nothing is said not to answer, to people: a ping, and some time for a busy
/// machine. Nothing else depends on it.
pub const SILENT_AFTER_MS: u64 = 4_000;
/// Pings in a row that come in less than half that time, as they may after a stall; more are an attempt to keep us
/// busy.
pub const MAX_QUICK_PINGS: u32 = 16;
/// Milliseconds without a whole frame after which a link counts as dead: eleven pings, or the largest frame at 70 kB/s.
pub const LINK_IDLE_MS: u64 = 30_000;
/// Milliseconds for one write to be taken by the peer. A dead process closes its links at once; this is for the others.
pub const WRITE_TIMEOUT_MS: u64 = 30_000;
/// Milliseconds before the second attempt to reach a peer.
pub const RECONNECT_FIRST_MS: u64 = 50;
/// Milliseconds between attempts, at most.
pub const RECONNECT_LAST_MS: u64 = 2_000;
