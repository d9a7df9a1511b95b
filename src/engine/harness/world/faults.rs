//! Injects [`Incident`]s, and ends them.

use super::events::Timer;
use super::{Backup, Fuse, Lifecycle, NodeId, Simulator};
use crate::delays::{MS, Micros};
use crate::faults::{DiskFault, Incident};
use torrens_core::committee::ReplicaSet;

/// Injects faults into a simulator.
pub trait Faults: Simulator {
    fn inject(&mut self, incident: Incident) {
        self.count(incident.kind());
        let (now, id) = (self.now, NodeId::from_index);
        match incident {
            Incident::Crash { process, effects, back_after } => {
                let node = self.node_mut(id(process));
                (node.fuse, node.downtime) = (Fuse::AfterEffects(effects.into()), back_after);
            }
            Incident::PowerCut { back_after } => {
                for id in self.node_ids() {
                    let downtime = back_after + self.rng.below(100 * MS);
                    self.crash(id, downtime);
                }
            }
            Incident::Disk { process, fault, back_after } => fail_disk(self, id(process), fault, back_after),
            Incident::SlowDisk { process, sync, lasts } => self.node_mut(id(process)).slow_disk = (sync, now + lasts),
            Incident::Pause { process, lasts } => {
                let node = self.node_mut(id(process));
                if node.replica.is_some() {
                    node.paused_until = node.paused_until.max(now + lasts);
                    self.set_timer(id(process), lasts, Timer::Resume);
                }
            }
            Incident::ClockJump { process, by } => self.node_mut(id(process)).clock_error = by,
            Incident::Reset { between: (a, b), back_after } => self.cut(&[id(a)], &[id(b)], back_after),
            Incident::Partition { side, lasts } => {
                let (side, rest): (Vec<_>, Vec<_>) = self.nodes.keys().partition(|id| side.contains(&id.index()));
                self.cut(&side, &rest, lasts);
            }
            Incident::Hold { from, to, lasts } => self.net.links.hold_all(&from, &to, now + lasts),
        }
    }

    /// Ends the faults of links, clocks and processes, and makes the network fair. Adversaries continue.
    fn heal(&mut self) {
        let world = &mut **self;
        world.is_healed = true;
        world.net.heal();
        if !world.net.bandwidth.keeps_limits() {
            world.lift_rate_limits();
        }
        for node in world.nodes.values_mut() {
            (node.fuse, node.slow_disk, node.lag) = (Fuse::Never, (0, 0), 0);
            if node.adversary.is_none() {
                node.clock_error = 0;
            }
        }
        world.cuts.clear();
        world.isolate(ReplicaSet::EMPTY);
        self.on_heal();
    }
}

impl<S: Simulator> Faults for S {}

fn fail_disk<S: Simulator>(sim: &mut S, id: NodeId, fault: DiskFault, downtime: Micros) {
    sim.crash(id, downtime);
    match fault {
        DiskFault::Lost => {
            sim.lose_database(id);
            sim.node_mut(id).shares.entries.clear();
        }
        DiskFault::SetBack(age) => {
            let before = sim.now.saturating_sub(age);
            let node = sim.node_mut(id);
            node.backups.retain(|(at, _)| *at <= before);
            let Some((_, backup)) = node.backups.pop() else { return sim.count("no backup to restore") };
            if node.restores_directory {
                sim.count("restored from a backup");
                sim.restore_backup(id, backup);
            } else {
                let backup = Backup { store: backup.store, ..node.backup() };
                sim.restore(id, backup);
            }
        }
        DiskFault::Damaged => {
            let which = sim.rng.below(1 << 20) as usize;
            let node = sim.node_mut(id);
            node.may_be_damaged = true;
            node.store.damage(which);
        }
    }
    if sim.node(id).forces_recovery {
        sim.force_recovery(id);
    }
}
