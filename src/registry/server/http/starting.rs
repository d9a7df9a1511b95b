//! The API from the moment that a replica begins to read its disk. Until it has, it tells how far it is, which the
//! page shows too, and sends everybody else to another replica.

use std::sync::{Arc, OnceLock};

use axum::Router;
use axum::extract::Request;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use tower_service::Service;

use super::api::openmetrics;
use super::page;
use super::problem::Problem;
use torrens_client::report::jobs::{self, Job};

/// Answers as `whole` does, once it is there. `jobs`: what the replica is at.
pub fn while_starting(
    whole: Arc<OnceLock<Router>>,
    jobs: impl Fn() -> Vec<Job> + Clone + Send + Sync + 'static,
) -> Router {
    Router::new().fallback(move |request: Request| {
        let (whole, jobs) = (Arc::clone(&whole), jobs.clone());
        async move {
            match whole.get() {
                // It has no error.
                Some(router) => router.clone().call(request).await.into_response(),
                None => answer(&request, jobs()),
            }
        }
    })
}

/// The response of a replica that is starting.
pub(crate) fn answer(request: &Request, jobs: Vec<Job>) -> Response {
    let path = request.uri().path();
    if let Some(file) = page::file(path, request.headers()) {
        return file;
    }
    match path {
        "/livez" => "ok\n".into_response(),
        "/metrics" => openmetrics(jobs::metrics(&jobs)),
        _ => {
            let detail = "this replica is starting and loading its database: query another replica";
            Problem::new(StatusCode::SERVICE_UNAVAILABLE, "not-ready", detail).with_jobs(jobs).into_response()
        }
    }
}
