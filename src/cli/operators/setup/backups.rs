//! Chooses the destination of automatic backups, and enables their timer.

use std::fs::{self, DirEntry};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

use super::questions::ask_or;
use super::{failure, progress, resolve};
use crate::cli::operators::systemd::{property, run};
use crate::cli::support::output::Failure;
use crate::cli::support::packaged::{BACKUP_DROP_IN as DROP_IN, BACKUPS as DEFAULT, DIR};
use torrens_client::internal::durable;
use torrens_server::config::file;
use torrens_server::internal::checks::forget_backup;
use torrens_server::internal::setup::Answers;

pub const OPTION: &str = "backups";
const SERVICE: &str = "torrens-backup.service";
const TIMER: &str = "torrens-backup.timer";
/// The replica's own directory, and those that are temporary or that the unit's sandbox hides.
const UNUSABLE: [&str; 9] = [DIR, "/dev", "/home", "/proc", "/root", "/run", "/sys", "/tmp", "/var/tmp"];

pub fn are_enabled() -> bool {
    property(TIMER, "ActiveState").is_ok_and(|state| state == "active")
}

/// The destination in the service's drop-in, if there is one.
pub fn configured() -> Option<PathBuf> {
    fs::read_to_string(DROP_IN).ok()?.split_whitespace().skip_while(|word| *word != "--into").nth(1).map(PathBuf::from)
}

/// Whether root may give a directory to the service's user although that user could have chosen it. This also
/// excludes the mount point of a disk that is not mounted.
pub fn is_safe(path: &Path) -> bool {
    // Otherwise that user could redirect the path after this check.
    let is_fixed = |parent: &Path| fs::metadata(parent).is_ok_and(|it| it.uid() == 0 && it.mode() & 0o022 == 0);
    path.ancestors().skip(1).all(is_fixed)
        && check(path).is_ok_and(|canonical| canonical == path)
        && (path == Path::new(DEFAULT) || has_backups(path))
}

/// Takes `known` or, with `may_ask`, asks.
pub fn choose(known: Option<&Path>, may_ask: bool) -> Result<PathBuf, Failure> {
    let destination = match known {
        Some(path) => check(path).map_err(failure)?,
        None if may_ask => ask_or("Directory for backups, on another disk", DEFAULT, |text| check(Path::new(text)))?,
        None => DEFAULT.into(),
    };
    if device(&destination) == device(Path::new(DIR)) {
        let shown = destination.display();
        progress(&format!("warning: {shown} is on the replica's own disk: mirror it to another machine"));
    }
    Ok(destination)
}

fn device(path: &Path) -> Option<u64> {
    path.ancestors().find_map(|path| fs::metadata(path).ok()).map(|metadata| metadata.dev())
}

fn has_backups(path: &Path) -> bool {
    fs::read_dir(path).is_ok_and(|entries| entries.flatten().any(|entry| is_backup(&entry)))
}

fn is_backup(entry: &DirEntry) -> bool {
    entry.file_name().to_string_lossy().starts_with("backup-") && entry.path().join("backup.json").is_file()
}

/// Returns the canonical path.
fn check(path: &Path) -> Result<PathBuf, String> {
    let invalid = |cause: &str| format!("cannot keep backups in {}: {cause}", path.display());
    let path = resolve(path).ok_or_else(|| invalid("its parent directory does not exist"))?;
    // Unit files give special meanings to most other characters.
    if !path.to_string_lossy().chars().all(|c| c.is_ascii_alphanumeric() || "/._-".contains(c)) {
        return Err(invalid("the path may contain only letters, digits and /._-"));
    }
    if let Some(parent) = UNUSABLE.iter().find(|parent| path.starts_with(parent)) {
        return Err(invalid(&format!("the backup service cannot use {parent}")));
    }
    // The directory is given to the service's user, so it must not have anyone else's files.
    let owner = |path: &Path| fs::metadata(path).ok().map(|metadata| metadata.uid());
    let is_ours = owner(&path).is_some_and(|uid| uid != 0) && owner(&path) == owner(Path::new(DIR));
    // On a new host, that user may have another id than the owner of the old backups.
    let is_expected = |entry: DirEntry| {
        is_backup(&entry)
            || entry.file_name().to_str().is_some_and(|it| it == "lost+found" || it.starts_with(".scratch-"))
    };
    if path.exists() && !is_ours && !fs::read_dir(&path).is_ok_and(|entries| entries.flatten().all(is_expected)) {
        return Err(invalid("choose a new or empty directory"));
    }
    Ok(path)
}

pub(super) fn enable(destination: &Path) -> Result<()> {
    let (shown, drop_in) = (destination.to_string_lossy(), Path::new(DROP_IN));
    durable::create_dir_all(destination, 0o700).with_context(|| format!("cannot create {shown}"))?;
    run("chown", &["-R", "torrens:", &shown])?;
    Answers::of(Path::new(DIR)).set(OPTION, &destination)?;
    forget_backup(Path::new(DIR))?;
    if shown != DEFAULT || drop_in.exists() {
        let text = format!(
            "[Unit]\nRequiresMountsFor={shown}\n\n[Service]\nReadWritePaths={shown}\nExecStart=\n\
             ExecStart=/usr/bin/torrens backup --dir {DIR} --into {shown}\n"
        );
        durable::create_dir_all(durable::parent(drop_in), 0o755).with_context(|| format!("cannot create {DROP_IN}"))?;
        file::replace(drop_in, text.as_bytes(), 0o644)?;
    }
    // This also reloads the units.
    run("systemctl", &["enable", "--now", TIMER]).map(drop)
}

pub fn make() -> Result<()> {
    run("systemctl", &["start", SERVICE])
        .map(drop)
        .context("the replica is running, but has no backup. Correct this, and run the command again")
}
