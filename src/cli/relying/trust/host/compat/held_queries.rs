//! Holds the UDP queries for a local resolver while it restarts.
//!
//! When systemd-resolved stops, it answers its pending queries with SERVFAIL. glibc then retries at once, and only once,
//! so that retry must reach neither the stopping process nor a closed port.

use std::net::{SocketAddr, UdpSocket};
use std::{io, iter, thread};

use socket2::{Domain, Socket, Type};

use super::super::limits::{HELD_QUERY_TIMEOUT, MAX_DATAGRAM, MAX_RELAYED};

/// A second socket at the resolver's address. It receives every query until the resolver binds that address again.
pub(super) struct HeldQueries(UdpSocket);

impl HeldQueries {
    pub(super) fn at(resolver: SocketAddr) -> io::Result<Self> {
        let socket = Socket::new(Domain::for_address(resolver), Type::DGRAM, None)?;
        socket.set_reuse_address(true)?;
        // Linux prefers sockets that are bound to a device, as systemd-resolved's is, and among those the newest.
        #[cfg(target_os = "linux")]
        socket.bind_device(Some(b"lo".as_slice()))?;
        socket.set_nonblocking(true)?;
        socket.bind(&resolver.into())?;
        Ok(Self(socket.into()))
    }

    /// Sends the queries to the restarted resolver, and its responses to the clients. An error drops only one query.
    pub(super) fn forward(&self) {
        let mut buffer = [0; MAX_DATAGRAM];
        let receive = || {
            let (length, client) = self.0.recv_from(&mut buffer).ok()?;
            Some((buffer[..length].to_vec(), client))
        };
        // Reading ends first, because forwarded queries return to this socket if the resolver does not listen.
        let queries: Vec<_> = iter::from_fn(receive).take(MAX_RELAYED).collect();
        thread::scope(|scope| {
            for (query, client) in &queries {
                let _ = thread::Builder::new().spawn_scoped(scope, move || self.answer(query, *client));
            }
        });
    }

    fn answer(&self, query: &[u8], client: SocketAddr) -> io::Result<()> {
        let upstream = UdpSocket::bind((client.ip(), 0))?;
        upstream.set_read_timeout(Some(HELD_QUERY_TIMEOUT))?;
        upstream.connect(self.0.local_addr()?)?;
        upstream.send(query)?;
        let mut response = vec![0; usize::from(u16::MAX)];
        let length = upstream.recv(&mut response)?;
        self.0.send_to(&response[..length], client).map(drop)
    }
}
