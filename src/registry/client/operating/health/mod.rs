//! Health checks for `torrens status` and `torrens check`.
//!
//! [`dnssec`] and [`pki`] validate what replicas serve as a resolver or TLS client would: against the trust anchors in
//! `cluster.toml` and the local clock. [`reported`] evaluates what only a replica can know about itself. [`survey`]
//! finds out why replicas do not answer, and collects their findings. Expiry thresholds match the alert rules in
//! `deploy/prometheus`.

pub(crate) mod condition;
mod departed;
pub(crate) mod dnssec;
mod exposure;
mod holders;
mod hosts;
mod names;
mod pending;
mod pki;
pub(crate) mod problem;
pub(crate) mod procedures;
mod reported;
pub(crate) mod survey;
#[cfg(test)]
mod tests;

use std::borrow::Cow;
use std::time::Duration;

use axum::body::Bytes;
use axum::http::StatusCode;
use tokio::task::JoinSet;
use torrens_zone::name::Name;

use self::condition::Condition;
pub use self::dnssec::{dns_refusal, no_dns_answer};
pub use self::exposure::exposed_keys;
pub use self::names::MemberNames;
use self::problem::{Problem, Rank};
use self::procedures::{Goal, Intent};
pub use self::survey::Survey;
use super::diagnosis::Trouble;
use crate::connecting::older_replicas::ROLLBACK_MARKER;
use crate::connecting::transport::Transport;
use crate::limits::{MAX_ANSWER, MAX_MESSAGE_SHOWN, REQUEST_TIMEOUT_MS};
use crate::report::health::Diagnosis;
use crate::{Client, Status, local_time};
use torrens_core::committee::{ReplicaId, ReplicaSet};
use torrens_core::time::Timestamp;
use torrens_registry::ca::lifetime::Lifetime;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
#[doc(hidden)]
pub enum Level {
    Ok,
    /// The check does not apply, or the replica does not offer the data.
    Skipped,
    /// Clients are not affected yet.
    Warning,
    Failed,
}

impl Level {
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Ok => "ok",
            Self::Skipped => "skipped",
            Self::Warning => "warning",
            Self::Failed => "failed",
        }
    }
}

/// What a check examines.
#[derive(Clone, PartialEq, Eq, Debug)]
#[doc(hidden)]
pub struct Subject {
    pub name: String,
    /// What the operator should do if the check does not pass.
    remedy: Cow<'static, str>,
    /// `None` if the check's level decides.
    rank: Option<Rank>,
    /// If the remedy is a procedure, [`procedures`] replaces it with the next step towards this goal.
    goal: Option<Goal>,
    intent: Option<Intent>,
    /// The condition that a replica is in because of this.
    causes: Option<Condition>,
    is_active_crl: bool,
    /// The remedy changes this zone's DS records.
    ds_of: Option<Name>,
    /// Resolvers may be sent to an address that a member has left.
    is_stale_delegation: bool,
}

/// The result of one check. The subject's name followed by `detail` forms a sentence.
#[derive(Clone, Debug)]
#[doc(hidden)]
pub struct Check {
    pub subject: Subject,
    pub level: Level,
    pub detail: String,
    pub expires: Option<Timestamp>,
    /// The replicas with this result; empty if the check concerns the whole cluster.
    pub replicas: ReplicaSet,
}

impl Subject {
    fn new(name: impl Into<String>, remedy: impl Into<Cow<'static, str>>) -> Self {
        Self {
            name: name.into(),
            remedy: remedy.into(),
            rank: None,
            goal: None,
            intent: None,
            causes: None,
            is_active_crl: false,
            ds_of: None,
            is_stale_delegation: false,
        }
    }

    /// Unstable: whether this is the CRL of the active issuer.
    #[doc(hidden)]
    pub fn is_active_crl(&self) -> bool {
        self.is_active_crl
    }

    /// Unstable: the zone whose DS records the remedy changes.
    #[doc(hidden)]
    pub fn ds_of(&self) -> Option<&Name> {
        self.ds_of.as_ref()
    }

    /// Unstable: whether resolvers may be sent to an address that a member has left.
    #[doc(hidden)]
    pub fn is_stale_delegation(&self) -> bool {
        self.is_stale_delegation
    }

    fn ranked(self, rank: Rank) -> Self {
        Self { rank: Some(rank), ..self }
    }

    fn with_intent(self, intent: Option<Intent>) -> Self {
        Self { intent, ..self }
    }

    fn result(self, level: Level, detail: impl Into<String>) -> Check {
        Check { subject: self, level, detail: detail.into(), expires: None, replicas: ReplicaSet::EMPTY }
    }

    /// Checks a validity period, with a warning during its last `lead` seconds.
    fn lifetime(self, lifetime: Lifetime, lead: u64, now: Timestamp) -> Check {
        let end = lifetime.not_after;
        let (level, detail) = match invalid_at(lifetime, now) {
            Some(why) => (Level::Failed, why),
            None if end.seconds() < now.later_by(lead).seconds() => (Level::Warning, format!("expires at {end}")),
            None => (Level::Ok, format!("is valid until {end}")),
        };
        Check { expires: Some(end), ..self.result(level, detail) }
    }
}

/// Why a client would reject this validity period at `now`, if it would.
pub(crate) fn invalid_at(Lifetime { not_before, not_after }: Lifetime, now: Timestamp) -> Option<String> {
    if now.seconds() < not_before.seconds() {
        return Some(format!("is not valid before {not_before}"));
    }
    (now.seconds() > not_after.seconds()).then(|| format!("expired at {not_after}"))
}

/// Such as "replica-0, replica-2".
pub(crate) fn listed(replicas: ReplicaSet) -> String {
    replicas.iter().map(|id| id.to_string()).collect::<Vec<_>>().join(", ")
}

/// Reduces untrusted text to one line of printable ASCII.
fn sanitized(text: &str) -> String {
    let text = text.replace(ROLLBACK_MARKER, "");
    text.chars().take(MAX_MESSAGE_SHOWN).map(|c| if c.is_ascii_graphic() { c } else { ' ' }).collect()
}

impl Check {
    pub fn replica_list(&self) -> String {
        self.replicas.iter().map(|id| id.0.to_string()).collect::<Vec<_>>().join(", ")
    }

    /// Unstable: whether each replica with this result also gives it as its reason for not being ready.
    #[doc(hidden)]
    pub fn repeats_readiness(&self, survey: &Survey) -> bool {
        !self.replicas.is_empty() && self.replicas.iter().all(|id| self.subject.causes == Some(survey.condition(id)))
    }

    /// The problem to report, if the check needs an operator's attention.
    pub fn trouble(&self) -> Option<Trouble> {
        let sentence = format!("the {} {}", self.subject.name, self.detail);
        let (replica, what) = match self.replicas.len() {
            0 => (None, sentence),
            1 => (self.replicas.iter().next(), format!("needs attention: {sentence}")),
            _ => (None, format!("{sentence}, on {}", listed(self.replicas))),
        };
        (self.level >= Level::Warning).then(|| Trouble { replica, what, remedy: self.subject.remedy.to_string() })
    }

    /// Unstable: like [`Self::trouble`], with its rank.
    #[doc(hidden)]
    pub fn problem(&self) -> Option<Problem> {
        let by_level = if self.level == Level::Failed { Rank::Fault } else { Rank::Warning };
        Some(Problem {
            replicas: self.replicas,
            intent: self.subject.intent.clone(),
            ..Problem::ranked(self.subject.rank.unwrap_or(by_level), self.trouble()?)
        })
    }
}

impl Client {
    /// Runs all checks on the replicas that answered the status request.
    #[doc(hidden)]
    pub async fn health_checks(&self, status: &Status) -> Vec<Check> {
        let authorities = self.best_authorities().await.map(|agreed| agreed.body);
        let mut tasks = JoinSet::new();
        for (&id, _) in status.replicas.iter().filter(|(_, reply)| reply.is_some()) {
            let (api, cluster, set) = (self.endpoint(id), self.cluster.clone(), authorities.as_ref().ok().cloned());
            tasks.spawn(async move {
                let diagnosis = api.diagnosis().await;
                let standby = diagnosis.as_ref().ok().and_then(|it| it.standby_port).map(dnssec::standby);
                let tls_pending = diagnosis.as_ref().is_ok_and(|it| it.tls_pending);
                let condition = diagnosis.as_ref().map_or(Condition::Undisclosed, Condition::of_diagnosis);
                let health = diagnosis.map(|it| it.health);
                let zones = async {
                    match standby {
                        Some(check) => vec![check],
                        None => dnssec::zones(&cluster, id).await,
                    }
                };
                let (zones, served) = tokio::join!(zones, pki::served(&api, set.as_ref(), health.as_ref()));
                let reported = reported::replica(health.as_ref(), condition, tls_pending, &cluster, local_time());
                ((id, [served, zones, reported].concat()), health)
            });
        }
        let mut checks = reported::clocks(status, local_time());
        let (results, reports): (Vec<_>, Vec<_>) = tasks.join_all().await.into_iter().unzip();
        checks.extend(pki::chain(authorities.as_ref(), local_time()));
        checks.extend(merge(results));
        dnssec::merge_silence(&mut checks, reports.len());
        checks.extend(reported::zones_without_primary(&reports, &self.cluster));
        checks
    }

    /// Validates the CA chain, and the CRL and TSA certificate that each of `replicas` serves. Adds what each reports
    /// about its TLS certificate.
    #[doc(hidden)]
    pub async fn pki_checks(&self, replicas: ReplicaSet) -> Vec<Check> {
        let authorities = self.best_authorities().await.map(|agreed| agreed.body);
        let mut tasks = JoinSet::new();
        for id in replicas.iter() {
            let (api, set) = (self.endpoint(id), authorities.as_ref().ok().cloned());
            tasks.spawn(async move {
                let diagnosis = api.diagnosis().await;
                let tls_pending = diagnosis.as_ref().is_ok_and(|it| it.tls_pending);
                let health = diagnosis.map(|it| it.health);
                let mut checks = pki::served(&api, set.as_ref(), health.as_ref()).await;
                checks.extend(health.ok().map(|health| reported::tls(&health, tls_pending, local_time())));
                (id, checks)
            });
        }
        [pki::chain(authorities.as_ref(), local_time()), merge(tasks.join_all().await)].concat()
    }

    fn endpoint(&self, id: ReplicaId) -> Endpoint {
        Endpoint { transport: self.transport.in_current_epoch(), replica: id }
    }
}

/// Combines identical results of different replicas, and keeps those with the same subject adjacent.
fn merge(mut results: Vec<(ReplicaId, Vec<Check>)>) -> Vec<Check> {
    results.sort_by_key(|(id, _)| *id);
    let mut merged: Vec<Check> = Vec::new();
    for (id, checks) in results {
        for check in checks {
            let same = merged
                .iter()
                .position(|it| (&it.subject, it.level, &it.detail) == (&check.subject, check.level, &check.detail));
            let index = same.unwrap_or_else(|| {
                let index = merged
                    .iter()
                    .rposition(|it| it.subject.name == check.subject.name)
                    .map_or(merged.len(), |last| last + 1);
                merged.insert(index, check);
                index
            });
            merged[index].replicas.insert(id);
        }
    }
    merged
}

/// One replica's HTTP API.
struct Endpoint {
    transport: Transport,
    replica: ReplicaId,
}

/// Why a resource could not be fetched.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Unavailable {
    NotFound,
    Failed,
}

impl Endpoint {
    async fn get(&self, path: &str) -> Result<Bytes, Unavailable> {
        match self.transport.get(self.replica, path, MAX_ANSWER, Duration::from_millis(REQUEST_TIMEOUT_MS)).await {
            Some((StatusCode::OK, body)) => Ok(body),
            Some((StatusCode::NOT_FOUND, _)) => Err(Unavailable::NotFound),
            _ => Err(Unavailable::Failed),
        }
    }

    /// Older releases do not have this route.
    async fn diagnosis(&self) -> Result<Diagnosis, Unavailable> {
        serde_json::from_slice(&self.get("/v1/health").await?).map_err(|_| Unavailable::Failed)
    }
}
