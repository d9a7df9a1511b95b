//! The invitation exchange, which brings the founders' cards to the inviter and its plan back to them.
//!
//! It only transports public data. The operators authenticate the plan by comparing its fingerprint.
//!
//! Specification: `docs/auditors/cryptography.md#invitations`.

mod connection;
#[cfg(any(test, debug_assertions))]
mod fuzz;
mod invitee;
mod inviter;
mod message;
mod roster;
mod token;

#[cfg(any(test, debug_assertions))]
pub use self::fuzz::fuzz_invitation;
pub use self::invitee::{Invitee, Unreachable};
pub use self::inviter::Inviter;
pub use self::roster::{Roster, Seat};
pub use self::token::Invitation;
