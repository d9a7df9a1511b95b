//! Joins this machine to a cluster.
//!
//! [`offer`] reads what the cluster asks to be trusted for, and [`consent`] limits that to what the administrator has
//! accepted. [`files`] turns the rest into configuration, which [`installation`] writes and [`system`] activates.
//! Torrens only adds files of its own, so removing them restores the machine.
//!
//! The machine's resolver sends the cluster's zones to a private Unbound, which validates every answer and reaches the
//! replicas through the [`relay`]. For systemd-resolved, [`route`] sets that up.

mod command;
mod consent;
mod exchange;
mod files;
mod held_queries;
mod install;
mod installation;
mod limits;
mod offer;
mod packages;
mod relay;
mod resolver;
mod route;
mod self_test;
mod state;
mod system;
mod uninstall;
mod update;

pub(in crate::cli) use self::files::{CLUSTER, STATE};
pub use self::install::Install;
pub use self::relay::Relay;
pub use self::route::Route;
pub(super) use self::state::with_shared_state;
pub use self::uninstall::Uninstall;
pub use self::update::Update;
use crate::cli::output::Failure;

fn failure(error: anyhow::Error) -> Failure {
    Failure::Usage(format!("{error:#}"))
}
