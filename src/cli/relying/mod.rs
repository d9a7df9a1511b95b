//! Commands for relying machines.

#[cfg(feature = "server")]
pub(super) mod audit;
pub(super) mod check;
pub(super) mod trust;
pub(super) mod verify;
