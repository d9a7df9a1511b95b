//! Reports proposals to this replica's operator, in the metrics and the log.

use std::collections::BTreeMap;
use std::sync::Arc;

use prometheus_client::registry::Registry;
use tokio::time::sleep;

use crate::limits::PROPOSAL_POLL;
use crate::node::api::Api;
use torrens_core::committee::ReplicaId;
use torrens_core::crypto::digest::Digest;
use torrens_core::metrics::Gauges;
use torrens_machine::machine::Snapshot;
use torrens_registry::governance::{Record, Status};

/// Whether the proposal awaits the approval of the member with the peer id `me`.
fn awaits(record: &Record, snapshot: &Snapshot, me: ReplicaId) -> bool {
    let can_approve =
        |seat| !record.approvals.union(record.withdrawals).contains(seat) && record.proposal.needs(seat, me);
    record.status == Status::Open && snapshot.configuration().seat_of(me).is_some_and(can_approve)
}

pub(super) fn register_metrics(registry: &mut Registry, snapshot: &Snapshot, me: ReplicaId) {
    let count = snapshot.governance().records().filter(|(_, record)| awaits(record, snapshot, me)).count();
    registry.register(
        "proposals_awaiting_approval",
        "Open proposals that this member can still approve",
        Gauges::plain(count as u64),
    );
}

/// Logs each proposal that awaits this member, also after a restart, and each later status of any proposal.
pub(crate) async fn log(api: Arc<Api>) {
    let mut published = api.published.clone();
    let mut known = states(&api.snapshot(), api.me);
    known.retain(|_, (_, is_awaited)| !*is_awaited);
    loop {
        known = log_changes(&known, &api.snapshot(), api.me);
        sleep(PROPOSAL_POLL).await;
        if published.changed().await.is_err() {
            return;
        }
    }
}

/// Each proposal's status, and whether it awaits this member.
type States = BTreeMap<Digest, (Status, bool)>;

fn states(snapshot: &Snapshot, me: ReplicaId) -> States {
    snapshot.governance().records().map(|(id, record)| (*id, (record.status, awaits(record, snapshot, me)))).collect()
}

fn log_changes(known: &States, snapshot: &Snapshot, me: ReplicaId) -> States {
    let current = states(snapshot, me);
    for (id, record) in snapshot.governance().records().filter(|(id, _)| known.get(*id) != current.get(*id)) {
        // The summary is omitted, because it can contain the author's text.
        let (kind, author) = (record.proposal.change.kind(), record.proposal.author.0);
        if awaits(record, snapshot, me) {
            let expires = record.due;
            tracing::warn!(%id, kind, author, %expires, "a proposal awaits your approval: run `torrens proposal review`");
        } else if record.status != Status::Open {
            tracing::info!(%id, kind, author, status = record.status.as_str(), "a proposal has changed its status");
        }
    }
    current
}
