//! The [`Service`] trait, and the replicated state that every service shares.
//!
//! [`execute`] applies the commits of `torrens_order` to a [`Machine`], which keeps a service's state and passes requests to
//! it. The engine's own part of that state is a [`Core`]: progress, [`sealed`] requests, threshold keys, signing tasks and
//! [`epochs`]. This crate also defines what clients and replicas must interpret identically: block [`payload`]s, peer
//! [`message`]s, signed state roots ([`head`]) and the [`membership`].
//!
//! It has no clock, I/O or threads, and does not know about peers or storage. `torrens_driver` drives it.
#![forbid(unsafe_code)]

pub mod decision;
pub mod envelope;
pub mod epochs;
mod execution;
pub mod head;
#[doc(hidden)]
pub mod limits;
pub mod machine;
pub mod membership;
pub mod message;
pub mod payload;
pub mod progress;
pub mod rank;
#[doc(hidden)]
pub mod rosters;
pub mod sealed;
mod seat_map;
pub mod service;
pub mod standard;
pub mod statement;
pub mod vote;
pub mod window;

pub use self::epochs::Epochal;
pub use self::execution::{execute, handle_events};
pub use self::machine::{Carried, Core, Executed, ExecutedBy, Machine, Moment};
pub use self::service::{Interface, Service};
