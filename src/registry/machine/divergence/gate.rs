//! Keeps conflicting histories apart.
//!
//! A returning member can be far ahead in a lost history, whose blocks and checkpoints still verify. Its peers would
//! catch up with that history. They would also remember its latest block, so that after `--lost-disk` the member would wait
//! for a round that the cluster has not reached. Such messages therefore wait for the first comparison on each link.

use std::collections::BTreeMap;

use crate::limits::{HISTORY_DEFERRED, HISTORY_DEFERRED_BYTES};
use torrens_core::committee::ReplicaId;
use torrens_state::message::PeerMessage;

/// Filters the peers' messages, each of which holds a slot `S` of its link.
pub struct Gate<S> {
    /// Whether each peer's history conflicts, if that is known.
    conflicts: BTreeMap<ReplicaId, bool>,
    deferred: BTreeMap<ReplicaId, Vec<(PeerMessage, S)>>,
}

impl<S> Default for Gate<S> {
    fn default() -> Self {
        Self { conflicts: BTreeMap::new(), deferred: BTreeMap::new() }
    }
}

impl<S> Gate<S> {
    /// Returns the message if the core thread may have it now.
    pub fn admit(&mut self, from: ReplicaId, message: PeerMessage, slot: S) -> Option<(PeerMessage, S)> {
        match (self.conflicts.get(&from), &message) {
            (Some(true), _) => None,
            (
                None,
                PeerMessage::Block(_)
                | PeerMessage::StartupAnswer(_)
                | PeerMessage::Head(_)
                | PeerMessage::HeadQuery { .. }
                | PeerMessage::Fetch { .. },
            ) => {
                let deferred = self.deferred.entry(from).or_default();
                deferred.push((message, slot));
                while deferred.len() > HISTORY_DEFERRED
                    || deferred.iter().map(|(message, _)| message.size()).sum::<usize>() > HISTORY_DEFERRED_BYTES
                {
                    // An idle peer does not repeat its latest block, from which the earlier ones can be fetched.
                    let latest = deferred.iter().rposition(|(message, _)| matches!(message, PeerMessage::Block(_)));
                    let Some(oldest) = (0..deferred.len()).find(|index| Some(*index) != latest) else { break };
                    deferred.remove(oldest);
                }
                None
            }
            _ => Some((message, slot)),
        }
    }

    /// Forgets the last comparison, because the peer may have restarted with another database.
    pub fn reset(&mut self, peer: ReplicaId) {
        self.conflicts.remove(&peer);
        // The next comparison cannot vouch for these, and the core thread asks for them again on each new link.
        if let Some(deferred) = self.deferred.get_mut(&peer) {
            deferred.retain(|(message, _)| !matches!(message, PeerMessage::Head(_) | PeerMessage::StartupAnswer(_)));
        }
    }

    /// Records the result of a comparison, and returns the messages that may now pass.
    pub fn compared(&mut self, peer: ReplicaId, conflicts: bool) -> Vec<(PeerMessage, S)> {
        self.conflicts.insert(peer, conflicts);
        self.deferred.remove(&peer).filter(|_| !conflicts).unwrap_or_default()
    }
}
