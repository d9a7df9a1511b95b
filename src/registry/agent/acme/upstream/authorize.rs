//! Authorizes the agent's account with the agent's keys.
//!
//! If a key may write `_validation-persist`, the agent publishes the same record as `torrens title allow-acme`, once
//! per title. If it may write only `_acme-challenge`, each order completes dns-01. Records are written as updates to
//! the agent itself, so they do not conflict with the updates of its DNS clients.
//!
//! Once that record is removed, the agent refuses orders for its names until an owner publishes it again.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::{Arc, Mutex};

use tokio::sync::oneshot;
use tokio::time::Instant;

use super::Upstream;
use super::consents::State;
use crate::Agent;
use crate::acme::lock;
use crate::acme::problem::Problem;
use crate::limits::GATEWAY_GRANT_CACHE_S;
use crate::signers::protection_of;
use torrens_client::internal::TitleEvent;
use torrens_client::local_time;
use torrens_client::report::TitleReport;
use torrens_client::report::protection::ProtectionReport;
use torrens_registry::ca::acme::consent::{self, Consents};
use torrens_registry::directory::operation::RecordChange;
use torrens_zone::master::parse_records;
use torrens_zone::name::Name;
use torrens_zone::prefix::{Prefix, Titles};
use torrens_zone::records::CHALLENGE_LABEL;
use torrens_zone::rrset::Rtype;
use torrens_zone::update::{Change, Prerequisite, Update};
use torrens_zone::wire::Rcode;

const TTL: u32 = 300;

/// How the agent's account is authorized for an order.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Method {
    Consent,
    Challenge,
}

/// What the agent's account may order under one title.
struct Grant {
    checked: Instant,
    title: TitleReport,
    /// The names that have a consent record for the account. Each includes its subdomains.
    consented: Vec<Name>,
    /// Likewise, the names whose consent record was removed.
    withdrawn: Vec<Name>,
}

type Slot = Arc<tokio::sync::Mutex<Option<Grant>>>;

/// Recent grants by title. A slot stays locked during a refresh, so concurrent orders share one.
#[derive(Default)]
pub struct Grants(Mutex<BTreeMap<Name, Slot>>);

impl Grant {
    fn is_fresh(&self) -> bool {
        self.checked.elapsed().as_secs() < GATEWAY_GRANT_CACHE_S
    }
}

impl Grants {
    fn slot(&self, title: &Name) -> Slot {
        let mut slots = lock(&self.0);
        if !slots.contains_key(title) {
            let is_fresh = |slot: &Slot| slot.try_lock().is_ok_and(|grant| grant.as_ref().is_some_and(Grant::is_fresh));
            slots.retain(|_, slot| Arc::strong_count(slot) > 1 || is_fresh(slot));
        }
        Arc::clone(slots.entry(title.clone()).or_default())
    }
}

fn rejected(detail: impl Into<String>) -> Problem {
    Problem::bad_request("rejectedIdentifier", detail)
}

/// The owner of the dns-01 record for `name`.
pub fn challenge_name(name: &Name) -> Option<Name> {
    let host = if name.is_wildcard() { name.parent()? } else { name.clone() };
    host.child(CHALLENGE_LABEL.as_bytes()).ok()
}

impl Upstream {
    /// Keeps the agent's DNS clients from deleting the consent records of its account.
    pub fn protect_consents(&self) {
        let account = self.key.account().clone();
        self.agent.managed.insert_matching(move |owner, rtype, rdata| {
            let is_consent = |zone: Name| rdata == txt(&consent::text(&zone, &account.uri(&zone)));
            rtype == Rtype::TXT
                && consent::is_place(owner)
                && std::iter::successors(owner.parent(), Name::parent).any(is_consent)
        });
    }

    /// Makes sure that the agent's account can order `names`, and returns how.
    pub async fn authorize(&self, names: &[Name]) -> Result<Method, Problem> {
        let title = self.title_of(names).await?;
        let slot = self.grants.slot(&title);
        let mut grant = slot.lock().await;
        // A refusal is never cached, so a new delegation takes effect at once.
        if let Some(Ok(method)) = grant.as_ref().filter(|grant| grant.is_fresh()).map(|grant| self.method(grant, names))
        {
            return Ok(method);
        }
        let fresh = self.obtain_grant(&title).await?;
        self.method(grant.insert(fresh), names)
    }

    pub(super) async fn title_of(&self, names: &[Name]) -> Result<Name, Problem> {
        let mut titles = Vec::new();
        for name in names {
            let title = self.client().title_of(name).await.map_err(|error| Problem::unavailable(error.to_string()))?;
            titles.push(title.map_err(|refusal| rejected(refusal.to_string()))?);
        }
        titles.dedup();
        let [title] = titles.try_into().map_err(|_| rejected("all names in a certificate must belong to one title"))?;
        Ok(title)
    }

    fn method(&self, grant: &Grant, names: &[Name]) -> Result<Method, Problem> {
        let mut method = Method::Consent;
        let has_consent = |name: &&Name| grant.consented.iter().any(|above| Titles::Prefixes.covers(above, name));
        for name in names.iter().filter(|name| !has_consent(name)) {
            if grant.withdrawn.iter().any(|above| Titles::Prefixes.covers(above, name)) {
                let TitleReport { name: title, zone, .. } = &grant.title;
                return Err(Problem::unauthorized(format!(
                    "the agent's authorization for {} was removed: to restore it, the owner can run `torrens title \
                     allow-acme {title} --account {}`",
                    name.to_host(),
                    self.key.account().uri(zone)
                )));
            }
            // An address has no DNS challenge.
            let owner = challenge_name(name).filter(|_| Prefix::address_of(name).is_none());
            if !owner.is_some_and(|owner| self.may_write(&grant.title, &owner)) {
                let title = &grant.title.name;
                return Err(Problem::unauthorized(format!(
                    "no key of the agent can authorize {}: the owner can run `torrens title protect {title} --delegate \
                     AGENT_KEY=_validation-persist:TXT`",
                    name.to_host()
                )));
            }
            method = Method::Challenge;
        }
        Ok(method)
    }

    /// Whether one of the agent's keys can change the TXT records at `owner` by itself.
    fn may_write(&self, title: &TitleReport, owner: &Name) -> bool {
        let change = RecordChange::Delete { name: owner.clone(), rtype: Rtype::TXT };
        let protection = title.protection.as_deref().and_then(ProtectionReport::meant);
        self.signers.iter().map(|key| [*key]).any(|signers| match &protection {
            None => signers == [title.owner],
            Some(it) => {
                it.is_delegated_in(Titles::Prefixes, &signers, &change)
                    || it.owners.agrees(&signers) && !it.locks_records
            }
        })
    }

    /// Reads a title's keys and its records at `owner`.
    async fn read(&self, title: &Name, owner: &Name) -> Result<TitleReport, Problem> {
        let agreed = self.client().title_at(title, std::slice::from_ref(owner)).await;
        let report = agreed.map_err(|error| Problem::unavailable(error.to_string()))?.body;
        report.ok_or_else(|| rejected(format!("{title} is not registered: run `torrens title register {title}`")))
    }

    /// Publishes the consent records that the account has never had, where the agent's keys allow it.
    async fn obtain_grant(&self, name: &Name) -> Result<Grant, Problem> {
        let top = consent::place(name).ok_or_else(|| rejected(format!("{name} is too long")))?;
        let title = self.read(name, &top).await?;
        let protection = title.protection.as_deref().and_then(ProtectionReport::meant);
        let mut owners = vec![top.clone()];
        owners.extend(protection.into_iter().flat_map(|it| it.delegates).map(|it| it.name).filter(consent::is_place));
        let (mut consented, mut withdrawn) = (Vec::new(), Vec::new());
        for owner in owners {
            let Some(host) = owner.parent() else { continue };
            if consented.iter().chain(&withdrawn).any(|ancestor| host.is_within(ancestor)) {
                continue;
            }
            if !self.may_write(&title, &owner) {
                consented.extend(self.has_consent(&title, &host).then_some(host));
                continue;
            }
            let current = if owner == top { title.clone() } else { self.read(name, &owner).await? };
            if self.keep_consent(&current, &host, &owner).await? { consented.push(host) } else { withdrawn.push(host) }
        }
        Ok(Grant { checked: Instant::now(), title, consented, withdrawn })
    }

    /// Publishes the consent for `host` at `owner`, unless it exists or was removed. Returns whether it now exists.
    async fn keep_consent(&self, title: &TitleReport, host: &Name, owner: &Name) -> Result<bool, Problem> {
        let failed = |error| Problem::unavailable(format!("the agent cannot use its `consents` directory: {error}"));
        let save = |state| self.consents.set(title, owner, &state).map_err(failed);
        let owners: Vec<String> = protection_of(title).owners.keys().iter().map(ToString::to_string).collect();
        let held = self.signers.iter().map(ToString::to_string).filter(|key| owners.contains(key)).collect::<Vec<_>>();
        let mut sequence = title.sequence;
        if !self.has_consent(title, host) {
            let was_removed = match self.consents.get(title, owner).map_err(failed)? {
                State::Unpublished => self.is_listed_as_removed(title, None).await?,
                State::Uncertain { after } => {
                    let is_own = |entry: &TitleEvent| {
                        entry.known_signers().iter().any(|it| self.signers.contains(it)) && !entry.is_registration()
                    };
                    self.may_have_written(title, owner, after, is_own).await?
                        || self.is_listed_as_removed(title, None).await?
                }
                // A rekey deletes all consents. An owner who then gives the agent the new key authorizes it again.
                State::Published { sequence, owners: earlier } => {
                    held.iter().all(|key| earlier.contains(key))
                        || self.may_have_written(title, owner, Some(sequence), |_| true).await?
                        || self.is_listed_as_removed(title, Some(sequence)).await?
                }
                State::Removed => true,
            };
            if was_removed {
                return save(State::Removed).map(|()| false);
            }
            save(State::Uncertain { after: Some(title.sequence) })?;
            let rdata = txt(&consent::text(&title.zone, &self.key.account().uri(&title.zone)));
            let add = Change::Add { name: owner.clone(), rtype: Rtype::TXT, ttl: TTL, rdata };
            update(&self.agent, &title.name, Vec::new(), vec![add]).await?;
            let updated = self.read(&title.name, owner).await?;
            sequence = if self.has_consent(&updated, host) { updated.sequence } else { sequence };
        }
        save(State::Published { sequence, owners }).map(|()| true)
    }

    /// Whether the replicas have recorded the removal of a consent for the agent's account, which the agent last saw at
    /// the sequence number `seen`.
    async fn is_listed_as_removed(&self, title: &TitleReport, seen: Option<u64>) -> Result<bool, Problem> {
        let access = self.client().title_access(&title.name).await;
        let access = access.map_err(|error| Problem::unavailable(error.to_string()))?;
        Ok(access.is_some_and(|access| {
            seen.is_some_and(|seen| seen < access.consents_removed_before)
                || access.removed_accounts_truncated
                || access.removed_accounts.contains(&self.key.account().thumbprint())
        }))
    }

    /// Whether a selected operation after this sequence number may have edited the records at `owner`.
    async fn may_have_written(
        &self,
        title: &TitleReport,
        owner: &Name,
        after: Option<u64>,
        is_selected: impl Fn(&TitleEvent) -> bool,
    ) -> Result<bool, Problem> {
        let entries = self.client().history_since(title, after).await;
        let entries = entries.map_err(|error| Problem::unavailable(error.to_string()))?;
        Ok(entries
            .is_none_or(|entries| entries.iter().any(|it| is_selected(it) && it.may_write(|(name, _)| name == owner))))
    }

    /// Whether the records authorize the agent's account for `host` and all its subdomains.
    fn has_consent(&self, title: &TitleReport, host: &Name) -> bool {
        let rrsets = parse_records(&title.records, &title.name, 0).unwrap_or_default();
        let rrsets = rrsets.iter().filter(|(_, rrset)| rrset.rtype == Rtype::TXT);
        let texts =
            rrsets.flat_map(|(owner, rrset)| rrset.rdatas().iter().map(|rdata| (owner.clone(), text_of(rdata))));
        let places = Consents::read(texts).of(self.key.account(), (&title.zone, &title.name), local_time());
        host.child(b"*").is_ok_and(|wildcard| places.include(&wildcard))
    }

    /// Publishes TXT records, and deletes them when the result or this future is dropped.
    pub(super) async fn publish_temporarily(
        &self,
        records: Vec<(Name, String)>,
    ) -> Result<oneshot::Sender<()>, Problem> {
        let ((guard, dropped), (report, published)) = (oneshot::channel(), oneshot::channel());
        if records.is_empty() {
            return Ok(guard);
        }
        let managed: Vec<_> = records.iter().map(|(name, text)| (name.clone(), Rtype::TXT, txt(text))).collect();
        let (mut owners, mut additions, mut deletions) = (Vec::new(), Vec::new(), Vec::new());
        for (name, text) in records {
            additions.push(Change::Add { name: name.clone(), rtype: Rtype::TXT, ttl: TTL, rdata: txt(&text) });
            deletions.push(Change::DeleteRecord { name: name.clone(), rtype: Rtype::TXT, rdata: txt(&text) });
            owners.push(name);
        }
        let (agent, title) = (Arc::clone(&self.agent), self.title_of(&owners).await?);
        tokio::spawn(async move {
            agent.managed.insert(&managed);
            let _ = report.send(update(&agent, &title, Vec::new(), additions).await);
            let _ = dropped.await;
            agent.managed.remove(&managed);
            if let Err(problem) = update(&agent, &title, Vec::new(), deletions).await {
                tracing::warn!("cannot delete a challenge record under {title}: {problem}");
            }
        });
        published.await.unwrap_or_else(|_| Err(Problem::unavailable("the agent is shutting down")))?;
        Ok(guard)
    }

    /// Gives `host` these address records, unless it already has records.
    pub async fn publish_addresses(&self, host: &Name, addresses: &[IpAddr]) -> Result<(), Problem> {
        let record = |address: &IpAddr| match address {
            IpAddr::V4(address) => (host.clone(), Rtype::A, address.octets().to_vec()),
            IpAddr::V6(address) => (host.clone(), Rtype::AAAA, address.octets().to_vec()),
        };
        let records: Vec<_> = addresses.iter().map(record).collect();
        self.agent.managed.insert(&records);
        let title = self.title_of(std::slice::from_ref(host)).await?;
        if !self.read(&title, host).await?.records.is_empty() {
            return Ok(());
        }
        if addresses.is_empty() {
            return Err(rejected(format!("it has no address record: add one with `torrens title set {title}`")));
        }
        let additions = records.into_iter().map(|(name, rtype, rdata)| Change::Add { name, rtype, ttl: TTL, rdata });
        update(&self.agent, &title, vec![Prerequisite::NotInUse { name: host.clone() }], additions.collect()).await
    }
}

async fn update(
    agent: &Agent,
    title: &Name,
    prerequisites: Vec<Prerequisite>,
    changes: Vec<Change>,
) -> Result<(), Problem> {
    let update = Update { zone: title.clone(), prerequisites, changes, signature: None };
    agent.carry_out(&update).await.map_err(|refusal| {
        let detail = format!("the agent cannot update {title}: {}", refusal.why);
        if refusal.rcode == Rcode::SERVFAIL { Problem::unavailable(detail) } else { Problem::unauthorized(detail) }
    })
}

/// TXT RDATA: the text in strings of at most 255 bytes.
fn txt(text: &str) -> Vec<u8> {
    text.as_bytes().chunks(255).flat_map(|chunk| [&[chunk.len() as u8], chunk].concat()).collect()
}

fn text_of(mut rdata: &[u8]) -> Vec<u8> {
    let mut text = Vec::new();
    while let Some((string, rest)) =
        rdata.split_first().and_then(|(&length, rest)| rest.split_at_checked(length.into()))
    {
        text.extend(string);
        rdata = rest;
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_of_any_length_survives_txt_encoding() {
        for length in 0..600 {
            let text = "x".repeat(length);
            assert_eq!(text_of(&txt(&text)), text.as_bytes());
        }
    }
}
