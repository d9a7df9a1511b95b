//! Detects that this replica's history conflicts with that of its peers, as after a forced recovery that it missed.
//!
//! Every second, a replica sends each peer a nonce and a summary of its history, and both check the other's summary. This
//! needs only the database and the links, so it continues while the replica is paused. Idle replicas that agree compare
//! every eight seconds, and on each new link.
//!
//! Signatures cannot decide a conflict, because those of a lost history still verify. Only what the current members say
//! now counts: see [`tally::Verdict`].

pub mod gate;
pub mod history;
pub mod monitor;
pub mod tally;
#[cfg(test)]
mod tests;
pub mod wire;
