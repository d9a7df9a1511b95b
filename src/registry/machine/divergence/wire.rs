//! The messages of a comparison. The links authenticate their senders.
//!
//! Earlier releases close a link on an unknown message type. These messages therefore travel as state sync messages for a
//! height that no state has. Such a release ignores a query, and refuses the [`PROBE`] that follows it.

use serde::{Deserialize, Serialize};

use super::history::Summary;
use crate::limits::MAX_HISTORY_MESSAGE;
use torrens_core::codec;
use torrens_state::message::{PeerMessage, StatePart};

const HEIGHT: u64 = u64::MAX;

pub const PROBE: PeerMessage = PeerMessage::StateQuery { height: HEIGHT, part: StatePart::Manifest };
/// The sender cannot compare histories.
pub const REFUSAL: PeerMessage = PeerMessage::StateRefusal { height: HEIGHT };

pub type Nonce = [u8; 32];

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Message {
    pub nonce: Nonce,
    /// The sender's history.
    pub summary: Summary,
    /// `None` in a query.
    pub answer: Option<Answer>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Answer {
    /// A random value that changes whenever the sender opens a database. Until then, its history only grows.
    pub instance: Nonce,
    /// Whether the two histories conflict.
    pub conflicts: bool,
    /// Whether a quorum shares the sender's history.
    pub has_quorum: bool,
}

impl Message {
    pub fn encode(&self) -> PeerMessage {
        PeerMessage::StateAnswer { height: HEIGHT, part: StatePart::Manifest, bytes: codec::encode(self) }
    }

    pub fn decode(message: &PeerMessage) -> Option<Self> {
        let PeerMessage::StateAnswer { height: HEIGHT, bytes, .. } = message else { return None };
        codec::decode(bytes, MAX_HISTORY_MESSAGE).ok()
    }
}

pub fn is_comparison(message: &PeerMessage) -> bool {
    matches!(message, PeerMessage::StateAnswer { height: HEIGHT, .. }) || [PROBE, REFUSAL].contains(message)
}
