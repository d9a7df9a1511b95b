//! The results of the latest checks, in the replica's directory.

use std::collections::BTreeMap;
use std::fmt;
use std::fs::Permissions;
use std::io::Write;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use anyhow::Context;
use serde::{Deserialize, Serialize};

use crate::config::file;
use torrens_core::time::Timestamp;
use torrens_link::internal::durable;

pub(crate) const FILE: &str = "checks.json";

/// Something that only its operator has.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Item {
    ApprovalKey,
    RootShare(u32),
    Passphrase,
    KeyCopy,
    Backup,
}

impl Item {
    /// Its name in JSON.
    pub fn id(self) -> String {
        match self {
            Self::ApprovalKey => "approval-key".into(),
            Self::RootShare(root) => format!("root-share-{root}"),
            Self::Passphrase => "passphrase".into(),
            Self::KeyCopy => "key-copy".into(),
            Self::Backup => "backup".into(),
        }
    }

    /// The command that proves it.
    pub fn command(self) -> &'static str {
        match self {
            Self::ApprovalKey => "`torrens operator check`, for an offline key with `--offline --approval-key FILE`",
            Self::RootShare(_) => "`torrens operator check --offline --root-share FILE`",
            Self::Passphrase => "`torrens operator check`",
            Self::KeyCopy => "`torrens operator check --offline --key-copy DIR`",
            Self::Backup => "`torrens operator check --backup DIR`, on another machine with `--offline`",
        }
    }
}

impl fmt::Display for Item {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::ApprovalKey => f.write_str("approval key"),
            Self::RootShare(root) => write!(f, "share of root {root}"),
            Self::Passphrase => f.write_str("passphrase"),
            Self::KeyCopy => f.write_str("copy of secrets.key"),
            Self::Backup => f.write_str("off-site backup"),
        }
    }
}

#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Record {
    pub proved: Option<Timestamp>,
    /// Identifies what was proved, such as a public key or an epoch. The proof lapses when that changes.
    pub version: String,
    /// The sharing to which a root share belongs.
    pub sharing: Option<[u8; 20]>,
    /// Why a later check has failed.
    pub failure: Option<String>,
}

/// By [`Item::id`].
pub(super) type Records = BTreeMap<String, Record>;

/// A damaged file counts as empty, which makes every check due.
pub(super) fn read(home: &Path) -> Records {
    file::read(&home.join(FILE)).ok().and_then(|text| serde_json::from_str(&text).ok()).unwrap_or_default()
}

pub(super) fn write(home: &Path, records: &Records) -> anyhow::Result<()> {
    let (path, bytes) = (home.join(FILE), serde_json::to_vec_pretty(records)?);
    // Whatever root's umask is, the backup service must be able to read the file.
    let written = durable::replace_with(&path, 0o644, |file| {
        file.set_permissions(Permissions::from_mode(0o644))?;
        file.write_all(&bytes)
    });
    written.with_context(|| format!("cannot write {}", path.display()))
}
