//! Sets a damaged database aside, and deletes it once its replacement has caught up.

use std::io::ErrorKind;
use std::path::PathBuf;

use super::{CoreThread, LaunchError, Process};
use torrens_driver::internal::is_intact;
use torrens_driver::recovery::stored_progress;
use torrens_state::Machine;
use torrens_state::head::SignedHead;
use torrens_store::internal::{Quarantined, quarantine, quarantined};
use torrens_store::rocks::RocksStore;
use torrens_store::{Local, Read, StoreError};

pub(super) const DAMAGED: &str = "the stored state is damaged; restoring it by state sync. Check the disk";

/// Calls `launch`. If the database is damaged, sets it aside and launches again: the replica then syncs from its peers.
///
/// If `launch` rejects a database that has exactly what was written, the fault is in the software, and probably affects every
/// replica. Its error is returned, and nothing is changed.
pub fn launch_or_discard<T, E: LaunchError>(
    store: &mut RocksStore,
    mut launch: impl FnMut(&mut RocksStore) -> Result<T, E>,
) -> Result<T, E> {
    match launch(store) {
        Err(error) if error.is_damage() && !is_intact(store)? => {
            tracing::error!(%error, "{DAMAGED}");
            set_aside(store)?;
            launch(store)
        }
        started => started,
    }
}

/// Replaces the database with an empty one.
pub(super) fn set_aside(store: &mut RocksStore) -> Result<(), StoreError> {
    let executed = stored_progress(store).ok().map(|progress| progress.height).filter(|height| *height > 0);
    let signed = store.local(Local::Head).ok().flatten().and_then(|head| SignedHead::from_bytes(&head));
    // If its height is unknown, only an operator deletes it.
    let height = executed.max(signed.map(|signed| signed.head.height)).unwrap_or(u64::MAX);
    let path = quarantine(store, height)?;
    tracing::warn!(path = %path.display(), "keeping the old database until its replacement has caught up");
    Ok(())
}

pub(super) fn list(store: &RocksStore) -> Vec<Quarantined> {
    quarantined(store).inspect_err(|error| tracing::warn!(%error, "cannot list the data directory")).unwrap_or_default()
}

impl<P: Process> CoreThread<P> {
    /// Unstable: the damaged databases that are being kept.
    #[doc(hidden)]
    pub fn quarantined(&self) -> Vec<PathBuf> {
        list(&self.store).into_iter().map(|database| database.path).collect()
    }

    pub(super) fn release_quarantined(&mut self) {
        if self.replica.is_unproven() {
            return;
        }
        let height = self.replica.machine().core().progress.height;
        for Quarantined { path, .. } in self.quarantined.extract_if(.., |database| database.height <= height) {
            match std::fs::remove_dir_all(&path) {
                Ok(()) => tracing::info!(path = %path.display(), "deleted the old database"),
                Err(error) if error.kind() == ErrorKind::NotFound => {}
                Err(error) => tracing::warn!(path = %path.display(), %error, "cannot delete the old database"),
            }
        }
    }
}
