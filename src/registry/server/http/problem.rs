//! Problem documents (RFC 9457). The member `code` is ours: stable, for programs.

use axum::http::{HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use serde::Serialize;

use super::rates::Throttled;
use super::{NoReceipt, Unreadable};
use crate::limits::{GROWTH_RETRY_AFTER_S, MAX_RECEIPT};
use torrens_client::internal::Condition;
use torrens_client::report::Answer;
use torrens_client::report::jobs::Job;
use torrens_registry::directory::refusal::Refusal;
use torrens_registry::protocol::refusal::AdmissionError;

#[derive(Debug, Serialize)]
pub struct Problem {
    title: &'static str,
    status: u16,
    code: &'static str,
    detail: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    condition: Option<Condition>,
    /// What has to be done before.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    jobs: Vec<Job>,
    /// Seconds after which to try again.
    #[serde(skip)]
    retry_after: Option<u64>,
}

impl Problem {
    pub fn new(status: StatusCode, code: &'static str, detail: impl Into<String>) -> Self {
        let title = status.canonical_reason().unwrap_or("Error");
        let retry_after = match status {
            StatusCode::SERVICE_UNAVAILABLE => Some(1),
            StatusCode::TOO_MANY_REQUESTS => Some(GROWTH_RETRY_AFTER_S),
            _ => None,
        };
        Self {
            title,
            status: status.as_u16(),
            code,
            detail: detail.into(),
            condition: None,
            jobs: Vec::new(),
            retry_after,
        }
    }

    pub(crate) fn not_ready(condition: Option<Condition>, detail: impl Into<String>) -> Self {
        Self { condition, ..Self::new(StatusCode::SERVICE_UNAVAILABLE, "not-ready", detail) }
    }

    pub fn with_jobs(self, jobs: Vec<Job>) -> Self {
        Self { jobs, ..self }
    }

    /// Replaces the text, if there is a more specific one.
    pub fn with_detail(self, detail: Option<String>) -> Self {
        Self { detail: detail.unwrap_or(self.detail), ..self }
    }

    pub fn bad_request(code: &'static str, detail: impl Into<String>) -> Self {
        Self::new(StatusCode::BAD_REQUEST, code, detail)
    }
}

impl From<Throttled> for Problem {
    fn from(Throttled { seconds, detail }: Throttled) -> Self {
        Self { retry_after: Some(seconds), ..Self::new(StatusCode::TOO_MANY_REQUESTS, "too-many", detail) }
    }
}

impl From<Unreadable> for Problem {
    fn from(why: Unreadable) -> Self {
        match why {
            Unreadable::Damaged => {
                let detail = "this replica's copy of the data is damaged and is being restored by state sync: query \
                     another replica";
                Self::new(StatusCode::SERVICE_UNAVAILABLE, "damaged", detail)
            }
            Unreadable::Busy => Throttled::queue_full().into(),
        }
    }
}

impl From<NoReceipt> for Problem {
    fn from(why: NoReceipt) -> Self {
        match why {
            NoReceipt::UnknownOperation => Self::new(
                StatusCode::NOT_FOUND,
                "no-such-operation",
                "this replica has not executed an operation with this digest, or no longer stores its outcome: \
                 accepted operations remain in the title's history",
            ),
            NoReceipt::NotSigned => {
                let detail = "the state that includes the latest change is not signed yet: retry shortly";
                Self::new(StatusCode::SERVICE_UNAVAILABLE, "not-signed-yet", detail)
            }
            NoReceipt::TooLong => {
                let detail = format!("the receipt would exceed {MAX_RECEIPT} bytes");
                Self::new(StatusCode::UNPROCESSABLE_ENTITY, "too-long", detail)
            }
            NoReceipt::Unreadable(why) => why.into(),
        }
    }
}

impl From<AdmissionError> for Problem {
    fn from(refusal: AdmissionError) -> Self {
        let status = match &refusal {
            // Every released client retries after this status, and shows the reason if it runs out of time.
            AdmissionError::Refused(it) if it.is_too_soon() => {
                let problem = Self::new(StatusCode::TOO_MANY_REQUESTS, "step-too-soon", it.to_string());
                return Self { retry_after: Some(1), ..problem };
            }
            AdmissionError::Refused(Refusal::TooLarge { .. }) => StatusCode::PAYLOAD_TOO_LARGE,
            AdmissionError::Refused(
                Refusal::BadSignature { .. } | Refusal::BadPublicKey { .. } | Refusal::NamesOfRegistry { .. },
            )
            | AdmissionError::BadSeal
            | AdmissionError::NotUpgraded(_)
            | AdmissionError::NotFinalized(_)
            | AdmissionError::NotRevoked(_)
            | AdmissionError::NotSigned(_) => StatusCode::FORBIDDEN,
            AdmissionError::Refused(_)
            | AdmissionError::NotByOwner(_)
            | AdmissionError::ValidTooLong
            | AdmissionError::NoUpdate(_) => StatusCode::BAD_REQUEST,
            AdmissionError::GrowsTooFast => StatusCode::TOO_MANY_REQUESTS,
            AdmissionError::Busy | AdmissionError::LaterRules(_) => StatusCode::SERVICE_UNAVAILABLE,
        };
        Self::new(status, refusal.code(), refusal.to_string())
    }
}

impl IntoResponse for Problem {
    fn into_response(self) -> Response {
        let status = StatusCode::from_u16(self.status).expect("made from a StatusCode");
        respond(status, &self, self.retry_after)
    }
}

/// An answer that there is no such thing: a problem with the members of an answer, so that absence too can be compared.
#[derive(Debug, Serialize)]
pub struct Absent {
    #[serde(flatten)]
    problem: Problem,
    #[serde(flatten)]
    answer: Answer<()>,
}

impl Absent {
    pub fn new(code: &'static str, detail: impl Into<String>, answer: Answer<()>) -> Self {
        Self { problem: Problem::new(StatusCode::NOT_FOUND, code, detail), answer }
    }
}

impl IntoResponse for Absent {
    fn into_response(self) -> Response {
        respond(StatusCode::NOT_FOUND, &self, None)
    }
}

fn respond(status: StatusCode, document: &impl Serialize, retry_after: Option<u64>) -> Response {
    let body = serde_json::to_vec(document).expect("documents of our own types always encode");
    let mut response = (status, body).into_response();
    let headers = response.headers_mut();
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("application/problem+json"));
    if let Some(seconds) = retry_after {
        headers.insert(header::RETRY_AFTER, seconds.into());
    }
    response
}
