//! Validates the CA chain, the CRLs and the TSA certificate as a relying party would.

use std::time::{Duration, Instant};

use axum::body::Bytes;

use super::procedures::{CaGoal, Goal};
use super::{Check, Endpoint, Level, Rank, Subject, Unavailable};
use crate::connecting::transport::RETRY;
use crate::limits::CRL_VALIDITY_S;
use crate::local_time;
use crate::relying::authorities::authority_of;
use crate::report::health::HealthReport;
use torrens_core::time::Timestamp;
use torrens_registry::ca::Authority;
use torrens_registry::ca::certificate::{from_pem, verify_signature};
use torrens_registry::ca::lifetime::Lifetime;
use torrens_registry::ca::root::AuthorityError;
use torrens_registry::governance::authorities::{AuthoritySet, CrlName, Issuer, IssuerStatus, Root};

/// Seconds of warning before a CA expires: distributing a new trust anchor takes months.
const CA_LEAD: u64 = 365 * 86_400;
/// Seconds of warning before the CRL expires. Its renewal is 12 hours overdue by then.
const CRL_LEAD: u64 = CRL_VALIDITY_S / 2;
/// Seconds of warning before a root's CRL expires: the operators have to sign the next one offline.
const ROOT_CRL_LEAD: u64 = 60 * 86_400;
/// How long to wait for a missing CRL. A cluster signs its first one just after its first certificate. This does not
/// depend on distance, because a request that has started may finish.
const FIRST_CRL_WAIT: Duration = Duration::from_secs(5);

const CLOCK_REMEDY: &str = "check the local clock, and repeat the command: a replica may be behind";
const CRL_REMEDY: &str = "restore a quorum, correct the clocks, and resolve any problem of the issuing CA; the cluster then \
                          signs a CRL";

/// Something that the operators renew with a procedure.
fn renewable(name: impl Into<String>, goal: CaGoal) -> Subject {
    let remedy =
        "check the local clock, and take the next step from `torrens status`; see docs/operators/ca-renewal.md";
    Subject { goal: Some(Goal::Ca(goal)), ..Subject::new(name, remedy) }
}

/// Renewal does not help a document that is unverified or not valid yet.
fn unless_invalid(subject: Subject, lifetime: Option<Lifetime>, now: Timestamp) -> Subject {
    let has_begun = lifetime.is_some_and(|lifetime| lifetime.not_before <= now);
    if has_begun || subject.goal.is_none() { subject } else { Subject::new(subject.name, CLOCK_REMEDY) }
}

/// Checks each trusted root, its CRL, and its certificate for the active issuer.
pub(super) fn chain(set: Result<&AuthoritySet, &AuthorityError>, now: Timestamp) -> Vec<Check> {
    let checks = set.map_err(ToString::to_string).and_then(|set| {
        let roots: Result<Vec<_>, _> = set.trusted_roots().map(|root| under_root(set, root, now)).collect();
        Ok(roots.map_err(|error| error.to_string())?.into_iter().flatten().chain(revoked(set.active())).collect())
    });
    checks.unwrap_or_else(|error| {
        let subject = Subject::new("CA chain", "fetch cluster.toml again from an operator");
        vec![subject.result(Level::Failed, format!("is invalid: {error}"))]
    })
}

fn under_root(set: &AuthoritySet, root: &Root, now: Timestamp) -> Result<Vec<Check>, AuthorityError> {
    if set.is_outside(root.number) {
        return Ok(outside_chain(set, root, now).into_iter().collect());
    }
    let authority = root.authority()?;
    let suffix = if set.roots.len() > 1 { format!(" (root {})", root.number) } else { String::new() };
    let subject = |name: &str, goal: fn(u32) -> CaGoal| renewable(format!("{name}{suffix}"), goal(root.number));
    let mut checks =
        vec![certificate(subject("root CA certificate", CaGoal::ReplaceRoot), &root.certificate.der, &authority, now)];
    if root.path_length == 0 {
        return Ok(checks);
    }
    let certified = set.active().certificates.iter().filter(|it| it.root == root.number);
    if let Some(it) = certified.max_by_key(|it| it.certificate.lifetime.not_after) {
        let subject = subject("issuing CA certificate", CaGoal::RenewUnder);
        checks.push(certificate(subject, &it.certificate.der, &authority, now));
    }
    let subject = subject("root CRL", CaGoal::Sign);
    checks.push(match &root.crl {
        None => subject.result(Level::Warning, "has not been signed yet"),
        Some(_) if set.is_crl_outdated(root) => {
            subject.result(Level::Warning, "does not list a revoked issuing CA yet")
        }
        Some(list) => crl(subject, &list.der, &authority, ROOT_CRL_LEAD, now),
    });
    Ok(checks)
}

/// The outside CA maintains the root and its CRL. The chain was verified when it was installed.
fn outside_chain(set: &AuthoritySet, root: &Root, now: Timestamp) -> Option<Check> {
    let lifetime = set.trusted_certificates(set.active()).find(|it| it.root == root.number)?.certificate.lifetime;
    let subject = renewable(format!("outside chain (root {})", root.number), CaGoal::OutsideChain);
    Some(unless_invalid(subject, Some(lifetime), now).lifetime(lifetime, lead(lifetime), now))
}

/// Seconds of warning for a certificate. Outside CAs often sign for a year or less, and the TSA's ends with the chain.
pub(super) fn lead(lifetime: Lifetime) -> u64 {
    CA_LEAD.min(lifetime.not_after.seconds().saturating_sub(lifetime.not_before.seconds()) / 3)
}

fn revoked(active: &Issuer) -> Option<Check> {
    let detail = format!("was revoked at {}, and has no successor yet", active.revoked?.at);
    Some(renewable("issuing CA", CaGoal::RenewIssuer).result(Level::Failed, detail))
}

/// Checks the CRLs and the TSA certificate that one replica serves.
pub(super) async fn served(
    api: &Endpoint,
    set: Option<&AuthoritySet>,
    health: Result<&HealthReport, &Unavailable>,
) -> Vec<Check> {
    // `chain` reports an invalid CA.
    let Some((set, ca)) = set.and_then(|set| Some((set, authority_of(set, set.active())?))) else { return Vec::new() };
    let required = match health {
        Ok(health) => Some(health.crl_required),
        Err(_) => has_certificates(api).await,
    };
    let (mut list, tsa) = tokio::join!(crl_of(api, set.active()), api.get("/tsa.pem"));
    let (began, mut backoff) = (Instant::now(), RETRY);
    while required == Some(true) && matches!(list, Err(Unavailable::NotFound)) && began.elapsed() < FIRST_CRL_WAIT {
        tokio::time::sleep(backoff.next_delay()).await;
        list = crl_of(api, set.active()).await;
    }
    let (subject, now) = (renewable("TSA certificate", CaGoal::RenewIssuer), local_time());
    let tsa = match tsa {
        Ok(pem) => {
            let der = from_pem(&String::from_utf8_lossy(&pem), &["CERTIFICATE"]).unwrap_or_default();
            certificate(subject, &der, &ca, now)
        }
        Err(Unavailable::NotFound) => subject.result(Level::Skipped, "will be issued with the first timestamp"),
        Err(Unavailable::Failed) => not_fetched(subject),
    };
    let mut checks = vec![issuing_crl(list.as_deref(), required, &ca, now)];
    checks[0].subject.is_active_crl = true;
    for issuer in &set.issuers {
        if issuer.status == IssuerStatus::Superseded
            && issuer.revoked.is_none()
            && let Some(ca) = authority_of(set, issuer)
        {
            let mut check = issuing_crl(crl_of(api, issuer).await.as_deref(), None, &ca, now);
            check.subject.name = format!("CRL of superseded issuer {}", issuer.number);
            checks.push(check);
        }
    }
    checks.push(tsa);
    checks
}

async fn crl_of(api: &Endpoint, issuer: &Issuer) -> Result<Bytes, Unavailable> {
    api.get(&format!("/{}", CrlName::Issuer(issuer.number).file())).await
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
    let subject = Subject::new("CRL", CRL_REMEDY).ranked(Rank::Symptom);
    match (list, required) {
        (_, Some(false)) => subject.result(Level::Skipped, "is not needed: there are no certificates"),
        (Ok(list), _) => crl(subject, list, ca, CRL_LEAD, now),
        (Err(Unavailable::NotFound), None) => subject.result(Level::Skipped, "has not been issued yet"),
        (Err(Unavailable::NotFound), _) => subject.result(Level::Warning, "is missing although certificates exist"),
        (Err(Unavailable::Failed), _) => not_fetched(subject),
    }
}

/// A failed request says nothing about the CA, so the subject's own remedy does not apply.
fn not_fetched(subject: Subject) -> Check {
    let remedy = "see the replica's `/readyz` and its log, and check the network path to it";
    Subject::new(subject.name, remedy).ranked(Rank::Symptom).result(Level::Warning, "could not be fetched")
}

fn certificate(subject: Subject, der: &[u8], issuer: &Authority, now: Timestamp) -> Check {
    let lifetime = Lifetime::of_certificate(der).filter(|_| verify_signature(der, issuer));
    let subject = unless_invalid(subject, lifetime, now);
    match lifetime {
        Some(lifetime) => subject.lifetime(lifetime, lead(lifetime), now),
        None => subject.result(Level::Failed, "is not a certificate signed by the CA"),
    }
}

fn crl(subject: Subject, der: &[u8], issuer: &Authority, lead: u64, now: Timestamp) -> Check {
    let lifetime = Lifetime::of_crl(der).filter(|_| verify_signature(der, issuer));
    let subject = unless_invalid(subject, lifetime, now);
    match lifetime {
        Some(lifetime) => subject.lifetime(lifetime, lead, now),
        None => subject.result(Level::Failed, "is not signed by the CA"),
    }
}
