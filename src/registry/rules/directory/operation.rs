//! Operations: what an owner signs, and what makes a signed one count.
//!
//! The signed bytes carry network, zone, name, sequence, hash of the previous operation and a validity limit, so an
//! operation cannot be replayed on another network, another title, a second time, or long after it was made.
//!
//! Where several keys have to agree ([`super::protection`]), each signs the operation together with the list of all
//! signers: nobody can take one off, and make another operation of it.
//!
//! [Hardware keys](torrens_core::crypto::p256) and post-quantum keys sign the same message. Their further data follows the
//! signatures, in the same order.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::invitation::Invitation;
use super::passkey_origin::is_foreign;
use super::protection::{Party, Protection};
use super::rules::{
    WITH_BEACONS, WITH_DELAYS, WITH_HARDWARE_KEYS, WITH_LONG_LIVES, WITH_ONE_SIDED_CERTIFICATES, WITH_PROTECTION,
    WITH_REKEY_REVOKING, WITH_REVOCATION, WITH_TERMS,
};
use super::signed_forms::Endorsement;
use crate::limits;
use torrens_core::codec::{self, CodecError};
use torrens_core::crypto::digest::{Digest, hash};
use torrens_core::crypto::ed25519::{PublicKey, SecretKey, Signature};
use torrens_core::crypto::p256::{HardwareKey, Point};
use torrens_core::time::Timestamp;
use torrens_zone::name::Name;
use torrens_zone::rrset::{Rrset, Rtype};

/// What an owner asks for, before it is signed.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Operation {
    /// Digest of the genesis: one for each cluster.
    pub network: Digest,
    pub zone: Name,
    /// The title that is operated on.
    pub title: Name,
    /// 0 registers; then one more than the title's.
    pub sequence: u64,
    /// Digest of the signed operation before this one; [`Digest::ZERO`] to register.
    pub previous: Digest,
    /// Agreed time after which it is void.
    pub valid_until: Timestamp,
    pub action: Action,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Action {
    /// Take a free name. The signer becomes its owner.
    Register,
    /// Replace the RRsets named here; those with no records left are deleted.
    Set { changes: Vec<RecordChange> },
    /// Offer the title to another key. It stays with the signer until that key accepts.
    Transfer { to: PublicKey },
    /// Take an offered title. Signed by the key that it was offered to. If a second key signs, that becomes the owner.
    Accept,
    /// Ask for a certificate for the title's name and names beneath it.
    IssueCertificate {
        /// SubjectPublicKeyInfo in DER: all that is taken from a CSR.
        public_key: Vec<u8>,
        /// dNSNames in the order they are to appear; each the title or beneath it.
        names: Vec<Name>,
    },
    /// As [`Self::Accept`], and the title's certificates stay valid: they are the new owner's now.
    AcceptWithCertificates,
    /// Have one of the title's certificates revoked.
    RevokeCertificate {
        /// Its serial number, big-endian.
        serial: [u8; 20],
        /// CRLReason (RFC 5280 §5.3.1).
        reason: u8,
    },
    /// Set the title's keys and its protection. New owners' keys sign, too.
    Protect { protection: Box<Protection> },
    /// Take back an offer, or what waits to be completed.
    Cancel,
    /// Make a protection effective that has waited long enough.
    Complete,
    /// Give the name back: whoever wants it can register it.
    Release,
    /// Witness a document: its digest gets a place in the title's history.
    Notarise { digest: [u8; 32] },
    /// As [`Self::IssueCertificate`], for a certificate that holds so many days.
    IssueCertificateFor { public_key: Vec<u8>, names: Vec<Name>, days: u8 },
    /// Have the title last for one more term.
    Renew,
    /// As [`Self::Register`], with what the zone asks of strangers.
    RegisterWith { pass: Pass },
    /// As [`Self::Protect`], and the title's certificates stay valid, whoever its owners are then.
    ProtectWithCertificates { protection: Box<Protection> },
    /// As [`Self::Complete`], by those who are its owners then, and the title's certificates stay valid.
    CompleteWithCertificates,
    /// As [`Self::IssueCertificate`], for a certificate that is good for one side of a connection only; `days`: how
    /// long it holds, if not as long as usual.
    IssueOneSidedCertificate { public_key: Vec<u8>, names: Vec<Name>, days: Option<u8>, side: Side },
    /// As [`Self::Cancel`], of what this party asked for alone: a thief may have the key of one, and its owner too.
    CancelOf { party: Party },
}

/// Who shows a certificate in TLS.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Side {
    Server,
    Client,
}

/// What lets its holder register a name.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Pass {
    /// It is paid for ([`super::work`]), by rules before [`WITH_BEACONS`].
    Work(u64),
    /// The invitation's key signs, too.
    Invitation(Invitation),
    /// It is paid for by work that was done for the beacon of this time ([`super::beacon`]).
    WorkSince { beacon: Timestamp, work: u64 },
}

impl Action {
    /// Whether it takes a free name.
    pub fn is_registration(&self) -> bool {
        matches!(self, Self::Register | Self::RegisterWith { .. })
    }

    /// Whether a title's certificates stay valid though it has other owners.
    pub fn keeps_certificates(&self) -> bool {
        matches!(
            self,
            Self::AcceptWithCertificates | Self::ProtectWithCertificates { .. } | Self::CompleteWithCertificates
        )
    }

    /// The first rules that know it. By earlier ones, an operation with it cannot be read.
    pub fn since_rules(&self) -> u16 {
        match self {
            Self::AcceptWithCertificates | Self::RevokeCertificate { .. } => WITH_REVOCATION,
            Self::Protect { .. } | Self::Cancel | Self::Complete | Self::Release | Self::Notarise { .. } => {
                WITH_PROTECTION
            }
            Self::IssueCertificateFor { .. } => WITH_LONG_LIVES,
            Self::RegisterWith { pass: Pass::WorkSince { .. } } => WITH_BEACONS,
            Self::Renew | Self::RegisterWith { .. } => WITH_TERMS,
            Self::ProtectWithCertificates { .. } | Self::CompleteWithCertificates => WITH_REKEY_REVOKING,
            Self::IssueOneSidedCertificate { .. } => WITH_ONE_SIDED_CERTIFICATES,
            Self::CancelOf { .. } => WITH_DELAYS,
            _ => 0,
        }
    }
}

/// One RRset under the title: its new records, or none to delete it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum RecordChange {
    Put { name: Name, rrset: Rrset },
    Delete { name: Name, rtype: Rtype },
}

impl RecordChange {
    pub fn name(&self) -> &Name {
        let (Self::Put { name, .. } | Self::Delete { name, .. }) = self;
        name
    }

    /// The RRset that it is about.
    pub fn place(&self) -> (Name, Rtype) {
        let (Self::Put { rrset: Rrset { rtype, .. }, .. } | Self::Delete { rtype, .. }) = self;
        (self.name().clone(), *rtype)
    }
}

/// An operation with its signature, not yet checked.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct SignedOperation {
    pub operation: Operation,
    pub signer: PublicKey,
    pub signature: Signature,
    /// Further signers, if there are any.
    #[serde(skip)]
    pub others: Vec<(PublicKey, Signature)>,
    /// One entry for each signer that is a hardware key or a post-quantum key.
    #[serde(skip)]
    pub hardware: Vec<HardwareKey>,
}

/// What an operation of several signers begins with, where others have the digest of a network.
const SEVERAL: &[u8; 32] = b"torrens: signed by several keys ";

/// As it is encoded behind [`SEVERAL`].
#[derive(Serialize, Deserialize)]
struct OfSeveral {
    operation: Operation,
    signatures: Vec<(PublicKey, Signature)>,
}

/// What one begins with that a key in hardware signed.
const BY_HARDWARE: &[u8; 32] = b"torrens: signed by hardware keys";

/// As it is encoded behind [`BY_HARDWARE`].
#[derive(Serialize, Deserialize)]
struct OfHardware {
    signed: OfSeveral,
    hardware: Vec<HardwareKey>,
}

const SIGN_DOMAIN: &str = "torrens v1 operation signature";
const SEVERAL_DOMAIN: &str = "torrens v1 operation of several signers";
const DIGEST_DOMAIN: &str = "torrens v1 signed operation";

impl Operation {
    fn signed_digest(&self, signer: &PublicKey) -> Digest {
        hash(SIGN_DOMAIN, &[&signer.0, &codec::encode(self)])
    }

    pub fn sign(self, key: &SecretKey) -> SignedOperation {
        let signer = key.public();
        let signature = key.sign(&self.signed_digest(&signer).0);
        SignedOperation { operation: self, signer, signature, others: Vec::new(), hardware: Vec::new() }
    }

    /// What each of several signers signs.
    fn digest_for(&self, signers: &[PublicKey]) -> Digest {
        hash(SEVERAL_DOMAIN, &[&codec::encode(&signers), &codec::encode(self)])
    }

    /// The signature of one of several: of `key`, which is among `signers`.
    pub fn cosign(&self, signers: &[PublicKey], key: &SecretKey) -> Signature {
        key.sign(&self.digest_for(signers).0)
    }

    /// Signed by all of these keys, which are different; none if there are none.
    #[doc(hidden)]
    pub fn sign_by_all(self, keys: &[&SecretKey]) -> Option<SignedOperation> {
        if let [key] = keys {
            return Some(self.sign(key));
        }
        let signers: Vec<PublicKey> = keys.iter().map(|key| key.public()).collect();
        let signatures = keys.iter().map(|key| (key.public(), self.cosign(&signers, key))).collect();
        self.signed_by(signatures)
    }

    /// Unstable: has `sign` sign for each of `signers`. Returns `None` if there are none, or if it fails.
    #[doc(hidden)]
    pub fn sign_with(
        self,
        signers: &[PublicKey],
        mut sign: impl FnMut(&PublicKey, &[u8; 32]) -> Option<(Signature, Option<HardwareKey>)>,
    ) -> Option<SignedOperation> {
        let digest = self.digest_to_sign(signers);
        let mut signatures = Vec::new();
        let mut hardware = Vec::new();
        for signer in signers {
            let (signature, entry) = sign(signer, &digest.0)?;
            signatures.push((*signer, signature));
            hardware.extend(entry);
        }
        Some(SignedOperation { hardware, ..self.signed_by(signatures)? })
    }

    /// What each of these signs, who are all that do.
    pub fn digest_to_sign(&self, signers: &[PublicKey]) -> Digest {
        match signers {
            [signer] => self.signed_digest(signer),
            signers => self.digest_for(signers),
        }
    }

    /// The operation with the signatures of all, in the order in which they signed for each other; none if nobody
    /// signed.
    pub fn signed_by(self, signatures: Vec<(PublicKey, Signature)>) -> Option<SignedOperation> {
        let mut signatures = signatures.into_iter();
        let (signer, signature) = signatures.next()?;
        let (others, hardware) = (signatures.collect(), Vec::new());
        Some(SignedOperation { operation: self, signer, signature, others, hardware })
    }
}

impl SignedOperation {
    /// With what there is to know of signers that live in hardware, in whatever order that comes.
    pub fn with_hardware(self, mut hardware: Vec<HardwareKey>) -> Self {
        let signers = || [self.signer].into_iter().chain(self.others.iter().map(|(other, _)| *other));
        hardware.sort_by_cached_key(|key| {
            let identity = key.identity();
            signers().position(|signer| signer == identity)
        });
        Self { hardware, ..self }
    }

    pub fn to_bytes(&self) -> Vec<u8> {
        if self.others.is_empty() && self.hardware.is_empty() {
            return codec::encode(self);
        }
        let mut signatures = vec![(self.signer, self.signature)];
        signatures.extend(&self.others);
        let signed = OfSeveral { operation: self.operation.clone(), signatures };
        if self.hardware.is_empty() {
            return [&SEVERAL[..], &codec::encode(&signed)].concat();
        }
        [&BY_HARDWARE[..], &codec::encode(&OfHardware { signed, hardware: self.hardware.clone() })].concat()
    }

    /// What these rules read. To those before a mark, one key signed what begins with it, for a network of that name:
    /// so say releases that know no later rules, and anybody can have such an operation ordered.
    pub fn read(bytes: &[u8], rules: u16) -> Result<Self, CodecError> {
        let is_unknown = |mark: &[u8; 32], since: u16| rules < since && bytes.starts_with(mark);
        if is_unknown(SEVERAL, WITH_PROTECTION) || is_unknown(BY_HARDWARE, WITH_HARDWARE_KEYS) {
            return codec::decode(bytes, limits::MAX_OPERATION);
        }
        Self::from_bytes(bytes)
    }

    /// No key signs twice.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, CodecError> {
        const MAX: usize = limits::MAX_OPERATION - SEVERAL.len();
        let (signed, hardware, fewest) = if let Some(of_several) = bytes.strip_prefix(SEVERAL) {
            (codec::decode(of_several, MAX)?, Vec::new(), 2)
        } else if let Some(of_hardware) = bytes.strip_prefix(BY_HARDWARE) {
            let OfHardware { signed, hardware } = codec::decode(of_hardware, MAX)?;
            (signed, hardware, 1)
        } else {
            return codec::decode(bytes, limits::MAX_OPERATION);
        };
        let OfSeveral { operation, signatures } = signed;
        let signers: BTreeSet<&PublicKey> = signatures.iter().map(|(signer, _)| signer).collect();
        let is_hardware = fewest == 1;
        if signers.len() != signatures.len()
            || !(fewest..=limits::MAX_SIGNATURES).contains(&signatures.len())
            || hardware.len() > signatures.len()
            || hardware.is_empty() == is_hardware
        {
            return Err(CodecError::Malformed);
        }
        let signed = operation.signed_by(signatures).ok_or(CodecError::Malformed)?;
        Ok(Self { hardware, ..signed })
    }

    /// The first rules by which it can be read.
    pub fn since_rules(&self) -> u16 {
        let several = if self.others.is_empty() { 0 } else { WITH_PROTECTION };
        let hardware = if self.hardware.is_empty() { 0 } else { WITH_HARDWARE_KEYS };
        self.operation.action.since_rules().max(several).max(hardware)
    }

    /// The name of this operation: digest of its bytes.
    pub fn digest_of_bytes(bytes: &[u8]) -> Digest {
        hash(DIGEST_DOMAIN, &[bytes])
    }

    /// The operation as one whose signature holds, if it does.
    pub fn verify(self) -> Option<VerifiedOperation> {
        let bytes = self.to_bytes();
        let digest = Self::digest_of_bytes(&bytes);
        let Self { operation, signer, signature, others, hardware } = self;
        let is_edit =
            matches!(operation.action, Action::Set { .. }) && Endorsement::from_action(&operation.action).is_none();
        let bytes = (!is_edit).then(|| bytes.into());
        let mut signers = vec![signer];
        signers.extend(others.iter().map(|(other, _)| *other));
        let signed = operation.digest_to_sign(&signers);
        let known: Vec<(PublicKey, &HardwareKey)> = hardware.iter().map(|key| (key.identity(), key)).collect();
        // Each belongs to another signer, in their order: in any other, anybody could give the operation another
        // digest.
        let mut rest = signers.iter();
        let are_signers = known.iter().all(|(identity, _)| rest.any(|signer| signer == identity));
        let holds = |(signer, signature): (&PublicKey, &Signature)| match known.iter().find(|(it, _)| it == signer) {
            Some((_, key)) => key.verify(&signed.0, signature),
            None => signer.verify(&signed.0, signature),
        };
        let all = [(&signer, &signature)].into_iter().chain(others.iter().map(|(other, signature)| (other, signature)));
        let hold = are_signers && { all }.all(holds);
        let p256 = || known.iter().filter(|(identity, _)| !identity.is_post_quantum());
        let foreign = p256().find(|(_, key)| key.assertion.as_ref().is_some_and(|it| is_foreign(it, &signed.0)));
        let foreign_passkey = foreign.map(|(identity, _)| Box::new(*identity));
        let hardware = p256().map(|(identity, key)| (*identity, key.key)).collect();
        hold.then_some(VerifiedOperation { operation, signers, hardware, foreign_passkey, digest, bytes })
    }
}

/// An operation that its signers did sign. It comes from [`SignedOperation::verify`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct VerifiedOperation {
    operation: Operation,
    /// One at least.
    signers: Vec<PublicKey>,
    /// Those that live in hardware.
    hardware: Vec<(PublicKey, Point)>,
    /// A signer whose passkey was used from an [origin](super::passkey_origin) that it does not allow.
    foreign_passkey: Option<Box<PublicKey>>,
    digest: Digest,
    /// As signed, unless it is an ordinary change of records, of which replicas keep no evidence.
    bytes: Option<Box<[u8]>>,
}

impl VerifiedOperation {
    /// Substitutes what a [staged](super::staged) or marked request stands for. Its signatures must cover `operation`.
    pub(super) fn standing_for(&self, operation: Operation, digest: Digest) -> Self {
        let (signers, hardware) = (self.signers.clone(), self.hardware.clone());
        Self { operation, signers, hardware, foreign_passkey: self.foreign_passkey.clone(), digest, bytes: None }
    }

    /// Unstable: the signed bytes, if replicas may keep them as evidence.
    #[doc(hidden)]
    pub fn bytes(&self) -> Option<&[u8]> {
        self.bytes.as_deref()
    }

    pub(super) fn foreign_passkey(&self) -> Option<PublicKey> {
        self.foreign_passkey.as_deref().copied()
    }

    pub fn operation(&self) -> &Operation {
        &self.operation
    }

    /// The first, who is noted in histories.
    pub fn signer(&self) -> &PublicKey {
        &self.signers[0]
    }

    /// All, each once.
    pub fn signers(&self) -> &[PublicKey] {
        &self.signers
    }

    /// Those that live in hardware, each with what it is known by.
    pub fn hardware(&self) -> &[(PublicKey, Point)] {
        &self.hardware
    }

    pub fn digest(&self) -> Digest {
        self.digest
    }
}
