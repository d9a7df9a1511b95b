//! Authenticated links between replicas.

#[doc(hidden)]
pub mod limits;
