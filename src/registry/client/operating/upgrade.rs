//! Changing the rules of a network: [`torrens_registry::directory::rules`].

use std::time::Duration;

use axum::body::Bytes;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use crate::connecting::submit::Refused;
use crate::limits::{REQUEST_TIMEOUT_MS, RETRY_MS};
use crate::report::StatusReport;
use crate::{Client, NotConfirmed, Transport};
use torrens_registry::directory::rules::Upgrade;

impl Client {
    /// Unstable: the active protocol version. Unlike [`Self::status`], this waits only for f + 1 replicas.
    #[doc(hidden)]
    pub async fn active_version(&self) -> Result<u16, NotConfirmed> {
        Ok(self.read("/v1/status".into(), |status: StatusReport| Some(status.cluster.rules)).await?.body)
    }

    /// Hands the upgrade to all replicas, and waits until f + 1 of them say that its rules, or later ones, are in
    /// force. The refusal, if nobody takes it.
    pub async fn upgrade(&self, upgrade: &Upgrade) -> Result<Result<(), Refused>, NotConfirmed> {
        let deadline = Instant::now() + self.timeout;
        let refused = self.across_epochs(|transport| Self::hand_out(transport, upgrade.to_bytes().into())).await;
        loop {
            let in_force = self.status().await?.cluster.body.rules;
            if in_force >= upgrade.rules {
                return Ok(Ok(()));
            }
            if let Some(refused) = refused {
                return Ok(Err(refused));
            }
            if Instant::now() > deadline {
                return Err(self.not_confirmed(format!("protocol version {in_force} is still active")));
            }
            sleep(Duration::from_millis(RETRY_MS.1)).await;
        }
    }

    /// Why, if all that answer refuse it. Some alone may run a release that cannot read it, and it takes effect all the
    /// same.
    async fn hand_out(transport: Transport, bytes: Bytes) -> Option<Refused> {
        let mut answers = JoinSet::new();
        for id in transport.committee().ids() {
            let (transport, bytes) = (transport.clone(), bytes.clone());
            let within = Duration::from_millis(REQUEST_TIMEOUT_MS);
            answers.spawn(async move { transport.post(id, "/v1/operations", bytes, within).await });
        }
        let mut why = None;
        while let Some(answer) = answers.join_next().await {
            let Ok(Some(response)) = answer else { continue };
            let refused = serde_json::from_slice(&response.body).ok().filter(|_| response.status.is_client_error());
            why = Some(refused?);
        }
        why
    }
}
