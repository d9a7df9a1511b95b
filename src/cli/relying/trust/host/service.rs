//! Answers the DNS queries of one local resolver, over UDP and TCP.

use std::convert::Infallible;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use hickory_proto::op::{Message, MessageType, Metadata, ResponseCode};
use tokio::net::{TcpListener, UdpSocket};
use tokio::sync::Semaphore;
use tokio::time::timeout;

use super::exchange::{Transport, read_message, write_message};
use super::limits::{MAX_DATAGRAM, MAX_RELAYED, RELAY_IDLE_TIMEOUT};
use crate::cli::support::output::Failure;

/// Serves up to `limit` datagrams from `client` at once, until a socket fails.
pub(super) async fn serve<F>(
    listen: SocketAddr,
    client: IpAddr,
    limit: usize,
    resolve: impl Fn(Vec<u8>, Transport) -> F + Clone + Send + 'static,
) -> Failure
where
    F: Future<Output = io::Result<Vec<u8>>> + Send + 'static,
{
    let udp = async {
        let socket = Arc::new(UdpSocket::bind(listen).await?);
        let (permits, mut buffer) = (Arc::new(Semaphore::new(limit)), vec![0; MAX_DATAGRAM]);
        loop {
            let permit = Arc::clone(&permits).acquire_owned().await;
            let (length, peer) = socket.recv_from(&mut buffer).await?;
            if peer.ip() == client {
                let (socket, response) = (Arc::clone(&socket), resolve(buffer[..length].to_vec(), Transport::Udp));
                tokio::spawn(async move {
                    let _permit = permit;
                    socket.send_to(&response.await?, peer).await
                });
            }
        }
    };
    let tcp = async {
        let (listener, permits) = (TcpListener::bind(listen).await?, Arc::new(Semaphore::new(MAX_RELAYED)));
        loop {
            let permit = Arc::clone(&permits).acquire_owned().await;
            let (mut stream, peer) = listener.accept().await?;
            if peer.ip() == client {
                let resolve = resolve.clone();
                tokio::spawn(async move {
                    let _permit = permit;
                    while let Ok(query) = timeout(RELAY_IDLE_TIMEOUT, read_message(&mut stream)).await? {
                        let response = resolve(query, Transport::Tcp).await?;
                        timeout(RELAY_IDLE_TIMEOUT, write_message(&mut stream, &response)).await??;
                    }
                    io::Result::Ok(())
                });
            }
        }
    };
    let Err(error): io::Result<Infallible> = tokio::select! {
        result = udp => result,
        result = tcp => result,
    };
    Failure::Usage(format!("{listen}: {error}"))
}

pub(super) fn server_failure(query: &[u8]) -> io::Result<Vec<u8>> {
    let mut message = Message::from_vec(query).map_err(io::Error::other)?;
    if message.metadata.message_type != MessageType::Query {
        return Err(io::ErrorKind::InvalidData.into());
    }
    message.metadata = Metadata::response_from_request(&message.metadata);
    message.metadata.response_code = ResponseCode::ServFail;
    if let Some(edns) = &mut message.edns {
        *edns.options_mut() = Default::default();
    }
    message.to_vec().map_err(io::Error::other)
}
