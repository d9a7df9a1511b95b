//! One client connection: answers calls from the published snapshot, and passes admitted requests to the core.
//!
//! The core does nothing for a call that waits. The connection looks up its own calls whenever a snapshot is published, and
//! sends all answers in one write.

use std::io::ErrorKind;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::{FutureExt, StreamExt, stream};
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt, BufReader};
use tokio::sync::{OwnedSemaphorePermit, mpsc};
use tokio::time::{Instant, MissedTickBehavior, interval, sleep, timeout};

use super::core::Input;
use super::gate::Pass;
use super::now;
use super::server::Server;
use crate::limits::{
    CLIENT_FIXED_COST_US, CLIENT_IDLE_MS, CORE_BATCH, MAX_CALLS_PER_CONNECTION, MAX_RECEIPTS_PER_CONNECTION,
    MAX_WAIT_MS, MIN_QUEUED_REQUEST_BYTES, WRITE_BATCH, WRITE_TIMEOUT_MS,
};
use crate::wire::{self, Answer, Call, FrameError, Query, Response, Subject};
use torrens_core::crypto::digest::Digest;
use torrens_core::rows::Table;
use torrens_ledger::{Rejection, Snapshot, Status, Submission, request_id};
use torrens_state::envelope;
use torrens_state::membership::CONFIGURATION_ROW;

/// How often a connection looks for calls that have waited too long.
const TICK: Duration = Duration::from_secs(1);

/// Lets the core answer a call. It holds the call's share of the node's queues until it is used or dropped.
pub(super) struct ReplyTo {
    id: u64,
    answers: mpsc::UnboundedSender<(u64, Answer)>,
    _permit: OwnedSemaphorePermit,
}

impl ReplyTo {
    pub fn send(self, answer: Answer) {
        // The connection may have ended.
        let _ = self.answers.send((self.id, answer));
    }
}

/// A call without an answer.
struct Waiting {
    id: u64,
    since: Instant,
    /// The request whose outcome it waits for, or `None` for a receipt.
    request: Option<Digest>,
}

struct Connection<'a> {
    server: &'a Server,
    waiting: Vec<Waiting>,
    /// The core sends at most one answer for each call in `waiting`.
    answers: mpsc::UnboundedSender<(u64, Answer)>,
    /// Frames that have not been written.
    out: Vec<u8>,
    /// CPU time that the client has not been charged for.
    cost: Duration,
}

/// Serves until the client leaves, is idle or sends an invalid frame.
pub(super) async fn serve(server: &Server, stream: impl AsyncRead + AsyncWrite, pass: &Pass) -> Result<(), FrameError> {
    let (reader, mut writer) = tokio::io::split(stream);
    // Unlike `Call::read`, the stream keeps a partial frame when its future is dropped.
    let calls =
        stream::unfold(BufReader::new(reader), |mut reader| async { Some((Call::read(&mut reader).await, reader)) });
    let mut calls = pin!(calls);
    let (answers, mut answered) = mpsc::unbounded_channel();
    let mut connection = Connection { server, waiting: Vec::new(), answers, out: Vec::new(), cost: Duration::ZERO };
    let (mut published, mut ticks, mut last_call) = (server.published.clone(), interval(TICK), Instant::now());
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        tokio::select! {
            Some(call) = calls.next() => {
                last_call = Instant::now();
                connection.call(call?, last_call);
                for _ in 1..CORE_BATCH {
                    // `Service::admit` can be slow, and must not hold up the other tasks.
                    if connection.out.len() >= WRITE_BATCH || last_call.elapsed() > Duration::from_millis(1) {
                        tokio::task::yield_now().await;
                        break;
                    }
                    let Some(Some(call)) = calls.next().now_or_never() else { break };
                    connection.call(call?, last_call);
                }
            }
            Some((id, answer)) = answered.recv() => connection.answered(id, answer),
            Ok(()) = published.changed(), if !connection.waiting.is_empty() => {
                if !connection.send_outcomes() {
                    published.mark_changed();
                }
            }
            now = ticks.tick() => {
                if now - last_call > Duration::from_millis(CLIENT_IDLE_MS) {
                    return Ok(());
                }
                connection.expire(now);
            }
        }
        if !connection.out.is_empty() {
            let written = async {
                writer.write_all(&connection.out).await?;
                writer.flush().await
            };
            timeout(Duration::from_millis(WRITE_TIMEOUT_MS), written)
                .await
                .unwrap_or(Err(ErrorKind::TimedOut.into()))?;
            connection.out.clear();
            connection.out.shrink_to(WRITE_BATCH);
        }
        if !connection.cost.is_zero() {
            pause(pass.charge(std::mem::take(&mut connection.cost))).await;
        }
    }
}

/// Unlike `sleep`, does not wait for the next tick of the timer if `time` is zero.
pub(super) async fn pause(time: Duration) {
    if !time.is_zero() {
        sleep(time).await;
    }
}

impl Connection<'_> {
    fn snapshot(&self) -> Option<Arc<Snapshot>> {
        self.server.published.borrow().snapshot.clone()
    }

    fn call(&mut self, Call { id, query }: Call, since: Instant) {
        let snapshot = self.snapshot();
        let answer = match (query, snapshot.as_deref()) {
            (Query::Prove(Subject::Membership), _) if let Some(answer) = self.saved_membership() => Some(answer),
            (_, None) => Some(Answer::Unavailable),
            (Query::Get(key), Some(state)) => Some(Answer::Value(state.get(&key).map(<[u8]>::to_vec))),
            (Query::Status, Some(state)) => Some(Answer::Status(wire::Status {
                revision: state.membership().revision,
                next_proposal: state.next_proposal(),
                keys: state.keys(),
            })),
            _ if self.waiting.len() >= MAX_CALLS_PER_CONNECTION => Some(Answer::Unavailable),
            (Query::Submit(bytes), Some(state)) => {
                let check = self.server.check;
                self.submit(id, since, request_id(&bytes), state, Some(&|| check(state, &bytes, now())))
            }
            (Query::SubmitSealed(bytes), Some(state)) => {
                let digest = envelope::digest_of_bytes(&bytes);
                self.submit(id, since, digest, state, Some(&|| state.check_envelope(&bytes)))
            }
            (Query::Wait(request), Some(state)) => self.submit(id, since, request, state, None),
            (Query::Prove(subject), Some(state)) => self.prove(id, since, subject, state),
        };
        if let Some(answer) = answer {
            respond(&mut self.out, id, answer, snapshot.as_deref());
        }
    }

    /// Waits for the outcome of `request`. If it is unknown, `check` admits it first. Returns the answer if there is one now.
    fn submit(
        &mut self,
        id: u64,
        since: Instant,
        request: Digest,
        state: &Snapshot,
        check: Option<&dyn Fn() -> Result<Submission, Rejection>>,
    ) -> Option<Answer> {
        match (state.status(&request), check) {
            (Status::Done(outcome), _) => return Some(Answer::Outcome(outcome)),
            (Status::Unknown, Some(check)) => {
                let start = Instant::now();
                if let Err(rejection) = check().and_then(|submission| self.enqueue(id, submission)) {
                    self.cost += start.elapsed();
                    return Some(Answer::Rejected(rejection));
                }
            }
            _ => {}
        }
        self.waiting.push(Waiting { id, since, request: Some(request) });
        None
    }

    fn enqueue(&self, id: u64, submission: Submission) -> Result<(), Rejection> {
        let weight = u32::try_from(submission.bytes().len().max(MIN_QUEUED_REQUEST_BYTES)).unwrap_or(u32::MAX);
        let permit = Arc::clone(&self.server.queue).try_acquire_many_owned(weight).map_err(|_| Rejection::Busy)?;
        let reply = ReplyTo { id, answers: self.answers.clone(), _permit: permit };
        self.server.inputs.try_send(Input::Submit(submission, reply)).map_err(|_| Rejection::Busy)
    }

    /// The receipt that the links follow, unless the state has a newer membership. A node has it even without any state.
    fn saved_membership(&self) -> Option<Answer> {
        let published = self.server.published.borrow().clone();
        let (revision, receipt) = published.membership?;
        let is_current = published.snapshot.is_none_or(|state| state.membership().revision <= revision);
        is_current.then(|| Answer::Receipt(Box::new((*receipt).clone())))
    }

    fn prove(&mut self, id: u64, since: Instant, subject: Subject, state: &Snapshot) -> Option<Answer> {
        self.cost += Duration::from_micros(CLIENT_FIXED_COST_US);
        let row = match subject {
            Subject::Row(key) => (Table::SERVICE, key),
            Subject::Outcome(request) => (Table::Outcome, state.outcome_key(&request).0.to_vec()),
            Subject::Membership => (Table::Meta, CONFIGURATION_ROW.to_vec()),
        };
        let has_room = self.waiting.iter().filter(|call| call.request.is_none()).count() < MAX_RECEIPTS_PER_CONNECTION;
        let Some(permit) = Arc::clone(&self.server.receipts).try_acquire_owned().ok().filter(|_| has_room) else {
            return Some(Answer::Unavailable);
        };
        let reply = ReplyTo { id, answers: self.answers.clone(), _permit: permit };
        if self.server.inputs.try_send(Input::Prove(row, reply)).is_err() {
            return Some(Answer::Unavailable);
        }
        self.waiting.push(Waiting { id, since, request: None });
        None
    }

    /// Sends the core's answer, unless the call has had another.
    fn answered(&mut self, id: u64, answer: Answer) {
        if let Some(index) = self.waiting.iter().position(|call| call.id == id) {
            self.waiting.remove(index);
            let snapshot = self.snapshot();
            respond(&mut self.out, id, answer, snapshot.as_deref());
        }
    }

    /// Returns false if more outcomes may be ready than fit into one write.
    fn send_outcomes(&mut self) -> bool {
        let Some(state) = self.snapshot() else { return true };
        let out = &mut self.out;
        self.waiting.retain(|call| {
            let status = call.request.filter(|_| out.len() < WRITE_BATCH).map(|request| state.status(&request));
            let Some(Status::Done(outcome)) = status else { return true };
            respond(out, call.id, Answer::Outcome(outcome), Some(&state));
            false
        });
        out.len() < WRITE_BATCH
    }

    fn expire(&mut self, now: Instant) {
        let expired =
            self.waiting.partition_point(|call| now - call.since >= Duration::from_millis(MAX_WAIT_MS) - TICK);
        let snapshot = self.snapshot();
        for call in self.waiting.drain(..expired) {
            let answer = if call.request.is_some() { Answer::Pending } else { Answer::Unavailable };
            respond(&mut self.out, call.id, answer, snapshot.as_deref());
        }
    }
}

fn respond(out: &mut Vec<u8>, id: u64, answer: Answer, state: Option<&Snapshot>) {
    let (progress, revision) = state.map(|state| (state.progress(), state.membership().revision)).unwrap_or_default();
    Response { id, height: progress.height, time: progress.agreed_time, revision, answer }.write(out);
}
