//! Serves proposals and the cluster's configuration.
//!
//! ```text
//! GET /v1/proposals?prefix=                    Answer<[ProposalReport]>: pending and recently closed, newest first
//! GET /v1/proposals/{id}                       Answer<ProposalDetail>
//! GET /v1/proposals/history?before=            Answer<HistoryPage>
//! GET /v1/revision?setting=&zone=&member=      Answer<u64>
//! GET /v1/denial                               Answer<[DenialReport]>
//! GET /v1/prefix-zones                         Answer<[PrefixZoneReport]>
//! GET /v1/safeguards                           Answer<SafeguardsReport>
//! GET /v1/configuration                        Answer<ConfigurationReport>
//! GET /v1/configuration/proof                  DatedProof, or with `?attested` an AttestedProof
//! GET /v1/recoveries/proof                     ConfigurationProof, for the row with the recovery decisions
//! GET /v1/epoch                                Answer<EpochReply>
//! ```
//!
//! The router also has the routes for newcomers, from `origin.rs` and `newcomer.rs`.

use std::cmp::{Ordering, Reverse};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::extract::rejection::QueryRejection;
use axum::extract::{Extension, Path, Query, State};
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use axum::{Json, Router};
use serde::Deserialize;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep};

use super::{Api, root_usage};
use crate::http::{Attested, NoReceipt, Problem, Rates, Source, Unreadable, found, state_routes};
use crate::limits::{HEAD_PATIENCE_MS, PROPOSALS_PER_PAGE, RECEIPT_PAUSE_MS};
use crate::node::ca::authorities;
use crate::node::dns::zone_keys;
use crate::node::members::{discovery, origin};
use crate::node::process::core::{Input, Request};
use torrens_client::configuration::DatedProof;
use torrens_client::denial::DenialReport;
use torrens_client::head::ChainedHead;
use torrens_client::internal::SafeguardsReport;
use torrens_client::internal::decisions_key;
use torrens_client::internal::post_quantum::AttestedProof;
use torrens_client::prefixes::PrefixZoneReport;
use torrens_client::report::Answer;
use torrens_client::report::proposals::{
    ConfigurationProof, ConfigurationReport, HistoryPage, ProposalDetail, ProposalReport,
};
use torrens_client::report::receipt::Part;
use torrens_core::codec;
use torrens_core::committee::ReplicaId;
use torrens_core::crypto::digest::Digest;
use torrens_core::rows::Table;
use torrens_machine::machine::Snapshot;
use torrens_registry::directory::rules::WITH_P384;
use torrens_registry::governance::{Change, Configuration, HISTORY_PREFIX, Membership, Record, Subject, history_key};
use torrens_registry::internal::EpochReply;
use torrens_registry::protocol::head::SignedHead;
use torrens_state::rosters::{Attestations, RosterProof};
use torrens_store::Read;

/// The routes that read governance state. They share the budget `reads` with the rest of the API.
pub(crate) fn router(api: Arc<Api>, reads: Arc<Rates>) -> Router {
    let routes = Router::new()
        .route("/ca.pem", get(authorities::roots))
        .route("/cluster-pq.toml", get(post_quantum_file))
        .route("/v1/authorities/proof", get(authorities::proof))
        .route("/v1/configuration", get(configuration))
        .route("/v1/configuration/proof", get(configuration_proof))
        .route("/v1/denial", get(denial))
        .route("/v1/epoch", get(epoch))
        .route("/v1/genesis", get(origin::genesis))
        .route("/v1/genesis/inherited", get(origin::inherited))
        .route("/v1/keys", get(zone_keys::list))
        .route("/v1/peers", get(discovery::peer_hints))
        .route("/v1/prefix-zones", get(prefix_zones))
        .route("/v1/proposals", get(list))
        .route("/v1/proposals/history", get(history))
        .route("/v1/proposals/{id}", get(detail))
        .route("/v1/recoveries/proof", get(recoveries_proof))
        .route("/v1/revision", get(revision))
        .route("/v1/roots/{number}", get(root_usage::page))
        .route("/v1/safeguards", get(safeguards));
    state_routes(routes, api, reads)
}

#[derive(Deserialize)]
struct ListQuery {
    #[serde(default)]
    prefix: String,
}

/// Clients compare the reports of replicas of different releases, so a summary changes only with the protocol version.
fn report(id: Digest, record: &Record, version: u16) -> ProposalReport {
    let mut report = ProposalReport::new(id, record);
    if version < WITH_P384 && matches!(&record.proposal.change, Change::RollIssuer(roll) if !roll.keep_key) {
        report.summary = "replace the issuing CA with one that has a new P-256 key".into();
    }
    report
}

async fn list(
    State(api): State<Arc<Api>>,
    query: Result<Query<ListQuery>, QueryRejection>,
) -> Result<Json<Answer<Vec<ProposalReport>>>, Problem> {
    let prefix = query.ok().map(|Query(query)| query.prefix.to_ascii_lowercase());
    let prefix = prefix.filter(|prefix| prefix.bytes().all(|byte| byte.is_ascii_hexdigit()));
    let prefix = prefix.ok_or_else(|| Problem::bad_request("bad-query", "prefix must be hexadecimal digits"))?;
    Ok(Json(api.answer(|snapshot| {
        let matching = snapshot.governance().records().filter(|(id, _)| id.to_string().starts_with(&prefix));
        let mut records: Vec<_> = matching.collect();
        records.sort_by_key(|(_, record)| (!record.status.is_pending(), Reverse(record.since)));
        records.truncate(records.partition_point(|(_, record)| record.status.is_pending()) + PROPOSALS_PER_PAGE);
        records.into_iter().map(|(id, record)| report(*id, record, snapshot.rules.in_force())).collect()
    })))
}

async fn detail(State(api): State<Arc<Api>>, Path(id): Path<String>) -> Result<Response, Problem> {
    let invalid = || Problem::bad_request("bad-digest", "a proposal id must be 64 hexadecimal digits");
    let id = Digest::parse(&id).ok_or_else(invalid)?;
    let answer = api.answer(|snapshot| {
        let governance = snapshot.governance();
        let record = governance.get(&id)?;
        let mut detail = ProposalDetail::new(id, record, snapshot.preview(record));
        detail.report = report(id, record, snapshot.rules.in_force());
        detail.author_reason = governance.reason(&id).map(str::to_owned);
        if let Some(ReplicaId(peer)) = governance.objector(&id) {
            detail.failure = Some(format!(
                "peer {peer} objected, because it still has its block key. Ask its operator who made the request. If \
                 either key is stolen, use `replace-member`"
            ));
        }
        Some(detail)
    });
    Ok(found(answer, "no-such-proposal", || "no such proposal: applied ones are in /v1/proposals/history".into()))
}

#[derive(Deserialize)]
struct HistoryQuery {
    before: Option<u64>,
}

async fn history(
    State(api): State<Arc<Api>>,
    Extension(Source(client)): Extension<Source>,
    query: Result<Query<HistoryQuery>, QueryRejection>,
) -> Result<Json<Answer<HistoryPage>>, Problem> {
    let Query(query) = query.map_err(|_| Problem::bad_request("bad-query", "before must be a number"))?;
    let Answer { height, agreed_time, body: (applied, version) } =
        api.answer(|snapshot| (snapshot.governance().applied(), snapshot.rules.in_force()));
    let end = query.before.map_or(applied, |before| before.min(applied));
    let start = end.saturating_sub(PROPOSALS_PER_PAGE as u64);
    let permit = api.history_reads.take(client).await.ok_or(Unreadable::Busy)?;
    let (reader, after) = (api.reader.load_full(), start.checked_sub(1).map(history_key));
    let read = move || reader.page(Table::History, HISTORY_PREFIX, after.as_deref(), (end - start) as usize);
    let rows = permit.work(read).await.ok_or(Unreadable::Damaged)?.map_err(|error| {
        tracing::error!(%error, "cannot read the history of proposals");
        let _ = api.core.inputs.try_send(Input::Damaged(error));
        Unreadable::Damaged
    })?;
    let records: Vec<Record> = rows.iter().filter_map(|(_, value)| Record::from_row(value)).collect();
    if !records.iter().map(|record| record.number).eq((start..end).map(Some)) {
        return Err(Unreadable::Damaged.into());
    }
    let detail = |record: &Record| {
        let id = record.proposal.id(&api.network);
        let mut detail = ProposalDetail::new(id, record, None);
        detail.report = report(id, record, version);
        detail
    };
    let body =
        HistoryPage { proposals: records.iter().rev().map(detail).collect(), next: (start > 0).then_some(start) };
    Ok(Json(Answer { height, agreed_time, body }))
}

async fn revision(
    State(api): State<Arc<Api>>,
    query: Result<Query<Subject>, QueryRejection>,
) -> Result<Json<Answer<u64>>, Problem> {
    let detail = "specify setting, and optionally a zone's name as zone or a replica number as member";
    let Query(subject) = query.map_err(|_| Problem::bad_request("bad-query", detail))?;
    Ok(Json(api.answer(|snapshot| snapshot.governance().revision(&subject))))
}

async fn denial(State(api): State<Arc<Api>>) -> Json<Answer<Vec<DenialReport>>> {
    Json(api.answer(|snapshot| snapshot.denial_chains().iter().map(|(zone, it)| DenialReport::new(zone, it)).collect()))
}

async fn prefix_zones(State(api): State<Arc<Api>>) -> Json<Answer<Vec<PrefixZoneReport>>> {
    Json(api.answer(|snapshot| PrefixZoneReport::all(&snapshot.directory)))
}

async fn safeguards(State(api): State<Arc<Api>>) -> Json<Answer<SafeguardsReport>> {
    Json(api.answer(|snapshot| SafeguardsReport::new(&snapshot.directory)))
}

async fn epoch(State(api): State<Arc<Api>>) -> Json<Answer<EpochReply>> {
    Json(api.answer(Snapshot::epoch_reply))
}

async fn configuration(State(api): State<Arc<Api>>) -> Json<Answer<ConfigurationReport>> {
    Json(api.answer(|snapshot| {
        let mut report = ConfigurationReport::new(snapshot.configuration(), &snapshot.directory);
        report.member_names = snapshot.member_names();
        let state = snapshot.directory.member_hosts();
        report.reserved_hosts = state.hosts.keys().filter(|name| state.held(name).is_some()).cloned().collect();
        for member in &mut report.members {
            member.previous_approval_key = snapshot.governance().previous_key(ReplicaId(member.id));
            member.approval_key_signed = snapshot.governance().last_signed(ReplicaId(member.id));
            member.carried_consents = snapshot.carried_consents(ReplicaId(member.peer_id));
        }
        report
    }))
}

async fn configuration_proof(
    State(api): State<Arc<Api>>,
    Extension(Source(client)): Extension<Source>,
    Attested(is_attested): Attested,
) -> Result<Json<AttestedProof>, Problem> {
    let attempt = || async {
        let active = api.membership.active();
        let saved = || serde_json::from_slice(active.proven.as_ref()?.as_bytes()).ok();
        let executed = api.snapshot().configuration().revision;
        let proof: Option<AttestedProof> = match executed.cmp(&active.configuration.revision) {
            Ordering::Less => saved(),
            Ordering::Equal => prove_configuration(&api).await.or_else(saved),
            Ordering::Greater => prove_configuration(&api).await,
        };
        if is_attested { proof } else { proof?.without_attestations() }
    };
    when_signed(&api, client, attempt).await
}

async fn recoveries_proof(
    State(api): State<Arc<Api>>,
    Extension(Source(client)): Extension<Source>,
    attested: Attested,
) -> Result<Json<ConfigurationProof>, Problem> {
    let row = |snapshot: &Snapshot| Some(&snapshot.epochs().decisions).filter(|it| !it.is_empty()).map(codec::encode);
    when_signed(&api, client, || prove(&api, decisions_key(), row, attested)).await
}

/// Repeats `attempt` until a signed state root covers the row.
pub(crate) async fn when_signed<T, F: Future<Output = Option<T>>>(
    api: &Api,
    client: IpAddr,
    attempt: impl Fn() -> F,
) -> Result<Json<T>, Problem> {
    let until = Instant::now() + Duration::from_millis(HEAD_PATIENCE_MS);
    while Instant::now() < until {
        // The permit bounds the requests that wait for the core.
        let permit = api.history_reads.take(client).await.ok_or(Unreadable::Busy)?;
        if let Some(proof) = attempt().await {
            return Ok(Json(proof));
        }
        drop(permit);
        sleep(Duration::from_millis(RECEIPT_PAUSE_MS)).await;
    }
    Err(NoReceipt::NotSigned.into())
}

/// Returns `None` if the latest signed state root does not cover the current configuration yet.
pub(crate) async fn prove_configuration(api: &Api) -> Option<AttestedProof> {
    let row = |snapshot: &Snapshot| Some(snapshot.configuration()).filter(|it| it.revision > 0).map(codec::encode);
    let replacements =
        |snapshot: &Snapshot| Some(&snapshot.epochs().key_replacements).filter(|it| !it.is_empty()).map(codec::encode);
    let rosters = |it: &Snapshot| Some(&it.configuration().rosters).filter(|it| !it.is_empty()).map(codec::encode);
    let keys = [ConfigurationProof::key(), DatedProof::key(), AttestedProof::key()];
    let (head, [part, replacements, rosters]) =
        prove_rows(api, keys, [row, replacements, rosters], Attested(true)).await?;
    let key_replacements = Some(replacements).filter(|part| !part.rows.is_empty());
    let configuration = part.rows.first().and_then(|row| Configuration::from_row(&row.0));
    let rosters = configuration.filter(AttestedProof::needs_rosters).map(|_| rosters);
    Some(AttestedProof {
        dated: DatedProof { configuration: ConfigurationProof { head, part }, key_replacements },
        rosters,
    })
}

/// Proves the `row` of the current snapshot, if the latest signed state root covers it.
pub(crate) async fn prove(
    api: &Api,
    key: (Table, Vec<u8>),
    row: EncodeRow,
    attested: Attested,
) -> Option<ConfigurationProof> {
    let (head, [part]) = prove_rows(api, [key], [row], attested).await?;
    Some(ConfigurationProof { head, part })
}

type EncodeRow = fn(&Snapshot) -> Option<Vec<u8>>;

async fn prove_rows<const N: usize>(
    api: &Api,
    keys: [(Table, Vec<u8>); N],
    rows: [EncodeRow; N],
    attested: Attested,
) -> Option<(Vec<u8>, [Part; N])> {
    let (reply, answer) = oneshot::channel();
    api.core.inputs.try_send(Request::Prove(keys.to_vec(), reply).into()).ok()?;
    let (signed, proofs, attestations) = answer.await.ok()??;
    let (snapshot, mut parts) = (api.snapshot(), Vec::new());
    for ((key, row), proof) in keys.iter().zip(rows).zip(&proofs) {
        let part = Part::new(row(&snapshot).into_iter().collect(), proof);
        parts.push(part.is_under(&signed.head.root, key).then_some(part)?);
    }
    Some((Root::new(signed, attestations, attested, &snapshot)?.to_bytes(), parts.try_into().ok()?))
}

/// A signed state root with the keys that lead to it from a cluster file.
pub(crate) struct Root {
    pub chained: ChainedHead,
    proof: Option<RosterProof>,
}

impl Root {
    /// `None` if `snapshot` is older than the root's keys.
    pub fn new(
        signed: SignedHead,
        attestations: Option<Attestations>,
        Attested(is_attested): Attested,
        snapshot: &Snapshot,
    ) -> Option<Self> {
        let Membership { epoch, head_keys, rosters, .. } = &snapshot.configuration().membership;
        let is_current = *epoch >= signed.head.epoch && (attestations.is_none() || !rosters.is_empty());
        let prove = |attestations| RosterProof::new(rosters, &snapshot.epochs().roster_endorsements, attestations);
        let proof = attestations.filter(|_| is_attested).map(prove);
        is_current.then(|| Self { chained: ChainedHead::new(signed, head_keys), proof })
    }

    pub fn is_attested(&self) -> bool {
        self.proof.is_some()
    }

    pub fn to_bytes(&self) -> Vec<u8> {
        self.proof.as_ref().map_or_else(|| self.chained.to_bytes(), |proof| self.chained.to_attested_bytes(proof))
    }
}

/// The post-quantum cluster file of the current members. Its fingerprint authenticates it.
async fn post_quantum_file(State(api): State<Arc<Api>>) -> Result<impl IntoResponse, Problem> {
    let none = || Problem::new(StatusCode::NOT_FOUND, "no-clients-file", "this cluster is not post-quantum");
    let cluster = api.membership.post_quantum_file().ok_or_else(none)?;
    Ok(([(header::CONTENT_TYPE, "application/toml")], cluster.to_toml()))
}
