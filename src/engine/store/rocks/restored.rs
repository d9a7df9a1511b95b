//! The file that identifies the data directory of a backup. Marking a directory does not open its database.

use std::fs::{self, File};
use std::path::Path;

use super::RocksStore;
use super::generations::sync_directories;
use super::reader::io_error;
use crate::StoreError;
use crate::restored::invalidate_own_record;

const FILE: &str = "restored";

/// Makes the next writer of the data directory [invalidate its own record](invalidate_own_record).
pub fn mark_restored(data: &Path) -> Result<(), StoreError> {
    let path = data.join(FILE);
    if path.exists() {
        return Ok(());
    }
    File::create(path).and_then(|_| sync_directories(data)).map_err(|error| io_error(data, &error))
}

pub(super) fn is_marked(data: &Path) -> Result<bool, StoreError> {
    data.join(FILE).try_exists().map_err(|error| io_error(data, &error))
}

/// Moves the mark into the database. Repeating this after a crash is harmless.
pub(super) fn apply_mark(store: &mut RocksStore) -> Result<(), StoreError> {
    let data = store.home.clone();
    if is_marked(&data)? {
        invalidate_own_record(store)?;
        // A durability marker that still equals the backup's after a power failure would look like a second restore.
        store.mark.sync().map_err(|error| io_error(&data, &error))?;
        let removed = fs::remove_file(data.join(FILE)).and_then(|()| sync_directories(&data));
        removed.map_err(|error| io_error(&data, &error))?;
    }
    Ok(())
}
