//! Limits of this crate, each with its unit and reason, and those of the crates that it depends on.

pub use torrens_replica::limits::*;

// --- Peer links ---

/// Bytes of one frame after its length: the largest message, its kind and the frame's.
pub const MAX_FRAME: usize = MAX_BLOCKS_ANSWER + 2;
