//! The scheduler's methods for P-256 keys.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::jobs::Jobs;
use super::stored::Part;
use super::tasks::Priority;
use super::{CARRIER, Ecdsa};
use crate::bulk::Joined;
use crate::limits::ECDSA_ENROLMENT_BURST;
use crate::scheduler::Scheduler;
use crate::task::{Share, ShareEntry, TaskId};
use torrens_core::committee::{ReplicaId, ReplicaSet};
use torrens_core::crypto::coin::CoinPublic;
use torrens_core::crypto::dealing::Suite;
use torrens_core::crypto::digest::Digest;
use torrens_core::crypto::ecdsa::EcdsaPublic;
use torrens_core::label::Label;

/// For monitoring.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct Status {
    /// Messages without a signature.
    pub waiting: usize,
    /// Presignatures that are ready and unused.
    pub presignatures: usize,
    pub suspended: ReplicaSet,
}

#[doc(hidden)]
impl<L: Label> Scheduler<L> {
    /// Prepares the scheduler for P-256 keys. It writes no row until there is one.
    pub fn enable_ecdsa(&mut self, network: Digest, coin: CoinPublic) {
        self.ecdsa = Some(Ecdsa {
            network,
            coin: Arc::new(coin),
            keys: BTreeMap::new(),
            members: Default::default(),
            suite: Suite::Schnorr,
            next: 0,
            batches: BTreeMap::new(),
            bindings: BTreeMap::new(),
            tasks: Default::default(),
            active: BTreeMap::new(),
            is_pipelined: false,
            enrolment_burst: 1,
            dependent: Vec::new(),
            blamed: Vec::new(),
            early: Default::default(),
            dirty: BTreeSet::new(),
            faults: Vec::new(),
            expected: BTreeMap::new(),
        });
    }

    /// Adds a key, if ECDSA is enabled. The caller stores the key, and repeats this call before [`Self::load_ecdsa`].
    pub fn set_ecdsa_key(&mut self, label: L, key: Arc<EcdsaPublic>) {
        if let Some(ecdsa) = &mut self.ecdsa {
            ecdsa.keys.insert(label, key);
        }
    }

    /// Selects the suite, if there is a P-256 key. A change discards all batches, so late messages for them are ignored
    /// and unsigned messages wait for new presignatures.
    pub fn set_ecdsa_suite(&mut self, suite: Suite) {
        if let Some(ecdsa) = self.ecdsa.as_mut().filter(|ecdsa| ecdsa.is_in_use() && ecdsa.suite != suite) {
            ecdsa.discard_all();
            ecdsa.suite = suite;
            ecdsa.dirty.insert(Part::Suite);
        }
    }

    /// Selects whether shares are used on arrival and active keys keep a reserve. This is in no row, so call it at the
    /// start of each commit. Never turn it off again.
    pub fn set_ecdsa_pipelining(&mut self, is_pipelined: bool) {
        self.ecdsa.iter_mut().for_each(|ecdsa| ecdsa.is_pipelined = is_pipelined);
    }

    /// Unstable: selects whether a member may enrol several times in a row. This is in no row either.
    pub fn set_ecdsa_enrolment_bursts(&mut self, are_allowed: bool) {
        let burst = if are_allowed { ECDSA_ENROLMENT_BURST } else { 1 };
        self.ecdsa.iter_mut().for_each(|ecdsa| ecdsa.enrolment_burst = burst);
    }

    /// Unstable: starts to verify the dealings in a block of `author` that is not ordered yet.
    pub fn hear_ecdsa_dealings(&mut self, author: ReplicaId, entries: &[ShareEntry], jobs: &mut Jobs<'_>) {
        self.ecdsa.iter_mut().for_each(|ecdsa| ecdsa.hear_dealings(author, entries, jobs));
    }

    /// Unstable: the number of dealings that this process had to verify while it executed a commit.
    pub fn ecdsa_dealings_verified_inline(&self) -> u64 {
        self.ecdsa().map_or(0, |ecdsa| ecdsa.early.arrivals.verified_inline)
    }

    /// Unstable: whether a message waits for a presignature.
    pub fn awaits_presignatures(&self) -> bool {
        self.ecdsa().is_some_and(|ecdsa| ecdsa.tasks.queues().values().any(|queue| !queue.waiting.is_empty()))
    }

    /// Whether [`Self::early_signature`] has gained an ECDSA signature since the last call.
    pub fn take_ecdsa_news(&mut self) -> bool {
        self.ecdsa.as_mut().is_some_and(Ecdsa::take_news)
    }

    /// Reads the state from the rows of the meta table. Returns `None` if one is damaged.
    pub fn load_ecdsa(&mut self, meta: &BTreeMap<Vec<u8>, Vec<u8>>) -> Option<()> {
        self.ecdsa.as_mut().map_or(Some(()), |ecdsa| ecdsa.load(meta))
    }

    /// The replicated state, if there is a P-256 key.
    pub fn ecdsa(&self) -> Option<&Ecdsa<L>> {
        self.ecdsa.as_ref().filter(|ecdsa| ecdsa.is_in_use())
    }

    pub fn is_ecdsa(&self, label: &L) -> bool {
        self.ecdsa().is_some_and(|ecdsa| ecdsa.keys.contains_key(label))
    }

    /// Moves a P-256 task ahead of its key's other tasks.
    pub fn prioritize(&mut self, task: TaskId) {
        self.ecdsa.iter_mut().for_each(|ecdsa| ecdsa.tasks.set_priority(task, Priority::Urgent));
    }

    /// Unstable: moves a P-256 task behind its key's other tasks. It never takes the key's last presignatures.
    pub fn deprioritize(&mut self, task: TaskId) {
        self.ecdsa.iter_mut().for_each(|ecdsa| ecdsa.tasks.set_priority(task, Priority::Background));
    }

    /// Drops a P-256 task. If it is already bound, its shares may still be published.
    pub fn cancel_ecdsa(&mut self, task: TaskId) {
        self.ecdsa.iter_mut().for_each(|ecdsa| ecdsa.tasks.cancel(task));
    }

    pub fn ecdsa_status(&self) -> Status {
        let status = |ecdsa: &Ecdsa<L>| Status {
            waiting: ecdsa.pending(),
            presignatures: ecdsa.batches.values().filter(|it| it.ready.is_some()).map(|it| it.unused()).sum(),
            suspended: ecdsa.members.suspended(),
        };
        self.ecdsa().map(status).unwrap_or_default()
    }

    /// The faults that were proven since the last call.
    pub fn take_ecdsa_faults(&mut self) -> Vec<(ReplicaId, String)> {
        self.ecdsa.as_mut().map(|ecdsa| std::mem::take(&mut ecdsa.faults)).unwrap_or_default()
    }

    /// How many bytes of these entries `author` was asked for. A correct member's message may arrive when it is no
    /// longer needed.
    pub fn expected_ecdsa_bytes(&mut self, author: ReplicaId, entries: &[ShareEntry]) -> usize {
        const FRAMING: usize = 16;
        let Some(expected) = self.ecdsa.as_mut().and_then(|ecdsa| ecdsa.expected.get_mut(&author)) else { return 0 };
        let length = |entry: &ShareEntry| match &entry.share {
            Share::Rsa(bytes) if entry.task == CARRIER => bytes.len() + FRAMING,
            _ => 0,
        };
        let bytes = entries.iter().map(length).sum::<usize>().min(*expected);
        *expected -= bytes;
        bytes
    }

    /// `label` must be that of a P-256 key.
    pub(crate) fn open_ecdsa(&mut self, label: &L, messages: Option<Joined>) -> TaskId {
        let id = TaskId(self.state.next_task);
        self.state.next_task += 1;
        self.dirty.cursors = true;
        if let Some(ecdsa) = &mut self.ecdsa {
            ecdsa.tasks.open(id, label.clone(), messages);
        }
        id
    }
}
