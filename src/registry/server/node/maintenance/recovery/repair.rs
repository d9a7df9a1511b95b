//! Adds what a replica's directory lacks.
//!
//! The replica's user controls that directory and the paths in `replica.toml`, so root only reads. Every change is made
//! as the directory's owner.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, ensure};
use indicatif::ProgressBar;
use rustix::fs::{Mode, OFlags, open};

use super::{Database, Examination};
use crate::config::{ReplicaConfig, link_keys, shares};
use crate::node::maintenance::backup::SECRETS_FILE;
use crate::node::members::cluster_files;
use crate::node::members::membership::read_genesis;
use crate::node::process::privileges::as_owner;
use torrens_link::internal::durable;
use torrens_runtime::backup::DATA;
use torrens_store::internal::{install_database, mark_restored};
use torrens_store::rocks::{RocksStore, is_in_use};

impl Examination {
    /// Whether [`Self::repair`] installs the backup's database. A diverged replica's backup may have the lost history.
    pub fn restores_database(&self) -> bool {
        let backup = self.backup.as_ref().filter(|_| self.facts.has_current_backup);
        backup.is_some_and(|backup| match self.facts.database {
            Database::Intact { height } => height < backup.height,
            Database::Missing | Database::Damaged(_) => true,
            Database::Diverged => false,
        })
    }

    /// Copies what is missing from the backup, and replaces an unusable database. Returns where the old one is kept.
    pub fn repair(&self, bar: &ProgressBar) -> anyhow::Result<Option<PathBuf>> {
        let home = &self.home;
        durable::create_dir_all(home, 0o700).with_context(|| format!("cannot create {}", home.display()))?;
        if let Some(backup) = &self.backup {
            self.restore_files(&backup.path, bar)?;
        }
        // Without this file, the replica and `operator rejoin` would trust curve keys.
        if self.trusted.is_post_quantum() && !matches!(cluster_files::saved(home, self.trusted.network), Ok(Some(_))) {
            as_owner(home, || cluster_files::save(home, &self.trusted).map_err(io::Error::other))?;
        }
        if self.is_incomplete() {
            return Ok(None);
        }
        match &self.backup {
            Some(backup) if self.restores_database() => self.install_database(&backup.path.join(DATA), bar),
            _ if matches!(self.facts.database, Database::Intact { .. }) => Ok(None),
            _ => {
                let (genesis, scratch) = (read_genesis(home)?, tempfile::tempdir()?);
                let empty = scratch.path().join(DATA);
                drop(RocksStore::create_after_loss(&empty, genesis.network(), &genesis.to_bytes())?);
                self.install_database(&empty, bar)
            }
        }
    }

    fn restore_files(&self, backup: &Path, bar: &ProgressBar) -> anyhow::Result<()> {
        let mut names = fs::read_dir(backup)?.map(|it| Ok(it?.file_name())).collect::<io::Result<Vec<_>>>()?;
        // An interrupted run must leave a directory that is visibly incomplete.
        names.sort_by_key(|name| name == "replica.toml");
        for name in names {
            let (from, to) = (backup.join(&name), self.home.join(&name));
            let is_wanted = match name.to_str() {
                Some(DATA | "SHA256SUMS") => false,
                Some(SECRETS_FILE) => !self.has_secrets,
                // Shares that the replica has erased must not return.
                Some(shares::DIRECTORY | link_keys::DIRECTORY) => {
                    self.facts.has_current_backup && (!self.facts.has_keys() || !to.exists())
                }
                _ => !to.exists(),
            };
            if is_wanted && from.is_dir() && !to.exists() {
                let part = self.stage(&from, &to, bar)?;
                as_owner(&self.home, || durable::rename(&part, &to))?;
            } else if is_wanted {
                self.copy(&from, &to, bar)?;
            }
        }
        Ok(())
    }

    fn install_database(&self, from: &Path, bar: &ProgressBar) -> anyhow::Result<Option<PathBuf>> {
        let data = ReplicaConfig::read(&self.home.join("replica.toml"))?.data;
        let part = self.stage(from, &data, bar)?;
        // Backups of earlier releases have no mark.
        as_owner(&self.home, || mark_restored(&part).map_err(io::Error::other))?;
        ensure!(!is_in_use(&data), "a replica is using {}: stop it, and run the command again", data.display());
        let installed = as_owner(&self.home, || install_database(&part, &data).map_err(io::Error::other));
        installed.with_context(|| format!("cannot replace {}", data.display()))
    }

    /// Copies a directory to a temporary name beside `to`, and returns that.
    fn stage(&self, from: &Path, to: &Path, bar: &ProgressBar) -> anyhow::Result<PathBuf> {
        let part = to.with_extension("part");
        as_owner(&self.home, || durable::erase(&part)).with_context(|| format!("cannot erase {}", part.display()))?;
        self.copy(from, &part, bar)?;
        Ok(part)
    }

    /// Copies a file or a tree. Refuses links, which could make root disclose any file.
    fn copy(&self, from: &Path, to: &Path, bar: &ProgressBar) -> anyhow::Result<()> {
        let failed = || format!("cannot copy {} to {}", from.display(), to.display());
        let flags = OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
        let mut source = File::from(open(from, flags, Mode::empty()).with_context(failed)?);
        let metadata = source.metadata()?;
        let mode = metadata.mode() & 0o755;
        if metadata.is_dir() {
            as_owner(&self.home, || durable::create_dir_all(to, mode | 0o700)).with_context(failed)?;
            for entry in fs::read_dir(from)? {
                let name = entry?.file_name();
                self.copy(&from.join(&name), &to.join(&name), bar)?;
            }
            return Ok(());
        }
        ensure!(metadata.is_file(), "{} is not a regular file", from.display());
        bar.set_message(format!("copying {}", from.display()));
        let write = || durable::replace_with(to, mode | 0o600, |file| io::copy(&mut source, file).map(drop));
        as_owner(&self.home, write).with_context(failed)
    }
}
