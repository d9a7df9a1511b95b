//! The replica process: start-up, the core thread, and the interface to the operating system.

pub mod clock;
pub(crate) mod core;
pub(crate) mod descriptors;
pub(crate) mod forced_recovery;
pub(crate) mod halted;
#[cfg(debug_assertions)]
pub(crate) mod interception;
pub(crate) mod listeners;
pub(crate) mod options;
pub mod passphrase;
pub(crate) mod preflight;
pub(crate) mod privileges;
pub(crate) mod release;
pub mod remedy;
pub(crate) mod run;
pub(crate) mod service_manager;
pub(crate) mod startup;
