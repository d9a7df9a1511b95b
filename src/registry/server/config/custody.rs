//! Gets a founder's root share out of the replica's directory, and finds the files there that still yield it.
//!
//! The ceremony stores the share in that directory first, under the passphrase of `member.key`, so that a failure of the
//! removable medium cannot lose it.

use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use tempfile::NamedTempFile;

use super::{ConfigError, file, member, root_share};
use crate::limits::MAX_CONFIG_FILE;
use torrens_link::internal::durable::{self, parent};

/// The directory for the state of an unfinished ceremony.
pub(crate) const JOINING: &str = "joining";

/// Checks that a new share can be written to `destination`.
pub fn check_destination(home: &Path, destination: &Path) -> Result<(), ConfigError> {
    let wrong = |cause: String| ConfigError::new(destination, None, cause);
    check_outside(home, destination)?;
    if destination.is_dir() || destination.to_string_lossy().ends_with('/') {
        return Err(wrong("is a directory: add a file name".into()));
    }
    if destination.symlink_metadata().is_ok() {
        return Err(wrong("already exists and will not be overwritten: choose another name".into()));
    }
    NamedTempFile::new_in(parent(destination)).map(drop).map_err(|error| wrong(format!("cannot be written: {error}")))
}

fn check_outside(home: &Path, destination: &Path) -> Result<(), ConfigError> {
    let resolved = fs::canonicalize(destination).or_else(|_| fs::canonicalize(parent(destination)));
    match (resolved, fs::canonicalize(home)) {
        (Ok(resolved), Ok(home)) if resolved.starts_with(&home) => {
            Err(ConfigError::new(destination, None, "is in the replica's directory: choose removable storage"))
        }
        _ => Ok(()),
    }
}

/// Whether `destination` is on the file system of `home`, as when a medium is not mounted.
pub fn shares_file_system(home: &Path, destination: &Path) -> bool {
    let device = |path: &Path| fs::metadata(path).ok().map(|metadata| metadata.dev());
    device(home).is_some() && device(home) == device(parent(destination))
}

/// Moves the share from `home` to `destination`, and returns whether there was one. It is erased only after the copy is
/// durable, so a failed or interrupted call can be repeated.
pub fn move_share(home: &Path, destination: &Path) -> Result<bool, ConfigError> {
    let Some(source) = root_share::in_home(home) else { return Ok(false) };
    check_outside(home, destination)?;
    let read = |path: &Path| file::read_bytes(path, MAX_CONFIG_FILE, |_| Ok(()));
    let unwritable = |error: io::Error| ConfigError::new(destination, None, format!("cannot be written: {error}"));
    let share = read(&source)?;
    if !(destination.is_file() && read(destination).is_ok_and(|copy| copy == share)) {
        check_destination(home, destination)?;
        durable::create(destination, &share, 0o600).map_err(unwritable)?;
    }
    for path in [destination, parent(destination)] {
        durable::sync(path).map_err(unwritable)?;
    }
    durable::erase(&source).map_err(|error| ConfigError::new(&source, None, format!("cannot be erased: {error}")))?;
    Ok(true)
}

/// A warning for each file in a finished replica's directory that yields the root share, including renamed copies and
/// the remains of interrupted writes.
pub fn leftovers(home: &Path) -> Vec<String> {
    let mut paths: Vec<PathBuf> =
        fs::read_dir(home).into_iter().flatten().flatten().map(|entry| entry.path()).collect();
    paths.sort();
    let warning = |path: &PathBuf| {
        let name = path.file_name()?.to_str()?;
        let advice = if name.contains("root-share") {
            "is a root CA key share, which the replica does not need: copy it to offline storage, and erase it here"
        } else if name.contains(member::KEYS) || name == JOINING {
            "is no longer needed, and can yield a founder's root CA key share: erase it here"
        } else {
            return None;
        };
        Some(format!("{} {advice} and in backups (docs/operators/founding-secrets.md)", path.display()))
    };
    paths.iter().filter_map(warning).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_share_is_erased_only_when_the_destination_has_its_own_copy() {
        let (home, medium) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let (source, at) = (home.path().join(root_share::FILE), |name: &str| medium.path().join(name));
        fs::write(&source, "share").unwrap();
        fs::write(at("other"), "another share").unwrap();
        std::os::unix::fs::symlink(&source, at("link")).unwrap();
        for destination in [source.clone(), at("link"), at("other"), at("missing/share"), at("")] {
            assert!(move_share(home.path(), &destination).is_err(), "{destination:?}");
            assert_eq!(fs::read(&source).unwrap(), b"share");
        }
        assert_eq!(fs::read(at("other")).unwrap(), b"another share");

        // An interrupted call has made the copy.
        fs::write(at("copy"), "share").unwrap();
        let old = fs::File::open(&source).unwrap();
        assert!(move_share(home.path(), &at("copy")).unwrap());
        assert!(!move_share(home.path(), &at("copy")).unwrap());
        assert_eq!(io::read_to_string(old).unwrap(), "\0".repeat(5));
        assert_eq!(fs::read(at("copy")).unwrap(), b"share");
    }

    #[test]
    fn leftovers_include_copies_and_temporary_files() {
        let home = tempfile::tempdir().unwrap();
        for name in ["card", "secrets.key", ".member.key.7.part", "member.key.bak", "root-share.key", JOINING] {
            fs::write(home.path().join(name), "").unwrap();
        }
        assert_eq!(leftovers(home.path()).len(), 4);
    }
}
