//! Closes the HTTP API of a diverged replica, including its CRLs, except for diagnosis.

use axum::response::{IntoResponse, Response};

use super::Divergence;
use crate::http::Problem;

const OPEN_PATHS: [&str; 4] = ["/livez", "/metrics", "/v1/health", "/v1/evidence/"];

/// The response to a request for `path`, if that is closed.
pub(crate) fn refusal(divergence: &Divergence, path: &str) -> Option<Response> {
    if !divergence.has_diverged() || OPEN_PATHS.iter().any(|open| path.starts_with(open)) {
        return None;
    }
    let (condition, reason) = divergence.obstacle()?;
    Some(Problem::not_ready(Some(condition), reason).into_response())
}
