//! The record of what is installed, and the changes to those files.
//!
//! The record lists each file before it is touched, and marks it as pending until its services have been reloaded. After a
//! crash, the next command can therefore finish or undo the change.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::ErrorKind;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use serde::{Deserialize, Serialize};

use super::consent::Consent;
use super::files::{self, DIRECTORY, Files, Settings};
use super::offer::Offer;
use super::system;
use torrens_client::files::file;
use torrens_client::internal::durable;

const RECORD: &str = "/var/lib/torrens-trust/installation.json";
const LOCK: &str = "/run/torrens-trust.lock";

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Installation {
    pub fingerprint: String,
    pub settings: Settings,
    pub consent: Consent,
    files: BTreeSet<PathBuf>,
    pending: BTreeSet<PathBuf>,
    /// Directories that did not exist before.
    directories: BTreeSet<PathBuf>,
}

/// Excludes other commands until the file is dropped. Also makes new files readable by every user.
pub(super) fn lock() -> Result<File> {
    ensure!(rustix::process::geteuid().is_root(), "this command changes system files: run it with sudo");
    rustix::process::umask(rustix::fs::Mode::WGRP | rustix::fs::Mode::WOTH);
    let lock = File::options().create(true).append(true).mode(0o600).open(LOCK).context(LOCK)?;
    if lock.try_lock().is_err() {
        eprintln!("torrens: waiting for another `torrens trust` command");
        lock.lock().context(LOCK)?;
    }
    Ok(lock)
}

impl Installation {
    pub(super) fn new(fingerprint: String, settings: Settings) -> Self {
        Self {
            fingerprint,
            settings,
            consent: Consent::default(),
            files: BTreeSet::new(),
            pending: BTreeSet::new(),
            directories: BTreeSet::new(),
        }
    }

    pub(super) fn load() -> Result<Option<Self>> {
        match fs::read(RECORD) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            read => serde_json::from_slice(&read.context(RECORD)?).context(RECORD),
        }
    }

    fn save(&self) -> Result<()> {
        write(Path::new(RECORD), &serde_json::to_vec_pretty(self)?, 0o644)
    }

    /// The installed files as they are on disk.
    pub(super) fn read_files(&self) -> Files {
        self.files.iter().filter_map(|path| Some((path.clone(), fs::read_to_string(path).ok()?))).collect()
    }

    /// A warning for each installed zone that no zone of `offer` contains.
    pub(super) fn dropped_zones(&self, offer: &Offer) -> Vec<String> {
        let mut zones = files::zones(&self.read_files());
        zones.retain(|old| !offer.zones.iter().any(|zone| old.is_within(&zone.name)));
        let effect =
            "is no longer validated: the cluster has removed it, so its queries go to the ordinary DNS servers";
        zones.iter().map(|zone| format!("{zone} {effect}")).collect()
    }

    /// The paths that [`Self::apply`] would write or remove. Fails if one of them belongs to someone else.
    pub(super) fn changes(&self, wanted: &Files) -> Result<BTreeSet<PathBuf>> {
        for path in wanted.keys().filter(|path| !self.files.contains(*path)) {
            ensure!(path.symlink_metadata().is_err(), "{} already exists: move it away and try again", path.display());
        }
        let current = self.read_files();
        let written = wanted.keys().filter(|path| current.get(*path) != wanted.get(*path));
        let removed = self.files.iter().filter(|path| !wanted.contains_key(*path));
        Ok(written.chain(removed).chain(&self.pending).cloned().collect())
    }

    /// Makes `wanted` the installed files, and reloads the services that read the changed ones.
    pub(super) fn apply(&mut self, wanted: &Files) -> Result<()> {
        self.pending = self.changes(wanted)?;
        self.files.extend(wanted.keys().cloned());
        let parents = wanted.keys().flat_map(|path| path.ancestors().skip(1));
        self.directories.extend(parents.filter(|parent| !parent.exists()).map(Path::to_owned));
        self.save()?;

        system::stop_removed_units(&self.pending, wanted)?;
        for path in &self.pending {
            remove_partial_copies(path);
            match wanted.get(path) {
                Some(text) => write(path, text.as_bytes(), 0o644)?,
                None if path.exists() => durable::remove_file(path).with_context(|| path.display().to_string())?,
                None => {}
            }
        }
        system::activate(&self.pending, wanted)?;

        self.files = wanted.keys().cloned().collect();
        self.pending.clear();
        self.save()
    }

    pub(super) fn remove(mut self) -> Result<()> {
        self.apply(&Files::new())?;
        for directory in self.directories.iter().rev() {
            // This fails if the directory has since gained other files.
            let _ = fs::remove_dir(directory);
        }
        durable::remove_dir_all(Path::new(DIRECTORY)).context(DIRECTORY)
    }
}

/// Removes the temporary files of interrupted writes to `path`. Nothing reads them, so a failure is ignored.
fn remove_partial_copies(path: &Path) {
    let prefix = format!(".{}.", path.file_name().unwrap_or_default().display());
    for entry in fs::read_dir(durable::parent(path)).into_iter().flatten().flatten() {
        if entry.file_name().to_str().is_some_and(|name| name.starts_with(&prefix) && name.ends_with(".part")) {
            let _ = fs::remove_file(entry.path());
        }
    }
}

pub(super) fn write(path: &Path, bytes: &[u8], mode: u32) -> Result<()> {
    if let Some(parent) = path.parent() {
        durable::create_dir_all(parent, 0o755).with_context(|| parent.display().to_string())?;
    }
    Ok(file::replace(path, bytes, mode)?)
}

/// One line for each changed path.
pub(super) fn describe(changes: &BTreeSet<PathBuf>, wanted: &Files) -> String {
    changes.iter().fold(String::new(), |text, path| {
        text + &format!("  {} {}\n", if wanted.contains_key(path) { "write" } else { "remove" }, path.display())
    })
}
