//! Warns an approver who could not restore its member after new shares are dealt.

use std::path::Path;

use crate::cli::local_time;
use crate::cli::support::packaged;
use torrens_client::Client;
use torrens_registry::governance::Change;
use torrens_server::internal::checks::{Item, Operator};

/// `dir` is the approver's replica, if it is on this machine.
pub(super) async fn warn(client: &Client, dir: Option<&Path>, change: &Change) {
    if !replaces_shares(change) {
        return;
    }
    match is_proved(client, dir).await {
        Some(true) => {}
        Some(false) => eprintln!(
            "warning: your off-site backup is unproved. {RISK} Prove it with `torrens operator check --backup DIR`."
        ),
        None => remind(change),
    }
}

/// For a machine that does not have the results of the checks.
pub(super) fn remind(change: &Change) {
    if replaces_shares(change) {
        eprintln!("{RISK} Make sure that `torrens status` on your replica shows a proved off-site backup.");
    }
}

const RISK: &str = "After this change, secrets.key alone does not restore your member.";

fn replaces_shares(change: &Change) -> bool {
    match change {
        Change::RefreshSchedule(schedule) => schedule.interval.is_some(),
        change => matches!(change, Change::Epoch(_) | Change::Rejoin(_)),
    }
}

async fn is_proved(client: &Client, dir: Option<&Path>) -> Option<bool> {
    let (dir, settings) = (dir?, client.settings().await.ok()??);
    let operator = Operator::read(dir, packaged::keys(None, dir).unwrap_or(dir), client, &settings).await.ok()??;
    let backup = operator.standing(Item::Backup);
    Some(backup.failure.is_none() && !backup.is_due(local_time()) && operator.backup_risk().is_none())
}
