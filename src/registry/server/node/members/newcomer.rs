//! Prepares the directory of a member that joins a running cluster.
//!
//! The newcomer polls the members' APIs until a proven configuration lists its card, and so learns its peer id. It then
//! fetches the genesis ([`super::origin`]) and writes its files, `cluster.toml` last. Every step can be repeated. If an
//! epoch change was abandoned, a later one gives the same card another peer id, and only that is rewritten.

use std::collections::BTreeMap;
use std::fs;
use std::io::ErrorKind;
use std::net::IpAddr;
use std::path::Path;

use anyhow::{Context, bail, ensure};
use tokio::time::{Instant, sleep};

use super::discovery::Discovery;
use super::membership::CONFIGURATION_FILE;
use super::{cluster_files, origin};
use crate::config::lock::Passphrase;
use crate::config::{ReplicaFile, SecretBundle, file, member};
use crate::limits::{JOIN_POLL, JOIN_REPORT, STORE_RESUME_ROOM};
use crate::node::founding::ceremony::{GENESIS_FILE, cluster_file, replica_config, write_clients_file, write_trust};
use crate::node::founding::join::{clean_up, listen_table};
use crate::node::maintenance::backup;
use crate::node::monitor::disk;
use torrens_ceremony::{Card, MemberKeys};
use torrens_client::Cluster;
use torrens_client::configuration::ProvenConfiguration;
use torrens_core::committee::ReplicaId;
use torrens_core::crypto::digest::Digest;
use torrens_link::internal::durable;
use torrens_machine::genesis::Genesis;
use torrens_registry::governance::epochs::MemberCard;
use torrens_registry::governance::{Member, Membership};
use torrens_store::internal::{Origin, create_database};
use torrens_store::rocks::has_room_to_resume;

pub struct Newcomer<'a> {
    /// The directory from `torrens operator new`.
    pub home: &'a Path,
    pub cluster: &'a Cluster,
    /// The text of the cluster file.
    pub cluster_text: &'a str,
    /// API addresses to ask in addition to those in the cluster file.
    pub from: &'a [String],
    /// Local addresses to listen on instead of those on the card.
    pub listen: &'a [IpAddr],
    /// Needed only for a locked `member.key`, or to change the peer id in a locked `secrets.key`.
    pub passphrase: &'a Passphrase<'a>,
    pub tell: &'a (dyn Fn(&str) + Sync),
}

impl Newcomer<'_> {
    /// Waits until the cluster lists the card, and makes the directory a replica's. Returns the member's peer id.
    ///
    /// Like a replica, it waits if the disk is full. It may run unattended, and the epoch change depends on it.
    pub async fn prepare(&self) -> anyhow::Result<ReplicaId> {
        loop {
            match self.attempt().await {
                // The errors of configuration files do not keep their cause.
                Err(error) if disk::is_full(&error) || self.home.is_dir() && !has_room_to_resume(self.home) => {
                    (self.tell)(&format!("{error:#}\nwaiting for {} MiB of free space", STORE_RESUME_ROOM >> 20));
                    disk::wait_for_space(self.home, &error).await;
                }
                result => return result,
            }
        }
    }

    async fn attempt(&self) -> anyhow::Result<ReplicaId> {
        let card = member::read_card(&self.home.join("card").to_string_lossy())
            .context("create this member's keys with `torrens operator new` first")?;
        let listen = listen_table(&card.facts, self.listen)?;
        let stored = self.check_directory(&card)?;
        let keys = (!self.home.join("replica.toml").exists()).then(|| self.member_keys(&card)).transpose()?;
        let (proven, me, discovery) = self.wait_for_listing(&card).await?;
        cluster_files::adopt(self.home, self.cluster, &proven)?;
        (self.tell)(&format!("the cluster lists this card with peer id {}", me.0));
        let genesis = match stored {
            Some(genesis) => genesis,
            None => {
                let origin = origin::fetch_for(self.home, &discovery.replied, self.cluster.network, self.tell).await?;
                origin.write(self.home)?;
                (self.tell)("verified the genesis");
                origin.genesis
            }
        };
        let path = self.home.join("replica.toml");
        let previous = path.exists().then(|| ReplicaFile::read(&path)).transpose()?;
        let has_new_id = previous.as_ref().is_none_or(|previous| previous.config.id != me);
        if has_new_id {
            let mut hints = discovery.peer_addresses(proven.configuration(), None).await?;
            self.write_secrets(me, &card, keys)?;
            let mut file = previous.unwrap_or_else(|| {
                let config = replica_config(me, (&listen).into(), BTreeMap::new(), Some(card.facts.name.clone()));
                ReplicaFile { listen, ..config.into() }
            });
            hints.append(&mut file.config.peers);
            hints.remove(&me);
            (file.config.id, file.config.peers) = (me, hints);
            replace_config(&path, file)?;
        }
        let saved = file::replace(&self.home.join(CONFIGURATION_FILE), proven.as_bytes(), 0o644);
        let is_unfinished = !cluster_file(self.home).exists() || self.home.join("member.key").exists();
        // A finished directory must start on a full disk too. Its replica updates that file by itself.
        if is_unfinished || has_new_id {
            saved?;
        }
        if is_unfinished {
            create_store(&ReplicaFile::read(&path)?.config.data, &genesis)?;
            durable::create_dir_all(&self.home.join("trust"), 0o777)?;
            write_trust(self.home, &genesis)?;
            let text = cluster_files::original(self.cluster, self.cluster_text, &genesis, &discovery.replied).await?;
            write_clients_file(self.home, &text)?;
        }
        clean_up(self.home)?;
        Ok(me)
    }

    /// Refuses a directory that cannot become this cluster's newcomer. Returns the genesis if it is already there.
    fn check_directory(&self, card: &Card) -> anyhow::Result<Option<Genesis>> {
        let home = self.home.display();
        let stored = stored_genesis(self.home, self.cluster.network)?;
        // A post-quantum cluster file does not list the founders' identities.
        let is_in_genesis = stored.as_ref().is_some_and(|genesis| genesis.identities.contains(&card.identity));
        if is_in_genesis || self.cluster.replicas.iter().any(|founder| founder.identity == card.identity) {
            bail!("{home} belongs to a founder of this cluster: start it with `torrens replica --dir {home}`");
        }
        match tempfile::tempfile_in(self.home) {
            // A finished directory needs no space, and other writes report it themselves.
            Err(error) if matches!(error.kind(), ErrorKind::StorageFull | ErrorKind::QuotaExceeded) => {}
            probe => drop(probe.with_context(|| format!("cannot write in {home}"))?),
        }
        Ok(stored)
    }

    fn member_keys(&self, card: &Card) -> anyhow::Result<MemberKeys> {
        let (keys, _) = member::open_keys(self.home, self.passphrase)?;
        let home = self.home.display();
        ensure!(keys.identity.public() == card.identity, "{home}: member.key does not belong to the card");
        Ok(keys)
    }

    /// Returns the configuration, the peer id in it, and the members that replied.
    async fn wait_for_listing(&self, card: &Card) -> anyhow::Result<(ProvenConfiguration, ReplicaId, Discovery<'_>)> {
        let newest = ProvenConfiguration::load_for(&self.home.join(CONFIGURATION_FILE), self.cluster);
        let mut reported = None::<Instant>;
        let own_id = ReplicaFile::read(&self.home.join("replica.toml")).ok().map(|file| file.config.id);
        // A member can replace all three keys of its card.
        let admitted = own_id.filter(|id| newest.as_ref().is_some_and(|it| it.configuration().seat_of(*id).is_some()));
        let member_key = Card::member_key(&card.to_string());
        let is_own = |peer: &&Member| {
            peer.uses(&card.identity) || Some(peer.approval_key) == member_key || Some(peer.peer_id) == admitted
        };
        let mut discovery = Discovery::new(self.cluster, self.from, newest);
        loop {
            discovery.refresh().await;
            if let Some(proven) = &discovery.newest {
                let Membership { members, joining, former, .. } = &proven.configuration().membership;
                if let Some(own) = members.iter().chain(joining).find(is_own) {
                    return Ok((proven.clone(), own.peer_id, discovery));
                }
                if admitted.is_some() || former.iter().any(|peer| is_own(&peer)) {
                    bail!(
                        "this member has left the cluster: to join again, run `torrens operator new` in a new directory"
                    );
                }
            }
            if reported.is_none_or(|at| at.elapsed() >= JOIN_REPORT) {
                reported = Some(Instant::now());
                (self.tell)(&waiting_message(card, discovery.newest.is_some(), &discovery.replied));
            }
            sleep(JOIN_POLL).await;
        }
    }

    fn write_secrets(&self, me: ReplicaId, card: &Card, keys: Option<MemberKeys>) -> anyhow::Result<()> {
        let path = self.home.join("secrets.key");
        if path.exists() {
            SecretBundle::rewrite(self.home, self.passphrase, |secrets| {
                Ok(std::mem::replace(&mut secrets.id, me) != me)
            })?;
            return Ok(());
        }
        let moved = "secrets.key needs a new peer id: move it back into this directory and run this command again";
        ensure!(self.home.join("member.key").exists(), moved);
        let MemberKeys { identity, link, .. } = keys.map_or_else(|| self.member_keys(card), Ok)?;
        Ok(SecretBundle::without_shares(me, identity, link).write(&path)?)
    }
}

/// The genesis in `home`, if there is one. It must be that of the cluster `network`.
pub(crate) fn stored_genesis(home: &Path, network: Digest) -> anyhow::Result<Option<Genesis>> {
    let path = home.join(GENESIS_FILE);
    if !path.exists() {
        return Ok(None);
    }
    let bytes = fs::read(&path).with_context(|| format!("cannot read {}", path.display()))?;
    let genesis = Genesis::from_bytes(&bytes).with_context(|| path.display().to_string())?;
    let home = home.display();
    ensure!(genesis.network() == network, "{home} contains a replica of another cluster: use a separate directory");
    Ok(Some(genesis))
}

fn waiting_message(card: &Card, has_configuration: bool, replied: &[String]) -> String {
    if replied.is_empty() {
        return "no member of the cluster replies; if they have moved or been replaced, pass a current API address with \
                --from HOST:PORT"
            .into();
    }
    if !has_configuration {
        return "no member offers a configuration that this cluster signed: it needs protocol version 15".into();
    }
    format!(
        "waiting for the members to approve `torrens proposal new add-member` or `replace-member` with the card {}",
        card.full_fingerprint()
    )
}

/// Writes `replica.toml` atomically. Paths that reading resolved against its directory become relative again.
pub(crate) fn replace_config(path: &Path, mut file: ReplicaFile) -> anyhow::Result<()> {
    let home = path.parent().unwrap_or(path);
    if path.exists() {
        let data = &mut file.config.data;
        *data = data.strip_prefix(home).unwrap_or(data).to_owned();
        for (_, path) in backup::referenced_files(&mut file.config) {
            *path = path.strip_prefix(home).unwrap_or(path).to_owned();
        }
    }
    let scratch = tempfile::tempdir_in(home)?;
    let new = scratch.path().join("replica.toml");
    file.write(&new)?;
    Ok(file::replace(path, &fs::read(new)?, 0o644)?)
}

/// Creates a database that has no state and has signed no block, unless there is one.
fn create_store(data: &Path, genesis: &Genesis) -> anyhow::Result<()> {
    if !data.exists() {
        create_database(None, data, genesis.network(), &genesis.to_bytes(), Origin::Joining)?;
    }
    Ok(())
}
