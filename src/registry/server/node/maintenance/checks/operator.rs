//! The half of a check that needs the cluster and the replica's directory, and no offline secret.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use anyhow::{Context, bail, ensure};

use super::evidence::digest;
use super::records::{self, Records};
use super::root_history::{Resharing, RootHistory};
use super::{Evidence, FoundingShares, Item, Location};
use crate::config::{ReplicaConfig, SecretBundle};
use crate::limits::{BACKUP_STALE_AFTER, OPERATOR_CHECK_VALIDITY};
use crate::node::maintenance::backup::manifest::{LATEST_FILE, Manifest, latest_path, latest_verified, read_shares};
use crate::node::members::share_age::ShareAge;
use crate::node::process::clock;
use torrens_client::Client;
use torrens_client::report::proposals::{ConfigurationReport, MemberReport};
use torrens_core::committee::ReplicaId;
use torrens_core::crypto::ed25519::PublicKey;
use torrens_core::time::Timestamp;
use torrens_registry::governance::authorities::{IssuerKey, IssuerStatus, fingerprint};
use torrens_registry::governance::root_holders::RootHolders;

/// What one member should hold, and what it has proved.
pub struct Operator {
    pub member: MemberReport,
    home: PathBuf,
    cluster: String,
    epoch: u64,
    has_passphrase: bool,
    registry: PublicKey,
    /// How often the online keys have been reshared.
    refreshes: u64,
    /// The shares that no copy of this member's `secrets.key` may still have.
    superseded: FoundingShares,
    /// The trusted roots that have offline shares, with the fingerprints of their certificates.
    roots: BTreeMap<u32, String>,
    history: RootHistory,
    /// Empty if the replicas' release does not report them.
    holders: Vec<RootHolders>,
    records: Records,
}

pub struct Standing {
    pub item: Item,
    pub proved: Option<Timestamp>,
    /// When the proof lapses. `None` if there is none, or if the item has changed since.
    pub until: Option<Timestamp>,
    /// Whether the member is known to have the item. A newcomer may have no share of a root.
    pub is_held: bool,
    pub failure: Option<String>,
}

impl Standing {
    pub fn is_due(&self, now: Timestamp) -> bool {
        self.is_held && self.until.is_none_or(|until| until < now)
    }
}

impl Operator {
    /// `keys` is the directory of `secrets.key`. Returns `None` if the replica in `home` is not a member.
    pub async fn read(
        home: &Path,
        keys: &Path,
        client: &Client,
        settings: &ConfigurationReport,
    ) -> anyhow::Result<Option<Self>> {
        let id = ReplicaConfig::read(&home.join("replica.toml"))?.id;
        let Some(member) = settings.members.iter().find(|member| member.peer_id == id.0) else { return Ok(None) };
        let set = client.best_authorities().await?.body;
        let roots = set.trusted_roots().filter(|root| root.path_length > 0);
        let refreshes = client.configuration().map_or(0, |proven| proven.configuration().resharings());
        let reshared = member.joined == 0 && refreshes > 0;
        let needs_rsa = set.issuers.iter().any(|it| it.key == IssuerKey::Rsa && it.status != IssuerStatus::Retired);
        Ok(Some(Self {
            registry: settings.registry,
            refreshes,
            superseded: FoundingShares { reshared, rsa: reshared && !needs_rsa },
            member: member.clone(),
            home: home.into(),
            cluster: client.cluster().network.to_string(),
            epoch: settings.epoch,
            has_passphrase: has_passphrase(keys),
            roots: roots.map(|root| (root.number, fingerprint(&root.certificate.der))).collect(),
            history: RootHistory::read(client).await?,
            holders: client.root_holders().await,
            records: records::read(home),
        }))
    }

    pub fn standings(&self) -> Vec<Standing> {
        let shares = self.roots.keys().copied().map(Item::RootShare);
        let passphrase = self.has_passphrase.then_some(Item::Passphrase);
        let items = [Item::ApprovalKey].into_iter().chain(shares).chain(passphrase);
        // The first founder has usually made the registry key.
        let registry = Some(self.standing(Item::RegistryKey)).filter(|it| it.is_held || self.member.peer_id == 0);
        items.chain([Item::KeyCopy, Item::Backup]).map(|item| self.standing(item)).chain(registry).collect()
    }

    pub fn standing(&self, item: Item) -> Standing {
        let record = self.records.get(&item.id()).cloned().unwrap_or_default();
        let implied =
            if item == Item::Backup { self.automatic_backup() } else { self.last_signed(item, record.sharing) };
        let is_outdated = record.version != self.version(item) || item == Item::KeyCopy && self.is_stale(record.shares);
        let is_outdated = is_outdated || item == Item::Backup && self.is_backup_outdated(&record);
        let current = record.proved.filter(|_| !is_outdated).max(implied);
        Standing {
            item,
            proved: record.proved.max(implied),
            until: current.map(|time| time.later_by(OPERATOR_CHECK_VALIDITY.as_secs())),
            is_held: if item == Item::RegistryKey {
                !is_outdated
            } else {
                self.should_hold(item) || record.proved.is_some()
            },
            failure: record.failure,
        }
    }

    /// A signature proves a key as well as a check does. `checked` is the sharing of the item's last check.
    fn last_signed(&self, item: Item, checked: Option<[u8; 20]>) -> Option<Timestamp> {
        match item {
            Item::ApprovalKey => self.member.approval_key_signed,
            Item::RootShare(root) => self.history.last_signed(root, self.holder_id(root)?, checked),
            _ => None,
        }
    }

    fn holder_id(&self, root: u32) -> Option<ReplicaId> {
        let holders = self.holders.iter().find(|holders| holders.root == root)?;
        holders.members.iter().find(|(seat, _)| seat.0 == self.member.id)?.1
    }

    fn should_hold(&self, item: Item) -> bool {
        let Item::RootShare(root) = item else { return true };
        let holders = self.holders.iter().find(|holders| holders.root == root);
        holders.map_or(self.member.joined == 0, |holders| holders.seats().contains(ReplicaId(self.member.id)))
    }

    /// Whether a copy of `secrets.key` may have superseded shares.
    fn is_stale(&self, shares: Option<FoundingShares>) -> bool {
        shares.unwrap_or(FoundingShares::ALL).overlaps(self.superseded)
    }

    /// Whether the shares or link keys have changed since the backup in `record` was proved.
    fn is_backup_outdated(&self, record: &records::Record) -> bool {
        let shares = read_shares(&self.home).unwrap_or_default();
        match record.backed_up {
            Some(proved) => proved != digest(&shares),
            // A mirror lacks whatever the newest backup lacks.
            None => Manifest::read(&self.home.join(LATEST_FILE)).is_some_and(|newest| newest.lacks_any(&shares)),
        }
    }

    /// When the newest automatic backup was verified, if it would pass a check now.
    fn automatic_backup(&self) -> Option<Timestamp> {
        let (path, manifest) = latest_verified(&self.home)?;
        let (made, evidence) = (manifest.time, Evidence::of_verified_backup(&path, manifest).ok()?);
        self.compare(Item::Backup, &evidence, clock::system()).ok().map(|()| made)
    }

    /// The command that makes the item pass.
    pub fn remedy(&self, item: Item) -> &'static str {
        self.renewal(item).unwrap_or(item.command())
    }

    /// The command that makes a new copy, if that is due instead of a check.
    pub fn renewal(&self, item: Item) -> Option<&'static str> {
        let record = self.records.get(&item.id());
        let is_automatic = || {
            let location = latest_verified(&self.home).and_then(|(path, _)| Location::of(&path).ok());
            location.is_some_and(|it| it.ensure_apart_from(&self.home).is_ok())
        };
        Some(match item {
            Item::KeyCopy if self.is_stale(record.and_then(|it| it.shares)) => {
                "`torrens operator erase-shares --key-copy DIR`, which replaces the copy in that directory"
            }
            Item::KeyCopy if record.is_none_or(|it| it.failure.is_some()) => {
                "`torrens operator copy-keys --key-copy DIR`"
            }
            Item::Backup if record.is_none_or(|it| it.failure.is_none()) && is_automatic() => {
                "`systemctl start torrens-backup`"
            }
            _ => return None,
        })
    }

    /// When the current key shares were made, unless the replica is behind.
    pub fn shares_made(&self) -> Option<Timestamp> {
        ShareAge::read(&self.home).filter(|age| age.resharings == self.refreshes).map(|age| age.made)
    }

    fn version(&self, item: Item) -> String {
        match item {
            Item::ApprovalKey => self.member.approval_key.to_string(),
            Item::RootShare(root) => {
                self.history.resharings.get(&root).map(|it| it.recorded.0.to_string()).unwrap_or_default()
            }
            Item::Backup => self.epoch.to_string(),
            Item::RegistryKey => self.registry.to_string(),
            Item::Passphrase | Item::KeyCopy => String::new(),
        }
    }

    /// Why nothing is known to survive the loss of the replica's disk, if so.
    pub fn backup_risk(&self) -> Option<String> {
        // A restored directory has the proof of its former host, but no record of a backup.
        if self.standing(Item::Backup).proved.is_some() && self.home.join(LATEST_FILE).exists() {
            return None;
        }
        let Some((path, Ok(location))) = latest_path(&self.home).map(|path| (path.clone(), Location::of(&path))) else {
            return Some("none was found".into());
        };
        Some(format!("{} {}", path.display(), location.objection(&Location::of(&self.home).ok()?)?))
    }

    /// The item that the evidence is about. Fails for somebody else's file, which says nothing about this member's.
    /// `identity` is the key in `secrets.key`.
    pub fn item_of(&self, evidence: &Evidence, identity: PublicKey) -> anyhow::Result<Item> {
        Ok(match evidence {
            Evidence::ApprovalKey { key, .. } => {
                let registered = self.member.approval_key;
                ensure!(*key == registered, "the approval key is {key}, but this member has registered {registered}");
                Item::ApprovalKey
            }
            Evidence::RootShare { certificate, holder, .. } => {
                let root = self.roots.iter().find(|(_, known)| *known == certificate);
                let (root, _) = root.context("the root share belongs to another cluster, or to a retired root")?;
                // Only the founders' shares are numbered by peer id.
                let is_founding = *root == 0 && !self.history.resharings.contains_key(root);
                ensure!(
                    !is_founding || *holder == self.member.peer_id,
                    "the root share belongs to holder {holder}, or to a resharing that `torrens proposal new \
                     root-reshared` has not recorded"
                );
                Item::RootShare(*root)
            }
            Evidence::Passphrase => Item::Passphrase,
            Evidence::RegistryKey(key) => {
                ensure!(*key == self.registry, "the key is {key}, but the registry key is {}", self.registry);
                Item::RegistryKey
            }
            Evidence::KeyCopy { identity: copied, .. } | Evidence::SecretsCopy { identity: copied, .. } => {
                ensure!(*copied == identity, "the copy of secrets.key has the keys of another member or cluster");
                Item::KeyCopy
            }
            Evidence::Backup { cluster, peer_id, .. } | Evidence::DamagedBackup { cluster, peer_id } => {
                ensure!((cluster, *peer_id) == (&self.cluster, self.member.peer_id), "the backup is another replica's");
                Item::Backup
            }
        })
    }

    /// Judges evidence about `item` that was gathered at `time`, and records the result.
    pub fn judge(&mut self, item: Item, evidence: &Evidence, time: Timestamp) -> anyhow::Result<()> {
        let verdict = self.compare(item, evidence, time).with_context(|| format!("the {item} failed its check"));
        let version = self.version(item);
        let record = self.records.entry(item.id()).or_default();
        record.is_damaged |= matches!(evidence, Evidence::DamagedBackup { .. });
        match &verdict {
            Ok(()) => *record = records::Record::passed(evidence, version, time),
            Err(error) => record.failure = Some(format!("{error:#}")),
        }
        verdict
    }

    pub fn save(&self) -> anyhow::Result<()> {
        records::write(&self.home, &self.records)
    }

    fn compare(&self, item: Item, evidence: &Evidence, time: Timestamp) -> anyhow::Result<()> {
        match (evidence, item) {
            (Evidence::RootShare { sharing, .. }, Item::RootShare(root)) => self.compare_share(root, *sharing)?,
            (Evidence::KeyCopy { location, .. }, _) => {
                ensure!(!self.is_stale(None), "it may have the founding shares: make the proof with this release");
                location.ensure_apart_from(&self.home)?;
            }
            (Evidence::SecretsCopy { location, shares, .. }, _) => {
                ensure!(
                    !self.is_stale(Some(*shares)),
                    "it has the founding shares, which `erase-shares --key-copy` removes"
                );
                location.ensure_apart_from(&self.home)?;
            }
            (Evidence::Backup { epoch, made, shares, location, .. }, _) => {
                ensure!(*epoch == self.epoch, "it is from epoch {epoch}, but the cluster is in epoch {}", self.epoch);
                ensure!(*shares == digest(&read_shares(&self.home)?), "its key shares differ from the replica's");
                ensure!(time <= made.later_by(BACKUP_STALE_AFTER.as_secs()), "it is old: it was made at {made}");
                location.ensure_apart_from(&self.home)?;
            }
            (Evidence::DamagedBackup { .. }, _) => bail!("it does not pass `torrens backup --verify`"),
            _ => {}
        }
        Ok(())
    }

    fn compare_share(&self, root: u32, sharing: [u8; 20]) -> anyhow::Result<()> {
        let remedy = format!(
            "Compare `torrens root holder` with the other members, and record the current sharing with `torrens proposal \
             new root-reshared {root} --sharing FINGERPRINT`, which needs protocol version 17"
        );
        match self.history.resharings.get(&root) {
            Some(Resharing { recorded, sharing: Some(current) }) => ensure!(
                sharing == *current,
                "it is superseded, or is otherwise not from the resharing that was recorded at {recorded}. Use the file \
                 from `torrens root receive`; if that is lost, reshare the root again"
            ),
            Some(Resharing { recorded, sharing: None }) => {
                bail!(
                    "it may be superseded: the resharing of {recorded} was recorded without its fingerprint. {remedy}"
                )
            }
            None => {
                let earlier = self.records.get(&Item::RootShare(root).id()).and_then(|record| record.sharing);
                let is_unchanged = earlier.is_none_or(|earlier| earlier == sharing);
                ensure!(is_unchanged, "it is from another sharing than last time, and none is recorded. {remedy}");
            }
        }
        Ok(())
    }
}

/// Whether `secrets.key` in the directory `keys` is locked.
pub fn has_passphrase(keys: &Path) -> bool {
    let was_asked = Cell::new(false);
    drop(SecretBundle::of_replica(keys, Some(keys), &|| {
        was_asked.set(true);
        Err("no passphrase".into())
    }));
    was_asked.get()
}
