//! What is told of the state is paid for by its length, by the network of clients that asked for it.
//!
//! To write a title out takes longer the more there is in it, and its reader nothing: 160 readers of one with 60 KB of
//! records kept a core busy. How long an answer is shows when it is there. So each is sent whole, and whoever has spent
//! more than there was is told when to come again, before anything is read for it.

use std::sync::Arc;

use axum::Router;
use axum::body::HttpBody;
use axum::extract::{Extension, Request, State};
use axum::middleware::{self, Next};
use axum::response::Response;

use super::Rates;
use super::problem::Problem;
use super::serve::Source;
use crate::limits::READ_UNIT;

/// The same endpoints, whose answers are taken from `reads`.
pub(super) fn paid_by_length<S: Clone + Send + Sync + 'static>(router: Router<S>, reads: Arc<Rates>) -> Router<S> {
    router.route_layer(middleware::from_fn_with_state(reads, pay))
}

async fn pay(
    State(reads): State<Arc<Rates>>,
    Extension(Source(client)): Extension<Source>,
    request: Request,
    next: Next,
) -> Result<Response, Problem> {
    reads.check(client)?;
    let answer = next.run(request).await;
    let units = answer.body().size_hint().lower() / READ_UNIT;
    reads.charge(client, 1 + u32::try_from(units).unwrap_or(u32::MAX - 1));
    Ok(answer)
}
