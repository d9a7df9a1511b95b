//! The paths of a replica that was installed from the package. They are the defaults of every command.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

#[cfg(feature = "server")]
use torrens_core::crypto::digest::Digest;

/// The replica's directory.
pub const DIR: &str = "/var/lib/torrens";
/// The directory of `secrets.key`.
pub const KEYS: &str = "/etc/torrens";
/// The default destination of automatic backups, and the file that sets another.
#[cfg(feature = "server")]
pub const BACKUPS: &str = "/var/backups/torrens";
#[cfg(feature = "server")]
pub const BACKUP_DROP_IN: &str = "/etc/systemd/system/torrens-backup.service.d/destination.conf";

const CLUSTER: &str = "cluster.toml";

/// This machine's cluster file, if the user can reach one.
pub fn cluster_file() -> Option<PathBuf> {
    let files = [(DIR, torrens_client::internal::post_quantum::FILE), (DIR, CLUSTER), (KEYS, CLUSTER)];
    files.into_iter().map(|(dir, name)| Path::new(dir).join(name)).find(|file| file.exists())
}

/// A sentence to append to an error, if the user is not allowed to look for a replica.
pub fn permission_hint() -> &'static str {
    match Path::new(DIR).join(CLUSTER).try_exists() {
        Err(error) if error.kind() == ErrorKind::PermissionDenied => ". On a replica, run the command as root",
        _ => "",
    }
}

/// [`DIR`], if it has a replica.
#[cfg(feature = "server")]
pub fn replica() -> Option<PathBuf> {
    Path::new(DIR).join(CLUSTER).exists().then(|| DIR.into())
}

/// [`DIR`], if it has a replica of this cluster.
#[cfg(feature = "server")]
pub fn replica_of(network: Digest) -> Option<PathBuf> {
    replica().filter(|dir| torrens_client::Cluster::load(&dir.join(CLUSTER)).is_ok_and(|it| it.network == network))
}

/// The directory of `secrets.key`, unless that is the replica's directory `dir`. `named` is the value of `--keys`.
///
/// Only the packaged replica gets [`KEYS`], so that another directory is never paired with its keys.
#[cfg(feature = "server")]
pub fn keys<'a>(named: Option<&'a Path>, dir: &Path) -> Option<&'a Path> {
    let keys = Path::new(KEYS);
    let has_secrets = |dir: &Path| dir.join("secrets.key").exists();
    named.or((is_replica_dir(dir) && !has_secrets(dir) && has_secrets(keys)).then_some(keys))
}

/// Whether `dir` is [`DIR`], which need not exist.
#[cfg(feature = "server")]
pub fn is_replica_dir(dir: &Path) -> bool {
    let packaged = Path::new(DIR);
    dir == packaged || dir.canonicalize().is_ok_and(|dir| packaged.canonicalize().ok() == Some(dir))
}
