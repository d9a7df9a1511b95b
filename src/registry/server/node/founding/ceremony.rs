//! Every key of a new network with an RSA CA from one dealer, and what each party is to hold of it: for tests and
//! benchmarks, in a second.
//! Operators, and whoever tries Torrens, make keys together ([`super::join`], [`super::local_founding`]).
//!
//! One process sees all secrets once, writes each replica's share into that replica's own directory and forgets them.
//! Nothing that exists is ever overwritten: a second deal would make the first one's shares worthless.
//!
//! ```text
//! DIR/cluster.toml            for clients; written last, so that it tells a finished ceremony
//! DIR/cluster-pq.toml         the same, if the cluster is post-quantum
//! DIR/trust/ZONE.key, .ds     DNSKEY and DS in zone-file form (the root zone: root.key)
//! DIR/trust/ca.pem            the root's certificate
//! DIR/keys/registry.key       owner of the names that the zone files bring
//! DIR/keys/root-share-I.key   each replica's share of the root's key, which is for drawers
//! DIR/replica-I/replica.toml, secrets.key, genesis, cluster.toml, data/
//! ```

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr};
use std::num::NonZeroU32;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};

use anyhow::{Context, bail};
use rand_core::OsRng;
use zeroize::Zeroizing;

use super::local_founding::{Choices, found_locally};
use crate::config::http::Http;
use crate::config::plan::registry::RegistryKey;
use crate::config::replica::{Listen, LogLevel};
use crate::config::secondaries::Secondaries;
use crate::config::{ReplicaConfig, RootShare, SecretBundle};
use crate::limits::{DEFAULT_RATE_LIMIT, RSA_PRIME_BITS};
use crate::node::ca::tls::testbed::Https;
use crate::node::members::cluster_files;
use crate::node::process::clock;
use torrens_client::cluster::{Cluster, Issuer, Replica, Zone};
use torrens_client::files::file;
use torrens_client::internal::post_quantum;
use torrens_client::keyfile;
use torrens_core::committee::{Committee, ReplicaId, ReplicaSet};
use torrens_core::crypto::bls::{heads, sealing};
use torrens_core::crypto::coin;
use torrens_core::crypto::digest::{Digest, hash};
use torrens_core::crypto::ed25519::SecretKey;
use torrens_core::crypto::frost;
use torrens_core::crypto::p256::short;
use torrens_core::crypto::shoup::{self, DealError, SafePrime, seek_safe_prime};
use torrens_core::internal::{MemberSecret, OwnerKey};
use torrens_link::internal::durable;
use torrens_machine::authorities::{DealtRsa, certify_dealt};
use torrens_machine::genesis::{Genesis, GenesisZone, crl_urls};
use torrens_registry::ca::certificate;
use torrens_registry::directory::rules;
use torrens_registry::signing::keyring::{ZoneAlgorithm, ZoneAnchor};
use torrens_registry::signing::policy::Policy;
use torrens_state::rosters::MAX_ROSTER_MEMBERS;
use torrens_store::internal::{Origin, create_database};
use torrens_zone::master::ZoneFile;
use torrens_zone::name::Name;

/// Letters of a zone's name in the name of a file, which has 255 at most.
const LONGEST_STEM: usize = 200;

/// What the network starts from, beside the data directory, for a replica that loses that. It is the same for all.
pub const GENESIS_FILE: &str = "genesis";

/// What to deal.
pub struct Deal {
    pub directory: PathBuf,
    pub committee: Committee,
    /// Each with its policy.
    pub zones: Vec<(ZoneFile, Policy)>,
    pub port_base: u16,
    pub primes: Primes,
}

/// Where the primes of the authorities' keys come from.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Primes {
    /// Found at random: some minutes of two cores.
    Fresh,
    /// Known to everybody. For tests.
    #[cfg(debug_assertions)]
    Fixture,
}

/// Port of replica `id` for each of its services.
pub fn ports(port_base: u16, id: ReplicaId) -> anyhow::Result<Listen> {
    let first = u32::from(port_base) + 20 * u32::from(id.0);
    let at = |offset: u32| -> anyhow::Result<SocketAddr> {
        let port = u16::try_from(first + offset).context("the port base is too high for this number of replicas")?;
        Ok(SocketAddr::from((Ipv4Addr::LOCALHOST, port)))
    };
    Ok(Listen { dns: at(0)?, http: at(4)?, peers: at(5)? })
}

/// What a client needs to find and check a network that was dealt here before.
pub fn cluster_file(directory: &Path) -> PathBuf {
    directory.join("cluster.toml")
}

impl Deal {
    /// Deals everything. `progress` is told what is under way.
    pub fn run(self, progress: &(dyn Fn(&str) + Sync)) -> anyhow::Result<()> {
        self.run_with(None, progress)
    }

    /// Like [`Self::run`], with a testbed's TLS settings.
    #[doc(hidden)]
    pub fn run_with(self, https: Option<&Https>, progress: &(dyn Fn(&str) + Sync)) -> anyhow::Result<()> {
        self.run_choosing(false, https, progress)
    }

    /// Unstable: like [`Self::run_with`], for a cluster that may be post-quantum.
    #[doc(hidden)]
    pub fn run_choosing(
        self,
        is_post_quantum: bool,
        https: Option<&Https>,
        progress: &(dyn Fn(&str) + Sync),
    ) -> anyhow::Result<()> {
        if self.zones.iter().any(|(zone, _)| ZoneAlgorithm::of_zone(zone) != ZoneAlgorithm::Ed25519) {
            // Only the ceremony generates ECDSA keys.
            return found_locally(self, Choices { authority_dealer: ReplicaId(0), is_post_quantum, https }, progress);
        }
        self.refuse_traces()?;
        let Self { directory, committee, mut zones, port_base, primes } = self;
        let mut rng = OsRng;
        let [signing, root_key] = deal_rsa(&committee, 2, primes, progress)?.try_into().expect("as many as asked for");
        progress("generating consensus, DNSSEC and replica keys");
        let created = clock::now();
        let (coin, coin_shares) = coin::deal(&committee, &mut rng);
        let (heads, head_shares) = heads::deal(&committee, &mut rng);
        let (sealing, sealing_shares) = sealing::deal(&committee, &mut rng);
        let identities: Vec<SecretKey> = committee.ids().map(|_| SecretKey::generate(&mut rng)).collect();
        let links: Vec<SecretKey> = committee.ids().map(|_| SecretKey::generate(&mut rng)).collect();
        if let Some(https) = https {
            https.publish(&mut zones, &links.iter().map(SecretKey::public).collect::<Vec<_>>())?;
        }
        let registry = OwnerKey::generate(is_post_quantum, &mut rng);
        RegistryKey::from(&registry).mark(&mut zones).map_err(anyhow::Error::msg)?;
        let mut zone_shares: Vec<BTreeMap<Name, Zeroizing<Vec<u8>>>> =
            committee.ids().map(|_| BTreeMap::new()).collect();
        let mut genesis_zones = Vec::new();
        for (file, policy) in zones {
            let (key, shares) = frost::deal(&committee, &mut rng);
            for (held, share) in zone_shares.iter_mut().zip(shares) {
                held.insert(file.apex.clone(), Zeroizing::new(share.to_bytes().to_vec()));
            }
            genesis_zones.push(GenesisZone::new(file, key, policy));
        }
        let apexes: Vec<Name> = genesis_zones.iter().map(|zone| zone.apex.clone()).collect();
        let facts = (&*apexes, created, rules::NEWEST);
        let (authority, root, _) = certify_dealt(&signing, Some(&root_key), facts, &mut rng)?;
        let apis = committee.ids().map(|id| Ok(ports(port_base, id)?.http.to_string()));
        let apis = apis.collect::<anyhow::Result<Vec<_>>>()?;
        let mut genesis = Genesis {
            rules: rules::NEWEST,
            created,
            committee: committee.clone(),
            identities: identities.iter().map(SecretKey::public).collect(),
            links: links.iter().map(SecretKey::public).collect(),
            coin,
            heads,
            sealing,
            zones: genesis_zones,
            registry: registry.public(),
            authority,
            crl_urls: crl_urls(&committee, apis.iter().map(String::as_str)),
            root,
        };
        if is_post_quantum && committee.len() <= MAX_ROSTER_MEMBERS {
            genesis.set_member_keys(identities.iter().map(|key| MemberSecret::of(key).public()).collect());
        }
        genesis.check_policies()?;
        let cluster = clients_file(&genesis, replicas_here(&genesis, port_base)?);
        let digest = Cluster::digest_of(&cluster);
        let signatures: Vec<_> = identities.iter().map(|identity| identity.sign(&digest.0)).collect();
        let cluster = Cluster::signed(&cluster, &signatures);

        progress("writing keys and databases");
        durable::create_dir_all(&directory.join("keys"), 0o777)?;
        durable::create_dir_all(&directory.join("trust"), 0o777)?;
        keyfile::create_any(&directory.join("keys/registry.key"), &registry)?;
        write_trust(&directory, &genesis)?;
        for (id, share) in committee.ids().zip(root_key.1) {
            let (key, certificate) = (root_key.0.clone(), genesis.trusted_certificate().to_vec());
            RootShare { key, certificate, share: share.to_bytes() }.write(&root_share_file(&directory, id))?;
        }
        let (network, genesis_bytes) = (genesis.network(), genesis.to_bytes());
        let secrets = identities.into_iter().zip(links).zip(coin_shares).zip(head_shares).zip(sealing_shares);
        let secrets = secrets.zip(signing.1).zip(zone_shares);
        for (id, ((((((identity, link), coin), head), sealing), rsa), zones)) in committee.ids().zip(secrets) {
            let bundle = SecretBundle {
                id,
                identity,
                link,
                coin_share: Zeroizing::new(coin.to_bytes().to_vec()),
                head_share: Zeroizing::new(head.to_bytes().to_vec()),
                sealing_share: Zeroizing::new(sealing.to_bytes().to_vec()),
                rsa_share: rsa.to_bytes(),
                zone_shares: zones,
            };
            write_replica(&directory, &committee, port_base, &bundle, network, &genesis_bytes)?;
            https.map_or(Ok(()), |https| https.configure(&replica_home(&directory, id)))?;
            write_founding_files(&replica_home(&directory, id), &cluster, &genesis)?;
        }
        write_founding_files(&directory, &cluster, &genesis)
    }

    /// A half-finished or another ceremony's directory is left alone.
    pub(crate) fn refuse_traces(&self) -> anyhow::Result<()> {
        for trace in ["cluster.toml", "keys", "trust", "replica-0"] {
            let path = self.directory.join(trace);
            if path.exists() {
                bail!(
                    "{} already exists and will not be overwritten. Choose an empty directory, or remove this one if its \
                     cluster is no longer needed",
                    path.display()
                );
            }
        }
        Ok(())
    }
}

/// So many RSA keys, each with all its shares.
pub(crate) fn deal_rsa(
    committee: &Committee,
    keys: usize,
    primes: Primes,
    progress: &(dyn Fn(&str) + Sync),
) -> anyhow::Result<Vec<DealtRsa>> {
    let mut found = match primes {
        Primes::Fresh => fresh_primes(2 * keys, progress)?,
        #[cfg(debug_assertions)]
        Primes::Fixture => (0..keys).flat_map(|key| <[_; 2]>::from(shoup::fixture_primes_of(key))).collect(),
    };
    let mut next = || found.pop().expect("two for each key");
    (0..keys).map(|_| Ok(shoup::deal(committee, next(), next(), &mut OsRng)?)).collect()
}

/// So many primes, for which all processors look together: one takes ten times as long as another.
fn fresh_primes(count: usize, progress: &(dyn Fn(&str) + Sync)) -> anyhow::Result<Vec<SafePrime>> {
    let (tried, found, report) = (AtomicU64::new(0), Mutex::new(Vec::new()), Mutex::new(progress));
    let found_so_far = || found.lock().unwrap_or_else(PoisonError::into_inner);
    let go_on = |_: u64| {
        let total = tried.fetch_add(1, Ordering::Relaxed) + 1;
        if total.is_multiple_of(256) {
            report.lock().unwrap_or_else(PoisonError::into_inner)(&format!(
                "generating the CA's RSA keys: tested {total} of about {} candidates for {count} safe primes",
                1_700 * count
            ));
        }
        found_so_far().len() < count
    };
    let look = || {
        while let Some(prime) = seek_safe_prime(RSA_PRIME_BITS, &mut OsRng, &mut { go_on })? {
            found_so_far().push(prime);
        }
        Ok::<_, DealError>(())
    };
    let threads = std::thread::available_parallelism().map_or(2, usize::from);
    std::thread::scope(|scope| {
        let looking: Vec<_> = (0..threads).map(|_| scope.spawn(look)).collect();
        looking.into_iter().try_for_each(|thread| thread.join().expect("the search for a prime does not panic"))
    })?;
    let mut found = found.into_inner().unwrap_or_else(PoisonError::into_inner);
    found.truncate(count);
    Ok(found)
}

/// `names.example`, or `root` for the root zone. What a file's name cannot hold (RFC 2317 has slashes) is written
/// otherwise, and made unique again.
pub fn zone_file_stem(apex: &Name) -> String {
    if apex.is_root() {
        return "root".into();
    }
    let text = apex.to_string();
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "-_.".contains(c);
    let plain: String = text.trim_end_matches('.').chars().take(LONGEST_STEM).filter(|&c| is_plain(c)).collect();
    if plain.len() + 1 == text.len() {
        return plain;
    }
    format!("{plain}-{}", &hash("torrens v1 file of a zone", &[text.as_bytes()]).to_string()[..8])
}

fn founding_anchor(genesis: &Genesis, zone: &GenesisZone) -> ZoneAnchor {
    ZoneAnchor::new(&zone.apex, &genesis.dnskey(zone)).expect("a zone's first key signs its DNSKEY RRset")
}

pub(crate) fn write_trust(directory: &Path, genesis: &Genesis) -> anyhow::Result<()> {
    let trust = directory.join("trust");
    let anchors: Vec<_> = genesis.zones.iter().map(|zone| founding_anchor(genesis, zone)).collect();
    durable::write(&trust.join("delv.conf"), ZoneAnchor::delv_conf(&anchors).as_bytes())?;
    for key in anchors {
        let stem = zone_file_stem(&key.zone);
        durable::write(&trust.join(format!("{stem}.key")), (key.dnskey_text() + "\n").as_bytes())?;
        durable::write(&trust.join(format!("{stem}.ds")), (key.ds_text() + "\n").as_bytes())?;
    }
    durable::write(&trust.join("ca.pem"), certificate::to_pem(genesis.trusted_certificate()).as_bytes())?;
    Ok(())
}

/// Who runs the first replicas of a testbed, as its pages say: parties that need not trust each other.
const OPERATORS: [&str; 4] = ["University", "Exchange point", "Library", "Archive"];

pub(crate) fn operator(id: ReplicaId) -> String {
    OPERATORS.get(id.index()).map_or_else(|| format!("Operator {}", id.0), ToString::to_string)
}

/// Where a network on one machine has a replica's share of the root's key.
pub(crate) fn root_share_file(directory: &Path, id: ReplicaId) -> PathBuf {
    directory.join(format!("keys/root-share-{}.key", id.0))
}

pub(crate) fn replica_home(directory: &Path, id: ReplicaId) -> PathBuf {
    directory.join(format!("replica-{}", id.0))
}

fn write_replica(
    directory: &Path,
    committee: &Committee,
    port_base: u16,
    bundle: &SecretBundle,
    network: Digest,
    genesis: &[u8],
) -> anyhow::Result<()> {
    let home = replica_home(directory, bundle.id);
    durable::create_dir_all(&home, 0o777)?;
    let mut peers = BTreeMap::new();
    for peer in committee.ids().filter(|&peer| peer != bundle.id) {
        peers.insert(peer, ports(port_base, peer)?.peers.to_string());
    }
    let listen = ports(port_base, bundle.id)?;
    replica_config(bundle.id, listen, peers, Some(operator(bundle.id))).write(&home.join("replica.toml"))?;
    bundle.write(&home.join("secrets.key"))?;
    let path = home.join(GENESIS_FILE);
    durable::write(&path, genesis).with_context(|| format!("cannot write {}", path.display()))?;
    create_database(None, &home.join("data"), network, genesis, Origin::Founding)?;
    Ok(())
}

/// A replica's configuration as it begins.
pub(crate) fn replica_config(
    id: ReplicaId,
    listen: Listen,
    peers: BTreeMap<ReplicaId, String>,
    operator: Option<String>,
) -> ReplicaConfig {
    let mut http = Http::default();
    http.operator = operator;
    ReplicaConfig {
        id,
        data: "data".into(),
        log: LogLevel::Info,
        user: None,
        listen,
        peers,
        dns_workers: 1,
        dns_rate_limit: NonZeroU32::new(DEFAULT_RATE_LIMIT),
        dns_exempt: Vec::new(),
        dns_cookie_secrets: None,
        dns_secondaries: Secondaries::default(),
        dns_encrypted: None,
        http,
        primaries: Vec::new(),
    }
}

fn replicas_here(genesis: &Genesis, port_base: u16) -> anyhow::Result<Vec<Replica>> {
    let replica = |id: ReplicaId| {
        let (listen, identity, link) =
            (ports(port_base, id)?, genesis.identities[id.index()], genesis.links[id.index()]);
        Ok(Replica { id, api: listen.http.to_string(), dns: listen.dns, identity, link })
    };
    genesis.committee.ids().map(replica).collect()
}

/// Each zone with the key that signs it at first.
fn founding_zones(genesis: &Genesis) -> Vec<Zone> {
    let founding = genesis.founding_keys();
    let zone = |zone: &GenesisZone| {
        let dnskey = match founding.keys.get(&zone.apex) {
            Some(key) => short::shorten(&key.point()).expect("the ceremony gives a zone's key a short form"),
            None => return Zone::with_anchor(&founding_anchor(genesis, zone)),
        };
        Zone { name: zone.apex.clone(), dnskey }
    };
    genesis.zones.iter().map(zone).collect()
}

/// What clients need to know of the network, to be signed.
pub(crate) fn clients_file(genesis: &Genesis, replicas: Vec<Replica>) -> String {
    let cluster = Cluster {
        network: genesis.network(),
        committee: genesis.committee.clone(),
        replicas,
        zones: founding_zones(genesis),
        ca: genesis.trusted_certificate().to_vec(),
        issuer: genesis
            .root
            .as_ref()
            .map(|root| Issuer { certificate: genesis.authority.certificate.clone(), root_list: root.list.clone() }),
        sealing: genesis.sealing.key(),
        heads: genesis.heads.key(),
        signers: ReplicaSet::EMPTY,
    };
    cluster.to_toml()
}

/// Writes the post-quantum cluster file if the genesis has a roster, and then `cluster.toml`, whose text this is.
pub(crate) fn write_founding_files(directory: &Path, text: &str, genesis: &Genesis) -> anyhow::Result<()> {
    let original = Cluster::read(text, &cluster_file(directory))?;
    if let Some(cluster) = original.with_last_roster(&genesis.configuration().rosters) {
        cluster_files::save(directory, &cluster)?;
    }
    write_clients_file(directory, text)
}

/// It tells a finished ceremony, so half of it must not be there. Whoever gets the folder `trust` alone finds it there
/// too.
pub(crate) fn write_clients_file(directory: &Path, text: &str) -> anyhow::Result<()> {
    let trust = directory.join("trust");
    if trust.exists() {
        if let Ok(post_quantum) = std::fs::read(directory.join(post_quantum::FILE)) {
            file::replace(&trust.join(post_quantum::FILE), &post_quantum, 0o644)?;
        }
        file::replace(&cluster_file(&trust), text.as_bytes(), 0o644)?;
        let cluster = Cluster::read(text, &cluster_file(&trust))?;
        // A cluster file has no room for some keys, which `write_trust` takes from the genesis.
        if cluster.anchors().len() == cluster.zones.len() {
            file::replace(&trust.join("delv.conf"), cluster.delv_conf().as_bytes(), 0o644)?;
        }
    }
    Ok(file::replace(&cluster_file(directory), text.as_bytes(), 0o644)?)
}
