//! The results of the latest checks, in the replica's directory.

use std::collections::BTreeMap;
use std::fmt;
use std::path::Path;

use anyhow::Context;
use serde::{Deserialize, Serialize};

use super::{Evidence, FoundingShares};
use crate::config::file;
use crate::node::process::clock;
use crate::node::process::privileges::as_owner;
use torrens_core::crypto::digest::Digest;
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
    RegistryKey,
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
            Self::RegistryKey => "registry-key".into(),
        }
    }

    /// The command that proves it.
    pub fn command(self) -> &'static str {
        match self {
            Self::ApprovalKey => "`torrens operator check`, for an offline key with `--offline --approval-key FILE`",
            Self::RootShare(_) => "`torrens operator check --offline --root-share FILE`",
            Self::Passphrase => "`torrens operator check`",
            Self::KeyCopy => "`torrens operator check --key-copy DIR`, on another machine with `--offline`",
            Self::RegistryKey => "`torrens operator check --offline --registry-key FILE`",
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
            Self::RegistryKey => f.write_str("registry key"),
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
    /// What a copy of `secrets.key` contains, if that is known.
    pub shares: Option<FoundingShares>,
    /// The digest of the shares and link keys in a backup. Release 766affaf did not record it.
    pub backed_up: Option<Digest>,
    /// Why a later check has failed.
    pub failure: Option<String>,
    /// Whether a later check has found a backup that does not verify.
    pub is_damaged: bool,
}

impl Record {
    pub fn passed(evidence: &Evidence, version: String, time: Timestamp) -> Self {
        let sharing = if let Evidence::RootShare { sharing, .. } = evidence { Some(*sharing) } else { None };
        let shares = if let Evidence::SecretsCopy { shares, .. } = evidence { Some(*shares) } else { None };
        let backed_up = if let Evidence::Backup { shares, .. } = evidence { Some(*shares) } else { None };
        Self { proved: Some(time), version, sharing, shares, backed_up, failure: None, is_damaged: false }
    }
}

/// Records a file that this machine has just written for its member and read back. That needs no running cluster.
pub fn record_new(home: &Path, evidence: &Evidence) -> anyhow::Result<()> {
    let (item, version) = match evidence {
        Evidence::ApprovalKey { key, .. } => (Item::ApprovalKey, key.to_string()),
        Evidence::RegistryKey(key) => (Item::RegistryKey, key.to_string()),
        Evidence::RootShare { .. } => (Item::RootShare(0), String::new()),
        Evidence::SecretsCopy { location, .. } => {
            location.ensure_apart_from(home)?;
            (Item::KeyCopy, String::new())
        }
        _ => anyhow::bail!("only `torrens operator check` can judge this"),
    };
    let mut records = read(home);
    records.insert(item.id(), Record::passed(evidence, version, clock::system()));
    write(home, &records)
}

/// Whether the item passed its latest check.
pub fn is_proved(home: &Path, item: Item) -> bool {
    read(home).get(&item.id()).is_some_and(|record| record.proved.is_some() && record.failure.is_none())
}

/// Whether a check has found the backup damaged, and none has passed since.
pub(crate) fn is_backup_damaged(home: &Path) -> bool {
    read(home).get(&Item::Backup.id()).is_some_and(|record| record.is_damaged)
}

/// The proof of a mirror says nothing about the backups of another host or directory.
pub fn forget_backup(home: &Path) -> anyhow::Result<()> {
    let mut records = read(home);
    records.remove(&Item::Backup.id()).map_or(Ok(()), |_| write(home, &records))
}

/// By [`Item::id`].
pub(super) type Records = BTreeMap<String, Record>;

/// A damaged file counts as empty, which makes every check due.
pub(super) fn read(home: &Path) -> Records {
    file::read(&home.join(FILE)).ok().and_then(|text| serde_json::from_str(&text).ok()).unwrap_or_default()
}

pub(super) fn write(home: &Path, records: &Records) -> anyhow::Result<()> {
    let (path, bytes) = (home.join(FILE), serde_json::to_vec_pretty(records)?);
    let written = as_owner(home, || durable::replace(&path, &bytes, 0o644));
    written.with_context(|| format!("cannot write {}", path.display()))
}
