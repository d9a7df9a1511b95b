//! The public consensus parameters of an epoch.

use serde::{Deserialize, Serialize};

use super::epoch::{base_round, epoch_of};
use crate::limits::{MAX_LEADERS_PER_ROUND, MAX_ROUND, ORDER_DEPTH, PARENTS_PER_REPLICA};
use torrens_core::committee::{Committee, ReplicaId};
use torrens_core::crypto::coin::{CoinName, CoinPublic, CoinValue};
use torrens_core::crypto::digest::Digest;
use torrens_core::crypto::ed25519::{FrequentKey, PublicKey};
use torrens_core::mutants::{Mutant, planted};

/// Rounds from a wave's leader to the blocks that carry shares of its coin: the same for both wave lengths.
const SHARE_OFFSET: u64 = 4;

/// [`SHARE_OFFSET`], unless a planted bug changes it.
pub(super) fn share_offset() -> u64 {
    if planted(Mutant::CoinReleasedEarly) { SHARE_OFFSET - 1 } else { SHARE_OFFSET }
}

/// How many rounds a wave has. A wave starts in every round r; its leaders are blocks of round r.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub enum WaveLength {
    /// Votes in round r + 2, certificates in r + 3, and coin shares in r + 4. Only for threshold committees, and with a
    /// weaker liveness guarantee (see the crate's documentation and [`torrens_core::committee::check`]).
    Four,
    /// Votes in round r + 3, and certificates and coin shares in r + 4, as published for Mahi-Mahi. This is the
    /// default. Across five regions, its mean latency is 0.7 to 0.9 times that of `Four`, and its p99 0.5 to 0.75
    /// times. On uniform links they are equal, because both wait for the coin (`cargo bench --bench load -- delays`).
    #[default]
    Five,
}

impl WaveLength {
    /// Rounds from a leader to the blocks that vote for it.
    pub fn vote_offset(self) -> u64 {
        match self {
            Self::Four => 2,
            Self::Five => 3,
        }
    }

    /// Rounds from a leader to the blocks that may be certificates for it.
    pub fn decision_offset(self) -> u64 {
        self.vote_offset() + 1
    }

    /// Rounds from a leader to the first that can be its anchor.
    pub fn anchor_offset(self) -> u64 {
        self.decision_offset() + 1
    }
}

/// The parameters of one epoch, equal on all replicas.
#[derive(Clone, Debug)]
pub struct OrderPublic {
    pub committee: Committee,
    pub network: Digest,
    /// Binds blocks and coins to one graph. After a forced recovery, it also depends on the operators' decision.
    pub epoch: u64,
    /// Keys that sign blocks, by replica.
    pub identities: Vec<FrequentKey>,
    pub coin: CoinPublic,
    pub wave: WaveLength,
    pub leaders_per_round: usize,
    /// The garbage-collection depth: how many rounds below a leader it may still order. [`ORDER_DEPTH`] outside tests.
    pub depth: u64,
}

#[derive(Debug, thiserror::Error, PartialEq, Eq)]
pub enum OrderPublicError {
    #[error("{found} identity keys for {expected} replicas")]
    Identities { found: usize, expected: usize },
    #[error("the coin key was generated for another committee")]
    Coin,
}

impl OrderPublic {
    /// Uses the default wave length, two leaders per round, and the default depth.
    pub fn new(
        committee: Committee,
        network: Digest,
        epoch: u64,
        identities: Vec<PublicKey>,
        coin: CoinPublic,
    ) -> Result<Self, OrderPublicError> {
        if identities.len() != committee.len() {
            return Err(OrderPublicError::Identities { found: identities.len(), expected: committee.len() });
        }
        if *coin.committee() != committee {
            return Err(OrderPublicError::Coin);
        }
        let (wave, identities) = (WaveLength::default(), identities.into_iter().map(FrequentKey::from).collect());
        Ok(Self { committee, network, epoch, identities, coin, wave, leaders_per_round: 2, depth: ORDER_DEPTH })
    }

    /// The maximum number of parents of a block.
    pub fn max_parents(&self) -> usize {
        PARENTS_PER_REPLICA * self.committee.len()
    }

    /// The name of the coin that draws the leaders of `leader_round`.
    pub fn coin_name(&self, leader_round: u64) -> CoinName {
        let round = if planted(Mutant::CoinWithoutRound) { 0 } else { leader_round };
        CoinName::new(&self.network, self.epoch, round)
    }

    /// The highest valid round.
    pub(super) fn last_round(&self) -> u64 {
        base_round(self.epoch).min(u64::MAX / 2) + MAX_ROUND
    }

    /// The base round of the graph that a block of `round` belongs to.
    pub(super) fn base_of(&self, round: u64) -> u64 {
        base_round(epoch_of(round).min(self.epoch))
    }

    /// Whether blocks of `round` carry a coin share. The first rounds of an epoch complete no wave, so they carry none.
    fn carries_share(&self, round: u64) -> bool {
        round - self.base_of(round) > share_offset()
    }

    /// How many shares of a coin a block of `author` at `round` carries.
    pub(super) fn shares_at(&self, round: u64, author: ReplicaId) -> usize {
        if self.carries_share(round) { self.coin.shares_of(author) } else { 0 }
    }

    /// The coin that a block of `round` carries a share of, if it carries one.
    pub fn share_name(&self, round: u64) -> Option<CoinName> {
        self.carries_share(round).then(|| self.coin_name(round - share_offset()))
    }

    /// The leaders of a round, in the order of their slots, drawn by its coin.
    pub fn leaders(&self, coin: &CoinValue) -> Vec<ReplicaId> {
        let mut leaders = coin.permutation("torrens v1 leaders", &self.committee);
        leaders.truncate(self.leaders_per_round.clamp(1, MAX_LEADERS_PER_ROUND));
        leaders
    }
}
