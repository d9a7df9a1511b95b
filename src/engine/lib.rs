//! Byzantine-fault-tolerant replication for your own service.

#[doc(hidden)]
pub mod limits;
