//! Batch signing: one set of signers signs many messages at once. Each message has its own package and nonces.
//!
//! Specification: `docs/auditors/cryptography.md#frost`.

use std::collections::BTreeMap;

use curve25519_dalek::Scalar;
use serde::{Deserialize, Serialize};

use super::package::Package;
use super::{Commitments, FrostPublic, FrostSecret, FrostShare, Nonce, NonceCommitment, aggregate};
use crate::committee::ReplicaId;
use crate::crypto::ed25519::Signature;

/// Commitments of each signer, one for each message.
pub type CommitmentLists = BTreeMap<ReplicaId, Vec<NonceCommitment>>;

/// A signer's shares for many packages.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
pub struct BulkShare {
    /// The R of each package, 32 bytes each. Only the first signer sends these.
    #[serde(with = "crate::codec::bytes")]
    pub(super) sums: Vec<u8>,
    /// One scalar for each package, 32 bytes each. Empty if any package has an invalid commitment.
    #[serde(with = "crate::codec::bytes")]
    pub(super) answers: Vec<u8>,
}

impl BulkShare {
    /// Whether the signer claims that a commitment is invalid.
    pub fn is_empty(&self) -> bool {
        self.answers.is_empty() && self.sums.is_empty()
    }

    /// Whether the share has the right length for `signer` and this number of messages.
    fn fits(&self, signer: ReplicaId, lists: &CommitmentLists, messages: usize) -> bool {
        let sums = if lists.keys().next() == Some(&signer) { messages } else { 0 };
        self.answers.len() == 32 * messages && self.sums.len() == 32 * sums
    }

    fn share(&self, at: usize) -> FrostShare {
        FrostShare { answer: self.answers.as_chunks().0[at], sum: self.sums.as_chunks().0.get(at).copied() }
    }

    /// Corrupts every scalar, as a Byzantine signer could.
    #[must_use]
    pub fn spoilt(mut self) -> Self {
        self.answers.chunks_mut(32).for_each(|answer| answer[0] ^= 1);
        self
    }
}

/// Computes this signer's shares of the signatures of `messages`. Returns `None` if `lists` does not assign it these
/// nonces. Consumes the nonces in either case.
pub fn sign(
    secret: &FrostSecret,
    nonces: Vec<Nonce>,
    lists: &CommitmentLists,
    messages: &[&[u8]],
) -> Option<BulkShare> {
    let own = lists.get(&secret.id)?;
    let is_ours = nonces.iter().map(|nonce| nonce.commitment.bytes).eq(own.iter().copied());
    let is_whole = lists.values().all(|list| list.len() == messages.len());
    if !is_ours || !is_whole || lists.len() < usize::from(*secret.share.min_signers()) {
        return None;
    }
    let mut share = BulkShare::default();
    for (at, (nonce, message)) in nonces.into_iter().zip(messages).enumerate() {
        let checked = |(&id, list): (&ReplicaId, &Vec<NonceCommitment>)| {
            let known = (id == secret.id).then_some(nonce.commitment);
            Some((id, known.or_else(|| list[at].check().ok())?))
        };
        let Some(commitments) = lists.iter().map(checked).collect::<Option<Commitments>>() else {
            return Some(BulkShare::default());
        };
        let package = Package::new(&secret.group, &commitments, message);
        let answer = package.answer(secret.id, &nonce, secret.share.signing_share().to_scalar())?;
        share.answers.extend(answer.answer);
        share.sums.extend(answer.sum.iter().flatten());
    }
    Some(share)
}

/// The culprits, if this share alone shows that the batch has failed: it is empty or has the wrong length.
pub fn refuted(
    lists: &CommitmentLists,
    messages: usize,
    signer: ReplicaId,
    share: &BulkShare,
) -> Option<Vec<ReplicaId>> {
    if share.is_empty() {
        let is_bad = |list: &Vec<NonceCommitment>| list.iter().any(|commitment| commitment.check().is_err());
        let culprits: Vec<ReplicaId> = lists.iter().filter(|(_, list)| is_bad(list)).map(|(&id, _)| id).collect();
        return Some(if culprits.is_empty() { vec![signer] } else { culprits });
    }
    (!share.fits(signer, lists, messages)).then(|| vec![signer])
}

/// Aggregates the shares of all signers into verified signatures. On failure, returns the culprits for the first
/// message that has no signature, as [`aggregate`] does. No share may be [`refuted`].
pub fn aggregate_all(
    public: &FrostPublic,
    lists: &CommitmentLists,
    messages: &[&[u8]],
    shares: &BTreeMap<ReplicaId, &BulkShare>,
) -> Result<Vec<Signature>, Vec<ReplicaId>> {
    let Some((first, stated)) = shares.first_key_value() else { return Err(Vec::new()) };
    let stated = stated.sums.as_chunks::<32>().0;
    let signature = |at: usize| {
        let answers: Option<Scalar> = shares.values().map(|share| share.share(at).scalar()).sum();
        Some(Signature::new(stated[at], answers?.to_bytes()))
    };
    let signatures: Vec<Signature> = (0..messages.len()).map_while(signature).collect();
    let signed: Vec<_> = messages.iter().copied().zip(signatures.iter().copied()).collect();
    let verified = public.group.verify_all(&signed);
    match verified.iter().take_while(|is_valid| **is_valid).count() {
        all if all == messages.len() => Ok(signatures),
        bad => Err(culprits(public, lists, messages[bad], bad, shares, *first)),
    }
}

/// The signers that are at fault for the failure of the message at index `at`.
fn culprits(
    public: &FrostPublic,
    lists: &CommitmentLists,
    message: &[u8],
    at: usize,
    shares: &BTreeMap<ReplicaId, &BulkShare>,
    first: ReplicaId,
) -> Vec<ReplicaId> {
    let (mut commitments, mut bad) = (Commitments::new(), Vec::new());
    for (&id, list) in lists {
        match list[at].check() {
            Ok(checked) => _ = commitments.insert(id, checked),
            Err(_) => bad.push(id),
        }
    }
    if !bad.is_empty() {
        return bad;
    }
    let shares = shares.iter().map(|(&id, share)| (id, share.share(at))).collect();
    aggregate(public, &commitments, message, &shares).map_or_else(|culprits| culprits, |_| vec![first])
}

/// Serializes a list of commitments as one byte string.
pub mod packed {
    use serde::{Deserializer, Serializer, de};

    use super::NonceCommitment;
    use crate::codec::bytes;

    pub fn serialize<S: Serializer>(list: &[NonceCommitment], serializer: S) -> Result<S::Ok, S::Error> {
        let bytes: Vec<u8> =
            list.iter().flat_map(|commitment| [commitment.hiding, commitment.binding]).flatten().collect();
        bytes::serialize(&bytes, serializer)
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<NonceCommitment>, D::Error> {
        let bytes: Vec<u8> = bytes::deserialize(deserializer)?;
        let (points, []) = bytes.as_chunks::<32>() else { return Err(de::Error::custom("truncated commitment list")) };
        let (pairs, []) = points.as_chunks::<2>() else { return Err(de::Error::custom("truncated commitment list")) };
        Ok(pairs.iter().map(|&[hiding, binding]| NonceCommitment { hiding, binding }).collect())
    }
}
