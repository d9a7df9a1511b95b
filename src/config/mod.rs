//! Files as written → configuration as meant. Every refusal says file, line and what is wrong.
//!
//! | file | for | module |
//! |---|---|---|
//! | `replica.toml` | one replica: addresses, data directory | [`replica`] |
//! | `policy.toml` | the ceremony: how fresh zones are kept | [`policy`] |
//! | `tsig.keys` | secrets shared with secondaries | [`tsig_keys`] |
//! | master files | the ceremony: what is in the zones | [`zone`] |
//! | `plan.toml` | a network that is to be: its members, zones, structure | [`plan`] |
//! | `member.key`, `card` | a machine's own keys before there is a network | [`member`] |
//! | `cookies.key` | secrets shared by servers behind one address | [`cookie_secrets`] |
//! | `structure.toml` | the ceremony: which replicas may fail together | [`structure`] |
//!
//! Secret files are written whole or not at all, readable by their owner only, and never over another file.

pub mod cookie_secrets;
mod dns;
pub mod file;
pub mod http;
pub(crate) mod listen;
pub mod lock;
pub mod member;
pub mod plan;
pub mod policy;
pub mod primaries;
pub mod replica;
pub(crate) mod rollback;
pub mod root_share;
pub mod secondaries;
pub mod secrets;
pub mod structure;
pub mod tsig_keys;
pub mod zone;

use std::fmt;
use std::path::{Path, PathBuf};

pub use replica::ReplicaConfig;
pub(crate) use replica::ReplicaFile;
pub use root_share::RootShare;
pub use secrets::SecretBundle;

use crate::text::{TextError, secret};

/// What is wrong in a file: `file:line: what`.
#[derive(Debug, thiserror::Error, PartialEq, Eq)]
pub struct ConfigError {
    pub file: PathBuf,
    /// From 1, if the fault is in a line.
    pub line: Option<usize>,
    pub what: String,
}

impl ConfigError {
    pub fn new(file: &Path, line: impl Into<Option<usize>>, what: impl Into<String>) -> Self {
        Self { file: file.into(), line: line.into(), what: what.into() }
    }

    fn from_text(file: &Path, error: TextError) -> Self {
        Self::new(file, error.line, error.cause)
    }
}

impl fmt::Display for ConfigError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:", secret::display_path(&self.file))?;
        if let Some(line) = self.line {
            write!(f, "{line}:")?;
        }
        write!(f, " {}", self.what)
    }
}
