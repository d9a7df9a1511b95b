//! Loads the registry's state at start-up. The published zones come first, so that queries are answered while the rest
//! loads.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::Arc;

use super::previous::PreviousState;
use super::published::{self, Outdated};
use crate::genesis::Genesis;
use crate::inheritance::{self, Inheritance};
use crate::machine::Machine;
use torrens_core::committee::ReplicaId;
use torrens_core::rows::{Row, Table, TableRows};
use torrens_driver::recovery::{self as driver, Loader};
use torrens_driver::{Tuning, tuning_like};
use torrens_order::OrderPublic;
use torrens_registry::directory::rules::RULES_ROW;
use torrens_registry::protocol::progress::Progress;
use torrens_store::{Store, StoreError};
use torrens_zone::name::Name;
use torrens_zone::signed::SignedZone;
use torrens_zone::view::View;

pub use super::published::RecoverError;

/// The state of the registry and of consensus, as loaded from the store.
pub type Recovery = driver::Recovery<Machine>;

/// A progress report from [`recover`].
pub enum Reading {
    /// These zones can be served from now on.
    Shown(View),
    /// The rows read so far. `total` is 0 if no signed state root gives their number.
    Rows { read: u64, total: u64 },
}

/// Loads the state, or writes the genesis if the store is empty, and increments the boot number. `known_rules` is the
/// newest protocol version that this release supports. `report` receives progress reports.
pub fn recover<S: Store>(
    me: ReplicaId,
    genesis: &Genesis,
    public: &OrderPublic,
    store: &mut S,
    known_rules: u16,
    report: &mut dyn FnMut(Reading),
) -> Result<Recovery, RecoverError> {
    let inherited = || Err(StoreError::Io { path: inheritance::FILE.into(), what: "was not provided".into() });
    recover_with(me, genesis, public, store, known_rules, &inherited, report)
}

/// Like [`recover`]. If the genesis has a predecessor and nothing was written yet, the state starts from `inherited`.
#[doc(hidden)]
pub fn recover_with<S: Store>(
    me: ReplicaId,
    genesis: &Genesis,
    public: &OrderPublic,
    store: &mut S,
    known_rules: u16,
    inherited: &dyn Fn() -> Result<Inheritance, StoreError>,
    report: &mut dyn FnMut(Reading),
) -> Result<Recovery, RecoverError> {
    recover_any(me, genesis, &tuning_like(Arc::new(public.clone())), store, known_rules, inherited, report)
}

/// Like [`recover_with`], for [`Replica::launch`](torrens_driver::Replica::launch).
#[doc(hidden)]
pub fn recover_any<S: Store>(
    peer_id: ReplicaId,
    genesis: &Genesis,
    tuning: &Tuning,
    store: &mut S,
    known_rules: u16,
    inherited: &dyn Fn() -> Result<Inheritance, StoreError>,
    report: &mut dyn FnMut(Reading),
) -> Result<Recovery, RecoverError> {
    recover_sharing(peer_id, (genesis, &PreviousState::default()), tuning, store, known_rules, inherited, report)
}

/// Unstable: like [`recover_any`], sharing memory with the state that is being replaced.
#[doc(hidden)]
pub fn recover_sharing<S: Store>(
    peer_id: ReplicaId,
    (genesis, previous): (&Genesis, &PreviousState),
    tuning: &Tuning,
    store: &mut S,
    known_rules: u16,
    inherited: &dyn Fn() -> Result<Inheritance, StoreError>,
    report: &mut dyn FnMut(Reading),
) -> Result<Recovery, RecoverError> {
    let loader = RegistryLoader {
        genesis,
        previous,
        inherited,
        known_rules,
        zones: RefCell::default(),
        report: RefCell::new(report),
    };
    let mut progress = |read, total| loader.report.borrow_mut()(Reading::Rows { read, total });
    let mut recovery = driver::recover(peer_id, &loader, tuning, store, &mut progress)?;
    recovery.machine.know(known_rules);
    Ok(recovery)
}

/// Returns how far the state in `store` was executed, without loading it.
#[doc(hidden)]
pub fn stored_progress(store: &impl torrens_store::Read) -> Result<Progress, RecoverError> {
    Ok(driver::stored_progress(store)?)
}

struct RegistryLoader<'a> {
    genesis: &'a Genesis,
    previous: &'a PreviousState,
    inherited: &'a dyn Fn() -> Result<Inheritance, StoreError>,
    known_rules: u16,
    /// The published zones, from `preload` until `load` takes them.
    zones: RefCell<BTreeMap<Name, Arc<SignedZone>>>,
    report: RefCell<&'a mut dyn FnMut(Reading)>,
}

impl Loader<Machine> for RegistryLoader<'_> {
    type Error = RecoverError;

    const VERSION_ROW: Option<&'static [u8]> = Some(RULES_ROW);

    fn supported_version(&self) -> u16 {
        self.known_rules
    }

    fn preload<S: Store>(&self, store: &S, may_serve: bool, count: &mut dyn FnMut()) -> Result<(), RecoverError> {
        let published = published::read_sharing(self.genesis, self.previous, store, count)?;
        if published.is_whole && may_serve {
            self.report.borrow_mut()(Reading::Shown(published.shown()));
        }
        self.zones.replace(published.view.zones);
        Ok(())
    }

    fn load(&self, rows: &dyn Fn(Table) -> TableRows) -> Result<Option<Machine>, RecoverError> {
        #[cfg(debug_assertions)]
        let rows = |table| {
            let rows = rows(table);
            for (_, row) in rows.iter().filter(|_| table == Table::Title) {
                crate::planted_panic::check("the loader", row);
            }
            rows
        };
        Ok(Machine::load_sharing(self.genesis, self.previous.directory.as_ref(), self.zones.take(), rows)?)
    }

    fn genesis(&self) -> Result<(Machine, Vec<Row>), RecoverError> {
        Ok(match self.genesis.predecessor() {
            Some(_) => Machine::succeeding(self.genesis, &(self.inherited)()?)?,
            None => Machine::genesis(self.genesis)?,
        })
    }

    /// Writes the titles before the zones' first versions are planned, which takes as much memory as their rows.
    fn genesis_in_parts(
        &self,
        write: &mut dyn FnMut(Vec<Row>) -> Result<(), StoreError>,
    ) -> Result<(Machine, Vec<Row>), RecoverError> {
        if self.genesis.predecessor().is_some() {
            return self.genesis();
        }
        let (machine, mut rows) = Machine::import(self.genesis)?;
        let others = rows.extract_if(.., |row| !matches!(row.table, Table::Title | Table::History)).collect();
        write(rows)?;
        Ok(machine.begin(self.genesis, others))
    }
}

impl From<driver::RecoverError> for RecoverError {
    fn from(error: driver::RecoverError) -> Self {
        match error {
            driver::RecoverError::Store(error) => Self::Store(error),
            driver::RecoverError::State(error) => Self::State(error),
            driver::RecoverError::Order(error) => Self::Order(error),
            driver::RecoverError::Block(error) => Self::Block(error),
            driver::RecoverError::Diverged { ours, theirs } => Self::Diverged { ours, theirs },
            driver::RecoverError::Outdated { version, .. } => Self::Outdated(Outdated { rules: version }),
        }
    }
}
