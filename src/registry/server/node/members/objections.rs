//! Objects to a `rejoin` proposal in this member's name while the replica has its keys, and raises the alarm.

use std::collections::BTreeSet;
use std::sync::Arc;

use tokio::task::spawn_blocking;
use tokio::time::sleep;

use crate::http::Backend;
use crate::limits::PROPOSAL_POLL;
use crate::node::api::Api;
use crate::node::process::clock;
use crate::node::process::core::Request;
use torrens_core::crypto::digest::Digest;
use torrens_link::internal::durable;
use torrens_registry::directory::rules::WITH_OBJECTIONS;
use torrens_registry::governance::Statement;
use torrens_registry::internal::Objection;

/// The core thread reports an impersonation while this file is in the replica's directory.
const ALARM_FILE: &str = "impersonation";

pub(crate) async fn watch(api: Arc<Api>) {
    let (mut published, mut reported, mut unsaved) = (api.published.clone(), BTreeSet::<Digest>::new(), None::<String>);
    loop {
        let mut contested = contested(&api);
        let must_retry = !contested.is_empty() || unsaved.is_some();
        reported.retain(|id| contested.contains(id));
        // A replica that is catching up sees proposals that were closed long ago.
        contested.retain(|_| api.ready().is_ok());
        let can_object = api.snapshot().rules.in_force() >= WITH_OBJECTIONS;
        for proposal in contested {
            if can_object {
                let statement = Statement::Objection(Objection { proposal });
                let _ = api.core.inputs.try_send(Request::Statement(Box::new(statement)).into());
            }
            if reported.insert(proposal) {
                let action = if can_object { "The replica objects" } else { "Tell the others not to approve it" };
                tracing::error!(
                    "possible impersonation: proposal {proposal} is a rejoin in this member's name, but this replica \
                     has its keys. {action}. Unless the request is your own, secrets.key may be stolen: replace this member"
                );
                unsaved.get_or_insert_with(|| {
                    format!("{}: found the rejoin proposal {proposal} while this replica had its keys\n", clock::now())
                });
            }
        }
        if let Some(incident) = unsaved.clone() {
            let path = api.membership.home.join(ALARM_FILE);
            let save = move || path.exists() || durable::replace(&path, incident.as_bytes(), 0o600).is_ok();
            if spawn_blocking(save).await.unwrap_or(false) {
                unsaved = None;
            }
        }
        sleep(PROPOSAL_POLL).await;
        if !must_retry && published.changed().await.is_err() {
            return;
        }
    }
}

/// The open proposals that would replace keys that this replica has.
fn contested(api: &Api) -> Vec<Digest> {
    let (active, snapshot) = (api.membership.active(), api.snapshot());
    let Some(member) = active.configuration.peer(api.me).filter(|_| active.has_block_key && active.has_link_key) else {
        return Vec::new();
    };
    snapshot.governance().records().filter(|(_, it)| Objection::is_possible(it, member)).map(|(id, _)| *id).collect()
}
