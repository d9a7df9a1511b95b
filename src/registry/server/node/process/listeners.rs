//! The sockets that clients connect to. They are bound first, while the process may still use ports below 1024.
//! Until the replica serves a TCP socket, it refuses connections, so that clients try another replica.

use std::io;
use std::net::{SocketAddr, UdpSocket};

use anyhow::Context;
use socket2::{Socket, Type};

use crate::config::ReplicaFile;
use crate::config::listen::Addresses;
use crate::limits::DNS_BACKLOG;
use torrens_dns::net::{self, Binding, TcpListeners};
use torrens_dns::udp;

/// The configured sockets, bound but not yet served.
pub struct Listeners {
    /// One for each address and worker.
    pub udp: Vec<UdpSocket>,
    pub streams: Streams,
    pub http: Bound,
}

/// The sockets of the connection-oriented DNS transports.
pub struct Streams {
    pub tcp: Bound,
    pub tls: Option<Bound>,
    pub https: Option<Bound>,
    pub quic: Option<Vec<UdpSocket>>,
}

impl Listeners {
    pub fn bind(file: &ReplicaFile) -> anyhow::Result<Self> {
        let ReplicaFile { config, listen, encrypted, .. } = file;
        let udp = bind_each(&listen.dns, "DNS", |binding| {
            udp::bind_workers(binding, config.dns_workers).map_err(|error| suggest_remedy(error, binding.address))
        })?;
        let quic = encrypted.quic.as_ref().map(|addresses| bind_each(addresses, "DNS over QUIC", bind_udp));
        let streams = Streams {
            tcp: Bound::new(&listen.dns, "DNS over TCP")?,
            tls: encrypted.tls.as_ref().map(|addresses| Bound::new(addresses, "DNS over TLS")).transpose()?,
            https: encrypted.https.as_ref().map(|addresses| Bound::new(addresses, "DNS over HTTPS")).transpose()?,
            quic: quic.transpose()?,
        };
        Ok(Self { udp: udp.into_iter().flatten().collect(), streams, http: Bound::new(&listen.http, "HTTP")? })
    }
}

/// The bound TCP sockets of one service.
pub struct Bound {
    service: &'static str,
    sockets: Vec<(Socket, SocketAddr)>,
}

impl Bound {
    fn new(addresses: &Addresses, service: &'static str) -> anyhow::Result<Self> {
        let sockets = bind_each(addresses, service, |binding| Ok((binding.bind_tcp()?, binding.address)))?;
        Ok(Self { service, sockets })
    }

    /// Starts accepting connections. Must be called within a Tokio runtime.
    pub fn listen(self) -> anyhow::Result<TcpListeners> {
        let Self { service, sockets } = self;
        let listen = |(socket, address)| net::listen(socket, DNS_BACKLOG).with_context(|| failure(service, address));
        sockets.into_iter().map(listen).collect()
    }
}

fn bind_each<T>(
    addresses: &Addresses,
    service: &str,
    bind: impl Fn(Binding) -> io::Result<T>,
) -> anyhow::Result<Vec<T>> {
    addresses.bindings().map(|binding| bind(binding).with_context(|| failure(service, binding.address))).collect()
}

pub(crate) const STUB_RESOLVER: &str =
    "A wildcard address conflicts with any local resolver, such as systemd-resolved on 127.0.0.53";

fn suggest_remedy(error: io::Error, address: SocketAddr) -> io::Error {
    if error.kind() != io::ErrorKind::AddrInUse {
        return error;
    }
    let remedy = "Stop the server that has this port, or pass --standby PORT to run beside it until you switch";
    let mut message = format!("{error}. {remedy}");
    if address.ip().is_unspecified() {
        message += &format!(". {STUB_RESOLVER}: list this machine's own addresses under [listen] in replica.toml");
    }
    io::Error::new(error.kind(), message)
}

pub(crate) fn bind_udp(binding: Binding) -> io::Result<UdpSocket> {
    let socket = binding.socket(Type::DGRAM)?;
    socket.bind(&binding.address.into())?;
    Ok(socket.into())
}

fn failure(service: &str, address: SocketAddr) -> String {
    format!("cannot listen for {service} on {address}")
}
