//! Sends one request to one replica, with limits on time and response size.
//!
//! Requests use TLS, and the replica must prove that it holds its current link key ([`crate::tls`]). An attacker on the
//! path can therefore suppress responses but not forge them. The transport also keeps the client's configuration current,
//! as [`crate::connecting::configuration`] specifies. A replica whose host name fails is reached by IP address ([`torrens_link::connect`]),
//! and one without a direct route through the [proxy](crate::connecting::proxy).

mod pool;
mod target;
#[cfg(test)]
mod tests;

use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use axum::body::Bytes;
use axum::http::{HeaderMap, Request, StatusCode, header};
use tokio::time::{Instant, timeout_at};

use self::pool::{Deadline, Pool};
use self::target::fallbacks;
use crate::Cluster;
use crate::connecting::cluster::Replica;
use crate::connecting::configuration::current::Current;
use crate::connecting::configuration::{ATTESTED_PROOF_PATH, REVISION_HEADER};
use crate::connecting::fetch::{get_by_any_route, get_plain};
use crate::connecting::proxy::Proxy;
use crate::limits;
use torrens_core::committee::{Committee, ReplicaId};
use torrens_core::internal::Backoff;
use torrens_link::connect::AddressBook;
use torrens_registry::limits::MAX_REPLICAS;
use torrens_state::limits::REVISIONS_PER_EPOCH;

/// A restored replica of release 680fe25b answers from its outdated state, with this header. Later ones answer 503.
const RESTORED_HEADER: &str = "torrens-restored";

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
    /// Whether a response may outlast its request's time limit while data keeps arriving.
    accepts_slow_bodies: bool,
    /// See [`crate::Client::for_command`].
    pub(crate) is_for_command: bool,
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
        Self {
            endpoints,
            epoch: cluster.epoch(),
            is_for_quorum: false,
            min_revision: 0,
            accepts_slow_bodies: false,
            is_for_command: false,
            cluster,
            book: Arc::new(book),
        }
    }

    /// Why the last attempt to connect to a replica failed, if it did.
    pub fn connection_error(&self, id: ReplicaId) -> Option<String> {
        let pool = self.endpoints.get(id.index())?.pool.lock().unwrap_or_else(PoisonError::into_inner).clone()?;
        pool.target.last_error()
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

    /// Only for callers that ask all replicas at once and have their own deadline: a Byzantine replica can trickle data.
    pub(crate) fn accepting_slow_bodies(self) -> Self {
        Self { accepts_slow_bodies: true, ..self }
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
        let mut deadline =
            Deadline { at: Instant::now() + within, renewal: self.accepts_slow_bodies.then_some(within) };
        let mut backoff = RETRY;
        loop {
            let pool = self.pool(id)?;
            let result = pool.send(request, cap, &mut deadline).await;
            let is_outdated = match &result {
                Ok(response) => response.revision() > self.cluster.revision(),
                Err(failure) => matches!(failure, Failure::WrongKey(_)),
            };
            if is_outdated && self.accepts_slow_bodies {
                self.follow(&pool, &result, deadline).await;
            } else if is_outdated {
                let _ = timeout_at(deadline.at, self.follow(&pool, &result, deadline)).await;
            }
            let (used, current) = (&pool.target.replica, self.members().replicas.get(id.index())?);
            match result {
                _ if !self.is_current() => return None,
                _ if (used.link, used.identity) != (current.link, current.identity) => {}
                Ok(response) if self.is_for_quorum && response.revision() > self.cluster.revision() => {
                    tracing::debug!(address = used.api, "ignoring a response from an unproven configuration");
                    return None;
                }
                Ok(response)
                    if self.is_for_quorum
                        && response.headers.contains_key(RESTORED_HEADER)
                        && response.status != StatusCode::SERVICE_UNAVAILABLE =>
                {
                    tracing::debug!(address = used.api, "ignoring a response from a restored database");
                    return None;
                }
                Ok(response) if response.status.is_success() && response.revision() < self.min_revision => {
                    tracing::debug!(address = used.api, "ignoring a response from before a forced recovery");
                    return None;
                }
                Ok(response) => return Some(response),
                Err(_) if used.api != current.api => {}
                Err(Failure::WrongKey(_)) if self.cluster.is_switching_keys() && Instant::now() < deadline.at => {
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
    async fn follow(&self, pool: &Arc<Pool>, result: &Result<Response, Failure>, mut deadline: Deadline) {
        let Replica { id, api, link, .. } = &pool.target.replica;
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
                    Some(_) => get_by_any_route(server, ATTESTED_PROOF_PATH, cap, within).await,
                    None => get_plain(server, ATTESTED_PROOF_PATH, cap, within).await,
                };
                accept(reply.ok());
            }
        } else {
            let request = Request::get(ATTESTED_PROOF_PATH).body(Bytes::new()).expect("a valid path");
            accept(pool.send(&request, cap, &mut deadline).await.ok().map(|response| (response.status, response.body)));
        }
        if self.cluster.revision() > known {
            *requested = None;
        }
    }

    fn pool(&self, id: ReplicaId) -> Option<Arc<Pool>> {
        let mut pool = self.endpoints.get(id.index())?.pool.lock().unwrap_or_else(PoisonError::into_inner);
        let replica = self.members().replicas.get(id.index()).filter(|_| self.is_current())?;
        pool.take_if(|pool| pool.target.replica != *replica);
        Some(Arc::clone(pool.get_or_insert_with(|| {
            Arc::new(Pool::new(
                replica.clone(),
                self.cluster.network,
                self.cluster.local(id).map(|it| it.api),
                &self.book,
                self.is_for_command,
            ))
        })))
    }
}

/// Delays between requests to one replica, so that a replica that fails at once is not flooded.
pub const RETRY: Backoff = Backoff::from_millis(limits::RETRY_MS);
