//! The released API of the registry's replica. This crate has only wrappers and re-exports.
//!
//! New code uses [`torrens_machine::host::Replica`], with the effects and the shell of [`torrens_driver`].
//!
//! The caller passes in messages, operations and ticks, calls [`Replica::advance`] after each batch, and has
//! [`shell::Shell`] carry out the effects.
#![forbid(unsafe_code)]

pub use torrens_machine::account_keys;
pub use torrens_machine::admission;
#[doc(hidden)]
pub mod limits;
pub use torrens_machine::authorities;
pub use torrens_machine::authorizations;
pub use torrens_machine::certificates;
mod effect;
pub use torrens_machine::genesis;
pub use torrens_machine::storage::export;
pub use torrens_registry::protocol::envelope;
pub mod heads;
#[doc(hidden)]
pub use torrens_machine::host;
pub use torrens_machine::machine;
pub use torrens_machine::payload;
pub use torrens_registry::protocol::outcome;
pub use torrens_state::message;
pub mod pool;
pub use torrens_machine::primary;
pub use torrens_machine::storage::published;
pub use torrens_machine::storage::recovery;
pub use torrens_registry::protocol::progress;
mod replica;
#[doc(hidden)]
pub use torrens_driver::shares;
pub use torrens_machine::revocations;
pub use torrens_machine::rsa;
pub use torrens_machine::sealed;
pub use torrens_registry::protocol::refusal;
pub mod shell;
#[doc(hidden)]
pub use torrens_machine::storage::signed_state;
mod starting;
pub mod sync;
#[cfg(test)]
mod tests;
pub use torrens_machine::time_stamps;
pub use torrens_machine::zones;

pub use self::effect::Effect;
pub use self::replica::Replica;
#[doc(hidden)]
pub use self::starting::Launch;
pub use self::starting::Parts;
pub use torrens_driver::{BlocksAnswer, FarBehind, Usage, Work};
#[doc(hidden)]
pub use torrens_driver::{FoundingShares, Tuning, untuned};
pub use torrens_machine::host::Absence;
pub use torrens_machine::primary::local_transfers::NotVotedFor;

// Deprecated paths from release e43a5b6.
#[doc(hidden)]
pub use self::admission as door;
