//! The files of the journals: one for each title, with a lock file beside it.

use std::cmp::Reverse;
use std::fs::{self, File, TryLockError};
use std::io::{self, ErrorKind, Read};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use super::Contents;
use crate::limits::{MAX_JOURNAL_BYTES, MAX_JOURNALS};
use torrens_client::internal::durable;
use torrens_core::codec;
use torrens_core::crypto::digest::hash;
use torrens_zone::name::Name;

/// Starts each file. A checksum and the contents follow.
pub(super) const FORMAT: &str = "torrens journal 1\n";
/// The extensions of the two groups, which have separate limits so that reading other titles evicts none of the owner's.
const EDITED: &str = "edited";
const READ: &str = "read";
/// How long an edit waits for others on this machine. It then proceeds without the journal.
const LOCK_WAIT: Duration = Duration::from_secs(120);

pub(super) struct Store {
    /// Without an extension.
    path: PathBuf,
    _lock: File,
}

impl Store {
    pub(super) async fn lock(folder: Option<PathBuf>, title: &Name) -> Result<Self, String> {
        let (start, mut has_told) = (Instant::now(), false);
        while start.elapsed() < LOCK_WAIT {
            if let Some(store) = Self::try_lock(folder.clone(), title)? {
                return Ok(store);
            }
            if start.elapsed() > Duration::from_secs(5) && !std::mem::replace(&mut has_told, true) {
                tracing::warn!("waiting for another command on this machine that is editing {title}");
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        Err(format!("another command is still editing {title}"))
    }

    /// Returns `None` if another command holds the lock.
    pub(super) fn try_lock(folder: Option<PathBuf>, title: &Name) -> Result<Option<Self>, String> {
        let folder = folder.ok_or("there is no state directory; set HOME or pass --state")?;
        // A name can be too long for a file name, or contain a slash.
        let path = folder.join(hash("torrens journal name", &[title.as_wire()]).to_string());
        let failed = |error: io::Error| format!("{}: {error}", folder.display());
        durable::create_dir_all(durable::parent(&folder), 0o777).map_err(failed)?;
        durable::create_dir_all(&folder, 0o700).map_err(failed)?;
        let lock = File::create(path.with_extension("lock")).map_err(failed)?;
        match lock.try_lock() {
            Ok(()) => Ok(Some(Self { path, _lock: lock })),
            Err(TryLockError::WouldBlock) => Ok(None),
            Err(TryLockError::Error(error)) => Err(failed(error)),
        }
    }

    pub(super) fn read(&self) -> Result<Contents, String> {
        for path in [EDITED, READ].map(|extension| self.path.with_extension(extension)) {
            let mut bytes = Vec::new();
            match File::open(&path).and_then(|file| file.take(MAX_JOURNAL_BYTES).read_to_end(&mut bytes)) {
                Ok(_) => return decode(&bytes).ok_or_else(|| format!("{} is damaged", path.display())),
                Err(error) if error.kind() == ErrorKind::NotFound => {}
                Err(error) => return Err(format!("{}: {error}", path.display())),
            }
        }
        Ok(Contents::default())
    }

    pub(super) fn write(&self, contents: &Contents) -> Result<(), String> {
        let (group, other) = if contents.is_edited { (EDITED, READ) } else { (READ, EDITED) };
        let (path, other) = (self.path.with_extension(group), self.path.with_extension(other));
        let write = || {
            durable::replace(&path, &encode(contents), 0o600)?;
            if other.exists() {
                durable::remove_file(&other)?;
            }
            evict(&path, MAX_JOURNALS, MAX_JOURNAL_BYTES)
        };
        write().map_err(|error| format!("{}: {error}", path.display()))
    }
}

impl Drop for Store {
    /// Leaves no lock file for a title without a journal.
    fn drop(&mut self) {
        if ![EDITED, READ].iter().any(|extension| self.path.with_extension(extension).exists()) {
            let _ = fs::remove_file(self.path.with_extension("lock"));
        }
    }
}

fn encode(contents: &Contents) -> Vec<u8> {
    let body = codec::encode(contents);
    [FORMAT.as_bytes(), &hash(FORMAT, &[&body]).0, &body].concat()
}

fn decode(bytes: &[u8]) -> Option<Contents> {
    let (checksum, body) = bytes.strip_prefix(FORMAT.as_bytes())?.split_first_chunk::<32>()?;
    (hash(FORMAT, &[body]).0 == *checksum).then(|| codec::decode(body, body.len()).ok()).flatten()
}

/// Deletes the least recently written journals of the group of `kept`, until it is within these limits.
fn evict(kept: &Path, max_files: usize, max_bytes: u64) -> io::Result<()> {
    let paths = fs::read_dir(durable::parent(kept))?.flatten().map(|entry| entry.path());
    let group = paths.filter(|path| path.extension() == kept.extension());
    let mut files: Vec<_> = group.filter_map(|path| Some((fs::metadata(&path).ok()?, path))).collect();
    files.sort_by_key(|(metadata, path)| (path != kept, Reverse(metadata.modified().ok())));
    let mut bytes = 0u64;
    for (index, (metadata, path)) in files.iter().enumerate() {
        bytes = bytes.saturating_add(metadata.len());
        if index > 0 && (index >= max_files || bytes > max_bytes) {
            // Another command may be evicting them too.
            let _ = fs::remove_file(path);
            let _ = fs::remove_file(path.with_extension("lock"));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::time::SystemTime;

    use super::*;

    #[test]
    fn a_journal_is_locked_saved_and_checked() {
        let (folder, title) = (tempfile::tempdir().unwrap(), Name::parse("a/b.example.", None).unwrap());
        let lock = || Store::try_lock(Some(folder.path().join("journal")), &title).unwrap();
        let store = lock().unwrap();
        assert!(lock().is_none());
        let contents = Contents { version: (1, 2), is_edited: true, ..Contents::default() };
        store.write(&Contents::default()).unwrap();
        store.write(&contents).unwrap();
        assert!(!store.path.with_extension(READ).exists());
        assert_eq!(store.read().unwrap(), contents);
        let bytes = encode(&contents);
        for at in 0..bytes.len() {
            let mut damaged = bytes.clone();
            damaged[at] ^= 1;
            assert!(decode(&damaged).is_none() && decode(&bytes[..at]).is_none());
        }
    }

    #[test]
    fn eviction_takes_the_oldest_of_the_same_group() {
        let folder = tempfile::tempdir().unwrap();
        let names = ["a.edited", "b.read", "c.read", "d.read", "e.read"];
        for (seconds, name) in (1..).zip(names) {
            let file = File::create(folder.path().join(name)).unwrap();
            file.set_len(10).unwrap();
            file.set_modified(SystemTime::UNIX_EPOCH + Duration::from_secs(seconds)).unwrap();
        }
        let left = |files, bytes| {
            evict(&folder.path().join("b.read"), files, bytes).unwrap();
            names.into_iter().filter(|name| folder.path().join(name).exists()).collect::<Vec<_>>()
        };
        assert_eq!(left(3, 100), ["a.edited", "b.read", "d.read", "e.read"]);
        assert_eq!(left(3, 5), ["a.edited", "b.read"]);
    }
}
