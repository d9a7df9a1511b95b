//! What a replica sends again on a new link and at each tick. [`crate::pacing`] withholds what is still in flight.

use crate::limits::KEPT_ROUNDS;
use crate::pacing::Urgency;
use crate::pacing::probe::Mark;
use crate::peer_budget::Activity;
use crate::{Effect, Effects, Host, Replica};
use torrens_core::committee::{ReplicaId, ReplicaSet};
use torrens_order::{self as order, VerifiedBlock};
use torrens_state::message::PeerMessage;

impl<H: Host> Replica<H> {
    /// Handles a new link to `peer`.
    pub fn connected(&mut self, peer: ReplicaId) -> Effects<H> {
        self.linked.insert(peer);
        self.pacer.connected(peer);
        self.backpressure.lag.connected(peer);
        self.peer_budgets.connected(peer);
        let mut effects = Vec::from_iter(self.ask_startup(peer));
        effects.extend(self.heads.offer_head(peer));
        // Consensus addresses by seat, but observers need the block too, so it is sent to the peer id.
        let resent = self.order.connected(peer).into_iter().filter_map(|effect| match effect {
            order::Effect::Send { block, .. } => Some(PeerMessage::Block(block.bytes().to_vec())),
            _ => None,
        });
        effects.extend(resent.map(|message| Effect::Send { to: peer, message }));
        effects.extend(self.drive_sync(|sync, _| sync.connected(peer)));
        effects
    }

    /// Asks again for what is missing. The shell calls this at every tick, because broken links lose messages.
    pub fn retry(&mut self) -> Effects<H> {
        if self.is_over() {
            return Vec::new();
        }
        self.watch_stalls();
        let round = self.order.quorum_round();
        let activity = Activity {
            round,
            // A round that this replica delays on purpose has lost no message.
            previous_round: self.round_at_tick.replace(round).filter(|_| !self.delays_block()),
            is_unfinished: self.order.unfinished(),
            is_due: self.is_due(self.clock),
        };
        self.peer_budgets.set_scarce(self.is_bandwidth_scarce(activity));
        let dropped = self.peer_budgets.tick(activity);
        // Any peer may have the missing blocks, and the answers of correct ones overlap.
        if activity.is_stalled() || self.order.is_behind() || self.sync.is_some() {
            self.peer_budgets.forgive_useless();
        }
        self.heads.tick();
        self.pacer.tick();
        if !self.is_voting() {
            self.drop_refused_statements();
        }
        let forwarded = self.forward_on_tick();
        let mut effects = std::mem::take(&mut self.queued);
        effects.extend(self.unless_in_flight(forwarded));
        effects.extend(self.exchange_lag());
        effects.extend(self.next_rsa_job());
        effects.extend(self.fence_on_tick());
        effects.extend(self.heads.answer_waiting());
        if self.sync.is_some() {
            effects.extend(self.sync_on_tick());
        } else {
            if activity.repeats_block() {
                effects.extend(self.repeat_block());
            }
            effects.extend(self.retry_fetches(dropped));
            effects.extend(self.fetch_from_those_ahead());
            effects.extend(self.retry_queries());
        }
        effects.extend(self.pacer.take_probes().map(|(to, message)| Effect::Send { to, message }));
        effects
    }

    fn repeat_block(&mut self) -> Effects<H> {
        let Some(block) = self.order.own_last_block() else { return Vec::new() };
        let peers = self.peers();
        let due =
            peers.iter().filter(|peer| self.pacer.repeats_block(*peer, block.round(), block.bytes().len())).collect();
        self.send_block(block, due)
    }

    /// The other members, and the observers that have had a link.
    pub(crate) fn peers(&self) -> ReplicaSet {
        self.linked.union(self.other_members().collect())
    }

    pub(crate) fn send_block(&self, block: &VerifiedBlock, recipients: ReplicaSet) -> Effects<H> {
        let message = || PeerMessage::Block(block.bytes().to_vec());
        if recipients == self.peers() {
            return vec![Effect::Broadcast(message())];
        }
        recipients.iter().map(|to| Effect::Send { to, message: message() }).collect()
    }

    fn retry_fetches(&mut self, dropped: ReplicaSet) -> Effects<H> {
        let again = self.order.retry();
        let mut effects = self.request_blocks(again, Urgency::Retry);
        for seat in dropped.iter().filter_map(|peer| self.seat_of(peer)).collect::<Vec<_>>() {
            let rest = self.order.ask_for_rest(seat);
            effects.extend(self.request_blocks(rest, Urgency::Dropped));
        }
        effects.extend(self.release_fetches());
        effects
    }

    pub(crate) fn release_fetches(&mut self) -> Effects<H> {
        let released =
            self.pacer.release(self.order.quorum_round(), |block, is_slow| self.order.missing_above(block, is_slow));
        released.into_iter().map(|(to, message)| Effect::Send { to, message }).collect()
    }

    /// Sends or defers the fetches among these effects, and ignores the others.
    pub(crate) fn request_blocks(
        &mut self,
        effects: impl IntoIterator<Item = order::Effect>,
        urgency: Urgency,
    ) -> Effects<H> {
        // A signed head or a dropped block can show that there is more to fetch than the peer's blocks have shown.
        let follows_blocks = urgency == Urgency::Retry || urgency == Urgency::First && self.order.is_behind();
        let urgency = if self.is_unproven() { Urgency::Speculative } else { urgency };
        // Peers add only recent ancestors to a named block, so a distant one would arrive long before it is of use.
        let horizon = if self.order.is_behind() { self.order.quorum_round() + KEPT_ROUNDS } else { u64::MAX };
        let request = |effect| {
            let order::Effect::Fetch { from, mut refs, above } = effect else { return None };
            let is_range = refs.is_empty();
            refs.retain(|block| block.round <= horizon);
            if refs.is_empty() && !is_range {
                return None;
            }
            let to = self.peer_at(from)?;
            let goal = Some(self.order.seen(from)).filter(|seen| follows_blocks && *seen > above);
            Some(Effect::Send { to, message: self.pacer.fetch(to, &refs, above, goal, urgency)? })
        };
        effects.into_iter().filter_map(request).collect()
    }

    fn retry_queries(&mut self) -> Effects<H> {
        let mut effects = Vec::from_iter(self.heads.undurable().map(|height| Effect::Sync { height }));
        effects.extend(self.heads.retry());
        // An observer without a signed state has no other way to learn of a checkpoint.
        if self.order.is_behind() || self.is_unproven() && !self.is_voting() {
            effects.extend(self.other_members().flat_map(|peer| self.heads.offer_head(peer)));
        }
        if !self.started {
            effects.extend(self.other_members().filter_map(|peer| self.ask_startup(peer)));
        }
        effects.extend(self.request_recovery());
        effects.extend(self.catch_up_on_tick());
        effects.extend(self.converge_on_tick());
        effects.extend(self.order.awaits().map(|round| Effect::Broadcast(PeerMessage::Awaits { round })));
        self.unless_in_flight(effects)
    }

    fn unless_in_flight(&mut self, mut effects: Effects<H>) -> Effects<H> {
        effects.retain(|effect| !matches!(effect, Effect::Send { to, message } if !self.pacer.admits(*to, message)));
        effects
    }

    /// Handles the echo of a probe.
    pub(crate) fn receive_echo(&mut self, from: ReplicaId, height: u64) -> Effects<H> {
        if !self.pacer.echoed(from, Mark::of_height(height)) {
            return Vec::new();
        }
        if let Some(sync) = &mut self.sync {
            sync.link_drained(from);
        }
        self.release_fetches()
    }
}
