//! The keys with which the holders of an offline key's shares authenticate and encrypt their messages to each other.
//!
//! Specification: `docs/auditors/cryptography.md#offline-root`.

use std::fmt;

use rand_core::CryptoRngCore;
use serde::{Deserialize, Serialize};
use zeroize::Zeroizing;

use super::{TransportKey, TransportSecret};
use crate::crypto::digest::{Digest, hash};
use crate::crypto::ed25519::{PublicKey, SecretKey};

/// A holder's public keys.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Holder {
    pub identity: PublicKey,
    pub transport: TransportKey,
}

impl Holder {
    pub fn is_usable(&self) -> bool {
        self.identity.is_usable() && self.transport.is_usable()
    }
}

/// The seed of a holder's private keys. Wiped when dropped.
pub struct HolderSecret(Zeroizing<[u8; 32]>);

impl HolderSecret {
    pub fn generate(rng: &mut impl CryptoRngCore) -> Self {
        let mut seed = Zeroizing::new([0; 32]);
        rng.fill_bytes(&mut *seed);
        Self(seed)
    }

    /// Derives a founder's keys from the transport secret of its member card, which is deleted after the ceremony.
    pub fn of_founder(transport: &TransportSecret) -> Self {
        Self(Zeroizing::new(hash("torrens v1 holder seed", &[&*transport.to_bytes()]).0))
    }

    pub fn from_bytes(bytes: &[u8; 32]) -> Self {
        Self(Zeroizing::new(*bytes))
    }

    pub fn as_bytes(&self) -> &[u8; 32] {
        &self.0
    }

    pub fn public(&self) -> Holder {
        Holder { identity: self.identity().public(), transport: self.transport().key() }
    }

    pub fn identity(&self) -> SecretKey {
        SecretKey::from_seed(&Zeroizing::new(hash("torrens v1 holder identity", &[&*self.0]).0))
    }

    pub fn transport(&self) -> TransportSecret {
        TransportSecret::derive("torrens v1 holder transport", &self.0)
    }

    /// The seed of one signing session. Computing it takes both this secret and the session's random `nonce`.
    pub fn session_seed(&self, session: &Digest, nonce: &[u8; 32]) -> Zeroizing<[u8; 32]> {
        Zeroizing::new(hash("torrens v1 holder session", &[&*self.0, &session.0, nonce]).0)
    }
}

impl fmt::Debug for HolderSecret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("HolderSecret([redacted])")
    }
}
