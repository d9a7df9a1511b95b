//! The `registry-key` proposal: replaces the key that invites owners, admits registrations and grants quotas.
//!
//! Titles that the old key owns stay with it. The new key must consent with a signature. Operators can delete the
//! registry's titles by removing a zone, so they must not be able to declare an owner's key to be the registry's.

use serde::{Deserialize, Serialize};

use super::{Describe, Subject};
use torrens_core::crypto::digest::{Digest, hash};
use torrens_core::crypto::ed25519::{PublicKey, SecretKey, Signature};
use torrens_core::crypto::p256::HardwareKey;

pub(super) const SETTING: &str = "registry-key";

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct RegistryKeyChange {
    pub key: PublicKey,
    /// By `key`, of [`Self::consent`].
    pub signature: Signature,
    /// Present if `key` identifies a P-256 key or a post-quantum key.
    pub hardware: Option<Box<HardwareKey>>,
}

impl RegistryKeyChange {
    pub fn new(network: &Digest, key: &SecretKey) -> Self {
        Self { key: key.public(), signature: key.sign(&Self::consent(network, &key.public()).0), hardware: None }
    }

    /// The message with which `key` agrees to be this cluster's registry key.
    pub fn consent(network: &Digest, key: &PublicKey) -> Digest {
        hash("torrens v1 registry key consent", &[&network.0, &key.0])
    }

    pub fn has_consent(&self, network: &Digest) -> bool {
        let message = Self::consent(network, &self.key).0;
        match &self.hardware {
            Some(hardware) => hardware.identity() == self.key && hardware.verify(&message, &self.signature),
            None => self.key.verify(&message, &self.signature),
        }
    }
}

impl Describe for RegistryKeyChange {
    fn subject(&self) -> Subject {
        Subject::of_cluster(SETTING)
    }

    fn summary(&self) -> String {
        "replace the registry key".into()
    }

    fn details(&self) -> Vec<String> {
        vec![format!("new key {}", self.key)]
    }
}
