//! A deterministic simulator for any [`Service`](torrens_state::Service).
//!
//! It runs the production replica in virtual time, on one thread, with a simulated network and simulated disks. A seed
//! determines the whole run. The service's author supplies the requests and, optionally, an invariant:
//!
//! ```no_run
//! # use torrens_harness::Simulation;
//! # use torrens_state::{Service, standard::{Context, Refusal, View}};
//! # struct Counter;
//! # impl Service for Counter {
//! #     const NAME: &'static str = "counter";
//! #     fn admit(_: &View<'_>, _: &[u8]) -> Result<(), Refusal> { Ok(()) }
//! #     fn execute(_: &mut Context<'_>, _: &[u8]) -> Result<Vec<u8>, Refusal> { Ok(Vec::new()) }
//! # }
//! Simulation::<Counter>::new(|rng| vec![rng.below(10) as u8]).seeds(0..20).run()?;
//! # Ok::<(), torrens_harness::Error>(())
//! ```
//!
//! # Faults
//!
//! Each seed selects some of these: adversarial delays, reordered, duplicated and lost messages, partitions, crashes
//! between any two effects, power cuts, slow disks, pauses, wrong clocks and sealed requests. During each run, all clocks
//! jump ahead by a minute.
//!
//! In three seeds out of four, `f` replicas are Byzantine and follow one of the [`strategies()`]. They equivocate, withhold
//! or delay blocks, lie about time, send false shares and state roots, or flood their peers. Some order garbage, oversized,
//! replayed or altered requests without admission. In the fourth seed, one of the `f` loses its disk instead, and syncs
//! its state from the others.
//!
//! # Checks
//!
//! | Check | [`Error`] |
//! |---|---|
//! | Each request has the same reply, writes and messages to sign on every correct replica, and in a repeated run | `Nondeterministic` |
//! | The service does not panic | `Panic` |
//! | The author's invariants hold at the end | `Invariant` |
//! | Correct replicas write the same rows at each height, and execute each request at most once | `Violation` |
//! | Every request completes after the network heals, with valid signatures | `Violation` |
//! | No correct replica equivocates or is blamed, and no sealed request is decrypted before it is ordered | `Violation` |
//!
//! # The event loop
//!
//! Every simulation of whole replicas, including the registry's, runs on one event loop that is generic over the driver's
//! [`Host`](torrens_driver::Host). It identifies nodes by peer id, follows changes of membership, and gives adversaries the
//! keys and seats of each epoch. The loop is in the hidden module `world`. [`Simulation`] adds a workload and checks for a
//! service on the standard ledger.
//!
//! # Limitations
//!
//! All replicas share one process. The simulator cannot detect a dependency on something that stays constant while it
//! runs, such as the platform, the environment or today's date. A [`Simulation`] keeps its members, and signs state roots
//! with a cheap substitute for threshold signatures.
#![forbid(unsafe_code)]
#![cfg_attr(not(debug_assertions), allow(clippy::disallowed_methods, reason = "simulated shares"))]

// The hidden modules are shared with `torrens-sim`.
#[doc(hidden)]
pub mod adversary;
#[doc(hidden)]
pub mod bandwidth;
#[doc(hidden)]
pub mod check;
mod client;
mod cluster;
#[doc(hidden)]
pub mod delays;
mod error;
#[doc(hidden)]
pub mod faults;
#[doc(hidden)]
pub mod heads;
mod history;
#[doc(hidden)]
pub mod limits;
#[doc(hidden)]
pub mod links;
#[doc(hidden)]
pub mod network;
mod plan;
mod run;
mod simulation;
mod strategies;
#[doc(hidden)]
pub mod stream;
#[cfg(test)]
mod tests;
mod traced;
#[doc(hidden)]
pub mod verify;
#[doc(hidden)]
pub mod world;

pub use client::{Client, Completed, FinalState};
pub use error::{Difference, Error};
pub use simulation::{Simulation, Summary};
pub use strategies::strategies;
#[doc(inline)]
pub use stream::Stream;

/// The time at which simulated clocks start, in milliseconds since the Unix epoch.
pub const START_MS: u64 = 1_800_000_000_000;
