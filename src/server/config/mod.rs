//! Parsing and validation of configuration and key files. Every error gives the file, the line and the problem.
//!
//! | File | Contents | Module |
//! |---|---|---|
//! | `replica.toml` | one replica's addresses and data directory | [`replica`] |
//! | `policy.toml` | zone signing and registration policy, for the key ceremony | [`policy`] |
//! | `tsig.keys` | TSIG secrets shared with secondaries | [`tsig_keys`] |
//! | zone files | the initial zone contents, for the key ceremony | [`zone`] |
//! | `plan.toml` | a planned cluster: its members, zones and fault model | [`plan`] |
//! | `member.key`, `card` | a member's own keys, created before the cluster exists | [`member`] |
//! | `cookies.key` | DNS cookie secrets shared by servers behind one address | [`cookie_secrets`] |
//! | `structure.toml` | which replicas may fail together, for the key ceremony | [`structure`] |
//!
//! Secret files are written atomically, are readable only by their owner, and never overwrite an existing file.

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
