//! The messages of threshold ECDSA, and how a block carries them.

use serde::{Deserialize, Serialize};

use crate::limits::MAX_ECDSA_MESSAGE;
use crate::task::{Share, ShareEntry, TaskId};
use torrens_core::codec;
use torrens_core::committee::ReplicaId;
use torrens_core::crypto::coin::CoinShare;
use torrens_core::crypto::dealing::{Complaint, TransportKey};
use torrens_core::crypto::ecdsa::{Answer, Dealing, Phase};

/// The payload's encoding is frozen, so a message is the opaque share of this task, which is never opened.
pub const CARRIER: TaskId = TaskId(u64::MAX);

/// The order of the variants is part of the encoding.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) enum Message {
    Enrol(TransportKey),
    Deal { batch: u64, phase: Phase, dealing: Dealing },
    Complain { batch: u64, phase: Phase, dealer: ReplicaId, complaint: Complaint },
    Toss { binding: u64, shares: Vec<CoinShare> },
    Answer { binding: u64, answers: Vec<Answer> },
}

impl Message {
    /// Decodes a coin share or an answer, and returns it with its binding. It skips the large messages unread.
    pub fn decode_for_binding(bytes: &[u8]) -> Option<(u64, Self)> {
        const TOSS_AND_ANSWER: [u8; 2] = [3, 4];
        bytes.first().filter(|variant| TOSS_AND_ANSWER.contains(variant))?;
        match codec::decode(bytes, MAX_ECDSA_MESSAGE).ok()? {
            message @ (Self::Toss { binding, .. } | Self::Answer { binding, .. }) => Some((binding, message)),
            _ => None,
        }
    }

    /// Decodes a dealing, and returns it with its batch and phase. It skips other messages unread.
    pub fn decode_dealing(entry: &ShareEntry) -> Option<(u64, Phase, Dealing)> {
        const DEAL: u8 = 1;
        let ShareEntry { task: CARRIER, share: Share::Rsa(bytes), .. } = entry else { return None };
        bytes.first().filter(|variant| **variant == DEAL)?;
        match codec::decode(bytes, MAX_ECDSA_MESSAGE).ok()? {
            Self::Deal { batch, phase, dealing } => Some((batch, phase, dealing)),
            _ => None,
        }
    }

    pub fn to_entry(&self) -> ShareEntry {
        ShareEntry { task: CARRIER, attempt: 0, share: Share::Rsa(codec::encode(self)) }
    }
}
