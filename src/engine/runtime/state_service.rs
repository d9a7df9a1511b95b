//! A thread that serves state sync from the stored checkpoints (*copies* of the state).
//!
//! The first request for a copy reads all of it to build an index. The copy is closed after [`STATE_IDLE`] without a
//! request. A [`CopyHold`] keeps it on the disk meanwhile, for up to [`STATE_HELD`]. Two copies can be open and
//! each peer uses one, so a peer that keeps asking for the newest cannot interrupt another's sync from an older one.
//!
//! Peers are served round-robin ([`super::requests`]).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Instant;

use super::requests::{self, Next, Requests};
use crate::limits::{STATE_COPIES_OPEN, STATE_HELD, STATE_IDLE, STATE_REQUESTS_PER_PEER};
use torrens_core::committee::ReplicaId;
use torrens_core::throttle::Limit;
use torrens_driver::sync;
use torrens_link::peer::{MeshHandle, SendError};
use torrens_state::message::{PeerMessage, StatePart};
use torrens_store::StoreError;
use torrens_store::internal::CopyHold;
use torrens_store::rocks::RocksReader;
use torrens_store::serve::StateServer;

/// The height of a copy, and the requested part.
type Wanted = (u64, StatePart);

type OpenCopy = dyn Fn(u64) -> Result<Option<RocksReader>, StoreError> + Send;

/// The core thread's handle to the service.
pub struct StateService {
    requests: Arc<Requests<Wanted>>,
    thread: Option<std::thread::JoinHandle<()>>,
}

impl StateService {
    /// Serves the copies that `open` finds by height, until this is dropped.
    pub fn start(
        open: impl Fn(u64) -> Result<Option<RocksReader>, StoreError> + Send + 'static,
        mesh: MeshHandle,
    ) -> std::io::Result<Self> {
        let requests = Arc::new(Requests::new(Limit::PeerStateQueue, STATE_REQUESTS_PER_PEER));
        let server = Server { open: Box::new(open), mesh, copies: Copies::default() };
        let received = Arc::clone(&requests);
        let thread = std::thread::Builder::new().name("state".into()).spawn(move || server.run(&received))?;
        Ok(Self { requests, thread: Some(thread) })
    }

    /// Queues a request, or drops it if the peer's queue is full. Peers retry.
    pub fn serve(&self, to: ReplicaId, height: u64, part: StatePart) {
        self.requests.push(to, (height, part));
    }

    /// Returns `below`, because the store itself skips the copies in use. Kept for callers of earlier releases.
    pub fn releasable(&self, below: u64) -> u64 {
        below
    }
}

impl Drop for StateService {
    fn drop(&mut self) {
        self.requests.close();
        // The thread may close a database, which crashes RocksDB if the process is already exiting.
        if self.thread.take().is_some_and(|thread| thread.join().is_err()) {
            tracing::error!("the state service thread panicked");
        }
    }
}

struct Server {
    open: Box<OpenCopy>,
    mesh: MeshHandle,
    copies: Copies,
}

impl Server {
    fn run(mut self, requests: &Requests<Wanted>) {
        loop {
            match requests.next(STATE_IDLE) {
                Next::Answer(to, wanted) => requests::unhurried(|| self.answer(to, wanted)),
                Next::Idle => self.close(),
                Next::Closed => return,
            }
        }
    }

    fn close(&mut self) {
        self.copies = Copies::default();
    }

    fn answer(&mut self, to: ReplicaId, (height, part): Wanted) {
        let server = self.copies.request(to, height, Instant::now(), &self.open);
        let answer = server.and_then(|server| sync::answer(server, height, part)).unwrap_or_else(|error| {
            tracing::error!(height, %error, "cannot serve state sync");
            self.close();
            PeerMessage::StateRefusal { height }
        });
        if let Err(SendError::Message(error)) = self.mesh.send(to, &answer) {
            tracing::error!(peer_id = to.0, %error, "outgoing message exceeds its size limits");
        }
    }
}

struct Served {
    server: StateServer<RocksReader>,
    opened: Instant,
    hold: Option<CopyHold>,
}

/// The copies that are open, and which of them each peer asked for last.
#[derive(Default)]
struct Copies {
    open: BTreeMap<u64, Served>,
    users: BTreeMap<ReplicaId, (u64, Instant)>,
}

impl Copies {
    /// Records that `peer` uses the copy of `height`. Returns `None` if there is no such copy, or too many are open.
    fn request(
        &mut self,
        peer: ReplicaId,
        height: u64,
        now: Instant,
        open: impl FnOnce(u64) -> Result<Option<RocksReader>, StoreError>,
    ) -> Result<Option<&StateServer<RocksReader>>, StoreError> {
        self.users.insert(peer, (height, now));
        self.users.retain(|_, (_, asked)| now.duration_since(*asked) <= STATE_IDLE);
        let users = &self.users;
        self.open.retain(|height, _| users.values().any(|(used, _)| used == height));
        for copy in self.open.values_mut().filter(|copy| now.duration_since(copy.opened) > STATE_HELD) {
            copy.hold = None;
        }
        if self.open.len() < STATE_COPIES_OPEN
            && !self.open.contains_key(&height)
            && let Some(copy) = open(height)?
        {
            tracing::info!(height, "serving state sync to a replica");
            // State sync must also work on a file system without locks.
            let hold = CopyHold::of(&copy).ok().flatten();
            self.open.insert(height, Served { server: StateServer::new(copy)?, opened: now, hold });
        }
        Ok(self.open.get(&height).map(|copy| &copy.server))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use torrens_core::crypto::digest::Digest;
    use torrens_store::Store;
    use torrens_store::rocks::{RocksStore, open_copy};

    #[test]
    fn a_copy_in_use_outlasts_newer_ones_for_a_limited_time() {
        let data = tempfile::tempdir().unwrap();
        let mut store = RocksStore::create(data.path(), Digest::ZERO, b"genesis").unwrap();
        let (joiner, byzantine, now) = (ReplicaId(1), ReplicaId(3), Instant::now());
        let (mut copies, open) = (Copies::default(), |height| open_copy(data.path(), height));
        let mut serves = |peer, height, now| copies.request(peer, height, now, open).unwrap().is_some();
        let stored = || (1..=5).filter(|height| open(*height).unwrap().is_some()).collect::<Vec<_>>();
        (1..=5).for_each(|height| store.keep_copy(height).unwrap());
        for newer in 2..=4 {
            assert!(serves(joiner, 1, now) && serves(byzantine, newer, now));
        }
        assert!(!serves(ReplicaId(2), 5, now), "no more than two are open");
        store.release_copies(5).unwrap();
        assert_eq!(stored(), [1, 4, 5]);

        assert!(serves(joiner, 1, now + STATE_HELD + STATE_IDLE));
        store.release_copies(5).unwrap();
        assert_eq!(stored(), [5]);
    }
}
