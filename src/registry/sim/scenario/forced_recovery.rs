//! More than f members lose their databases, and the operators sign a recovery decision.
//!
//! One database survives, so every confirmed change must too. `scenarios::decisions` draws runs that lose history.

use crate::cluster::Cluster;
use crate::delays::MS;
use crate::operation::Act;
use crate::stream::Stream;
use torrens_core::committee::ReplicaId;
use torrens_harness::world::{Decisions, EventLoop, Lifecycle, Stop};

impl Cluster {
    /// Sometimes recovers an idle cluster without faulty members, once or twice.
    pub(super) fn recover_by_force(&mut self) -> Result<(), Stop> {
        let rng = &mut Stream::new(self.seed, "forced recovery", 0);
        let is_intact = self.adversaries.is_empty() && self.times("damaged-disk") == 0;
        if !is_intact || !self.epoch().public.committee.is_threshold() || self.plan.n < 4 || !rng.chance(1, 3) {
            return Ok(());
        }
        for _ in 0..1 + usize::from(rng.chance(1, 3)) {
            self.settle()?;
            let mut members = self.members();
            members.retain(|&id| self.is_working(id));
            rng.shuffle(&mut members);
            let count = rng.between(self.epoch().public.committee.kernel_threshold() as u64, members.len() as u64 - 1);
            self.lose_databases(&members[..count as usize], rng)?;
            self.add_owner(vec![Act::Register]);
            self.decide(&members, rng)?;
            self.set_deadline();
        }
        Ok(())
    }

    /// Each victim returns with an empty database or a backup.
    fn lose_databases(&mut self, victims: &[ReplicaId], rng: &mut Stream) -> Result<(), Stop> {
        self.count("more than f lost databases");
        let backups: Vec<_> = victims.iter().map(|&id| (id, self.node(id).backup())).collect();
        self.add_owner(vec![Act::Register]);
        self.settle()?;
        for (id, backup) in backups {
            self.crash(id, rng.between(10, 500) * MS);
            if rng.chance(1, 2) { self.lose_database(id) } else { self.restore_backup(id, backup) }
        }
        Ok(())
    }

    /// The operators run the procedure in any order and repeatedly, and restarts void some of their attempts.
    fn decide(&mut self, members: &[ReplicaId], rng: &mut Stream) -> Result<(), Stop> {
        let (epoch, mut restarts) = (self.configuration().epoch, rng.below(3));
        let has_resumed = |cluster: &mut Self| {
            let is_back = |id: &ReplicaId| cluster.replica(*id).is_some_and(|it| it.absence().is_none());
            cluster.configuration().epoch > epoch && members.iter().all(is_back)
        };
        for _ in 0..20 * members.len() {
            self.run_until("the replicas have one state", |it| has_resumed(it) || it.have_converged(members))?;
            if has_resumed(self) {
                self.count("recovery decision");
                return Ok(());
            }
            let operator = *rng.pick(members).expect("there are members");
            if let Some(submission) = self.approve_recovery(operator, &self.first_key(operator), members) {
                self.submit_decision(&submission, members);
            }
            if self.configuration().epoch > epoch {
                self.run_until("the new epoch has started", has_resumed)?;
            } else if restarts > 0 && rng.chance(1, 2) {
                restarts -= 1;
                self.crash(*rng.pick(members).expect("there are members"), rng.between(10, 500) * MS);
            }
        }
        self.violate("recovery", "the operators reach no decision".into());
        self.verdict()
    }
}
