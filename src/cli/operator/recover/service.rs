//! The package's service and backups.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

use crate::cli::packaged::{self, BACKUP_DROP_IN, BACKUPS};
use crate::cli::systemd::{REPLICA, property, run};
use torrens_server::internal::checks::has_passphrase;

pub(super) struct Service;

impl Service {
    /// The service that runs the replica in `dir`, if there is one and this user may control it.
    pub fn of(dir: &Path) -> Option<Self> {
        let is_loaded = || property(REPLICA, "LoadState").is_ok_and(|state| state == "loaded");
        (packaged::is_replica_dir(dir) && rustix::process::geteuid().is_root() && is_loaded()).then_some(Self)
    }

    pub fn stop(&self) -> Result<()> {
        run("systemctl", &["stop", REPLICA]).map(drop)
    }

    pub fn start(&self) -> Result<()> {
        eprintln!("Starting the replica.");
        let started = run("systemctl", &["enable", "--now", REPLICA]);
        started.map(drop).with_context(|| {
            let hint = match has_passphrase(Path::new(packaged::KEYS)) {
                true => {
                    "secrets.key has a passphrase. Unless the service gets that as a credential, run `torrens operator \
                         unlock`, and then this command again. "
                }
                false => "",
            };
            format!("the replica does not start. {hint}See `journalctl -u {REPLICA}`")
        })
    }
}

/// Where the timer and the manual put the backups of the replica in `dir`.
pub(super) fn backup_folders(dir: &Path) -> Vec<PathBuf> {
    let drop_in = fs::read_to_string(BACKUP_DROP_IN).unwrap_or_default();
    let chosen = drop_in.split_whitespace().skip_while(|word| *word != "--into").nth(1);
    let folders = chosen.into_iter().chain([BACKUPS, "/var/backups"]);
    folders.filter(|_| packaged::is_replica_dir(dir)).map(PathBuf::from).collect()
}
