//! Follows the cluster's membership, and prepares members that join or rejoin.

pub(crate) mod cluster_files;
pub(crate) mod discovery;
pub(crate) mod founders;
pub(crate) mod lockout;
pub(crate) mod member_status;
pub mod membership;
pub(crate) mod names;
pub mod newcomer;
pub(crate) mod objections;
pub mod origin;
pub mod rejoin;
pub(crate) mod share_age;
pub mod superseded;
