//! The public modules of [`crate::node`], under the paths that they were released with.

pub use super::takeover;
pub use crate::node::founding::{ceremony, join, local_founding as together};
pub use crate::node::maintenance::backup;
pub use crate::node::process::passphrase;
pub use torrens_runtime::pace;

/// A replica process from start to stop.
pub mod run {
    pub use crate::node::compat::recover::recover;
    pub use crate::node::process::options::Conduct;
    pub use crate::node::process::run::{run, run_file, run_newcomer};
    #[doc(hidden)]
    pub use crate::node::process::startup::{LoadError, load_replica};
}

#[doc(hidden)]
pub use super::migration;
#[doc(hidden)]
pub use crate::node::{
    ca::tls,
    maintenance::carry_over,
    members::{membership, newcomer, origin, rejoin, superseded},
    process::{clock, remedy},
};
