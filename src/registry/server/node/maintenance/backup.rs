//! Backups of a replica's directory. [`torrens_runtime::backup`] explains why they are consistent while it runs.

mod freshness;
pub(super) mod manifest;
mod presence;
mod request;
mod rotation;
mod verify;

use std::path::{Path, PathBuf};

use anyhow::{Context, bail};
use indicatif::{HumanBytes, ProgressBar};

pub(crate) use self::freshness::Freshness;
use self::manifest::Manifest;
pub(crate) use self::request::request_backups;
#[doc(hidden)]
pub use self::rotation::{Rotation, rotate};
#[doc(hidden)]
pub use self::verify::{Inspection, Keys, Verified, inspect, verify};
use crate::config::{ReplicaConfig, ReplicaFile, link_keys};
use crate::node::ca::tls;
use crate::node::founding::ceremony::GENESIS_FILE;
use crate::node::members::membership::{ADDRESSES_FILE, CONFIGURATION_FILE};
use torrens_link::internal::durable;
use torrens_machine::genesis::Genesis;
use torrens_runtime::backup::{DATA, Draft, copy, lacks_state};
use torrens_runtime::internal::DecisionMarker;
use torrens_store::Read;
use torrens_store::rocks::RocksStore;

pub(super) const SECRETS_FILE: &str = "secrets.key";

/// Files that the configuration does not name. The root key share belongs offline and is left out.
const FILES: [&str; 16] = [
    SECRETS_FILE,
    GENESIS_FILE,
    torrens_machine::inheritance::FILE,
    "card",
    "cluster.toml",
    torrens_client::internal::post_quantum::FILE,
    "trust",
    tls::DIRECTORY,
    tls::localhost::FILE,
    link_keys::DIRECTORY,
    CONFIGURATION_FILE,
    ADDRESSES_FILE,
    DecisionMarker::FILE,
    super::checks::FILE,
    super::setup::ANSWERS_FILE,
    crate::node::members::share_age::FILE,
];

/// Summary of a new backup.
pub struct Backup {
    /// Number of commits that it contains.
    pub height: u64,
    pub bytes: u64,
    /// `secrets.key` was not in the replica's directory, as when a service manager supplies it.
    pub without_secrets: bool,
}

/// Backs up the replica in `home` to the new directory `out`.
pub fn run(home: &Path, out: &Path) -> anyhow::Result<Backup> {
    create(home, out, &ProgressBar::hidden())
}

/// As [`run`], reporting to `bar`. `out` appears only when the backup is complete.
#[doc(hidden)]
pub fn create(home: &Path, out: &Path, bar: &ProgressBar) -> anyhow::Result<Backup> {
    let (backup, manifest) = create_unrecorded(home, out, bar)?;
    manifest.record(home, out);
    Ok(backup)
}

fn create_unrecorded(home: &Path, out: &Path, bar: &ProgressBar) -> anyhow::Result<(Backup, Manifest)> {
    let file = ReplicaFile::read(&home.join("replica.toml"))?;
    let (draft, database) = Draft::begin(&file.config.data, out)?;
    let (total, config) = (database.bytes(), file.config.clone());
    let mut bytes = copy_config(home, file, draft.path())?;
    bytes += draft.copy_replica(home, &FILES, database, |copied| {
        bar.inc(copied);
        bar.set_message(format!("copied {} of {}", HumanBytes(bar.position()), HumanBytes(total)));
    })?;
    // Opening the copy replays its logs and checks that no durable write is missing.
    let store = RocksStore::open_any(&draft.path().join(DATA))?;
    ensure_state(&store)?;
    // Otherwise rotation could replace the last good copy of the keys.
    verify::keys(home, &config, &Genesis::from_bytes(&store.genesis()?)?)?;
    let manifest = Manifest::describe(draft.path(), config.id, &store)?;
    manifest.write(&draft.path().join(manifest::FILE))?;
    bar.set_message("computing checksums");
    draft.finish(store)?;
    Ok((Backup { height: manifest.height, bytes, without_secrets: manifest.secrets.is_none() }, manifest))
}

/// Refuses the empty database of a replica that lost its state, so that rotation never trades a good backup for it.
fn ensure_state(store: &RocksStore) -> anyhow::Result<()> {
    if lacks_state(store)? {
        bail!("the replica lost its state and has not finished state sync: back it up once /readyz returns 200");
    }
    Ok(())
}

/// The files that `config` refers to, each with its name in a backup.
pub(crate) fn referenced_files(config: &mut ReplicaConfig) -> impl Iterator<Item = (&'static str, &mut PathBuf)> {
    let tls = config.dns_encrypted.as_mut().map(|dns| [("dns.pem", &mut dns.certificate), ("dns.key", &mut dns.key)]);
    tls.into_iter()
        .flatten()
        .chain(config.dns_cookie_secrets.as_mut().map(|path| ("cookies.key", path)))
        .chain(config.dns_secondaries.tsig_keys.as_mut().map(|path| ("tsig.keys", path)))
}

/// Copies the configuration and the files that it refers to, and points it at the copies. A file inside the
/// replica's directory keeps its name, so that certificate renewal still finds it after a restore.
fn copy_config(home: &Path, mut file: ReplicaFile, out: &Path) -> anyhow::Result<u64> {
    let mut bytes = 0;
    for (fallback, path) in referenced_files(&mut file.config) {
        let inside = path.strip_prefix(home).ok().filter(|name| name.iter().all(|part| part != ".."));
        let name = inside.unwrap_or(Path::new(fallback)).to_path_buf();
        durable::create_dir_all(out.join(&name).parent().unwrap_or(out), 0o777)?;
        bytes += copy(path, &out.join(&name)).with_context(|| format!("cannot copy {}", path.display()))?;
        *path = name;
    }
    file.config.data = DATA.into();
    let path = out.join("replica.toml");
    durable::create(&path, file.to_toml().as_bytes(), 0o644)
        .with_context(|| format!("cannot write {}", path.display()))?;
    Ok(bytes)
}
