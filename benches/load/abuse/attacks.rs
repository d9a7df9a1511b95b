//! What strangers do, and what one corrupt replica does. Each attack is a function that goes on until it is dropped.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Bytes;
use rand_core::OsRng;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpSocket, UdpSocket};
use tokio::task::JoinSet;
use tokio::time::{interval, sleep};
use torrens::cli::bench::answer::query;
use torrens::cli::bench::link::Link;
use torrens::directory::operation::{Action, RecordChange};
use torrens::replica::envelope;
use torrens::zone::name::Name;
use torrens::zone::rrset::{Rrset, Rtype};

use super::Scene;

pub struct Kind {
    pub name: &'static str,
    pub about: &'static str,
    pub attack: fn(Arc<Scene>) -> Attack,
}

pub type Attack = Pin<Box<dyn Future<Output = ()> + Send>>;

macro_rules! attacks {
    ($($(#[$only:meta])? $name:literal, $about:literal, $attack:expr;)*) => {
        /// All kinds, in the order in which they are tried.
        pub const ATTACKS: &[Kind] = &[$(
            $(#[$only])? Kind { name: $name, about: $about, attack: |scene| Box::pin($attack(scene)) }
        ),*];
    };
}

attacks! {
    #[cfg(debug_assertions)] "false-heads", "a replica sends 400 invalid signed state roots per second", |scene| lie(scene, "false-heads");
    #[cfg(debug_assertions)] "old-blocks", "a replica requests an old block repeatedly", |scene| lie(scene, "old-blocks");
    #[cfg(debug_assertions)] "refused-operations", "a replica fills its blocks with refused operations", |scene| lie(scene, "refused-operations");
    #[cfg(debug_assertions)] "junk", "a replica fills its blocks with junk", |scene| lie(scene, "junk");
    #[cfg(debug_assertions)] "own-changes", "a replica spends its whole budget on valid changes to its own title", |scene| lie(scene, "own-changes");
    #[cfg(debug_assertions)] "excess-changes", "a replica proposes valid changes far beyond its budget", |scene| lie(scene, "excess-changes");
    #[cfg(debug_assertions)] "sealed-changes", "a replica spends its whole budget on sealed changes", |scene| lie(scene, "sealed-changes");
    "held-connections", "two addresses hold connections to the API open", hold_connections;
    "long-names", "10,000 queries per second for names of 116 labels", ask_long_names;
    "large-changes", "150 names, each with a change of 20 kB", change_much;
    "replayed-envelope", "one sealed operation is replayed repeatedly", replay_envelope;
}

/// The last replica behaves like this strategy of the simulator's.
#[cfg(debug_assertions)]
async fn lie(scene: Arc<Scene>, strategy: &'static str) {
    struct Orders(std::path::PathBuf);
    impl Drop for Orders {
        fn drop(&mut self) {
            let _ = std::fs::remove_file(&self.0);
        }
    }
    let file = scene.folder.join(format!("replica-{}", crate::REPLICAS - 1)).join(torrens::node::liar::LIAR_FILE);
    let orders = Orders(file);
    std::fs::write(&orders.0, strategy).expect("the testbed's directory is ours");
    std::future::pending::<()>().await;
}

/// As many connections as an address may have, from two of them, to each replica; each asks for something, slowly.
async fn hold_connections(scene: Arc<Scene>) {
    let mut clients = JoinSet::new();
    for replica in &scene.cluster.replicas {
        let Ok(to) = replica.api.parse::<SocketAddr>() else { continue };
        for client in 0..1024u32 {
            let from = Ipv4Addr::new(127, 0, 0, 2 + (client % 2) as u8);
            clients.spawn(hold_connection(from, to));
        }
    }
    while clients.join_next().await.is_some() {}
}

async fn hold_connection(from: Ipv4Addr, to: SocketAddr) {
    loop {
        // At once it would be a flood of connections, and this machine's cores that are short.
        sleep(Duration::from_secs(1)).await;
        let Ok(socket) = TcpSocket::new_v4() else { continue };
        if socket.bind(SocketAddr::new(IpAddr::V4(from), 0)).is_err() {
            continue;
        }
        let Ok(mut stream) = socket.connect(to).await else { continue };
        if stream.write_all(b"GET /v1/status HTTP/1.1\r\n").await.is_ok() {
            let _ = stream.read(&mut [0]).await;
        }
    }
}

async fn ask_long_names(scene: Arc<Scene>) {
    const AT_A_TIME: u64 = 50;
    let Ok(socket) = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0)).await else { return };
    let depth = 116 - scene.zone.name.label_count();
    let name = (0..depth).try_fold(scene.zone.name.clone(), |name, _| name.child(b"a"));
    let message = query(7, &name.expect("116 labels of one letter fit"));
    let servers: Vec<SocketAddr> = scene.cluster.replicas.iter().map(|replica| replica.dns).collect();
    let mut ticks = interval(Duration::from_millis(1000 * AT_A_TIME / 10_000));
    for server in servers.iter().cycle() {
        ticks.tick().await;
        for _ in 0..AT_A_TIME {
            let _ = socket.send_to(&message, server).await;
        }
    }
}

/// Everybody's next version of the zone has all of it to sign.
async fn change_much(scene: Arc<Scene>) {
    const NAMES: usize = 150;
    let mut owners = JoinSet::new();
    for _ in 0..NAMES {
        let scene = Arc::clone(&scene);
        owners.spawn(async move {
            let mut owner = scene.owner().await?;
            let mut title = scene.title("large");
            owner.act_once(&mut title, Action::Register).await?;
            let changes = changes_of_20_kb(&title.name);
            owner.act_once(&mut title, Action::Set { changes }).await
        });
    }
    while owners.join_next().await.is_some() {}
    std::future::pending::<()>().await;
}

fn changes_of_20_kb(title: &Name) -> Vec<RecordChange> {
    let change = |number: u8| {
        let text = [&[199][..], &[number; 199]].concat();
        let name = title.child(format!("part-{number}").as_bytes()).expect("a short label");
        RecordChange::Put { name, rrset: Rrset::new(Rtype::TXT, 300, vec![text]) }
    };
    (0..100).map(change).collect()
}

async fn replay_envelope(scene: Arc<Scene>) {
    let junk = envelope::seal(b"no operation", &scene.cluster.sealing, &mut OsRng);
    let mut senders = JoinSet::new();
    for replica in &scene.cluster.replicas {
        let (mut link, envelope) = (Link::new(replica.api.clone()), Bytes::from(junk.clone()));
        senders.spawn(async move {
            loop {
                let _ = link.submit_sealed(envelope.clone()).await;
                sleep(Duration::from_millis(1)).await;
            }
        });
    }
    while senders.join_next().await.is_some() {}
}
