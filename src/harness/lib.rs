//! The seeded simulator and adversaries for any service.

#[doc(hidden)]
pub mod limits;
