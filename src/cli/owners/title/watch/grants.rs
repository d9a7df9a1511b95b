//! Detects new records that grant access.

use std::collections::BTreeSet;

use data_encoding::BASE64_NOPAD;
use serde::{Deserialize, Serialize};

use super::event::{Event, Kind};
use crate::cli::support::access::{Entry, granting_records};
use crate::limits::MAX_LISTED_GRANTS;
use torrens_client::report::TitleReport;
use torrens_client::{Client, NotConfirmed};
use torrens_registry::internal::access::RecordKind;
use torrens_zone::name::Name;
use torrens_zone::rrset::Rtype;

#[derive(Clone, PartialEq, Default, Serialize, Deserialize)]
pub(super) struct KnownGrants {
    /// The title's latest operation when they were read.
    head: String,
    sequence: u64,
    ids: BTreeSet<String>,
}

/// Updates `known`, and reports what was added. The records are read only if the title has changed.
pub(super) async fn poll(
    client: &Client,
    title: Option<&TitleReport>,
    known: &mut Option<KnownGrants>,
) -> Result<Option<Event>, NotConfirmed> {
    let Some(title) = title else {
        *known = Some(KnownGrants::default());
        return Ok(None);
    };
    let mut now = KnownGrants { head: title.head.to_string(), sequence: title.sequence, ids: BTreeSet::new() };
    if known.as_ref().is_some_and(|known| known.head == now.head) {
        return Ok(None);
    }
    let (whole, mut added) = (client.title(&title.name).await?.body, Vec::new());
    // Every renewal through dns-01 writes a challenge. The watch reports the certificate instead.
    for (kind, record) in whole.iter().flat_map(granting_records).filter(|(kind, _)| *kind != RecordKind::Challenge) {
        let id = BASE64_NOPAD.encode(&record.id().0);
        if known.as_ref().is_some_and(|known| !known.ids.contains(&id)) {
            added.push(Entry::of_record(kind, &record));
        }
        now.ids.insert(id);
    }
    let was_withdrawn = match known.as_ref().filter(|_| added.is_empty()) {
        Some(known) => has_unexplained_writes(client, title, known, &now).await?,
        None => false,
    };
    *known = Some(now);
    if was_withdrawn {
        let message = "a login key or ACME account may have been added and removed again: see `torrens title history`";
        return Ok(Some(Event::new(Kind::AccessAdded, message).with("added", added)));
    }
    Ok(added_event(added))
}

pub(super) fn added_event(mut added: Vec<Entry>) -> Option<Event> {
    added.sort();
    let mut parts: Vec<_> = added.iter().take(MAX_LISTED_GRANTS).map(|it| format!("{it} can {}", it.can)).collect();
    if added.len() > parts.len() {
        parts.push(format!("and {} more", added.len() - parts.len()));
    }
    (!added.is_empty())
        .then(|| Event::new(Kind::AccessAdded, format!("new access: {}", parts.join(", "))).with("added", added))
}

/// Whether the history lists more changes of login keys and ACME accounts than the removals since `known` explain.
async fn has_unexplained_writes(
    client: &Client,
    title: &TitleReport,
    known: &KnownGrants,
    now: &KnownGrants,
) -> Result<bool, NotConfirmed> {
    let is_watched = |(name, rtype): &(Name, Rtype)| {
        matches!(RecordKind::of(name, *rtype), Some(RecordKind::Login | RecordKind::Consent))
    };
    let entries = client.history_since(title, Some(known.sequence)).await?.unwrap_or_default();
    // An abridged entry may write anything, and would make every large edit a warning.
    let writes = entries.iter().filter(|entry| entry.may_write(is_watched) && !entry.may_write(|_| false)).count();
    Ok(writes > known.ids.difference(&now.ids).count().max(1))
}
