//! `GET /v1/authorities`: the CAs in use and their expiry, as the web page shows them.

use std::sync::Arc;

use axum::Json;
use axum::extract::State;
use serde::Serialize;
use x509_cert::der::Decode;
use x509_cert::ext::pkix::SubjectAltName;
use x509_cert::ext::pkix::name::GeneralName;

use super::Api;
use torrens_client::report::Answer;
use torrens_core::time::Timestamp;
use torrens_registry::governance::authorities::{IssuerStatus, fingerprint};

#[derive(Serialize)]
pub(super) struct Overview {
    roots: Vec<Root>,
    issuers: Vec<Issuer>,
    /// The names in this replica's default TLS certificate, under which ACME clients can use HTTPS.
    https_hosts: Vec<String>,
}

#[derive(Serialize)]
struct Root {
    number: u32,
    sha256: String,
    expires: Timestamp,
    crl_expires: Option<Timestamp>,
}

#[derive(Serialize)]
struct Issuer {
    number: u32,
    status: &'static str,
    expires: Option<Timestamp>,
}

pub(super) async fn overview(State(api): State<Arc<Api>>) -> Json<Answer<Overview>> {
    let https_hosts = https_hosts(&api).unwrap_or_default();
    Json(api.answer(|snapshot| {
        let set = snapshot.authorities();
        let roots = set.trusted_roots().map(|root| Root {
            number: root.number,
            sha256: fingerprint(&root.certificate.der),
            expires: root.certificate.lifetime.not_after,
            crl_expires: root.crl.as_ref().map(|crl| crl.lifetime.not_after),
        });
        let issuers = set.issuers.iter().filter(|issuer| issuer.status != IssuerStatus::Retired).map(|issuer| Issuer {
            number: issuer.number,
            status: if issuer.revoked.is_some() { "revoked" } else { issuer.status.as_str() },
            expires: set.expires(issuer),
        });
        Overview { roots: roots.collect(), issuers: issuers.collect(), https_hosts }
    }))
}

/// Skips wildcards and IP addresses.
fn https_hosts(api: &Api) -> Option<Vec<String>> {
    let key = api.tls.certificates.current()?;
    let certificate = x509_cert::Certificate::from_der(key.cert.first()?).ok()?;
    let (_, SubjectAltName(names)) = certificate.tbs_certificate().get_extension::<SubjectAltName>().ok()??;
    let host = |name: &GeneralName| match name {
        GeneralName::DnsName(name) if !name.as_str().starts_with('*') => Some(name.as_str().to_owned()),
        _ => None,
    };
    Some(names.iter().filter_map(host).collect())
}
