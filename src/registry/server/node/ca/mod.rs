//! Certificates: the CA's endpoints, and the TLS certificates that the replica itself presents.

pub(crate) mod acme;
pub(crate) mod authorities;
pub(crate) mod time_stamps;
pub mod tls;
pub(crate) mod trust_bundle;
