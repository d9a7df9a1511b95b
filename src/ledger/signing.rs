//! Connects signing tasks to the outcomes that wait for them.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::limits::MAX_META_ROW;
use crate::records::Records;
use torrens_core::codec;
use torrens_core::crypto::digest::Digest;
use torrens_core::rows::{Row, Table, TableRows};
use torrens_core::time::Timestamp;
use torrens_state::standard::ToSign;
use torrens_threshold::blind::BlindTasks;
use torrens_threshold::keys::KeyNumber;
use torrens_threshold::{Scheduler, TaskId};

/// Prefixes of rows in [`Table::Meta`].
const WAITING_ROWS: &[u8] = b"ledger/signature/";
const BLIND_ROWS: &[u8] = b"ledger/blind/";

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
    /// Among the request's signatures.
    index: usize,
    key: KeyNumber,
}

#[derive(Debug, Default)]
pub(crate) struct Signing {
    pub blind: BlindTasks<KeyNumber>,
    waiting: BTreeMap<Task, Destination>,
    /// The outcomes that have signatures which their rows lack.
    signed: BTreeSet<Digest>,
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
            waiting.insert(codec::decode(task, MAX_META_ROW).ok()?, codec::decode(value, MAX_META_ROW).ok()?);
        }
        Some(Self { blind: BlindTasks::load(meta, BLIND_ROWS).ok()?, waiting, signed: BTreeSet::new() })
    }

    /// The number of signatures in progress.
    pub fn pending(&self) -> usize {
        self.waiting.len()
    }

    pub fn uses(&self, key: KeyNumber) -> bool {
        self.waiting.values().any(|destination| destination.key == key)
    }

    /// Starts the signature at `index` of a request. `key` must be ready, and [`Self::pending`] must be below the
    /// limit of blind tasks.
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
                Task::Blind(self.blind.open(key, message).expect("the request was given only the room there is"))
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
        now: Timestamp,
        records: &mut Records,
        rows: &mut Vec<Row>,
    ) {
        let Some(Destination { request, index, .. }) = self.waiting.remove(&task) else { return };
        rows.push(Row::delete(Table::Meta, task.row_key()));
        records.sign(request, index, signature, now);
        self.signed.insert(request);
    }

    /// Adds the rows that can change several times in one commit. Returns whether an outcome has changed.
    pub fn store(&mut self, records: &Records, rows: &mut Vec<Row>) -> bool {
        rows.extend(self.blind.take_rows(Table::Meta, BLIND_ROWS));
        let signed = std::mem::take(&mut self.signed);
        rows.extend(signed.iter().filter_map(|request| records.row(*request)));
        !signed.is_empty()
    }
}
