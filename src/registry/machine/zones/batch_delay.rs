//! Delays a zone version for a few rounds if a client is probably about to submit its next change. From protocol
//! version 15.
//!
//! A zone signs one version at a time. A proposer that always has changes waiting would start each version as soon as
//! the previous one is published. A sequential client's next change is ordered just after that, and would wait for a
//! whole version every time. That halves its rate at almost no cost to the proposer, so the
//! [budget](crate::metering::budget) cannot prevent it.
//!
//! As in anticipatory disk scheduling, the zone therefore waits if only some of the previous version's proposers have
//! new changes. It waits until the others have too, for at most [`ANTICIPATION_ROUNDS`] after the previous version. It
//! does not wait for a single proposer's clients, under load from f + 1 proposers, or once a new proposer has a change.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::limits::ANTICIPATION_ROUNDS;
use torrens_core::codec;
use torrens_core::committee::{Committee, ReplicaId, ReplicaSet};
use torrens_core::rows::{Row, Table};
use torrens_zone::name::Name;

const ROW: &[u8] = b"anticipation";

#[derive(Default)]
pub(crate) struct BatchDelay {
    zones: BTreeMap<Name, Proposers>,
    is_changed: bool,
}

#[derive(Serialize, Deserialize)]
struct Proposers {
    /// The proposers of the changes before the latest version started. `waiting` has those of the changes since.
    previous: ReplicaSet,
    waiting: ReplicaSet,
    /// The round in which the latest version was published, if it was.
    published: Option<u64>,
}

impl BatchDelay {
    /// Returns `None` if the row is damaged.
    pub fn load(meta: &BTreeMap<Vec<u8>, Vec<u8>>) -> Option<Self> {
        let zones = meta.get(ROW).map_or(Some(BTreeMap::new()), |row| codec::decode(row, usize::MAX).ok())?;
        Some(Self { zones, is_changed: false })
    }

    pub fn on_change(&mut self, zone: &Name, proposer: ReplicaId) {
        let none = Proposers { previous: ReplicaSet::EMPTY, waiting: ReplicaSet::EMPTY, published: None };
        self.is_changed |= self.zones.entry(zone.clone()).or_insert(none).waiting.insert(proposer);
    }

    /// Whether the next version should wait. Called in each commit in which the zone is not signing one.
    pub fn waits(&mut self, zone: &Name, round: u64, committee: &Committee) -> bool {
        let Some(Proposers { previous, waiting, published }) = self.zones.get_mut(zone) else { return false };
        self.is_changed |= published.is_none();
        round < *published.get_or_insert(round) + ANTICIPATION_ROUNDS
            && !waiting.is_empty()
            && waiting != previous
            && waiting.is_subset(*previous)
            && !committee.is_kernel(*waiting)
    }

    pub fn on_version_started(&mut self, zone: &Name) {
        if let Some(proposers) = self.zones.get_mut(zone) {
            *proposers = Proposers { previous: proposers.waiting, waiting: ReplicaSet::EMPTY, published: None };
            self.is_changed = true;
        }
    }

    /// Forgets the zones whose next version can no longer be delayed. All zones share one row.
    pub fn prune(&mut self, round: u64) {
        let before = self.zones.len();
        let is_recent = |published: u64| round < published + ANTICIPATION_ROUNDS;
        self.zones.retain(|_, it| !it.waiting.is_empty() || it.published.is_none_or(is_recent));
        self.is_changed |= self.zones.len() < before;
    }

    pub fn forget(&mut self, zone: &Name) {
        self.is_changed |= self.zones.remove(zone).is_some();
    }

    pub fn forget_all(&mut self) {
        self.is_changed |= !std::mem::take(&mut self.zones).is_empty();
    }

    /// The row, if it changed since the last call.
    pub fn take_row(&mut self) -> Option<Row> {
        std::mem::take(&mut self.is_changed).then(|| Row::put(Table::Meta, ROW, codec::encode(&self.zones)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Rounds that a version waits after one with changes from `previous`. The state is reloaded after each.
    fn rounds_waited(previous: &[u8], waiting: &[u8]) -> u64 {
        let (zone, committee, mut state) = (Name::root(), Committee::new(4).unwrap(), BatchDelay::default());
        previous.iter().for_each(|&id| state.on_change(&zone, ReplicaId(id)));
        state.on_version_started(&zone);
        waiting.iter().for_each(|&id| state.on_change(&zone, ReplicaId(id)));
        let (mut meta, mut round) = (BTreeMap::new(), 0);
        while round < 100 && state.waits(&zone, 1000 + round, &committee) {
            meta.extend(state.take_row().map(|row| (row.key, row.value.unwrap())));
            state = BatchDelay::load(&meta).unwrap();
            round += 1;
            state.prune(1000 + round);
        }
        round
    }

    #[test]
    fn a_version_waits_only_for_a_missing_proposer_and_not_for_long() {
        assert_eq!(rounds_waited(&[0, 3], &[3]), ANTICIPATION_ROUNDS);
        assert_eq!(rounds_waited(&[0, 3], &[0, 3]), 0, "the client is back");
        assert_eq!(rounds_waited(&[0], &[0]), 0, "one client");
        assert_eq!(rounds_waited(&[0], &[1]), 0, "one client that changes different titles");
        assert_eq!(rounds_waited(&[0, 1, 2, 3], &[1, 2]), 0, "many clients");
        assert_eq!(rounds_waited(&[0, 3], &[]), 0, "a renewal or heartbeat");
    }
}
