//! Commands for developers.

pub mod bench;
pub(super) mod simulate;
pub(super) mod testbed;
