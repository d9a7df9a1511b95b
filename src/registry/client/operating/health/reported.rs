//! Evaluates what replicas report about themselves. A Byzantine replica can make up its own results, but no others.

use super::condition::Condition;
use super::{Check, Intent, Level, Rank, Subject, Unavailable, sanitized};
use crate::limits::{CLOCKS_DIFFER_MS, ORDERING_STALL_S, SIGNING_STALL_S};
use crate::report::health::{HealthReport, PrimaryHealth};
use crate::{Cluster, Status};
use torrens_core::time::Timestamp;

/// Seconds without progress that count as a stall.
const ADOPTION_STALL: u64 = 300;
/// The warning starts in the last sixth of a TLS certificate's lifetime. Renewal is normally due with a third left.
const TLS_LEAD_DIVISOR: u64 = 6;
/// Reasons shown for a pending version.
const MAX_REASONS: usize = 8;

/// Compares consensus time and the replicas' median clock with the local clock.
pub(super) fn clocks(status: &Status, now: Timestamp) -> Vec<Check> {
    // Consensus time advances only with commits, so it is normally behind in an idle cluster.
    let time = status.cluster.agreed_time;
    let subject =
        Subject::new("consensus time", "check the local clock, then see TorrensConsensusTimeAhead in the runbook")
            .ranked(Rank::Time);
    let consensus = match time.0.saturating_sub(now.0) {
        0..=CLOCKS_DIFFER_MS => subject.result(Level::Ok, "is not ahead of the local clock"),
        ahead => subject.result(Level::Failed, format!("is {} s ahead of the local clock", ahead / 1000)),
    };
    let subject =
        Subject::new("local clock", "check time synchronization on this host and on the replicas").ranked(Rank::Time);
    let local = match status.median_clock().map(|median| median.0.abs_diff(now.0)) {
        None => subject.result(Level::Skipped, "cannot be compared: no replica reports its clock"),
        Some(0..=CLOCKS_DIFFER_MS) => subject.result(Level::Ok, "agrees with the replicas' clocks"),
        Some(offset) => {
            subject.result(Level::Warning, format!("differs from the replicas' clocks by {} s", offset / 1000))
        }
    };
    vec![consensus, local]
}

pub(super) fn replica(
    health: Result<&HealthReport, &Unavailable>,
    condition: Condition,
    tls_pending: bool,
    cluster: &Cluster,
    now: Timestamp,
) -> Vec<Check> {
    let remedy = if condition == Condition::Halted {
        Condition::Halted.remedy()
    } else {
        "check the replica's links to its peers, its disk and its load, and `journalctl -u torrens-replica`"
    };
    let subject = |name: &str| Subject::new(name, remedy).ranked(Rank::Symptom);
    let health = match health {
        Ok(health) => health,
        Err(Unavailable::NotFound) => {
            let detail = "needs a newer release: stalls, primaries and TLS are not checked";
            return vec![subject("health report").result(Level::Skipped, detail)];
        }
        Err(Unavailable::Failed) => {
            return vec![subject("health report").result(Level::Warning, "could not be fetched")];
        }
    };
    let stall = |name: &str, seconds: u64, limit: u64| {
        if seconds > limit {
            let remedy = format!("{remedy}. If the cluster is waiting for a lagging member, start with that member");
            Subject { remedy: remedy.into(), ..subject(name) }
                .result(Level::Failed, format!("has been stalled for more than {limit} s"))
        } else {
            subject(name).result(Level::Ok, "is not stalled")
        }
    };
    let readiness =
        Subject::new("replica", condition.remedy()).ranked(condition.rank()).with_intent(condition.intent());
    let mut checks = vec![
        match &health.not_ready {
            Some(why) => readiness.result(Level::Failed, format!("is not ready: {}", sanitized(why))),
            None => readiness.result(Level::Ok, "is ready"),
        },
        stall("ordering of operations", health.ordering_stalled_seconds, ORDERING_STALL_S),
        stall("signing queue", health.signing_stalled_seconds, SIGNING_STALL_S),
        tls(health, tls_pending, now),
        system_clock(health),
    ];
    if health.unerased_shares {
        let remedy = "run `torrens operator erase-shares --key-copy DIR`, with the directory of your copy";
        checks.push(Subject::new("file secrets.key", remedy).result(Level::Warning, "has shares of an earlier epoch"));
    }
    let primaries = cluster.zones.iter().filter_map(|zone| health.primaries.iter().find(|it| it.zone == zone.name));
    checks.extend(primaries.flat_map(|it| [Some(primary(it)), pending_version(it, now)]).flatten());
    checks
}

fn system_clock(health: &HealthReport) -> Check {
    let subject =
        Subject::new("system clock", "correct the clock; if it is right, see TorrensClockRejected in the runbook")
            .ranked(Rank::Replica);
    match health.clock_rejected_seconds {
        0 => subject.result(Level::Ok, "has not jumped"),
        seconds => subject.result(Level::Failed, format!("jumped {seconds} s ahead and is being ignored")),
    }
}

pub(super) fn tls(health: &HealthReport, is_pending: bool, now: Timestamp) -> Check {
    let subject = Subject::new("TLS certificate", "see TorrensTlsRenewalFailing in the runbook, and the replica's log");
    let problem = health.tls_problem.as_deref().map(sanitized);
    // Only a replica that is ready orders certificates.
    let is_symptom = health.not_ready.is_some() || problem.is_none();
    let subject = if is_symptom { subject.ranked(Rank::Symptom) } else { subject };
    match (health.tls_certificate, problem) {
        (Some(lifetime), problem) => {
            let length = lifetime.not_after.seconds().saturating_sub(lifetime.not_before.seconds());
            let check = subject.lifetime(lifetime, length / TLS_LEAD_DIVISOR, now);
            let Some(problem) = problem else { return check };
            Check {
                level: check.level.max(Level::Warning),
                detail: format!("{}, but {problem}", check.detail),
                ..check
            }
        }
        (None, Some(problem)) => {
            let level = if health.tls_configured { Level::Failed } else { Level::Skipped };
            subject.result(level, format!("cannot be obtained: {problem}"))
        }
        (None, None) if health.tls_configured && is_pending => {
            let remedy =
                "wait for the replica to obtain it from the cluster's CA; if this persists, see the replica's log";
            Subject { remedy: remedy.into(), ..subject }.result(Level::Warning, "has not been issued yet")
        }
        (None, None) if health.tls_configured => {
            let remedy = "correct the `certificate` and `key` files of replica.toml, whose error is in the replica's log; \
                          without them, wait for the replica to order its first certificate";
            Subject::new(subject.name, remedy).result(Level::Failed, "could not be loaded")
        }
        (None, None) => subject.result(Level::Skipped, "is not configured"),
    }
}

fn primary(primary: &PrimaryHealth) -> Check {
    let subject = |remedy: &'static str| Subject::new(format!("primary of {}", primary.zone), remedy);
    let connection = subject("check that the primary is running and allows transfers with this replica's TSIG key");
    if !primary.configured {
        return connection.result(Level::Skipped, "is not configured");
    }
    if let Some(error) = &primary.error {
        let since = primary.last_success.map_or("the replica started".into(), |time| time.to_string());
        return connection.result(Level::Failed, format!("has been unavailable since {since}: {}", sanitized(error)));
    }
    let Some(serial) = primary.serial else {
        return connection.result(Level::Warning, "has not completed a transfer yet");
    };
    let adopted = primary.adopted_serial;
    let (problem, remedy) = if primary.serial_regressed {
        let newest = primary.pending.as_ref().map_or(("adopted", adopted), |version| ("pending", version.serial));
        (
            format!("is older than the {} serial {}", newest.0, newest.1),
            "raise the serial on the primary, or accept it with `torrens proposal new reset-serial`",
        )
    } else if let Some(why) = &primary.rejected {
        (format!("was rejected: {}", sanitized(why)), "correct the zone on the primary and raise its serial")
    } else if primary.unadopted_seconds > ADOPTION_STALL && primary.pending.is_none() {
        (
            format!("has not been adopted: the cluster is still at {adopted}"),
            "check that at least f + 1 replicas transfer identical content",
        )
    } else {
        return connection.result(Level::Ok, format!("serves serial {serial}; the cluster has adopted {adopted}"));
    };
    let intent = primary.serial_regressed.then(|| Intent::propose("reset-serial"));
    subject(remedy).with_intent(intent).result(Level::Failed, format!("serves serial {serial}, which {problem}"))
}

fn pending_version(primary: &PrimaryHealth, now: Timestamp) -> Option<Check> {
    let version = primary.pending.as_ref()?;
    let remedy = "correct the zone on the primary and raise its serial, or run `torrens proposal new release-version`";
    let subject = Subject::new(format!("version {} of {}", version.serial, primary.zone), remedy)
        .with_intent(Some(Intent::propose("release-version")));
    let reasons: Vec<String> = version.reasons.iter().take(MAX_REASONS).map(|reason| sanitized(reason)).collect();
    let (level, state) = match version.held {
        true => (Level::Failed, "held"),
        false if version.since.later_by(ADOPTION_STALL) < now => (Level::Failed, "waiting"),
        false => (Level::Ok, "waiting"),
    };
    Some(subject.result(level, format!("has been {state} since {}: {}", version.since, reasons.join("; "))))
}

/// Some replicas may do without a primary, but a zone that no replica polls can never change.
pub(super) fn zones_without_primary(reports: &[Result<HealthReport, Unavailable>], cluster: &Cluster) -> Vec<Check> {
    let unpolled = cluster.zones.iter().filter(|zone| {
        let lacks = |report: &HealthReport| report.primaries.iter().any(|it| it.zone == zone.name && !it.configured);
        reports.iter().all(|report| report.as_ref().is_ok_and(lacks))
    });
    let remedy = "add a [[primary]] table to replica.toml on at least f + 1 replicas";
    let subjects = unpolled.map(|zone| Subject::new(format!("primary of {}", zone.name), remedy));
    subjects.map(|subject| subject.result(Level::Failed, "is not configured on any reachable replica")).collect()
}
