//! The keys and the cluster with which the page works.

use std::path::{Path, PathBuf};

use crate::cli::support::cluster::ClusterArgs;
use crate::cli::support::output::Failure;
use torrens_client::input::InputError;
use torrens_client::signer::Signer;
use torrens_core::crypto::ed25519::PublicKey;
use torrens_zone::name::Name;

/// The options that `torrens ui` passes on.
pub(super) struct Commands {
    pub keys: Vec<Key>,
    pub cluster: ClusterArgs,
    /// The cluster's zones at the start.
    pub zones: Vec<Name>,
    pub certificates: PathBuf,
}

/// Each command reads the file itself, so no secret stays in memory between tasks.
pub(super) struct Key {
    pub file: PathBuf,
    pub public: PublicKey,
}

impl Commands {
    pub(super) fn new(files: Vec<PathBuf>, cluster: ClusterArgs, certificates: &Path) -> Result<Self, Failure> {
        let mut keys: Vec<Key> = Vec::new();
        for file in files {
            let public = Signer::load(&file)?.public();
            if !file.is_file() {
                return Err(InputError::new(&file, None, "is not a regular file, but is read for each task").into());
            }
            if keys.iter().all(|key| key.public != public) {
                keys.push(Key { file, public });
            }
        }
        let zones = cluster.client()?.cluster().zones.iter().map(|zone| zone.name.clone()).collect();
        let certificates = std::path::absolute(certificates)
            .map_err(|error| InputError::new(certificates, None, error.to_string()))?;
        Ok(Self { keys, cluster, zones, certificates })
    }

    pub(super) fn key(&self, index: usize) -> Result<&Key, Failure> {
        self.keys.get(index).ok_or_else(|| Failure::Usage(format!("there is no key {index}")))
    }
}
