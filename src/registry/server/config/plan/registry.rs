//! The registry key of a plan.

use std::fmt;

use data_encoding::BASE64;

use torrens_core::crypto::ed25519::PublicKey;
use torrens_core::internal::{OwnerKey, identity_of_halves};
use torrens_machine::genesis::mark_invitation_key;
use torrens_registry::directory::rules::WITH_POST_QUANTUM_KEYS;
use torrens_registry::signing::policy::Policy;
use torrens_zone::master::ZoneFile;

#[derive(Clone, Debug)]
pub struct RegistryKey {
    pub key: PublicKey,
    /// Both halves of a post-quantum key, if they are known. Its identity does not reveal them.
    halves: Option<Vec<u8>>,
}

impl RegistryKey {
    pub(super) fn parse(text: &str, rules: u16) -> Result<Self, String> {
        let key = PublicKey::parse(text).map(Self::from).or_else(|| {
            let (key, halves) = text.split_once(' ')?;
            let halves = BASE64.decode(halves.as_bytes()).ok()?;
            let key = PublicKey::parse(key).filter(|key| identity_of_halves(&halves) == Some(*key))?;
            Some(Self { key, halves: Some(halves) })
        });
        let registry = key.ok_or("registry: invalid public key")?;
        if registry.key.is_post_quantum() && rules < WITH_POST_QUANTUM_KEYS {
            return Err(format!("registry: a post-quantum key needs protocol version {WITH_POST_QUANTUM_KEYS}"));
        }
        Ok(registry)
    }

    /// The Ed25519 half of a post-quantum key, which a genesis needs to verify invitations.
    pub fn half(&self) -> Result<Option<PublicKey>, &'static str> {
        match self.halves.as_deref().and_then(<[u8]>::first_chunk) {
            None if self.key.is_post_quantum() => {
                Err("pass a post-quantum registry key as its file, because invitations need its Ed25519 half")
            }
            half => Ok(half.copied().map(PublicKey)),
        }
    }

    /// Adds to a plan's zones what the genesis needs beyond the returned key.
    pub(crate) fn mark(&self, zones: &mut [(ZoneFile, Policy)]) -> Result<PublicKey, &'static str> {
        if let Some(((zone, _), half)) = zones.first_mut().zip(self.half()?) {
            mark_invitation_key(zone, half);
        }
        Ok(self.key)
    }
}

impl From<PublicKey> for RegistryKey {
    fn from(key: PublicKey) -> Self {
        Self { key, halves: None }
    }
}

impl From<&OwnerKey> for RegistryKey {
    fn from(key: &OwnerKey) -> Self {
        let halves = if let OwnerKey::PostQuantum(key) = key { Some(key.public_halves()) } else { None };
        Self { key: key.public(), halves }
    }
}

impl fmt::Display for RegistryKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.key)?;
        self.halves.as_ref().map_or(Ok(()), |halves| write!(f, " {}", BASE64.encode(halves)))
    }
}
