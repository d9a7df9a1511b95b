//! The start-up rule: how a replica that starts makes sure that it does not contradict what it said before.
//!
//! A replica's own block is durable before anybody sees it, so an intact disk knows the last one. A lost disk or one
//! that was set back to an older copy does not. Hence at *every* start the replica asks the others, with a fresh nonce,
//! and proposes nothing until the answers together with itself come from a quorum. Each answer is signed, is bound to
//! network, epoch, asker and nonce, and gives (a) the round of the answerer's own last block and (b) the asker's
//! highest block that the answerer has at hand: the block itself, since a mere number would let one liar silence every
//! replica that starts.
//!
//! - Own record there, and nobody holds more of the asker's blocks: go on.
//! - Own record missing, or behind what somebody holds: resume two rounds above the highest round answered, with a
//!   block marked as a gap. The others make the rounds up to there, and on until that block is ordered.
//!
//! **A lost record contradicts nothing.** Let the asker have made a block of round x that it no longer knows. That
//! block has a quorum of parents of round x − 1. Answerers and asker are a quorum too, so the two share a member that
//! is outside the failing set, which an asker with a lost disk belongs to until its gap block is ordered. This member
//! is another replica with an intact record, it made a block of round x − 1 before the asker made its own, and its
//! answer, given to a nonce of this start, comes after: it says at least x − 1. So x is at most one above the highest
//! answer, and the resumed replica's first round, two above, is fresh.
//!
//! **Nobody can keep it silent.** For its own last round anybody may claim any number. So an answer counts for the rule
//! above only when the asker's graph has a quorum of the round before the one that it claims: that is the proof of it,
//! and no corrupt set can make it up. What a correct replica claims, its last block, reaches the asker with its past.
//! Any quorum of answers that count will do, since the argument above is about any quorum.
//!
//! **An intact record contradicts nothing**: nothing is forgotten, and a block that was made durable is sent again.
//!
//! **A disk set back to an older copy** has a record, but a forgotten block of round x above it. If a kernel of the
//! others holds that block, every quorum of answers includes one of them, and the rule resumes as for a lost disk. So
//! nothing is contradicted that a kernel of others held when they answered, whatever the copy's age. What remains is a
//! block that was persisted and then reached nobody, which harms nobody, or reached a few who do not answer: then the
//! replica may make another block of that round. This cannot be closed without a place outside the disk: to the
//! answerers, a slow replica with an intact disk looks the same, and if it had to wait for more than a quorum then one
//! dead replica would silence it, and if it had to resume above what others made then all of them, cut at once, would
//! wait for each other (both are in the model, and are found). Such a replica counts within f like any corrupt one,
//! since the order stands f equivocators: a block that at most f others held has no certificate. And the rest is kept
//! small: late answers, and its own blocks when they come back from others, still stop it. An answer that arrives
//! before its first block is taken into account, and no round at or below an own block that was seen is ever proposed
//! in.
//!
//! **It does not deadlock.** All replicas cut at once restart with intact records, answer each other while they are
//! still asking themselves, and all go on; answering needs nothing but the own record. With one dead for good and one
//! restarting, the n − f − 1 others and the asker are a quorum, and an intact record goes on at once.
//!
//! **Who forgot does not stay silent** (measured before this was so: a disk is replaced in a quiet cluster, another
//! replica goes down a day later, and nothing is ordered ever after). A replica that waits for round R says so to all,
//! at each tick until it has spoken ([`super::Order::awaited_by`]). Whoever hears it makes blocks up to round R − 1,
//! though there is nothing to order: with lost disks counted within f, these replicas are a quorum. Then the gap block
//! comes, and a gap block is to be ordered like a payload ([`super`], *Quiescence*). So each loss is over after some
//! message delays, whether the cluster is busy or quiet, and the next one may come. Who waits knows it, and says it to
//! its operator (`/readyz`): f at a time is a rule that can be kept to.
//!
//! It ends, whatever is claimed: one such word is worth two rounds more than there are, since no correct replica waits
//! for more, and who repeats it for ever could as well begin these rounds itself.
//!
//! **Beyond f**, safety comes first: with more disks lost or set back at a time than are tolerated, those who forgot
//! wait for rounds that the others are too few to make. That lasts until an operator says that they may speak *at once*
//! ([`Startup::speak_at_once`]): in the round after the last own block that a quorum of answers has. What this risks:
//! the replica may contradict a block of which all these answers know nothing. Nobody who answered executed anything by
//! it. A replica that was away may have; if its graph has twins by more than f authors in one round, it may come to
//! another order than the rest, which it learns from the next signed head. So first all replicas are to run that can.
//! The order's own argument ([`super`]) is by rounds: up to f authors of twins in each round, corrupt ones included,
//! harm nobody.
//!
//! These claims are checked at n = 4 for all schedules of a few rounds (`startup_model`, a test): the asker cut at any
//! point with its disk intact, lost or set back, messages in flight lost or late, all cut at once, one dead; and disks
//! lost one after the other, with work between them or none. The same checker finds what is wrong with broken rules.
//!
//! A replica that never ran has the record "round 0", written by the ceremony that dealt its keys and by nothing else:
//! a missing record always means a lost disk.
//!
//! A corrupt answerer cannot keep a replica with an intact record from going on: the asker's blocks carry the asker's
//! own signature.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::block::VerifiedBlock;
use super::public::OrderPublic;
use crate::codec;
use crate::committee::{ReplicaId, ReplicaSet};
use crate::crypto::digest::hash;
use crate::crypto::ed25519::{SecretKey, Signature};
use crate::limits::MAX_ROUND;
use crate::mutants::{Mutant, planted};

/// "I start; where were we?"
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
    /// Round of the answerer's own last block; 0 if it never made one or does not know.
    own_last: u64,
}

/// The signed answer to a [`Question`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Answer {
    claim: Claim,
    /// The asker's highest block that the answerer has at hand. The asker's signature on it is all the proof it needs.
    held_of_asker: Option<Vec<u8>>,
    signature: Signature,
}

/// What the replica may do once it knows where it was.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Outcome {
    /// Nothing is forgotten: the next own block is of a round above `last`.
    GoOn { last: u64 },
    /// Propose no block below this round, and mark the first as a gap.
    Resume { round: u64 },
}

/// Why an answer does not count; the answerer misbehaves, or the answer is to an earlier question.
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
    /// `me` answers `question`: `own_last` is the round of its own last block. A replica answers at any time, also
    /// while it asks itself. See [`super::Order::answer_start`].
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

    #[cfg(test)]
    pub(super) fn holding(self, held: Vec<u8>) -> Self {
        Self { held_of_asker: Some(held), ..self }
    }
}

/// One start of one replica.
#[derive(Debug)]
pub struct Startup {
    public: Arc<OrderPublic>,
    question: Question,
    /// Round of the own last block by the own record; `None` if the record is missing.
    record: Option<u64>,
    /// Round of each answerer's own last block, as it says.
    claimed: Vec<Option<u64>>,
    /// Highest own round that somebody holds.
    held: u64,
    /// The operator takes the risk.
    at_once: bool,
}

impl Startup {
    /// See [`super::Order::begin_start`].
    pub(super) fn new(public: Arc<OrderPublic>, me: ReplicaId, record: Option<u64>, nonce: [u8; 32]) -> Self {
        let question = Question { asker: me, nonce };
        let claimed = vec![None; public.committee.len()];
        Self { public, question, record, claimed, held: 0, at_once: false }
    }

    /// More disks were lost or set back at a time than are tolerated: if this replica forgot what it said, it speaks
    /// all the same. The module's header says what that risks.
    pub fn speak_at_once(&mut self) {
        self.at_once = true;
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
        if claim.own_last > MAX_ROUND {
            return Err(AnswerFault::Round(claim.own_last));
        }
        if !self.public.identities[answerer.index()].verify(&signed_message(&self.public, claim), signature) {
            return Err(AnswerFault::Signature(answerer));
        }
        let held = held_of_asker.as_deref().map_or(Ok(0), |bytes| self.own_round(bytes))?;
        self.claimed[answerer.index()] = Some(claim.own_last);
        self.held = self.held.max(held);
        Ok(())
    }

    /// The round of a block that is the asker's own.
    fn own_round(&self, bytes: &[u8]) -> Result<u64, AnswerFault> {
        let block = VerifiedBlock::verify(&self.public, bytes.to_vec()).map_err(|_| AnswerFault::Held)?;
        if block.author() == self.question.asker { Ok(block.round()) } else { Err(AnswerFault::Held) }
    }

    /// To be sent again to those who did not answer, when they connect.
    pub fn question(&self) -> Question {
        self.question
    }

    /// Who has not answered yet.
    pub fn unanswered(&self) -> ReplicaSet {
        self.public.committee.everybody().difference(self.who_answered(|_| true))
    }

    /// The asker, and those with an answer whose claimed round `counts`.
    fn who_answered(&self, counts: impl Fn(u64) -> bool) -> ReplicaSet {
        let counts = |id: &ReplicaId| *id == self.question.asker || self.claimed[id.index()].is_some_and(&counts);
        self.public.committee.ids().filter(counts).collect()
    }

    /// The outcome, once answers that count and asker are a quorum; `reached` is the highest round of which the asker's
    /// graph has blocks of a quorum. It may turn from going on to resuming, or to a higher round, when more answers
    /// come or count: hand each to [`super::Order::start`].
    pub fn outcome(&self, reached: u64) -> Option<Outcome> {
        let is_reached = |own_last: u64| own_last <= reached + 1 || planted(Mutant::ClaimsUnproven);
        let highest =
            self.claimed.iter().flatten().copied().filter(|own_last| is_reached(*own_last)).max().unwrap_or(0);
        let known = self.record.unwrap_or(0).max(self.held);
        let outcome = rule(self.record, self.held, highest.max(known));
        let answered = match outcome {
            Outcome::GoOn { .. } => self.who_answered(|_| true),
            Outcome::Resume { .. } => self.who_answered(is_reached),
        };
        let fewer = planted(Mutant::FenceByKernel) && self.public.committee.is_kernel(answered);
        if !self.public.committee.is_quorum(answered) && !fewer {
            return None;
        }
        let forgot = matches!(outcome, Outcome::Resume { .. });
        Some(if forgot && self.at_once { Outcome::Resume { round: known + 1 } } else { outcome })
    }
}

/// The rule, once answers and asker are a quorum. `record`: round of the own last block by the own record; `held`:
/// highest own round that somebody holds; `highest`: highest round that anything of this mentions.
pub(super) fn rule(record: Option<u64>, held: u64, highest: u64) -> Outcome {
    match record {
        Some(record) if record >= held => Outcome::GoOn { last: record },
        _ => Outcome::Resume { round: highest + 2 - u64::from(planted(Mutant::ResumeAtNextRound)) },
    }
}

fn signed_message(public: &OrderPublic, claim: &Claim) -> Vec<u8> {
    let epoch = public.epoch.to_be_bytes();
    let digest = hash("torrens v1 start-up answer", &[&public.network.0, &epoch, &codec::encode(claim)]);
    [b"torrens v1 start-up answer\0".as_slice(), &digest.0].concat()
}
