//! `torrens backup`

use std::fmt::Write;
use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};

use indicatif::ProgressBar;
use serde_json::json;

use crate::cli::support::output::{Failure, Report};
use crate::cli::support::packaged;
use crate::cli::support::spinner::spinner;
use torrens_server::node::backup::{self, Keys, Verified};

const NO_KEYS: &str =
    "The backup has no secrets.key. Back up that file separately; the package keeps it in /etc/torrens.\n";

/// Back up a running or stopped replica, or verify a backup
#[derive(Debug, clap::Args)]
#[command(after_help = "\
A backup contains everything the replica had executed when the command started. To restore it, replace the replica's
directory with the backup and start the replica. Never run both copies: the cluster would report the replica as Byzantine.

A replica that lost its database but kept its keys needs no backup: `torrens replica --lost-disk` syncs the state from
its peers.

--into is meant for a timer, such as the packaged torrens-backup.timer. It makes a backup if the epoch, the protocol version
or a key has changed, or a day has passed. Once that backup is verified, it erases the replica's backups in that directory that
have outdated key shares, and all but the newest --keep. It leaves everything else in the directory alone.

Examples:
  torrens backup --into /var/backups/torrens
  torrens backup --out /mnt/backup/torrens-$(date +%F)
  torrens backup --verify /mnt/backup/torrens-$(date +%F)")]
pub struct Args {
    /// The replica's directory
    #[arg(long, value_name = "DIR", default_value = packaged::DIR)]
    dir: PathBuf,
    /// The directory to create; it may contain the replica's private keys
    #[arg(long, value_name = "DIR", required_unless_present_any = ["verify", "into"])]
    out: Option<PathBuf>,
    /// Keep current backups in this directory: add and verify one if it is due, then erase outdated ones
    #[arg(long, value_name = "DIR", conflicts_with = "out")]
    into: Option<PathBuf>,
    /// How many backups --into keeps
    #[arg(long, value_name = "COUNT", default_value = "3", conflicts_with_all = ["out", "verify"])]
    keep: NonZeroUsize,
    /// Check that a replica can start from this backup, without changing it; exit 1 if not
    #[arg(long, value_name = "DIR", conflicts_with_all = ["dir", "out", "into"])]
    verify: Option<PathBuf>,
}

impl Args {
    pub fn run(self) -> Result<Report, Failure> {
        let bar = spinner();
        match self {
            Self { verify: Some(backup), .. } => verify(&backup, &bar),
            Self { dir, out: Some(out), .. } => create(&dir, &out, &bar),
            Self { dir, into: Some(into), keep, .. } => rotate(&dir, &into, keep, &bar),
            _ => Err(Failure::Usage("specify --out, --into or --verify".into())),
        }
    }
}

fn create(dir: &Path, out: &Path, bar: &ProgressBar) -> Result<Report, Failure> {
    let backup = backup::create(dir, out, bar).map_err(|error| Failure::Usage(format!("{error:#}")))?;
    let out = out.display();
    let mut text = format!("{out}: backup at height {}, {} KiB\n", backup.height, backup.bytes.div_ceil(1024));
    if backup.without_secrets {
        text += NO_KEYS;
    }
    let json = json!({
        "result": "copied",
        "directory": out.to_string(),
        "height": backup.height,
        "bytes": backup.bytes,
        "secrets": !backup.without_secrets,
    });
    Ok(Report::accepted(text, json))
}

fn rotate(dir: &Path, into: &Path, keep: NonZeroUsize, bar: &ProgressBar) -> Result<Report, Failure> {
    let rotation = backup::rotate(dir, into, keep, bar).map_err(|error| Failure::Usage(format!("{error:#}")))?;
    let (newest, epoch, height) = (rotation.newest.display().to_string(), rotation.epoch, rotation.height);
    let mut text = match rotation.reason {
        Some(reason) => format!("{newest}: verified backup of epoch {epoch} at height {height}, because {reason}\n"),
        None => format!("{newest}: still current\n"),
    };
    if rotation.reason.is_some() && !rotation.has_secrets {
        text += NO_KEYS;
    }
    let erased: Vec<String> = rotation.erased.iter().map(|path| path.display().to_string()).collect();
    for path in &erased {
        let _ = writeln!(text, "{path}: erased");
    }
    let mut spared = Vec::new();
    for (path, reason) in &rotation.spared {
        let _ = writeln!(text, "{}: not erased, because {reason}", path.display());
        spared.push(json!({ "directory": path.display().to_string(), "reason": reason }));
    }
    let json = json!({
        "result": if rotation.reason.is_some() { "copied" } else { "current" },
        "directory": newest,
        "epoch": epoch,
        "height": height,
        "secrets": rotation.has_secrets,
        "erased": erased,
        "spared": spared,
    });
    Ok(Report::accepted(text, json))
}

fn verify(backup: &Path, bar: &ProgressBar) -> Result<Report, Failure> {
    let directory = backup.display().to_string();
    if !backup.is_dir() {
        return Err(Failure::Usage(format!("{directory} is not a directory")));
    }
    let (Verified { progress, titles, has_checksums, keys }, epoch) = match backup::inspect(backup, bar) {
        Ok(inspection) => (inspection.verified, inspection.epoch),
        Err(error) => return Ok(Report::refused("invalid-backup", &format!("{error:#}"))),
    };
    let mut text = format!(
        "{directory}: valid backup at height {}, epoch {epoch}, position {}, consensus time {}, {titles} titles\n",
        progress.height, progress.position, progress.agreed_time
    );
    text += match keys {
        Keys::Valid => "",
        Keys::Locked => "secrets.key is encrypted and was not opened. A restore needs its passphrase.\n",
        Keys::Absent => NO_KEYS,
    };
    if !has_checksums {
        text += "The backup has no SHA256SUMS, so files that recovery does not read were not checked.\n";
    }
    let json = json!({
        "result": "verified",
        "directory": directory,
        "epoch": epoch,
        "height": progress.height,
        "position": progress.position,
        "agreed_time": progress.agreed_time,
        "titles": titles,
        "checksums": has_checksums,
        "keys": keys,
    });
    Ok(Report::accepted(text, json))
}
