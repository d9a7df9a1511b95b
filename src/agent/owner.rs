//! Applies an update. The title reported by f + 1 replicas is used to check prerequisites and to number the resulting
//! operation. If another operation changes the title first, the agent retries.

use std::time::Duration;

use super::Agent;
use crate::limits::{MAX_OPERATION, MAX_UPDATE_TRIES, SEEN_EVERYWHERE_MS, UPDATE_TURNS};
use torrens_client::cluster::Zone;
use torrens_client::report::protection::ProtectionReport;
use torrens_client::report::{OperationResult, TitleReport};
use torrens_client::{Refused, Submission, came_too_late};
use torrens_core::crypto::ed25519::SecretKey;
use torrens_core::time::Timestamp;
use torrens_registry::directory::operation::{Action, RecordChange};
use torrens_registry::directory::publish::owner_keys;
use torrens_registry::directory::update::{Records, Scope, apply, check, names};
use torrens_registry::protocol::refusal::GROWS_TOO_FAST;
use torrens_zone::master::parse_records;
use torrens_zone::name::Name;
use torrens_zone::rrset::{Rrset, Rtype};
use torrens_zone::update::{Refusal, Update};
use torrens_zone::wire::Rcode;

fn refuse<T>(why: impl Into<String>) -> Result<T, Refusal> {
    Err(Refusal::new(Rcode::REFUSED, why))
}

/// What an update is about.
struct Subject<'a> {
    update: &'a Update,
    zone: &'a Zone,
    scope: Scope,
}

impl Agent {
    /// Carries an update out. When this returns, what it has changed is served.
    pub(super) async fn carry_out(&self, update: &Update) -> Result<(), Refusal> {
        let subject = self.subject(update)?;
        let turn = subject.scope.changed.as_ref().map(|title| &self.turns[turn_of(title)]);
        let _turn = match turn {
            Some(turn) => Some(turn.lock().await),
            None => None,
        };
        for _ in 0..MAX_UPDATE_TRIES {
            if self.try_once(&subject).await? {
                return Ok(());
            }
        }
        Err(Refusal::new(Rcode::SERVFAIL, "too many concurrent changes to the title: try again later"))
    }

    /// The zone of the network that a tool's zone is, or is a title of.
    pub(super) fn zone(&self, apex: &Name) -> Result<&Zone, Refusal> {
        let cluster = self.client.cluster();
        let zone = cluster.zone_for(apex).filter(|zone| apex.label_count() <= zone.name.label_count() + 1);
        zone.ok_or_else(|| {
            let zones: Vec<String> = cluster.zones.iter().map(|zone| zone.name.to_string()).collect();
            let why = format!("unknown zone {apex}: use {} or a direct subdomain", zones.join(" or "));
            Refusal::new(Rcode::NOTAUTH, why)
        })
    }

    fn subject<'a>(&'a self, update: &'a Update) -> Result<Subject<'a>, Refusal> {
        let zone = self.zone(&update.zone)?;
        let scope = Scope::of(update, &zone.name, |name| self.client.cluster().zone_for(name) == Some(zone))?;
        Ok(Subject { update, zone, scope })
    }

    /// False if the title had changed before the operation came to its place.
    async fn try_once(&self, subject: &Subject<'_>) -> Result<bool, Refusal> {
        let Subject { update, zone, scope: Scope { titles, changed: title } } = subject;
        let (mut records, mut changed) = (Records::new(), None);
        for name in titles {
            let agreed = self.client.title(name).await;
            let agreed = agreed.map_err(|error| Refusal::new(Rcode::SERVFAIL, error.to_string()))?;
            let Some(report) = agreed.body else { continue };
            if report.is_published() {
                records.extend(records_of(&report)?);
                records.extend([key_record(&report)]);
            }
            if title.as_ref() == Some(name) {
                changed = Some((report, agreed.agreed_time));
            }
        }
        if names(update).contains(&update.zone) {
            self.add_apex(zone, &update.zone, &mut records).await?;
        }
        check(&update.prerequisites, &records)?;
        let Some(title) = title else { return Ok(true) };
        let Some((report, agreed_time)) = changed else {
            return refuse(format!("{title} is not registered: run `torrens title register {title}`"));
        };
        let Some(key) = self.key_of(&report) else {
            return refuse(format!("{title} is owned by {}, and the agent does not have that key", report.owner));
        };
        let effect = apply(&update.changes, &update.zone, &records)?;
        effect.ignored.iter().for_each(|what| tracing::warn!("change ignored as RFC 2136 requires: {what}"));
        if effect.changes.is_empty() {
            return Ok(true);
        }
        self.submit(&report, agreed_time, key, effect.changes).await
    }

    /// The owner's, or one of the owners'; or else one that the title delegates some records to: the replicas know
    /// which.
    pub(super) fn key_of(&self, title: &TitleReport) -> Option<&SecretKey> {
        let protection = title.protection.as_deref().and_then(ProtectionReport::meant);
        let owners = protection.iter().flat_map(|it| it.owners.keys());
        let delegated = protection.iter().flat_map(|it| it.delegates.iter().map(|delegate| &delegate.key));
        let mut known = [&title.owner].into_iter().chain(owners).chain(delegated);
        known.find_map(|public| self.keys.iter().find(|key| key.public() == *public))
    }

    /// SOA and NS of the network's zone, at the apex of the one that a tool names.
    pub(super) async fn add_apex(&self, zone: &Zone, apex: &Name, records: &mut Records) -> Result<(), Refusal> {
        for rtype in [Rtype::SOA, Rtype::NS] {
            let rrset = self.client.look_up(zone, &zone.name, rtype).await;
            let rrset = rrset.ok_or_else(|| {
                Refusal::new(
                    Rcode::SERVFAIL,
                    format!("no replica returned a validly signed {} {rtype} RRset", zone.name),
                )
            })?;
            records.entry((apex.clone(), rtype)).or_insert(rrset);
        }
        Ok(())
    }

    /// False if others were faster.
    async fn submit(
        &self,
        title: &TitleReport,
        agreed_time: Timestamp,
        key: &SecretKey,
        changes: Vec<RecordChange>,
    ) -> Result<bool, Refusal> {
        let Some(one) = changes.first().cloned() else { return Ok(true) };
        let place = (title.sequence.saturating_add(1), title.head);
        let operation = self.client.operation(&title.zone, &title.name, place, agreed_time, Action::Set { changes });
        let signed = operation.sign(key);
        if signed.to_bytes().len() > MAX_OPERATION {
            return refuse("the update exceeds the maximum operation size: split it into smaller updates");
        }
        let submission = self.client.submit(&signed).await;
        let submission = submission.map_err(|error| Refusal::new(Rcode::SERVFAIL, error.to_string()))?;
        let (code, message) = match submission {
            Submission::Refused(Refused { code, message }) => (code, message),
            Submission::Confirmed(confirmed) => match confirmed.outcome.result {
                OperationResult::Refused { code, message } => (code, message),
                OperationResult::Accepted { .. } => {
                    self.accepted(title, &one, confirmed.visible).await;
                    return Ok(true);
                }
            },
        };
        match code.as_str() {
            code if came_too_late(code) => Ok(false),
            GROWS_TOO_FAST => Err(Refusal::new(Rcode::SERVFAIL, message)),
            _ => refuse(message),
        }
    }

    /// `one`: of the changes, which are all served at once.
    async fn accepted(&self, title: &TitleReport, one: &RecordChange, visible: bool) {
        tracing::info!("updated {}", title.name);
        match self.client.cluster().zone_for(&title.name) {
            Some(zone) if visible => {
                self.client.seen_everywhere(zone, one, Duration::from_millis(SEEN_EVERYWHERE_MS)).await;
            }
            _ => tracing::warn!("{}: update accepted, but timed out waiting for replicas to serve it", title.name),
        }
    }
}

/// The title that a name belongs to; none of the zone's own.
pub(super) fn title_of(name: &Name, zone: &Zone) -> Option<Name> {
    name.suffix(zone.name.label_count() + 1)
}

fn turn_of(title: &Name) -> usize {
    title.as_wire().iter().fold(0, |sum: usize, byte| sum.wrapping_mul(31).wrapping_add((*byte).into())) % UPDATE_TURNS
}

/// The owner's records.
pub(super) fn records_of(title: &TitleReport) -> Result<Records, Refusal> {
    if title.omitted > 0 {
        return refuse(format!("{} has too many records for the API to return", title.name));
    }
    let rrsets = parse_records(&title.records, &title.name, 0);
    let rrsets = rrsets.map_err(|error| Refusal::new(Rcode::SERVFAIL, format!("{}: {error}", title.name)))?;
    Ok(rrsets.into_iter().map(|(name, rrset)| ((name, rrset.rtype), rrset)).collect())
}

/// The owners' keys, as they stand at the title's name.
pub(super) fn key_record(title: &TitleReport) -> ((Name, Rtype), Rrset) {
    let protection = title.protection.as_deref().and_then(ProtectionReport::meant);
    let owners = protection.map_or(vec![title.owner], |protection| protection.owners.keys().to_vec());
    ((title.name.clone(), Rtype::KEY), owner_keys(&owners, &title.hardware()))
}
