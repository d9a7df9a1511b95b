//! A testbed as its replicas' directories describe it now, after any proposals and edits to `replica.toml`.

use std::collections::BTreeMap;
use std::fs;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::{Path, PathBuf};

use torrens_client::Cluster;
use torrens_client::configuration::ProvenConfiguration;
use torrens_core::committee::ReplicaId;
use torrens_registry::governance::Member;
use torrens_registry::signing::keyring::ZoneAnchor;
use torrens_server::config::replica::{Listen, ReplicaConfig};
use torrens_server::node::ceremony::zone_file_stem;
use torrens_server::node::membership::CONFIGURATION_FILE;

pub(super) struct Current {
    /// Has the addresses on which the replicas listen, whether or not those are published.
    pub cluster: Cluster,
    /// The newest that any replica has saved.
    proven: Option<ProvenConfiguration>,
}

impl Current {
    pub fn read(directory: &Path, anchor: &Cluster) -> Self {
        let saved = anchor
            .committee
            .ids()
            .filter_map(|id| ProvenConfiguration::load_for(&home(directory, id).join(CONFIGURATION_FILE), anchor));
        let proven = saved.max_by_key(ProvenConfiguration::revision);
        let mut cluster = proven.as_ref().map_or_else(|| anchor.clone(), |proven| proven.apply_to(anchor));
        for replica in &mut cluster.replicas {
            let member = proven.as_ref().and_then(|proven| proven.configuration().member(replica.id));
            let founder = member.map_or(Some(replica.id), Member::founding_seat);
            if let Some(Listen { dns, http, .. }) = founder.and_then(|id| listen(directory, id)) {
                (replica.dns, replica.api) = (connectable(dns), connectable(http).to_string());
            }
        }
        Self { cluster, proven }
    }

    /// Writes `delv.conf` and, if the configuration has changed, each zone's trust anchor file.
    pub fn write_trust_anchors(&self, trust: &Path) -> std::io::Result<()> {
        let mut files: BTreeMap<String, String> = BTreeMap::new();
        let changed = self.proven.as_ref().map(ProvenConfiguration::anchors);
        for key in changed.iter().flatten() {
            *files.entry(format!("{}.key", zone_file_stem(&key.zone))).or_default() += &(key.dnskey_text() + "\n");
        }
        let anchors = changed.unwrap_or_else(|| self.cluster.anchors());
        files.insert("delv.conf".into(), ZoneAnchor::delv_conf(&anchors));
        files.into_iter().try_for_each(|(name, text)| fs::write(trust.join(name), text))
    }
}

pub(super) fn home(directory: &Path, id: ReplicaId) -> PathBuf {
    directory.join(format!("replica-{}", id.0))
}

/// Returns `None` if `replica.toml` is unusable, which the replica reports itself.
pub(super) fn listen(directory: &Path, id: ReplicaId) -> Option<Listen> {
    ReplicaConfig::read(&home(directory, id).join("replica.toml")).ok().map(|config| config.listen)
}

/// Replaces a wildcard address with loopback.
fn connectable(mut address: SocketAddr) -> SocketAddr {
    if address.ip().is_unspecified() {
        address.set_ip(if address.is_ipv4() { Ipv4Addr::LOCALHOST.into() } else { Ipv6Addr::LOCALHOST.into() });
    }
    address
}
