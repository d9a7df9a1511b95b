//! Installs a new replica's keys, and starts the package's services.

mod backups;

use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use super::{SetupArgs, progress};
use crate::cli::network::wrong;
use crate::cli::output::Failure;
use crate::cli::packaged::{DIR, KEYS};
use crate::cli::systemd::{REPLICA, property, run};
use crate::limits::{JOIN_POLL, JOIN_REQUEST_TIMEOUT, MAX_CONFIG_FILE};
use torrens_client::fetch::get_plain;
use torrens_client::internal::durable;
use torrens_client::shell::shell_word;
use torrens_core::constant_time;
use torrens_server::config::{ReplicaFile, file};

const SECRETS: &str = "secrets.key";

pub(super) struct Service {
    /// `None` keeps the destination of a timer that is already enabled.
    backups: Option<PathBuf>,
}

impl Service {
    /// Checks that the services can be started later, and changes nothing. Returns `None` if they do not apply.
    pub fn prepare(dir: &Path, args: &SetupArgs) -> Result<Option<Self>, Failure> {
        if args.no_service {
            return Ok(None);
        }
        let is_packaged = dir.canonicalize().ok() == Path::new(DIR).canonicalize().ok()
            && Path::new("/run/systemd/system").exists()
            && property(REPLICA, "LoadState").is_ok_and(|state| state == "loaded");
        if !is_packaged {
            let requirements = format!("the package, systemd and the directory {DIR}");
            if args.backups.is_some() {
                return Err(wrong(format!("--backups needs {requirements}")));
            }
            progress(&format!("This command will not start the replica, because that needs {requirements}."));
            return Ok(None);
        }
        if !rustix::process::geteuid().is_root() {
            return Err(wrong("run this command as root, or pass --no-service"));
        }
        if Path::new(KEYS).join(SECRETS).exists() && !dir.join("replica.toml").exists() {
            return Err(wrong(format!(
                "{KEYS}/{SECRETS} has the keys of another member. Move it to safe storage, or restore that member with \
                 `torrens operator recover`"
            )));
        }
        if run("timedatectl", &["show", "--value", "--property=NTPSynchronized"]).is_ok_and(|answer| answer == "no") {
            progress("warning: this machine's clock is not synchronized: enable NTP");
        }
        Ok(Some(Self { backups: backups::choose(args.backups.as_deref())? }))
    }

    /// Returns when the replica is ready and has a backup.
    pub async fn start(&self) -> Result<()> {
        install_keys()?;
        if !is_up()? {
            // Ends a cycle of failures and restarts.
            run("systemctl", &["stop", REPLICA])?;
            run("chown", &["-R", "torrens:", &format!("{DIR}/")])?;
        }
        run("systemctl", &["enable", REPLICA])?;
        run("systemctl", &["start", "--no-block", REPLICA])?;
        if let Some(destination) = &self.backups {
            backups::enable(destination)?;
        }
        wait_until_ready().await?;
        progress("making a backup");
        backups::make()
    }
}

/// What runs now, and what the operator must still do.
pub(super) fn summary(service: Option<&Service>, dir: &Path) -> String {
    if service.is_some() {
        return format!(
            "The replica is running, and backups are automatic. They are useless without {KEYS}/{SECRETS}: copy that \
             file to offline storage now.\n"
        );
    }
    let dir = shell_word(&dir.to_string_lossy());
    format!("Start the replica, and schedule `torrens backup`:\ntorrens replica --dir {dir}\n")
}

/// Moves `secrets.key` to where only root can read it. The original is erased once the copy is durable.
fn install_keys() -> Result<()> {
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
        file::write_new(&target, keys.as_bytes(), 0o600)?;
    }
    durable::erase(&source).with_context(|| format!("cannot erase {}", source.display()))
}

async fn wait_until_ready() -> Result<()> {
    let mut address = ReplicaFile::read(&Path::new(DIR).join("replica.toml"))?.listen.http.first();
    if address.ip().is_unspecified() {
        address.set_ip(Ipv4Addr::LOCALHOST.into());
    }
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
        ensure!(is_up()?, "the replica has stopped. See `journalctl -u {REPLICA}`, then run this command again");
        tokio::time::sleep(JOIN_POLL).await;
    }
}

/// Whether the replica is running, starting or queued to start.
fn is_up() -> Result<bool> {
    Ok(!property(REPLICA, "Job")?.is_empty() || matches!(&*property(REPLICA, "SubState")?, "start" | "running"))
}
