//! Reads pages and quotas from the published snapshot, and explains refusals that concern a quota.

use std::num::NonZeroUsize;

use super::Api;
use crate::http::listings::{Listings, Selection};
use crate::limits::MAX_UNLISTED_SHOWN;
use torrens_client::internal::{AccessState, BlockedKeyLine, KeyPage, PageWithTargets, PendingProtection};
use torrens_client::report::pages::{CertificatePage, RecordPage, host_names};
use torrens_client::report::protection::of_party;
use torrens_client::report::quota::{AnnouncedQuota, TitleQuotaReport, Usage, ZoneQuotaReport};
use torrens_client::report::{Answer, CertificateLine};
use torrens_core::crypto::ed25519::PublicKey;
use torrens_core::time::Timestamp;
use torrens_machine::internal::account_of_consent;
use torrens_machine::machine::Snapshot;
use torrens_registry::ca::crl::serial_text;
use torrens_registry::directory::protection::Protected;
use torrens_registry::directory::quota::Quota;
use torrens_registry::directory::refusal::Refusal;
use torrens_registry::directory::rules::WITH_QUOTAS;
use torrens_registry::protocol::refusal::AdmissionError;
use torrens_zone::name::Name;

impl Listings for Api {
    fn records(&self, title: &Name, from: &Name, limit: Option<NonZeroUsize>) -> Answer<Option<RecordPage>> {
        self.answer(|snapshot| snapshot.directory.title(title).map(|title| RecordPage::new(title, from, limit)))
    }

    fn certificate_page(&self, title: &Name, selection: Selection, with_names: bool) -> Answer<PageWithTargets> {
        self.answer(|snapshot| {
            let certificates = &snapshot.certificates;
            let line = |entry| certificate_line(snapshot, entry);
            let names =
                |line: &CertificateLine| certificates.issued(line.position).filter(|_| with_names).and_then(host_names);
            let page = match selection {
                Selection::From(from) => CertificatePage::new(
                    certificates.of_title_from(title, from.expires, from.position).map(line),
                    names,
                ),
                Selection::Serial(serial) => {
                    let found = certificates.find(&serial).filter(|(_, of, _)| *of == title);
                    let entry = found.map(|(at, _, expires)| (at, expires, certificates.issued(at).is_some()));
                    CertificatePage::new(entry.into_iter().map(line), names)
                }
            };
            let lines = page.certificates.iter().filter(|_| with_names).map(|listed| &listed.line);
            let alias_targets = lines
                .filter_map(|it| Some((it.serial.clone(), certificates.alias_targets(it.position)?.clone())))
                .collect();
            PageWithTargets { page, alias_targets }
        })
    }

    fn key_page(&self, key: &PublicKey, from: &Name) -> Answer<KeyPage> {
        self.answer(|snapshot| KeyPage::new(&snapshot.directory, key, from))
    }

    fn title_quota(&self, name: &Name) -> Answer<Option<TitleQuotaReport>> {
        self.answer(|snapshot| {
            let (directory, now) = (&snapshot.directory, snapshot.progress.agreed_time);
            let title = directory.title(name)?;
            let quota = directory.quota(name, now, snapshot.rules.in_force());
            let used = Usage {
                rrsets: title.records.len() as u64,
                bytes: directory.record_bytes(name) as u64,
                certificates: snapshot.certificates.name_sets(name) as u64,
            };
            Some(TitleQuotaReport {
                since: title.since,
                quota,
                max_bytes: quota.bytes() as u64,
                granted: directory.granted_quota(name),
                used,
                changes: directory.title_quota_changes(name),
            })
        })
    }

    fn title_access(&self, name: &Name) -> Answer<Option<AccessState>> {
        self.answer(|snapshot| {
            let directory = &snapshot.directory;
            let requests = directory.title(name)?.protected.iter().flat_map(|protected| &protected.waiting);
            let waiting = requests.filter_map(|request| {
                Some(PendingProtection {
                    by: of_party(request.by).into(),
                    protection: (&Protected::new(*request.protection.clone()?, 0)).into(),
                    kept: directory.pending_theft(name, request.by).map(|kept| kept.iter().copied().collect()),
                })
            });
            let blocked = directory.blocked_keys(name).iter();
            let blocked =
                blocked.map(|entry| BlockedKeyLine { key: entry.key.to_string(), by_owners: entry.by_owners });
            let unlisted = snapshot.revocations.unlisted().get(name).into_iter().flatten();
            let unlisted = unlisted.take(MAX_UNLISTED_SHOWN).map(serial_text).collect();
            let removed_accounts =
                directory.removed_consents(name).iter().filter_map(|it| account_of_consent(&it.rdata)).collect();
            Some(AccessState {
                blocked_keys: blocked.collect(),
                waiting: waiting.collect(),
                unlisted,
                removed_accounts,
                consents_removed_before: directory.consents_removed_before(name),
                removed_accounts_truncated: directory.has_evicted_consents(name),
            })
        })
    }

    fn zone_quotas(&self) -> Answer<Vec<ZoneQuotaReport>> {
        self.answer(|snapshot| {
            let (directory, now) = (&snapshot.directory, snapshot.progress.agreed_time);
            let has_quotas = snapshot.rules.in_force() >= WITH_QUOTAS;
            let report = |zone: &Name| ZoneQuotaReport {
                zone: zone.clone(),
                quota: if has_quotas { directory.zone_quota(zone, now) } else { Quota::MINIMUM },
                announced: directory.announced_quota(zone, now).map(|(from, quota)| AnnouncedQuota { from, quota }),
                changes: directory.zone_quota_changes(zone),
            };
            directory.zones().keys().map(report).collect()
        })
    }
}

pub(crate) fn certificate_line(
    snapshot: &Snapshot,
    (position, expires, issued): (u64, Timestamp, bool),
) -> CertificateLine {
    let account = snapshot.certificates.account(position).map(str::to_owned);
    let serial = snapshot.certificates.serial(position);
    let revoked = serial.and_then(|serial| Some(snapshot.revocations.get(&serial)?.at));
    let serial = serial.as_ref().map(serial_text).unwrap_or_default();
    CertificateLine { position, expires, issued, account, serial, revoked }
}

/// The message for a refusal, with the limit that it concerns. A refusal of records does not name its title.
pub(crate) fn explain_refusal(snapshot: &Snapshot, refusal: &Refusal, title: Option<&Name>) -> String {
    match (refusal, title) {
        (Refusal::Records(_), Some(title)) => {
            snapshot.directory.explain(refusal, title, snapshot.progress.agreed_time, snapshot.rules.in_force())
        }
        _ => snapshot.explain(refusal, &[]),
    }
}

/// The message for [`AdmissionError::GrowsTooFast`]. A sealed operation has no known title, and needs capacity in any
/// one zone.
pub(crate) fn explain_growth(snapshot: &Snapshot, title: Option<&Name>) -> String {
    let directory = &snapshot.directory;
    let limit = |zone: &Name| (directory.policies().of(zone).titles_per_hour, zone.clone());
    let zone = title.and_then(|title| directory.zone_of_title(title));
    let limit = zone.map(|zone| limit(&zone.apex)).or_else(|| directory.zones().keys().map(limit).max());
    let error = AdmissionError::GrowsTooFast;
    let Some((rate, zone)) = limit else { return error.to_string() };
    format!(
        "{error}. `titles-per-hour` is {rate} for {zone}, shared among the replicas; new records count too. \
         A quorum of operators can raise it with `torrens proposal new policy`"
    )
}
