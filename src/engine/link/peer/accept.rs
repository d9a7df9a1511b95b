//! Inbound links, on which this replica receives messages.

use std::collections::{BTreeMap, VecDeque};
use std::convert::Infallible;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{Instant, sleep, timeout_at};
use tokio_rustls::server::TlsStream;

use super::announce;
use super::frame::{Frame, PartialFrame};
use super::link::{LinkError, exchange_hello, handshake_error, in_time, write_all};
use super::proof;
use super::routes::LinkKeys;
use super::shared::PeerEvent;
use super::shared::{Peer, Shared};
use crate::limits::{HANDSHAKE_TIMEOUT_MS, MAX_QUICK_PINGS, PENDING_HANDSHAKES, PING_INTERVAL_MS};
use crate::net::TcpListeners;
use torrens_core::committee::ReplicaId;
use torrens_state::message::PeerMessage;

pub struct Acceptor {
    pub listeners: TcpListeners,
    pub shared: Arc<Shared>,
}

type Link = TlsStream<TcpStream>;

impl Acceptor {
    pub async fn run(mut self) {
        let mut handshakes = JoinSet::new();
        let mut pending: VecDeque<AbortHandle> = VecDeque::new();
        let mut links = JoinSet::new();
        let mut link_of: BTreeMap<ReplicaId, AbortHandle> = BTreeMap::new();
        loop {
            tokio::select! {
                accepted = self.listeners.accept() => match accepted {
                    Ok((socket, from)) => {
                        pending.retain(|handshake| !handshake.is_finished());
                        if pending.len() >= PENDING_HANDSHAKES {
                            pending.pop_front().expect("not empty").abort();
                            self.shared.refused.add(1);
                        }
                        pending.push_back(handshakes.spawn(self.handshake(socket, from)));
                    }
                    Err(error) => {
                        tracing::warn!("cannot accept a peer's connection: {error}");
                        sleep(Duration::from_millis(100)).await;
                    }
                },
                Some(done) = handshakes.join_next() => if let Ok(Some((peer, keys, link))) = done {
                    // A handshake that began before a key change must not displace a link with the new key.
                    if self.shared.routes.borrow().keys(peer) != Some(keys) {
                        continue;
                    }
                    self.shared.peers[peer.index()].dialled_in.notify_one();
                    // The newest link replaces the previous one, which a restarted peer may have left half open.
                    let task = links.spawn(receive(peer, keys, link, self.shared.clone()));
                    if let Some(older) = link_of.insert(peer, task) {
                        older.abort();
                    }
                },
                Some(_) = links.join_next() => {}
            }
        }
    }

    /// Authenticates the peer on `socket`. Returns `None` if that fails, or if the connection is an announcement.
    fn handshake(
        &self,
        socket: TcpStream,
        from: SocketAddr,
    ) -> impl Future<Output = Option<(ReplicaId, LinkKeys, Link)>> + Send + 'static {
        let shared = self.shared.clone();
        async move {
            let deadline = Instant::now() + Duration::from_millis(HANDSHAKE_TIMEOUT_MS);
            let authenticate = |socket: TcpStream| async {
                let routes = shared.routes.borrow().clone();
                let link = routes.acceptor.accept(socket).await;
                let mut link = link.map_err(|error| handshake_error(error, LinkError::UnknownKey))?;
                let peer = routes.members.member(link.get_ref().1.peer_certificates()).ok_or(LinkError::UnknownKey)?;
                exchange_hello(&mut link, shared.hello()).await?;
                if let Some(identity) = routes.keys(peer).and_then(|keys| keys.identity) {
                    proof::receive(&mut link, &shared.network, &identity).await?;
                }
                Ok(routes.keys(peer).map(|keys| (peer, keys, link)))
            };
            let link = async {
                socket.set_nodelay(true).map_err(LinkError::Tls)?;
                let mut first = [0];
                let peeked = timeout_at(deadline, socket.peek(&mut first)).await;
                peeked.map_err(|_| LinkError::Slow)?.map_err(LinkError::Tls)?;
                if first[0] == announce::MAGIC[0] {
                    return announce::receive(&shared, socket, from.ip()).await.map(|()| None).map_err(LinkError::Tls);
                }
                timeout_at(deadline, authenticate(socket)).await.unwrap_or(Err(LinkError::Slow))
            };
            match link.await {
                Ok(made) => made,
                Err(error) => {
                    if shared.refused.add_one_should_log() {
                        let (me, count) = (shared.label(shared.me), shared.refused.read());
                        let message = format!("{me}: refused a connection from {from}: {error} ({count} so far)");
                        // Keys differ for a moment at every epoch change. If that lasts, the dialer warns.
                        if matches!(error, LinkError::UnknownKey | LinkError::Refused) {
                            tracing::info!("{message}");
                        } else {
                            tracing::warn!("{message}");
                        }
                    }
                    None
                }
            }
        }
    }
}

/// Receives messages from an authenticated peer until the link ends. `peer` is a valid index into `shared.peers`.
async fn receive(peer: ReplicaId, keys: LinkKeys, mut link: Link, shared: Arc<Shared>) {
    let Err(error) = tokio::select! {
        biased;
        () = shared.keys_replaced(peer, keys) => Err(LinkError::KeyReplaced),
        ended = receive_all(peer, &mut link, &shared) => ended,
    };
    let counts = &shared.peers[peer.index()].counts;
    let (me, peer) = (shared.label(shared.me), shared.label(peer));
    if error.is_violation() && counts.violations.add_one_should_log() {
        tracing::warn!("{me}: closed the connection from {peer}: {error}");
    } else {
        tracing::debug!("{me}: the connection from {peer} ended: {error}");
    }
}

async fn receive_all(peer: ReplicaId, link: &mut Link, shared: &Shared) -> Result<Infallible, LinkError> {
    let state = &shared.peers[peer.index()];
    let (mut quick_pings, mut last_ping) = (0, Instant::now());
    let mut last_pong = last_ping;
    let mut may_prove = true;
    loop {
        match next_frame(link, state, &mut last_pong).await? {
            // The peer is an observer, or has learned of a migration first.
            Frame::Message(bytes) if proof::is_proof(&bytes) && std::mem::take(&mut may_prove) => {}
            Frame::Message(bytes) => {
                let slot = state.budget.slot(bytes.len()).await;
                let message = PeerMessage::decode(&bytes)?;
                drop(bytes);
                state.counts.received.add(1);
                let event = PeerEvent::Message { from: peer, message, slot };
                if !(shared.events)(event) {
                    return Err(LinkError::NodeGone);
                }
            }
            Frame::Ping(about) => {
                state.record_description(about, &shared.about);
                let quick = last_ping.elapsed() < Duration::from_millis(PING_INTERVAL_MS / 2);
                quick_pings = if quick { quick_pings + 1 } else { 0 };
                last_ping = Instant::now();
                if quick_pings > MAX_QUICK_PINGS {
                    return Err(LinkError::Pings);
                }
                pong(link, &mut last_pong).await?;
            }
            Frame::Hello(_) | Frame::Pong => return Err(LinkError::Unexpected),
        }
    }
}

/// Reads a frame for as long as its bytes keep arriving. Pings wait behind the data, so overdue pongs are sent unasked.
async fn next_frame(
    link: &mut (impl AsyncRead + AsyncWrite + Unpin),
    state: &Peer,
    last_pong: &mut Instant,
) -> Result<Frame, LinkError> {
    let mut frame = in_time(PartialFrame::begin(link)).await?;
    loop {
        state.note_heard();
        if last_pong.elapsed() > Duration::from_millis(2 * PING_INTERVAL_MS) {
            pong(link, last_pong).await?;
        }
        if frame.is_complete() {
            return Ok(frame.finish()?);
        }
        in_time(frame.read_more(link)).await?;
    }
}

async fn pong(link: &mut (impl AsyncWrite + Unpin), last_pong: &mut Instant) -> Result<(), LinkError> {
    let mut bytes = Vec::new();
    Frame::Pong.write(&mut bytes);
    *last_pong = Instant::now();
    write_all(link, &bytes).await
}

#[cfg(test)]
mod tests {
    use tokio::io::duplex;

    use super::*;
    use crate::limits::{LINK_IDLE_MS, LINK_STEP};

    #[tokio::test(start_paused = true)]
    async fn a_frame_may_take_any_time_while_it_makes_progress() {
        for (step, arrives) in [(LINK_STEP, true), (1, false)] {
            let ((mut near, mut far), frame, mut bytes) =
                (duplex(LINK_STEP), Frame::Message(vec![7; 20 * LINK_STEP]), Vec::new());
            frame.write(&mut bytes);
            let sender = tokio::spawn(async move {
                for piece in bytes.chunks(step) {
                    sleep(Duration::from_millis(LINK_IDLE_MS / 3)).await;
                    write_all(&mut far, piece).await?;
                }
                for _ in 0..20 {
                    assert_eq!(in_time(Frame::read(&mut far)).await?, Frame::Pong);
                }
                Ok::<_, LinkError>(far)
            });
            let read = next_frame(&mut near, &Peer::default(), &mut Instant::now()).await;
            assert_eq!((read.ok(), sender.await.unwrap().is_ok()), (arrives.then_some(frame), arrives));
        }
    }
}
