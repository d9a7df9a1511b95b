//! Opens a TLS connection to a replica: by its host name, by a known IP address, or through the proxy.

use std::io;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use axum::http::HeaderMap;
use data_encoding::BASE64;
use tokio::net::TcpStream;
use tokio::time::{Instant, timeout, timeout_at};
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use super::Failure;
use crate::connecting::cluster::Replica;
use crate::connecting::proxy::{self, Attempt, Proxy};
use crate::limits;
use crate::tls::{Pinned, client_config_of_owner, server_name};
use torrens_core::crypto::digest::Digest;
use torrens_core::internal::Countersignature;
use torrens_link::connect::{self, AddressBook};
use torrens_link::internal::link_proof::{self, Role};

/// A connection to a replica that has proven its key.
type Link = TlsStream<TcpStream>;

pub(super) fn fallbacks(replica: &Replica, book: &AddressBook) -> Vec<SocketAddr> {
    book.get(&replica.api).into_iter().chain(connect::fallback(&replica.api, replica.dns.ip())).collect()
}

/// The holder of one key, at whichever of its addresses works.
pub(super) struct Target {
    /// Where the replica listens, if it is on this machine.
    local: Option<SocketAddr>,
    pub replica: Replica,
    network: Digest,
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
    pub fn new(replica: Replica, network: Digest, local: Option<SocketAddr>, book: Arc<AddressBook>) -> Self {
        let tls = TlsConnector::from(Arc::new(client_config_of_owner(Pinned::new([(replica.id, replica.link)]))));
        Self { local, replica, network, tls, book, error: Mutex::default(), prefers_proxy: AtomicBool::new(false) }
    }

    pub fn last_error(&self) -> Option<String> {
        self.error.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// What the replica must countersign on this connection, if its identity is a post-quantum key.
    pub fn challenge(&self, link: &Link) -> Result<Option<Digest>, Failure> {
        let message = || link_proof::message(link.get_ref().1, &self.network, Role::Api);
        let required = || message().ok_or_else(|| self.fail("the server did not negotiate X25519MLKEM768"));
        self.replica.identity.is_post_quantum().then(required).transpose()
    }

    /// Verifies the replica's answer to a [challenge](Self::challenge).
    pub fn check_proof(&self, challenge: &Digest, headers: &HeaderMap) -> Result<(), Failure> {
        let proof = headers.get(link_proof::HEADER).and_then(|value| BASE64.decode(value.as_bytes()).ok());
        let is_proven = proof.is_some_and(|proof| Countersignature(proof).verify(&self.replica.identity, challenge));
        if is_proven { Ok(()) } else { Err(self.fail("the server did not prove the replica's post-quantum key")) }
    }

    fn fail(&self, why: &str) -> Failure {
        *self.error.lock().unwrap_or_else(PoisonError::into_inner) = Some(why.into());
        Failure::Other(why.into())
    }

    pub async fn connect(&self) -> Result<Link, Failure> {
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
        let fallbacks = [self.local.as_slice(), fallbacks].concat();
        let result = connect::race(&self.replica.api, &fallbacks, |address| open(address, self.tls.clone())).await;
        let (address, link) = result.map_err(|failed| {
            let message = failed.to_string();
            let wrong_keys = failed.attempts.into_iter().flat_map(|(_, failure)| failure.into_wrong_keys());
            RouteError { message, wrong_keys: wrong_keys.collect() }
        })?;
        if Some(address) != self.local {
            self.book.record(&self.replica.api, address);
        }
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
        Ok(stream) => Ok(stream),
        Err(error) => match error.get_ref().and_then(|cause| cause.downcast_ref()) {
            Some(rustls::Error::InvalidCertificate(_)) => Err(Failure::WrongKey(vec![address.to_owned()])),
            _ => Err(error.into()),
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::connecting::cluster::tests::cluster_of;

    /// An attacker on the path could replay early data.
    #[test]
    fn tls_early_data_is_disabled() {
        let apis = [5304, 5324, 5344, 5364].map(|port| format!("127.0.0.1:{port}"));
        let target = Target::new(cluster_of(&apis).replicas[0].clone(), Digest::ZERO, None, Arc::default());
        assert!(!target.tls.config().enable_early_data);
    }
}
