//! Backs up a member's directory, and restores it. [`torrens_runtime::backup`] explains why a backup is consistent.

use std::path::Path;

use super::NodeError;
use super::directory::{BACKED_UP, Directory, GENESIS, LOCK};
use super::startup::Home;
use torrens_core::committee::ReplicaId;
use torrens_runtime::backup::{self, BackupError, Draft};
use torrens_state::Machine;
use torrens_state::service::Service;
use torrens_store::rocks::{PinnedDatabase, RocksStore};

/// The contents of a valid backup.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Backup {
    pub peer_id: ReplicaId,
    /// The number of executed commits.
    pub height: u64,
    /// The epoch of its state. Every epoch change replaces the member's keys, and so makes the backup obsolete.
    pub epoch: u64,
}

/// Copies the member in `directory`, with its keys and its database, to the new directory `out`. Blocks.
///
/// The node may be running. The backup has every outcome that it had reported before the call. `out` appears only after a
/// replica has been loaded from the copy, so a failed call can simply be repeated.
pub fn create_backup<S: Service>(directory: &Path, out: &Path) -> Result<Backup, NodeError> {
    let (draft, database) = Draft::begin(&Directory::unlocked(directory).data(), out)?;
    draft.copy_replica(directory, &BACKED_UP, database, drop)?;
    let backup = load::<S>(draft.path())?;
    let store = RocksStore::open_any_for(S::NAME, &draft.path().join(backup::DATA))?;
    draft.finish(store)?;
    Ok(backup)
}

/// Checks the checksums of a backup, and that a node can load its keys and its state. It only reads `backup`. Blocks.
pub fn verify_backup<S: Service>(backup: &Path) -> Result<Backup, NodeError> {
    if !backup::verify_checksums(backup)? {
        return Err(NodeError::file(backup, "is not a backup: it has no checksums"));
    }
    load::<S>(backup)
}

/// Verifies a backup and copies it to `directory`, which must be missing or empty. Blocks.
///
/// `directory` may be a mount point. No node starts from an interrupted restore, and the call can be repeated.
///
/// A node that starts there becomes [ready](super::Node::ready) once a quorum of intact peers has answered it. The
/// original node must never run again, because the two could sign conflicting blocks.
pub fn restore_backup<S: Service>(backup: &Path, directory: &Path) -> Result<Backup, NodeError> {
    let verified = verify_backup::<S>(backup)?;
    backup::restore(backup, directory, GENESIS, LOCK)?;
    Ok(verified)
}

/// Runs a node's start-up recovery on a scratch copy of the database.
fn load<S: Service>(backup: &Path) -> Result<Backup, NodeError> {
    let (home, links) = Home::<S>::read(Directory::unlocked(backup))?;
    let scratch = tempfile::tempdir()
        .map_err(|error| BackupError::Io { action: "create a temporary directory".into(), error })?;
    PinnedDatabase::open(&home.directory.data())?.link_to(scratch.path())?;
    let mut store = RocksStore::open_for(S::NAME, scratch.path(), home.genesis.network())?;
    if backup::lacks_state(&store)? {
        return Err(
            BackupError::Invalid("the node has not finished state sync: back it up once it is ready".into()).into()
        );
    }
    let (replica, _) = home.launch(&mut store)?;
    let machine = replica.machine();
    // The saved membership can be ahead of the state, or behind it.
    let newest = std::cmp::max_by_key(&links.membership, machine.membership(), |membership| membership.revision);
    if newest.peer(home.peer_id).is_some_and(|own| links.link_key(own, &home.shares()).is_none()) {
        return Err(BackupError::Invalid(format!("the member's keys for epoch {} are missing", newest.epoch)).into());
    }
    Ok(Backup { peer_id: home.peer_id, height: machine.core().progress.height, epoch: machine.membership().epoch })
}
