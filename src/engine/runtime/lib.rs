//! The parts of a replica process that do not depend on its service.
//!
//! | Module | Contents |
//! |---|---|
//! | `core_thread` | The thread that owns the replica and its database. Start reading here. |
//! | `takeover`, `scrub` | Its helpers, which load a synced state and look for damage on the disk |
//! | `clock` | The system clock, guarded against jumps |
//! | `retention` | Which old blocks a replica keeps |
//! | `metrics` | The metrics that every replica has |
//! | `backup` | Consistent copies of a running replica's directory |
//! | `containment` | Survives a panic in the check of a request |
//! | `halt` | The cause of a halt, and the back-off between reloads |
//! | `impersonation` | The alarm for enrolments and announcements that others make in a replica's name |
//! | [`shares`] | The encrypted store of a replica's key shares |
//! | [`block_service`], [`state_service`] | Threads that serve old blocks and state sync to peers |
//! | [`requests`] | Their fair queues |
//! | [`pace`] | The minimum interval between rounds under load |
//!
//! Services use the modules without a link through `torrens-engine`.
#![forbid(unsafe_code)]

#[doc(hidden)]
pub mod backup;
pub mod block_service;
#[doc(hidden)]
pub mod clock;
#[doc(hidden)]
pub mod containment;
#[doc(hidden)]
pub mod core_thread;
mod decision_marker;
mod halt;
mod impersonation;
#[doc(hidden)]
pub mod internal;
#[doc(hidden)]
pub mod limits;
#[doc(hidden)]
pub mod metrics;
pub mod pace;
pub mod requests;
mod retention;
mod scrub;
pub mod shares;
pub mod state_service;
#[doc(hidden)]
pub mod takeover;
mod workers;
