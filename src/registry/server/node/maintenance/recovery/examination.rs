//! Reads the replica's directory and its backups, and asks the members.

use std::cmp::Reverse;
use std::path::{Path, PathBuf};

use anyhow::{Context, bail, ensure};
use indicatif::ProgressBar;

use super::{Database, Facts};
use crate::config::{ReplicaConfig, SecretBundle, shares};
use crate::node::divergence::is_marked_diverged;
use crate::node::founding::ceremony::{GENESIS_FILE, cluster_file};
use crate::node::maintenance::backup::inspect;
use crate::node::maintenance::backup::manifest::{self, Manifest, entry_path};
use crate::node::members::discovery::Discovery;
use crate::node::members::membership::{CONFIGURATION_FILE, OwnKeys};
use crate::node::members::newcomer::stored_genesis;
use crate::node::members::rejoin::own_member;
use torrens_client::configuration::ProvenConfiguration;
use torrens_client::health::Survey;
use torrens_client::{Client, Cluster};
use torrens_core::crypto::digest::Digest;
use torrens_core::time::Timestamp;
use torrens_machine::storage::recovery::stored_progress;
use torrens_registry::governance::epochs::rejoin_entry;
use torrens_registry::governance::{Configuration, Member};
use torrens_runtime::backup::DATA;
use torrens_store::StoreError;
use torrens_store::rocks::{is_in_use, open_rows};

/// Unverified backups, the newest first.
pub struct Backups(Vec<(PathBuf, Manifest)>);

impl Backups {
    /// Searches `named`. If that is empty, searches `defaults` and the place of the replica's last backup.
    pub fn find(home: &Path, named: &[PathBuf], defaults: Vec<PathBuf>) -> anyhow::Result<Self> {
        let mut found = Vec::new();
        for path in named {
            ensure!(path.try_exists().unwrap_or(true), "{}: the directory does not exist", path.display());
            let backups = manifest::find(path);
            ensure!(!backups.is_empty(), "{}: found no readable backup in which no replica has run", path.display());
            found.extend(backups);
        }
        if named.is_empty() {
            let latest = manifest::latest_path(home).and_then(|path| Some(path.parent()?.to_owned()));
            found.extend(defaults.into_iter().chain(latest).flat_map(|path| manifest::find(&path)));
        }
        let id = ReplicaConfig::read(&home.join("replica.toml")).ok().map(|config| config.id.0);
        found.retain(|(path, it)| {
            id.is_none_or(|id| id == it.replica) && path.canonicalize().ok() != home.canonicalize().ok()
        });
        found.sort_by_key(|(path, manifest)| (Reverse((manifest.epoch, manifest.height)), path.clone()));
        found.dedup_by(|a, b| a.0 == b.0);
        Ok(Self(found))
    }

    /// Unstable: the backups of any member of this cluster, newest first.
    #[doc(hidden)]
    pub fn of_cluster(&self, network: Digest) -> impl Iterator<Item = &Path> {
        self.0.iter().filter(move |(_, it)| it.cluster == network.to_string()).map(|(path, _)| path.as_path())
    }

    /// The newest backup with a file that says whose replica this is. Fails if the backups disagree about that.
    pub fn with_file(&self, name: &str) -> anyhow::Result<Option<&Path>> {
        let mut having = self.0.iter().filter(|(path, _)| path.join(name).exists());
        let Some((path, newest)) = having.next() else { return Ok(None) };
        if let Some((other, _)) = having.find(|(_, other)| !other.is_of_same_replica(newest)) {
            bail!("{} and {} belong to different replicas: choose one with --backup", path.display(), other.display());
        }
        Ok(Some(path))
    }
}

/// A verified backup of this member.
pub struct Backup {
    pub path: PathBuf,
    pub epoch: u64,
    pub height: u64,
    pub made: Timestamp,
}

pub struct Examination {
    pub facts: Facts,
    pub survey: Survey,
    pub epoch: u64,
    /// How many of the epochs so far started with a resharing.
    pub resharings: u64,
    /// The newest with the current keys, or else the newest. `None` also if none is needed.
    pub backup: Option<Backup>,
    /// The backups that failed verification, each with the reason.
    pub unusable: Vec<(PathBuf, String)>,
    /// Whether the member has made a request to rejoin in this epoch.
    pub has_requested: bool,
    pub(super) home: PathBuf,
    pub(super) has_secrets: bool,
    /// The cluster file that the command started with.
    pub(super) trusted: Cluster,
}

impl Examination {
    /// `has_secrets` is false if `secrets` come from a backup. `from` has further API addresses to ask.
    pub async fn new(
        home: &Path,
        (secrets, has_secrets): (&SecretBundle, bool),
        mut backups: Backups,
        client: &Client,
        from: &[String],
        bar: &ProgressBar,
    ) -> anyhow::Result<Self> {
        let trusted = client.anchor().clone();
        let network = trusted.network;
        let settings = home.join("replica.toml");
        let config = settings.try_exists()?.then(|| ReplicaConfig::read(&settings)).transpose()?;
        if let Some(id) = config.as_ref().map(|config| config.id).filter(|id| *id != secrets.id) {
            bail!("secrets.key belongs to peer {}, but {} is for peer {}", secrets.id.0, settings.display(), id.0);
        }
        stored_genesis(home, network)?;
        backups.0.retain(|(_, it)| it.cluster == network.to_string() && it.replica == secrets.id.0);

        bar.set_message("asking the members");
        let configuration = newest_configuration(home, &backups, client, from).await?;
        let (seat, member) = own_member(client.anchor(), secrets, &configuration)?;
        let survey = client.survey().await;
        ensure!(client.epoch() == configuration.epoch, "the epoch has just changed: run the command again");
        let committee = client.cluster().committee.clone();
        let (keys, data) = (OwnKeys::new(home, secrets, network), config.map_or(home.join(DATA), |it| it.data));
        let has_shares = |directory: &Path| directory.join(shares::DIRECTORY).exists();
        let facts = Facts {
            seat,
            conditions: committee.ids().map(|id| survey.condition(id)).collect(),
            committee,
            is_running: is_in_use(&data),
            has_files: has_secrets && has_files(home),
            has_block_key: keys.block_key(member).is_ok(),
            has_link_key: keys.has_link_key(member),
            has_lost_shares: !has_shares(home) && backups.0.first().is_some_and(|(path, _)| has_shares(path)),
            is_impersonated: home.join("impersonation").exists(),
            database: database(&data)?,
            has_current_backup: false,
        };
        let (epoch, resharings, home) = (configuration.epoch, configuration.resharings(), home.to_owned());
        let has_requested = home.join(entry_path(rejoin_entry(epoch))).exists();
        let mut found = Self {
            facts,
            survey,
            epoch,
            resharings,
            backup: None,
            unusable: Vec::new(),
            has_requested,
            home,
            has_secrets,
            trusted,
        };
        if found.facts.could_use_backup() {
            found.choose_backup(backups, (secrets, network), member, bar);
        }
        Ok(found)
    }

    fn choose_backup(
        &mut self,
        Backups(mut backups): Backups,
        (secrets, network): (&SecretBundle, Digest),
        member: &Member,
        bar: &ProgressBar,
    ) {
        let is_current = |path: &Path| {
            let keys = OwnKeys::new(path, secrets, network);
            keys.block_key(member).is_ok() && keys.has_link_key(member)
        };
        backups.sort_by_cached_key(|(path, _)| !is_current(path));
        for (path, manifest) in backups {
            match inspect(&path, bar) {
                Ok(inspection) => {
                    self.facts.has_current_backup = is_current(&path);
                    let (epoch, height) = (inspection.epoch, inspection.verified.progress.height);
                    self.backup = Some(Backup { path, epoch, height, made: manifest.time });
                    return;
                }
                Err(error) => self.unusable.push((path, format!("{error:#}"))),
            }
        }
    }

    /// Whether the directory now lacks files that only the members can supply.
    pub fn is_incomplete(&self) -> bool {
        !has_files(&self.home)
    }
}

fn has_files(home: &Path) -> bool {
    [home.join("replica.toml"), home.join(GENESIS_FILE), cluster_file(home)].iter().all(|file| file.exists())
}

/// The newest that the directory, a backup or a member can prove. `client` follows it.
async fn newest_configuration(
    home: &Path,
    backups: &Backups,
    client: &Client,
    from: &[String],
) -> anyhow::Result<Configuration> {
    let cluster = client.anchor();
    let places = || backups.0.iter().map(|(path, _)| path.as_path()).chain([home]);
    let load = |path: &Path| ProvenConfiguration::load_for(&path.join(CONFIGURATION_FILE), cluster);
    let saved = places().filter_map(load).max_by_key(|it| (it.configuration().epoch, it.revision()));
    let mut discovery = Discovery::new(cluster, from, saved);
    discovery.refresh().await;
    if let Some(proven) = &discovery.newest {
        client.follow(proven);
        return Ok(proven.configuration().clone());
    }
    let genesis = places().find_map(|path| stored_genesis(path, cluster.network).ok().flatten());
    let configuration = genesis
        .context("no member offers its configuration: pass a backup with --backup, or a current address with --from")?
        .configuration();
    ensure!(
        !cluster.is_post_quantum() || !configuration.rosters.is_empty(),
        "no member or backup proves the migration to post-quantum keys: pass a later backup with --backup, or a current \
         address with --from. If there is none, found a successor"
    );
    Ok(configuration)
}

/// Fails for an error that replacing the database would not cure, such as a missing permission.
fn database(data: &Path) -> anyhow::Result<Database> {
    if !data.try_exists().with_context(|| format!("cannot read {}", data.display()))? {
        return Ok(Database::Missing);
    }
    if is_marked_diverged(data) {
        return Ok(Database::Diverged);
    }
    match open_rows(data) {
        // If a row does not decode, the replica halts and keeps its data.
        Ok(store) => Ok(Database::Intact { height: stored_progress(&store).map_or(0, |progress| progress.height) }),
        Err(StoreError::Missing { .. }) => Ok(Database::Missing),
        Err(StoreError::Corrupt { what, .. }) => Ok(Database::Damaged(what)),
        Err(error) => Err(error.into()),
    }
}
