//! A title's keys in a zone file.
//!
//! An unprotected title has one KEY record with its owner's Ed25519 key. Any other has the KEY records that its zone
//! publishes, and one more that encodes its protection and its hardware keys. That record has the private algorithm 253
//! (RFC 4034 §A.1.1), and is never published.

use std::sync::Arc;

use super::post_quantum::is_owner_key;
use super::protection::{Protected, Protection};
use super::publish::owner_in;
use super::rules::NEWEST;
use super::title::Title;
use crate::limits::MAX_PROTECTION_ROW;
use torrens_core::codec;
use torrens_core::crypto::ed25519::PublicKey;
use torrens_core::crypto::p256::Point;
use torrens_zone::master::ZoneFile;
use torrens_zone::prefix::Titles;
use torrens_zone::records::PROTECTION_KEY;
use torrens_zone::rrset::{Rrset, Rtype};

type Encoded = (Protection, Vec<(PublicKey, Point)>);

impl Title {
    /// The KEY RRset from which [`Self::import_keys`] restores all of the title's keys. Pending changes are left out.
    #[doc(hidden)]
    pub fn export_keys(&self) -> Rrset {
        let published = self.owner_keys();
        if self.protected.is_none() && self.hardware.is_none() {
            return published;
        }
        let mut hardware = self.hardware.as_deref().cloned().unwrap_or_default();
        hardware.retain(|(key, _)| self.owners().contains(key));
        let encoded: Encoded = (self.protected().protection, hardware);
        let record = [PROTECTION_KEY, &codec::encode(&encoded)].concat();
        Rrset::new(published.rtype, published.ttl, published.rdatas().iter().cloned().chain([record]).collect())
    }

    /// Gives a new title the keys in a zone file. Returns `None` if they are invalid, or if the owners' records differ from
    /// the encoded protection, since only those can be reviewed.
    pub(super) fn import_keys(&mut self, keys: &Rrset, titles: Titles) -> Option<()> {
        let Some(encoded) = keys.rdatas().iter().find_map(|rdata| rdata.strip_prefix(PROTECTION_KEY)) else {
            self.owner = owner_in(keys).filter(|key| is_owner_key(key, NEWEST))?;
            return Some(());
        };
        let (protection, hardware): Encoded = codec::decode(encoded, MAX_PROTECTION_ROW).ok()?;
        protection.check_in(titles, &self.name).ok()?;
        if !hardware.is_sorted_by(|a, b| a.0 < b.0) || hardware.iter().any(|(key, point)| point.identity() != *key) {
            return None;
        }
        self.protect(Protected::new(protection, self.sequence));
        self.hardware = (!hardware.is_empty()).then(|| Arc::new(hardware));
        (self.export_keys().rdatas() == keys.rdatas()).then_some(())
    }
}

/// Whether the KEY records of a zone file give a title to any post-quantum key, which needs protocol version 20.
pub fn imports_post_quantum_key(file: &ZoneFile) -> bool {
    let has_one = |keys: &Rrset| {
        let encoded = keys.rdatas().iter().find_map(|rdata| rdata.strip_prefix(PROTECTION_KEY));
        let encoded = encoded.and_then(|it| codec::decode::<Encoded>(it, MAX_PROTECTION_ROW).ok());
        let protection = encoded.map(|(protection, _)| protection).or_else(|| owner_in(keys).map(Protection::none));
        protection.is_some_and(|it| it.has_post_quantum_key())
    };
    file.records.values().filter(|rrset| rrset.rtype == Rtype::KEY).any(has_one)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::directory::Directory;
    use crate::directory::protection::KeySet;
    use crate::directory::publish::owner_key;
    use torrens_core::crypto::ed25519::SecretKey;
    use torrens_core::time::Timestamp;
    use torrens_zone::master::parse_zone;

    fn key(seed: u8) -> PublicKey {
        SecretKey::from_seed(&[seed; 32]).public()
    }

    fn plain_title() -> Title {
        let text = "$ORIGIN example.\n$TTL 300\n@ SOA ns. h. 1 2 3 4 5\n@ NS ns.\na A 192.0.2.1\n";
        let file = parse_zone(text, "zone", None, &mut |_: &str| Err(String::new())).unwrap();
        let name = file.apex.child(b"a").unwrap();
        Title::clone(Directory::genesis(vec![file], key(9), Timestamp(0)).unwrap().0.title(&name).unwrap())
    }

    #[test]
    fn a_locked_hardware_key_survives_and_edited_records_are_refused() {
        let point = Point::from_sec1(&data_encoding::HEXLOWER.decode(GENERATOR).unwrap()).unwrap();
        let mut title = plain_title();
        let lock = Some(KeySet::one(key(2)));
        title.protect(Protected::new(Protection { lock, delay: Some(60), ..Protection::none(point.identity()) }, 0));
        title.hardware = Some(Arc::new(vec![(point.identity(), point)]));
        let (keys, mut imported) = (title.export_keys(), plain_title());
        assert_eq!((imported.import_keys(&keys, Titles::Names), &imported), (Some(()), &title));

        let with =
            |rdatas: Vec<Vec<u8>>| plain_title().import_keys(&Rrset::new(keys.rtype, keys.ttl, rdatas), Titles::Names);
        let [owner, encoded] = keys.rdatas() else { panic!("two records") };
        assert_eq!(with(vec![encoded.clone()]), None);
        assert_eq!(with(vec![owner_key(&key(3)).rdatas()[0].clone(), encoded.clone()]), None);
        for length in PROTECTION_KEY.len()..encoded.len() {
            assert_eq!(with(vec![owner.clone(), encoded[..length].to_vec()]), None);
        }
    }

    /// The base point of P-256.
    const GENERATOR: &[u8] = b"046b17d1f2e12c4247f8bce6e563a440f277037d812deb33a0f4a13945d898c296\
        4fe342e2fe1a7f9b8ee7eb4a7c0f9e162bce33576b315ececbb6406837bf51f5";
}
