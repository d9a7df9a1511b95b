//! Faults that are drawn at each tick, for as long as epochs change.

use crate::cluster::Cluster;
use crate::delays::{MS, Micros};
use crate::plan::{DiskFault, Incident};
use crate::stream::Stream;
use torrens_core::committee::ReplicaId;
use torrens_harness::faults::{INCIDENT_KINDS, draw_incident};
use torrens_harness::world::{Faults, Fuse, Lifecycle, TICK};

/// The time that a fault of links or of all processes has to itself. None lasts longer than two thirds of it.
const SPACING: Micros = 3600 * MS;
/// How long faults continue while ECDSA signatures are pending. A restart erases presignatures, so signing needs a quorum
/// of processes that stay up for several commits, which constant crashes can prevent indefinitely.
const ECDSA_FAULT_TIME: Micros = 20_000 * MS;
/// How long faults continue while a link of the minimum bandwidth has over 3 s of data queued. A full block needs 4 s on such a link, so
/// it never arrives if the link keeps breaking. The load and the limit remain.
const SATURATED_FAULT_TIME: Micros = 20_000 * MS;

#[derive(Clone, Copy)]
enum Fault {
    /// One of the kinds that every run can have.
    Incident(u64),
    CrashAtWrite,
    CrashAtShareWrite,
    SlowMember,
}

pub struct Chaos {
    faults: Vec<Fault>,
    /// One tick in so many has a fault.
    every: u64,
    /// How often the forgetful member's disk is still to fail.
    disk_faults: u64,
    /// When the next incident may occur.
    next_at: Micros,
    /// When slow members become fast again.
    slow_until: Micros,
    /// When a replica last had no pending ECDSA signature.
    signed_at: Micros,
    /// For how long a link of the minimum bandwidth has been saturated.
    saturated: Micros,
    rng: Stream,
}

impl Chaos {
    /// Enables each fault in half of the runs.
    pub fn draw(seed: u64) -> Self {
        use Fault::*;
        let mut rng = Stream::new(seed, "chaos", 0);
        let crashes = [CrashAtWrite, CrashAtShareWrite].repeat(3);
        let all = (0..INCIDENT_KINDS).map(Incident).chain([SlowMember]).chain(crashes);
        let faults = all.filter(|_| rng.chance(1, 2)).collect();
        let (every, disk_faults) = (rng.between(2, 10), rng.between(1, 3));
        Self { faults, every, disk_faults, next_at: 0, slow_until: 0, signed_at: 0, saturated: 0, rng }
    }
}

/// Limits a jump to seconds. Consensus time may follow it, and an epoch change then waits until the true time catches up.
pub fn limit_clock_jump(incident: &mut Incident) {
    if let Incident::ClockJump { by, .. } = incident {
        *by /= 24;
    }
}

impl Cluster {
    pub fn draw_fault(&mut self) {
        let Some(mut chaos) = self.chaos.take() else { return };
        if self.now >= chaos.slow_until {
            self.nodes.values_mut().for_each(|node| node.lag = 0);
        }
        if self.newest().is_some_and(|machine| machine.scheduler().ecdsa_status().waiting == 0) {
            chaos.signed_at = self.now;
        }
        if self.net.bandwidth.keeps_limits() && !self.net.bandwidth.backlogged(self.now + 2000 * MS).is_empty() {
            chaos.saturated += TICK;
        }
        if chaos.saturated > SATURATED_FAULT_TIME {
            self.count("faults ended for a saturated link");
        } else if self.now < chaos.signed_at + ECDSA_FAULT_TIME {
            self.inject_from(&mut chaos);
        } else {
            self.count("faults paused for ECDSA");
        }
        self.chaos = Some(chaos);
    }

    fn inject_from(&mut self, chaos: &mut Chaos) {
        if let Some(id) = self.plan.forgetful.filter(|_| chaos.disk_faults > 0 && chaos.rng.chance(1, 20)) {
            chaos.disk_faults -= 1;
            self.fail_disk(id, &mut chaos.rng);
        }
        let rng = &mut chaos.rng;
        let (ids, is_due) = (self.node_ids(), self.now >= chaos.next_at);
        let id = *rng.pick(&ids).expect("there are nodes");
        match rng.pick(&chaos.faults).filter(|_| rng.chance(1, chaos.every)) {
            Some(fault @ (Fault::CrashAtWrite | Fault::CrashAtShareWrite)) => {
                let node = self.node_mut(id);
                node.downtime = rng.between(10, 1500) * MS;
                node.fuse = match fault {
                    Fault::CrashAtWrite => Fuse::AfterWrites(rng.below(16)),
                    _ => Fuse::AfterShareWrites(rng.below(8)),
                };
            }
            Some(Fault::SlowMember) if is_due => {
                self.count("slow member");
                self.node_mut(id).lag = rng.between(100, 1000) * MS;
                (chaos.slow_until, chaos.next_at) = (self.now + rng.between(TICK, 2400 * MS), self.now + SPACING);
            }
            Some(&Fault::Incident(kind)) if is_due => {
                let all: Vec<usize> = ids.iter().map(|id| id.index()).collect();
                let correct: Vec<usize> = self.correct().map(|(id, _)| id.index()).collect();
                if let Some(mut incident) = draw_incident(rng, kind, &all, &correct, None) {
                    limit_clock_jump(&mut incident);
                    self.inject(incident);
                    chaos.next_at = self.now + SPACING;
                }
            }
            _ => {}
        }
    }

    fn fail_disk(&mut self, id: ReplicaId, rng: &mut Stream) {
        let fault = match rng.below(7) {
            0 | 1 => return self.lose_disk(id, rng.chance(1, 2)),
            2 => DiskFault::Lost,
            3 => DiskFault::Damaged,
            _ => DiskFault::SetBack(rng.below(self.now)),
        };
        self.inject(Incident::Disk { process: id.index(), fault, back_after: rng.between(10, 1500) * MS });
    }

    /// Replaces the database with an empty one. With `shares`, the share store keeps only the member's own keys, as if
    /// they had been restored from a backup.
    pub fn lose_disk(&mut self, id: ReplicaId, shares: bool) {
        self.crash(id, TICK);
        self.lose_database(id);
        let is_own_key = |number| self.observed.first_keys.values().any(|&first| first == number);
        self.world.node_mut(id).shares.entries.retain(|&number, _| !shares || is_own_key(number));
        self.count(if shares { "lost database and shares" } else { "lost database" });
    }
}
