//! Protocol violations that this user has dealt with. Replicas keep reporting them long after their cause is removed.

use std::collections::BTreeSet;
use std::fs;

use crate::cli::support::output::Failure;
use torrens_client::internal::durable;
use torrens_client::{Client, Status};

/// Returns `status` without the acknowledged violations. With `acknowledge`, it first adds all present ones to those.
pub(super) fn without_acknowledged(client: &Client, status: &Status, acknowledge: bool) -> Result<Status, Failure> {
    let file = client.state_file("violations");
    let stored = file.as_ref().and_then(|file| serde_json::from_slice(&fs::read(file).ok()?).ok());
    let mut known: BTreeSet<(u8, u64)> = stored.unwrap_or_default();
    if acknowledge {
        let file = file.ok_or_else(|| Failure::Usage("there is no home directory: pass --state DIR".into()))?;
        let reported = status.replicas.values().flatten().flat_map(|reply| &reply.status.evidence);
        known.extend(reported.map(|violation| (violation.culprit, violation.round)));
        let write = || {
            durable::create_dir_all(durable::parent(&file), 0o700)?;
            durable::replace(&file, &serde_json::to_vec(&known)?, 0o644)
        };
        write().map_err(|error| Failure::Usage(format!("cannot write {}: {error}", file.display())))?;
    }
    let mut status = status.clone();
    for reply in status.replicas.values_mut().flatten() {
        reply.status.evidence.retain(|violation| !known.contains(&(violation.culprit, violation.round)));
    }
    Ok(status)
}
