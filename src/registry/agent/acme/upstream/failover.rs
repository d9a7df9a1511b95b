//! Runs an exchange against one replica after another, until its result can be trusted.
//!
//! The next replica is tried as soon as one fails, or in parallel if one is slow. Replicas are tried in the order of
//! their last issuance time, so a replica that hangs, stalls or lies delays only the orders that were already under way.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Mutex;
use std::time::Duration;

use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use hyper::StatusCode;
use tokio::time::{Instant, sleep_until};

use crate::acme::lock;
use crate::acme::problem::Problem;
use crate::limits::{
    GATEWAY_ISSUANCE_MS, GATEWAY_LOOKUP_MS, GATEWAY_PAUSE_MS, GATEWAY_RANKING_S, GATEWAY_REVOCATION_MS,
};
use torrens_core::committee::{Committee, ReplicaId, ReplicaSet};
use torrens_core::internal::Backoff;

pub enum Answer<T> {
    /// The gateway verified it, so one replica suffices.
    Verified(T),
    /// It counts once f + 1 replicas give the same answer.
    Claimed(T),
}

#[derive(Debug)]
pub enum Fault {
    /// The replica refused. This counts once f + 1 replicas refuse with the same error type.
    Refused(Problem),
    /// The replica is unreachable, busy or faulty.
    Failed(Problem),
    /// No other replica would do better.
    Fatal(Problem),
}

impl Fault {
    pub fn failed(detail: impl Into<String>) -> Self {
        Self::Failed(Problem::unavailable(detail))
    }
}

#[derive(Clone, Copy)]
pub struct Timeouts {
    /// How long an attempt runs before the next replica is also tried.
    hedge: Duration,
    total: Duration,
}

impl Timeouts {
    pub const LOOKUP: Self = Self::from_millis(GATEWAY_LOOKUP_MS);
    pub const REVOCATION: Self = Self::from_millis(GATEWAY_REVOCATION_MS);
    pub const ISSUANCE: Self = Self::from_millis(GATEWAY_ISSUANCE_MS);

    const fn from_millis((hedge, total): (u64, u64)) -> Self {
        Self { hedge: Duration::from_millis(hedge), total: Duration::from_millis(total) }
    }
}

#[derive(Default)]
pub struct Replicas {
    /// When each replica was last measured, and how long it took. A failure counts as [`Duration::MAX`].
    timings: Mutex<BTreeMap<ReplicaId, (Instant, Duration)>>,
}

impl Replicas {
    /// Fastest first. A replica without a recent measurement comes first, so that it gets one.
    fn ranked(&self, committee: &Committee) -> VecDeque<ReplicaId> {
        let timings = lock(&self.timings);
        let recent = |id: &ReplicaId| timings.get(id).filter(|(at, _)| at.elapsed().as_secs() < GATEWAY_RANKING_S);
        let mut ids: Vec<ReplicaId> = committee.ids().collect();
        ids.sort_by_cached_key(|id| recent(id).map(|(_, took)| *took));
        ids.into()
    }

    fn record(&self, id: ReplicaId, took: Duration) {
        lock(&self.timings).insert(id, (Instant::now(), took));
    }

    pub async fn ask<T, F>(
        &self,
        committee: &Committee,
        timeouts: Timeouts,
        attempt: impl Fn(ReplicaId) -> F,
    ) -> Result<T, Problem>
    where
        T: PartialEq,
        F: Future<Output = Result<Answer<T>, Fault>>,
    {
        let (deadline, mut next_start) = (Instant::now() + timeouts.total, Instant::now());
        let (mut attempts, mut started) = (FuturesUnordered::new(), BTreeMap::new());
        let (mut untried, mut backoff) = (VecDeque::new(), Backoff::from_millis(GATEWAY_PAUSE_MS));
        let mut claims: BTreeMap<ReplicaId, Result<T, Problem>> = BTreeMap::new();
        let mut last_failure = Problem::unavailable("too few replicas gave the same answer");
        let result = loop {
            let (id, outcome) = tokio::select! {
                Some(finished) = attempts.next() => finished,
                () = sleep_until(next_start) => {
                    if untried.is_empty() {
                        untried = self.ranked(committee);
                        untried.retain(|id| !started.contains_key(id));
                    }
                    // Among f + 1 slow replicas one is correct, so the cluster is slow and more attempts would add load.
                    if !includes_correct(committee, started.keys()) && let Some(id) = untried.pop_front() {
                        started.insert(id, Instant::now());
                        attempts.push(attempt(id).map(move |outcome| (id, outcome)));
                    }
                    next_start = Instant::now() + timeouts.hedge;
                    continue;
                }
                () = sleep_until(deadline) => {
                    let detail = format!("no result within {} s: {last_failure}", timeouts.total.as_secs());
                    break Err(Problem { detail, ..last_failure });
                }
            };
            let took = started.remove(&id).map_or(Duration::ZERO, |start| start.elapsed());
            let mut should_pause = untried.is_empty();
            match outcome {
                Ok(Answer::Verified(value)) => {
                    claims.keys().for_each(|refuser| self.record(*refuser, Duration::MAX));
                    self.record(id, took);
                    break Ok(value);
                }
                Err(Fault::Fatal(problem)) => break Err(problem),
                Ok(Answer::Claimed(value)) => drop(claims.insert(id, Ok(value))),
                Err(Fault::Refused(problem)) => drop(claims.insert(id, Err(attributed(id, problem)))),
                Err(Fault::Failed(problem)) => {
                    self.record(id, Duration::MAX);
                    last_failure = attributed(id, problem);
                    // If the whole cluster is busy, asking the next replica at once would only add to its load.
                    should_pause |= last_failure.status == StatusCode::TOO_MANY_REQUESTS;
                    tracing::info!("{last_failure}");
                }
            }
            if is_confirmed(committee, &claims, id)
                && let Some(claim) = claims.remove(&id)
            {
                break claim;
            }
            next_start = Instant::now();
            if should_pause {
                next_start += backoff.next_delay();
            }
        };
        let overtaken = started.into_iter().filter(|(_, start)| start.elapsed() >= timeouts.hedge);
        overtaken.for_each(|(id, _)| self.record(id, Duration::MAX));
        result
    }
}

/// Whether at least one correct replica made the same claim as `id`.
fn is_confirmed<T: PartialEq>(
    committee: &Committee,
    claims: &BTreeMap<ReplicaId, Result<T, Problem>>,
    id: ReplicaId,
) -> bool {
    let is_same = |claim: &Result<T, Problem>| match (claims.get(&id), claim) {
        (Some(Ok(own)), Ok(value)) => own == value,
        (Some(Err(own)), Err(problem)) => own.kind == problem.kind,
        _ => false,
    };
    includes_correct(committee, claims.iter().filter(|(_, claim)| is_same(claim)).map(|(other, _)| other))
}

fn includes_correct<'a>(committee: &Committee, ids: impl Iterator<Item = &'a ReplicaId>) -> bool {
    let mut set = ReplicaSet::EMPTY;
    for id in ids {
        set.insert(*id);
    }
    committee.is_kernel(set)
}

/// Names the source of a problem's text, which only that replica vouches for.
fn attributed(id: ReplicaId, problem: Problem) -> Problem {
    Problem { detail: format!("{id}: {problem}"), ..problem }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each character is a replica that verifies (v), hangs (h), is dead (d), is busy (b), refuses (r) or claims a digit.
    async fn ask(replicas: &Replicas, script: &str) -> (Result<u8, String>, Vec<u8>) {
        let asked = Mutex::new(Vec::new());
        let attempt = |id: ReplicaId| {
            lock(&asked).push(id.0);
            async move {
                match script.as_bytes()[id.index()] {
                    b'v' => Ok(Answer::Verified(id.0)),
                    b'h' => std::future::pending().await,
                    b'd' => Err(Fault::failed("dead")),
                    b'b' => Err(Fault::Failed(Problem::rate_limited("busy"))),
                    b'r' => Err(Fault::Refused(Problem::unauthorized("no"))),
                    digit => Ok(Answer::Claimed(digit - b'0')),
                }
            }
        };
        let result = replicas.ask(&Committee::new(4).unwrap(), Timeouts::ISSUANCE, attempt).await;
        (result.map_err(|problem| problem.kind), lock(&asked).clone())
    }

    #[tokio::test(start_paused = true)]
    async fn a_faulty_replica_is_skipped_and_then_avoided() {
        for script in ["hvvv", "dvvv", "bvvv", "rvvv"] {
            let replicas = Replicas::default();
            assert_eq!(ask(&replicas, script).await, (Ok(1), vec![0, 1]), "{script}");
            for _ in 0..8 {
                assert!(!ask(&replicas, script).await.1.contains(&0), "{script}");
            }
            tokio::time::sleep(Duration::from_secs(GATEWAY_RANKING_S)).await;
            assert_eq!(ask(&replicas, "vvvv").await, (Ok(0), vec![0]), "{script}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn claims_and_refusals_need_two_of_four_replicas() {
        assert_eq!(ask(&Replicas::default(), "97h7").await.0, Ok(7));
        assert_eq!(ask(&Replicas::default(), "r77d").await.0, Ok(7));
        assert_eq!(ask(&Replicas::default(), "9rrv").await.0, Err("unauthorized".into()));
        for script in ["9ddd", "rhhh", "1234"] {
            assert_eq!(ask(&Replicas::default(), script).await.0, Err("serverInternal".into()), "{script}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_slow_cluster_gets_no_more_than_two_attempts_at_once() {
        assert_eq!(ask(&Replicas::default(), "hhhh").await.1, [0, 1]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_busy_cluster_is_retried_with_pauses() {
        let (result, asked) = ask(&Replicas::default(), "bbbb").await;
        assert_eq!(result, Err("rateLimited".into()));
        assert!((8..100).contains(&asked.len()), "{}", asked.len());
    }
}
