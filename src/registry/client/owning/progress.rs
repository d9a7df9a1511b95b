//! How far the last change of a title has come, at each replica.

use std::collections::BTreeMap;
use std::time::Duration;

use axum::http::StatusCode;
use tokio::task::JoinSet;

use crate::connecting::read::escaped;
use crate::limits;
use crate::report::{Answer, OperationResult, OutcomeReport, TitleReport, WaitingReport};
use crate::{Client, Transport};
use torrens_core::committee::{ReplicaId, ReplicaSet};
use torrens_core::crypto::digest::Digest;
use torrens_zone::name::Name;

/// By a replica's own word, which nothing vouches for.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Progress {
    /// It has not executed the operation.
    Before,
    /// It has, and does not answer with what follows yet: signatures are missing.
    Ordered,
    /// It answers resolvers with what follows, signed.
    Served,
}

impl Client {
    /// How far each replica is with the last operation on this title; none if it does not answer.
    pub async fn progress(&self, title: &TitleReport) -> BTreeMap<ReplicaId, Option<Progress>> {
        self.across_epochs(|transport| Self::progress_of(transport, title)).await
    }

    async fn progress_of(transport: Transport, title: &TitleReport) -> BTreeMap<ReplicaId, Option<Progress>> {
        let mut asked = JoinSet::new();
        let within = Duration::from_millis(limits::REQUEST_TIMEOUT_MS);
        for id in transport.committee().ids() {
            let transport = transport.clone();
            let (head, name) = (title.head, escaped(&title.name));
            asked.spawn(async move {
                let path = format!("/v1/operations/{head}");
                let outcome = transport.get(id, &path, limits::MAX_OUTCOME_ANSWER, within).await;
                let progress = match outcome {
                    Some((StatusCode::OK, body)) => {
                        // Whoever says that it was refused lies: the title has it.
                        let outcome = serde_json::from_slice::<OutcomeReport>(&body).ok();
                        let is_known =
                            |outcome: &OutcomeReport| matches!(outcome.result, OperationResult::Accepted { .. });
                        let progress = |visible| if visible { Progress::Served } else { Progress::Ordered };
                        outcome.filter(is_known).map(|outcome| progress(outcome.visible))
                    }
                    Some((StatusCode::NOT_FOUND, _)) => {
                        // Not there yet, or so long ago that the outcome is forgotten.
                        let path = format!("/v1/titles/{name}?owner=");
                        let answer = transport.get(id, &path, limits::MAX_ANSWER, within).await;
                        let title = answer
                            .and_then(|(_, body)| serde_json::from_slice::<Answer<Option<TitleReport>>>(&body).ok());
                        let has_it = |title: &TitleReport| title.head == head;
                        title.map(|title| match title.body.is_some_and(|title| has_it(&title)) {
                            true => Progress::Served,
                            false => Progress::Before,
                        })
                    }
                    _ => None,
                };
                (id, progress)
            });
        }
        asked.join_all().await.into_iter().collect()
    }

    /// Operations on this title that replicas say they took in and have not seen ordered, each with those that say so.
    /// What fewer than f + 1 say may be a lie; but a DNS update is given to one replica only.
    pub async fn waiting(&self, title: &Name) -> BTreeMap<Digest, ReplicaSet> {
        self.across_epochs(|transport| Self::waiting_at(transport, title)).await
    }

    async fn waiting_at(transport: Transport, title: &Name) -> BTreeMap<Digest, ReplicaSet> {
        let mut asked = JoinSet::new();
        let within = Duration::from_millis(limits::REQUEST_TIMEOUT_MS);
        for id in transport.committee().ids() {
            let transport = transport.clone();
            let path = format!("/v1/titles/{}/waiting", escaped(title));
            asked.spawn(async move {
                let answer = transport.get(id, &path, limits::MAX_OUTCOME_ANSWER, within).await;
                let answer = answer.filter(|(status, _)| *status == StatusCode::OK);
                let answer =
                    answer.and_then(|(_, body)| serde_json::from_slice::<Answer<Vec<WaitingReport>>>(&body).ok());
                (id, answer.map_or_else(Vec::new, |answer| answer.body))
            });
        }
        let mut waiting: BTreeMap<Digest, ReplicaSet> = BTreeMap::new();
        while let Some(Ok((id, reports))) = asked.join_next().await {
            for report in reports.into_iter().take(limits::MAX_WAITING_REPORTED) {
                waiting.entry(report.digest).or_insert(ReplicaSet::EMPTY).insert(id);
            }
        }
        waiting
    }
}
