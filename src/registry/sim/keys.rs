//! The keys of simulated clusters. Each committee's are dealt once, and shared by all its runs.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

use rand_chacha::ChaCha20Rng;
use rand_core::SeedableRng;
use serde::Serialize;
use zeroize::Zeroizing;

use super::adversary;
use super::cluster::primary;
use super::heads::StandIn;
use torrens_core::codec;
use torrens_core::committee::{Committee, ReplicaId};
use torrens_core::crypto::bls::{HeadSecret, SealingSecret, heads, sealing};
use torrens_core::crypto::coin::{self, CoinMemory, CoinSecret};
use torrens_core::crypto::ed25519::{SecretKey, SignatureMemory};
use torrens_core::crypto::frost::{self, FrostMemory, FrostSecret};
use torrens_core::crypto::shoup::{self, RsaPublic, RsaSecret, SafePrime};
use torrens_core::internal::{MemberSecret, OwnerKey};
use torrens_core::time::Timestamp;
use torrens_driver::heads::{HeadSigning, ThresholdKey};
pub use torrens_harness::START_MS;
use torrens_machine::authorities::certify_dealt;
use torrens_machine::genesis::{Genesis, GenesisZone};
use torrens_machine::rsa::AuthorityShare;
use torrens_order::OrderPublic;
use torrens_registry::ca::certificate::assemble_signed;
use torrens_registry::directory::primary::ZoneSource;
use torrens_registry::directory::rules;
use torrens_registry::signing::Signer;
use torrens_registry::signing::policy::Policy;
use torrens_store::memory::MemoryStore;
use torrens_zone::master::parse_zone;

/// The first zone. It is small, so that signing it takes little of a run.
const ZONE: &str = "$ORIGIN sim.example.\n$TTL 1h\n@ SOA ns hostmaster ( 1 3h 1h 2w 5m )\n  NS ns\nns A 192.0.2.53\n";

/// The source of the primes of the simulated CA keys.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Primes {
    /// Generated from a fixed seed for each committee, which is slow.
    Searched,
    /// The publicly known primes of the tests.
    Fixture,
}

impl Primes {
    /// The fastest source. It is the same in every build, so that a debug build replays the seeds of a release build.
    pub fn at_hand() -> Self {
        Self::Fixture
    }

    /// Whether they must be generated first.
    pub fn take_long(self) -> bool {
        matches!(self, Self::Searched)
    }

    /// The primes of the key with this index.
    fn get(self, key: usize) -> (SafePrime, SafePrime) {
        match self {
            Self::Searched => {
                let mut rng = ChaCha20Rng::seed_from_u64(1 + key as u64);
                let mut prime = || {
                    shoup::generate_safe_prime(crate::limits::RSA_PRIME_BITS, &mut rng, &mut |_| {})
                        .expect("the size is the one that keys take")
                };
                (prime(), prime())
            }
            // Release builds omit `shoup::fixture_primes_of`, so that no real key can use it.
            Self::Fixture => {
                let lines = include_str!("../../../tests/fixtures/safe_primes.txt").lines();
                let mut lines = lines.filter(|line| !line.starts_with('#')).skip(2 * key);
                let mut prime = || lines.next().and_then(SafePrime::from_public_hex).expect("a safe prime");
                (prime(), prime())
            }
        }
    }
}

/// The variants of a cluster's zones. The names of the first zone always have owners.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug, Serialize)]
pub struct Zones {
    /// Each version of a zone has a ZONEMD record, which is signed after all others.
    pub zonemd: bool,
    /// A second zone comes from a hidden primary.
    pub registry: bool,
}

/// Clusters by committee, zones and protocol version, each dealt on first use. All simulating threads share it.
pub struct Keyring {
    primes: Primes,
    dealt: Mutex<BTreeMap<Vec<u8>, Arc<Network>>>,
}

impl Keyring {
    pub fn new(primes: Primes) -> Self {
        Self { primes, dealt: Mutex::default() }
    }

    pub fn network(&self, committee: &Committee, zones: Zones) -> Arc<Network> {
        self.network_at(committee, zones, rules::NEWEST, false)
    }

    /// The cluster whose genesis has this protocol version.
    pub(crate) fn network_at(
        &self,
        committee: &Committee,
        zones: Zones,
        version: u16,
        is_post_quantum: bool,
    ) -> Arc<Network> {
        let mut dealt = self.dealt.lock().unwrap_or_else(PoisonError::into_inner);
        let network = dealt.entry(codec::encode(&(committee, zones, version, is_post_quantum)));
        Arc::clone(network.or_insert_with(|| {
            Arc::new(Network::deal(committee.clone(), zones, version, is_post_quantum, self.primes))
        }))
    }
}

/// One cluster with all its secrets.
pub struct Network {
    pub genesis: Arc<Genesis>,
    genesis_bytes: Vec<u8>,
    pub public: OrderPublic,
    secrets: Vec<Secrets>,
    /// The offline root's key and all its shares.
    root: (RsaPublic, Vec<RsaSecret>),
    /// The genesis for runs that are not `real`. Its keys memoize their results across runs.
    remembering: Arc<Genesis>,
    coins: CoinMemory,
    signatures: SignatureMemory,
}

struct Secrets {
    identity: [u8; 32],
    coin: Zeroizing<Vec<u8>>,
    /// In the order of the genesis.
    zones: Vec<Zeroizing<[u8; 32]>>,
    rsa: Zeroizing<Vec<u8>>,
    sealing: Zeroizing<Vec<u8>>,
    head: Zeroizing<Vec<u8>>,
}

impl Network {
    fn deal(committee: Committee, wanted: Zones, version: u16, is_post_quantum: bool, primes: Primes) -> Self {
        let mut rng = ChaCha20Rng::seed_from_u64(committee.len() as u64);
        let [dealt, root_key] = [0, 1].map(|key| {
            let (p, q) = primes.get(key);
            shoup::deal(&committee, p, q, &mut rng).expect("these are safe primes")
        });
        let (coin, coin_shares) = coin::deal(&committee, &mut rng);
        let (sealing, sealing_shares) = sealing::deal(&committee, &mut rng);
        let identities: Vec<SecretKey> = committee.ids().map(|_| SecretKey::generate(&mut rng)).collect();
        let policy = if wanted.zonemd { Policy::default() } else { Policy { zonemd_names: 0, ..Policy::default() } };
        let from_primary = Policy { source: ZoneSource::Primary, heartbeat: None, ..policy };
        let texts = [(ZONE, policy), (primary::ZONE, from_primary)].into_iter();
        let mut zone_shares: Vec<Vec<Zeroizing<[u8; 32]>>> = committee.ids().map(|_| Vec::new()).collect();
        let zone = |(text, policy)| {
            let file = parse_zone(text, "sim.zone", None, &mut |_| Err("no includes".into()));
            let (key, shares) = frost::deal(&committee, &mut rng);
            zone_shares.iter_mut().zip(shares).for_each(|(all, share)| all.push(share.to_bytes()));
            GenesisZone::new(file.expect("a valid zone"), key, policy)
        };
        let zones: Vec<GenesisZone> = texts.take(1 + usize::from(wanted.registry)).map(zone).collect();
        let facts = (&[zones[0].apex.clone()][..], Timestamp(START_MS), version);
        let (authority, root, _) = certify_dealt(&dealt, Some(&root_key), facts, &mut rng).expect("valid facts");
        let publics: Vec<_> = identities.iter().map(SecretKey::public).collect();
        let (head_key, head_shares) = heads::deal(&committee, &mut rng);
        let mut genesis = Genesis {
            rules: version,
            created: Timestamp(START_MS),
            committee: committee.clone(),
            identities: publics.clone(),
            links: publics.clone(),
            coin: coin.clone(),
            heads: head_key,
            sealing,
            zones,
            registry: OwnerKey::generate(is_post_quantum, &mut rng).public(),
            authority,
            crl_urls: vec!["http://sim.example/ca.crl".into()],
            root,
        };
        let members = identities.iter().filter(|_| is_post_quantum).map(|key| MemberSecret::of(key).public());
        genesis.set_member_keys(members.clone().collect());
        let mut public = OrderPublic::new(committee, genesis.network(), 0, publics, coin).expect("dealt together");
        public.identities.iter_mut().zip(members).for_each(|(key, member)| *key = key.clone().countersigned_by(member));
        let secrets = identities.iter().zip(coin_shares).zip(zone_shares).zip(dealt.1).zip(sealing_shares);
        let secrets = secrets.zip(head_shares).map(|(((((identity, coin), zones), rsa), sealing), head)| Secrets {
            identity: *identity.seed(),
            coin: coin.to_bytes(),
            zones,
            rsa: rsa.to_bytes(),
            sealing: sealing.to_bytes(),
            head: head.to_bytes(),
        });
        Self {
            public,
            secrets: secrets.collect(),
            root: root_key,
            remembering: Arc::new(remembering(&genesis)),
            genesis_bytes: genesis.to_bytes(),
            genesis: Arc::new(genesis),
            coins: CoinMemory::default(),
            signatures: SignatureMemory::default(),
        }
    }

    /// The disk of a replica that has never run.
    pub fn empty_disk(&self) -> MemoryStore {
        MemoryStore::create(self.public.network, &self.genesis_bytes)
    }

    /// An empty disk that is marked as the replacement of a lost one.
    pub fn disk_after_loss(&self) -> MemoryStore {
        MemoryStore::create_after_loss(self.public.network, &self.genesis_bytes)
    }

    pub fn committee(&self) -> &Committee {
        &self.public.committee
    }

    /// Unless `real`, signature shares of zones are verified and aggregated once for all replicas.
    pub fn genesis(&self, real: bool) -> &Arc<Genesis> {
        if real { &self.genesis } else { &self.remembering }
    }

    /// The block key of `id`. Unless `real`, this process does not verify its signatures.
    pub fn identity(&self, id: ReplicaId, real: bool) -> SecretKey {
        let mut secret = SecretKey::from_seed(&self.secrets[id.index()].identity);
        if self.genesis.registry.is_post_quantum() {
            let member = Arc::new(MemberSecret::seeded(&secret));
            secret = secret.countersigned_by(member);
        }
        if real { secret } else { secret.remembering(&self.signatures) }
    }

    /// The keys of consensus. Unless `real`, coin shares are verified once for all runs, and own signatures not at all.
    pub fn order(&self, real: bool) -> OrderPublic {
        let public = self.public.clone();
        if real {
            return public;
        }
        let identities = public.identities.into_iter().map(|key| key.remembering(&self.signatures)).collect();
        OrderPublic { coin: public.coin.remembering(&self.coins), identities, ..public }
    }

    /// Unless `real`, the shares of each coin are created once for all runs.
    pub fn coin(&self, id: ReplicaId, real: bool) -> CoinSecret {
        let secret = CoinSecret::from_bytes(self.secrets[id.index()].coin.as_slice()).expect("bytes of a dealt share");
        if real { secret } else { secret.remembering(&self.coins) }
    }

    pub fn sealing(&self, id: ReplicaId) -> SealingSecret {
        SealingSecret::from_bytes(self.secrets[id.index()].sealing.as_slice()).expect("bytes of a dealt share")
    }

    /// The key with which `id` signs state roots. Unless `real`, it is the substitute.
    pub fn heads(&self, id: ReplicaId, real: bool) -> Box<dyn HeadSigning> {
        if !real {
            return Box::new(StandIn::new(id, self.committee().clone(), self.public.network));
        }
        let secret = HeadSecret::from_bytes(self.secrets[id.index()].head.as_slice()).expect("bytes of a dealt share");
        Box::new(ThresholdKey { public: self.genesis.heads.clone(), secret })
    }

    /// Returns a certificate or CRL with the offline root's signature.
    pub(crate) fn sign_as_root(&self, tbs: &[u8]) -> Vec<u8> {
        let ((key, shares), mut rng) = (&self.root, ChaCha20Rng::seed_from_u64(0));
        let sign =
            |share: &RsaSecret| (share.owner(), share.unproven_share(key, tbs, &mut rng).expect("a share of this key"));
        let signature = key.combine_unproven(tbs, &shares[..key.threshold()].iter().map(sign).collect());
        assemble_signed(tbs, &signature.expect("valid shares")).expect("a valid document")
    }

    /// The secrets of `id` that consensus and an adversary use.
    pub fn secrets(&self, id: ReplicaId, real: bool) -> adversary::Secrets {
        let (identity, coin) = (self.identity(id, real), self.coin(id, real));
        adversary::Secrets { identity, coin, sealing: self.sealing(id), heads: self.heads(id, real) }
    }

    /// The signer for one process of `id`.
    pub fn signer(&self, id: ReplicaId, boot: u64) -> Signer {
        let Secrets { zones, rsa, .. } = &self.secrets[id.index()];
        let share = |(zone, share): (&GenesisZone, &Zeroizing<[u8; 32]>)| {
            let share = FrostSecret::from_bytes(id, share, &zone.key).expect("bytes of a dealt share");
            (zone.apex.clone(), share)
        };
        let shares = self.genesis.zones.iter().zip(zones).map(share).collect();
        let secret = RsaSecret::from_bytes(rsa).expect("bytes of a dealt share");
        let authority = AuthorityShare::new(Arc::new(self.genesis.authority.key.clone()), secret);
        Signer::new(id, boot, shares, Some(Arc::new(authority)))
    }
}

/// The same genesis, whose zone keys memoize their results.
fn remembering(genesis: &Genesis) -> Genesis {
    let mut genesis = genesis.clone();
    for zone in &mut genesis.zones {
        zone.key = zone.key.clone().remembering(&FrostMemory::default());
    }
    genesis
}
