//! Verifies state roots that were signed after the key in the cluster file was replaced.

use torrens_core::codec;
use torrens_core::crypto::bls::HeadKey;
use torrens_core::crypto::digest::Digest;
use torrens_registry::governance::epochs::HeadKeyChain;
use torrens_registry::protocol::head::SignedHead;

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

    /// Accepts only the output of [`Self::to_bytes`]. It does not verify anything.
    pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
        if let Some(signed) = SignedHead::from_bytes(bytes) {
            return Some(signed.into());
        }
        let (signed, chain): (SignedHead, HeadKeyChain) = codec::decode(bytes, MAX_CONFIGURATION_PROOF).ok()?;
        let is_minimal = !chain.0.is_empty() && chain.0.iter().all(|link| link.epoch <= signed.head.epoch);
        is_minimal.then_some(Self { signed, chain })
    }

    /// Verifies the chain from `anchor`, the key in the cluster file, and then the state root.
    ///
    /// Former members may be able to use a key that has been replaced, so this does not show that the root is recent.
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

/// The links that follow `anchor`. That is all of them, unless the cluster file was exported after a replacement.
pub(crate) fn after(chain: &HeadKeyChain, anchor: &HeadKey) -> HeadKeyChain {
    let anchor = anchor.to_bytes();
    let start = chain.0.iter().position(|link| link.key == anchor).map_or(0, |index| index + 1);
    HeadKeyChain(chain.0[start..].to_vec())
}
