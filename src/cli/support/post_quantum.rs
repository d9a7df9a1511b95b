//! The options with which founders choose whether their cluster is post-quantum.

use std::path::Path;

use rand_core::OsRng;

use super::cluster::public_key;
use torrens_ceremony::card::{CardError, Facts};
use torrens_ceremony::{Card, MemberKeys};
use torrens_client::keyfile;
use torrens_core::internal::OwnerKey;
use torrens_server::internal::RegistryKey;

#[derive(Clone, Copy, Debug, clap::Args)]
pub struct PostQuantumArgs {
    /// Use ML-DSA beside the curve keys (for tests)
    #[arg(long, hide = true)]
    post_quantum: bool,
}

impl PostQuantumArgs {
    pub fn is_on(self) -> bool {
        self.post_quantum
    }

    pub fn card(self, facts: Facts, keys: &MemberKeys) -> Result<Card, CardError> {
        if self.is_on() { Card::post_quantum(facts, keys) } else { Card::new(facts, keys) }
    }

    pub fn registry_key(self) -> OwnerKey {
        OwnerKey::generate(self.is_on(), &mut OsRng)
    }
}

/// Parses `--registry`: a public key, or the file of a post-quantum key.
pub fn registry_key(text: &str) -> Result<RegistryKey, String> {
    let in_file = || Some(Path::new(text)).filter(|path| path.is_file()).map(keyfile::load_any);
    match (public_key(text), in_file()) {
        (Err(_), Some(Ok(key))) if key.public().is_post_quantum() => Ok(RegistryKey::from(&key)),
        (key, _) => key.map(RegistryKey::from),
    }
}
