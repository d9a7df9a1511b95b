//! Observes the DS records of the cluster's zones at their parents ([`torrens_registry::signing::keyring::parent`]).
//!
//! A replica queries every configured server over TCP: at start, at each check interval, and when the key ring asks for
//! other DS records. If all servers return the same RRset and the replicated state does not show that yet, the replica
//! makes a statement. The responses are not validated with DNSSEC, so an attacker near the parent can deceive all replicas.

mod message;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, ensure};
use rand_core::{OsRng, RngCore};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

use crate::config::parents::Parent;
use crate::limits::{PARENT_RETRY, PARENT_TIMEOUT};
use crate::node::api::Api;
use crate::node::process::core::Request;
use torrens_client::input::durations;
use torrens_core::internal::Backoff;
use torrens_core::time::Timestamp;
use torrens_registry::directory::rules::WITH_PROPOSALS;
use torrens_registry::governance::Statement;
use torrens_registry::governance::zone_keys::DsObservation;
use torrens_registry::signing::keyring::parent::DsSet;
use torrens_zone::name::Name;

/// Observes the parents for as long as the returned set lives.
pub(crate) fn observe(parents: &[Parent], api: &Arc<Api>) -> JoinSet<()> {
    parents.iter().map(|parent| watch(parent.clone(), Arc::clone(api))).collect()
}

async fn watch(parent: Parent, api: Arc<Api>) {
    let (zone, interval) = (&parent.zone, Duration::from_secs(parent.check_interval.into()));
    if let Some(warning) = durations::check("check_interval", parent.check_interval) {
        tracing::warn!(%zone, "in replica.toml, {warning}");
    }
    // The latest check: its request number, its time and its result.
    let mut latest: Option<(u64, Instant, Option<DsSet>)> = None;
    // The time until the next check. Failed checks are repeated sooner, at doubling intervals.
    let mut delay = interval;
    let mut was_missing = false;
    loop {
        sleep(PARENT_RETRY).await;
        let snapshot = api.snapshot();
        let Some(ring) = snapshot.key_ring(zone).cloned() else {
            if !std::mem::replace(&mut was_missing, true) {
                tracing::warn!(%zone, "[[parent]] in replica.toml names a zone that the cluster does not have yet");
            }
            continue;
        };
        let Some(seat) =
            snapshot.configuration().seat_of(api.me).filter(|_| snapshot.rules.in_force() >= WITH_PROPOSALS)
        else {
            continue;
        };
        drop(snapshot);
        let request = ring.request();
        if latest.as_ref().is_none_or(|(checked, at, _)| *checked != request || at.elapsed() >= delay) {
            let set = query_all(&parent).await;
            let set = set.inspect_err(|error| {
                tracing::warn!(
                    %zone,
                    "cannot observe the parent's DS records: {error:#}. Check `servers` under [[parent]] in \
                     replica.toml, and that they can be reached over TCP"
                );
            });
            delay = match (&set, &latest) {
                (Ok(_), _) => interval,
                (Err(_), Some((_, _, None))) => Backoff::new(PARENT_RETRY, interval).after(delay),
                (Err(_), _) => PARENT_RETRY,
            };
            latest = Some((request, Instant::now(), set.ok()));
        }
        if let Some((_, _, Some(set))) = &latest
            && ring.needs_report(seat, request, set, Timestamp(u64::MAX))
        {
            let observation = DsObservation { zone: zone.clone(), request, set: set.clone() };
            // If the queue is full, the next iteration tries again.
            let _ =
                api.core.inputs.try_send(Request::Statement(Box::new(Statement::DsObservation(observation))).into());
        }
    }
}

/// The RRset that all servers return, with the largest of their TTLs.
async fn query_all(parent: &Parent) -> anyhow::Result<DsSet> {
    let mut queries = JoinSet::new();
    for &server in &parent.servers {
        let zone = parent.zone.clone();
        queries.spawn(async move {
            let response = timeout(PARENT_TIMEOUT, query(server, &zone)).await.context("timed out").flatten();
            response.with_context(|| server.to_string()).map(|set| (server, set))
        });
    }
    let responses = queries.join_all().await.into_iter().collect::<anyhow::Result<Vec<_>>>()?;
    let (first, set) = responses.first().context("no server is configured")?;
    for (other, other_set) in &responses {
        ensure!(other_set.records() == set.records(), "{first} and {other} return different records");
    }
    let ttl = responses.iter().map(|(_, set)| set.ttl()).max().unwrap_or(0);
    Ok(DsSet::new(ttl, set.records().to_vec()))
}

async fn query(server: SocketAddr, zone: &Name) -> anyhow::Result<DsSet> {
    let query = message::query(OsRng.next_u32() as u16, zone);
    let mut stream = TcpStream::connect(server).await?;
    stream.write_all(&[&(query.len() as u16).to_be_bytes()[..], &query].concat()).await?;
    let mut response = vec![0; stream.read_u16().await?.into()];
    stream.read_exact(&mut response).await?;
    Ok(message::read_response(&response, &query, zone)?)
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;

    use super::message::tests::{response, zone};
    use super::*;

    /// A server that answers every query with one DS record, made of this byte.
    async fn server(ttl: u32, byte: u8) -> SocketAddr {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        tokio::spawn(async move {
            while let Ok((mut stream, _)) = listener.accept().await {
                let mut query = vec![0; stream.read_u16().await.unwrap().into()];
                stream.read_exact(&mut query).await.unwrap();
                let response = response(&query, ttl, &[vec![byte; 36]]);
                stream.write_u16(response.len() as u16).await.unwrap();
                stream.write_all(&response).await.unwrap();
            }
        });
        address
    }

    #[tokio::test]
    async fn all_servers_must_return_the_same_records() {
        let (first, same, other) = (server(60, 1).await, server(90, 1).await, server(60, 2).await);
        let observe = async |servers| query_all(&Parent { zone: zone(), servers, check_interval: 1 }).await;
        assert_eq!(observe(vec![first, same]).await.unwrap(), DsSet::new(90, vec![vec![1; 36]]));
        assert!(observe(vec![first, same, other]).await.unwrap_err().to_string().contains("different records"));

        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let broken = listener.local_addr().unwrap();
        tokio::spawn(async move { drop(listener.accept().await) });
        assert_eq!(observe(vec![first, broken]).await.unwrap_err().to_string(), broken.to_string());
    }
}
