//! Polls the replicas for blocks and roots, and carries the observer's requests to them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Bytes;
use axum::http::{Request, StatusCode};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until, timeout_at};

use crate::limits::{
    AUDIT_OVERLAP_ROUNDS, AUDIT_POLL, AUDIT_REQUEST_TIMEOUT, AUDIT_REQUESTS, MAX_ANSWERED_BLOCKS, MAX_LOG_PAGE,
};
use crate::node::api::audit_log::LogPage;
use torrens_client::Client;
use torrens_core::committee::{ReplicaId, ReplicaSet};
use torrens_core::internal::decode_with;
use torrens_driver::internal::is_probe;
use torrens_state::message::{PeerMessage, StatePart};
use torrens_state::rosters::Attestations;

/// With the attestations of its roots, if the cluster is post-quantum.
type Page = Box<(LogPage, Vec<Option<Attestations>>)>;

pub(super) enum Reply {
    Page(Page),
    Message(PeerMessage),
}

enum Finished {
    Poll(Instant, Result<Page, String>),
    Request(Option<PeerMessage>),
}

/// The current members, by peer id.
pub(super) struct Sources {
    client: Arc<Client>,
    sources: BTreeMap<ReplicaId, Source>,
    tasks: JoinSet<(ReplicaId, Finished)>,
}

#[derive(Default)]
struct Source {
    is_polling: bool,
    not_before: Option<Instant>,
    requests: usize,
    /// When the last finished poll began, and its result.
    last: Option<(Instant, Result<Extent, String>)>,
}

#[derive(Clone, Copy)]
struct Extent {
    first_round: Option<u64>,
    next: Option<u64>,
}

impl Source {
    fn extent(&self) -> Option<Extent> {
        self.last.as_ref()?.1.as_ref().ok().copied()
    }
}

impl Sources {
    pub fn new(client: Arc<Client>) -> Self {
        Self { client, sources: BTreeMap::new(), tasks: JoinSet::new() }
    }

    /// Asks every member that is due for the blocks from about round `top` on.
    pub fn poll(&mut self, top: u64) {
        let client = &self.client;
        let members: ReplicaSet = client.cluster().committee.ids().filter_map(|seat| client.peer_id(seat)).collect();
        self.sources.retain(|peer, _| members.contains(*peer));
        let now = Instant::now();
        for peer in members.iter() {
            let source = self.sources.entry(peer).or_default();
            if source.is_polling || source.not_before.is_some_and(|due| due > now) {
                continue;
            }
            source.is_polling = true;
            let next = source.extent().and_then(|extent| extent.next).unwrap_or(0);
            let (client, above) = (Arc::clone(client), next.clamp(top.saturating_sub(AUDIT_OVERLAP_ROUNDS), top));
            self.tasks.spawn(async move { (peer, Finished::Poll(now, page(&client, peer, above).await)) });
        }
    }

    pub fn poll_soon(&mut self) {
        self.sources.values_mut().for_each(|source| source.not_before = None);
    }

    /// Forwards requests for named blocks and for state. Polling replaces all others.
    pub fn send(&mut self, to: ReplicaId, message: PeerMessage) {
        let is_needed = match &message {
            PeerMessage::Fetch { refs, .. } => !refs.is_empty(),
            // An echo would claim that no answer is in flight. The caller repeats its probes.
            PeerMessage::StateQuery { height, .. } if is_probe(*height) => {
                self.sources.get(&to).is_some_and(|source| source.requests == 0)
            }
            other => matches!(other, PeerMessage::StateQuery { .. }),
        };
        let client = Arc::clone(&self.client);
        match (self.sources.get_mut(&to), message) {
            (Some(source), message) if is_needed && source.requests < AUDIT_REQUESTS => {
                source.requests += 1;
                self.tasks.spawn(async move { (to, Finished::Request(carry(&client, to, message).await)) });
            }
            _ => {}
        }
    }

    /// The next reply, if one arrives before the deadline.
    pub async fn next(&mut self, deadline: Instant) -> Option<(ReplicaId, Reply)> {
        let Some(finished) = timeout_at(deadline, self.tasks.join_next()).await.ok()? else {
            sleep_until(deadline).await;
            return None;
        };
        let (peer, finished) = finished.ok()?;
        let source = self.sources.get_mut(&peer)?;
        match finished {
            Finished::Request(message) => {
                source.requests = source.requests.saturating_sub(1);
                Some((peer, Reply::Message(message?)))
            }
            Finished::Poll(began, result) => {
                let extent = result.as_ref().map(|page| Extent { first_round: page.0.first_round, next: page.0.next });
                let previous = source.extent().and_then(|extent| extent.next);
                let advances = extent.is_ok_and(|extent| extent.next > previous);
                source.not_before = (!advances).then(|| Instant::now() + AUDIT_POLL);
                (source.is_polling, source.last) = (false, Some((began, extent.map_err(String::clone))));
                Some((peer, Reply::Page(result.ok()?)))
            }
        }
    }

    /// The peer ids of those whose last poll succeeded.
    pub fn reachable(&self) -> ReplicaSet {
        self.sources.iter().filter(|(_, source)| source.extent().is_some()).map(|(peer, _)| *peer).collect()
    }

    /// Whether the members that satisfy `condition` are a quorum, or are all that did not fail.
    fn enough(&self, condition: impl Fn(&Source) -> bool) -> bool {
        let chosen = self.sources.iter().filter(|(_, source)| source.extent().is_some() && condition(source));
        let seats: ReplicaSet = chosen.filter_map(|(peer, _)| self.client.seat_of(*peer)).collect();
        let failed = self.sources.values().filter(|source| matches!(source.last, Some((_, Err(_))))).count();
        self.client.cluster().committee.is_quorum(seats)
            || !seats.is_empty() && seats.len() + failed == self.sources.len()
    }

    pub fn have_answered(&self, since: Instant) -> bool {
        self.enough(|source| source.last.as_ref().is_some_and(|(began, _)| *began >= since))
    }

    pub fn are_at_end(&self) -> bool {
        self.enough(|source| source.extent().is_some_and(|extent| extent.next.is_none()))
    }

    /// Whether the round after `top` is gone.
    pub fn have_pruned(&self, top: u64) -> bool {
        self.enough(|source| source.extent().is_some_and(|it| it.first_round.is_none_or(|first| first > top + 1)))
    }

    pub fn failures(&self) -> impl Iterator<Item = String> {
        self.sources.iter().filter_map(|(peer, source)| {
            let why = source.last.as_ref()?.1.as_ref().err()?;
            Some(format!("{} does not serve the log: {why}", self.client.seat_of(*peer)?))
        })
    }
}

/// Sends a request to the member with this peer id, and waits out its rate limit.
pub(super) async fn request(
    client: &Client,
    peer: ReplicaId,
    path: &str,
    body: Option<Bytes>,
) -> Result<Bytes, String> {
    let deadline = Instant::now() + AUDIT_REQUEST_TIMEOUT;
    loop {
        let builder = if body.is_some() { Request::post(path) } else { Request::get(path) };
        let request = builder.body(body.clone().unwrap_or_default()).map_err(|error| error.to_string())?;
        let response = client.across_epochs(|transport| {
            let (seat, request) = (client.seat_of(peer), request.clone());
            async move { transport.exchange(seat?, request, MAX_LOG_PAGE, AUDIT_REQUEST_TIMEOUT).await }
        });
        let response = response.await.ok_or("no response")?;
        match response.status() {
            StatusCode::OK => return Ok(response.into_body()),
            StatusCode::TOO_MANY_REQUESTS if Instant::now() < deadline => sleep(Duration::from_secs(1)).await,
            StatusCode::FORBIDDEN => return Err("its operator has restricted `log` under [http]".into()),
            status => return Err(format!("HTTP status {status}")),
        }
    }
}

async fn page(client: &Client, peer: ReplicaId, above: u64) -> Result<Page, String> {
    let body = request(client, peer, &client.cluster().proof_path(&format!("/v1/log?above={above}")), None).await?;
    let page =
        decode_with::<LogPage, _>(&body, MAX_LOG_PAGE).ok().filter(|it| it.0.blocks.len() <= MAX_ANSWERED_BLOCKS);
    let (page, attestations) = page.ok_or("malformed response")?;
    Ok(Box::new((page, attestations.unwrap_or_default())))
}

pub(super) async fn state(client: &Client, peer: ReplicaId, height: u64, part: StatePart) -> Result<Bytes, String> {
    let query = match part {
        StatePart::Manifest => String::new(),
        StatePart::Range { offset, length } => format!("?offset={offset}&length={length}"),
    };
    request(client, peer, &format!("/v1/log/state/{height}{query}"), None).await
}

async fn carry(client: &Client, peer: ReplicaId, message: PeerMessage) -> Option<PeerMessage> {
    if let PeerMessage::StateQuery { height, part } = message {
        if is_probe(height) {
            return Some(PeerMessage::StateRefusal { height });
        }
        return Some(match state(client, peer, height, part).await {
            Ok(bytes) => PeerMessage::StateAnswer { height, part, bytes: bytes.into() },
            Err(_) => PeerMessage::StateRefusal { height },
        });
    }
    let body = request(client, peer, "/v1/log/blocks", Some(message.encode().ok()?.into())).await.ok()?;
    // A signed root must not reach the observer this way.
    PeerMessage::decode(&body).ok().filter(|answer| matches!(answer, PeerMessage::Blocks(_)))
}
