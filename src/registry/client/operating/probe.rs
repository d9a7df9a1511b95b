//! Whether replicas serve signed answers yet, and if not, how far they are: a question to the API of each, and one over
//! DNS, as a validator would send it. Nothing is authenticated, so a probe also works while link keys change.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use axum::http::StatusCode;
use serde::Deserialize;
use tokio::net::UdpSocket;

use crate::Cluster;
use crate::connecting::cluster::Replica;
use crate::connecting::fetch::get_plain;
use crate::limits::{MAX_JOBS_SHOWN, MAX_OUTCOME_ANSWER, PROBE_TIMEOUT_MS};
use crate::relying::dns_query::query;
use crate::report::jobs::Job;
use torrens_core::committee::ReplicaId;
use torrens_zone::name::Name;
use torrens_zone::rrset::Rtype;

const WITHIN: Duration = Duration::from_millis(PROBE_TIMEOUT_MS);

pub struct Probe<'c> {
    cluster: &'c Cluster,
}

impl<'c> Probe<'c> {
    pub fn new(cluster: &'c Cluster) -> Self {
        Self { cluster }
    }

    /// Replicas and zones without a signed SOA record, in their order.
    pub async fn unsigned(&self) -> Vec<(ReplicaId, Name)> {
        let mut missing = Vec::new();
        for replica in &self.cluster.replicas {
            let is_up = self.is_up(replica).await;
            for zone in &self.cluster.zones {
                if !is_up || !serves_signed(replica.dns, &zone.name).await {
                    missing.push((replica.id, zone.name.clone()));
                }
            }
        }
        missing
    }

    /// A replica that starts answers from its zones before it has read the rest of its state; its API speaks of that
    /// only then.
    async fn is_up(&self, replica: &Replica) -> bool {
        let answer = get_plain(&replica.api, "/v1/head", MAX_OUTCOME_ANSWER, WITHIN).await;
        answer.is_ok_and(|(status, _)| status != StatusCode::SERVICE_UNAVAILABLE)
    }

    /// What a replica that is not ready is long at, by its own word.
    pub async fn jobs(&self, id: ReplicaId) -> Vec<Job> {
        #[derive(Deserialize)]
        struct NotReady {
            #[serde(default)]
            jobs: Vec<Job>,
        }
        let api = &self.cluster.replicas[id.index()].api;
        let answer = get_plain(api, "/readyz", MAX_OUTCOME_ANSWER, WITHIN).await.ok();
        let said = answer.and_then(|(_, body)| serde_json::from_slice::<NotReady>(&body).ok());
        let mut jobs = said.map_or_else(Vec::new, |said| said.jobs);
        jobs.truncate(MAX_JOBS_SHOWN);
        jobs
    }
}

async fn serves_signed(server: SocketAddr, zone: &Name) -> bool {
    let exchange = async {
        let local: IpAddr = if server.is_ipv4() { [0; 4].into() } else { [0; 16].into() };
        let socket = UdpSocket::bind((local, 0)).await?;
        socket.connect(server).await?;
        socket.send(&query(0x706f, zone, Rtype::SOA)).await?;
        let mut answer = [0; 1232];
        let length = socket.recv(&mut answer).await?;
        Ok::<bool, std::io::Error>(is_signed(&answer[..length]))
    };
    let answered = tokio::time::timeout(WITHIN, exchange).await;
    matches!(answered, Ok(Ok(true)))
}

/// NOERROR, with the SOA record and at least one RRSIG in the answer section.
fn is_signed(answer: &[u8]) -> bool {
    answer.len() > 12 && answer[3] & 0x0f == 0 && u16::from_be_bytes([answer[6], answer[7]]) >= 2
}
