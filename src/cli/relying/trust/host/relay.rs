//! `torrens trust relay`: asks every replica, and passes on the response that f + 1 of them have sent.
//!
//! Unbound follows referrals and aliases before it validates them. If one leads nowhere, Unbound fails without trying
//! another server. The vote keeps one Byzantine replica from denying service in that way. It does not authenticate
//! anything, because an attacker on the path can answer for every replica.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Instant;

use arc_swap::ArcSwapOption;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use hickory_proto::op::{Header, Metadata, ResponseCode};
use hickory_proto::serialize::binary::BinDecodable;
use rand_core::{OsRng, RngCore};
use tokio::time::timeout;

use super::exchange::{Transport, exchange};
use super::limits::{MAX_RELAYED, OUTAGE_MEMORY, OUTAGE_WAIT, RELAY_ATTEMPTS};
use super::service::{serve, server_failure};
use crate::cli::support::output::{Failure, Report};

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
        let (listen, relay) = (self.listen, Arc::new(self));
        let resolve = move |query: Vec<u8>, transport| {
            let relay = Arc::clone(&relay);
            async move { relay.resolve(&query, transport).await }
        };
        Err(serve(listen, listen.ip(), MAX_RELAYED, resolve).await)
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
