//! Proofs of the state that need only the genesis to verify.

use serde::{Deserialize, Serialize};

use crate::limits::MAX_ROW_RECEIPT;
use crate::{Genesis, MEMBERSHIP_ROW, Outcome};
use torrens_core::codec;
use torrens_core::crypto::digest::Digest;
use torrens_core::crypto::merkle::Proof;
use torrens_core::rows::Table;
use torrens_state::epochs::HeadKeyChain;
use torrens_state::head::SignedHead;
use torrens_state::membership::Membership;

const MARK: &[u8] = b"torrens receipt 1\n";

/// A row, or its absence, with a Merkle proof to a state root that a quorum has signed.
///
/// It shows the state at the height and time in [`Self::head`], which need not be the latest. Former members who kept
/// enough shares of a replaced state root key can forge receipts under it. A verifier that knows of a replacement
/// excludes those with [`Self::follows`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Receipt {
    pub table: Table,
    pub key: Vec<u8>,
    /// `None` if there is no such row.
    pub value: Option<Vec<u8>>,
    pub proof: Proof,
    pub head: SignedHead,
    /// Leads from the state root key in the genesis to the one that signed the head.
    pub head_keys: HeadKeyChain,
}

/// Why a [`Receipt`] proves nothing, or not what was asked.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ReceiptError {
    #[error("the receipt is malformed")]
    Malformed,
    #[error("the receipt is from another cluster")]
    WrongNetwork,
    #[error("the receipt is about another row")]
    WrongSubject,
    #[error("the proof does not lead to the state root")]
    Proof,
    #[error("the chain of state root keys does not start at the genesis, or has an invalid endorsement")]
    KeyChain,
    #[error("the state root is not signed by the key of its epoch")]
    Signature,
    #[error("the state root key that signed the receipt has been replaced: get a newer receipt")]
    Superseded,
}

impl Receipt {
    /// Verifies whichever row the receipt names. The other methods also check that it is the right one.
    #[allow(clippy::disallowed_methods, reason = "services have no rosters")]
    pub fn verify(&self, genesis: &Genesis) -> Result<(), ReceiptError> {
        let (head, founding, network) = (&self.head.head, genesis.head_key(), genesis.network());
        if head.network != network {
            Err(ReceiptError::WrongNetwork)
        } else if !self.proof.shows(&head.root, self.table, &self.key, self.value.as_deref()) {
            Err(ReceiptError::Proof)
        } else if !self.head_keys.extends(&HeadKeyChain::default(), &founding, &network) {
            Err(ReceiptError::KeyChain)
        } else if !self.head_keys.has_signed(&self.head, &founding, network) {
            Err(ReceiptError::Signature)
        } else {
            Ok(())
        }
    }

    /// The verified value of the service's row with this key.
    pub fn row(&self, genesis: &Genesis, key: impl AsRef<[u8]>) -> Result<Option<&[u8]>, ReceiptError> {
        self.value_of(genesis, Table::SERVICE, key.as_ref())
    }

    /// The verified outcome of the request with this id. `None` means that it had not executed yet, or that its outcome
    /// had been pruned.
    pub fn outcome(&self, genesis: &Genesis, request: &Digest) -> Result<Option<Outcome>, ReceiptError> {
        let value = self.value_of(genesis, Table::Outcome, &request.0)?;
        value.map(|value| Outcome::from_row(value).ok_or(ReceiptError::WrongSubject)).transpose()
    }

    /// The verified membership. The receipt [follows](Self::follows) the membership's own chain of keys, so a caller that
    /// compares that chain with the one it knows also excludes receipts under a replaced key.
    pub fn membership(&self, genesis: &Genesis) -> Result<Membership, ReceiptError> {
        let row = self.value_of(genesis, Table::Meta, MEMBERSHIP_ROW)?;
        let membership = row.and_then(Membership::from_row).ok_or(ReceiptError::Malformed)?;
        if self.follows(&membership.head_keys) { Ok(membership) } else { Err(ReceiptError::Superseded) }
    }

    /// Whether the receipt relies on the last key of `known`, or on a successor of it. This does not verify the receipt.
    #[must_use]
    pub fn follows(&self, known: &HeadKeyChain) -> bool {
        self.head_keys.0.starts_with(&known.0) && known.0.last().is_none_or(|link| link.epoch <= self.head.head.epoch)
    }

    fn value_of(&self, genesis: &Genesis, table: Table, key: &[u8]) -> Result<Option<&[u8]>, ReceiptError> {
        if self.table != table || self.key != key {
            return Err(ReceiptError::WrongSubject);
        }
        self.verify(genesis).map(|()| self.value.as_deref())
    }

    pub fn to_bytes(&self) -> Vec<u8> {
        [MARK, &codec::encode(self)].concat()
    }

    /// Decodes a receipt without verifying it.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, ReceiptError> {
        bytes
            .strip_prefix(MARK)
            .and_then(|rest| codec::decode(rest, MAX_ROW_RECEIPT).ok())
            .ok_or(ReceiptError::Malformed)
    }
}
