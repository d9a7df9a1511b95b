//! The pool of requests waiting to be ordered, both plain and sealed.
//!
//! A client submits its request to f + 1 replicas. The request's chain ([`Link`]), or its digest if it has none,
//! determines a [`rank`] for each replica. Rank 0 proposes it at once. Each further rank proposes it only if it is still
//! absent from the DAG [`BACKUP_ROUNDS`] rounds later. One correct replica with the request is therefore enough, and
//! duplicates are rare. A request stays in the pool until it has an outcome, and is proposed again if its block falls
//! behind the garbage-collection horizon.
//!
//! A service describes its requests with a [`Placement`]. Most services can use [`Independent`].
//!
//! | Module | Job |
//! |---|---|
//! | `capacity` | Adds, removes and expires requests, and enforces the size limits |
//! | `selection` | Chooses the requests of the next block |
//! | `forwarding` | Passes requests on to other replicas |
//!
//! [`BACKUP_ROUNDS`]: crate::limits::BACKUP_ROUNDS

mod capacity;
mod forwarding;
mod placement;
mod selection;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

pub use self::placement::{Independent, Kind, Link, Placement, Standing};
pub use self::selection::Taken;
use crate::limits::{LARGE_OPERATION, MAX_OPERATION, MAX_REPLICAS, MAX_SEALED_PER_BLOCK, SMALL_OPERATION_TICKS};
use torrens_core::committee::{Committee, ReplicaId, ReplicaSet};
use torrens_core::crypto::digest::Digest;
use torrens_core::time::Timestamp;
pub use torrens_state::rank::rank;

/// The pending requests of one replica.
pub struct Pool<P: Placement> {
    committee: Committee,
    /// `None` for an observer.
    seat: Option<ReplicaId>,
    /// Whether some client's request may never have been forwarded.
    has_unforwarded: bool,
    waiting: BTreeMap<Digest, Waiting<P>>,
    /// The waiting requests, in the order in which they are proposed.
    queue: BTreeSet<(Turn, Digest)>,
    /// Where in the queue the next block starts.
    next: Digest,
    bytes: usize,
    /// Bytes of forwarded requests, by peer id.
    bytes_by_peer: Vec<usize>,
    bytes_by_lane: BTreeMap<Digest, usize>,
    /// The size of each set of rivals.
    rivals: BTreeMap<Rivals, usize>,
    /// The occupied slots of the reserve.
    slots: BTreeSet<Digest>,
    /// Hides the order of the lanes. Otherwise a client could keep opening lanes just ahead of `next`.
    salt: Digest,
    /// Counts the requests that have arrived.
    arrivals: u64,
    tick: u64,
    /// No waiting request expires before consensus time has passed this.
    next_expiry: Timestamp,
    /// Unexecuted requests in the local DAG, with the highest round of a block that contains them.
    in_dag: BTreeMap<Digest, u64>,
    /// Credit for proposing sealed requests. Each costs as many units as there are replicas.
    sealed_credit: usize,
    /// Bytes of large requests that may still be proposed.
    large_credit: usize,
    /// The large request for which that credit is being saved.
    large_due: Option<Digest>,
    /// The tick until which large requests are paced for the sake of small ones.
    paced_until: u64,
    /// See [`Self::throttle`].
    is_throttled: bool,
    budgets: Budgets,
    /// The requests that draw on each quota.
    claims: BTreeMap<P::Quota, Claims>,
    /// Whether nothing can be proposed until a request arrives or executes, subject to the next two fields.
    is_idle: bool,
    /// Whether a request may become ready at the next tick.
    is_held: bool,
    /// The time at which the first request that waits for a quota becomes ready.
    room_from: Timestamp,
}

/// The proposers' execution budgets. The default is for a service without any.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Budgets {
    /// The cost that this replica may have in unexecuted blocks, or `None` for no limit.
    pub available: Option<u64>,
    /// The seats whose budgets are exhausted.
    pub exhausted: ReplicaSet,
}

impl Default for Budgets {
    fn default() -> Self {
        Self { available: None, exhausted: ReplicaSet::EMPTY }
    }
}

/// The waiting requests that draw on one quota.
#[derive(Default)]
struct Claims {
    all: BTreeSet<Digest>,
    /// Those that this replica has proposed. They already count against the quota.
    proposed: BTreeSet<Digest>,
}

/// A position in the queue: a lane and a sequence number, or else the request's digest and 0. Direct requests in a lane,
/// and envelopes under [`Digest::ZERO`], are numbered on arrival, so that a low digest does not put one first.
type Turn = (Digest, u64);

/// Requests that one key signed for the same position in a chain. At most one of them can be accepted.
type Rivals = Turn;

struct Waiting<P> {
    bytes: Arc<[u8]>,
    kind: Kind<P>,
    link: Option<Link>,
    turn: Turn,
    /// The first round in which this replica may propose it.
    from_round: u64,
    /// Whether it was ordered once without being executed. This replica then no longer relies on other proposers.
    was_deferred: bool,
    /// The tick until which it waits for a missing predecessor.
    held_until: u64,
    is_large: bool,
    /// The credit for large requests that its proposal used.
    spent: usize,
    /// Estimated cost of executing it.
    cost: u64,
    /// Whether this replica has proposed it. It counts against the budget until `from_round`.
    is_proposed: bool,
    source: Source,
    /// Its slot, if it is in the reserve.
    slot: Option<Digest>,
}

impl<P: Placement> Waiting<P> {
    fn lane(&self) -> Option<Digest> {
        self.link.map(|_| self.turn.0)
    }

    fn rivals(&self) -> Option<Rivals> {
        self.link.filter(|_| !self.kind.is_direct()).map(|_| self.turn)
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Source {
    /// Submitted here. It is forwarded at the tick `next`, and `backoff` doubles each time.
    Client {
        next: u64,
        backoff: u64,
    },
    Peer(ReplicaId),
}

/// The pool, or the part of it that a request may use, is full.
#[derive(Debug, thiserror::Error, PartialEq, Eq)]
#[error("too many operations are pending: retry shortly")]
pub struct PoolFull;

impl<P: Placement> Pool<P> {
    /// An empty pool for the member with the seat `me`.
    pub fn new(committee: Committee, me: ReplicaId) -> Self {
        Self::with_seat(committee, Some(me))
    }

    /// An empty pool for a member, or for an observer if `seat` is `None`.
    pub fn with_seat(committee: Committee, seat: Option<ReplicaId>) -> Self {
        let bytes_by_peer = vec![0; MAX_REPLICAS];
        Self {
            sealed_credit: MAX_SEALED_PER_BLOCK * committee.len(),
            large_credit: MAX_OPERATION,
            large_due: None,
            paced_until: 0,
            is_throttled: false,
            budgets: Budgets::default(),
            committee,
            seat,
            has_unforwarded: false,
            waiting: BTreeMap::new(),
            queue: BTreeSet::new(),
            next: Digest::ZERO,
            bytes: 0,
            bytes_by_peer,
            bytes_by_lane: BTreeMap::new(),
            rivals: BTreeMap::new(),
            slots: BTreeSet::new(),
            salt: Digest::ZERO,
            arrivals: 0,
            tick: 0,
            next_expiry: Timestamp(u64::MAX),
            in_dag: BTreeMap::new(),
            claims: BTreeMap::new(),
            is_idle: false,
            is_held: false,
            room_from: Timestamp(u64::MAX),
        }
    }

    /// Gives an empty pool a salt that clients do not know.
    pub(crate) fn salted(self, salt: Digest) -> Self {
        Self { salt, ..self }
    }

    /// Ranks the requests that satisfy `is_kept` again for the next epoch, whose first round is `round`. The blocks seen so far
    /// will not be ordered.
    pub fn enter_epoch(
        &mut self,
        committee: Committee,
        seat: Option<ReplicaId>,
        round: u64,
        is_kept: impl Fn(&Kind<P>, &[u8]) -> bool,
    ) {
        let old = std::mem::replace(self, Self::with_seat(committee, seat).salted(self.salt));
        self.inherit(old, round, |_, kind, bytes, is_forwarded| {
            (seat.is_some() || !is_forwarded) && is_kept(kind, bytes)
        });
    }

    /// Updates the budgets after a commit.
    pub fn set_budget(&mut self, budgets: Budgets) {
        self.budgets = budgets;
    }

    /// Keeps blocks small, and paces large requests, while the replica [waits](crate::backpressure) for a peer.
    pub(crate) fn throttle(&mut self, is_throttled: bool) {
        self.is_throttled = is_throttled;
    }

    /// Records that a block contains a request of this size.
    pub fn note_size(&mut self, bytes: usize) {
        if bytes < LARGE_OPERATION {
            self.paced_until = self.tick + SMALL_OPERATION_TICKS;
        }
    }

    /// The number of waiting requests that draw on `quota`.
    pub fn growing(&self, quota: &P::Quota) -> usize {
        self.claims.get(quota).map_or(0, |claims| claims.all.len())
    }

    pub fn contains(&self, digest: &Digest) -> bool {
        self.waiting.contains_key(digest)
    }

    /// The requests that clients submitted to this replica.
    pub fn into_given(self) -> impl Iterator<Item = (Digest, Arc<[u8]>, Kind<P>)> {
        let given = |waiting: &Waiting<P>| matches!(waiting.source, Source::Client { .. });
        let waiting = self.waiting.into_iter().filter(move |(_, waiting)| given(waiting));
        waiting.map(|(digest, Waiting { bytes, kind, .. })| (digest, bytes, kind))
    }

    pub fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    /// Whether a request is ready to be proposed, or was proposed and has not executed yet.
    pub fn wants_round(&self, now: Timestamp) -> bool {
        !self.waiting.is_empty() && (!self.is_idle || self.room_from <= now)
    }

    /// Total size of the waiting requests.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    pub fn len(&self) -> usize {
        self.waiting.len()
    }

    /// Records that a block of `round` contains the request.
    pub fn seen(&mut self, digest: Digest, round: u64) {
        let last = self.in_dag.entry(digest).or_default();
        *last = round.max(*last);
        self.is_idle = false;
    }

    /// Removes a request that has executed or would be refused. If a peer forwarded it, returns that peer and whether the
    /// request was sealed.
    pub fn executed(&mut self, digest: &Digest, is_accepted: bool) -> Option<(ReplicaId, bool)> {
        self.in_dag.remove(digest);
        self.is_idle = false;
        let Waiting { source, spent, kind, .. } = self.remove(digest)?;
        if !is_accepted {
            self.large_credit = (self.large_credit + spent).min(MAX_OPERATION);
        }
        match source {
            Source::Peer(peer) => Some((peer, kind.place().is_none())),
            Source::Client { .. } => None,
        }
    }

    /// Whether the request is in a block and has not executed yet.
    pub fn is_in_dag(&self, digest: &Digest) -> bool {
        self.in_dag.contains_key(digest)
    }

    /// The placement of a waiting request, unless it is sealed.
    pub fn place(&self, digest: &Digest) -> Option<&P> {
        self.waiting.get(digest)?.kind.place()
    }

    /// Records that a request was ordered but not executed, because of its block's author. Replicas stop waiting for each
    /// other, or that author could censor the request. Its successors must wait for it again.
    pub fn passed_over(&mut self, digest: &Digest) {
        self.in_dag.remove(digest);
        if let Some(waiting) = self.waiting.get_mut(digest) {
            waiting.was_deferred = true;
            self.is_idle = false;
        }
    }

    /// Like [`Self::passed_over`], for a request that was deferred because `author` has exhausted a quota.
    pub fn without_room(&mut self, author: ReplicaId, digest: &Digest) {
        self.passed_over(digest);
        let Some(waiting) = self.waiting.get_mut(digest) else { return };
        let is_mine = Some(author) == self.seat;
        if is_mine {
            // It now waits for the quota, and not for a later round.
            waiting.from_round = 0;
        }
        if let Some(place) = waiting.kind.place() {
            let Claims { all, proposed } = self.claims.entry(place.quota().clone()).or_default();
            all.insert(*digest);
            if is_mine {
                proposed.remove(digest);
            }
        }
    }
}
