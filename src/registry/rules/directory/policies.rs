//! By which policy each zone is kept: that of the genesis, until its operators order another
//! ([`super::terms::change`]).
//!
//! A policy holds from one version of the zone to the next. So what is announced takes effect when its time has come
//! and no version is being signed: in the same commit for all replicas. Until then the one before is state.

use std::collections::BTreeMap;
use std::sync::Arc;

use imbl::OrdSet;
use serde::{Deserialize, Serialize};

use super::delays::Delays;
use super::policy::{Policy, heartbeat_name};
use super::terms::Terms;
use crate::limits::MAX_ANNOUNCED_TERMS;
use torrens_core::codec::{self, CodecError};
use torrens_core::rows::{Row, Table, TableRows};
use torrens_core::time::Timestamp;
use torrens_zone::name::Name;

/// The policies of all zones, by apex, but for what has a row of its own. Cheap to clone.
#[derive(Clone, PartialEq, Default, Debug)]
pub struct Policies {
    zones: Arc<BTreeMap<Name, ZonePolicy>>,
    /// The start of each zone's first announced policy.
    announced: OrdSet<(Timestamp, Name)>,
}

/// How a zone is kept, and what is announced.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
pub struct ZonePolicy {
    now: Policy,
    /// In ascending order: from these agreed times on.
    next: Vec<(Timestamp, Policy)>,
    /// How often another came into force.
    begun: u64,
}

impl ZonePolicy {
    /// The one in force.
    pub fn now(&self) -> &Policy {
        &self.now
    }

    /// Those that are ordered, and not in force yet.
    pub fn announced(&self) -> &[(Timestamp, Policy)] {
        &self.next
    }

    fn all(&self) -> impl Iterator<Item = &Policy> {
        [&self.now].into_iter().chain(self.next.iter().map(|(_, policy)| policy))
    }
}

impl Policies {
    /// Those of a genesis.
    pub fn new(zones: impl IntoIterator<Item = (Name, Policy)>) -> Self {
        let policy = |(apex, now)| (apex, ZonePolicy { now: kept_here(now), ..ZonePolicy::default() });
        Self { zones: Arc::new(zones.into_iter().map(policy).collect()), announced: OrdSet::new() }
    }

    fn put(&mut self, zone: &Name, policy: ZonePolicy) -> Row {
        let first = |policy: &ZonePolicy| policy.next.first().map(|(from, _)| (*from, zone.clone()));
        if let Some(before) = self.zone(zone).and_then(first) {
            self.announced.remove(&before);
        }
        self.announced.extend(first(&policy));
        let row = policy.row(zone);
        Arc::make_mut(&mut self.zones).insert(zone.clone(), policy);
        row
    }

    /// Takes up the rows of [`Table::Policy`].
    pub fn load(&mut self, rows: &TableRows) -> Result<(), CodecError> {
        for (key, row) in rows {
            let zone = Name::from_wire(key).map_err(|_| CodecError::Malformed)?;
            self.put(&zone, codec::decode(row, usize::MAX)?);
        }
        Ok(())
    }

    pub fn zone(&self, zone: &Name) -> Option<&ZonePolicy> {
        self.zones.get(zone)
    }

    /// The one in force.
    pub fn of(&self, zone: &Name) -> Policy {
        self.zone(zone).map_or_else(Policy::default, |policy| policy.now)
    }

    /// Whether another than the first is, or was, in force.
    pub fn has_changed(&self, zone: &Name) -> bool {
        self.zone(zone).is_some_and(|policy| policy.begun > 0)
    }

    /// Where nothing else of the zone may stand: its heartbeat does, or will.
    pub fn reserved(&self, zone: &Name) -> Option<Name> {
        let mut all = self.zone(zone)?.all();
        all.find(|policy| policy.heartbeat.is_some()).and_then(|_| heartbeat_name(zone))
    }

    pub(super) fn is_full(&self, zone: &Name) -> bool {
        self.zone(zone).is_some_and(|policy| policy.next.len() >= MAX_ANNOUNCED_TERMS)
    }

    /// From this time on another holds. What was announced for earlier still does.
    pub(super) fn change(&mut self, zone: &Name, from: Timestamp, policy: &Policy) -> Row {
        let mut changed = self.zone(zone).cloned().unwrap_or_default();
        changed.next.retain(|(begin, _)| *begin < from);
        changed.next.push((from, kept_here(*policy)));
        self.put(zone, changed)
    }

    /// Starts the zone afresh.
    pub(super) fn reset(&mut self, zone: &Name, policy: Policy) -> Row {
        self.put(zone, ZonePolicy { now: kept_here(policy), ..ZonePolicy::default() })
    }

    /// When the next one that is announced comes into force, at the earliest.
    pub fn next_due(&self) -> Option<Timestamp> {
        self.announced.get_min().map(|(from, _)| *from)
    }

    /// Unstable: the zones with a policy that was announced for `now` or earlier.
    #[doc(hidden)]
    pub fn due_zones(&self, now: Timestamp) -> impl Iterator<Item = &Name> {
        self.announced.iter().take_while(move |(from, _)| *from <= now).map(|(_, zone)| zone)
    }

    /// What has to be in force from now on instead of what was, if anything. No version of the zone is being signed.
    pub(super) fn begin(&mut self, zone: &Name, now: Timestamp) -> Option<(Policy, Row)> {
        let due = self.zone(zone)?.next.iter().take_while(|(from, _)| *from <= now).count();
        let last = due.checked_sub(1)?;
        let mut changed = self.zone(zone)?.clone();
        changed.now = changed.next[last].1;
        changed.next.drain(..due);
        changed.begun += 1;
        Some((changed.now, self.put(zone, changed)))
    }
}

impl ZonePolicy {
    fn row(&self, zone: &Name) -> Row {
        Row::put(Table::Policy, zone.as_wire(), codec::encode(self))
    }
}

/// Without terms and delays, which have rows of their own, and hold from the moment that was announced.
fn kept_here(policy: Policy) -> Policy {
    Policy { terms: Terms::default(), delays: Delays::default(), ..policy }
}
