//! The endpoints.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Bytes;
use axum::body::HttpBody;
use axum::extract::rejection::QueryRejection;
use axum::extract::{Extension, Path, Query, Request, State};
use axum::http::{StatusCode, header};
use axum::middleware::{self, Next};
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use axum::{Json, Router};
use data_encoding::BASE64URL_NOPAD;
use http_body_util::{BodyExt, LengthLimitError, Limited};
use serde::{Deserialize, Serialize};

use super::Attested;
use super::problem::{Absent, Problem};
use super::rates::Budget;
use super::reads::paid_by_length;
use super::serve::Source;
use super::submissions::{submit, submit_sealed};
use super::{Backend, NoReceipt, Rates, Until};
use crate::limits;
use torrens_client::report::receipt::Subject;
use torrens_client::report::{Answer, HeadReport, OperationResult, OutcomeReport, Proof, StatusReport, WaitingReport};
use torrens_core::committee::ReplicaId;
use torrens_core::crypto::digest::Digest;
use torrens_zone::name::Name;
use torrens_zone::prefix::Titles;

/// The API over a replica. [`super::serve()`] puts it on a socket with its limits on connections. `rates`: how much one
/// network of clients may submit; `reads`: how much it is told, in units of [`READ_UNIT`](limits::READ_UNIT).
pub fn router<B: Backend>(backend: Arc<B>, rates: impl Into<Arc<Rates>>, reads: impl Into<Arc<Rates>>) -> Router {
    let rates: Arc<Rates> = rates.into();
    let state = Shared { backend, owner_rates: Arc::new(rates.scaled(limits::OWNER_RATE_FACTOR)), rates };
    let of_the_state = Router::new()
        .route("/v1/operations/{digest}", get(outcome::<B>))
        .route("/v1/operations/{digest}/receipt", get(operation_receipt::<B>))
        .route("/v1/titles/{name}", get(title::<B>))
        .route("/v1/titles/{name}/waiting", get(waiting::<B>))
        .route("/v1/titles/{name}/receipt", get(title_receipt::<B>))
        .route("/v1/titles/{name}/history", get(history::<B>))
        .route("/v1/titles/{name}/history/receipt", get(history_receipt::<B>))
        .route("/v1/titles/{name}/records/receipt", get(records_receipt::<B>))
        .route("/v1/certificates/{position}", get(certificate::<B>))
        .route("/v1/acme-accounts/{key}", get(acme_account::<B>))
        .route("/v1/head", get(head::<B>))
        .route_layer(middleware::from_fn_with_state(state.clone(), shown::<B>));
    Router::new()
        .merge(paid_by_length(of_the_state.route("/v1/openapi.json", get(openapi)), reads.into()))
        .route("/v1/operations", post(submit::<B>))
        .route("/v1/sealed", post(submit_sealed::<B>))
        .route("/v1/status", get(status::<B>))
        .route("/v1/evidence/{culprit}/{round}", get(evidence::<B>))
        .route("/metrics", get(metrics::<B>))
        .route("/livez", get(|| async { "ok\n" }))
        .route("/readyz", get(ready::<B>))
        .fallback(|| async {
            Problem::new(StatusCode::NOT_FOUND, "no-such-endpoint", "no such endpoint: see /v1/status, /metrics")
        })
        .method_not_allowed_fallback(|| async {
            Problem::new(
                StatusCode::METHOD_NOT_ALLOWED,
                "method-not-allowed",
                "this endpoint does not support that method",
            )
        })
        .with_state(state)
}

/// What `torrens trust add` asks for: the file as the operator has it. Nobody need believe this replica about it.
pub fn clients_file(text: Option<String>) -> Router {
    let text: Option<Bytes> = text.map(Bytes::from);
    let answer = move || async move {
        let none =
            || Problem::new(StatusCode::NOT_FOUND, "no-clients-file", "this replica has no cluster.toml to serve");
        text.map(|text| ([(header::CONTENT_TYPE, "application/toml")], text)).ok_or_else(none)
    };
    Router::new().route("/cluster.toml", get(answer))
}

pub(super) struct Shared<B> {
    pub backend: Arc<B>,
    /// For submissions, history reads and receipts.
    pub rates: Arc<Rates>,
    /// For all unsealed operations; the only limit on those that a title's owner or delegate signed.
    pub owner_rates: Arc<Rates>,
}

impl<B> Clone for Shared<B> {
    fn clone(&self) -> Self {
        Self { backend: self.backend.clone(), rates: self.rates.clone(), owner_rates: self.owner_rates.clone() }
    }
}

/// Why there is no body.
pub(super) enum Unread {
    TooSlow,
    /// So many bytes at least.
    TooLong(usize),
    Broken,
}

/// The body of a request, if it has no more than `limit` bytes and comes in time.
pub(super) async fn read_body(request: Request, limit: usize) -> Result<Vec<u8>, Unread> {
    let announced = usize::try_from(request.body().size_hint().lower()).unwrap_or(usize::MAX);
    let body = Limited::new(request.into_body(), limit).collect();
    let within = Duration::from_secs(limits::HTTP_BODY_TIMEOUT_S);
    match tokio::time::timeout(within, body).await {
        Err(_) => Err(Unread::TooSlow),
        Ok(Ok(body)) => Ok(body.to_bytes().into()),
        Ok(Err(error)) if error.is::<LengthLimitError>() => Err(Unread::TooLong(announced.max(limit + 1))),
        Ok(Err(_)) => Err(Unread::Broken),
    }
}

#[derive(Deserialize)]
pub(super) struct OutcomeQuery {
    #[serde(default)]
    pub wait_ms: u64,
    #[serde(default)]
    until: Until,
    /// The operation's title, whose quota a refusal then states. An outcome does not record it.
    pub title: Option<Name>,
}

async fn outcome<B: Backend>(
    State(shared): State<Shared<B>>,
    Path(digest): Path<String>,
    query: Result<Query<OutcomeQuery>, QueryRejection>,
) -> Result<Json<OutcomeReport>, Problem> {
    let digest = parse_digest(&digest)?;
    let query = query.map_err(|_| bad_query())?;
    let outcome = wait_for(&*shared.backend, digest, &query).await;
    outcome.map(Json).ok_or_else(|| {
        Problem::new(
            StatusCode::NOT_FOUND,
            "no-such-operation",
            "this replica has not executed an operation with this digest",
        )
    })
}

pub(super) async fn wait_for<B: Backend>(backend: &B, digest: Digest, query: &OutcomeQuery) -> Option<OutcomeReport> {
    let wait = Duration::from_millis(query.wait_ms.min(limits::MAX_HTTP_WAIT_MS));
    let mut outcome = backend.outcome(digest, wait, query.until).await?;
    if let OperationResult::Refused { message, .. } = &mut outcome.result
        && let Some(explained) = backend.explain_outcome(&digest, query.title.as_ref())
    {
        *message = explained;
    }
    Some(outcome)
}

pub(super) fn bad_query() -> Problem {
    Problem::bad_request(
        "bad-query",
        "wait_ms must be a number of milliseconds, until must be ordered or visible, and title must be a name",
    )
}

async fn title<B: Backend>(
    State(shared): State<Shared<B>>,
    Path(name): Path<String>,
    query: Result<Query<Vec<(String, String)>>, QueryRejection>,
) -> Result<Response, Problem> {
    let name = parse_name(&name)?;
    let Query(query) = query.map_err(|_| Problem::bad_request("bad-query", "the query string is malformed"))?;
    let absent = || format!("{name} is not registered");
    Ok(match owners_in(&query)? {
        Some(owners) => found(shared.backend.title_at(&name, &owners), "no-such-title", absent),
        None => found(shared.backend.title(&name), "no-such-title", absent),
    })
}

/// The names in the `owner` parameters, or `None` if there is no such parameter. An empty value selects no name.
fn owners_in(query: &[(String, String)]) -> Result<Option<BTreeSet<Name>>, Problem> {
    let values: Vec<&str> = query.iter().filter(|(key, _)| key == "owner").map(|(_, value)| value.as_str()).collect();
    if values.len() > limits::MAX_OWNERS_PER_READ {
        let detail = format!("a request may name at most {} owners: split it", limits::MAX_OWNERS_PER_READ);
        return Err(Problem::bad_request("bad-query", detail));
    }
    let owners = values.iter().filter(|value| !value.is_empty()).map(|value| parse_name(value));
    (!values.is_empty()).then(|| owners.collect()).transpose()
}

async fn waiting<B: Backend>(
    State(shared): State<Shared<B>>,
    Path(name): Path<String>,
) -> Result<Json<Answer<Vec<WaitingReport>>>, Problem> {
    Ok(Json(shared.backend.waiting(&parse_name(&name)?)))
}

#[derive(Deserialize)]
struct HistoryQuery {
    before: Option<u64>,
}

async fn history<B: Backend>(
    State(shared): State<Shared<B>>,
    Extension(Source(client)): Extension<Source>,
    Path(name): Path<String>,
    query: Result<Query<HistoryQuery>, QueryRejection>,
) -> Result<Response, Problem> {
    let name = parse_name(&name)?;
    let Query(HistoryQuery { before }) =
        query.map_err(|_| Problem::bad_request("bad-query", "before must be a sequence number"))?;
    // Read from the disk, which costs as much as an operation.
    shared.rates.admit(client, 1, Budget::Submissions)?;
    let answer = shared.backend.history(client, &name, before).await?;
    Ok(found(answer, "no-such-title", || format!("{name} is not registered")))
}

async fn operation_receipt<B: Backend>(
    state: State<Shared<B>>,
    source: Extension<Source>,
    attested: Attested,
    Path(digest): Path<String>,
) -> Result<Response, Problem> {
    receipt(state, source, attested, 1, Subject::Operation(parse_digest(&digest)?)).await
}

async fn title_receipt<B: Backend>(
    state: State<Shared<B>>,
    source: Extension<Source>,
    attested: Attested,
    Path(name): Path<String>,
) -> Result<Response, Problem> {
    receipt(state, source, attested, 1, Subject::Title(parse_name(&name)?)).await
}

async fn history_receipt<B: Backend>(
    state: State<Shared<B>>,
    source: Extension<Source>,
    attested: Attested,
    Path(name): Path<String>,
) -> Result<Response, Problem> {
    receipt(state, source, attested, limits::COST_OF_HISTORY_RECEIPT, Subject::History(parse_name(&name)?)).await
}

async fn records_receipt<B: Backend>(
    State(shared): State<Shared<B>>,
    Extension(Source(client)): Extension<Source>,
    Attested(is_attested): Attested,
    Path(title): Path<String>,
    query: Result<Query<Vec<(String, String)>>, QueryRejection>,
) -> Result<Response, Problem> {
    let title = parse_name(&title)?;
    let pairs = query.map(|Query(pairs)| pairs).unwrap_or_default();
    let names = pairs.iter().filter(|(key, _)| key == "at").map(|(_, name)| parse_name(name));
    let names = names.collect::<Result<BTreeSet<Name>, Problem>>()?;
    if !(1..=limits::MAX_RECEIPT_NAMES).contains(&names.len())
        || !names.iter().all(|name| Titles::Prefixes.covers(&title, name))
    {
        let detail = format!("specify at=NAME for 1 to {} names within {title}", limits::MAX_RECEIPT_NAMES);
        return Err(Problem::bad_request("bad-query", detail));
    }
    shared.rates.admit(client, 1 + names.len() as u32 / 3, Budget::Submissions)?;
    let names = names.into_iter().collect();
    receipt_response(match is_attested {
        true => shared.backend.attested_receipt(client, Subject::Title(title), names).await,
        false => shared.backend.records_receipt(client, title, names).await,
    })
}

/// `cost`: in submissions.
async fn receipt<B: Backend>(
    State(shared): State<Shared<B>>,
    Extension(Source(client)): Extension<Source>,
    Attested(is_attested): Attested,
    cost: u32,
    subject: Subject,
) -> Result<Response, Problem> {
    shared.rates.admit(client, cost, Budget::Submissions)?;
    receipt_response(match is_attested {
        true => shared.backend.attested_receipt(client, subject, Vec::new()).await,
        false => shared.backend.receipt(client, subject).await,
    })
}

fn receipt_response(receipt: Result<String, NoReceipt>) -> Result<Response, Problem> {
    Ok(([(header::CONTENT_TYPE, "application/json")], receipt?).into_response())
}

async fn certificate<B: Backend>(State(shared): State<Shared<B>>, Path(position): Path<String>) -> Response {
    match position.parse::<u64>() {
        Ok(position) => found(shared.backend.certificate(position), "no-such-certificate", || {
            format!("no certificate has been signed for the operation at position {position}")
        }),
        Err(_) => Problem::bad_request("bad-position", "the position must be a number").into_response(),
    }
}

async fn acme_account<B: Backend>(State(shared): State<Shared<B>>, Path(key): Path<String>) -> Response {
    // A SHA-256 digest in base64url (RFC 7638).
    if BASE64URL_NOPAD.decode(key.as_bytes()).is_ok_and(|digest| digest.len() == 32) {
        return found(shared.backend.acme_account(&key), "no-such-account", || {
            "the account that used this key has changed to another key".to_owned()
        });
    }
    Problem::bad_request("bad-thumbprint", "a key thumbprint must be 43 base64url characters").into_response()
}

fn parse_digest(text: &str) -> Result<Digest, Problem> {
    let wrong = || Problem::bad_request("bad-digest", "an operation digest must be 64 hexadecimal digits");
    Digest::parse(text).ok_or_else(wrong)
}

pub(crate) fn parse_name(text: &str) -> Result<Name, Problem> {
    Name::parse(text, None).map_err(|error| Problem::bad_request("bad-name", error.to_string()))
}

pub(crate) fn found<T: Serialize>(
    answer: Answer<Option<T>>,
    code: &'static str,
    detail: impl FnOnce() -> String,
) -> Response {
    let Answer { height, agreed_time, body } = answer;
    match body {
        Some(body) => Json(Answer { height, agreed_time, body }).into_response(),
        None => Absent::new(code, detail(), Answer { height, agreed_time, body: () }).into_response(),
    }
}

async fn head<B: Backend>(State(shared): State<Shared<B>>) -> Result<Json<HeadReport>, Problem> {
    let detail = "no state root has been signed yet: the first is signed soon after the first change";
    shared.backend.head().map(Json).ok_or_else(|| Problem::new(StatusCode::NOT_FOUND, "no-such-head", detail))
}

async fn status<B: Backend>(State(shared): State<Shared<B>>) -> Json<Answer<StatusReport>> {
    Json(shared.backend.status())
}

async fn evidence<B: Backend>(
    State(shared): State<Shared<B>>,
    Path((culprit, round)): Path<(String, String)>,
) -> Result<Json<Vec<Proof>>, Problem> {
    let (Ok(culprit), Ok(round)) = (culprit.parse(), round.parse()) else {
        return Err(Problem::bad_request("bad-evidence", "evidence is identified by a replica number and a round"));
    };
    let proofs = shared.backend.evidence(ReplicaId(culprit), round);
    if proofs.is_empty() {
        let detail = format!("this replica has no evidence against replica {culprit} in round {round}");
        return Err(Problem::new(StatusCode::NOT_FOUND, "no-such-evidence", detail));
    }
    Ok(Json(proofs))
}

async fn openapi() -> Response {
    ([(header::CONTENT_TYPE, "application/json")], include_str!("../../../../docs/openapi.json")).into_response()
}

async fn metrics<B: Backend>(State(shared): State<Shared<B>>) -> Response {
    openmetrics(shared.backend.metrics())
}

pub(super) fn openmetrics(mut text: String) -> Response {
    if !text.ends_with("# EOF\n") {
        text.push_str("# EOF\n");
    }
    ([(header::CONTENT_TYPE, "application/openmetrics-text; version=1.0.0; charset=utf-8")], text).into_response()
}

/// Lets a request through to the state, if there is one that may be shown.
async fn shown<B: Backend>(State(shared): State<Shared<B>>, request: Request, next: Next) -> Response {
    match shared.backend.withheld() {
        Some(why) => Problem::new(StatusCode::SERVICE_UNAVAILABLE, "not-ready", why).into_response(),
        None => next.run(request).await,
    }
}

async fn ready<B: Backend>(State(shared): State<Shared<B>>) -> Result<&'static str, Problem> {
    let not_ready = |why| Problem::not_ready(shared.backend.condition(), why).with_jobs(shared.backend.jobs());
    shared.backend.ready().map_err(not_ready).map(|()| "ok\n")
}
