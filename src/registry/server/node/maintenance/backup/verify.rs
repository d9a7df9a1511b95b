//! Backup verification: a replica's start-up recovery, run on a scratch copy.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::fs;
use std::ops::Range;
use std::path::Path;

use anyhow::{Context, ensure};
use indicatif::ProgressBar;
use serde::Serialize;

use super::manifest::entry_path;
use super::{SECRETS_FILE, ensure_state, referenced_files};
use crate::config::{ReplicaConfig, SecretBundle, link_keys, shares};
use crate::node::founding::ceremony::{GENESIS_FILE, cluster_file};
use crate::node::members::cluster_files;
use crate::node::process::startup::check_keys;
use torrens_client::Cluster;
use torrens_driver::untuned;
use torrens_machine::genesis::Genesis;
use torrens_machine::storage::recovery::{self, Reading};
use torrens_registry::directory::rules;
use torrens_registry::protocol::progress::Progress;
use torrens_registry::signing::keys::KeyStatus;
use torrens_runtime::backup::verify_checksums;
use torrens_store::Read;
use torrens_store::rocks::{PinnedDatabase, RocksStore};

/// The contents of a valid backup.
#[doc(hidden)]
pub struct Verified {
    pub progress: Progress,
    pub titles: usize,
    pub has_checksums: bool,
    pub keys: Keys,
}

/// [`Verified`], and the keys that the backup depends on.
#[doc(hidden)]
#[non_exhaustive]
pub struct Inspection {
    pub verified: Verified,
    pub epoch: u64,
    /// The relative paths of the share store's entries and the link key that the state refers to.
    pub key_entries: BTreeSet<String>,
    /// Those for which the state says that this member has no share. Such an entry can exist, but lack the share.
    pub missing_shares: BTreeSet<String>,
    /// The epochs that forced recoveries have skipped.
    pub lost_epochs: Vec<Range<u64>>,
}

/// The state of `secrets.key` in a backup.
#[derive(Clone, Copy, Serialize)]
#[serde(rename_all = "lowercase")]
#[doc(hidden)]
pub enum Keys {
    Valid,
    /// Encrypted with a passphrase, so only the checksum was verified.
    Locked,
    Absent,
}

/// Checks that a replica can start from `backup`, which is only read.
#[doc(hidden)]
pub fn verify(backup: &Path, bar: &ProgressBar) -> anyhow::Result<Verified> {
    Ok(inspect(backup, bar)?.verified)
}

/// As [`verify`], with more results.
#[doc(hidden)]
pub fn inspect(backup: &Path, bar: &ProgressBar) -> anyhow::Result<Inspection> {
    bar.set_message("verifying checksums");
    let has_checksums = verify_checksums(backup)?;
    let mut config = ReplicaConfig::read(&backup.join("replica.toml"))?;
    for (_, path) in referenced_files(&mut config) {
        ensure!(path.is_file(), "{} is missing", path.display());
    }
    shares::entries(backup)?;
    if cluster_file(backup).exists() {
        Cluster::load(&cluster_file(backup))?;
    }

    bar.set_message("loading the database");
    let scratch = tempfile::tempdir().context("cannot create a temporary directory")?;
    let unusable = || format!("cannot recover a scratch copy of {}", config.data.display());
    PinnedDatabase::open(&config.data)?.link_to(scratch.path())?;
    let mut store = RocksStore::open_any(scratch.path()).with_context(unusable)?;
    ensure_state(&store)?;
    let (stored, file) = (store.genesis()?, backup.join(GENESIS_FILE));
    ensure!(!file.exists() || fs::read(&file)? == stored, "{} does not match the database", file.display());
    let genesis = Genesis::from_bytes(&stored)?;
    store.reader().check_network(genesis.network())?;
    cluster_files::saved(backup, genesis.network())?;
    let keys = keys(backup, &config, &genesis)?;
    let mut report = |reading| {
        if let Reading::Rows { read, .. } = reading {
            bar.set_message(format!("loading the database: {read} rows"));
        }
    };
    let (tuning, inherited) = (untuned(), || crate::config::inherited::read(backup, &genesis));
    let recovered =
        recovery::recover_any(config.id, &genesis, &tuning, &mut store, rules::NEWEST, &inherited, &mut report);
    let machine = recovered.with_context(unusable)?.machine;
    if let Some(entry) = machine.configuration().peer(config.id).and_then(|own| own.key_entry)
        && machine.configuration().seat_of(config.id).is_some()
    {
        let path = backup.join(entry_path(entry));
        ensure!(path.is_file(), "{} is missing: it has the replica's block and link keys", path.display());
    }
    let snapshot = machine.snapshot();
    let announced = snapshot.epochs().transition.as_ref().map(|transition| transition.key_entry);
    let entries = snapshot.keys().iter().map(|(number, _)| number).chain(announced);
    let link_key = machine.configuration().peer(config.id).map(|own| link_keys::entry(&own.link_key));
    let seat = machine.configuration().seat_of(config.id);
    let is_missing =
        |status| matches!((status, seat), (KeyStatus::Ready { missing }, Some(seat)) if missing.contains(seat));
    let missing = snapshot.keys().iter().filter(|(_, key)| is_missing(key.status()));
    let decisions = machine.epochs().decisions.iter().map(|record| &record.decision.terms);
    Ok(Inspection {
        verified: Verified {
            progress: machine.progress(),
            titles: machine.directory().title_count(),
            has_checksums,
            keys,
        },
        epoch: machine.configuration().epoch,
        key_entries: entries.map(entry_path).chain(link_key.map(|path| path.display().to_string())).collect(),
        lost_epochs: decisions.map(|terms| terms.cut.epoch + 1..terms.epoch).collect(),
        missing_shares: missing.map(|(number, _)| entry_path(number)).collect(),
    })
}

/// Checks `secrets.key` in a backup or in a replica's directory.
pub(super) fn keys(directory: &Path, config: &ReplicaConfig, genesis: &Genesis) -> anyhow::Result<Keys> {
    if !directory.join(SECRETS_FILE).exists() {
        return Ok(Keys::Absent);
    }
    let is_locked = Cell::new(false);
    let secrets = SecretBundle::of_replica(directory, None, &|| {
        is_locked.set(true);
        Err("no passphrase".into())
    });
    if is_locked.get() {
        return Ok(Keys::Locked);
    }
    check_keys(directory, config, &secrets?, genesis)?;
    Ok(Keys::Valid)
}
