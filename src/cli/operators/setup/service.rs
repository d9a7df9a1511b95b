//! Installs a replica's keys, and controls the package's services.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use super::{SECRETS, backups, pin, progress};
use crate::cli::operators::systemd::{REPLICA, property, run};
use crate::cli::support::local_replica::reachable;
use crate::cli::support::packaged::{self, DIR, KEYS};
use crate::limits::{JOIN_POLL, JOIN_REQUEST_TIMEOUT, MAX_CONFIG_FILE};
use torrens_client::Cluster;
use torrens_client::fetch::get_plain;
use torrens_client::internal::durable;
use torrens_core::constant_time;
use torrens_server::config::{ReplicaFile, file};
use torrens_server::internal::checks::has_passphrase;
use torrens_server::node::ceremony::cluster_file;

/// Whether the package's service runs the replica in `dir`.
pub fn is_packaged(dir: &Path) -> bool {
    packaged::is_replica_dir(dir) && property(REPLICA, "LoadState").is_ok_and(|state| state == "loaded")
}

/// Whether the service may have run in `dir`. Root must then distrust the paths among the stored answers.
pub fn is_installed(dir: &Path) -> bool {
    packaged::is_replica_dir(dir) && Path::new(KEYS).join(SECRETS).exists()
}

pub struct Service {
    /// The new destination of automatic backups. `None` leaves them as they are.
    pub backups: Option<PathBuf>,
}

impl Service {
    /// The service that runs the replica in `dir`, if there is one and this user may control it.
    pub fn of(dir: &Path) -> Option<Self> {
        (rustix::process::geteuid().is_root() && is_packaged(dir)).then_some(Self { backups: None })
    }

    pub fn stop(&self) -> Result<()> {
        run("systemctl", &["stop", REPLICA]).map(drop)
    }

    /// Whether systemd's copy of `secrets.key`, which lasts until the service stops, has more than the file itself.
    pub fn has_erased_shares(&self) -> bool {
        let size = |directory: &Path| directory.join(SECRETS).metadata().ok().map(|file| file.len());
        size(Path::new(KEYS)).is_some_and(|own| size(&Path::new("/run/credentials").join(REPLICA)) > Some(own))
    }

    /// Leaves a stopped replica stopped.
    pub fn restart(&self) -> Result<()> {
        run("systemctl", &["try-restart", REPLICA]).map(drop)
    }

    /// Enables and starts the replica and its backups. The replica requests the first backup when it is ready.
    pub fn start(&self) -> Result<()> {
        if !is_up()? {
            progress("Starting the replica.");
            // Ends a cycle of failures and restarts.
            self.stop()?;
            run("chown", &["-R", "torrens:", &format!("{DIR}/")])?;
        }
        self.backups.as_deref().map(backups::enable).transpose()?;
        run("systemctl", &["enable", "--now", REPLICA]).map(drop).with_context(stopped)
    }
}

fn stopped() -> String {
    let hint = match has_passphrase(Path::new(KEYS)) {
        true => {
            "Unless the service gets the passphrase of secrets.key as a credential, run `torrens operator unlock`. "
        }
        false => "",
    };
    format!("the replica has stopped. {hint}See `journalctl -u {REPLICA}`, then run this command again")
}

/// Moves `secrets.key` to where only root can read it. The original is erased once the copy is durable.
pub fn install_keys() -> Result<()> {
    let [source, target] = [DIR, KEYS].map(|dir| Path::new(dir).join(SECRETS));
    let Ok(metadata) = source.symlink_metadata() else {
        ensure!(target.exists(), "{} is missing: restore it from your copy", target.display());
        return Ok(());
    };
    // The service's user can write to the directory, and must not make root read or erase another file.
    ensure!(metadata.is_file(), "{} is not a regular file", source.display());
    let keys = file::read_secret(&source)?;
    if target.exists() {
        let is_copy = constant_time::equal(file::read(&target)?.as_bytes(), keys.as_bytes());
        ensure!(is_copy, "{} has other keys: move it to safe storage, and run this command again", target.display());
        durable::sync(&target).and_then(|()| durable::sync(Path::new(KEYS)))?;
    } else {
        durable::create_dir_all(Path::new(KEYS), 0o755).with_context(|| format!("cannot create {KEYS}"))?;
        // The service cannot start without the keys, so it has not touched the cluster file yet.
        pin::write(Path::new(KEYS), Path::new(DIR), Cluster::load(&cluster_file(Path::new(DIR)))?.network)?;
        file::write_new(&target, keys.as_bytes(), 0o600)?;
    }
    durable::erase(&source).with_context(|| format!("cannot erase {}", source.display()))
}

pub async fn wait_until_ready() -> Result<()> {
    let address = reachable(&ReplicaFile::read(&Path::new(DIR).join("replica.toml"))?.listen.http);
    let mut reported = String::new();
    loop {
        let reason =
            match get_plain(&address.to_string(), "/readyz", MAX_CONFIG_FILE as usize, JOIN_REQUEST_TIMEOUT).await {
                Ok((status, _)) if status.is_success() => return Ok(()),
                Ok((_, body)) => serde_json::from_slice::<Value>(&body).unwrap_or_default(),
                Err(_) => Value::Null,
            };
        let reason = reason["detail"].as_str().unwrap_or("starting");
        if reason != reported {
            progress(&format!("waiting for the replica: {reason}"));
            reported = reason.into();
        }
        ensure!(is_up()?, stopped());
        tokio::time::sleep(JOIN_POLL).await;
    }
}

/// Whether the replica is running, starting or queued to start.
fn is_up() -> Result<bool> {
    Ok(!property(REPLICA, "Job")?.is_empty() || matches!(&*property(REPLICA, "SubState")?, "start" | "running"))
}
