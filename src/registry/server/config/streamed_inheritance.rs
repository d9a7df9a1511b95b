//! An [`Inheritance`] whose history stays on disk. Its file and its digest are the same.

use std::fs::File;
use std::io::{self, BufReader, Seek, Write};
use std::path::Path;

use super::ConfigError;
use super::row_file::{self, History, Stored, Visit};
use crate::limits::ROWS_AT_A_TIME;
use torrens_core::crypto::digest::Digest;
use torrens_core::rows::{Row, Table, row_bytes, write_row};
use torrens_machine::genesis::Genesis;
use torrens_machine::inheritance::{FILE, Inheritance};
use torrens_machine::machine::Machine;
use torrens_machine::storage::recovery::RecoverError;
use torrens_registry::governance::HISTORY_PREFIX;
use torrens_registry::internal::access::Details;
use torrens_registry::internal::signed::Step;
use torrens_registry::protocol::progress::PROGRESS_ROW;
use torrens_store::tree::StateTree;
use torrens_store::{Batch, Durability, Local, Store, StoreError};

pub struct StreamedInheritance {
    /// All but [`Table::History`].
    pub rest: Inheritance,
    pub(super) history: History,
}

/// Describes the file of an inheritance.
pub(super) struct Measured {
    pub digest: Digest,
    pub bytes: u64,
    pub history_entries: u64,
}

impl StreamedInheritance {
    /// Stores it in a replica's directory.
    pub fn write(&self, home: &Path) -> Result<(), ConfigError> {
        let path = home.join(FILE);
        row_file::replace(&path, |out| self.encode(out))
            .map_err(|error| ConfigError::new(&path, None, format!("cannot be written: {error}")))
    }

    pub(super) fn measure(&self) -> io::Result<Measured> {
        let (mut bytes, mut history_entries) = (self.rest.to_bytes().len() as u64, 0);
        self.for_each_entry(&mut |key, value| {
            bytes += row_bytes(key, value) as u64;
            if !key.starts_with(Details::PREFIX) && !key.starts_with(Step::PREFIX) {
                history_entries += 1;
            }
            Ok(())
        })?;
        Ok(Measured {
            digest: row_file::digest(Inheritance::DOMAIN, bytes, |out| self.encode(out))?,
            bytes,
            history_entries,
        })
    }

    pub(super) fn load(&self) -> io::Result<Inheritance> {
        let mut bytes = Vec::new();
        self.encode(&mut bytes)?;
        Inheritance::from_bytes(&bytes).ok_or_else(|| io::ErrorKind::InvalidData.into())
    }

    /// Omits the proposals, as [`Inheritance::select`] does.
    fn for_each_entry(&self, visit: Visit<'_>) -> io::Result<()> {
        self.history
            .for_each(&mut |key, value| if key.starts_with(HISTORY_PREFIX) { Ok(()) } else { visit(key, value) })
    }

    fn encode(&self, out: &mut dyn Write) -> io::Result<()> {
        let later = Table::STATE.into_iter().filter(|table| *table > Table::History).flat_map(|it| self.rest.rows(it));
        let later: usize = later.map(|(key, value)| row_bytes(key, value)).sum();
        let bytes = self.rest.to_bytes();
        let (before, after) = bytes.split_at(bytes.len() - later);
        out.write_all(before)?;
        self.for_each_entry(&mut |key, value| row_file::append_row(out, Table::History, key, value))?;
        out.write_all(after)
    }

    /// Opens the inheritance that `genesis` names in a replica's directory.
    pub(crate) fn open(home: &Path, genesis: &Genesis) -> Result<Self, StoreError> {
        let expected = genesis.predecessor().map(|predecessor| predecessor.inheritance);
        let read = || {
            let file = File::open(home.join(FILE))?;
            if Some(row_file::file_digest(Inheritance::DOMAIN, &file)?) == expected {
                Self::decode(file)
            } else {
                Ok(None)
            }
        };
        let found = read().map_err(|error| unreadable(home, &error))?;
        found.ok_or_else(|| unusable(home, "is damaged or belongs to another cluster"))
    }

    fn decode(file: File) -> io::Result<Option<Self>> {
        let mut reader = BufReader::new(file);
        row_file::take(&mut reader, Inheritance::SUMMARY_OFFSET)?;
        let header = Inheritance::SUMMARY_OFFSET + size_of::<u32>() + row_file::take_length(&mut reader)?;
        reader.rewind()?;
        let mut bytes = row_file::take(&mut reader, header)?;
        let (tables, stored) = row_file::read_rows(reader, |_, _| {})?;
        for (table, rows) in tables {
            rows.iter().for_each(|(key, value)| write_row(&mut bytes, table, key, value));
        }
        Ok(Inheritance::from_bytes(&bytes).map(|rest| Self { rest, history: History { stored, ..History::default() } }))
    }
}

pub(super) fn unreadable(home: &Path, error: &io::Error) -> StoreError {
    unusable(home, &format!("cannot be read ({error})"))
}

fn unusable(home: &Path, what: &str) -> StoreError {
    StoreError::Io { path: home.join(FILE), what: format!("{what}: copy this file from another replica's directory") }
}

/// A cluster's initial state: the inherited history, and the rows that are written after it.
pub fn initial_state(home: &Path, genesis: &Genesis) -> Result<(Stored, Vec<Row>), RecoverError> {
    if genesis.predecessor().is_none() {
        return Ok((Stored::Nothing, Machine::genesis(genesis)?.1));
    }
    let StreamedInheritance { rest, history } = StreamedInheritance::open(home, genesis)?;
    Ok((history.stored, Machine::succeeding_unchecked(genesis, &rest)?.1))
}

/// Writes a successor's initial state if the store is empty. Start-up recovery would read all of it into memory.
/// [`Table::Meta`] comes last, so an interrupted call begins again.
pub fn install(home: &Path, genesis: &Genesis, store: &mut impl Store) -> Result<(), RecoverError> {
    if genesis.predecessor().is_none() || !is_empty(store)? {
        return Ok(());
    }
    let (history, rows) = initial_state(home, genesis)?;
    let (mut tree, mut batch, mut last) = (StateTree::default(), Batch::default(), Batch::default());
    let mut add = |row: Row| {
        tree.apply(&row);
        if row.table == Table::Meta { &mut last } else { &mut batch }.rows.push(row);
        if batch.rows.len() < ROWS_AT_A_TIME {
            Ok(())
        } else {
            store.commit(std::mem::take(&mut batch), Durability::Lazy)
        }
    };
    history
        .for_each(&mut |key, value| add(Row::put(Table::History, key, value.to_vec())).map_err(io::Error::other))
        .map_err(|error| error.downcast::<StoreError>().unwrap_or_else(|error| unreadable(home, &error)))?;
    rows.into_iter().try_for_each(add)?;
    store.commit(batch, Durability::Lazy)?;
    last.local.extend(tree.local_sums());
    Ok(store.commit(last, Durability::Sync)?)
}

/// Whether the store is new or was emptied on purpose. Recovery reports any other store without a state as damaged.
fn is_empty(store: &impl Store) -> Result<bool, StoreError> {
    let has = |local| store.local(local).map(|value| value.is_some());
    let has_state = store.get(Table::Meta, PROGRESS_ROW)?.is_some() || has(Local::Sum)? || has(Local::Head)?;
    Ok(!has_state && (store.own_last()?.round == 0 || has(Local::Lost)? || has(Local::GivenUp)?))
}
