//! Forced recovery: the operators' signed decision to give up lost history.
//!
//! If more than f replicas lose blocks, no quorum can prove which rounds are unused, and consensus stops. The replicas still
//! exchange blocks, so they converge on the latest state that any of them can prove. Their operators can then end the epoch
//! at that state, without consensus:
//!
//! 1. Each replica offers its state and a nonce that exists only in its memory ([`Report`]).
//! 2. Each operator signs [`Terms`] with the state and the nonces of at least a quorum ([`Step`]).
//! 3. A replica applies the [`Decision`] if a quorum has approved it, and its own state and nonce are in the terms. That is a
//!    commit without blocks, which starts a new epoch with the same members and shares.
//! 4. Once a quorum has applied it, they sign that commit as a checkpoint, and the other replicas sync to it.
//!
//! # Safety
//!
//! A nonce is used once, so a replica that finds its nonce in a decision has never proposed in the resulting epoch. It may
//! therefore vote at once, whatever its disk has lost. Two decisions can both reach step 4 only if a correct replica loses
//! its database in between, and its operator signs again. Operators need not remember what they have signed.
//!
//! Every disk may have forgotten an earlier decision, so the clock numbers the new epoch ([`clock_epoch`]). The quorum that applied
//! one decision and the quorum that approves the next share a correct member, which drew its second nonce after the first decision,
//! and so after [`Terms::settled_at`].
//!
//! Blocks and state roots of earlier epochs are ignored afterwards ([`Floor`]). Blocks and coins are also bound to the decision
//! ([`Terms::graph`]), so agreement holds even with wrong clocks. State sync never crosses a decision that
//! discards part of the replica's own history ([`Lineage`]).
//!
//! # Liveness
//!
//! If too few replicas apply a decision, the others can [follow](Step::Follow) it with their operators' consent. That gives them
//! no right to vote, so a second decision may be needed. A replica whose decision the others cannot follow has executed nothing
//! since, and its operator replaces its database.

mod applying;
mod lineage;
#[cfg(test)]
mod model;
mod procedure;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

#[doc(hidden)]
pub use self::applying::{apply, approvals_request};
pub(crate) use self::applying::{is_resuming, record_approvals};
pub(crate) use self::lineage::sharing_epoch;
#[doc(hidden)]
pub use self::lineage::{Floor, Lineage};
pub use self::procedure::{Report, Step, Submission};
use crate::head::SignedHead;
use crate::limits::{MAX_CLOCK_EPOCH, RECOVERY_INTERVAL_MS};
use crate::progress::Progress;
use torrens_core::codec;
use torrens_core::committee::{Committee, ReplicaId, ReplicaSet};
use torrens_core::crypto::digest::{Digest, hash};
use torrens_core::crypto::ed25519::{PublicKey, Signature};
use torrens_core::internal::FixedBug;
use torrens_core::time::Timestamp;

/// The key of the row in [`torrens_core::rows::Table::Meta`] with all [`Record`]s, oldest first. It is absent while there are none.
pub const DECISIONS_ROW: &[u8] = b"recovery-decisions";

/// 2026-01-01T00:00:00Z.
const CLOCK_ORIGIN: Timestamp = Timestamp(1_767_225_600_000);

/// Unstable: the lowest epoch that a decision may start with a nonce from `time`.
#[doc(hidden)]
pub fn clock_epoch(time: Timestamp) -> u64 {
    (time.0.saturating_sub(CLOCK_ORIGIN.0) / RECOVERY_INTERVAL_MS).min(MAX_CLOCK_EPOCH)
}

/// The end of the history that is kept.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Cut {
    pub epoch: u64,
    /// The last executed commit.
    pub progress: Progress,
    /// The number of ordered commits. Those above `progress` wait for decryption shares, and are dropped.
    pub commits: u64,
    /// A checksum of all rows.
    pub state: Digest,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Participant {
    /// The member's approval key, and the previous one while that is still valid. Its block key stands in for a post-quantum one.
    pub approval_keys: Vec<PublicKey>,
    /// `None` if its replica takes no part.
    pub nonce: Option<[u8; 32]>,
}

/// What the operators sign.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Terms {
    /// The epoch that starts. In an offer, the lowest that its nonce is valid for.
    pub epoch: u64,
    /// The latest signed state root at or below the cut, when the terms were drafted. It names the cluster. The rest is only
    /// the drafter's word, unless the terms are a replica's own offer.
    pub root: SignedHead,
    pub cut: Cut,
    /// By seat.
    pub members: Vec<Participant>,
}

/// Terms, and the approvals that they have so far.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Decision {
    pub terms: Terms,
    /// By seat.
    pub approvals: BTreeMap<ReplicaId, Signature>,
}

/// A decision in the replicated state. Replicas may have seen different quorums, so the approvals are empty until the new
/// epoch has ordered one of them.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Record {
    pub committee: Committee,
    pub decision: Decision,
}

/// Why a replica cannot take part in a decision.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize, thiserror::Error)]
#[non_exhaustive]
pub enum Refusal {
    #[error("the protocol version of the replica's state has no recovery decisions")]
    Version,
    #[error("the replica is still copying the state from its peers")]
    Syncing,
    #[error("the replica is paused, or lacks the keys of a member")]
    Unavailable,
    #[error("the cluster reached epoch {0}, but the replica's database is older")]
    LaterEpoch(u64),
    #[error("the decision is for another state than the replica's")]
    OtherState,
    #[error("the replica has restarted since the decision was drafted, or was not included")]
    Stale,
    #[error("the approvals are missing or invalid")]
    Approvals,
    #[error("a member has approved too many attempts: restart the replica")]
    TooMany,
    #[error("this is not the member's approval key, which --approval-key FILE must name")]
    Unauthorized,
}

impl Terms {
    /// What an approval key signs.
    pub fn digest(&self) -> Digest {
        hash("torrens v1 recovery decision", &[&codec::encode(self)])
    }

    /// Whether the commit at `height` is given up, in a history that had reached `epoch` without this decision.
    pub fn discards(&self, epoch: u64, height: u64) -> bool {
        epoch > self.cut.epoch || height > self.cut.progress.height
    }

    /// Whether these terms keep the same state of the same cluster as `other`, and have the same approval keys.
    ///
    /// The roots may differ, because replicas can sign one without a commit. The cut has a checksum of the state.
    pub fn has_state_of(&self, other: &Self) -> bool {
        self.cut == other.cut
            && self.root.head.network == other.root.head.network
            && self.members.iter().map(|it| &it.approval_keys).eq(other.members.iter().map(|it| &it.approval_keys))
    }

    /// The time from which every new decision has a higher epoch. Operators approve these terms no earlier, so that a second
    /// recovery outranks this one however soon it follows.
    pub fn settled_at(&self) -> Timestamp {
        Timestamp(CLOCK_ORIGIN.0 + (self.epoch.min(MAX_CLOCK_EPOCH) + 1) * RECOVERY_INTERVAL_MS)
    }

    pub fn nonce(&self, seat: ReplicaId) -> Option<[u8; 32]> {
        self.members.get(seat.index())?.nonce
    }

    /// Whether these terms include the `offer` of the replica in `seat`.
    pub fn includes(&self, seat: ReplicaId, offer: &Self) -> bool {
        let is_fresh = self.nonce(seat) == offer.nonce(seat) || FixedBug::DecisionReplayed.is_planted();
        self.nonce(seat).is_some() && is_fresh && self.epoch >= offer.epoch && self.has_state_of(offer)
    }

    /// Unstable: what blocks and coins carry instead of `epoch`, while this is the latest decision.
    #[doc(hidden)]
    pub fn graph(&self, epoch: u64) -> u64 {
        if FixedBug::GraphUnbound.is_planted() {
            return epoch;
        }
        let Digest(digest) = self.digest();
        (u64::from_be_bytes(std::array::from_fn(|index| digest[index])) >> 2).saturating_add(epoch)
    }

    fn is_signed_by(&self, seat: ReplicaId, message: &Digest, signature: &Signature) -> bool {
        let keys = self.members.get(seat.index()).map_or(&[][..], |member| &member.approval_keys);
        keys.iter().any(|key| key.verify(&message.0, signature))
    }
}

impl Decision {
    /// The seats that have approved, without verification.
    pub fn approvers(&self) -> ReplicaSet {
        self.approvals.keys().copied().collect()
    }

    /// Whether each approval is by a member that takes part. The caller must trust the keys in the terms.
    pub fn is_authentic(&self) -> bool {
        let (terms, digest) = (&self.terms, self.terms.digest());
        self.approvals.iter().all(|(&seat, it)| terms.nonce(seat).is_some() && terms.is_signed_by(seat, &digest, it))
    }
}

impl Record {
    /// Decodes [`DECISIONS_ROW`]. Validating a hostile failure structure can take minutes, so authenticate the row first.
    pub fn from_row(value: &[u8]) -> Option<Vec<Self>> {
        codec::decode(value, value.len()).ok()
    }

    /// Whether a quorum of this cluster's operators has approved the decision.
    pub fn verify(&self, network: &Digest) -> bool {
        self.decision.terms.root.head.network == *network
            && self.decision.is_authentic()
            && self.committee.is_quorum(self.decision.approvers())
    }
}
