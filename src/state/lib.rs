//! The service trait, and the replicated state that every service shares.

#[doc(hidden)]
pub mod limits;
