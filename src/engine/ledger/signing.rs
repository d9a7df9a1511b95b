//! Connects signing tasks to the outcomes that wait for them.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::limits::MAX_BLIND_TASKS_CREDITED;
use crate::records::Records;
use torrens_core::codec;
use torrens_core::committee::ReplicaId;
use torrens_core::crypto::digest::Digest;
use torrens_core::rows::{Row, Table, TableRows};
use torrens_state::progress::Progress;
use torrens_state::standard::ToSign;
use torrens_threshold::blind::BlindTasks;
use torrens_threshold::keys::KeyNumber;
use torrens_threshold::{Scheduler, TaskId};

/// Prefixes of rows in [`Table::Meta`].
const WAITING_ROWS: &[u8] = b"ledger/signature/";
const BLIND_ROWS: &[u8] = b"ledger/blind/";
/// The key of [`Signing::late`] in [`Table::Meta`]. The row is absent while that is empty.
const LATE_ROW: &[u8] = b"ledger/late";

/// The two kinds of tasks are numbered independently.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub(crate) enum Task {
    Scheduled(TaskId),
    Blind(TaskId),
}

/// Where a signature goes.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
struct Destination {
    request: Digest,
    /// The index among the request's signatures.
    index: usize,
    key: KeyNumber,
}

#[derive(Debug, Default)]
pub(crate) struct Signing {
    pub blind: BlindTasks<KeyNumber>,
    waiting: BTreeMap<Task, Destination>,
    /// The requests whose outcomes have new signatures that are not in their rows yet.
    signed: BTreeSet<Digest>,
    /// The height of the latest ordered commit. It is set before anything executes.
    pub ordered: u64,
    /// The number of signatures that delayed commits have completed, keyed by the value of `ordered` at that time.
    late: BTreeMap<u64, usize>,
    is_late_changed: bool,
    /// The number of blind tasks that were ever opened.
    blind_issued: u64,
    /// The blind votes that were not counted as waste against their authors. Not replicated.
    credited: BTreeSet<(TaskId, ReplicaId)>,
}

impl Task {
    fn row_key(self) -> Vec<u8> {
        [WAITING_ROWS, &codec::encode(&self)].concat()
    }
}

impl Signing {
    pub fn load(meta: &TableRows) -> Option<Self> {
        let mut waiting = BTreeMap::new();
        for (task, value) in meta.iter().filter_map(|(key, value)| Some((key.strip_prefix(WAITING_ROWS)?, value))) {
            waiting.insert(codec::decode(task, usize::MAX).ok()?, codec::decode(value, usize::MAX).ok()?);
        }
        let row = |key: &[u8]| meta.iter().find(|row| row.0 == key).map(|row| &row.1);
        let late = row(LATE_ROW).map(|row| codec::decode(row, usize::MAX)).transpose().ok()?.unwrap_or_default();
        let blind_issued = row(BLIND_ROWS).map(|row| codec::decode(row, usize::MAX)).transpose().ok()?.unwrap_or(0);
        Some(Self { blind: BlindTasks::load(meta, BLIND_ROWS).ok()?, waiting, late, blind_issued, ..Self::default() })
    }

    /// The number of signatures in progress.
    pub fn pending(&self) -> usize {
        self.waiting.len()
    }

    /// [`Self::pending`], plus the signatures that were completed after the executing commit was ordered.
    ///
    /// Signing deadlines depend on how long a commit waits for a decryption, which a Byzantine replica can influence when it
    /// already knows the commit's coin. Such completions must not decide whether a request executes.
    pub fn load_when_ordered(&self) -> usize {
        self.pending() + self.late.values().sum::<usize>()
    }

    /// The commit at `height` is about to execute.
    pub fn begin_commit(&mut self, height: u64) {
        let before = self.late.len();
        self.late.retain(|ordered, _| *ordered > height);
        self.is_late_changed |= self.late.len() < before;
    }

    /// Whether this is the author's first vote for a recent blind task. Most votes arrive after a kernel has already
    /// signed, so a late one does not count as waste.
    pub fn credits_vote(&mut self, task: TaskId, author: ReplicaId) -> bool {
        let recent = self.blind_issued.saturating_sub(MAX_BLIND_TASKS_CREDITED)..self.blind_issued;
        while self.credited.first().is_some_and(|(oldest, _)| oldest.0 < recent.start) {
            self.credited.pop_first();
        }
        recent.contains(&task.0) && self.credited.insert((task, author))
    }

    pub fn change_epoch(&mut self) {
        self.blind.change_epoch();
        self.credited.clear();
    }

    pub fn uses(&self, key: KeyNumber) -> bool {
        self.waiting.values().any(|destination| destination.key == key)
    }

    /// Starts the signature at `index` of a request. `key` must be ready, and [`Self::pending`] must be below the
    /// limit of blind tasks.
    #[allow(clippy::disallowed_methods, reason = "the boundary of a service on the engine")]
    pub fn open(
        &mut self,
        (request, index): (Digest, usize),
        key: KeyNumber,
        to_sign: &ToSign,
        scheduler: &mut Scheduler<KeyNumber>,
        rows: &mut Vec<Row>,
    ) {
        let task = match to_sign.blinded {
            Some(message) => {
                self.blind_issued += 1;
                Task::Blind(self.blind.open(key, message).expect("a request executes only if there is room"))
            }
            None => Task::Scheduled(
                scheduler.open(key.key_id::<KeyNumber>(), to_sign.message.clone()).expect("the key is ready"),
            ),
        };
        let destination = Destination { request, index, key };
        rows.push(Row::put(Table::Meta, task.row_key(), codec::encode(&destination)));
        self.waiting.insert(task, destination);
    }

    pub fn complete(
        &mut self,
        task: Task,
        signature: Vec<u8>,
        progress: Progress,
        records: &mut Records,
        rows: &mut Vec<Row>,
    ) {
        let Some(Destination { request, index, .. }) = self.waiting.remove(&task) else { return };
        rows.push(Row::delete(Table::Meta, task.row_key()));
        records.sign(request, index, signature, progress.agreed_time);
        if self.ordered > progress.height {
            *self.late.entry(self.ordered).or_default() += 1;
            self.is_late_changed = true;
        }
        self.signed.insert(request);
    }

    /// Adds the rows that can change several times in one commit. Returns whether an outcome has changed.
    pub fn store(&mut self, records: &Records, rows: &mut Vec<Row>) -> bool {
        rows.extend(self.blind.take_rows(Table::Meta, BLIND_ROWS));
        if std::mem::take(&mut self.is_late_changed) {
            let value = (!self.late.is_empty()).then(|| codec::encode(&self.late));
            rows.push(Row { table: Table::Meta, key: LATE_ROW.to_vec(), value });
        }
        let signed = std::mem::take(&mut self.signed);
        rows.extend(signed.iter().filter_map(|request| records.row(*request)));
        !signed.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::fixture::Tables;

    #[test]
    fn a_signature_frees_capacity_only_for_commits_ordered_after_its_completion() {
        let (mut signing, mut records, mut rows) = (Signing::default(), Records::default(), Vec::new());
        let tasks = [0, 1].map(|id| Task::Scheduled(TaskId(id)));
        let destination = Destination { request: Digest::ZERO, index: 0, key: KeyNumber(0) };
        signing.waiting.extend(tasks.map(|task| (task, destination.clone())));
        // Commit 1 executes at once, and commit 2 when commit 4 has been ordered.
        for (task, height, ordered) in [(tasks[0], 1, 1), (tasks[1], 2, 4)] {
            let mut progress = Progress::default();
            (progress.height, signing.ordered) = (height, ordered);
            signing.complete(task, vec![1], progress, &mut records, &mut rows);
        }
        let mut tables = Tables::default();
        for (height, load) in [(3, 1), (4, 0)] {
            signing.begin_commit(height);
            signing.store(&records, &mut rows);
            tables.apply(&rows);
            signing = Signing::load(&tables.table(Table::Meta)).unwrap();
            assert_eq!((signing.pending(), signing.load_when_ordered()), (0, load));
        }
        assert_eq!(tables.table(Table::Meta), []);
    }
}
