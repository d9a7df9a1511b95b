//! `torrens trust relay`: asks every replica, and passes on the response that f + 1 of them have sent.
//!
//! Unbound follows referrals and aliases before it validates them. If one leads nowhere, Unbound fails without trying
//! another server. The vote keeps one Byzantine replica from denying service in that way. It does not authenticate
//! anything, because an attacker on the path can answer for every replica.

use std::convert::Infallible;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Instant;

use arc_swap::ArcSwapOption;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use hickory_proto::op::{Header, Message, MessageType, Metadata, ResponseCode};
use hickory_proto::serialize::binary::BinDecodable;
use rand_core::{OsRng, RngCore};
use tokio::net::{TcpListener, TcpStream, UdpSocket};
use tokio::sync::Semaphore;
use tokio::time::timeout;

use super::exchange::{Transport, exchange, read_message, write_message};
use super::limits::{MAX_DATAGRAM, MAX_RELAYED, OUTAGE_MEMORY, OUTAGE_WAIT, RELAY_ATTEMPTS, RELAY_IDLE_TIMEOUT};
use crate::cli::output::{Failure, Report};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
torrens-trust-relay.service runs this command. It does not validate responses. It answers SERVFAIL to a referral, or
unless more than a third of the servers send the same response.

Example:
  torrens trust relay --listen 127.0.0.1:1053 192.0.2.1:53 192.0.2.2:53 192.0.2.3:53 192.0.2.4:53")]
pub struct Relay {
    /// Address to listen on. Only queries from the same IP address are answered
    #[arg(long, value_name = "ADDRESS:PORT")]
    listen: SocketAddr,
    /// Also pass on referrals, and any response if the servers disagree, for a validating resolver
    #[arg(long)]
    for_validator: bool,
    /// DNS addresses of the replicas
    #[arg(value_name = "SERVER", required = true)]
    servers: Vec<SocketAddr>,
    /// When a vote last failed because more than f servers were silent, while another answered.
    #[arg(skip)]
    outage: ArcSwapOption<Instant>,
}

impl Relay {
    pub async fn run(self) -> Result<Report, Failure> {
        let relay = Arc::new(self);
        let Err(error) = tokio::select! {
            result = relay.serve_udp() => result,
            result = relay.serve_tcp() => result,
        };
        Err(Failure::Usage(format!("{}: {error}", relay.listen)))
    }

    async fn serve_udp(self: &Arc<Self>) -> io::Result<Infallible> {
        let socket = Arc::new(UdpSocket::bind(self.listen).await?);
        let permits = Arc::new(Semaphore::new(MAX_RELAYED));
        let mut buffer = vec![0; MAX_DATAGRAM];
        loop {
            let permit = Arc::clone(&permits).acquire_owned().await;
            let (length, client) = socket.recv_from(&mut buffer).await?;
            if client.ip() != self.listen.ip() {
                continue;
            }
            let (relay, socket, query) = (Arc::clone(self), Arc::clone(&socket), buffer[..length].to_vec());
            tokio::spawn(async move {
                let _permit = permit;
                socket.send_to(&relay.resolve(&query, Transport::Udp).await?, client).await
            });
        }
    }

    async fn serve_tcp(self: &Arc<Self>) -> io::Result<Infallible> {
        let listener = TcpListener::bind(self.listen).await?;
        let permits = Arc::new(Semaphore::new(MAX_RELAYED));
        loop {
            let permit = Arc::clone(&permits).acquire_owned().await;
            let (mut stream, client) = listener.accept().await?;
            if client.ip() != self.listen.ip() {
                continue;
            }
            let relay = Arc::clone(self);
            tokio::spawn(async move {
                let _permit = permit;
                while let Ok(Ok(())) = timeout(RELAY_IDLE_TIMEOUT, relay.answer(&mut stream)).await {}
            });
        }
    }

    async fn answer(&self, stream: &mut TcpStream) -> io::Result<()> {
        let query = read_message(stream).await?;
        write_message(stream, &self.resolve(&query, Transport::Tcp).await?).await
    }

    async fn resolve(&self, query: &[u8], transport: Transport) -> io::Result<Vec<u8>> {
        let mut outcome = self.vote(query, transport).await;
        for _ in 1..RELAY_ATTEMPTS {
            if outcome.as_ref().is_err_and(|responses| responses.len() > self.threshold()) {
                outcome = self.vote(query, transport).await;
            }
        }
        match outcome {
            Ok(response) if self.for_validator || !is_referral(&response) => Ok(response),
            // The choice is random, so that the validator's next attempt can get another replica's response.
            Err(mut responses) if self.for_validator && !responses.is_empty() => {
                Ok(responses.swap_remove(OsRng.next_u32() as usize % responses.len()))
            }
            _ => server_failure(query),
        }
    }

    /// f + 1.
    fn threshold(&self) -> usize {
        self.servers.len().div_ceil(3)
    }

    /// Returns the agreed response, or else all responses that are not errors.
    async fn vote(&self, query: &[u8], transport: Transport) -> Result<Vec<u8>, Vec<Vec<u8>>> {
        let mut pending = FuturesUnordered::new();
        for server in &self.servers {
            pending.push(exchange(*server, query, transport));
        }
        let is_outage = self.outage.load().as_ref().is_some_and(|seen| seen.elapsed() < OUTAGE_MEMORY);
        let (mut responses, mut silent) = (Vec::new(), 0);
        while let Some(response) = if is_outage && !responses.is_empty() {
            timeout(OUTAGE_WAIT, pending.next()).await.ok().flatten()
        } else {
            pending.next().await
        } {
            silent += usize::from(response.as_ref().is_err_and(|error| error.kind() == io::ErrorKind::TimedOut));
            let Some(response) = response.ok().filter(|response| is_answer(response)) else { continue };
            if 1 + responses.iter().filter(|earlier| **earlier == response).count() >= self.threshold() {
                return Ok(response);
            }
            responses.push(response);
        }
        if self.for_validator && silent >= self.threshold() && !responses.is_empty() {
            self.outage.store(Some(Arc::new(Instant::now())));
        }
        Err(responses)
    }
}

fn metadata(message: &[u8]) -> Option<Metadata> {
    Header::from_bytes(message).ok().map(|header| header.metadata)
}

fn is_answer(response: &[u8]) -> bool {
    use ResponseCode::{NXDomain, NoError, YXDomain};
    metadata(response).is_some_and(|it| matches!(it.response_code, NoError | NXDomain | YXDomain))
}

fn is_referral(response: &[u8]) -> bool {
    metadata(response).is_some_and(|it| !it.authoritative && !it.truncation)
}

fn server_failure(query: &[u8]) -> io::Result<Vec<u8>> {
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
