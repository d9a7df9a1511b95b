//! Makes a running replica follow the peers, their addresses and their link keys in the replicated configuration.
//!
//! The replica switches to a configuration once it has a proof of it under a signed state root, not when it executes the
//! change. Signing that root needs the old links, and afterwards the proof convinces every peer that is left behind. A
//! proof comes from the replica's own state, from a peer's announcement ([`crate::peer`]), or from the copy in the
//! replica's directory. So the configuration in use can be newer than the replica's state, and survives a lost database.
//!
//! A published peer address is tried first, and the one in `replica.toml` if that fails. Either is authenticated by the
//! link key. The fallback covers private networks, and a member that has published an address but not moved yet. If
//! host names fail, the member's DNS address and the last address that worked follow ([`torrens_link::connect`]).

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::num::NonZeroU32;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Context, ensure};
use axum::Router;
use axum::extract::{Request, State};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::Response;
use rand_core::OsRng;
use tokio::sync::{mpsc, watch};
use tokio::task::{JoinSet, spawn_blocking};
use tokio::time::{MissedTickBehavior, interval, sleep};

use super::cluster_files;
use super::discovery::Discovery;
use super::names::Names;
use crate::config::link_keys::LinkKeys;
use crate::config::shares::ShareDirectory;
use crate::config::{ReplicaConfig, SecretBundle, file};
use crate::http::Rates;
use crate::http::acme::{NonceKeys, Nonces};
use crate::limits::{ANNOUNCEMENT_RATE, ANNOUNCEMENTS_QUEUED, LINK_KEY_RETRY, RECEIPT_PAUSE_MS, UNLINKED_POLL};
use crate::node::api::Api;
use crate::node::api::governance::prove_configuration;
use crate::node::founding::ceremony::{GENESIS_FILE, cluster_file};
use crate::peer::{Announcement, Endpoint, Inbox, MeshHandle};
use torrens_client::Cluster;
use torrens_client::configuration::{FOUNDING_REVISION, ProvenConfiguration, REVISION_HEADER};
use torrens_client::tls::PresentedKey;
use torrens_core::committee::ReplicaId;
use torrens_core::crypto::digest::Digest;
use torrens_core::crypto::ed25519::{PublicKey, SecretKey};
use torrens_core::internal::MemberSecret;
use torrens_core::time::Timestamp;
use torrens_link::connect::{AddressBook, with_fallbacks};
use torrens_link::internal::MemberProofs;
use torrens_machine::genesis::Genesis;
use torrens_registry::governance::member::EndorsedKey;
use torrens_registry::governance::{Configuration, Member};
use torrens_state::rosters::Roster;
use torrens_zone::name::Name;

/// The newest proven configuration, in the replica's directory. It is absent until the configuration first changes.
pub const CONFIGURATION_FILE: &str = "configuration.json";

/// Where peers with host names were last reached, in the replica's directory.
pub(crate) const ADDRESSES_FILE: &str = "addresses";

pub(crate) struct Membership {
    /// The peer id.
    me: ReplicaId,
    genesis: Arc<Genesis>,
    /// Computing it encodes and hashes all zones of the genesis.
    network: Digest,
    pub home: PathBuf,
    /// From `replica.toml`.
    pub local_peers: BTreeMap<ReplicaId, String>,
    /// The IP addresses on the founders' cards, by peer id. Only `cluster.toml` has them.
    founder_ips: Vec<IpAddr>,
    /// The post-quantum cluster file in the directory, or else `cluster.toml`.
    anchor: Option<Cluster>,
    pub keys: OwnKeys,
    pub names: Names,
    /// What the API presents to clients that pin the link key.
    pub api_key: Arc<PresentedKey>,
    nonce_keys: NonceKeys,
    pub active: watch::Sender<Arc<Active>>,
    /// Whether [`CONFIGURATION_FILE`] is out of date because it could not be written.
    is_unsaved: AtomicBool,
}

/// The configuration in use.
pub(crate) struct Active {
    pub configuration: Configuration,
    /// `None` for the configuration of the genesis.
    pub proven: Option<ProvenConfiguration>,
    /// A temporary key if the configured one cannot be read. The replica then still receives announcements.
    pub link_key: Arc<SecretKey>,
    pub has_link_key: bool,
    /// Whether it could read the block key that the configuration lists.
    pub has_block_key: bool,
}

/// Finds the keys that a configuration lists for this replica.
pub(crate) struct OwnKeys {
    identity: SecretKey,
    pub member: Arc<MemberSecret>,
    pub links: LinkKeys,
    pub shares: ShareDirectory,
}

impl OwnKeys {
    pub fn new(home: &Path, secrets: &SecretBundle, network: Digest) -> Self {
        let (identity, links) = (SecretKey::from_seed(&secrets.identity.seed()), LinkKeys::new(home, secrets));
        let member = Arc::new(MemberSecret::of(&identity));
        Self { shares: ShareDirectory::new(home, &identity, network), identity, member, links }
    }

    /// From `secrets.key`, or from the share store after an epoch change.
    pub fn block_key(&self, member: &Member) -> anyhow::Result<SecretKey> {
        let key = match member.key_entry {
            None => Some(SecretKey::from_seed(&self.identity.seed())),
            Some(entry) => self.shares.peek(entry)?.block_key(),
        };
        key.filter(|key| key.public() == member.block_key)
            .context("the stored key is not the one that the cluster lists")
    }

    /// From `secrets.key`, from `link-keys`, or from the share store after an epoch change.
    pub fn link_key(&self, member: &Member) -> anyhow::Result<SecretKey> {
        let error = match self.links.get(&member.link_key) {
            Ok(key) => return Ok(key),
            Err(error) => error,
        };
        let key = self.rotated_link_key(member)?.ok_or(error)?;
        if let Err(error) = self.links.keep_rotated(&key) {
            tracing::warn!(%error, "cannot copy the link key, so the replica's ACME account will not outlast this epoch");
        }
        Ok(key)
    }

    /// Whether [`Self::link_key`] would succeed. This writes nothing.
    pub fn has_link_key(&self, member: &Member) -> bool {
        self.links.get(&member.link_key).is_ok() || matches!(self.rotated_link_key(member), Ok(Some(_)))
    }

    fn rotated_link_key(&self, member: &Member) -> std::io::Result<Option<SecretKey>> {
        let Some(entry) = member.key_entry else { return Ok(None) };
        Ok(self.shares.peek(entry)?.link_key().filter(|key| key.public() == member.link_key))
    }
}

impl Active {
    /// Also returns why a key of the member `me` cannot be read.
    fn new(
        (configuration, proven): (Configuration, Option<ProvenConfiguration>),
        me: ReplicaId,
        keys: &OwnKeys,
    ) -> (Self, Option<anyhow::Error>) {
        let link_key = configuration.peer(me).map(|own| keys.link_key(own)).transpose();
        let block_key = configuration.members.iter().find(|it| it.peer_id == me).map(|own| keys.block_key(own));
        let (has_link_key, has_block_key) = (matches!(link_key, Ok(Some(_))), matches!(block_key, Some(Ok(_))));
        let (link_key, error) = link_key.map_or_else(|error| (None, Some(error)), |key| (key, None));
        let link_key = Arc::new(link_key.unwrap_or_else(|| SecretKey::generate(&mut OsRng)));
        let active = Self { configuration, proven, link_key, has_link_key, has_block_key };
        (active, block_key.and_then(Result::err).or(error))
    }

    /// Like [`Self::new`], and logs the cause. [`super::member_status`] logs the remedy.
    fn logged(known: (Configuration, Option<ProvenConfiguration>), me: ReplicaId, keys: &OwnKeys) -> Self {
        let (active, error) = Self::new(known, me, keys);
        error.into_iter().for_each(|error| tracing::error!("cannot read this replica's current keys: {error:#}"));
        active
    }

    fn lacks_keys(&self, me: ReplicaId) -> bool {
        !self.has_link_key || !self.has_block_key && self.configuration.seat_of(me).is_some()
    }

    /// The link keys that ACME nonces are authenticated for, and the index of this replica's.
    fn nonce_holders(&self, me: ReplicaId) -> (ReplicaId, Vec<PublicKey>) {
        let mut keys: Vec<PublicKey> = self.configuration.peers().map(|peer| peer.link_key).collect();
        let own = self.configuration.peers().position(|peer| peer.peer_id == me).unwrap_or_else(|| {
            keys = vec![self.link_key.public()];
            0
        });
        keys[own] = self.link_key.public();
        (ReplicaId(own as u8), keys)
    }
}

impl Membership {
    /// Also returns the ACME nonces, whose keys follow the link keys.
    pub fn load(
        home: &Path,
        config: &ReplicaConfig,
        secrets: &SecretBundle,
        genesis: &Arc<Genesis>,
    ) -> anyhow::Result<(Self, Nonces)> {
        let network = genesis.network();
        let post_quantum = cluster_files::saved(home, network)?;
        let (me, keys) = (config.id, OwnKeys::new(home, secrets, network));
        let active = Active::logged(saved_configuration(home, genesis), me, &keys);
        let (index, holders) = active.nonce_holders(me);
        let nonces = Nonces::new(index, &active.link_key, &holders);
        let original = Cluster::load(&cluster_file(home)).ok();
        let membership = Self {
            me,
            genesis: Arc::clone(genesis),
            network,
            home: home.into(),
            local_peers: config.peers.clone(),
            founder_ips: original.iter().flat_map(|it| &it.replicas).map(|founder| founder.dns.ip()).collect(),
            anchor: post_quantum.or(original),
            keys,
            names: Names::load(me, home, genesis),
            api_key: Arc::new(PresentedKey::new(&active.link_key)),
            nonce_keys: nonces.keys(),
            active: watch::Sender::new(Arc::new(active)),
            is_unsaved: AtomicBool::new(false),
        };
        // A crash may have come between the two files.
        membership.active().proven.iter().for_each(|proven| _ = membership.save_cluster_file(proven));
        Ok((membership, nonces))
    }

    pub fn active(&self) -> Arc<Active> {
        self.active.borrow().clone()
    }

    /// The newest roster that this replica knows.
    fn roster(&self) -> Option<Roster> {
        let active = self.active();
        let configured = active.configuration.rosters.all.last().cloned();
        let saved = self.anchor.as_ref().and_then(Cluster::roster);
        // An unproven configuration is that of the founders, who may precede the members in the cluster file.
        if active.proven.is_some() { configured.or(saved) } else { saved.or(configured) }
    }

    /// The post-quantum cluster file of the current members.
    pub fn post_quantum_file(&self) -> Option<Cluster> {
        self.anchor.as_ref()?.with_last_roster(&self.active().configuration.rosters)
    }

    /// Saves the first post-quantum cluster file that this replica learns.
    fn save_cluster_file(&self, proven: &ProvenConfiguration) -> anyhow::Result<()> {
        let is_saved = cluster_files::is_saved(&self.home);
        let cluster = self.anchor.as_ref().filter(|_| !is_saved).and_then(|anchor| proven.post_quantum_file(anchor));
        cluster.map_or(Ok(()), |cluster| cluster_files::save(&self.home, &cluster))
    }

    /// Empty if this replica is not a peer itself, because the others would refuse it. Also if it has a post-quantum cluster
    /// file but no configuration of that roster or a later one, because it could not authenticate its peers.
    pub fn endpoints(&self) -> BTreeMap<ReplicaId, Endpoint> {
        let active = self.active();
        let lacks_roster = self.roster().is_some_and(|roster| {
            let configured = active.configuration.rosters.all.last();
            configured.is_none_or(|it| it.members != roster.members || it.committee != roster.committee)
        });
        let is_peer = active.configuration.peer(self.me).is_some() && !lacks_roster;
        let others = active.configuration.peers().filter(|peer| is_peer && peer.peer_id != self.me);
        let endpoints = others.map(|peer| {
            let ip = peer.service.map(|dns| dns.ip()).or_else(|| self.founder_ips.get(peer.peer_id.index()).copied());
            let addresses = with_fallbacks(peer.peers.iter().chain(self.local_peers.get(&peer.peer_id)), ip);
            (peer.peer_id, Endpoint { addresses, link_key: peer.link_key })
        });
        endpoints.collect()
    }

    pub fn founded(&self) -> Timestamp {
        self.genesis.created
    }

    pub fn is_successor(&self) -> bool {
        self.genesis.predecessor().is_some()
    }

    /// The key in a founder's `secrets.key`.
    pub fn founding_key(&self, member: &Member) -> Option<PublicKey> {
        self.genesis.identities.get(member.founding_seat()?.index()).copied()
    }

    /// Whether the cluster file lists this zone.
    pub fn is_founding_zone(&self, apex: &Name) -> bool {
        self.genesis.zones.iter().any(|zone| zone.apex == *apex)
    }

    /// Verifies a proof, and saves and activates its configuration if that is newer. Blocks.
    fn adopt(&self, proof: &[u8], mesh: &MeshHandle) {
        let key = self.genesis.heads.key();
        let proven = match ProvenConfiguration::verify_with(proof, &key, self.network, self.roster().as_ref()) {
            Ok(proven) if proven.may_follow(&self.active().configuration) => proven,
            Ok(_) => return,
            Err(error) => return tracing::debug!(%error, "ignoring a configuration"),
        };
        self.save(&proven);
        tracing::info!(
            revision = proven.revision(),
            epoch = proven.configuration().epoch,
            "following a new configuration"
        );
        self.activate(Active::logged((proven.configuration().clone(), Some(proven)), self.me, &self.keys), mesh);
    }

    /// Commands and backups read the member's seat and keys from the file, so a failed write is repeated. Blocks.
    fn save(&self, proven: &ProvenConfiguration) {
        let saved = file::replace(&self.home.join(CONFIGURATION_FILE), proven.as_bytes(), 0o644);
        let saved = saved.map_err(anyhow::Error::from).and_then(|()| self.save_cluster_file(proven));
        let had_failed = self.is_unsaved.swap(saved.is_err(), Ordering::Relaxed);
        if let Some(error) = saved.err().filter(|_| !had_failed) {
            tracing::warn!(%error, "cannot save the cluster's configuration; retrying");
        }
    }

    fn has_retries(&self) -> bool {
        self.is_unsaved.load(Ordering::Relaxed) || self.active().lacks_keys(self.me)
    }

    /// Saves the configuration if that has failed, and switches to its keys if their files have been restored. Blocks.
    fn retry(&self, mesh: &MeshHandle) {
        let before = self.active();
        if let Some(proven) = before.proven.as_ref().filter(|_| self.is_unsaved.load(Ordering::Relaxed)) {
            self.save(proven);
        }
        let (active, _) = Active::new((before.configuration.clone(), before.proven.clone()), self.me, &self.keys);
        if active.has_link_key && (!before.has_link_key || active.has_block_key && !before.has_block_key) {
            tracing::info!("the replica's keys are readable again: restart it if it does not become ready");
            self.activate(active, mesh);
        }
    }

    fn activate(&self, active: Active, mesh: &MeshHandle) {
        let (index, holders) = active.nonce_holders(self.me);
        self.api_key.replace(&active.link_key);
        self.nonce_keys.replace(index, &active.link_key, &holders);
        self.active.send_replace(Arc::new(active));
        self.update(mesh);
    }

    /// Configures new links, which pass announced configurations to `sender`.
    fn attach(&self, mesh: &MeshHandle, sender: mpsc::Sender<Vec<u8>>) {
        let rates = Rates::new(NonZeroU32::new(ANNOUNCEMENT_RATE), Vec::new()).with_burst(1);
        mesh.accept_announcements(Arc::new(Announcements { rates, sender }));
        mesh.remember_addresses(AddressBook::open(self.home.join(ADDRESSES_FILE)));
        self.update(mesh);
    }

    /// Like [`follow`], for a replica without a loaded state. Blocks its thread for each announcement.
    pub async fn follow_announcements(&self, mesh: &MeshHandle) {
        let (sender, mut announced) = mpsc::channel(ANNOUNCEMENTS_QUEUED);
        self.attach(mesh, sender);
        while let Some(proof) = announced.recv().await {
            self.adopt(&proof, mesh);
        }
    }

    /// Makes the links follow the configuration in use.
    pub fn update(&self, mesh: &MeshHandle) {
        let active = self.active();
        if let Some(proven) = &active.proven {
            mesh.announce(Announcement { revision: proven.revision(), proof: proven.as_bytes().into() });
        }
        self.names.label(&active.configuration, mesh);
        let proofs = active.configuration.rosters.all.last().map(|roster| {
            let peer_ids = active.configuration.members.iter().map(|member| member.peer_id);
            MemberProofs {
                own: Arc::clone(&self.keys.member),
                required: peer_ids.zip(roster.members.clone()).collect(),
            }
        });
        mesh.reroute_with_proofs(&active.link_key, self.endpoints(), proofs);
    }
}

/// Follows the configuration until the task is dropped.
pub(crate) async fn follow(api: Arc<Api>) {
    let (sender, mut announced) = mpsc::channel(ANNOUNCEMENTS_QUEUED);
    let mut asking = JoinSet::new();
    asking.spawn(ask_while_unlinked(Arc::clone(&api), sender.clone()));
    api.membership.attach(&api.mesh, sender);
    let (mut published, mut agreed) = (api.published.clone(), api.agreed.clone());
    let [mut proof_attempts, mut retries] = [Duration::from_millis(RECEIPT_PAUSE_MS), LINK_KEY_RETRY].map(|period| {
        let mut attempts = interval(period);
        attempts.set_missed_tick_behavior(MissedTickBehavior::Delay);
        attempts
    });
    loop {
        let active = api.membership.active();
        let executed = published.borrow_and_update().configuration().revision;
        let is_behind = executed > active.configuration.revision.max(FOUNDING_REVISION);
        let may_be_signed = async {
            tokio::select! {
                _ = proof_attempts.tick() => {}
                Ok(()) = agreed.changed() => {}
            }
        };
        let proof = tokio::select! {
            () = may_be_signed, if is_behind => match prove_configuration(&api).await {
                Some(proof) => Some(serde_json::to_vec(&proof).expect("strings and lists always encode")),
                None => continue,
            },
            Some(proof) = announced.recv() => Some(proof),
            _ = retries.tick(), if api.membership.has_retries() => None,
            Ok(()) = published.changed(), if !is_behind => continue,
        };
        let api = Arc::clone(&api);
        let step = move || match proof {
            Some(proof) => api.membership.adopt(&proof, &api.mesh),
            None => api.membership.retry(&api.mesh),
        };
        if let Err(error) = spawn_blocking(step).await {
            tracing::error!(%error, "cannot apply the cluster's configuration");
        }
    }
}

/// Asks the members' APIs for a newer configuration while the replica has no link. Nobody announces one to a replica that was
/// removed while it was down, or that the others cannot dial.
async fn ask_while_unlinked(api: Arc<Api>, proofs: mpsc::Sender<Vec<u8>>) {
    let Ok(cluster) = Cluster::load(&cluster_files::trusted_file(&api.membership.home)) else { return };
    let mut discovery = Discovery::new(&cluster, &[], api.membership.active().proven.clone());
    loop {
        sleep(UNLINKED_POLL).await;
        let active = api.membership.active();
        if !api.mesh.connected().is_empty() || active.is_removed(api.me) {
            continue;
        }
        let is_newer = |a: &ProvenConfiguration, b: &Option<ProvenConfiguration>| {
            a.revision() > b.as_ref().map_or(FOUNDING_REVISION, ProvenConfiguration::revision)
        };
        if active.proven.as_ref().is_some_and(|proven| is_newer(proven, &discovery.newest)) {
            discovery.newest.clone_from(&active.proven);
        }
        discovery.refresh().await;
        if let Some(newest) = discovery.newest.as_ref().filter(|newest| is_newer(newest, &active.proven)) {
            // If the queue is full, the next round tries again.
            let _ = proofs.try_send(newest.as_bytes().to_vec());
        }
    }
}

struct Announcements {
    rates: Rates,
    sender: mpsc::Sender<Vec<u8>>,
}

impl Inbox for Announcements {
    fn admit(&self, sender: IpAddr) -> bool {
        self.rates.take(sender, 1).is_ok()
    }

    fn deliver(&self, proof: Vec<u8>) {
        // If the queue is full, the peer offers the proof again.
        let _ = self.sender.try_send(proof);
    }
}

/// Adds the header that tells clients about a changed configuration.
pub(crate) fn with_revision(router: Router, api: Arc<Api>) -> Router {
    router.layer(from_fn_with_state(api, add_revision))
}

async fn add_revision(State(api): State<Arc<Api>>, request: Request, next: Next) -> Response {
    let mut response = next.run(request).await;
    let (snapshot, active) = (api.snapshot(), api.membership.active());
    let (served, known) = (snapshot.configuration(), &active.configuration);
    // Clients recognize a reply from a lost history by its revision.
    let has_missed_recovery = served.recovery_epoch() < known.recovery_epoch();
    let revision = if has_missed_recovery { served.revision } else { served.revision.max(known.revision) };
    if revision > FOUNDING_REVISION {
        response.headers_mut().insert(REVISION_HEADER, revision.into());
    }
    response
}

/// The configuration that the replica in `home` last followed, with its proof unless it is that of the genesis.
pub(crate) fn saved_configuration(home: &Path, genesis: &Genesis) -> (Configuration, Option<ProvenConfiguration>) {
    let (key, network) = (genesis.heads.key(), genesis.network());
    // A replica with a damaged cluster file does not start.
    let roster = cluster_files::saved(home, network).ok().flatten().and_then(|cluster| cluster.roster());
    let proven = ProvenConfiguration::load_with(&home.join(CONFIGURATION_FILE), &key, network, roster.as_ref());
    (proven.as_ref().map_or_else(|| genesis.configuration(), |proven| proven.configuration().clone()), proven)
}

pub(crate) fn read_genesis(home: &Path) -> anyhow::Result<Genesis> {
    let path = home.join(GENESIS_FILE);
    let bytes = std::fs::read(&path).with_context(|| format!("cannot read {}", path.display()))?;
    Genesis::from_bytes(&bytes).with_context(|| path.display().to_string())
}

/// The seat of the replica in `home`, according to the configuration that it last followed.
pub fn seat(home: &Path, peer_id: ReplicaId) -> anyhow::Result<ReplicaId> {
    if !home.join(CONFIGURATION_FILE).exists() {
        return Ok(peer_id);
    }
    let (configuration, _) = saved_configuration(home, &read_genesis(home)?);
    let (home, epoch) = (home.display(), configuration.epoch);
    configuration.seat_of(peer_id).with_context(|| format!("the replica in {home} is not a member in epoch {epoch}"))
}

/// The current block key of the replica in `home`, which may be running.
pub fn block_key(home: &Path, secrets: &SecretBundle) -> anyhow::Result<SecretKey> {
    Ok(own_member(home, secrets, &read_genesis(home)?)?.1)
}

/// The replica's entry in the saved configuration, and its block key.
fn own_member(home: &Path, secrets: &SecretBundle, genesis: &Genesis) -> anyhow::Result<(Member, SecretKey)> {
    let foreign = || format!("secrets.key does not belong to the cluster in {}", home.display());
    let member = saved_configuration(home, genesis).0.peer(secrets.id).cloned().with_context(foreign)?;
    let key =
        OwnKeys::new(home, secrets, genesis.network()).block_key(&member).with_context(|| match member.key_entry {
            None => foreign(),
            Some(_) => "cannot read this replica's block key. If it is lost, run `torrens operator rejoin`".into(),
        })?;
    Ok((member, key))
}

/// Makes and stores a link key for the replica in `home`, which may be running. The key has no effect until a proposal
/// makes it current.
pub fn new_link_key(home: &Path, secrets: &SecretBundle) -> anyhow::Result<EndorsedKey> {
    let genesis = read_genesis(home)?;
    let (member, block_key) = own_member(home, secrets, &genesis)?;
    let config = ReplicaConfig::read(&home.join("replica.toml"))?;
    ensure!(
        config.id == secrets.id,
        "secrets.key belongs to peer id {}, but replica.toml has id = {}",
        secrets.id.0,
        config.id.0
    );
    let key = LinkKeys::new(home, secrets).create(&mut OsRng)?;
    Ok(EndorsedKey::new(&genesis.network(), &block_key, &member.link_key, key))
}
