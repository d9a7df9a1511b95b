//! Recognizes the backups of earlier releases, whose databases are not marked.

use std::path::Path;

use torrens_runtime::backup::recognize_restore;
use torrens_store::internal::mark_restored;
use torrens_store::rocks::open_rows;
use torrens_store::{Read, StoreError};

/// Marks the database `data` if the replica is about to start from a backup. Call this before writing the `pid` file.
pub(crate) fn recognize(home: &Path, data: &Path) -> Result<(), StoreError> {
    // Release 5139d82 wrote no checksums. Its backups have an own record, but none of the files that a replica creates.
    let has_run = [home.join("pid"), data.join("copies"), data.join("current")].iter().any(|path| path.exists());
    if !has_run && open_rows(data).and_then(|store| store.own_last()).is_ok_and(|own| own.round > 0) {
        return mark_restored(data);
    }
    recognize_restore(home, data)
}
