//! Keeps new blocks off the link of a replica that is catching up.
//!
//! Such a replica drops blocks that are far ahead, and later fetches them again. It therefore reports to its peers that it
//! is behind. They then send it only an occasional block, which shows how far it has to go, and their last block when it
//! has caught up or its reports stop. A false report affects only its sender.
//!
//! Earlier releases close a link on an unknown message type, so a report is the echo of a [probe](crate::pacing::probe)
//! that nobody has sent. They ignore it.

use std::collections::BTreeMap;

use crate::limits::{LAG_REPORT_TICKS, REACHABLE_TICKS, REPEATED_BYTES_PER_TICK};
use torrens_core::committee::{ReplicaId, ReplicaSet};
use torrens_state::message::PeerMessage;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Report {
    Behind,
    CaughtUp,
}

impl Report {
    fn height(self) -> u64 {
        match self {
            Self::Behind => u64::MAX - 1,
            Self::CaughtUp => u64::MAX - 2,
        }
    }

    pub fn of_height(height: u64) -> Option<Self> {
        [Self::Behind, Self::CaughtUp].into_iter().find(|report| report.height() == height)
    }

    pub fn message(self) -> PeerMessage {
        PeerMessage::StateRefusal { height: self.height() }
    }
}

#[derive(Default)]
pub(crate) struct Lag {
    tick: u64,
    /// Consecutive ticks at which this replica was behind.
    own_ticks: u64,
    /// The peers that are behind.
    peers: BTreeMap<ReplicaId, Laggard>,
}

struct Laggard {
    /// The tick of its last report.
    reported: u64,
    /// The first tick at which it gets another block.
    next_block: u64,
    /// Whether it lacks this replica's last block.
    is_withheld: bool,
}

impl Lag {
    /// Returns the peers whose reports have expired, and that need this replica's last block.
    pub fn tick(&mut self) -> ReplicaSet {
        self.tick += 1;
        let expired = self.peers.extract_if(.., |_, laggard| laggard.reported + REACHABLE_TICKS < self.tick);
        expired.filter(|(_, laggard)| laggard.is_withheld).map(|(peer, _)| peer).collect()
    }

    /// The report to send at this tick. A replica that catches up quickly sends none.
    pub fn report(&mut self, is_behind: bool) -> Option<Report> {
        if !is_behind {
            return (std::mem::take(&mut self.own_ticks) >= LAG_REPORT_TICKS).then_some(Report::CaughtUp);
        }
        self.own_ticks += 1;
        self.own_ticks.is_multiple_of(LAG_REPORT_TICKS).then_some(Report::Behind)
    }

    /// Records a peer's report, and returns whether the peer now needs this replica's last block.
    pub fn reported(&mut self, peer: ReplicaId, report: Report) -> bool {
        if report == Report::CaughtUp {
            return self.peers.remove(&peer).is_some_and(|laggard| laggard.is_withheld);
        }
        let new = Laggard { reported: self.tick, next_block: self.tick + LAG_REPORT_TICKS, is_withheld: false };
        self.peers.entry(peer).or_insert(new).reported = self.tick;
        false
    }

    /// Handles a new link, which starts with this replica's last block. The peer may have restarted.
    pub fn connected(&mut self, peer: ReplicaId) {
        self.peers.remove(&peer);
    }

    pub fn is_behind(&self, peer: ReplicaId) -> bool {
        self.peers.contains_key(&peer)
    }

    /// Whether to send `peer` a new block of `size` bytes.
    pub fn admits(&mut self, peer: ReplicaId, size: usize) -> bool {
        let Some(laggard) = self.peers.get_mut(&peer) else { return true };
        // The link saves up for the block, so large ones are rare.
        laggard.is_withheld = self.tick < laggard.next_block + (size / REPEATED_BYTES_PER_TICK) as u64;
        if !laggard.is_withheld {
            laggard.next_block = self.tick + LAG_REPORT_TICKS;
        }
        !laggard.is_withheld
    }
}
