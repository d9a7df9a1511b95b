//! Runs the current engine on the directories that a release wrote.

mod service;

use std::fs;
use std::net::TcpListener;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use torrens_engine::membership::{Card, Change};
use torrens_engine::{Client, Genesis, Node, Receipt, node};

use self::service::{MEMBERS, TIMEOUT, address, await_epoch, propose, public_keys, start};

/// Waits until no other test uses the cluster's addresses. They are reserved until the result is dropped.
async fn reserve_addresses() -> TcpListener {
    let reserve = async {
        loop {
            match TcpListener::bind(address(99)) {
                Ok(listener) => return listener,
                Err(_) => tokio::time::sleep(Duration::from_millis(200)).await,
            }
        }
    };
    tokio::time::timeout(TIMEOUT, reserve).await.expect("the cluster's addresses are in use")
}

/// Activates version 2, after checking that this takes three nodes that support it.
async fn upgrade(root: &Path, client: &Client, nodes: &[Node]) {
    let mut unsupported = client.propose(Change::Upgrade(u16::MAX)).await.unwrap();
    let error = nodes[0].approve(&mut unsupported).await.unwrap_err().to_string();
    assert!(error.contains("supports only"), "{error}");

    let mut proposal = client.propose(Change::Upgrade(2)).await.unwrap();
    for member in MEMBERS {
        proposal.approve(&node::member_keys(&root.join(member.to_string())).unwrap());
    }
    for node in &nodes[..3] {
        let error = client.submit_proposal(&proposal).await.unwrap_err().to_string();
        assert!(error.contains("`Node::approve`"), "{error}");
        node.approve(&mut proposal).await.unwrap();
    }
    client.submit_proposal(&proposal).await.unwrap();
}

async fn check_signing(client: &Client, request: &[u8]) {
    let reply = client.submit_sealed(request).await.unwrap();
    assert_eq!(reply.signatures.len(), 2);
    for (index, signature) in reply.signatures.iter().enumerate() {
        assert!(client.public_key(index).await.unwrap().verify(request, signature));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_engine_cluster_of_a0e7fcb1_keeps_its_rows_keys_and_receipts() {
    check_cluster("a0e7fcb1", 1).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_engine_cluster_of_b77f640c_keeps_its_rows_keys_and_receipts() {
    check_cluster("b77f640c", 1).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_engine_cluster_of_766affaf_keeps_its_rows_keys_and_receipts() {
    check_cluster("766affaf", 2).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_engine_cluster_of_680fe25b_keeps_its_rows_keys_and_receipts() {
    check_cluster("680fe25b", 3).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_engine_cluster_of_e28d6614_keeps_its_rows_keys_and_receipts() {
    check_cluster("e28d6614", 3).await;
}

/// `version` is the engine's protocol version in the archive.
async fn check_cluster(release: &str, version: u16) {
    let _reserved = reserve_addresses().await;
    let folder = tempfile::tempdir().unwrap();
    let root = folder.path();
    let archive = format!("{}/../fixtures/engine-{release}.tar.xz", env!("CARGO_MANIFEST_DIR"));
    assert!(Command::new("tar").args(["-xf", &archive]).current_dir(root).status().unwrap().success());
    let read = |name: &str| fs::read(root.join(name)).unwrap();
    let receipt = |name: &str| Receipt::from_bytes(&read(&format!("{name}.receipt"))).unwrap();

    let genesis = Genesis::from_bytes(&read("0/genesis")).unwrap();
    let card: Card = str::from_utf8(&read("newcomer.card")).unwrap().parse().unwrap();
    let membership = receipt("membership").membership(&genesis).unwrap();
    assert_eq!((membership.epoch, membership.members[3].approval_key), (1, card.identity()));

    let mut nodes = Vec::new();
    for member in MEMBERS {
        nodes.push(start(root, member).await);
    }
    await_epoch(&nodes, 1).await;
    let client = Client::from_receipt(&genesis, &receipt("membership")).unwrap().with_timeout(TIMEOUT);
    for row in ["before", "after"] {
        let stored = client.get(row).await.unwrap().unwrap();
        assert_eq!(receipt(row).row(&genesis, row).unwrap(), Some(&stored[..]));
    }
    check_signing(&client, b"stored shares").await;

    propose(root, &client, Change::refresh()).await;
    await_epoch(&nodes, 2).await;
    assert!(nodes.iter().all(|node| node.status().version == version));

    if version < 2 {
        upgrade(root, &client, &nodes).await;
        check_signing(&client, b"upgraded").await;
    }
    nodes.remove(0).stop().await.unwrap();
    nodes.insert(0, start(root, MEMBERS[0]).await);
    propose(root, &client, Change::refresh()).await;
    await_epoch(&nodes, 3).await;
    assert!(nodes.iter().all(|node| node.status().version == version.max(2)));
    assert!(nodes[0].snapshot().unwrap().epochs().rotation.kept_keys.is_some(), "the new keys needed confirmation");
    assert_eq!(genesis.to_bytes(), read("0/genesis"));
    // Every quorum now needs the newcomer.
    nodes.remove(0).stop().await.unwrap();
    check_signing(&client, b"new shares").await;
    assert_eq!(public_keys(&client).await, read("public-keys"));
    // The next test needs the addresses.
    for node in nodes {
        node.stop().await.unwrap();
    }
}
