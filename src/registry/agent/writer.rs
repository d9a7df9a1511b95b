//! Applies a group of updates to one title: reads the names that they refer to, submits each [`Batch`] as an operation,
//! and reports the results.
//!
//! Each batch goes through the edit loop of [`torrens_client::edit`], which has the updates evaluated again after a conflict.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::future::try_join_all;
use tokio::sync::{OnceCell, OwnedSemaphorePermit, oneshot};
use tokio::time::Instant;

use crate::batch::{Batch, Merger, Snapshot};
use crate::limits::{MAX_QUEUE_WAIT_MS, SEEN_EVERYWHERE_MS};
use crate::managed::Managed;
use crate::reader::{Apexes, key_record, records_of, unavailable};
use crate::registrar;
use crate::signers::{Authority, Keys, protection_of};
use crate::titles::TitleFinder;
use torrens_client::cluster::Zone;
use torrens_client::edit::{Applied, EditError};
use torrens_client::internal::edit::{Editor, Ended, Options, Place, Plan, Reading};
use torrens_client::owner::Kind;
use torrens_client::report::TitleReport;
use torrens_client::{Client, Refused};
use torrens_core::crypto::digest::Digest;
use torrens_core::crypto::ed25519::PublicKey;
use torrens_core::time::Timestamp;
use torrens_registry::directory::operation::{Action, Operation, SignedOperation};
use torrens_registry::directory::update::{Records, names};
use torrens_registry::internal::access::RecordKind;
use torrens_registry::internal::post_quantum::signature_overhead;
use torrens_zone::name::Name;
use torrens_zone::rrset::Rtype;
use torrens_zone::update::{Change, Prerequisite, Refusal, Update};
use torrens_zone::wire::Rcode;

pub(crate) struct Writer {
    pub client: Arc<Client>,
    pub keys: Arc<Keys>,
    pub apexes: Arc<Apexes>,
    pub titles: TitleFinder,
    pub managed: Arc<Managed>,
    pub registers_hosts: AtomicBool,
}

/// An update that has no result yet.
pub(crate) struct Pending {
    pub update: Update,
    pub arrived: Instant,
    pub reply: oneshot::Sender<Result<Committed, Refusal>>,
    pub _permit: OwnedSemaphorePermit,
}

/// A successful update.
pub(crate) struct Committed {
    /// The agent's latest operation on the title. An update that changes nothing may depend on an earlier one.
    pub operation: Option<Arc<Accepted>>,
    /// Whether the title has had no concurrent updates recently.
    pub is_alone: bool,
}

/// A committed operation.
pub(crate) struct Accepted {
    digest: Digest,
    served: OnceCell<bool>,
}

impl Accepted {
    /// Waits until replicas answer DNS queries with the change. Returns false on timeout. Callers share the requests.
    pub async fn served(&self, client: &Client) -> bool {
        *self.served.get_or_init(|| client.served(self.digest, Duration::from_millis(SEEN_EVERYWHERE_MS))).await
    }
}

/// The title, if it is registered, and the consensus time at which it was read.
type Header = (Option<TitleReport>, Timestamp);

/// Why a batch was not applied.
enum Stopped {
    /// A smaller batch or a later attempt may succeed.
    Refused(Refused),
    /// All waiting updates get this response.
    Failed(Refusal),
}

impl From<EditError> for Stopped {
    fn from(error: EditError) -> Self {
        match error {
            EditError::TooLarge { .. } => {
                Self::Refused(Refused { code: "too-large".into(), message: error.to_string() })
            }
            EditError::Withdrawn(_) => Self::Refused(Refused {
                code: "withdrawn".into(),
                message: format!(
                    "{error}. Delete it from the tool's configuration, or restore it with `torrens key publish` or `torrens title add --apply-access`"
                ),
            }),
            error => Self::Failed(Refusal::new(Rcode::SERVFAIL, error.to_string())),
        }
    }
}

/// The unanswered updates to one title.
struct Group<'a> {
    writer: &'a Writer,
    zone: &'a Zone,
    title: &'a Name,
    waiting: VecDeque<Pending>,
    merger: Merger,
    /// The batch in progress.
    batch: Option<Batch>,
    latest: &'a mut Option<Arc<Accepted>>,
}

impl Writer {
    /// Answers every update in `group`. `latest` tracks [`Committed::operation`] from one group to the next.
    pub async fn apply(
        &self,
        zone: &Zone,
        title: &Name,
        waiting: VecDeque<Pending>,
        latest: &mut Option<Arc<Accepted>>,
        mut is_alone: impl FnMut() -> bool,
    ) {
        let mut group = Group { writer: self, zone, title, waiting, merger: Merger::default(), batch: None, latest };
        while !group.waiting.is_empty() {
            let verdict = match self.client.run_edit(title, &mut group).await {
                Ok(Ended::Submitted { submission, .. }) => submission.accepted().map(drop),
                Ok(Ended::Unchanged | Ended::Draft(_)) => Ok(()),
                Err(Stopped::Refused(refused)) => Err(refused),
                Err(Stopped::Failed(refusal)) => return fail(group.waiting, &refusal),
            };
            let outcomes = group.merger.settle(group.batch.take().unwrap_or_default(), verdict);
            let is_alone = is_alone();
            for (pending, outcome) in group.waiting.drain(..outcomes.len()).zip(outcomes) {
                // The client may have disconnected.
                let _ = pending.reply.send(outcome.map(|()| Committed { operation: group.latest.clone(), is_alone }));
            }
        }
    }

    async fn read(&self, zone: &Zone, title: &Name, updates: &[&Update]) -> Result<(Snapshot, Header), Refusal> {
        let mut owners = BTreeMap::<Name, BTreeSet<Name>>::new();
        let mut needs_apex = false;
        for update in updates {
            let titles = self.titles.find(zone, names(update)).await?;
            for name in names(update) {
                needs_apex |= *name == update.zone;
                if let Some(title) = titles.title_of(name) {
                    owners.entry(title).or_default().insert(name.clone());
                }
            }
        }
        let owners: Vec<(Name, Vec<Name>)> = owners.into_iter().map(|(at, set)| (at, Vec::from_iter(set))).collect();
        let reads = try_join_all(owners.iter().map(|(title, owners)| self.client.title_at(title, owners)));
        let needs_serial = updates.iter().any(|update| {
            update.prerequisites.iter().any(|it| matches!(it, Prerequisite::Has { rtype: Rtype::SOA, .. }))
        });
        let apex = async { if needs_apex { self.apexes.get(zone, needs_serial).await } else { Ok(Vec::new()) } };
        let (reads, apex) = tokio::join!(reads, apex);

        let (mut records, mut owner_keys) = (Records::new(), Records::new());
        let (mut header, mut time) = (None, Timestamp(0));
        for agreed in reads.map_err(unavailable)? {
            time = time.max(agreed.agreed_time);
            let Some(report) = agreed.body else { continue };
            if report.is_published() {
                records.append(&mut records_of(&report)?);
                owner_keys.extend([key_record(&report)]);
            }
            if report.name == *title {
                header = Some(report);
            }
        }
        // The KEY record remains after a host's records are deleted. DHCP servers must find the name unused again
        // (RFC 4703 §5.3.1), unless it is reserved.
        let is_empty = !records.keys().any(|(name, _)| name == title);
        if is_empty
            && self.may_register(title)
            && let Some(report) = &header
        {
            match self.registry_key_for(title).await {
                Ok(key) if key == report.owner => _ = owner_keys.remove(&(title.clone(), Rtype::KEY)),
                Err(unavailable @ Refusal { rcode: Rcode::SERVFAIL, .. }) => return Err(unavailable),
                _ => {}
            }
        }
        let authority = match &header {
            Some(report) if report.is_published() => self.keys.authority(title, protection_of(report)),
            Some(_) => Err(refusal(format!("{title} has expired: run `torrens title renew {title}`"))),
            None => self.registry_key_for(title).await.map(|key| Authority::Full([key].into())),
        };
        Ok((Snapshot { records, owner_keys, apex, authority, managed: Arc::clone(&self.managed) }, (header, time)))
    }

    fn may_register(&self, title: &Name) -> bool {
        self.registers_hosts.load(Ordering::Relaxed) || registrar::is_address(title)
    }

    /// The key with which the agent registers a free name, or why it does not.
    async fn registry_key_for(&self, title: &Name) -> Result<PublicKey, Refusal> {
        let remedy = format!("run `torrens title register {title}`");
        let settings = self.client.settings().await.map_err(unavailable)?;
        Err(refusal(match settings.filter(|settings| self.keys.contains(&settings.registry)) {
            None => format!("{title} is not registered: {remedy}"),
            Some(settings) if registrar::is_reserved(title, &settings) => {
                format!("{title} is reserved, so the agent never registers it")
            }
            Some(settings) if self.may_register(title) => return Ok(settings.registry),
            Some(_) => format!("{title} is not registered: {remedy}, or start the agent with --register"),
        }))
    }
}

impl Group<'_> {
    /// Answers the updates that have waited too long. Fails if that leaves none.
    fn drop_overdue(&mut self) -> Result<(), Stopped> {
        let is_overdue = |pending: &&Pending| pending.arrived.elapsed() > Duration::from_millis(MAX_QUEUE_WAIT_MS);
        let overdue = self.waiting.iter().take_while(is_overdue).count();
        if overdue == 0 {
            return Ok(());
        }
        let (seconds, title) = (MAX_QUEUE_WAIT_MS / 1000, self.title);
        let why =
            format!("not applied within {seconds} s: the cluster is slow, or other clients keep changing {title}");
        let refusal = Refusal::new(Rcode::SERVFAIL, why);
        fail(self.waiting.drain(..overdue), &refusal);
        if self.waiting.is_empty() { Err(Stopped::Failed(refusal)) } else { Ok(()) }
    }

    /// Registers the title, and returns it if it is still empty.
    async fn register(&self, time: Timestamp) -> Result<TitleReport, Stopped> {
        let (client, name) = (&self.writer.client, self.title);
        let signed = self.sign(client.operation(&self.zone.name, name, (0, Digest::ZERO), time, Action::Register))?;
        let conflict = || Refused { code: "wrong-sequence".into(), message: format!("another client changed {name}") };
        let head = match client.commit(&signed).await.map_err(EditError::from)?.accepted() {
            Ok(confirmed) => confirmed.digest,
            Err(refused) => {
                return Err(Stopped::Refused(if refused.code == "name-taken" { conflict() } else { refused }));
            }
        };
        tracing::info!("registered {name}");
        // A name that was released continues its sequence numbers.
        let title = client.title_at(name, &[]).await.map_err(EditError::from)?.body;
        title.filter(|title| title.head == head).ok_or_else(|| Stopped::Refused(conflict()))
    }
}

impl Editor for Group<'_> {
    type Error = Stopped;

    fn options(&self) -> Options {
        let signers = self.batch.as_ref().map_or_default(Batch::signers);
        Options { signature_overhead: signature_overhead(&signers), ..Options::default() }
    }

    fn scope(&self) -> Option<Vec<Place>> {
        let place = |change: &Change| match change {
            Change::Add { name, rtype, .. }
            | Change::DeleteRrset { name, rtype }
            | Change::DeleteRecord { name, rtype, .. } => Some((name.clone(), *rtype)),
            Change::DeleteName { .. } => None,
        };
        self.waiting.iter().flat_map(|pending| &pending.update.changes).map(place).collect()
    }

    async fn plan(&mut self) -> Result<Reading<Stopped>, Stopped> {
        if self.batch.take().is_some() {
            self.merger.note_conflict();
        }
        self.drop_overdue()?;
        let updates: Vec<&Update> = self.waiting.iter().map(|pending| &pending.update).collect();
        let (snapshot, (title, time)) =
            self.writer.read(self.zone, self.title, &updates).await.map_err(Stopped::Failed)?;
        let is_protected = title.as_ref().is_some_and(|title| title.protection.is_some());
        let is_needed =
            |(name, rtype): &Place| is_protected || *rtype == Rtype::CNAME || RecordKind::of(name, *rtype).is_some();
        let before =
            snapshot.records.iter().filter(|it| is_needed(it.0)).map(|it| (it.0.clone(), it.1.clone())).collect();
        let batch = self.batch.insert(self.merger.next_batch(updates.iter().copied(), snapshot));
        let (changes, intent) = (batch.changes(), batch.intent());
        let title = match title {
            Some(title) => title,
            None if changes.is_empty() => return Ok(Reading { sequence: None, plan: Ok(None) }),
            None => self.register(time).await?,
        };
        let sequence = Some(title.sequence);
        Ok(Reading { sequence, plan: Ok(Some(Plan { intent, ..Plan::new(title, time, changes, before) })) })
    }

    fn sign(&self, operation: Operation) -> Result<SignedOperation, Stopped> {
        let signed = self.batch.as_ref().and_then(|batch| self.writer.keys.sign(operation, &batch.signers()));
        Ok(signed.ok_or(EditError::NoSigner)?)
    }

    async fn committed(&mut self, plan: &Plan, applied: Applied) {
        let caveat = if applied.is_guarded { "" } else { "; this can overwrite a concurrent change" };
        tracing::info!("updated {}{caveat}", self.title);
        let change = plan.access_change();
        for (verb, tense, entries) in [("removed", "could", change.removed), ("added", "can", change.added)] {
            for entry in entries {
                let message = format!("access {verb}: {entry}, which {tense} {}", entry.can);
                // Every renewal adds and removes an answer to a challenge.
                if entry.kind == Kind::AcmeChallenge {
                    tracing::info!("{message}")
                } else {
                    tracing::warn!("{message}")
                }
            }
        }
        *self.latest = Some(Arc::new(Accepted { digest: applied.confirmed.digest, served: OnceCell::new() }));
    }
}

fn refusal(why: String) -> Refusal {
    Refusal::new(Rcode::REFUSED, why)
}

fn fail(updates: impl IntoIterator<Item = Pending>, refusal: &Refusal) {
    for pending in updates {
        // The client may have disconnected.
        let _ = pending.reply.send(Err(refusal.clone()));
    }
}
