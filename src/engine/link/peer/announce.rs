//! Sends the cluster's configuration to a peer that has an older one.
//!
//! A replica that was down while link keys changed cannot complete a TLS handshake with the others, and cannot dial
//! those that moved. They still dial it, so they also deliver the configuration. It carries its own proof and is public,
//! so it travels on a separate plain TCP connection to the peer port:
//!
//! ```text
//! sender:   "torrens" ‖ version 1 ‖ cluster digest, 32 bytes ‖ revision, u64 ‖ length of the proof, u32
//! receiver: 0 (has this revision or a later one), 1 (send it) or 2 (busy)
//! sender:   the proof, after 1
//! ```
//!
//! Integers are big-endian. The first byte distinguishes the connection from TLS, which starts with 22. The sender makes
//! an offer whenever it reaches the peer's port and whenever the revision changes, and repeats it with backoff until the
//! reply is 0. The receiver trusts neither the sender nor the claimed revision: its [`Inbox`] verifies the proof.
//!
//! Stalled senders cannot keep a peer out. An offer is dropped only like a handshake, when enough newer connections have
//! arrived, and an offer of a large proof also when enough newer large ones have ([`LargeReads`]).

use std::collections::VecDeque;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use rand_core::{OsRng, RngCore};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::{oneshot, watch};
use tokio::time::{sleep, timeout};

use super::shared::Shared;
use crate::limits::{
    ANNOUNCEMENT_BYTES_PER_MS, HANDSHAKE_TIMEOUT_MS, LARGE_ANNOUNCEMENT, LARGE_ANNOUNCEMENT_READS,
    MAX_CONFIGURATION_PROOF, RECONNECT,
};
use torrens_core::crypto::digest::Digest;

pub(super) const MAGIC: [u8; 8] = *b"torrens\x01";
const KNOWN: u8 = 0;
const SEND: u8 = 1;
const BUSY: u8 = 2;

/// A configuration with its proof.
#[derive(Clone)]
pub struct Announcement {
    pub revision: u64,
    pub proof: Arc<[u8]>,
}

/// Receives unverified proofs from unauthenticated senders. Its methods must not block.
pub trait Inbox: Send + Sync {
    /// Whether `sender` is within its rate limit.
    fn admit(&self, sender: IpAddr) -> bool;

    fn deliver(&self, proof: Vec<u8>);
}

/// Bounds the memory for large proofs that are being received.
#[derive(Default)]
pub(super) struct LargeReads(Mutex<VecDeque<oneshot::Sender<()>>>);

impl LargeReads {
    /// Registers a read, and evicts the oldest if there are too many. The result completes when this one is evicted.
    fn start(&self) -> oneshot::Receiver<()> {
        let mut reads = self.0.lock().expect("no panic while it is locked");
        reads.retain(|read| !read.is_closed());
        if reads.len() >= LARGE_ANNOUNCEMENT_READS {
            reads.pop_front();
        }
        let (read, evicted) = oneshot::channel();
        reads.push_back(read);
        evicted
    }
}

/// Offers each new configuration to one peer. `reached` has the address at which the dialer last reached it.
pub(super) async fn keep_informed(shared: &Shared, mut reached: watch::Receiver<Option<SocketAddr>>) {
    let mut announcements = shared.announcement.subscribe();
    let mut backoff = RECONNECT;
    loop {
        let address = *reached.borrow_and_update();
        let announcement = announcements.borrow_and_update().clone();
        if let Some((address, announcement)) = address.zip(announcement)
            && !matches!(offer(address, shared.network, &announcement).await, Ok(KNOWN))
        {
            sleep(backoff.next_jittered(OsRng.next_u32())).await;
            continue;
        }
        backoff = RECONNECT;
        let changed = tokio::select! {
            changed = reached.changed() => changed,
            changed = announcements.changed() => changed,
        };
        if changed.is_err() {
            return;
        }
    }
}

/// Sends the configuration to a replica that is no longer a peer. No replica dials it afterwards, so it has no other
/// way to learn of its removal.
pub(super) async fn inform_departed(shared: &Shared, address: SocketAddr) {
    let Some(announcement) = shared.announcement.borrow().clone() else { return };
    let offers = async {
        let mut backoff = RECONNECT;
        while offer(address, shared.network, &announcement).await.is_ok_and(|reply| reply != KNOWN) {
            sleep(backoff.next_jittered(OsRng.next_u32())).await;
        }
    };
    // The replica may have shut down permanently, and a newcomer may be waiting for its peer id.
    let _ = timeout(time_for(0), offers).await;
}

/// Offers an announcement, and returns the receiver's reply.
pub(super) async fn offer(address: SocketAddr, network: Digest, announcement: &Announcement) -> io::Result<u8> {
    let length = u32::try_from(announcement.proof.len()).map_err(io::Error::other)?;
    let header = [&MAGIC[..], &network.0, &announcement.revision.to_be_bytes(), &length.to_be_bytes()].concat();
    let handshake = async {
        let mut socket = TcpStream::connect(address).await?;
        socket.write_all(&header).await?;
        io::Result::Ok((socket.read_u8().await?, socket))
    };
    let (reply, mut socket) = timeout(time_for(0), handshake).await??;
    if reply == SEND {
        let delivered = async {
            socket.write_all(&announcement.proof).await?;
            // Until the receiver closes the connection, another offer would repeat data that is still in flight.
            socket.read(&mut [0]).await
        };
        timeout(time_for(announcement.proof.len()), delivered).await??;
    }
    Ok(reply)
}

/// The time limit of a step that carries this many bytes of a proof.
fn time_for(bytes: usize) -> Duration {
    Duration::from_millis(HANDSHAKE_TIMEOUT_MS + bytes as u64 / ANNOUNCEMENT_BYTES_PER_MS)
}

/// Handles one offer.
pub(super) async fn receive(shared: &Shared, mut socket: TcpStream, sender: IpAddr) -> io::Result<()> {
    let mut prefix = [0; 40];
    let header = async {
        socket.read_exact(&mut prefix).await?;
        io::Result::Ok((socket.read_u64().await?, socket.read_u32().await? as usize))
    };
    let (revision, length) = timeout(time_for(0), header).await??;
    if prefix[..8] != MAGIC || prefix[8..] != shared.network.0 || length > MAX_CONFIGURATION_PROOF {
        return Err(io::Error::other("not a configuration announcement for this cluster"));
    }
    let is_known = shared.announcement.borrow().as_ref().is_some_and(|own| own.revision >= revision);
    if is_known {
        return socket.write_u8(KNOWN).await;
    }
    let Some(inbox) = shared.inbox.get().filter(|inbox| inbox.admit(sender)) else {
        return socket.write_u8(BUSY).await;
    };
    let evicted = (length > LARGE_ANNOUNCEMENT).then(|| shared.large_reads.start());
    socket.write_u8(SEND).await?;
    let (mut socket, mut proof) = (socket.take(length as u64), Vec::new());
    let received = tokio::select! {
        received = timeout(time_for(length), socket.read_to_end(&mut proof)) => received??,
        Some(_) = async { Some(evicted?.await) } => return Err(io::Error::other("too many configuration announcements are being received")),
    };
    if received < length {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    inbox.deliver(proof);
    Ok(())
}
