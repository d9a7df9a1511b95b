//! Reads the registry's state from a replica's store: at start-up, for a successor cluster, and as zone files.

pub mod export;
pub(crate) mod packed;
pub(crate) mod previous;
pub mod published;
pub mod recovery;
pub(crate) mod replay;
pub(crate) mod signed_data;
pub mod signed_state;
pub(crate) mod state_header;
pub(crate) mod unexecuted;
