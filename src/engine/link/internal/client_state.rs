//! Writes the public files of a client's state directory, which several users may share.

use std::fs::{File, Permissions};
use std::io::{self, Write};
use std::os::unix::fs::{OpenOptionsExt, PermissionsExt};
use std::path::Path;

use super::durable;

/// Clients only read a directory that contains a file of this name, even if they run as root.
pub const READ_ONLY: &str = "read-only";

fn is_read_only(file: &Path) -> bool {
    file.with_file_name(READ_ONLY).exists()
}

/// Replaces `file`, unless its directory is read-only. Every user who can enter the directory can read the new file,
/// whatever the writer's umask.
pub fn save(file: &Path, bytes: &[u8]) -> io::Result<()> {
    if is_read_only(file) {
        return Ok(());
    }
    durable::create_dir_all(durable::parent(file), 0o777)?;
    durable::replace_with(file, 0o644, |file| {
        // Some file systems have no permissions.
        let _ = file.set_permissions(Permissions::from_mode(0o644));
        file.write_all(bytes)
    })
}

/// Excludes other writers of the files with the same stem. Returns `None` if the directory is read-only.
pub fn lock(file: &Path) -> io::Result<Option<File>> {
    if is_read_only(file) {
        return Ok(None);
    }
    durable::create_dir_all(durable::parent(file), 0o777)?;
    // A user who could open the lock file could hold it, and so block the writers.
    let lock = File::options().create(true).append(true).mode(0o620).open(file.with_extension("lock"))?;
    lock.lock()?;
    Ok(Some(lock))
}
