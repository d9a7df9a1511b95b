//! Counts the members' answers to fresh nonces.

use std::collections::{BTreeMap, VecDeque};

use super::wire::{Answer, Nonce};
use crate::limits::{HISTORY_CONFIRMATIONS, HISTORY_FRESH_POLLS, HISTORY_IDLE_POLLS};
use torrens_core::committee::{Committee, ReplicaId, ReplicaSet};
use torrens_state::membership::Membership;

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Verdict {
    #[default]
    Consistent,
    /// At least f + 1 members have a conflicting history. Either side may be right, so the replica pauses but answers.
    Disputed,
    /// A quorum shares a conflicting history. The replica pauses and stops answering.
    Diverged,
}

/// The current members.
pub struct Members {
    pub committee: Committee,
    /// Peer ids, by seat.
    pub peers: Vec<ReplicaId>,
    /// This replica's peer id.
    pub me: ReplicaId,
}

impl Members {
    pub fn new(me: ReplicaId, founders: &Committee, membership: &Membership) -> Self {
        let committee = membership.committee.as_ref().unwrap_or(founders).clone();
        Self { committee, peers: membership.members.iter().map(|member| member.peer_id).collect(), me }
    }
}

#[derive(Default)]
pub struct Tally {
    /// The fresh nonces, oldest first.
    nonces: VecDeque<Nonce>,
    /// The latest answer of each peer.
    reports: BTreeMap<ReplicaId, Report>,
}

struct Report {
    nonce: Nonce,
    answer: Answer,
    /// A peer that is far ahead may have discarded the evidence of a conflict.
    is_ahead: bool,
    /// Consecutive conflicting answers that claimed a quorum.
    confirmations: u32,
}

impl Tally {
    /// Adds a fresh nonce, and expires the oldest.
    pub fn begin_poll(&mut self, nonce: Nonce) {
        if self.nonces.len() == HISTORY_FRESH_POLLS {
            self.nonces.pop_front();
        }
        self.nonces.push_back(nonce);
    }

    pub fn nonce(&self) -> Option<Nonce> {
        self.nonces.back().copied()
    }

    /// Expires all nonces.
    pub fn expire(&mut self) {
        self.nonces.clear();
    }

    /// Returns whether the peer's history conflicts, or `None` if a stale answer leaves that open.
    pub fn record(&mut self, from: ReplicaId, nonce: Nonce, mut answer: Answer, is_ahead: bool) -> Option<bool> {
        let poll_of = |nonce: &Nonce| self.nonces.iter().position(|fresh| fresh == nonce);
        let before = self.reports.get(&from);
        let Some(poll) = poll_of(&nonce) else {
            // On a slow link every answer is stale. It counts for no verdict, but catch-up must not wait for ever.
            let conflicted = before.is_some_and(|it| it.answer.conflicts && it.answer.instance == answer.instance);
            return (!answer.conflicts && !conflicted).then_some(false);
        };
        if before.is_some_and(|before| poll_of(&before.nonce) > Some(poll)) {
            return None;
        }
        // Histories that conflicted once still do after they have grown.
        let before = before.filter(|before| before.answer.instance == answer.instance);
        answer.conflicts |= before.is_some_and(|before| before.answer.conflicts);
        let confirmations = match before {
            _ if !answer.conflicts || !answer.has_quorum => 0,
            Some(before) => before.confirmations.saturating_add(u32::from(before.nonce != nonce)),
            None => 1,
        };
        self.reports.insert(from, Report { nonce, answer, is_ahead, confirmations });
        Some(answer.conflicts)
    }

    /// Whether `peer` has agreed so recently that its answer stays fresh without a query in this poll.
    pub fn is_settled_with(&self, peer: ReplicaId) -> bool {
        let mut recent = self.nonces.iter().rev().take(HISTORY_IDLE_POLLS);
        self.reports.get(&peer).is_some_and(|it| !it.answer.conflicts && recent.any(|nonce| *nonce == it.nonce))
    }

    /// The seats whose fresh answer satisfies `counts`.
    fn seats(&self, members: &Members, counts: impl Fn(&Report) -> bool) -> ReplicaSet {
        let counts = |peer| self.reports.get(peer).is_some_and(|it| self.nonces.contains(&it.nonce) && counts(it));
        members.committee.ids().zip(&members.peers).filter(|(_, peer)| counts(*peer)).map(|(seat, _)| seat).collect()
    }

    fn is_quorum_with_me(&self, members: &Members, counts: impl Fn(&Report) -> bool) -> bool {
        let own = members.committee.ids().filter(|seat| members.peers.get(seat.index()) == Some(&members.me));
        members.committee.is_quorum(self.seats(members, counts).union(own.collect()))
    }

    /// The seats of the members whose history conflicts.
    pub fn dissenters(&self, members: &Members) -> ReplicaSet {
        self.seats(members, |it| it.answer.conflicts)
    }

    /// Whether a quorum shares this replica's history.
    pub fn has_quorum(&self, members: &Members) -> bool {
        self.is_quorum_with_me(members, |it| !it.answer.conflicts)
    }

    /// The verdict that follows `current`. Silence changes nothing.
    pub fn verdict(&self, members: &Members, current: Verdict) -> Verdict {
        let confirmed = self.seats(members, |it| it.confirmations >= HISTORY_CONFIRMATIONS);
        match current {
            _ if members.committee.is_quorum(confirmed) => Verdict::Diverged,
            Verdict::Consistent if members.committee.is_kernel(self.dissenters(members)) => Verdict::Disputed,
            Verdict::Disputed if self.has_quorum(members) => Verdict::Consistent,
            Verdict::Diverged if self.is_quorum_with_me(members, |it| !it.answer.conflicts && !it.is_ahead) => {
                Verdict::Consistent
            }
            unchanged => unchanged,
        }
    }
}
