//! Applies owners' requests and the passage of time to titles, and queues the changed names for signing.
//!
//! The titles and their rules are in [`torrens_registry::directory`].

mod expiry;
pub(crate) mod inceptions;
pub(crate) mod operations;
pub(crate) mod staging;
mod updates;
