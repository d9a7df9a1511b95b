//! What the pool knows about a request: its dependencies, its cost and its expiry.

use crate::limits::MAX_OPERATION_VALIDITY_MS;
use torrens_core::crypto::digest::{Digest, hash};
use torrens_core::crypto::ed25519::PublicKey;
use torrens_core::time::Timestamp;

/// Describes an admitted request to the pool. It affects only when the request is proposed, and by which replica.
pub trait Placement: Clone + Send + 'static {
    /// Identifies a resource that each proposer may consume only at a limited rate.
    type Quota: Clone + Ord + Send + 'static;

    /// Whether large requests are rate-limited, so that they cannot delay small ones.
    const PACES_LARGE_REQUESTS: bool;

    /// The request's position in a chain of dependent requests, if it has one.
    fn link(&self) -> Option<Link>;

    /// Whether clients give such a request to a single replica, which then proposes it without waiting for the others.
    fn is_direct(&self) -> bool;

    /// The quota that the request draws on, if it draws on any.
    fn quota(&self) -> &Self::Quota;

    /// Whether the request is known in advance to draw on its quota.
    fn needs_quota(&self) -> bool;

    /// The estimated cost of executing a request, in microseconds.
    fn cost(request: &[u8]) -> u64;

    /// The estimated cost of decrypting and executing a sealed request, in microseconds.
    fn sealed_cost(envelope: &[u8]) -> u64;

    /// Unstable: the size that decides whether a request counts as large.
    #[doc(hidden)]
    fn size_for_pacing(request: &[u8]) -> usize {
        request.len()
    }
}

/// A position in a chain of requests, each of which is valid only after its predecessor.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Link {
    /// Identifies the chain, and ranks the replicas for all its requests.
    pub chain: Digest,
    pub sequence: u64,
    /// The digest of the predecessor.
    pub previous: Digest,
    pub signer: PublicKey,
}

impl Link {
    /// Identifies one signer's requests on one chain. Lanes are served round-robin and have separate capacity, so that
    /// one signer cannot starve another.
    pub(super) fn lane(&self, salt: &Digest) -> Digest {
        hash("torrens pool lane", &[&salt.0, &self.chain.0, &self.signer.0])
    }
}

/// The placement for services whose requests depend neither on each other nor on a quota.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Independent {
    /// The request's digest ranks the replicas, and clients submit it in that order.
    Ranked,
    /// The replica that receives the request proposes it at once.
    Direct,
}

impl Placement for Independent {
    type Quota = ();

    const PACES_LARGE_REQUESTS: bool = false;

    fn link(&self) -> Option<Link> {
        None
    }

    fn is_direct(&self) -> bool {
        *self == Self::Direct
    }

    fn quota(&self) -> &() {
        &()
    }

    fn needs_quota(&self) -> bool {
        false
    }

    // The service's own work is unknown, so these count a few row writes and the hashing of the bytes.
    fn cost(request: &[u8]) -> u64 {
        20 + request.len() as u64 / 64
    }

    fn sealed_cost(envelope: &[u8]) -> u64 {
        6000 + Self::cost(envelope)
    }
}

/// How a request's position in its chain relates to the executed state.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Standing {
    /// The chain has moved past this position, so the request will be refused.
    Past,
    /// The request is next, or its predecessor has executed.
    Due,
    /// A predecessor is missing.
    Early,
}

/// A plain or a sealed request.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Kind<P> {
    Operation {
        valid_until: Timestamp,
        place: P,
    },
    /// The expiry of a sealed request is hidden. It is at most the maximum validity after `seen_at`, the first consensus
    /// time that was observed after its arrival.
    Envelope {
        seen_at: Option<Timestamp>,
    },
}

impl<P: Placement> Kind<P> {
    /// The latest consensus time at which the request may be accepted.
    pub(super) fn valid_until(&mut self, now: Timestamp) -> Timestamp {
        match self {
            Self::Operation { valid_until, .. } => *valid_until,
            Self::Envelope { seen_at } => {
                Timestamp(seen_at.get_or_insert(now).0.saturating_add(MAX_OPERATION_VALIDITY_MS))
            }
        }
    }

    /// The estimated cost of executing these bytes.
    pub fn estimate(&self, bytes: &[u8]) -> u64 {
        match self {
            Self::Operation { .. } => P::cost(bytes),
            Self::Envelope { .. } => P::sealed_cost(bytes),
        }
    }

    pub(super) fn is_direct(&self) -> bool {
        self.place().is_some_and(P::is_direct)
    }

    /// `None` for a sealed request.
    pub(super) fn place(&self) -> Option<&P> {
        match self {
            Self::Operation { place, .. } => Some(place),
            Self::Envelope { .. } => None,
        }
    }
}
