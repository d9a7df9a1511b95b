//! The start-up rule: how a starting replica avoids equivocating against blocks that it proposed earlier.
//!
//! A replica's own block is durable before it is disclosed, so an intact disk has the latest one. A replaced disk or a
//! restored backup may not, and has no valid own record. At *every* start, the replica (the *requester*) queries the
//! others with a fresh nonce. Each reply is signed and bound to the cluster, epoch, requester and nonce. It contains (a)
//! the round of the responder's latest block and (b) the requester's highest block that the responder has at hand. The
//! block itself is sent, because a bare round number would let one Byzantine replica silence every replica that starts.
//!
//! - If the own record is valid and no responder has a later block of the requester, the requester continues as soon as
//!   it forms a quorum with the responders.
//! - Otherwise it has *lost blocks*. It answers no query until it has proposed, and needs replies from a quorum that
//!   excludes itself. It then resumes two rounds above the highest reported round, with a block marked as a *gap*. The
//!   others advance to that round, and continue until the gap block is ordered.
//!
//! **Lost records cause no equivocation, however many there are.** Suppose the requester proposed a block of round x
//! that it has lost. That block has a quorum of parents in round x − 1. The responders also form a quorum, so the two
//! share a member that is not Byzantine. That member replied, so it either kept its record or, by induction, resumed
//! above all its lost blocks. Its reply is bound to a nonce of this start, and therefore reports at least x − 1. So x is
//! at most one above the highest reply, and the round in which the requester resumes, two above, is unused.
//!
//! **No replica can silence the requester.** A responder can claim any number as its latest round. A reply therefore
//! counts for the rule above only once the requester's DAG has a quorum of the round before the claimed one. That
//! quorum proves the claim, and no faulty set can fabricate it. A correct responder's latest block reaches the
//! requester together with its history. Any quorum of replies that count is sufficient, since the argument above
//! applies to every quorum.
//!
//! **An intact record causes no equivocation.** Nothing was lost, and a block that was made durable is sent again.
//!
//! **A disk that is rolled back to a snapshot** has a record that looks valid, but there is a lost block of a later
//! round x. If a kernel of the other replicas
//! has that block, every quorum of replies includes one of them, and the requester resumes as for a lost disk. So
//! whatever the age of the copy, the requester never contradicts a block that a kernel of the others had when they
//! replied. The remaining case is a block that was persisted and then reached no replica, which is harmless, or reached
//! only a few that do not reply. The requester may then propose a second block for that round.
//!
//! This case cannot be eliminated without storage outside the disk, because responders cannot distinguish it from a
//! slow replica with an intact disk. If the requester waited for more than a quorum, one crashed replica would silence
//! it. If it always resumed above the others' rounds, replicas that all lost power together would wait for each other.
//! A rolled-back replica therefore counts towards f like a Byzantine one.
//! Consensus tolerates f equivocators, and a block that at most f others had has no certificate. The exposure is also
//! kept small: a late reply that arrives before the requester's first block is still taken into account, as are its own
//! blocks when peers send them back, and it never proposes in a round at or below an own block that it has seen.
//!
//! **No deadlock.** If all replicas lose power together, they restart with intact records, reply to each other while
//! their own queries are pending, and all continue; a reply needs only the own record. If one replica is permanently
//! down and another restarts, the n − f − 1 others and the requester form a quorum, and a requester with an intact
//! record continues immediately.
//!
//! **A replica that lost its record eventually proposes.** Otherwise, replacing a disk in an idle cluster and losing
//! another replica a day later would halt consensus permanently. A replica that is waiting for round R announces this
//! to all peers at every tick until it has proposed ([`super::Order::awaited_by`]). Replicas that receive the
//! announcement propose up to round R − 1 even if they have nothing to order. With lost disks counted towards f, they
//! form a quorum. The gap block follows, and must be ordered like a payload ([`super`], *Quiescence*). Recovery from a
//! loss thus completes within a few message delays, whether the cluster is busy or idle, and the cluster can then
//! tolerate the next one. A waiting replica reports its state on `/readyz`, so operators can keep to at most f losses
//! at a time.
//!
//! This terminates whatever is claimed. One announcement yields at most two rounds beyond the current one, since no
//! correct replica waits for more, and a replica that repeats it indefinitely could equally start those rounds itself.
//!
//! **A member of every quorum**, such as one with a large weight, cannot wait for the others to complete a round. It
//! waits for replies from all of them, and resumes after the latest block that any has. This is safe if none is
//! Byzantine.
//!
//! **Beyond f, safety takes priority.** If the members that kept their records are not a quorum, the others get too few
//! replies. They wait until their operators start a new epoch (`torrens_state::decision`).
//!
//! Under protocol versions without such decisions, an operator instead allows them to answer queries and
//! to propose *immediately* ([`Startup::speak_at_once`]), in the round after their latest block known to a quorum of
//! replies. The risk is that a replica contradicts a block that none of these responders has seen. No responder has
//! executed anything based on that block, but an offline replica may have. If that replica's DAG has twins from more
//! than f authors in one round, it may derive a different order from the rest, which it detects at the next signed
//! state root. Operators should therefore first start every replica that can run. The safety argument of consensus
//! ([`super`]) is per round: up to f equivocating authors in each round, including Byzantine ones, are harmless.
//!
//! The tests `restore_model` and `succession_model` check these claims at n = 4, for all schedules of a few rounds.
//!
//! A replica that has never run has the record "round 0", which only the key ceremony writes. A missing record
//! therefore always means a lost disk or a restore.
//!
//! The rule applies again in each epoch. An intact record below the epoch's base round means that the replica has not
//! proposed in it. A missing record stays missing.
//!
//! A Byzantine responder cannot stop a replica with an intact record from continuing, because the requester's blocks
//! carry the requester's own signature.

mod fence;

use std::sync::Arc;

use serde::{Deserialize, Serialize};

#[cfg(test)]
pub(crate) use self::fence::resume_round;
#[doc(hidden)]
pub use self::fence::{Fence, own_record};
use super::block::VerifiedBlock;
use super::epoch::epoch_of;
use super::public::OrderPublic;
use torrens_core::codec;
use torrens_core::committee::{ReplicaId, ReplicaSet};
use torrens_core::crypto::digest::hash;
use torrens_core::crypto::ed25519::{SecretKey, Signature};

/// A starting replica's query for its peers' latest rounds, and for its own latest block.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Question {
    pub asker: ReplicaId,
    /// Drawn at random at each start.
    pub nonce: [u8; 32],
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
struct Claim {
    answerer: ReplicaId,
    question: Question,
    /// The round of the responder's latest block, or the epoch's base round if it has none or does not know.
    own_last: u64,
}

/// The signed answer to a [`Question`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Answer {
    claim: Claim,
    /// The requester's highest block that the responder has in memory. The requester's signature authenticates it.
    held_of_asker: Option<Vec<u8>>,
    signature: Signature,
}

/// Where a starting replica may propose.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Outcome {
    /// No block was lost. Propose in any round above `last`.
    GoOn { last: u64 },
    /// Propose no block below this round, and mark the first as a gap.
    Resume { round: u64 },
}

/// Why a reply is rejected. Either the responder is Byzantine, or the reply is to an earlier query.
#[derive(Debug, thiserror::Error, PartialEq, Eq)]
pub enum AnswerFault {
    #[error("the reply is for a different request")]
    Question,
    #[error("{0} is not another replica of this committee")]
    Answerer(ReplicaId),
    #[error("invalid round {0}")]
    Round(u64),
    #[error("invalid signature for {0}")]
    Signature(ReplicaId),
    #[error("the block in the reply is not a valid block of the requester")]
    Held,
}

impl Answer {
    /// Signs the reply of `me` to `question`. `own_last` is the round of its latest block. See
    /// [`super::Order::answer_start`].
    pub fn new(
        public: &OrderPublic,
        me: ReplicaId,
        identity: &SecretKey,
        question: Question,
        own_last: u64,
        held_of_asker: Option<&VerifiedBlock>,
    ) -> Self {
        let claim = Claim { answerer: me, question, own_last };
        let signature = identity.sign(&signed_message(public, &claim));
        Self { claim, held_of_asker: held_of_asker.map(|block| block.bytes().to_vec()), signature }
    }

    pub fn answerer(&self) -> ReplicaId {
        self.claim.answerer
    }

    /// The epoch that the answerer claims to be in.
    #[doc(hidden)]
    pub fn epoch(&self) -> u64 {
        epoch_of(self.claim.own_last)
    }

    #[cfg(test)]
    pub(super) fn holding(self, held: Vec<u8>) -> Self {
        Self { held_of_asker: Some(held), ..self }
    }
}

/// The state of one replica's start-up query.
#[derive(Debug)]
pub struct Startup {
    public: Arc<OrderPublic>,
    question: Question,
    pub(super) fence: Fence,
}

impl Startup {
    /// See [`super::Order::begin_start`].
    pub(super) fn new(public: Arc<OrderPublic>, me: ReplicaId, record: Option<u64>, nonce: [u8; 32]) -> Self {
        let question = Question { asker: me, nonce };
        let fence = Fence::new(&public.committee, me, record);
        Self { public, question, fence }
    }

    /// For a graph with this base round. A record must not be below it.
    pub(super) fn above(mut self, base: u64) -> Self {
        self.fence.held = base;
        self
    }

    /// Lets a replica that lost blocks propose without waiting for a safe round. Use it only if more disks were lost or
    /// rolled back at once than the cluster tolerates. The module documentation describes the risk.
    pub fn speak_at_once(&mut self) {
        self.fence.is_forced = true;
    }

    pub fn receive(&mut self, answer: &Answer) -> Result<(), AnswerFault> {
        let Answer { claim, held_of_asker, signature } = answer;
        let answerer = claim.answerer;
        if claim.question != self.question {
            return Err(AnswerFault::Question);
        }
        if !self.public.committee.contains(answerer) || answerer == self.question.asker {
            return Err(AnswerFault::Answerer(answerer));
        }
        if claim.own_last > self.public.last_round() {
            return Err(AnswerFault::Round(claim.own_last));
        }
        if !self.public.identities[answerer.index()].verify(&signed_message(&self.public, claim), signature) {
            return Err(AnswerFault::Signature(answerer));
        }
        let held = held_of_asker.as_deref().map_or(Ok(0), |bytes| self.own_round(bytes))?;
        self.fence.note(answerer, claim.own_last, held);
        Ok(())
    }

    /// Verifies that `bytes` are a block of the requester, and returns its round.
    fn own_round(&self, bytes: &[u8]) -> Result<u64, AnswerFault> {
        let block = VerifiedBlock::verify(&self.public, bytes.to_vec()).map_err(|_| AnswerFault::Held)?;
        if block.author() == self.question.asker { Ok(block.round()) } else { Err(AnswerFault::Held) }
    }

    /// The query, for resending when a peer that has not replied connects.
    pub fn question(&self) -> Question {
        self.question
    }

    /// The peers that have not replied yet.
    pub fn unanswered(&self) -> ReplicaSet {
        self.fence.unanswered(&self.public.committee)
    }

    /// The outcome, once enough replies count. `reached` is the quorum round of the requester's DAG. Further replies can
    /// change the outcome from continuing to resuming, or raise its round, so pass each outcome to
    /// [`super::Order::start`].
    pub fn outcome(&self, reached: u64) -> Option<Outcome> {
        self.fence.outcome(&self.public.committee, reached)
    }

    /// Unstable: whether the record is missing or outdated. This is meaningful only until the replica proposes.
    #[doc(hidden)]
    pub fn has_lost_blocks(&self) -> bool {
        self.fence.has_lost_blocks()
    }
}

fn signed_message(public: &OrderPublic, claim: &Claim) -> Vec<u8> {
    let epoch = public.epoch.to_be_bytes();
    let digest = hash("torrens v1 start-up answer", &[&public.network.0, &epoch, &codec::encode(claim)]);
    [b"torrens v1 start-up answer\0".as_slice(), &digest.0].concat()
}
