//! Connections to a founder's API port, authenticated by its link key.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use anyhow::Context;
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::{TlsAcceptor, TlsConnector, client, server};

use crate::config::listen::Addresses;
use crate::limits::{INVITATION_TIMEOUT, MAX_INVITATION_CONNECTIONS, MAX_INVITATION_CONNECTIONS_PER_CLIENT};
use torrens_core::committee::ReplicaId;
use torrens_core::crypto::ed25519::{PublicKey, SecretKey};
use torrens_core::throttle::Limit;
use torrens_dns::connections::{Places, serve_counted};
use torrens_link::connect::{fallback, race};
use torrens_link::net::{self, TcpListeners};
use torrens_link::tls::{self, Pinned};

/// Connects to the holder of `link` at `address`, or at `ip` if the host name fails.
pub(super) async fn connect(address: &str, ip: IpAddr, link: PublicKey) -> io::Result<client::TlsStream<TcpStream>> {
    let config = Arc::new(tls::client_config_of_owner(Pinned::new([(ReplicaId(0), link)])));
    let attempt = |address: SocketAddr| {
        let connector = TlsConnector::from(Arc::clone(&config));
        async move {
            let stream = timeout(INVITATION_TIMEOUT, TcpStream::connect(address)).await??;
            timeout(INVITATION_TIMEOUT, connector.connect(tls::server_name(), stream)).await?
        }
    };
    let connected = race(address, fallback(address, ip).as_slice(), attempt).await;
    connected.map(|(_, stream)| stream).map_err(|error| io::Error::other(error.to_string()))
}

pub(super) struct Listener(TcpListeners, TlsAcceptor);

impl Listener {
    pub fn bind(listen: &Addresses, link: &SecretKey) -> anyhow::Result<Self> {
        let bind = |binding: net::Binding| net::listen(binding.bind_tcp()?, MAX_INVITATION_CONNECTIONS as u32);
        let listeners: io::Result<TcpListeners> = listen.bindings().map(bind).collect();
        let listeners = listeners.with_context(|| format!("cannot listen on {listen}"))?;
        Ok(Self(listeners, Arc::new(tls::server_config_for_owners(link)).into()))
    }

    /// Proves the link key to each client, and passes the connection to `handle`. Runs until it is dropped.
    pub async fn serve<F: Future + Send>(
        self,
        handle: impl Fn(server::TlsStream<TcpStream>, IpAddr) -> F + Clone + Send + Sync + 'static,
    ) {
        let Self(listeners, acceptor) = self;
        let places = Places {
            all: MAX_INVITATION_CONNECTIONS,
            of_one_client: MAX_INVITATION_CONNECTIONS_PER_CLIENT,
            newest_first: true,
        };
        serve_counted(Limit::HttpConnections, places, listeners, |stream, source, _| {
            let (handshake, handle) = (timeout(INVITATION_TIMEOUT, acceptor.accept(stream)), handle.clone());
            async move {
                if let Ok(Ok(stream)) = handshake.await {
                    handle(stream, source).await;
                }
            }
        })
        .await;
    }
}
