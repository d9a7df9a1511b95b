//! Items that only other crates of this workspace use. They are unstable: any release may change them.

pub use crate::backlog::{oldest_ecdsa_message, oldest_rsa_task, oldest_unfinished_sharing, open_ecdsa_bindings};
pub use crate::ecdsa::jobs::{Job, JobKind, Jobs};
pub use crate::ecdsa::spares::Observation;
