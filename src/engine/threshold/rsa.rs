//! RSA signature shares. Threshold RSA needs neither nonces nor a fixed signer set.
//!
//! Every share of a task from [`Scheduler::open`] has a proof. With [`Scheduler::open_unproven`], those of the first
//! attempt have none.
//!
//! Specification: `docs/auditors/cryptography.md#rsa-shares-without-proofs`.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::assign::AT_ONCE;
use super::rsa_key::RsaKey;
use super::scheduler::{Event, Liars, RsaCombiner, Scheduler, UnknownKey};
use super::shares::bad_share;
use super::task::{FailedShare, Message, OrderedShare, Proofs, RsaState, State, TaskId};
use crate::limits::{MAX_CERTIFICATES_AT_ONCE, MAX_RSA_SHARE, MAX_UNPROVEN_CERTIFICATES_AT_ONCE};
use torrens_core::committee::{ReplicaId, ReplicaSet};
use torrens_core::label::Label;

impl<L: Label> Scheduler<L> {
    /// Opens an RSA task whose shares need no proof at first.
    pub fn open_unproven(&mut self, message: Vec<u8>) -> Result<TaskId, UnknownKey<L::Id>> {
        let id = self.insert(L::RSA, Message::Known(message.into()))?;
        self.rsa(id).proofs = Proofs::NotRequired;
        Ok(id)
    }

    /// The number of replicas that are asked for a share in the first attempt.
    pub(crate) fn rsa_signer_count(&self, id: TaskId) -> usize {
        let enough = self.rsa_key().threshold();
        match &self.state.tasks[&id].state {
            State::Rsa(RsaState { proofs: Proofs::NotRequired, .. }) => enough + self.committee.faults(),
            _ => enough,
        }
    }

    /// The limit on RSA tasks in progress that applies to assigning this task.
    pub(crate) fn max_rsa_tasks_with(&self, id: TaskId) -> usize {
        match &self.state.tasks[&id].state {
            State::Rsa(RsaState { proofs: Proofs::NotRequired, .. }) => MAX_UNPROVEN_CERTIFICATES_AT_ONCE,
            _ => MAX_CERTIFICATES_AT_ONCE,
        }
    }

    fn rsa(&mut self, id: TaskId) -> &mut RsaState {
        match self.state.tasks.get_mut(&id).map(|task| &mut task.state) {
            Some(State::Rsa(state)) => state,
            _ => unreachable!("the caller saw an RSA task"),
        }
    }

    pub(crate) fn rsa_key(&self) -> &RsaKey {
        self.authority.as_ref().expect("RSA tasks open only if there is one")
    }

    /// Handles an outstanding share from `author`.
    pub(crate) fn on_rsa_share(
        &mut self,
        author: ReplicaId,
        id: TaskId,
        number: u32,
        mut ordered: OrderedShare<Vec<u8>>,
        events: &mut Vec<Event>,
    ) {
        self.dirty.tasks.insert(id);
        self.state.settle(author, id, number);
        let message = self.state.tasks[&id].message.known().expect("RSA tasks have their message");
        let (message, combiner) = (Arc::clone(message), self.rsa_key().clone());
        let state = self.rsa(id);
        let is_too_long = ordered.share.len() > MAX_RSA_SHARE;
        if is_too_long {
            ordered.share = Vec::new();
        }
        state.shares.insert(author, ordered);
        let present: ReplicaSet = state.shares.keys().copied().collect();
        if state.proofs == Proofs::NotRequired {
            if combiner.can_sign(present) {
                match combiner.combine_unproven(&message, &plain(&state.shares)) {
                    Some(signature) => self.finish(id, signature, events),
                    None => self.ask_for_proofs(id),
                }
            }
            return;
        }
        let culprits = if is_too_long {
            vec![author]
        } else if !combiner.can_sign(present) {
            return;
        } else {
            match combiner.combine(&message, &plain(&state.shares)) {
                Ok(signature) => {
                    // Identifying an earlier invalid share needs a kernel of valid proofs, so shares with invalid
                    // proofs are rejected even if they yielded the signature.
                    let invalid_proofs = self.identify_invalid_shares(id, &message, events);
                    if invalid_proofs.is_empty() {
                        self.finish(id, signature, events);
                        return;
                    }
                    invalid_proofs
                }
                Err(culprits) => culprits,
            }
        };
        self.refute(id, culprits, events);
    }

    fn finish(&mut self, id: TaskId, signature: Vec<u8>, events: &mut Vec<Event>) {
        self.state.finish_rsa(id);
        events.push(Event::Signed { task: id, signature });
    }

    /// Reports the authors of invalid proofs. All remaining holders are asked at the end of this commit.
    fn refute(&mut self, id: TaskId, culprits: Vec<ReplicaId>, events: &mut Vec<Event>) {
        for culprit in culprits {
            let state = self.rsa(id);
            let Some(OrderedShare { round, share }) = state.shares.remove(&culprit) else { continue };
            state.refuted.insert(culprit);
            let answer_to = (id, state.asked[&culprit]);
            self.mark_byzantine(culprit);
            events.push(bad_share(culprit, round, answer_to, share));
        }
        let state = self.rsa(id);
        // A task without a deadline has already asked every holder.
        if let Some(deadline) = state.deadline.replace(AT_ONCE) {
            self.state.deadlines.remove(&(deadline, id));
            self.state.deadlines.insert((AT_ONCE, id));
        } else {
            state.deadline = None;
        }
    }

    /// Handles unproven shares that yield no signature. All holders are asked for proven shares at the end of this
    /// commit.
    fn ask_for_proofs(&mut self, id: TaskId) {
        let state = self.rsa(id);
        let asked = std::mem::take(&mut state.asked);
        let shares = std::mem::take(&mut state.shares).into_iter();
        let failed = shares.map(|(author, ordered)| (author, FailedShare { attempt: asked[&author], ordered }));
        state.proofs = Proofs::Asked { failed: failed.collect() };
        if let Some(deadline) = state.deadline.replace(AT_ONCE) {
            self.state.deadlines.remove(&(deadline, id));
        }
        self.state.deadlines.insert((AT_ONCE, id));
        for (signer, attempt) in asked {
            self.state.settle(signer, id, attempt);
        }
    }

    /// Once a task can be signed, reports the authors of the invalid unproven shares that made it need proofs, unless a
    /// culprit is already known. Returns the authors of invalid proofs.
    fn identify_invalid_shares(&mut self, id: TaskId, message: &[u8], events: &mut Vec<Event>) -> Vec<ReplicaId> {
        let combiner = self.rsa_key().clone();
        let RsaState { shares, proofs: Proofs::Asked { failed }, .. } = self.rsa(id).clone() else { return Vec::new() };
        if failed.is_empty() {
            return Vec::new();
        }
        let unproven = failed.iter().map(|(&author, share)| (author, share.ordered.share.clone())).collect();
        let Liars { proven, unproven } = combiner.liars(message, &plain(&shares), &unproven);
        let without =
            unproven.into_iter().map(|culprit| (culprit, failed[&culprit].attempt, &failed[&culprit].ordered));
        for (culprit, attempt, OrderedShare { round, share }) in without {
            self.mark_byzantine(culprit);
            events.push(bad_share(culprit, *round, (id, attempt), share.clone()));
        }
        proven
    }

    /// Marks a Byzantine signer for demotion. Other tasks that failed with one of its shares need no further search.
    fn mark_byzantine(&mut self, culprit: ReplicaId) {
        self.to_demote.insert(culprit);
        for id in self.state.asked_rsa.clone() {
            if let Proofs::Asked { failed } = &mut self.rsa(id).proofs
                && failed.contains_key(&culprit)
            {
                failed.clear();
                self.dirty.tasks.insert(id);
            }
        }
    }
}

fn plain(shares: &BTreeMap<ReplicaId, OrderedShare<Vec<u8>>>) -> BTreeMap<ReplicaId, Vec<u8>> {
    shares.iter().map(|(&id, ordered)| (id, ordered.share.clone())).collect()
}
