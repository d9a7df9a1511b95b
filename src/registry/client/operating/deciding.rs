//! Carries the reports and approvals of a forced recovery between an operator and the replicas.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::task::JoinSet;

use crate::Client;
use crate::connecting::transport::Transport;
use crate::limits::DIAGNOSIS_TIMEOUT_MS;
use crate::operating::health::survey::message;
use torrens_core::committee::ReplicaId;
use torrens_state::decision::{Report, Submission};
use torrens_state::limits::MAX_RECOVERY_REPORT;

const PATH: &str = "/v1/recovery";
const WITHIN: Duration = Duration::from_millis(DIAGNOSIS_TIMEOUT_MS);

impl Client {
    /// Unstable: the reports of the replicas that answer, by seat.
    #[doc(hidden)]
    pub async fn recovery_reports(&self) -> BTreeMap<ReplicaId, Report> {
        self.ask_each(|transport, id| async move {
            let (status, body) = transport.get(id, PATH, MAX_RECOVERY_REPORT, WITHIN).await?;
            Some((id, Report::from_bytes(&body).filter(|_| status.is_success())?))
        })
        .await
    }

    /// Unstable: sends approvals to all replicas, and returns the verdicts of those that answer.
    #[doc(hidden)]
    pub async fn submit_decision(&self, submission: &Submission) -> BTreeMap<ReplicaId, Result<(), String>> {
        self.ask_each(|transport, id| {
            let body = submission.to_bytes().into();
            async move {
                let reply = transport.post(id, PATH, body, WITHIN).await?;
                let reason = || message(&reply.body).unwrap_or_else(|| reply.status.to_string());
                Some((id, if reply.status.is_success() { Ok(()) } else { Err(reason()) }))
            }
        })
        .await
    }

    async fn ask_each<T: Send + 'static, F>(&self, ask: impl Fn(Transport, ReplicaId) -> F) -> BTreeMap<ReplicaId, T>
    where
        F: Future<Output = Option<(ReplicaId, T)>> + Send + 'static,
    {
        let ask = &ask;
        self.across_epochs(|transport| async move {
            let tasks: JoinSet<_> = transport.committee().ids().map(|id| ask(transport.clone(), id)).collect();
            tasks.join_all().await.into_iter().flatten().collect()
        })
        .await
    }
}
