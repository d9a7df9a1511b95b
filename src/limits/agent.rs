//! Limits of `torrens agent`, the local DNS server for an owner's tools.

/// Bytes of a message that is read, over any transport: the longest that there can be (RFC 1035 §4.2.2).
pub const MAX_AGENT_MESSAGE: usize = 65_535;
/// Datagrams that are worked on at a time. Tools send one, wait, and send it again if nothing comes.
pub const MAX_AGENT_DATAGRAMS: usize = 64;
/// Updates that are remembered, so that none is done twice: 10 minutes of more than one a second.
pub const MAX_REMEMBERED_UPDATES: usize = 1024;
/// Times that a change is tried because somebody else changed the title meanwhile: of so many at a time each gets its
/// turn.
pub const MAX_UPDATE_TRIES: usize = 8;
/// Titles are changed one operation after the other; this many in turn at a time.
pub const UPDATE_TURNS: usize = 64;
/// Milliseconds that the last replicas have to serve a change that enough of them serve already: an authority that
/// looks for a challenge's record may ask any. One that lies, or is far behind, costs every update as much, and some
/// tools wait for two seconds in all.
pub const SEEN_EVERYWHERE_MS: u64 = 500;
