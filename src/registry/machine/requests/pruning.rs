//! Discards the outcomes of old record changes early under load, from protocol version 15.
//!
//! An outcome is normally kept until its operation expires, so that a replay finds the same outcome
//! ([`torrens_registry::protocol::outcome`]). That is eleven minutes of traffic, at about 500 bytes of memory each.
//!
//! The record changes of an unprotected title form a chain, so one sequence number can stand in for their digests. Once
//! a change is [`MIN_CHANGE_OUTCOME_MS`] old and [`CHANGE_OUTCOMES_KEPT`] later ones exist, its outcome is replaced by
//! a *mark* on its title, which lasts as long as the outcome would have. A change at or below the mark may be a replay.
//! It is ignored and has no outcome, so it is neither applied twice nor reported as refused. The title's history still
//! shows it.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use serde::{Deserialize, Serialize};

use crate::limits::{
    CHANGE_OUTCOMES_KEPT, LATE_OPERATION_MS, MAX_OUTCOMES_PRUNED, MIN_CHANGE_OUTCOME_MS, OUTCOME_KEPT_MS,
    PRUNING_INTERVAL_MS,
};
use torrens_core::codec;
use torrens_core::crypto::digest::Digest;
use torrens_core::rows::{Row, Table};
use torrens_core::time::Timestamp;
use torrens_registry::directory::Directory;
use torrens_registry::directory::operation::{Action, Operation};
use torrens_registry::protocol::outcome::Outcomes;
use torrens_registry::protocol::progress::Progress;
use torrens_zone::name::Name;

const BATCH_PREFIX: &[u8] = b"prunable/";
const MARK_PREFIX: &[u8] = b"pruned/";
/// Changes in one row.
const BATCH: usize = 1024;

#[derive(Default)]
pub(crate) struct Pruning {
    /// Digests and sequence numbers of the current commit's changes. Empty between commits.
    accepted: Vec<(Digest, u64)>,
    /// Oldest first.
    batches: VecDeque<Batch>,
    /// Changes in all batches.
    count: usize,
    marks: BTreeMap<Name, Mark>,
    by_expiry: BTreeSet<(Timestamp, Name)>,
}

/// Changes of one commit whose outcomes may be pruned.
#[derive(Serialize, Deserialize)]
struct Batch {
    /// The commit's height, and the index among its batches.
    id: (u64, u32),
    time: Timestamp,
    changes: Vec<(Digest, u64)>,
}

#[derive(Clone, Copy, Default, Serialize, Deserialize)]
struct Mark {
    sequence: u64,
    expires: Timestamp,
}

impl Batch {
    fn key(&self) -> Vec<u8> {
        [BATCH_PREFIX, &self.id.0.to_be_bytes(), &self.id.1.to_be_bytes()].concat()
    }
}

fn mark_key(title: &Name) -> Vec<u8> {
    [MARK_PREFIX, title.as_wire()].concat()
}

impl Pruning {
    /// Returns `None` if a row is damaged.
    pub fn load(meta: &BTreeMap<Vec<u8>, Vec<u8>>) -> Option<Self> {
        let mut pruning = Self::default();
        for (key, value) in meta {
            if key.starts_with(BATCH_PREFIX) {
                pruning.push(codec::decode(value, usize::MAX).ok()?);
            } else if key.starts_with(MARK_PREFIX) {
                let (title, mark) = codec::decode(value, usize::MAX).ok()?;
                pruning.raise_mark(title, mark);
            }
        }
        Some(pruning)
    }

    /// Records an operation that was just accepted.
    pub fn note(&mut self, digest: Digest, operation: &Operation, directory: &Directory) {
        let is_unprotected = || directory.title(&operation.title).is_some_and(|title| title.protected.is_none());
        if matches!(operation.action, Action::Set { .. }) && is_unprotected() {
            self.accepted.push((digest, operation.sequence));
        }
    }

    /// Whether the operation may have been accepted and its outcome pruned.
    pub fn covers(&self, operation: &Operation) -> bool {
        matches!(operation.action, Action::Set { .. })
            && self.marks.get(&operation.title).is_some_and(|mark| operation.sequence <= mark.sequence)
    }

    /// Runs at the end of each commit.
    pub fn step(&mut self, progress: Progress, outcomes: &mut Outcomes, rows: &mut Vec<Row>) {
        let now = progress.agreed_time;
        for (index, changes) in (0..).zip(std::mem::take(&mut self.accepted).chunks(BATCH)) {
            let batch = Batch { id: (progress.height, index), time: now, changes: changes.to_vec() };
            rows.push(Row::put(Table::Meta, batch.key(), codec::encode(&batch)));
            self.push(batch);
        }
        // Pruning a second's worth at once writes each title's mark once.
        if self.is_in_excess(now, MIN_CHANGE_OUTCOME_MS + PRUNING_INTERVAL_MS) {
            self.prune(now, outcomes, rows);
        }
        // Outcomes of this age expire by themselves.
        while self.oldest_is(now, OUTCOME_KEPT_MS + LATE_OPERATION_MS) {
            self.pop(rows);
        }
        while self.by_expiry.first().is_some_and(|(expires, _)| *expires < now)
            && let Some((_, title)) = self.by_expiry.pop_first()
        {
            self.marks.remove(&title);
            rows.push(Row::delete(Table::Meta, mark_key(&title)));
        }
    }

    /// Lets the batches age from `now`, to which consensus time is set back.
    pub fn rewind(&mut self, now: Timestamp, rows: &mut Vec<Row>) {
        for batch in self.batches.iter_mut().filter(|batch| batch.time > now) {
            batch.time = now;
            rows.push(Row::put(Table::Meta, batch.key(), codec::encode(&*batch)));
        }
    }

    fn prune(&mut self, now: Timestamp, outcomes: &mut Outcomes, rows: &mut Vec<Row>) {
        let (before, mut titles) = (self.count, BTreeSet::new());
        while before - self.count < MAX_OUTCOMES_PRUNED && self.is_in_excess(now, MIN_CHANGE_OUTCOME_MS) {
            for (digest, sequence) in self.pop(rows) {
                if let Some((title, expires)) = outcomes.remove_accepted(&digest, rows) {
                    self.raise_mark(title.clone(), Mark { sequence, expires });
                    titles.insert(title);
                }
            }
        }
        let row = |title: &Name| Row::put(Table::Meta, mark_key(title), codec::encode(&(title, self.marks[title])));
        rows.extend(titles.iter().map(row));
    }

    /// Whether the oldest batch is older than `age_ms`, and enough changes would remain without it.
    fn is_in_excess(&self, now: Timestamp, age_ms: u64) -> bool {
        let remaining = self.count - self.batches.front().map_or(0, |batch| batch.changes.len());
        remaining >= CHANGE_OUTCOMES_KEPT && self.oldest_is(now, age_ms)
    }

    fn oldest_is(&self, now: Timestamp, age_ms: u64) -> bool {
        self.batches.front().is_some_and(|batch| batch.time.0.saturating_add(age_ms) < now.0)
    }

    fn push(&mut self, batch: Batch) {
        self.count += batch.changes.len();
        self.batches.push_back(batch);
    }

    fn pop(&mut self, rows: &mut Vec<Row>) -> Vec<(Digest, u64)> {
        let Some(batch) = self.batches.pop_front() else { return Vec::new() };
        self.count -= batch.changes.len();
        rows.push(Row::delete(Table::Meta, batch.key()));
        batch.changes
    }

    fn raise_mark(&mut self, title: Name, to: Mark) {
        let mark = self.marks.entry(title.clone()).or_default();
        self.by_expiry.remove(&(mark.expires, title.clone()));
        *mark = Mark { sequence: mark.sequence.max(to.sequence), expires: mark.expires.max(to.expires) };
        self.by_expiry.insert((mark.expires, title));
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::fixture::{Owner, START};
    use crate::limits::OPERATION_VALIDITY_MS;
    use torrens_core::crypto::digest::hash;
    use torrens_registry::directory::operation::SignedOperation;
    use torrens_registry::protocol::outcome::{Accepted, Outcome};

    #[test]
    fn outcomes_level_off_under_load_and_pruned_changes_stay_covered() {
        const PER_SECOND: u64 = 400;
        let change = SignedOperation::from_bytes(&Owner::new("alice").set("@ A 192.0.2.1")).unwrap().operation;
        let digest = |sequence: u64| hash("test change", &[&sequence.to_be_bytes()]);
        let (mut pruning, mut outcomes, mut meta) = (Pruning::default(), Outcomes::default(), BTreeMap::new());
        let mut step = |pruning: &mut Pruning, outcomes: &mut Outcomes, height: u64| {
            let (agreed_time, mut rows) = (Timestamp(START + 1000 * height), Vec::new());
            pruning.step(Progress { height, agreed_time, ..Progress::default() }, outcomes, &mut rows);
            for Row { key, value, .. } in rows.into_iter().filter(|row| row.table == Table::Meta) {
                match value {
                    Some(value) => meta.insert(key, value),
                    None => meta.remove(&key),
                };
            }
            if height.is_multiple_of(25) {
                *pruning = Pruning::load(&meta).unwrap();
            }
            meta.len()
        };
        for height in 0..=100 {
            let time = Timestamp(START + 1000 * height);
            for position in height * PER_SECOND..(height + 1) * PER_SECOND {
                let result = Ok(Accepted { title: change.title.clone(), serial: 1, certificate: false });
                let outcome = Some(Arc::new(Outcome { position, height, time, result }));
                let valid_until = Timestamp(time.0 + OPERATION_VALIDITY_MS);
                outcomes.insert(digest(position), valid_until, time, outcome, &mut Vec::new());
                pruning.accepted.push((digest(position), position));
            }
            step(&mut pruning, &mut outcomes, height);
        }
        let kept = outcomes.digests().len() as u64;
        assert!((60 * PER_SECOND..=62 * PER_SECOND).contains(&kept), "{kept}");
        for sequence in 0..101 * PER_SECOND {
            let is_covered = pruning.covers(&Operation { sequence, ..change.clone() });
            assert_ne!(is_covered, outcomes.knows(&digest(sequence)), "sequence {sequence}");
        }
        step(&mut pruning, &mut outcomes, 200);
        step(&mut pruning, &mut outcomes, 650);
        assert!(pruning.covers(&change) && outcomes.digests().len() >= CHANGE_OUTCOMES_KEPT);
        assert_eq!(step(&mut pruning, &mut outcomes, 2000), 0, "no row outlives the operations");
    }
}
