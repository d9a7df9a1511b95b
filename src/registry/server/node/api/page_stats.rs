//! The statistics on the web page. A dedicated thread samples them once a second, so the cost does not depend on the number
//! of viewers, and sampling may wait for the disk.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::time::Duration;

use prometheus_client::metrics::histogram::Histogram;
use tokio::sync::{Semaphore, watch};
use tokio::time::Instant;

use super::fault_margin::FaultMargin;
use super::permits::Permits;
use super::waiters::Waiters;
use super::{Api, entries};
use crate::http::page::{Happening, NetworkReport, Recorder, ReplicaSeen, Sample, Telling, What, ZoneSeen};
use crate::http::{Backend, Until};
use crate::limits::{
    MAX_HAPPENINGS, MAX_HEALTHY_LAG, MAX_HOLDER_LOOKUPS, MAX_HTTP_WAIT_MS, MAX_OPERATIONS_FOLLOWED, MAX_READS_WAITING,
    SILENT_AFTER_MS,
};
use crate::node::members::member_status::seats;
use crate::node::process::clock;
use crate::peer::Told;
use torrens_client::report::{Answer, HistoryLine};
use torrens_core::committee::{ReplicaId, ReplicaSet};
use torrens_core::crypto::digest::Digest;
use torrens_core::internal::Fingerprint;
use torrens_core::throttle::Limit;
use torrens_core::time::Timestamp;
use torrens_machine::machine::Snapshot;
use torrens_registry::directory::title::HistoryEntry;
use torrens_registry::governance::Member;
use torrens_registry::protocol::outcome::Accepted;
use torrens_zone::name::Name;

const TICK: Duration = Duration::from_secs(1);
/// [`NetworkReport::me`] of a replica that is not a member.
const NO_SEAT: u8 = u8::MAX;

/// The data behind the web page.
pub struct PageStats {
    /// When the cluster was founded.
    pub created: Timestamp,
    /// Where this replica answers DNS.
    pub dns: String,
    /// The cluster's fingerprint, if the replica has a `cluster.toml`.
    pub fingerprint: Option<Fingerprint>,
    pub telling: watch::Sender<Option<Arc<Telling>>>,
    pub answer_times: Arc<AnswerTimes>,
    /// Permits to search all titles for an owner.
    pub holder_lookups: Permits,
}

impl PageStats {
    pub fn new(created: Timestamp, dns: String, fingerprint: Option<Fingerprint>) -> Self {
        Self {
            created,
            dns,
            fingerprint,
            telling: watch::Sender::default(),
            answer_times: Arc::default(),
            holder_lookups: Permits::new(Limit::OwnerLookupQueue, MAX_HOLDER_LOOKUPS, MAX_READS_WAITING),
        }
    }
}

/// How long operations take from their submission here to the signed answer that shows them.
pub struct AnswerTimes {
    total_ms: AtomicU64,
    count: AtomicU64,
    /// Permits to follow one: under load, some are enough.
    followed: Arc<Semaphore>,
}

impl Default for AnswerTimes {
    fn default() -> Self {
        let followed = Arc::new(Semaphore::new(MAX_OPERATIONS_FOLLOWED));
        Self { total_ms: AtomicU64::new(0), count: AtomicU64::new(0), followed }
    }
}

impl AnswerTimes {
    /// Follows an operation, if not many others are.
    pub(crate) fn measure(
        self: &Arc<Self>,
        digest: Digest,
        submitted: Instant,
        waiters: &Arc<Waiters>,
        histogram: Histogram,
    ) {
        let Ok(permit) = Arc::clone(&self.followed).try_acquire_owned() else { return };
        let (times, waiters) = (Arc::clone(self), Arc::clone(waiters));
        tokio::spawn(async move {
            let _permit = permit;
            if !waiters.wait(digest, Until::Visible, Duration::from_millis(MAX_HTTP_WAIT_MS)).await {
                // Leaving timeouts out would hide the slowest operations.
                histogram.observe(submitted.elapsed().as_secs_f64());
                return;
            }
            if waiters.snapshot().outcomes.get(&digest).is_some_and(|outcome| outcome.result.is_ok()) {
                histogram.observe(submitted.elapsed().as_secs_f64());
                times.total_ms.fetch_add(submitted.elapsed().as_millis() as u64, Ordering::Relaxed);
                times.count.fetch_add(1, Ordering::Relaxed);
            }
        });
    }

    /// The mean since the last call.
    fn take(&self) -> Option<u64> {
        let (total, count) = (self.total_ms.swap(0, Ordering::Relaxed), self.count.swap(0, Ordering::Relaxed));
        total.checked_div(count)
    }
}

/// Tells until `stop` is closed.
pub fn run(api: &Api, stop: &Receiver<()>) {
    let mut watcher = Watcher::new(api);
    let mut next = Instant::now();
    loop {
        api.page_stats.telling.send_replace(Some(Arc::new(watcher.look(api))));
        next = (next + TICK).max(Instant::now());
        if stop.recv_timeout(next.saturating_duration_since(Instant::now())) != Err(RecvTimeoutError::Timeout) {
            return;
        }
    }
}

/// What was so at the last look.
struct Watcher {
    recorder: Recorder,
    /// Newest first.
    events: VecDeque<Happening>,
    /// Place of the last operation among `events`.
    last: u64,
    answering: ReplicaSet,
    /// Those that have answered since the start: that they come for the first time is no news.
    known: ReplicaSet,
    counters: Counters,
    margin: FaultMargin,
}

/// Numbers that only grow.
#[derive(Default)]
struct Counters {
    position: u64,
    answered: u64,
    /// Messages of each replica; its own are those that it sent to one other.
    messages: Vec<u64>,
}

impl Watcher {
    fn new(api: &Api) -> Self {
        Self {
            recorder: Recorder::new(clock::now().seconds()),
            events: VecDeque::new(),
            last: 0,
            answering: ReplicaSet::EMPTY,
            known: ReplicaSet::EMPTY,
            counters: counters(api, &api.snapshot()),
            margin: FaultMargin::default(),
        }
    }

    fn look(&mut self, api: &Api) -> Telling {
        let snapshot = api.snapshot();
        let mut answering = api.mesh.heard_within(Duration::from_millis(SILENT_AFTER_MS));
        answering.insert(api.me);
        let (configuration, committee) = (snapshot.configuration(), snapshot.rules.committee());
        let answering = seats(configuration, answering);
        self.note_operations(api, &snapshot);
        self.note_replicas(answering);
        self.record(api, &snapshot, answering);
        let Answer { height, agreed_time, body: status } = api.status();
        let zones = status.cluster.zones.into_iter().map(|zone| ZoneSeen {
            signed_until: snapshot.signed_until.get(&zone.zone).copied(),
            serial: (zone.names > 0).then_some(zone.serial),
            names: zone.names,
            zone: zone.zone,
        });
        let members = committee.ids().zip(&configuration.members);
        let body = NetworkReport {
            network: api.network,
            fingerprint: api.page_stats.fingerprint.map(|it| it.short()),
            me: configuration.seat_of(api.me).map_or(NO_SEAT, |seat| seat.0),
            may_fail: committee.to_string(),
            quorum: committee.is_quorum(answering),
            dns: configuration
                .peer(api.me)
                .and_then(|own| own.service)
                .map_or_else(|| api.page_stats.dns.clone(), |dns| dns.to_string()),
            replicas: members.map(|(seat, member)| seen(api, seat, member, height, answering)).collect(),
            zones: zones.collect(),
            events: self.events.iter().cloned().collect(),
            evidence: status.replica.evidence,
        };
        let healthy = body.replicas.iter().filter(|replica| replica.answers && replica.behind <= MAX_HEALTHY_LAG);
        let margin = self.margin.of(committee, healthy.map(|replica| ReplicaId(replica.id)).collect());
        self.recorder.tell(Answer { height, agreed_time, body }).with_fault_margin(margin).with_fingerprints(
            api.page_stats.fingerprint,
            api.membership.post_quantum_file().map(|it| it.full_fingerprint()),
        )
    }

    fn note(&mut self, at: Timestamp, what: What) {
        self.events.push_front(Happening { at, what });
        self.events.truncate(MAX_HAPPENINGS);
    }

    fn note_operations(&mut self, api: &Api, snapshot: &Snapshot) {
        let fresh = snapshot.outcomes.recent().filter(|outcome| outcome.position > self.last);
        for outcome in fresh.cloned().collect::<Vec<_>>() {
            self.last = outcome.position;
            let Ok(Accepted { title, .. }) = outcome.result else { continue };
            let Some(entry) = entry(api, snapshot, &title, outcome.position) else { continue };
            let event = HistoryLine::from(&entry).event;
            self.note(outcome.time, What::Operation { position: outcome.position, title, event });
        }
    }

    fn note_replicas(&mut self, answering: ReplicaSet) {
        let before = std::mem::replace(&mut self.answering, answering);
        let changed = before.difference(answering).union(answering.difference(before));
        for id in changed.intersection(self.known).iter() {
            self.note(clock::now(), What::Replica { replica: id.0, answers: answering.contains(id) });
        }
        self.known = self.known.union(answering);
    }

    fn record(&mut self, api: &Api, snapshot: &Snapshot, answering: ReplicaSet) {
        let now = counters(api, snapshot);
        let before = std::mem::replace(&mut self.counters, now);
        let now = &self.counters;
        let heard = now.messages.iter().zip(&before.messages).zip(snapshot.rules.committee().ids());
        let heard = heard.map(|((now, before), id)| answering.contains(id).then(|| now.saturating_sub(*before)));
        self.recorder.add(Sample {
            updates: now.position.saturating_sub(before.position),
            queries: now.answered.saturating_sub(before.answered),
            answer_ms: api.page_stats.answer_times.take(),
            heard: heard.collect(),
        });
    }
}

fn counters(api: &Api, snapshot: &Snapshot) -> Counters {
    let links = api.mesh.counters().peers;
    let own = links.values().map(|link| link.sent).max().unwrap_or_default();
    let received = |member: &Member| links.get(&member.peer_id).map_or(own, |link| link.received);
    Counters {
        position: snapshot.progress.position,
        answered: api.settings.answered.load(Ordering::Relaxed),
        messages: snapshot.configuration().members.iter().map(received).collect(),
    }
}

/// A name that a quorum approved takes precedence over the one that the replica claims.
fn seen(api: &Api, id: ReplicaId, member: &Member, height: u64, answering: ReplicaSet) -> ReplicaSeen {
    let own = || Some(Told { about: api.mesh.about(), behind: 0 });
    let told = if member.peer_id == api.me { own() } else { api.mesh.told_by(member.peer_id) };
    let answers = answering.contains(id);
    let said = |text: &String| Some(text.clone()).filter(|text| !text.is_empty());
    let about = told.as_ref().map(|told| &told.about);
    ReplicaSeen {
        id: id.0,
        operator: member.name.clone().or_else(|| said(&about?.operator)),
        page: about.and_then(|about| said(&about.page)).or_else(|| Some(format!("http://{}/", member.http.as_ref()?))),
        version: about.and_then(|about| said(&about.version)),
        answers,
        // It tells its height now and then: while it answers, it is as far behind as it was then.
        height: told.as_ref().map(|told| if answers { height - told.behind.min(height) } else { told.about.height }),
        behind: told.map_or(0, |told| if answers { told.behind } else { height.saturating_sub(told.about.height) }),
    }
}

/// The operation at `position`, among the last ones on its title.
fn entry(api: &Api, snapshot: &Snapshot, title: &Name, position: u64) -> Option<HistoryEntry> {
    let (history, last) = snapshot.directory.history(title)?;
    let lately = (last.saturating_sub(MAX_HAPPENINGS as u64)..=last).rev();
    let reader = api.reader.load_full();
    let mut read =
        lately.map_while(|sequence| entries(&reader, &history, sequence..sequence.saturating_add(1)).ok()?.ok()?.pop());
    read.find(|entry| entry.position <= position).filter(|entry| entry.position == position)
}
