//! The replication driver of any service.

#[doc(hidden)]
pub mod limits;
