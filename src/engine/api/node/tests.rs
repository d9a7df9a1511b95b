//! Nodes with RocksDB and loopback sockets, driven through the wire protocol.

pub(super) mod cluster;
mod files;
mod maintenance;
mod recovery;

use std::fs;

use tokio::io::{AsyncReadExt, AsyncWriteExt};

use self::cluster::{Cluster, soon};
use super::*;
use crate::limits::{MAX_CALL_FRAME, MAX_CALLS_PER_CONNECTION, MAX_REQUEST};
use crate::testing::{Command, Store};
use crate::wire::{Answer, Query, Subject, VERSION};
use torrens_core::crypto::digest::Digest;
use torrens_core::rows::{Row, Table};
use torrens_ledger::{Change, Rejection};
use torrens_store::rocks::RocksStore;
use torrens_store::{Batch, Durability};

#[tokio::test]
async fn outcomes_survive_restarts_a_lost_disk_and_a_damaged_row() {
    let mut cluster = Cluster::start().await;
    let key = cluster.sign(0).await;
    let request = cluster.request(&Command::Add(b"a".to_vec(), b'1').encode());
    let outcome = cluster.execute(0, &request).await;
    assert_eq!(outcome.result, Ok(b"1".to_vec()));

    // An outcome is in the database before it is sent, so this replica knows it without any peer.
    cluster.take(0).kill().await;
    cluster.take(1).kill().await;
    cluster.take(2).stop().await.unwrap();
    drop(cluster.take(3));
    cluster.run(0, false).await.unwrap();
    let again = cluster.connect(0).await.ask(Query::Submit(request.as_bytes().to_vec())).await;
    assert_eq!(again, Answer::Outcome(Arc::clone(&outcome)));
    assert_eq!(cluster.node(0).status().absence, Some(Absence::Asking));
    cluster.run(2, false).await.unwrap();
    cluster.run(3, false).await.unwrap();
    cluster.put(2, b"b", b"2").await;

    fs::remove_dir_all(cluster.directory(1).join("data")).unwrap();
    assert!(cluster.run(1, false).await.unwrap_err().to_string().contains("start once with `lost_disk`"));
    cluster.run(1, true).await.unwrap();
    soon(cluster.node(1).ready()).await.unwrap();
    // Every quorum now needs the restored replica.
    cluster.take(0).kill().await;
    assert_eq!(cluster.sign(1).await, key);
    assert_eq!(cluster.node(1).snapshot().unwrap().get(b"a"), Some(&b"1"[..]));

    let mut store = RocksStore::open_any_for(Store::NAME, &cluster.directory(0).join("data")).unwrap();
    let rows = vec![Row::put(Table::SERVICE, &b"a"[..], b"wrong".to_vec())];
    torrens_store::Store::commit(&mut store, Batch { rows, ..Batch::default() }, Durability::Sync).unwrap();
    drop(store);
    cluster.run(0, false).await.unwrap();
    soon(cluster.node(0).ready()).await.unwrap();
    // A ready replica may still be replaying the log after its checkpoint. A new outcome shows that it has caught up.
    cluster.put(0, b"c", b"3").await;
    assert_eq!(cluster.node(0).snapshot().unwrap().get(b"a"), Some(&b"1"[..]));
}

#[tokio::test]
async fn a_newcomer_replaces_a_member_and_the_service_signs_under_the_same_key() {
    let mut cluster = Cluster::start().await;
    let key = cluster.sign(0).await;
    cluster.put(0, b"a", b"1").await;
    let card = cluster.create_newcomer();
    let early = cluster.connect(0).await.receipt(Subject::Membership).await;
    let unlisted = install_newcomer::<Store>(&cluster.directory(4), &cluster.genesis, &early);
    assert!(matches!(unlisted, Err(NodeError::NotListed)));

    cluster.propose(&[0, 1, 2], Change::replace(ReplicaId(3), card)).await;
    let listing = cluster.connect(0).await.receipt(Subject::Membership).await;
    assert_eq!(install_newcomer::<Store>(&cluster.directory(4), &cluster.genesis, &listing).unwrap(), ReplicaId(4));
    cluster.run(4, false).await.unwrap();
    for member in [0, 1, 2, 4] {
        cluster.await_epoch(member, 1).await;
        assert!(!cluster.directory(member).join("founding-shares.key").exists());
    }
    let former = soon(cluster.node(3).wait_for(|status| status.signed_epoch == Some(1))).await.unwrap();
    assert_eq!((former.seat, cluster.node(4).status().seat), (None, Some(ReplicaId(3))));
    cluster.take(3).stop().await.unwrap();

    // The newcomer restarts with its rotated link key, and every quorum needs it.
    cluster.take(0).kill().await;
    cluster.take(4).kill().await;
    cluster.run(4, false).await.unwrap();
    assert_eq!(cluster.sign(4).await, key);
    assert_eq!(cluster.node(4).snapshot().unwrap().get(b"a"), Some(&b"1"[..]));
    let link_key = |membership: &torrens_state::membership::Membership| membership.members[1].link_key;
    assert_ne!(link_key(cluster.node(4).snapshot().unwrap().membership()), link_key(&cluster.genesis.membership()));
}

/// Makes one epoch change for each entry of `expose_keys` while member 3 is down, and then makes every quorum need it.
async fn miss_epochs(expose_keys: &[bool], lost_disk: bool) -> Cluster {
    let mut cluster = Cluster::start().await;
    let key = cluster.sign(0).await;
    cluster.take(3).kill().await;
    for (epoch, &expose_keys) in (1..).zip(expose_keys) {
        let change = Change::Members { remove: Vec::new(), add: Vec::new(), committee: None, expose_keys };
        cluster.propose(&[0, 1, 2], change).await;
        for member in 0..3 {
            cluster.await_epoch(member, epoch).await;
        }
    }
    cluster.run(3, lost_disk).await.unwrap();
    cluster.await_epoch(3, expose_keys.len() as u64).await;
    cluster.take(0).kill().await;
    assert_eq!(cluster.sign(3).await, key);
    cluster
}

/// Two epochs force state sync. A replica that is less far behind may catch up by blocks instead.
#[tokio::test]
async fn a_member_that_missed_epochs_and_lost_its_disk_learns_the_new_keys_and_syncs() {
    let cluster = miss_epochs(&[true, false], true).await;
    assert!(cluster.has_synced(3));
    assert_eq!(cluster.node(3).snapshot().unwrap().membership().head_keys.0.len(), 1);
}

#[tokio::test]
#[ignore = "long"]
async fn a_member_with_its_disk_catches_up_after_one_epoch_or_several() {
    miss_epochs(&[true], false).await;
    assert!(miss_epochs(&[false, true, false], false).await.has_synced(3));
}

#[tokio::test]
async fn bad_frames_and_requests_are_refused_before_ordering() {
    let cluster = Cluster::start().await;
    let first = cluster.put(0, b"a", b"1").await;
    let too_long = (MAX_CALL_FRAME as u32 + 1).to_be_bytes();
    let frames: [&[u8]; 4] = [&too_long, &[0; 4], &[0, 0, 0, 3, VERSION + 1, 0, 4], &[0, 0, 0, 3, VERSION, 0, 99]];
    for frame in frames {
        let mut connection = cluster.connect(0).await;
        connection.stream.write_all(frame).await.unwrap();
        assert!(soon(connection.stream.read_u8()).await.is_err(), "{frame:?}");
    }
    let mut plain = tokio::net::TcpStream::connect(cluster.node(0).client_address()).await.unwrap();
    plain.write_all(b"GET / HTTP/1.1\r\n\r\n").await.unwrap();
    let _ = soon(plain.read_to_end(&mut Vec::new())).await;

    let mut connection = cluster.connect(0).await;
    let submit = |body: &[u8]| Query::Submit(cluster.request(body).as_bytes().to_vec());
    let rejected = |answer| match answer {
        Answer::Rejected(rejection) => rejection,
        other => panic!("{other:?}"),
    };
    assert_eq!(
        rejected(connection.ask(submit(&Command::Forbidden.encode())).await),
        Rejection::Refused("forbidden".into())
    );
    assert!(matches!(rejected(connection.ask(submit(&[0; MAX_REQUEST + 1])).await), Rejection::TooLarge { .. }));
    rejected(connection.ask(Query::Submit(vec![0xff; 100])).await);
    rejected(connection.ask(Query::SubmitSealed(vec![0xff; 300])).await);

    for _ in 0..MAX_CALLS_PER_CONNECTION {
        connection.send(Query::Wait(Digest::ZERO)).await;
    }
    assert_eq!(connection.ask(submit(&Command::Refuse.encode())).await, Answer::Unavailable);
    assert_eq!(connection.ask(Query::Get(b"a".to_vec())).await, Answer::Value(Some(b"1".to_vec())));
    assert_eq!(cluster.put(0, b"b", b"2").await.position, first.position + 1);
}

#[tokio::test]
async fn a_row_that_keeps_changing_gets_a_receipt() {
    let cluster = Cluster::start().await;
    cluster.put(0, b"hot", b"0").await;
    let mut connection = cluster.connect(0).await;
    let writes = async {
        for value in 1..u64::MAX {
            cluster.put(0, b"hot", &u64::to_be_bytes(value)).await;
        }
    };
    let receipt = tokio::select! {
        () = writes => unreachable!(),
        receipt = connection.receipt(Subject::Row(b"hot".to_vec())) => receipt,
    };
    assert!(receipt.row(&cluster.genesis, b"hot").unwrap().is_some());
    let absent = connection.receipt(Subject::Row(b"cold".to_vec())).await;
    assert_eq!(absent.row(&cluster.genesis, b"cold").unwrap(), None);
}
