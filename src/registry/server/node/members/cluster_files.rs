//! The two cluster files in the directory of a post-quantum cluster's replica.
//!
//! The replica trusts the post-quantum one, and never replaces it. It keeps `cluster.toml` for released clients.

use std::path::{Path, PathBuf};

use anyhow::{Context, ensure};
use axum::http::StatusCode;

use crate::config::file;
use crate::limits::{JOIN_REQUEST_TIMEOUT, MAX_CLUSTER_FILE};
use crate::node::founding::ceremony::cluster_file;
use torrens_client::Cluster;
use torrens_client::configuration::ProvenConfiguration;
use torrens_client::fetch::get_plain;
use torrens_client::input::InputError;
use torrens_client::internal::post_quantum::FILE;
use torrens_core::crypto::digest::Digest;
use torrens_machine::genesis::Genesis;

/// The file that commands for the replica in `home` must use.
pub fn trusted_file(home: &Path) -> PathBuf {
    if is_saved(home) { home.join(FILE) } else { cluster_file(home) }
}

/// A damaged file counts.
pub(crate) fn is_saved(home: &Path) -> bool {
    home.join(FILE).symlink_metadata().is_ok()
}

pub(crate) fn saved(home: &Path, network: Digest) -> Result<Option<Cluster>, InputError> {
    Cluster::load_post_quantum(&home.join(FILE), network)
}

pub(crate) fn save(home: &Path, cluster: &Cluster) -> anyhow::Result<()> {
    // Relying parties may get the directory `trust` alone.
    for directory in [&home.join("trust"), home].into_iter().filter(|it| it.exists()) {
        file::replace(&directory.join(FILE), cluster.to_toml().as_bytes(), 0o644)?;
    }
    Ok(())
}

/// For a member that sets up its directory: saves a post-quantum `cluster`, unless the saved file is a later one.
/// With `cluster.toml`, the member crosses like a client.
pub(crate) fn adopt(home: &Path, cluster: &Cluster, proven: &ProvenConfiguration) -> anyhow::Result<()> {
    let stored = saved(home, cluster.network);
    if cluster.is_post_quantum() {
        let Ok(Some(stored)) = stored else { return save(home, cluster) };
        ensure!(
            ProvenConfiguration::verify_for(proven.as_bytes(), &stored).is_ok(),
            "{}: its members have not signed the configuration that the cluster offers. Pass a current address with --from, \
             or delete the file if its fingerprint is not a published one",
            home.join(FILE).display()
        );
        ensure!(
            stored.differs_only_in_members(cluster),
            "{}: the given cluster file has this one's ID, but other keys",
            home.join(FILE).display()
        );
        return if stored == *cluster || proven.is_earlier(cluster, &stored) { Ok(()) } else { save(home, cluster) };
    }
    let is_missing = stored?.is_none();
    let Some(crossed) = proven.post_quantum_file(cluster).filter(|_| is_missing) else { return Ok(()) };
    tracing::warn!(
        "this cluster is post-quantum, but only curve keys vouch for the given file. Check that its members publish the \
         fingerprint {}",
        crossed.full_fingerprint()
    );
    save(home, &crossed)
}

/// The text of `cluster.toml`. That is `text`, unless the member was given the post-quantum file.
pub(crate) async fn original(
    cluster: &Cluster,
    text: &str,
    genesis: &Genesis,
    apis: &[String],
) -> anyhow::Result<String> {
    let mut found = (!cluster.is_post_quantum()).then(|| text.to_owned());
    let is_original = |original: Cluster| {
        original.network == cluster.network
            && original.signers == original.committee.everybody()
            && original.replicas.iter().map(|founder| &founder.identity).eq(&genesis.identities)
    };
    for api in apis {
        if found.is_none()
            && let Ok((StatusCode::OK, body)) =
                get_plain(api, "/cluster.toml", MAX_CLUSTER_FILE, JOIN_REQUEST_TIMEOUT).await
        {
            let text = String::from_utf8(body.into()).ok();
            found = text.filter(|text| Cluster::read(text, Path::new(api)).is_ok_and(is_original));
        }
    }
    found.context("no member serves the founders' cluster.toml: pass a current API address with --from HOST:PORT")
}
