//! Renewal information (RFC 9773 §4). A certificate is due in the second half of its lifetime, or at once if it is
//! revoked or its chain is outdated. The polling interval spreads those early renewals.

use std::sync::Arc;

use axum::extract::{Extension, Path, State};
use axum::http::header;
use axum::response::{IntoResponse, Response};
use serde_json::json;

use super::problem::Problem;
use super::{Issuer, Server, Validity};
use crate::http::serve::Source;
use crate::limits::RENEWAL_CHECK_S;
use torrens_core::time::Timestamp;
use torrens_registry::ca::acme::certificate_id::CertificateId;
use torrens_registry::ca::crl::Serial;

pub async fn information<B: Issuer>(
    State(server): State<Arc<Server<B>>>,
    Extension(Source(client)): Extension<Source>,
    Path(certificate): Path<String>,
) -> Result<Response, Problem> {
    server.shares.requests.take(client, 1).map_err(Problem::too_many_requests)?;
    let unknown = || Problem::not_found("no valid certificate from this CA has that identifier");
    let id = CertificateId::parse(&certificate).map_err(|error| Problem::not_found(error.to_string()))?;
    let (start, end) = window_of(&*server.backend, &id).ok_or_else(unknown)?;
    let document = json!({ "suggestedWindow": { "start": start.to_string(), "end": end.to_string() } });
    Ok(([(header::RETRY_AFTER, RENEWAL_CHECK_S.to_string())], axum::Json(document)).into_response())
}

fn window_of(backend: &impl Issuer, id: &CertificateId) -> Option<(Timestamp, Timestamp)> {
    let serial: Serial = id.serial.as_slice().try_into().ok()?;
    let validity = backend.validity(&serial)?;
    let Some(state) = backend.replicated_state() else { return Some(window(validity, None)) };
    let (position, ..) = state.certificates.find(&serial)?;
    let is_same = CertificateId::of(state.certificates.issued(position)?)? == *id;
    is_same.then(|| window(validity, state.chain_outdated(position)))
}

/// The usual window ends after two thirds of the lifetime, when clients without ARI renew. A window must not be empty
/// (§4.2), even for a certificate that `recover-time` revoked before its validity began.
fn window(Validity { begins, expires, revoked }: Validity, outdated: Option<Timestamp>) -> (Timestamp, Timestamp) {
    let before = |part: u64| Timestamp(expires.0 - expires.0.saturating_sub(begins.0) / part);
    let (start, end) = match revoked.into_iter().chain(outdated).min() {
        Some(due) => (begins, due),
        None => (before(2), before(3)),
    };
    (start.min(Timestamp(end.0.saturating_sub(1000))), end)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(hour: u64) -> Timestamp {
        Timestamp((1000 + hour) * 3_600_000)
    }

    #[test]
    fn a_certificate_is_due_in_its_second_half_and_at_once_if_it_is_revoked_or_outdated() {
        let valid = Validity { begins: at(0), expires: at(144), revoked: None };
        assert_eq!(window(valid, None), (at(72), at(96)));
        assert_eq!(window(Validity { revoked: Some(at(7)), ..valid }, None), (at(0), at(7)));
        assert_eq!(window(valid, Some(at(9))), (at(0), at(9)));
    }

    #[test]
    fn a_window_ends_in_a_later_second_than_it_starts() {
        for revoked in [None, Some(at(0)), Some(at(5)), Some(Timestamp(at(5).0 + 999))] {
            let (start, end) = window(Validity { begins: at(5), expires: at(5).later_by(1), revoked }, None);
            assert!(start.to_string() < end.to_string(), "{start} to {end}");
        }
    }
}
