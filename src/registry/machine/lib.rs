//! The registry's replicated state machine, and the local policy that runs it on the replication driver.
//!
//! [`machine::Machine`] executes commits from consensus, and returns the rows to store and the signatures to make.
//! Every correct replica computes the same state from the same commits. The crate has no clock, I/O or threads.
//!
//! Each folder has the state of one subject, together with its part of `impl Machine`. Start reading at
//! `machine/commit.rs`, which calls them in order, and at `requests/execution.rs`.
//!
//! | Folder | Subject |
//! |---|---|
//! | [`machine`] | The fields of the state, the steps of a commit, loading, and snapshots for readers |
//! | `requests` | Classifying, [admitting](admission) and executing a request of any kind, and storing its outcome |
//! | `titles` | Owners' operations, DNS updates and expiry |
//! | [`zones`] | Signing and publishing zone versions, DNSSEC keys, and adding and removing zones |
//! | [`primary`] | Voting on zones that are transferred from a hidden primary |
//! | `ca` | [Certificates](certificates), ACME, [revocations], [time-stamps](time_stamps) and issuers |
//! | `governance` | Proposals, replicas' statements, key generation, epochs, and recovery of consensus time |
//! | `signing` | The only caller of the signing scheduler |
//! | `metering` | Each proposer's budget of processor time, and its quotas of refusals and growth |
//! | [`genesis`], `inheritance` | The initial state, and what a cluster takes over from its predecessor |
//! | `host` | Not replicated: what this replica admits, proposes and signs first |
//! | `storage` | Not replicated: reading a store at start-up and for exports |
//! | `compat` | Old protocol versions, and the public paths of the modules in private folders |
//!
//! [`payload`] defines the content of a block, and [`limits`] has the constants.
#![forbid(unsafe_code)]

mod ca;
mod compat;
mod divergence;
#[cfg(any(test, debug_assertions))]
#[doc(hidden)]
pub mod fixture;
pub mod genesis;
mod governance;
#[doc(hidden)]
pub mod host;
#[doc(hidden)]
pub mod inheritance;
#[doc(hidden)]
pub mod internal;
pub mod limits;
pub mod machine;
mod metering;
pub mod payload;
#[cfg(debug_assertions)]
mod planted_panic;
pub mod primary;
mod requests;
mod signing;
#[doc(hidden)]
pub mod storage;
mod titles;
pub mod zones;

pub use self::compat::paths::*;
