//! Submits a signed operation and waits for f + 1 matching replies, or for a quorum if it can withdraw a published key.
//!
//! The client first sends the operation to f + 1 replicas, so that at least one correct replica has it. The title
//! determines which ones: this spreads load and sends an owner's consecutive operations to the same proposer. If one of
//! them fails or rejects it, or no confirmation arrives within a second, the client sends it to all other replicas. It
//! long-polls every replica for the outcome from the start.
//!
//! The client polls for a sealed operation by the digest of its ciphertext, so that no replica learns even a digest to
//! test guesses against before the operation is ordered.

mod tally;

use std::sync::Arc;
use std::time::Duration;

use axum::body::Bytes;
use axum::http::StatusCode;
use rand_core::OsRng;
use serde::Deserialize;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until};

use self::tally::Tally;
use super::read::escaped;
use super::transport::{RETRY, Response, Transport};
use crate::limits;
use crate::relying::keys::record::affects_keys;
use crate::report::{OperationResult, OutcomeReport, Received};
use crate::{Client, NotConfirmed};
use torrens_core::committee::{Committee, ReplicaId, ReplicaSet};
use torrens_core::crypto::digest::Digest;
use torrens_registry::directory::operation::{Action, RecordChange, SignedOperation};
use torrens_registry::directory::quota::change::SignedChange;
use torrens_registry::directory::refusal::Refusal;
use torrens_registry::directory::rejection::Rejection;
use torrens_registry::directory::terms::change::ApprovedTerms;
use torrens_registry::internal::access::AccessRequest;
use torrens_registry::internal::signed::unmarked;
use torrens_registry::protocol::envelope;
use torrens_registry::protocol::rank::{rank, turn_of};
use torrens_registry::protocol::refusal::GROWS_TOO_FAST;
use torrens_zone::name::Name;

/// What became of a submission.
#[derive(Clone, PartialEq, Eq, Debug)]
#[must_use = "it may be a refusal: call `accepted`"]
pub enum Submission {
    /// It was executed: accepted or refused, at a position.
    Confirmed(Confirmed),
    /// f + 1 replicas did not take it in, for the same reason.
    Refused(Refused),
}

impl Submission {
    /// The confirmation of an accepted operation, or why replicas refused it on receipt or on execution.
    pub fn accepted(&self) -> Result<&Confirmed, Refused> {
        match self {
            Self::Refused(refused) => Err(refused.clone()),
            Self::Confirmed(confirmed) => match confirmed.outcome.result.clone() {
                OperationResult::Accepted { .. } => Ok(confirmed),
                OperationResult::Refused { code, message } => Err(Refused { code, message }),
            },
        }
    }

    fn was_unreadable(&self) -> bool {
        let Self::Confirmed(Confirmed { outcome, .. }) = self else { return false };
        matches!(&outcome.result, OperationResult::Refused { code, .. } if code == Refusal::NotAnOperation.code())
    }
}

/// Why replicas do not take an operation in, as they say it.
#[derive(Clone, PartialEq, Eq, Debug, Deserialize)]
pub struct Refused {
    pub code: String,
    #[serde(rename = "detail")]
    pub message: String,
}

/// Whether an operation that was refused with this code only came too late: others were faster, or it waited too long.
/// Signed anew, at its title's present place, it may pass.
pub fn came_too_late(code: &str) -> bool {
    ["wrong-sequence", "wrong-previous", "expired", "missing-part"].contains(&code)
}

/// An outcome that f + 1 replicas report.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Confirmed {
    /// What the outcome was asked for by: the operation's, or its envelope's if it was sealed.
    pub digest: Digest,
    pub position: u64,
    pub outcome: OutcomeReport,
    /// Whether f + 1 replicas serve what follows from it. False only if time ran out before.
    pub visible: bool,
    /// The seat of a replica that reported it, and serves it if any does.
    pub by: ReplicaId,
}

/// How many replicas must report an outcome.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Confirmation {
    /// f + 1, which proves that it happened.
    Kernel,
    /// n − f, which also ensures that every later key lookup reflects it.
    Quorum,
}

impl Confirmation {
    /// A quorum for every action that can change a published key or a pin.
    pub fn of(action: &Action) -> Self {
        match &*unmarked(action) {
            _ if AccessRequest::from_action(action).is_some() => Self::Quorum,
            Action::Set { changes } => Self::of_changes(changes),
            Action::Release | Action::Accept | Action::AcceptWithCertificates => Self::Quorum,
            Action::Protect { .. } | Action::ProtectWithCertificates { .. } => Self::Quorum,
            Action::Complete | Action::CompleteWithCertificates => Self::Quorum,
            Action::Register | Action::RegisterWith { .. } | Action::Renew | Action::Transfer { .. } => Self::Kernel,
            Action::Cancel | Action::CancelOf { .. } | Action::Notarise { .. } => Self::Kernel,
            Action::IssueCertificate { .. } | Action::IssueCertificateFor { .. } => Self::Kernel,
            Action::IssueOneSidedCertificate { .. } | Action::RevokeCertificate { .. } => Self::Kernel,
        }
    }

    pub fn of_changes<'a>(changes: impl IntoIterator<Item = &'a RecordChange>) -> Self {
        let mut places = changes.into_iter().map(RecordChange::place);
        if places.any(|(name, rtype)| affects_keys(&name, rtype)) { Self::Quorum } else { Self::Kernel }
    }
}

/// All users' sealed operations share one queue, because replicas cannot tell an urgent one from the others.
async fn warn_if_late<T>(sealed: impl Future<Output = T>) -> T {
    let mut sealed = std::pin::pin!(sealed);
    if let Ok(done) = tokio::time::timeout(Duration::from_millis(limits::SEALED_WARNING_MS), &mut sealed).await {
        return done;
    }
    tracing::warn!(
        "the sealed operation is not confirmed yet, and other users' sealed operations can delay it; if it is urgent, \
         submit it again without sealing"
    );
    sealed.await
}

impl Client {
    /// Submits an operation and waits until it is confirmed and, if accepted, visible. A change of published keys,
    /// delegations or owners is confirmed only once n − f replicas have executed it.
    pub async fn submit(&self, signed: &SignedOperation) -> Result<Submission, NotConfirmed> {
        let bytes = Bytes::from(signed.to_bytes());
        let digest = SignedOperation::digest_of_bytes(&bytes);
        let needed = Confirmation::of(&signed.operation.action);
        self.carry_until(true, needed, bytes, digest, Some(&signed.operation.title), "/v1/operations").await
    }

    /// Like [`Self::submit`], but returns once the operation is committed, without waiting for [`Self::served`].
    #[doc(hidden)]
    pub async fn commit(&self, signed: &SignedOperation) -> Result<Submission, NotConfirmed> {
        self.commit_with(signed.to_bytes(), &signed.operation.title, Confirmation::of(&signed.operation.action)).await
    }

    /// Like [`Self::commit`], for any encoded request on a title.
    #[doc(hidden)]
    pub async fn commit_request(&self, bytes: Vec<u8>, title: &Name) -> Result<Submission, NotConfirmed> {
        self.commit_with(bytes, title, Confirmation::Kernel).await
    }

    /// Unstable: like [`Self::commit_request`], with a choice of confirmation.
    #[doc(hidden)]
    pub async fn commit_with(
        &self,
        bytes: Vec<u8>,
        title: &Name,
        needed: Confirmation,
    ) -> Result<Submission, NotConfirmed> {
        let digest = SignedOperation::digest_of_bytes(&bytes);
        self.carry_until(false, needed, bytes.into(), digest, Some(title), "/v1/operations").await
    }

    /// Like [`Self::submit`], but keeps the operation encrypted until it is ordered. An operation that was refused on
    /// admission may be submitted again, since each call seals it afresh.
    pub async fn submit_sealed(&self, signed: &SignedOperation) -> Result<Submission, NotConfirmed> {
        let (needed, bytes) = (Confirmation::of(&signed.operation.action), signed.to_bytes());
        if bytes.len() > limits::MAX_OPERATION {
            // It fits no envelope, so report what the replicas would say about the plain operation.
            let refusal = Refusal::TooLarge { bytes: bytes.len() };
            return Ok(Submission::Refused(Refused { code: refusal.code().into(), message: refusal.to_string() }));
        }
        loop {
            let key = &self.cluster.sealing;
            let envelope = Bytes::from(envelope::seal(&bytes, key, &mut OsRng));
            let digest = envelope::digest_of_bytes(&envelope);
            let submission = warn_if_late(self.carry_until(true, needed, envelope, digest, None, "/v1/sealed")).await?;
            if submission.accepted().is_err_and(|refused| refused.code == Rejection::StepTooSoon.code()) {
                // Every replica has decrypted it by now, and only a plain operation can wait for its turn.
                return self.submit(signed).await;
            }
            // Under a new key it decrypts to noise, which proves that the operation was not executed.
            if *key == self.cluster.sealing || !submission.was_unreadable() {
                return Ok(submission);
            }
        }
    }

    /// Submits other terms of registration for a zone, as a quorum of its operators approved.
    pub async fn change_terms(&self, approved: &ApprovedTerms) -> Result<Submission, NotConfirmed> {
        self.submit_setting(approved.to_bytes()).await
    }

    /// Submits a change to the quota of a zone or a title.
    pub async fn change_quota(&self, change: &SignedChange) -> Result<Submission, NotConfirmed> {
        self.submit_setting(change.to_bytes()).await
    }

    /// Unstable: submits an operator's request. It may change the configuration, so this also waits for a signed state root.
    #[doc(hidden)]
    pub async fn submit_setting(&self, bytes: Vec<u8>) -> Result<Submission, NotConfirmed> {
        let digest = SignedOperation::digest_of_bytes(&bytes);
        let done = self.carry_until(true, Confirmation::Kernel, bytes.into(), digest, None, "/v1/operations").await?;
        if let Submission::Confirmed(confirmed) = &done {
            self.remember(confirmed.outcome.height, true).await;
        }
        Ok(done)
    }

    /// `visible`: whether to wait until an accepted operation is served. `title` is `None` if it has none or is sealed.
    async fn carry_until(
        &self,
        visible: bool,
        needed: Confirmation,
        bytes: Bytes,
        digest: Digest,
        title: Option<&Name>,
        path: &'static str,
    ) -> Result<Submission, NotConfirmed> {
        let delivery =
            Delivery { visible, needed, bytes, digest, title, path, deadline: Instant::now() + self.timeout };
        let done = self.across_epochs(|transport| self.deliver(transport.without_lost_history(), &delivery)).await?;
        // No later reply may be older.
        if let Submission::Confirmed(confirmed) = &done {
            self.remember_outcome(confirmed.outcome.height).await;
        }
        Ok(done)
    }

    /// Replicas execute the same bytes at most once, also if they get them again in a later epoch.
    async fn deliver(&self, transport: Transport, delivery: &Delivery<'_>) -> Result<Submission, NotConfirmed> {
        let &Delivery { visible, needed, ref bytes, digest, title, path, deadline } = delivery;
        let committee = transport.committee();
        let mut escalate_at = Instant::now() + Duration::from_millis(limits::ESCALATE_AFTER_MS);
        let (told, mut events) = mpsc::channel(4 * committee.len());
        // Dropped on return, which ends every task.
        let mut tasks = JoinSet::new();
        let task_for = |id: ReplicaId| ReplicaTask {
            transport: transport.clone(),
            replica: id,
            digest,
            path,
            title: title.cloned(),
            told: told.clone(),
        };
        let mut order = self.byzantine_last(&transport, ranked(committee, &title.map_or(digest, turn_of)));
        let rest = order.split_off(initial_recipient_count(committee, &order));
        for id in order {
            tasks.spawn(task_for(id).deliver(bytes.clone()));
        }
        // Polls start second, so that the operation gets the idle connections and does not wait for a handshake.
        for id in committee.ids() {
            tasks.spawn(task_for(id).poll(deadline, visible));
        }
        let mut rest = Some(rest);
        let mut tally = Tally::new(committee.clone(), needed);
        // The first result whose message lacks f + 1 senders, and how long to wait for more.
        let (mut provisional, mut until) = (None, deadline);
        loop {
            tokio::select! {
                Some((id, event)) = events.recv() => {
                    if matches!(event, Event::Undelivered | Event::Refused(_)) {
                        escalate_at = Instant::now();
                    }
                    let was_waiting = tally.reason_to_wait().is_some();
                    tally.count(id, event);
                    if let Some(reason) = tally.reason_to_wait().filter(|_| !was_waiting) {
                        tracing::warn!("waiting: {reason}");
                    }
                    let committed = || tally.confirmed(false).filter(|_| !visible).map(Submission::Confirmed);
                    match tally.done().or_else(committed) {
                        Some(done @ Submission::Confirmed(_)) if !visible && !tally.has_quorum() => {
                            provisional = Some(done);
                            until = until.min(Instant::now() + Duration::from_millis(limits::COMMIT_QUORUM_MS));
                        }
                        Some(done) if tally.has_message(&done) => {
                            self.record_false_replies(&transport, &tally, &done);
                            // A refused operation must not reach further replicas.
                            if matches!(done, Submission::Confirmed(_)) {
                                self.linger(tasks);
                            }
                            return Ok(done);
                        }
                        Some(done) if provisional.is_none() => {
                            provisional = Some(done);
                            until = until.min(Instant::now() + Duration::from_millis(limits::STRAGGLERS_MS));
                        }
                        _ => {}
                    }
                }
                () = sleep_until(escalate_at), if rest.is_some() => {
                    for id in rest.take().into_iter().flatten() {
                        tasks.spawn(task_for(id).deliver(bytes.clone()));
                    }
                }
                () = sleep_until(until) => {
                    // A Byzantine replica may have withdrawn its reply, but a correct one gave the same.
                    let done = tally.done().or(provisional);
                    return match done.or_else(|| tally.confirmed(false).map(Submission::Confirmed)) {
                        Some(done) => Ok(done),
                        None => Err(self.not_confirmed(tally.why_not())),
                    };
                }
            }
        }
    }

    /// Lets requests finish after their result is no longer needed, because cancelling one closes its connection. Nothing
    /// waits for them.
    pub(crate) fn linger<T: Send + 'static>(&self, mut tasks: JoinSet<T>) {
        let permit = Arc::clone(&self.lingering).try_acquire_owned().ok();
        let within = match permit {
            Some(_) => limits::DISTANT_LINGER_MS,
            None if self.is_long_running => limits::LINGER_MS,
            None => return,
        };
        tokio::spawn(tokio::time::timeout(Duration::from_millis(within), async move {
            while tasks.join_next().await.is_some() {}
            drop(permit);
        }));
    }

    fn record_false_replies(&self, transport: &Transport, tally: &Tally, done: &Submission) {
        let Submission::Confirmed(confirmed) = done else { return };
        for (id, report) in tally.contradicting(&confirmed.outcome) {
            let evidence = serde_json::to_vec(report).expect("reports always encode");
            self.liars.note(transport.peer_id(id), "conflicting outcome", &evidence);
        }
    }
}

/// What to submit, and how long to wait for what.
struct Delivery<'a> {
    visible: bool,
    needed: Confirmation,
    bytes: Bytes,
    digest: Digest,
    title: Option<&'a Name>,
    path: &'static str,
    deadline: Instant,
}

/// All replicas, by their rank for proposing the operation. The first ones propose it as soon as they receive it.
fn ranked(committee: &Committee, rank_seed: &Digest) -> Vec<ReplicaId> {
    let mut ids: Vec<ReplicaId> = committee.ids().collect();
    ids.sort_by_key(|&id| rank(committee, rank_seed, id));
    ids
}

/// The length of the shortest prefix of `order` that must contain a correct replica.
fn initial_recipient_count(committee: &Committee, order: &[ReplicaId]) -> usize {
    let mut taken = ReplicaSet::EMPTY;
    let before = order.iter().take_while(|&&id| {
        let enough = committee.is_kernel(taken);
        taken.insert(id);
        !enough
    });
    before.count()
}

/// One replica's reply to a submission or poll.
enum Event {
    Acknowledged,
    Undelivered,
    /// The client exceeded a rate limit; the text says which.
    Postponed(String),
    /// The operation changes a title's keys, and has to wait for its turn.
    TooSoon,
    Refused(Refused),
    Outcome(OutcomeReport),
}

/// Submits one operation to one replica, or polls it for the outcome.
struct ReplicaTask {
    transport: Transport,
    replica: ReplicaId,
    digest: Digest,
    /// Where it is submitted.
    path: &'static str,
    /// Lets replicas add the title's quota to a refusal, since an outcome does not record its title.
    title: Option<Name>,
    told: mpsc::Sender<(ReplicaId, Event)>,
}

impl ReplicaTask {
    /// Submits until the replica acknowledges or refuses.
    async fn deliver(self, bytes: Bytes) {
        let within =
            Duration::from_millis(limits::REQUEST_TIMEOUT_MS + bytes.len() as u64 / limits::UPLOAD_BYTES_PER_MS);
        let mut backoff = RETRY;
        loop {
            let answer = self.transport.post(self.replica, self.path, bytes.clone(), within).await;
            let pause = answer.as_ref().and_then(Response::retry_after);
            let event = answer.map_or(Event::Undelivered, |answer| self.understand(answer.status, &answer.body));
            let settled = matches!(event, Event::Acknowledged | Event::Refused(_));
            if self.told.send((self.replica, event)).await.is_err() || settled {
                return;
            }
            match pause {
                Some(pause) => sleep(pause).await,
                None => sleep(backoff.next_delay()).await,
            }
        }
    }

    fn understand(&self, status: StatusCode, body: &[u8]) -> Event {
        if status.is_success() {
            let received = serde_json::from_slice::<Received>(body);
            let ours = received.is_ok_and(|received| received.digest == self.digest);
            return if ours { Event::Acknowledged } else { Event::Undelivered };
        }
        let refused = serde_json::from_slice::<Refused>(body).ok();
        match (status, refused) {
            (StatusCode::TOO_MANY_REQUESTS, Some(refused)) if refused.code == GROWS_TOO_FAST => Event::Refused(refused),
            (StatusCode::TOO_MANY_REQUESTS, Some(it)) if it.code == Rejection::StepTooSoon.code() => Event::TooSoon,
            (StatusCode::TOO_MANY_REQUESTS, refused) => {
                Event::Postponed(refused.map_or_else(|| "rate limit exceeded".into(), |it| it.message))
            }
            (StatusCode::BAD_REQUEST | StatusCode::FORBIDDEN | StatusCode::PAYLOAD_TOO_LARGE, Some(refused)) => {
                Event::Refused(refused)
            }
            _ => Event::Undelivered,
        }
    }

    /// Asks for the outcome until it is final.
    async fn poll(self, deadline: Instant, visible: bool) {
        let until = if visible { "visible" } else { "ordered" };
        let mut backoff = RETRY;
        let title = self.title.as_ref().map_or_else(String::new, |title| format!("&title={}", escaped(title)));
        loop {
            let asked = Instant::now();
            // The last poll comes back before time runs out, with an outcome that is not visible yet.
            let margin = Duration::from_millis(limits::POLL_MARGIN_MS);
            let left = deadline.saturating_duration_since(asked).saturating_sub(margin);
            let wait = left.min(Duration::from_millis(limits::POLL_WAIT_MS));
            let path = format!("/v1/operations/{}?wait_ms={}&until={until}{title}", self.digest, wait.as_millis());
            let within = wait + Duration::from_millis(limits::REQUEST_TIMEOUT_MS);
            let answer = self.transport.get(self.replica, &path, limits::MAX_OUTCOME_ANSWER, within).await;
            let body = answer.filter(|(status, _)| *status == StatusCode::OK).map(|(_, body)| body);
            let report = body.and_then(|body| serde_json::from_slice::<OutcomeReport>(&body).ok());
            if let Some(report) = report.filter(|report| report.digest == self.digest) {
                let last = report.visible || !visible;
                if self.told.send((self.replica, Event::Outcome(report))).await.is_err() || last {
                    return;
                }
            }
            if asked.elapsed() > Duration::from_millis(limits::RETRY_MS.1) {
                backoff = RETRY;
            }
            sleep(backoff.next_delay()).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn faulty_replicas_are_asked_last() {
        let cluster = crate::connecting::cluster::tests::cluster_of(&["a:1", "b:1", "c:1", "d:1"].map(String::from));
        let client = Client::new(cluster, crate::connecting::seen::Seen::in_memory());
        let rank_seed = Digest([7; 32]);
        let order = || client.byzantine_last(&client.transport, ranked(&client.cluster.committee, &rank_seed));
        let before = order();
        client.liars.note(before[0], "conflicting outcome", b"{}");
        let after = order();
        assert_eq!(after, [&before[1..], &before[..1]].concat());
        assert_eq!(initial_recipient_count(&client.cluster.committee, &after), 2, "f + 1 others");
    }

    #[test]
    fn the_replicas_asked_first_are_those_that_propose_first() {
        for replicas in [4, 7, 10] {
            let committee = Committee::new(replicas).unwrap();
            let firsts: std::collections::BTreeSet<_> =
                (0..64).map(|byte| ranked(&committee, &Digest([byte; 32]))[0]).collect();
            assert_eq!(firsts.len(), replicas);
            let digest = Digest([77; 32]);
            let order = ranked(&committee, &digest);
            assert!(order.iter().enumerate().all(|(expected, &id)| rank(&committee, &digest, id) == expected as u64));
        }
    }
}
