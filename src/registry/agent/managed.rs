//! The records that the agent publishes for its ACME server: its address, its authorization and pending challenges.
//!
//! Tools that reconcile a zone delete whatever their configuration lacks. So transfers omit these records, and updates
//! cannot delete them. A client that adds one itself sees it in transfers, until it deletes it again.

use std::collections::BTreeSet;
use std::sync::{Mutex, MutexGuard, PoisonError};

use torrens_registry::directory::operation::RecordChange;
use torrens_registry::directory::update::Records;
use torrens_zone::name::Name;
use torrens_zone::rrset::{Rrset, Rtype};
use torrens_zone::update::Change;

pub(crate) type Record = (Name, Rtype, Vec<u8>);
type Rule = Box<dyn Fn(&Name, Rtype, &[u8]) -> bool + Send>;

#[derive(Default)]
pub(crate) struct Managed(Mutex<State>);

#[derive(Default)]
struct State {
    records: BTreeSet<Record>,
    /// Recognize records that an earlier run may have published, in any title.
    rules: Vec<Rule>,
    /// The managed records that a client has added too.
    shown: BTreeSet<Record>,
}

impl State {
    fn contains(&self, record: &Record) -> bool {
        self.records.contains(record) || self.rules.iter().any(|rule| rule(&record.0, record.1, &record.2))
    }
}

impl Managed {
    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn insert(&self, records: &[Record]) {
        self.state().records.extend(records.iter().cloned());
    }

    pub fn insert_matching(&self, rule: impl Fn(&Name, Rtype, &[u8]) -> bool + Send + 'static) {
        self.state().rules.push(Box::new(rule));
    }

    pub fn remove(&self, records: &[Record]) {
        let mut state = self.state();
        for record in records {
            state.records.remove(record);
            state.shown.remove(record);
        }
    }

    /// Tracks which managed records a client's successful update wants to exist.
    pub fn observe(&self, changes: &[Change]) {
        let mut state = self.state();
        for change in changes {
            match change.clone() {
                Change::Add { name, rtype, rdata, .. } => {
                    let record = Some((name, rtype, rdata)).filter(|record| state.contains(record));
                    state.shown.extend(record);
                }
                Change::DeleteRecord { name, rtype, rdata } => _ = state.shown.remove(&(name, rtype, rdata)),
                Change::DeleteRrset { name, rtype } => state.shown.retain(|it| it.0 != name || it.1 != rtype),
                Change::DeleteName { name } => state.shown.retain(|it| it.0 != name),
            }
        }
    }

    /// Removes the records that a transfer omits.
    pub fn hide(&self, records: &mut Records) {
        let state = self.state();
        records.retain(|(name, rtype), rrset| {
            let all = rrset.rdatas().iter().map(|rdata| (name.clone(), *rtype, rdata.clone()));
            let visible = all.filter(|record| !state.contains(record) || state.shown.contains(record));
            *rrset = Rrset::new(*rtype, rrset.ttl, visible.map(|record| record.2).collect());
            !rrset.rdatas().is_empty()
        });
    }

    /// Rewrites `changes` so that they keep the managed records in `before`.
    pub fn protect(&self, changes: &mut Vec<RecordChange>, before: &Records) {
        let state = self.state();
        changes.retain_mut(|change| {
            let Some(((name, rtype), old)) = before.get_key_value(&change.place()) else { return true };
            let (ttl, new) = match &*change {
                RecordChange::Put { rrset, .. } => (rrset.ttl, rrset.rdatas()),
                RecordChange::Delete { .. } => (old.ttl, &[][..]),
            };
            let mut kept = old.rdatas().to_vec();
            kept.retain(|rdata| !new.contains(rdata) && state.contains(&(name.clone(), *rtype, rdata.clone())));
            if kept.is_empty() {
                return true;
            }
            tracing::info!("kept a {name} {rtype} record that the agent's ACME server needs");
            let rrset = Rrset::new(*rtype, ttl, [new, &kept].concat());
            let is_change = rrset != *old;
            *change = RecordChange::Put { name: name.clone(), rrset };
            is_change
        });
    }
}
