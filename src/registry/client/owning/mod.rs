//! Reads and changes titles.

pub(crate) mod access;
pub(crate) mod access_state;
pub mod edit;
pub(crate) mod grants;
pub(crate) mod history;
pub(crate) mod key_titles;
pub(crate) mod listing;
pub(crate) mod next_operation;
pub mod owner;
pub mod prefixes;
pub mod progress;
pub(crate) mod record_changes;
pub(crate) mod served;
pub mod work;
