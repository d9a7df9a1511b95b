//! `torrens backup`

use std::path::{Path, PathBuf};
use std::time::Duration;

use indicatif::{ProgressBar, ProgressFinish};
use serde_json::json;

use super::output::{Failure, Report};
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

Examples:
  torrens backup --dir /var/lib/torrens --out /mnt/backup/torrens-$(date +%F)
  torrens backup --verify /mnt/backup/torrens-$(date +%F)")]
pub struct Args {
    /// The replica's directory
    #[arg(long, value_name = "DIR", required_unless_present = "verify")]
    dir: Option<PathBuf>,
    /// The directory to create; it may contain the replica's private keys
    #[arg(long, value_name = "DIR", required_unless_present = "verify")]
    out: Option<PathBuf>,
    /// Check that a replica can start from this backup, without changing it; exit 1 if not
    #[arg(long, value_name = "DIR", conflicts_with_all = ["dir", "out"])]
    verify: Option<PathBuf>,
}

impl Args {
    pub fn run(self) -> Result<Report, Failure> {
        let bar = ProgressBar::new_spinner().with_finish(ProgressFinish::AndClear);
        bar.enable_steady_tick(Duration::from_millis(200));
        match self {
            Self { verify: Some(backup), .. } => verify(&backup, &bar),
            Self { dir: Some(dir), out: Some(out), .. } => create(&dir, &out, &bar),
            _ => Err(Failure::Usage("specify --dir and --out, or --verify".into())),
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

fn verify(backup: &Path, bar: &ProgressBar) -> Result<Report, Failure> {
    let directory = backup.display().to_string();
    if !backup.is_dir() {
        return Err(Failure::Usage(format!("{directory} is not a directory")));
    }
    let Verified { progress, titles, has_checksums, keys } = match backup::verify(backup, bar) {
        Ok(verified) => verified,
        Err(error) => return Ok(Report::refused("invalid-backup", &format!("{error:#}"))),
    };
    let mut text = format!(
        "{directory}: valid backup at height {}, position {}, consensus time {}, {titles} titles\n",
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
        "height": progress.height,
        "position": progress.position,
        "agreed_time": progress.agreed_time,
        "titles": titles,
        "checksums": has_checksums,
        "keys": keys,
    });
    Ok(Report::accepted(text, json))
}
