//! Limits of the timestamping service (RFC 3161).

/// Seconds by which the clocks of correct replicas may be wrong: operators are told of a clock that is off by more.
pub const TIME_STAMP_ACCURACY_S: u8 = 60;
/// Bytes of a query: one with a policy, a long nonce and SHA-512 has under 200.
pub const MAX_TIME_STAMP_QUERY: usize = 1024;
/// Bytes of a query's nonce: clients take 8, and some 20.
pub const MAX_TIME_STAMP_NONCE: usize = 32;
/// Bytes of what is ordered of a query: digest and nonce at their largest, a time, a number, and what tells them apart.
pub const MAX_TIME_STAMP_REQUEST: usize = 64 + MAX_TIME_STAMP_NONCE + 10 + 16 + 6;
/// Time-stamps that wait for their signature because blocks of one replica carried them. A corrupt one can keep so many
/// before everybody else's, which are signed in a second or two.
pub const MAX_TIME_STAMPS_PER_CARRIER: usize = 16;
/// Time-stamps whose shares replicas are asked for at a time: half of what is under way then, so that there is always a
/// place for certificates.
pub const MAX_TIME_STAMPS_AT_ONCE: usize = super::MAX_UNPROVEN_CERTIFICATES_AT_ONCE / 2;
/// Queries of one network of clients that wait at a replica while it has [`MAX_TIME_STAMPS_AT_ONCE`] under way: with
/// those, as many as a network may send at once. If more were under way, they would wait where nobody has turns.
pub const MAX_TIME_STAMPS_WAITING: usize = 16;
/// Milliseconds that a time-stamp can be had once it is signed. Its client waits for it; nobody comes for it later.
pub const TIME_STAMP_KEPT_MS: u64 = 60_000;
/// Milliseconds that a client waits for its time-stamp: later, it is not signed any more.
pub const TIME_STAMP_WAIT_MS: u64 = 20_000;
/// Submissions that a time-stamp costs as much as: a threshold RSA signature takes replicas some milliseconds each.
pub const COST_OF_TIME_STAMP: u32 = 5;
