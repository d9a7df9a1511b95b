//! Asks every replica once for its diagnosis, and finds out why the others give none.
//!
//! A survey needs no agreement, so it has a result however many replicas are down.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::net::SocketAddr;
use std::time::Duration;

use axum::http::StatusCode;
use tokio::net::{TcpStream, lookup_host};
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::condition::{Condition, Outage};
use super::problem::{Problem, Rank};
use super::procedures::{CaGoal, Goal, Intent, Target};
use super::{Check, Level, Subject, sanitized};
use crate::connecting::cluster::Replica;
use crate::connecting::fetch::get_over;
use crate::connecting::older_replicas;
use crate::connecting::proxy::Proxy;
use crate::limits::{DIAGNOSIS_TIMEOUT_MS, MAX_ANSWER, MAX_HEALTH_FINDINGS, MAX_OUTCOME_ANSWER, SURVEY_TIMEOUT_MS};
use crate::operating::diagnosis::Trouble;
use crate::report::health::{Diagnosis, Finding};
use crate::{Client, Refused, Transport};
use torrens_core::committee::{Committee, ReplicaId, ReplicaSet};
use torrens_core::time::Timestamp;
use torrens_zone::name::Name;

const WITHIN: Duration = Duration::from_millis(SURVEY_TIMEOUT_MS);

/// What each replica of one epoch answered.
pub struct Survey {
    pub(super) committee: Committee,
    pub(super) replies: BTreeMap<ReplicaId, Reply>,
}

pub(super) enum Reply {
    /// Empty if the replica's release has no health report.
    Diagnosis(Box<Diagnosis>),
    /// It proved its key, but refused the request.
    Refused(StatusCode, Trouble, Condition),
    /// With the proxy's error, if it refused the connection.
    Unreachable(Trouble, Silence, Option<String>),
}

/// Why a replica gives no authenticated reply.
pub(super) enum Silence {
    PortClosed,
    /// Without authentication, it reports a condition in which it cannot prove its link key.
    Keyless(Condition),
    Other,
}

impl Client {
    /// Asks all replicas for their diagnosis, once each.
    #[doc(hidden)]
    pub async fn survey(&self) -> Survey {
        self.survey_until(|_| false).await
    }

    /// Stops waiting for further replies once those so far are `enough`.
    pub(super) async fn survey_until(&self, enough: impl Fn(&Survey) -> bool) -> Survey {
        let enough = &enough;
        self.across_epochs(|transport| async move {
            let mut survey = Survey { committee: transport.committee().clone(), replies: BTreeMap::new() };
            let mut tasks: JoinSet<_> = survey.committee.ids().map(|id| ask(transport.clone(), id)).collect();
            while !enough(&survey)
                && let Some(reply) = tasks.join_next().await
            {
                survey.replies.extend(reply.ok());
            }
            survey
        })
        .await
    }
}

async fn ask(transport: Transport, id: ReplicaId) -> (ReplicaId, Reply) {
    let answer = transport.get(id, "/v1/health", MAX_ANSWER, Duration::from_millis(DIAGNOSIS_TIMEOUT_MS)).await;
    let replica = &transport.members().replicas[id.index()];
    let trouble = |what, remedy: &str| Trouble { replica: Some(id), what, remedy: remedy.into() };
    let reply = match answer {
        Some((StatusCode::OK, body)) => Reply::Diagnosis(serde_json::from_slice(&body).unwrap_or_default()),
        Some((StatusCode::NOT_FOUND, _)) => Reply::Diagnosis(Box::default()),
        Some((status, body)) => {
            let why = message(&body).unwrap_or_else(|| status.to_string());
            let condition = match status {
                StatusCode::SERVICE_UNAVAILABLE => Condition::of_problem(&body),
                _ => Condition::Undisclosed,
            };
            let (what, remedy) = match status {
                StatusCode::SERVICE_UNAVAILABLE => ("is not ready", condition.remedy()),
                StatusCode::FORBIDDEN => {
                    ("refuses this client", "ask from a network that `status` under [http] in its replica.toml allows")
                }
                _ => ("refuses the request", "try again, and see the replica's log if this persists"),
            };
            Reply::Refused(status, trouble(format!("{what}: {why}"), remedy), condition)
        }
        None => {
            let local = connect(transport.cluster().local(id).map(|it| it.api).as_slice()).await;
            let ((why, remedy, silence), refusal) = match local {
                Ok(local) => (why_no_answer(local, &replica.api).await, None),
                Err(_) => why_unreachable(replica).await,
            };
            Reply::Unreachable(trouble(format!("does not answer at {}: {why}", replica.api), remedy), silence, refusal)
        }
    };
    (id, reply)
}

/// The message of a problem document.
pub(crate) fn message(body: &[u8]) -> Option<String> {
    serde_json::from_slice::<Refused>(body).ok().map(|problem| sanitized(&problem.message))
}

/// The cause of a failure, its remedy and its class.
type Cause = (String, &'static str, Silence);

/// Repeats the steps of a failed request one by one, to see which fails. Also returns the proxy's refusal.
async fn why_unreachable(replica: &Replica) -> (Cause, Option<String>) {
    let direct = async {
        if let Ok(Ok(sockets)) = timeout(WITHIN, lookup_host(&replica.api)).await {
            return (String::new(), connect(&sockets.collect::<Vec<_>>()).await);
        }
        // Requests then go to the replica's IP address.
        let port = replica.api.rsplit(':').next().and_then(|port| port.parse().ok());
        let fallback = SocketAddr::new(replica.dns.ip(), port.unwrap_or_default());
        (format!("its host name does not resolve, and at {fallback} "), connect(&[fallback]).await)
    };
    let (mut context, mut stream) = direct.await;
    let mut refusal = None;
    if let Some(proxy) = Proxy::for_target(&replica.api).filter(|_| stream.is_err()) {
        match proxy.probe(&replica.api).await {
            Ok(tunnel) => (context, stream) = (proxy.error(""), Ok(tunnel)),
            Err(error) => {
                context = format!("{}; without the proxy, {context}", error.message);
                refusal = error.is_refusal().then_some(error.message);
            }
        }
    }
    let (why, remedy, silence) = match stream {
        Ok(stream) => why_no_answer(stream, &replica.api).await,
        Err(cause) => cause,
    };
    ((context + &why, remedy, silence), refusal)
}

async fn connect(sockets: &[SocketAddr]) -> Result<TcpStream, Cause> {
    const PATH: &str = "check that the host is up (`systemctl status torrens-replica`), and the route and the firewall";
    match timeout(WITHIN, TcpStream::connect(sockets)).await {
        Ok(Ok(stream)) => Ok(stream),
        Ok(Err(error)) if error.kind() == ErrorKind::ConnectionRefused => {
            Err(("the port is closed".into(), Condition::Unreachable.remedy(), Silence::PortClosed))
        }
        Ok(Err(error)) => Err((format!("the connection failed: {error}"), PATH, Silence::Other)),
        Err(_) => Err(("the connection timed out".into(), PATH, Silence::Other)),
    }
}

async fn why_no_answer(stream: TcpStream, api: &str) -> Cause {
    const HUNG: &str = "check whether the process is stopped or overloaded (`systemctl status torrens-replica`)";
    const KEY: &str = "follow the replica's own advice or its log. If it has none, check that this address and the \
                       cluster file are current (`torrens trust refresh --from HOST:PORT`)";
    // A replica that has lost its keys can explain that only without TLS.
    let unproven = "the server there did not prove this member's link key";
    let response = timeout(WITHIN, get_over(stream, api, "/readyz", MAX_OUTCOME_ANSWER)).await;
    match response.ok().and_then(Result::ok).map(|(_, body)| (message(&body), Condition::of_problem(&body))) {
        Some((Some(reason), condition)) => {
            let why = format!("{unproven}. Without authentication, it reports: {reason}");
            match condition {
                Condition::LockedOut | Condition::Rejoining | Condition::LacksLinkKey => {
                    (why, condition.remedy(), Silence::Keyless(condition))
                }
                _ => (why, KEY, Silence::Other),
            }
        }
        Some((None, _)) => (format!("{unproven} in time"), KEY, Silence::Other),
        None => ("the port is open, but the server does not respond".into(), HUNG, Silence::Other),
    }
}

impl Survey {
    /// Unstable: whether the replica takes part in consensus, and why not.
    #[doc(hidden)]
    pub fn condition(&self, id: ReplicaId) -> Condition {
        match self.replies.get(&id) {
            Some(Reply::Diagnosis(it)) => match Condition::of_diagnosis(it) {
                Condition::Ready if it.outranked_by.is_some() => Condition::Outranked,
                condition => condition,
            },
            Some(Reply::Refused(_, _, condition) | Reply::Unreachable(_, Silence::Keyless(condition), _)) => *condition,
            Some(Reply::Unreachable(..)) | None => Condition::Unreachable,
        }
    }

    pub(crate) fn is_port_closed(&self, id: ReplicaId) -> bool {
        matches!(self.replies.get(&id), Some(Reply::Unreachable(_, Silence::PortClosed, _)))
    }

    /// Unstable: why there is no quorum, if the replicas' conditions rule one out.
    #[doc(hidden)]
    pub fn outage(&self) -> Option<Problem> {
        Some(Outage::of(&self.committee, |id| self.condition(id))?.problem(&self.committee))
    }

    /// Unstable: the problem to report if no replica answers. This host's network is then the likelier cause.
    #[doc(hidden)]
    pub fn isolation(&self) -> Option<Problem> {
        const LOCAL: &str = "check the local network first: the connection, the firewall, and HTTPS_PROXY if this host \
                             needs a proxy (docs/relying/proxies.md)";
        const PROXY: &str = "check the proxy first: it must accept the user name and password in that variable, and \
                             allow CONNECT to the API port (docs/relying/proxies.md)";
        if self.committee.ids().any(|id| self.condition(id) != Condition::Unreachable) {
            return None;
        }
        let is_any_closed = self.committee.ids().any(|id| self.is_port_closed(id));
        // A refused connection shows that packets arrive somewhere, so the replicas may really be down.
        let (what, otherwise) = match self.outage().filter(|_| is_any_closed) {
            Some(outage) => (
                "either a firewall rejects its connections, or all are down and there is no quorum",
                format!("If other networks cannot reach the replicas either, {}", outage.trouble.remedy),
            ),
            None => (
                "the state of the cluster is unknown",
                "Then try from another network. If the replicas have moved, run `torrens trust refresh --from \
                 HOST:PORT`"
                    .into(),
            ),
        };
        let refusal = |id: ReplicaId| match self.replies.get(&id) {
            Some(Reply::Unreachable(_, _, refusal)) => refusal.clone(),
            _ => None,
        };
        let refusals: Option<Vec<String>> = self.committee.ids().map(refusal).collect();
        let (what, remedy) = match refusals.unwrap_or_default().first() {
            Some(refusal) => {
                (format!("no replica's API answers this host, directly or {refusal}"), format!("{PROXY}. {otherwise}"))
            }
            None => (format!("no replica's API answers this host: {what}"), format!("{LOCAL}. {otherwise}")),
        };
        Some(Problem { replicas: self.committee.everybody(), ..Problem::new(Rank::Quorum, None, what, remedy) })
    }

    /// Unstable: like [`Self::trouble_of`], with its rank.
    #[doc(hidden)]
    pub fn problem_of(&self, id: ReplicaId) -> Option<Problem> {
        let condition = self.condition(id);
        Some(Problem { intent: condition.intent(), ..Problem::ranked(condition.rank(), self.trouble_of(id)?) })
    }

    /// Unstable: the median of the replicas' earliest RRSIG expirations.
    #[doc(hidden)]
    pub fn signed_until(&self) -> Option<Timestamp> {
        let mut times: Vec<_> = self.diagnoses().filter_map(|(_, diagnosis)| diagnosis.signed_until).collect();
        times.sort_unstable();
        times.get(times.len().checked_sub(1)? / 2).copied()
    }

    pub(crate) fn diagnoses(&self) -> impl Iterator<Item = (ReplicaId, &Diagnosis)> {
        self.replies.iter().filter_map(|(&id, reply)| match reply {
            Reply::Diagnosis(diagnosis) => Some((id, &**diagnosis)),
            _ => None,
        })
    }

    /// Whether the replica delivered its diagnosis.
    pub fn has_answered(&self, id: ReplicaId) -> bool {
        matches!(self.replies.get(&id), Some(Reply::Diagnosis(_)))
    }

    /// Whether f + 1 replicas answer, or will when they have started.
    pub fn expects_agreement(&self) -> bool {
        let is_running = |reply: &Reply| match reply {
            Reply::Diagnosis(diagnosis) => !diagnosis.serve_only && diagnosis.outranked_by.is_none(),
            Reply::Refused(status, ..) => *status != StatusCode::FORBIDDEN,
            Reply::Unreachable(..) => false,
        };
        self.committee.is_kernel(self.replies.iter().filter(|(_, it)| is_running(it)).map(|(&id, _)| id).collect())
    }

    /// Unstable: whether f + 1 replicas report that they have halted.
    #[doc(hidden)]
    pub fn has_halted(&self) -> bool {
        let halted = self.diagnoses().filter(|(_, it)| Condition::of_diagnosis(it) == Condition::Halted);
        self.committee.is_kernel(halted.map(|(id, _)| id).collect())
    }

    /// Why the replica is unreachable or not ready, if it is.
    pub fn trouble_of(&self, id: ReplicaId) -> Option<Trouble> {
        match self.replies.get(&id)? {
            Reply::Diagnosis(diagnosis) => {
                let what = format!("is not ready: {}", sanitized(diagnosis.health.not_ready.as_ref()?));
                Some(Trouble { replica: Some(id), what, remedy: self.condition(id).remedy().into() })
            }
            Reply::Refused(_, trouble, _) | Reply::Unreachable(trouble, ..) => Some(trouble.clone()),
        }
    }

    /// Why `from` has no link to `to`, if it says so.
    pub(crate) fn link_error(&self, from: ReplicaId, to: ReplicaId) -> Option<String> {
        let (_, diagnosis) = self.diagnoses().find(|(id, _)| *id == from)?;
        diagnosis.link_errors.get(&to.0).map(|error| sanitized(error))
    }

    /// Each replica's findings about itself, and those about the cluster that f + 1 replicas share. `zone` excludes the
    /// findings about other zones.
    pub fn findings(&self, zone: Option<&Name>) -> Vec<Check> {
        let mut all: Vec<(Finding, ReplicaSet)> = Vec::new();
        for (id, diagnosis) in self.diagnoses() {
            for finding in
                diagnosis.findings.iter().take(MAX_HEALTH_FINDINGS).cloned().map(older_replicas::complete_finding)
            {
                match all.iter_mut().find(|(known, _)| *known == finding) {
                    Some((_, replicas)) => _ = replicas.insert(id),
                    None => all.push((finding, [id].into_iter().collect())),
                }
            }
        }
        all.retain(|(finding, replicas)| finding.local || self.committee.is_kernel(*replicas));
        all.retain(|(finding, _)| zone.zip(finding.zone.as_ref()).is_none_or(|(wanted, zone)| wanted == zone));
        let check = |(finding, replicas): (Finding, ReplicaSet)| {
            // A single replica's claim must not look like a verdict on the cluster.
            let level = if finding.failed && !finding.local { Level::Failed } else { Level::Warning };
            let intent = finding.proposal.as_deref().map(|kind| match (kind, finding.root) {
                ("root-reshared", Some(root)) => Intent::propose_for(kind, Target::Root(root)),
                _ => Intent::propose(kind),
            });
            let subject = Subject::new(sanitized(&finding.subject), sanitized(&finding.remedy)).with_intent(intent);
            let subject = match finding.kind.as_str() {
                "impersonation" | "signer-suspended" => subject.ranked(Rank::Fault),
                "key-shares" => subject.ranked(Rank::Symptom),
                "divergence" => {
                    let condition = if finding.failed { Condition::Diverged } else { Condition::HistoryConflict };
                    Subject { causes: Some(condition), ..subject.ranked(Rank::Symptom) }
                }
                "root-holders" => Subject { goal: finding.root.map(CaGoal::ShareRoot).map(Goal::Ca), ..subject },
                "parent-wait" => {
                    Subject { goal: finding.zone.clone().map(Goal::ZoneKey), ds_of: finding.zone.clone(), ..subject }
                }
                "parent-other" => Subject { ds_of: finding.zone.clone(), ..subject },
                "parent-ds" if finding.failed => Subject { ds_of: finding.zone.clone(), ..subject },
                _ => subject,
            };
            let replicas = if finding.local { replicas } else { ReplicaSet::EMPTY };
            Check { replicas, ..subject.result(level, sanitized(&finding.detail)) }
        };
        all.into_iter().map(check).collect()
    }
}
