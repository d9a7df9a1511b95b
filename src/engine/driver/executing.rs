//! Turns the effects of consensus into those of the replica, and executes commits.

use crate::host::{LabelOf, PayloadOf};
use crate::limits::{COST_OF_VAIN_ENVELOPE, MAX_UNUSED_NONCES, PROPOSER_ABSENT_ROUNDS, REPROPOSE_ROUNDS};
use crate::pacing::Urgency;
use crate::pool::Placement;
use crate::{Effect, Effects, Host, Replica};
use torrens_core::committee::ReplicaId;
use torrens_core::crypto::digest::Digest;
use torrens_core::mutants::{Mutant, planted};
use torrens_order::{self as order, Commit, Recovered, VerifiedBlock};
use torrens_state::message::PeerMessage;
use torrens_state::{Machine, envelope};
use torrens_store::{Batch, OwnRecord};
use torrens_threshold::Assignment;

impl<H: Host> Replica<H> {
    pub(crate) fn perform(&mut self, effects: Vec<order::Effect>) -> Effects<H> {
        let mut performed = Vec::new();
        let mut effects = effects.into_iter();
        while let Some(effect) = effects.next() {
            match effect {
                order::Effect::Store(block) => {
                    self.peer_budgets.charge_payload(self.members[block.author().index()], block.payload().len());
                    self.backpressure.charge(block.bytes().len());
                    self.note_operations(&block);
                    performed.push(Effect::Write(Batch { blocks: vec![stored(&block)], ..Batch::default() }));
                }
                order::Effect::Persist(block) => {
                    let round = block.round();
                    self.own_last = Some(round);
                    let own = Some(OwnRecord { round });
                    let batch = Batch { blocks: vec![stored(&block)], own, ..Batch::default() };
                    self.covers = Some((round, self.machine.core().progress.height));
                    if planted(Mutant::SentBeforeDurable) {
                        performed.push(Effect::Broadcast(PeerMessage::Block(block.bytes().to_vec())));
                    }
                    performed.push(Effect::Persist { batch, round });
                }
                order::Effect::Broadcast(block) => {
                    self.backpressure.charge(block.bytes().len());
                    self.note_operations(&block);
                    performed.extend(self.send_new_block(&block));
                }
                order::Effect::Send { to, block } => {
                    let message = PeerMessage::Block(block.bytes().to_vec());
                    performed.extend(self.peer_at(to).map(|to| Effect::Send { to, message }));
                }
                order::Effect::Fetch { .. } => performed.extend(self.request_blocks([effect], Urgency::First)),
                order::Effect::Commit(commit) => {
                    let (executed, next_graph) = self.execute(commit);
                    if let Some(start) = next_graph {
                        // The closing blocks must be stored before the row that references them.
                        performed.extend(effects.by_ref().filter_map(|effect| self.perform_after_close(effect)));
                        performed.extend(executed);
                        performed.extend(self.enter_next_graph(start));
                    } else {
                        performed.extend(executed);
                    }
                }
                order::Effect::Keep(rows) => performed.push(Effect::Write(Batch { rows, ..Batch::default() })),
                order::Effect::Fault(fault) => performed.extend(self.blame(fault.culprit(), fault.to_string())),
            }
        }
        performed
    }

    /// Reports a fault of the member or newcomer with this speaker id.
    pub(crate) fn blame(&self, speaker: ReplicaId, what: String) -> Option<Effect<H::Notice>> {
        let newcomer = || self.machine.membership().joining.get(speaker.index() - self.members.len());
        let culprit = self.peer_at(speaker).or_else(|| Some(newcomer()?.peer_id))?;
        Some(Effect::Fault { culprit, what })
    }

    pub(crate) fn note_operations(&mut self, block: &VerifiedBlock) {
        let Ok(payload) = PayloadOf::<H>::from_bytes(block.payload()) else { return };
        // The pool must not rely on another replica's block whose operations will probably be deferred.
        let author = block.author();
        if Some(author) == self.seat || !H::is_deferring(&self.machine, author) {
            for operation in &payload.operations {
                self.pool.seen(H::digest(operation), block.round());
                self.pool.note_size(H::Place::size_for_pacing(operation));
            }
            for envelope in &payload.sealed {
                self.pool.seen(envelope::digest_of_bytes(envelope), block.round());
            }
        }
        if !payload.shares.is_empty() {
            self.heard.push((author, payload.shares));
        }
    }

    /// Executes a commit. Also returns the start of the next graph, if the commit closed the epoch.
    fn execute(&mut self, mut commit: Commit) -> (Effects<H>, Option<Recovered>) {
        if self.is_outdated || self.is_retired {
            return (Vec::new(), None);
        }
        let reading = self.order.prepare(&mut commit);
        let executed = torrens_state::execute(&mut self.machine, &commit, reading);
        if let Some(rules) = executed.unknown_rules {
            self.is_outdated = true;
            return (vec![Effect::Outdated { version: rules }], None);
        }
        self.host.ordered(&commit);
        if let Some(recorded) = &mut self.recorded {
            recorded.push((commit.clone(), executed.rows.clone()));
        }
        if let Some(now) = executed.time_set_back {
            self.order.set_time_back(&mut commit, now);
            self.pool.rewind(now);
        }
        for digest in &executed.operations {
            let is_accepted = self.machine.accepted(digest);
            if let Some((peer, was_sealed)) = self.pool.executed(digest, is_accepted)
                && !is_accepted
            {
                // The peer pays as much as the proposer did.
                self.peer_budgets.charge_refusal(peer, if was_sealed { COST_OF_VAIN_ENVELOPE as u32 } else { 1 });
            }
        }
        for (author, carried) in &executed.carried {
            self.peer_budgets.credit_executed(self.members[author.index()], carried);
        }
        for digest in &executed.passed_over {
            self.pool.passed_over(digest);
        }
        for (author, digest) in &executed.without_room {
            self.pool.without_room(*author, digest);
        }
        self.pool.expire(commit.agreed_time, commit.round.saturating_sub(REPROPOSE_ROUNDS * 4));
        let next_graph = executed.closed.then(|| self.order.close(&mut commit));
        if executed.closed {
            self.heads.follow_rosters(&self.machine.membership().rosters);
            self.learn_head_keys(&self.machine.membership().head_keys.clone());
        } else {
            // This is skipped after a close, because the machine then has the next epoch's seats and this replica does
            // not yet.
            self.update_pool_budgets();
            self.ask(executed.assignments);
            if self.asked.len() > MAX_UNUSED_NONCES {
                self.drop_settled_assignments();
            }
        }
        let (with, apart) = if planted(Mutant::CursorApart) { (vec![], commit.rows) } else { (commit.rows, vec![]) };
        let rows = with.into_iter().chain(executed.rows).collect();
        let mut batch = Batch { rows, ..Batch::default() };
        let due = match executed.checkpoint || executed.closed {
            true => self.heads.executed_checkpoint(&self.machine.core().progress, executed.closed, &mut batch),
            false => self.heads.executed(&self.machine.core().progress, executed.changed, &mut batch),
        };
        let mut effects = vec![Effect::Write(batch)];
        effects.extend((!apart.is_empty()).then(|| Effect::Write(Batch { rows: apart, ..Batch::default() })));
        effects.extend(due);
        if executed.changed || executed.closed {
            effects.push(Effect::Publish { signatures: executed.published });
        }
        effects.extend(executed.faults.into_iter().filter_map(|(speaker, what)| self.blame(speaker, what)));
        effects.extend(self.host.executed(&self.machine, &executed.taken).into_iter().map(Effect::Notice));
        if !executed.closed {
            effects.extend(self.next_rsa_job());
        }
        (effects, next_graph)
    }

    /// A backup proposer waits neither for members without a budget, nor for absent or throttled ones.
    fn update_pool_budgets(&mut self) {
        let mut budgets = H::budgets(&self.machine, self.seat);
        let present = self.order.recent_authors(PROPOSER_ABSENT_ROUNDS);
        for seat in self.public.committee.ids().filter(|seat| Some(*seat) != self.seat) {
            if !present.contains(seat) || !self.peer_budgets.accepts_payload_of(self.members[seat.index()]) {
                budgets.exhausted.insert(seat);
            }
        }
        self.pool.set_budget(budgets);
    }

    /// Queues all open assignments of this replica.
    pub(crate) fn ask_open_assignments(&mut self) {
        self.asked.clear();
        self.asked_rsa.clear();
        if let Some(me) = self.voter() {
            self.ask(self.machine.core().scheduler.open_assignments_of(me));
        }
    }

    /// Queues those of the assignments that name this replica as a signer.
    pub(crate) fn ask(&mut self, mut assignments: Vec<Assignment<LabelOf<H>>>) {
        let Some(me) = self.voter() else { return };
        assignments.retain(|assignment| assignment.signers().contains(me));
        for assignment in assignments {
            let is_rsa = assignment.is_rsa();
            let queue = if is_rsa { &mut self.asked_rsa } else { &mut self.asked };
            let at = if H::has_priority(&assignment) { queue.partition_point(H::has_priority) } else { queue.len() };
            queue.insert(at, assignment);
        }
    }
}

pub(crate) fn stored(block: &VerifiedBlock) -> (u64, ReplicaId, Digest, Vec<u8>) {
    (block.round(), block.author(), block.reference().digest, block.bytes().to_vec())
}
