//! Closes the HTTP API of a diverged replica, including its CRLs, except for diagnosis.

use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};

use super::Divergence;
use crate::http::Problem;

const OPEN_PATHS: [&str; 4] = ["/livez", "/metrics", "/v1/health", "/v1/evidence/"];

/// The response to a request for `path`, if that is closed.
pub(crate) fn refusal(divergence: &Divergence, path: &str) -> Option<Response> {
    if !divergence.has_diverged() || OPEN_PATHS.iter().any(|open| path.starts_with(open)) {
        return None;
    }
    Some(Problem::new(StatusCode::SERVICE_UNAVAILABLE, "not-ready", divergence.why_not_ready()?).into_response())
}
