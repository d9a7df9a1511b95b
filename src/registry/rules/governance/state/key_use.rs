//! Which approval keys are pending, and when each last signed.
//!
//! The configuration lists a new key at once, because clients find a signer's seat by it.

use std::borrow::Cow;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::{Configuration, Governance};
use torrens_core::codec;
use torrens_core::committee::ReplicaId;
use torrens_core::crypto::ed25519::PublicKey;
use torrens_core::rows::{Row, Table};
use torrens_core::time::Timestamp;

/// The key of the row in [`Table::Meta`].
pub(super) const ROW: &[u8] = b"approval-key-use";

/// The state of the approval key that the configuration lists for a member.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum KeyUse {
    /// It has never signed, so this earlier key is valid too.
    Pending {
        previous: PublicKey,
    },
    Signed(Timestamp),
}

impl Governance {
    fn key_use(&self, seat: ReplicaId) -> Option<KeyUse> {
        self.key_uses.get(&self.configuration.member(seat)?.peer_id).copied()
    }

    /// Unstable: the key that stays valid while the member's approval key is pending.
    #[doc(hidden)]
    pub fn previous_key(&self, seat: ReplicaId) -> Option<PublicKey> {
        if let KeyUse::Pending { previous } = self.key_use(seat)? { Some(previous) } else { None }
    }

    /// Unstable: the configuration with the previous approval keys in place of the pending ones.
    ///
    /// A member can register anybody's key as pending at no cost. If that counted as a use of the key, the member could
    /// block every change that introduces one, including its own replacement.
    #[doc(hidden)]
    pub fn without_pending_keys(&self) -> Cow<'_, Configuration> {
        let mut configuration = Cow::Borrowed(self.configuration());
        for (peer_id, key_use) in self.key_uses.iter() {
            if let (KeyUse::Pending { previous }, Some(seat)) = (key_use, self.configuration.seat_of(*peer_id)) {
                configuration.to_mut().members[seat.index()].approval_key = *previous;
            }
        }
        configuration
    }

    /// Unstable: when the member's approval key last signed.
    #[doc(hidden)]
    pub fn last_signed(&self, seat: ReplicaId) -> Option<Timestamp> {
        if let KeyUse::Signed(at) = self.key_use(seat)? { Some(at) } else { None }
    }

    /// Unstable: `None` stands for a key that is not pending and has not signed.
    #[doc(hidden)]
    pub fn set_key_use(&mut self, seat: ReplicaId, state: Option<KeyUse>) -> Option<Row> {
        let peer_id = self.configuration.member(seat).filter(|_| self.key_use(seat) != state)?.peer_id;
        let all = Arc::make_mut(&mut self.key_uses);
        all.remove(&peer_id);
        all.extend(state.map(|state| (peer_id, state)));
        Some(self.key_use_row())
    }

    /// Unstable: drops the entries of former members, because peer ids are reused.
    #[doc(hidden)]
    pub fn forget_former_keys(&mut self) -> Option<Row> {
        let (before, configuration) = (self.key_uses.len(), &self.configuration);
        Arc::make_mut(&mut self.key_uses).retain(|peer_id, _| configuration.seat_of(*peer_id).is_some());
        (self.key_uses.len() < before).then(|| self.key_use_row())
    }

    fn key_use_row(&self) -> Row {
        Row::put(Table::Meta, ROW, codec::encode(&*self.key_uses))
    }
}
