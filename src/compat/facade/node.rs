//! The replica's runtime: threads, tasks, sockets, disk and clock around the I/O-free core.

pub use torrens_server::node::*;

/// Makes a replica Byzantine, for tests.
#[cfg(debug_assertions)]
pub mod liar {
    pub use crate::byzantine::{LIAR_FILE, Liar};
}
