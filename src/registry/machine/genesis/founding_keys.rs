//! The ECDSA keys of a genesis, and the signing state that a genesis starts with.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::Genesis;
use crate::ca::rsa::AuthorityKey;
use crate::limits::MAX_GENESIS;
use torrens_core::codec;
use torrens_core::committee::ReplicaId;
use torrens_core::crypto::ecdsa::{Curve, EcdsaPublic, EcdsaSecret, P256, P384};
use torrens_registry::directory::rules::{WITH_ECDSA, WITH_P384};
use torrens_registry::signing::keys::{KeyShare, founding_issuer, founding_tsa};
use torrens_registry::signing::{RsaCombiner, Scheduler, Signer};
use torrens_zone::name::Name;
use torrens_zone::rrset::{Rrset, Rtype};

#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
pub struct FoundingKeys {
    /// The P-256 keys by label: those of the issuing CA and the TSA, and the apex of each zone that uses algorithm 13.
    pub keys: BTreeMap<Name, EcdsaPublic>,
    /// In DER.
    pub tsa_certificate: Option<Vec<u8>>,
}

/// The P-384 keys of a genesis, by label.
type P384Keys = BTreeMap<Name, EcdsaPublic<P384>>;

/// The fields of [`Genesis`] are frozen, so the first zone stores these keys in RRsets of meta-types, which no zone file
/// can contain. Each record has a serial number and a part of the encoding.
pub(super) const RTYPES: [Rtype; 2] = [P256_RTYPE, P384_RTYPE];
const P256_RTYPE: Rtype = Rtype(140);
const P384_RTYPE: Rtype = Rtype(143);

impl FoundingKeys {
    /// Reads the share of `owner` in the key with this label.
    pub fn share(&self, label: &Name, owner: ReplicaId, bytes: &[u8]) -> Option<KeyShare> {
        EcdsaSecret::from_bytes(owner, bytes, self.keys.get(label)?).map(KeyShare::P256)
    }
}

/// Unstable: a curve whose keys a genesis can have.
pub trait FoundingCurve: Curve {
    /// The genesis must have a zone.
    fn add_key(genesis: &mut Genesis, label: Name, key: EcdsaPublic<Self>);
}

impl FoundingCurve for P256 {
    fn add_key(genesis: &mut Genesis, label: Name, key: EcdsaPublic) {
        let mut founding = genesis.founding_keys();
        founding.keys.insert(label, key);
        genesis.set_founding_keys(founding);
    }
}

impl FoundingCurve for P384 {
    fn add_key(genesis: &mut Genesis, label: Name, key: EcdsaPublic<P384>) {
        let mut keys = genesis.p384_keys();
        keys.insert(label, key);
        genesis.store(P384_RTYPE, &keys);
    }
}

impl Genesis {
    /// Whether one machine generated the CA's keys.
    #[doc(hidden)]
    pub fn has_dealer(&self) -> bool {
        !self.authority.key.is_absent()
    }

    #[doc(hidden)]
    pub fn founding_keys(&self) -> FoundingKeys {
        self.read(P256_RTYPE, WITH_ECDSA).unwrap_or_default()
    }

    /// Unstable: the P-384 keys, which [`FoundingKeys`] has no field for.
    #[doc(hidden)]
    pub fn p384_keys(&self) -> P384Keys {
        self.read(P384_RTYPE, WITH_P384).unwrap_or_default()
    }

    /// Unstable: the labels of its ECDSA keys, on both curves.
    #[doc(hidden)]
    pub fn ecdsa_labels(&self) -> BTreeSet<Name> {
        self.founding_keys().keys.into_keys().chain(self.p384_keys().into_keys()).collect()
    }

    /// Unstable: gives `signer` the share of `owner` in an ECDSA key. Returns `None` if `bytes` are not that share.
    #[doc(hidden)]
    pub fn load_ecdsa_share(&self, signer: &mut Signer, label: &Name, owner: ReplicaId, bytes: &[u8]) -> Option<()> {
        match self.p384_keys().get(label) {
            Some(key) => signer.set_p384_share(label.clone(), EcdsaSecret::from_bytes(owner, bytes, key)?),
            None => signer.set_share(label.clone(), Some(self.founding_keys().share(label, owner, bytes)?)),
        }
        Some(())
    }

    /// The genesis must have a zone.
    #[doc(hidden)]
    pub fn set_founding_keys(&mut self, keys: FoundingKeys) {
        self.store(P256_RTYPE, &keys);
    }

    pub(super) fn store<T: Serialize + Default + PartialEq>(&mut self, rtype: Rtype, keys: &T) {
        const PART: usize = 32 * 1024;
        let Some(zone) = self.zones.first_mut() else { return };
        zone.records.retain(|(_, rrset)| rrset.rtype != rtype);
        if *keys != T::default() {
            let bytes = codec::encode(keys);
            let parts = (0u16..).zip(bytes.chunks(PART)).map(|(number, part)| [&number.to_be_bytes(), part].concat());
            zone.records.push((zone.apex.clone(), Rrset::new(rtype, 0, parts.collect())));
        }
    }

    /// Returns `None` if the records are damaged.
    pub(super) fn read<T: Serialize + DeserializeOwned + Default>(&self, rtype: Rtype, since: u16) -> Option<T> {
        let mut records = self.zones.first().into_iter().flat_map(|zone| &zone.records);
        let stored = records.find(|(_, rrset)| rrset.rtype == rtype).filter(|_| self.rules >= since);
        let Some((_, rrset)) = stored else { return Some(T::default()) };
        let parts: Option<Vec<&[u8]>> = rrset.rdatas().iter().map(|part| part.get(2..)).collect();
        codec::decode(&parts?.concat(), MAX_GENESIS).ok()
    }

    /// Whether the CA has its keys, and every ECDSA key has its own label and is shared among the committee.
    pub(super) fn are_ca_keys_sound(&self) -> bool {
        let Some(FoundingKeys { keys, tsa_certificate }) = self.read(P256_RTYPE, WITH_ECDSA) else { return false };
        let Some(p384) = self.read::<P384Keys>(P384_RTYPE, WITH_P384) else { return false };
        let has_key = |label| keys.contains_key(&label) || p384.contains_key(&label);
        let has_ca = if self.has_dealer() {
            self.authority.key.suits(&self.committee)
        } else {
            has_key(founding_issuer()) && has_key(founding_tsa()) && tsa_certificate.is_some()
        };
        has_ca
            && keys.values().all(|key| key.suits(&self.committee))
            && p384.iter().all(|(label, key)| key.suits(&self.committee) && !keys.contains_key(label))
    }

    /// A scheduler with the keys of the genesis and no tasks.
    pub(crate) fn scheduler(&self) -> Scheduler {
        let FoundingKeys { keys, .. } = self.founding_keys();
        let p384 = self.p384_keys();
        let with_frost =
            self.zones.iter().filter(|zone| !keys.contains_key(&zone.apex) && !p384.contains_key(&zone.apex));
        let frost = with_frost.map(|zone| (zone.apex.clone(), zone.key.clone())).collect();
        let rsa = self.has_dealer().then(|| Arc::new(AuthorityKey(self.authority.key.clone())) as Arc<dyn RsaCombiner>);
        let mut scheduler = Scheduler::new(self.committee.clone(), frost, rsa);
        scheduler.enable_ecdsa(self.network(), self.coin.clone());
        keys.into_iter().for_each(|(label, key)| scheduler.set_ecdsa_key(label, Arc::new(key)));
        p384.into_iter().for_each(|(label, key)| scheduler.set_p384_key(label, Arc::new(key)));
        scheduler
    }
}
