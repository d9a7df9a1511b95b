//! Keeps retries from repeating what a link is still delivering.
//!
//! The rest of the driver retries at every tick, as if each late message were lost. This module decides when a retry leaves.
//! It only delays: between correct replicas, whatever is still wanted is eventually sent. A peer that echoes no [`probe`]
//! loses only the retries addressed to it.
//!
//! | Retry | Leaves when |
//! |---|---|
//! | The replica's last block | The previous copy has arrived, and a wait in proportion to its size has passed |
//! | A request for blocks | The peer's earlier messages have arrived, and the blocks are still missing: [`fetches`] |
//! | Any other message | The previous copy has arrived |

mod answers;
mod backlog;
mod fetches;
pub(crate) mod probe;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use self::answers::AnswerWindow;
use self::backlog::Backlog;
use self::fetches::Fetches;
pub(crate) use self::fetches::Urgency;
pub(crate) use self::probe::Mark;
use self::probe::Probes;
use crate::limits::{MAX_BLOCK_REPEAT_TICKS, MAX_TRACKED_RETRIES, REPEATED_BYTES_PER_TICK};
use torrens_core::committee::{ReplicaId, ReplicaSet};
use torrens_core::crypto::digest::{Digest, hash};
use torrens_core::internal::FixedBug;
use torrens_state::message::PeerMessage;

/// What is in flight to each peer, by peer id.
#[derive(Default)]
pub(crate) struct Pacer {
    tick: u64,
    links: BTreeMap<ReplicaId, Link>,
    /// The last peer whose answer had a new block.
    supplier: Option<ReplicaId>,
    /// The peers that have echoed a probe.
    responsive: ReplicaSet,
}

#[derive(Default)]
struct Link {
    probes: Probes,
    backlog: Backlog,
    block: BlockRepeat,
    fetches: Fetches,
    answers: AnswerWindow,
    /// The retries in flight, by digest. They get their mark at the next tick, when any answer is ahead of the echo.
    retries: BTreeMap<Digest, Option<Mark>>,
}

/// Decides when one peer gets the replica's last block again.
#[derive(Clone, Copy, Default, PartialEq, Eq, Hash, Debug)]
pub(crate) struct BlockRepeat {
    /// The block's round, and a mark behind its last copy.
    pub sent: Option<(u64, Mark)>,
    /// Ticks since that copy has arrived.
    waited: usize,
}

impl BlockRepeat {
    /// Call at each tick at which the block should be repeated. Returns whether to send it.
    pub fn is_due(&mut self, probes: &mut Probes, round: u64, size: usize) -> bool {
        probes.request();
        let mut is_due = false;
        if let Some((_, mark)) = self.sent.filter(|(sent, _)| *sent == round) {
            self.waited += usize::from(probes.has_passed(mark));
            is_due = self.waited > (size / REPEATED_BYTES_PER_TICK).min(MAX_BLOCK_REPEAT_TICKS);
            if !is_due {
                return false;
            }
        }
        *self = Self { sent: Some((round, probes.mark())), waited: 0 };
        is_due
    }
}

impl Pacer {
    fn link(&mut self, peer: ReplicaId) -> &mut Link {
        self.links.entry(peer).or_default()
    }

    pub fn tick(&mut self) {
        self.tick += 1;
        self.probe_for_fetches();
        for Link { probes, retries, .. } in self.links.values_mut() {
            retries.values_mut().filter(|mark| mark.is_none()).for_each(|mark| *mark = Some(probes.mark()));
        }
    }

    /// Handles a new link, on which nothing is in flight.
    pub fn connected(&mut self, peer: ReplicaId) {
        let link = self.link(peer);
        link.probes.pass_all();
        link.backlog.reset();
        link.block = BlockRepeat::default();
        link.retries.clear();
        link.fetches.reset();
        link.answers.restart();
    }

    /// The rounds of blocks that the answer to `peer`, which has those up to `above`, may have.
    pub fn open_answer(&mut self, peer: ReplicaId, above: u64) -> usize {
        let tick = self.tick;
        self.answer_window(peer).open(above, tick)
    }

    pub fn answer_window(&mut self, peer: ReplicaId) -> &mut AnswerWindow {
        &mut self.link(peer).answers
    }

    /// Records a message of `size` bytes, before it is handled.
    pub fn received(&mut self, peer: ReplicaId, size: usize) {
        let tick = self.tick;
        self.link(peer).backlog.received(size, tick);
    }

    /// Ticks since the last message from `peer`.
    pub fn silent_ticks(&self, peer: ReplicaId) -> u64 {
        self.tick - self.links.get(&peer).map_or(0, |link| link.backlog.heard())
    }

    /// Records an echo, and returns whether it is new.
    pub fn echoed(&mut self, peer: ReplicaId, mark: Mark) -> bool {
        let Link { probes, backlog, retries, fetches, .. } = self.link(peer);
        if !probes.echoed(mark) {
            return false;
        }
        retries.retain(|_, mark| !mark.is_some_and(|mark| probes.has_passed(mark)));
        backlog.echoed(probes);
        fetches.forget_unanswered(probes);
        self.responsive.insert(peer);
        true
    }

    /// Whether to send `peer` this replica's block of `round` again at this tick.
    pub fn repeats_block(&mut self, peer: ReplicaId, round: u64, size: usize) -> bool {
        let link = self.link(peer);
        link.block.is_due(&mut link.probes, round, size) || FixedBug::RetriesUnpaced.is_planted()
    }

    /// Whether to send a message that the caller retries for as long as it is needed.
    pub fn admits(&mut self, peer: ReplicaId, message: &PeerMessage) -> bool {
        let (link, digest) = (self.link(peer), hash("torrens retry", &[&message.encode().unwrap_or_default()]));
        if link.retries.contains_key(&digest) {
            link.probes.request();
            return false;
        }
        if link.retries.len() < MAX_TRACKED_RETRIES {
            link.retries.insert(digest, None);
        }
        true
    }

    pub fn probe(&mut self, peer: ReplicaId) {
        self.link(peer).probes.request();
    }

    /// Probes those of `peers` that have never echoed, and returns them.
    pub fn probe_unresponsive(&mut self, peers: ReplicaSet) -> ReplicaSet {
        let unresponsive = peers.difference(self.responsive);
        unresponsive.iter().for_each(|peer| self.probe(peer));
        unresponsive
    }

    /// Whether all that `peer` had sent at the first call with this `mark` has arrived.
    pub fn has_drained(&mut self, peer: ReplicaId, mark: &mut Option<Mark>) -> bool {
        let probes = &mut self.link(peer).probes;
        let mark = *mark.get_or_insert(probes.position());
        // A probe can be lost, so each call asks for another.
        probes.request();
        probes.has_passed(mark)
    }

    /// The probes to send, after all other messages.
    pub fn take_probes(&mut self) -> impl Iterator<Item = (ReplicaId, PeerMessage)> {
        self.links.iter_mut().filter_map(|(peer, link)| {
            let mark = link.probes.take()?;
            link.backlog.probed(mark, self.tick);
            Some((*peer, mark.query()))
        })
    }
}
