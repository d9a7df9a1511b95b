//! The API on a socket: TLS and plain HTTP on one port, fair shares of its connections, bounded time for every step
//! that a client can drag out.
//!
//! # What owners may believe
//!
//! Whoever controls the network between a client and the replicas could answer for all of them, and f + 1 equal answers
//! would prove nothing. So owners' clients speak TLS 1.3 with the replicas' own keys for links, which `cluster.toml`
//! names ([`torrens_client::tls`]), and never anything else: an answer is the word of the replica that it was asked of.
//! The other way, a proof to a signed head with each answer, would cover less: not refusals, outcomes that are a moment
//! old, nor absence of what is not in the state; and it would tell everybody on the way which names an owner asks for.
//!
//! Plain HTTP is answered on the same port, for `/metrics`, `/readyz`, `curl` and whoever believes the network in
//! between: a TLS connection begins with byte 22 (RFC 8446 §5.1), no HTTP request does. Browsers and ACME clients do
//! not take raw keys: if the operator has a certificate for the replica's host name, they are shown that one ([`Tls`]).

use std::convert::Infallible;
use std::future::Future;
use std::io;
use std::net::IpAddr;
use std::pin::Pin;
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use axum::http::{HeaderMap, Request};
use axum::response::Response;
use data_encoding::BASE64;
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use rustls::ServerConfig;
use rustls::server::Acceptor;
use rustls::server::CertificateType;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::{Sleep, timeout};
use tokio_rustls::LazyConfigAcceptor;
use tokio_rustls::server::TlsStream;
use tower_service::Service;

use super::Rates;
use crate::limits;
use torrens_client::internal::post_quantum;
use torrens_core::crypto::digest::Digest;
use torrens_core::internal::MemberSecret;
use torrens_core::throttle::Limit;
use torrens_dns::connections::{Activity, Places, serve_counted};
use torrens_dns::net::TcpListeners;
use torrens_link::internal::link_proof::{self, Role};
use torrens_zone::access::Subnet;

const PLACES: Places = Places {
    all: limits::MAX_HTTP_CONNECTIONS,
    of_one_client: limits::MAX_HTTP_CONNECTIONS_PER_CLIENT,
    newest_first: true,
};

/// First byte of a TLS connection: a record of a handshake.
const TLS_HANDSHAKE: u8 = 22;

/// What a connection is encrypted with, by what its client can take (RFC 7250 §4.1).
#[derive(Clone)]
pub struct Tls {
    /// Of [`torrens_client::tls::server_config_for_owners`].
    pub owners: Arc<ServerConfig>,
    /// With a certificate, if there is one.
    pub others: Option<Arc<ServerConfig>>,
}

impl Tls {
    async fn accept(self, stream: TcpStream) -> io::Result<TlsStream<TcpStream>> {
        let start = LazyConfigAcceptor::new(Acceptor::default(), stream).await?;
        let takes_raw_keys = |types: &[CertificateType]| types.contains(&CertificateType::RawPublicKey);
        let is_owner = start.client_hello().server_cert_types().is_some_and(takes_raw_keys);
        let config = self.others.filter(|_| !is_owner).unwrap_or(self.owners);
        start.into_stream(config).await
    }
}

/// Whether a request came by HTTPS: in its extensions.
#[derive(Clone, Copy, Debug)]
pub(super) struct Encrypted(pub bool);

/// Answers a request for a [link proof](link_proof).
#[derive(Clone)]
pub(crate) struct Prover {
    pub network: Digest,
    pub secret: Arc<MemberSecret>,
}

/// Whether a request asks for attested state roots.
#[derive(Clone, Copy)]
pub(crate) struct Attested(pub bool);

impl<S: Sync> FromRequestParts<S> for Attested {
    type Rejection = Infallible;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, Infallible> {
        let mut parameters = parts.uri.query().unwrap_or_default().split('&');
        Ok(Self(parameters.any(|parameter| parameter.split('=').next() == Some(post_quantum::QUERY))))
    }
}

/// Where a request came from: in its extensions.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Source(pub IpAddr);

impl Source {
    /// Of a request that came from `peer`. A proxy adds whom it has it from at the end of `X-Forwarded-For`; what stands
    /// before that, anybody may have written.
    fn of(peer: IpAddr, headers: &HeaderMap, proxies: &[Subnet]) -> Self {
        let is_proxy = |address: &IpAddr| proxies.iter().any(|network| network.contains(*address));
        let told = headers.get_all("x-forwarded-for").iter().filter_map(|value| value.to_str().ok());
        let told: Vec<&str> = if is_proxy(&peer) { told.flat_map(|value| value.split(',')).collect() } else { vec![] };
        let mut source = peer;
        for address in told.iter().rev() {
            match address.trim().parse::<IpAddr>() {
                Ok(address) if is_proxy(&source) => source = address.to_canonical(),
                _ => break,
            }
        }
        Self(source)
    }
}

/// What a network of clients has to have a share of before anything is done for it.
pub struct Entry {
    /// One costs the replica a signature, and its client nothing.
    pub handshakes: Rates,
    /// Unused: the ACME router applies [`super::acme::Shares`] itself.
    pub acme: Arc<Rates>,
    /// What comes from there is whose they say.
    pub proxies: Vec<Subnet>,
}

/// No limits.
impl Default for Entry {
    fn default() -> Self {
        let unlimited = || Rates::new(None, Vec::new());
        Self { handshakes: unlimited(), acme: Arc::new(unlimited()), proxies: Vec::new() }
    }
}

/// Examines each request before it is routed. Unlike a middleware, this costs no allocation.
pub(crate) trait Dispatch: Send + Sync + 'static {
    fn dispatch(&self, request: &Request<Body>, client: IpAddr) -> Destination<'_>;
}

pub(crate) enum Destination<'a> {
    Router(&'a Router),
    Response(Response),
}

impl Dispatch for Router {
    fn dispatch(&self, _: &Request<Body>, _: IpAddr) -> Destination<'_> {
        Destination::Router(self)
    }
}

/// Serves `router` until dropped; requests that still wait end with it, and clients ask another replica.
pub async fn serve(listener: TcpListener, router: Router, tls: Tls, entry: Entry) {
    serve_on(listener.into(), router, tls, entry, None).await;
}

/// Like [`serve`], on several addresses that share the limits.
pub(crate) async fn serve_on(
    listeners: TcpListeners,
    front: impl Dispatch,
    tls: Tls,
    entry: Entry,
    prover: Option<Prover>,
) {
    let (front, entry) = (Arc::new(front), Arc::new(entry));
    serve_counted(Limit::HttpConnections, PLACES, listeners, |stream, client, activity| {
        let (front, tls, entry) = (Arc::clone(&front), tls.clone(), Arc::clone(&entry));
        let prover = prover.clone();
        async move {
            let within = Duration::from_secs(limits::HTTP_HEAD_TIMEOUT_S);
            let mut first = [0];
            let Ok(Ok(1..)) = timeout(within, stream.peek(&mut first)).await else { return };
            if first[0] == TLS_HANDSHAKE {
                if entry.handshakes.take(client, 1).is_ok() {
                    match timeout(within, tls.accept(stream)).await {
                        Ok(Ok(stream)) => {
                            let challenge = prover.and_then(|Prover { network, secret }| {
                                Some((link_proof::message(stream.get_ref().1, &network, Role::Api)?, secret))
                            });
                            exchange(stream, (client, Encrypted(true)), challenge, &activity, &entry, &*front).await;
                        }
                        Ok(Err(error)) => tracing::debug!(%error, "TLS handshake with an API client failed"),
                        Err(_) => {}
                    }
                }
            } else {
                exchange(stream, (client, Encrypted(false)), None, &activity, &entry, &*front).await;
            }
        }
    })
    .await;
}

/// Requests and answers on one connection, until either side ends it.
async fn exchange<S>(
    stream: S,
    (peer, encrypted): (IpAddr, Encrypted),
    challenge: Option<(Digest, Arc<MemberSecret>)>,
    activity: &Arc<Activity>,
    entry: &Entry,
    front: &dyn Dispatch,
) where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    let io = TokioIo::new(Impatient::new(stream));
    // The limit on handshakes also limits these signatures, because a connection gets only one.
    let challenge = Mutex::new(challenge);
    let service = service_fn(|request: Request<Incoming>| {
        let mut request = request.map(Body::new);
        activity.now();
        let source = Source::of(peer, request.headers(), &entry.proxies);
        request.extensions_mut().insert(source);
        request.extensions_mut().insert(encrypted);
        let take = || challenge.lock().unwrap_or_else(PoisonError::into_inner).take();
        let proof = request.headers().get(link_proof::HEADER).and_then(|_| take());
        let routed = match front.dispatch(&request, source.0) {
            // A router is always ready.
            Destination::Router(router) => Ok(router.clone().call(request)),
            Destination::Response(response) => Err(response),
        };
        async move {
            let mut response = match routed {
                Ok(response) => response.await?,
                Err(response) => response,
            };
            if let Some((message, secret)) = proof {
                let value = BASE64.encode(&secret.countersign(&message).0).try_into().expect("base64 is a valid value");
                response.headers_mut().insert(link_proof::HEADER, value);
            }
            Ok::<_, Infallible>(response)
        }
    });
    let served = hyper::server::conn::http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(Duration::from_secs(limits::HTTP_HEAD_TIMEOUT_S))
        .max_buf_size(limits::MAX_HTTP_HEAD)
        .serve_connection(io, service)
        .await;
    if let Err(error) = served {
        tracing::debug!(%error, "HTTP connection failed");
    }
}

/// A stream that gives up on a peer which does not read what it asked for, and lets one that still sends come to an end.
struct Impatient<S> {
    stream: S,
    /// Runs while a write waits for the peer.
    stalled: Option<Pin<Box<Sleep>>>,
    /// Runs since the last answer.
    ending: Option<Pin<Box<Sleep>>>,
    has_said_all: bool,
}

impl<S> Impatient<S> {
    fn new(stream: S) -> Self {
        Self { stream, stalled: None, ending: None, has_said_all: false }
    }

    fn unless_stalled<T>(&mut self, cx: &mut Context<'_>, written: Poll<io::Result<T>>) -> Poll<io::Result<T>> {
        if written.is_ready() {
            self.stalled = None;
            return written;
        }
        let limit = Duration::from_secs(limits::HTTP_WRITE_TIMEOUT_S);
        let stalled = self.stalled.get_or_insert_with(|| Box::pin(tokio::time::sleep(limit)));
        match stalled.as_mut().poll(cx) {
            Poll::Ready(()) => Poll::Ready(Err(io::ErrorKind::TimedOut.into())),
            Poll::Pending => Poll::Pending,
        }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Impatient<S> {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(cx, buffer)
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncWrite for Impatient<S> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.stream).poll_write(cx, bytes);
        self.unless_stalled(cx, written)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let flushed = Pin::new(&mut self.stream).poll_flush(cx);
        self.unless_stalled(cx, flushed)
    }

    /// Ends in stages (RFC 9112 §9.6): many answers come before the request's body is read, and whoever still sends it
    /// to a closed connection is reset. nginx takes that for a dead replica, and asks it nothing for 10 s: one attacker's
    /// long requests would cut off all who come through it.
    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let Self { stream, ending, has_said_all, .. } = &mut *self;
        let limit = Duration::from_secs(limits::HTTP_END_TIMEOUT_S);
        let ending = ending.get_or_insert_with(|| Box::pin(tokio::time::sleep(limit)));
        if ending.as_mut().poll(cx).is_ready() {
            return Poll::Ready(Ok(()));
        }
        if !*has_said_all {
            ready!(Pin::new(&mut *stream).poll_shutdown(cx))?;
            *has_said_all = true;
        }
        let mut unread = [0; 4096];
        loop {
            let mut buffer = ReadBuf::new(&mut unread);
            let read = ready!(Pin::new(&mut *stream).poll_read(cx, &mut buffer));
            if read.is_err() || buffer.filled().is_empty() {
                return Poll::Ready(Ok(()));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_trusted_proxy_can_name_the_client() {
        let proxies = ["127.0.0.1", "10.0.0.0/8"].map(|network| network.parse().unwrap());
        let source = |peer: &str, told: &[&str]| {
            let mut headers = HeaderMap::new();
            for told in told {
                headers.append("x-forwarded-for", told.parse().unwrap());
            }
            Source::of(peer.parse().unwrap(), &headers, &proxies).0.to_string()
        };
        assert_eq!(source("127.0.0.1", &["198.51.100.1, 192.0.2.1"]), "192.0.2.1");
        assert_eq!(source("127.0.0.1", &["198.51.100.1", "2001:db8::1, 10.0.0.7"]), "2001:db8::1", "two in a row");
        assert_eq!(source("192.0.2.1", &["198.51.100.1"]), "192.0.2.1", "no proxy");
        for told in [&[][..], &["unknown"], &["192.0.2.1,"]] {
            assert_eq!(source("10.0.0.7", told), "10.0.0.7", "{told:?}");
        }
        assert_eq!(source("127.0.0.1", &["10.0.0.7"]), "10.0.0.7", "a proxy's own question");
    }
}
