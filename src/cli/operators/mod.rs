//! Commands for operators, and the modules that only they share.

#[cfg(feature = "server")]
mod approver;
#[cfg(feature = "server")]
pub(super) mod backup;
#[cfg(feature = "server")]
mod carry_over;
mod delegation;
pub(super) mod ds;
#[cfg(feature = "server")]
pub(super) mod locked_key;
#[cfg(feature = "server")]
mod log;
#[cfg(feature = "server")]
pub(super) mod migrate;
#[cfg(feature = "server")]
pub(super) mod network;
#[cfg(feature = "server")]
pub(super) mod operator;
#[cfg(feature = "server")]
pub(super) mod proposal;
pub(super) mod registry;
#[cfg(feature = "server")]
pub(super) mod replica;
#[cfg(feature = "server")]
pub(super) mod root;
#[cfg(feature = "server")]
mod secrets;
#[cfg(feature = "server")]
mod setup;
pub(super) mod status;
#[cfg(feature = "server")]
mod systemd;
#[cfg(feature = "server")]
pub(super) mod zone;
