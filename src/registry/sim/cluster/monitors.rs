//! Runs the divergence monitor and its gate on each node, as a server does.
//!
//! No correct replica may find a conflict with another, or pause. The checks of liveness cover what the gate withholds.

use std::sync::Arc;

use super::Cluster;
use crate::stream::Stream;
use torrens_core::committee::ReplicaId;
use torrens_harness::world::{EventLoop, NodeId, Role, TICK};
use torrens_machine::internal::divergence::{
    Committees, Gate, Members, Message, Monitor, PROBE, REFUSAL, Reaction, Verdict, is_comparison,
};
use torrens_state::message::PeerMessage;
use torrens_store::{Local, Read};

const TICKS_PER_POLL: u64 = 4;

/// The gate keeps the encoding of each deferred message.
pub type Comparing = (Monitor, Gate<Arc<[u8]>>);

/// How a Byzantine node answers one peer's comparisons.
#[derive(Clone, Copy)]
enum Lie {
    Silence,
    Refusal,
    Conflict,
    Ahead,
}

impl Cluster {
    /// Gives a node a new monitor for the database that it has opened. Its gate outlasts a state sync.
    pub(super) fn start_monitor(&mut self, id: NodeId) {
        if self.features.compares_histories {
            let mut monitor = Monitor::new(self.nonce(id));
            monitor.begin_poll(self.nonce(id));
            let gate = self.monitors.remove(&id).map_or_else(Gate::default, |(_, gate)| gate);
            self.monitors.insert(id, (monitor, gate));
        }
    }

    /// Whether the node tells its operator that its history conflicts with the cluster's.
    pub(crate) fn reports_conflict(&self, id: NodeId) -> bool {
        let is_disputed =
            self.monitors.get(&id).zip(self.node(id).membership.as_ref()).is_some_and(|((monitor, _), known)| {
                let members = Members::new(id.peer, &self.plan.committee, known);
                monitor.tally.verdict(&members, Verdict::Consistent) != Verdict::Consistent
            });
        // Before it learns of a decision, it can meet the new epoch's state root at the height of one of its own.
        let has_diverged = self.node(id).store.local(Local::Diverged).is_ok_and(|record| record.is_some());
        is_disputed || has_diverged || self.replica(id).is_some_and(|replica| replica.superseded_by().is_some())
    }

    fn nonce(&mut self, id: NodeId) -> [u8; 32] {
        self.node_mut(id).entropy.bytes(32).try_into().expect("32 bytes")
    }

    pub(super) fn poll_monitors(&mut self) {
        for id in self.monitors.keys().copied().collect::<Vec<_>>() {
            let nonce = self.nonce(id);
            let Some((monitor, _)) = self.monitors.get_mut(&id) else { continue };
            if (self.world.now / TICK).is_multiple_of(TICKS_PER_POLL) {
                monitor.begin_poll(nonce);
                let needs_query = |peer: &ReplicaId| monitor.needs_query(&self.world.node(id).store, *peer);
                let peers: Vec<ReplicaId> = self.world.peers_of(id).iter().filter(needs_query).collect();
                peers.into_iter().for_each(|peer| self.compare(id, peer, None));
            } else {
                drop(monitor.history.sample(&self.world.node(id).store));
            }
        }
    }

    pub(super) fn compare_on_new_link(&mut self, id: NodeId, peer: ReplicaId) {
        if let Some((_, gate)) = self.monitors.get_mut(&id) {
            gate.reset(peer);
            self.compare(id, peer, None);
        }
    }

    pub(super) fn passes_gate(&mut self, id: NodeId, from: ReplicaId, bytes: &Arc<[u8]>) -> bool {
        let Some((_, gate)) = self.monitors.get_mut(&id) else { return true };
        let Ok(message) = PeerMessage::decode(bytes) else { return true };
        if is_comparison(&message) {
            self.compare(id, from, Some(&message));
            return false;
        }
        gate.admit(from, message, Arc::clone(bytes)).is_some()
    }

    /// Handles a peer's message, or without one queries the peer.
    fn compare(&mut self, id: NodeId, peer: ReplicaId, message: Option<&PeerMessage>) {
        let (node, founders) = (self.world.node(id), &self.plan.committee);
        let (Some((monitor, gate)), Some(configuration)) = (self.monitors.get_mut(&id), &node.membership) else {
            return;
        };
        let members = Members::new(id.peer, founders, configuration);
        let committees = Committees::new(founders, Some(configuration));
        let Reaction { send, conflicts } = match message {
            Some(message) => monitor.receive(&node.store, &members, committees, peer, message),
            None => monitor.ask(&node.store, peer),
        };
        let released = conflicts.map(|conflicts| gate.compared(peer, conflicts)).unwrap_or_default();
        let verdict = monitor.tally.verdict(&members, Verdict::Consistent);
        let is_false_conflict = conflicts == Some(true) && self.node(peer).is_checked();
        if node.is_checked() && (is_false_conflict || verdict != Verdict::Consistent) {
            self.violate("divergence", format!("{id} is {verdict:?} after a conflict with {peer}"));
        }
        if let Some(conflicts) = conflicts {
            self.count(if conflicts { "conflict claimed" } else { "histories compared" });
        }
        // Only earlier releases react to a probe.
        for message in send.into_iter().filter(|message| *message != PROBE) {
            if let Some(message) =
                if self.node(id).role == Role::Byzantine { self.falsify(id, peer, message) } else { Some(message) }
            {
                self.send_in_background(id, peer, &message);
            }
        }
        for (_, bytes) in released {
            self.count("message deferred by the gate");
            self.deliver(id, peer, bytes);
        }
    }

    /// Whether the transition waits for a Byzantine newcomer whose lies make every correct member ignore it.
    pub(crate) fn has_cut_off_newcomer(&self) -> bool {
        let transition = self.newest().and_then(|machine| machine.epochs().transition.as_ref());
        let Some(transition) = transition.filter(|_| self.features.compares_histories) else { return false };
        let members = self.members();
        let has_role = |id: ReplicaId, role| self.nodes.get(&id.into()).is_some_and(|node| node.role == role);
        let is_cut_off = |newcomer: ReplicaId| {
            let ignores = |member| matches!(self.lie(newcomer, member), Some(Lie::Silence | Lie::Conflict));
            has_role(newcomer, Role::Byzantine)
                && members.iter().all(|&member| has_role(member, Role::Byzantine) || ignores(member))
        };
        transition
            .members
            .iter()
            .any(|it| it.new_keys.is_none() && !members.contains(&it.peer_id) && is_cut_off(it.peer_id))
    }

    /// A Byzantine member is truthful to most peers, because the others ignore its attacks.
    fn lie(&self, from: ReplicaId, to: ReplicaId) -> Option<Lie> {
        let draw = Stream::new(self.seed, "false history", u64::from(from.0) << 8 | u64::from(to.0)).below(10);
        [Lie::Silence, Lie::Refusal, Lie::Conflict, Lie::Ahead].get(draw as usize).copied()
    }

    /// What a Byzantine member sends instead.
    fn falsify(&self, id: NodeId, to: ReplicaId, truth: PeerMessage) -> Option<PeerMessage> {
        let Some(mut message) = Message::decode(&truth) else { return Some(truth) };
        match self.lie(id.peer, to) {
            Some(Lie::Silence) => return None,
            Some(Lie::Refusal) => return Some(REFUSAL),
            Some(Lie::Conflict) => {
                message.answer.iter_mut().for_each(|answer| (answer.conflicts, answer.has_quorum) = (true, true));
            }
            Some(Lie::Ahead) => message.summary.progress.position = u64::MAX,
            None => {}
        }
        Some(message.encode())
    }
}
