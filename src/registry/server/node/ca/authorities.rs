//! Serves and monitors the cluster's roots and issuing CAs.
//!
//! ```text
//! GET /ca.pem                  the roots that are not retired, in PEM
//! GET /v1/authorities/proof    the row of the `AuthoritySet` under a signed state root; with `?extended`, the
//!                              extended row if there is one
//! ```

use std::sync::Arc;

use axum::Json;
use axum::extract::{Extension, RawQuery, State};
use axum::http::header;
use axum::response::IntoResponse;
use prometheus_client::registry::Registry;

use crate::http::{Attested, Problem, Source};
use crate::node::api::Api;
use crate::node::api::governance::{prove, when_signed};
use torrens_client::authorities::{bundle, extended_row_key, row_key};
use torrens_client::report::health::HealthReport;
use torrens_client::report::proposals::ConfigurationProof;
use torrens_core::metrics::Gauges;
use torrens_machine::machine::Snapshot;
use torrens_registry::ca::lifetime::Lifetime;
use torrens_registry::governance::authorities::{AuthoritySet, Issuer};

pub(crate) async fn roots(State(api): State<Arc<Api>>) -> impl IntoResponse {
    ([(header::CONTENT_TYPE, "application/x-pem-file")], bundle(api.snapshot().authorities()))
}

pub(crate) async fn proof(
    State(api): State<Arc<Api>>,
    Extension(Source(client)): Extension<Source>,
    RawQuery(query): RawQuery,
    attested: Attested,
) -> Result<Json<ConfigurationProof>, Problem> {
    let row = |snapshot: &Snapshot| {
        Some(snapshot.authorities()).filter(|set| set.revision > 0).map(AuthoritySet::abridged_row)
    };
    let wants_extended = query.unwrap_or_default().split('&').any(|parameter| parameter == "extended");
    let attempt = || match wants_extended && api.snapshot().authorities().is_extended() {
        true => prove(&api, extended_row_key(), |snapshot| snapshot.authorities().extended_row(), attested),
        false => prove(&api, row_key(), row, attested),
    };
    when_signed(&api, client, attempt).await
}

/// The certificates that follow a leaf or TSA certificate in its default chain.
pub(crate) fn default_path<'a>(set: &'a AuthoritySet, leaf: &[u8]) -> Option<Vec<&'a [u8]>> {
    Some(set.path(set.chains_of(leaf)?.1.first()?))
}

/// The default chain without its root.
pub(crate) fn chain(set: &AuthoritySet, leaf: &[u8]) -> Vec<Vec<u8>> {
    let intermediates = default_path(set, leaf).into_iter().flatten().filter(|der| set.root_of(der).is_none());
    [leaf].into_iter().chain(intermediates).map(<[u8]>::to_vec).collect()
}

/// Where several certificates or CRLs of a kind are in use, the gauges describe the one that expires first.
pub(crate) fn register_metrics(registry: &mut Registry, snapshot: &Snapshot, health: &HealthReport) {
    type Labelled = (&'static str, Option<Lifetime>);
    let start = |&(label, lifetime): &Labelled| Some((label, lifetime?.not_before.seconds()));
    let end = |&(label, lifetime): &Labelled| Some((label, lifetime?.not_after.seconds()));
    let set = snapshot.authorities();
    let issuing = set.trusted_roots().filter_map(|root| {
        let certified = set.trusted_certificates(set.active()).filter(|it| it.root == root.number);
        certified.map(|it| it.certificate.lifetime).max_by_key(|lifetime| lifetime.not_after)
    });
    let certificates = [
        ("root", first_to_expire(set.trusted_roots().map(|root| root.certificate.lifetime))),
        ("issuing", first_to_expire(issuing)),
        ("tsa", snapshot.time_stamps.certificate().and_then(|tsa| Lifetime::of_certificate(tsa.der()))),
        ("tls", health.tls_certificate),
    ];
    let required_crl = |issuer: &Issuer| {
        Lifetime::of_crl(snapshot.revocations.list_of(issuer.number).filter(|_| snapshot.needs_crl(issuer.number))?)
    };
    let crls = [
        ("root", first_to_expire(set.trusted_roots().filter_map(|root| Some(root.crl.as_ref()?.lifetime)))),
        ("issuing", first_to_expire(set.issuers.iter().filter_map(required_crl))),
    ];
    registry.register(
        "certificate_not_before_seconds",
        "Start of a certificate's validity",
        Gauges::by("certificate", certificates.iter().filter_map(start)),
    );
    registry.register(
        "certificate_not_after_seconds",
        "End of a certificate's validity",
        Gauges::by("certificate", certificates.iter().filter_map(end)),
    );
    registry.register(
        "issuer_active",
        "1 if the cluster has an active issuing CA that is not revoked",
        Gauges::plain(u64::from(set.active().revoked.is_none())),
    );
    let is_unready = set.pending().is_some() && snapshot.issuer_takeover().is_none();
    registry.register(
        "issuer_pending",
        "1 if an issuing CA waits for its keys or for a root's signature",
        Gauges::plain(u64::from(is_unready || set.issuers.iter().any(|issuer| !issuer.requests.is_empty()))),
    );
    registry.register(
        "root_crl_outdated",
        "1 if a root's CRL is missing or does not list a revoked issuing CA",
        Gauges::plain(u64::from(set.trusted_roots().any(|root| set.is_crl_outdated(root)))),
    );
    registry.register(
        "crl_required",
        "1 if the issuing CA has certificates and must publish a CRL",
        Gauges::plain(u64::from(health.crl_required)),
    );
    registry.register(
        "crl_this_update_seconds",
        "Start of a CRL's validity",
        Gauges::by("issuer", crls.iter().filter_map(start)),
    );
    registry.register(
        "crl_next_update_seconds",
        "End of a CRL's validity",
        Gauges::by("issuer", crls.iter().filter_map(end)),
    );
}

fn first_to_expire(lifetimes: impl Iterator<Item = Lifetime>) -> Option<Lifetime> {
    lifetimes.min_by_key(|lifetime| lifetime.not_after)
}
