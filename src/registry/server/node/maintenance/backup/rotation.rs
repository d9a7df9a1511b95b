//! A directory of backups that is kept current: a new backup when one is due, and erasure of those that it replaces.
//!
//! A backup is erased only right after a newer one has been verified, and only if it is a directory named `backup-NUMBER`
//! whose manifest names this replica and in which no replica has run.

use std::collections::BTreeSet;
use std::fs::{self, File, Permissions};
use std::io;
use std::num::NonZeroUsize;
use std::ops::Range;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};

use anyhow::{Context, anyhow, bail, ensure};
use indicatif::ProgressBar;

use super::manifest::{self, Manifest, entry_path};
use super::{Inspection, Keys, create_unrecorded, inspect};
use crate::config::{ReplicaConfig, SecretBundle, link_keys};
use crate::limits::BACKUP_INTERVAL;
use crate::node::maintenance::setup::ANSWERS_FILE;
use crate::node::members::membership::{CONFIGURATION_FILE, OwnKeys, read_genesis, saved_configuration};
use torrens_link::internal::durable;
use torrens_runtime::backup::BackupError;
use torrens_store::StoreError;
use torrens_store::rocks::open_rows;

const PREFIX: &str = "backup-";

/// The result of [`rotate`].
#[doc(hidden)]
#[non_exhaustive]
pub struct Rotation {
    pub newest: PathBuf,
    pub epoch: u64,
    pub height: u64,
    pub has_secrets: bool,
    /// Why the newest backup was made; `None` if it was there and current.
    pub reason: Option<&'static str>,
    pub erased: Vec<PathBuf>,
    /// Backups that were not erased because they have something that the newest lacks, each with the reason.
    pub spared: Vec<(PathBuf, &'static str)>,
}

/// Backs up the replica in `home` into `folder` if that is due, and then erases outdated backups and all but `keep`.
#[doc(hidden)]
pub fn rotate(home: &Path, folder: &Path, keep: NonZeroUsize, bar: &ProgressBar) -> anyhow::Result<Rotation> {
    let config = ReplicaConfig::read(&home.join("replica.toml"))?;
    let current = Manifest::describe(home, config.id, &open_rows(&config.data)?)?;
    let _lock = lock(folder)?;
    // Unverified and half-erased backups are only ever in here, so the next run cleans up after a crash.
    let scratch = folder.join(format!(".scratch-{}-{}", &current.cluster[..16], current.replica));
    erase(&scratch)?;
    let (mut backups, number) = list(folder, &current).with_context(|| format!("cannot read {}", folder.display()))?;
    check_is_current(home, &current, &backups).context("no backup was made, and none was erased")?;
    let result = |newest: &Path, manifest: &Manifest, reason| Rotation {
        newest: newest.into(),
        epoch: manifest.epoch,
        height: manifest.height,
        has_secrets: manifest.secrets.is_some(),
        reason,
        erased: Vec::new(),
        spared: Vec::new(),
    };
    let answers = |directory: &Path| fs::read(directory.join(ANSWERS_FILE)).ok();
    let is_recorded =
        |path: &Path| manifest::latest_verified(home).is_some_and(|(it, _)| path.canonicalize().ok() == Some(it));
    let reason = match backups.first() {
        None => "there was none",
        Some((path, newest)) => match why_due(newest, &current) {
            Some(reason) => reason,
            // Otherwise a restore would bring back the addresses from before a move.
            None if answers(home) != answers(path) => "the set-up has changed",
            // The replica was restored, or was last backed up elsewhere.
            None if !is_recorded(path) && inspect(path, bar).is_err() => "the newest was unusable",
            None => {
                let has_failed = Manifest::read(&home.join(manifest::LATEST_FILE)).is_some_and(|it| it.next_failed);
                if has_failed || !is_recorded(path) {
                    Manifest { is_verified: true, ..newest.clone() }.record(home, path);
                }
                return Ok(result(path, newest, None));
            }
        },
    };

    let (unverified, path) = (scratch.join("new"), folder.join(format!("{PREFIX}{number:06}")));
    let (mut erased, mut expendable) = (Vec::new(), None::<Vec<PathBuf>>);
    let created = loop {
        let error = match create_unrecorded(home, &unverified, bar) {
            Err(error) if is_disk_full(&error) => error,
            created => break created,
        };
        erase(&scratch)?;
        let Some(oldest) = expendable.get_or_insert_with(|| find_expendable(&backups, bar)).pop() else {
            break Err(
                error.context(format!("{} needs room for a new backup beside the last good one", folder.display()))
            );
        };
        tracing::warn!("erasing {} early, because the disk is full", oldest.display());
        // A full disk may have no room for a directory to move it into.
        move_durably(&oldest, &scratch)?;
        erase(&scratch)?;
        backups.retain(|(path, _)| *path != oldest);
        erased.push(oldest);
    };
    let made = created.and_then(|(_, manifest)| {
        let inspection = inspect(&unverified, bar).context("the new backup is unusable")?;
        move_durably(&unverified, &path)?;
        Ok((manifest, inspection))
    });
    let (manifest, inspection) = match made {
        Ok(made) => made,
        Err(error) => {
            manifest::record_failure(home, folder);
            let outcome = if erased.is_empty() { "none was erased" } else { "older ones were erased to make room" };
            return erase(&scratch).and(Err(error.context(format!("no backup was made, and {outcome}"))));
        }
    };
    Manifest { is_verified: true, ..manifest.clone() }.record(home, &path);

    bar.set_message("erasing old backups");
    let mut rotation = Rotation { erased, ..result(&path, &manifest, Some(reason)) };
    let new = Replacement::new(manifest, inspection);
    let mut kept = 1;
    for (path, old) in backups {
        if !new.supersedes(&old) && kept < keep.get() {
            kept += 1;
        } else if let Some(why) = new.cannot_replace(&old) {
            rotation.spared.push((path, why));
        } else {
            move_durably(&path, &scratch.join("old"))?;
            erase(&scratch.join("old"))?;
            rotation.erased.push(path);
        }
    }
    erase(&scratch)?;
    Ok(rotation)
}

/// Every write of a backup must keep its [`io::Error`] or [`StoreError`] for this.
fn is_disk_full(error: &anyhow::Error) -> bool {
    let is_full = |error: &io::Error| matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded);
    match error.downcast_ref() {
        Some(BackupError::NoSpace(_) | BackupError::Store(StoreError::Full { .. })) => true,
        Some(BackupError::Io { error, .. }) => is_full(error),
        _ => matches!(error.downcast_ref(), Some(StoreError::Full { .. })) || error.downcast_ref().is_some_and(is_full),
    }
}

/// Finds the newest backup that verifies now, and returns the older ones that it can replace, the newest first.
fn find_expendable(backups: &[(PathBuf, Manifest)], bar: &ProgressBar) -> Vec<PathBuf> {
    let mut remaining = backups.iter();
    let good =
        remaining.find_map(|(path, manifest)| Some(Replacement::new(manifest.clone(), inspect(path, bar).ok()?)));
    let Some(good) = good else { return Vec::new() };
    remaining.filter(|(_, old)| good.cannot_replace(old).is_none()).map(|(path, _)| path.clone()).collect()
}

/// Refuses a replica that is locked out or was rolled back, whose backup would pass for the newest and restore nothing.
fn check_is_current(home: &Path, current: &Manifest, backups: &[(PathBuf, Manifest)]) -> anyhow::Result<()> {
    if let Some((path, later)) = backups.iter().find(|(_, backup)| backup.epoch > current.epoch) {
        bail!(
            "the replica is in epoch {}, but {} is from epoch {}. Restore that backup, or wait until the replica has caught \
             up. If the whole cluster was rolled back, move the backup away",
            current.epoch,
            path.display(),
            later.epoch
        );
    }
    if home.join(CONFIGURATION_FILE).exists() {
        let genesis = read_genesis(home)?;
        let (configuration, _) = saved_configuration(home, &genesis);
        let own = configuration.members.iter().find(|member| member.peer_id.0 == current.replica);
        ensure!(
            own.and_then(|member| member.key_entry).is_none_or(|entry| current.shares.contains_key(&entry_path(entry))),
            "the replica is locked out of epoch {}: run `torrens operator recover`",
            configuration.epoch
        );
        if let Some(own) = own {
            let name = link_keys::entry(&own.link_key).display().to_string();
            // Without the secrets, only an earlier backup shows that the key needs this file.
            let is_lost = match SecretBundle::of_replica(home, None, &|| Err("no passphrase".into())) {
                Ok(secrets) => !OwnKeys::new(home, &secrets, genesis.network()).has_link_key(own),
                Err(_) => {
                    !current.shares.contains_key(&name) && backups.iter().any(|(_, it)| it.shares.contains_key(&name))
                }
            };
            ensure!(
                !is_lost,
                "the replica is locked out: it lacks its current link key. Restore the directory `link-keys` from a backup, \
                 or run `torrens operator link-key` and propose the new key"
            );
        }
    }
    Ok(())
}

fn lock(folder: &Path) -> anyhow::Result<File> {
    let directory = durable::create_dir_all(folder, 0o700).and_then(|()| File::open(folder));
    let directory = directory.with_context(|| format!("cannot create {}", folder.display()))?;
    directory.try_lock().map_err(|error| match error {
        fs::TryLockError::WouldBlock => anyhow!("another backup into {} is running: try again later", folder.display()),
        fs::TryLockError::Error(error) => anyhow!("cannot lock {}: {error}", folder.display()),
    })?;
    Ok(directory)
}

/// This replica's backups, the newest first, and the next free number. Numbers give the order, because clocks can be wrong.
fn list(folder: &Path, current: &Manifest) -> io::Result<(Vec<(PathBuf, Manifest)>, u64)> {
    let mut numbered = Vec::new();
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        let number = entry.file_name().to_str().and_then(|name| name.strip_prefix(PREFIX)?.parse::<u32>().ok());
        if let Some(number) = number {
            numbered.push((number, entry.path(), entry.file_type()?.is_dir()));
        }
    }
    numbered.sort();
    let next = numbered.last().map_or(1, |(number, ..)| u64::from(*number) + 1);
    let backups = numbered.into_iter().rev().filter_map(|(_, path, is_directory)| {
        let manifest = Manifest::read(&path.join(manifest::FILE))?;
        // A replica that is started in a backup writes this file, and the directory is then its own.
        let is_backup = is_directory && !path.join("pid").exists();
        (is_backup && manifest.is_of_same_replica(current)).then_some((path, manifest))
    });
    Ok((backups.collect(), next))
}

fn why_due(newest: &Manifest, current: &Manifest) -> Option<&'static str> {
    if newest.epoch != current.epoch {
        Some("the epoch has changed")
    } else if (&newest.shares, &newest.secrets) != (&current.shares, &current.secrets) {
        Some("the keys have changed")
    } else if newest.protocol_version < current.protocol_version {
        Some("the newest may predate the active protocol version")
    } else {
        let age = newest.time.seconds().abs_diff(current.time.seconds());
        (age >= BACKUP_INTERVAL.as_secs()).then_some("the daily backup was due")
    }
}

/// The backup that has just been verified.
struct Replacement {
    manifest: Manifest,
    /// The entries that its state refers to, and those of them whose share it lacks.
    needed: BTreeSet<String>,
    missing_shares: BTreeSet<String>,
    lost_epochs: Vec<Range<u64>>,
    has_valid_keys: bool,
}

impl Replacement {
    fn new(manifest: Manifest, inspection: Inspection) -> Self {
        Self {
            manifest,
            needed: inspection.key_entries,
            missing_shares: inspection.missing_shares,
            lost_epochs: inspection.lost_epochs,
            has_valid_keys: matches!(inspection.verified.keys, Keys::Valid),
        }
    }

    /// Whether `old` has secrets that the replica has erased.
    fn supersedes(&self, old: &Manifest) -> bool {
        old.epoch < self.manifest.epoch
            || self.dropped_shares(old).next().is_some()
            || self.has_valid_keys && old.secrets.is_some() && old.secrets != self.manifest.secrets
    }

    /// Why `old` may be the last copy of something that is still needed.
    fn cannot_replace(&self, old: &Manifest) -> Option<&'static str> {
        // A replica that has lost a share writes a new entry under the same name, in order to recover it.
        let differs = |name| old.shares.get(name).is_some_and(|digest| self.manifest.shares.get(name) != Some(digest));
        if old.epoch > self.manifest.epoch || old.height > self.manifest.height {
            Some("it has a later state than the replica")
        } else if self.lost_epochs.iter().any(|lost| lost.contains(&old.epoch)) {
            Some("it is from an epoch that a forced recovery gave up. Delete it if that was intended")
        } else if self.dropped_shares(old).any(|name| self.needed.contains(name))
            || self.missing_shares.iter().any(differs)
        {
            Some("it has a current key share that the replica lacks")
        } else if old.secrets.is_some() && self.manifest.secrets.is_none() {
            Some("it has secrets.key, and the new backup does not. Delete it once you have another copy of that file")
        } else {
            None
        }
    }

    fn dropped_shares<'a>(&self, old: &'a Manifest) -> impl Iterator<Item = &'a String> {
        old.shares.keys().filter(|name| !self.manifest.shares.contains_key(*name))
    }
}

fn move_durably(from: &Path, to: &Path) -> anyhow::Result<()> {
    durable::rename(from, to).with_context(|| format!("cannot move {} to {}", from.display(), to.display()))
}

/// Deletes a directory if it exists. Files are overwritten, except the database's, which have no secrets.
fn erase(path: &Path) -> anyhow::Result<()> {
    let metadata = match fs::symlink_metadata(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        metadata => metadata?,
    };
    let erased = if metadata.is_dir() && path.ends_with("data") {
        durable::remove_dir_all(path)
    } else if metadata.is_dir() {
        fs::read_dir(path)?.try_for_each(|entry| erase(&entry?.path()))?;
        durable::erase(path)
    } else if metadata.is_file() && metadata.nlink() == 1 {
        let writable = fs::set_permissions(path, Permissions::from_mode(0o600));
        writable.and_then(|()| durable::overwrite_after(path, || durable::remove_file(path)))
    } else {
        durable::remove_file(path)
    };
    erased.with_context(|| format!("cannot erase {}", path.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn manifest(epoch: u64, height: u64, shares: &[&str], secrets: Option<&str>) -> Manifest {
        let shares = shares.iter().map(|name| (name.to_string(), String::new())).collect();
        Manifest { epoch, height, shares, secrets: secrets.map(Into::into), ..Manifest::default() }
    }

    #[test]
    fn only_the_kind_of_an_error_shows_a_full_disk() {
        let failed_copy = |error| anyhow::Error::from(BackupError::Io { action: "copy genesis".into(), error });
        for kind in [io::ErrorKind::StorageFull, io::ErrorKind::QuotaExceeded] {
            assert!(is_disk_full(&failed_copy(kind.into())), "{kind}");
            assert!(is_disk_full(&anyhow::Error::from(io::Error::from(kind)).context("cannot copy")), "{kind}");
        }
        let file_name = io::Error::from(rustix::io::Errno::NOSPC).to_string();
        assert!(!is_disk_full(&failed_copy(io::ErrorKind::NotFound.into()).context(file_name)));
    }

    #[test]
    fn a_backup_is_due_after_any_change_of_keys_and_daily() {
        let newest = manifest(1, 10, &["a"], None);
        let after = |hours: u64| Manifest { time: newest.time.later_by(hours * 3600), height: 99, ..newest.clone() };
        assert_eq!(why_due(&newest, &after(22)), None);
        assert!(why_due(&newest, &after(24)).is_some());
        assert!(why_due(&after(1000), &newest).is_some(), "a wrong clock must not suspend backups");
        for changed in [manifest(2, 10, &["a"], None), manifest(1, 10, &["a", "b"], None), manifest(1, 10, &[], None)] {
            assert!(why_due(&newest, &changed).is_some(), "{changed:?}");
        }
    }

    #[test]
    fn a_backup_is_due_unless_the_newest_has_the_active_protocol_version() {
        let at = |protocol_version| Manifest { protocol_version, ..Manifest::default() };
        for (newest, is_due) in [(None, true), (Some(17), true), (Some(18), false), (Some(19), false)] {
            assert_eq!(why_due(&at(newest), &at(Some(18))).is_some(), is_due, "{newest:?}");
        }
    }

    #[test]
    fn a_backup_with_something_irreplaceable_is_spared() {
        let needed = ["kept".into(), "lost".into()].into();
        let (shares, missing_shares) = (["kept", "restarted"], ["restarted".into()].into());
        let new = Replacement {
            manifest: manifest(2, 50, &shares, None),
            needed,
            missing_shares,
            lost_epochs: Vec::new(),
            has_valid_keys: false,
        };
        let verdict = |old: Manifest| (new.supersedes(&old), new.cannot_replace(&old).is_some());
        assert_eq!(verdict(manifest(2, 40, &["kept"], None)), (false, false));
        assert_eq!(verdict(manifest(1, 40, &[], None)), (true, false));
        assert_eq!(verdict(manifest(2, 40, &["kept", "retired"], None)), (true, false));
        assert_eq!(verdict(manifest(2, 40, &["kept", "lost"], None)), (true, true));
        assert_eq!(verdict(manifest(1, 40, &[], Some("key"))), (true, true));
        assert_eq!(verdict(manifest(3, 60, &["newer"], None)), (true, true));
        for (name, is_spared) in [("kept", false), ("restarted", true)] {
            let mut old = manifest(2, 40, &shares, None);
            assert_eq!(verdict(old.clone()), (false, false));
            old.shares.insert(name.into(), "other content".into());
            assert_eq!(verdict(old), (false, is_spared));
        }
        let recovered =
            Replacement { manifest: manifest(90, 50, &shares, None), lost_epochs: vec![3..70, 71..90], ..new };
        for (epoch, share, is_spared) in
            [(1, "older", false), (3, "newer", true), (60, "kept", true), (70, "kept", false)]
        {
            assert_eq!(recovered.cannot_replace(&manifest(epoch, 40, &[share], None)).is_some(), is_spared);
        }
    }
}
