//! Verifies that founding shares are superseded, before a command erases them from the offline copy.
//!
//! A compromised replica can forge any file in its directory. The [pinned](pin) cluster ID authenticates the genesis,
//! whose state root key authenticates everything else.

use std::path::Path;

use anyhow::{Context, ensure};

use crate::cli::operators::setup::questions::ask;
use crate::cli::operators::setup::{failure, pin};
use crate::cli::support::local_replica::route_locally;
use crate::cli::support::output::Failure;
use torrens_client::configuration::ProvenConfiguration;
use torrens_client::seen::Seen;
use torrens_client::{Client, Cluster, input};
use torrens_core::committee::ReplicaId;
use torrens_machine::genesis::Genesis;
use torrens_registry::governance::authorities::{IssuerKey, IssuerStatus};
use torrens_server::config::secrets::Superseded;
use torrens_server::internal::trusted_file;
use torrens_server::node::ceremony::{GENESIS_FILE, cluster_file};

/// Reads the cluster file in `home`, and authenticates its cluster ID. Asks for the fingerprint if neither `keys` nor
/// `copy` has a pin.
pub(super) fn identify(home: &Path, keys: &Path, copy: &Path, fingerprint: Option<&str>) -> Result<Cluster, Failure> {
    let file = cluster_file(home);
    let cluster = Cluster::load(&file)?;
    let pins: Vec<_> = [copy, keys].into_iter().filter_map(|directory| pin::read(directory, home)).collect();
    let fingerprint = match fingerprint {
        Some(fingerprint) => fingerprint.to_owned(),
        None if pins.is_empty() && !pin::is_same_user(home) => {
            let question = "The cluster's fingerprint, from your records or another member";
            ask(question, "--fingerprint", |text| Ok(text.to_owned()))?
        }
        None => {
            if pins.iter().any(|network| *network != cluster.network) {
                return Err(failure(format!(
                    "{} describes another cluster than the file cluster-id beside secrets.key, and may be forged; \
                     nothing was erased. To check it, pass --fingerprint with the value from another member",
                    file.display()
                )));
            }
            return Ok(cluster);
        }
    };
    // A post-quantum file's fingerprint covers the cluster ID too.
    let proven = ProvenConfiguration::load_for(&home.join("configuration.json"), &cluster);
    let current = proven.and_then(|proven| proven.post_quantum_file(&cluster));
    let first = Cluster::load(&trusted_file(home)).ok().filter(|it| it.network == cluster.network);
    let is_published = current.iter().chain(&first).any(|it| it.has_fingerprint(&fingerprint).is_ok_and(|is| is));
    if !is_published && !input::fingerprint::matches_full_or_short(&fingerprint, cluster.full_fingerprint())? {
        // The message omits the file's fingerprint, so that nobody confirms a forged one by copying it.
        return Err(failure(format!(
            "{} has another fingerprint, and may be forged; nothing was erased",
            file.display()
        )));
    }
    pin::write(keys, home, cluster.network).map_err(failure)?;
    Ok(cluster)
}

/// Fails unless the cluster has signed a state in which `founder` no longer needs `shares`. Trusts only the ID of
/// `cluster`, and contacts the replicas only if the saved configuration does not suffice.
pub(super) async fn verify(
    home: &Path,
    mut cluster: Cluster,
    founder: ReplicaId,
    shares: Superseded,
) -> anyhow::Result<()> {
    let path = home.join(GENESIS_FILE);
    let bytes = std::fs::read(&path).with_context(|| format!("cannot read {}", path.display()))?;
    ensure!(Genesis::network_of(&bytes) == cluster.network, "{} belongs to another cluster", path.display());
    let genesis = Genesis::from_bytes(&bytes)?;
    cluster.heads = genesis.heads.key();
    let proven = ProvenConfiguration::load_for(&home.join("configuration.json"), &cluster)
        .filter(|proven| proven.configuration().has_replaced_founding_shares(proven.configuration().epoch))
        .context("the replica has saved no proof of an epoch change")?;
    let client = Client::new(cluster, Seen::in_memory());
    client.follow(&proven);
    route_locally(&client, home);

    let (epoch, has_left) = (proven.configuration().epoch, proven.configuration().seat_of(founder).is_none());
    ensure!(
        proven.head().epoch >= epoch || client.has_signed_in(epoch).await,
        "no replica has shown a signed state root of epoch {epoch}: try again when the cluster is ready"
    );
    if shares == Superseded::All && genesis.has_dealer() && !has_left {
        let set = client.authorities().await.context("cannot find out whether the RSA issuer is retired")?.body;
        let rsa: Vec<_> = set.issuers.iter().filter(|issuer| issuer.key == IssuerKey::Rsa).collect();
        // Without a proof, the client derives one active issuer from the cluster file, so absence proves nothing.
        ensure!(
            !rsa.is_empty() && rsa.iter().all(|issuer| issuer.status == IssuerStatus::Retired),
            "the cluster still needs the RSA share. If this persists, the replica's files may be forged"
        );
    }
    Ok(())
}
