//! Sends one request to one replica, with limits on time and response size.
//!
//! Requests use TLS, and the replica must prove that it holds its current link key ([`crate::tls`]). An attacker on the
//! path can therefore suppress responses but not forge them. The transport also keeps the client's configuration current,
//! as [`crate::configuration`] specifies. A replica whose host name fails is reached by IP address ([`connect`]),
//! and one without a direct route through the [proxy](crate::proxy).

use std::error::Error;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Poll};
use std::time::Duration;

use axum::body::Bytes;
use axum::http::{HeaderMap, Request, StatusCode, Uri, header};
use http_body_util::{BodyExt, Full, Limited};
use hyper::rt::ReadBufCursor;
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::{Connected, Connection};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use tokio::net::TcpStream;
use tokio::time::{Instant, timeout, timeout_at};
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tower_service::Service;

use crate::Cluster;
use crate::cluster::Replica;
use crate::configuration::current::Current;
use crate::configuration::{PROOF_PATH, REVISION_HEADER};
use crate::fetch::{get_by_any_route, get_plain};
use crate::internal::RESTORED_HEADER;
use crate::limits;
use crate::proxy::{self, Attempt, Proxy};
use crate::tls::{Pinned, client_config_of_owner, server_name};
use torrens_core::committee::{Committee, ReplicaId};
use torrens_core::internal::Backoff;
use torrens_link::connect::{self, AddressBook};
use torrens_registry::limits::MAX_REPLICAS;
use torrens_state::limits::REVISIONS_PER_EPOCH;

/// Reaches the members of one epoch by their seats. All requests fail once the client knows a later epoch, so replies
/// from different epochs are never counted together. See [`crate::Client::across_epochs`].
#[derive(Clone)]
pub struct Transport {
    cluster: Current,
    epoch: u64,
    /// Whether to discard responses from a restored database, or from a configuration that the client could not obtain.
    is_for_quorum: bool,
    /// Successful responses that claim a lower revision are discarded.
    min_revision: u64,
    /// Indexed by seat.
    endpoints: Arc<[Endpoint]>,
    book: Arc<AddressBook>,
}

#[derive(Default)]
struct Endpoint {
    /// Created on first use, and replaced when the replica's address or key changes.
    pool: Mutex<Option<Arc<Pool>>>,
    /// When the last unsuccessful request for a configuration proof began. Locked during such a request.
    proof_requested: tokio::sync::Mutex<Option<Instant>>,
}

/// Connections to one address that are authenticated by one key.
struct Pool {
    replica: Replica,
    http: Client<Connector, Full<Bytes>>,
    target: Arc<Target>,
}

#[derive(Debug, thiserror::Error)]
enum Failure {
    /// With the addresses of the servers that presented another key.
    #[error("the server's TLS key is not the replica's link key")]
    WrongKey(Vec<String>),
    #[error("{0}")]
    Other(String),
}

impl Failure {
    fn into_wrong_keys(self) -> Vec<String> {
        match self {
            Self::WrongKey(servers) => servers,
            Self::Other(_) => Vec::new(),
        }
    }
}

impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Self {
        Self::Other(error.to_string())
    }
}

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

    /// The revision of the configuration that the replica claims to have, or 0.
    fn revision(&self) -> u64 {
        self.headers.get(REVISION_HEADER).and_then(|value| value.to_str().ok()?.parse().ok()).unwrap_or(0)
    }
}

impl Transport {
    pub(crate) fn new(cluster: Current, book: AddressBook) -> Self {
        let endpoints = (0..MAX_REPLICAS).map(|_| Endpoint::default()).collect();
        Self { endpoints, epoch: cluster.epoch(), is_for_quorum: false, min_revision: 0, cluster, book: Arc::new(book) }
    }

    /// Why the last attempt to connect to a replica failed, if it did.
    pub fn connection_error(&self, id: ReplicaId) -> Option<String> {
        let pool = self.endpoints.get(id.index())?.pool.lock().unwrap_or_else(PoisonError::into_inner).clone()?;
        pool.target.error.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// The addresses to try if the replica's host name fails.
    pub(crate) fn fallbacks(&self, replica: &Replica) -> Vec<SocketAddr> {
        fallbacks(replica, &self.book)
    }

    /// Shares this one's connections.
    pub(crate) fn in_current_epoch(&self) -> Self {
        Self { epoch: self.cluster.epoch(), ..self.clone() }
    }

    /// A replica with a newer configuration may have left the cluster, and then sees no later changes.
    pub(crate) fn for_quorum_read(&self) -> Self {
        Self { is_for_quorum: true, ..self.clone() }
    }

    /// For votes. A correct replica that has missed a forced recovery may still serve the lost history.
    pub(crate) fn without_lost_history(&self) -> Self {
        Self { min_revision: self.cluster.recovery_epoch() * REVISIONS_PER_EPOCH, ..self.clone() }
    }

    pub fn epoch(&self) -> u64 {
        self.epoch
    }

    pub(crate) fn is_current(&self) -> bool {
        self.cluster.epoch() == self.epoch
    }

    /// The cluster in this epoch.
    pub fn members(&self) -> &Cluster {
        &self.cluster.view(self.epoch).cluster
    }

    pub fn committee(&self) -> &Committee {
        &self.members().committee
    }

    /// The id of the member at `seat` that stays the same in other epochs.
    pub(crate) fn peer_id(&self, seat: ReplicaId) -> ReplicaId {
        self.cluster.view(self.epoch).peer_ids.get(seat.index()).copied().unwrap_or(seat)
    }

    pub(crate) fn cluster(&self) -> &Current {
        &self.cluster
    }

    /// Returns `None` if the request fails, takes longer than `within`, or the response exceeds `cap` bytes.
    pub async fn get(&self, id: ReplicaId, path: &str, cap: usize, within: Duration) -> Option<(StatusCode, Bytes)> {
        let request = Request::get(path).body(Bytes::new()).ok()?;
        self.send(id, &request, cap, within).await.map(|Response { status, body, .. }| (status, body))
    }

    /// Posts `body` as `application/octet-stream`.
    pub async fn post(&self, id: ReplicaId, path: &str, body: Bytes, within: Duration) -> Option<Response> {
        let request = Request::post(path).header(header::CONTENT_TYPE, "application/octet-stream").body(body).ok()?;
        self.send(id, &request, limits::MAX_OUTCOME_ANSWER, within).await
    }

    /// Sends a request to one replica, whatever host its URI names. Only that replica vouches for the response.
    ///
    /// Returns `None` if the request fails, takes longer than `within`, or the response exceeds `cap` bytes.
    pub async fn exchange(
        &self,
        replica: ReplicaId,
        request: Request<Bytes>,
        cap: usize,
        within: Duration,
    ) -> Option<hyper::Response<Bytes>> {
        let Response { status, body, headers } = self.send(replica, &request, cap, within).await?;
        let mut response = hyper::Response::new(body);
        (*response.status_mut(), *response.headers_mut()) = (status, headers);
        Some(response)
    }

    /// Whether the replica is running and, after the client has followed it, claims no newer configuration.
    pub(crate) async fn confirms_configuration(&self, id: ReplicaId) -> bool {
        let request = Request::get("/v1/head").body(Bytes::new()).expect("a valid path");
        let within = Duration::from_millis(limits::REQUEST_TIMEOUT_MS);
        self.send(id, &request, limits::MAX_OUTCOME_ANSWER, within).await.is_some_and(|response| {
            [StatusCode::OK, StatusCode::NOT_FOUND].contains(&response.status)
                && response.revision() <= self.cluster.revision()
        })
    }

    /// Repeats the request if the replica's address or key changes meanwhile. Replicas execute a request only once.
    async fn send(&self, id: ReplicaId, request: &Request<Bytes>, cap: usize, within: Duration) -> Option<Response> {
        let (deadline, mut backoff) = (Instant::now() + within, RETRY);
        loop {
            let pool = self.pool(id)?;
            let result = timeout_at(deadline, pool.send(request, cap)).await;
            let result = result.unwrap_or_else(|_| Err(Failure::Other("timed out".into())));
            let is_outdated = match &result {
                Ok(response) => response.revision() > self.cluster.revision(),
                Err(failure) => matches!(failure, Failure::WrongKey(_)),
            };
            if is_outdated {
                let _ = timeout_at(deadline, self.follow(&pool, &result)).await;
            }
            let (used, current) = (&pool.replica, self.members().replicas.get(id.index())?);
            match result {
                _ if !self.is_current() => return None,
                _ if used.link != current.link => {}
                Ok(response) if self.is_for_quorum && response.revision() > self.cluster.revision() => {
                    tracing::debug!(address = used.api, "ignoring a response from an unproven configuration");
                    return None;
                }
                Ok(response) if self.is_for_quorum && response.headers.contains_key(RESTORED_HEADER) => {
                    tracing::debug!(address = used.api, "ignoring a response from a restored database");
                    return None;
                }
                Ok(response) if response.status.is_success() && response.revision() < self.min_revision => {
                    tracing::debug!(address = used.api, "ignoring a response from before a forced recovery");
                    return None;
                }
                Ok(response) => return Some(response),
                Err(_) if used.api != current.api => {}
                Err(Failure::WrongKey(_)) if self.cluster.is_switching_keys() && Instant::now() < deadline => {
                    tokio::time::sleep(backoff.next_delay()).await;
                }
                Err(error) => {
                    tracing::debug!(address = used.api, uri = %request.uri(), %error, "request failed");
                    return None;
                }
            }
        }
    }

    /// Fetches the configuration from a replica that claimed a newer revision in `result`, or else presented an unknown key.
    async fn follow(&self, pool: &Pool, result: &Result<Response, Failure>) {
        let Replica { id, api, link, .. } = &pool.replica;
        let mut requested = self.endpoints[id.index()].proof_requested.lock().await;
        let is_resolved = match result {
            Ok(response) => response.revision() <= self.cluster.revision(),
            Err(_) => self.cluster.replicas.get(id.index()).is_none_or(|current| current.link != *link),
        };
        let pause = Duration::from_millis(limits::CONFIGURATION_RETRY_MS);
        if is_resolved || requested.is_some_and(|at| at.elapsed() < pause) {
            return;
        }
        *requested = Some(Instant::now());
        let (known, cap) = (self.cluster.revision(), limits::MAX_CONFIGURATION_PROOF);
        let accept = |reply: Option<(StatusCode, Bytes)>| {
            if let Some((StatusCode::OK, proof)) = reply
                && let Err(error) = self.cluster.accept(&proof)
            {
                tracing::debug!(address = api, %error, "ignoring a configuration");
            }
        };
        if let Err(Failure::WrongKey(servers)) = result {
            let within = Duration::from_millis(limits::REQUEST_TIMEOUT_MS);
            for server in servers {
                // `NO_PROXY` may list the replica's host name, while `server` is an IP address.
                let reply = match Proxy::for_target(api) {
                    Some(_) => get_by_any_route(server, PROOF_PATH, cap, within).await,
                    None => get_plain(server, PROOF_PATH, cap, within).await,
                };
                accept(reply.ok());
            }
        } else {
            let request = Request::get(PROOF_PATH).body(Bytes::new()).expect("a valid path");
            accept(pool.send(&request, cap).await.ok().map(|response| (response.status, response.body)));
        }
        if self.cluster.revision() > known {
            *requested = None;
        }
    }

    fn pool(&self, id: ReplicaId) -> Option<Arc<Pool>> {
        let mut pool = self.endpoints.get(id.index())?.pool.lock().unwrap_or_else(PoisonError::into_inner);
        let replica = self.members().replicas.get(id.index()).filter(|_| self.is_current())?;
        pool.take_if(|pool| pool.replica != *replica);
        Some(Arc::clone(pool.get_or_insert_with(|| Arc::new(Pool::new(replica.clone(), &self.book)))))
    }
}

impl Pool {
    fn new(replica: Replica, book: &Arc<AddressBook>) -> Self {
        let tls = TlsConnector::from(Arc::new(client_config_of_owner(Pinned::new([(replica.id, replica.link)]))));
        let (book, error, prefers_proxy) = (Arc::clone(book), Mutex::default(), AtomicBool::new(false));
        let target = Arc::new(Target { replica: replica.clone(), tls, book, error, prefers_proxy });
        let http = Client::builder(TokioExecutor::new())
            .pool_timer(TokioTimer::new())
            // Well below the server's timeout, so that no request uses a connection that is closing.
            .pool_idle_timeout(Duration::from_secs(limits::HTTP_HEAD_TIMEOUT_S / 2))
            .http1_max_buf_size(limits::MAX_HTTP_HEAD)
            .build(Connector(Arc::clone(&target)));
        Self { replica, http, target }
    }

    /// Uses only the path and query of the request's URI.
    async fn send(&self, request: &Request<Bytes>, cap: usize) -> Result<Response, Failure> {
        let path = request.uri().path_and_query().map_or("/", |path| path.as_str());
        let uri = format!("https://{}{path}", self.replica.api).parse::<Uri>();
        let mut request = request.clone().map(Full::new);
        *request.uri_mut() = uri.map_err(|error| Failure::Other(error.to_string()))?;
        let response = self.http.request(request).await.map_err(|error| {
            match error.source().and_then(|cause| cause.downcast_ref()) {
                Some(Failure::WrongKey(servers)) => Failure::WrongKey(servers.clone()),
                _ => Failure::Other(in_full(&error)),
            }
        })?;
        let (parts, body) = response.into_parts();
        let body = Limited::new(body, cap).collect().await.map_err(|error| Failure::Other(error.to_string()))?;
        Ok(Response { status: parts.status, body: body.to_bytes(), headers: parts.headers })
    }
}

/// An error with its causes.
fn in_full(error: &dyn Error) -> String {
    let causes = std::iter::successors(Some(error), |&error| error.source());
    causes.map(ToString::to_string).collect::<Vec<_>>().join(": ")
}

fn fallbacks(replica: &Replica, book: &AddressBook) -> Vec<SocketAddr> {
    book.get(&replica.api).into_iter().chain(connect::fallback(&replica.api, replica.dns.ip())).collect()
}

/// The holder of one key, at whichever of its addresses works.
struct Target {
    replica: Replica,
    tls: TlsConnector,
    book: Arc<AddressBook>,
    /// Why the last connection could not be opened.
    error: Mutex<Option<String>>,
    /// Whether the last connection went through the proxy. That route then gets the head start.
    prefers_proxy: AtomicBool,
}

/// Why a route failed.
struct RouteError {
    message: String,
    /// The addresses of the servers that presented another key.
    wrong_keys: Vec<String>,
}

impl Target {
    async fn connect(self: Arc<Self>) -> Result<Link, Failure> {
        let (api, fallbacks) = (&self.replica.api, fallbacks(&self.replica, &self.book));
        let mut routes: Vec<Attempt<'_, Link, RouteError>> = Vec::new();
        if let Some(proxy) = Proxy::for_target(api) {
            let deadline = Instant::now() + proxy::TIMEOUT;
            let mut addresses: Vec<String> = fallbacks.iter().map(ToString::to_string).collect();
            addresses.dedup();
            addresses.retain(|address| proxy.applies_to(address));
            for address in std::iter::once(api.clone()).chain(addresses) {
                routes.push(Box::pin(self.connect_through(proxy, address, deadline)));
            }
        }
        let place = usize::from(self.prefers_proxy.load(Ordering::Relaxed)).min(routes.len());
        routes.insert(place, Box::pin(self.connect_directly(&fallbacks)));

        let result = proxy::race(routes, Duration::from_millis(limits::ATTEMPT_DELAY_MS)).await;
        let result = result.map_err(|errors| {
            let mut messages: Vec<&str> = errors.iter().map(|error| error.message.as_str()).collect();
            messages.dedup();
            let message = messages.join("; ");
            RouteError { message, wrong_keys: errors.into_iter().flat_map(|error| error.wrong_keys).collect() }
        });
        *self.error.lock().unwrap_or_else(PoisonError::into_inner) = result.as_ref().err().map(|it| it.message.clone());
        result.map_err(|RouteError { message, mut wrong_keys }| {
            wrong_keys.dedup();
            if wrong_keys.is_empty() { Failure::Other(message) } else { Failure::WrongKey(wrong_keys) }
        })
    }

    async fn connect_directly(&self, fallbacks: &[SocketAddr]) -> Result<Link, RouteError> {
        let result = connect::race(&self.replica.api, fallbacks, |address| open(address, self.tls.clone())).await;
        let (address, link) = result.map_err(|failed| {
            let message = failed.to_string();
            let wrong_keys = failed.attempts.into_iter().flat_map(|(_, failure)| failure.into_wrong_keys());
            RouteError { message, wrong_keys: wrong_keys.collect() }
        })?;
        self.book.record(&self.replica.api, address);
        self.prefers_proxy.store(false, Ordering::Relaxed);
        Ok(link)
    }

    async fn connect_through(&self, proxy: &Proxy, address: String, deadline: Instant) -> Result<Link, RouteError> {
        let failed = |message| RouteError { message, wrong_keys: Vec::new() };
        let opening = async {
            let tunnel = proxy.tunnel(&address).await.map_err(failed)?;
            authenticate(tunnel, &address, &self.tls)
                .await
                .map_err(|failure| RouteError { message: proxy.error(&failure), wrong_keys: failure.into_wrong_keys() })
        };
        let link = timeout_at(deadline, opening).await.map_err(|_| failed(proxy.error("timed out")))??;
        self.prefers_proxy.store(true, Ordering::Relaxed);
        Ok(link)
    }
}

async fn open(address: SocketAddr, tls: TlsConnector) -> Result<Link, Failure> {
    let opening = async {
        let tcp = timeout(Duration::from_millis(limits::CONNECT_TIMEOUT_MS), TcpStream::connect(address)).await;
        let tcp = tcp.map_err(io::Error::from)??;
        tcp.set_nodelay(true)?;
        authenticate(tcp, &address.to_string(), &tls).await
    };
    // As long as the longest request may wait for a replica that is busy.
    timeout(Duration::from_millis(limits::CLIENT_TIMEOUT_MS), opening).await.map_err(io::Error::from)?
}

/// Runs the TLS handshake with the server at `address`, which must prove the pinned key.
async fn authenticate(stream: TcpStream, address: &str, tls: &TlsConnector) -> Result<Link, Failure> {
    match tls.connect(server_name(), stream).await {
        Ok(stream) => Ok(Link(TokioIo::new(stream))),
        Err(error) => match error.get_ref().and_then(|cause| cause.downcast_ref()) {
            Some(rustls::Error::InvalidCertificate(_)) => Err(Failure::WrongKey(vec![address.to_owned()])),
            _ => Err(error.into()),
        },
    }
}

#[derive(Clone)]
struct Connector(Arc<Target>);

impl Service<Uri> for Connector {
    type Response = Link;
    type Error = Failure;
    type Future = Pin<Box<dyn Future<Output = Result<Link, Failure>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Failure>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, _: Uri) -> Self::Future {
        Box::pin(Arc::clone(&self.0).connect())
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

/// Delays between requests to one replica, so that a replica that fails at once is not flooded.
pub const RETRY: Backoff = Backoff::from_millis(limits::RETRY_MS);
