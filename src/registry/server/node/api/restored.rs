//! Closes the HTTP API while the replica's state may lack changes that it has confirmed, as after a restore.
//!
//! Its replies could otherwise complete a quorum for a withdrawn key. Submissions are closed too, because a refusal at
//! admission reports the same state.

use std::sync::Arc;

use axum::Router;
use axum::extract::{Request, State};
use axum::http::StatusCode;
use axum::middleware::{Next, from_fn_with_state};
use axum::response::{IntoResponse, Response};

use crate::http::{Problem, acme, rdap};
use crate::node::monitor::jobs::Jobs;

/// The routes that keep working; `*` stands for any suffix. None may report the current state of a title, its keys or its
/// access.
const OPEN_ROUTES: &[&str] = &[
    // Status.
    "/",
    "/page/*",
    "/livez",
    "/readyz",
    "/metrics",
    "/v1/status",
    "/v1/health",
    "/v1/network",
    "/v1/network/live",
    "/v1/evidence/*",
    "/v1/openapi.json",
    "/rdap/help",
    // Configuration.
    "/cluster.toml",
    "/cluster-pq.toml",
    "/v1/configuration",
    "/v1/configuration/proof",
    "/v1/denial",
    "/v1/epoch",
    "/v1/genesis",
    "/v1/genesis/inherited",
    "/v1/keys",
    "/v1/peers",
    "/v1/prefix-zones",
    "/v1/proposals",
    "/v1/proposals/*",
    "/v1/quotas",
    "/v1/revision",
    "/v1/safeguards",
    // The CA. A timestamp needs consensus.
    "/ca.pem",
    "/ca.crl",
    "/ca-*",
    "/v1/authorities",
    "/v1/authorities/proof",
    "/acme/directory",
    "/acme/new-nonce",
    "/tsa",
    "/tsa.pem",
    // Recovery and audits. Signed roots and blocks state their own place in the history.
    "/v1/recovery",
    "/v1/recoveries/proof",
    "/v1/head",
    "/v1/log",
    "/v1/log/blocks",
    "/v1/log/state/*",
];

const REASON: &str =
    "this replica may lack confirmed changes, as after a restore: query another replica, or see /readyz";

/// Guards every route of `router`.
pub(super) fn guard(router: Router, jobs: Arc<Jobs>) -> Router {
    router.route_layer(from_fn_with_state(jobs, admit))
}

async fn admit(State(jobs): State<Arc<Jobs>>, request: Request, next: Next) -> Response {
    let refusal = match request.uri().path() {
        path if !jobs.may_have_forgotten() || is_open(path) => return next.run(request).await,
        path if path.starts_with("/acme/") => acme::unavailable(REASON),
        path if path.starts_with("/rdap/") => rdap::unavailable(REASON),
        _ => Problem::new(StatusCode::SERVICE_UNAVAILABLE, "not-ready", REASON).into_response(),
    };
    // The header distinguishes this cause from the others of status 503.
    ([("torrens-restored", "1")], refusal).into_response()
}

fn is_open(path: &str) -> bool {
    OPEN_ROUTES.iter().any(|route| route.strip_suffix('*').map_or(path == *route, |prefix| path.starts_with(prefix)))
}
