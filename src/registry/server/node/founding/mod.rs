//! Founds a cluster, and writes the directories of its first members.

pub mod ceremony;
pub(crate) mod invitation;
pub mod join;
pub mod local_founding;
pub(crate) mod ports;
pub(crate) mod progress;
