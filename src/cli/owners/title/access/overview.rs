//! The result of `torrens title access`.

use serde::Serialize;
use serde_json::json;

use crate::cli::owners::cert::blocked_table;
use crate::cli::support::access::{Entry, Rule};
use crate::cli::support::access::{read_signers, unlisted_warning};
use crate::cli::support::output::{Failure, Report};
use torrens_client::internal::{BlockedKeyLine, PendingProtection};
use torrens_client::report::protection::WaitingReport;
use torrens_client::{Client, PublicKey};
use torrens_registry::directory::protection::Protection;
use torrens_registry::directory::rules::WITH_ACCESS_CONTROL;
use torrens_zone::name::Name;

#[derive(Serialize)]
pub(crate) struct Overview {
    name: Name,
    grants: Vec<Entry>,
    /// When key changes and transfers take effect.
    decisions: Vec<Rule>,
    records_locked: bool,
    /// Whether the owners need a second party or a delay to add a delegated key, and to remove one.
    delegation_waits: bool,
    undelegation_waits: bool,
    pending: Vec<Pending>,
    blocked_keys: Vec<BlockedKeyLine>,
    /// The serial numbers of revoked certificates that do not fit into the CRL.
    missing_from_crl: Vec<String>,
    /// Whether curve keys alone can change neither the title's keys nor its records.
    post_quantum: bool,
    /// The curve keys that can, now or after a pending request.
    exposed_keys: Vec<ExposedKey>,
}

#[derive(Serialize)]
struct ExposedKey {
    key: String,
    /// `owner`, `lock`, `recovery`, `delegate` or `offer`.
    role: &'static str,
    /// The party whose pending request would give it that role.
    requested_by: Option<String>,
}

impl ExposedKey {
    fn all(protection: &Protection, offered_to: Option<PublicKey>, pending: &[PendingProtection]) -> Vec<Self> {
        let mut current = protection.exposed_keys();
        current.extend(offered_to.filter(|key| !key.is_post_quantum()).map(|key| ("offer", key)));
        let entry =
            |(role, key): &(_, PublicKey), requested_by| Self { key: key.to_string(), role: *role, requested_by };
        let mut all = Vec::from_iter(current.iter().map(|it| entry(it, None)));
        for request in pending {
            // A release asks for no keys.
            let requested = request.protection.meant().map_or_default(|it| it.exposed_keys());
            let new = requested.iter().filter(|it| !current.contains(it));
            all.extend(new.map(|it| entry(it, Some(request.by.clone()))));
        }
        all
    }
}

#[derive(Serialize)]
struct Pending {
    #[serde(flatten)]
    request: WaitingReport,
    /// Whether it also ends every grant that it does not keep.
    ends_grants: bool,
}

impl Overview {
    pub async fn report(client: &Client, name: &Name) -> Result<Report, Failure> {
        let mut list = match read_signers(client, name).await? {
            Ok(list) => list.with_history(),
            Err(missing) => return Ok(missing),
        };
        list.complete(client).await?;
        let state = client.title_access(name).await?.unwrap_or_default();
        let pending = |request: &WaitingReport| Pending {
            ends_grants: request.owners.is_some()
                && state.waiting.iter().any(|it| it.by == request.by && it.kept.is_some()),
            request: request.clone(),
        };
        let delegation_waits = list.protection.lock.is_some() && list.protection.delay != Some(0);
        let exposed_keys = ExposedKey::all(&list.protection, list.title.offered_to, &state.waiting);
        let overview = Self {
            post_quantum: exposed_keys.is_empty(),
            exposed_keys,
            name: name.clone(),
            grants: list.with_origins(&list.access().grants),
            decisions: list.rules(),
            records_locked: list.protection.locks_records,
            delegation_waits,
            undelegation_waits: delegation_waits && list.version < WITH_ACCESS_CONTROL,
            pending: list.pending.iter().map(pending).collect(),
            blocked_keys: state.blocked_keys,
            missing_from_crl: state.unlisted,
        };
        Ok(Report::accepted(overview.text(), json!(overview)))
    }

    fn text(&self) -> String {
        let mut text = format!("Access to {}\n", self.name);
        text.extend(self.grants.iter().map(|entry| entry.text("")));
        text += "\nKey changes and transfers:\n";
        text.extend(self.decisions.iter().map(|rule| format!("    {rule}\n")));
        let records = if self.records_locked { "at once, by any two parties" } else { "at once, by the owners" };
        let when = |waits| if waits { "like a key change" } else { records };
        text += &format!(
            "Records, published keys, ACME accounts and certificates: {records}\n\
             Adding a delegated key: {}\nRemoving a delegated key: {}\n",
            when(self.delegation_waits),
            when(self.undelegation_waits)
        );
        for Pending { request: WaitingReport { by, from, protection, .. }, ends_grants } in &self.pending {
            let what = protection.as_deref().unwrap_or("the offer above");
            let sweep = if *ends_grants { "; ends all grants that it does not keep" } else { "" };
            text += &format!("\nPending until {from}, requested by {by}: {what}{sweep}\n");
        }
        text += if self.post_quantum {
            "\nPost-quantum: yes. Curve keys alone cannot change this title's keys or records. Unless the cluster is \
             post-quantum too, an attacker who breaks the curves can still impersonate the replicas.\n"
        } else {
            "\nPost-quantum: no. An attacker who breaks elliptic curves can sign with these keys:\n"
        };
        for ExposedKey { key, role, requested_by } in &self.exposed_keys {
            let pending = requested_by.as_ref().map_or_default(|by| format!(", in the pending request by {by}"));
            text += &format!("    {role} {key}{pending}\n");
        }
        if !self.blocked_keys.is_empty() {
            text += &format!("\nTLS keys that cannot be certified:\n{}", blocked_table(&self.blocked_keys));
        }
        text.extend(unlisted_warning(&self.missing_from_crl).map(|warning| format!("\nwarning: {warning}\n")));
        text
    }
}
