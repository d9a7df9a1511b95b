//! Threshold signing and key generation through the log.

#[doc(hidden)]
pub mod limits;
