//! The state from which all replicas start: members, public keys and zones. Its digest identifies the cluster.

mod founders;
mod founding_keys;
mod post_quantum;

use serde::{Deserialize, Serialize};

#[doc(hidden)]
pub use self::founding_keys::{FoundingCurve, FoundingKeys};
#[doc(hidden)]
pub use self::post_quantum::{INVITATION_KEY_RTYPE, mark_invitation_key};
use crate::ca::authorities::{AuthorityPublic, RootPublic};
use crate::inheritance::Predecessor;
use crate::limits::{MAX_CRL_URLS, MAX_GENESIS};
use torrens_core::codec::{self, CodecError};
use torrens_core::committee::{Committee, ReplicaSet};
use torrens_core::crypto::bls::{HeadPublic, SealingPublic};
use torrens_core::crypto::coin::CoinPublic;
use torrens_core::crypto::digest::{Digest, hash};
use torrens_core::crypto::ed25519::PublicKey;
use torrens_core::crypto::frost::FrostPublic;
use torrens_core::time::Timestamp;
use torrens_registry::ca;
use torrens_registry::ca::root::AuthorityError;
use torrens_registry::directory::delays::{AllDelays, Delays};
use torrens_registry::directory::policies::Policies;
use torrens_registry::directory::primary::ZoneSource;
use torrens_registry::directory::primary::policy::PrimaryPolicy;
use torrens_registry::directory::quota::Quota;
use torrens_registry::directory::rules::{self, WITH_DELAYS, WITH_ISSUING_AUTHORITY, WITH_LONG_LIVES, WITH_TERMS};
use torrens_registry::directory::terms::{AllTerms, Terms};
use torrens_registry::internal::Safeguards;
use torrens_registry::signing::heartbeat;
use torrens_registry::signing::keyring::Algorithm;
use torrens_registry::signing::policy::{Policy, PolicyError};
use torrens_zone::master::ZoneFile;
use torrens_zone::name::Name;
use torrens_zone::prefix::Titles;
use torrens_zone::rrset::{Rrset, Rtype};
use torrens_zone::signed::Denial;

// A released name.
#[doc(hidden)]
pub use crate::ca::authorities::AuthorityPublic as Authority;

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Genesis {
    /// The initial protocol version. Only [`Self::to_bytes`] encodes it.
    #[serde(skip)]
    pub rules: u16,
    pub created: Timestamp,
    pub committee: Committee,
    /// The keys that sign blocks, by seat.
    pub identities: Vec<PublicKey>,
    /// The raw public keys that authenticate links between replicas, by seat.
    pub links: Vec<PublicKey>,
    pub coin: CoinPublic,
    /// The key that signs state roots.
    pub heads: HeadPublic,
    /// The key to which owners encrypt sealed operations.
    pub sealing: SealingPublic,
    pub zones: Vec<GenesisZone>,
    /// The registry key, which owns the titles in the zone files that name no other owner.
    pub registry: PublicKey,
    pub authority: AuthorityPublic,
    /// The CRL distribution points in certificates: [`crl_urls`]. They are encoded after the other fields, and only
    /// from protocol version 10 on.
    #[serde(skip)]
    pub crl_urls: Vec<String>,
    /// The root CA. It is encoded after the other fields, and only from protocol version 12 on. Without it, the issuing
    /// CA is its own root.
    #[serde(skip)]
    pub root: Option<RootPublic>,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct GenesisZone {
    pub apex: Name,
    pub key: FrostPublic,
    pub policy: Policy,
    pub records: Vec<(Name, Rrset)>,
}

impl GenesisZone {
    /// Drops the KEY records of a zone that comes from a primary, because its names have no owners.
    pub fn new(file: ZoneFile, key: FrostPublic, policy: Policy) -> Self {
        let has_owners = policy.source == ZoneSource::Titles;
        let records = file.records.into_iter().filter(|((_, rtype), _)| has_owners || *rtype != Rtype::KEY);
        Self { apex: file.apex, key, policy, records: records.map(|((name, _), rrset)| (name, rrset)).collect() }
    }

    /// The zone as it was read from its file.
    pub fn to_file(&self) -> ZoneFile {
        let records = self.records.iter().filter(|(_, rrset)| rrset.rtype != Quota::RTYPE);
        let records = records
            .filter(|(_, rrset)| !founding_keys::RTYPES.contains(&rrset.rtype) && rrset.rtype != founders::RTYPE);
        let records = records
            .filter(|(_, rrset)| rrset.rtype != Predecessor::RTYPE && !post_quantum::RTYPES.contains(&rrset.rtype));
        let records = records.filter(|(_, rrset)| rrset.rtype != Denial::RTYPE && rrset.rtype != Algorithm::RTYPE);
        let records = records.filter(|(_, rrset)| rrset.rtype != PrimaryPolicy::RTYPE && rrset.rtype != Titles::RTYPE);
        let records = records.filter(|(_, rrset)| Safeguards::from_rrset(rrset).is_none());
        let records = records.map(|(name, rrset)| ((name.clone(), rrset.rtype), rrset.clone()));
        ZoneFile { apex: self.apex.clone(), records: records.collect() }
    }

    /// Like [`Self::to_file`], with the option `titles`.
    pub(crate) fn to_marked_file(&self) -> ZoneFile {
        let mut file = self.to_file();
        if self.records.iter().any(|(_, rrset)| rrset.rtype == Titles::RTYPE) {
            Titles::Prefixes.mark(&mut file);
        }
        file
    }

    /// The denial method that the zone starts with.
    pub(crate) fn denial(&self) -> Denial {
        self.records.iter().find_map(|(_, rrset)| Denial::from_rrset(rrset)).unwrap_or_default()
    }

    /// The safeguards that the zone starts with.
    pub(crate) fn safeguards(&self) -> Safeguards {
        self.records.iter().find_map(|(_, rrset)| Safeguards::from_rrset(rrset)).unwrap_or_default()
    }

    /// The quota that the zone starts with, if its policy sets one.
    pub fn quota(&self) -> Option<Quota> {
        self.records.iter().find_map(|(name, rrset)| Quota::from_rrset(rrset).filter(|_| *name == self.apex))
    }

    /// The hidden signer's settings that the zone starts with, if its policy sets any.
    pub fn primary_policy(&self) -> Option<PrimaryPolicy> {
        let mut at_apex = self.records.iter().filter(|(name, _)| *name == self.apex);
        at_apex.find_map(|(apex, rrset)| PrimaryPolicy::from_rrset(apex, rrset))
    }

    /// The serial in its SOA record, or 1 if it has none.
    pub fn serial(&self) -> u32 {
        let soa = self.records.iter().find(|(name, rrset)| *name == self.apex && rrset.rtype == Rtype::SOA);
        soa.and_then(|(_, soa)| soa.serial()).unwrap_or(1)
    }
}

/// The protocol version whose genesis does not encode a version number.
const UNNUMBERED: u16 = 7;

#[derive(Debug, thiserror::Error)]
pub enum GenesisError {
    #[error("the genesis is damaged: {0}")]
    Codec(#[from] CodecError),
    #[error(
        "this cluster's genesis uses protocol version {0}, but this release supports versions {oldest} to {newest}: \
         install a release that supports it",
        oldest = rules::OLDEST,
        newest = rules::NEWEST
    )]
    Rules(u16),
    #[error("the genesis has {found} keys for {expected} replicas")]
    Keys { found: usize, expected: usize },
    #[error(
        "the sharing of the {key} does not match this cluster's failure structure ({structure}): generate the keys \
         again"
    )]
    Structure { key: String, structure: String },
    #[error("policy of {zone}: {error}")]
    Policy { zone: Name, error: PolicyError },
    #[error(
        "{zone} contains {name}, which is reserved for the heartbeat: rename it, or turn the heartbeat off in the \
         policy"
    )]
    HeartbeatTaken { zone: Name, name: Name },
    #[error("the name {0} is too long for a heartbeat record under it: turn the heartbeat off in the policy")]
    NoRoomForHeartbeat(Name),
    #[error("the genesis contains invalid CRL URLs")]
    CrlUrls,
    #[error("the genesis does not specify a registration policy and ownership-change delays for every zone")]
    Terms,
    #[error("the genesis has no root certificate")]
    Root,
}

/// The CRL distribution points, given the replicas' API addresses by seat. They name the first f + 1 replicas, as far
/// as [`MAX_CRL_URLS`] allows, so that one of them is correct. They use plain HTTP, because a CRL is signed, and
/// checking one certificate must not require another (RFC 5280 §8).
pub fn crl_urls<'a>(committee: &Committee, apis: impl IntoIterator<Item = &'a str>) -> Vec<String> {
    let (mut urls, mut length, mut named) = (Vec::new(), 0, ReplicaSet::EMPTY);
    for (id, api) in committee.ids().zip(apis) {
        let url = format!("http://{api}/ca.crl");
        length += url.len();
        if committee.is_kernel(named) || length > MAX_CRL_URLS {
            break;
        }
        named.insert(id);
        urls.push(url);
    }
    urls
}

/// Validates a zone's policy, and checks that its heartbeat name is free. `names` are the zone's names and all zones'
/// apexes.
pub fn check_policy<'a>(
    apex: &Name,
    policy: &Policy,
    mut names: impl Iterator<Item = &'a Name>,
) -> Result<(), GenesisError> {
    policy.check().map_err(|error| GenesisError::Policy { zone: apex.clone(), error })?;
    if policy.heartbeat.is_none() {
        return Ok(());
    }
    let heartbeat = heartbeat::name(apex).ok_or_else(|| GenesisError::NoRoomForHeartbeat(apex.clone()))?;
    match names.find(|name| name.is_within(&heartbeat)) {
        Some(name) => Err(GenesisError::HeartbeatTaken { zone: apex.clone(), name: name.clone() }),
        None => Ok(()),
    }
}

impl Genesis {
    /// Encodes a zero byte, the protocol version and the fields. A genesis of version 7 has only the fields, which
    /// start with a nonzero time.
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut fields = codec::encode(self);
        if self.rules == UNNUMBERED {
            return fields;
        }
        if self.rules >= WITH_LONG_LIVES {
            fields.extend(codec::encode(&self.crl_urls));
        }
        if self.rules >= WITH_TERMS {
            let terms: Vec<Terms> = self.zones.iter().map(|zone| zone.policy.terms).collect();
            fields.extend(codec::encode(&terms));
        }
        if self.rules >= WITH_ISSUING_AUTHORITY {
            fields.extend(codec::encode(&self.root));
        }
        if self.rules >= WITH_DELAYS {
            let delays: Vec<Delays> = self.zones.iter().map(|zone| zone.policy.delays).collect();
            fields.extend(codec::encode(&delays));
        }
        // `from_bytes` reads the version as one byte below 0x80.
        [&[0, u8::try_from(self.rules).expect("not hundreds of versions")][..], &fields].concat()
    }

    pub fn from_bytes(bytes: &[u8]) -> Result<Self, GenesisError> {
        let (rules, fields) = match bytes {
            [0, low, rest @ ..] if (UNNUMBERED as u8 + 1..0x80).contains(low) => (u16::from(*low), rest),
            fields => (UNNUMBERED, fields),
        };
        if !(rules::OLDEST..=rules::NEWEST).contains(&rules) {
            return Err(GenesisError::Rules(rules));
        }
        let mut delays = Vec::new();
        let (genesis, crl_urls, terms, root) = if rules >= WITH_DELAYS {
            type Fields = (Genesis, Vec<String>, Vec<Terms>, Option<RootPublic>, Vec<Delays>);
            let (genesis, crl_urls, terms, root, read) = codec::decode::<Fields>(fields, MAX_GENESIS)?;
            delays = read;
            (genesis, crl_urls, terms, root)
        } else if rules >= WITH_ISSUING_AUTHORITY {
            codec::decode::<(Self, Vec<String>, Vec<Terms>, Option<RootPublic>)>(fields, MAX_GENESIS)?
        } else if rules >= WITH_TERMS {
            let (genesis, crl_urls, terms) = codec::decode::<(Self, Vec<String>, Vec<Terms>)>(fields, MAX_GENESIS)?;
            (genesis, crl_urls, terms, None)
        } else if rules >= WITH_LONG_LIVES {
            let (genesis, crl_urls) = codec::decode::<(Self, Vec<String>)>(fields, MAX_GENESIS)?;
            (genesis, crl_urls, Vec::new(), None)
        } else {
            (codec::decode(fields, MAX_GENESIS)?, Vec::new(), Vec::new(), None)
        };
        let mut genesis = Self { rules, crl_urls, root, ..genesis };
        // A successor may keep a CA that is its own root.
        if rules >= WITH_ISSUING_AUTHORITY && genesis.root.is_none() && genesis.predecessor().is_none() {
            return Err(GenesisError::Root);
        }
        let is_for_all = |terms: usize, since: u16| rules < since || terms == genesis.zones.len();
        if !is_for_all(terms.len(), WITH_TERMS) || !is_for_all(delays.len(), WITH_DELAYS) {
            return Err(GenesisError::Terms);
        }
        for (zone, terms) in genesis.zones.iter_mut().zip(terms) {
            zone.policy.terms = terms;
        }
        for (zone, delays) in genesis.zones.iter_mut().zip(delays) {
            zone.policy.delays = delays;
        }
        let expected = genesis.committee.len();
        for found in [genesis.identities.len(), genesis.links.len()] {
            if found != expected {
                return Err(GenesisError::Keys { found, expected });
            }
        }
        genesis.check_structure()?;
        genesis.check_policies()?;
        genesis.check_crl_urls()?;
        Ok(genesis)
    }

    /// The issuing CA, if its certificate is valid under the root.
    pub fn signing_authority(&self) -> Result<ca::Authority, AuthorityError> {
        let (certificate, crl_urls) = (&self.authority.certificate, self.crl_urls.clone());
        let authority = match &self.root {
            Some(root) => ca::Authority::issued_by(&ca::Authority::from_certificate(&root.certificate)?, certificate),
            None => ca::Authority::from_certificate(certificate),
        };
        Ok(authority?.with_crl_urls(crl_urls))
    }

    /// The trust anchor, in DER.
    pub fn trusted_certificate(&self) -> &[u8] {
        self.root.as_ref().map_or(&self.authority.certificate, |root| &root.certificate)
    }

    /// Each zone's initial registration policy.
    pub fn terms(&self) -> AllTerms {
        AllTerms::new(self.zones.iter().map(|zone| (zone.apex.clone(), zone.policy.terms)))
    }

    /// Each zone's initial ownership-change delays.
    pub fn delays(&self) -> AllDelays {
        AllDelays::new(self.zones.iter().map(|zone| (zone.apex.clone(), zone.policy.delays)))
    }

    /// Each zone's initial signing policy.
    pub fn policies(&self) -> Policies {
        Policies::new(self.zones.iter().map(|zone| (zone.apex.clone(), zone.policy)))
    }

    /// Runs [`check_policy`] for each zone.
    pub fn check_policies(&self) -> Result<(), GenesisError> {
        let apexes = || self.zones.iter().map(|zone| &zone.apex);
        for GenesisZone { apex, policy, records, .. } in &self.zones {
            check_policy(apex, policy, records.iter().map(|(name, _)| name).chain(apexes()))?;
        }
        Ok(())
    }

    /// The URLs are copied into certificates unmodified.
    fn check_crl_urls(&self) -> Result<(), GenesisError> {
        let is_url = |url: &String| url.starts_with("http://") && url.bytes().all(|byte| byte.is_ascii_graphic());
        let length: usize = self.crl_urls.iter().map(String::len).sum();
        if length <= MAX_CRL_URLS && self.crl_urls.iter().all(is_url) { Ok(()) } else { Err(GenesisError::CrlUrls) }
    }

    /// Checks that every key is shared among this committee. Otherwise too few replicas could sign with it, or no set
    /// could.
    fn check_structure(&self) -> Result<(), GenesisError> {
        let dealt_here = |committee: &Committee, key: &str| (*committee == self.committee, format!("key for {key}"));
        let coin = dealt_here(self.coin.committee(), "coins");
        let heads = dealt_here(self.heads.committee(), "heads");
        let sealing = dealt_here(self.sealing.committee(), "sealed operations");
        let authority = (self.are_ca_keys_sound(), "CA key".to_owned());
        let members = (self.are_member_keys_sound(), "member keys".to_owned());
        let zones = self.zones.iter().map(|zone| (zone.key.suits(&self.committee), format!("key of {}", zone.apex)));
        match [coin, heads, sealing, authority, members].into_iter().chain(zones).find(|(suits, _)| !suits) {
            Some((_, key)) => Err(GenesisError::Structure { key, structure: self.committee.to_string() }),
            None => Ok(()),
        }
    }

    /// The cluster's id, to which every signed message is bound.
    pub fn network(&self) -> Digest {
        Self::network_of(&self.to_bytes())
    }

    /// Unstable: [`Self::network`] of an encoded genesis. Compare it before decoding untrusted bytes, because validating
    /// a hostile failure structure can take minutes.
    #[doc(hidden)]
    pub fn network_of(bytes: &[u8]) -> Digest {
        hash("torrens v1 network", &[bytes])
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture::fixture;

    #[test]
    fn crl_urls_name_f_plus_1_replicas() {
        let apis = ["a:1", "b:2", "[2001:db8::1]:3", "d:4", "e:5", "f:6", "g:7"];
        let urls = |n: usize| crl_urls(&Committee::new(n).unwrap(), apis);
        assert_eq!(urls(4), ["http://a:1/ca.crl", "http://b:2/ca.crl"]);
        assert_eq!(urls(7).last().unwrap(), "http://[2001:db8::1]:3/ca.crl");
        let long = "x".repeat(300);
        let long = crl_urls(&Committee::new(16).unwrap(), std::iter::repeat_n(&*long, 16));
        assert_eq!(long.len(), 3, "as many as certificates have room for");
    }

    #[test]
    fn a_genesis_without_a_dealer_needs_its_p256_keys() {
        let mut genesis = Genesis::clone(&crate::fixture::p256_fixture().genesis);
        assert_eq!(Genesis::from_bytes(&genesis.to_bytes()).unwrap(), genesis);
        assert!(!genesis.has_dealer() && genesis.signing_authority().is_ok());
        assert_eq!(genesis.zones[0].to_file().records, fixture().genesis.zones[0].to_file().records);
        genesis.set_founding_keys(FoundingKeys::default());
        assert!(matches!(Genesis::from_bytes(&genesis.to_bytes()), Err(GenesisError::Structure { .. })));
    }

    #[test]
    fn a_genesis_has_crl_urls_and_a_root_from_their_versions_on_and_validates_them() {
        let genesis = &fixture().genesis;
        assert_eq!(Genesis::from_bytes(&genesis.to_bytes()).unwrap(), **genesis);
        let earlier = Genesis { rules: WITH_LONG_LIVES - 1, ..Genesis::clone(genesis) };
        let read = Genesis::from_bytes(&earlier.to_bytes()).unwrap();
        assert_eq!(read, Genesis { crl_urls: Vec::new(), root: None, ..earlier });
        let rootless = Genesis { root: None, ..Genesis::clone(genesis) };
        assert!(matches!(Genesis::from_bytes(&rootless.to_bytes()), Err(GenesisError::Root)));
        for url in ["https://a/ca.crl", "http://a b/ca.crl", "http://ä/ca.crl", &format!("http://{}", "a".repeat(1024))]
        {
            let wrong = Genesis { crl_urls: vec![url.into()], ..Genesis::clone(genesis) };
            assert!(matches!(Genesis::from_bytes(&wrong.to_bytes()), Err(GenesisError::CrlUrls)), "{url}");
        }
    }
}
