//! Serves `GET /v1/health`.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use axum::extract::State;
use axum::routing::get;
use axum::{Json, Router};

use crate::http::Backend;
use crate::limits::SILENT_AFTER_MS;
use crate::node::api::Api;
use crate::node::dns::primaries;
use crate::node::members::member_status::seats;
use crate::node::process::clock;
use crate::peer::NoLink;
use torrens_client::report::health::{Diagnosis, HealthReport};
use torrens_core::committee::ReplicaSet;
use torrens_registry::directory::rules::WITH_REVOCATION;
use torrens_registry::governance::Configuration;

static STANDBY_PORT: OnceLock<u16> = OnceLock::new();

/// Tells clients that this process serves DNS on `port`, and not at its published address.
pub fn report_standby(port: u16) {
    STANDBY_PORT.get_or_init(|| port);
}

impl Api {
    pub(crate) fn health(&self) -> HealthReport {
        let snapshot = self.snapshot();
        let mut stalls = self.jobs.monitor().report(Instant::now());
        for primary in &mut stalls.primaries {
            primary.pending =
                primaries::pending_version(&snapshot.directory, &primary.zone, snapshot.rules.committee());
        }
        let (tls, standing) = (self.tls.status(), self.standing());
        HealthReport {
            not_ready: self.ready().err(),
            clock_rejected_seconds: clock::rejected_jump().as_secs(),
            crl_required: snapshot.needs_crl(snapshot.authorities().active().number)
                && snapshot.rules.in_force() >= WITH_REVOCATION,
            tls_configured: tls.configured,
            tls_certificate: tls.certificate,
            tls_problem: tls.problem,
            peer_id: Some(self.me.0),
            role: Some(standing.role().into()),
            may_stop: standing.may_stop(),
            unerased_shares: self.founding_shares.need_operator(),
            ..stalls
        }
    }

    /// The other members to which this replica has a link that works now. Pings test it while the cluster is idle.
    pub(crate) fn linked_seats(&self, configuration: &Configuration) -> ReplicaSet {
        seats(configuration, self.mesh.heard_within(Duration::from_millis(SILENT_AFTER_MS)))
    }

    fn link_errors(&self) -> BTreeMap<u8, String> {
        let snapshot = self.snapshot();
        let linked = self.linked_seats(snapshot.configuration());
        let members = snapshot.rules.committee().ids().zip(&snapshot.configuration().members);
        let unlinked = members.filter(|(seat, member)| member.peer_id != self.me && !linked.contains(*seat));
        let errors = unlinked.map(|(seat, member)| {
            let why = match self.mesh.no_link(member.peer_id) {
                Some(NoLink::Failed(why)) => why,
                Some(NoLink::SomebodyElse) => "the two disagree about their link keys".into(),
                None => "the connection has gone silent".into(),
            };
            (seat.0, why)
        });
        errors.collect()
    }

    fn diagnosis(&self) -> Diagnosis {
        let mut diagnosis = Diagnosis::default();
        // Read this first, or a certificate that arrives in between would appear neither pending nor loaded.
        diagnosis.tls_pending = self.tls.status().is_pending;
        diagnosis.health = self.health();
        diagnosis.condition = self.condition();
        let names = self.membership.names.all(&self.membership.active().configuration, &self.mesh);
        diagnosis.names = names.into_iter().map(|(id, name)| (id.0, name)).collect();
        diagnosis.link_errors = self.link_errors();
        diagnosis.findings = self.findings();
        diagnosis.signed_until = self.snapshot().signed_until.values().min().copied();
        diagnosis.recent_round = self.core.retained_log().map(|log| log.recent_round);
        diagnosis.backup_pending = self.backup_status().is_pending;
        diagnosis.standby_port = STANDBY_PORT.get().copied();
        diagnosis.root_holders = self.snapshot().root_holders();
        diagnosis.authorities_revision = Some(self.snapshot().authorities().revision);
        let known = self.membership.active().configuration.recovery_epoch();
        diagnosis.outranked_by = (known > self.snapshot().configuration().recovery_epoch()).then_some(known);
        diagnosis
    }
}

pub fn router(api: Arc<Api>) -> Router {
    let report = |State(api): State<Arc<Api>>| async move { Json(api.diagnosis()) };
    Router::new().route("/v1/health", get(report)).with_state(api)
}
