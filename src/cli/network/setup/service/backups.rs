//! Chooses the destination of automatic backups, and enables their timer.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

use super::{property, run};
use crate::cli::network::setup::progress;
use crate::cli::network::setup::questions::{ask, can_ask};
use crate::cli::network::wrong;
use crate::cli::output::Failure;
use crate::cli::packaged::{BACKUP_DROP_IN as DROP_IN, BACKUPS as DEFAULT, DIR};
use torrens_client::internal::durable;
use torrens_server::config::file;

const SERVICE: &str = "torrens-backup.service";
const TIMER: &str = "torrens-backup.timer";
/// The replica's own directory, and those that are temporary or that the unit's sandbox hides.
const UNUSABLE: [&str; 7] = [DIR, "/dev", "/home", "/root", "/run", "/tmp", "/var/tmp"];

/// Returns `None` if backups are already set up and no destination is named.
pub(super) fn choose(named: Option<&Path>) -> Result<Option<PathBuf>, Failure> {
    let destination = match named {
        Some(path) => check(path).map_err(wrong)?,
        None if property(TIMER, "ActiveState").is_ok_and(|state| state == "active") => return Ok(None),
        None if can_ask() => {
            ask(&format!("Directory for backups, on another disk [{DEFAULT}]"), "--backups", |answer| {
                check(Path::new(if answer.is_empty() { DEFAULT } else { answer }))
            })?
        }
        None => DEFAULT.into(),
    };
    let device = |path: &Path| path.ancestors().find_map(|path| fs::metadata(path).ok()).map(|it| it.dev());
    if device(&destination) == device(Path::new(DIR)) {
        let shown = destination.display();
        progress(&format!("warning: {shown} is on the replica's own disk: mirror it to another machine"));
    }
    Ok(Some(destination))
}

/// Returns the canonical path.
fn check(path: &Path) -> Result<PathBuf, String> {
    let invalid = |cause: &str| format!("cannot keep backups in {}: {cause}", path.display());
    let new = || Some(durable::parent(path).canonicalize().ok()?.join(path.file_name()?));
    let path = path.canonicalize().ok().or_else(new).ok_or_else(|| invalid("its parent directory does not exist"))?;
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
    let is_empty = fs::read_dir(&path).is_ok_and(|entries| entries.flatten().all(|it| it.file_name() == "lost+found"));
    if path.exists() && !is_empty && !is_ours {
        return Err(invalid("choose a new or empty directory"));
    }
    Ok(path)
}

pub(super) fn enable(destination: &Path) -> Result<()> {
    let (shown, drop_in) = (destination.to_string_lossy(), Path::new(DROP_IN));
    durable::create_dir_all(destination, 0o700).with_context(|| format!("cannot create {shown}"))?;
    run("chown", &["torrens:", &shown])?;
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

pub(super) fn make() -> Result<()> {
    run("systemctl", &["start", SERVICE])
        .map(drop)
        .context("the replica is running, but has no backup. Correct this, and run the command again")
}
