//! FROST threshold signatures that verify as plain Ed25519 (RFC 9591, ciphersuite FROST(Ed25519, SHA-512)).
//!
//! A nonce pair must sign only one package. [`Nonce`] is therefore neither `Clone` nor serializable, and [`sign`]
//! consumes it even when it returns an error.
//!
//! Specification: `docs/auditors/cryptography.md#frost`.

mod aggregation;
pub mod bulk;
mod package;

use std::collections::BTreeMap;
use std::fmt;

use curve25519_dalek::Scalar;
use curve25519_dalek::edwards::EdwardsPoint;
use frost_core::round1;
use frost_ed25519::{self as frost, Ed25519Sha512, Identifier, keys};
use rand_chacha::ChaCha20Rng;
use rand_core::{CryptoRngCore, SeedableRng};
use serde::{Deserialize, Serialize};
use zeroize::Zeroizing;

pub use self::aggregation::Aggregation;
use super::dealing::DealtKey;
use super::digest::{Digest, hash};
use super::ed25519::{FrequentKey, PublicKey, Signature};
use super::lsss::Sharing;
use super::memory::Memory;
use crate::committee::{Committee, Formula, ReplicaId};
use crate::limits::MAX_REPLICAS;

/// Deals a fresh key that any kernel can sign with. The key itself exists only inside this call.
pub fn deal(committee: &Committee, rng: &mut impl CryptoRngCore) -> (FrostPublic, Vec<FrostSecret>) {
    let replicas = u16::try_from(committee.len()).expect("a committee has at most 64 replicas");
    let threshold = u16::try_from(committee.signing_threshold()).expect("fewer than the replicas");
    let (shares, package) = keys::generate_with_dealer(replicas, threshold, keys::IdentifierList::Default, rng)
        .expect("2 ≤ f + 1 ≤ n, since a committee stands at least one fault");
    let public = FrostPublic::new(package, threshold);
    let secrets = committee.ids().map(|id| {
        let share = keys::KeyPackage::try_from(shares[&identifier(id)].clone()).expect("the dealer above is honest");
        FrostSecret { id, group: public.public_key(), share }
    });
    let secrets = secrets.collect();
    (public, secrets)
}

/// The public part of a shared key: the group key, and each replica's verifying share.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "PublicBytes", into = "PublicBytes")]
pub struct FrostPublic {
    package: keys::PublicKeyPackage,
    threshold: u16,
    group: FrequentKey,
    memory: Option<FrostMemory>,
}

/// A simulator's cache of checked commitments and aggregated signatures for one key ([`super::memory`]).
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub struct FrostMemory {
    checked: Memory<NonceCommitment, Result<CheckedCommitment, FrostError>>,
    sums: Memory<Digest, Option<Signature>>,
}

/// Canonical form of [`FrostPublic`]: compressed points, verifying shares in order of replica.
#[derive(Serialize, Deserialize)]
struct PublicBytes {
    threshold: u16,
    group: [u8; 32],
    verifying_shares: Vec<[u8; 32]>,
}

#[derive(Clone, Copy, Debug, thiserror::Error, PartialEq, Eq)]
pub enum FrostError {
    #[error("invalid, small-order or non-canonical point")]
    BadPoint,
    #[error("not a canonical scalar")]
    BadScalar,
    #[error("invalid number of shares or threshold")]
    BadThreshold,
    #[error("the secret share does not match this replica and public key")]
    WrongSecret,
    #[error("the signing package lacks this signer's commitment, or has too few commitments")]
    BadPackage,
}

impl FrostPublic {
    fn new(package: keys::PublicKeyPackage, threshold: u16) -> Self {
        let group = PublicKey(point_bytes(package.verifying_key().serialize())).into();
        Self { package, threshold, group, memory: None }
    }

    /// How the key is shared among the members of a committee: always with a plain threshold.
    pub fn sharing(committee: &Committee) -> Sharing {
        let formula = Formula::threshold(committee.signing_threshold(), committee.ids());
        Sharing::new(formula.expect("2 ≤ f + 1 ≤ n, since a committee stands at least one fault"))
    }

    /// Converts the result of a distributed key generation.
    pub fn from_dealt(committee: &Committee, dealt: &DealtKey) -> Result<Self, FrostError> {
        let point = |bytes: &Vec<u8>| bytes.as_slice().try_into().map_err(|_| FrostError::BadPoint);
        let threshold = u16::try_from(committee.signing_threshold()).map_err(|_| FrostError::BadThreshold)?;
        let verifying_shares = dealt.rows.iter().map(point).collect::<Result<_, _>>()?;
        PublicBytes { threshold, group: point(&dealt.key)?, verifying_shares }.try_into()
    }

    /// The inverse of [`Self::from_dealt`].
    #[doc(hidden)]
    pub fn to_dealt(&self) -> DealtKey {
        let PublicBytes { group, verifying_shares, .. } = self.clone().into();
        DealtKey { key: group.to_vec(), rows: verifying_shares.iter().map(|share| share.to_vec()).collect() }
    }

    /// The Ed25519 key under which aggregated signatures verify.
    pub fn public_key(&self) -> PublicKey {
        self.group.key()
    }

    /// The number of signers that a signature needs.
    pub fn threshold(&self) -> usize {
        usize::from(self.threshold)
    }

    /// As [`NonceCommitment::check`].
    pub fn check(&self, commitment: NonceCommitment) -> Result<CheckedCommitment, FrostError> {
        match &self.memory {
            Some(memory) => memory.checked.get_or_compute(commitment, || commitment.check()),
            None => commitment.check(),
        }
    }

    /// Caches commitment checks and aggregations in `memory`, which must be used for no other key.
    #[must_use]
    pub fn remembering(self, memory: &FrostMemory) -> Self {
        Self { memory: Some(memory.clone()), ..self }
    }

    /// Whether the key is shared as the committee's signing keys are.
    pub fn suits(&self, committee: &Committee) -> bool {
        self.threshold() == committee.signing_threshold() && self.package.verifying_shares().len() == committee.len()
    }
}

impl fmt::Debug for FrostPublic {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "FrostPublic({}, {} of {})", self.public_key(), self.threshold, self.package.max_signers())
    }
}

impl From<FrostPublic> for PublicBytes {
    fn from(public: FrostPublic) -> Self {
        let shares = public.package.verifying_shares().values();
        Self {
            threshold: public.threshold,
            group: public.public_key().0,
            verifying_shares: shares.map(|share| point_bytes(share.serialize())).collect(),
        }
    }
}

impl TryFrom<PublicBytes> for FrostPublic {
    type Error = FrostError;

    fn try_from(bytes: PublicBytes) -> Result<Self, FrostError> {
        let count = bytes.verifying_shares.len();
        if !(4..=MAX_REPLICAS).contains(&count) || !(2..=count.div_ceil(2)).contains(&usize::from(bytes.threshold)) {
            return Err(FrostError::BadThreshold);
        }
        let mut shares = BTreeMap::new();
        for (index, share) in bytes.verifying_shares.iter().enumerate() {
            let share = keys::VerifyingShare::deserialize(share).map_err(|_| FrostError::BadPoint)?;
            shares.insert(identifier(ReplicaId(index as u8)), share);
        }
        let group = frost::VerifyingKey::deserialize(&bytes.group).map_err(|_| FrostError::BadPoint)?;
        Ok(Self::new(keys::PublicKeyPackage::new(shares, group, Some(bytes.threshold)), bytes.threshold))
    }
}

/// One replica's share of a key. Not `Clone`; wiped when dropped.
pub struct FrostSecret {
    id: ReplicaId,
    group: PublicKey,
    share: keys::KeyPackage,
}

impl FrostSecret {
    /// The 32-byte scalar, for the replica's key bundle.
    pub fn to_bytes(&self) -> Zeroizing<[u8; 32]> {
        let bytes = Zeroizing::new(self.share.signing_share().serialize());
        Zeroizing::new(bytes.as_slice().try_into().expect("a scalar has 32 bytes"))
    }

    /// The share of replica `id`, checked against the public key it belongs to.
    pub fn from_bytes(id: ReplicaId, bytes: &[u8; 32], public: &FrostPublic) -> Result<Self, FrostError> {
        let share = keys::SigningShare::deserialize(bytes).map_err(|_| FrostError::BadScalar)?;
        let verifying_share = keys::VerifyingShare::from(share);
        if public.package.verifying_shares().get(&identifier(id)) != Some(&verifying_share) {
            return Err(FrostError::WrongSecret);
        }
        let group = *public.package.verifying_key();
        let share = keys::KeyPackage::new(identifier(id), share, verifying_share, group, public.threshold);
        Ok(Self { id, group: public.public_key(), share })
    }
}

impl fmt::Debug for FrostSecret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("FrostSecret([redacted])")
    }
}

/// A pair of secret nonces for one signature share. Neither `Clone` nor serializable, and wiped when dropped.
pub struct Nonce {
    hiding: Zeroizing<Scalar>,
    binding: Zeroizing<Scalar>,
    commitment: CheckedCommitment,
}

impl Nonce {
    /// `commit` of RFC 9591 §5.1.
    fn generate(hedge: &FrostSecret, rng: &mut impl CryptoRngCore) -> Self {
        let mut nonce = || round1::Nonce::<Ed25519Sha512>::new(hedge.share.signing_share(), rng).to_scalar();
        Self::new(nonce(), nonce())
    }

    fn new(hiding: Scalar, binding: Scalar) -> Self {
        let commitment = CheckedCommitment::of(EdwardsPoint::mul_base(&hiding), EdwardsPoint::mul_base(&binding));
        Self { hiding: Zeroizing::new(hiding), binding: Zeroizing::new(binding), commitment }
    }
}

#[cfg(any(test, debug_assertions))]
#[doc(hidden)]
impl Nonce {
    /// Adds a multiple of a point of order 8 to each commitment, as a Byzantine signer could.
    pub fn of_mixed_order(self, hiding: usize, binding: usize) -> Self {
        use curve25519_dalek::constants::EIGHT_TORSION;
        let CheckedCommitment { hiding: d, binding: e, .. } = self.commitment;
        let commitment = CheckedCommitment::of(d + EIGHT_TORSION[hiding], e + EIGHT_TORSION[binding]);
        Self { commitment, ..self }
    }

    pub fn commitment(&self) -> NonceCommitment {
        self.commitment.bytes
    }
}

impl fmt::Debug for Nonce {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Nonce([redacted])")
    }
}

/// The public half of a [`Nonce`]: two compressed points, unchecked.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct NonceCommitment {
    pub hiding: [u8; 32],
    pub binding: [u8; 32],
}

impl NonceCommitment {
    /// Decodes the points. An error is the author's fault, because a correct replica commits to canonical points of
    /// prime order. Mixed-order points pass this check; see `docs/auditors/cryptography.md#frost`.
    pub fn check(self) -> Result<CheckedCommitment, FrostError> {
        let (hiding, binding) = self.points().ok_or(FrostError::BadPoint)?;
        Ok(CheckedCommitment { bytes: self, hiding, binding })
    }
}

impl fmt::Debug for NonceCommitment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}…", data_encoding::HEXLOWER.encode(&self.hiding[..4]))
    }
}

/// A commitment with its decoded points, for use in signing packages.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct CheckedCommitment {
    bytes: NonceCommitment,
    hiding: EdwardsPoint,
    binding: EdwardsPoint,
}

impl CheckedCommitment {
    fn of(hiding: EdwardsPoint, binding: EdwardsPoint) -> Self {
        let encode = |point: &EdwardsPoint| point.compress().to_bytes();
        Self { bytes: NonceCommitment { hiding: encode(&hiding), binding: encode(&binding) }, hiding, binding }
    }

    pub fn bytes(&self) -> NonceCommitment {
        self.bytes
    }
}

impl fmt::Debug for CheckedCommitment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&self.bytes, f)
    }
}

/// Commitments of all signers of one package.
pub type Commitments = BTreeMap<ReplicaId, CheckedCommitment>;

/// A signer's response to a signing package, unchecked.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct FrostShare {
    /// The scalar z.
    pub answer: [u8; 32],
    /// The encoded group commitment R. The first signer must state it; for the others, see [`Aggregation`].
    pub sum: Option<[u8; 32]>,
}

impl FrostShare {
    /// Whether `answer` is a canonical scalar. If it is not, the author is at fault.
    pub fn is_canonical(&self) -> bool {
        self.scalar().is_some()
    }
}

#[cfg(any(test, debug_assertions))]
#[doc(hidden)]
impl FrostShare {
    /// The share with which a Byzantine first signer makes `others` add up to a signature that it already knows.
    pub fn completing(signature: Signature, others: impl IntoIterator<Item = Self>) -> Option<Self> {
        let bytes = signature.to_bytes();
        let whole = Self { answer: *bytes.last_chunk()?, sum: bytes.first_chunk().copied() };
        let others: Scalar = others.into_iter().map(|share| share.scalar()).sum::<Option<_>>()?;
        Some(Self { answer: (whole.scalar()? - others).to_bytes(), ..whole })
    }
}

impl fmt::Debug for FrostShare {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}…", data_encoding::HEXLOWER.encode(&self.answer[..4]))
    }
}

/// Generates a nonce pair and its commitment. `hedge` is any long-lived secret of this replica. `position` is the
/// pair's unique position among all pairs that the replica ever commits to. `fresh` is randomness, which several pairs
/// may share.
pub fn commit(hedge: &FrostSecret, position: &[u8], fresh: &[u8; 32]) -> (Nonce, NonceCommitment) {
    let nonce = Nonce::generate(hedge, &mut nonce_randomness(position, fresh));
    let commitment = nonce.commitment.bytes;
    (nonce, commitment)
}

/// The source of `random_bytes` (§4.1) for both nonces of a pair.
fn nonce_randomness(position: &[u8], fresh: &[u8; 32]) -> ChaCha20Rng {
    ChaCha20Rng::from_seed(*Zeroizing::new(hash("torrens v1 frost nonces", &[fresh, position]).0))
}

/// [`Aggregation::sign`] in the form that both rules accept: only the first signer states R.
#[allow(clippy::disallowed_methods, reason = "the lint guards this function too")]
pub fn sign(
    secret: &FrostSecret,
    nonce: Nonce,
    commitments: &Commitments,
    message: &[u8],
) -> Result<FrostShare, FrostError> {
    Aggregation::AnyValid.sign(secret, nonce, commitments, message)
}

/// [`Aggregation::aggregate`] for [`Aggregation::Unique`].
pub fn aggregate(
    public: &FrostPublic,
    commitments: &Commitments,
    message: &[u8],
    shares: &BTreeMap<ReplicaId, FrostShare>,
) -> Result<Signature, Vec<ReplicaId>> {
    Aggregation::Unique.aggregate(public, commitments, message, shares)
}

/// [`Aggregation::verify_share`] for [`Aggregation::Unique`].
#[must_use]
pub fn verify_share(
    public: &FrostPublic,
    commitments: &Commitments,
    message: &[u8],
    signer: ReplicaId,
    share: &FrostShare,
) -> bool {
    Aggregation::Unique.verify_share(public, commitments, message, signer, share)
}

fn identifier(id: ReplicaId) -> Identifier {
    Identifier::try_from(u16::from(id.0) + 1).expect("not zero")
}

fn point_bytes(serialized: Result<Vec<u8>, frost::Error>) -> [u8; 32] {
    serialized.ok().and_then(|bytes| bytes.try_into().ok()).expect("our own points are not the identity")
}

#[cfg(test)]
mod tests;
