//! Unauthenticated HTTP requests, limited in size and time, for data that the caller verifies or does not need to trust.

mod any_certificate;

use std::convert::Infallible;
use std::error::Error;
use std::future::{Ready, ready};
use std::net::SocketAddr;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use axum::body::Bytes;
use axum::http::{Request, StatusCode, Uri, header, uri};
use http_body_util::{BodyExt, Empty, Limited};
use hyper_util::client::legacy::connect::{HttpConnector, dns};
use hyper_util::rt::TokioIo;
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::sync::oneshot;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout_at};
use tokio_rustls::TlsConnector;
use tower_service::Service;

use crate::connecting::proxy::{self, Attempt, Proxy};
use crate::limits;
use torrens_link::connect::resolve;
use torrens_link::tls::client_config_unpinned;

/// The text at `url`; at `path` if it names a host alone.
///
/// The server is not authenticated, even with `https://`: a new client does not know the root of its certificate yet.
pub async fn fetch(url: &str, path: &str) -> Result<String, String> {
    let uri: Uri = url.parse().map_err(|_| format!("{url}: invalid URL"))?;
    let mut parts = uri.into_parts();
    if ![Some(uri::Scheme::HTTP), Some(uri::Scheme::HTTPS)].contains(&parts.scheme) {
        return Err(format!("{url}: expected an http:// or https:// URL"));
    }
    if parts.path_and_query.as_ref().is_none_or(|path| path.as_str() == "/") {
        parts.path_and_query = path.parse().ok();
    }
    let uri = Uri::from_parts(parts).map_err(|_| format!("{url}: invalid URL"))?;
    let within = Duration::from_millis(limits::CLIENT_TIMEOUT_MS);
    match get(&uri, Routes::Any, limits::MAX_CLUSTER_FILE, within).await? {
        (StatusCode::OK, body) => {
            String::from_utf8(body.into()).map_err(|_| format!("{uri}: the response is not UTF-8 text"))
        }
        (status, _) => Err(format!("{uri}: {status}")),
    }
}

/// Requests `path` from the server at `address`, which is `host:port`. It never uses a proxy, because replicas call it.
#[doc(hidden)]
pub async fn get_plain(address: &str, path: &str, cap: usize, within: Duration) -> Result<(StatusCode, Bytes), String> {
    get(&plain_uri(address, path)?, Routes::Direct, cap, within).await
}

/// Like [`get_plain`], but also tries the proxy.
pub(crate) async fn get_by_any_route(address: &str, path: &str, cap: usize, within: Duration) -> Fetched {
    get(&plain_uri(address, path)?, Routes::Any, cap, within).await
}

/// Like [`get_plain`], on an open connection and without a time limit.
pub(crate) async fn get_over(stream: TcpStream, address: &str, path: &str, cap: usize) -> Fetched {
    exchange(stream, &plain_uri(address, path)?, cap).await
}

type Fetched = Result<(StatusCode, Bytes), String>;

#[derive(Clone, Copy, PartialEq)]
enum Routes {
    Direct,
    Any,
}

fn plain_uri(address: &str, path: &str) -> Result<Uri, String> {
    format!("http://{address}{path}").parse().map_err(|_| format!("{address}: invalid address"))
}

fn is_https(uri: &Uri) -> bool {
    uri.scheme() == Some(&uri::Scheme::HTTPS)
}

async fn get(uri: &Uri, routes: Routes, cap: usize, within: Duration) -> Fetched {
    let deadline = Instant::now() + within;
    let host = uri.host().ok_or_else(|| format!("{uri}: invalid URL"))?;
    let address = &format!("{host}:{}", uri.port_u16().unwrap_or(if is_https(uri) { 443 } else { 80 }));
    let timed_out = || format!("{uri}: request timed out");
    let (direct_is_running, direct_has_ended) = oneshot::channel::<()>();
    let mut attempts: Vec<Attempt<'_, _, _>> = vec![Box::pin(async move {
        let _running = direct_is_running;
        let resolved = resolve(address, within).await;
        let resolved =
            &resolved.map_err(|error| format!("{error}. The server's IP address works in place of its name"))?;
        timeout_at(deadline, request(uri, cap, || connect(uri, resolved))).await.map_err(|_| timed_out())?
    })];
    if let Some(proxy) = Proxy::for_target(address).filter(|_| routes == Routes::Any) {
        attempts.push(Box::pin(async move {
            let grace = deadline.min(Instant::now() + proxy::TIMEOUT);
            let response = timeout_at(deadline, request(uri, cap, || proxy.tunnel(address))).await;
            let (status, body) = response.map_err(|_| proxy.error("timed out"))??;
            // It may be the proxy's own page, which must not beat a slow direct response.
            if !status.is_success() || !is_https(uri) {
                let _ = timeout_at(if status.is_success() { grace } else { deadline }, direct_has_ended).await;
            }
            Ok((status, body))
        }));
    }
    proxy::race(attempts, Duration::from_millis(limits::ATTEMPT_DELAY_MS)).await.map_err(|errors| errors.join("; "))
}

/// Requests `uri` on a connection from `open`.
async fn request<F>(uri: &Uri, cap: usize, open: impl Fn() -> F) -> Fetched
where
    F: Future<Output = Result<TcpStream, String>>,
{
    let stream = open().await?;
    if !is_https(uri) {
        return exchange(stream, uri, cap).await;
    }
    let name = ServerName::try_from(uri.host().unwrap_or_default().trim_matches(['[', ']']).to_owned());
    let name = name.map_err(|_| format!("{uri}: invalid host name"))?;
    let handshake =
        |config: ClientConfig, stream: TcpStream| TlsConnector::from(Arc::new(config)).connect(name.clone(), stream);
    let stream = match handshake(any_certificate::client_config(), stream).await {
        Ok(stream) => stream,
        // A replica without a certificate has only its raw link key.
        Err(error) => {
            let stream = open().await?;
            handshake(client_config_unpinned(), stream).await.map_err(|_| connection_error(uri, &error))?
        }
    };
    exchange(stream, uri, cap).await
}

async fn connect(uri: &Uri, addresses: &[SocketAddr]) -> Result<TcpStream, String> {
    let mut connector = HttpConnector::new_with_resolver(Resolved(addresses.to_vec()));
    connector.enforce_http(false);
    connector.call(uri.clone()).await.map(TokioIo::into_inner).map_err(|error| connection_error(uri, &error))
}

async fn exchange<S>(stream: S, uri: &Uri, cap: usize) -> Result<(StatusCode, Bytes), String>
where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    let request = Request::get(uri.path_and_query().map_or("/", uri::PathAndQuery::as_str))
        .header(header::HOST, uri.authority().map_or("", uri::Authority::as_str))
        .body(Empty::<Bytes>::new())
        .map_err(|_| format!("{uri}: invalid URL"))?;
    let handshake = hyper::client::conn::http1::handshake::<_, Empty<Bytes>>(TokioIo::new(stream)).await;
    let (mut sender, connection) = handshake.map_err(|error| connection_error(uri, &error))?;
    // Dropping the set closes the connection.
    let mut tasks = JoinSet::new();
    tasks.spawn(connection);
    let response = sender.send_request(request).await.map_err(|error| connection_error(uri, &error))?;
    let status = response.status();
    let body = Limited::new(response.into_body(), cap).collect().await;
    Ok((status, body.map_err(|error| format!("{uri}: {error}"))?.to_bytes()))
}

fn connection_error(uri: &Uri, error: &(dyn Error + 'static)) -> String {
    let cause = std::iter::successors(Some(error), |&error| error.source()).last();
    format!("cannot connect to {uri}: {}", cause.unwrap_or(error))
}

/// A resolver that already has its answer.
#[derive(Clone)]
struct Resolved(Vec<SocketAddr>);

impl Service<dns::Name> for Resolved {
    type Response = std::vec::IntoIter<SocketAddr>;
    type Error = Infallible;
    type Future = Ready<Result<Self::Response, Infallible>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, _: dns::Name) -> Self::Future {
        ready(Ok(self.0.clone().into_iter()))
    }
}
