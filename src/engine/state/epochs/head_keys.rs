//! The chain from the state root key of the genesis to the current one.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::head::SignedHead;
use crate::progress::Progress;
use torrens_core::crypto::bls::{HeadKey, HeadSignature};
use torrens_core::crypto::digest::{Digest, hash};

/// The key of the row of [`KeyReplacements`] in [`torrens_core::rows::Table::Meta`]. It is absent while there are none.
pub const KEY_REPLACEMENTS_ROW: &[u8] = b"state-root-key-replacements";

/// The last commit under each replaced key, by [`HeadKeyLink::epoch`] of the next key.
pub type KeyReplacements = BTreeMap<u64, Progress>;

/// Every replacement of the state root key, oldest first. Each key is endorsed by the one before it.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
pub struct HeadKeyChain(pub Vec<HeadKeyLink>);

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct HeadKeyLink {
    /// The first epoch whose state roots the key signs.
    pub epoch: u64,
    /// As [`HeadKey::to_bytes`] encodes it.
    pub key: Vec<u8>,
    pub endorsement: HeadSignature,
}

impl HeadKeyLink {
    /// What the previous key signs. No state root has this digest, because the hash domains differ.
    pub fn message(network: &Digest, epoch: u64, key: &HeadKey) -> Digest {
        hash("torrens v1 next state root key", &[&network.0, &epoch.to_be_bytes(), &key.to_bytes()])
    }

    fn key(&self) -> Option<HeadKey> {
        HeadKey::from_bytes(self.key.as_slice().try_into().ok()?)
    }
}

impl HeadKeyChain {
    /// The key of `epoch`, without verifying the chain. `None` if it is malformed.
    pub fn key_of(&self, founding: &HeadKey, epoch: u64) -> Option<HeadKey> {
        self.0.iter().rfind(|link| link.epoch <= epoch).map_or(Some(*founding), HeadKeyLink::key)
    }

    /// Whether this chain continues `trusted`, with a valid endorsement for each further key. Each costs two pairings.
    pub fn extends(&self, trusted: &Self, founding: &HeadKey, network: &Digest) -> bool {
        let Some(further) = self.0.strip_prefix(&trusted.0[..]) else { return false };
        let last = trusted.0.last().map_or(0, |link| link.epoch);
        let follow = |(previous, since): (HeadKey, u64), link: &HeadKeyLink| {
            let key = link.key().filter(|_| link.epoch > since)?;
            let message = HeadKeyLink::message(network, link.epoch, &key);
            previous.verify(&message, &link.endorsement).then_some((key, link.epoch))
        };
        trusted.key_of(founding, last).and_then(|key| further.iter().try_fold((key, last), follow)).is_some()
    }

    /// Whether the key of the head's epoch signed this state root. The chain must be trusted.
    #[allow(clippy::disallowed_methods, reason = "it is banned too")]
    pub fn has_signed(&self, signed: &SignedHead, founding: &HeadKey, network: Digest) -> bool {
        self.key_of(founding, signed.head.epoch).is_some_and(|key| signed.verify(&key, network))
    }
}
