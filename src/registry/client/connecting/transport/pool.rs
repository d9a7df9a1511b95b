//! Reuses the HTTP/1.1 connections to one replica.
//!
//! A new connection costs two round trips. Unlike hyper-util's pool, this one can limit the number of connections, and can
//! open them before they are needed.

use std::error::Error;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use axum::body::Bytes;
use axum::http::{HeaderValue, Request, Uri, header};
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper::client::conn::http1::{self, SendRequest};
use hyper_util::rt::TokioIo;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout_at};

use super::target::Target;
use super::{Failure, Response};
use crate::connecting::cluster::Replica;
use crate::limits::{COMMAND_CONNECTIONS, EARLY_CONNECTIONS, HTTP_HEAD_TIMEOUT_S, MAX_HTTP_HEAD};
use torrens_core::crypto::digest::Digest;
use torrens_link::connect::AddressBook;
use torrens_link::internal::link_proof;

/// Well below the server's timeout, so that no request uses a connection that is closing.
const MAX_IDLE: Duration = Duration::from_secs(HTTP_HEAD_TIMEOUT_S / 2);

/// Connections to one address that are authenticated by one key.
pub(super) struct Pool {
    pub target: Arc<Target>,
    /// The most recently used connection is last.
    idle: Mutex<Vec<Connection>>,
    released: Notify,
    /// One permit for each connection that may be open or opening.
    slots: Arc<Semaphore>,
    /// Connections that were opened in advance, and that no request has claimed yet.
    early: Mutex<Vec<Opening>>,
}

struct Connection {
    sender: SendRequest<Full<Bytes>>,
    /// What the replica has yet to countersign. No response leaves the pool before that.
    challenge: Option<Digest>,
    idle_since: Instant,
    _slot: OwnedSemaphorePermit,
}

/// Holds one task. Dropping the set cancels the handshake.
type Opening = JoinSet<Result<Connection, Failure>>;

/// When a request fails.
#[derive(Clone, Copy)]
pub(super) struct Deadline {
    pub at: Instant,
    /// The time that remains after each part of the response body, if progress postpones the deadline.
    pub renewal: Option<Duration>,
}

impl Deadline {
    async fn limit<T>(self, step: impl Future<Output = T>) -> Result<T, Failure> {
        timeout_at(self.at, step).await.map_err(|_| Failure::Other("timed out".into()))
    }
}

impl Connection {
    fn open(target: &Arc<Target>, slot: OwnedSemaphorePermit) -> Opening {
        let target = Arc::clone(target);
        Opening::from_iter([async move {
            let link = target.connect().await?;
            let challenge = target.challenge(&link)?;
            let stream = TokioIo::new(link);
            let (sender, driver) =
                http1::Builder::new().max_buf_size(MAX_HTTP_HEAD).handshake(stream).await.map_err(failed)?;
            // The task ends when the sender is dropped, or the replica closes the connection.
            tokio::spawn(driver);
            Ok(Self { sender, challenge, idle_since: Instant::now(), _slot: slot })
        }])
    }

    fn is_usable(&self) -> bool {
        !self.sender.is_closed() && self.idle_since.elapsed() < MAX_IDLE
    }
}

impl Pool {
    pub fn new(
        replica: Replica,
        network: Digest,
        local: Option<SocketAddr>,
        book: &Arc<AddressBook>,
        is_for_command: bool,
    ) -> Self {
        let target = Arc::new(Target::new(replica, network, local, Arc::clone(book)));
        let slots = Arc::new(Semaphore::new(if is_for_command { COMMAND_CONNECTIONS } else { Semaphore::MAX_PERMITS }));
        let count = if is_for_command { EARLY_CONNECTIONS } else { 0 };
        let early = (0..count).filter_map(|_| Arc::clone(&slots).try_acquire_owned().ok());
        let early = Mutex::new(early.map(|slot| Connection::open(&target, slot)).collect());
        Self { target, idle: Mutex::default(), released: Notify::new(), slots, early }
    }

    /// Uses only the path and query of the request's URI. Cancelling a request that was sent closes its connection.
    pub async fn send(
        self: &Arc<Self>,
        request: &Request<Bytes>,
        cap: usize,
        deadline: &mut Deadline,
    ) -> Result<Response, Failure> {
        let (connection, response) = deadline.limit(self.start(request)).await??;
        let ((parts, mut incoming), mut body) = (response.into_parts(), Vec::new());
        while let Some(frame) = deadline.limit(incoming.frame()).await? {
            let data = frame.map_err(failed)?.into_data().unwrap_or_default();
            if data.len() > cap - body.len() {
                return Err(Failure::Other(format!("the response exceeds {cap} bytes")));
            }
            body.extend_from_slice(&data);
            if let Some(renewal) = deadline.renewal {
                deadline.at = Instant::now() + renewal;
            }
        }
        self.release(Connection { idle_since: Instant::now(), ..connection });
        Ok(Response { status: parts.status, body: body.into(), headers: parts.headers })
    }

    /// Sends the request, and waits for the head of the response.
    async fn start(
        self: &Arc<Self>,
        request: &Request<Bytes>,
    ) -> Result<(Connection, hyper::Response<Incoming>), Failure> {
        let (api, mut request) = (&self.target.replica.api, request.clone().map(Full::new));
        *request.uri_mut() = request.uri().path_and_query().cloned().map(Uri::from).unwrap_or_default();
        let host = HeaderValue::from_str(api.strip_suffix(":443").unwrap_or(api)).map_err(failed)?;
        request.headers_mut().entry(header::HOST).or_insert(host);
        loop {
            let (mut connection, is_reused) = self.acquire().await?;
            // If the replica has closed the connection, the next call returns the request unsent.
            let _ = connection.sender.ready().await;
            match connection.challenge {
                Some(_) => request.headers_mut().insert(link_proof::HEADER, HeaderValue::from(1)),
                None => request.headers_mut().remove(link_proof::HEADER),
            };
            match connection.sender.try_send_request(request).await {
                Ok(response) => {
                    if let Some(challenge) = connection.challenge.take() {
                        self.target.check_proof(&challenge, response.headers())?;
                    }
                    return Ok((connection, response));
                }
                Err(mut error) => match error.take_message().filter(|_| is_reused) {
                    Some(unsent) => request = unsent,
                    None => return Err(failed(error.into_error())),
                },
            }
        }
    }

    /// An idle connection or a new one, whichever is available first. Also returns whether it was idle.
    async fn acquire(self: &Arc<Self>) -> Result<(Connection, bool), Failure> {
        let mut opening = Opening::new();
        let idle = tokio::select! {
            biased;
            idle = self.next_idle() => idle,
            opened = self.open(&mut opening) => return Ok((opened?, false)),
        };
        if !opening.is_empty() {
            let pool = Arc::clone(self);
            tokio::spawn(async move {
                if let Some(Ok(Ok(connection))) = opening.join_next().await {
                    pool.release(connection);
                }
            });
        }
        Ok((idle, true))
    }

    /// The caller owns `opening`, so that the handshake can continue if this future is dropped.
    async fn open(&self, opening: &mut Opening) -> Result<Connection, Failure> {
        *opening = loop {
            let early = self.early.lock().unwrap_or_else(PoisonError::into_inner).pop();
            let Some(mut early) = early else {
                break Connection::open(&self.target, Arc::clone(&self.slots).acquire_owned().await.map_err(failed)?);
            };
            match early.try_join_next() {
                None => break early,
                Some(Ok(Ok(connection))) if connection.is_usable() => return Ok(connection),
                // An earlier failure says nothing about the present.
                Some(_) => {}
            }
        };
        opening.join_next().await.expect("the set has one task").map_err(failed)?
    }

    async fn next_idle(&self) -> Connection {
        loop {
            let mut released = pin!(self.released.notified());
            released.as_mut().enable();
            if let Some(connection) = self.take_idle() {
                return connection;
            }
            released.await;
        }
    }

    fn take_idle(&self) -> Option<Connection> {
        let mut idle = self.idle.lock().unwrap_or_else(PoisonError::into_inner);
        std::iter::from_fn(|| idle.pop()).find(Connection::is_usable)
    }

    fn release(&self, connection: Connection) {
        self.idle.lock().unwrap_or_else(PoisonError::into_inner).push(connection);
        self.released.notify_one();
    }
}

/// Describes an error with its causes.
fn failed(error: impl Error) -> Failure {
    let causes = std::iter::successors(Some(&error as &dyn Error), |&error| error.source());
    Failure::Other(causes.map(ToString::to_string).collect::<Vec<_>>().join(": "))
}
