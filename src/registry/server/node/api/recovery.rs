//! `/v1/recovery`: the replica's part in a [forced recovery](torrens_state::decision), which needs no consensus.

use std::sync::Arc;

use axum::Router;
use axum::extract::{self, Extension, State};
use axum::http::StatusCode;
use axum::response::IntoResponse;
use axum::routing::{get, post};
use tokio::sync::oneshot;

use super::Api;
use crate::http::{Problem, Rates, Surcharge, paid_by_length, read_operation};
use crate::limits::DECISION_READ_UNITS;
use crate::node::process::core::Request;
use torrens_state::decision::{Refusal, Submission};
use torrens_state::limits::MAX_DECISION;

pub(super) fn router(api: Arc<Api>, reads: Arc<Rates>) -> Router {
    let routes = Router::new().route("/v1/recovery", get(report)).route("/v1/recovery", post(submit));
    paid_by_length(routes, reads).with_state(api)
}

async fn report(State(api): State<Arc<Api>>) -> Result<Vec<u8>, Problem> {
    Ok(ask(&api, Request::RecoveryReport).await?.to_bytes())
}

async fn submit(State(api): State<Arc<Api>>, request: extract::Request) -> impl IntoResponse {
    let submitted = async {
        let body = read_operation(request, MAX_DECISION).await?;
        let malformed = || Problem::bad_request("malformed", "the body is not a recovery decision");
        let submission = Submission::from_bytes(&body).ok_or_else(malformed)?;
        let verdict = ask(&api, |reply| Request::Decision(Box::new(submission), reply)).await?;
        let refused = |refusal: Refusal| Problem::new(StatusCode::CONFLICT, "bad-decision", refusal.to_string());
        verdict.map(|()| StatusCode::NO_CONTENT).map_err(refused)
    };
    (Extension(Surcharge(DECISION_READ_UNITS)), submitted.await)
}

async fn ask<T>(api: &Api, request: impl FnOnce(oneshot::Sender<T>) -> Request) -> Result<T, Problem> {
    let unavailable = || Problem::new(StatusCode::SERVICE_UNAVAILABLE, "not-ready", "the replica is busy or paused");
    let (reply, answer) = oneshot::channel();
    api.core.inputs.try_send(request(reply).into()).map_err(|_| unavailable())?;
    answer.await.map_err(|_| unavailable())
}
