//! The set-up of a member's machine, which `network found`, `network join` and `operator recover` share.
//!
//! A command asks all its questions before it changes the machine. The answers are stored in the replica's directory, so
//! that a repeated command and a restored backup have them. Questions and progress go to standard error.

pub mod address;
pub mod backups;
pub mod key_copy;
pub mod pin;
pub mod questions;
pub mod relocation;
pub mod service;

use std::path::{Path, PathBuf};

use crate::cli::support::output::{Failure, readable};
use torrens_client::internal::durable;

const SECRETS: &str = "secrets.key";

pub fn progress(message: &str) {
    eprintln!("{}", readable(message));
}

pub fn failure(error: impl std::fmt::Display) -> Failure {
    Failure::Usage(format!("{error:#}"))
}

/// The canonical path of a directory that may not exist yet. `None` if its parent does not exist either.
fn resolve(path: &Path) -> Option<PathBuf> {
    path.canonicalize().ok().or_else(|| Some(durable::parent(path).canonicalize().ok()?.join(path.file_name()?)))
}
