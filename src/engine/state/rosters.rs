//! Unstable: the members' post-quantum identities in each epoch, and the quorums of countersignatures that they vouch with.
//!
//! Specification: `docs/developers/post-quantum-clusters.md#rosters`.

mod change;
mod proof;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

pub use self::change::{
    MEMBER_KEYS_ROW, MemberKeys, RosterStatement, load_endorsements, needed_from, speakers, start_migration,
    store_founding_roster,
};
pub(crate) use self::change::{NextRoster, next_roster, record_endorsement};
pub use self::proof::RosterProof;
use crate::head::Head;
use crate::membership::{Member, Membership};
use torrens_core::codec;
use torrens_core::committee::{Committee, ReplicaId};
use torrens_core::crypto::digest::{Digest, hash};
use torrens_core::crypto::ed25519::PublicKey;
use torrens_core::internal::{COUNTERSIGNATURE_BYTES, Countersignature, FixedBug};

/// The key of the row of [`Rosters`] in [`torrens_core::rows::Table::Meta`]. It is absent while there are none.
pub const ROSTERS_ROW: &[u8] = b"rosters";

/// Members of a roster. The countersignatures of a quorum must fit into one request.
pub const MAX_ROSTER_MEMBERS: usize = 13;
/// Signatures in all endorsements, which every proof carries: 85 changes of four members, or 28 of thirteen.
pub const MAX_ENDORSEMENTS: usize = 256;
/// Bytes of a peer message with a state root and its attestations.
pub const MAX_ATTESTED_HEAD: usize =
    crate::limits::MAX_HEAD_MESSAGE + MAX_ROSTER_MEMBERS * (COUNTERSIGNATURE_BYTES + 3);

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Roster {
    /// Its first epoch.
    pub since: u64,
    pub committee: Committee,
    /// Identities, by seat.
    pub members: Vec<PublicKey>,
}

/// Every roster of a cluster, oldest first. A cluster without any is not post-quantum.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
pub struct Rosters {
    pub all: Vec<Roster>,
    /// The members when the last roster took effect. Its cluster file lists them, so it stays the same.
    pub listed: Vec<Member>,
}

/// Countersignatures on one message, by seat.
pub type Attestations = BTreeMap<ReplicaId, Countersignature>;

impl Roster {
    pub fn digest(&self, network: &Digest) -> Digest {
        digest_of(network, &codec::encode(self))
    }

    /// What a member signs to attest a state root. It names the roster, so that a cancelled one can never be proven.
    pub fn attestation_message(&self, head: &Head) -> Digest {
        let roster =
            if FixedBug::AttestationWithoutRoster.is_planted() { Digest::ZERO } else { self.digest(&head.network) };
        hash("torrens v1 attestation", &[&roster.0, &head.digest().0])
    }

    /// What a member signs to endorse the encoded roster that follows this one.
    pub fn endorsement_message(&self, network: &Digest, next: &[u8]) -> Digest {
        hash("torrens v1 next roster", &[&self.digest(network).0, &digest_of(network, next).0])
    }

    #[must_use]
    pub fn is_signed_by(&self, seat: ReplicaId, message: &Digest, signature: &Countersignature) -> bool {
        self.members.get(seat.index()).is_some_and(|identity| signature.verify(identity, message))
    }

    /// Whether a quorum has signed `message`, and nothing else is among the signatures.
    #[must_use]
    pub fn has_signed(&self, message: &Digest, signatures: &Attestations) -> bool {
        signatures.keys().all(|seat| self.committee.contains(*seat))
            && self.committee.is_quorum(signatures.keys().copied().collect())
            && signatures.iter().all(|(seat, signature)| self.is_signed_by(*seat, message, signature))
    }
}

fn digest_of(network: &Digest, encoded: &[u8]) -> Digest {
    hash("torrens v1 roster", &[&network.0, encoded])
}

impl Membership {
    /// Unstable: puts a roster of the current members in force. Each curve approval key must be an online one, because the
    /// member key replaces it.
    #[doc(hidden)]
    pub fn add_roster(&mut self, roster: Roster) {
        let members = self.members.iter_mut().zip(&roster.members);
        members.filter(|(it, _)| !it.approval_key.is_post_quantum()).for_each(|(it, key)| it.approval_key = *key);
        self.rosters.all.push(roster);
        self.rosters.listed.clone_from(&self.members);
    }
}

impl Rosters {
    pub fn from_row(value: &[u8]) -> Option<Self> {
        codec::decode(value, value.len()).ok()
    }

    pub fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    /// The roster whose members countersign the blocks and statements of `epoch`.
    pub fn in_epoch(&self, epoch: u64) -> Option<&Roster> {
        self.all.iter().rfind(|roster| roster.since <= epoch)
    }

    /// The roster that attests a state root. The first one also attests the checkpoint that introduces it.
    pub fn of(&self, head: &Head) -> Option<&Roster> {
        self.in_epoch(head.epoch).or(self.all.first())
    }

    #[must_use]
    pub fn attest(&self, head: &Head, attestations: &Attestations) -> bool {
        self.of(head).is_some_and(|roster| roster.has_signed(&roster.attestation_message(head), attestations))
    }
}
