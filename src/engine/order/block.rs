//! Blocks, the only message type of the consensus protocol.
//!
//! A block consists of an encoded header, a payload, and the author's signature. The signature covers the block's
//! digest, a hash of the cluster id, the header and the payload. Validity depends only on the bytes and on
//! [`OrderPublic`], never on local state or configuration, so all replicas agree on it. Validation verifies no share,
//! not even the coin's ([`super::coins`] explains why that is safe), and treats the payload as opaque.
//!
//! In a post-quantum epoch, the author's ML-DSA signature on the digest and the first signature follows.

use std::fmt;
use std::ops::Range;
use std::sync::Arc;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::public::OrderPublic;
use crate::limits::{MAX_BLOCK, MAX_PAYLOAD};
use torrens_core::codec;
use torrens_core::committee::{ReplicaId, ReplicaSet};
use torrens_core::crypto::coin::CoinShare;
use torrens_core::crypto::digest::{Digest, Domain};
use torrens_core::crypto::ed25519::{FrequentKey, PublicKey, SecretKey, Signature};
use torrens_core::internal::{FixedBug, MEMBER_SIGNATURE_BYTES};
use torrens_core::mutants::{Mutant, planted};
use torrens_core::time::Timestamp;

const SIGNATURE_BYTES: usize = 64;

/// Identifies a block.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct BlockRef {
    pub round: u64,
    pub author: ReplicaId,
    pub digest: Digest,
}

impl fmt::Debug for BlockRef {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}@{}:{:?}", self.author, self.round, self.digest)
    }
}

/// A block without its payload and signature. The field order is the wire order.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Header {
    pub epoch: u64,
    /// Starts at the epoch's base round + 1.
    pub round: u64,
    pub author: ReplicaId,
    /// Strictly ascending, with at most one per (round, author). Includes a quorum of authors of the previous round.
    pub parents: Vec<BlockRef>,
    /// All of the author's shares of the coin of `round − 4`, unverified. Empty in the first four rounds of an epoch.
    pub coin: Vec<CoinShare>,
    /// The author's clock. Used only to compute consensus time.
    pub timestamp: Timestamp,
    /// The author's previous block is not among the parents, because it was lost or is too old to be a parent.
    pub gap: bool,
}

#[derive(Serialize, Deserialize)]
struct Wire<'a> {
    header: Header,
    #[serde(borrow)]
    payload: RawBytes<'a>,
    signature: Signature,
}

/// A byte string that is encoded and decoded as one slice.
struct RawBytes<'a>(&'a [u8]);

impl Serialize for RawBytes<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(self.0)
    }
}

impl<'de: 'a, 'a> Deserialize<'de> for RawBytes<'a> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        <&'a [u8]>::deserialize(deserializer).map(Self)
    }
}

/// Why a block is invalid. A correct replica never sends such a block.
#[derive(Debug, thiserror::Error, PartialEq, Eq)]
pub enum BlockFault {
    #[error("{0} bytes exceeds the maximum block size")]
    TooLong(usize),
    #[error("malformed or non-canonical block")]
    Encoding,
    #[error("the block belongs to another epoch ({0})")]
    Epoch(u64),
    #[error("{0} is not a replica of this committee")]
    Author(ReplicaId),
    #[error("invalid round {0}")]
    Round(u64),
    #[error("the payload is too large ({0} bytes)")]
    Payload(usize),
    #[error("too many parents ({0})")]
    ParentCount(usize),
    #[error("parent {0:?} is out of order, or has an unknown author or an invalid round")]
    Parent(BlockRef),
    #[error("the parents from the previous round do not form a quorum")]
    NoQuorum,
    #[error("the author's previous block is not among the parents, and no gap is declared")]
    OwnParent,
    #[error("a gap is declared in the first round")]
    Gap,
    #[error("the coin share is missing or unexpected")]
    CoinPresence,
    #[error("invalid signature for {0}")]
    Signature(ReplicaId),
    #[error("the stored block does not match its digest")]
    Stored,
}

/// A valid block. Bytes received from a peer must pass [`VerifiedBlock::verify`] to become one.
#[derive(Clone, PartialEq, Eq)]
pub struct VerifiedBlock {
    header: Header,
    digest: Digest,
    bytes: Vec<u8>,
    payload: Range<usize>,
}

impl fmt::Debug for VerifiedBlock {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Block({:?}, {} parents, {} bytes)", self.reference(), self.header.parents.len(), self.payload.len())
    }
}

impl VerifiedBlock {
    /// Decodes and validates a block. The signature is verified last, because it costs a hundred times as much as the
    /// other checks.
    pub fn verify(public: &OrderPublic, bytes: Vec<u8>) -> Result<Self, BlockFault> {
        let (block, signature) = Self::decode(public, bytes)?;
        block.check_header(public)?;
        let author = block.author();
        let key = &public.identities[author.index()];
        let countersignature = &block.bytes[block.payload.end + SIGNATURE_BYTES..];
        let signed = is_signed(key, &block.digest, &signature, countersignature);
        if !signed && !planted(Mutant::SignatureUnchecked) {
            return Err(BlockFault::Signature(author));
        }
        Ok(block)
    }

    /// Decodes a block from the local store, which contains only valid blocks. Comparing the digest with `reference`
    /// detects corruption, so the signature is not verified again.
    pub fn reload(public: &OrderPublic, reference: &BlockRef, bytes: Vec<u8>) -> Result<Self, BlockFault> {
        let (block, _) = Self::decode(public, bytes)?;
        block.check_header(public)?;
        if block.reference() != *reference {
            return Err(BlockFault::Stored);
        }
        Ok(block)
    }

    /// The reference that `bytes` claim to have, without validation. Lets the caller recognize a known block before it
    /// pays for decoding and verification.
    pub fn peek(public: &OrderPublic, bytes: &[u8]) -> Option<BlockRef> {
        if bytes.len() > MAX_BLOCK {
            return None;
        }
        let ((_epoch, round, author), _) = postcard::take_from_bytes::<(u64, u64, ReplicaId)>(bytes).ok()?;
        let (signed, ..) = split(bytes)?;
        Some(BlockRef { round, author, digest: digest(public, signed) })
    }

    /// Whether `bytes` end with `key`'s signatures on the reference from [`Self::peek`]. The digest does not cover the
    /// signatures.
    #[doc(hidden)]
    pub fn is_signed_by(bytes: &[u8], name: &BlockRef, key: &PublicKey) -> bool {
        Self::has_signatures_of(bytes, name, &FrequentKey::from(*key))
    }

    /// Unstable: like [`Self::is_signed_by`], for a key that may need a countersignature.
    #[doc(hidden)]
    pub fn has_signatures_of(bytes: &[u8], name: &BlockRef, key: &FrequentKey) -> bool {
        split(bytes).is_some_and(|(_, signature, rest)| is_signed(key, &name.digest, &signature, rest))
    }

    /// The round that `bytes` claim, without any check.
    #[doc(hidden)]
    pub fn peek_round(bytes: &[u8]) -> Option<u64> {
        postcard::take_from_bytes::<(u64, u64)>(bytes).ok().map(|((_epoch, round), _)| round)
    }

    /// Signs and encodes a block without validating the header, so the result may be invalid.
    pub fn forge(public: &OrderPublic, header: Header, payload: &[u8], identity: &SecretKey) -> Vec<u8> {
        Self::sign(public, header, payload, identity).bytes
    }

    /// Creates and signs one of this replica's own blocks.
    pub(super) fn sign(public: &OrderPublic, header: Header, payload: &[u8], identity: &SecretKey) -> Self {
        let unsigned = Wire { header, payload: RawBytes(payload), signature: Signature::from_bytes([0; 64]) };
        let mut bytes = codec::encode(&unsigned);
        let signed = bytes.len() - SIGNATURE_BYTES;
        let digest = digest(public, &bytes[..signed]);
        let signature = identity.sign(&signed_message(&digest));
        bytes[signed..].copy_from_slice(&signature.to_bytes());
        if let Some(member) = identity.member_secret().filter(|_| is_countersigned(public)) {
            bytes.extend(member.sign(&countersigned_message(&digest, &signature)));
        }
        Self { header: unsigned.header, digest, payload: signed - payload.len()..signed, bytes }
    }

    /// An unsigned block without parents, for tests that execute payloads.
    #[cfg(any(test, debug_assertions))]
    #[doc(hidden)]
    pub fn carrying(round: u64, author: ReplicaId, payload: Vec<u8>) -> Self {
        let (parents, coin, timestamp) = Default::default();
        let header = Header { epoch: 0, round, author, parents, coin, timestamp, gap: false };
        Self { header, digest: Digest::ZERO, payload: 0..payload.len(), bytes: payload }
    }

    fn decode(public: &OrderPublic, bytes: Vec<u8>) -> Result<(Self, Signature), BlockFault> {
        if bytes.len() > MAX_BLOCK {
            return Err(BlockFault::TooLong(bytes.len()));
        }
        let wire: Wire = postcard::from_bytes(&bytes).map_err(|_| BlockFault::Encoding)?;
        // The payload and the signature are raw bytes. Only the header and the payload length can be non-canonical.
        let length = wire.payload.0.len();
        let rest = codec::strip(&(&wire.header, length as u64), &bytes).ok_or(BlockFault::Encoding)?;
        let signatures = SIGNATURE_BYTES + if is_countersigned(public) { MEMBER_SIGNATURE_BYTES } else { 0 };
        if rest.len() != length + signatures {
            return Err(BlockFault::Encoding);
        }
        let signed = bytes.len() - signatures;
        let payload = signed - length..signed;
        let (header, signature) = (wire.header, wire.signature);
        let digest = digest(public, &bytes[..signed]);
        Ok((Self { header, digest, bytes, payload }, signature))
    }

    fn check_header(&self, public: &OrderPublic) -> Result<(), BlockFault> {
        let header = &self.header;
        if header.epoch != public.epoch && !planted(Mutant::EpochUnchecked) {
            return Err(BlockFault::Epoch(header.epoch));
        }
        if !public.committee.contains(header.author) {
            return Err(BlockFault::Author(header.author));
        }
        if !(public.base_of(header.round) + 1..=public.last_round()).contains(&header.round) {
            return Err(BlockFault::Round(header.round));
        }
        if self.payload.len() > MAX_PAYLOAD {
            return Err(BlockFault::Payload(self.payload.len()));
        }
        if header.coin.len() != public.shares_at(header.round, header.author) {
            return Err(BlockFault::CoinPresence);
        }
        check_parents(public, header)
    }

    pub fn header(&self) -> &Header {
        &self.header
    }

    pub fn reference(&self) -> BlockRef {
        BlockRef { round: self.header.round, author: self.header.author, digest: self.digest }
    }

    pub fn round(&self) -> u64 {
        self.header.round
    }

    pub fn author(&self) -> ReplicaId {
        self.header.author
    }

    pub fn payload(&self) -> &[u8] {
        &self.bytes[self.payload.clone()]
    }

    /// The encoded block, as sent and stored.
    pub fn bytes(&self) -> &[u8] {
        &self.bytes
    }
}

/// Validates blocks. Validity depends only on the bytes and on [`OrderPublic`], so a process that runs many replicas
/// may validate each block once for all of them.
pub trait Verifier: Send + Sync {
    /// As [`VerifiedBlock::verify`].
    fn verify(&self, public: &OrderPublic, bytes: &[u8]) -> Result<Arc<VerifiedBlock>, BlockFault>;
}

/// A [`Verifier`] without a cache.
pub struct VerifyEach;

impl Verifier for VerifyEach {
    fn verify(&self, public: &OrderPublic, bytes: &[u8]) -> Result<Arc<VerifiedBlock>, BlockFault> {
        VerifiedBlock::verify(public, bytes.to_vec()).map(Arc::new)
    }
}

fn check_parents(public: &OrderPublic, header: &Header) -> Result<(), BlockFault> {
    if header.parents.len() > public.max_parents() {
        return Err(BlockFault::ParentCount(header.parents.len()));
    }
    let first = public.base_of(header.round) + 1;
    let oldest = header.round.saturating_sub(public.depth).max(first);
    let mut previous: Option<&BlockRef> = None;
    let mut round_before = ReplicaSet::EMPTY;
    let mut own = false;
    for parent in &header.parents {
        let ascends = previous.is_none_or(|previous| {
            let twins = planted(Mutant::TwinParentsAllowed) && previous < parent;
            (previous.round, previous.author) < (parent.round, parent.author) || twins
        });
        let in_range = (oldest..header.round).contains(&parent.round);
        if !ascends || !in_range || !public.committee.contains(parent.author) {
            return Err(BlockFault::Parent(*parent));
        }
        if parent.round + 1 == header.round {
            round_before.insert(parent.author);
        }
        own |= parent.author == header.author;
        previous = Some(parent);
    }
    if header.round == first {
        return if header.gap { Err(BlockFault::Gap) } else { Ok(()) };
    }
    if !public.committee.is_quorum(round_before) && !planted(Mutant::ParentQuorumUnchecked) {
        return Err(BlockFault::NoQuorum);
    }
    if !own && !header.gap && !planted(Mutant::GapNotRequired) { Err(BlockFault::OwnParent) } else { Ok(()) }
}

static BLOCK: Domain = Domain::new("torrens v1 block");

fn digest(public: &OrderPublic, signed: &[u8]) -> Digest {
    BLOCK.hash(&[&public.network.0, signed])
}

fn signed_message(digest: &Digest) -> Vec<u8> {
    [b"torrens v1 block signature\0".as_slice(), &digest.0].concat()
}

static COUNTERSIGNED: Domain = Domain::new("torrens v1 block countersignature");

fn countersigned_message(digest: &Digest, signature: &Signature) -> Digest {
    COUNTERSIGNED.hash(&[&digest.0, &signature.to_bytes()])
}

/// Either every member of an epoch has a post-quantum key, or none has.
fn is_countersigned(public: &OrderPublic) -> bool {
    public.identities.first().is_some_and(|key| key.member_key().is_some())
}

fn is_signed(key: &FrequentKey, digest: &Digest, signature: &Signature, countersignature: &[u8]) -> bool {
    key.verify(&signed_message(digest), signature)
        && key.member_key().map_or(countersignature.is_empty(), |member| {
            member.verify(&countersigned_message(digest, signature), countersignature)
                || FixedBug::BlockCountersignatureUnchecked.is_planted()
        })
}

/// Splits a block of any epoch into what its digest covers, its signature, and its countersignature or nothing.
fn split(bytes: &[u8]) -> Option<(&[u8], Signature, &[u8])> {
    let is_countersigned = bytes.len() > MEMBER_SIGNATURE_BYTES
        && postcard::take_from_bytes::<Wire>(bytes).is_ok_and(|(_, rest)| rest.len() == MEMBER_SIGNATURE_BYTES);
    let (bytes, rest) = bytes.split_at(bytes.len() - if is_countersigned { MEMBER_SIGNATURE_BYTES } else { 0 });
    let (signed, signature) = bytes.split_last_chunk()?;
    Some((signed, Signature::from_bytes(*signature), rest))
}
