//! Slow and broken network paths between a client and the replicas of a testbed.

use std::fs;
use std::io::{self, Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream, UdpSocket};
use std::process::Command;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, mpsc};
use std::thread;
use std::time::{Duration, Instant};

use torrens::client::Cluster;

use super::lockstep::Lockstep;
use super::testbed::{Testbed, torrens};

pub const ROUND_TRIP: Duration = Duration::from_millis(600);

/// How the client reaches one replica.
#[derive(Clone, Copy, Debug)]
pub enum Path {
    Near,
    /// With a [`ROUND_TRIP`], over TCP and UDP.
    Far,
    /// The API is behind [`Remote::lockstep`].
    Counted,
    /// Connections and queries are refused.
    Closed,
    /// Nothing ever comes back.
    Silent,
    /// The API is near, and DNS is silent.
    WithoutDns,
}

/// A client whose cluster file leads through one [`Path`] to each replica.
pub struct Remote<'a> {
    bed: &'a Testbed,
    home: tempfile::TempDir,
    /// TCP connections over [`Path::Far`].
    connections: Arc<AtomicUsize>,
    pub lockstep: Arc<Lockstep>,
    _silent: [(TcpListener, UdpSocket); 4],
}

impl<'a> Remote<'a> {
    pub fn new(bed: &'a Testbed, paths: [Path; 4]) -> Self {
        let (connections, mut cluster) = (Arc::default(), Cluster::load(&bed.path("cluster.toml")).unwrap());
        let bind = |_| (TcpListener::bind("127.0.0.1:0").unwrap(), UdpSocket::bind("127.0.0.1:0").unwrap());
        let (silent, lockstep) = (paths.map(bind), Arc::<Lockstep>::default());
        for (((id, replica), path), (tcp, udp)) in (0..).zip(&mut cluster.replicas).zip(paths).zip(&silent) {
            let (silent_api, silent_dns) = (tcp.local_addr().unwrap().port(), udp.local_addr().unwrap().port());
            let (api, dns) = match path {
                Path::Near => (bed.http(id), bed.dns(id)),
                Path::Far => (delay_tcp(bed.http(id), Arc::clone(&connections)), delay_udp(bed.dns(id))),
                Path::Counted => (lockstep.relay(bed.http(id)), bed.dns(id)),
                Path::Closed => (bed.http(id) + CLOSED_OFFSET, bed.dns(id) + CLOSED_OFFSET),
                Path::Silent => (silent_api, silent_dns),
                Path::WithoutDns => (bed.http(id), silent_dns),
            };
            replica.api = format!("127.0.0.1:{api}");
            replica.dns.set_port(dns);
        }
        let home = tempfile::tempdir().unwrap();
        fs::write(home.path().join("cluster.toml"), cluster.to_toml()).unwrap();
        Self { bed, home, connections, lockstep, _silent: silent }
    }

    /// A command with this cluster file, state of its own, and no proxy.
    pub fn command(&self, words: &str) -> Command {
        let mut command = torrens();
        command.args(words.split_whitespace()).current_dir(self.bed.folder.path());
        command.envs(["HOME", "XDG_STATE_HOME", "XDG_CONFIG_HOME"].map(|name| (name, self.home.path())));
        command.env("TORRENS_CLUSTER", self.home.path().join("cluster.toml"));
        for name in ["https_proxy", "all_proxy", "no_proxy"] {
            command.env_remove(name).env_remove(name.to_uppercase());
        }
        command
    }

    pub fn home(&self) -> &std::path::Path {
        self.home.path()
    }

    pub fn connections(&self) -> usize {
        self.connections.load(Ordering::Relaxed)
    }
}

/// [`Path::Closed`] leads to the unused port that is this far above the replica's.
pub const CLOSED_OFFSET: u16 = 10;

/// Serves each connection on a thread, and returns the port.
pub fn serve(handle: impl Fn(TcpStream) -> io::Result<()> + Clone + Send + 'static) -> u16 {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port();
    thread::spawn(move || {
        for (stream, handle) in listener.incoming().flatten().map(|stream| (stream, handle.clone())) {
            thread::spawn(move || handle(stream));
        }
    });
    port
}

/// Connects `near` to `port`, and delays each direction by `delay`.
pub fn forward(near: TcpStream, port: u16, delay: Duration) -> io::Result<()> {
    let far = TcpStream::connect(("127.0.0.1", port))?;
    for (mut from, mut to) in [(near.try_clone()?, far.try_clone()?), (far, near)] {
        to.set_nodelay(true)?;
        let (sender, in_flight) = mpsc::channel();
        thread::spawn(move || {
            let mut buffer = [0; 16_384];
            while let Ok(length @ 1..) = from.read(&mut buffer)
                && sender.send((Instant::now() + delay, buffer[..length].to_vec())).is_ok()
            {}
        });
        thread::spawn(move || {
            for (due, bytes) in in_flight {
                thread::sleep(due.saturating_duration_since(Instant::now()));
                to.write_all(&bytes)?;
            }
            to.shutdown(Shutdown::Both)
        });
    }
    Ok(())
}

fn delay_tcp(port: u16, connections: Arc<AtomicUsize>) -> u16 {
    serve(move |near| {
        connections.fetch_add(1, Ordering::Relaxed);
        // The TCP handshake.
        thread::sleep(ROUND_TRIP);
        forward(near, port, ROUND_TRIP / 2)
    })
}

fn delay_udp(port: u16) -> u16 {
    let near = Arc::new(UdpSocket::bind("127.0.0.1:0").unwrap());
    let own_port = near.local_addr().unwrap().port();
    thread::spawn(move || {
        let mut buffer = [0; 4096];
        while let Ok((length, client)) = near.recv_from(&mut buffer) {
            let near = Arc::clone(&near);
            thread::spawn(move || {
                let far = super::dns::udp(port);
                far.send(&buffer[..length])?;
                let length = far.recv(&mut buffer)?;
                thread::sleep(ROUND_TRIP);
                near.send_to(&buffer[..length], client)
            });
        }
    });
    own_port
}
