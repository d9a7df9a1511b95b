//! Learns the current configuration and the founders' peer addresses from the members' APIs, for a replica without links.
//!
//! No server is trusted. A configuration carries its proof, and a wrong address costs only the link to that founder, because
//! links are authenticated by key.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;

use anyhow::Context;
use axum::Json;
use axum::extract::rejection::QueryRejection;
use axum::extract::{Query, State};
use axum::http::StatusCode;
use data_encoding::{BASE64URL_NOPAD, HEXLOWER};
use serde::{Deserialize, Serialize};
use tokio::task::JoinSet;

use crate::limits::{JOIN_REQUEST_TIMEOUT, MAX_CONFIGURATION_PROOF, MAX_PEER_HINTS, PEER_HINTS_WINDOW_S};
use crate::node::api::Api;
use crate::node::process::clock;
use torrens_client::Cluster;
use torrens_client::configuration::{ATTESTED_PROOF_PATH, ProvenConfiguration, Rejected};
use torrens_client::fetch::get_plain;
use torrens_core::committee::ReplicaId;
use torrens_core::crypto::digest::{Digest, hash};
use torrens_core::crypto::ed25519::{SecretKey, Signature};
use torrens_core::internal::{ApprovalKey, Countersignature, is_approved_by};
use torrens_link::connect::with_fallbacks;
use torrens_registry::governance::member::check_address;
use torrens_registry::governance::{Configuration, Member};

/// An entry of `GET /v1/peers`.
#[derive(Serialize, Deserialize)]
pub(crate) struct PeerHint {
    peer_id: u8,
    /// `host:port`
    address: String,
}

/// Shows that the client has the `secrets.key` of a member.
#[derive(Deserialize)]
pub(crate) struct MemberQuery {
    member: u8,
    /// Seconds since the Unix epoch.
    time: u64,
    signature: String,
    /// By the member key, in a post-quantum cluster.
    countersignature: Option<String>,
}

fn hints_message(network: &Digest, time: u64) -> Digest {
    hash("torrens v1 request for peer addresses", &[&network.0, &time.to_be_bytes()])
}

impl MemberQuery {
    fn is_valid(&self, api: &Api, configuration: &Configuration) -> bool {
        let bytes = HEXLOWER.decode(self.signature.as_bytes()).ok().and_then(|bytes| bytes.try_into().ok());
        let member = configuration.members.iter().find(|member| member.peer_id.0 == self.member);
        let Some((signature, member)) = bytes.map(Signature::from_bytes).zip(member) else { return false };
        let member_key =
            || configuration.rosters.all.last()?.members.get(configuration.seat_of(member.peer_id)?.index());
        let key = member_key().copied().or(api.membership.founding_key(member)).unwrap_or(member.approval_key);
        let countersignature = self.countersignature.as_ref().and_then(|it| BASE64URL_NOPAD.decode(it.as_bytes()).ok());
        let message = hints_message(&api.network, self.time);
        self.time.abs_diff(clock::now().0 / 1000) <= PEER_HINTS_WINDOW_S
            && is_approved_by(&key, &message, &signature, countersignature.map(Countersignature).as_ref())
    }
}

/// Lists the unpublished peer addresses that this replica knows. They may be private, so the list is empty unless a
/// newcomer is expected or a member asks.
pub(crate) async fn peer_hints(
    State(api): State<Arc<Api>>,
    query: Result<Query<MemberQuery>, QueryRejection>,
) -> Json<Vec<PeerHint>> {
    let snapshot = api.snapshot();
    let configuration = &*snapshot.governance().without_pending_keys();
    let is_open = !configuration.joining.is_empty() || query.is_ok_and(|query| query.is_valid(&api, configuration));
    let hint = |peer: &Member| {
        let own = || (peer.peer_id == api.me).then(|| api.mesh.address().to_string());
        let address = api.membership.local_peers.get(&peer.peer_id).cloned().or_else(own)?;
        Some(PeerHint { peer_id: peer.peer_id.0, address })
    };
    Json(configuration.peers().filter(|peer| is_open && peer.peers.is_none()).filter_map(hint).collect())
}

/// Asks the members of one cluster.
pub(crate) struct Discovery<'a> {
    cluster: &'a Cluster,
    /// API addresses to ask in addition to the members'.
    from: &'a [String],
    pub newest: Option<ProvenConfiguration>,
    /// The API addresses that replied last time, fastest first.
    pub replied: Vec<String>,
    /// Their replies, which need not be verified again.
    seen: Vec<Vec<u8>>,
}

impl<'a> Discovery<'a> {
    pub fn new(cluster: &'a Cluster, from: &'a [String], known: Option<ProvenConfiguration>) -> Self {
        Self { cluster, from, newest: known, replied: Vec::new(), seen: Vec::new() }
    }

    /// Updates [`Self::newest`]. One server can offer an outdated configuration, so this also asks the members that it names.
    pub async fn refresh(&mut self) {
        loop {
            let asked = self.apis();
            let replies = get_all(&asked, ATTESTED_PROOF_PATH, MAX_CONFIGURATION_PROOF).await;
            for (_, proof) in replies.iter().filter(|(_, proof)| !self.seen.contains(proof)) {
                let Ok(proven) = self.verify(proof) else {
                    continue;
                };
                if self.newest.as_ref().is_none_or(|known| proven.may_follow(known.configuration())) {
                    self.newest = Some(proven);
                }
            }
            (self.replied, self.seen) = replies.into_iter().unzip();
            if self.apis() == asked {
                return;
            }
        }
    }

    fn verify(&self, proof: &[u8]) -> Result<ProvenConfiguration, Rejected> {
        let known = self.newest.as_ref().and_then(|newest| newest.configuration().rosters.all.last().cloned());
        let Cluster { heads, network, .. } = self.cluster;
        ProvenConfiguration::verify_with(proof, heads, *network, known.or_else(|| self.cluster.roster()).as_ref())
    }

    fn apis(&self) -> Vec<String> {
        let current = self.newest.as_ref().map_or_else(|| self.cluster.clone(), |it| it.apply_to(self.cluster));
        let members =
            current.replicas.iter().flat_map(|replica| with_fallbacks([&replica.api], Some(replica.dns.ip())));
        self.from.iter().cloned().chain(members.filter(|api| !self.from.contains(api))).collect()
    }

    /// For each member without a published peer address, the one that most replicas give. `member` is the caller's peer id and
    /// first block key, unless it is a newcomer.
    pub async fn peer_addresses(
        &self,
        known: &Configuration,
        member: Option<(ReplicaId, &SecretKey)>,
    ) -> anyhow::Result<BTreeMap<ReplicaId, String>> {
        let query = member.map_or_else(String::new, |(id, key)| {
            let time = clock::system().0 / 1000;
            let key = ApprovalKey::online(key, !known.rosters.is_empty());
            let (signature, countersignature) = key.sign(&hints_message(&self.cluster.network, time));
            let mut query =
                format!("?member={}&time={time}&signature={}", id.0, HEXLOWER.encode(&signature.to_bytes()));
            query.extend(countersignature.map(|it| format!("&countersignature={}", BASE64URL_NOPAD.encode(&it.0))));
            query
        });
        let mut votes: BTreeMap<ReplicaId, BTreeMap<String, usize>> = BTreeMap::new();
        for (api, reply) in get_all(&self.replied, &format!("/v1/peers{query}"), MAX_PEER_HINTS).await {
            let hints: Vec<PeerHint> = serde_json::from_slice(&reply).unwrap_or_default();
            let hints = hints.into_iter().map(|hint| (ReplicaId(hint.peer_id), as_seen_from(&api, hint.address)));
            for (id, address) in hints.collect::<BTreeMap<_, _>>() {
                if check_address(&address).is_ok() {
                    *votes.entry(id).or_default().entry(address).or_default() += 1;
                }
            }
        }
        let mut hints = BTreeMap::new();
        for (seat, member) in known.members.iter().enumerate().filter(|(_, member)| member.peers.is_none()) {
            let best =
                votes.remove(&member.peer_id).and_then(|votes| votes.into_iter().max_by_key(|(_, count)| *count));
            let unknown = || {
                format!(
                    "no member gave the peer address of the member in seat {seat}: check this machine's clock and run \
                     this command again, or have the members publish it with `torrens proposal new member {seat} --peers HOST:PORT`"
                )
            };
            hints.insert(member.peer_id, best.with_context(unknown)?.0);
        }
        Ok(hints)
    }
}

/// Replaces an unspecified listen address with the host at which its server was reached.
fn as_seen_from(api: &str, address: String) -> String {
    match (address.parse::<SocketAddr>(), api.rsplit_once(':')) {
        (Ok(listen), Some((host, _))) if listen.ip().is_unspecified() => format!("{host}:{}", listen.port()),
        _ => address,
    }
}

/// The successful replies, each with its address, fastest first.
async fn get_all(apis: &[String], path: &str, cap: usize) -> Vec<(String, Vec<u8>)> {
    let get = |(api, path): (String, String)| async move {
        match get_plain(&api, &path, cap, JOIN_REQUEST_TIMEOUT).await {
            Ok((StatusCode::OK, body)) => Some((api, body.to_vec())),
            _ => None,
        }
    };
    let requests = apis.iter().map(|api| get((api.clone(), path.to_owned())));
    requests.collect::<JoinSet<_>>().join_all().await.into_iter().flatten().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unspecified_listen_address_gets_the_host_of_the_api() {
        assert_eq!(as_seen_from("a.example:5304", "[::]:5305".into()), "a.example:5305");
        assert_eq!(as_seen_from("[2001:db8::1]:5304", "0.0.0.0:9".into()), "[2001:db8::1]:9");
        assert_eq!(as_seen_from("a.example:5304", "192.0.2.1:5305".into()), "192.0.2.1:5305");
    }
}
