//! Who may read what operators need and others may abuse: how busy a replica is, whom it reaches, what it runs.

use std::net::IpAddr;
use std::sync::Arc;

use axum::Router;
use axum::extract::{Extension, Request, State};
use axum::http::StatusCode;
use axum::middleware::{self, Next};
use axum::response::{IntoResponse, Response};

use super::problem::Problem;
use super::serve::Source;
use torrens_zone::access::Subnet;

/// Networks of clients that may read something; none: everybody may.
#[derive(Default, Debug)]
pub struct Readers {
    pub metrics: Option<Vec<Subnet>>,
    /// With the evidence that the status names.
    pub status: Option<Vec<Subnet>>,
}

impl Readers {
    /// The same API, for these readers.
    pub fn restrict(self, router: Router) -> Router {
        router.layer(middleware::from_fn_with_state(Arc::new(self), admit))
    }

    /// The response to a client that may not read `path`.
    pub(crate) fn refusal(&self, path: &str, client: IpAddr) -> Option<Response> {
        let allowed = match path {
            "/metrics" => &self.metrics,
            "/v1/status" | "/v1/health" | "/v1/network" | "/v1/network/live" => &self.status,
            _ if path.starts_with("/v1/evidence/") => &self.status,
            _ => &None,
        };
        if allowed.as_ref().is_some_and(|networks| !networks.iter().any(|network| network.contains(client))) {
            let detail = "the operator of this replica restricts this endpoint to certain client networks";
            return Some(Problem::new(StatusCode::FORBIDDEN, "not-allowed", detail).into_response());
        }
        None
    }
}

async fn admit(
    State(readers): State<Arc<Readers>>,
    Extension(Source(client)): Extension<Source>,
    request: Request,
    next: Next,
) -> Response {
    match readers.refusal(request.uri().path(), client) {
        Some(refusal) => refusal,
        None => next.run(request).await,
    }
}

#[cfg(test)]
mod tests {
    use axum::body::Body;
    use axum::routing::get;
    use hyper::service::Service;
    use hyper_util::service::TowerToHyperService;

    use super::*;

    #[tokio::test]
    async fn only_the_networks_named_read_metrics_and_status() {
        let networks = |text: &str| Some(vec![text.parse().unwrap()]);
        let readers = || Readers { metrics: networks("192.0.2.0/24"), status: Some(Vec::new()) };
        let paths = ["/metrics", "/v1/status", "/v1/health", "/v1/evidence/1/2", "/livez"];
        for (readers, client, expected) in [
            (readers(), "192.0.2.9", [200, 403, 403, 403, 200]),
            (readers(), "::ffff:192.0.2.9", [200, 403, 403, 403, 200]),
            (readers(), "198.51.100.9", [403, 403, 403, 403, 200]),
            (Readers::default(), "198.51.100.9", [200; 5]),
        ] {
            let router = Router::new().fallback(get(|| async { "shown" }));
            let router = TowerToHyperService::new(readers.restrict(router));
            for (path, expected) in paths.into_iter().zip(expected) {
                let mut request = Request::get(path).body(Body::empty()).unwrap();
                request.extensions_mut().insert(Source(client.parse().unwrap()));
                assert_eq!(router.call(request).await.unwrap().status(), expected, "{client} {path}");
            }
        }
    }
}
