//! Tracks which zones have work, so that the cost of a commit does not depend on the number of idle ones.
//!
//! A commit visits only the *active* zones. A zone becomes *idle* after a whole commit in which nothing modified it, if
//! it has no work in progress. It wakes when it is borrowed mutably, when its timer is due, or when state that its steps
//! read has changed. Code that changes such state outside a proposal must call [`Zones::wake`].
//!
//! None of this is replicated, because visiting an idle zone has no effect. All zones are active after loading.

use std::collections::{BTreeMap, BTreeSet};
use std::mem::take;
use std::sync::Arc;

use super::ZoneMachine;
use torrens_core::rows::Row;
use torrens_core::time::Timestamp;
use torrens_zone::name::Name;

/// The zones of a machine.
#[derive(Default)]
pub(crate) struct Zones {
    active: BTreeMap<Name, Active>,
    idle: BTreeMap<Name, Idle>,
    /// The idle zones by [`ZoneMachine::next_due`].
    timers: BTreeSet<(Timestamp, Name)>,
    /// The idle zones by [`Idle::sequence`].
    by_sequence: BTreeMap<u64, Name>,
    revision: Revision,
}

struct Active {
    zone: Box<ZoneMachine>,
    /// Whether the zone was woken or modified in this commit.
    is_touched: bool,
}

struct Idle {
    zone: Box<ZoneMachine>,
    due: Option<Timestamp>,
    /// How often any zone had become idle before.
    sequence: u64,
}

/// A point in the history of one [`Zones`] value.
#[derive(Clone, Default)]
pub(crate) struct Revision {
    /// Compared by address. It is replaced when a zone is added or removed.
    identity: Arc<()>,
    next_sequence: u64,
}

impl Zones {
    pub fn len(&self) -> usize {
        self.active.len() + self.idle.len()
    }

    pub fn get(&self, apex: &Name) -> Option<&ZoneMachine> {
        self.active.get(apex).map(|it| &*it.zone).or_else(|| self.idle.get(apex).map(|it| &*it.zone))
    }

    /// Also wakes the zone.
    pub fn get_mut(&mut self, apex: &Name) -> Option<&mut ZoneMachine> {
        if !self.active.contains_key(apex) {
            let (apex, Idle { zone, due, sequence }) = self.idle.remove_entry(apex)?;
            self.by_sequence.remove(&sequence);
            if let Some(due) = due {
                self.timers.remove(&(due, apex.clone()));
            }
            self.active.insert(apex, Active { zone, is_touched: true });
        }
        let active = self.active.get_mut(apex)?;
        active.is_touched = true;
        Some(&mut active.zone)
    }

    pub fn insert(&mut self, apex: Name, zone: ZoneMachine) {
        self.remove(&apex);
        self.active.insert(apex, Active { zone: Box::new(zone), is_touched: true });
    }

    /// Also wakes the zones below, which get another parent.
    pub fn remove(&mut self, apex: &Name) -> Option<ZoneMachine> {
        self.wake_within(apex);
        self.revision.identity = Arc::default();
        self.active.remove(apex).map(|it| *it.zone)
    }

    /// All zones in canonical order. Do not call this in every commit.
    pub fn iter(&self) -> impl Iterator<Item = (&Name, &ZoneMachine)> {
        let idle = self.idle.iter().map(|(apex, it)| (apex, &*it.zone));
        let mut all: Vec<_> = self.active().chain(idle).collect();
        all.sort_by_key(|(apex, _)| *apex);
        all.into_iter()
    }

    pub fn keys(&self) -> impl Iterator<Item = &Name> {
        self.iter().map(|(apex, _)| apex)
    }

    pub fn values(&self) -> impl Iterator<Item = &ZoneMachine> {
        self.iter().map(|(_, zone)| zone)
    }

    /// Also wakes all zones.
    pub fn iter_mut(&mut self) -> impl Iterator<Item = (&Name, &mut ZoneMachine)> {
        self.wake_all();
        self.active.iter_mut().map(|(apex, it)| (apex, &mut *it.zone))
    }

    /// Also wakes all zones.
    pub fn values_mut(&mut self) -> impl Iterator<Item = &mut ZoneMachine> {
        self.iter_mut().map(|(_, zone)| zone)
    }

    /// The active zones in canonical order.
    pub fn active(&self) -> impl Iterator<Item = (&Name, &ZoneMachine)> {
        self.active.iter().map(|(apex, it)| (apex, &*it.zone))
    }

    /// The zones that can have signing tasks, in canonical order.
    pub fn signing_mut(&mut self) -> impl Iterator<Item = &mut ZoneMachine> {
        self.active.values_mut().map(|it| &mut *it.zone).filter(|zone| zone.version.is_some() || zone.ahead.is_some())
    }

    /// Runs `step` on the active zones in canonical order. A zone for which it returns rows stays active.
    pub fn step(&mut self, rows: &mut Vec<Row>, mut step: impl FnMut(&Name, &mut ZoneMachine) -> Vec<Row>) {
        for (apex, active) in &mut self.active {
            let written = step(apex, &mut active.zone);
            active.is_touched |= !written.is_empty();
            rows.extend(written);
        }
    }

    pub fn wake(&mut self, apex: &Name) {
        self.get_mut(apex);
    }

    /// Wakes the zones at and below `name`.
    pub fn wake_within(&mut self, name: &Name) {
        for apex in [keys_within(&self.active, name), keys_within(&self.idle, name)].iter().flatten() {
            self.wake(apex);
        }
    }

    pub fn wake_all(&mut self) {
        self.wake_within(&Name::root());
    }

    pub fn wake_due(&mut self, now: Timestamp) {
        while let Some((_, apex)) = self.timers.first().filter(|(due, _)| *due <= now).cloned() {
            self.wake(&apex);
        }
    }

    /// The earliest [`ZoneMachine::next_due`].
    pub fn next_due(&self) -> Option<Timestamp> {
        self.active().filter_map(|(_, zone)| zone.next_due()).chain(self.timers.first().map(|(due, _)| *due)).min()
    }

    /// Makes the zones without work idle.
    pub fn end_commit(&mut self, now: Timestamp) {
        let finished = self.active.extract_if(.., |_, it| !take(&mut it.is_touched) && it.zone.is_quiescent(now));
        for (apex, Active { zone, .. }) in finished {
            let (due, sequence) = (zone.next_due(), self.revision.next_sequence);
            self.revision.next_sequence += 1;
            self.timers.extend(due.map(|due| (due, apex.clone())));
            self.by_sequence.insert(sequence, apex.clone());
            self.idle.insert(apex, Idle { zone, due, sequence });
        }
    }

    pub fn revision(&self) -> Revision {
        self.revision.clone()
    }

    /// Whether `revision` is from this value, and no zone has been added or removed since.
    pub fn continues(&self, revision: &Revision) -> bool {
        Arc::ptr_eq(&revision.identity, &self.revision.identity)
    }

    /// The zones that have been active since `revision`, in any order, or all unless this [continues](Self::continues) it.
    pub fn active_since(&self, revision: &Revision) -> impl Iterator<Item = (&Name, &ZoneMachine)> + use<'_> {
        let first = if self.continues(revision) { revision.next_sequence } else { 0 };
        self.active().chain(self.by_sequence.range(first..).map(|(_, apex)| (apex, &*self.idle[apex].zone)))
    }

    /// One of the idle zones, which stays idle.
    #[cfg(debug_assertions)]
    pub fn sample_idle(&mut self, choice: u64) -> Option<&mut ZoneMachine> {
        let index = choice.checked_rem(self.idle.len() as u64)?;
        self.idle.values_mut().nth(index as usize).map(|it| &mut *it.zone)
    }
}

impl FromIterator<(Name, ZoneMachine)> for Zones {
    fn from_iter<I: IntoIterator<Item = (Name, ZoneMachine)>>(zones: I) -> Self {
        let mut all = Self::default();
        zones.into_iter().for_each(|(apex, zone)| all.insert(apex, zone));
        all
    }
}

fn keys_within<T>(map: &BTreeMap<Name, T>, name: &Name) -> Vec<Name> {
    map.range::<Name, _>(name..).map(|(apex, _)| apex).take_while(|apex| apex.is_within(name)).cloned().collect()
}

impl ZoneMachine {
    /// Whether the zone waits for nothing but a future timer.
    fn is_quiescent(&self, now: Timestamp) -> bool {
        self.version.is_none()
            && self.ahead.is_none()
            && self.is_unchanged()
            && self.keys.resigning.is_none()
            && self.keys.ring.generating().is_none()
            && self.next_due().into_iter().chain(self.renewals.earliest()).all(|due| due > now)
    }
}
