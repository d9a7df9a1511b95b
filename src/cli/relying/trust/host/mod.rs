//! Joins this machine to a cluster.
//!
//! [`offer`] reads what the cluster asks to be trusted for, and [`consent`] limits that to what the administrator has
//! accepted. [`files`] turns the rest into configuration, which [`installation`] writes and [`system`] activates.
//!
//! [`takeover`] makes programs ask an Unbound whose settings the network cannot change. That is either a private Unbound
//! in front of systemd-resolved, or the machine's own with a private one behind it. The private Unbound validates the
//! cluster's zones, and reaches the replicas through the [`relay`]. [`compat`] serves machines that have not migrated.

mod aliases;
mod command;
mod compat;
mod consent;
mod exchange;
mod files;
mod forward;
mod install;
mod installation;
mod limits;
mod offer;
mod packages;
mod relay;
mod resolver;
mod self_test;
mod service;
mod state;
mod system;
mod takeover;
mod unbound;
mod uninstall;
mod update;

pub use self::compat::Route;
pub(in crate::cli) use self::files::STATE;
pub use self::forward::Forward;
pub use self::install::Install;
pub use self::relay::Relay;
pub(super) use self::state::with_shared_state;
pub use self::uninstall::Uninstall;
pub use self::update::Update;
use crate::cli::support::output::Failure;

fn failure(error: anyhow::Error) -> Failure {
    Failure::Usage(format!("{error:#}"))
}
