//! Paged listings and quotas.
//!
//! ```text
//! GET /v1/titles/{name}/records?from=              Answer<RecordPage>; also ?limit=
//! GET /v1/titles/{name}/certificates/page?from=    Answer<PageWithTargets>; also ?names=true and ?serial=
//! GET /v1/titles/{name}/quota                      Answer<TitleQuotaReport>
//! GET /v1/titles/{name}/access                     Answer<AccessState>
//! GET /v1/keys/{key}/titles?from=                  Answer<KeyPage>
//! GET /v1/quotas                                   Answer<[ZoneQuotaReport]>
//! ```

use std::num::NonZeroUsize;
use std::sync::Arc;

use axum::extract::rejection::QueryRejection;
use axum::extract::{Path, Query, State};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use axum::{Json, Router};
use data_encoding::HEXLOWER_PERMISSIVE as HEX;
use serde::Deserialize;

use super::problem::Problem;
use super::{Backend, Rates, found, parse_name, state_routes};
use torrens_client::internal::{AccessState, KeyPage, PageWithTargets};
use torrens_client::report::Answer;
use torrens_client::report::pages::{CertificateCursor, RecordPage};
use torrens_client::report::quota::{TitleQuotaReport, ZoneQuotaReport};
use torrens_core::crypto::ed25519::PublicKey;
use torrens_registry::ca::crl::{Serial, serial_from_text};
use torrens_zone::name::Name;

/// What these routes need from a replica.
pub(crate) trait Listings: Backend {
    fn records(&self, title: &Name, from: &Name, limit: Option<NonZeroUsize>) -> Answer<Option<RecordPage>>;

    /// A page of the title's certificates, with their host names and alias targets if `with_names` is set.
    fn certificate_page(&self, title: &Name, selection: Selection, with_names: bool) -> Answer<PageWithTargets>;

    fn key_page(&self, key: &PublicKey, from: &Name) -> Answer<KeyPage>;

    fn title_quota(&self, title: &Name) -> Answer<Option<TitleQuotaReport>>;

    fn title_access(&self, title: &Name) -> Answer<Option<AccessState>>;

    fn zone_quotas(&self) -> Answer<Vec<ZoneQuotaReport>>;
}

/// Which certificates of a title to list.
#[derive(Clone, Copy)]
pub(crate) enum Selection {
    From(CertificateCursor),
    Serial(Serial),
}

/// `reads` is the same budget as for the rest of the API.
pub(crate) fn router<L: Listings>(backend: Arc<L>, reads: Arc<Rates>) -> Router {
    let routes = Router::new()
        .route("/v1/titles/{name}/records", get(records::<L>))
        .route("/v1/titles/{name}/certificates/page", get(certificates::<L>))
        .route("/v1/titles/{name}/quota", get(title_quota::<L>))
        .route("/v1/titles/{name}/access", get(title_access::<L>))
        .route("/v1/keys/{key}/titles", get(key_titles::<L>))
        .route("/v1/quotas", get(zone_quotas::<L>));
    state_routes(routes, backend, reads)
}

#[derive(Deserialize)]
struct RecordQuery {
    from: Option<Name>,
    limit: Option<NonZeroUsize>,
}

async fn records<L: Listings>(
    State(backend): State<Arc<L>>,
    Path(name): Path<String>,
    query: Result<Query<RecordQuery>, QueryRejection>,
) -> Result<Response, Problem> {
    let name = parse_name(&name)?;
    let Query(query) = query
        .map_err(|_| Problem::bad_request("bad-query", "from must be a domain name, and limit a positive number"))?;
    let page = backend.records(&name, query.from.as_ref().unwrap_or(&name), query.limit);
    Ok(found(page, "no-such-title", || format!("{name} is not registered")))
}

#[derive(Deserialize)]
struct CertificateQuery {
    #[serde(default)]
    from: CertificateCursor,
    #[serde(default)]
    names: bool,
    serial: Option<String>,
}

async fn certificates<L: Listings>(
    State(backend): State<Arc<L>>,
    Path(name): Path<String>,
    query: Result<Query<CertificateQuery>, QueryRejection>,
) -> Result<Response, Problem> {
    let invalid = || {
        let detail = "from must be the `next` value of a page, names true or false, and serial 40 hexadecimal digits";
        Problem::bad_request("bad-query", detail)
    };
    let Query(query) = query.map_err(|_| invalid())?;
    let selection = match &query.serial {
        Some(serial) => Selection::Serial(serial_from_text(serial).ok_or_else(invalid)?),
        None => Selection::From(query.from),
    };
    Ok(Json(backend.certificate_page(&parse_name(&name)?, selection, query.names)).into_response())
}

#[derive(Deserialize)]
struct KeyQuery {
    from: Option<Name>,
}

async fn key_titles<L: Listings>(
    State(backend): State<Arc<L>>,
    Path(key): Path<String>,
    query: Result<Query<KeyQuery>, QueryRejection>,
) -> Result<Json<Answer<KeyPage>>, Problem> {
    let key = HEX.decode(key.as_bytes()).ok().and_then(|bytes| bytes.try_into().ok()).map(PublicKey);
    let key = key.ok_or_else(|| Problem::bad_request("bad-key", "a public key must be 64 hexadecimal digits"))?;
    let Query(query) = query.map_err(|_| Problem::bad_request("bad-query", "from must be a domain name"))?;
    Ok(Json(backend.key_page(&key, &query.from.unwrap_or_else(Name::root))))
}

async fn title_quota<L: Listings>(
    State(backend): State<Arc<L>>,
    Path(name): Path<String>,
) -> Result<Response, Problem> {
    let name = parse_name(&name)?;
    Ok(found(backend.title_quota(&name), "no-such-title", || format!("{name} is not registered")))
}

async fn title_access<L: Listings>(
    State(backend): State<Arc<L>>,
    Path(name): Path<String>,
) -> Result<Response, Problem> {
    let name = parse_name(&name)?;
    Ok(found(backend.title_access(&name), "no-such-title", || format!("{name} is not registered")))
}

async fn zone_quotas<L: Listings>(
    State(backend): State<Arc<L>>,
) -> Result<Json<Answer<Vec<ZoneQuotaReport>>>, Problem> {
    Ok(Json(backend.zone_quotas()))
}
