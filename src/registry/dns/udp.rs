//! DNS over UDP (RFC 1035 §4.2.1): a thread and a socket per worker, batches of datagrams, no allocation.
//!
//! The sockets share the address through `SO_REUSEPORT`; the kernel spreads clients over them by the hash of their
//! addresses. A worker waits in `recvmmsg`, answers all it got from one loaded view, and sends with one `sendmmsg`.
//! Before it answers it asks for the memory that all these answers lie in, so that it waits for that once and not for
//! each.
//!
//! A reply leaves from the address that was queried (RFC 2181 §4.1), also on a wildcard socket.

use std::io;
use std::net::{SocketAddr, UdpSocket};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use arrayvec::ArrayVec;
use rand_core::{OsRng, RngCore};
use socket2::Type;

use super::counters::Protocol;
use super::rrl::{Limiter, Verdict};
use super::udp_syscalls::{Peer, Received, ignore_path_mtu, report_destinations, send};
use super::{Replied, Requestor, Server, Transport, fetch, query, seconds_now, update};
use crate::limits::{MAX_UDP_RESPONSE, UDP_BATCH, UDP_SOCKET_BUFFER, UDP_STOP_CHECK_MS};
use crate::net::Binding;
use torrens_zone::name_ref::NameBuffer;

/// Running workers. Dropped, they are stopped and waited for.
pub struct UdpServer {
    address: SocketAddr,
    stop: Arc<AtomicBool>,
    workers: Vec<JoinHandle<()>>,
}

impl UdpServer {
    /// Binds `address` (port 0: any) and starts `workers` threads, one at least.
    pub fn start(address: SocketAddr, workers: usize, shared: &Server) -> io::Result<Self> {
        Self::serve(bind_all(address, workers)?, shared)
    }

    /// Starts a thread for each of these sockets, of [`bind_all`].
    pub fn serve(sockets: Vec<UdpSocket>, shared: &Server) -> io::Result<Self> {
        let address = sockets.first().ok_or(io::ErrorKind::InvalidInput)?.local_addr()?;
        let mut server = Self { address, stop: Arc::default(), workers: Vec::new() };
        for (number, socket) in sockets.into_iter().enumerate() {
            let (shared, stop) = (shared.clone(), Arc::clone(&server.stop));
            let received = Received::new(socket.local_addr()?.ip().is_unspecified());
            let worker = move || serve(&socket, received, &shared, &stop);
            server.workers.push(thread::Builder::new().name(format!("dns-udp-{number}")).spawn(worker)?);
        }
        Ok(server)
    }

    /// The address of the first socket.
    pub fn address(&self) -> SocketAddr {
        self.address
    }
}

impl Drop for UdpServer {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
        for worker in self.workers.drain(..) {
            // A worker that panicked has said so already.
            let _ = worker.join();
        }
    }
}

/// Binds a socket for each worker, at least one, to `address` (port 0: any). The kernel spreads clients over them.
/// `[::]` accepts IPv4 too.
pub fn bind_all(address: SocketAddr, workers: usize) -> io::Result<Vec<UdpSocket>> {
    bind_workers(Binding::single(address), workers)
}

/// Like [`bind_all`], for one address of a list.
#[doc(hidden)]
pub fn bind_workers(mut binding: Binding, workers: usize) -> io::Result<Vec<UdpSocket>> {
    // SO_REUSEPORT would let a second server of the same user take half of the queries: look whether one is there.
    drop(bind(binding, false)?);
    let first = bind(binding, true)?;
    binding.address = first.local_addr()?;
    let others = (1..workers).map(|_| bind(binding, true));
    std::iter::once(Ok(first)).chain(others).collect()
}

fn bind(binding: Binding, shared: bool) -> io::Result<UdpSocket> {
    let (address, socket) = (binding.address, binding.socket(Type::DGRAM)?);
    socket.set_reuse_port(shared)?;
    if binding.accepts_ipv4() {
        ignore_path_mtu(&socket, true);
    }
    if address.is_ipv6() {
        ignore_path_mtu(&socket, false);
    }
    if address.ip().is_unspecified() {
        report_destinations(&socket, address.is_ipv4())?;
    }
    // What the system allows is enough to go on with.
    let _ = socket.set_recv_buffer_size(UDP_SOCKET_BUFFER);
    let _ = socket.set_send_buffer_size(UDP_SOCKET_BUFFER);
    socket.set_read_timeout(Some(Duration::from_millis(UDP_STOP_CHECK_MS)))?;
    socket.bind(&address.into())?;
    Ok(socket.into())
}

fn serve(socket: &UdpSocket, mut received: Received, server: &Server, stop: &AtomicBool) {
    let mut limiter = server.rate_limit.map(|rate| {
        let mut secret = [0; 16];
        OsRng.fill_bytes(&mut secret);
        Limiter::new(rate.get(), secret)
    });
    // Replies to updates come when they are done, from the same address.
    let updates =
        server.settings.updates.as_ref().and_then(|updates| Some((updates, Arc::new(socket.try_clone().ok()?))));
    let mut names = vec![NameBuffer::default(); UDP_BATCH];
    let mut answers: Vec<Vec<u8>> =
        (0..UDP_BATCH).map(|_| Vec::with_capacity(2 * usize::from(MAX_UDP_RESPONSE))).collect();
    while !stop.load(Ordering::Relaxed) {
        if let Err(error) = received.receive(socket) {
            wait_out(&error);
            continue;
        }
        // Held for one batch only, so that the publisher can reuse an old view.
        let guard = server.view.load();
        let (view, now) = (&*guard, seconds_now());
        let mut replies: [Option<&Peer>; UDP_BATCH] = [None; UDP_BATCH];
        let messages = received.datagrams().map(|(message, _)| message);
        let parsed: ArrayVec<_, UDP_BATCH> =
            messages.zip(&mut names).map(|(message, name)| query::parse(message, name)).collect();
        fetch(view, &parsed);
        for (slot, ((message, peer), parsed)) in received.datagrams().zip(parsed).enumerate() {
            let Some(address) = peer.address().filter(may_answer) else { continue };
            let transport = Transport::Udp { max: MAX_UDP_RESPONSE };
            let settings = &*server.settings;
            let client = Requestor::new(transport, address.ip(), now, settings);
            if let Some((updates, socket)) = updates.as_ref().filter(|_| update::is_request(message)) {
                update::take_datagram(&***updates, message, (peer, socket), &client);
                continue;
            }
            let limiter = limiter.as_mut().filter(|_| !settings.is_exempt(client.address));
            let answer = &mut answers[slot];
            let verdict = match (server.reply(view, message, parsed, &client, answer), limiter) {
                (Replied::Not, _) => Verdict::Drop,
                (Replied::Yes { proven: false, subject }, Some(limiter)) => {
                    limiter.judge(client.address, message, subject, answer.len(), now)
                }
                (Replied::Yes { .. }, _) => Verdict::Send,
            };
            if verdict == Verdict::Truncate {
                let client = Requestor { over_limit: true, ..client };
                let mut name = NameBuffer::default();
                server.reply(view, message, query::parse(message, &mut name), &client, answer);
            }
            replies[slot] = (verdict != Verdict::Drop).then_some(peer);
        }
        // Once for a batch: workers share the counter.
        server.settings.answered.fetch_add(replies.iter().flatten().count() as u64, Ordering::Relaxed);
        Protocol::Udp.count(answers.iter().zip(&replies).filter(|(_, peer)| peer.is_some()).map(|(it, _)| &it[..]));
        send_all(socket, &answers, &replies);
    }
}

fn send_all(socket: &UdpSocket, answers: &[Vec<u8>], replies: &[Option<&Peer>; UDP_BATCH]) {
    let Some(any) = replies.iter().flatten().next() else { return };
    let mut batch: [(&[u8], &Peer); UDP_BATCH] = [(&[], any); UDP_BATCH];
    let mut count = 0;
    for (answer, peer) in answers.iter().zip(replies) {
        if let Some(peer) = peer {
            batch[count] = (answer, peer);
            count += 1;
        }
    }
    send(socket, &batch[..count]);
}

/// Services that answer whatever they get: a spoofed query from their port would start an endless exchange, or turn
/// this server against them. Port 0 is nobody's. Another DNS server's port 53 is harmless: replies are not answered.
fn may_answer(peer: &SocketAddr) -> bool {
    const ECHO: u16 = 7;
    const DISCARD: u16 = 9;
    const DAYTIME: u16 = 13;
    const QUOTE_OF_THE_DAY: u16 = 17;
    const CHARACTER_GENERATOR: u16 = 19;
    const TIME: u16 = 37;
    let reflective = [0, ECHO, DISCARD, DAYTIME, QUOTE_OF_THE_DAY, CHARACTER_GENERATOR, TIME];
    !reflective.contains(&peer.port())
}

/// A timeout is the time to look at the stop flag. Anything else (a pending ICMP error, a lack of memory) passes; the
/// pause keeps an error that stays from taking the core.
fn wait_out(error: &io::Error) {
    use io::ErrorKind::{ConnectionRefused, Interrupted, TimedOut, WouldBlock};
    if !matches!(error.kind(), WouldBlock | TimedOut | Interrupted | ConnectionRefused) {
        tracing::warn!(%error, "cannot receive DNS queries");
        thread::sleep(Duration::from_millis(UDP_STOP_CHECK_MS));
    }
}

#[cfg(test)]
#[path = "../../../tests/support/skip.rs"]
mod skip;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{Ask, Reply, example_view, server_of};
    use torrens_zone::rrset::Rtype;

    fn ask(server: &UdpServer, local: &str, message: &[u8]) -> Vec<u8> {
        let socket = UdpSocket::bind(local).unwrap();
        socket.set_read_timeout(Some(Duration::from_secs(10))).unwrap();
        socket.connect(server.address()).unwrap();
        socket.send(message).unwrap();
        let mut reply = [0; 2048];
        let length = socket.recv(&mut reply).unwrap();
        reply[..length].to_vec()
    }

    #[test]
    fn queries_are_answered_over_ipv4_and_ipv6_by_any_worker() {
        for (address, local) in [("127.0.0.1:0", "127.0.0.1:0"), ("[::1]:0", "[::1]:0")] {
            let shared = server_of(example_view());
            let server = match UdpServer::start(address.parse().unwrap(), 2, &shared) {
                Ok(server) => server,
                Err(error) if local.starts_with('[') => {
                    super::skip::skip(&format!("needs IPv6: {error}"));
                    continue;
                }
                Err(error) => panic!("{error}"),
            };
            for _ in 0..20 {
                let reply = ask(&server, local, &Ask::new("www.example.", Rtype::A).message());
                assert_eq!(Reply::read(&reply).answers(), ["www.example. A 192.0.2.1"]);
            }
        }
    }

    /// RFC 2181 §4.1. The route to the client prefers 127.0.0.1 as source.
    #[test]
    fn a_wildcard_socket_replies_from_the_queried_address() {
        for wildcard in [[0; 4].into(), crate::net::any_address()] {
            let server = UdpServer::start(SocketAddr::new(wildcard, 0), 1, &server_of(example_view())).unwrap();
            let queried = |id: u8| SocketAddr::from(([127, 0, 0, id], server.address().port()));
            let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
            socket.set_read_timeout(Some(Duration::from_secs(10))).unwrap();
            // Sent together, so that one batch has several destinations.
            for id in 1..=20 {
                socket.send_to(&Ask::new("www.example.", Rtype::A).id(id.into()).message(), queried(id)).unwrap();
            }
            for _ in 1..=20 {
                let mut reply = [0; 2048];
                let (_, source) = socket.recv_from(&mut reply).unwrap();
                assert_eq!(source, queried(reply[1]), "on {wildcard}");
            }
        }
    }

    #[test]
    fn a_new_view_is_seen_by_the_next_batch() {
        let shared = server_of(torrens_zone::view::View::default());
        let server = UdpServer::start("127.0.0.1:0".parse().unwrap(), 1, &shared).unwrap();
        let query = Ask::new("www.example.", Rtype::A).message();
        assert_eq!(Reply::read(&ask(&server, "127.0.0.1:0", &query)).rcode, 5);
        shared.view.store(Arc::new(example_view()));
        assert_eq!(Reply::read(&ask(&server, "127.0.0.1:0", &query)).rcode, 0);
    }

    #[test]
    fn an_ignored_datagram_does_not_disturb_the_batch() {
        let shared = server_of(example_view());
        let server = UdpServer::start("127.0.0.1:0".parse().unwrap(), 1, &shared).unwrap();
        let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
        socket.set_read_timeout(Some(Duration::from_secs(10))).unwrap();
        socket.connect(server.address()).unwrap();
        let mut reply_message = Ask::new("www.example.", Rtype::A).message();
        reply_message[2] |= 0x80;
        for junk in [&b""[..], b"x", &reply_message, &[0; 9000]] {
            socket.send(junk).unwrap();
        }
        socket.send(&Ask::new("www.example.", Rtype::A).id(77).message()).unwrap();
        let mut reply = [0; 2048];
        let length = socket.recv(&mut reply).unwrap();
        assert_eq!(Reply::read(&reply[..length]).id, 77);
    }

    #[test]
    fn a_second_server_on_the_same_address_is_refused() {
        let shared = server_of(example_view());
        let first = UdpServer::start("127.0.0.1:0".parse().unwrap(), 2, &shared).unwrap();
        let second = UdpServer::start(first.address(), 1, &shared);
        assert_eq!(second.err().map(|error| error.kind()), Some(io::ErrorKind::AddrInUse));
    }

    #[test]
    fn reflective_ports_get_no_answer() {
        for port in [0, 7, 9, 13, 17, 19, 37] {
            assert!(!may_answer(&SocketAddr::from(([192, 0, 2, 1], port))));
        }
        assert!(may_answer(&SocketAddr::from(([192, 0, 2, 1], 53))));
    }
}
