//! Reaches the replicas, compares their replies, and follows the cluster's configuration.

pub mod cluster;
pub mod configuration;
pub(crate) mod epochs;
pub mod fetch;
pub mod head;
pub mod liars;
pub(crate) mod local_replica;
pub(crate) mod older_replicas;
pub(crate) mod post_quantum;
pub(crate) mod proxy;
pub(crate) mod read;
pub(crate) mod recoveries;
pub mod seen;
pub(crate) mod submit;
pub(crate) mod throttling;
pub(crate) mod transport;
