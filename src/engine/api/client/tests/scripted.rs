//! The client's decisions when all four replicas are mocks.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use rand_core::OsRng;
use tokio::net::{TcpListener, TcpSocket};
use torrens_ledger::limits::OUTCOME_RETENTION_MS;
use torrens_ledger::{Card, MemberKeys, Plan, Request};

use super::mock::{Mock, outcome, status};
use crate::client::Error;
use crate::limits::CLIENT_AVOID_MS;
use crate::testing::Store;
use crate::wire::{Answer, Query};
use crate::{Client, Genesis, Outcome, Refusal, Rejection, ReplicaId, Timestamp};

/// For operations that must not succeed.
const BRIEFLY: Duration = Duration::from_millis(400);

struct Stage {
    genesis: Genesis,
    keys: Vec<MemberKeys>,
    ports: Vec<TcpSocket>,
}

impl Stage {
    fn new() -> Self {
        let reserve = |_| {
            let socket = TcpSocket::new_v4().unwrap();
            socket.set_reuseaddr(true).unwrap();
            socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
            socket
        };
        let ports: Vec<_> = (0..8).map(reserve).collect();
        let keys: Vec<_> = (0..4).map(|_| MemberKeys::generate(&mut OsRng)).collect();
        let address = |port: usize| ports[port].local_addr().unwrap().to_string();
        let cards = (0..4).map(|n| Card::new(&format!("mock{n}"), &address(4 + n), &address(n), &keys[n]).unwrap());
        let plan = Plan::new::<Store>(cards.collect(), b"", Timestamp(1)).unwrap();
        Self { genesis: torrens_ledger::found(&plan, &keys).unwrap().0, keys, ports }
    }

    /// Runs `script` with each seat's number, except for `Query::Status`. `holder` says whose link key each seat presents.
    async fn play_as(
        &self,
        holder: impl Fn(usize) -> usize,
        script: impl Fn(usize, &Query) -> Option<Answer> + Clone + Send + Sync + 'static,
        check: impl AsyncFnOnce(Client, &[Mock]),
    ) {
        let mut mocks = Vec::new();
        for seat in 0..4 {
            let (listener, script) = (TcpListener::bind(self.ports[seat].local_addr().unwrap()).await, script.clone());
            let script =
                move |query: &Query| if *query == Query::Status { Some(status()) } else { script(seat, query) };
            mocks.push(Mock::start(listener.unwrap(), &self.keys[holder(seat)].link, script));
        }
        check(Client::new(&self.genesis), &mocks).await;
        for mock in mocks {
            mock.stop().await;
        }
    }

    async fn play(
        &self,
        script: impl Fn(usize, &Query) -> Option<Answer> + Clone + Send + Sync + 'static,
        check: impl AsyncFnOnce(Client, &[Mock]),
    ) {
        self.play_as(|seat| seat, script, check).await;
    }
}

fn rejected(reason: &str) -> Option<Answer> {
    Some(Answer::Rejected(Rejection::Refused(reason.into())))
}

#[tokio::test]
async fn one_replica_is_never_believed() {
    let stage = Stage::new();
    let alone = |seat, query: &Query| match query {
        _ if seat != 0 => None,
        Query::Get(_) => Some(Answer::Value(None)),
        _ => Some(outcome(b"lie")),
    };
    let believes_nothing = async |client: Client, _: &[Mock]| {
        let client = client.with_timeout(BRIEFLY).via(ReplicaId(0));
        let (submitted, read) = tokio::join!(client.submit(b"request"), client.get(b"key"));
        assert!(matches!(submitted, Err(Error::Unknown { .. } | Error::Unavailable(_))), "{submitted:?}");
        assert!(matches!(read, Err(Error::Unavailable(_))), "{read:?}");
    };
    stage.play(alone, believes_nothing).await;

    // It does not help the Byzantine replica to answer at every member's address.
    let everywhere = move |_, query: &Query| alone(0, query);
    let reaches_only_the_liar = async |client, mocks: &[Mock]| {
        believes_nothing(client, mocks).await;
        assert!(mocks[1..].iter().all(|mock| mock.submissions() == 0));
    };
    stage.play_as(|_| 0, everywhere, reaches_only_the_liar).await;
}

/// Replica 0 learns of its removal, and replica 1 is Byzantine. The proof is either still arriving or unavailable.
#[tokio::test]
async fn a_replica_with_an_unproven_membership_has_no_vote() {
    let stage = Stage::new();
    for proof in [None, Some(Answer::Unavailable)] {
        let script = move |seat, query: &Query| match query {
            Query::Prove(_) => proof.clone(),
            _ => (seat < 2).then(|| Answer::Value(Some(b"old".to_vec()))),
        };
        let check = async |client: Client, mocks: &[Mock]| {
            assert_eq!(client.get(b"key").await.unwrap().unwrap(), b"old");
            mocks[0].revision.store(1, Ordering::Relaxed);
            let client = client.with_timeout(4 * BRIEFLY);
            let reads = tokio::join!(client.get(b"key"), client.get(b"key"));
            assert!(matches!(reads, (Err(Error::Unavailable(_)), Err(Error::Unavailable(_)))), "{reads:?}");
        };
        stage.play(script, check).await;
    }
}

#[tokio::test]
async fn a_replica_that_rejects_a_request_does_not_hold_it_while_it_proves_a_membership() {
    let all_reject = |_, query: &Query| rejected("no").filter(|_| matches!(query, Query::Submit(_)));
    let is_rejected = async |client: Client, mocks: &[Mock]| {
        mocks[0].revision.store(1, Ordering::Relaxed);
        let result = client.via(ReplicaId(0)).submit(b"request").await;
        assert!(matches!(result, Err(Error::Rejected(_))), "{result:?}");
    };
    Stage::new().play(all_reject, is_rejected).await;
}

#[tokio::test]
async fn a_rejection_is_reported_only_if_no_replica_holds_the_request() {
    let stage = Stage::new();
    let all_reject = |_, query: &Query| rejected("no").filter(|_| matches!(query, Query::Submit(_)));
    let is_rejected = async |client: Client, _: &[Mock]| {
        for client in [client.clone(), client.via(ReplicaId(2))] {
            let error = client.submit(b"request").await.unwrap_err();
            assert!(matches!(error, Error::Rejected(_)) && error.refusal() == Some(&"no".into()), "{error}");
        }
    };
    stage.play(all_reject, is_rejected).await;

    // Replica 0 takes the request, which the others reject. It is executed after they have all said so.
    let (executed, rejections) = (Arc::new(AtomicBool::new(false)), Arc::new([const { OnceLock::new() }; 4]));
    let (is_executed, rejected_by) = (Arc::clone(&executed), Arc::clone(&rejections));
    let one_takes = move |seat: usize, query: &Query| match query {
        _ if is_executed.load(Ordering::Relaxed) => Some(outcome(b"done")),
        Query::Submit(_) if seat != 0 => rejected_by[seat].get_or_init(|| rejected("no")).clone(),
        _ => Some(Answer::Pending),
    };
    let waits = async |client: Client, _: &[Mock]| {
        let execute = async {
            while rejections[1..].iter().any(|rejection| rejection.get().is_none()) {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
            tokio::time::sleep(BRIEFLY).await;
            executed.store(true, Ordering::Relaxed);
        };
        let client = client.via(ReplicaId(0));
        let (reply, ()) = tokio::join!(client.submit(b"request"), execute);
        assert_eq!(reply.unwrap().output, b"done");
    };
    stage.play(one_takes, waits).await;

    let one_rejects = |seat, query: &Query| match query {
        Query::Submit(_) if seat == 0 => rejected("lie"),
        Query::Submit(_) => Some(outcome(b"done")),
        _ => None,
    };
    let succeeds = async |client: Client, _: &[Mock]| {
        assert_eq!(client.via(ReplicaId(0)).submit(b"request").await.unwrap().output, b"done");
    };
    stage.play(one_rejects, succeeds).await;
}

#[tokio::test]
async fn a_silent_replica_is_skipped_and_then_avoided() {
    let one_is_silent =
        |seat, query: &Query| (seat != 1 && matches!(query, Query::Submit(_))).then(|| outcome(b"done"));
    let check = async |client: Client, mocks: &[Mock]| {
        assert_eq!(client.via(ReplicaId(1)).submit(b"request").await.unwrap().output, b"done");
        assert_eq!(mocks[1].submissions(), 1);
        super::assert_is_last(&client, ReplicaId(1));
        assert_eq!(client.faulty(), []);
    };
    Stage::new().play(one_is_silent, check).await;
}

#[tokio::test]
async fn a_new_client_settles_for_fewer_than_a_quorum() {
    let stage = Stage::new();
    let script = |query: &Query| Some(if *query == Query::Status { status() } else { Answer::Value(None) });
    let mut mocks = Vec::new();
    for seat in 0..2 {
        let listener = TcpListener::bind(stage.ports[seat].local_addr().unwrap()).await.unwrap();
        mocks.push(Mock::start(listener, &stage.keys[seat].link, script));
    }
    let client = Client::new(&stage.genesis);
    let hasty = client.with_timeout(BRIEFLY).submit_sealed(b"request").await;
    assert!(matches!(hasty, Err(Error::Unavailable(_))), "{hasty:?}");
    assert!(mocks.iter().all(|mock| mock.submissions() == 0));
    assert_eq!(client.get(b"key").await.unwrap(), None);
}

#[tokio::test]
async fn a_refused_envelope_is_final_only_if_its_request_can_never_execute() {
    let time = Arc::new(AtomicU64::new(1));
    let consensus_time = Arc::clone(&time);
    let refuse = move |_, _: &Query| {
        let time = Timestamp(consensus_time.load(Ordering::Relaxed));
        let result = Err(if time.0 == 1 { Refusal::Premature } else { Refusal::Expired });
        Some(Answer::Outcome(Arc::new(Outcome { position: 1, height: 1, time, result, signatures: Vec::new() })))
    };
    let check = async |client: Client, _: &[Mock]| {
        let early = client.submit_sealed(b"request").await;
        let Err(Error::Unknown { request, .. }) = early else { panic!("{early:?}") };
        for (after, is_final) in [(0, true), (1, true), (OUTCOME_RETENTION_MS, false)] {
            time.store(request.expires().0 + after, Ordering::Relaxed);
            match client.resume(&request).await {
                Err(Error::Refused(Refusal::Expired)) if is_final => {}
                Err(Error::Unknown { .. }) if !is_final => {}
                other => panic!("{after} ms after the expiry: {other:?}"),
            }
        }
    };
    Stage::new().play(refuse, check).await;
}

fn expiry_of(query: &Query) -> Option<Timestamp> {
    if let Query::Submit(bytes) = query { Some(Request::parse(bytes).unwrap().expires()) } else { None }
}

#[tokio::test]
async fn rejections_match_although_the_clocks_differ() {
    let stage = Stage::new();
    let reasons: [fn(Timestamp, Timestamp) -> Rejection; 2] =
        [|expires, now| Rejection::Expired { expires, now }, |expires, now| Rejection::ExpiresTooLate { expires, now }];
    for reason in reasons {
        let reject =
            move |seat, query: &Query| Some(Answer::Rejected(reason(expiry_of(query)?, Timestamp(seat as u64))));
        let check = async |client: Client, _: &[Mock]| {
            let error = client.submit(b"request").await.unwrap_err();
            let is_expected = |rejection: &Rejection| {
                std::mem::discriminant(rejection) == std::mem::discriminant(&reason(Timestamp(0), Timestamp(0)))
            };
            assert!(matches!(&error, Error::Rejected(rejection) if is_expected(rejection)), "{error}");
        };
        stage.play(reject, check).await;
    }
}

#[tokio::test]
async fn a_request_stays_unknown_after_its_outcome_was_pruned() {
    let pruned = Arc::new(AtomicBool::new(false));
    let is_pruned = Arc::clone(&pruned);
    let script = move |_, query: &Query| {
        let expires = expiry_of(query).filter(|_| is_pruned.load(Ordering::Relaxed))?;
        Some(Answer::Rejected(Rejection::Expired { expires, now: Timestamp(expires.0 + OUTCOME_RETENTION_MS) }))
    };
    let check = async |client: Client, _: &[Mock]| {
        let request = loop {
            // On a loaded machine, the time may run out before the request is sent.
            match client.with_timeout(BRIEFLY).submit(b"request").await {
                Err(Error::Unknown { request, .. }) => break request,
                other => assert!(matches!(other, Err(Error::Unavailable(_))), "{other:?}"),
            }
        };
        pruned.store(true, Ordering::Relaxed);
        let resumed = client.resume(&request).await;
        assert!(matches!(&resumed, Err(Error::Unknown { reason, .. }) if reason.contains("forgotten")), "{resumed:?}");
    };
    Stage::new().play(script, check).await;
}

/// Replica 0 pretends to take every request, and the others reject it until `admits` is set.
fn stalling(admits: Arc<AtomicBool>) -> impl Fn(usize, &Query) -> Option<Answer> + Clone {
    move |seat, query| match query {
        _ if seat == 0 => Some(Answer::Pending),
        Query::Submit(_) if admits.load(Ordering::Relaxed) => Some(outcome(b"done")),
        Query::Submit(_) => rejected("no"),
        _ => None,
    }
}

async fn until(condition: impl Fn() -> bool) {
    while !condition() {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

#[tokio::test]
async fn replicas_that_rejected_a_held_request_are_asked_again() {
    let admits = Arc::new(AtomicBool::new(false));
    let check = async |client: Client, mocks: &[Mock]| {
        let relent = async {
            until(|| mocks.iter().all(|mock| mock.submissions() > 0)).await;
            admits.store(true, Ordering::Relaxed);
        };
        let client = client.via(ReplicaId(0));
        let (reply, ()) = tokio::join!(client.submit(b"request"), relent);
        assert_eq!(reply.unwrap().output, b"done");
    };
    Stage::new().play(stalling(Arc::clone(&admits)), check).await;
}

#[tokio::test]
async fn a_holder_that_outlasts_the_rejections_is_avoided() {
    let check = async |client: Client, _: &[Mock]| {
        let (roster, directed) = (client.shared.roster(), client.via(ReplicaId(0)));
        tokio::select! {
            result = directed.submit(b"request") => panic!("{result:?}"),
            () = until(|| roster.replica(ReplicaId(0)).is_avoided(0)) => {}
        }
        // It would pass a probe.
        tokio::time::sleep(Duration::from_millis(CLIENT_AVOID_MS)).await;
        for _ in 0..10 {
            let result = client.submit(b"request").await;
            assert!(matches!(result, Err(Error::Rejected(_))), "{result:?}");
        }
        super::assert_is_last(&client, ReplicaId(0));
    };
    Stage::new().play(stalling(Arc::default()), check).await;
}
