//! Finds the version from a hidden primary that operators can release.

use std::collections::BTreeMap;

use tokio::task::JoinSet;

use super::Endpoint;
use crate::{Client, Transport};
use torrens_core::committee::ReplicaSet;
use torrens_core::crypto::digest::Digest;
use torrens_zone::name::Name;

impl Client {
    /// The primary's serial and the id of the zone's newest pending version, if f + 1 replicas report the same.
    #[doc(hidden)]
    pub async fn pending_version(&self, zone: &Name) -> Option<(u32, Digest)> {
        self.across_epochs(|transport| Self::pending_version_at(transport, zone)).await
    }

    async fn pending_version_at(transport: Transport, zone: &Name) -> Option<(u32, Digest)> {
        let mut tasks = JoinSet::new();
        for id in transport.committee().ids() {
            let api = Endpoint { transport: transport.clone(), replica: id };
            tasks.spawn(async move { (id, api.diagnosis().await.map(|it| it.health)) });
        }
        let mut reporters = BTreeMap::<(u32, Digest), ReplicaSet>::new();
        while let Some(Ok((id, report))) = tasks.join_next().await {
            let primary = report.ok().and_then(|report| report.primaries.into_iter().find(|it| it.zone == *zone));
            let pending = primary.and_then(|primary| primary.pending);
            let Some(version) = pending.and_then(|it| Some((it.serial, Digest::parse(&it.id)?))) else { continue };
            let replicas = reporters.entry(version).or_default();
            replicas.insert(id);
            if transport.committee().is_kernel(*replicas) {
                return Some(version);
            }
        }
        None
    }
}
