//! Restores a member from `secrets.key`, with whatever is left of its directory.
//!
//! The command writes the files that are missing and keeps the others. If the member lacks its current block or link key, it
//! also stores new ones and signs a request for them ([`torrens_registry::governance::rejoin`]). The replica may be running,
//! and picks up the keys once the cluster lists them. Every step can be repeated, and within one epoch gives the same request.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::Path;

use anyhow::{Context, anyhow, bail, ensure};
use rand_core::{OsRng, RngCore};
use zeroize::Zeroizing;

use super::discovery::Discovery;
use super::membership::{CONFIGURATION_FILE, OwnKeys};
use super::newcomer::{replace_config, stored_genesis};
use super::{cluster_files, origin};
use crate::config::{ReplicaFile, SecretBundle, file};
use crate::node::founding::ceremony::{cluster_file, replica_config, write_clients_file, write_trust};
use crate::node::founding::join::listen_table;
pub use crate::node::process::privileges::become_owner;
use torrens_ceremony::card::Facts;
use torrens_client::Cluster;
use torrens_client::configuration::ProvenConfiguration;
use torrens_core::committee::ReplicaId;
use torrens_core::internal::MemberSecret;
use torrens_driver::shares::ShareStore;
use torrens_link::internal::durable;
use torrens_machine::genesis::Genesis;
use torrens_machine::keygen::Secrets;
use torrens_registry::governance::epochs::rejoin_entry;
use torrens_registry::governance::rejoin::RejoinRequest;
use torrens_registry::governance::{Configuration, Member};
use torrens_store::internal::{Origin, create_database};

pub struct Rejoiner<'a> {
    /// The replica's directory, which need not exist.
    pub home: &'a Path,
    pub secrets: &'a SecretBundle,
    pub cluster: &'a Cluster,
    /// The text of the cluster file.
    pub cluster_text: &'a str,
    /// API addresses to ask in addition to those in the cluster file.
    pub from: &'a [String],
    /// Local addresses to listen on instead of the member's published ones, if `replica.toml` is lost.
    pub listen: &'a [IpAddr],
    pub progress: &'a (dyn Fn(&str) + Sync),
}

pub struct Restored {
    pub seat: ReplicaId,
    pub epoch: u64,
    /// `None` if the member has its current keys, and needs no approval.
    pub request: Option<RejoinRequest>,
    /// Whether `replica.toml` was lost, and now has the default settings.
    pub has_default_settings: bool,
}

impl Rejoiner<'_> {
    pub async fn prepare(&self) -> anyhow::Result<Restored> {
        let (home, network) = (self.home, self.cluster.network);
        let (stored, settings) = (stored_genesis(home, network)?, self.read_settings()?);
        let saved = ProvenConfiguration::load_for(&home.join(CONFIGURATION_FILE), self.cluster);
        let mut discovery = Discovery::new(self.cluster, self.from, saved);
        (self.progress)("asking the members for the current configuration");
        discovery.refresh().await;
        let proven = discovery.newest.as_ref().filter(|_| !discovery.replied.is_empty()).context(
            "no member offers a configuration that this cluster signed. A quorum must be running; if the members have \
             moved, pass a current API address with --from HOST:PORT",
        )?;
        let (seat, member) = own_member(self.cluster, self.secrets, proven.configuration())?;
        let has_default_settings = settings.is_none();
        let settings = match settings {
            Some(settings) => settings,
            None => self.default_settings(&discovery, proven, (seat, member)).await?,
        };
        let created = durable::create_dir_all(home, 0o700);
        created.with_context(|| format!("cannot create {}", home.display()))?;
        cluster_files::adopt(home, self.cluster, proven)?;
        let genesis = match stored {
            Some(genesis) => genesis,
            None => {
                let origin = origin::fetch_for(home, &discovery.replied, network, self.progress).await?;
                origin.write(home)?;
                origin.genesis
            }
        };
        if has_default_settings {
            replace_config(&home.join("replica.toml"), settings)?;
        }
        let epoch = proven.configuration().epoch;
        self.write_files(&genesis, proven, &discovery.replied).await?;
        Ok(Restored { seat, epoch, request: self.request(member, epoch)?, has_default_settings })
    }

    fn read_settings(&self) -> anyhow::Result<Option<ReplicaFile>> {
        let (path, id) = (self.home.join("replica.toml"), self.secrets.id);
        let settings = path.exists().then(|| ReplicaFile::read(&path)).transpose()?;
        if let Some(other) = settings.as_ref().map(|it| it.config.id).filter(|other| *other != id) {
            bail!("secrets.key belongs to peer {}, but {} is for peer {}", id.0, path.display(), other.0);
        }
        Ok(settings)
    }

    /// Settings that make the replica listen where the others expect it.
    async fn default_settings(
        &self,
        discovery: &Discovery<'_>,
        proven: &ProvenConfiguration,
        (seat, member): (ReplicaId, &Member),
    ) -> anyhow::Result<ReplicaFile> {
        let me = member.peer_id;
        let mut peers: BTreeMap<ReplicaId, String> =
            discovery.peer_addresses(proven.configuration(), Some((me, &self.secrets.identity))).await?;
        let current = proven.apply_to(self.cluster);
        let own = current.replicas.get(seat.index()).zip(peers.remove(&me).or_else(|| member.peers.clone()));
        let (own, address) = own.context("the cluster has no addresses for this member")?;
        let facts = Facts { name: String::new(), dns: own.dns, http: own.api.clone(), peers: address };
        let listen = listen_table(&facts, self.listen)?;
        let config = replica_config(me, (&listen).into(), peers, member.name.clone());
        Ok(ReplicaFile { listen, ..config.into() })
    }

    async fn write_files(
        &self,
        genesis: &Genesis,
        proven: &ProvenConfiguration,
        apis: &[String],
    ) -> anyhow::Result<()> {
        file::replace(&self.home.join(CONFIGURATION_FILE), proven.as_bytes(), 0o644)?;
        let data = ReplicaFile::read(&self.home.join("replica.toml"))?.config.data;
        if !data.exists() {
            // The member may have signed blocks with the keys that it still has.
            create_database(None, &data, genesis.network(), &genesis.to_bytes(), Origin::Loss)?;
        }
        if !cluster_file(self.home).exists() {
            durable::create_dir_all(&self.home.join("trust"), 0o777)?;
            write_trust(self.home, genesis)?;
            write_clients_file(
                self.home,
                &cluster_files::original(self.cluster, self.cluster_text, genesis, apis).await?,
            )?;
        }
        Ok(())
    }

    /// Stores new keys and requests them, unless the member has the listed ones.
    fn request(&self, member: &Member, epoch: u64) -> anyhow::Result<Option<RejoinRequest>> {
        let (identity, network) = (&self.secrets.identity, self.cluster.network);
        let mut keys = OwnKeys::new(self.home, self.secrets, network);
        if keys.link_key(member).is_ok() && keys.block_key(member).is_ok() {
            return Ok(None);
        }
        ensure!(
            member.key_entry.is_some() || member.block_key == identity.public(),
            "this secrets.key does not belong to peer {} of this cluster",
            member.peer_id.0
        );
        let entry = rejoin_entry(epoch);
        let unusable = |_| anyhow!("cannot use the share store in {}", self.home.display());
        let secrets = match keys.shares.read(entry).map_err(unusable)? {
            Some(secrets) => secrets,
            None => {
                let mut entropy = Zeroizing::new([0; 32]);
                OsRng.fill_bytes(&mut *entropy);
                let secrets = Secrets::for_member_keys(&*entropy);
                keys.shares.write(entry, &secrets).map_err(unusable)?;
                secrets
            }
        };
        let (block, link) = secrets.block_key().zip(secrets.link_key()).context("the stored keys are damaged")?;
        Ok(Some(RejoinRequest::new(&network, (member, epoch), identity, &block, &link)))
    }
}

/// The member whose `secrets.key` this is, and its seat.
pub(crate) fn own_member<'a>(
    cluster: &Cluster,
    secrets: &SecretBundle,
    configuration: &'a Configuration,
) -> anyhow::Result<(ReplicaId, &'a Member)> {
    let (id, identity) = (secrets.id, secrets.identity.public());
    let is_founder = cluster.replicas.get(id.index()).is_some_and(|founder| founder.identity == identity);
    let seat = configuration.seat_of(id);
    let member = seat.map(|seat| (seat, &configuration.members[seat.index()]));
    // Peer ids are used again, long after their member has left.
    let is_own = |(seat, member): &(ReplicaId, &Member)| match configuration.rosters.all.last() {
        Some(roster) => roster.members.get(seat.index()) == Some(&MemberSecret::of(&secrets.identity).identity()),
        None => member.founding_seat().is_some() == is_founder,
    };
    member.filter(is_own).ok_or_else(|| {
        anyhow!(
            "this secrets.key belongs to no member of the cluster {} in epoch {}. A member that was removed or replaced \
             needs a new card from `torrens operator new`",
            cluster.full_fingerprint().marked(),
            configuration.epoch
        )
    })
}
