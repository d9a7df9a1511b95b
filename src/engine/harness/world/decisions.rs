//! What operators do in a [forced recovery](torrens_state::decision).

use std::collections::BTreeMap;

use super::{EventLoop, Simulator};
use torrens_core::committee::ReplicaId;
use torrens_core::crypto::ed25519::SecretKey;
use torrens_state::decision::{Report, Step, Submission};

/// Plays the operators of a simulator's nodes. All ids are peer ids.
pub trait Decisions: Simulator {
    /// The reports of those peers that are running members, by seat.
    fn recovery_reports(&mut self, peers: &[ReplicaId]) -> BTreeMap<ReplicaId, Report> {
        let report = |peer: &ReplicaId| {
            let replica = self.node_mut(*peer).replica.as_mut()?;
            Some((replica.seat()?, replica.recovery_report()))
        };
        peers.iter().filter_map(report).collect()
    }

    /// Whether all these peers offer the same state.
    fn have_converged(&mut self, peers: &[ReplicaId]) -> bool {
        let offers: Vec<_> = self.recovery_reports(peers).into_values().flat_map(|report| report.offer).collect();
        offers.len() == peers.len() && offers.iter().all(|offer| offer.has_state_of(&offers[0]))
    }

    /// Signs the next step for `operator`, who reaches `peers` and has this approval key.
    fn approve_recovery(&mut self, operator: ReplicaId, key: &SecretKey, peers: &[ReplicaId]) -> Option<Submission> {
        let (reports, replica) = (self.recovery_reports(peers), self.replica(operator)?);
        let seat = replica.seat()?;
        let step = Step::next(&replica.order_public().committee, seat, &reports)?;
        Some(step.sign(seat, reports[&seat].offer.as_ref().ok()?, key))
    }

    /// Sends a submission to these peers, which may refuse it.
    fn submit_decision(&mut self, submission: &Submission, peers: &[ReplicaId]) {
        for &peer in peers {
            self.act(peer, |replica| replica.submit_decision(submission).unwrap_or_default());
        }
    }
}

impl<S: Simulator> Decisions for S {}
