//! The owners' signed operations, which clients verify themselves.
//!
//! ```text
//! GET /v1/titles/{name}/endorsements?at=|from=    Answer<Evidence>
//! GET /v1/titles/{name}/deeds?before=             Answer<DeedPage>
//! ```

use std::sync::Arc;

use axum::Router;
use axum::extract::rejection::QueryRejection;
use axum::extract::{Extension, Path, Query, State};
use axum::response::Response;
use axum::routing::get;
use serde::Deserialize;

use super::{Api, RocksReader, StoreError};
use crate::http::{Budget, Problem, Rates, Source, Unreadable, found, parse_name, state_routes};
use crate::limits::MAX_EVENT_PAGE_BYTES;
use torrens_client::internal::deeds::{DeedPage, Encoded};
use torrens_client::internal::keys::Evidence;
use torrens_client::report::Answer;
use torrens_core::codec;
use torrens_core::rows::Table;
use torrens_registry::internal::signed::{Parties, Step, StoredEndorsement};
use torrens_store::Read;
use torrens_zone::name::Name;

pub(super) fn router(api: Arc<Api>, submissions: Arc<Rates>, reads: Arc<Rates>) -> Router {
    let routes = Router::new()
        .route("/v1/titles/{name}/endorsements", get(endorsements))
        .route("/v1/titles/{name}/deeds", get(deeds));
    state_routes(routes.route_layer(Extension(submissions)), api, reads)
}

#[derive(Deserialize)]
struct EvidenceQuery {
    at: Option<Name>,
    from: Option<Name>,
}

async fn endorsements(
    State(api): State<Arc<Api>>,
    Path(name): Path<String>,
    query: Result<Query<EvidenceQuery>, QueryRejection>,
) -> Result<Response, Problem> {
    let name = parse_name(&name)?;
    let Query(EvidenceQuery { at, from }) =
        query.map_err(|_| Problem::bad_request("bad-query", "at and from must be fully qualified names"))?;
    let answer = api.answer(|snapshot| {
        snapshot.directory.title(&name)?;
        let (mut page, mut bytes) = (Evidence::default(), 0);
        let lists = snapshot.directory.endorsements(&name, at.clone().or(from.clone()).unwrap_or_else(Name::root));
        for (owner, list) in lists.take_while(|(owner, _)| at.as_ref().is_none_or(|at| at == *owner)) {
            if bytes >= MAX_EVENT_PAGE_BYTES {
                page.next = Some(owner.clone());
                break;
            }
            bytes += StoredEndorsement::size(list);
            page.endorsements.extend(list.iter().cloned().map(Encoded));
        }
        Some(page)
    });
    Ok(found(answer, "no-such-title", || format!("{name} is not registered")))
}

#[derive(Deserialize)]
struct DeedQuery {
    before: Option<u64>,
}

async fn deeds(
    State(api): State<Arc<Api>>,
    Extension(submissions): Extension<Arc<Rates>>,
    Extension(Source(client)): Extension<Source>,
    Path(name): Path<String>,
    query: Result<Query<DeedQuery>, QueryRejection>,
) -> Result<Response, Problem> {
    let name = parse_name(&name)?;
    let Query(DeedQuery { before }) =
        query.map_err(|_| Problem::bad_request("bad-query", "before must be a number"))?;
    submissions.admit(client, 1, Budget::Submissions)?;
    let Answer { height, agreed_time, body } =
        api.answer(|it| Some((Parties::from(&**it.directory.title(&name)?), it.directory.deed_length(&name))));
    let mut page = None;
    if let Some((parties, length)) = body {
        let (title, end) = (name.clone(), length.min(before.unwrap_or(u64::MAX)));
        let steps = api.read_history(client, move |reader| last_steps(reader, &title, end)).await?;
        page = Some(DeedPage {
            omitted: end - steps.len() as u64,
            steps,
            parties: before.is_none().then_some(Encoded(parties)),
        });
    }
    Ok(found(Answer { height, agreed_time, body: page }, "no-such-title", || format!("{name} is not registered")))
}

/// The steps before `end` that fit in a reply.
fn last_steps(
    reader: &RocksReader,
    title: &Name,
    end: u64,
) -> Result<Result<Vec<Encoded<Step>>, Unreadable>, StoreError> {
    let (mut steps, mut bytes) = (Vec::new(), 0);
    for index in (0..end).rev() {
        let row = reader.get(Table::History, &Step::key(title, index))?.unwrap_or_default();
        let Ok(step) = codec::decode(&row, row.len()) else { return Ok(Err(Unreadable::Damaged)) };
        steps.push(Encoded(step));
        bytes += row.len();
        if bytes >= MAX_EVENT_PAGE_BYTES {
            break;
        }
    }
    steps.reverse();
    Ok(Ok(steps))
}
