//! Keeps a damaged database, which may be the last copy of the state, until its replacement has caught up.
//!
//! The directory `damaged-N` is created while generation N is still active. From then on, that generation is moved into it
//! instead of being deleted, also after a crash. The result is a complete data directory.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use super::generations::{numbered, sync_directories};
use super::paths::{copies_path, database_path, generation_path, mark_path};
use super::reader::io_error;
use super::{RocksStore, copies};
use crate::{Store, StoreError};

const PREFIX: &str = "damaged-";
const HEIGHT_FILE: &str = "height";

/// A damaged database that is no longer in use.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Quarantined {
    pub path: PathBuf,
    /// The height that the replacement must reach. It is `u64::MAX` if its record is unreadable.
    pub height: u64,
}

/// Like [`Store::give_up_state`], but keeps the files and returns their new place. The state had reached at least `height`.
pub fn quarantine(store: &mut RocksStore, height: u64) -> Result<PathBuf, StoreError> {
    store.check_writable()?;
    let height = copies(&store.home)?.into_iter().fold(height, u64::max);
    let path = prepare(store, height).map_err(|error| io_error(&store.home, &error))?;
    store.give_up_state()?;
    Ok(path)
}

/// The quarantined databases in the data directory of `store`.
pub fn quarantined(store: &RocksStore) -> Result<Vec<Quarantined>, StoreError> {
    let found = numbered(&store.home, PREFIX).map_err(|error| io_error(&store.home, &error))?;
    let describe = |(_, path): (u64, PathBuf)| Quarantined { height: recorded_height(&path).unwrap_or(u64::MAX), path };
    Ok(found.into_iter().map(describe).collect())
}

fn recorded_height(path: &Path) -> Option<u64> {
    fs::read_to_string(path.join(HEIGHT_FILE)).ok()?.trim().parse().ok()
}

fn prepare(store: &RocksStore, height: u64) -> io::Result<PathBuf> {
    let path = store.home.join(format!("{PREFIX}{}", store.generation));
    fs::create_dir_all(&path)?;
    // An interrupted attempt may have seen copies that it has moved since.
    if recorded_height(&path) < Some(height) {
        let mut file = File::create(path.join(HEIGHT_FILE))?;
        writeln!(file, "{height}")?;
        file.sync_all()?;
    }
    move_once(copies_path, &store.home, &path)?;
    sync_directories(&path)?;
    Ok(path)
}

/// Moves each inactive generation that was marked as damaged into its quarantine.
pub(super) fn complete(home: &Path, current: u64) -> io::Result<()> {
    for (generation, path) in numbered(home, PREFIX)?.into_iter().filter(|(generation, _)| *generation != current) {
        for part in [database_path, mark_path] {
            move_once(part, &generation_path(home, generation), &path)?;
        }
    }
    Ok(())
}

fn move_once(part: fn(&Path) -> PathBuf, from: &Path, to: &Path) -> io::Result<()> {
    if part(from).try_exists()? && !part(to).try_exists()? {
        fs::rename(part(from), part(to))?;
        sync_directories(to)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Batch, Durability, Read};
    use torrens_core::crypto::digest::Digest;
    use torrens_core::rows::{Row, Table};

    #[test]
    fn a_quarantined_database_stays_whole_wherever_the_process_stops() {
        type Procedure = fn(&mut RocksStore);
        let procedures: [Procedure; 3] = [
            |store| drop(quarantine(store, 3).unwrap()),
            // Interrupted before the switch, and repeated.
            |store| {
                prepare(store, 7).unwrap();
                quarantine(store, 0).unwrap();
            },
            // Interrupted right after the switch.
            |store| {
                prepare(store, 7).unwrap();
                store.begin_staging().unwrap();
                store.detach_staged().unwrap().succeed().unwrap();
            },
        ];
        for procedure in procedures {
            let data = tempfile::tempdir().unwrap();
            let mut store = RocksStore::create(data.path(), Digest::ZERO, b"genesis").unwrap();
            for generation in 0..2 {
                let rows = vec![Row::put(Table::Title, "row", vec![generation])];
                store.commit(Batch { rows, ..Batch::default() }, Durability::Sync).unwrap();
                store.keep_copy(7).unwrap();
                procedure(&mut store);
                drop(store);
                store = RocksStore::open_any(data.path()).unwrap();
                assert_eq!(store.get(Table::Title, b"row"), Ok(None));
            }
            for generation in 0..2 {
                let path = data.path().join(format!("damaged-{generation}"));
                let kept = RocksStore::open_any(&path).unwrap();
                for reader in [kept.reader(), kept.copy(7).unwrap().unwrap()] {
                    assert_eq!(reader.get(Table::Title, b"row"), Ok(Some(vec![generation])));
                }
                assert!(quarantined(&store).unwrap().contains(&Quarantined { path, height: 7 }));
            }
        }
    }
}
