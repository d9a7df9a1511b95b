//! Asks a quorum of the known members whether the membership has changed.
//!
//! Votes alone would not reveal a change: a former member and a Byzantine one are f + 1 of an outdated roster.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use tokio::time::{Instant, sleep};
use torrens_core::committee::ReplicaSet;

use super::lock;
use super::replica::{longer, pause};
use super::roster::{Roster, Shared};
use crate::limits::{CLIENT_SURVEY_INTERVAL_MS, CLIENT_SURVEY_MS};
use crate::wire::{Answer, Query};

const TOO_FEW: &str = "too few members have confirmed the membership";

#[derive(Default)]
pub(super) struct Survey {
    /// When the latest survey ended.
    ended: Mutex<Option<Instant>>,
    /// Concurrent operations share one survey.
    running: tokio::sync::Mutex<()>,
}

impl Survey {
    fn is_due(&self) -> bool {
        lock(&self.ended).is_none_or(|at| at.elapsed() >= Duration::from_millis(CLIENT_SURVEY_INTERVAL_MS))
    }
}

impl Shared {
    /// The roster for an operation, after a survey if one is due. Meanwhile, `diagnosis` says what it waits for.
    pub async fn surveyed_roster(&self, diagnosis: &Mutex<String>) -> Arc<Roster> {
        if self.survey.is_due() {
            // Boxed, so that the rare case does not enlarge the future of every operation.
            Box::pin(self.run_survey(diagnosis)).await;
        }
        let roster = self.roster();
        let mut delay = Duration::ZERO;
        while let Some(epoch) = self.unaccepted_recovery() {
            *lock(diagnosis) = format!("a forced recovery started epoch {epoch}; see `Client::accept_recovery`");
            delay = longer(delay);
            pause(delay).await;
        }
        roster
    }

    async fn run_survey(&self, diagnosis: &Mutex<String>) {
        let before = std::mem::replace(&mut *lock(diagnosis), TOO_FEW.into());
        let _running = self.survey.running.lock().await;
        while self.survey.is_due() {
            let roster = self.roster();
            // A newer membership may be outdated too, so its members are asked in turn.
            if self.while_current(&roster, self.confirm(&roster, diagnosis)).await.is_some() {
                *lock(&self.survey.ended) = Some(Instant::now());
            }
        }
        *lock(diagnosis) = before;
    }

    /// Returns when a quorum has reported the roster's revision, or `CLIENT_SURVEY_MS` after f + 1 members have answered.
    /// The wait starts no earlier, so that a client that starts without a network does not skip the survey.
    async fn confirm(&self, roster: &Roster, diagnosis: &Mutex<String>) {
        let ask = |seat, paused| async move {
            pause(paused).await;
            (seat, paused, self.call(roster.replica(seat), Query::Status).await)
        };
        let committee = &roster.committee;
        let mut calls: FuturesUnordered<_> = committee.ids().map(|seat| ask(seat, Duration::ZERO)).collect();
        let (mut answered, mut confirmed) = (ReplicaSet::EMPTY, ReplicaSet::EMPTY);
        let patience = Duration::from_millis(CLIENT_SURVEY_MS);
        let mut deadline = std::pin::pin!(sleep(patience));
        while !committee.is_quorum(confirmed) {
            let has_kernel = committee.is_kernel(answered);
            let (seat, paused, result) = tokio::select! {
                Some(event) = calls.next() => event,
                () = &mut deadline, if has_kernel => return,
            };
            if !has_kernel {
                deadline.as_mut().reset(Instant::now() + patience);
            }
            let what = match result.map(|response| response.answer) {
                Ok(Answer::Status(status)) => {
                    answered.insert(seat);
                    if status.revision == roster.membership.revision {
                        confirmed.insert(seat);
                        continue;
                    }
                    format!("it reports revision {}", status.revision)
                }
                Ok(_) => "it is not ready".into(),
                Err(failure) => failure.to_string(),
            };
            *lock(diagnosis) = format!("{TOO_FEW}; replica {}: {what}", roster.replica(seat).peer_id);
            calls.push(ask(seat, longer(paused)));
        }
    }
}
