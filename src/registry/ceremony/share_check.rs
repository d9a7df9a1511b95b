//! Checks that the dealt RSA shares of the CA keys can sign.
//!
//! Specification: `docs/auditors/cryptography.md#rsa-dealer`.

use std::collections::BTreeMap;

use rand_chacha::ChaCha20Rng;
use rand_core::SeedableRng;
use zeroize::Zeroizing;

use crate::limits::SHARE_TRIALS;
use torrens_core::committee::ReplicaId;
use torrens_core::crypto::digest::{Digest, hash};
use torrens_core::crypto::shoup::{RsaPublic, RsaSecret, RsaShare};

/// Debug builds have no keys that anybody relies on.
const TRIALS: u32 = if cfg!(debug_assertions) { 2 } else { SHARE_TRIALS };

fn messages(network: &Digest) -> impl Iterator<Item = Digest> {
    (0..TRIALS).map(|at| hash("torrens v1 ceremony trial", &[&network.0, &at.to_be_bytes()]))
}

/// A member's shares of all signatures, key by key: the same each time. None if they cannot be made: a dealer may have
/// chosen factors so small that a number has one of them.
pub fn shares(keys: &[(&RsaPublic, &[u8])], network: &Digest) -> Option<Vec<RsaShare>> {
    #[cfg(test)]
    return memory::SHARES
        .recall(&(network, keys.iter().map(|(_, secret)| secret).collect::<Vec<_>>()), || make(keys, network));
    #[cfg(not(test))]
    make(keys, network)
}

#[allow(clippy::disallowed_methods, reason = "two test messages, which are not DER")]
fn make(keys: &[(&RsaPublic, &[u8])], network: &Digest) -> Option<Vec<RsaShare>> {
    let mut shares = Vec::new();
    for &(key, secret) in keys {
        let seed = Zeroizing::new(hash("torrens v1 ceremony trial randomness", &[secret, &network.0]).0);
        let mut rng = ChaCha20Rng::from_seed(*seed);
        let secret = RsaSecret::from_bytes(secret).expect("a share that was opened");
        for message in messages(network) {
            shares.push(secret.share(key, &message.0, &mut rng).ok()?);
        }
    }
    Some(shares)
}

/// Whether everybody's shares, by id, make signatures. If not, who gave a bad one; nobody, if the key was dealt so.
pub fn judge(keys: &[&RsaPublic], tried: &[&[RsaShare]], network: &Digest) -> Result<(), Option<ReplicaId>> {
    #[cfg(test)]
    return memory::VERDICTS.recall(&(network, keys, tried), || check(keys, tried, network));
    #[cfg(not(test))]
    check(keys, tried, network)
}

fn check(keys: &[&RsaPublic], tried: &[&[RsaShare]], network: &Digest) -> Result<(), Option<ReplicaId>> {
    let members = || (0..).map(ReplicaId).zip(tried);
    if let Some((culprit, _)) = members().find(|(_, shares)| shares.len() != keys.len() * TRIALS as usize) {
        return Err(Some(culprit));
    }
    let signed = keys.iter().flat_map(|key| messages(network).map(move |message| (key, message)));
    for (at, (key, message)) in signed.enumerate() {
        let given: Vec<_> = members().map(|(member, shares)| (member, shares[at].clone())).collect();
        for group in given.windows(key.threshold()) {
            let group: BTreeMap<_, _> = group.iter().cloned().collect();
            key.combine(&message.0, &group).map_err(|error| error.culprits.first().copied())?;
        }
    }
    Ok(())
}

/// In tests all members are one process: each thing is computed once.
#[cfg(test)]
mod memory {
    use std::collections::BTreeMap;
    use std::sync::Mutex;

    use serde::Serialize;

    use super::{Digest, ReplicaId, RsaShare, hash};
    use torrens_core::codec;

    pub static SHARES: Memory<Option<Vec<RsaShare>>> = Memory(Mutex::new(BTreeMap::new()));
    pub static VERDICTS: Memory<Result<(), Option<ReplicaId>>> = Memory(Mutex::new(BTreeMap::new()));

    pub struct Memory<T>(Mutex<BTreeMap<Digest, T>>);

    impl<T: Clone> Memory<T> {
        /// What `compute` gave for `from` before, or gives now.
        pub fn recall(&self, from: &impl Serialize, compute: impl FnOnce() -> T) -> T {
            let name = hash("torrens test memory", &[&codec::encode(from)]);
            let known = self.0.lock().unwrap().get(&name).cloned();
            known.unwrap_or_else(|| {
                let computed = compute();
                self.0.lock().unwrap().insert(name, computed.clone());
                computed
            })
        }
    }
}
