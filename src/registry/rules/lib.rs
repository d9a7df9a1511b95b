//! The registry's rules, as deterministic functions without I/O.
//!
//! | Module | Contents |
//! |---|---|
//! | [`directory`] | Titles, the operations on them and who may authorize each; protocol versions |
//! | [`ca`] | Certificates, CRLs, time-stamps and ACME requests |
//! | [`signing`] | Scheduling of threshold signatures and zone versions |
//! | `governance` | Proposals, replicas' statements and the cluster's configuration |
//! | [`protocol`] | Outcomes, signed state roots and sealed operations, which clients use too |
#![forbid(unsafe_code)]

pub mod ca;
pub mod directory;
#[doc(hidden)]
pub mod governance;
#[doc(hidden)]
pub mod internal;
pub mod limits;
mod pacing;
pub mod protocol;
pub mod signing;
