//! Verifies state roots that were signed after the key in the cluster file was replaced.

use torrens_core::codec;
use torrens_core::crypto::bls::HeadKey;
use torrens_core::crypto::digest::Digest;
use torrens_core::internal::decode_with;
use torrens_registry::governance::epochs::HeadKeyChain;
use torrens_registry::protocol::head::{Head, SignedHead};
use torrens_state::rosters::RosterProof;

use crate::limits::MAX_CONFIGURATION_PROOF;

/// A signed state root with the endorsements that lead from the cluster's first state root key to its signer.
///
/// Without endorsements, it is encoded exactly like the [`SignedHead`].
#[derive(Clone, PartialEq, Eq, Debug)]
#[doc(hidden)]
pub struct ChainedHead {
    pub signed: SignedHead,
    pub chain: HeadKeyChain,
}

impl ChainedHead {
    /// Omits the links of later epochs.
    pub fn new(signed: SignedHead, chain: &HeadKeyChain) -> Self {
        let links = chain.0.iter().take_while(|link| link.epoch <= signed.head.epoch);
        Self { signed, chain: HeadKeyChain(links.cloned().collect()) }
    }

    pub fn to_bytes(&self) -> Vec<u8> {
        if self.chain.0.is_empty() { self.signed.to_bytes() } else { codec::encode(&(&self.signed, &self.chain)) }
    }

    /// Unstable: the encoding for a client with a post-quantum cluster file.
    pub fn to_attested_bytes(&self, proof: &RosterProof) -> Vec<u8> {
        codec::encode(&(&self.signed, &self.chain, proof))
    }

    /// Accepts only the output of [`Self::to_bytes`] and [`Self::to_attested_bytes`]. It does not verify anything.
    pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
        if let Some(signed) = SignedHead::from_bytes(bytes) {
            return Some(signed.into());
        }
        let ((signed, chain), proof) = decode(bytes)?;
        let is_minimal =
            (!chain.0.is_empty() || proof.is_some()) && chain.0.iter().all(|link| link.epoch <= signed.head.epoch);
        is_minimal.then_some(Self { signed, chain })
    }

    /// Verifies the chain from `anchor`, the key in the cluster file, and then the state root.
    ///
    /// Former members may be able to use a key that has been replaced, so this does not show that the root is recent.
    #[allow(clippy::disallowed_methods, reason = "it is banned too")]
    pub fn verify(&self, anchor: &HeadKey, network: Digest) -> bool {
        let chain = after(&self.chain, anchor);
        chain.extends(&HeadKeyChain::default(), anchor, &network) && chain.has_signed(&self.signed, anchor, network)
    }
}

impl From<SignedHead> for ChainedHead {
    fn from(signed: SignedHead) -> Self {
        Self { signed, chain: HeadKeyChain::default() }
    }
}

fn decode(bytes: &[u8]) -> Option<((SignedHead, HeadKeyChain), Option<RosterProof>)> {
    (bytes.len() <= MAX_CONFIGURATION_PROOF).then(|| decode_with(bytes, MAX_CONFIGURATION_PROOF).ok())?
}

/// The state root and the proof in the output of [`ChainedHead::to_attested_bytes`].
pub(crate) fn roster_proof(bytes: &[u8]) -> Option<(Head, RosterProof)> {
    let ((signed, _), proof) = decode(bytes)?;
    Some((signed.head, proof?))
}

/// The links that follow `anchor`. That is all of them, unless the cluster file was exported after a replacement.
pub(crate) fn after(chain: &HeadKeyChain, anchor: &HeadKey) -> HeadKeyChain {
    let anchor = anchor.to_bytes();
    let start = chain.0.iter().position(|link| link.key == anchor).map_or(0, |index| index + 1);
    HeadKeyChain(chain.0[start..].to_vec())
}
