//! Statements: what a replica reports to the replicated state without its operator.
//!
//! A statement is a request signed with the replica's block-signing key, so any replica can propose it. It is valid for
//! [`STATEMENT_VALIDITY_MS`] and executes at most once. Statements can be reordered within that time, so a handler that
//! keeps the latest value must compare [`Origin::made`]. Every machine's statements include the steps of key generation and
//! of epoch changes.

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::limits::{MAX_OPERATION, STATEMENT_VALIDITY_MS};
use torrens_core::codec;
use torrens_core::committee::ReplicaId;
use torrens_core::crypto::digest::{Digest, Domain};
use torrens_core::crypto::ed25519::{PublicKey, SecretKey, Signature};
use torrens_core::internal::{COUNTERSIGNATURE_BYTES, Countersignature, MemberSecret};
use torrens_core::time::Timestamp;

/// The prefix of an encoded [`SignedStatement`].
const MARK: &[u8; 32] = b"torrens: statement of a replica ";

static SIGNED: Domain = Domain::new("torrens v1 statement");
static COUNTERSIGNED: Domain = Domain::new("torrens v1 statement countersignature");

/// Who made a statement, and when.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Origin {
    /// The author's seat. The newcomers in [`crate::membership::Membership::joining`] are numbered after the last seat.
    pub member: ReplicaId,
    /// The replica's own estimate of consensus time.
    pub made: Timestamp,
}

/// A statement with a signature, which is not verified yet. Its encoding has at most [`MAX_OPERATION`] bytes.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct SignedStatement<T> {
    pub statement: T,
    pub origin: Origin,
    signature: Signature,
}

/// Whether `bytes` start like a statement.
pub fn is_statement(bytes: &[u8]) -> bool {
    bytes.starts_with(MARK)
}

/// Unstable: whether an encoded statement ends with the countersignature of this identity.
#[doc(hidden)]
pub fn is_countersigned_by(bytes: &[u8], network: &Digest, identity: &PublicKey) -> bool {
    bytes.split_last_chunk::<COUNTERSIGNATURE_BYTES>().is_some_and(|(signed, countersignature)| {
        Countersignature(countersignature.to_vec()).verify(identity, &COUNTERSIGNED.hash(&[&network.0, signed]))
    })
}

impl<T: Serialize + DeserializeOwned> SignedStatement<T> {
    /// Signs a statement. `key` is the member's block-signing key.
    pub fn new(statement: T, network: &Digest, origin: Origin, key: &SecretKey) -> Self {
        Self { signature: key.sign(&digest(&statement, network, origin).0), statement, origin }
    }

    pub fn verify(&self, network: &Digest, key: &PublicKey) -> bool {
        key.verify(&digest(&self.statement, network, self.origin).0, &self.signature)
    }

    pub fn valid_until(&self) -> Timestamp {
        Timestamp(self.origin.made.0.saturating_add(STATEMENT_VALIDITY_MS))
    }

    pub fn to_bytes(&self) -> Vec<u8> {
        [&MARK[..], &codec::encode(self)].concat()
    }

    /// Unstable: the encoding in a post-quantum epoch.
    #[doc(hidden)]
    pub fn to_countersigned_bytes(&self, network: &Digest, member: &MemberSecret) -> Vec<u8> {
        let bytes = self.to_bytes();
        let Countersignature(countersignature) = member.countersign(&COUNTERSIGNED.hash(&[&network.0, &bytes]));
        [bytes, countersignature].concat()
    }

    /// Unstable: the inverse of [`Self::to_countersigned_bytes`]. It verifies nothing.
    #[doc(hidden)]
    pub fn from_countersigned_bytes(bytes: &[u8]) -> Option<Self> {
        Self::from_bytes(bytes.split_last_chunk::<COUNTERSIGNATURE_BYTES>()?.0)
    }

    /// [`is_statement`].
    pub fn is_meant(bytes: &[u8]) -> bool {
        is_statement(bytes)
    }

    pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
        codec::decode(bytes.strip_prefix(MARK)?, MAX_OPERATION - MARK.len()).ok()
    }
}

fn digest(statement: &impl Serialize, network: &Digest, origin: Origin) -> Digest {
    SIGNED.hash(&[&network.0, &codec::encode(&origin), &codec::encode(statement)])
}
