//! The loop behind every voted read. It asks all replicas repeatedly, until the caller has counted enough answers.

use std::sync::Arc;
use std::time::Duration;

use axum::http::StatusCode;
use serde::de::DeserializeOwned;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout, timeout_at};

use crate::connecting::throttling::Throttling;
use crate::connecting::transport::{RETRY, Transport};
use crate::operating::health::condition::Condition;
use crate::report::Answer;
use crate::{Client, Refused, limits};
use torrens_core::committee::{Committee, ReplicaId, ReplicaSet};

const GRACE: Duration = Duration::from_millis(limits::STRAGGLERS_MS);

/// Which replicas have given each kind of reply so far.
#[derive(Default)]
pub(super) struct Replies {
    /// A request has ended, successfully or not.
    pub tried: ReplicaSet,
    pub answered: ReplicaSet,
    pub unsupported: ReplicaSet,
    pub halted: ReplicaSet,
    unready: ReplicaSet,
    pub throttled: Throttling,
}

/// What the loop does after a reply.
pub(super) enum Next {
    Continue,
    /// Brings the deadline forward.
    StopBy(Instant),
    Stop,
}

impl Next {
    /// With a usable result, the slower replicas get a moment to improve it.
    pub fn stop_soon_if(has_result: bool) -> Self {
        if has_result { Self::StopBy(Instant::now() + GRACE) } else { Self::Continue }
    }
}

impl Client {
    /// Calls `count` whenever a request for `path` ends, with the replica's answer if there was one.
    pub(super) async fn poll<T: DeserializeOwned + Send + 'static>(
        &self,
        transport: &Transport,
        path: &str,
        mut deadline: Instant,
        mut count: impl FnMut(&Replies, ReplicaId, Option<Answer<T>>) -> Next,
    ) -> Replies {
        let (committee, path) = (transport.committee(), Arc::<str>::from(path));
        let (sender, mut received) = mpsc::channel(committee.len());
        let is_undecided = watch::Sender::new(false);
        let mut tasks = JoinSet::new();
        for id in committee.ids() {
            let transport = transport.without_lost_history().accepting_slow_bodies();
            tasks.spawn(ask(transport, id, Arc::clone(&path), sender.clone(), is_undecided.subscribe()));
        }
        let mut replies = Replies::default();
        while let Ok(Some((id, reply))) = timeout_at(deadline, received.recv()).await {
            let answer = replies.record(id, reply);
            match count(&replies, id, answer) {
                Next::Continue => {}
                Next::StopBy(time) => deadline = deadline.min(time),
                Next::Stop => break,
            }
            if committee.is_quorum(replies.answered) {
                is_undecided.send_replace(true);
            }
        }
        self.linger(tasks);
        replies
    }
}

impl Replies {
    /// The end of an error message, which names the replicas that declined to answer.
    pub fn describe(&self, committee: &Committee) -> String {
        let unready: ReplicaSet = self.unready.iter().filter(|id| !self.answered.contains(*id)).collect();
        let mut text = self.throttled.describe(committee);
        if !unready.is_empty() {
            text +=
                &format!(". Running but not ready, as after a restore: {}", crate::operating::health::listed(unready));
        }
        text
    }

    fn record<T>(&mut self, id: ReplicaId, reply: Reply<T>) -> Option<Answer<T>> {
        self.tried.insert(id);
        match reply {
            Reply::Answer(answer) => {
                self.answered.insert(id);
                return Some(answer);
            }
            Reply::UnknownRoute => _ = self.unsupported.insert(id),
            Reply::Throttled(message) => self.throttled.note(id, &message),
            Reply::Halted => _ = self.halted.insert(id),
            Reply::Unready => _ = self.unready.insert(id),
            Reply::Failed => {}
        }
        None
    }
}

/// What one replica returned for a read.
pub(super) enum Reply<T> {
    Answer(Answer<T>),
    /// The replica's release does not have the route.
    UnknownRoute,
    /// The client exceeded a rate limit; the text says which.
    Throttled(String),
    /// The replica has halted without loading its state.
    Halted,
    /// The replica withholds its state for now.
    Unready,
    /// The request failed, or the response was invalid. It will be repeated.
    Failed,
}

impl<T: DeserializeOwned> Reply<T> {
    pub fn parse(status: StatusCode, body: &[u8]) -> Option<Self> {
        let answer = || serde_json::from_slice(body).ok().map(Self::Answer);
        let problem =
            || serde_json::from_slice::<Refused>(body).ok().filter(|_| body.len() <= limits::MAX_OUTCOME_ANSWER);
        match status {
            StatusCode::OK => answer(),
            StatusCode::NOT_FOUND => {
                answer().or_else(|| (problem()?.code == "no-such-endpoint").then_some(Self::UnknownRoute))
            }
            StatusCode::TOO_MANY_REQUESTS => problem().map(|problem| Self::Throttled(problem.message)),
            StatusCode::SERVICE_UNAVAILABLE => match problem()? {
                _ if Condition::of_problem(body) == Condition::Halted => Some(Self::Halted),
                problem => (problem.code == "not-ready").then_some(Self::Unready),
            },
            _ => None,
        }
    }
}

/// Asks one replica until the read ends. `is_undecided` turns true if a quorum's answers have not ended the read.
async fn ask<T: DeserializeOwned>(
    transport: Transport,
    id: ReplicaId,
    path: Arc<str>,
    replies: mpsc::Sender<(ReplicaId, Reply<T>)>,
    mut is_undecided: watch::Receiver<bool>,
) {
    let (within, mut backoff) = (Duration::from_millis(limits::REQUEST_TIMEOUT_MS), RETRY);
    loop {
        let response = transport.get(id, &path, limits::MAX_ANSWER, within).await;
        let reply = response.and_then(|(status, body)| Reply::parse(status, &body)).unwrap_or(Reply::Failed);
        let (has_failed, repeat_at) =
            (matches!(reply, Reply::Failed | Reply::Unready), Instant::now() + backoff.next_delay());
        if replies.send((id, reply)).await.is_err() {
            return;
        }
        // More distant replicas may still settle the read. A needless request would occupy the next read's connection.
        let has_ended = !has_failed && matches!(timeout(GRACE, is_undecided.wait_for(|it| *it)).await, Ok(Err(_)));
        if has_ended || timeout_at(repeat_at, replies.closed()).await.is_ok() {
            return;
        }
    }
}
