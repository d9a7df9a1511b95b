//! Outbound links, on which this replica sends messages.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use rand_core::{OsRng, RngCore};
use tokio::io::{AsyncRead, AsyncWrite, split};
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tokio_rustls::client::TlsStream;

use super::about::About;
use super::announce;
use super::frame::{Frame, write_message};
use super::link::{LinkError, exchange_hello, handshake_error, in_time, write_all};
use super::proof;
use super::routes::{LinkKeys, Route};
use super::shared::PeerEvent;
use super::shared::Shared;
use super::shared::{NoLink, Peer};
use crate::connect::{distinct, resolve};
use crate::limits::{
    HANDSHAKE_TIMEOUT_MS, LOOKUP_TIMEOUT_MS, PING_INTERVAL_MS, RECONNECT, RECONNECT_FIRST_MS, RECONNECT_LAST_MS,
    WRITE_BATCH,
};
use crate::tls;
use torrens_core::committee::ReplicaId;

/// Failed attempts after which an unreachable peer is a warning. Fewer are normal while a peer restarts.
const WARN_AFTER: u64 = 8;

pub struct Dialer {
    pub peer: ReplicaId,
    pub shared: Arc<Shared>,
}

#[derive(PartialEq, Eq)]
enum Ended {
    PeerLeft,
    NodeGone,
}

impl Dialer {
    /// Maintains a link whenever `self.peer` is a current peer, until the replica stops.
    pub async fn run(self) {
        let (mut routes, state) = (self.shared.routes.subscribe(), &self.shared.peers[self.peer.index()]);
        while routes.wait_for(|routes| routes.peers.contains_key(&self.peer)).await.is_ok() {
            let (reached, addresses) = watch::channel(None);
            let ended = tokio::select! {
                ended = self.keep_connected(state, &reached) => ended,
                () = announce::keep_informed(&self.shared, addresses) => return,
            };
            if ended == Ended::NodeGone {
                return;
            }
            state.forget();
            let address = *reached.borrow();
            if let Some(address) = address {
                announce::inform_departed(&self.shared, address).await;
            }
        }
    }

    /// Connects to the peer, sends its queued messages, and reconnects when the link breaks.
    async fn keep_connected(&self, state: &Peer, reached: &watch::Sender<Option<SocketAddr>>) -> Ended {
        let mut backoff = RECONNECT;
        let mut failures = 0u64;
        // Selects the address. It advances only on failure, so an address that works is tried first again.
        let mut cursor = 0;
        // The last error at each address since the last connection.
        let mut errors = BTreeMap::new();
        let mut changes = self.shared.routes.subscribe();
        loop {
            let routes = changes.borrow_and_update().clone();
            let Some((route, keys)) = routes.peers.get(&self.peer).zip(routes.keys(self.peer)) else {
                return Ended::PeerLeft;
            };
            let addresses = self.addresses(route);
            if addresses.is_empty() {
                let (me, peer) = (self.shared.label(self.shared.me), self.shared.label(self.peer));
                tracing::warn!(
                    "{me}: {peer} has published no address: unless it has left the cluster, add it as {} under \
                     [peers] in replica.toml",
                    self.peer.0
                );
                state.set_no_link(Some(NoLink::Failed("its address is unknown".into())));
                // The sender is part of `shared`, so the channel stays open.
                let _ = changes.changed().await;
                continue;
            }
            let address = &addresses[cursor % addresses.len()];
            let connecting = async {
                let mut link = self.connect(route, address, cursor / addresses.len(), reached).await?;
                if let Some(proofs) = &routes.proofs {
                    proof::send(&mut link, &self.shared.network, &proofs.own).await?;
                }
                Ok(link)
            };
            match connecting.await {
                Ok(link) => {
                    if let Some(error) = errors.get(&addresses[0]).filter(|_| *address != addresses[0]) {
                        let (me, peer, preferred) =
                            (self.shared.label(self.shared.me), self.shared.label(self.peer), &addresses[0]);
                        tracing::info!("{me}: reached {peer} at {address} instead of {preferred} ({error})");
                    }
                    errors.clear();
                    failures = 0;
                    state.set_no_link(None);
                    let since = Instant::now();
                    let error = self.hold(link, keys, state).await;
                    if matches!(error, LinkError::NodeGone) {
                        return Ended::NodeGone;
                    }
                    tracing::info!(
                        "{}: lost the connection to {}: {error}",
                        self.shared.label(self.shared.me),
                        self.shared.label(self.peer)
                    );
                    // Only a link that lasted resets the backoff, so a peer that accepts and closes at once is not
                    // redialled rapidly.
                    if since.elapsed() > Duration::from_millis(RECONNECT_LAST_MS) {
                        backoff = RECONNECT;
                    }
                }
                Err(error) => {
                    failures += 1;
                    cursor += 1;
                    errors.retain(|address, _| addresses.contains(address));
                    errors.insert(address.clone(), error);
                    let error = describe(&addresses, &errors);
                    state.set_no_link(Some(match errors.get(&addresses[0]) {
                        Some(LinkError::WrongKey | LinkError::UnknownKey | LinkError::Refused) => NoLink::SomebodyElse,
                        _ => NoLink::Failed(error.clone()),
                    }));
                    if failures.is_power_of_two() {
                        let (me, peer, address) =
                            (self.shared.label(self.shared.me), self.shared.label(self.peer), &addresses[0]);
                        let message =
                            format!("{me}: cannot connect to {peer} at {address}: {error} (attempt {failures})");
                        if failures < WARN_AFTER {
                            tracing::info!("{message}");
                        } else {
                            // A former member stays a peer for one more epoch, and may have shut down.
                            tracing::warn!("{message}. This is expected if {peer} has left the cluster");
                        }
                    }
                }
            }
            let is_back = async {
                // The shortest pause bounds the rate at which a peer can make this replica dial.
                sleep(Duration::from_millis(RECONNECT_FIRST_MS / 2)).await;
                state.dialled_in.notified().await;
            };
            tokio::select! {
                () = sleep(backoff.next_jittered(OsRng.next_u32())) => {}
                () = is_back => {}
                _ = changes.changed() => (backoff, cursor) = (RECONNECT, 0),
            }
        }
    }

    /// The route's addresses, followed by those at which its host names last worked.
    fn addresses(&self, route: &Route) -> Vec<String> {
        let given = &route.endpoint.addresses;
        let remembered = given.iter().filter_map(|address| Some(self.shared.book.get()?.get(address)?.to_string()));
        distinct(given.iter().cloned().chain(remembered))
    }

    async fn connect(
        &self,
        route: &Route,
        address: &str,
        retries: usize,
        reached: &watch::Sender<Option<SocketAddr>>,
    ) -> Result<TlsStream<TcpStream>, LinkError> {
        let mut addresses = resolve(address, Duration::from_millis(LOOKUP_TIMEOUT_MS)).await?;
        // An address that drops packets uses up the whole timeout, so each retry starts with the next one.
        let first = retries.checked_rem(addresses.len()).unwrap_or(0);
        addresses.rotate_left(first);
        let opening = timeout(Duration::from_millis(HANDSHAKE_TIMEOUT_MS), self.open(route, &addresses, reached));
        let link = opening.await.unwrap_or(Err(LinkError::Slow))?;
        if let Some((book, at)) = self.shared.book.get().zip(*reached.borrow()) {
            book.record(address, at);
        }
        Ok(link)
    }

    async fn open(
        &self,
        route: &Route,
        addresses: &[SocketAddr],
        reached: &watch::Sender<Option<SocketAddr>>,
    ) -> Result<TlsStream<TcpStream>, LinkError> {
        let socket = TcpStream::connect(addresses).await.map_err(LinkError::Tls)?;
        socket.set_nodelay(true).map_err(LinkError::Tls)?;
        reached.send_replace(socket.peer_addr().ok());
        let link = route.connector.connect(tls::server_name(), socket).await;
        let mut link = link.map_err(|error| handshake_error(error, LinkError::WrongKey))?;
        let theirs = exchange_hello(&mut link, self.shared.hello()).await?;
        self.shared.peers[self.peer.index()].rules.store(theirs.rules, Ordering::Relaxed);
        Ok(link)
    }

    /// Uses a link until it breaks, and returns the reason.
    async fn hold(&self, link: TlsStream<TcpStream>, keys: LinkKeys, state: &Peer) -> LinkError {
        state.counts.connects.add(1);
        state.note_answer();
        self.shared.connected().insert(self.peer);
        if !(self.shared.events)(PeerEvent::Connected(self.peer)) {
            return LinkError::NodeGone;
        }
        let (reader, writer) = split(link);
        let result = tokio::select! {
            () = self.shared.keys_replaced(self.peer, keys) => Err(LinkError::KeyReplaced),
            ended = listen(reader, state) => ended,
            ended = send_queued(writer, state, &self.shared.about) => ended,
        };
        self.shared.connected().remove(self.peer);
        if !(self.shared.events)(PeerEvent::Disconnected(self.peer)) {
            return LinkError::NodeGone;
        }
        let Err(error) = result;
        error
    }
}

/// The error at the first address, which the caller names, and then the others, each with its address.
fn describe(addresses: &[String], errors: &BTreeMap<String, LinkError>) -> String {
    let each = addresses.iter().enumerate().filter_map(|(index, address)| {
        let error = errors.get(address)?;
        Some(if index == 0 { error.to_string() } else { format!("at {address}: {error}") })
    });
    each.collect::<Vec<_>>().join("; ")
}

/// Reads pongs, which show that the peer still reads from the link.
async fn listen(mut link: impl AsyncRead + Unpin, state: &Peer) -> Result<Infallible, LinkError> {
    loop {
        match in_time(Frame::read(&mut link)).await? {
            Frame::Pong => state.note_answer(),
            _ => return Err(LinkError::Unexpected),
        }
    }
}

async fn send_queued(
    mut link: impl AsyncWrite + Unpin,
    state: &Peer,
    about: &Mutex<About>,
) -> Result<Infallible, LinkError> {
    // One timer serves all messages until the next ping.
    let mut next_ping = pin!(sleep_until(Instant::now()));
    let mut bytes = Vec::new();
    loop {
        bytes.clear();
        bytes.shrink_to(2 * WRITE_BATCH);
        let mut messages = 0;
        let first = tokio::select! {
            biased;
            message = state.outbox.pop() => Some(message),
            () = &mut next_ping => None,
        };
        if let Some(message) = first {
            if message.due > Instant::now() {
                sleep_until(message.due).await;
            }
            write_message(&mut bytes, &message.bytes);
            messages = 1;
            while bytes.len() < WRITE_BATCH
                && let Some(message) = state.outbox.try_pop_due(Instant::now())
            {
                write_message(&mut bytes, &message.bytes);
                messages += 1;
            }
        }
        if Instant::now() >= next_ping.deadline() {
            Frame::Ping(about.lock().expect("no panic while it is locked").clone()).write(&mut bytes);
            next_ping.as_mut().reset(Instant::now() + Duration::from_millis(PING_INTERVAL_MS));
        }
        write_all(&mut link, &bytes).await?;
        state.counts.sent.add(messages);
    }
}
