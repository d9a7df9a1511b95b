//! Serves the log and the state to auditors ([`crate::audit`]).
//!
//! ```text
//! GET  /v1/log?above=ROUND                         a LogPage. With `attested`, the attestations of its roots follow
//! POST /v1/log/blocks                              PeerMessage::Fetch → PeerMessage::Blocks
//! GET  /v1/log/state/{height}?offset=&length=      a part of a checkpoint; its manifest if there is no query
//! ```
//!
//! All three read only the disk, on threads that rest as long as they have worked. The consensus thread takes no part.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::Path as FilePath;
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::Instant;

use axum::Router;
use axum::body::{Body, to_bytes};
use axum::extract::rejection::{PathRejection, QueryRejection};
use axum::extract::{Extension, Path, Query, Request, State};
use axum::http::StatusCode;
use axum::middleware::{self, Next};
use axum::response::Response;
use axum::routing::{get, post};
use serde::{Deserialize, Serialize};

use super::Api;
use super::permits::Permits;
use crate::http::{Attested, Problem, Rates, Source, Unreadable, state_routes};
use crate::limits::{
    FETCH_ANSWER, MAX_ANSWERED_BLOCKS, MAX_LOG_REQUEST, MAX_READS_WAITING, STATE_COPIES_OPEN, STATE_HELD, STATE_IDLE,
    SYNC_CHUNK,
};
use torrens_core::codec;
use torrens_core::internal::encode_with;
use torrens_core::throttle::Limit;
use torrens_driver::internal::stored_attestations;
use torrens_registry::protocol::head::SignedHead;
use torrens_runtime::requests::unhurried;
use torrens_state::message::PeerMessage;
use torrens_store::internal::CopyHold;
use torrens_store::rocks::{RocksReader, open_copy};
use torrens_store::serve::StateServer;
use torrens_store::{Local, Read, StoreError};
use torrens_zone::access::Subnet;

/// The blocks above a round, as far as they fit.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct LogPage {
    /// The latest signed checkpoint and the latest signed state root.
    pub roots: [Option<SignedHead>; 2],
    /// The lowest round that the replica has a block of.
    pub first_round: Option<u64>,
    #[serde(with = "codec::bytes")]
    pub blocks: Vec<Vec<u8>>,
    /// The round above which to continue, unless this is the end of the log.
    pub next: Option<u64>,
}

struct Service {
    /// Separate from `states`, because indexing a checkpoint takes seconds.
    blocks: Permits,
    states: Permits,
    checkpoints: Mutex<BTreeMap<u64, Checkpoint>>,
}

struct Checkpoint {
    server: Arc<StateServer<RocksReader>>,
    _hold: CopyHold,
    opened: Instant,
    used: Instant,
}

/// The routes, for the client networks in `readers`, or for everybody. Replies are charged to `reads`.
pub(crate) fn router(api: Arc<Api>, reads: Arc<Rates>, readers: Option<Vec<Subnet>>) -> Router {
    let permits = || Permits::new(Limit::HistoryQueue, 1, MAX_READS_WAITING);
    let service = Arc::new(Service { blocks: permits(), states: permits(), checkpoints: Mutex::default() });
    tokio::spawn(close_idle(Arc::downgrade(&service)));
    let routes = Router::new()
        .route("/v1/log", get(page))
        .route("/v1/log/blocks", post(named_blocks))
        .route("/v1/log/state/{height}", get(state))
        .route_layer(Extension(service));
    state_routes(routes, api, reads).route_layer(middleware::from_fn_with_state(Arc::new(readers), admit))
}

async fn admit(
    State(readers): State<Arc<Option<Vec<Subnet>>>>,
    Extension(Source(client)): Extension<Source>,
    request: Request,
    next: Next,
) -> Result<Response, Problem> {
    if readers.as_deref().is_some_and(|networks| !networks.iter().any(|network| network.contains(client))) {
        let detail = "the operator of this replica restricts the log to certain client networks";
        return Err(Problem::new(StatusCode::FORBIDDEN, "not-allowed", detail));
    }
    Ok(next.run(request).await)
}

async fn read<T: Send + 'static>(
    permits: &Permits,
    client: IpAddr,
    work: impl FnOnce() -> Result<T, StoreError> + Send + 'static,
) -> Result<T, Problem> {
    let permit = permits.take(client).await.ok_or(Unreadable::Busy)?;
    let rested = move || {
        let mut result = None;
        unhurried(|| result = Some(work()));
        result
    };
    permit.work(rested).await.flatten().ok_or(Unreadable::Damaged)?.map_err(|error| {
        tracing::warn!(%error, "cannot serve an auditor");
        Unreadable::Damaged.into()
    })
}

#[derive(Deserialize)]
struct PageQuery {
    #[serde(default)]
    above: u64,
}

async fn page(
    State(api): State<Arc<Api>>,
    Extension(service): Extension<Arc<Service>>,
    Extension(Source(client)): Extension<Source>,
    Attested(is_attested): Attested,
    query: Result<Query<PageQuery>, QueryRejection>,
) -> Result<Vec<u8>, Problem> {
    let Query(PageQuery { above }) = query.map_err(|_| Problem::bad_request("bad-query", "above must be a round"))?;
    let reader = api.reader.load_full();
    let encoded = move || {
        let page = read_page(&*reader, above)?;
        let of_root = |root: &Option<SignedHead>| root.map_or(Ok(None), |it| stored_attestations(&*reader, &it.head));
        let attestations = is_attested.then(|| page.roots.iter().map(of_root).collect::<Result<Vec<_>, _>>());
        Ok(encode_with(&page, attestations.transpose()?.as_ref()))
    };
    read(&service.blocks, client, encoded).await
}

fn signed_root(store: &impl Read, which: Local) -> Result<Option<SignedHead>, StoreError> {
    Ok(store.local(which)?.and_then(|bytes| SignedHead::from_bytes(&bytes)))
}

/// A page that is cut short ends with one block of the following round. Its parents name what was left out, so the reader
/// advances even if a single round exceeds a page.
fn read_page(store: &impl Read, above: u64) -> Result<LogPage, StoreError> {
    // The roots come first, so that the blocks reach them.
    let roots = [signed_root(store, Local::Checkpoint)?, signed_root(store, Local::Head)?];
    let mut blocks = store.first_blocks(above.saturating_add(1)..u64::MAX, FETCH_ANSWER)?;
    blocks.truncate(MAX_ANSWERED_BLOCKS - 1);
    let last = blocks.last().map_or(u64::MAX, |block| block.round);
    let following = store.first_blocks(last.saturating_add(1)..u64::MAX, 0)?.into_iter().next();
    let next = following.as_ref().map(|_| last);
    let blocks = blocks.into_iter().chain(following).map(|block| block.bytes).collect();
    Ok(LogPage { roots, first_round: store.next_round(0)?, blocks, next })
}

async fn named_blocks(
    State(api): State<Arc<Api>>,
    Extension(service): Extension<Arc<Service>>,
    Extension(Source(client)): Extension<Source>,
    body: Body,
) -> Result<Vec<u8>, Problem> {
    let malformed = || Problem::bad_request("bad-query", "the body must be a request for blocks");
    let body = tokio::time::timeout(STATE_IDLE, to_bytes(body, MAX_LOG_REQUEST)).await;
    let Some(Ok(PeerMessage::Fetch { refs, .. })) = body.ok().and_then(Result::ok).map(|it| PeerMessage::decode(&it))
    else {
        return Err(malformed());
    };
    let reader = api.reader.load_full();
    let find = move || {
        let (mut blocks, mut size) = (Vec::new(), 0);
        for reference in refs {
            if size >= FETCH_ANSWER {
                break;
            }
            let block = reader.block(reference.round, reference.author, &reference.digest)?;
            size += block.as_ref().map_or(0, Vec::len);
            blocks.extend(block);
        }
        Ok(PeerMessage::blocks(blocks))
    };
    read(&service.blocks, client, find).await?.encode().map_err(|_| Unreadable::Damaged.into())
}

#[derive(Deserialize)]
struct StateQuery {
    offset: Option<u64>,
    length: Option<u32>,
}

async fn state(
    State(api): State<Arc<Api>>,
    Extension(service): Extension<Arc<Service>>,
    Extension(Source(client)): Extension<Source>,
    height: Result<Path<u64>, PathRejection>,
    query: Result<Query<StateQuery>, QueryRejection>,
) -> Result<Vec<u8>, Problem> {
    let (Ok(Path(height)), Ok(Query(StateQuery { offset, length }))) = (height, query) else {
        return Err(Problem::bad_request("bad-query", "height, offset and length must be numbers"));
    };
    let (reader, shared) = (api.reader.load_full(), Arc::clone(&service));
    let part = move || {
        let Some(server) = shared.checkpoint(&api.data, &reader, height)? else { return Ok(None) };
        let length = length.map_or(SYNC_CHUNK, |length| SYNC_CHUNK.min(length as usize));
        offset.map_or_else(|| Ok(server.manifest().to_vec()), |offset| server.range(offset, length)).map(Some)
    };
    read(&service.states, client, part).await?.ok_or_else(|| {
        let detail = format!("this replica does not serve a checkpoint at height {height}: ask for its latest one");
        Problem::new(StatusCode::NOT_FOUND, "no-such-checkpoint", detail)
    })
}

impl Service {
    fn checkpoints(&self) -> std::sync::MutexGuard<'_, BTreeMap<u64, Checkpoint>> {
        self.checkpoints.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Opens only the latest checkpoint, so requests cannot make the replica index older ones in turn.
    fn checkpoint(
        &self,
        data: &FilePath,
        reader: &RocksReader,
        height: u64,
    ) -> Result<Option<Arc<StateServer<RocksReader>>>, StoreError> {
        let now = Instant::now();
        if let Some(open) = self.checkpoints().get_mut(&height) {
            open.used = now;
            return Ok(Some(Arc::clone(&open.server)));
        }
        if signed_root(reader, Local::Checkpoint)?.is_none_or(|latest| latest.head.height != height) {
            return Ok(None);
        }
        let Some(hold) = CopyHold::take(data, height)? else { return Ok(None) };
        let Some(copy) = open_copy(data, height)? else { return Ok(None) };
        {
            // The oldest stays, so a client that asks for each new checkpoint does not interrupt a long download.
            let mut open = self.checkpoints();
            if open.len() >= STATE_COPIES_OPEN {
                open.pop_last();
            }
        }
        let server = Arc::new(StateServer::new(copy)?);
        self.checkpoints()
            .insert(height, Checkpoint { server: Arc::clone(&server), _hold: hold, opened: now, used: Instant::now() });
        Ok(Some(server))
    }
}

/// Frees the index and the files of checkpoints that nobody reads any more.
async fn close_idle(service: Weak<Service>) {
    loop {
        tokio::time::sleep(STATE_IDLE).await;
        let Some(service) = service.upgrade() else { return };
        service.checkpoints().retain(|_, open| open.used.elapsed() < STATE_IDLE && open.opened.elapsed() < STATE_HELD);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::limits::{MAX_BLOCK_MESSAGE, MAX_LOG_PAGE};
    use torrens_core::committee::ReplicaId;
    use torrens_core::crypto::digest::Digest;
    use torrens_store::memory::MemoryStore;
    use torrens_store::{Batch, Durability, Store};

    #[test]
    fn pages_are_bounded_and_reach_the_last_round() {
        for (size, rounds) in [(8, 700u64), (100_000, 20), (MAX_BLOCK_MESSAGE, 4)] {
            let mut store = MemoryStore::create(Digest::ZERO, b"");
            let block = |index: u64| {
                let mut bytes = vec![0; size];
                bytes[..8].copy_from_slice(&(index / 4).to_be_bytes());
                (index / 4, ReplicaId((index % 4) as u8), Digest::ZERO, bytes)
            };
            let blocks = (4..4 * (rounds + 1)).map(block).collect();
            store.commit(Batch { blocks, ..Batch::default() }, Durability::Sync).unwrap();
            let (mut next, mut reached, mut pages) = (Some(0), 0, 0);
            while let Some(above) = next {
                let page = read_page(&store, above).unwrap();
                assert!(codec::encode(&page).len() <= MAX_LOG_PAGE && page.blocks.len() <= MAX_ANSWERED_BLOCKS);
                assert!(page.next.is_none_or(|next| next > above) && page.first_round == Some(1));
                reached = u64::from_be_bytes(*page.blocks.last().unwrap().first_chunk().unwrap());
                (next, pages) = (page.next, pages + 1);
            }
            assert!(reached == rounds && pages > 1, "blocks of {size} bytes: round {reached} in {pages} pages");
            assert_eq!(read_page(&store, u64::MAX).unwrap().blocks.len(), 0);
        }
    }
}
