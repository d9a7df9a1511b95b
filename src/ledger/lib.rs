//! The standard state machine, which hosts a service.

#[doc(hidden)]
pub mod limits;
