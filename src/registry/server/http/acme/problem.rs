//! Why a client gets no answer (RFC 8555 §6.7).

use axum::http::{HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use serde_json::{Value, json};

use crate::http::rates::ComeLater;
use crate::limits::{ACME_BURST_S, ACME_RATE, COST_OF_UNAUTHORIZED_ACME};
use torrens_machine::primary::acme::frozen_text;
use torrens_registry::ca::acme::NotFinalized;
use torrens_registry::ca::acme::account::ALGORITHMS;
use torrens_registry::ca::acme::revocation::NotRevoked;
use torrens_registry::directory::refusal::Refusal;
use torrens_registry::directory::rejection::Rejection;
use torrens_registry::protocol::refusal::AdmissionError;
use torrens_zone::prefix::Titles;

/// Why there is no answer (§6.7): what clients act upon, and words for people.
#[derive(Clone)]
pub struct Problem {
    status: StatusCode,
    kind: &'static str,
    detail: String,
    /// The account that stands in the way.
    location: Option<HeaderValue>,
    /// The value of Retry-After, in seconds.
    later: Option<u64>,
}

impl Problem {
    pub fn new(status: StatusCode, kind: &'static str, detail: impl Into<String>) -> Self {
        let later = [StatusCode::TOO_MANY_REQUESTS, StatusCode::SERVICE_UNAVAILABLE].contains(&status).then_some(1);
        Self { status, kind, detail: detail.into(), location: None, later }
    }

    pub fn with_location(self, url: &str) -> Self {
        Self { location: HeaderValue::from_str(url).ok(), ..self }
    }

    /// A limit was reached, and the request may succeed after this many seconds (§6.6).
    pub fn rate_limited(detail: String, seconds: u64) -> Self {
        Self { later: Some(seconds), ..Self::new(StatusCode::TOO_MANY_REQUESTS, "rateLimited", detail) }
    }

    /// The client prefix exceeded `limit`.
    pub fn over_rate(limit: &str, ComeLater(seconds): ComeLater) -> Self {
        let detail = format!(
            "your client prefix exceeded the limit of {limit}: retry in {seconds} s. The replica's operator can lift the \
             limit with `[http] exempt`"
        );
        Self::rate_limited(detail, seconds)
    }

    pub fn too_many_requests(later: ComeLater) -> Self {
        let limit = format!(
            "{ACME_RATE} ACME requests per second, or {} from accounts that are not authorized, averaged over \
             {ACME_BURST_S} s",
            ACME_RATE / COST_OF_UNAUTHORIZED_ACME
        );
        Self::over_rate(&limit, later)
    }

    pub fn malformed(detail: impl Into<String>) -> Self {
        Self::new(StatusCode::BAD_REQUEST, "malformed", detail)
    }

    pub fn not_found(detail: impl Into<String>) -> Self {
        Self::new(StatusCode::NOT_FOUND, "malformed", detail)
    }

    pub fn is(&self, kind: &str) -> bool {
        self.kind == kind
    }

    pub fn detail(&self) -> &str {
        &self.detail
    }

    /// RFC 7807.
    pub fn document(&self) -> Value {
        let Self { status, kind, detail, .. } = self;
        let mut document = json!({
            "type": format!("urn:ietf:params:acme:error:{kind}"), "status": status.as_u16(), "detail": detail,
        });
        if *kind == "badSignatureAlgorithm" {
            document["algorithms"] = json!(ALGORITHMS);
        }
        document
    }
}

impl From<Refusal> for Problem {
    fn from(refusal: Refusal) -> Self {
        if let Refusal::AccountNotAllowed { name, title, .. } = &refusal
            && !Titles::Prefixes.covers(title, name)
        {
            let detail = format!(
                "all names in a certificate must belong to one title: {name} is not under {title}, so order it \
                 separately"
            );
            return Self::new(StatusCode::FORBIDDEN, "rejectedIdentifier", detail);
        }
        if refusal.code() == Rejection::AddressNotCertified.code() {
            return Self::new(StatusCode::FORBIDDEN, "rejectedIdentifier", refusal.to_string());
        }
        if refusal.code() == Rejection::KeyBlocked.code() {
            return Self::new(StatusCode::BAD_REQUEST, "badPublicKey", refusal.to_string());
        }
        if let Refusal::NotIssued { reason } = &refusal
            && let Some(kind) = frozen_text::error_type(reason)
        {
            return Self::new(StatusCode::FORBIDDEN, kind, reason);
        }
        Self::of_code(refusal.code(), refusal.to_string())
    }
}

impl Problem {
    /// What a refusal with this code is to a client.
    pub fn of_code(code: &str, detail: String) -> Self {
        let (status, kind) = match code {
            "account-not-allowed" => (StatusCode::FORBIDDEN, "unauthorized"),
            "no-such-title" | "name-reserved" | "outside-zones" | "is-zone" | "certificate-name" | "not-issued" => {
                (StatusCode::FORBIDDEN, "rejectedIdentifier")
            }
            "bad-certificate-key" | "wrong-number-of-names" => (StatusCode::BAD_REQUEST, "badCSR"),
            "order-finalized" => (StatusCode::FORBIDDEN, "orderNotReady"),
            "challenge-not-met" => (StatusCode::FORBIDDEN, "incorrectResponse"),
            "account-key-in-use" => (StatusCode::CONFLICT, "malformed"),
            "no-such-certificate" => (StatusCode::NOT_FOUND, "malformed"),
            "already-revoked" => (StatusCode::BAD_REQUEST, "alreadyRevoked"),
            "too-many-certificates"
            | "certificates-wait"
            | "certificates-of-title-wait"
            | "too-many-authorizations"
            | "too-many-key-changes" => (StatusCode::TOO_MANY_REQUESTS, "rateLimited"),
            _ => (StatusCode::FORBIDDEN, "unauthorized"),
        };
        Self::new(status, kind, detail)
    }
}

impl From<AdmissionError> for Problem {
    fn from(error: AdmissionError) -> Self {
        let detail = error.to_string();
        match error {
            AdmissionError::NotFinalized(NotFinalized::Names | NotFinalized::Csr(_)) => {
                Self::new(StatusCode::BAD_REQUEST, "badCSR", detail)
            }
            AdmissionError::NotFinalized(_) | AdmissionError::ValidTooLong => Self::malformed(detail),
            AdmissionError::NotRevoked(NotRevoked::Reason) => {
                Self::new(StatusCode::BAD_REQUEST, "badRevocationReason", detail)
            }
            AdmissionError::NotRevoked(_) | AdmissionError::NotSigned(_) => Self::malformed(detail),
            AdmissionError::Refused(refusal) => refusal.into(),
            _ => Self::new(StatusCode::SERVICE_UNAVAILABLE, "serverInternal", detail),
        }
    }
}

impl IntoResponse for Problem {
    fn into_response(self) -> Response {
        let mut response = (self.status, self.document().to_string()).into_response();
        response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static("application/problem+json"));
        response.headers_mut().extend(self.location.map(|location| (header::LOCATION, location)));
        if let Some(seconds) = self.later {
            response.headers_mut().insert(header::RETRY_AFTER, seconds.into());
        }
        response
    }
}
