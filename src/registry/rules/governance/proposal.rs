//! A proposal, and the text form in which it reaches a machine without a network.

use std::fmt;

use data_encoding::BASE64URL_NOPAD;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::Change;
use crate::limits::MAX_OPERATION;
use torrens_core::codec;
use torrens_core::committee::ReplicaId;
use torrens_core::crypto::digest::{Digest, Domain};
use torrens_core::internal::{Countersignature, decode_with};
use torrens_core::time::Timestamp;

const DRAFT: &str = "torrens-proposal:";

static ID: Domain = Domain::new("torrens v1 proposal");

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Proposal {
    pub author: ReplicaId,
    pub change: Change,
    /// The revision of the change's subject that the author saw.
    pub revision: u64,
    /// The consensus time by which it must be approved.
    pub expires: Timestamp,
    /// Distinguishes it from an otherwise equal proposal that was withdrawn.
    pub nonce: [u8; 16],
}

impl Proposal {
    /// Its id in the cluster whose genesis has this digest.
    pub fn id(&self, network: &Digest) -> Digest {
        ID.hash(&[&network.0, &codec::encode(self)])
    }

    /// Unstable: whether the approval of the member with this seat and peer id would count.
    #[doc(hidden)]
    pub fn needs(&self, seat: ReplicaId, peer_id: ReplicaId) -> bool {
        match &self.change {
            Change::Rejoin(rejoin) => rejoin.peer_ids().all(|rejoining| rejoining != peer_id),
            change => change.describe().decided_by().is_none_or(|decider| decider == seat),
        }
    }
}

/// A proposal and its cluster: everything that is needed to review and sign it offline.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Draft {
    pub network: Digest,
    pub proposal: Proposal,
}

impl Draft {
    pub fn id(&self) -> Digest {
        self.proposal.id(&self.network)
    }

    /// The inverse of [`fmt::Display`].
    pub fn parse(text: &str) -> Option<Self> {
        from_token(text, DRAFT)
    }
}

impl fmt::Display for Draft {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write_token(f, DRAFT, self)
    }
}

pub(super) fn from_token<T: Serialize + DeserializeOwned>(text: &str, prefix: &str) -> Option<T> {
    codec::decode(&token_bytes(text, prefix)?, MAX_OPERATION).ok()
}

pub(super) fn token_bytes(text: &str, prefix: &str) -> Option<Vec<u8>> {
    BASE64URL_NOPAD.decode(text.trim().strip_prefix(prefix)?.as_bytes()).ok()
}

/// Decodes what an approval key of either kind has signed.
pub(super) fn decode_signed<T: Serialize + DeserializeOwned>(fields: &[u8]) -> Option<(T, Option<Countersignature>)> {
    (fields.len() <= MAX_OPERATION).then(|| decode_with(fields, MAX_OPERATION).ok())?
}

pub(super) fn write_token(f: &mut fmt::Formatter<'_>, prefix: &str, value: &impl Serialize) -> fmt::Result {
    write_token_bytes(f, prefix, &codec::encode(value))
}

pub(super) fn write_token_bytes(f: &mut fmt::Formatter<'_>, prefix: &str, bytes: &[u8]) -> fmt::Result {
    write!(f, "{prefix}{}", BASE64URL_NOPAD.encode(bytes))
}
