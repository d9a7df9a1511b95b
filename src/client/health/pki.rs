//! Validates the CA chain, the CRLs and the TSA certificate as a relying party would.

use super::{Check, Endpoint, Level, Subject, Unavailable};
use crate::limits::CRL_VALIDITY_S;
use crate::report::health::HealthReport;
use crate::{Cluster, local_time};
use torrens_core::time::Timestamp;
use torrens_registry::ca::Authority;
use torrens_registry::ca::certificate::{from_pem, verify_signature};
use torrens_registry::ca::lifetime::Lifetime;

/// Seconds of warning before a CA expires: distributing a new trust anchor takes months.
const CA_LEAD: u64 = 365 * 86_400;
/// Seconds of warning before the CRL expires. Its renewal is 12 hours overdue by then.
const CRL_LEAD: u64 = CRL_VALIDITY_S / 2;

const CA_REMEDY: &str = "check the local clock, then see TorrensCaExpiresSoon in the runbook";
const CRL_REMEDY: &str = "the cluster renews the CRL while it has a quorum, correct clocks and a valid issuing CA";

/// Checks the certificates and the root's CRL in `cluster.toml`.
pub(super) fn chain(cluster: &Cluster, now: Timestamp) -> Vec<Check> {
    let subject = |name: &str| Subject::new(name, CA_REMEDY);
    let root = match cluster.signing_authority().and_then(|_| Authority::from_certificate(&cluster.ca)) {
        Ok(root) => root,
        Err(error) => {
            let subject = Subject::new("CA chain", "fetch cluster.toml again from an operator");
            return vec![subject.result(Level::Failed, format!("is invalid: {error}"))];
        }
    };
    let mut checks = vec![certificate(subject("root CA certificate"), &cluster.ca, &root, now)];
    if let Some(issuer) = &cluster.issuer {
        checks.push(certificate(subject("issuing CA certificate"), &issuer.certificate, &root, now));
        checks.push(crl(subject("root CRL"), &issuer.root_list, &root, now));
    }
    checks
}

/// Checks the CRL and the TSA certificate that one replica serves.
pub(super) async fn served(
    api: &Endpoint,
    cluster: &Cluster,
    health: Result<&HealthReport, &Unavailable>,
) -> Vec<Check> {
    // `chain` reports an invalid CA.
    let Ok(ca) = cluster.signing_authority() else { return Vec::new() };
    let required = match health {
        Ok(health) => Some(health.crl_required),
        Err(_) => has_certificates(api).await,
    };
    let (list, tsa) = tokio::join!(api.get("/ca.crl"), api.get("/tsa.pem"));
    let (subject, now) = (Subject::new("TSA certificate", CA_REMEDY), local_time());
    let tsa = match tsa {
        Ok(pem) => {
            let der = from_pem(&String::from_utf8_lossy(&pem), &["CERTIFICATE"]).unwrap_or_default();
            certificate(subject, &der, &ca, now)
        }
        Err(Unavailable::NotFound) => subject.result(Level::Skipped, "will be issued with the first timestamp"),
        Err(Unavailable::Failed) => subject.result(Level::Warning, "could not be fetched"),
    };
    vec![issuing_crl(list.as_deref(), required, &ca, now), tsa]
}

/// Reads from the metrics whether certificates exist, for a replica that gives no health report.
async fn has_certificates(api: &Endpoint) -> Option<bool> {
    let metrics = api.get("/metrics").await.ok()?;
    let count =
        str::from_utf8(&metrics).ok()?.lines().find_map(|line| line.strip_prefix("torrens_certificates_issued "))?;
    Some(count.parse::<u64>().ok()? > 0)
}

/// A cluster without certificates lets its CRL lapse. A CRL is excused only if the replica says that this is the case.
pub(super) fn issuing_crl(
    list: Result<&[u8], &Unavailable>,
    required: Option<bool>,
    ca: &Authority,
    now: Timestamp,
) -> Check {
    let subject = Subject::new("CRL", CRL_REMEDY);
    match (list, required) {
        (_, Some(false)) => subject.result(Level::Skipped, "is not needed: there are no certificates"),
        (Ok(list), _) => crl(subject, list, ca, now),
        (Err(Unavailable::NotFound), None) => subject.result(Level::Skipped, "has not been issued yet"),
        (Err(Unavailable::NotFound), _) => subject.result(Level::Warning, "is missing although certificates exist"),
        (Err(Unavailable::Failed), _) => subject.result(Level::Warning, "could not be fetched"),
    }
}

fn certificate(subject: Subject, der: &[u8], issuer: &Authority, now: Timestamp) -> Check {
    match Lifetime::of_certificate(der).filter(|_| verify_signature(der, issuer)) {
        Some(lifetime) => subject.lifetime(lifetime, CA_LEAD, now),
        None => subject.result(Level::Failed, "is not a certificate signed by the CA"),
    }
}

fn crl(subject: Subject, der: &[u8], issuer: &Authority, now: Timestamp) -> Check {
    match Lifetime::of_crl(der).filter(|_| verify_signature(der, issuer)) {
        Some(lifetime) => subject.lifetime(lifetime, CRL_LEAD, now),
        None => subject.result(Level::Failed, "is not signed by the CA"),
    }
}
