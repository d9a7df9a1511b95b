//! The API of a replica that has halted before loading its state: CRLs, and the reason for the halt.

use std::net::IpAddr;

use axum::Json;
use axum::body::Bytes;
use axum::extract::Request;
use axum::http::header;
use axum::response::{IntoResponse, Response};

use super::api::openmetrics;
use super::rates::Budget;
use super::{Problem, Rates, page};
use torrens_client::internal::Condition;
use torrens_client::report::health::Diagnosis;
use torrens_registry::governance::authorities::CrlName;

/// Everything that a halted replica serves over HTTP.
pub(crate) struct Responses {
    pub condition: Condition,
    pub reason: String,
    pub metrics: String,
    pub crls: Vec<(CrlName, Bytes)>,
}

impl Responses {
    pub fn answer(&self, request: &Request, client: IpAddr, downloads: &Rates) -> Response {
        let path = request.uri().path();
        let wanted = CrlName::parse(path.trim_start_matches('/'));
        if let Some((_, der)) = self.crls.iter().find(|(name, _)| Some(*name) == wanted) {
            return match downloads.admit(client, 1, Budget::Crls) {
                Ok(()) => ([(header::CONTENT_TYPE, "application/pkix-crl")], der.clone()).into_response(),
                Err(throttled) => Problem::from(throttled).into_response(),
            };
        }
        match path {
            "/livez" => "ok\n".into_response(),
            "/metrics" => openmetrics(self.metrics.clone()),
            "/v1/health" => {
                let mut diagnosis = Diagnosis::default();
                (diagnosis.health.not_ready, diagnosis.serve_only) = (Some(self.reason.clone()), true);
                diagnosis.condition = Some(self.condition);
                Json(diagnosis).into_response()
            }
            _ => page::file(path, request.headers())
                .unwrap_or_else(|| Problem::not_ready(Some(self.condition), &self.reason).into_response()),
        }
    }
}
