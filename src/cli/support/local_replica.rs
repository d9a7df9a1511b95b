//! The addresses on which this machine's replica listens.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use std::path::Path;

use torrens_client::Client;
use torrens_client::internal::LocalReplica;
use torrens_server::config::ReplicaFile;
use torrens_server::config::listen::Addresses;

/// Whether a replica on this machine can listen on `ip`.
pub fn is_local(ip: IpAddr) -> bool {
    UdpSocket::bind((ip, 0)).is_ok()
}

/// An address at which this machine reaches a listener.
pub fn reachable(listen: &Addresses) -> SocketAddr {
    let mut address = listen.first();
    if address.ip().is_unspecified() {
        let has_ipv4 = listen.bindings().next().is_some_and(|binding| binding.accepts_ipv4());
        address.set_ip(if has_ipv4 { Ipv4Addr::LOCALHOST.into() } else { Ipv6Addr::LOCALHOST.into() });
    }
    address
}

/// Lets the client reach the replica in `dir` where it listens, if there is one that can run on this machine.
pub fn route_locally(client: &Client, dir: &Path) {
    let Ok(ReplicaFile { config, listen, .. }) = ReplicaFile::read(&dir.join("replica.toml")) else { return };
    let local = LocalReplica { peer_id: config.id, api: reachable(&listen.http), dns: reachable(&listen.dns) };
    if is_local(local.dns.ip()) {
        client.set_local_replica(local);
    }
}
