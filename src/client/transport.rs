//! One request to one replica, bounded in bytes and time whatever comes back.
//!
//! Replicas are spoken to over TLS alone, and each has to prove that it holds the key which `cluster.toml` gives it
//! ([`crate::tls`]): whoever controls the network in between can keep answers away, and make none.

use std::collections::BTreeMap;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use axum::body::Bytes;
use axum::http::{HeaderMap, Method, Request, StatusCode, Uri, header};
use http_body_util::{BodyExt, Full, Limited};
use hyper::rt::ReadBufCursor;
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::{Connected, Connection, HttpConnector};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tower_service::Service;

use super::Cluster;
use crate::limits;
use crate::tls::{Pinned, client_config_of_owner, server_name};
use torrens_core::committee::ReplicaId;

#[derive(Clone)]
pub struct Transport(Client<Connector, Full<Bytes>>);

/// What a replica answered.
pub struct Response {
    pub status: StatusCode,
    pub body: Bytes,
    headers: HeaderMap,
}

impl Response {
    /// How long it wants to be left alone (RFC 9110 §10.2.3), if it says so; no longer than anybody would wait.
    pub fn retry_after(&self) -> Option<Duration> {
        let seconds: u64 = self.headers.get(header::RETRY_AFTER)?.to_str().ok()?.parse().ok()?;
        Some(Duration::from_secs(seconds.min(limits::MAX_RETRY_AFTER_S)))
    }
}

impl Transport {
    pub fn new(cluster: &Cluster) -> Self {
        let mut tcp = HttpConnector::new();
        tcp.set_connect_timeout(Some(Duration::from_millis(limits::CONNECT_TIMEOUT_MS)));
        tcp.set_nodelay(true);
        tcp.enforce_http(false);
        let replicas = cluster.replicas.iter().map(|replica| {
            let config = client_config_of_owner(Pinned::new([(replica.id, replica.link)]));
            (replica.api.to_lowercase(), TlsConnector::from(Arc::new(config)))
        });
        let connector = Connector { tcp, replicas: Arc::new(replicas.collect()) };
        let client = Client::builder(TokioExecutor::new())
            .pool_timer(TokioTimer::new())
            // Well before the server closes it: a request never meets a connection that is just going away.
            .pool_idle_timeout(Duration::from_secs(limits::HTTP_HEAD_TIMEOUT_S / 2))
            .http1_max_buf_size(limits::MAX_HTTP_HEAD)
            .build(connector);
        Self(client)
    }

    /// GET `path` of `host`, the API of a replica. None if it fails, takes longer than `within`, or brings more than
    /// `cap` bytes: what went wrong with one replica changes nothing for the client.
    pub async fn get(&self, host: &str, path: &str, cap: usize, within: Duration) -> Option<(StatusCode, Bytes)> {
        let request = Request::get(format!("https://{host}{path}")).body(Full::default()).ok()?;
        self.send(request, cap, within).await.map(|Response { status, body, .. }| (status, body))
    }

    /// POST `body` as bytes.
    pub async fn post(&self, host: &str, path: &str, body: Bytes, within: Duration) -> Option<Response> {
        let request = Request::builder()
            .method(Method::POST)
            .uri(format!("https://{host}{path}"))
            .header(header::CONTENT_TYPE, "application/octet-stream")
            .body(Full::new(body))
            .ok()?;
        self.send(request, limits::MAX_OUTCOME_ANSWER, within).await
    }

    async fn send(&self, request: Request<Full<Bytes>>, cap: usize, within: Duration) -> Option<Response> {
        let uri = request.uri().clone();
        let exchange = async {
            let response = self.0.request(request).await.map_err(|error| in_full(&error))?;
            let (parts, body) = response.into_parts();
            let body = Limited::new(body, cap).collect().await.map_err(|error| error.to_string())?;
            Ok::<_, String>(Response { status: parts.status, body: body.to_bytes(), headers: parts.headers })
        };
        match tokio::time::timeout(within, exchange).await {
            Ok(Ok(answer)) => Some(answer),
            Ok(Err(error)) => {
                tracing::debug!(%uri, error, "request failed");
                None
            }
            Err(_) => {
                tracing::debug!(%uri, "request timed out");
                None
            }
        }
    }
}

impl crate::Client {
    /// Sends a request to one replica, whatever host its URI names. Only that replica vouches for the response.
    ///
    /// Returns `None` if the request fails, takes longer than `within`, or the response exceeds `cap` bytes.
    #[doc(hidden)]
    pub async fn exchange(
        &self,
        replica: ReplicaId,
        mut request: Request<Bytes>,
        cap: usize,
        within: Duration,
    ) -> Option<hyper::Response<Bytes>> {
        let host = &self.cluster.replicas.get(replica.index())?.api;
        *request.uri_mut() = format!("https://{host}{}", request.uri().path_and_query()?).parse().ok()?;
        let Response { status, body, headers } = self.transport.send(request.map(Full::new), cap, within).await?;
        let mut response = hyper::Response::new(body);
        (*response.status_mut(), *response.headers_mut()) = (status, headers);
        Some(response)
    }
}

/// An error with what caused it.
fn in_full(error: &dyn std::error::Error) -> String {
    let causes = std::iter::successors(Some(error), |error| error.source());
    causes.map(ToString::to_string).collect::<Vec<_>>().join(": ")
}

/// Connects to replicas, and to nobody else.
#[derive(Clone)]
struct Connector {
    tcp: HttpConnector,
    /// By host and port.
    replicas: Arc<BTreeMap<String, TlsConnector>>,
}

impl Service<Uri> for Connector {
    type Response = Link;
    type Error = io::Error;
    type Future = Pin<Box<dyn Future<Output = io::Result<Link>> + Send>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.tcp.poll_ready(context).map_err(io::Error::other)
    }

    fn call(&mut self, uri: Uri) -> Self::Future {
        let host = uri.authority().map(|host| host.as_str().to_lowercase()).unwrap_or_default();
        let tls = self.replicas.get(&host).cloned();
        let connecting = self.tcp.call(uri);
        Box::pin(async move {
            let tls = tls.ok_or_else(|| io::Error::other("the host is not a replica of this cluster"))?;
            let tcp = connecting.await.map_err(|error| io::Error::other(in_full(&error)))?;
            Ok(Link(TokioIo::new(tls.connect(server_name(), tcp.into_inner()).await?)))
        })
    }
}

/// A connection to a replica that has proven its key.
struct Link(TokioIo<TlsStream<TcpStream>>);

impl Connection for Link {
    fn connected(&self) -> Connected {
        Connected::new()
    }
}

impl hyper::rt::Read for Link {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: ReadBufCursor<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_read(cx, buffer)
    }
}

impl hyper::rt::Write for Link {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(cx)
    }
}

/// Times between requests to one replica: doubling, so that one which answers nonsense at once is not hammered.
pub struct Backoff(Duration);

impl Backoff {
    pub fn new() -> Self {
        Self(Duration::from_millis(limits::RETRY_MS.0))
    }

    pub async fn pause(&mut self) {
        tokio::time::sleep(self.0).await;
        self.0 = (self.0 * 2).min(Duration::from_millis(limits::RETRY_MS.1));
    }
}
