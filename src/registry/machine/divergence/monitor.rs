//! One replica's side of the comparisons. The caller supplies the time, the randomness and the links.

use std::collections::BTreeMap;

use super::history::{Committees, History};
use super::tally::{Members, Tally};
use super::wire::{Answer, Message, Nonce, PROBE, REFUSAL};
use crate::limits::HISTORY_MESSAGES_PER_POLL;
use torrens_core::committee::ReplicaId;
use torrens_driver::recovery::stored_progress;
use torrens_state::message::PeerMessage;
use torrens_store::Read;

/// What the caller must do for one peer.
#[derive(Default)]
#[must_use]
pub struct Reaction {
    pub send: Vec<PeerMessage>,
    /// The result for [`Gate::compared`](super::gate::Gate::compared), if there is one.
    pub conflicts: Option<bool>,
}

impl Reaction {
    /// This replica cannot compare, so neither side may wait for the result. For example, a replica with a damaged database
    /// needs its peers' messages to repair it.
    pub fn unable() -> Self {
        Self { send: vec![REFUSAL], conflicts: Some(false) }
    }
}

/// Compares the history in one database with those of the peers. Another database needs a new monitor.
pub struct Monitor {
    pub history: History,
    pub tally: Tally,
    instance: Nonce,
    /// The number of events of each peer during this poll.
    examined: BTreeMap<ReplicaId, u32>,
    /// This replica's height when each peer agreed, unless it has been queried again or its history has changed.
    agreed_at: BTreeMap<ReplicaId, u64>,
    /// The height in each peer's last summary.
    heights: BTreeMap<ReplicaId, u64>,
}

impl Monitor {
    /// `instance` must be random.
    pub fn new(instance: Nonce) -> Self {
        Self {
            history: History::default(),
            tally: Tally::default(),
            instance,
            examined: BTreeMap::new(),
            agreed_at: BTreeMap::new(),
            heights: BTreeMap::new(),
        }
    }

    /// Begins a poll with a random nonce. The caller then [asks](Self::ask) each connected peer that needs it.
    pub fn begin_poll(&mut self, nonce: Nonce) {
        self.examined.clear();
        self.tally.begin_poll(nonce);
    }

    /// False if the peer has recently agreed with the same history. A peer whose own history grows sends a query itself.
    pub fn needs_query(&self, store: &impl Read, peer: ReplicaId) -> bool {
        let is_unchanged = |height: &u64| stored_progress(store).is_ok_and(|progress| progress.height == *height);
        !(self.tally.is_settled_with(peer) && self.agreed_at.get(&peer).is_some_and(is_unchanged))
    }

    /// Queries a peer, in a poll or on a new link.
    pub fn ask(&mut self, store: &impl Read, peer: ReplicaId) -> Reaction {
        self.agreed_at.remove(&peer);
        let Some(nonce) = self.tally.nonce().filter(|_| self.has_budget(peer)) else { return Reaction::default() };
        let Ok(summary) = self.history.summarize(store) else { return Reaction::unable() };
        Reaction { send: vec![Message { nonce, summary, answer: None }.encode(), PROBE], conflicts: None }
    }

    /// Handles a message for which [`is_comparison`](super::wire::is_comparison) holds.
    pub fn receive(
        &mut self,
        store: &impl Read,
        members: &Members,
        committees: Committees<'_>,
        from: ReplicaId,
        message: &PeerMessage,
    ) -> Reaction {
        if *message == PROBE || !self.has_budget(from) {
            return Reaction::default();
        }
        // The peer has refused, or uses the format of a later release.
        let Some(Message { nonce, summary: theirs, answer }) = Message::decode(message) else {
            return Reaction { send: Vec::new(), conflicts: Some(false) };
        };
        #[cfg(debug_assertions)]
        crate::planted_panic::check("the divergence monitor", b"compare-histories");
        let Ok(ours) = self.history.summarize(store) else { return Reaction::unable() };
        // The scrubber and the core thread report a damaged database.
        let conflicts = self.history.contradicts(store, committees, &ours, &theirs).unwrap_or(false);
        // Only the peer may have the evidence against its new history, and only an answer reports that.
        let has_moved = self.heights.insert(from, theirs.progress.height) != Some(theirs.progress.height);
        if conflicts || has_moved && answer.is_none() {
            self.agreed_at.remove(&from);
        } else if answer.is_some() && Some(nonce) == self.tally.nonce() {
            self.agreed_at.insert(from, ours.progress.height);
        }
        if let Some(mut answer) = answer {
            answer.conflicts |= conflicts;
            let is_ahead = theirs.progress.height > ours.progress.height;
            return Reaction { send: Vec::new(), conflicts: self.tally.record(from, nonce, answer, is_ahead) };
        }
        let answer = Answer { instance: self.instance, conflicts, has_quorum: self.tally.has_quorum(members) };
        Reaction { send: vec![Message { nonce, summary: ours, answer: Some(answer) }.encode()], conflicts: None }
    }

    fn has_budget(&mut self, peer: ReplicaId) -> bool {
        let count = self.examined.entry(peer).or_default();
        *count = count.saturating_add(1);
        *count <= HISTORY_MESSAGES_PER_POLL
    }
}
