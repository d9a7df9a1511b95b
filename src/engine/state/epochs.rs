//! Epochs: how the members, their shares and their keys change while the cluster runs.
//!
//! An epoch has fixed members, a failure structure, one sharing of every threshold key, and its own consensus graph. An
//! [`EpochChange`] starts a [`Transition`] to the next one, during which the cluster keeps working:
//!
//! 1. **Announce.** Newcomers sync the state and follow the log as observers. Every member of the next epoch stores new
//!    block and link keys and publishes them ([`EpochStep::NewKeys`]). Nothing is dealt until all newcomers have, so one
//!    that is absent or cannot write its disk causes no copy of any key.
//! 2. **Reshare.** The current members deal every key to the next ones, who also generate a new coin key
//!    ([`torrens_threshold::keygen`]). If former members could use the state root key and the sealing key, these are
//!    replaced, and a quorum of the current members endorses the new state root key ([`HeadKeyChain`]).
//! 3. **Close.** Once every newcomer and a quorum of the next members have confirmed all their shares, and have said whether
//!    they still have their new keys ([`Rotation`]), sealed requests get no more tickets. The first commit that leaves none to
//!    decrypt closes the epoch. It changes the [`Membership`](crate::membership::Membership), and its state root is a
//!    checkpoint that the outgoing members sign.
//! 4. **Enter.** A replica that has executed that commit and has the signed checkpoint starts the next graph. It erases its
//!    earlier shares and keys when the new epoch has signed a state root.
//!
//! A transition that is cancelled or expires before step 3 leaves the current epoch as it was.
//!
//! # Seats and peer ids
//!
//! A member's *seat* is its index in the committee: its replica id in blocks, proposals and secret sharing. Newcomers take
//! vacated seats first. If the cluster shrinks, the members with the highest seats move into the gaps. A member's *peer id*
//! identifies it on links and never changes.

mod change;
mod closing;
mod exposure;
mod handlers;
mod head_keys;
mod rotation;
mod statement;
mod transition;

use serde::{Deserialize, Serialize};

pub use self::change::{CancelEpoch, EpochChange, MemberCard, RefreshSchedule, Roster, RosterError};
pub(crate) use self::closing::close;
pub use self::exposure::{Exposure, Holders, KeyRange};
pub use self::head_keys::{HeadKeyChain, HeadKeyLink, KEY_REPLACEMENTS_ROW, KeyReplacements};
pub use self::rotation::{Claim, ROTATION_ROW, Rejoining, Rotation, RotationStatement, rejoin_entry, rejoin_epoch};
pub use self::statement::{EpochStatement, EpochStep, NewKeys};
pub use self::transition::{Epochal, Held, PreviousEpoch};
pub(crate) use self::transition::{start_resharing, step};
use crate::decision::Record;
use crate::membership::Member;
use crate::rosters::{Attestations, MemberKeys};
use torrens_core::committee::{Committee, ReplicaId, ReplicaSet};
use torrens_core::crypto::bls::{HeadShare, HeadSignature};
use torrens_core::time::Timestamp;
use torrens_threshold::keys::KeyNumber;

/// The key of the row of [`Epochs`] in [`torrens_core::rows::Table::Meta`]. It is absent until a proposal needs it.
pub const EPOCHS_ROW: &[u8] = b"epochs";

/// The replicated state of epoch changes, beyond what clients need from the membership.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Epochs {
    /// When the latest transition ended, or the schedule was set if that is later.
    pub scheduled_from: Timestamp,
    /// Seconds between automatic refreshes.
    pub refresh_interval: Option<u32>,
    pub transition: Option<Transition>,
    /// Why the latest transition was abandoned, until another one starts.
    pub failure: Option<Failure>,
    pub exposure: Exposure,
    /// When the state root key and the sealing key were generated, as a key number. `None` for those of the genesis.
    pub head_key_number: Option<KeyNumber>,
    /// The peer id that the latest newcomer got.
    pub last_peer_id: Option<ReplicaId>,
    /// The committee and the members of the previous epoch, who sign its closing checkpoint.
    pub previous: Option<(Committee, Vec<Member>)>,
    /// Whether the machine is still replacing exposed keys.
    pub is_replacing_keys: bool,
    /// Stored in [`ROTATION_ROW`], because the encoding of the other fields is released.
    #[serde(skip)]
    pub rotation: Rotation,
    /// Stored in [`KEY_REPLACEMENTS_ROW`], which is proven to clients.
    #[serde(skip)]
    pub key_replacements: KeyReplacements,
    /// The forced recoveries, oldest first. Stored in [`DECISIONS_ROW`](crate::decision::DECISIONS_ROW).
    #[serde(skip)]
    pub decisions: Vec<Record>,
    /// Unstable: stored in [`MEMBER_KEYS_ROW`](crate::rosters::MEMBER_KEYS_ROW).
    #[doc(hidden)]
    #[serde(skip)]
    pub member_keys: MemberKeys,
    /// Unstable: for each roster but the first. Each has a row of its own.
    #[doc(hidden)]
    #[serde(skip)]
    pub roster_endorsements: Vec<std::sync::Arc<Attestations>>,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Transition {
    /// Identifies this attempt, and names the entry of the share store that has each member's new keys.
    pub key_entry: KeyNumber,
    pub committee: Committee,
    /// The members of the next epoch, by seat.
    pub members: Vec<NextMember>,
    pub expires: Timestamp,
    /// Whether the state root key and the sealing key are replaced instead of reshared.
    pub replaces_head_key: bool,
    /// [`EpochChange::replace_keys`].
    pub replaces_all_keys: bool,
    pub phase: Phase,
    /// The current members' shares of the endorsement, until it is complete.
    pub endorsement_shares: Vec<(ReplicaId, HeadShare)>,
    pub endorsement: Option<HeadSignature>,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct NextMember {
    pub peer_id: ReplicaId,
    /// The id under which this member makes statements in the current epoch.
    pub speaker: ReplicaId,
    pub new_keys: Option<NewKeys>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Phase {
    Announcing,
    Resharing,
    /// Enough members are ready. The others have until this time.
    Ready(Timestamp),
    Closing,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Failure {
    pub at: Timestamp,
    pub was_cancelled: bool,
    pub phase: Phase,
    /// The members and newcomers that the transition was waiting for.
    pub missing: Vec<Member>,
}

impl Epochs {
    /// When the next automatic refresh starts.
    pub fn next_refresh(&self) -> Option<Timestamp> {
        let interval = self.refresh_interval.filter(|_| self.transition.is_none())?;
        Some(self.scheduled_from.later_by(interval.into()))
    }

    /// The consensus time at which the next timer of this state expires.
    pub fn next_due(&self) -> Option<Timestamp> {
        let Some(transition) = &self.transition else { return self.next_refresh() };
        Some(match transition.phase {
            Phase::Announcing | Phase::Resharing => transition.expires,
            Phase::Ready(until) => until,
            Phase::Closing => Timestamp(0),
        })
    }
}

impl Transition {
    /// The seats in the next epoch whose members satisfy `condition`.
    pub fn seats(&self, condition: impl Fn(&NextMember) -> bool) -> ReplicaSet {
        self.committee.ids().filter(|seat| condition(&self.members[seat.index()])).collect()
    }

    pub fn member(&self, peer_id: ReplicaId) -> Option<&NextMember> {
        self.members.iter().find(|member| member.peer_id == peer_id)
    }
}

impl Phase {
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Announcing => "announcing",
            Self::Resharing | Self::Ready(_) => "resharing",
            Self::Closing => "closing",
        }
    }
}
