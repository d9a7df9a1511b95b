//! A node's part in a forced recovery.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::sync::oneshot;
use tokio::task::spawn_blocking;
use tokio::time::sleep;

use super::process::Request;
use super::{Node, NodeError, member_keys};
use torrens_core::committee::ReplicaId;
use torrens_core::time::Timestamp;
use torrens_runtime::clock;
use torrens_state::decision::{Refusal, Report, Step, Submission, clock_epoch};

impl Node {
    /// This node's state and nonce, for a [forced recovery](crate::decision). Poll all nodes until their offers have the same
    /// state.
    pub async fn recovery_report(&self) -> Result<Report, NodeError> {
        self.ask(Request::RecoveryReport).await
    }

    /// Approves giving up everything after this node's state. This takes up to five minutes, until the terms have
    /// [settled](crate::decision::Terms::settled_at). Pass the result to [`Self::submit_decision`] on every node.
    ///
    /// `reports` are by seat. This node's must be the one that its operator has reviewed; the others need not be trusted.
    /// Returns `None` unless a quorum has that state, the node still has it, and no report is ahead. To give up a member's later
    /// changes, leave out its report.
    pub async fn approve_recovery(
        &self,
        reports: &BTreeMap<ReplicaId, Report>,
    ) -> Result<Option<Submission>, NodeError> {
        let submission = self.approve_at_once(reports).await?;
        if let Some(terms) = submission.as_ref().map(|submission| &submission.decision.terms) {
            sleep(settling_time(terms.epoch, terms.settled_at(), clock::system())).await;
        }
        Ok(submission)
    }

    pub(super) async fn approve_at_once(
        &self,
        reports: &BTreeMap<ReplicaId, Report>,
    ) -> Result<Option<Submission>, NodeError> {
        let current = self.recovery_report().await?.offer?;
        let (seat, snapshot) = self.status().seat.zip(self.snapshot()).ok_or(Refusal::Unavailable)?;
        let Some(Ok(offer)) = reports.get(&seat).map(|own| &own.offer) else { return Ok(None) };
        if *offer != current || reports.values().any(|report| report.is_ahead_of(offer)) {
            return Ok(None);
        }
        let directory = self.directory.clone();
        let keys = spawn_blocking(move || member_keys(&directory)).await.map_err(|_| NodeError::Panicked)??;
        Ok(Step::next(snapshot.committee(), seat, reports).map(|step| step.sign(seat, offer, &keys.identity)))
    }

    /// Takes a member's approval, and starts the new epoch once a quorum has approved.
    pub async fn submit_decision(&self, submission: &Submission) -> Result<(), NodeError> {
        Ok(self.ask(|reply| Request::Decision(Box::new(submission.clone()), reply)).await??)
    }

    async fn ask<T>(&self, request: impl FnOnce(oneshot::Sender<T>) -> Request) -> Result<T, NodeError> {
        self.wait_for(|_| true).await?;
        let (reply, answer) = oneshot::channel();
        self.handle.inputs.try_send(request(reply).into()).map_err(|_| Refusal::Unavailable)?;
        Ok(answer.await.map_err(|_| Refusal::Unavailable)?)
    }
}

/// An epoch that is further ahead of the clock follows a remembered one, and needs no wait.
fn settling_time(epoch: u64, settled_at: Timestamp, now: Timestamp) -> Duration {
    Duration::from_millis(if epoch <= clock_epoch(now) + 1 { settled_at.0.saturating_sub(now.0) } else { 0 })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_approval_waits_only_for_an_epoch_that_the_clock_has_numbered() {
        let now = Timestamp(1_800_000_000_000);
        let wait = |ahead, settled_at| settling_time(clock_epoch(now) + ahead, Timestamp(settled_at), now).as_millis();
        assert_eq!([wait(0, now.0 + 7), wait(1, now.0 + 7), wait(2, now.0 + 7), wait(0, now.0 - 7)], [7, 7, 0, 0]);
    }
}
