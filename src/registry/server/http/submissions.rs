//! The routes that accept operations, and their rate limits.
//!
//! Anyone can submit, so each client prefix gets a low submission rate. An operation that a registered title's owner or
//! delegate signed is subject only to a much larger budget, so that a fleet behind one NAT address is not throttled.
//! Registrations stay on the low rate, as do sealed operations, whose signer is unknown.

use std::net::IpAddr;

use axum::Json;
use axum::extract::rejection::QueryRejection;
use axum::extract::{Extension, Query, Request, State};
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};

use super::Backend;
use super::api::{OutcomeQuery, Shared, Unread, bad_query, read_body, wait_for};
use super::problem::Problem;
use super::rates::Budget;
use super::serve::Source;
use crate::limits;
use torrens_client::report::Received;
use torrens_core::crypto::digest::Digest;
use torrens_registry::directory::decide;
use torrens_registry::directory::refusal::Refusal;
use torrens_registry::directory::rules::NEWEST;
use torrens_registry::protocol::envelope;
use torrens_registry::protocol::refusal::AdmissionError;

pub(super) async fn submit<B: Backend>(
    State(shared): State<Shared<B>>,
    Extension(Source(client)): Extension<Source>,
    query: Result<Query<OutcomeQuery>, QueryRejection>,
    request: Request,
) -> Result<Response, Problem> {
    let Query(mut query) = query.map_err(|_| bad_query())?;
    let (bytes, is_owners) = read_and_charge(&shared, client, request).await?;
    let title = || decide::read(&bytes, NEWEST).ok().map(|signed| signed.operation.title);
    let digest = shared.backend.submit(bytes.clone()).await.map_err(|error| {
        // Anyone can name an owner's key. This charge holds forgeries to the low rate.
        if is_owners && error.follows_from_bytes() {
            shared.owner_rates.charge(client, limits::OWNER_RATE_FACTOR);
        }
        let detail = shared.backend.explain_rejection(&error, title().as_ref());
        Problem::from(error).with_detail(detail)
    })?;
    if query.wait_ms == 0 || shared.backend.withheld().is_some() {
        return Ok(received(digest));
    }
    query.title = title();
    let outcome = wait_for(&*shared.backend, digest, &query).await;
    Ok(outcome.map_or_else(|| received(digest), |outcome| Json(outcome).into_response()))
}

/// Reads an operation within the client's rate limits. Also returns whether it claims to come from an owner or delegate.
///
/// Only the body shows that, so every request is charged to the large budget, and the others to the low rate as well.
async fn read_and_charge<B: Backend>(
    Shared { backend, rates, owner_rates }: &Shared<B>,
    client: IpAddr,
    request: Request,
) -> Result<(Vec<u8>, bool), Problem> {
    owner_rates.admit(client, 1, Budget::Operations)?;
    let read = read_operation(request, limits::MAX_OPERATION).await;
    let length = read.as_ref().map_or(limits::MAX_OPERATION, Vec::len);
    owner_rates.charge(client, (length / limits::OWNER_OPERATION_UNIT) as u32);
    let bytes = read?;
    let is_owners = rates.applies_to(client) && backend.names_owner(&bytes);
    if !is_owners {
        rates.admit(client, 1, Budget::Submissions)?;
    }
    Ok((bytes, is_owners))
}

pub(super) async fn submit_sealed<B: Backend>(
    State(shared): State<Shared<B>>,
    Extension(Source(client)): Extension<Source>,
    request: Request,
) -> Result<Response, Problem> {
    shared.rates.admit(client, 1, Budget::Submissions)?;
    let envelope = read_operation(request, limits::MAX_ENVELOPE).await?;
    let digest = envelope::digest_of_bytes(&envelope);
    if shared.backend.has_envelope(&digest) {
        return Ok(received(digest));
    }
    shared.rates.admit(client, limits::COST_OF_SUBMITTED_ENVELOPE - 1, Budget::Submissions)?;
    shared.backend.submit_sealed(envelope).await.map(received).map_err(|error| {
        let detail = shared.backend.explain_rejection(&error, None);
        Problem::from(error).with_detail(detail)
    })
}

fn received(digest: Digest) -> Response {
    let location = format!("/v1/operations/{digest}");
    (StatusCode::ACCEPTED, [(header::LOCATION, location)], Json(Received { digest })).into_response()
}

pub(crate) async fn read_operation(request: Request, limit: usize) -> Result<Vec<u8>, Problem> {
    if let Some(kind) = request.headers().get(header::CONTENT_TYPE)
        && kind != "application/octet-stream"
    {
        let detail = "send the operation as application/octet-stream";
        return Err(Problem::new(StatusCode::UNSUPPORTED_MEDIA_TYPE, "unsupported-media-type", detail));
    }
    read_body(request, limit).await.map_err(|unread| match unread {
        Unread::TooSlow => Problem::new(StatusCode::REQUEST_TIMEOUT, "too-slow", "timed out reading the request body"),
        Unread::TooLong(bytes) => AdmissionError::Refused(Refusal::TooLarge { bytes }).into(),
        Unread::Broken => Problem::bad_request("broken-body", "the request body is incomplete"),
    })
}
