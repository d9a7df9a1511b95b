//! Updates the configuration when no other request does.

use std::sync::Arc;
use std::time::Duration;

use axum::http::StatusCode;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use super::{ATTESTED_PROOF_PATH, ProvenConfiguration, Rejected};
use crate::connecting::cluster::Zone;
use crate::connecting::fetch::get_by_any_route;
use crate::connecting::transport::Transport;
use crate::limits::{CONFIGURATION_POLL_MS, CONFIGURATION_RETRY_MS, MAX_CONFIGURATION_PROOF, REQUEST_TIMEOUT_MS};
use crate::{Client, Cluster, NotConfirmed};
use torrens_core::committee::{ReplicaId, ReplicaSet};
use torrens_registry::governance::member::check_address;
use torrens_zone::name::Name;

impl Client {
    /// Unstable: why the saved post-quantum cluster file cannot be read. The client then accepts nothing.
    #[doc(hidden)]
    pub fn state_error(&self) -> Option<&crate::input::InputError> {
        self.cluster.damage()
    }

    /// Unstable: makes a post-quantum cluster file replace `cluster.toml` for later clients with this state. A stranger's file
    /// can claim the cluster's ID, so this needs a proven configuration, and any saved members must lead to this file's.
    #[doc(hidden)]
    pub fn save_anchor(&self) {
        let anchor = self.anchor();
        let file = self.state_file(crate::connecting::post_quantum::FILE).filter(|_| anchor.is_post_quantum());
        let Some(file) = file else { return };
        let Some(proven) = self.configuration() else {
            return tracing::warn!(
                "no replica has confirmed this file, so commands that are given cluster.toml do not use it. Repeat this \
                 command when the cluster is reachable"
            );
        };
        let leads_here = |saved: &Cluster| {
            saved.differs_only_in_members(anchor)
                && ProvenConfiguration::verify_for(proven.as_bytes(), saved).is_ok()
                && proven.post_quantum_file(anchor).and_then(|current| current.roster()) == anchor.roster()
        };
        match Cluster::load_post_quantum(&file, anchor.network) {
            Ok(Some(saved)) if saved == *anchor => {}
            Ok(Some(saved)) if !leads_here(&saved) => tracing::warn!(
                "{}: kept for commands with cluster.toml, because the added file is not known to follow it",
                file.display()
            ),
            _ => anchor.save_post_quantum(&file),
        }
    }

    /// The cluster as its file describes it. [`Self::cluster`] includes later changes.
    pub fn anchor(&self) -> &Cluster {
        self.cluster.anchor()
    }

    /// The configuration in use, or `None` if the client knows of no change since the cluster was founded.
    pub fn configuration(&self) -> Option<Arc<ProvenConfiguration>> {
        self.cluster.proven()
    }

    /// The revision of the configuration in use.
    pub fn configuration_revision(&self) -> u64 {
        self.cluster.revision()
    }

    /// The RDATA of all DNSKEY records of a zone. [`Zone::dnskey`] is only one of the keys.
    pub fn dnskeys(&self, zone: &Zone) -> Vec<Vec<u8>> {
        self.cluster.dnskeys(zone)
    }

    /// Updates the configuration, and confirms with f + 1 replicas that they have no newer one. Each replica is tried
    /// once. Other requests update the configuration too, so this is needed only before using [`Self::cluster`] alone.
    pub async fn refresh(&self) -> Result<(), NotConfirmed> {
        let confirmed = tokio::time::timeout(self.timeout, confirm(&self.transport, |rest| self.linger(rest))).await;
        let (epoch, confirmed) = confirmed.unwrap_or((self.epoch(), ReplicaSet::EMPTY));
        let committee = &self.cluster.view(epoch).cluster.committee;
        if committee.is_kernel(confirmed) {
            self.fetch_key_replacements().await;
            return Ok(());
        }
        Err(self.not_confirmed(format!(
            "{} of {} replicas confirmed revision {} of the configuration (required: {}). If the replicas have moved or \
             been replaced, run `torrens trust refresh --from HOST:PORT` with the API address of any of them",
            confirmed.len(),
            committee.len(),
            self.cluster.revision(),
            committee.kernel_in_words(),
        )))
    }

    /// Asks f + 1 members for their proofs, if the one in use does not say when state root keys were replaced.
    async fn fetch_key_replacements(&self) {
        if !self.configuration().is_some_and(|proven| proven.lacks_key_replacements()) {
            return;
        }
        let (transport, mut answered, mut requests) =
            (self.transport.in_current_epoch(), ReplicaSet::EMPTY, JoinSet::new());
        for id in transport.committee().ids() {
            let (transport, within) = (transport.clone(), Duration::from_millis(REQUEST_TIMEOUT_MS));
            requests.spawn(async move {
                (id, transport.get(id, ATTESTED_PROOF_PATH, MAX_CONFIGURATION_PROOF, within).await)
            });
        }
        while !transport.committee().is_kernel(answered)
            && let Some(reply) = requests.join_next().await
        {
            if let Ok((id, Some((StatusCode::OK, proof)))) = reply
                && self.cluster.accept(&proof).is_ok()
            {
                answered.insert(id);
            }
        }
    }

    /// Fetches the configuration from the API at `address`, which is `host:port` and need not be trusted. Use it when no
    /// known address works, and then call [`Self::refresh`], because one server can return an outdated revision.
    pub async fn refresh_from(&self, address: &str) -> Result<(), Rejected> {
        check_address(address).map_err(Rejected::Unavailable)?;
        let reply = get_by_any_route(address, ATTESTED_PROOF_PATH, MAX_CONFIGURATION_PROOF, self.timeout).await;
        match reply.map_err(Rejected::Unavailable)? {
            (StatusCode::OK, proof) => self.cluster.accept(&proof),
            (status, _) => Err(Rejected::Unavailable(format!("the server has no configuration to offer ({status})"))),
        }
    }

    /// Unstable: follows a configuration from another source, unless the client knows a later one.
    #[doc(hidden)]
    pub fn follow(&self, proven: &ProvenConfiguration) {
        if let Err(error) = self.cluster.accept(proven.as_bytes()) {
            tracing::debug!(%error, "ignoring a configuration");
        }
    }

    /// Unstable: the file with this extension in the client's state for the cluster, if it keeps any.
    #[doc(hidden)]
    pub fn state_file(&self, extension: &str) -> Option<std::path::PathBuf> {
        self.seen.beside(extension)
    }

    /// Like [`Cluster::zone_for`], but first looks for added zones if no known zone contains `name`.
    pub async fn find_zone(&self, name: &Name) -> Option<&Zone> {
        if self.cluster.zone_for(name).is_none() {
            self.refresh_after_miss().await;
        }
        self.cluster.zone_for(name)
    }

    /// Looks for added zones, unless `name` is a title in a known one.
    #[doc(hidden)]
    pub async fn refresh_unless_title(&self, name: &Name) {
        if !self.cluster.title_of(name).is_ok_and(|title| title == *name) {
            self.refresh_after_miss().await;
        }
    }

    /// Refreshes after something failed that a newer configuration could explain. Concurrent callers share one attempt,
    /// and attempts are spaced out, because others can cause misses at any rate.
    #[doc(hidden)]
    pub async fn refresh_after_miss(&self) {
        let mut last = self.last_refresh.lock().await;
        if last.is_none_or(|last| last.elapsed() >= Duration::from_millis(CONFIGURATION_RETRY_MS)) {
            if let Err(error) = self.refresh().await {
                tracing::debug!(%error, "cannot refresh the configuration");
            }
            *last = Some(Instant::now());
        }
    }

    /// Keeps an idle client current, so that it does not miss all replicas moving one after another.
    pub(crate) fn poll_configuration(&mut self) {
        let Ok(runtime) = tokio::runtime::Handle::try_current() else { return };
        let transport = self.transport.clone();
        let poll = async move {
            loop {
                sleep(Duration::from_millis(CONFIGURATION_POLL_MS)).await;
                confirm(&transport, drop).await;
            }
        };
        self.background.spawn_on(poll, &runtime);
    }
}

/// Returns an epoch and its members that have no newer configuration than the client, as soon as they are f + 1.
/// `finish` gets the requests that are still running then.
async fn confirm(transport: &Transport, finish: impl FnOnce(JoinSet<Option<ReplicaId>>)) -> (u64, ReplicaSet) {
    let cluster = transport.cluster();
    loop {
        let (revision, mut confirmed, mut requests) = (cluster.revision(), ReplicaSet::EMPTY, JoinSet::new());
        let transport = transport.in_current_epoch();
        for id in transport.committee().ids() {
            let transport = transport.clone();
            requests.spawn(async move { transport.confirms_configuration(id).await.then_some(id) });
        }
        // Replies count for one revision only, because a newer one may replace the keys that authenticated them.
        while let Some(reply) = requests.join_next().await
            && cluster.revision() == revision
        {
            if let Ok(Some(id)) = reply {
                confirmed.insert(id);
            }
            if transport.committee().is_kernel(confirmed) {
                finish(requests);
                return (transport.epoch(), confirmed);
            }
        }
        if cluster.revision() == revision {
            return (transport.epoch(), confirmed);
        }
    }
}
