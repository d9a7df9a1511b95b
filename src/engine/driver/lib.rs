//! The replication driver of any service: a replica as a deterministic state machine that takes inputs and returns
//! effects. It has no clock, socket or disk.
//!
//! A [`Replica`] orders requests, executes commits on a [`Machine`](torrens_state::Machine), signs state roots, syncs
//! state and takes part in key generation. A [`Host`] supplies the service's local policy, such as which requests to admit.
//!
//! The caller loads the state with [`recovery::recover`] and starts the replica with [`Replica::launch`]. It passes in
//! messages, requests and ticks, calls [`Replica::tend_keys`] and [`Replica::advance`] after each batch, and has
//! [`shell::Shell`] carry out the effects. That module explains the required order of writing, sending and publishing.
//!
//! Inputs and effects name replicas by peer id; blocks and the state machine name them by seat
//! ([`torrens_state::epochs`]). A replica without a seat, or without credentials for the current epoch, is an
//! *observer*: it orders, executes and verifies, but proposes and signs nothing. The `handover` module specifies the change
//! from one epoch to the next.
//!
//! # Quiescence
//!
//! An idle cluster runs no consensus rounds. A round is due only while there is something to order, sign or prove:
//!
//! - a request is pending at this replica, or shares are waiting to be sent;
//! - the state machine has open signing tasks or sealed requests, or one of its timers is due;
//! - the DAG contains data that has not been executed;
//! - another replica is already in that round, or one that lost its disk is waiting for it.
//!
//! The first block after an idle period has no payload, so that consensus time catches up before anything executes. A
//! Byzantine replica can ignore this rule: if its block leads that round, the block executes at a time from before the
//! idle period. A request that expired in the meantime can thus be accepted late.
#![forbid(unsafe_code)]

mod admitting;
mod backpressure;
mod deciding;
mod effect;
mod epoch_catch_up;
mod executing;
mod fetching;
mod handover;
pub mod heads;
pub mod host;
mod integrity;
#[doc(hidden)]
pub mod internal;
#[cfg(any(test, debug_assertions, feature = "mutants"))]
mod internals;
#[doc(hidden)]
pub mod limits;
mod lost_history;
mod pacing;
mod peer_budget;
pub mod pool;
mod proposing;
mod receiving;
pub mod recovery;
mod replica;
mod retrying;
mod share_use;
pub mod shares;
pub mod shell;
mod starting;
mod statements;
pub mod sync;
mod sync_control;

pub use self::effect::{Effect, Effects, Usage, Work};
pub use self::fetching::BlocksAnswer;
pub use self::host::Host;
#[cfg(any(test, debug_assertions, feature = "mutants"))]
#[doc(hidden)]
pub use self::internals::Internals;
pub use self::replica::Replica;
pub use self::starting::{Absence, FoundingShares, Launch, StartupWait, Tuning, tuning_like, untuned};
pub use self::sync_control::FarBehind;
