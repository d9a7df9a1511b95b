//! The operators' part in a forced recovery. They use only the manual's remedies.

use crate::cluster::Cluster;
use crate::delays::{MS, Micros};
use crate::stream::Stream;
use torrens_core::committee::{ReplicaId, ReplicaSet};
use torrens_harness::world::{Decisions, EventLoop, Lifecycle, NodeId, Role, Stop};
use torrens_state::decision::Submission;

/// How long the operators let faulty members hold them up, before they block those members' ports.
const TOLERANCE: Micros = 5000 * MS;
/// The interval at which they look at their replicas.
const POLL: Micros = 50 * MS;

impl Cluster {
    /// The operators run the procedure in any order and repeatedly, and restarts void some of their attempts. Faulty
    /// members report and apply the decision, but never sign.
    pub(super) fn decide(&mut self, operators: &[ReplicaId], rng: &mut Stream) -> Result<(), Stop> {
        let (mut faulty, mut restarts) = (self.faulty_members(), rng.below(3));
        if !faulty.is_empty() {
            self.count("recovery with a faulty member");
        }
        for _ in 0..20 * operators.len() {
            let has_converged = |it: &mut Self| it.have_converged(operators);
            while !self.wait_or_block("the replicas have one state", operators, &mut faulty, has_converged)? {}
            let (known, reached) = (self.decisions.len(), [operators, &faulty].concat());
            self.run_procedure(*rng.pick(operators).expect("there are operators"), &reached);
            if self.decisions.len() > known {
                if faulty.is_empty() {
                    self.authorize_until_quorum(operators);
                }
                let has_resumed = |it: &mut Self| operators.iter().all(|&id| it.has_rejoined(id));
                if self.wait_or_block("the new epoch has started", operators, &mut faulty, has_resumed)? {
                    self.count("recovery decision");
                    self.isolate(ReplicaSet::EMPTY);
                    return Ok(());
                }
                // A faulty member has taken the place of one that restarted. That one follows, and all sign again.
                self.count("decision repeated");
                let behind: Vec<_> = operators.iter().filter(|&&id| self.node(id).lacks_decision).collect();
                behind.into_iter().for_each(|&id| self.run_procedure(id, operators));
            } else if restarts > 0 && rng.chance(1, 2) {
                restarts -= 1;
                self.crash(*rng.pick(operators).expect("there are operators"), rng.between(10, 500) * MS);
            }
        }
        self.violate("recovery", "the operators reach no decision".into());
        self.verdict()
    }

    /// A post-quantum replica applies a decision only on its own operator's authorization, which a restart voids. So the
    /// remaining operators run the procedure too, but only as many as the new epoch needs.
    fn authorize_until_quorum(&mut self, operators: &[ReplicaId]) {
        if self.configuration().rosters.is_empty() {
            return;
        }
        for &id in operators {
            let applied = operators.iter().filter(|&&it| !self.node(it).lacks_decision);
            let seats = applied.filter_map(|&it| self.replica(it)?.seat()).collect();
            if self.node(id).lacks_decision && !self.epoch().public.committee.is_quorum(seats) {
                self.count("decision authorized late");
                self.run_procedure(id, operators);
            }
        }
    }

    fn run_procedure(&mut self, operator: ReplicaId, reached: &[ReplicaId]) {
        let submission = match self.configuration().rosters.is_empty() {
            true => self.approve_recovery(operator, &self.first_key(operator), reached),
            false => self.authorize_recovery(operator, reached),
        };
        submission.iter().for_each(|submission| self.submit_decision(submission, reached));
    }

    fn authorize_recovery(&mut self, operator: ReplicaId, reached: &[ReplicaId]) -> Option<Submission> {
        let submission = self.approve_recovery(operator, &self.block_key(operator)?, reached)?;
        let (seat, report) = self.recovery_reports(&[operator]).pop_first()?;
        Some(submission.authorize(seat, &report.offer.ok()?, &self.approval_key(operator)))
    }

    /// Returns whether `what` has happened. Otherwise the `faulty` members are now cut off, and the list is empty.
    fn wait_or_block(
        &mut self,
        what: &str,
        operators: &[ReplicaId],
        faulty: &mut Vec<ReplicaId>,
        has_happened: impl Fn(&mut Self) -> bool,
    ) -> Result<bool, Stop> {
        let until = if faulty.is_empty() { Micros::MAX } else { self.now + TOLERANCE };
        self.watch(what, |cluster| {
            operators.iter().for_each(|&id| cluster.discard_lost_history(id.into()));
            has_happened(cluster) || cluster.now > until
        })?;
        let is_done = has_happened(self);
        if !is_done {
            self.count("faulty members blocked");
            self.isolate(faulty.drain(..).collect());
        }
        Ok(is_done)
    }

    /// Runs until every correct member has the latest decision. Faulty ones keep a lost history in half of the runs.
    pub(crate) fn readmit_members(&mut self) -> Result<(), Stop> {
        let keeps_history = Stream::new(self.seed, "lost history", 0).chance(1, 2);
        let mut ids = self.node_ids();
        ids.retain(|&id| !self.node(id).is_stopped && (self.node(id).role != Role::Byzantine || !keeps_history));
        for &id in &ids {
            if self.node(id).role != Role::Correct && self.node(id).lacks_decision {
                self.start_with_lost_disk(id);
            }
        }
        ids.retain(|&id| self.node(id).role == Role::Correct);
        self.watch("every member has rejoined", |cluster| {
            ids.iter().for_each(|&id| cluster.discard_lost_history(id));
            ids.iter().all(|id| cluster.has_rejoined(id.peer))
        })
    }

    fn has_rejoined(&self, id: ReplicaId) -> bool {
        !self.node(id).lacks_decision && self.replica(id).is_some_and(|replica| replica.absence().is_none())
    }

    fn discard_lost_history(&mut self, id: NodeId) {
        if self.node(id).lacks_decision && self.reports_conflict(id) {
            self.count("lost history discarded");
            self.start_with_lost_disk(id);
        }
    }

    fn start_with_lost_disk(&mut self, id: NodeId) {
        self.crash(id, POLL);
        self.lose_database(id);
    }

    fn watch(&mut self, what: &str, mut has_happened: impl FnMut(&mut Self) -> bool) -> Result<(), Stop> {
        let mut next = 0;
        self.run_until(what, |cluster| {
            let is_due = cluster.now >= next;
            next = if is_due { cluster.now + POLL } else { next };
            is_due && has_happened(cluster)
        })
    }
}
