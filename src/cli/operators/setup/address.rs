//! This machine's public IP address, and the addresses on which its replica listens.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use std::path::Path;

use super::questions::{ask, ask_or};
use crate::cli::support::output::Failure;
use torrens_client::Client;
use torrens_client::internal::LocalReplica;
use torrens_server::config::ReplicaFile;
use torrens_server::config::listen::Addresses;

/// Whether a replica on this machine can listen on `ip`.
pub fn is_local(ip: IpAddr) -> bool {
    UdpSocket::bind((ip, 0)).is_ok()
}

pub fn ask_public(default: Option<IpAddr>) -> Result<IpAddr, Failure> {
    const QUESTION: &str = "Public IP address of this machine";
    match default {
        Some(default) => ask_or(QUESTION, &default.to_string(), parse),
        None => ask(QUESTION, "--dns-address", parse),
    }
}

/// A public address that this machine lacks is either mistyped or a router's. Returns the corrected address, and the
/// value for `--listen`.
pub fn ask_nat(mut public: IpAddr) -> Result<(IpAddr, Vec<IpAddr>), Failure> {
    while !is_local(public) {
        let question = format!(
            "This machine does not have the address {public}. Press Enter to correct it or, behind NAT, type the \
             machine's own address"
        );
        let own = ask(&question, "--listen", |text| match parse(text) {
            _ if text.is_empty() => Ok(None),
            Ok(ip) if !is_local(ip) => Err(format!("this machine does not have {ip} either: see `ip address`")),
            parsed => parsed.map(Some),
        })?;
        match own {
            Some(own) => return Ok((public, vec![own])),
            None => public = ask_public(None)?,
        }
    }
    Ok((public, Vec::new()))
}

fn parse(text: &str) -> Result<IpAddr, String> {
    text.parse::<IpAddr>().map(|ip| ip.to_canonical()).map_err(|_| "expected an IPv4 or IPv6 address".to_owned())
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
