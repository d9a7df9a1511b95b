//! Adapts the CA's threshold RSA key to the scheduler and the signer, which treat signature shares as opaque bytes.

use std::collections::BTreeMap;
use std::sync::Arc;

use rand_core::CryptoRngCore;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::limits::MAX_RSA_SHARE;
use torrens_core::codec;
use torrens_core::committee::ReplicaId;
use torrens_core::crypto::digest::{Digest, hash};
use torrens_core::crypto::shoup::{RsaPublic, RsaSecret, RsaShare, UnprovenShare};
use torrens_registry::signing::{Liars, RsaCombiner, RsaSigner};

/// The public side: combines ordered shares.
pub struct AuthorityKey(pub RsaPublic);

impl RsaCombiner for AuthorityKey {
    fn combine(&self, message: &[u8], shares: &BTreeMap<ReplicaId, Vec<u8>>) -> Result<Vec<u8>, Vec<ReplicaId>> {
        let (shares, mut culprits) = parse::<RsaShare>(shares);
        match self.0.combine(message, &shares) {
            Ok(combined) => Ok(combined.signature.to_vec()),
            Err(error) => {
                culprits.extend(error.culprits);
                Err(culprits)
            }
        }
    }

    fn combine_unproven(&self, message: &[u8], shares: &BTreeMap<ReplicaId, Vec<u8>>) -> Option<Vec<u8>> {
        let (shares, culprits) = parse::<UnprovenShare>(shares);
        let signature = self.0.combine_unproven(message, &shares).filter(|_| culprits.is_empty());
        signature.map(|signature| signature.to_vec())
    }

    fn liars(
        &self,
        message: &[u8],
        proven: &BTreeMap<ReplicaId, Vec<u8>>,
        unproven: &BTreeMap<ReplicaId, Vec<u8>>,
    ) -> Liars {
        let (proven, mut with_bad_proofs) = parse::<RsaShare>(proven);
        let (unproven, mut without) = parse::<UnprovenShare>(unproven);
        let found = self.0.liars(message, &proven, &unproven);
        with_bad_proofs.extend(found.proven);
        without.extend(found.unproven);
        Liars { proven: with_bad_proofs, unproven: without }
    }
}

/// Decodes shares. Also returns the replicas whose shares are malformed.
fn parse<S: Serialize + DeserializeOwned>(
    shares: &BTreeMap<ReplicaId, Vec<u8>>,
) -> (BTreeMap<ReplicaId, S>, Vec<ReplicaId>) {
    let (mut parsed, mut culprits) = (BTreeMap::new(), Vec::new());
    for (&author, bytes) in shares {
        match codec::decode::<S>(bytes, MAX_RSA_SHARE) {
            Ok(share) => drop(parsed.insert(author, share)),
            Err(_) => culprits.push(author),
        }
    }
    (parsed, culprits)
}

/// The secret side: this replica's share of the key.
pub struct AuthorityShare {
    public: Arc<RsaPublic>,
    secret: RsaSecret,
    /// The digest of the public key when it was validated, to detect corruption in memory.
    digest: Digest,
}

impl AuthorityShare {
    /// The caller has validated `public`, and checked that `secret` is a share of it.
    pub fn new(public: Arc<RsaPublic>, secret: RsaSecret) -> Self {
        Self { digest: digest(&public), public, secret }
    }
}

fn digest(public: &RsaPublic) -> Digest {
    hash("torrens v1 public key in memory", &[&codec::encode(public)])
}

impl RsaSigner for AuthorityShare {
    #[allow(clippy::disallowed_methods, reason = "the lint guards this method too")]
    fn sign_share(&self, message: &[u8], proven: bool, rng: &mut dyn CryptoRngCore) -> Option<Vec<u8>> {
        let mut rng = rng;
        if !proven {
            let share = self.secret.unproven_share(&self.public, message, &mut rng).ok()?;
            // A share for a corrupted modulus leaks the secret, and no check that uses that modulus would detect it.
            return (digest(&self.public) == self.digest).then(|| codec::encode(&share));
        }
        Some(codec::encode(&self.secret.share(&self.public, message, &mut rng).ok()?))
    }
}
