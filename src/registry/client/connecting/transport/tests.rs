use std::sync::atomic::{AtomicUsize, Ordering};

use axum::serve::Listener as _;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpListener;
use tokio::task::JoinSet;

use super::*;
use crate::Client;
use crate::connecting::cluster::tests::cluster_of;
use crate::connecting::seen::Seen;
use crate::tests::Listener;

const BODY: &[u8] = b"twenty bytes of data";
const SLOW_BYTE: Duration = Duration::from_millis(150);
const PATIENT: Duration = Duration::from_secs(60);

/// A command's transport to one server, and the number of connections that the server has accepted.
async fn start() -> (Transport, Arc<AtomicUsize>) {
    let tcp = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let apis = vec![tcp.local_addr().unwrap().to_string(); 4];
    let (mut listener, connections) = (Listener::new(tcp, 0), Arc::new(AtomicUsize::new(0)));
    let counter = Arc::clone(&connections);
    tokio::spawn(async move {
        loop {
            let mut lines = BufReader::new(listener.accept().await.0).lines();
            counter.fetch_add(1, Ordering::SeqCst);
            tokio::spawn(async move {
                while let Some(line) = lines.next_line().await? {
                    let Some(path) = line.strip_prefix("GET ").and_then(|rest| rest.split(' ').next()) else {
                        continue;
                    };
                    let header = match path {
                        "/close" => "connection: close\r\n".into(),
                        "/newer" => format!("{REVISION_HEADER}: 9\r\n"),
                        _ => String::new(),
                    };
                    let head = format!("HTTP/1.1 200 OK\r\n{header}content-length: {}\r\n\r\n", BODY.len());
                    lines.get_mut().write_all(head.as_bytes()).await?;
                    for byte in BODY.iter().filter(|_| path != "/stall") {
                        if path == "/slow" || path == ATTESTED_PROOF_PATH {
                            tokio::time::sleep(SLOW_BYTE).await;
                        }
                        lines.get_mut().write_u8(*byte).await?;
                    }
                }
                io::Result::Ok(())
            });
        }
    });
    (Client::new(cluster_of(&apis), Seen::in_memory()).for_command().transport, connections)
}

/// Sends `count` requests at once, and returns how many succeed.
async fn get(transport: &Transport, count: usize, path: &'static str, cap: usize, within: Duration) -> usize {
    let request = |transport: Transport| async move { transport.get(ReplicaId(0), path, cap, within).await };
    let requests: JoinSet<_> = std::iter::repeat_n(transport.clone(), count).map(request).collect();
    requests.join_all().await.into_iter().flatten().filter(|(_, body)| body == BODY).count()
}

#[tokio::test(flavor = "multi_thread")]
async fn concurrent_requests_share_a_commands_connections() {
    let (transport, connections) = start().await;
    assert_eq!(get(&transport, 60, "/", BODY.len(), PATIENT).await, 60);
    assert!(connections.load(Ordering::SeqCst) <= limits::COMMAND_CONNECTIONS);
}

#[tokio::test]
async fn closed_and_abandoned_connections_free_their_slots() {
    let (transport, _) = start().await;
    assert_eq!(get(&transport, 10, "/close", BODY.len(), PATIENT).await, 10);
    assert_eq!(get(&transport, 10, "/", BODY.len() - 1, PATIENT).await, 0);
    assert_eq!(get(&transport, 10, "/stall", BODY.len(), Duration::from_millis(200)).await, 0);
    assert_eq!(get(&transport, 10, "/", BODY.len(), PATIENT).await, 10);
}

#[tokio::test]
async fn only_a_voted_read_waits_for_a_response_that_is_still_arriving() {
    let ((strict, _), within) = (start().await, Duration::from_secs(2));
    let voting = strict.clone().accepting_slow_bodies();
    let successes = tokio::join!(
        get(&voting, 1, "/slow", BODY.len(), within),
        get(&voting, 1, "/stall", BODY.len(), within),
        get(&strict, 1, "/slow", BODY.len(), within),
    );
    assert_eq!(successes, (1, 0, 0));
}

#[tokio::test]
async fn a_voted_read_waits_for_a_configuration_that_is_still_arriving() {
    let (voting, started) = (start().await.0.accepting_slow_bodies(), Instant::now());
    assert_eq!(get(&voting, 1, "/newer", BODY.len(), Duration::from_secs(2)).await, 1);
    assert!(started.elapsed() >= SLOW_BYTE * BODY.len() as u32);
}
