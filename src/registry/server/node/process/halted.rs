//! Serves the stored zones and CRLs while a replica cannot load its state, or must not because of `--serve-only`.
//!
//! A replica that halts later keeps what it has published instead: see [`torrens_runtime::core_thread`].

use std::path::Path;
use std::sync::Arc;
use std::time::Instant;

use anyhow::{anyhow, bail};
use arc_swap::{ArcSwap, ArcSwapOption};
use axum::body::Bytes;
use prometheus_client::registry::Registry;
use tokio::task::{JoinSet, spawn_blocking};
use tokio::time::sleep;

use super::options::Conduct;
use super::run::start_mesh;
use super::service_manager::ServiceManager;
use super::startup::{self, Restart, Started};
use crate::config::ReplicaFile;
use crate::http::halted::Responses;
use crate::limits::RETRY_INTERVAL;
use crate::node::divergence::{self, Inbox};
use crate::node::dns::prepublication::Prepublication;
use crate::node::dns::secondaries::Catalog;
use crate::node::members::membership::Membership;
use crate::node::monitor::findings;
use crate::node::monitor::jobs::Jobs;
use torrens_client::internal::Condition;
use torrens_core::metrics::{Gauges, encode};
use torrens_core::rows::Table;
use torrens_dns::ViewHandle;
use torrens_machine::genesis::Genesis;
use torrens_machine::internal::{SignedZones, read_crls, read_zones};
use torrens_machine::storage::recovery::stored_progress;
use torrens_registry::governance::authorities::CrlName;
use torrens_registry::protocol::progress::PROGRESS_ROW;
use torrens_runtime::internal::{Halt, ReloadTimer};
use torrens_store::Read;
use torrens_store::rocks::{RocksReader, RocksStore};
use torrens_zone::view::View;

/// The reason for `/readyz` and `torrens status`. Clients recognize a halt by the alert's name.
pub(crate) fn explain(halt: &Halt) -> String {
    format!("this replica has {halt}. It signs nothing and keeps its data: see TorrensHalted in the runbook")
}

/// The parts of a replica process that run before its state is loaded.
pub(super) struct Unloaded<'a> {
    pub home: &'a Path,
    pub file: &'a ReplicaFile,
    pub membership: &'a Membership,
    pub comparison: &'a divergence::Parts,
    pub genesis: &'a Arc<Genesis>,
    /// Receives the zones during the first load. Resolvers see the view of `comparison`, which may be another.
    pub view: &'a ViewHandle,
    pub responses: &'a ArcSwapOption<Responses>,
    pub manager: Option<Arc<ServiceManager>>,
    /// The tasks that report to `manager`.
    pub notifier: Option<JoinSet<()>>,
}

impl Unloaded<'_> {
    /// Builds the replica. After a software fault, serves the stored data and tries again with back-off.
    pub async fn load(
        &mut self,
        restart: &Restart,
        mut store: RocksStore,
        jobs: &Jobs,
    ) -> anyhow::Result<(RocksStore, Started)> {
        let (mut backoff, mut view, mut crls) = (ReloadTimer::default(), Arc::clone(self.view), None);
        loop {
            let generation = store.path().to_owned();
            let loaded;
            (store, loaded) = startup::start(Arc::clone(restart), store, view, jobs).await?;
            let cause = match loaded {
                Ok(started) => return Ok((store, started)),
                Err(cause) if store.get(Table::Meta, PROGRESS_ROW)?.is_none() => {
                    bail!("the replica has no state to serve, and cannot create the first one: {cause}")
                }
                Err(cause) => cause,
            };
            if store.path() != generation || self.comparison.view.load().withheld {
                crls = None;
            }
            let crls = match &crls {
                Some(crls) => crls,
                None => &*crls.insert(self.serve(&store).await),
            };
            let (height, delay) = (self.report(&store, &cause, crls), backoff.after_fault(Instant::now()));
            tracing::error!(height, cause, "the replica has halted, and reloads in {} s", delay.as_secs());
            self.compare_histories(&store, &cause, crls, sleep(delay)).await;
            // Later attempts leave the served zones alone.
            view = Arc::new(ArcSwap::from_pointee(View::withheld()));
        }
    }

    /// Serves the stored data until the future is dropped.
    pub async fn serve_only<T>(&mut self, store: RocksStore) -> T {
        let crls = self.serve(&store).await;
        let cause = "it was started with --serve-only";
        let height = self.report(&store, cause, &crls);
        tracing::warn!(
            height,
            "serving only the stored zones and CRLs. Restart without --serve-only before they expire"
        );
        self.compare_histories(&store, cause, &crls, std::future::pending()).await
    }

    /// Runs the links, only to detect [`divergence`], until `end` completes.
    async fn compare_histories<T>(
        &mut self,
        store: &RocksStore,
        cause: &str,
        crls: &[(CrlName, Bytes)],
        end: impl Future<Output = T>,
    ) -> T {
        let Self { file, genesis, membership, comparison, .. } = *self;
        let mut was_hidden = self.must_hide_zones();
        let started = async {
            let (inbox, sink) = Inbox::new(Arc::new(|_| true));
            let mesh = start_mesh(file, Conduct::default(), genesis, genesis.rules, membership, sink).await?;
            let reader = Arc::new(ArcSwap::from_pointee(store.reader()));
            anyhow::Ok((inbox.start(comparison.clone(), reader, mesh.clone())?, mesh))
        };
        let (_monitor, mesh) = match started.await {
            Ok(started) => started,
            Err(error) => {
                tracing::error!("cannot compare this replica's history with its peers': {error:#}");
                return end.await;
            }
        };
        let reporting = async {
            let mut reported = None;
            loop {
                let is_hidden = self.must_hide_zones();
                if std::mem::replace(&mut was_hidden, is_hidden) != is_hidden {
                    self.serve_zones(store).await;
                }
                let finding = comparison.jobs.divergence.finding();
                if reported.replace(finding.clone()) != Some(finding) {
                    self.report(store, cause, crls);
                }
                sleep(RETRY_INTERVAL).await;
            }
        };
        tokio::pin!(end);
        let ended = tokio::select! {
            ended = &mut end => ended,
            () = membership.follow_announcements(&mesh) => end.await,
            never = reporting => never,
        };
        mesh.shutdown().await;
        ended
    }

    /// Publishes the zones, and returns the CRLs. A failure of one does not affect the other.
    async fn serve(&self, store: &RocksStore) -> Vec<(CrlName, Bytes)> {
        self.serve_zones(store).await;
        let crls = self.read("CRLs", store, |genesis, store| Ok(read_crls(genesis, store)?)).await;
        crls.into_iter().flatten().map(|(name, der)| (name, der.into())).collect()
    }

    fn must_hide_zones(&self) -> bool {
        self.membership.active().is_cut_off() || self.comparison.jobs.divergence.must_hide_zones()
    }

    async fn serve_zones(&self, store: &RocksStore) {
        if self.must_hide_zones() {
            return self.comparison.view.store(Arc::new(View::withheld()));
        }
        let zones = self.read("zones", store, |genesis, store| Ok(read_zones(genesis, store)?)).await;
        self.comparison.view.store(Arc::new(zones.map_or_else(View::withheld, |SignedZones { view, changes }| {
            // A starting view refuses transfers.
            let view = View { starting: false, ..view };
            let apexes = view.zones.clone();
            let view = Catalog::new(&self.file.config.dns_secondaries, self.genesis).add_to(view, &apexes, changes);
            Prepublication::load(self.home, &view).apply(view)
        })));
    }

    async fn read<T: Send + 'static>(
        &self,
        what: &str,
        store: &RocksStore,
        read: fn(&Genesis, &RocksReader) -> anyhow::Result<T>,
    ) -> Option<T> {
        let (genesis, reader) = (Arc::clone(self.genesis), store.reader());
        let result = spawn_blocking(move || read(&genesis, &reader)).await.unwrap_or_else(|panic| Err(anyhow!(panic)));
        result.inspect_err(|error| tracing::error!("cannot serve the stored {what}: {error:#}")).ok()
    }

    /// Shows the halt in the API and to the service manager, and returns its height.
    fn report(&mut self, store: &RocksStore, cause: &str, crls: &[(CrlName, Bytes)]) -> u64 {
        let height = stored_progress(store).map_or(0, |progress| progress.height);
        let (halt, mut registry) = (Halt::new(height, cause), Registry::with_prefix("torrens"));
        Halt::register_metrics(Some(&halt), &mut registry);
        registry.register(
            "ready",
            "1 if the replica participates in consensus and serves signed zones",
            Gauges::plain(0u64),
        );
        let divergence = &self.comparison.jobs.divergence;
        findings::register_metrics(&mut registry, divergence.finding().as_slice());
        let (condition, reason) = divergence.obstacle().unwrap_or_else(|| (Condition::Halted, explain(&halt)));
        let responses = Responses { condition, reason, metrics: encode(&registry), crls: crls.to_vec() };
        self.responses.store(Some(Arc::new(responses)));
        self.notifier = self.manager.clone().map(|manager| manager.while_halted(&halt.to_string()));
        height
    }
}
