//! Keeps one copy of the state on the disk while a reader needs it.
//!
//! A reader has a limited number of table files open, and reopens the others by name. It therefore fails if a large copy
//! is deleted. A hold is a shared lock on the copy's directory, and deletion takes the exclusive lock.

use std::fs::{self, File, TryLockError};
use std::io;
use std::path::Path;

use super::paths::copy_path;
use super::reader::{RocksReader, io_error};
use crate::StoreError;

/// While this exists, [`crate::Store::release_copies`] skips the copy. State sync still deletes it.
pub struct CopyHold(File);

impl CopyHold {
    /// Call this before opening the copy. Returns `None` if it does not exist or is being deleted.
    pub fn take(home: &Path, height: u64) -> Result<Option<Self>, StoreError> {
        Self::at(&copy_path(home, height))
    }

    /// Holds a copy that is already open. Returns `None` if its deletion has begun.
    pub fn of(copy: &RocksReader) -> Result<Option<Self>, StoreError> {
        Self::at(&copy.path)
    }

    fn at(path: &Path) -> Result<Option<Self>, StoreError> {
        match lock(path, File::try_lock_shared) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            locked => Ok(locked.map_err(|error| io_error(path, &error))?.map(Self)),
        }
    }
}

impl Drop for CopyHold {
    fn drop(&mut self) {
        // A child process shares the descriptor until it executes. If this fails, the last close releases the lock.
        let _ = self.0.unlock();
    }
}

pub(super) fn remove_unless_held(home: &Path, height: u64) -> Result<(), StoreError> {
    let path = copy_path(home, height);
    // Some file systems cannot lock a directory exclusively. That must not stop the replica.
    let locked = lock(&path, File::try_lock);
    if matches!(locked, Ok(None)) { Ok(()) } else { fs::remove_dir_all(&path).map_err(|error| io_error(home, &error)) }
}

fn lock(path: &Path, try_lock: fn(&File) -> Result<(), TryLockError>) -> io::Result<Option<File>> {
    let directory = File::open(path)?;
    match try_lock(&directory) {
        Ok(()) => Ok(Some(directory)),
        Err(TryLockError::WouldBlock) => Ok(None),
        Err(TryLockError::Error(error)) => Err(error),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Store;
    use crate::rocks::{RocksStore, copies};
    use torrens_core::crypto::digest::Digest;

    #[test]
    fn only_the_held_copy_is_kept_until_its_last_hold_ends() {
        let data = tempfile::tempdir().unwrap();
        let mut store = RocksStore::create(data.path(), Digest::ZERO, b"genesis").unwrap();
        (1..=3).for_each(|height| store.keep_copy(height).unwrap());
        for _hold in [2, 2].map(|height| CopyHold::take(data.path(), height).unwrap().unwrap()) {
            store.release_copies(4).unwrap();
            assert_eq!(copies(data.path()).unwrap(), [2]);
        }
        store.release_copies(4).unwrap();
        assert!(CopyHold::take(data.path(), 2).unwrap().is_none());
    }

    #[test]
    fn state_sync_deletes_a_held_copy_of_the_replaced_state() {
        let data = tempfile::tempdir().unwrap();
        let mut store = RocksStore::create(data.path(), Digest::ZERO, b"genesis").unwrap();
        store.keep_copy(1).unwrap();
        let _hold = CopyHold::take(data.path(), 1).unwrap().unwrap();
        store.begin_staging().unwrap();
        store.adopt_staged().unwrap();
        assert!(store.copy(1).unwrap().is_none());
    }
}
