//! Runs in which one replica has little bandwidth.
//!
//! With the documented minimum, epoch changes must complete and a change must be signed before the limit is lifted. With
//! less, the cluster must recover afterwards.

use crate::check::served::address;
use crate::cluster::Cluster;
use crate::cluster::hooks::Event;
use crate::delays::{MS, Micros};
use crate::operation::Act;
use crate::plan::Plan;
use crate::stream::Stream;
use torrens_core::committee::ReplicaId;
use torrens_harness::world::{EventLoop, NodeId, Stop};

/// One run in so many limits the bandwidth of a replica.
const SLOW_LINKS_EVERY: u64 = 4;
/// How long links stay below the minimum in a run with epoch changes, whose other faults last until those are complete.
const BELOW_MINIMUM: Micros = 20_000 * MS;

#[derive(Clone, Copy)]
pub struct SlowLinks {
    process: usize,
    /// The rate of each link, in kbit/s.
    rate: u64,
    pub has_minimum: bool,
}

/// The documented minimum, in kbit/s.
pub fn minimum_bandwidth(members: usize) -> u64 {
    125 * (members * members) as u64
}

impl SlowLinks {
    pub fn draw(plan: &Plan) -> Option<Self> {
        let rng = &mut Stream::new(plan.seed, "bandwidth", 0);
        let process = NodeId::from(ReplicaId(rng.below(plan.n as u64) as u8)).index();
        rng.chance(1, SLOW_LINKS_EVERY).then(|| {
            let has_minimum = rng.chance(1, 2);
            let rate = if has_minimum { minimum_bandwidth(plan.n) } else { 125 << rng.below(3) };
            Self { process, rate, has_minimum }
        })
    }
}

impl Cluster {
    pub(super) fn limit_bandwidth(&mut self) {
        let Some(links) = self.features.slow_links else { return };
        self.count(if links.has_minimum { "minimum bandwidth" } else { "slow links" });
        self.net.bandwidth.limit(links.process, links.rate);
        if links.has_minimum {
            self.net.bandwidth.keep_limits();
        } else if self.has_epochs {
            self.schedule(BELOW_MINIMUM, Event::FastLinks);
        }
    }

    /// Requires a signed change at the minimum bandwidth, once the other faults have ended. Then lifts the limit.
    pub(super) fn sign_over_slow_links(&mut self) -> Result<(), Stop> {
        if !self.net.bandwidth.keeps_limits() {
            return Ok(());
        }
        let title = self.add_owner_after(0, vec![Act::Register, Act::Set(1)], false);
        self.run_until("a change is signed at the minimum bandwidth", |cluster| {
            let change = cluster.owners.confirmed.iter().rfind(|(it, _)| it.title == title && it.sequence == 1);
            let Some(&(_, position)) = change else { return false };
            cluster.correct().any(|(_, replica)| {
                replica.head().is_some_and(|signed| signed.head.position >= position)
                    && replica.machine().scheduler().ecdsa_status().waiting == 0
                    && address(&replica.machine().view(), &title).is_some()
            })
        })?;
        self.lift_rate_limits();
        self.set_deadline();
        Ok(())
    }
}
