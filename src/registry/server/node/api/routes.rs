//! Assembles the HTTP API of a running replica.

use std::num::NonZeroU32;
use std::sync::Arc;

use axum::Router;

use super::{Api, governance};
use crate::config::http::Http;
use crate::http::acme::Nonces;
use crate::http::{self, Rates};
use crate::limits::{ACME_READ_RATE, RDAP_RATE, READ_RATE};
use crate::node::founding::ceremony::cluster_file;
use crate::node::members::membership;
use crate::node::monitor::health;
use torrens_core::throttle::Limit;

/// DNS UPDATE also uses the budget `submissions`, and the listener uses `acme_requests`.
pub(crate) fn router(
    api: &Arc<Api>,
    config: &Http,
    submissions: Arc<Rates>,
    acme_requests: Arc<Rates>,
    nonces: Nonces,
) -> Router {
    let rates = |limit, rate| Rates::new(rate, config.exempt.clone()).counted_as(limit);
    let acme_reads = rates(Limit::AcmeReadRate, NonZeroU32::new(ACME_READ_RATE));
    let shares = http::acme::Shares { reads: acme_reads, requests: acme_requests };
    let reads = Arc::new(rates(Limit::ReadRate, NonZeroU32::new(READ_RATE)));
    let router = http::router(Arc::clone(api), Arc::clone(&submissions), Arc::clone(&reads))
        .merge(super::signatures::router(Arc::clone(api), Arc::clone(&submissions), Arc::clone(&reads)))
        .merge(super::events::router(Arc::clone(api), submissions, Arc::clone(&reads)))
        .merge(health::router(Arc::clone(api)))
        .merge(governance::router(Arc::clone(api), Arc::clone(&reads)))
        .merge(http::listings::router(Arc::clone(api), Arc::clone(&reads)))
        .merge(super::lookup::router(Arc::clone(api), Arc::clone(&reads)))
        .merge(super::recovery::router(Arc::clone(api), Arc::clone(&reads)))
        .merge(super::tenure::router(Arc::clone(api), Arc::clone(&reads)))
        .merge(super::audit_log::router(Arc::clone(api), Arc::clone(&reads), config.log.clone()))
        .merge(http::page::router(Arc::clone(api), reads))
        .merge(http::rdap::router(Arc::clone(api), rates(Limit::RdapRate, NonZeroU32::new(RDAP_RATE))))
        .merge(http::acme::router(Arc::clone(api), shares, nonces))
        .merge(http::time_stamps::router(Arc::clone(api), rates(Limit::TimestampRate, config.submission_rate())))
        .merge(http::clients_file(std::fs::read_to_string(cluster_file(&api.membership.home)).ok()));
    let router = super::restored::guard(router, Arc::clone(&api.jobs));
    api.latencies.instrument(membership::with_revision(router, Arc::clone(api)))
}
