//! Limits the response bytes per client prefix.
//!
//! Formatting a reply costs the replica time in proportion to its length, which is known only afterwards. So the replica
//! sends each reply whole, and refuses further requests until the client's bucket is out of debt.

use std::sync::Arc;

use axum::Router;
use axum::body::HttpBody;
use axum::extract::{Extension, Request, State};
use axum::middleware::{self, Next};
use axum::response::Response;

use super::page::shown;
use super::problem::Problem;
use super::rates::Budget;
use super::serve::Source;
use super::{Backend, Rates};
use crate::limits::READ_UNIT;

/// A response extension: additional read units, for a short reply that took long to compute.
#[derive(Clone, Copy)]
pub(crate) struct Surcharge(pub u64);

/// Charges the replies of these routes to `reads`.
pub(crate) fn paid_by_length<S: Clone + Send + Sync + 'static>(router: Router<S>, reads: Arc<Rates>) -> Router<S> {
    router.route_layer(middleware::from_fn_with_state(reads, pay))
}

/// Completes routes that read the replicated state. Their replies are charged to `reads`, and they answer 503 while the
/// replica has no state to show.
pub(crate) fn state_routes<B: Backend>(routes: Router<Arc<B>>, backend: Arc<B>, reads: Arc<Rates>) -> Router {
    let routes = routes.route_layer(middleware::from_fn_with_state(Arc::clone(&backend), require_state::<B>));
    paid_by_length(routes, reads).with_state(backend)
}

async fn require_state<B: Backend>(
    State(backend): State<Arc<B>>,
    request: Request,
    next: Next,
) -> Result<Response, Problem> {
    shown(&*backend)?;
    Ok(next.run(request).await)
}

async fn pay(
    State(reads): State<Arc<Rates>>,
    Extension(Source(client)): Extension<Source>,
    request: Request,
    next: Next,
) -> Result<Response, Problem> {
    reads.check(client).map_err(|later| reads.explain(later, Budget::Reads))?;
    let answer = next.run(request).await;
    let surcharge = answer.extensions().get().map_or(0, |Surcharge(units)| *units);
    let units = answer.body().size_hint().lower() / READ_UNIT + surcharge;
    reads.charge(client, 1 + u32::try_from(units).unwrap_or(u32::MAX - 1));
    Ok(answer)
}
