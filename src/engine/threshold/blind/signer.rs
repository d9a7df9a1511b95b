//! One replica's shares of the blind signing keys, and the votes that it has in flight. Not replicated.

use std::collections::BTreeMap;

use zeroize::Zeroizing;

use super::{BlindTasks, BlindVote, Task};
use crate::limits::{MAX_BLIND_VOTES, SHARE_DEADLINE_ROUNDS};
use crate::task::TaskId;
use torrens_core::crypto::bls::blind::BlindSecret;
use torrens_core::label::Label;

pub(crate) struct BlindSigner<L> {
    secrets: BTreeMap<L, BlindSecret>,
    /// For each task, the round from which our vote is presumed lost with its block, unless it has been ordered.
    sent: BTreeMap<TaskId, u64>,
}

impl<L: Label> BlindSigner<L> {
    pub fn new() -> Self {
        Self { secrets: BTreeMap::new(), sent: BTreeMap::new() }
    }

    pub fn set_share(&mut self, label: L, share: Option<BlindSecret>) {
        match share {
            Some(share) => self.secrets.insert(label, share),
            None => self.secrets.remove(&label),
        };
    }

    /// The scalars of a share, without the seat that precedes them.
    pub fn share_bytes(&self, label: &L) -> Option<Zeroizing<Vec<u8>>> {
        Some(Zeroizing::new(self.secrets.get(label)?.to_bytes().get(1..)?.to_vec()))
    }

    pub fn has_votes(&self, tasks: &BlindTasks<L>, round: u64) -> bool {
        self.due(tasks, round).next().is_some()
    }

    pub fn votes(&mut self, tasks: &BlindTasks<L>, round: u64) -> Vec<BlindVote> {
        self.sent.retain(|_, lost| round < *lost);
        let due = self.due(tasks, round).take(MAX_BLIND_VOTES);
        let vote = |(id, task, secret): (TaskId, &Task<L>, &BlindSecret)| {
            #[allow(clippy::disallowed_methods, reason = "the share of an ordered task")]
            let share = secret.sign(&task.message, &[]);
            BlindVote { task: id, attempt: task.attempt, share }
        };
        let votes: Vec<BlindVote> = due.map(vote).collect();
        self.sent.extend(votes.iter().map(|vote| (vote.task, round.saturating_add(SHARE_DEADLINE_ROUNDS))));
        votes
    }

    /// The tasks that await our share and have none on its way, oldest first.
    fn due<'a>(
        &'a self,
        tasks: &'a BlindTasks<L>,
        round: u64,
    ) -> impl Iterator<Item = (TaskId, &'a Task<L>, &'a BlindSecret)> {
        let unsent = tasks.tasks.iter().filter(move |(id, _)| self.sent.get(*id).is_none_or(|lost| round >= *lost));
        unsent.filter_map(|(id, task)| {
            let secret = self.secrets.get(&task.key).filter(|secret| task.awaits(secret.index()))?;
            Some((*id, task, secret))
        })
    }
}
