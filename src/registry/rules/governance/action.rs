//! The ordered requests with which members make, approve and withdraw proposals.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::Proposal;
use super::proposal::{decode_signed, token_bytes, write_token_bytes};
use crate::directory::refusal::Refusal;
use crate::directory::rejection::Rejection;
use crate::directory::rules::{Rules, WITH_BOUNDED_STRUCTURES, WITH_POST_QUANTUM_KEYS, WITH_PROPOSALS};
use crate::limits::MAX_OPERATION;
use torrens_core::codec;
use torrens_core::committee::{ReplicaId, UncheckedCommittee};
use torrens_core::crypto::digest::{Digest, Domain};
use torrens_core::crypto::ed25519::{PublicKey, SecretKey, Signature};
use torrens_core::internal::{ApprovalKey, Countersignature, FixedBug, encode_with, is_approved_by};

/// The prefix of an encoded [`SignedAction`]. An owner's operation starts with the cluster's digest instead.
const MARK: &[u8; 32] = b"torrens: act on a proposal      ";
const TOKEN: &str = "torrens-signed-proposal:";
/// The variant indices of [`Action::Propose`] and [`super::Change::Epoch`].
const PROPOSE: u32 = 0;
const EPOCH: u32 = 26;

static SIGNED: Domain = Domain::new("torrens v1 action on a proposal");

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Action {
    /// Makes the proposal and approves it. Only its author can sign this.
    Propose(Box<Proposal>),
    Approve(Digest),
    /// The author closes an open proposal, and another member takes its approval back. During the notice period, this is
    /// a vote to cancel the change.
    Withdraw(Digest),
}

/// An action with a signature, which is not verified yet.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct SignedAction {
    pub action: Action,
    pub member: ReplicaId,
    signature: Signature,
    /// By a post-quantum key. It follows the encoding of the other fields.
    #[serde(skip)]
    countersignature: Option<Countersignature>,
}

/// An action with a valid signature. Only [`VerifiedAction::read`] creates one.
#[derive(Clone, Debug)]
pub struct VerifiedAction {
    pub(super) action: Action,
    pub(super) member: ReplicaId,
    pub(super) id: Digest,
    key: PublicKey,
}

impl Action {
    /// The id of the proposal.
    pub fn id(&self, network: &Digest) -> Digest {
        match self {
            Self::Propose(proposal) => proposal.id(network),
            Self::Approve(id) | Self::Withdraw(id) => *id,
        }
    }

    /// The first protocol version that can execute it.
    pub fn since_version(&self) -> u16 {
        if let Self::Propose(proposal) = self { proposal.change.since_version() } else { WITH_PROPOSALS }
    }

    /// `key` is the member's approval key.
    pub fn sign(self, network: &Digest, member: ReplicaId, key: &SecretKey) -> SignedAction {
        SignedAction {
            signature: key.sign(&self.digest(network, member).0),
            action: self,
            member,
            countersignature: None,
        }
    }

    /// Unstable: like [`Self::sign`], with a key of either kind.
    #[doc(hidden)]
    pub fn sign_with(self, network: &Digest, member: ReplicaId, key: &ApprovalKey) -> SignedAction {
        let (signature, countersignature) = key.sign(&self.digest(network, member));
        SignedAction { action: self, member, signature, countersignature }
    }

    fn digest(&self, network: &Digest, member: ReplicaId) -> Digest {
        signed_digest(network, member, &codec::encode(self))
    }
}

impl SignedAction {
    pub fn to_bytes(&self) -> Vec<u8> {
        [&MARK[..], &encode_with(self, self.countersignature.as_ref())].concat()
    }

    /// Whether `bytes` start like an action.
    pub fn is_meant(bytes: &[u8]) -> bool {
        bytes.starts_with(MARK)
    }

    pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
        Self::decode(bytes.strip_prefix(MARK)?)
    }

    fn decode(fields: &[u8]) -> Option<Self> {
        let (signed, countersignature) = decode_signed(fields)?;
        Some(Self { countersignature, ..signed })
    }

    fn first_version(&self) -> u16 {
        self.action.since_version().max(self.countersignature.as_ref().map_or(0, |_| WITH_POST_QUANTUM_KEYS))
    }

    /// [`Action::since_version`] of an encoded action, without validating a failure structure in it.
    #[doc(hidden)]
    pub fn since_version(bytes: &[u8]) -> Option<u16> {
        match proposed_structure(bytes) {
            Some(_) => Some(WITH_PROPOSALS),
            None => Self::from_bytes(bytes).map(|signed| signed.first_version()),
        }
    }

    /// The inverse of [`fmt::Display`].
    pub fn parse(text: &str) -> Option<Self> {
        Self::decode(&token_bytes(text, TOKEN)?)
    }
}

impl fmt::Display for SignedAction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write_token_bytes(f, TOKEN, &self.to_bytes()[MARK.len()..])
    }
}

impl VerifiedAction {
    /// Decodes an action and verifies it with the member's current approval key.
    pub fn read(bytes: &[u8], rules: &Rules) -> Result<Self, Refusal> {
        // Decoding validates the structure, which can be expensive.
        if let Some(structure) = proposed_structure(bytes).filter(|_| !FixedBug::StructureBeforeSignature.is_planted())
        {
            check_before_decoding(bytes, &structure, rules)?;
        }
        let signed = SignedAction::from_bytes(bytes).ok_or(Refusal::Malformed)?;
        // Releases without this kind of change or key cannot decode it.
        let is_unknown = signed.first_version() > rules.in_force().max(WITH_PROPOSALS);
        let SignedAction { action, member, signature, countersignature } = signed;
        if is_unknown || matches!(&action, Action::Propose(proposal) if proposal.author != member) {
            return Err(Refusal::Malformed);
        }
        let key = verify(&codec::encode(&action), member, &signature, countersignature.as_ref(), rules)?;
        Ok(Self { id: action.id(&rules.network()), action, member, key })
    }

    /// The id of the proposal.
    pub fn id(&self) -> Digest {
        self.id
    }

    /// Unstable: the approval key that signed it.
    #[doc(hidden)]
    pub fn key(&self) -> PublicKey {
        self.key
    }

    /// Unstable: whether it is an [`Action::Withdraw`].
    #[doc(hidden)]
    pub fn is_withdrawal(&self) -> bool {
        matches!(self.action, Action::Withdraw(_))
    }

    /// The seat of the member that signed it.
    pub fn member(&self) -> ReplicaId {
        self.member
    }
}

/// The failure structure in an encoded action, if it proposes one.
fn proposed_structure(bytes: &[u8]) -> Option<UncheckedCommittee> {
    let fields = bytes.strip_prefix(MARK).filter(|fields| fields.len() <= MAX_OPERATION)?;
    type Kind = (u32, ReplicaId, u32);
    let (PROPOSE, _author, EPOCH) = codec::peek::<Kind>(fields)? else { return None };
    let (_, _remove, _add, structure) = codec::peek::<(Kind, Vec<ReplicaId>, Vec<String>, _)>(fields)?;
    structure
}

/// Verifies the signature on an encoded action, and the complexity of the structure that it proposes.
fn check_before_decoding(bytes: &[u8], structure: &UncheckedCommittee, rules: &Rules) -> Result<(), Refusal> {
    let check = |fields: &[u8], countersignature: Option<&Countersignature>| {
        // The member takes one byte, and the signature 64.
        let (action, signer) = fields.split_last_chunk::<65>().ok_or(Refusal::Malformed)?;
        let (member, signature) = codec::decode(signer, signer.len()).map_err(|_| Refusal::Malformed)?;
        verify(action, member, &signature, countersignature, rules)
    };
    let fields = &bytes[MARK.len()..];
    match Countersignature::split_off(fields).filter(|_| rules.in_force() >= WITH_POST_QUANTUM_KEYS) {
        Some((signed, last)) => check(signed, Some(&last)).or_else(|error| check(fields, None).map_err(|_| error))?,
        None => check(fields, None)?,
    };
    if rules.in_force() >= WITH_BOUNDED_STRUCTURES
        && structure.is_too_complex()
        && !FixedBug::StructureUnbounded.is_planted()
    {
        let reason = "the failure structure is too complex: use fewer terms, or fewer or larger classes";
        return Err(Rejection::BadProposal.because(reason));
    }
    Ok(())
}

fn signed_digest(network: &Digest, member: ReplicaId, action: &[u8]) -> Digest {
    SIGNED.hash(&[&network.0, &[member.0], action])
}

/// Verifies the signature on an encoded [`Action`], and returns the approval key that made it.
fn verify(
    action: &[u8],
    member: ReplicaId,
    signature: &Signature,
    countersignature: Option<&Countersignature>,
    rules: &Rules,
) -> Result<PublicKey, Refusal> {
    let Some(key) = rules.approval_key(member) else {
        return Err(Rejection::BadApproval.because(format!("{member} is not a member of this cluster")));
    };
    let digest = signed_digest(&rules.network(), member, action);
    rules.approval_keys(member).find(|key| is_approved_by(key, &digest, signature, countersignature)).ok_or_else(|| {
        // Block keys rotate, so a different approval key may still be the one in `secrets.key`.
        let remedy = match rules.block_key(member) == Some(key) {
            true => "sign with the keys in the replica's directory (--dir DIR), for this cluster",
            false => "sign for this cluster, with --approval-key FILE if it has registered an offline key",
        };
        Rejection::BadApproval
            .because(format!("the signature does not match the approval key of {member}, {key}: {remedy}"))
    })
}
