//! Validates each zone's SOA, DNSKEY and heartbeat RRsets as a resolver would (RFC 4035 §5.3).

use tokio::task::JoinSet;

use super::{Check, Level, Rank, Subject};
use crate::connecting::configuration::current::Current;
use crate::connecting::proxy::Proxy;
use crate::local_time;
use crate::relying::check::{Finding, overdue, proven_heartbeat};
use crate::relying::dns_query::{Proven, Reply, ask};
use torrens_core::committee::ReplicaId;
use torrens_core::time::Timestamp;
use torrens_registry::ca::lifetime::Lifetime;
use torrens_registry::signing::heartbeat;
use torrens_registry::signing::policy::unfold;
use torrens_zone::name::Name;
use torrens_zone::rrset::Rtype;

pub(super) async fn zones(cluster: &Current, id: ReplicaId) -> Vec<Check> {
    let Some(server) = cluster.replicas.get(id.index()).map(|replica| cluster.dns_route(replica.dns)) else {
        return Vec::new();
    };
    let mut checks = Vec::new();
    for zone in &cluster.zones {
        let (apex, keys) = (&zone.name, cluster.dnskeys(zone));
        let (soa, dnskey, heartbeat) = tokio::join!(
            ask(server, apex, &keys, apex, Rtype::SOA),
            ask(server, apex, &keys, apex, Rtype::DNSKEY),
            async { Some(ask(server, apex, &keys, &heartbeat::name(apex)?, Rtype::TXT).await) },
        );
        if soa == Reply::Silent {
            checks.push(match Proxy::refusal(server).await {
                Some(refusal) => forbidden(&refusal),
                None => silent().result(Level::Failed, format!("does not answer at {server}")),
            });
            break;
        }
        // A zone's policy can disable the heartbeat.
        let heartbeat = heartbeat.filter(|reply| !matches!(reply, Reply::Nothing(_)));
        let now = local_time();
        checks.push(signatures(apex, [&soa, &dnskey].into_iter().chain(&heartbeat), now));
        if let Some((_, heartbeat)) = heartbeat.as_ref().and_then(proven_heartbeat) {
            let subject = Subject::new(format!("heartbeat of {apex}"), "check that a quorum of replicas is connected")
                .ranked(Rank::Symptom);
            checks.push(match overdue(heartbeat, now) {
                Some(_) => subject.result(Level::Warning, format!("is overdue: it was signed at {}", heartbeat.time)),
                None => subject.result(Level::Ok, "is current"),
            });
        }
    }
    checks
}

fn silent() -> Subject {
    Subject::new("DNS service", "check the replica's listen address and firewall").ranked(Rank::Symptom)
}

fn forbidden(refusal: &str) -> Check {
    let remedy = "allow CONNECT to the DNS port in the proxy (docs/relying/proxies.md), or check from another network";
    let subject = Subject::new("DNS service", remedy).ranked(Rank::Symptom);
    subject.result(Level::Failed, format!("is unreachable from this host, both directly and {refusal}"))
}

/// Unstable: the result if the proxy refuses the DNS port of any server in `findings`.
#[doc(hidden)]
pub async fn dns_refusal(findings: &[Finding]) -> Option<Check> {
    // A finding has the refusal only as text, and cannot gain a field, so this asks again. If a replica's API is silent
    // too, the DNS port is not the cause.
    let is_probed = |it: &&Finding| it.word.is_some() || it.server.api.is_none();
    let probes: JoinSet<_> = findings.iter().filter(is_probed).map(|it| Proxy::refusal(it.server.dns)).collect();
    probes.join_all().await.into_iter().flatten().next().as_deref().map(forbidden)
}

/// Replaces the checks that blame each replica with one about the local network, if all `asked` replicas were silent.
pub(super) fn merge_silence(checks: &mut Vec<Check>, asked: usize) {
    let silent = silent();
    if asked > 1 && checks.iter().filter(|check| check.subject == silent).count() == asked {
        checks.retain(|check| check.subject != silent);
        checks.push(no_dns_answer());
    }
}

/// The result if no server answers over DNS.
pub fn no_dns_answer() -> Check {
    let remedy = "check the local network first: it may block DNS to other servers than its resolver. If other networks \
                  get no answer either, check the replicas' listen addresses and firewalls";
    Subject::new("DNS service", remedy).result(Level::Failed, "of every replica is unreachable from this host")
}

/// The answers at the published address are the predecessor's, and say nothing about this replica.
pub(super) fn standby(port: u16) -> Check {
    let remedy =
        "introduce the new DNSSEC keys with `torrens zone introduce`, and then switch (docs/on-call/successor.md)";
    let subject = Subject::new("DNS service", remedy).ranked(Rank::Replica);
    subject.result(Level::Warning, format!("is in standby on port {port}"))
}

fn signatures<'a>(apex: &Name, replies: impl Iterator<Item = &'a Reply>, now: Timestamp) -> Check {
    let remedy = "validating resolvers reject these answers; check the clocks and run `torrens check ZONE`";
    let subject = Subject::new(format!("DNSSEC signature of {apex}"), remedy).ranked(Rank::Symptom);
    let mut common = Lifetime { not_before: Timestamp(0), not_after: Timestamp(u64::MAX) };
    for reply in replies {
        let valid = match reply {
            Reply::Proven(proven) => lifetime(proven, now),
            Reply::Forged(why) | Reply::Nothing(why) => {
                return subject.result(Level::Failed, format!("is bogus: {why}"));
            }
            Reply::NotServed(why) => return subject.result(Level::Failed, format!("is not served: {why}")),
            Reply::Silent => return subject.result(Level::Failed, "is not served: a query timed out"),
        };
        common.not_before = common.not_before.max(valid.not_before);
        common.not_after = common.not_after.min(valid.not_after);
    }
    // The early warning comes from `troubles`, which knows the earliest expiration of all RRsets.
    subject.lifetime(common, 0, now)
}

/// An RRSIG's validity period, with its 32-bit times resolved relative to `now` (RFC 4034 §3.1.5).
#[doc(hidden)]
pub fn lifetime(proven: &Proven, now: Timestamp) -> Lifetime {
    let time = |seconds| Timestamp(0).later_by(unfold(seconds, now));
    Lifetime { not_before: time(proven.validity.inception), not_after: time(proven.validity.expiration) }
}
