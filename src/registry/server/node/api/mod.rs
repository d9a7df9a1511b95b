//! The HTTP API's view of the replica: it reads the published snapshot, and submits to the core thread.

pub(crate) mod audit_log;
mod ca_overview;
mod events;
pub(crate) mod explorer;
mod fault_margin;
pub(crate) mod front;
pub(crate) mod governance;
pub(crate) mod listings;
mod lookup;
pub(crate) mod page_stats;
pub(crate) mod permits;
pub(crate) mod receipts;
mod recovery;
mod restored;
mod root_usage;
pub(crate) mod routes;
mod signatures;
pub(crate) mod submitted;
mod tenure;
pub(crate) mod waiters;

use std::collections::{BTreeSet, VecDeque};
use std::net::IpAddr;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::mpsc::TrySendError;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::{Semaphore, oneshot, watch};
use tokio::time::Instant;

use self::listings::{explain_growth, explain_refusal};
use self::page_stats::PageStats;
use self::permits::Permits;
use self::submitted::Submitted;
use self::waiters::Waiters;
use crate::http::{Attested, Backend, NoReceipt, Unreadable, Until};
use crate::limits;
use crate::node::ca::tls::Tls;
use crate::node::members::member_status::Standing;
use crate::node::members::membership::Membership;
use crate::node::members::superseded::FoundingShares;
use crate::node::monitor::jobs::{Executed, Jobs};
use crate::node::monitor::metrics::{self, Latencies};
use crate::node::monitor::startup_wait;
use crate::node::process::core::{CoreHandle, Input, Request};
use crate::node::process::{clock, halted};
use crate::peer::MeshHandle;
use torrens_client::internal::Condition;
use torrens_client::report::jobs::Job;
use torrens_client::report::pages::TitleSlice;
use torrens_client::report::receipt::Subject;
use torrens_client::report::terms::TermsReport;
use torrens_client::report::{
    Answer, BeaconReport, CertificateReport, ClusterStatus, HeadReport, HistoryLine, HistoryReport, Misbehaviour,
    OperationResult, OutcomeReport, Proof, ReplicaStatus, StatusReport, TitleReport, WaitingReport, ZoneStatus,
};
use torrens_core::codec;
use torrens_core::committee::ReplicaId;
use torrens_core::crypto::digest::Digest;
use torrens_core::rows::{Table, TableRows};
use torrens_core::throttle::Limit;
use torrens_core::time::Timestamp;
use torrens_dns as dns;
use torrens_machine::account_keys::Holder;
use torrens_machine::admission::{self, Submission};
use torrens_machine::host::Absence;
use torrens_machine::machine::Snapshot;
use torrens_order::evidence::{ACCUSATIONS, Accusation, proofs_of};
use torrens_registry::directory::Directory;
use torrens_registry::directory::decide;
use torrens_registry::directory::operation::SignedOperation;
use torrens_registry::directory::rules::{WITH_DELAYS, WITH_ORDERED_POLICY};
use torrens_registry::directory::staged::Staged;
use torrens_registry::directory::title::HistoryEntry;
use torrens_registry::protocol::outcome::{Accepted, Outcome};
use torrens_registry::protocol::refusal::AdmissionError;
use torrens_runtime::containment::contain;
use torrens_store::rocks::RocksReader;
use torrens_store::{Local, Read, StoreError};
use torrens_zone::name::Name;
use torrens_zone::view::View;

/// A waiting request learns of its outcome late by at most this reciprocal fraction of its wait.
const LOOKS_PER_DOUBLING: u32 = 32;

pub struct Api {
    /// The peer id.
    pub me: ReplicaId,
    pub network: Digest,
    /// The newest protocol version that this release supports.
    pub known_rules: u16,
    pub core: CoreHandle,
    pub published: watch::Receiver<Arc<Snapshot>>,
    pub absence: watch::Receiver<Option<Absence>>,
    /// The height up to which a quorum signed the state that this replica has.
    pub agreed: watch::Receiver<u64>,
    /// The epoch of the newest signed state root that this replica has.
    pub signed_epoch: watch::Receiver<u64>,
    pub(crate) founding_shares: FoundingShares,
    pub view: Arc<arc_swap::ArcSwap<View>>,
    /// The directory of the database.
    pub data: PathBuf,
    pub reader: Arc<arc_swap::ArcSwap<RocksReader>>,
    pub mesh: MeshHandle,
    pub(crate) membership: Membership,
    pub settings: Arc<dns::Settings>,
    pub jobs: Arc<Jobs>,
    /// Permits to check an envelope.
    pub envelope_checks: Semaphore,
    /// Recently admitted sealed operations, the oldest first.
    pub envelopes: Mutex<VecDeque<Digest>>,
    pub submitted: Submitted,
    pub(crate) waiters: Arc<Waiters>,
    /// Permits to request a time stamp.
    pub time_stamps: Permits,
    /// Permits to read histories and receipts from the disk.
    pub history_reads: Permits,
    pub page_stats: PageStats,
    pub(crate) tls: Arc<Tls>,
    pub latencies: Latencies,
}

impl Api {
    pub(crate) fn snapshot(&self) -> Arc<Snapshot> {
        self.published.borrow().clone()
    }

    pub(crate) fn answer<T>(&self, read: impl FnOnce(&Snapshot) -> T) -> Answer<T> {
        let snapshot = self.snapshot();
        let body = read(&snapshot);
        Answer { height: snapshot.progress.height, agreed_time: snapshot.progress.agreed_time, body }
    }

    /// Submits an operation that has passed admission, and measures its latency.
    pub(crate) async fn submit_checked(&self, submission: Submission) -> Result<Digest, AdmissionError> {
        let submitted = Instant::now();
        let title = submission.title();
        let digest = self.enqueue(submission).await?;
        if let Some(title) = title {
            self.submitted.note(digest, title, clock::now());
        }
        self.page_stats.answer_times.measure(digest, submitted, &self.waiters, self.latencies.operations.clone());
        Ok(digest)
    }

    /// Queues an operation for the core thread at once. The future reports whether it entered the pool.
    pub(crate) fn enqueue(
        &self,
        submission: Submission,
    ) -> impl Future<Output = Result<Digest, AdmissionError>> + use<> {
        let digest = submission.digest();
        let (reply, answer) = oneshot::channel();
        let sent = self.core.inputs.try_send(Request::Submit(submission, reply).into()).map_err(|error| {
            if matches!(error, TrySendError::Full(_)) {
                Limit::CoreQueue.count_rejection();
            }
            AdmissionError::Busy
        });
        async move {
            sent?;
            answer.await.map_err(|_| AdmissionError::Busy)?.inspect_err(|error| match error {
                AdmissionError::Busy => Limit::OperationPool.count_rejection(),
                AdmissionError::GrowsTooFast => Limit::ZoneGrowth.count_rejection(),
                _ => {}
            })?;
            Ok(digest)
        }
    }

    /// Waits until `reached` is true of the published state, but at most for `wait`.
    pub(crate) async fn wait_until(&self, wait: Duration, reached: impl Fn(&Snapshot) -> bool) {
        let mut published = self.published.clone();
        let started = Instant::now();
        let look = async {
            loop {
                let done = reached(&published.borrow_and_update().clone());
                if done || published.changed().await.is_err() {
                    return;
                }
                // Long waits poll less often, so that many requests that wait forever cost little.
                let pause = started.elapsed() / LOOKS_PER_DOUBLING;
                if pause > Duration::from_millis(limits::HTTP_LOOK_PAUSE_MS) {
                    tokio::time::sleep(pause).await;
                }
            }
        };
        // After a timeout, the caller answers from the current state.
        let _ = tokio::time::timeout(wait, look).await;
    }

    pub(crate) fn disk_free(&self) -> Option<u64> {
        torrens_store::rocks::free_space(&self.data)
    }

    pub(crate) fn misbehaviour(&self) -> Vec<Misbehaviour> {
        let rows = self.kept(&ACCUSATIONS, limits::MAX_MISBEHAVIOUR_REPORTED);
        rows.iter().filter_map(|(_, value)| Some(Misbehaviour::from(&Accusation::decode(value)?))).collect()
    }

    fn kept(&self, prefix: &[u8], limit: usize) -> TableRows {
        self.reader.load().page(Table::Evidence, prefix, None, limit).unwrap_or_else(|error| {
            tracing::error!(%error, "cannot read evidence");
            Vec::new()
        })
    }

    async fn entries(
        &self,
        client: IpAddr,
        history: &[u8],
        sequences: Range<u64>,
    ) -> Result<Vec<HistoryEntry>, Unreadable> {
        let history = history.to_vec();
        self.read_history(client, move |reader| entries(reader, &history, sequences)).await
    }

    async fn policy_changes(
        &self,
        client: IpAddr,
        history: Option<PolicyHistory>,
    ) -> Result<Vec<HistoryLine>, Unreadable> {
        let Some(((history, last), since)) = history else { return Ok(Vec::new()) };
        let entries = self.entries(client, &history, HistoryReport::page(last, None)).await?;
        Ok(entries.iter().filter(|entry| entry.time >= since).map(HistoryLine::from).collect())
    }

    /// Runs `read` on a thread that may block.
    async fn read_history<T: Send + 'static>(
        &self,
        client: IpAddr,
        read: impl FnOnce(&RocksReader) -> Result<Result<T, Unreadable>, StoreError> + Send + 'static,
    ) -> Result<T, Unreadable> {
        let permit = self.history_reads.take(client).await.ok_or(Unreadable::Busy)?;
        let reader = self.reader.load_full();
        let read = permit.work(move || read(&reader)).await;
        read.ok_or(Unreadable::Damaged)?.map_err(|error| {
            tracing::error!(%error, "cannot read history");
            // If the queue is full, the scrubber reports the damage later.
            let _ = self.core.inputs.try_send(Input::Damaged(error));
            Unreadable::Damaged
        })?
    }
}

/// The key prefix and last number of a zone's history, and the time from which it concerns a title.
type PolicyHistory = ((Vec<u8>, u64), Timestamp);

fn policy_history(directory: &Directory, title: &Name) -> Option<PolicyHistory> {
    let title = directory.title(title)?;
    Some((directory.history_of_zone(&title.zone)?, title.since))
}

/// Reads one row for each of `sequences` from the history with this key prefix. The store may be ahead of the caller's
/// snapshot. It is behind only while the replica catches up after state sync has replaced a later, damaged state.
pub(crate) fn entries(
    reader: &RocksReader,
    history: &[u8],
    sequences: Range<u64>,
) -> Result<Result<Vec<HistoryEntry>, Unreadable>, StoreError> {
    let count = (sequences.end - sequences.start) as usize;
    let after = sequences.start.checked_sub(1).map(|before| [history, &before.to_be_bytes()].concat());
    let rows = reader.page(Table::History, history, after.as_deref(), count)?;
    let read = rows.iter().filter_map(|(_, value)| codec::decode(value, limits::MAX_OPERATION).ok());
    let entries: Vec<HistoryEntry> = read.collect();
    let is_whole = entries.iter().map(|entry| entry.sequence).eq(sequences);
    Ok(if is_whole { Ok(entries) } else { Err(Unreadable::Damaged) })
}

impl Backend for Api {
    async fn submit(&self, operation: Vec<u8>) -> Result<Digest, AdmissionError> {
        let snapshot = self.snapshot();
        let digest = SignedOperation::digest_of_bytes(&operation);
        // Another replica got it ordered first. Admission could now refuse it, for example for a used invitation.
        if snapshot.outcomes.get(&digest).is_some() {
            return Ok(digest);
        }
        // Consensus time stands still while nothing is ordered.
        let now = snapshot.progress.agreed_time.max(clock::now());
        let checked = contain(|| admission::check(&operation, &snapshot.rules, &snapshot.directory, now));
        self.submit_checked(checked.ok_or(AdmissionError::Busy)??).await
    }

    async fn submit_sealed(&self, envelope: Vec<u8>) -> Result<Digest, AdmissionError> {
        let permit = self.envelope_checks.acquire().await.map_err(|_| AdmissionError::Busy)?;
        let checked = tokio::task::spawn_blocking(move || admission::check_envelope(&envelope)).await;
        drop(permit);
        let digest = self.submit_checked(checked.map_err(|_| AdmissionError::Busy)??).await?;
        let mut envelopes = self.envelopes.lock().expect("never poisoned: nothing panics while it is held");
        if envelopes.len() >= limits::MAX_ENVELOPES_REMEMBERED {
            envelopes.pop_front();
        }
        envelopes.push_back(digest);
        Ok(digest)
    }

    fn has_envelope(&self, envelope: &Digest) -> bool {
        let envelopes = self.envelopes.lock().expect("never poisoned: nothing panics while it is held");
        envelopes.contains(envelope) || self.snapshot().outcomes.get(envelope).is_some()
    }

    async fn outcome(&self, digest: Digest, wait: Duration, until: Until) -> Option<OutcomeReport> {
        self.waiters.wait(digest, until, wait).await;
        report(&self.snapshot(), digest)
    }

    fn title(&self, name: &Name) -> Answer<Option<TitleReport>> {
        self.answer(|snapshot| {
            let title = snapshot.directory.title(name)?;
            let terms = terms_of(snapshot, &title.zone).map(Box::new);
            Some(TitleReport { terms, ..TitleReport::from(&**title) })
        })
    }

    fn title_at(&self, name: &Name, owners: &BTreeSet<Name>) -> Answer<Option<TitleSlice>> {
        self.answer(|snapshot| {
            let title = snapshot.directory.title(name)?;
            let mut slice = TitleSlice::new(title, owners);
            slice.title.terms = terms_of(snapshot, &title.zone).map(Box::new);
            Some(slice)
        })
    }

    fn names_owner(&self, operation: &[u8]) -> bool {
        let snapshot = self.snapshot();
        let operation = Staged::fields(operation).map_or(operation, |(_, inner)| inner);
        let Ok(signed) = decide::read(operation, snapshot.rules.in_force()) else { return false };
        let Some(title) = snapshot.directory.title(&signed.operation.title) else { return false };
        let delegates = title.protected.iter().flat_map(|protected| &protected.protection.delegates);
        let mut keys = title.owners().iter().chain(delegates.map(|delegate| &delegate.key));
        keys.any(|key| signed.signer == *key || signed.others.iter().any(|(signer, _)| signer == key))
    }

    fn explain_rejection(&self, error: &AdmissionError, title: Option<&Name>) -> Option<String> {
        match error {
            AdmissionError::Refused(refusal) => Some(explain_refusal(&self.snapshot(), refusal, title)),
            AdmissionError::GrowsTooFast => Some(explain_growth(&self.snapshot(), title)),
            _ => None,
        }
    }

    fn explain_outcome(&self, digest: &Digest, title: Option<&Name>) -> Option<String> {
        let snapshot = self.snapshot();
        Some(explain_refusal(&snapshot, snapshot.outcomes.get(digest)?.result.as_ref().err()?, Some(title?)))
    }

    fn waiting(&self, name: &Name) -> Answer<Vec<WaitingReport>> {
        self.answer(|snapshot| {
            if snapshot.directory.title(name).is_none() {
                return Vec::new();
            }
            let waiting = self.submitted.on(name, clock::now()).into_iter();
            let waiting = waiting.filter(|(digest, _)| !snapshot.outcomes.knows(digest));
            waiting.take(limits::MAX_WAITING_REPORTED).map(|(digest, since)| WaitingReport { digest, since }).collect()
        })
    }

    async fn history(
        &self,
        client: IpAddr,
        name: &Name,
        before: Option<u64>,
    ) -> Result<Answer<Option<HistoryReport>>, Unreadable> {
        let lasts = self.answer(|it| Some((it.directory.history(name)?, policy_history(&it.directory, name))));
        let Answer { height, agreed_time, body } = lasts;
        let Some(((history, last), of_zone)) = body else { return Ok(Answer { height, agreed_time, body: None }) };
        let page = HistoryReport::page(last, before);
        let entries = self.entries(client, &history, page.clone()).await?;
        let mut report = HistoryReport::new(name.clone(), page.start, &entries);
        report.zone = self.policy_changes(client, of_zone.filter(|_| before.is_none())).await?;
        Ok(Answer { height, agreed_time, body: Some(report) })
    }

    async fn receipt(&self, client: IpAddr, subject: Subject) -> Result<String, NoReceipt> {
        self.receipt_with(client, subject, Vec::new(), Attested(false)).await
    }

    async fn records_receipt(&self, client: IpAddr, title: Name, names: Vec<Name>) -> Result<String, NoReceipt> {
        self.receipt_with(client, Subject::Title(title), names, Attested(false)).await
    }

    async fn attested_receipt(&self, client: IpAddr, subject: Subject, names: Vec<Name>) -> Result<String, NoReceipt> {
        self.receipt_with(client, subject, names, Attested(true)).await
    }

    fn certificate(&self, position: u64) -> Answer<Option<CertificateReport>> {
        self.answer(|snapshot| {
            let der = snapshot.certificates.issued(position)?;
            Some(CertificateReport { der: der.to_vec() })
        })
    }

    fn acme_account(&self, key: &str) -> Answer<Option<String>> {
        self.answer(|snapshot| match snapshot.account_keys.holder_of(key) {
            Holder::Itself => Some(key.to_owned()),
            Holder::Account(account) => Some(account.thumbprint()),
            Holder::Nobody => None,
        })
    }

    fn head(&self) -> Option<HeadReport> {
        let stored = self.reader.load().local(Local::Head).unwrap_or_else(|error| {
            tracing::error!(%error, "cannot read the signed state root");
            None
        });
        stored.map(|head| HeadReport { head })
    }

    fn status(&self) -> Answer<StatusReport> {
        let view = self.view.load_full();
        let Executed { progress, pending, .. } = self.jobs.executed();
        self.answer(|snapshot| {
            let zones = view.zones.iter().map(|(apex, zone)| ZoneStatus {
                zone: apex.clone(),
                serial: zone.serial().unwrap_or_default(),
                names: zone.len() as u64,
                terms: policy_of(snapshot, apex).map(Box::new),
            });
            StatusReport {
                cluster: ClusterStatus {
                    network: self.network,
                    rules: self.snapshot().rules.in_force(),
                    zones: zones.collect(),
                    beacon: snapshot.directory.beacons().newest().map(|(time, value)| BeaconReport { time, value }),
                },
                replica: ReplicaStatus {
                    id: snapshot.configuration().seat_of(self.me).unwrap_or(self.me).0,
                    height: progress.height,
                    round: progress.round,
                    pending_signatures: pending as u64,
                    jobs: self.jobs.list(),
                    peers_connected: self.linked_seats(snapshot.configuration()).iter().map(|seat| seat.0).collect(),
                    version: super::process::release::version(),
                    known_rules: self.known_rules,
                    clock: clock::system(),
                    disk_free: self.disk_free(),
                    signed_until: self.snapshot().signed_until.values().min().copied(),
                    evidence: self.misbehaviour(),
                },
            }
        })
    }

    fn evidence(&self, culprit: ReplicaId, round: u64) -> Vec<Proof> {
        let rows = self.kept(&proofs_of(culprit, round), limits::MAX_PROOF_BLOCKS);
        rows.into_iter().map(|(_, block)| Proof { block }).collect()
    }

    fn jobs(&self) -> Vec<Job> {
        self.jobs.list()
    }

    fn metrics(&self) -> String {
        metrics::render(self)
    }

    fn withheld(&self) -> Option<String> {
        let withheld = self.view.load().withheld;
        withheld.then(|| match (self.standing(), self.lockout()) {
            (_, Some(lockout)) => lockout.to_string(),
            (Standing::Removed, _) => "this replica is not part of the cluster: query another replica".into(),
            (Standing::Joining(_), _) => {
                "this replica is joining and is copying the state: query another replica".into()
            }
            _ if self.jobs.divergence.must_hide_zones() => {
                "this replica's history conflicts with that of other members: query another replica".into()
            }
            _ => "this replica lost its state and is restoring it by state sync: query another replica".into(),
        })
    }

    fn ready(&self) -> Result<(), String> {
        self.readiness().map_err(|(_, reason)| reason)
    }

    fn condition(&self) -> Option<Condition> {
        self.readiness().err().map(|(condition, _)| condition)
    }
}

impl Api {
    fn readiness(&self) -> Result<(), (Condition, String)> {
        self.jobs.divergence.obstacle().map_or(Ok(()), Err)?;
        self.jobs.disk.why_not_ready().map_or(Ok(()), |why| Err((Condition::DiskFull, why)))?;
        self.core.halt().map_or(Ok(()), |halt| Err((Condition::Halted, halted::explain(&halt))))?;
        self.lockout().map_or(Ok(()), |lockout| Err((lockout.condition(), lockout.to_string())))?;
        if let Some(why) = self.standing().why_not_ready().or_else(|| self.withheld()) {
            return Err((Condition::Starting, why));
        }
        clock::confirmed().map_err(|unconfirmed| (Condition::ClockUnconfirmed, unconfirmed.to_string()))?;
        if let Some(absence) = *self.absence.borrow() {
            let wait = self.jobs.startup_wait();
            let why = startup_wait::explain(absence, wait, &self.membership.active().configuration);
            return Err((startup_wait::condition(absence, wait), why));
        }
        let snapshot = self.snapshot();
        match snapshot.serials.iter().find(|(_, serial)| serial.is_none()) {
            Some((zone, _)) => {
                let pending = self.jobs.executed().pending;
                Err((Condition::Starting, format!("zone {zone} is being signed, {pending} signatures are pending")))
            }
            None => Ok(()),
        }
    }
}

/// A zone's registration policy, if operators have set one.
pub(crate) fn terms_of(snapshot: &Snapshot, zone: &Name) -> Option<TermsReport> {
    policy_of(snapshot, zone).filter(TermsReport::is_said)
}

/// Like [`terms_of`], but also for a zone that has only a signing policy.
fn policy_of(snapshot: &Snapshot, zone: &Name) -> Option<TermsReport> {
    let Snapshot { directory, rules, progress, .. } = snapshot;
    let (terms, registry) = (directory.terms().zone(zone)?, directory.zones().get(zone)?.registry);
    // Replicas of earlier releases omit these fields, and clients need matching answers.
    let policy = directory.policies().zone(zone).filter(|_| rules.in_force() >= WITH_ORDERED_POLICY);
    let delays = directory.delays().zone(zone).filter(|_| rules.in_force() >= WITH_DELAYS);
    let report = TermsReport::new(terms, policy, delays, registry, progress.agreed_time);
    (policy.is_some() || report.is_said()).then_some(report)
}

fn report(snapshot: &Snapshot, digest: Digest) -> Option<OutcomeReport> {
    let outcome = snapshot.outcomes.get(&digest)?;
    let Outcome { position, height, time, .. } = *outcome;
    let result = match &outcome.result {
        Ok(accepted) => {
            let certificate = accepted.certificate.then_some(position);
            OperationResult::Accepted {
                zone: zone_of(snapshot, accepted).clone(),
                serial: accepted.serial,
                certificate,
            }
        }
        Err(refusal) => {
            OperationResult::Refused { code: refusal.code().into(), message: snapshot.explain(refusal, &[]) }
        }
    };
    let visible = is_visible(snapshot, outcome);
    Some(OutcomeReport { digest, position, height, agreed_time: time, result, visible })
}

/// Whether DNS answers reflect the outcome. A refusal is visible at once.
pub(crate) fn is_visible(snapshot: &Snapshot, outcome: &Outcome) -> bool {
    let Ok(accepted) = &outcome.result else { return true };
    let zone = zone_of(snapshot, accepted);
    let Some(answered) = snapshot.answered.get(zone) else { return true };
    let waits = snapshot.unshown.get(zone).and_then(|titles| titles.get(&accepted.title));
    answered.is_some_and(|serial| reached(serial, accepted.serial))
        && waits.is_none_or(|first| outcome.position < *first)
        && (!accepted.certificate || snapshot.certificates.issued(outcome.position).is_some())
}

/// The zone of an accepted request. It is the outcome's own name if the request concerns no zone, or one that was removed.
fn zone_of<'a>(snapshot: &'a Snapshot, accepted: &'a Accepted) -> &'a Name {
    let directory = &snapshot.directory;
    // A change of policy names the zone itself.
    let zone = directory.zones().get(&accepted.title).or_else(|| directory.zone_of_title(&accepted.title));
    zone.map_or(&accepted.title, |zone| &zone.apex)
}

/// Whether a serial is `wanted` or later (RFC 1982 §3.2).
fn reached(serial: u32, wanted: u32) -> bool {
    serial.wrapping_sub(wanted) < 1 << 31
}
