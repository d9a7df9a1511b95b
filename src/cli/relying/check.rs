//! `torrens check`

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use serde_json::{Value, json};
use tokio::time::timeout;

use crate::cli::support::cluster::{
    CLUSTER_FILE, absolute_name, client_with_default_state, file_or_default, zone_named,
};
use crate::cli::support::operation::local_time;
use crate::cli::support::output::{Exit, Failure, Report, table};
use crate::cli::support::views::{checks, problems};
use crate::limits::REQUEST_TIMEOUT_MS;
use torrens_client::check::{Finding, Server, Verdict, replicas};
use torrens_client::health::{Check, Level, dns_refusal, exposed_keys, no_dns_answer};
use torrens_core::committee::ReplicaSet;
use torrens_core::time::Timestamp;
use torrens_zone::name::Name;

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  torrens check names.example. --trust cluster.toml
  torrens check names.example. --trust cluster.toml --json | jq -r .verdict
  torrens check names.example. --trust cluster.toml --server 192.0.2.1:53

Queries every replica for the zone's SOA, DNSKEY and heartbeat records and for its latest signed state root. Also checks
the CA chain, the CRLs and the TSA certificate. Everything is validated against the local clock and the cluster's
current keys, which are proven from the cluster file. The parent's DS records are taken as f + 1 replicas report them,
and each replica's TLS certificate as it does. Use --server to compare secondaries with the replicas, and to validate
a sample of their denials. A warning, such as for an exposed key, does not change the exit code.

Columns:
  serial           SOA serial that the server serves
  heartbeat age    time since the cluster signed the heartbeat record that the server serves
  RRSIG left       time until the first of the checked signatures expires
  signed height    commits covered by the replica's latest signed state root
  claimed height   commits that the replica says it has executed; unverified

Verdicts and exit codes (the worst verdict counts):
  0 healthy      serves the latest version with valid signatures and a current heartbeat
  4 silent       does not answer; if no server does, check the local network
  5 lagging      serves authentic data that is outdated, expired, not yet valid or given up in a forced recovery; or a
                 certificate, CRL or DS is invalid
  6 withholding  answers, but does not serve data that it should have
  7 forging      serves invalid signatures, or denies records that exist
  8 divergent    two signed state roots conflict; keep the --json output as evidence
Exit code 2 means invalid arguments or an invalid cluster file.")]
pub struct Args {
    /// Zone to check
    #[arg(value_name = "ZONE", value_parser = absolute_name)]
    zone: Name,
    /// Cluster file with replica addresses and trust anchors [default: the one saved by `torrens trust add`]
    #[arg(long, value_name = "FILE", alias = "cluster", env = CLUSTER_FILE)]
    trust: Option<PathBuf>,
    /// Another server of the zone to compare; repeat for several
    #[arg(long = "server", value_name = "ADDRESS:PORT")]
    servers: Vec<SocketAddr>,
}

impl Args {
    pub async fn run(self) -> Result<Report, Failure> {
        let client =
            client_with_default_state(crate::cli::support::cluster::load(&file_or_default(self.trust.as_deref())?)?)?;
        if zone_named(client.cluster(), &self.zone).is_err() {
            client.refresh_after_miss().await;
        }
        // The replicas' responses can reveal new addresses or keys, which invalidate the findings.
        let (findings, committee) = loop {
            let (revision, cluster) = (client.configuration_revision(), client.cluster());
            let mut servers = replicas(cluster);
            servers.extend(self.servers.iter().map(|dns| Server { label: dns.to_string(), dns: *dns, api: None }));
            let findings = client.check(zone_named(cluster, &self.zone)?, servers, local_time).await;
            if client.configuration_revision() == revision {
                break (findings, &cluster.committee);
            }
        };
        let answers = |finding: &Finding| finding.verdict != Verdict::Silent || finding.word.is_some();
        let answering: ReplicaSet = committee.ids().filter(|id| answers(&findings[id.index()])).collect();
        // Without agreeing replicas there is no report to wait for.
        let patience = Duration::from_millis(if committee.is_kernel(answering) { REQUEST_TIMEOUT_MS } else { 0 });
        let (mut checks, epoch, departed, survey) = tokio::join!(
            client.pki_checks(answering),
            timeout(patience, client.epoch_report()),
            timeout(patience, client.departed_members()),
            client.survey(),
        );
        checks.extend(survey.findings(Some(&self.zone)));
        checks.extend(departed.into_iter().flatten().flatten());
        if let Ok(Ok(Some(report))) = epoch {
            checks.extend(exposed_keys(&report));
        }
        let now = local_time();
        let invalid = checks.iter().any(|check| check.level == Level::Failed).then_some(Verdict::Lagging);
        let verdict = findings.iter().map(|finding| finding.verdict).chain(invalid).max().unwrap_or(Verdict::Silent);
        let is_dns_blocked = findings.iter().all(|finding| finding.verdict == Verdict::Silent);
        let local = match survey.isolation() {
            Some(problem) => Some(problem.trouble),
            None if is_dns_blocked => dns_refusal(&findings).await.unwrap_or_else(no_dns_answer).trouble(),
            None => None,
        };
        let troubles: Vec<_> = local.into_iter().chain(checks.iter().filter_map(Check::trouble)).collect();
        let names = client.names_in(&survey);
        let mut json = to_json(&self.zone, verdict, &findings, &checks, now);
        json["troubles"] = problems::to_json(&troubles, &names);
        let text = text(&findings, now) + &checks::text(&checks) + &problems::list(&troubles, &names);
        Ok(Report { exit: exit(verdict), text, json })
    }
}

fn exit(verdict: Verdict) -> Exit {
    match verdict {
        Verdict::Healthy => Exit::Accepted,
        Verdict::Silent => Exit::Silent,
        Verdict::Lagging => Exit::Lagging,
        Verdict::Withholding => Exit::Withholding,
        Verdict::Forging => Exit::Forging,
        Verdict::Divergent => Exit::Divergent,
    }
}

fn text(findings: &[Finding], now: Timestamp) -> String {
    let header =
        ["server", "verdict", "serial", "heartbeat age", "RRSIG left", "signed height", "claimed height", "reason"];
    table(header, findings.iter().map(|finding| row(finding, now)))
}

fn row(finding: &Finding, now: Timestamp) -> [String; 8] {
    let Finding { server, verdict, why, shown, word, head } = finding;
    let dash = || "-".to_owned();
    let beat = shown.and_then(|shown| shown.heartbeat);
    [
        server.label.clone(),
        verdict.as_str().to_owned(),
        shown.map_or_else(dash, |shown| shown.serial.to_string()),
        beat.map_or_else(dash, |beat| span(age(beat.time, now))),
        shown.map_or_else(dash, |shown| u64::try_from(left(shown.expiration, now)).map_or("expired".into(), span)),
        head.map_or_else(dash, |signed| signed.head.height.to_string()),
        word.map_or_else(dash, |word| word.height.to_string()),
        why.clone(),
    ]
}

/// A duration, rounded down to a unit that is easy to read.
fn span(seconds: u64) -> String {
    match seconds {
        0..120 => format!("{seconds} s"),
        120..7200 => format!("{} min", seconds / 60),
        7200..172_800 => format!("{} h", seconds / 3600),
        _ => format!("{} days", seconds / 86_400),
    }
}

fn age(time: Timestamp, now: Timestamp) -> u64 {
    now.seconds().saturating_sub(time.seconds())
}

/// Seconds until then, modulo 2³² (RFC 1982); below zero if it is over.
fn left(expiration: u32, now: Timestamp) -> i32 {
    expiration.wrapping_sub(now.seconds() as u32) as i32
}

fn to_json(zone: &Name, verdict: Verdict, findings: &[Finding], checks: &[Check], now: Timestamp) -> Value {
    let server = |finding: &Finding| {
        let Finding { server, verdict, why, shown, word, head } = finding;
        json!({
            "server": server.label,
            "dns": server.dns.to_string(),
            "verdict": verdict.as_str(),
            "why": why,
            "serial": shown.map(|shown| shown.serial),
            "signature_seconds_left": shown.map(|shown| left(shown.expiration, now)),
            "heartbeat": shown.and_then(|shown| shown.heartbeat).map(|beat| json!({
                "height": beat.height,
                "time": beat.time.seconds(),
                "interval": beat.interval,
                "age_seconds": age(beat.time, now),
            })),
            "signed_head": head.map(|signed| json!({
                "height": signed.head.height,
                "agreed_time": signed.head.agreed_time,
                "position": signed.head.position,
                "root": signed.head.root.to_string(),
                "signed_base64": data_encoding::BASE64.encode(&signed.to_bytes()),
            })),
            "own_word": word.map(|word| json!({
                "height": word.height,
                "agreed_time": word.agreed_time,
                "serial": word.serial,
            })),
        })
    };
    json!({
        "zone": zone.to_string(),
        "verdict": verdict.as_str(),
        "checks": checks::to_json(checks),
        "servers": findings.iter().map(server).collect::<Vec<_>>(),
    })
}
