//! Assigns the parts of the state to peers, and reassigns those that are late.

use std::ops::Range;

use super::{Step, Sync};
use crate::limits::{
    MAX_FETCH, MAX_SYNC_DOUBLINGS, MAX_SYNC_EXTENSIONS, MIN_SYNC_CHUNK, SYNC_CHUNK, SYNC_CHUNK_TICKS, SYNC_PATIENCE,
    SYNC_READMISSION_TICKS, SYNC_ROWS_INDEXED_PER_TICK, SYNC_SILENCE_TICKS,
};
use crate::pacing::Mark;
use torrens_core::committee::{ReplicaId, ReplicaSet};
use torrens_core::internal::FixedBug;
use torrens_state::message::{PeerMessage, StatePart};
use torrens_store::internal::SPARSE_MANIFEST_OFFSET;

/// An outstanding request to a peer.
pub(super) struct Job {
    pub what: Asked,
    /// The chunks that have arrived so far.
    pub bytes: Vec<u8>,
    /// The tick of the last request.
    pub since: u64,
    pub status: Status,
    /// Whether the request has been late, even if the sync now waits for it again.
    pub was_late: bool,
    /// The probe that follows the last request.
    pub probe: Option<Mark>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Status {
    /// The sync waits for the answer until this tick.
    Awaited(u64),
    /// Other peers may take over. The answer may be in flight, so the request is not repeated.
    Late,
    /// The answer is late and not in flight.
    Lost,
}

#[derive(Clone)]
pub(super) enum Asked {
    SparseManifest,
    /// The manifest in one message, from a peer of an earlier release.
    Manifest,
    Buckets(Range<usize>),
    Blocks,
}

impl Job {
    pub fn is_awaited(&self) -> bool {
        matches!(self.status, Status::Awaited(_))
    }
}

impl Sync {
    /// Suspends the peers that are late, and asks others.
    pub fn tick(&mut self, peers: ReplicaSet) -> Vec<Step> {
        self.tick += 1;
        for (peer, job) in &mut self.jobs {
            if matches!(job.status, Status::Awaited(until) if until < self.tick) {
                (job.status, job.was_late) = (Status::Late, true);
                self.given_up.insert(*peer);
                // The run goes last, which gives its answer the most time.
                if let Asked::Buckets(run) = &job.what
                    && !self.waiting.contains(run)
                {
                    self.waiting.push_back(run.clone());
                }
            }
        }
        if FixedBug::LateChunksDiscarded.is_planted() {
            self.jobs.retain(|_, job| job.is_awaited());
        }
        self.go_on(peers)
    }

    /// Ends the wait for peers that have echoed a later probe without answering, if an idle peer can take over. An echo
    /// follows any answer in flight, so a slow link is not mistaken for silence. A busy peer can be, and its answer counts.
    pub fn skip_silent(
        &mut self,
        peers: ReplicaSet,
        mut has_drained: impl FnMut(ReplicaId, &mut Option<Mark>) -> bool,
    ) {
        if self.candidates(peers).iter().all(|peer| peer == self.me || self.jobs.contains_key(&peer)) {
            return;
        }
        for peer in peers.iter() {
            let silence = SYNC_SILENCE_TICKS + self.time_to_index(peer);
            let job = self.jobs.get_mut(&peer).filter(|job| job.is_awaited() && self.tick >= job.since + silence);
            if let Some(job) = job
                && has_drained(peer, &mut job.probe)
            {
                job.status = Status::Awaited(self.tick);
            }
        }
    }

    /// Gives the excluded peers another chance now and then, so that a peer that trickles rows cannot stay the only source.
    pub(super) fn readmit_periodically(&mut self) {
        if self.tick >= self.readmitted_at + SYNC_READMISSION_TICKS {
            self.readmitted_at = self.tick;
            self.given_up = self.late_peers().collect();
        }
    }

    /// Whether a newer checkpoint is worth a new manifest: over a third of the replicas lack this one, or no peer is left
    /// and late answers have had their time.
    pub fn should_move_on(&self, peers: ReplicaSet) -> bool {
        let replicas = 1 + peers.iter().filter(|peer| *peer != self.me).count();
        // A peer echoes probes while another of its threads indexes the state, so a lost answer may still come too.
        let may_arrive = !self.jobs.is_empty() && self.extensions < MAX_SYNC_EXTENSIONS;
        !self.finished && 3 * self.refusing.iter().count() > replicas || self.is_alone(peers) && !may_arrive
    }

    /// The peers whose late answer may be in flight.
    pub fn late_peers(&self) -> impl Iterator<Item = ReplicaId> {
        self.jobs.iter().filter(|(_, job)| job.status == Status::Late).map(|(peer, _)| *peer)
    }

    /// Records that nothing is in flight from `peer`.
    pub fn link_drained(&mut self, peer: ReplicaId) {
        if let Some(job) = self.jobs.get_mut(&peer).filter(|job| job.was_late) {
            job.status = Status::Lost;
        }
    }

    /// Handles a new link to `peer`. Its job continues after the last chunk, and keeps its deadline.
    pub fn connected(&mut self, peer: ReplicaId) -> Vec<Step> {
        self.chunk_sizes.remove(&peer);
        self.request_next(peer).into_iter().collect()
    }

    pub(super) fn awaits_answers(&self) -> bool {
        self.jobs.values().any(Job::is_awaited)
    }

    /// The peers that may be asked now.
    fn candidates(&self, peers: ReplicaSet) -> ReplicaSet {
        // A restart forgets who was late, so a peer that ignores this replica would otherwise hold up every attempt.
        let deferred = if self.tick < SYNC_PATIENCE { self.unresponsive } else { ReplicaSet::EMPTY };
        peers.difference(self.given_up).difference(deferred)
    }

    /// Sends a request to each idle peer.
    pub fn ask(&mut self, peers: ReplicaSet) -> Vec<Step> {
        let mut steps = Vec::new();
        let is_overtaken = |job: &Job| job.is_awaited() && self.has(&job.what);
        let overtaken: ReplicaSet =
            self.jobs.iter().filter(|(_, job)| is_overtaken(job)).map(|(peer, _)| *peer).collect();
        self.jobs.retain(|peer, _| !overtaken.contains(*peer));
        self.skip_staged();
        for peer in self.candidates(peers).iter() {
            if peer == self.me || self.jobs.get(&peer).is_some_and(Job::is_awaited) {
                continue;
            }
            // Only rows come from several peers at a time. The manifest can only be verified as a whole.
            if self.waiting.is_empty() && (self.awaits_answers() || self.layout.is_some() && self.frontier.is_empty()) {
                break;
            }
            let unfinished = self.jobs.remove(&peer).filter(|job| !self.has(&job.what));
            let is_in_flight = unfinished.as_ref().is_some_and(|job| job.status == Status::Late);
            if unfinished.is_some() && !is_in_flight {
                self.chunk_sizes.remove(&peer);
            }
            let status = Status::Awaited(self.tick + self.patience_with(peer));
            let job = unfinished.unwrap_or_else(|| Job {
                what: self.next_job(peer),
                bytes: Vec::new(),
                since: self.tick,
                status,
                was_late: false,
                probe: None,
            });
            self.jobs.insert(peer, Job { status, ..job });
            if !is_in_flight {
                steps.extend(self.request_next(peer));
            }
        }
        steps
    }

    /// Each copy of the manifest that may be in flight doubles the wait for the next.
    fn patience_with(&self, peer: ReplicaId) -> u64 {
        let copies = if self.layout.is_none() { self.late_peers().count() } else { 0 };
        (SYNC_PATIENCE << copies.min(MAX_SYNC_DOUBLINGS)) + self.time_to_index(peer)
    }

    fn time_to_index(&self, peer: ReplicaId) -> u64 {
        if self.answered.contains(peer) { 0 } else { self.signed.head.rows / SYNC_ROWS_INDEXED_PER_TICK }
    }

    fn next_job(&mut self, peer: ReplicaId) -> Asked {
        let size = self.chunk_size(peer) as u64;
        let Some(layout) = &self.layout else { return Asked::SparseManifest };
        let Some(first) = self.waiting.front_mut() else { return Asked::Blocks };
        let start = first.start;
        let fitting = layout.starts[start + 1..=first.end].partition_point(|end| end - layout.starts[start] <= size);
        first.start += fitting.max(1);
        let run = start..first.start;
        self.skip_staged();
        Asked::Buckets(run)
    }

    /// Makes the first waiting run, if any, start with a missing bucket.
    fn skip_staged(&mut self) {
        while let Some(run) = self.waiting.pop_front() {
            if let Some(start) = run.clone().find(|bucket| !self.is_staged(*bucket)) {
                return self.waiting.push_front(start..run.end);
            }
        }
    }

    pub(super) fn is_staged(&self, bucket: usize) -> bool {
        let Some(expected) = self.layout.as_ref().map(|layout| layout.buckets[bucket]) else { return false };
        expected.bytes == 0 || self.staged.get(&bucket).is_some_and(|staged| staged.digest == expected)
    }

    /// Whether another peer has delivered this part of the state.
    pub(super) fn has(&self, what: &Asked) -> bool {
        match what {
            Asked::SparseManifest | Asked::Manifest => self.layout.is_some(),
            Asked::Buckets(run) => run.clone().all(|bucket| self.is_staged(bucket)),
            Asked::Blocks => false,
        }
    }

    /// Adapts the size of the next chunk from `peer` to the time that the last one took.
    pub(super) fn resize_chunks(&mut self, peer: ReplicaId, ticks: u64) {
        let size = self.chunk_sizes.entry(peer).or_insert(MIN_SYNC_CHUNK);
        if ticks < SYNC_CHUNK_TICKS.start {
            *size = (2 * *size).min(SYNC_CHUNK);
        } else if ticks >= SYNC_CHUNK_TICKS.end {
            *size = (*size / 2).max(MIN_SYNC_CHUNK);
        }
    }

    fn chunk_size(&self, peer: ReplicaId) -> usize {
        self.chunk_sizes.get(&peer).copied().unwrap_or(MIN_SYNC_CHUNK)
    }

    /// The offsets of a run of buckets.
    pub(super) fn extent(&self, run: &Range<usize>) -> Range<u64> {
        let starts = &self.layout.as_ref().expect("runs are cut from the manifest").starts;
        starts[run.start]..starts[run.end]
    }

    /// Requests the next chunk of the job of `peer`, if it has one.
    pub(super) fn request_next(&mut self, peer: ReplicaId) -> Option<Step> {
        let job = self.jobs.get_mut(&peer)?;
        job.since = self.tick;
        job.was_late = !job.is_awaited();
        job.probe = None;
        if job.was_late {
            job.status = Status::Late;
        }
        Some(Step::Send { to: peer, message: self.request(peer, &self.jobs[&peer]) })
    }

    pub(super) fn request(&self, peer: ReplicaId, job: &Job) -> PeerMessage {
        let height = self.signed.head.height;
        let next_chunk = |extent: Range<u64>| {
            let offset = extent.start + job.bytes.len() as u64;
            let length = (extent.end - offset).min(self.chunk_size(peer) as u64) as u32;
            PeerMessage::StateQuery { height, part: StatePart::Range { offset, length } }
        };
        match &job.what {
            Asked::SparseManifest => next_chunk(SPARSE_MANIFEST_OFFSET..u64::MAX),
            Asked::Manifest => PeerMessage::StateQuery { height, part: StatePart::Manifest },
            Asked::Buckets(run) => next_chunk(self.extent(run)),
            Asked::Blocks => {
                let refs = self.frontier.iter().take(MAX_FETCH).copied().collect();
                PeerMessage::Fetch { refs, above: u64::MAX }
            }
        }
    }

    /// Excludes a peer, and queues its job for another one.
    pub(super) fn give_up(&mut self, peer: ReplicaId) {
        self.given_up.insert(peer);
        if let Some(Job { what: Asked::Buckets(run), .. }) = self.jobs.remove(&peer).filter(Job::is_awaited) {
            self.waiting.push_front(run);
        }
    }
}
