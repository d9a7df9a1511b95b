//! Certificates revoked (RFC 8555 §7.6), and the list of them.

use std::sync::Arc;
use std::time::Duration;

use axum::body::Bytes;
use axum::extract::{Extension, State};
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};

use super::problem::Problem;
use super::request::Signed;
use super::{Issuer, Server};
use crate::http::Until;
use crate::http::serve::Source;
use crate::limits::ACME_WAIT_MS;
use torrens_client::report::OperationResult;
use torrens_registry::ca::acme::Revocation;

pub async fn list<B: Issuer>(
    State(server): State<Arc<Server<B>>>,
    Extension(Source(client)): Extension<Source>,
) -> Result<Response, Problem> {
    server.shares.reads.take(client, 1).map_err(Problem::too_much)?;
    let list = server.backend.revocation_list();
    let list = list.ok_or_else(|| {
        let detail = "no CRL exists yet: it is created with the first certificate, from protocol version 9 on";
        Problem::not_found(detail)
    })?;
    // One copy for all who read it, however slowly.
    Ok(([(header::CONTENT_TYPE, "application/pkix-crl")], Bytes::from_owner(list)).into_response())
}

impl<B: Issuer> Server<B> {
    pub async fn revoke(&self, signed: &Signed) -> Result<Response, Problem> {
        let digest = self.backend.submit(Revocation::to_bytes(&signed.request)).await?;
        let outcome = self.backend.outcome(digest, Duration::from_millis(ACME_WAIT_MS), Until::Ordered).await;
        match outcome.map(|outcome| outcome.result) {
            Some(OperationResult::Accepted { .. }) => Ok(StatusCode::OK.into_response()),
            Some(OperationResult::Refused { code, message }) => Err(Problem::of_code(&code, message)),
            None => {
                let detail = "the revocation is not committed yet: it is safe to retry";
                Err(Problem::new(StatusCode::SERVICE_UNAVAILABLE, "serverInternal", detail))
            }
        }
    }
}
