//! Bounds the open tasks of a zone that signs with ECDSA.
//!
//! Every ECDSA signature needs a presignature, and certificates wait for the same ones. A version therefore opens tasks
//! for at most [`MAX_ECDSA_TASKS`] RRsets when it starts. A larger one, such as a primary's change of the whole zone,
//! is *paced*: the remaining tasks are opened as earlier ones finish.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::ZoneMachine;
use super::signing::{Due, Plan, Put, Version};
use crate::limits::MAX_ECDSA_TASKS;
use torrens_core::codec;
use torrens_core::rows::{Row, Table};
use torrens_registry::signing::{Scheduler, TaskId};
use torrens_zone::name::Name;

impl Plan {
    /// The slots whose tasks are opened later, or `None` if the version is not paced.
    pub fn later_slots(&self) -> Option<VecDeque<u32>> {
        let later = (0u32..).zip(&self.puts).filter(|(_, put)| matches!(put.signature, Due::Later(_)));
        Some(later.flat_map(|(index, put)| put.slots(index)).collect::<VecDeque<_>>()).filter(|slots| !slots.is_empty())
    }
}

impl Version {
    /// Restores the tasks that were opened after the version started. Returns `None` if their row is damaged.
    pub fn load_paced(&mut self, apex: &Name, meta: &BTreeMap<Vec<u8>, Vec<u8>>) -> Option<()> {
        let Some(unopened) = &mut self.unopened else { return Some(()) };
        if let Some(row) = meta.get(&paced_key(apex)) {
            let tasks: BTreeMap<TaskId, u32> = codec::decode(row, usize::MAX).ok()?;
            self.waiting.extend(tasks.into_iter().filter(|(_, slot)| !self.signed.contains_key(slot)));
        }
        let open: BTreeSet<u32> = self.waiting.values().copied().collect();
        unopened.retain(|slot| !open.contains(slot) && !self.signed.contains_key(slot));
        Some(())
    }
}

impl ZoneMachine {
    /// Opens the next tasks of a paced version, once half of the open ones have finished.
    pub(super) fn open_paced(&mut self, scheduler: &mut Scheduler) -> Option<Row> {
        let has_room = |version: &mut Version| {
            version.unopened.as_ref().is_some_and(|slots| !slots.is_empty())
                && version.waiting.len() <= MAX_ECDSA_TASKS / 2
        };
        let mut version = self.version.take_if(has_room)?;
        while version.waiting.len() < MAX_ECDSA_TASKS
            && let Some(slot) = version.unopened.as_mut().and_then(VecDeque::pop_front)
        {
            let (key, Put { name, rrset, .. }) = self.in_slot(&version.plan, slot);
            version.waiting.insert(self.ask(key, name, rrset, version.plan.started, scheduler), slot);
        }
        let row = Row::put(Table::Meta, paced_key(&self.apex), codec::encode(&version.waiting));
        self.version = Some(version);
        Some(row)
    }
}

/// The row of the tasks that were open when the last ones were opened.
pub(super) fn paced_key(apex: &Name) -> Vec<u8> {
    [b"paced/", apex.as_wire()].concat()
}
