//! What an approval key signs apart from approvals: the reason for a proposal, and a proof of possession.
//!
//! A note names its key instead of a seat or a cluster, so an offline machine needs only the key. A reason is bound to its
//! cluster by the proposal's id, and a proof is equally true in every cluster. Neither can be replayed: a proposal gets
//! one reason, and a proof must be later than the key's last signature.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::proposal::{decode_signed, token_bytes, write_token_bytes};
use crate::directory::refusal::Refusal;
use crate::directory::rejection::Rejection;
use crate::directory::rules::{Rules, WITH_POST_QUANTUM_KEYS};
use crate::limits::MAX_PROPOSAL_REASON;
use torrens_core::codec;
use torrens_core::committee::ReplicaId;
use torrens_core::crypto::digest::{Digest, Domain};
use torrens_core::crypto::ed25519::{PublicKey, SecretKey, Signature};
use torrens_core::internal::{ApprovalKey, Countersignature, encode_with, is_approved_by};
use torrens_core::time::Timestamp;

const PREFIX: &[u8; 32] = b"torrens: note by an approval key";
const TOKEN: &str = "torrens-note:";

static SIGNED: Domain = Domain::new("torrens v1 note by an approval key");

/// The order of the variants is part of the encoding.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Note {
    /// Why the author made the proposal. Approvals do not cover it.
    Reason { proposal: Digest, text: String },
    /// The key was usable at this time, by the signer's clock.
    KeyProof { made: Timestamp },
}

/// A note with a signature, which is not verified yet.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct SignedNote {
    pub note: Note,
    pub key: PublicKey,
    signature: Signature,
    /// By a post-quantum key. It follows the encoding of the other fields.
    #[serde(skip)]
    countersignature: Option<Countersignature>,
}

/// A note that a member has signed. Only [`VerifiedNote::read`] creates one.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct VerifiedNote {
    pub note: Note,
    pub member: ReplicaId,
    pub key: PublicKey,
}

impl Note {
    pub fn sign(self, key: &SecretKey) -> SignedNote {
        SignedNote { signature: key.sign(&self.digest().0), key: key.public(), note: self, countersignature: None }
    }

    pub fn sign_with(self, key: &ApprovalKey) -> SignedNote {
        let (signature, countersignature) = key.sign(&self.digest());
        SignedNote { note: self, key: key.public(), signature, countersignature }
    }

    pub fn check_reason(text: &str) -> Result<(), String> {
        if (1..=MAX_PROPOSAL_REASON).contains(&text.len()) && !text.contains(char::is_control) {
            return Ok(());
        }
        Err(format!("a reason must have 1 to {MAX_PROPOSAL_REASON} bytes and no control characters"))
    }

    fn digest(&self) -> Digest {
        SIGNED.hash(&[&codec::encode(self)])
    }
}

impl SignedNote {
    pub fn has_prefix(bytes: &[u8]) -> bool {
        bytes.starts_with(PREFIX)
    }

    pub fn to_bytes(&self) -> Vec<u8> {
        [&PREFIX[..], &encode_with(self, self.countersignature.as_ref())].concat()
    }

    pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
        Self::decode(bytes.strip_prefix(PREFIX)?)
    }

    fn decode(fields: &[u8]) -> Option<Self> {
        let (signed, countersignature) = decode_signed(fields)?;
        Some(Self { countersignature, ..signed })
    }

    /// The inverse of [`fmt::Display`].
    pub fn parse(text: &str) -> Option<Self> {
        Self::decode(&token_bytes(text, TOKEN)?)
    }

    pub fn is_valid(&self) -> bool {
        is_approved_by(&self.key, &self.note.digest(), &self.signature, self.countersignature.as_ref())
    }
}

impl fmt::Display for SignedNote {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write_token_bytes(f, TOKEN, &self.to_bytes()[PREFIX.len()..])
    }
}

impl VerifiedNote {
    pub fn read(bytes: &[u8], rules: &Rules) -> Result<Self, Refusal> {
        let is_known = |it: &SignedNote| it.countersignature.is_none() || rules.in_force() >= WITH_POST_QUANTUM_KEYS;
        let signed = SignedNote::from_bytes(bytes).filter(is_known).ok_or(Refusal::Malformed)?;
        let key = signed.key;
        let member = rules.committee().ids().find(|seat| rules.approval_keys(*seat).any(|valid| valid == key));
        let unknown = || Rejection::BadApproval.because(format!("{key} is not the approval key of any member"));
        let member = member.ok_or_else(unknown)?;
        if !signed.is_valid() {
            return Err(Rejection::BadApproval.because("the signature is damaged: sign again"));
        }
        Ok(Self { note: signed.note, member, key })
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    use super::*;

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(17), ..ProptestConfig::default() })]

        #[test]
        fn only_an_unaltered_note_is_valid(text in ".{0,40}", at: prop::sample::Index, with in "[!-~]") {
            let signed = Note::Reason { proposal: Digest([7; 32]), text }.sign(&SecretKey::from_seed(&[1; 32]));
            prop_assert_eq!(SignedNote::from_bytes(&signed.to_bytes()), Some(signed.clone()));
            let mut token = signed.to_string();
            let at = at.index(token.len());
            prop_assert!(SignedNote::parse(&token[..at]).is_none());
            token.replace_range(at..=at, &with);
            prop_assert_eq!(SignedNote::parse(&token).is_some_and(|it| it.is_valid()), token == signed.to_string());
        }
    }
}
