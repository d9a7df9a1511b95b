//! Generations: which database in a data directory is active, and how a staged store replaces it.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{fs, io};

use super::paths::{current_path, database_path, generation_path, mark_path, staged_path};
use super::reader::io_error;
use super::{RocksStore, quarantine};
use crate::limits;
use crate::{Batch, Counters, Durability, Local, Read, Store, StoreError};
use torrens_core::rows::{Row, Table};

/// A staged store that is detached from the store it will replace, so that another thread can prepare it while the old
/// one serves.
pub struct Successor {
    staged: RocksStore,
    home: PathBuf,
    generation: u64,
}

impl RocksStore {
    /// Detaches the staged store, and copies the own record, the boot number and [`Local::Lost`] into it. None of these
    /// may change in this store until [`Successor::succeed`].
    pub fn detach_staged(&mut self) -> Result<Successor, StoreError> {
        let mut staged = *self.staged.take().ok_or_else(|| self.nothing_staged())?;
        let Counters { own, boot } = self.counters;
        let (own, boot) = (Some(own).filter(|own| *own > staged.counters.own), Some(boot));
        let boot = boot.filter(|boot| *boot > staged.counters.boot);
        let local = self.local(Local::Lost)?.map(|lost| (Local::Lost, lost)).into_iter().collect();
        // Evidence of other replicas' faults carries over, unless it is damaged too.
        let seen = self.scan(Table::Evidence, &[]).unwrap_or_default();
        let rows = seen.into_iter().map(|(key, value)| Row::put(Table::Evidence, key, value)).collect();
        staged.commit(Batch { own, boot, local, rows, ..Batch::default() }, Durability::Sync)?;
        Ok(Successor { staged, home: self.home.clone(), generation: self.generation + 1 })
    }

    /// Waits until a replaced store has no readers, then closes it and removes its files.
    pub fn retire(self) -> Result<(), StoreError> {
        while Arc::strong_count(&self.reader.database) > 1 {
            std::thread::sleep(limits::RETIRE_POLL);
        }
        let home = self.home.clone();
        drop(self);
        let failed = |error: io::Error| io_error(&home, &error);
        let current = current_generation(&home)?;
        remove_other_generations(&home, current).map_err(failed)
    }

    /// The directory of this store's files, which differs for each generation.
    pub fn path(&self) -> &Path {
        &self.reader.path
    }
}

impl Successor {
    /// The staged store, before it replaces the old one.
    pub fn store(&mut self) -> &mut RocksStore {
        &mut self.staged
    }

    /// Durably makes the staged store the replica's active generation, and returns it.
    pub fn succeed(self) -> Result<RocksStore, StoreError> {
        let Self { mut staged, home, generation } = self;
        staged.commit(Batch::default(), Durability::Sync)?;
        let service = staged.service.take();
        drop(staged);
        let to = generation_path(&home, generation);
        let failed = |error: io::Error| io_error(&to, &error);
        if to.exists() {
            fs::remove_dir_all(&to).map_err(failed)?;
        }
        fs::rename(staged_path(&home), &to).map_err(failed)?;
        sync_directories(&to).map_err(failed)?;
        let next = RocksStore::open_at(service.as_deref(), &home, generation, &to, None)?;
        write_generation(&home, generation).map_err(failed)?;
        Ok(next)
    }
}

/// The number of the active generation.
pub(super) fn current_generation(path: &Path) -> Result<u64, StoreError> {
    match fs::read_to_string(current_path(path)) {
        Ok(text) => text.trim().parse().map_err(|_| StoreError::Corrupt {
            path: current_path(path),
            what: "it does not contain a generation number".into(),
        }),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(0),
        Err(error) => Err(io_error(path, &error)),
    }
}

/// Atomically and durably makes `generation` the active one.
fn write_generation(path: &Path, generation: u64) -> io::Result<()> {
    let temporary = path.join("current.new");
    fs::write(&temporary, format!("{generation}\n"))?;
    fs::File::open(&temporary)?.sync_all()?;
    fs::rename(&temporary, current_path(path))?;
    fs::File::open(path)?.sync_all()
}

pub(super) fn remove_other_generations(path: &Path, current: u64) -> io::Result<()> {
    quarantine::complete(path, current)?;
    if current > 0 && database_path(path).exists() {
        fs::remove_dir_all(database_path(path))?;
        fs::remove_file(mark_path(path))?;
    }
    let mut others = numbered(path, "generation-")?.into_iter().filter(|(number, _)| *number != current);
    others.try_for_each(|(_, path)| fs::remove_dir_all(path))
}

/// The entries of the directory `path` whose names are `prefix` and a number.
pub(super) fn numbered(path: &Path, prefix: &str) -> io::Result<Vec<(u64, PathBuf)>> {
    let mut found = Vec::new();
    for entry in fs::read_dir(path)? {
        let name = entry?.file_name();
        let number = name.to_str().and_then(|name| name.strip_prefix(prefix)?.parse().ok());
        found.extend(number.map(|number| (number, path.join(name))));
    }
    Ok(found)
}

/// Syncs a new data directory and its parent.
pub(super) fn sync_directories(path: &Path) -> io::Result<()> {
    let path = path.canonicalize()?;
    fs::File::open(&path)?.sync_all()?;
    path.parent().map_or(Ok(()), |above| fs::File::open(above)?.sync_all())
}
