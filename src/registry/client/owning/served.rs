//! Waits until replicas answer DNS queries with the result of a committed operation.

use std::time::Duration;

use axum::http::StatusCode;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout_at};

use crate::Client;
use crate::connecting::transport::{RETRY, Transport};
use crate::limits::{MAX_OUTCOME_ANSWER, POLL_WAIT_MS, REQUEST_TIMEOUT_MS};
use crate::report::OutcomeReport;
use torrens_core::committee::ReplicaSet;
use torrens_core::crypto::digest::Digest;

impl Client {
    /// Waits until f + 1 replicas serve the operation, then up to `stragglers` for all others that are reachable.
    /// Returns false on timeout.
    #[doc(hidden)]
    pub async fn served(&self, operation: Digest, stragglers: Duration) -> bool {
        let deadline = Instant::now() + self.timeout;
        self.across_epochs(|transport| Self::served_by(transport, operation, stragglers, deadline)).await
    }

    async fn served_by(transport: Transport, operation: Digest, stragglers: Duration, mut deadline: Instant) -> bool {
        let committee = transport.committee();
        let (sender, mut replies) = mpsc::channel(committee.len());
        let mut tasks = JoinSet::new();
        for id in committee.ids() {
            let (transport, sender) = (transport.clone(), sender.clone());
            tasks.spawn(async move {
                let path = format!("/v1/operations/{operation}?wait_ms={POLL_WAIT_MS}&until=visible");
                let within = Duration::from_millis(POLL_WAIT_MS + REQUEST_TIMEOUT_MS);
                let mut backoff = RETRY;
                loop {
                    let reply = transport.get(id, &path, MAX_OUTCOME_ANSWER, within).await;
                    let is_unreachable = reply.is_none();
                    let body = reply.filter(|(status, _)| *status == StatusCode::OK).map(|(_, body)| body);
                    let report = body.and_then(|body| serde_json::from_slice::<OutcomeReport>(&body).ok());
                    let serves = report.is_some_and(|report| report.digest == operation && report.visible);
                    if serves || is_unreachable {
                        // The receiver outlives this task.
                        let _ = sender.send((id, serves)).await;
                    }
                    if serves {
                        return;
                    }
                    tokio::time::sleep(backoff.next_delay()).await;
                }
            });
        }
        let (mut serving, mut awaited) = (ReplicaSet::EMPTY, committee.everybody());
        while let Ok(Some((id, serves))) = timeout_at(deadline, replies.recv()).await {
            awaited.remove(id);
            if serves {
                serving.insert(id);
            }
            if committee.is_kernel(serving) {
                if awaited.is_empty() {
                    break;
                }
                deadline = deadline.min(Instant::now() + stragglers);
            }
        }
        committee.is_kernel(serving)
    }
}
