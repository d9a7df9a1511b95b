//! The client's decisions when all four replicas are mocks.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use rand_core::OsRng;
use tokio::net::{TcpListener, TcpSocket};
use torrens_ledger::{Card, MemberKeys, Plan};

use super::mock::{Mock, outcome};
use crate::client::Error;
use crate::testing::Store;
use crate::wire::{Answer, Query};
use crate::{Client, Genesis, Rejection, ReplicaId, Timestamp};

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

    /// Runs `script` with each seat's number. `holder` says whose link key each seat presents.
    async fn play_as(
        &self,
        holder: impl Fn(usize) -> usize,
        script: impl Fn(usize, &Query) -> Option<Answer> + Clone + Send + Sync + 'static,
        check: impl AsyncFnOnce(Client, &[Mock]),
    ) {
        let mut mocks = Vec::new();
        for seat in 0..4 {
            let (listener, script) = (TcpListener::bind(self.ports[seat].local_addr().unwrap()).await, script.clone());
            mocks.push(Mock::start(listener.unwrap(), &self.keys[holder(seat)].link, move |query| script(seat, query)));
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

    // It does not help the liar to answer at every member's address.
    let everywhere = move |_, query: &Query| alone(0, query);
    let reaches_only_the_liar = async |client, mocks: &[Mock]| {
        believes_nothing(client, mocks).await;
        assert!(mocks[1..].iter().all(|mock| mock.submissions() == 0));
    };
    stage.play_as(|_| 0, everywhere, reaches_only_the_liar).await;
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
async fn a_silent_replica_is_passed_over_and_then_avoided() {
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
