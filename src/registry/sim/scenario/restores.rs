//! Several members restore their backups at once, while those with the latest changes are off.

use crate::cluster::Cluster;
use crate::delays::MS;
use crate::operation::Act;
use crate::plan::LARGE;
use crate::stream::Stream;
use torrens_core::committee::{ReplicaId, ReplicaSet};
use torrens_harness::world::{EventLoop, Lifecycle, Stop};

impl Cluster {
    /// Sometimes restores between two and all members of a cluster without faulty ones.
    pub(super) fn restore_several(&mut self) -> Result<(), Stop> {
        let rng = &mut Stream::new(self.seed, "several restores", 0);
        let (mut members, committee) = (self.members(), &self.epoch().public.committee);
        let is_intact = self.adversaries.is_empty() && self.times("damaged-disk") == 0;
        let is_suited = committee.is_threshold() && (4..=LARGE).contains(&members.len());
        if !is_intact || !is_suited || !members.iter().all(|id| self.is_working(*id)) || !rng.chance(1, 2) {
            return Ok(());
        }
        rng.shuffle(&mut members);
        let (restored, rest) = members.split_at(rng.between(2, members.len() as u64) as usize);
        let lagging = rest.len().min(rng.below(committee.kernel_threshold() as u64) as usize);
        self.restore_at_once(restored, &rest[..lagging])
    }

    /// The `lagging` members are off while a registration is confirmed, and the `restored` ones lose it. Both start without
    /// the others, which follow later. In the end, all but f of the restored members get their original disks back.
    pub(crate) fn restore_at_once(&mut self, restored: &[ReplicaId], lagging: &[ReplicaId]) -> Result<(), Stop> {
        self.settle()?;
        self.count("several restores at once");
        let (members, tolerated) = (self.members(), self.epoch().public.committee.kernel_threshold() - 1);
        let backups: Vec<_> = restored.iter().map(|&id| (id, self.node(id).backup())).collect();
        lagging.iter().for_each(|&id| self.stop(id));
        self.add_owner(vec![Act::Register]);
        self.run_until("the registration is confirmed", |cluster| cluster.owners.is_idle())?;

        members.iter().for_each(|&id| self.stop(id));
        let originals: Vec<_> = restored.iter().map(|&id| (id, self.node(id).backup())).collect();
        backups.into_iter().for_each(|(id, backup)| self.restore_backup(id, backup));
        restored.iter().chain(lagging).for_each(|&id| self.resume(id));
        self.add_owner(vec![Act::Register]);
        self.check_waiting(restored)?;
        members.iter().for_each(|&id| self.resume(id));
        if restored.len() > tolerated {
            self.check_waiting(restored)?;
        }

        for (id, original) in originals.into_iter().skip(tolerated) {
            self.stop(id);
            let node = self.node_mut(id);
            (node.store, node.shares) = (original.store, original.shares);
            self.resume(id);
        }
        self.set_deadline();
        Ok(())
    }

    /// Requires that each restored member keeps waiting for the other restored ones, and for those that are off.
    fn check_waiting(&mut self, restored: &[ReplicaId]) -> Result<(), Stop> {
        self.run_for(2000 * MS)?;
        for &id in restored {
            let is_needed = |peer: &ReplicaId| *peer != id && (restored.contains(peer) || !self.is_working(*peer));
            let needed: ReplicaSet = self.members().into_iter().filter(is_needed).collect();
            let Some(replica) = self.replica(id).filter(|replica| replica.sync_progress().is_none()) else { continue };
            let wait = replica.startup_wait();
            if !wait.is_some_and(|wait| wait.has_lost_blocks && needed.difference(wait.peers).is_empty()) {
                self.violate("restores", format!("{id} must wait for {needed:?}, but reports {wait:?}"));
            }
        }
        self.verdict()
    }
}
