//! The cluster's members and their keys.

use std::net::SocketAddr;

use serde::{Deserialize, Serialize};

use crate::epochs::HeadKeyChain;
use crate::limits::{REVISIONS_PER_EPOCH, REVISIONS_PER_RESHARING};
use crate::rosters::Rosters;
pub use crate::seat_map::SeatMap;
use torrens_core::codec;
use torrens_core::committee::{Committee, ReplicaId, UncheckedCommittee};
use torrens_core::crypto::ed25519::PublicKey;
use torrens_threshold::keys::KeyNumber;

/// The key of the row in [`torrens_core::rows::Table::Meta`] that starts with the [`Membership`]. A machine may append its own
/// settings.
pub const CONFIGURATION_ROW: &[u8] = b"configuration";

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Membership {
    /// Increases with every change to the membership's row.
    pub revision: u64,
    pub epoch: u64,
    /// The failure structure, or `None` while the members have the structure and the shares of the genesis.
    pub committee: Option<Committee>,
    /// Indexed by seat, which is the replica id in consensus and in proposals.
    pub members: Vec<Member>,
    /// The newcomers of the epoch change in progress. They follow the log as observers.
    pub joining: Vec<Member>,
    /// The members that left at the start of this epoch. They follow the log as observers.
    pub former: Vec<Member>,
    /// The keys that have replaced the state root key of the genesis.
    pub head_keys: HeadKeyChain,
    /// The key that requests are sealed to, if it has replaced that of the genesis.
    pub sealing_key: Option<Vec<u8>>,
    /// Unstable: stored in [`ROSTERS_ROW`](crate::rosters::ROSTERS_ROW), because the encoding of the other fields is released.
    #[doc(hidden)]
    #[serde(skip)]
    pub rosters: Rosters,
}

/// A member or newcomer. Its name and addresses are `None` if the genesis has none and no change has set them.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Member {
    /// Identifies it on peer links. Unlike its seat, this never changes. A founder's peer id is
    /// its seat in epoch 0.
    pub peer_id: ReplicaId,
    /// Its first epoch.
    pub joined: u64,
    pub name: Option<String>,
    /// Where the service answers in its own protocol, if it has one.
    pub service: Option<SocketAddr>,
    /// `host:port` of its API for clients.
    pub http: Option<String>,
    /// `host:port` for other replicas.
    pub peers: Option<String>,
    /// Signs blocks and statements.
    pub block_key: PublicKey,
    /// Authenticates TLS connections from replicas and clients.
    pub link_key: PublicKey,
    /// Signs approvals. It is the member's first block key until it registers an offline key.
    pub approval_key: PublicKey,
    /// The entry of its share store that its block key derives from, or `None` while it has its first block key.
    pub key_entry: Option<KeyNumber>,
}

impl Membership {
    /// The membership of a genesis. Assigns the peer ids.
    pub fn founding(mut members: Vec<Member>) -> Self {
        members.iter_mut().zip(0..).for_each(|(member, seat)| member.peer_id = ReplicaId(seat));
        let (committee, joining, former, head_keys, sealing_key, rosters) = Default::default();
        Self { revision: 0, epoch: 0, committee, members, joining, former, head_keys, sealing_key, rosters }
    }

    /// Decodes the start of [`CONFIGURATION_ROW`]. Validating a hostile failure structure can take minutes, so
    /// authenticate the row first.
    pub fn from_row(value: &[u8]) -> Option<Self> {
        Some(postcard::take_from_bytes(value).ok()?.0)
    }

    /// Unstable: decodes only [`Self::head_keys`], in linear time. The chain is needed to authenticate the row.
    #[doc(hidden)]
    pub fn head_keys_from_row(value: &[u8]) -> Option<HeadKeyChain> {
        type EarlierFields = (u64, u64, Option<UncheckedCommittee>, [Vec<Member>; 3]);
        codec::peek::<(EarlierFields, HeadKeyChain)>(value).map(|(_, chain)| chain)
    }

    /// The epoch that the latest [forced recovery](crate::decision) started, or 0 if there was none.
    pub fn recovery_epoch(&self) -> u64 {
        self.revision / REVISIONS_PER_EPOCH
    }

    /// Unstable: the number of resharings since the genesis.
    #[doc(hidden)]
    pub fn resharings(&self) -> u64 {
        let since_recovery = self.epoch.saturating_sub(self.recovery_epoch());
        self.recovered_resharings()
            .saturating_add(since_recovery)
            .min(REVISIONS_PER_EPOCH / REVISIONS_PER_RESHARING / 2)
    }

    /// [`Self::resharings`] at the latest forced recovery.
    fn recovered_resharings(&self) -> u64 {
        self.revision % REVISIONS_PER_EPOCH / REVISIONS_PER_RESHARING
    }

    /// Enters the epoch of a forced recovery.
    pub(crate) fn recover(&mut self, epoch: u64) {
        (self.epoch, self.revision) =
            (epoch, epoch * REVISIONS_PER_EPOCH + self.resharings() * REVISIONS_PER_RESHARING);
    }

    /// Whether this comes from a forced recovery whose operators were unaware of the epoch of `known`, or gave up its shares.
    /// Further resharings and recoveries can hide a lost refresh, which they have made good, but never a lost removal.
    pub fn undoes(&self, known: &Self) -> bool {
        let had_left = |member: &Member| member.joined <= known.epoch && known.seat_of(member.peer_id).is_none();
        known.recovery_epoch() < self.recovery_epoch()
            && (self.recovery_epoch() <= known.epoch
                || self.recovered_resharings() < known.resharings()
                || self.members.iter().any(had_left))
    }

    /// Unstable: whether a state root of `signed_epoch` shows that the founding shares have been replaced. A forced recovery
    /// starts an epoch without replacing any.
    #[doc(hidden)]
    pub fn has_replaced_founding_shares(&self, signed_epoch: u64) -> bool {
        self.committee.is_some() && signed_epoch >= self.epoch.min(self.recovery_epoch() + 1)
    }

    /// [`Member::founding_seat`], by seat.
    pub fn founding_seats(&self) -> Vec<Option<ReplicaId>> {
        self.members.iter().map(Member::founding_seat).collect()
    }

    pub fn member(&self, id: ReplicaId) -> Option<&Member> {
        self.members.get(id.index())
    }

    /// The members, the newcomers and those that have just left: all that have peer links.
    pub fn peers(&self) -> impl Iterator<Item = &Member> {
        self.members.iter().chain(&self.joining).chain(&self.former)
    }

    pub fn peer(&self, peer_id: ReplicaId) -> Option<&Member> {
        self.peers().find(|member| member.peer_id == peer_id)
    }

    /// The seat of the member with this peer id.
    pub fn seat_of(&self, peer_id: ReplicaId) -> Option<ReplicaId> {
        position(self.members.iter(), peer_id)
    }

    /// The id under which the member or newcomer with this peer id makes statements.
    pub fn speaker_of(&self, peer_id: ReplicaId) -> Option<ReplicaId> {
        position(self.members.iter().chain(&self.joining), peer_id)
    }

    /// Whether any peer uses `key`, for any purpose.
    pub fn is_member_key(&self, key: &PublicKey) -> bool {
        self.peers().any(|member| member.uses(key))
    }
}

impl SeatMap {
    pub fn between(previous: &Membership, next: &Membership) -> Self {
        Self::new(previous.members.iter().map(|member| next.seat_of(member.peer_id)), next.members.len())
    }
}

fn position<'a>(members: impl Iterator<Item = &'a Member>, peer_id: ReplicaId) -> Option<ReplicaId> {
    members.zip(0..).find(|(member, _)| member.peer_id == peer_id).map(|(_, index)| ReplicaId(index))
}

impl Member {
    pub fn new(block_key: PublicKey, link_key: PublicKey) -> Self {
        Self {
            peer_id: ReplicaId(0),
            joined: 0,
            name: None,
            service: None,
            http: None,
            peers: None,
            block_key,
            link_key,
            approval_key: block_key,
            key_entry: None,
        }
    }

    /// Its index in the genesis, if it is a founder.
    pub fn founding_seat(&self) -> Option<ReplicaId> {
        (self.joined == 0).then_some(self.peer_id)
    }

    pub fn uses(&self, key: &PublicKey) -> bool {
        [self.block_key, self.link_key, self.approval_key].contains(key)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::epochs::HeadKeyLink;
    use torrens_core::committee::{FailProne, Part};
    use torrens_core::crypto::bls::HeadSignature;
    use torrens_core::crypto::ed25519::SecretKey;

    #[test]
    fn the_state_root_keys_are_decoded_without_validating_the_structure() {
        let endorsement = HeadSignature::from_bytes(&[2; 96]);
        let chain = HeadKeyChain(vec![HeadKeyLink { epoch: 1, key: vec![3; 48], endorsement }]);
        let key = SecretKey::from_seed(&[1; 32]).public();
        let members = |count| vec![Member::new(key, key); count];
        let mut row = codec::encode(&Membership {
            committee: Some(Committee::general(7, FailProne(vec![vec![Part::Replicas(1)]; 2])).unwrap()),
            joining: members(2),
            former: members(1),
            head_keys: chain.clone(),
            ..Membership::founding(members(7))
        });
        assert_eq!(Membership::from_row(&row).unwrap().head_keys, chain);
        // Validation rejects a committee of three.
        assert_eq!(std::mem::replace(&mut row[4], 3), 7);
        assert_eq!(Membership::from_row(&row), None);
        assert_eq!(Membership::head_keys_from_row(&row), Some(chain));
        assert!((0..row.len() - 1).all(|length| Membership::head_keys_from_row(&row[..length]).is_none()));
    }
}
