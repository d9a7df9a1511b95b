//! Offline work on the directory of a replica whose cluster is being succeeded.

pub(crate) mod attestation;
pub mod introduction;
mod state;
pub(crate) mod survivors;
pub(crate) mod unproven;

pub use self::state::{Export, export};
