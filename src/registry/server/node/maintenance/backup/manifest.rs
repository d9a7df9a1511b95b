//! The manifest, which says whose backup a directory is and which secrets it has.
//!
//! Each backup has one. The replica's directory has a copy of the newest, so that the replica can report a stale backup.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use anyhow::Context;
use rustix::fs::{Mode, OFlags, fchmod, open};
use serde::{Deserialize, Serialize};

use super::SECRETS_FILE;
use crate::config::{ReplicaConfig, file, link_keys, shares};
use crate::limits::MAX_BACKUP_MANIFEST;
use crate::node::process::clock;
use torrens_core::codec;
use torrens_core::committee::ReplicaId;
use torrens_core::crypto::digest::hash;
use torrens_core::rows::Table;
use torrens_core::time::Timestamp;
use torrens_link::internal::durable;
use torrens_machine::genesis::Genesis;
use torrens_machine::storage::recovery::stored_progress;
use torrens_registry::directory::rules::RULES_ROW;
use torrens_registry::protocol::head::SignedHead;
use torrens_registry::signing::keys::KeyNumber;
use torrens_store::rocks::open_rows;
use torrens_store::{Local, Read};

/// Its name in a backup.
pub(crate) const FILE: &str = "backup.json";
/// The name of the copy in the replica's directory.
pub(crate) const LATEST_FILE: &str = "last-backup.json";
/// The newest protocol version of the releases that did not record one.
const LAST_UNRECORDED_VERSION: u16 = 18;

#[derive(Clone, Default, Debug, Serialize, Deserialize)]
pub(crate) struct Manifest {
    pub cluster: String,
    /// The peer id.
    pub replica: u8,
    pub time: Timestamp,
    /// The epoch of the newest signed state root. Until a new epoch has signed one, the previous shares are still needed.
    pub epoch: u64,
    pub height: u64,
    /// The active protocol version. Release 680fe25b and earlier ones did not record it.
    pub protocol_version: Option<u16>,
    pub shares: Shares,
    /// A digest of `secrets.key`, if there is one.
    pub secrets: Option<String>,
    /// Where the backup was written. Only the copy in the replica's directory has it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub path: Option<PathBuf>,
    /// Whether the backup was verified where it was written. Only the copy in the replica's directory says so.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_verified: bool,
    /// Whether the next backup was due and has failed. Only the copy in the replica's directory says so.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub next_failed: bool,
}

/// A digest of each encrypted entry of a share store and each stored link key, by its relative path.
pub(crate) type Shares = BTreeMap<String, String>;

impl Manifest {
    /// Describes a replica's directory or a backup, whose database is `store`.
    pub fn describe(directory: &Path, replica: ReplicaId, store: &impl Read) -> anyhow::Result<Self> {
        let head = store.local(Local::Head)?.and_then(|bytes| SignedHead::from_bytes(&bytes));
        let secrets = Some(directory.join(SECRETS_FILE)).filter(|path| path.exists());
        let genesis = Genesis::from_bytes(&store.genesis()?)?;
        let activated = store.get(Table::Meta, RULES_ROW)?.and_then(|row| codec::decode(&row, row.len()).ok());
        Ok(Self {
            cluster: genesis.network().to_string(),
            replica: replica.0,
            time: clock::system(),
            epoch: head.map_or(0, |signed| signed.head.epoch),
            height: stored_progress(store)?.height,
            protocol_version: activated.or(Some(genesis.rules)),
            shares: read_shares(directory)?,
            secrets: secrets.map(|path| file::read(&path)).transpose()?.map(|text| digest(text.as_bytes())),
            path: None,
            is_verified: false,
            next_failed: false,
        })
    }

    /// `None` if the file is missing or is not a manifest.
    pub fn read(path: &Path) -> Option<Self> {
        fs::metadata(path).ok().filter(|file| file.is_file() && file.len() <= MAX_BACKUP_MANIFEST)?;
        serde_json::from_slice(&fs::read(path).ok()?).ok()
    }

    pub fn write(&self, path: &Path) -> anyhow::Result<()> {
        durable::replace(path, &serde_json::to_vec_pretty(self)?, 0o644)
            .with_context(|| format!("cannot write {}", path.display()))?;
        // Whatever the umask, the replica must be able to read a copy that root wrote. Links are not followed, because the
        // replica's user owns the directory.
        let written = open(path, OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC, Mode::empty())?;
        Ok(fchmod(written, Mode::from_raw_mode(0o644)).map_err(io::Error::from)?)
    }

    /// Tells the replica in `home` that this is its newest backup. The backup is good even if that fails.
    pub fn record(&self, home: &Path, backup: &Path) {
        let path = backup.canonicalize().ok().filter(|path| path.to_str().is_some());
        let recorded = Self { path, ..self.clone() };
        if let Err(error) = recorded.write(&home.join(LATEST_FILE)) {
            tracing::warn!("cannot record the backup, so the replica may report a stale one: {error:#}");
        }
    }

    /// Whether the backup is certainly from before the activation of this protocol version.
    pub fn predates(&self, version: u16) -> bool {
        self.protocol_version.unwrap_or(LAST_UNRECORDED_VERSION) < version
    }

    pub fn lacks_any(&self, shares: &Shares) -> bool {
        shares.iter().any(|(name, digest)| self.shares.get(name) != Some(digest))
    }

    pub fn is_of_same_replica(&self, other: &Self) -> bool {
        (&self.cluster, self.replica) == (&other.cluster, other.replica)
    }
}

pub(crate) fn read_shares(directory: &Path) -> io::Result<Shares> {
    let entries = shares::entries(directory)?.into_iter().chain(link_keys::entries(directory)?);
    Ok(entries.map(|(name, content)| (name.display().to_string(), digest(&content))).collect())
}

/// The key of a share store's entry in [`Shares`].
pub(crate) fn entry_path(entry: KeyNumber) -> String {
    format!("{}/key-{}", shares::DIRECTORY, entry.0)
}

fn digest(content: &[u8]) -> String {
    hash("torrens v1 backup manifest", &[content]).to_string()
}

/// The backup at `path`, or those directly below it, the newest first. Omits directories in which a replica has run.
pub(crate) fn find(path: &Path) -> Vec<(PathBuf, Manifest)> {
    let read = |path: PathBuf| {
        if path.join("pid").exists() {
            return None;
        }
        // Earlier releases wrote no manifest.
        let describe = || {
            let config = ReplicaConfig::read(&path.join("replica.toml")).ok()?;
            let manifest = Manifest::describe(&path, config.id, &open_rows(&config.data).ok()?).ok()?;
            Some(Manifest { time: Timestamp(0), ..manifest })
        };
        let manifest = Manifest::read(&path.join(FILE)).or_else(describe)?;
        Some((path, manifest))
    };
    let below = fs::read_dir(path).into_iter().flatten().flatten().map(|entry| entry.path());
    let mut found: Vec<_> = below.chain([path.to_owned()]).filter_map(read).collect();
    found.sort_by_key(|(_, manifest)| Reverse(manifest.time));
    found
}

/// Tells the replica in `home` that a backup into `folder` has failed, if its newest backup is there.
pub(crate) fn record_failure(home: &Path, folder: &Path) {
    if let Some(newest) = Manifest::read(&home.join(LATEST_FILE))
        && folder.canonicalize().is_ok_and(|folder| newest.path.as_ref().is_some_and(|path| path.starts_with(folder)))
    {
        let failed = Manifest { next_failed: true, ..newest };
        if let Err(error) = failed.write(&home.join(LATEST_FILE)) {
            tracing::warn!("cannot record the failure of the backup: {error:#}");
        }
    }
}

/// Where the replica in `home` was last backed up.
pub(crate) fn latest_path(home: &Path) -> Option<PathBuf> {
    Manifest::read(&home.join(LATEST_FILE))?.path
}

/// The newest backup of the replica in `home`, if it was verified when it was made and is still in its place.
pub(crate) fn latest_verified(home: &Path) -> Option<(PathBuf, Manifest)> {
    let recorded = Manifest::read(&home.join(LATEST_FILE)).filter(|it| it.is_verified)?;
    let path = recorded.path?;
    Manifest::read(&path.join(FILE)).filter(|it| it.time == recorded.time).map(|manifest| (path, manifest))
}
