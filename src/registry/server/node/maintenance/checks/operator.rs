//! The half of a check that needs the cluster and the replica's directory, and no offline secret.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use anyhow::{Context, bail, ensure};

use super::evidence::digest;
use super::records::{self, Records};
use super::{Evidence, Item, Location};
use crate::config::{ReplicaConfig, SecretBundle};
use crate::limits::{BACKUP_STALE_AFTER, OPERATOR_CHECK_VALIDITY};
use crate::node::maintenance::backup::manifest::{latest_path, read_shares};
use torrens_client::report::proposals::{ConfigurationReport, MemberReport};
use torrens_client::{Client, NotConfirmed};
use torrens_core::crypto::ed25519::PublicKey;
use torrens_core::time::Timestamp;
use torrens_registry::governance::Change;
use torrens_registry::governance::authorities::fingerprint;

/// What one member should hold, and what it has proved.
pub struct Operator {
    pub member: MemberReport,
    home: PathBuf,
    cluster: String,
    epoch: u64,
    has_passphrase: bool,
    /// The trusted roots that have offline shares, with the fingerprints of their certificates.
    roots: BTreeMap<u32, String>,
    resharings: BTreeMap<u32, Resharing>,
    records: Records,
}

#[derive(Clone, Copy)]
struct Resharing {
    recorded: Timestamp,
    sharing: Option<[u8; 20]>,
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
        Ok(Some(Self {
            member: member.clone(),
            home: home.into(),
            cluster: client.cluster().network.to_string(),
            epoch: settings.epoch,
            has_passphrase: has_passphrase(keys),
            roots: roots.map(|root| (root.number, fingerprint(&root.certificate.der))).collect(),
            resharings: resharings(client).await?,
            records: records::read(home),
        }))
    }

    pub fn standings(&self) -> Vec<Standing> {
        let shares = self.roots.keys().copied().map(Item::RootShare);
        let passphrase = self.has_passphrase.then_some(Item::Passphrase);
        let items = [Item::ApprovalKey].into_iter().chain(shares).chain(passphrase);
        items.chain([Item::KeyCopy, Item::Backup]).map(|item| self.standing(item)).collect()
    }

    fn standing(&self, item: Item) -> Standing {
        let record = self.records.get(&item.id()).cloned().unwrap_or_default();
        // Any approval proves the key too.
        let signed = self.member.approval_key_signed.filter(|_| item == Item::ApprovalKey);
        let current = record.proved.filter(|_| record.version == self.version(item)).max(signed);
        Standing {
            item,
            proved: record.proved.max(signed),
            until: current.map(|time| time.later_by(OPERATOR_CHECK_VALIDITY.as_secs())),
            is_held: !matches!(item, Item::RootShare(_)) || self.member.joined == 0 || record.proved.is_some(),
            failure: record.failure,
        }
    }

    fn version(&self, item: Item) -> String {
        match item {
            Item::ApprovalKey => self.member.approval_key.to_string(),
            Item::RootShare(root) => self.resharings.get(&root).map(|it| it.recorded.0.to_string()).unwrap_or_default(),
            Item::Backup => self.epoch.to_string(),
            Item::Passphrase | Item::KeyCopy => String::new(),
        }
    }

    /// Why nothing is known to survive the loss of the replica's disk, if so.
    pub fn backup_risk(&self) -> Option<String> {
        if self.standing(Item::Backup).proved.is_some() {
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
                let is_founding = *root == 0 && !self.resharings.contains_key(root);
                ensure!(
                    !is_founding || *holder == self.member.peer_id,
                    "the root share belongs to holder {holder}, or to a resharing that `torrens proposal new \
                     root-reshared` has not recorded"
                );
                Item::RootShare(*root)
            }
            Evidence::Passphrase => Item::Passphrase,
            Evidence::KeyCopy { identity: copied, .. } => {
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
        let sharing = if let Evidence::RootShare { sharing, .. } = evidence { Some(*sharing) } else { None };
        let verdict = self.compare(item, evidence, time).with_context(|| format!("the {item} failed its check"));
        let version = self.version(item);
        let record = self.records.entry(item.id()).or_default();
        match &verdict {
            Ok(()) => *record = records::Record { proved: Some(time), version, sharing, failure: None },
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
            (Evidence::KeyCopy { location, .. }, _) => self.ensure_elsewhere(location)?,
            (Evidence::Backup { epoch, made, shares, location, .. }, _) => {
                ensure!(*epoch == self.epoch, "it is from epoch {epoch}, but the cluster is in epoch {}", self.epoch);
                ensure!(*shares == digest(&read_shares(&self.home)?), "its key shares differ from the replica's");
                ensure!(time <= made.later_by(BACKUP_STALE_AFTER.as_secs()), "it is old: it was made at {made}");
                self.ensure_elsewhere(location)?;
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
        match self.resharings.get(&root) {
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

    fn ensure_elsewhere(&self, location: &Location) -> anyhow::Result<()> {
        match location.objection(&Location::of(&self.home)?) {
            Some(objection) => bail!("it {objection}"),
            None => Ok(()),
        }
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

/// The latest recorded resharing of each root that has had one.
async fn resharings(client: &Client) -> Result<BTreeMap<u32, Resharing>, NotConfirmed> {
    let (mut latest, mut before) = (BTreeMap::new(), None);
    loop {
        let page = client.proposal_history(before).await?;
        for detail in &page.proposals {
            let (root, sharing) = match detail.proposal(&client.cluster().network).map(|it| it.change) {
                Some(Change::RootReshared(change)) => (change.root, None),
                Some(Change::RootSharing(change)) => (change.reshared.root, Some(change.sharing)),
                _ => continue,
            };
            latest.entry(root).or_insert(Resharing { recorded: detail.report.since, sharing });
        }
        before = page.next;
        if before.is_none() {
            return Ok(latest);
        }
    }
}
