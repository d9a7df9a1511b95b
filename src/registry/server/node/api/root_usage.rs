//! `GET /v1/roots/{number}?from=`: the certificates that depend on a root, and when it retires.

use std::sync::Arc;

use axum::Json;
use axum::extract::rejection::{PathRejection, QueryRejection};
use axum::extract::{Path, Query, State};
use serde::Deserialize;

use super::Api;
use crate::http::Problem;
use crate::limits::ROOT_USAGE_PER_PAGE;
use torrens_client::internal::{DependentCertificate, RootUsage};
use torrens_client::report::Answer;
use torrens_machine::machine::Snapshot;
use torrens_registry::ca::certificate::{addresses, subject};
use torrens_registry::ca::constraints::Subjects;
use torrens_registry::ca::crl::{serial_of, serial_text};

#[derive(Deserialize)]
pub(super) struct PageQuery {
    #[serde(default)]
    from: u64,
}

pub(super) async fn page(
    State(api): State<Arc<Api>>,
    root: Result<Path<u32>, PathRejection>,
    query: Result<Query<PageQuery>, QueryRejection>,
) -> Result<Json<Answer<RootUsage>>, Problem> {
    let (Ok(Path(root)), Ok(Query(PageQuery { from }))) = (root, query) else {
        return Err(Problem::bad_request("bad-query", "the root and from must be numbers"));
    };
    Ok(Json(api.answer(|snapshot| {
        let is_trusted = snapshot.authorities().trusted_roots().any(|it| it.number == root);
        let mut positions = snapshot.positions_under(root, from).take_while(|_| is_trusted);
        let searched = positions.by_ref().take(ROOT_USAGE_PER_PAGE);
        let certificates = searched.filter_map(|position| dependent(snapshot, root, position)).collect();
        RootUsage { retires: snapshot.root_retirement(root), certificates, next: positions.next() }
    })))
}

fn dependent(snapshot: &Snapshot, root: u32, position: u64) -> Option<DependentCertificate> {
    let (set, der) = (snapshot.authorities(), snapshot.certificates.issued(position)?);
    let serial = serial_of(der).filter(|serial| snapshot.revocations.get(serial).is_none())?;
    let (.., expires) = snapshot.certificates.find(&serial)?;
    let ((names, _), addresses) = (subject(der)?, addresses(der));
    let (subjects, subject) = match &addresses {
        Some(addresses) => (Subjects::Addresses(addresses), addresses.first()?.to_string()),
        None => (Subjects::Names(&names), names.first()?.to_host()),
    };
    set.has_had_chain(set.issuer_at(position), root, subjects).then(|| DependentCertificate {
        serial: serial_text(&serial),
        subject,
        expires,
    })
}
