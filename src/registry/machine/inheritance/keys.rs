//! The DNSSEC keys of a stopped cluster, for signing with its surviving shares.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::KEY_RING_ROW;
use crate::genesis::Genesis;
use crate::governance::keygen::{self, Key, Public, Purpose, Stage};
use torrens_core::codec;
use torrens_registry::protocol::progress::DamagedState;
use torrens_registry::signing::keyring::{Algorithm, KeyRing, KeySet};
use torrens_registry::signing::keys::KeyNumber;
use torrens_zone::name::Name;

/// A key that signs a zone's DNSKEY RRset.
pub struct ZoneKey {
    pub public: Public,
    /// If it was generated or reshared after the founding. Its shares are then in the share stores.
    pub generated: Option<(KeyNumber, Arc<Key>)>,
}

impl ZoneKey {
    /// Its DNSKEY RDATA.
    pub fn dnskey(&self) -> Vec<u8> {
        match &self.public {
            Public::Ed25519(key) => Algorithm::Ed25519.dnskey(&key.public_key().0),
            Public::P256(key) => Algorithm::EcdsaP256Sha256.dnskey(&key.point().0),
        }
    }
}

/// The zone's own keys, oldest first. `meta` has all rows of `Table::Meta`; without any, the result is the founding
/// key.
pub fn zone_keys(
    genesis: &Genesis,
    meta: &BTreeMap<Vec<u8>, Vec<u8>>,
    apex: &Name,
) -> Result<Vec<ZoneKey>, DamagedState> {
    let unreadable = || DamagedState(format!("the keys of {apex} are unreadable"));
    let labels = match meta.get(&[KEY_RING_ROW, apex.as_wire()].concat()) {
        Some(row) => codec::decode::<(KeyRing, KeySet)>(row, usize::MAX).map_err(|_| unreadable())?.0.labels(),
        None => vec![apex.clone()],
    };
    let mut keys = keygen::founding(genesis);
    keys.load(meta, &mut genesis.scheduler()).ok_or_else(unreadable)?;
    let key = |label: Name| {
        let public = keys.signing_key(&label)?.clone();
        let sharing = keys.sharing(Stage::Current, &Purpose::Signing(label));
        Some(ZoneKey { public, generated: sharing.map(|key| (key.number(), Arc::clone(key))) })
    };
    Ok(labels.into_iter().filter_map(key).collect())
}
