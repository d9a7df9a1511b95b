//! What the genesis of a post-quantum cluster has beyond its curve keys.
//!
//! Specification: `docs/developers/post-quantum-clusters.md#founding`.

use super::Genesis;
use torrens_core::crypto::ed25519::PublicKey;
use torrens_core::internal::MemberKey;
use torrens_registry::directory::rules::WITH_POST_QUANTUM_KEYS;
use torrens_state::rosters::{MAX_ROSTER_MEMBERS, Roster};
use torrens_zone::master::ZoneFile;
use torrens_zone::rrset::{Rrset, Rtype};

/// The fields of [`Genesis`] are frozen, so the first zone stores these in RRsets of meta-types.
pub(super) const RTYPES: [Rtype; 2] = [MEMBER_KEYS_RTYPE, INVITATION_KEY_RTYPE];
const MEMBER_KEYS_RTYPE: Rtype = Rtype(144);
/// Unstable: the Ed25519 half of a post-quantum registry key.
pub const INVITATION_KEY_RTYPE: Rtype = Rtype(145);

/// Unstable: makes the first zone of a plan carry that half into the genesis.
pub fn mark_invitation_key(zone: &mut ZoneFile, half: PublicKey) {
    let rrset = Rrset::new(INVITATION_KEY_RTYPE, 0, vec![half.0.to_vec()]);
    zone.records.insert((zone.apex.clone(), INVITATION_KEY_RTYPE), rrset);
}

impl Genesis {
    /// By seat. Empty unless the cluster is founded as a post-quantum one.
    pub(crate) fn member_keys(&self) -> Vec<MemberKey> {
        self.read(MEMBER_KEYS_RTYPE, WITH_POST_QUANTUM_KEYS).unwrap_or_default()
    }

    /// Unstable: the genesis must have a zone, and a post-quantum registry key.
    #[doc(hidden)]
    pub fn set_member_keys(&mut self, keys: Vec<MemberKey>) {
        self.store(MEMBER_KEYS_RTYPE, &keys);
    }

    pub(crate) fn roster(&self) -> Option<Roster> {
        let members: Vec<PublicKey> = self.member_keys().iter().map(MemberKey::identity).collect();
        (!members.is_empty()).then(|| Roster { since: 0, committee: self.committee.clone(), members })
    }

    /// Whether it has no member keys, or one for each seat and a post-quantum registry key.
    pub(super) fn are_member_keys_sound(&self) -> bool {
        let is_complete = |count| count == self.committee.len() && count <= MAX_ROSTER_MEMBERS;
        let keys = self.read::<Vec<MemberKey>>(MEMBER_KEYS_RTYPE, WITH_POST_QUANTUM_KEYS);
        keys.is_some_and(|keys| keys.is_empty() || is_complete(keys.len()) && self.registry.is_post_quantum())
    }

    pub(crate) fn invitation_key(&self) -> Option<PublicKey> {
        let (_, rrset) = self.zones.first()?.records.iter().find(|(_, it)| it.rtype == INVITATION_KEY_RTYPE)?;
        rrset.rdatas().first()?[..].try_into().ok().map(PublicKey)
    }
}
