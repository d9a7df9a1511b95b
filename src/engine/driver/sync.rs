//! State sync: how a replica that is too far behind rejoins at a signed state root.
//!
//! The replica starts from a signed checkpoint ([`super::heads`]) that it cannot reach by fetching blocks. It requests
//! from its peers:
//!
//! 1. The *manifest* ([`torrens_store::serve`]), which it verifies against the signed root.
//! 2. The rows, by bucket, from all peers in parallel. It verifies each bucket against the manifest before writing any
//!    of it, and writes only to a staging store beside the live one.
//! 3. The blocks of the last two rounds up to the checkpoint, identified by digests in the rows. Their timestamps
//!    determine the consensus time of the next commits. Blocks that are not yet ordered are parents of later blocks and
//!    are fetched in the usual way. A digest does not cover the signature, which is verified with the block keys in the rows.
//!
//! The staging store then replaces the live one atomically, and the replica starts from it as after a restart. Until
//! then it serves its old state, takes no part in consensus, and drops incoming blocks, which it later fetches by
//! digest.
//!
//! No single peer is trusted or required. All data is verified against the signed root. A peer whose chunk is invalid
//! or short is excluded for a while, and another peer is asked for the chunk. When no peer is left, all are
//! tried again, from a newer checkpoint if one has been signed. Checkpoints older than one already seen are ignored.
//! The manifest determines all lengths, so every response is bounded.
//!
//! Each peer's chunks are sized to take a second or two. A peer that is late is excluded only until its answer arrives, and
//! that answer still counts. Nothing waits for it, so a peer that trickles data holds up one chunk for [`SYNC_PATIENCE`].
//! A peer that echoes a probe without answering is late at once, and one that has never echoed is not asked at first.
//! A broken link loses only the chunk in flight, and the next link starts with the smallest size.
//!
//! Staged data survives a crash, and is reused for the next checkpoint if no peer retains the current one: buckets that
//! are unchanged in the manifest are not requested again. In other buckets, the old rows are deleted when the new ones
//! arrive, so that no stale row remains. Their keys are held in memory until then.

mod jobs;
mod staged;
#[cfg(test)]
mod tests;
mod verifying;

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

use self::jobs::{Asked, Job, Status};
pub use self::staged::Staged;
use self::staged::StagedBuckets;
use crate::heads::SignedHead;
use crate::limits::{SYNC_CHUNK, SYNC_PATIENCE};
use torrens_core::committee::{ReplicaId, ReplicaSet};
use torrens_core::crypto::merkle::{BUCKETS, BucketDigest};
use torrens_order::BlockRef;
use torrens_state::decision::Record;
use torrens_state::message::{PeerMessage, StatePart};
use torrens_store::internal::{MAX_SPARSE_MANIFEST, expand_manifest};
use torrens_store::serve::{StateServer, tree_of};
use torrens_store::{Batch, Local, Read, Store, StoreError};

/// An action that a state sync needs.
#[derive(Debug)]
pub(crate) enum Step {
    Send {
        to: ReplicaId,
        message: PeerMessage,
    },
    Fault {
        culprit: ReplicaId,
        what: String,
    },
    /// Begin an empty staged store.
    Begin,
    Stage(Batch),
    /// The staged store is complete.
    Adopt,
}

/// The progress of a state sync, in bytes of state.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct SyncProgress {
    pub height: u64,
    pub done: u64,
    pub total: u64,
}

/// A state sync in progress.
pub(crate) struct Sync {
    me: ReplicaId,
    signed: SignedHead,
    staged: StagedBuckets,
    layout: Option<Layout>,
    /// Runs of buckets that no peer has been asked for.
    waiting: VecDeque<Range<usize>>,
    jobs: BTreeMap<ReplicaId, Job>,
    /// The bytes to request from each peer at a time.
    chunk_sizes: BTreeMap<ReplicaId, usize>,
    /// Peers that have never echoed a probe. The caller keeps this current.
    pub unresponsive: ReplicaSet,
    /// Peers that have sent a chunk of this state.
    answered: ReplicaSet,
    /// Peers that are excluded from this sync.
    given_up: ReplicaSet,
    /// The tick of the last periodic readmission.
    readmitted_at: u64,
    /// Peers whose last answer was that they lack this state.
    refusing: ReplicaSet,
    /// How often all peers were readmitted since the last answer for this state.
    extensions: u32,
    /// How often all peers were excluded since the last rows arrived.
    pub failures: u32,
    /// The blocks that are still missing.
    frontier: Vec<BlockRef>,
    done: u64,
    tick: u64,
    /// Whether [`Step::Adopt`] has been returned.
    finished: bool,
    /// Whether the head was read from the staged store, and has not been verified since.
    pub is_unverified: bool,
}

/// The contents of the manifest.
struct Layout {
    buckets: Vec<BucketDigest>,
    starts: Vec<u64>,
}

/// The answer to a request for a part of the state. `server` holds the copy of `height`, if there is one.
pub fn answer<R: Read>(
    server: Option<&StateServer<R>>,
    height: u64,
    part: StatePart,
) -> Result<PeerMessage, StoreError> {
    let Some(server) = server else { return Ok(PeerMessage::StateRefusal { height }) };
    let bytes = match part {
        StatePart::Manifest => server.manifest().to_vec(),
        StatePart::Range { offset, length } => server.range(offset, (length as usize).min(SYNC_CHUNK))?,
    };
    Ok(PeerMessage::StateAnswer { height, part, bytes })
}

/// Reads the staged store back, and returns whether it matches its signed head. Check this before adopting it.
pub fn is_whole<S: Store>(store: &S) -> Result<bool, StoreError> {
    let Some(staged) = store.staged() else { return Ok(false) };
    let signed = staged.local(Local::Checkpoint)?.and_then(|bytes| SignedHead::from_bytes(&bytes));
    let Some(signed) = signed else { return Ok(false) };
    Ok(tree_of(staged)?.root() == signed.head.root)
}

impl Sync {
    /// Starts to sync the state at a signed head.
    pub fn begin(me: ReplicaId, signed: SignedHead) -> (Self, Vec<Step>) {
        (Self::at(me, signed, StagedBuckets::new()), vec![Step::Begin, Step::Stage(first_batch(&signed))])
    }

    /// Resumes an interrupted sync.
    pub fn resume(me: ReplicaId, staged: Staged) -> Self {
        Self { is_unverified: true, ..Self::at(me, staged.signed, staged.buckets) }
    }

    /// Restarts at a newer head, and reuses the staged data.
    pub fn move_on(&mut self, signed: SignedHead) -> Vec<Step> {
        let chunk_sizes = std::mem::take(&mut self.chunk_sizes);
        *self = Self {
            failures: self.failures,
            chunk_sizes,
            ..Self::at(self.me, signed, std::mem::take(&mut self.staged))
        };
        vec![Step::Stage(first_batch(&signed))]
    }

    fn at(me: ReplicaId, signed: SignedHead, staged: StagedBuckets) -> Self {
        Self {
            me,
            signed,
            staged,
            layout: None,
            waiting: VecDeque::new(),
            jobs: BTreeMap::new(),
            chunk_sizes: BTreeMap::new(),
            unresponsive: ReplicaSet::EMPTY,
            answered: ReplicaSet::EMPTY,
            given_up: ReplicaSet::EMPTY,
            readmitted_at: 0,
            refusing: ReplicaSet::EMPTY,
            extensions: 0,
            failures: 0,
            frontier: Vec::new(),
            done: 0,
            tick: 0,
            finished: false,
            is_unverified: false,
        }
    }

    /// Frees the index of the staged store, once the shell has taken that store.
    pub fn drop_index(&mut self) {
        self.staged.clear();
    }

    pub fn signed(&self) -> &SignedHead {
        &self.signed
    }

    /// The recovery decisions in the staged state.
    pub fn decisions(&self) -> &[Record] {
        self.staged.values().find_map(|bucket| bucket.decisions.as_deref()).unwrap_or_default()
    }

    pub fn progress(&self) -> SyncProgress {
        let total = self.layout.as_ref().map_or(0, |layout| layout.starts[BUCKETS]);
        SyncProgress { height: self.signed.head.height, done: self.done, total }
    }

    /// Whether all peers are excluded.
    pub fn is_alone(&self, peers: ReplicaSet) -> bool {
        !self.finished && peers.difference(self.given_up).difference(ReplicaSet::from_iter([self.me])).is_empty()
    }

    /// Readmits all peers.
    pub fn readmit_peers(&mut self) {
        // A peer that was not asked for a while has to index its copy again.
        self.answered = self.answered.difference(self.given_up);
        self.given_up = ReplicaSet::EMPTY;
        self.failures = self.failures.saturating_add(1);
        self.extensions = self.extensions.saturating_add(1);
    }

    /// Sends the next requests, or finishes. Every job ends here.
    fn go_on(&mut self, peers: ReplicaSet) -> Vec<Step> {
        let mut steps = self.ask(peers);
        steps.extend(self.finish());
        steps
    }

    /// Handles a chunk of the state from `from`.
    pub fn receive(
        &mut self,
        from: ReplicaId,
        height: u64,
        part: StatePart,
        piece: &[u8],
        peers: ReplicaSet,
    ) -> Vec<Step> {
        let query = PeerMessage::StateQuery { height, part };
        let Some(job) = self.jobs.get(&from).filter(|job| self.request(from, job) == query) else { return Vec::new() };
        let what = job.what.clone();
        self.resize_chunks(from, self.tick - job.since);
        self.answered.insert(from);
        let is_full = matches!(part, StatePart::Range { length, .. } if piece.len() == length as usize);
        let received = self.append(from, piece);
        let judged = match what {
            _ if self.has(&what) => Ok(None),
            Asked::SparseManifest if received == 0 => {
                self.jobs.entry(from).and_modify(|job| job.what = Asked::Manifest);
                return self.request_next(from).into_iter().collect();
            }
            Asked::SparseManifest if is_full && received <= MAX_SPARSE_MANIFEST => return self.continue_job(from),
            Asked::SparseManifest => self.take_manifest(&expand_manifest(&self.jobs[&from].bytes).unwrap_or_default()),
            Asked::Buckets(_) if !is_full => Err("a state sync chunk of the wrong length".to_owned()),
            Asked::Buckets(run) => {
                let extent = self.extent(&run);
                if (received as u64) < extent.end - extent.start {
                    return self.continue_job(from);
                }
                let bytes = self.jobs.get_mut(&from).map(|job| std::mem::take(&mut job.bytes)).unwrap_or_default();
                self.check(&run, &bytes).inspect(|_| self.failures = 0)
            }
            Asked::Manifest | Asked::Blocks => self.take_manifest(piece),
        };
        let mut steps = match judged {
            Ok(batch) => {
                self.jobs.remove(&from);
                self.given_up.remove(from);
                self.refusing.remove(from);
                self.extensions = 0;
                self.readmit_periodically();
                batch.into_iter().map(Step::Stage).collect()
            }
            Err(what) => {
                self.give_up(from);
                vec![Step::Fault { culprit: from, what }]
            }
        };
        steps.extend(self.go_on(peers));
        steps
    }

    /// Adds a chunk to the job of `from`, and returns the job's bytes so far. They are not verified yet, so only each
    /// whole [`SYNC_CHUNK`] extends the deadline.
    fn append(&mut self, from: ReplicaId, piece: &[u8]) -> usize {
        let Some(job) = self.jobs.get_mut(&from) else { return 0 };
        if job.is_awaited() && job.bytes.len() % SYNC_CHUNK + piece.len() >= SYNC_CHUNK {
            job.status = Status::Awaited(self.tick + SYNC_PATIENCE);
        }
        job.bytes.extend_from_slice(piece);
        job.bytes.len()
    }

    fn continue_job(&mut self, from: ReplicaId) -> Vec<Step> {
        // A newer checkpoint would discard the chunks so far.
        self.extensions = 0;
        self.readmit_periodically();
        self.request_next(from).into_iter().collect()
    }

    /// Handles the answer that `from` does not have the state at this height.
    pub fn refused(&mut self, from: ReplicaId, height: u64, peers: ReplicaSet) -> Vec<Step> {
        if height == self.signed.head.height && self.jobs.contains_key(&from) {
            self.refusing.insert(from);
            self.give_up(from);
        }
        self.go_on(peers)
    }

    fn finish(&mut self) -> Option<Step> {
        let all =
            self.layout.is_some() && self.waiting.is_empty() && !self.awaits_answers() && self.frontier.is_empty();
        if all {
            // A late answer must not change the store that is being adopted.
            self.jobs.clear();
        }
        let was_finished = std::mem::replace(&mut self.finished, all);
        (all && !was_finished).then_some(Step::Adopt)
    }
}

/// Records the head in the staged store, and deletes the blocks that only an earlier head needed.
fn first_batch(signed: &SignedHead) -> Batch {
    let local = [(Local::Checkpoint, signed.to_bytes()), (Local::Head, signed.to_bytes())].into();
    Batch { local, prune_blocks_below: Some(signed.head.round.saturating_sub(1)), ..Batch::default() }
}
