//! Maps HTTP requests to ACME resources.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use http_body_util::{BodyExt, Limited};
use hyper::body::{Bytes, Incoming};
use hyper::header::{self, HeaderMap, HeaderName};
use hyper::http::uri::Authority;
use hyper::{Method, Request, StatusCode};
use serde_json::json;
use tokio::task::spawn_blocking;
use tokio::time::timeout;

use super::Gateway;
use super::problem::{Problem, Response, document, empty, with_header};
use super::request::{Origin, Signed};
use crate::limits::{HTTP_HEAD_TIMEOUT_S, MAX_GATEWAY_MESSAGE};

pub const REPLAY_NONCE: HeaderName = HeaderName::from_static("replay-nonce");
pub const JOSE: &str = "application/jose+json";

type AccountHandler = fn(&Gateway, &Origin, &Signed) -> Result<Response, Problem>;

impl Gateway {
    pub(super) async fn respond(self: Arc<Self>, peer: IpAddr, request: Request<Incoming>) -> Response {
        let base = match base(request.headers(), self.host.as_deref()) {
            Ok(base) => base,
            Err(problem) => return problem.to_response(),
        };
        let index = format!("<{base}/directory>;rel=\"index\"");
        let origin = Origin { base, is_loopback: peer.to_canonical().is_loopback() };
        let path = request.uri().path().to_owned();
        let response = self.route(origin, &path, request).await.unwrap_or_else(|problem| {
            // Clients do not always show why they were refused.
            let logged = ["unauthorized", "accountDoesNotExist", "externalAccountRequired", "rejectedIdentifier"];
            if logged.contains(&problem.kind.as_str()) {
                tracing::warn!("ACME request from {peer} refused: {problem}");
            }
            problem.to_response()
        });
        let response = with_header(response, REPLAY_NONCE, &self.nonces.issue());
        let response = with_header(response, header::CACHE_CONTROL, "no-store");
        if path == "/acme/directory" { response } else { with_header(response, header::LINK, &index) }
    }

    async fn route(
        self: &Arc<Self>,
        origin: Origin,
        path: &str,
        request: Request<Incoming>,
    ) -> Result<Response, Problem> {
        let unknown = || Problem::not_found("no such resource: see /acme/directory");
        let resource = path.strip_prefix("/acme/").ok_or_else(unknown)?;
        let segments: Vec<&str> = resource.split('/').collect();
        let method = request.method().clone();
        if method != Method::POST {
            let is_read = method == Method::GET || method == Method::HEAD;
            return match segments[..] {
                ["directory"] if is_read => self.directory(&origin).await,
                ["new-nonce"] if method == Method::HEAD => Ok(empty(StatusCode::OK)),
                ["new-nonce"] if is_read => Ok(empty(StatusCode::NO_CONTENT)),
                ["renewal-info", id] if is_read => self.renewal_information(id).await,
                _ => {
                    let problem =
                        Problem::new(StatusCode::METHOD_NOT_ALLOWED, "malformed", "use a signed POST request");
                    Ok(with_header(problem.to_response(), header::ALLOW, "POST"))
                }
            };
        }
        let query = request.uri().query().map(|query| format!("?{query}")).unwrap_or_default();
        let body = read_body(request).await?;
        let signed = self.authenticate(&origin, format!("{}/{resource}{query}", origin.base), &body)?;
        match segments[..] {
            ["directory"] => {
                signed.reader()?;
                self.directory(&origin).await
            }
            ["new-nonce"] => signed.reader().map(|_| empty(StatusCode::OK)),
            ["new-account"] => self.on_disk(Self::new_account, origin, signed).await,
            ["acct", _] => self.on_disk(Self::update_account, origin, signed).await,
            ["key-change"] => self.on_disk(Self::change_key, origin, signed).await,
            ["acct", id, "orders"] => self.list_orders(&origin, &signed, id),
            ["new-order"] => self.new_order(&origin, &signed).await,
            ["order", id] => self.order(&origin, &signed, id),
            ["order", id, "authz", index] => self.authorization(&signed, id, index),
            ["order", id, "finalize"] => self.finalize(&origin, &signed, id).await,
            ["order", id, "certificate"] => self.certificate(&origin, &signed, id, None),
            ["order", id, "certificate", root] => self.certificate(&origin, &signed, id, Some(root)),
            ["revoke-cert"] => self.revoke(&signed).await,
            _ => Err(unknown()),
        }
    }

    /// Runs a handler on a blocking thread, where it completes even if the client disconnects.
    async fn on_disk(
        self: &Arc<Self>,
        handler: AccountHandler,
        origin: Origin,
        signed: Signed,
    ) -> Result<Response, Problem> {
        let gateway = Arc::clone(self);
        let result = spawn_blocking(move || handler(&gateway, &origin, &signed)).await;
        result.unwrap_or_else(|_| Err(Problem::unavailable("the agent is shutting down")))
    }

    async fn directory(&self, origin: &Origin) -> Result<Response, Problem> {
        let (base, profiles) = (&origin.base, self.upstream.profiles().await?);
        let body = json!({
            "newNonce": format!("{base}/new-nonce"),
            "newAccount": format!("{base}/new-account"),
            "newOrder": format!("{base}/new-order"),
            "revokeCert": format!("{base}/revoke-cert"),
            "keyChange": format!("{base}/key-change"),
            "renewalInfo": format!("{base}/renewal-info"),
            "meta": {
                "externalAccountRequired": self.credentials.get(None, origin).is_none(),
                "profiles": profiles,
            },
        });
        Ok(document(StatusCode::OK, &body))
    }
}

/// Returns the URL prefix for a request. Refuses foreign host names (DNS rebinding) and requests from web pages.
fn base(headers: &HeaderMap, own_host: Option<&str>) -> Result<String, Problem> {
    if headers.contains_key(header::ORIGIN) {
        return Err(Problem::unauthorized("the agent does not accept requests from web pages"));
    }
    let authority = headers.get(header::HOST).and_then(|host| Authority::try_from(host.as_bytes()).ok());
    let is_own = |authority: &Authority| {
        let mut hosts = ["localhost", "127.0.0.1", "[::1]"].into_iter().chain(own_host);
        !authority.as_str().contains('@') && hosts.any(|host| host.eq_ignore_ascii_case(authority.host()))
    };
    let detail = "the Host header is neither localhost nor the name given to --acme-host";
    let authority = authority.filter(is_own).ok_or_else(|| Problem::malformed(detail))?;
    Ok(format!("https://{authority}/acme"))
}

async fn read_body(request: Request<Incoming>) -> Result<Bytes, Problem> {
    let content_type = request.headers().get(header::CONTENT_TYPE).and_then(|value| value.to_str().ok());
    let media_type = content_type.and_then(|value| value.split(';').next()).unwrap_or_default();
    if !media_type.trim().eq_ignore_ascii_case(JOSE) {
        let detail = format!("the Content-Type must be {JOSE}");
        return Err(Problem::new(StatusCode::UNSUPPORTED_MEDIA_TYPE, "malformed", detail));
    }
    let body = Limited::new(request.into_body(), MAX_GATEWAY_MESSAGE).collect();
    match timeout(Duration::from_secs(HTTP_HEAD_TIMEOUT_S), body).await {
        Ok(Ok(body)) => Ok(body.to_bytes()),
        _ => Err(Problem::malformed(format!("the request body is incomplete or exceeds {MAX_GATEWAY_MESSAGE} bytes"))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_gateways_own_names_are_served() {
        let base = |host: &str| {
            let headers = HeaderMap::from_iter([(header::HOST, host.parse().unwrap())]);
            base(&headers, Some("acme.a.example")).ok()
        };
        for host in ["localhost:5314", "127.0.0.1:1", "[::1]:5314", "ACME.a.example"] {
            assert_eq!(base(host), Some(format!("https://{host}/acme")));
        }
        for host in ["", "rebound.example:5314", "localhost.example", "x@localhost", "localhost/x"] {
            assert_eq!(base(host), None, "{host}");
        }
    }
}
