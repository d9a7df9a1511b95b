//! Code that exists only for the data and the Rust API of earlier releases.

pub(crate) mod backups;
pub mod migration;
pub(crate) mod paths;
pub(crate) mod recover;
pub mod takeover;
