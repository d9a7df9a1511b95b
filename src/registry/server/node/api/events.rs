//! A title's history with typed fields, and its withdrawn grants.
//!
//! ```text
//! GET /v1/titles/{name}/events?before=&limit=    Answer<EventPage>
//! GET /v1/titles/{name}/withdrawn                Answer<WithdrawnGrants>
//! ```

use std::num::NonZeroU64;
use std::ops::Range;
use std::sync::Arc;

use axum::Router;
use axum::extract::rejection::QueryRejection;
use axum::extract::{Extension, Path, Query, State};
use axum::response::Response;
use axum::routing::get;
use serde::Deserialize;

use super::{Api, RocksReader, StoreError, entries};
use crate::http::{Budget, Problem, Rates, Source, Unreadable, found, parse_name, state_routes};
use crate::limits::{DETAILS_PAGE, MAX_EVENT_PAGE_BYTES, MAX_HISTORY_ENTRIES};
use torrens_client::internal::{EventPage, TitleEvent, WithdrawnGrants};
use torrens_client::report::Answer;
use torrens_core::codec;
use torrens_core::rows::Table;
use torrens_registry::internal::access::Details;
use torrens_store::Read;
use torrens_zone::name::Name;

pub(super) fn router(api: Arc<Api>, submissions: Arc<Rates>, reads: Arc<Rates>) -> Router {
    let routes = Router::new()
        .route("/v1/titles/{name}/events", get(events))
        .route("/v1/titles/{name}/withdrawn", get(withdrawn));
    state_routes(routes.route_layer(Extension(submissions)), api, reads)
}

#[derive(Deserialize)]
struct EventQuery {
    before: Option<u64>,
    limit: Option<NonZeroU64>,
}

async fn events(
    State(api): State<Arc<Api>>,
    Extension(submissions): Extension<Arc<Rates>>,
    Extension(Source(client)): Extension<Source>,
    Path(name): Path<String>,
    query: Result<Query<EventQuery>, QueryRejection>,
) -> Result<Response, Problem> {
    let name = parse_name(&name)?;
    let Query(EventQuery { before, limit }) = query.map_err(|_| {
        Problem::bad_request("bad-query", "before must be a sequence number, and limit a positive number")
    })?;
    submissions.admit(client, 1, Budget::Submissions)?;
    let Answer { height, agreed_time, body } = api.answer(|snapshot| {
        let directory = &snapshot.directory;
        let since = directory.title(&name).and(directory.details_since());
        Some((directory.history(&name)?, since, super::policy_history(directory, &name)))
    });
    let mut page = None;
    if let Some(((history, last), since, policies)) = body {
        let end = last.saturating_add(1).min(before.unwrap_or(u64::MAX));
        let (start, title) = (end.saturating_sub(limit.map_or(MAX_HISTORY_ENTRIES, NonZeroU64::get)), name.clone());
        let entries =
            api.read_history(client, move |reader| read(reader, (&title, &history), start..end, since)).await?;
        let zone = api.policy_changes(client, policies.filter(|_| before.is_none())).await?;
        page = Some(EventPage { name: name.clone(), omitted: end - entries.len() as u64, entries, zone });
    }
    Ok(found(Answer { height, agreed_time, body: page }, "no-such-title", || format!("{name} is not registered")))
}

/// The last of these entries that fit in a reply. Clients vote on it, so its length depends only on the stored bytes.
fn read(
    reader: &RocksReader,
    (title, history): (&Name, &[u8]),
    Range { start, mut end }: Range<u64>,
    since: Option<u64>,
) -> Result<Result<Vec<TitleEvent>, Unreadable>, StoreError> {
    let (mut events, mut bytes) = (Vec::new(), 0);
    'pages: while start < end {
        let first = start.max((end - 1) / DETAILS_PAGE * DETAILS_PAGE);
        let rows = reader.page(Table::History, &Details::page_key(title, first), None, u8::MAX.into())?;
        let details: Result<Vec<Details>, _> = rows.iter().map(|(_, row)| codec::decode(row, row.len())).collect();
        let (Ok(entries), Ok(details)) = (entries(reader, history, first..end)?, details) else {
            return Ok(Err(Unreadable::Damaged));
        };
        for entry in entries.iter().rev() {
            let details = details.iter().find(|it| it.position == entry.position);
            events.push(TitleEvent::new(entry, details, since.is_some_and(|since| entry.position >= since)));
            bytes += codec::encode(&(entry, details)).len();
            if bytes >= MAX_EVENT_PAGE_BYTES {
                break 'pages;
            }
        }
        end = first;
    }
    events.reverse();
    Ok(Ok(events))
}

async fn withdrawn(State(api): State<Arc<Api>>, Path(name): Path<String>) -> Result<Response, Problem> {
    let name = parse_name(&name)?;
    let answer = api.answer(|snapshot| {
        let sequence = snapshot.directory.title(&name)?.sequence;
        Some(WithdrawnGrants { sequence, tags: snapshot.directory.withdrawn_grants(&name).to_vec() })
    });
    Ok(found(answer, "no-such-title", || format!("{name} is not registered")))
}
