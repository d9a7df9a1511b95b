//! Backups: copies of a replica's directory, made while the replica runs or is stopped.
//!
//! A replica writes each commit to its database before it reports the result, and [`PinnedDatabase`] copies every
//! earlier write. The copy is marked as a backup, so a replica that starts from it does not trust its own record
//! ([`torrens_order::startup`]). The original must not run too.

mod checksums;

use std::ffi::OsString;
use std::fmt::Display;
use std::fs::{self, DirBuilder, File, Permissions};
use std::io;
use std::os::unix::fs::{DirBuilderExt, MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};

use tempfile::TempDir;

pub use self::checksums::verify as verify_checksums;
use crate::limits::STORE_RESUME_ROOM;
use crate::shares;
use torrens_link::internal::durable;
use torrens_state::head::SignedHead;
use torrens_store::internal::mark_restored;
use torrens_store::rocks::{PinnedDatabase, RocksStore, free_space};
use torrens_store::{Local, Read, Store, StoreError};

/// The name of the database in a backup.
pub const DATA: &str = "data";

/// The staging directory of [`restore`], while it is filled and while it is emptied.
const COPYING: &str = "restore.copying";
const MOVING: &str = "restore.moving";

/// Why a backup cannot be made, verified or restored.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum BackupError {
    #[error("{} already exists: each backup needs a new directory", .0.display())]
    Exists(PathBuf),
    #[error("the backup would fill the replica's disk: it needs {} MiB of free space, or another disk", .0.div_ceil(1 << 20))]
    NoSpace(u64),
    /// The backup is incomplete or has changed.
    #[error("{0}")]
    Invalid(String),
    #[error("cannot {action}: {error}")]
    Io { action: String, error: io::Error },
    #[error(transparent)]
    Store(#[from] StoreError),
}

fn cannot(verb: &str, object: impl Display) -> impl FnOnce(io::Error) -> BackupError {
    move |error| BackupError::Io { action: format!("{verb} {object}"), error }
}

/// A directory that is being filled. It gets its name when it is complete, and is deleted if it is dropped before.
pub struct Draft {
    partial: TempDir,
    out: PathBuf,
}

impl Draft {
    /// Pins the database in `data`, which fixes the state that the backup `out` will have.
    pub fn begin(data: &Path, out: &Path) -> Result<(Self, PinnedDatabase), BackupError> {
        if out.exists() {
            return Err(BackupError::Exists(out.into()));
        }
        let database = PinnedDatabase::open(data)?;
        let parent = create_parent(out)?;
        let device = |path: &Path| fs::metadata(path).map(|it| it.dev()).map_err(cannot("read", path.display()));
        let needed = database.bytes().saturating_add(STORE_RESUME_ROOM);
        if device(data)? == device(&parent)? && free_space(&parent).is_some_and(|free| free < needed) {
            return Err(BackupError::NoSpace(needed));
        }
        Ok((Self::create(&parent, out)?, database))
    }

    fn create(parent: &Path, out: &Path) -> Result<Self, BackupError> {
        let private = Permissions::from_mode(0o700);
        let partial = tempfile::Builder::new().prefix("incomplete-backup-").permissions(private).tempdir_in(parent);
        Ok(Self { partial: partial.map_err(cannot("create", out.display()))?, out: out.into() })
    }

    pub fn path(&self) -> &Path {
        self.partial.path()
    }

    /// Copies those of `files` that exist in the replica's directory `home`, its share store and its database. Passes the
    /// size of each database file to `progress`, and returns the total size.
    ///
    /// The shares are read after the database was pinned, so the copy has every share that this replica had confirmed.
    pub fn copy_replica(
        &self,
        home: &Path,
        files: &[&str],
        database: PinnedDatabase,
        progress: impl Fn(u64),
    ) -> Result<u64, BackupError> {
        let mut bytes = database.bytes();
        for name in files.iter().filter(|name| home.join(name).exists()) {
            bytes += copy(&home.join(name), &self.path().join(name)).map_err(cannot("copy", name))?;
        }
        bytes += copy_shares(home, self.path()).map_err(cannot("copy", "the share store"))?;
        database.copy_to(&self.path().join(DATA), progress)?;
        Ok(bytes)
    }

    /// Closes `store`, which is the copied database, writes the checksums and gives the backup its name.
    pub fn finish(self, mut store: RocksStore) -> Result<(), BackupError> {
        // Peers sync only from the newest signed checkpoint.
        let checkpoint = store.local(Local::Checkpoint)?.and_then(|bytes| SignedHead::from_bytes(&bytes));
        store.release_copies(checkpoint.map_or(0, |signed| signed.head.height))?;
        drop(store);
        mark_restored(&self.path().join(DATA))?;
        checksums::write(self.path()).map_err(cannot("write", "the checksums"))?;
        self.rename()
    }

    fn rename(mut self) -> Result<(), BackupError> {
        let renamed = durable::sync(self.path()).and_then(|()| durable::rename(self.path(), &self.out));
        renamed.map_err(cannot("create", self.out.display()))?;
        self.partial.disable_cleanup(true);
        Ok(())
    }
}

/// Copies `backup` to the directory `home`, which must be missing or empty, apart from the replica's file `lock`.
///
/// `home` may be a mount point, so the copy is staged inside it. The file `last`, without which no replica starts, is
/// moved into place last. The next call removes what an interrupted one has left.
pub fn restore(backup: &Path, home: &Path, last: &str, lock: &str) -> Result<(), BackupError> {
    let failed = || cannot("restore to", home.display());
    if !home.exists() {
        create_parent(home)?;
        durable::create_dir_all(home, 0o700).map_err(failed())?;
    }
    let directory = File::open(home).map_err(failed())?;
    // Excludes a concurrent restore.
    directory.try_lock().map_err(io::Error::from).map_err(failed())?;
    // Checked before the lock file is created too, so that a refusal leaves a foreign directory as it was.
    leftovers(backup, home, last, lock).map_err(failed())?;
    // Excludes a node, and the set-up of a member.
    let lock_file = File::options().write(true).create(true).truncate(false).open(home.join(lock)).map_err(failed())?;
    lock_file.try_lock().map_err(io::Error::from).map_err(failed())?;
    remove_leftovers(backup, home, last, lock).map_err(failed())?;
    // A mount point may belong to another user. The secret files keep their own modes.
    if let Err(error) = directory.set_permissions(fs::Permissions::from_mode(0o700)) {
        tracing::warn!(%error, "cannot make {} private", home.display());
    }

    let (copying, moving) = (home.join(COPYING), home.join(MOVING));
    DirBuilder::new().mode(0o700).create(&copying).map_err(failed())?;
    // The checksums stop matching as soon as the replica runs.
    let copied = copy(backup, &copying).and_then(|_| durable::remove_file(&copying.join(checksums::FILE)));
    copied.inspect_err(|_| drop(fs::remove_dir_all(&copying))).map_err(cannot("copy", backup.display()))?;
    // Backups of earlier releases have no mark.
    mark_restored(&copying.join(DATA))?;
    let install = || {
        // A lock file in the backup must not replace the one that is held.
        if copying.join(lock).exists() {
            durable::remove_file(&copying.join(lock))?;
        }
        durable::rename(&copying, &moving)?;
        for name in names(&moving)?.iter().filter(|name| *name != last) {
            durable::rename(&moving.join(name), &home.join(name))?;
        }
        durable::rename(&moving.join(last), &home.join(last))?;
        fs::remove_dir(&moving)?;
        durable::sync(home)
    };
    install().map_err(failed())
}

/// Unstable: marks the database `data` if `home` is an unused copy of a backup, which earlier releases did not mark.
///
/// The checksums stay in such a directory for good, but every start changes the database's durability marker.
#[doc(hidden)]
pub fn recognize_restore(home: &Path, data: &Path) -> Result<(), StoreError> {
    match checksums::matches(home, "data/durable", &data.join("durable")) {
        Ok(true) => mark_restored(data),
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            Err(StoreError::Io { path: home.into(), what: format!("cannot compare {}: {error}", checksums::FILE) })
        }
        _ => Ok(()),
    }
}

/// The entries that an interrupted [`restore`] has moved into `home`. Fails if it has any other content.
fn leftovers(backup: &Path, home: &Path, last: &str, lock: &str) -> io::Result<Vec<OsString>> {
    let (mut entries, moving) = (names(home)?, home.join(MOVING));
    // A new file system has `lost+found`.
    entries.retain(|name| ![COPYING, MOVING, lock, "lost+found"].iter().any(|other| name == other));
    let was_moved = |name: &OsString| backup.join(name).exists() && !moving.join(name).exists();
    if !entries.iter().all(|name| moving.join(last).exists() && was_moved(name)) {
        return Err(io::ErrorKind::DirectoryNotEmpty.into());
    }
    Ok(entries)
}

/// Undoes an interrupted [`restore`]. Fails, and removes nothing, if `home` has any other content.
fn remove_leftovers(backup: &Path, home: &Path, last: &str, lock: &str) -> io::Result<()> {
    let (entries, moving) = (leftovers(backup, home, last, lock)?, home.join(MOVING));
    // `moving` identifies the moved entries, so it goes last.
    for path in entries.iter().map(|name| home.join(name)).chain([home.join(COPYING), moving]) {
        if path.exists() {
            if path.is_dir() { durable::remove_dir_all(&path) } else { durable::remove_file(&path) }?;
        }
    }
    Ok(())
}

fn names(directory: &Path) -> io::Result<Vec<OsString>> {
    fs::read_dir(directory)?.map(|entry| Ok(entry?.file_name())).collect()
}

/// Whether the replica lost its state and has not synced yet. A backup of it would restore nothing.
pub fn lacks_state(store: &impl Read) -> Result<bool, StoreError> {
    let was_lost = store.local(Local::Lost)?.or(store.local(Local::GivenUp)?).is_some();
    Ok(was_lost && store.local(Local::Head)?.is_none())
}

/// Durably copies a file or a directory tree, and returns its size. Files keep their modes.
pub fn copy(from: &Path, to: &Path) -> io::Result<u64> {
    if !from.is_dir() {
        return durable::copy(from, to);
    }
    durable::create_dir_all(to, 0o777)?;
    let mut bytes = 0;
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        // The replica is about to rename such a file.
        if entry.path().extension().is_none_or(|extension| extension != "part") {
            bytes += copy(&entry.path(), &to.join(entry.file_name()))?;
        }
    }
    Ok(bytes)
}

fn copy_shares(home: &Path, out: &Path) -> io::Result<u64> {
    let mut bytes = 0;
    for (name, content) in shares::entries(home)? {
        durable::create_dir_all(&out.join(shares::DIRECTORY), 0o700)?;
        durable::replace(&out.join(name), &content, 0o600)?;
        bytes += content.len() as u64;
    }
    Ok(bytes)
}

fn create_parent(out: &Path) -> Result<PathBuf, BackupError> {
    let create = || {
        let parent = std::path::absolute(out)?.parent().ok_or(io::ErrorKind::InvalidInput)?.to_owned();
        durable::create_dir_all(&parent, 0o700).map(|()| parent)
    };
    create().map_err(cannot("create", out.display()))
}
