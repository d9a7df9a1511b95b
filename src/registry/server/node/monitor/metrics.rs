//! The replica's Prometheus metrics. `docs/reference/metrics.md` lists them, and a test keeps that list complete.
//!
//! Gauges are read from the published state at scrape time, so they cost nothing between scrapes.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::time::Instant;

use axum::Router;
use axum::extract::{Request, State};
use axum::middleware::{self, Next};
use axum::response::Response;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::histogram::Histogram;
use prometheus_client::registry::Registry;

use super::jobs::Executed;
use crate::node::api::Api;
use crate::node::ca::authorities;
use crate::node::dns::zone_keys;
use crate::node::process::{clock, release};
use torrens_client::report;
use torrens_client::report::health::{HealthReport, PrimaryHealth};
use torrens_core::metrics::{Gauges, encode};
use torrens_core::throttle::rejections;
use torrens_core::time::Timestamp;
use torrens_dns::Rcode;
use torrens_machine::machine::Snapshot;
use torrens_registry::signing::heartbeat::{self, Heartbeat};
use torrens_registry::signing::keys::KeyStatus;
use torrens_registry::signing::policy::unfold;
use torrens_registry::signing::rrsig::validity_of;
use torrens_runtime::internal::Halt;
use torrens_runtime::metrics::CoreMetrics;
use torrens_zone::rrset::Rtype;
use torrens_zone::signed::SignedZone;

/// Upper bounds of the latency buckets, in seconds.
const BUCKETS: [f64; 13] = [0.001, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0, 30.0];

/// Path prefixes and their `service` labels. The set is fixed so that clients cannot create time series.
const SERVICES: [(&str, &str); 8] = [
    ("/v1/operations", "operations"),
    ("/v1/sealed", "operations"),
    ("/v1/", "api"),
    ("/acme/", "acme"),
    ("/ca.crl", "crl"),
    ("/ca-", "crl"),
    ("/rdap/", "rdap"),
    ("/tsa", "tsa"),
];
const OTHER_SERVICE: &str = "other";

type Label = [(&'static str, &'static str); 1];

pub struct Latencies {
    pub operations: Histogram,
    pub updates: Histogram,
    http: Family<Label, Histogram>,
}

impl Default for Latencies {
    fn default() -> Self {
        let histogram: fn() -> Histogram = || Histogram::new(BUCKETS);
        let http: Family<Label, Histogram> = Family::new_with_constructor(histogram);
        // Series start at zero, or `rate()` would miss their first requests.
        for service in SERVICES.iter().map(|(_, service)| *service).chain([OTHER_SERVICE]) {
            drop(http.get_or_create(&[("service", service)]));
        }
        Self { operations: histogram(), updates: histogram(), http }
    }
}

impl Latencies {
    /// Measures every request that `router` answers.
    pub fn instrument(&self, router: Router) -> Router {
        router.layer(middleware::from_fn_with_state(self.http.clone(), measure))
    }
}

async fn measure(State(histograms): State<Family<Label, Histogram>>, request: Request, next: Next) -> Response {
    let matched = SERVICES.into_iter().find(|(prefix, _)| request.uri().path().starts_with(prefix));
    let (service, started) = (matched.map_or(OTHER_SERVICE, |(_, service)| service), Instant::now());
    let response = next.run(request).await;
    histograms.get_or_create(&[("service", service)]).observe(started.elapsed().as_secs_f64());
    response
}

/// All metrics as OpenMetrics text.
pub fn render(api: &Api) -> String {
    let (snapshot, health) = (api.snapshot(), api.health());
    let mut registry = Registry::with_prefix("torrens");
    build(&mut registry, api);
    consensus(&mut registry, api, &snapshot, &health);
    replica(&mut registry, api, &health);
    log(&mut registry, api);
    epochs(&mut registry, &snapshot, &health);
    super::proposals::register_metrics(&mut registry, &snapshot, api.me);
    zones(&mut registry, api, &snapshot);
    zone_keys::register_metrics(&mut registry, &snapshot);
    generated_keys(&mut registry, api, &snapshot);
    ecdsa(&mut registry, api, &snapshot);
    certificates(&mut registry, &snapshot, &health);
    authorities::register_metrics(&mut registry, &snapshot, &health);
    super::findings::register_metrics(&mut registry, &api.findings());
    super::backpressure::register_metrics(&mut registry, api.jobs.awaited(), snapshot.configuration());
    primaries(&mut registry, &health.primaries);
    requests(&mut registry, api);
    encode(&registry) + &report::jobs::metrics(&api.jobs.list())
}

fn consensus(registry: &mut Registry, api: &Api, snapshot: &Snapshot, health: &HealthReport) {
    let Executed { progress, pending, .. } = api.jobs.executed();
    let configuration = snapshot.configuration();
    let core = CoreMetrics {
        progress,
        epoch: configuration.epoch,
        pending_signatures: pending,
        unopened: snapshot.unopened,
        held: snapshot.held,
        peers: configuration.members.iter().filter(|member| member.peer_id != api.me).count(),
        peers_up: api.linked_seats(configuration).len(),
        rejected_clock_jump: clock::rejected_jump(),
        disk_free: api.disk_free(),
        is_disk_full: api.jobs.disk.is_full(),
        is_share_store_failing: api.core.is_share_store_failing(),
    };
    core.register(registry);
    Halt::register_metrics(api.core.halt().as_deref(), registry);
    registry.register("rules", "Active protocol version", Gauges::plain(u64::from(snapshot.rules.in_force())));
    registry.register(
        "ordering_stalled_seconds",
        "How long work has waited without a commit",
        Gauges::plain(health.ordering_stalled_seconds),
    );
    registry.register(
        "signing_stalled_seconds",
        "How long the signing backlog has not shrunk",
        Gauges::plain(health.signing_stalled_seconds),
    );
}

fn build(registry: &mut Registry, api: &Api) {
    let labels = vec![
        ("version", release::NUMBER.to_owned()),
        ("commit", release::commit().to_owned()),
        ("protocol", api.known_rules.to_string()),
    ];
    registry.register(
        "build_info",
        "Always 1; names the release and the newest protocol version that it supports",
        Gauges::new([(labels, 1)]),
    );
}

fn replica(registry: &mut Registry, api: &Api, health: &HealthReport) {
    let mut violations = BTreeMap::new();
    for misbehaviour in api.misbehaviour() {
        *violations.entry(misbehaviour.culprit).or_insert(0) += 1;
    }
    registry.register(
        "ready",
        "1 if the replica participates in consensus and serves signed zones",
        Gauges::plain(u64::from(health.not_ready.is_none())),
    );
    registry.register(
        "disk_full_in_seconds",
        "Forecast time until the disk is full; absent unless free space is shrinking steadily",
        Gauges::plain(api.jobs.disk.seconds_until_full()),
    );
    let backup = api.backup_status();
    registry.register(
        "backup_time_seconds",
        "When the newest backup was made",
        Gauges::plain(backup.time.map(Timestamp::seconds)),
    );
    registry.register(
        "backup_stale",
        "1 if the newest backup is missing, has failed, lacks the current epoch or keys, or is over two days old",
        Gauges::plain(u64::from(backup.problem.is_some())),
    );
    registry.register("misbehaviour", "Recorded protocol violations by a replica", Gauges::by("replica", violations));
}

fn log(registry: &mut Registry, api: &Api) {
    let log = api.core.retained_log().unwrap_or_default();
    registry.register("log_bytes", "Disk space that blocks take", Gauges::plain(log.bytes));
    registry.register("log_limit_bytes", "Disk space that blocks may take", Gauges::plain(log.max_bytes));
    registry.register(
        "log_retained_seconds",
        "Consensus time that the stored blocks cover",
        Gauges::plain(log.span.as_secs()),
    );
}

fn epochs(registry: &mut Registry, snapshot: &Snapshot, health: &HealthReport) {
    let flag = |is_set: bool| Gauges::plain(u64::from(is_set));
    registry.register("epoch_changing", "1 during an epoch change", flag(snapshot.epochs().transition.is_some()));
    registry.register(
        "epoch_change_failed",
        "1 if the latest epoch change expired",
        flag(snapshot.epochs().failure.as_ref().is_some_and(|failure| !failure.was_cancelled)),
    );
    registry.register(
        "shares_unerased",
        "1 if the operator must erase superseded key shares from secrets.key",
        flag(health.unerased_shares),
    );
}

fn zones(registry: &mut Registry, api: &Api, snapshot: &Snapshot) {
    let (view, policies) = (api.view.load(), snapshot.directory.policies());
    let zones = |value: &dyn Fn(&SignedZone) -> Option<u64>| {
        Gauges::by("zone", view.zones.iter().filter_map(|(apex, zone)| Some((apex, value(zone)?))))
    };
    let transferred = &api.settings.transferred;
    let transfers = [("whole", &transferred.whole), ("incremental", &transferred.incremental)];
    registry.register("titles", "Registered titles", Gauges::plain(snapshot.directory.title_count() as u64));
    registry.register("zone_serial", "Published SOA serial", zones(&|zone| Some(zone.serial().unwrap_or(0).into())));
    registry.register("zone_names", "Names with records", zones(&|zone| Some(zone.len() as u64)));
    registry.register(
        "zone_signed_from_seconds",
        "Inception of the SOA record's RRSIG",
        zones(&|zone| inception(zone, view.agreed_time)),
    );
    registry.register(
        "zone_signed_until_seconds",
        "Earliest RRSIG expiration",
        Gauges::by("zone", snapshot.signed_until.iter().map(|(apex, until)| (apex, until.seconds()))),
    );
    registry.register(
        "zone_signature_margin_seconds",
        "Validity that every RRSIG has left while re-signing is on schedule",
        zones(&|zone| Some(policies.zone(zone.apex())?.now().certainly_left().into())),
    );
    registry.register("zone_heartbeat_due_seconds", "When the next heartbeat is due", zones(&heartbeat_due));
    registry.register(
        "zone_transfers",
        "Outgoing zone transfers since the replica started",
        Gauges::by("kind", transfers.map(|(kind, count)| (kind, count.load(Ordering::Relaxed)))),
    );
}

fn generated_keys(registry: &mut Registry, api: &Api, snapshot: &Snapshot) {
    let seat = snapshot.configuration().seat_of(api.me);
    let count = |counts: &dyn Fn(KeyStatus) -> bool| {
        Gauges::plain(snapshot.keys().iter().filter(|(_, key)| counts(key.status())).count() as u64)
    };
    registry.register(
        "keys_generating",
        "Keys whose generation has not finished",
        count(&|status| matches!(status, KeyStatus::Generating { .. })),
    );
    registry.register(
        "key_shares_missing",
        "Generated keys of which this replica has no share",
        count(
            &|status| matches!(status, KeyStatus::Ready { missing } if seat.is_some_and(|seat| missing.contains(seat))),
        ),
    );
}

fn ecdsa(registry: &mut Registry, api: &Api, snapshot: &Snapshot) {
    let status = api.jobs.executed().ecdsa;
    let suspended = snapshot.rules.committee().ids().map(|id| (id.0, u64::from(status.suspended.contains(id))));
    registry.register("ecdsa_signatures_due", "Pending ECDSA signatures", Gauges::plain(status.waiting as u64));
    registry.register("ecdsa_presignatures", "Unused ECDSA presignatures", Gauges::plain(status.presignatures as u64));
    registry.register(
        "ecdsa_suspended",
        "1 if the member is suspended from ECDSA signing for cheating",
        Gauges::by("replica", suspended),
    );
}

/// Every version re-signs the SOA record, so its RRSIG is the zone's most recent one.
fn inception(zone: &SignedZone, now: Timestamp) -> Option<u64> {
    Some(unfold(validity_of(zone.top()?.get(Rtype::SOA)?.rrsig()?)?.inception, now))
}

fn heartbeat_due(zone: &SignedZone) -> Option<u64> {
    let name = heartbeat::name(zone.apex())?;
    let heartbeat = Heartbeat::read(zone.rrset(&name, Rtype::TXT)?.rdatas().next()?)?;
    Some(heartbeat.time.later_by(heartbeat.interval.into()).seconds())
}

fn certificates(registry: &mut Registry, snapshot: &Snapshot, health: &HealthReport) {
    registry.register(
        "certificates_issued",
        "Issued certificates in the current state",
        Gauges::plain(snapshot.certificates.count() as u64),
    );
    registry.register(
        "tls_certificate_loaded",
        "1 if the replica has a TLS certificate; absent if it needs none",
        Gauges::plain(health.tls_configured.then_some(u64::from(health.tls_certificate.is_some()))),
    );
    registry.register(
        "tls_renewal_failing",
        "1 if the replica cannot obtain, renew or store a TLS certificate that it needs",
        Gauges::plain(u64::from(health.tls_configured && health.tls_problem.is_some())),
    );
}

fn primaries(registry: &mut Registry, primaries: &[PrimaryHealth]) {
    let zones = |value: fn(&PrimaryHealth) -> Option<u64>| {
        Gauges::by("zone", primaries.iter().filter_map(|primary| Some((&primary.zone, value(primary)?))))
    };
    registry.register(
        "primary_configured",
        "1 if this replica polls a hidden primary for the zone",
        zones(|it| Some(it.configured.into())),
    );
    registry.register(
        "primary_up",
        "1 if the latest poll of the primary succeeded",
        zones(|it| it.configured.then_some(u64::from(it.error.is_none() && it.last_success.is_some()))),
    );
    registry.register(
        "primary_last_success_seconds",
        "Time of the latest successful poll",
        zones(|it| it.last_success.map(Timestamp::seconds)),
    );
    registry.register(
        "primary_serial",
        "Serial last transferred from the primary",
        zones(|it| it.serial.map(u64::from)),
    );
    registry.register(
        "primary_adopted_serial",
        "The primary's serial of the version that the cluster adopted",
        zones(|it| Some(it.adopted_serial.into())),
    );
    registry.register(
        "primary_serial_regressed",
        "1 if the primary's serial went backwards",
        zones(|it| Some(it.serial_regressed.into())),
    );
    registry.register(
        "primary_version_rejected",
        "1 if the replica rejected the content of the latest transfer",
        zones(|it| Some(it.rejected.is_some().into())),
    );
    registry.register(
        "primary_version_held",
        "1 if a version from the primary is held until operators release it",
        zones(|it| Some(it.pending.as_ref().is_some_and(|version| version.held).into())),
    );
    registry.register(
        "primary_unadopted_seconds",
        "How long a newer version has waited without any being adopted",
        zones(|it| Some(it.unadopted_seconds)),
    );
}

fn requests(registry: &mut Registry, api: &Api) {
    let links = api.mesh.counters();
    let dropped: u64 = links.peers.values().map(|link| link.dropped).sum();
    let rejected = Family::<Label, Counter>::default();
    for (limit, count) in rejections().chain([("peer_outbox", dropped), ("peer_handshakes", links.refused)]) {
        rejected.get_or_create(&[("limit", limit)]).inc_by(count);
    }
    registry.register("rejections", "Requests rejected by a local limit", rejected);
    let queries = Family::<[(&str, String); 2], Counter>::default();
    for (transport, rcode, count) in torrens_dns::responses() {
        let rcode = match rcode {
            Rcode::BADVERS => "BADVERS".into(),
            Rcode::BADCOOKIE => "BADCOOKIE".into(),
            rcode => rcode.to_string(),
        };
        queries.get_or_create(&[("transport", transport.into()), ("rcode", rcode)]).inc_by(count);
    }
    registry.register("dns_queries", "DNS queries answered, without updates and accepted zone transfers", queries);
    let Latencies { operations, updates, http } = &api.latencies;
    registry.register(
        "operation_duration_seconds",
        "Time from submission until a change is served",
        operations.clone(),
    );
    registry.register("dns_update_duration_seconds", "Time to answer an authenticated DNS UPDATE", updates.clone());
    registry.register("http_request_duration_seconds", "Time to produce an HTTP response", http.clone());
}
