//! Health reports and metrics.

mod backpressure;
pub(crate) mod disk;
pub(crate) mod findings;
pub(crate) mod health;
pub(crate) mod jobs;
pub(crate) mod metrics;
pub(crate) mod proposals;
pub(crate) mod stalls;
pub(crate) mod startup_wait;
