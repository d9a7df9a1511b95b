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
use super::files::{self, DIRECTORY, FRONT_SETTINGS, Files, ROOTS, Resolver, Settings};
use super::offer::Offer;
use super::{compat, system, takeover, unbound};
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
    #[serde(alias = "unfinished")]
    pending: BTreeSet<PathBuf>,
    /// The administrator has consented to a takeover that is not complete yet.
    #[serde(default)]
    pub is_taking_over: bool,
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
            is_taking_over: false,
            directories: BTreeSet::new(),
        }
    }

    pub(super) fn load() -> Result<Option<Self>> {
        match fs::read(RECORD) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            read => serde_json::from_slice(&read.context(RECORD)?).context(RECORD),
        }
    }

    pub(super) fn save(&self) -> Result<()> {
        let mut record = serde_json::to_value(self)?;
        // An earlier release would delete the files on which all DNS now depends, so it must not be able to read this.
        if let Some(fields) = record.as_object_mut().filter(|_| self.files.contains(Path::new(files::RESOLV_CONF_COPY)))
            && let Some(pending) = fields.remove("pending")
        {
            fields.insert("unfinished".into(), pending);
        }
        write(Path::new(RECORD), &serde_json::to_vec_pretty(&record)?, 0o644)
    }

    /// The installed files as they are on disk.
    pub(super) fn read_files(&self) -> Files {
        self.files.iter().filter_map(|path| Some((path.clone(), fs::read_to_string(path).ok()?))).collect()
    }

    /// A warning for each installed zone that no zone of `offer` contains.
    pub(super) fn dropped_zones(&self, offer: &Offer) -> Vec<String> {
        let mut zones =
            unbound::zones(&fs::read_to_string(Path::new(DIRECTORY).join("unbound.conf")).unwrap_or_default());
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
    ///
    /// The new resolver is in use before the old one is removed, so that DNS works throughout.
    pub(super) fn apply(&mut self, wanted: &Files) -> Result<()> {
        self.pending = self.changes(wanted)?;
        let is_new = |path: &Path| wanted.contains_key(path) && !compat::must_keep(path, wanted);
        // A retired root must not wait for the resolvers.
        self.write(wanted, |path| is_new(path) || path.starts_with(ROOTS))?;
        takeover::release(wanted)?;
        system::stop_units(&self.pending)?;
        self.pending.iter().try_for_each(|path| store(path, wanted))?;
        system::activate(&self.pending, wanted)?;

        self.files = wanted.keys().cloned().collect();
        self.pending.clear();
        self.save()
    }

    /// Like [`Self::apply`], but removes nothing. Returns the changed paths.
    pub(super) fn amend(&mut self, wanted: &Files) -> Result<BTreeSet<PathBuf>> {
        let mut changes = self.changes(wanted)?;
        changes.retain(|path| wanted.contains_key(path));
        if !changes.is_empty() {
            self.pending.extend(changes.iter().cloned());
            self.write(wanted, |path| wanted.contains_key(path))?;
        }
        Ok(changes)
    }

    /// Completes the pending changes that `is_due` selects.
    fn write(&mut self, wanted: &Files, is_due: impl Fn(&Path) -> bool) -> Result<()> {
        let due: BTreeSet<_> = self.pending.iter().filter(|path| is_due(path)).cloned().collect();
        self.files.extend(wanted.keys().cloned());
        let parents = wanted.keys().flat_map(|path| path.ancestors().skip(1));
        self.directories.extend(parents.filter(|parent| !parent.exists()).map(Path::to_owned));
        self.save()?;

        // One failure must not keep a withdrawn root or key in use.
        let results: Vec<_> = due.iter().map(|path| store(path, wanted)).collect();
        let activated = system::activate(&due, wanted);
        results.into_iter().collect::<Result<()>>().and(activated)?;
        takeover::claim(wanted, &due, self.is_taking_over)?;

        self.is_taking_over = false;
        self.pending.retain(|path| !due.contains(path));
        self.save()
    }

    pub(super) fn remove(mut self) -> Result<()> {
        // If this is interrupted, the timer must not take the resolver over again.
        (self.settings.resolver, self.is_taking_over) = (Resolver::None, false);
        // DNS comes first, so that no failure of a later step can keep it broken.
        let saved = self.save();
        takeover::release(&Files::new()).and(saved)?;
        self.apply(&Files::new())?;
        for directory in self.directories.iter().rev() {
            // This fails if the directory has since gained other files.
            let _ = fs::remove_dir(directory);
        }
        durable::remove_dir_all(Path::new(DIRECTORY)).context(DIRECTORY)
    }
}

/// Writes or removes one file.
fn store(path: &Path, wanted: &Files) -> Result<()> {
    let Some(text) = wanted.get(path) else { return remove(path) };
    if path == Path::new(FRONT_SETTINGS) {
        system::check_unbound(text)?;
    }
    write(path, text.as_bytes(), 0o644)
}

/// Removes the temporary files of interrupted writes to `path`. Nothing reads them, so a failure is ignored.
pub(super) fn remove_partial_copies(path: &Path) {
    let prefix = format!(".{}.", path.file_name().unwrap_or_default().display());
    for entry in fs::read_dir(durable::parent(path)).into_iter().flatten().flatten() {
        if entry.file_name().to_str().is_some_and(|name| name.starts_with(&prefix) && name.ends_with(".part")) {
            let _ = fs::remove_file(entry.path());
        }
    }
}

/// Succeeds if the file is absent.
pub(super) fn remove(path: &Path) -> Result<()> {
    remove_partial_copies(path);
    if path.symlink_metadata().is_ok() {
        durable::remove_file(path).with_context(|| path.display().to_string())?;
    }
    Ok(())
}

pub(super) fn write(path: &Path, bytes: &[u8], mode: u32) -> Result<()> {
    remove_partial_copies(path);
    if let Some(parent) = path.parent() {
        durable::create_dir_all(parent, 0o755).with_context(|| parent.display().to_string())?;
    }
    Ok(file::replace(path, bytes, mode)?)
}

/// One line for each changed path.
pub(super) fn describe(changes: &BTreeSet<PathBuf>, wanted: &Files) -> String {
    changes.iter().fold(String::new(), |text, path| {
        let is_written = wanted.contains_key(path) || path == Path::new(takeover::NSSWITCH);
        text + &format!("  {} {}\n", if is_written { "write" } else { "remove" }, path.display())
    })
}
